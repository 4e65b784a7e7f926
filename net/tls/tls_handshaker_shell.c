/* The owner and the worker communicate through two lock-free queues. The worker has a lower priority, so a lock that it
 * held could stall the owner (priority inversion). */
#include "net/tls/tls_handshaker_shell.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/queue.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/threads/thread_shell.h"
#include "base/time/clock_shell.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "net/epoll_shell.h"
#include "net/tls/wake_queue_shell.h"

/* On a contended CPU the worker gets about a third of the time. With much less, clients time out. */
enum { NICENESS = 3 };

enum {
    HANDSHAKE_RECORD = 0x16, /* the first byte of a TLS connection */
    RECORD_BYTES = 16384,    /* the maximum plaintext of a record */
    EVENTS = 64,
};

/* ---- state ---- */

typedef struct {
    queue_link_t link; /* must be first */
    tls_handshake_result_t result;
} result_item_t;

/* A connection that the worker owns. */
typedef struct handshake {
    queue_link_t link; /* must be first */
    const tls_handshake_cfg_t *cfg;
    char *host;
    const void *tag;
    stream_t stream;
    char address[TLS_ADDRESS_BYTES];
    int epoll;       /* the epoll set that it is in */
    uint32_t events; /* the events registered there */
    bool is_refused; /* rejected, and kept open so that the peer can read the alert */
    uint64_t due_us;
    TAILQ_ENTRY(handshake) entry;
} handshake_t;

/* All handshakes in a list have the same timeout, so the first one expires first. */
typedef TAILQ_HEAD(, handshake) handshake_list_t;

struct tls_handshaker {
    bool is_urgent;
    pthread_t thread;
    _Atomic bool is_stopping;
    _Atomic size_t count;
    _Atomic size_t evictions; /* the number of connections to evict */
    wake_queue_t arrivals;    /* of handshake_t */
    wake_queue_t results;     /* of result_item_t */
    queue_link_t *ready;      /* owner only: results removed from the queue, but not yet taken */
    /* Used only by the worker thread: */
    int epoll;
    /* A nested epoll set for the queue of new connections, and for connections that may be plaintext and have not sent
     * anything yet. It is polled between handshakes, so that plaintext clients do not wait for those. */
    int priority_epoll;
    uint64_t now_us;
    handshake_list_t running, refused;
    uint8_t bytes[RECORD_BYTES];
};

static handshake_list_t *list_of(tls_handshaker_t *self, const handshake_t *handshake)
{
    return handshake->is_refused ? &self->refused : &self->running;
}

static void add_to_list(tls_handshaker_t *self, handshake_t *handshake, uint64_t timeout_us)
{
    handshake->due_us = self->now_us + timeout_us;
    TAILQ_INSERT_TAIL(list_of(self, handshake), handshake, entry);
}

static void remove_from_list(tls_handshaker_t *self, handshake_t *handshake)
{
    TAILQ_REMOVE(list_of(self, handshake), handshake, entry);
}

static void watch(int operation, handshake_t *handshake, uint32_t events)
{
    handshake->events = events;
    epoll_watch(handshake->epoll, operation, handshake->stream.fd, events, handshake);
}

/* ---- results ---- */

static void free_handshake(handshake_t *handshake)
{
    tls_session_destroy(&handshake->stream.tls);
    if (handshake->stream.fd >= 0) {
        close(handshake->stream.fd);
    }
    free(handshake->host);
    free(handshake);
}

/* Closes the connection, and wakes the owner, since the count has changed. */
static void close_handshake(tls_handshaker_t *self, handshake_t *handshake)
{
    remove_from_list(self, handshake);
    free_handshake(handshake);
    atomic_fetch_sub(&self->count, 1);
    eventfd_write(self->results.fd, 1);
}

static result_item_t *new_result(const handshake_t *handshake)
{
    result_item_t *item = xcalloc(1, sizeof *item);
    item->result.tag = handshake->tag;
    item->result.stream.fd = -1;
    memcpy(item->result.address, handshake->address, sizeof handshake->address);
    return item;
}

