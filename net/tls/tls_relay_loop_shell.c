/* The relay's thread: it dials targets, admits incoming connections, and copies bytes between them and libzmq. */
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "net/dial_shell.h"
#include "net/epoll_shell.h"
#include "net/tls/tls_relay_jobs_shell.h"
#include "net/tls/tls_relay_private.h"

/* ---- epoll ---- */

static void set_events(const tls_relay_t *self, int fd, relay_side_t *side, uint32_t events)
{
    if (fd >= 0 && side->events != events) {
        side->events = events;
        epoll_watch(self->epoll, EPOLL_CTL_MOD, fd, events, side);
    }
}

static void set_link_events(const tls_relay_t *self, relay_link_t *link)
{
    set_events(self, link->pair.outer.fd, &link->outer, tls_pair_outer_events(&link->pair));
    set_events(self, link->pair.inner, &link->inner, tls_pair_inner_events(&link->pair));
}

/* ---- targets ---- */

static void back_off(tls_relay_t *self, relay_target_t *target)
{
    target->state = TARGET_BACKING_OFF;
    target->since_us = self->now_us;
    target->due_us = self->now_us + target->backoff_us;
    target->backoff_us =
        2 * target->backoff_us < BACKOFF_MAX_US ? 2 * target->backoff_us : BACKOFF_MAX_US;
}

/* Reports a failed attempt to libzmq as a connection that closes at once, so that the socket's monitor sees it. */
static void fail(tls_relay_t *self, relay_target_t *target, const char *reason,
                 tls_failure_t failure)
{
    tls_log_connect_result(&self->log, target->url, target->address, reason, failure);
    int fd = private_socket_connect(&target->local);
    if (fd >= 0) {
        close(fd);
    }
    back_off(self, target);
}

static bool has_same_destination(const relay_target_t *a, const relay_target_t *b)
{
    return strcmp(a->url, b->url) == 0 && strcmp(a->address, b->address) == 0;
}

static bool is_handshaking(const relay_target_t *target)
{
    return !target->is_closed &&
           (target->state == TARGET_HANDSHAKING || target->state == TARGET_AWAITING_GREETING);
}

/* The peer actor retries beside a slow attempt, in case that one has lost packets. If a retry connects and is slow too,
 * a member may lack CPU time instead, and more handshakes would keep all of them from finishing. So the next retry
 * waits for as long again as the slow attempt has taken. */
static void delay_retries(const tls_relay_t *self, const relay_target_t *abandoned)
{
    for (relay_target_t *target = self->targets; target; target = target->next) {
        if (is_handshaking(target) && has_same_destination(target, abandoned)) {
            target->alone_until_us = 2 * self->now_us - target->since_us;
        }
    }
}

static bool is_delayed(const tls_relay_t *self, const relay_target_t *retry)
{
    const relay_target_t *target = self->targets;
    while (target && !(is_handshaking(target) && self->now_us < target->alone_until_us &&
                       has_same_destination(target, retry))) {
        target = target->next;
    }
    return target != NULL;
}

/* If a silent member's kernel answers, the member is only slow, and another handshake would slow it further. A proxy
 * may answer in its place, so an unfinished handshake counts only for a while. */
static bool is_path_healthy(const tls_relay_t *self, const relay_target_t *spare)
{
    size_t others = 0;
    size_t healthy = 0;
    for (const relay_target_t *target = self->targets; target; target = target->next) {
        if (!target->is_spare && !target->is_closed && has_same_destination(target, spare)) {
            others++;
            healthy += target->link ? !dial_may_be_losing_packets(target->link->pair.outer.fd)
                                    : is_handshaking(target) &&
                                          self->now_us - target->since_us < DIAL_TIMEOUT_US;
        }
    }
    return others > 0 && healthy == others;
}

/* A dial cannot be interrupted. It holds a thread and a descriptor until TCP gives up. */
static size_t count_abandoned_dials(const tls_relay_t *self, const relay_target_t *like)
{
    size_t count = 0;
    for (const relay_target_t *target = self->targets; target; target = target->next) {
        count += target->is_closed && target->state == TARGET_DIALING &&
                 has_same_destination(target, like);
    }
    return count;
}

