/* publisher_private: the state that publisher.c and publisher_marks.c share. Pure. */
#pragma once

#include "actors/gateway/zmq/plain.h"
#include "actors/gateway/zmq/publisher.h"
#include "actors/gateway/zmq/registrations.h"

typedef enum { WATCHER_NONE, WATCHER_CREATING, WATCHER_LIVE } watcher_state_t;

/* An event that someone wants, of the revision at hand. */
typedef struct {
    slice_t body;      /* inside the response */
    size_t plain_size; /* of it: without the previous value, which is last */
    slice_t key;
    uint32_t sub;
    removal_t removal;
    registration_t *events, *previous; /* the longest registrations in each space, or NULL */
} wanted_t;

struct publisher {
    publisher_cfg_t cfg;
    publisher_sink_t sink;
    metrics_t *metrics;
    registrations_t registrations;
    bool is_leaderless;
    publish_mode_t mode;

    bool call_is_open;
    watcher_state_t watcher;
    int64_t watch_id;   /* of the watcher; what others say is late */
    bool with_previous; /* it gets previous values */
    uint64_t retry_us;
    bool has_position; /* else: from the revision at which the next watcher begins */
    bool is_void; /* the store that was published is another one now, and subscribers do not know */
    int64_t position;

    int64_t revision; /* at hand */
    uint64_t time_ms; /* of it */
    uint32_t next_sub;
    size_t events_done; /* bytes of the current response's events */
    wanted_t *wanted;
    size_t wanted_count, wanted_capacity;
    bool is_skipping; /* the revision has too many events to publish */
    buf_t topic, header;
    plain_t plain;
};

/* A large revision takes several turns. */
static inline bool is_inside_revision(const publisher_t *self)
{
    return self->revision > self->position;
}

static inline void count_registrations(publisher_t *self)
{
    metrics_set(self->metrics, METRIC_NATIVE_REGISTRATIONS, self->registrations.set.count);
}

static inline bool is_for_marks(slice_t subscription)
{
    return subscription.len && subscription.data[0] == NATIVE_MARKS;
}

static inline void send_frames(publisher_t *self, slice_t topic, slice_t body, size_t count)
{
    slice_t frames[] = {topic, buf_slice(&self->header), body};
    self->sink.publish(self->sink.context, frames, count);
}