/* Passes an established connection to the owner. Takes `text`, the plaintext received so far. */
static void report_success(tls_handshaker_t *self, handshake_t *handshake, buf_t *text)
{
    result_item_t *item = new_result(handshake);
    item->result.is_open = true;
    item->result.stream = handshake->stream;
    item->result.text = *text;
    *text = (buf_t){0};
    watch(EPOLL_CTL_DEL, handshake, 0);
    remove_from_list(self, handshake);
    handshake->stream = (stream_t){.fd = -1};
    free_handshake(handshake);
    wake_queue_push(&self->results, &item->link);
}

static void report_failure(tls_handshaker_t *self, const handshake_t *handshake, const char *error)
{
    result_item_t *item = new_result(handshake);
    const tls_session_t *tls = handshake->stream.tls;
    if (tls) {
        tls_session_refused_names(tls, &item->result.certificate_names);
    }
    bool has_failed = tls && tls_session_state(tls) == TLS_FAILED;
    item->result.failure = has_failed ? tls_session_failure(tls) : TLS_FAILURE_OTHER;
    item->result.error = error ? xstrdup(error) : NULL;
    item->result.server_name = xstrdup(tls ? tls_session_server_name(tls) : "");
    wake_queue_push(&self->results, &item->link);
}

/* Closes a connection that the peer has closed, or that has timed out or been evicted. `error` may be NULL. */
static void abandon(tls_handshaker_t *self, handshake_t *handshake, const char *error)
{
    if (!handshake->is_refused) {
        report_failure(self, handshake, error);
    }
    close_handshake(self, handshake);
}

/* Rejects a connection. The client has usually sent its first request already, so closing now would reset the
 * connection before the client has read the alert. The socket lingers to let the client close first. */
static void refuse(tls_handshaker_t *self, handshake_t *handshake, const char *error)
{
    report_failure(self, handshake, error);
    (void)stream_flush(&handshake->stream);
    tls_session_destroy(&handshake->stream.tls);
    shutdown(handshake->stream.fd, SHUT_WR);
    watch(EPOLL_CTL_MOD, handshake, EPOLLIN);
    remove_from_list(self, handshake);
    handshake->is_refused = true;
    add_to_list(self, handshake, LIMIT_TLS_LINGER_US);
}

/* ---- handshakes ---- */

/* Sends the pending TLS output. */
static void send_output(tls_handshaker_t *self, handshake_t *handshake)
{
    stream_result_t result = stream_flush(&handshake->stream);
    uint32_t events = EPOLLIN | (result == STREAM_BLOCKED ? EPOLLOUT : 0u);
    if (result == STREAM_BROKEN || stream_has_too_much_output(&handshake->stream)) {
        abandon(self, handshake, NULL);
    } else if (events != handshake->events) {
        watch(EPOLL_CTL_MOD, handshake, events);
    }
}

/* The peer gets the full timeout for each of its few replies. An overloaded worker would otherwise close connections
 * right after it has computed their signatures, and complete none. */
static void await_reply(tls_handshaker_t *self, handshake_t *handshake)
{
    self->now_us = clock_monotonic_us();
    remove_from_list(self, handshake);
    add_to_list(self, handshake, LIMIT_TLS_HANDSHAKE_US);
}

static void continue_handshake(tls_handshaker_t *self, handshake_t *handshake, slice_t bytes)
{
    tls_session_t *tls = handshake->stream.tls;
    uint8_t buffer[RECORD_BYTES];
    buf_t text = {0};
    size_t len = 0;
    size_t unsent = tls_session_output(tls).len;
    tls_session_receive(tls, bytes);
    while ((len = tls_session_read(tls, buffer, sizeof buffer)) > 0) {
        buf_append(&text, buffer, len);
    }
    tls_state_t state = tls_session_state(tls);
    if (state == TLS_ENDED && text.len > 0 && handshake->cfg->allows_half_closed) {
        state = TLS_OPEN; /* the client can still read responses */
    }
    switch (state) {
    case TLS_HANDSHAKING:
        if (tls_session_output(tls).len > unsent) {
            await_reply(self, handshake);
        }
        send_output(self, handshake);
        break;
    case TLS_OPEN:
        (void)stream_flush(
            &handshake->stream); /* The owner sends the rest, and detects any error. */
        report_success(self, handshake, &text);
        break;
    case TLS_ENDED: abandon(self, handshake, NULL); break;
    case TLS_FAILED: refuse(self, handshake, tls_session_error(tls)); break;
    }
    buf_deinit(&text);
}