static void begin_dial(tls_relay_t *self, relay_target_t *target)
{
    if (count_abandoned_dials(self, target) >= ABANDONED_DIALS_MAX || is_delayed(self, target) ||
        (target->is_spare && is_path_healthy(self, target))) {
        target->due_us = self->now_us + BACKOFF_US;
        return;
    }
    target->is_spare = false;
    target->state = TARGET_DIALING;
    target->since_us = self->now_us;
    target->alone_until_us = 0;
    target->due_us = UINT64_MAX;
    background_jobs_start(self->jobs,
                          relay_dial_new(target->address, target->port, DIAL_TIMEOUT_US, target));
}

static void free_target(relay_target_t *target)
{
    free(target->url);
    free(target->address);
    free(target->host);
    free(target->port);
    free(target);
}

/* ---- links ---- */

static void fail_without_greeting(tls_relay_t *self, relay_target_t *target)
{
    const tls_session_t *tls = target->link->pair.outer.tls;
    if (tls && tls_session_error(tls)) {
        fail(self, target, tls_session_error(tls), tls_session_failure(tls));
    } else if (self->now_us >= target->due_us) {
        fail(self, target,
             "the server does not respond to the peer protocol: check that this is a peer URL",
             TLS_FAILURE_OTHER);
    } else { /* a member checks a certificate's addresses after the handshake, and sends no alert */
        fail(self, target,
             "the peer closed the connection after the TLS handshake: see its log for the "
             "reason, such as a certificate that is not valid for this member's address",
             TLS_FAILURE_OWN_CERTIFICATE);
    }
}

static void close_link(tls_relay_t *self, relay_link_t *link)
{
    relay_target_t *target = link->target;
    link->is_closed = true;
    self->has_closed = true;
    if (target && !target->is_closed && target->state == TARGET_AWAITING_GREETING) {
        fail_without_greeting(self, target);
    } else if (target) {
        target->backoff_us = BACKOFF_US;
        back_off(self, target);
    }
    tls_pair_close(&link->pair, &self->scratch);
    if (target) {
        target->link = NULL;
    }
}

/* Opens the link's local connection and writes the buffered input to it. Returns false on failure. */
static bool connect_to_libzmq(tls_relay_t *self, relay_link_t *link, const private_socket_t *local)
{
    link->pair.inner = private_socket_connect(local);
    if (link->pair.inner < 0) {
        return false;
    }
    link->inner.events = EPOLLIN;
    epoll_watch(self->epoll, EPOLL_CTL_ADD, link->pair.inner, EPOLLIN, &link->inner);
    return tls_pair_inner(&link->pair, EPOLLOUT, &self->scratch);
}

/* Hands an outgoing link to libzmq once the member's first bytes have arrived. Returns false if that fails. */
static bool check_greeting(tls_relay_t *self, relay_link_t *link)
{
    relay_target_t *target = link->target;
    if (!target || target->state != TARGET_AWAITING_GREETING || link->pair.inward.len == 0) {
        return true;
    }
    tls_log_connect_result(&self->log, target->url, target->address, NULL, TLS_FAILURE_NONE);
    target->state = TARGET_CONNECTED;
    target->due_us = UINT64_MAX;
    return connect_to_libzmq(self, link, &target->local);
}

/* Takes ownership of the stream and of the bytes that were already read from it. */
static relay_link_t *add_link(tls_relay_t *self, stream_t *stream, buf_t *text,
                              relay_target_t *target)
{
    relay_link_t *link = xcalloc(1, sizeof *link);
    *link = (relay_link_t){
        .outer = {.source = OUTER, .events = EPOLLIN, .link = link},
        .inner = {.source = INNER, .link = link},
        .pair = {.outer = *stream,
                 .inner = -1,
                 .inward = *text,
                 .is_outer_blocked = stream->tls && tls_session_output(stream->tls).len},
        .target = target,
        .next = self->links};
    *stream = (stream_t){.fd = -1};
    *text = (buf_t){0};
    self->links = link;
    epoll_watch(self->epoll, EPOLL_CTL_ADD, link->pair.outer.fd, EPOLLIN, &link->outer);
    return link;
}

static void serve_link(tls_relay_t *self, relay_link_t *link, relay_source_t source,
                       uint32_t events)
{
    if (link->is_closed) {
        return; /* closed by an earlier event of this batch */
    }
    bool is_open = source == OUTER ? tls_pair_outer(&link->pair, events, &self->scratch)
                                   : tls_pair_inner(&link->pair, events, &self->scratch);
    if (is_open && check_greeting(self, link)) {
        set_link_events(self, link);
    } else {
        close_link(self, link);
    }
}

