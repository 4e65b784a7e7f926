#include "client/native/api/client_report_shell.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "client/native/api/client_shell.h"

enum {
    TELL_AGAIN_US = 5000000, /* between two reasons why there is no connection */
    TELL_EVENTS_AGAIN_US = 60000000,
};

/* Whether there is a connection, and while there is none, a new reason for that; but not each time: the endpoints may
 * have reasons of their own, and take turns. */
static bool is_news(const quoral_client_t *self, bool is_connected, uint64_t now_us)
{
    const char *reason = client_session_reason(self->session);
    bool is_new_reason = !is_connected && reason[0] && strcmp(reason, self->told) != 0;
    return is_connected != self->was_connected || (is_new_reason && now_us >= self->tell_us);
}

void client_report_connection(quoral_client_t *self, uint64_t now_us)
{
    const client_member_t *member = client_session_member(self->session);
    bool is_connected = member != NULL;
    if (!is_news(self, is_connected, now_us)) {
        return;
    }
    /* A program's stderr gets no line while all is well. */
    bool is_routine = self->log.is_stderr && is_connected && !self->told[0];
    self->was_connected = is_connected;
    snprintf(self->told, sizeof self->told, "%s", client_session_reason(self->session));
    self->tell_us = is_connected ? 0 : now_us + TELL_AGAIN_US;
    pthread_cond_broadcast(&self->changed);
    if (self->on_log && !is_routine) {
        char line[512];
        if (is_connected) {
            snprintf(line, sizeof line, "connected to %s, member %llx",
                     client_session_endpoint(self->session), (unsigned long long)member->member_id);
        } else {
            snprintf(line, sizeof line, "not connected: %s", client_session_reason(self->session));
        }
        pthread_mutex_unlock(&self->lock);
        self->on_log(self->log_arg, line);
        pthread_mutex_lock(&self->lock);
    }
}

void client_report_history(quoral_client_t *self)
{
    uint64_t changes = client_session_history_changes(self->session);
    if (self->on_log && self->logged_history_changes != changes) {
        self->logged_history_changes = changes;
        client_list_add(&self->log_lines,
                        xstrdup("the cluster was restored or replaced: locks are lost, and caches "
                                "and registrations start again"));
    }
}

void client_report_events(quoral_client_t *self, uint64_t now_us)
{
    bool is_missing = self->feeds.moved_us == now_us; /* found in this turn */
    slice_t refusal = client_feeds_refusal(&self->feeds);
    bool is_unreachable = self->feeds.is_unreachable;
    self->feeds.is_unreachable = false;
    if (!self->on_log || !(is_missing || refusal.len || is_unreachable) ||
        now_us < self->tell_events_us) {
        return;
    }
    char line[CLIENT_FEEDS_URL_BYTES + 256];
    if (refusal.len) {
        snprintf(line, sizeof line, "cannot watch keys: %.*s",
                 (int)(refusal.len < CLIENT_FEEDS_URL_BYTES ? refusal.len : CLIENT_FEEDS_URL_BYTES),
                 (const char *)refusal.data);
    } else if (is_missing) {
        snprintf(
            line, sizeof line,
            "cannot receive watch events: the member has no leader, lags behind or fails requests");
    } else {
        snprintf(line, sizeof line,
                 "watching over the request connection: the member's events do not arrive from %s",
                 self->feeds.link.url);
    }
    if (is_missing || refusal.len) {
        self->tell_events_us = now_us + TELL_EVENTS_AGAIN_US;
    }
    pthread_mutex_unlock(&self->lock);
    self->on_log(self->log_arg, line);
    pthread_mutex_lock(&self->lock);
}

void client_report_queued(quoral_client_t *self)
{
    if (self->log_lines.n == 0) {
        return;
    }
    client_list_t lines = self->log_lines;
    self->log_lines = (client_list_t){0};
    pthread_mutex_unlock(&self->lock);
    for (size_t i = 0; i < lines.n; i++) {
        self->on_log(self->log_arg, lines.items[i]);
        free(lines.items[i]);
    }
    free(lines.items);
    pthread_mutex_lock(&self->lock);
}