static bool is_http(slice_t bytes)
{
    static const char *const methods[] = {"GET ", "HEAD ", "POST ", "PUT ", "OPTIONS "};
    for (size_t i = 0; i < sizeof methods / sizeof *methods; i++) {
        if (slice_starts_with(bytes, slice_str(methods[i]))) {
            return true;
        }
    }
    return false;
}

/* Handles an incoming connection whose first bytes are not TLS. */
static void handle_plaintext(tls_handshaker_t *self, handshake_t *handshake, slice_t bytes)
{
    const char *response = handshake->cfg->http_answer;
    if (handshake->cfg->may_be_plain) {
        buf_t text = {0};
        buf_append(&text, bytes.data, bytes.len);
        report_success(self, handshake, &text);
        return;
    }
    if (response && is_http(bytes)) {
        (void)send(handshake->stream.fd, response, strlen(response), MSG_NOSIGNAL);
    }
    refuse(self, handshake, "tls: first record does not look like a TLS handshake");
}

static void take_bytes(tls_handshaker_t *self, handshake_t *handshake, slice_t bytes)
{
    const tls_handshake_cfg_t *cfg = handshake->cfg;
    if (!handshake->stream.tls && bytes.data[0] != HANDSHAKE_RECORD) {
        handle_plaintext(self, handshake, bytes);
        return;
    }
    if (!handshake->stream.tls) {
        handshake->stream.tls =
            tls_session_accept(cfg->context(cfg->arg, self->now_us), cfg->protocols);
    }
    continue_handshake(self, handshake, bytes);
}

static void serve(tls_handshaker_t *self, handshake_t *handshake, uint32_t events)
{
    if (!(events & ~(uint32_t)EPOLLOUT)) {
        send_output(self, handshake);
        return;
    }
    /* Read even after an error or hang-up, because the last bytes may be an alert that explains it. */
    ssize_t len = read(handshake->stream.fd, self->bytes, sizeof self->bytes);
    if (len < 0 && (errno == EAGAIN || errno == EINTR)) {
        return;
    }
    if (len <= 0) {
        abandon(self, handshake, NULL);
    } else if (!handshake->is_refused) {
        take_bytes(self, handshake, slice(self->bytes, (size_t)len));
    }
}

/* ---- the worker thread ---- */

/* Only shuts the socket down, because events of the current batch may still point to the handshake. */
static void cancel(const tls_handshaker_t *self, const void *tag)
{
    const handshake_t *handshake = NULL;
    TAILQ_FOREACH (handshake, &self->running, entry) {
        if (handshake->tag == tag) {
            shutdown(handshake->stream.fd, SHUT_RDWR);
        }
    }
}

static void receive_arrivals(tls_handshaker_t *self)
{
    for (queue_link_t *link = wake_queue_pop_all(&self->arrivals); link;) {
        handshake_t *handshake = (handshake_t *)link;
        const tls_handshake_cfg_t *cfg = handshake->cfg;
        link = link->next;
        if (!cfg) { /* a request from tls_handshaker_cancel */
            cancel(self, handshake->tag);
            free_handshake(handshake);
            continue;
        }
        stream_address(&handshake->stream, handshake->address, sizeof handshake->address);
        add_to_list(self, handshake, LIMIT_TLS_HANDSHAKE_US);
        handshake->epoll =
            cfg->may_be_plain && !handshake->host ? self->priority_epoll : self->epoll;
        watch(EPOLL_CTL_ADD, handshake, EPOLLIN);
        if (handshake->host) {
            handshake->stream.tls = tls_session_connect(cfg->context(cfg->arg, self->now_us),
                                                        handshake->host, cfg->protocols);
            send_output(self, handshake);
        }
    }
}

