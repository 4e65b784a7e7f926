#include "actors/gateway/gateway_shell.h"

#include <assert.h>
#include <stdlib.h>
#include <unistd.h>

#include "actors/gateway/gateway_private_shell.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"

void gateway_scan_by(gateway_t *self, uint64_t deadline_us)
{
    if (deadline_us < self->next_scan_us) {
        self->next_scan_us = deadline_us;
    }
}

gateway_t *gateway_new(const gateway_cfg_t *cfg)
{
    assert(cfg->connections_max > 0);
    assert(cfg->connections_max <= LIMIT_CONNECTIONS);
    gateway_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    intake_set_budget(calls_intake(cfg->env.calls), cfg->env.memory, cfg->env.metrics);
    if (cfg->index == 0) {
        gateway_tls_init(&self->tls, &cfg->tls);
    }
    self->text = cfg->tls.files ? xmalloc(LIMIT_READ_BYTES) : NULL;
    self->runtime_source = SOURCE_RUNTIME;
    self->handshaker_source = SOURCE_HANDSHAKER;
    self->dns_source = SOURCE_DNS;
    self->cfg.services.memory = cfg->env.memory;
    self->services = directory_feed_new(&self->cfg.services);
    self->cfg.env.services = self->services;
    self->local_services =
        directory_feed_new(&(directory_feed_cfg_t){.api = cfg->services.api,
                                                   .memory = cfg->env.memory,
                                                   .siblings = cfg->services.siblings,
                                                   .is_local = true});
    self->cfg.env.local_services = self->local_services;
    self->next_scan_us = DEADLINE_NONE;
    TAILQ_INIT(&self->anonymous.clients);
    TAILQ_INIT(&self->bulk[BULK_READ]);
    TAILQ_INIT(&self->bulk[BULK_WRITE]);
    self->epoll = epoll_open();
    self->acceptor = acceptor(self->epoll);
    gateway_init_listeners(self);
    return self;
}

void gateway_add_dns(gateway_t *self, dns_sockets_t **dns_p)
{
    self->dns = *dns_p;
    *dns_p = NULL;
    epoll_watch(self->epoll, EPOLL_CTL_ADD, dns_sockets_fd(self->dns), EPOLLIN, &self->dns_source);
}

/* ---- time ---- */

/* Deadlines move with all that happens on a connection, so they are not kept in order: every
 * connection is asked, about ten times a second at most unless one of them wants it at once. Input that arrived after
 * `polled_us` may be unread, so later deadlines wait for the next turn. */
static void expire_clients(gateway_t *self, uint64_t polled_us)
{
    const uint64_t scan_interval_us = self->stopping ? 10000 : 100000;
    if (polled_us < self->next_scan_us) {
        return;
    }
    self->next_scan_us = DEADLINE_NONE;
    for (size_t i = self->client_count; i > 0; i--) {
        client_t *client = self->clients[i - 1];
        uint64_t deadline_us = gateway_client_deadline(client);
        if (deadline_us > polled_us) {
            uint64_t soonest_us = polled_us + scan_interval_us;
            gateway_scan_by(self, deadline_us > soonest_us ? deadline_us : soonest_us);
        } else {
            gateway_expire_client(self, client);
        }
    }
}

static int sleep_ms(const gateway_t *self, const runtime_t *runtime)
{
    uint64_t due_us = earlier(self->next_scan_us, self->acceptor.resume_us);
    due_us = earlier(due_us, intake_deadline(calls_intake(self->cfg.env.calls)));
    due_us = earlier(due_us, gateway_sweep_deadline(self));
    due_us = earlier(due_us, directory_feed_deadline(self->services));
    due_us = earlier(due_us, directory_feed_deadline(self->local_services));
    due_us = self->dns ? earlier(due_us, dns_sockets_deadline(self->dns)) : due_us;
    return clock_poll_ms(earlier(due_us, runtime_deadline(runtime)));
}

/* ---- the loop ---- */

/* DNS has no logins: while users are enforced, it would tell everybody what they protect. */
static void serve_dns(gateway_t *self)
{
    bool is_refused = api_enforces_users(self->cfg.env.api) && !self->cfg.dns_without_login;
    const directory_t *directory = directory_feed_get(self->services, self->now_us);
    dns_sockets_serve(self->dns, api_awaits_secret(self->cfg.env.api) ? NULL : directory,
                      is_refused, self->now_us);
}

/* Connections pass `now_us` to the core, so it must not lag behind the time of the core's last step. */
static size_t run_turn(gateway_t *self, uint64_t start_us)
{
    size_t handled = runtime_turn(self->runtime, start_us);
    self->now_us = clock_monotonic_us();
    return handled;
}

