#include "actors/gateway/zmq/topics.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/watch_memory.h"

void topics_init(topics_t *self, size_t count_max, const memory_budget_t *memory)
{
    *self = (topics_t){.count_max = count_max, .memory = memory};
}

void topics_deinit(topics_t *self)
{
    assert(self->set.count == 0);
    free(self->set.items);
}

static slice_t text_of(const topic_t *topic)
{
    return bytes_slice(topic->node.text);
}

static topic_t *add(topics_t *self, slice_t text)
{
    if (self->set.count >= self->count_max) {
        return NULL;
    }
    topic_t *topic = xcalloc(1, sizeof *topic);
    prefix_set_add(&self->set, &topic->node, text);
    return topic;
}

static void drop(topics_t *self, topic_t *topic)
{
    assert(topic->count == 0);
    prefix_set_remove(&self->set, &topic->node);
    free(topic->places);
    free(topic);
}

/* ---- seats and places ---- */

/* The member's seat, sought where there is less to look through. `count` = none. */
static size_t seat_of(const topic_member_t *member, const topic_t *topic)
{
    if (topic->count < member->count) {
        for (size_t i = 0; i < topic->count; i++) {
            if (topic->places[i].member == member) {
                return topic->places[i].seat;
            }
        }
        return member->count;
    }
    size_t seat = 0;
    while (seat < member->count && member->seats[seat].topic != topic) {
        seat++;
    }
    return seat;
}

bool topics_has_joined(const topics_t *self, const topic_member_t *member, slice_t text)
{
    const topic_t *topic = prefix_set_find(&self->set, text);
    return topic && seat_of(member, topic) < member->count;
}

bool topics_join(topics_t *self, topic_member_t *member, slice_t text)
{
    topic_t *topic = prefix_set_find(&self->set, text);
    if (topic && seat_of(member, topic) < member->count) {
        return true;
    }
    if (!watch_memory_admits(self->memory, member->bytes, WATCH_COST_BYTES + text.len)) {
        return false;
    }
    topic = topic ? topic : add(self, text);
    if (!topic) {
        return false;
    }
    topic->places = xgrow(topic->places, &topic->capacity, topic->count + 1, sizeof *topic->places);
    member->seats =
        xgrow(member->seats, &member->capacity, member->count + 1, sizeof *member->seats);
    topic->places[topic->count] = (topic_place_t){.member = member, .seat = member->count};
    member->seats[member->count] = (topic_seat_t){.topic = topic, .place = topic->count};
    topic->count++;
    member->count++;
    member->bytes += WATCH_COST_BYTES + text.len;
    return true;
}

/* The last of each row takes the place that becomes free. */
static void stand_up(topic_member_t *member, size_t seat)
{
    topic_t *topic = member->seats[seat].topic;
    size_t place = member->seats[seat].place;
    topic->count--;
    topic->places[place] = topic->places[topic->count];
    topic->places[place].member->seats[topic->places[place].seat].place = place;
    member->count--;
    member->seats[seat] = member->seats[member->count];
    if (seat < member->count) {
        member->seats[seat].topic->places[member->seats[seat].place].seat = seat;
    }
    member->bytes -= WATCH_COST_BYTES + bytes_len(topic->node.text);
}

bool topics_leave(topics_t *self, topic_member_t *member, slice_t text)
{
    topic_t *topic = prefix_set_find(&self->set, text);
    size_t seat = topic ? seat_of(member, topic) : member->count;
    if (seat == member->count) {
        return false;
    }
    stand_up(member, seat);
    if (topic->count > 0) {
        return false;
    }
    drop(self, topic);
    return true;
}

void topics_leave_all(topics_t *self, topic_member_t *member,
                      void (*on_last)(void *context, slice_t text), void *context)
{
    while (member->count > 0) {
        topic_t *topic = member->seats[member->count - 1].topic;
        stand_up(member, member->count - 1);
        if (topic->count == 0) {
            on_last(context, text_of(topic));
            drop(self, topic);
        }
    }
    free(member->seats);
    *member = (topic_member_t){0};
}
