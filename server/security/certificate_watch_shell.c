#include "server/security/certificate_watch_shell.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/threads/periodic_task_shell.h"
#include "base/xalloc.h"
#include "net/tls/tls_files_shell.h"
#include "server/security/certificate_expiry.h"
#include "base/time/time_units.h"

enum { INTERVAL_S = 60, CLIENTS = 0, FILES = 3 };

struct certificate_watch {
    char *paths[FILES]; /* one for clients and two for peers; NULL = none */
    certificate_expiry_t expiries[FILES];
    log_t *log;
    metrics_t *metrics;
    periodic_task_t *task;
};

static void warn_of_expiry(const certificate_watch_t *self, int file, int64_t now_s)
{
    int64_t until_s = self->expiries[file].until_s;
    bool is_expired = now_s > until_s;
    char text[96];
    char end[32];
    struct tm parts;
    time_t seconds = (time_t)until_s;
    (void)gmtime_r(&seconds, &parts);
    (void)strftime(end, sizeof end, "%Y-%m-%dT%H:%M:%SZ", &parts);
    snprintf(text, sizeof text, "this server's certificate%s %s",
             file == CLIENTS ? "" : " for peers", is_expired ? "has expired" : "expires soon");
    log_write(self->log, LEVEL_WARN, LOG_HERE, text,
              LOG_FIELDS(log_text("path", self->paths[file]), log_text("expires", end),
                         log_i64("days-left", is_expired ? 0 : (until_s - now_s) / S_PER_DAY)));
}

/* If a file cannot be read, the previous certificate is still in use, so its validity period is kept. */
static void check_certificates(void *context)
{
    certificate_watch_t *self = context;
    int64_t now_s = (int64_t)time(NULL);
    int64_t ends_s[2] = {0, 0};
    bool are_due[2] = {false, false};
    for (int i = 0; i < FILES; i++) {
        certificate_expiry_t *expiry = &self->expiries[i];
        int64_t from_s = 0;
        int64_t until_s = 0;
        if (self->paths[i] && tls_files_read_validity(self->paths[i], &from_s, &until_s) &&
            (from_s != expiry->from_s || until_s != expiry->until_s)) {
            *expiry = (certificate_expiry_t){.from_s = from_s, .until_s = until_s};
        }
        int64_t *end_s = &ends_s[i != CLIENTS];
        *end_s =
            *end_s && (!expiry->until_s || *end_s < expiry->until_s) ? *end_s : expiry->until_s;
        are_due[i != CLIENTS] |= expiry->until_s && certificate_expiry_is_due(expiry, now_s);
        if (expiry->until_s && certificate_expiry_should_warn(expiry, now_s)) {
            warn_of_expiry(self, i, now_s);
        }
    }
    metrics_set(self->metrics, METRIC_CERTIFICATE_CLIENT, (uint64_t)ends_s[0]);
    metrics_set(self->metrics, METRIC_CERTIFICATE_PEER, (uint64_t)ends_s[1]);
    metrics_set(self->metrics, METRIC_CERTIFICATE_CLIENT_DUE, are_due[0]);
    metrics_set(self->metrics, METRIC_CERTIFICATE_PEER_DUE, are_due[1]);
}

certificate_watch_t *certificate_watch_new(const char *for_clients, const char *const for_peers[2],
                                           log_t *log, metrics_t *metrics)
{
    const char *const paths[FILES] = {for_clients, for_peers[0], for_peers[1]};
    certificate_watch_t *self = xcalloc(1, sizeof *self);
    bool has_any = false;
    *self = (certificate_watch_t){.log = log, .metrics = metrics};
    for (int i = 0; i < FILES; i++) {
        has_any |= paths[i] != NULL;
        self->paths[i] = paths[i] ? xstrdup(paths[i]) : NULL;
    }
    if (!has_any) {
        free(self);
        return NULL;
    }
    self->task = periodic_task_new("certificates", INTERVAL_S, check_certificates, self);
    return self;
}

void certificate_watch_destroy(certificate_watch_t **self_p)
{
    certificate_watch_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        periodic_task_destroy(&self->task);
        for (int i = 0; i < FILES; i++) {
            free(self->paths[i]);
        }
        free(self);
    }
}
