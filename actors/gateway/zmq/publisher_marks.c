/* The publisher's periodic work: progress notifications (marks), and the removal of unused registrations. */
#include "actors/gateway/zmq/publisher_private.h"

#include <assert.h>

#include "base/time/deadline.h"

enum { IDENTITY_TERMINATOR = 0x05 };

static void send_mark(publisher_t *self, const native_mark_t *mark)
{
    buf_clear(&self->header);
    native_mark_write(&self->header, mark);
    send_frames(self, buf_slice(&self->topic), slice(NULL, 0), 2);
}

/* A mark of another cluster tells subscribers that nothing counts that they have heard. */
static void publish_mark(publisher_t *self, registration_t *item)
{
    assert(item->is_placed);
    metrics_add(self->metrics, METRIC_NATIVE_MARKS, 1);
    native_mark_t mark = {.cluster_id = item->is_void ? 0 : self->cfg.cluster_id,
                          .revision = self->position,
                          .last = item->last,
                          .interval_ms = (uint32_t)(self->cfg.progress_us / 1000),
                          .is_leaderless = self->is_leaderless,
                          .publisher_id = self->cfg.publisher_id};
    if (item->is_identity_due) {
        item->is_identity_due = false;
        buf_clear(&self->topic);
        native_optional_mark_topic(&self->topic, bytes_slice(item->node.text));
        buf_byte(&self->topic, IDENTITY_TERMINATOR);
        send_mark(self, &mark);
    }
    buf_clear(&self->topic);
    if (self->mode == PUBLISH_PER_USER) {
        native_own_topic(&self->topic, bytes_slice(item->node.text));
    } else {
        native_mark_topic(&self->topic, bytes_slice(item->node.text));
        mark.publisher_id = 0; /* client/examples/native.py and its copies reject a longer mark */
    }
    send_mark(self, &mark);
}

static void publish_closed(publisher_t *self, const registration_t *item)
{
    slice_t subscription = bytes_slice(item->node.text);
    buf_clear(&self->header);
    native_closed_write(&self->header);
    if (is_for_marks(subscription)) {
        send_frames(self, subscription, slice(NULL, 0), 2);
        return;
    }
    buf_text(&self->header, PLAIN_NEEDS_CURVE);
    buf_clear(&self->topic);
    native_mark_topic(&self->topic, subscription);
    send_frames(self, buf_slice(&self->topic), slice(NULL, 0), 2);
}

void publisher_turn(publisher_t *self, uint64_t now_us)
{
    registrations_t *all = &self->registrations;
    bool is_closed = self->mode == PUBLISH_CLOSED;
    plain_publish_notices(&self->plain, &self->sink);
    if (is_inside_revision(self)) { /* `wanted` points to registrations */
        return;
    }
    while (TAILQ_FIRST(&all->lingering) && TAILQ_FIRST(&all->lingering)->removed_us <= now_us) {
        registrations_remove(all, TAILQ_FIRST(&all->lingering));
        count_registrations(self);
    }
    bool speaks = self->watcher == WATCHER_LIVE || is_closed;
    for (size_t i = 0; i < LIMIT_NATIVE_MARKS && speaks; i++) {
        registration_t *item = TAILQ_FIRST(&all->marks);
        if (!item || item->mark_due_us > now_us) {
            return;
        }
        bool is_told = false;
        if (is_closed || is_for_marks(bytes_slice(item->node.text))) {
            publish_closed(self, item);
        } else {
            publish_mark(self, item);
            is_told = true;
        }
        if (item->is_void && is_told) { /* the next one is of this cluster again */
            item->is_void = false;
        } else {
            registrations_mark_later(all, item, now_us + self->cfg.progress_us);
        }
    }
}

uint64_t publisher_deadline(const publisher_t *self)
{
    const registrations_t *all = &self->registrations;
    uint64_t due_us =
        TAILQ_FIRST(&all->lingering) ? TAILQ_FIRST(&all->lingering)->removed_us : DEADLINE_NONE;
    uint64_t next_us = DEADLINE_NONE;
    if (all->set.count && (self->watcher == WATCHER_LIVE || self->mode == PUBLISH_CLOSED)) {
        next_us = TAILQ_FIRST(&all->marks)->mark_due_us;
    } else if (all->set.count && self->watcher == WATCHER_NONE) {
        next_us = self->retry_us;
    }
    return earlier(next_us, due_us);
}