/* ---- incoming connections ---- */

/* An incoming connection may be from a member that has just restarted, so unreachable targets are retried soon. */
static void reset_backoff(const tls_relay_t *self)
{
    for (relay_target_t *target = self->targets; target; target = target->next) {
        if (target->state == TARGET_BACKING_OFF) {
            target->due_us = earlier(target->due_us, target->since_us + BACKOFF_US);
            target->backoff_us = BACKOFF_US;
        }
    }
}

static void count_handshake(const tls_relay_t *self, bool is_accepted)
{
    if (self->cfg.count) {
        self->cfg.count(self->cfg.count_context, is_accepted);
    }
}

static void admit(tls_relay_t *self, stream_t *stream, buf_t *text)
{
    if (stream->tls) {
        count_handshake(self, true);
    }
    reset_backoff(self);
    relay_link_t *link = add_link(self, stream, text, NULL);
    dial_set_socket_options(link->pair.outer.fd);
    if (connect_to_libzmq(self, link, &self->inbound)) {
        set_link_events(self, link);
    } else {
        close_link(self, link);
    }
}

static void refuse(tls_relay_t *self, stream_t *stream, const char *address, const char *error)
{
    buf_t names = {0};
    count_handshake(self, false);
    tls_session_refused_names(stream->tls, &names);
    tls_log_rejected(&self->log, address, tls_session_server_name(stream->tls), buf_slice(&names),
                     error);
    buf_deinit(&names);
    stream_close(stream, self->scratch.bytes, sizeof self->scratch.bytes);
    *stream = (stream_t){.fd = -1};
}

static void check_origin(tls_relay_t *self, tls_handshake_result_t *connection)
{
    char *text = NULL;
    char *host = relay_host_of(connection->address);
    tls_origin_t origin = connection->stream.tls && self->cfg.checks_origin
                              ? tls_session_origin(connection->stream.tls, host, &text)
                              : TLS_ORIGIN_MATCHES;
    switch (origin) {
    case TLS_ORIGIN_MATCHES: admit(self, &connection->stream, &connection->text); break;
    case TLS_ORIGIN_MISMATCH: refuse(self, &connection->stream, connection->address, text); break;
    case TLS_ORIGIN_NEEDS_LOOKUP:
        background_jobs_start(self->jobs, relay_lookup_new(connection, host, text));
        break;
    }
    free(host);
    free(text);
}

/* ---- results from other threads ---- */

/* For a target whose dial or handshake has just finished. Returns true if libzmq no longer wants the connection. */
static bool drop_if_abandoned(tls_relay_t *self, relay_target_t *target)
{
    if (private_socket_is_open(&target->local)) {
        return false;
    }
    target->is_closed = true;
    target->state = TARGET_BACKING_OFF;
    self->has_closed = true;
    return true;
}

/* `error` is NULL if the peer has closed the connection. The caller frees the result. */
static char *explain_handshake(const tls_relay_t *self, const char *error)
{
    const char *reason = error ? error : "the peer closed the connection";
    const char *advice =
        strstr(reason, "unknown authority")
            ? "the peer has a different cluster secret, or none; give all members the same --secret"
            : "check that the peer is running, and has the same --secret";
    return self->cfg.has_secret ? xasprintf("%s (%s)", advice, reason) : xstrdup(reason);
}

static void finish_outbound_handshake(tls_relay_t *self, relay_target_t *target,
                                      tls_handshake_result_t *connection)
{
    if (drop_if_abandoned(self, target)) {
        return;
    }
    if (connection->is_open) {
        target->state = TARGET_AWAITING_GREETING;
        target->due_us = self->now_us + self->cfg.greeting_us;
        target->link = add_link(self, &connection->stream, &connection->text, target);
        if (check_greeting(self, target->link)) {
            set_link_events(self, target->link);
        } else {
            close_link(self, target->link);
        }
    } else {
        char *reason = explain_handshake(self, connection->error);
        fail(self, target, reason, connection->failure);
        free(reason);
    }
}

static relay_target_t *find_target(const tls_relay_t *self, const void *tag)
{
    relay_target_t *target = self->targets;
    while (target && target != tag) {
        target = target->next;
    }
    return target;
}