/* Handles the first bytes of a connection that may be plaintext. A TLS connection moves to the main epoll set. */
static void handle_first_bytes(tls_handshaker_t *self, handshake_t *handshake)
{
    uint8_t first = 0;
    if (recv(handshake->stream.fd, &first, 1, MSG_PEEK) == 1 && first == HANDSHAKE_RECORD) {
        watch(EPOLL_CTL_DEL, handshake, 0);
        handshake->epoll = self->epoll;
        watch(EPOLL_CTL_ADD, handshake, EPOLLIN);
    } else {
        serve(self, handshake, EPOLLIN);
    }
}

/* Returns false if it is the worker's turn. */
static bool waits_for_peer(const handshake_t *handshake)
{
    char byte = 0;
    return recv(handshake->stream.fd, &byte, 1, MSG_PEEK) < 0 && errno == EAGAIN;
}

/* Performs the requested evictions. Rejected connections go first, since they have had some time to read the alert. */
static void evict(tls_handshaker_t *self)
{
    enum { CHECKED_MAX = 64 };
    size_t evictions = atomic_exchange(&self->evictions, 0);
    handshake_t *handshake = TAILQ_FIRST(&self->running);
    for (; evictions > 0 && TAILQ_FIRST(&self->refused); evictions--) {
        close_handshake(self, TAILQ_FIRST(&self->refused));
    }
    for (int checked = 0; evictions > 0 && handshake && checked < CHECKED_MAX; checked++) {
        handshake_t *next = TAILQ_NEXT(handshake, entry);
        if (waits_for_peer(handshake)) {
            abandon(self, handshake,
                    "tls: handshake aborted because too many handshakes are in progress");
            evictions--;
        }
        handshake = next;
    }
}

static void poll_priority_events(tls_handshaker_t *self)
{
    struct epoll_event events[EVENTS];
    int count = epoll_wait(self->priority_epoll, events, EVENTS, 0);
    for (int i = 0; i < count; i++) {
        if (events[i].data.ptr) {
            handle_first_bytes(self, events[i].data.ptr);
        } else {
            receive_arrivals(self);
        }
    }
}

static uint64_t first_due_us(const handshake_list_t *list)
{
    return TAILQ_EMPTY(list) ? DEADLINE_NONE : TAILQ_FIRST(list)->due_us;
}

static void expire(tls_handshaker_t *self)
{
    while (first_due_us(&self->refused) <= self->now_us) {
        close_handshake(self, TAILQ_FIRST(&self->refused));
    }
    while (first_due_us(&self->running) <= self->now_us &&
           waits_for_peer(TAILQ_FIRST(&self->running))) {
        handshake_t *handshake = TAILQ_FIRST(&self->running);
        abandon(self, handshake, handshake->stream.tls ? "tls: handshake timed out" : NULL);
    }
}

static int sleep_ms(const tls_handshaker_t *self)
{
    return clock_poll_ms(earlier(first_due_us(&self->running), first_due_us(&self->refused)));
}

static void *run(void *argument)
{
    tls_handshaker_t *self = argument;
    if (!self->is_urgent) { /* on Linux, each thread has its own nice value */
        setpriority(PRIO_PROCESS, 0, getpriority(PRIO_PROCESS, 0) + NICENESS);
    }
    while (!atomic_load(&self->is_stopping)) {
        struct epoll_event events[EVENTS];
        int count = epoll_wait(self->epoll, events, EVENTS, sleep_ms(self));
        self->now_us = clock_monotonic_us();
        for (int i = 0; i < count && !atomic_load(&self->is_stopping); i++) {
            poll_priority_events(self);
            if (events[i].data.ptr) {
                serve(self, events[i].data.ptr, events[i].events);
                self->now_us = clock_monotonic_us();
            }
        }
        evict(self); /* not earlier, or events could point to freed handshakes */
        expire(self);
    }
    return NULL;
}

/* ---- public functions ---- */

