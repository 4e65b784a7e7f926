/* log_limiter: limits the log lines that clients or peers can cause, so that they cannot fill the disk. Pure; one
 * owner.
 *
 * A limiter admits LIMIT_LOG_LINES_PER_S lines per second in total. The functions return true if the caller should
 * write its line, and then set *suppressed to the number of lines rejected since the last admitted one. */
#pragma once

#include "base/slice.h"
#include "messages/limits.h"

typedef struct {
    struct {
        uint64_t hash;     /* of kind and source; 0 = free */
        uint64_t until_us; /* repetitions are rejected until then */
    } recent[LIMIT_LOG_SOURCES];
    uint64_t second_us;  /* when the current second began */
    unsigned lines;      /* admitted in the current second */
    uint64_t suppressed; /* since the last admitted line */
} log_limiter_t;         /* zero-initialised is ready */

/* Also admits each pair of `kind` and `source`, such as an address or a user, only once a minute. */
bool log_limiter_admit(log_limiter_t *self, unsigned kind, slice_t source, uint64_t now_us,
                       uint64_t *suppressed);
/* Applies only the total rate: repetitions are admitted too. */
bool log_limiter_admit_any(log_limiter_t *self, uint64_t now_us, uint64_t *suppressed);

/* For lines that are all wanted when there are few: admits a burst of LOG_BURST_LINES, and then one line per second
 * for as long as the flood lasts. */
enum { LOG_BURST_LINES = 100 };
typedef struct {
    uint64_t refilled_us; /* when a whole burst is admitted again */
    uint64_t suppressed;  /* since the last admitted line */
} log_burst_t;            /* zero-initialised is ready */

bool log_burst_admit(log_burst_t *self, uint64_t now_us, uint64_t *suppressed);

/* A stricter limit, for lines that can repeat with every message: after a line, the next one waits for a second. */
typedef struct {
    uint64_t until_us;
} log_pause_t; /* zero-initialised is ready */

bool log_pause_is_active(const log_pause_t *self, uint64_t now_us);
/* Call this when the line is written. */
void log_pause_start(log_pause_t *self, uint64_t now_us);
