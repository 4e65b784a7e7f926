#include "net/tls/tls_log_shell.h"

#include <stdlib.h>

#include "base/text/host_port.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"

enum { REPEAT_US = 60000000 };

void tls_log_init(tls_log_t *self, tls_log_fn_t write, void *context)
{
    *self = (tls_log_t){.write = write, .context = context};
    pthread_mutex_init(&self->lock, NULL);
}

static void clear_peer(tls_log_peer_t *peer)
{
    free(peer->url);
    free(peer->address);
    free(peer->error);
    *peer = (tls_log_peer_t){0};
}

void tls_log_deinit(tls_log_t *self)
{
    for (size_t i = 0; i < LIMIT_LOG_SOURCES; i++) {
        clear_peer(&self->peers[i]);
    }
    pthread_mutex_destroy(&self->lock);
}

/* ---- incoming connections ---- */

void tls_log_rejected(tls_log_t *self, const char *address, const char *server_name,
                      slice_t certificate_names, const char *error)
{
    /* A rejected peer retries from a new port each time, so the port is not part of the source. */
    slice_t host = host_port_parse(slice_str(address)).host;
    char *source = xasprintf("%.*s %s", (int)host.len, (const char *)host.data, error);
    uint64_t suppressed = 0;
    pthread_mutex_lock(&self->lock);
    bool is_admitted = log_limiter_admit(&self->rejections, 0, slice_str(source),
                                         clock_monotonic_us(), &suppressed);
    pthread_mutex_unlock(&self->lock);
    free(source);
    if (is_admitted) {
        self->write(self->context, true, "rejected connection on peer endpoint",
                    LOG_FIELDS(log_text("remote-addr", address),
                               log_text("server-name", server_name),
                               log_json(NULL, certificate_names), log_text("error", error),
                               log_if(suppressed > 0, log_u64("others-not-logged", suppressed))));
    }
}

/* ---- outgoing connections ---- */

static tls_log_peer_t *find_peer(tls_log_t *self, const char *url, const char *address)
{
    for (size_t i = 0; i < LIMIT_LOG_SOURCES; i++) {
        if (self->peers[i].url && strcmp(self->peers[i].url, url) == 0 &&
            strcmp(self->peers[i].address, address) == 0) {
            return &self->peers[i];
        }
    }
    return NULL;
}

static tls_log_peer_t *find_or_add_peer(tls_log_t *self, const char *url, const char *address)
{
    tls_log_peer_t *peer = find_peer(self, url, address);
    if (!peer) {
        peer = &self->peers[self->next_peer++ % LIMIT_LOG_SOURCES];
        clear_peer(peer);
        peer->url = xstrdup(url);
        peer->address = xstrdup(address);
    }
    return peer;
}

/* This logs changes of state, which a log limiter would hide: an error that returns after a successful attempt is
 * logged at once. Only an unchanged error waits for REPEAT_US. */
void tls_log_connect_result(tls_log_t *self, const char *url, const char *address,
                            const char *error, tls_failure_t failure)
{
    uint64_t now_us = clock_monotonic_us();
    pthread_mutex_lock(&self->lock);
    tls_log_peer_t *peer = find_or_add_peer(self, url, address);
    bool is_unchanged = peer->error && error && strcmp(peer->error, error) == 0;
    bool should_log =
        error && failure != TLS_FAILURE_NONE && (!is_unchanged || peer->next_log_us <= now_us);
    if (!is_unchanged) {
        free(peer->error);
        peer->error = error ? xstrdup(error) : NULL;
    }
    peer->failure = failure;
    peer->next_log_us = should_log ? now_us + REPEAT_US : peer->next_log_us;
    pthread_mutex_unlock(&self->lock);
    if (should_log) {
        self->write(self->context, true, "cannot connect to a peer by TLS",
                    LOG_FIELDS(log_text("url", url), log_text("error", error)));
    }
}

char *tls_log_last_error(tls_log_t *self, const char *url, const char *address)
{
    pthread_mutex_lock(&self->lock);
    const tls_log_peer_t *peer = find_peer(self, url, address);
    char *error = peer && peer->error ? xstrdup(peer->error) : NULL;
    pthread_mutex_unlock(&self->lock);
    return error;
}

tls_failure_t tls_log_last_failure(tls_log_t *self, const char *url, const char *address)
{
    pthread_mutex_lock(&self->lock);
    const tls_log_peer_t *peer = find_peer(self, url, address);
    tls_failure_t failure = peer ? peer->failure : TLS_FAILURE_NONE;
    pthread_mutex_unlock(&self->lock);
    return failure;
}