static void take_handshakes(tls_relay_t *self)
{
    tls_handshake_result_t connection;
    while (tls_handshaker_take(self->handshakes, &connection)) {
        relay_target_t *target = find_target(self, connection.tag);
        if (target) {
            finish_outbound_handshake(self, target, &connection);
        } else if (connection.is_open) {
            check_origin(self, &connection);
        } else if (connection.error) {
            count_handshake(self, false);
            tls_log_rejected(&self->log, connection.address, connection.server_name,
                             buf_slice(&connection.certificate_names), connection.error);
        }
        tls_handshake_result_deinit(&connection);
    }
}

static void finish_dial(tls_relay_t *self, relay_dial_t *dial)
{
    relay_target_t *target = dial->tag;
    if (drop_if_abandoned(self, target)) {
        return;
    }
    if (dial->fd < 0) {
        fail(self, target, dial->error, TLS_FAILURE_NONE);
    } else {
        target->state = TARGET_HANDSHAKING;
        tls_handshaker_submit(self->handshakes, dial->fd, &self->outbound_handshake_cfg,
                              target->host, target);
        dial->fd = -1;
    }
}

static void take_jobs(tls_relay_t *self)
{
    for (background_job_t *job; (job = background_jobs_take_finished(self->jobs)) != NULL;) {
        relay_lookup_t *lookup = relay_lookup_of(job);
        if (!lookup) {
            finish_dial(self, (relay_dial_t *)job);
        } else if (lookup->error) {
            refuse(self, &lookup->connection.stream, lookup->connection.address, lookup->error);
        } else {
            admit(self, &lookup->connection.stream, &lookup->connection.text);
        }
        job->destroy(job);
    }
}

/* Takes over the targets and listeners that other threads have added, and notices a request to stop. */
static void take_requests(tls_relay_t *self)
{
    eventfd_t count = 0;
    (void)eventfd_read(self->wake, &count);
    pthread_mutex_lock(&self->lock);
    relay_target_t *targets = self->new_targets;
    relay_listener_t *listeners = self->new_listeners;
    self->new_targets = NULL;
    self->new_listeners = NULL;
    self->stop_us = self->is_stopping && !self->stop_us ? self->now_us + DRAIN_US : self->stop_us;
    pthread_mutex_unlock(&self->lock);
    while (targets) {
        relay_target_t *target = targets;
        targets = target->next;
        target->next = self->targets;
        self->targets = target;
    }
    while (listeners) {
        relay_listener_t *added = listeners;
        listeners = added->next;
        acceptor_add(&self->acceptor, LISTENER, added->fd,
                     added->may_be_plain ? &self->optional_handshake_cfg
                                         : &self->tls_handshake_cfg);
        free(added);
    }
}

static void accept_all(tls_relay_t *self, const listener_t *listener)
{
    for (int i = 0; i < LIMIT_ACCEPT_BURST; i++) {
        int fd = acceptor_next(&self->acceptor, listener, self->now_us);
        if (fd < 0) {
            break;
        }
        tls_handshaker_submit(self->handshakes, fd, listener->context, NULL, NULL);
    }
}

/* ---- the loop ---- */

static void close_target(tls_relay_t *self, relay_target_t *target)
{
    if (is_handshaking(target)) {
        delay_retries(self, target);
    }
    target->is_closed = true;
    self->has_closed = true;
    if (target->state == TARGET_AWAITING_GREETING) {
        close_link(self, target->link);
    } else if (target->state == TARGET_HANDSHAKING) {
        tls_handshaker_cancel(self->handshakes, target);
    }
}

/* Nothing reports that libzmq has closed a listener, so this runs before each dial, and periodically while a handshake
 * holds a connection open. An established target needs no check, because libzmq closes its local connection too. */
static void close_abandoned_targets(tls_relay_t *self)
{
    self->check_us = self->now_us + BACKOFF_US;
    for (relay_target_t *target = self->targets; target; target = target->next) {
        if (!target->is_closed && target->state != TARGET_CONNECTED &&
            !private_socket_is_open(&target->local)) {
            close_target(self, target);
        }
    }
}

