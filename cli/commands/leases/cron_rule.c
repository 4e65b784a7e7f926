#include "cli/commands/leases/cron_rule.h"

#include <stdlib.h>
#include <string.h>

#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "store/etcd/backup_catalog.h"

#define LABEL "cron-start="

enum { MINUTE_MS = 60 * MS_PER_S };

/* A window is at most half the time between runs, so a shorter one may belong to a job that runs twice in a minute. */
static bool runs_once_a_minute_at_most(cron_run_t run)
{
    return run.window_ms >= MINUTE_MS / 2;
}

char *cron_rule_value(cron_run_t run, const char *value)
{
    return xasprintf("%s%s" LABEL "%s", value, value[0] ? " " : "",
                     moment_time((uint64_t)run.start_ms).text);
}

/* Returns 0 unless the value's last word is a start time. */
static int64_t stored_start_ms(slice_t value)
{
    char *text = xstrndup(value.data, value.len);
    const char *space = strrchr(text, ' ');
    const char *word = space ? space + 1 : text;
    moment_t moment = {0};
    char *error = strncmp(word, LABEL, strlen(LABEL)) == 0
                      ? moment_parse(word + strlen(LABEL), &moment)
                      : NULL;
    int64_t start_ms = error ? 0 : (int64_t)moment.time_ms;
    free(error);
    free(text);
    return start_ms;
}

bool cron_rule_is_repeat(cron_run_t run, slice_t value)
{
    int64_t last_ms = stored_start_ms(value);
    /* The difference is negative if this host was slow, and a later start has overtaken it. */
    return last_ms == 0 || run.start_ms - last_ms < run.window_ms ||
           (runs_once_a_minute_at_most(run) && run.start_ms / MINUTE_MS == last_ms / MINUTE_MS);
}

int64_t cron_rule_keep_s(cron_run_t run)
{
    /* A host that starts at the end of the minute has half a window to reach the cluster. */
    int64_t minute_ms = MINUTE_MS - run.start_ms % MINUTE_MS + run.window_ms / 2;
    int64_t keep_ms =
        runs_once_a_minute_at_most(run) && minute_ms > run.window_ms ? minute_ms : run.window_ms;
    return (keep_ms + MS_PER_S - 1) / MS_PER_S;
}
