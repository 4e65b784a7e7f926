/* cron_rule: decides whether a start of `lock --cron` repeats an earlier one. Pure. Times are milliseconds since 1970,
 * each by the clock of the host that started the job. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/slice.h"

typedef struct {
    int64_t start_ms;
    int64_t window_ms;
} cron_run_t;

/* Returns the value for the run's keys, which is `value` and the start time. The caller frees it. */
char *cron_rule_value(cron_run_t run, const char *value);
/* Returns whether `run` repeats the one that stored `value`. A value without a time, as 0.24.0 and a plain `lock` store
 * it, counts as recent for as long as its key exists. */
bool cron_rule_is_repeat(cron_run_t run, slice_t value);
/* Returns how long the run's start time must be kept, in seconds. */
int64_t cron_rule_keep_s(cron_run_t run);