static void serve(tls_relay_t *self, const struct epoll_event *event)
{
    switch ((relay_source_t) * (int *)event->data.ptr) {
    case WAKE: take_requests(self); break;
    case HANDSHAKES: take_handshakes(self); break;
    case JOBS: take_jobs(self); break;
    case LISTENER: accept_all(self, event->data.ptr); break;
    case OUTER:
        serve_link(self, ((relay_side_t *)event->data.ptr)->link, OUTER, event->events);
        break;
    case INNER:
        serve_link(self, ((relay_side_t *)event->data.ptr)->link, INNER, event->events);
        break;
    }
}

static void free_closed(tls_relay_t *self)
{
    for (relay_link_t **place = &self->links; *place;) {
        relay_link_t *link = *place;
        if (link->is_closed) {
            *place = link->next;
            free(link);
        } else {
            place = &link->next;
        }
    }
    self->has_closed = false;
    for (relay_target_t **place = &self->targets; *place;) {
        relay_target_t *target = *place;
        if (target->is_closed && target->state == TARGET_BACKING_OFF) {
            *place = target->next;
            free_target(target);
        } else {
            self->has_closed |= target->is_closed; /* a dial or handshake still refers to it */
            place = &target->next;
        }
    }
}

static uint64_t next_due_us(const tls_relay_t *self, const relay_target_t *target)
{
    if (target->is_closed) {
        return UINT64_MAX;
    }
    bool is_handshaking =
        target->state == TARGET_HANDSHAKING || target->state == TARGET_AWAITING_GREETING;
    return is_handshaking ? earlier(target->due_us, self->check_us) : target->due_us;
}

/* Handles expired deadlines, and returns the next one. */
static uint64_t run_timers(tls_relay_t *self)
{
    uint64_t due_us = earlier(self->acceptor.resume_us, self->stop_us ? self->stop_us : UINT64_MAX);
    acceptor_tick(&self->acceptor, self->now_us);
    for (relay_target_t *target = self->targets; target; target = target->next) {
        if (next_due_us(self, target) <= self->now_us) {
            close_abandoned_targets(self);
        }
        bool is_due = !target->is_closed && target->due_us <= self->now_us;
        if (is_due && target->state == TARGET_BACKING_OFF) {
            begin_dial(self, target);
        } else if (is_due) {
            close_link(self, target->link); /* no greeting arrived in time */
        }
        due_us = earlier(due_us, next_due_us(self, target));
    }
    return due_us;
}

static void begin_watch(const tls_relay_t *self, int fd, int *source, relay_source_t kind)
{
    *source = kind;
    epoll_watch(self->epoll, EPOLL_CTL_ADD, fd, EPOLLIN, source);
}

void *tls_relay_loop(void *context)
{
    tls_relay_t *self = context;
    struct epoll_event events[LIMIT_EPOLL_EVENTS];
    self->handshakes = tls_handshaker_new_urgent();
    begin_watch(self, self->wake, &self->wake_source, WAKE);
    begin_watch(self, tls_handshaker_fd(self->handshakes), &self->handshakes_source, HANDSHAKES);
    begin_watch(self, background_jobs_fd(self->jobs), &self->jobs_source, JOBS);
    uint64_t due_us = UINT64_MAX; /* the first request has already signalled the eventfd */
    while (!self->stop_us || (self->links && self->now_us < self->stop_us)) {
        int count = epoll_wait(self->epoll, events, LIMIT_EPOLL_EVENTS, clock_poll_ms(due_us));
        self->now_us = clock_monotonic_us();
        for (int i = 0; i < count; i++) {
            serve(self, &events[i]);
        }
        due_us = run_timers(self);
        if (self->has_closed) {
            free_closed(self);
        }
        if (self->stop_us) {
            acceptor_close(&self->acceptor);
        }
    }
    tls_handshaker_destroy(&self->handshakes);
    return NULL;
}

void tls_relay_clean_up(tls_relay_t *self)
{
    self->now_us = clock_monotonic_us();
    take_requests(self); /* those that arrived after the thread's last turn */
    acceptor_close(&self->acceptor);
    while (self->links) {
        relay_link_t *link = self->links;
        self->links = link->next;
        if (!link->is_closed) {
            tls_pair_close(&link->pair, &self->scratch);
        }
        free(link);
    }
    background_jobs_destroy(&self->jobs);
    while (self->targets) {
        relay_target_t *target = self->targets;
        self->targets = target->next;
        free_target(target);
    }
    close(self->epoll);
    close(self->wake);
}