static tls_handshaker_t *new_handshaker(bool is_urgent)
{
    tls_handshaker_t *self = xcalloc(1, sizeof *self);
    self->is_urgent = is_urgent;
    TAILQ_INIT(&self->running);
    TAILQ_INIT(&self->refused);
    self->arrivals = wake_queue();
    self->results = wake_queue();
    self->epoll = epoll_open();
    self->priority_epoll = epoll_open();
    self->now_us = clock_monotonic_us();
    epoll_watch(self->epoll, EPOLL_CTL_ADD, self->priority_epoll, EPOLLIN, NULL);
    epoll_watch(self->priority_epoll, EPOLL_CTL_ADD, self->arrivals.fd, EPOLLIN, NULL);
    self->thread = thread_start("handshakes", run, self);
    return self;
}

tls_handshaker_t *tls_handshaker_new(void)
{
    return new_handshaker(false);
}

tls_handshaker_t *tls_handshaker_new_urgent(void)
{
    return new_handshaker(true);
}

void tls_handshaker_submit(tls_handshaker_t *self, int fd, const tls_handshake_cfg_t *cfg,
                           const char *host, const void *tag)
{
    handshake_t *handshake = xcalloc(1, sizeof *handshake);
    handshake->cfg = cfg;
    handshake->host = host ? xstrdup(host) : NULL;
    handshake->tag = tag;
    handshake->stream.fd = fd;
    atomic_fetch_add(&self->count, 1);
    wake_queue_push(&self->arrivals, &handshake->link);
}

void tls_handshaker_cancel(tls_handshaker_t *self, const void *tag)
{
    handshake_t *request = xcalloc(1, sizeof *request);
    request->tag = tag;
    request->stream.fd = -1;
    wake_queue_push(&self->arrivals, &request->link);
}

size_t tls_handshaker_count(const tls_handshaker_t *self)
{
    return atomic_load(&self->count);
}

int tls_handshaker_fd(const tls_handshaker_t *self)
{
    return self->results.fd;
}

bool tls_handshaker_take(tls_handshaker_t *self, tls_handshake_result_t *result)
{
    if (!self->ready) {
        self->ready = wake_queue_pop_all(&self->results);
    }
    result_item_t *item = (result_item_t *)self->ready;
    if (!item) {
        return false;
    }
    self->ready = item->link.next;
    *result = item->result;
    free(item);
    if (result->is_open) {
        atomic_fetch_sub(&self->count, 1);
    }
    return true;
}

void tls_handshake_result_deinit(tls_handshake_result_t *result)
{
    tls_session_destroy(&result->stream.tls);
    if (result->stream.fd >= 0) {
        close(result->stream.fd);
    }
    buf_deinit(&result->text);
    free(result->error);
    free(result->server_name);
    buf_deinit(&result->certificate_names);
    *result = (tls_handshake_result_t){.stream.fd = -1};
}

void tls_handshaker_evict_one(tls_handshaker_t *self)
{
    atomic_fetch_add(&self->evictions, 1);
    eventfd_write(self->arrivals.fd, 1);
}

void tls_handshaker_destroy(tls_handshaker_t **self_p)
{
    tls_handshaker_t *self = *self_p;
    tls_handshake_result_t result;
    *self_p = NULL;
    if (!self) {
        return;
    }
    atomic_store(&self->is_stopping, true);
    eventfd_write(self->arrivals.fd, 1);
    pthread_join(self->thread, NULL);
    for (queue_link_t *link = wake_queue_pop_all(&self->arrivals); link;) {
        handshake_t *handshake = (handshake_t *)link;
        link = link->next;
        free_handshake(handshake);
    }
    while (TAILQ_FIRST(&self->running)) {
        close_handshake(self, TAILQ_FIRST(&self->running));
    }
    while (TAILQ_FIRST(&self->refused)) {
        close_handshake(self, TAILQ_FIRST(&self->refused));
    }
    while (tls_handshaker_take(self, &result)) {
        tls_handshake_result_deinit(&result);
    }
    close(self->priority_epoll);
    close(self->epoll);
    close(self->arrivals.fd);
    close(self->results.fd);
    free(self);
}
