/* load_report: weighted samples of the work that clients cause, encoded as quoral.LoadReport (messages/peer.proto).
 * Gateways write reports, and the maintenance actor reads them, including those of other members. The concatenation of
 * two reports is a report. Pure. */
#pragma once

#include "base/buf.h"

/* The values are part of the peer protocol. Each is the number of its field in quoral.Load, minus one. */
typedef enum {
    LOAD_REQUESTS,
    LOAD_READ_BYTES,
    LOAD_WRITTEN_BYTES,
    LOAD_TIME_US,
    LOAD_WATCH_EVENTS,
    LOAD_MEASURES
} load_measure_t;

/* Names are reported up to these lengths. A sample carries one more byte, which shows that its name was truncated. */
enum { LOAD_KEY_BYTES = 128, LOAD_NAME_BYTES = 64 };

typedef enum { LOAD_NO_KEY, LOAD_ONE_KEY, LOAD_KEY_PREFIX } load_scope_t;

/* The client and the keys that some work is attributed to. */
typedef struct {
    slice_t user;   /* empty = anonymous */
    slice_t client; /* "host:port", or "host#number" if the port is unknown; empty = unknown */
    load_scope_t scope;
    slice_t key;
} load_source_t;

typedef struct {
    load_measure_t measure;
    uint64_t amount;
    bool is_exact; /* false = `amount` also stands for other work, which was not sampled */
    load_source_t source;
} load_sample_t;

/* Appends a sample to a report. Its names must not exceed the limits above by more than one byte. */
void load_report_append(buf_t *report, const load_sample_t *sample);
/* Takes the next sample off an untrusted report, skipping those of unknown measures. Returns false at the end of the
 * report and at the first malformed sample. The sample's slices point into the report. */
bool load_report_next(slice_t *report, load_sample_t *sample);

/* Identifies a proposal in metrics_t.applying. Tags of different gateways do not collide in practice, because each
 * gateway has its own origin. */
static inline uint64_t load_request_tag(uint64_t origin, uint64_t request_id)
{
    return origin * 0x9e3779b97f4a7c15u + request_id;
}