/* An announcement is sent before any client can hear of its change. If the mailbox is empty, none has. */
void gateway_catch_up(gateway_t *self)
{
    size_t handled = LIMIT_STEP_BURST;
    while (handled >= LIMIT_STEP_BURST && api_has_missed_announcement(self->cfg.env.api)) {
        runtime_recheck(self->runtime);
        handled = run_turn(self, self->now_us);
    }
}

/* Returns the time at which it polled the sockets. */
static uint64_t serve_events(gateway_t *self, runtime_t *runtime, int timeout_ms)
{
    struct epoll_event events[LIMIT_EPOLL_EVENTS];
    int count = epoll_wait(self->epoll, events, LIMIT_EPOLL_EVENTS, timeout_ms);
    uint64_t polled_us = clock_monotonic_us();
    self->now_us = polled_us;
    for (int i = 0; i < count; i++) {
        void *source = events[i].data.ptr;
        switch (*(const gateway_source_t *)source) {
        case SOURCE_LISTENER: gateway_accept(self, source); break;
        case SOURCE_HANDSHAKER: gateway_collect_handshakes(self); break;
        case SOURCE_RUNTIME: runtime_woken(runtime); break;
        case SOURCE_DNS: serve_dns(self); break;
        case SOURCE_CLIENT: gateway_serve_client(self, source, events[i].events); break;
        }
    }
    gateway_bulk_serve(self, BULK_READ, gateway_read_client);
    return polled_us;
}

static void tell_serving(gateway_t *self)
{
    if (self->has_reported_serving || !self->cfg.on_serving) {
        return;
    }
    /* Once systemd hears that this member is ready, a rolling restart may stop the next voter. */
    api_status_t status = api_status(self->cfg.env.api);
    if (status.serving && !status.awaits_promotion) {
        self->has_reported_serving = true;
        self->cfg.on_serving(self->cfg.serving_context);
    }
}

/* Responds to the connections that are still in the mailbox when the loop ends. */
static void finish_handovers(gateway_t *self)
{
    if (!self->stopping) {
        gateway_begin_stop(self);
    }
    bool more = true;
    while (more) {
        runtime_recheck(self->runtime);
        more = run_turn(self, self->now_us) >= LIMIT_STEP_BURST;
        more = gateway_adopt_arrivals(self) || more;
    }
    (void)gateway_flush_dirty(self);
}

void gateway_loop(runtime_t *runtime, void *gateway)
{
    gateway_t *self = gateway;
    self->runtime = runtime;
    int fds[RUNTIME_FDS];
    runtime_fds(runtime, fds);
    for (int i = 0; i < RUNTIME_FDS; i++) {
        epoll_watch(self->epoll, EPOLL_CTL_ADD, fds[i], EPOLLIN, &self->runtime_source);
    }
    api_set_has_clients(self->cfg.env.api, true);
    bool more = true; /* do not sleep */
    while (!runtime_ended(runtime)) {
        if (!self->stopping && runtime_stopping(runtime)) {
            gateway_begin_stop(self);
            more = true; /* the core has been told, and a turn carries out what it wants */
        }
        bool pending = more || runtime_pending(runtime);
        uint64_t polled_us = serve_events(self, runtime, pending ? 0 : sleep_ms(self, runtime));
        expire_clients(self, polled_us);
        gateway_sweep(self);
        intake_turn(calls_intake(self->cfg.env.calls), self->now_us);
        acceptor_tick(&self->acceptor, self->now_us);
        if (self->dns && dns_sockets_tick(self->dns, polled_us)) {
            serve_dns(self);
        }
        directory_feed_turn(self->services, self->now_us);
        directory_feed_turn(self->local_services, self->now_us);
        run_turn(self, polled_us);
        gateway_review_keys(self);
        more = gateway_adopt_arrivals(self);
        more = gateway_flush_dirty(self) || more;
        more = gateway_anonymous_limit(self) || more;
        tell_serving(self);
        gateway_advance_stop(self);
    }
    if (self->cfg.group) {
        finish_handovers(self);
    }
    while (self->client_count > 0) {
        gateway_close_client(self, self->clients[self->client_count - 1]);
    }
    api_release_store(self->cfg.env.api);
}

void gateway_destroy(gateway_t **self_p)
{
    gateway_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    assert(self->client_count == 0 && self->arrival_count == 0);
    acceptor_close(&self->acceptor);
    tls_handshaker_destroy(&self->handshaker);
    dns_sockets_destroy(&self->dns);
    directory_feed_destroy(&self->services);
    directory_feed_destroy(&self->local_services);
    close(self->epoll);
    free(self->clients);
    free(self->arrivals);
    free(self->text);
    free(self);
}
