#include "net/tls/tls_relay_shell.h"

#include <assert.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>

#include "base/threads/thread_shell.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "net/tls/tls_relay_private.h"
#include "net/urls.h"

/* This function and the next run on the handshake thread. They reload the TLS files if those have changed. */
static tls_context_t *server_context(void *arg, uint64_t now_us)
{
    tls_relay_t *self = arg;
    bool is_first = !self->has_used_files[0];
    (void)now_us;
    self->has_used_files[0] = true;
    return tls_files_reload_and_log(self->cfg.server, is_first, " for peers", self->cfg.log,
                                    self->cfg.log_context);
}

static tls_context_t *client_context(void *arg, uint64_t now_us)
{
    tls_relay_t *self = arg;
    bool is_first = !self->has_used_files[1];
    char *error = NULL;
    tls_cfg_t without = self->cfg.client_defaults;
    (void)now_us;
    without.verifies = true;
    self->has_used_files[1] = true;
    if (!self->cfg.client) {
        self->cfg.client = tls_files_new(&(tls_paths_t){0}, &without, &error);
    }
    if (!self->cfg.client) {
        abort(); /* OpenSSL is out of memory or broken */
    }
    return tls_files_reload_and_log(self->cfg.client, is_first, " for peers", self->cfg.log,
                                    self->cfg.log_context);
}

tls_relay_t *tls_relay_new(const tls_relay_cfg_t *cfg)
{
    tls_relay_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->cfg.greeting_us = cfg->greeting_us ? cfg->greeting_us : GREETING_US;
    self->inbound.fd = -1;
    self->wake = -1;
    self->tls_handshake_cfg = (tls_handshake_cfg_t){.context = server_context, .arg = self};
    self->optional_handshake_cfg = self->tls_handshake_cfg;
    self->optional_handshake_cfg.may_be_plain = true;
    self->outbound_handshake_cfg = (tls_handshake_cfg_t){.context = client_context, .arg = self};
    tls_log_init(&self->log, cfg->log, cfg->log_context);
    pthread_mutex_init(&self->lock, NULL);
    return self;
}

/* Requires the lock. */
static void start_thread(tls_relay_t *self)
{
    self->has_thread = true;
    self->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    self->epoll = epoll_create1(EPOLL_CLOEXEC);
    self->jobs = background_jobs_new();
    if (self->wake < 0 || self->epoll < 0) {
        abort(); /* descriptors are reserved for these */
    }
    self->acceptor = acceptor(self->epoll);
    self->now_us = clock_monotonic_us();
    self->thread = thread_start("peer-tls", tls_relay_loop, self);
}

/* Requires the lock. */
static void wake_and_unlock(tls_relay_t *self)
{
    if (!self->has_thread) {
        start_thread(self);
    }
    eventfd_write(self->wake, 1);
    pthread_mutex_unlock(&self->lock);
}

int tls_relay_open_inbound(tls_relay_t *self)
{
    assert(self->inbound.fd < 0);
    (void)private_socket_listen(&self->inbound);
    return self->inbound.fd;
}

void tls_relay_listen(tls_relay_t *self, int fd, bool may_be_plain)
{
    relay_listener_t *added = xcalloc(1, sizeof *added);
    assert(self->cfg.server);
    pthread_mutex_lock(&self->lock);
    *added =
        (relay_listener_t){.fd = fd, .may_be_plain = may_be_plain, .next = self->new_listeners};
    self->new_listeners = added;
    wake_and_unlock(self);
}

bool tls_relay_is_required(const tls_relay_t *self)
{
    return self && self->cfg.has_secret;
}

int tls_relay_connect(tls_relay_t *self, const char *url, const char *address, bool is_spare)
{
    urls_t urls = {0};
    private_socket_t local = {.fd = -1};
    char *error = urls_parse_each(&urls, &url, 1);
    bool is_valid = !error && (self->cfg.has_secret || url_is_encrypted(&urls.items[0])) &&
                    !url_is_unix(&urls.items[0]);
    if (is_valid && private_socket_listen(&local)) {
        relay_target_t *target = xcalloc(1, sizeof *target);
        *target = (relay_target_t){
            .is_spare = is_spare,
            .url = xstrdup(url),
            .address = xstrdup(address),
            .host = xstrdup(self->cfg.has_secret ? TLS_MEMBER_HOST : urls.items[0].host),
            .port = xstrdup(urls.items[0].port),
            .local = local,
            .backoff_us = BACKOFF_US};
        pthread_mutex_lock(&self->lock);
        target->next = self->new_targets;
        self->new_targets = target;
        wake_and_unlock(self);
    }
    free(error);
    urls_deinit(&urls);
    return local.fd;
}

char *tls_relay_last_error(tls_relay_t *self, const char *url, const char *address)
{
    return tls_log_last_error(&self->log, url, address);
}

bool tls_relay_is_rejected(tls_relay_t *self, const char *url, const char *address)
{
    tls_failure_t failure = tls_log_last_failure(&self->log, url, address);
    return failure == TLS_FAILURE_OWN_CERTIFICATE || failure == TLS_FAILURE_PEER_CERTIFICATE;
}

void tls_relay_destroy(tls_relay_t **self_p)
{
    tls_relay_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    if (self->has_thread) {
        pthread_mutex_lock(&self->lock);
        self->is_stopping = true;
        wake_and_unlock(self);
        pthread_join(self->thread, NULL);
        tls_relay_clean_up(self);
    }
    tls_files_destroy(&self->cfg.server);
    tls_files_destroy(&self->cfg.client);
    tls_log_deinit(&self->log);
    pthread_mutex_destroy(&self->lock);
    free(self);
}
