#include "actors/runtime/libc/curve_flow_shell.h"

#include <dlfcn.h>
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/queue.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include "actors/runtime/frame_scanner.h"
#include "actors/runtime/libc/admission_shell.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/frame_memory.h"

enum {
    SWEEP_US = 5 * 1000 * 1000, /* how long an admitted frame may stall while others wait */
    /* How far libzmq may read ahead of the gateway: in total, and then for each connection. */
    AHEAD_BYTES = 4 << 20,
    AHEAD_CONNECTION_BYTES = 32 << 10,
    BATCH_BYTES = 2 * AHEAD_BYTES, /* to read and decrypt between two calls of epoll_wait() */
    ROUND_US = 1000 * 1000         /* ends a round whose input has not woken the gateway */
};

typedef struct curve_connection {
    int fd, epoll;
    uint64_t id;
    bool is_subscriber;
    _Atomic bool is_paused;
    struct epoll_event event; /* as libzmq has set it */
    frame_scanner_t scanner;
    size_t received;             /* bytes, counted only as far as the greeting's version */
    _Atomic size_t wanted;       /* the size of the frame that waits, or 0 */
    bool is_resumed;             /* its next frame has waited, and has been admitted */
    bool has_received;           /* since the last sweep */
    _Atomic bool is_ahead;       /* it is not read until the next round */
    uint64_t round, round_bytes; /* when it was last read, and how much in that round */
    TAILQ_ENTRY(curve_connection) link;
} curve_connection_t;

static struct {
    const memory_budget_t *_Atomic memory; /* NULL = the member has no CURVE clients */
    _Atomic size_t frame_max, queued;
    _Atomic size_t undrained; /* bytes of complete large frames in libzmq's receive queue */
    _Atomic bool wants_more;  /* the gateway has caught up, which ends the round */
    /* Guards the table, and each `event`. The I/O thread owns the table, so it reads it unlocked. */
    pthread_mutex_t lock;
    curve_connection_t **connections; /* indexed by descriptor */
    size_t capacity, end;
    /* The rest belongs to the I/O thread. */
    TAILQ_HEAD(, curve_connection) waiters;
    size_t admitted; /* bytes of incomplete frames */
    uint64_t round, round_bytes;
    uint64_t round_ends_us; /* 0 while no connection is ahead */
    size_t batch_bytes;
    uint64_t advanced_us, next_sweep_us;
} flow = {.lock = PTHREAD_MUTEX_INITIALIZER, .waiters = TAILQ_HEAD_INITIALIZER(flow.waiters)};

static _Thread_local bool is_io_thread;
static int (*next_epoll_ctl)(int epoll, int operation, int fd, struct epoll_event *event);

/* A direct system call would hide the call from ThreadSanitizer. */
__attribute__((constructor)) static void resolve_epoll_ctl(void)
{
    void *address = dlsym(RTLD_NEXT, "epoll_ctl");
    memcpy(&next_epoll_ctl, &address, sizeof address);
}

/* ---- connections ---- */

static curve_connection_t *find(int fd)
{
    return (size_t)fd < flow.end ? flow.connections[fd] : NULL;
}

static curve_connection_t *find_by_id(uint64_t id)
{
    curve_connection_t *connection = find((int)(uint32_t)id);
    return connection && connection->id == id ? connection : NULL;
}

uint64_t curve_flow_id(int fd)
{
    struct stat status;
    if (fd < 0 || fstat(fd, &status) != 0) {
        return CURVE_FLOW_CLOSED;
    }
    return (uint64_t)status.st_ino << 32 | (uint32_t)fd;
}

static void store(size_t fd, curve_connection_t *connection)
{
    pthread_mutex_lock(&flow.lock);
    flow.connections =
        xgrow(flow.connections, &flow.capacity, fd + 1, sizeof(curve_connection_t *));
    while (flow.end <= fd) {
        flow.connections[flow.end++] = NULL;
    }
    flow.connections[fd] = connection;
    pthread_mutex_unlock(&flow.lock);
}

static void add_if_client(int epoll, int fd, const struct epoll_event *event)
{
    connection_kind_t kind = admission_kind(fd);
    if (kind == CONNECTION_NATIVE || kind == CONNECTION_SUBSCRIBER) {
        curve_connection_t *connection = xcalloc(1, sizeof *connection);
        connection->fd = fd;
        connection->id = curve_flow_id(fd);
        connection->epoll = epoll;
        connection->is_subscriber = kind == CONNECTION_SUBSCRIBER;
        connection->event = *event;
        connection->scanner = FRAME_SCANNER_INIT;
        store((size_t)fd, connection);
        is_io_thread = true;
    }
}

static void forget(curve_connection_t *connection)
{
    if (connection->wanted) {
        TAILQ_REMOVE(&flow.waiters, connection, link);
    }
    flow.admitted -= frame_scanner_pending(&connection->scanner);
    store((size_t)connection->fd, NULL);
    free(connection);
}

/* Requires the lock. */
static int apply_events(const curve_connection_t *connection)
{
    struct epoll_event event = connection->event;
    if (connection->wanted || connection->is_paused || connection->is_ahead) {
        event.events &= ~(uint32_t)EPOLLIN;
    }
    return next_epoll_ctl(connection->epoll, EPOLL_CTL_MOD, connection->fd, &event);
}

static int update_events(curve_connection_t *connection, struct epoll_event event)
{
    pthread_mutex_lock(&flow.lock);
    connection->event = event;
    int rc = apply_events(connection);
    pthread_mutex_unlock(&flow.lock);
    return rc;
}

int epoll_ctl(int epoll, int operation, int fd, struct epoll_event *event)
{
    curve_connection_t *connection = is_io_thread ? find(fd) : NULL;
    if (connection && operation == EPOLL_CTL_MOD) {
        return update_events(connection, *event);
    }
    if (connection && operation == EPOLL_CTL_DEL) {
        forget(connection);
    } else if (operation == EPOLL_CTL_ADD && flow.memory) {
        add_if_client(epoll, fd, event);
    }
    return next_epoll_ctl(epoll, operation, fd, event);
}

/* ---- receiving ---- */

static bool admits(size_t size, bool is_first)
{
    return frame_memory_admits(flow.memory, flow.admitted, flow.queued + flow.undrained, size,
                               is_first);
}

static void begin_waiting(curve_connection_t *connection, size_t size)
{
    if (TAILQ_EMPTY(&flow.waiters)) {
        flow.advanced_us = clock_monotonic_us();
    }
    if (size <= FRAME_LIGHT_BYTES) {
        TAILQ_INSERT_HEAD(&flow.waiters, connection, link);
    } else {
        TAILQ_INSERT_TAIL(&flow.waiters, connection, link);
    }
    connection->wanted = size;
    (void)update_events(connection, connection->event);
}

/* Returns how many bytes libzmq may read, or else the result for its recv(). Outside a frame's body, libzmq reads only
 * FRAME_SMALL_BYTES at a time, so one read begins at most one large frame. */
static ssize_t read_limit(curve_connection_t *connection, void *buffer, size_t len)
{
    bool is_first = TAILQ_EMPTY(&flow.waiters);
    if (connection->wanted) {
        return 0; /* epoll reports a waiter only if its connection has ended */
    }
    /* Many large frames can end at once, and other clients' heartbeats must not wait until all are decrypted. */
    if (flow.batch_bytes > BATCH_BYTES &&
        frame_scanner_pending(&connection->scanner) > FRAME_LIGHT_BYTES) {
        errno = EAGAIN;
        return -1;
    }
    if (len <= connection->scanner.skip || connection->is_resumed ||
        admits(flow.frame_max, is_first)) {
        return (ssize_t)len;
    }
    ssize_t got = recvfrom(connection->fd, buffer, len, MSG_PEEK, NULL, NULL);
    frame_scanner_t ahead = connection->scanner;
    slice_t rest = slice(buffer, got > 0 ? (size_t)got : 0);
    if (!frame_scanner_next(&ahead, &rest) || ahead.size > flow.frame_max ||
        admits(ahead.size, is_first)) {
        return got;
    }
    ssize_t before = got - (ssize_t)rest.len - 1;
    if (before > 0) {
        return before;
    }
    begin_waiting(connection, ahead.size);
    errno = EAGAIN;
    return -1;
}

/* The gateway can pause a client only after it has seen its requests, so libzmq must not be far ahead. */
static void limit_read_ahead(curve_connection_t *connection, size_t bytes)
{
    connection->round_bytes =
        bytes + (connection->round == flow.round ? connection->round_bytes : 0);
    connection->round = flow.round;
    flow.round_bytes += bytes;
    if (connection->round_bytes >=
            AHEAD_CONNECTION_BYTES + frame_scanner_pending(&connection->scanner) &&
        (flow.round_bytes > AHEAD_BYTES || !admits(flow.frame_max, true))) {
        flow.round_ends_us =
            flow.round_ends_us ? flow.round_ends_us : clock_monotonic_us() + ROUND_US;
        connection->is_ahead = true;
        (void)update_events(connection, connection->event);
    }
}

/* Returns whether these bytes complete the start of a ZMTP 2.0 greeting, whose eleventh byte is the version. */
static bool has_old_version(curve_connection_t *connection, slice_t bytes)
{
    enum { VERSION_OFFSET = 10, ZMTP_2 = 1, SIGNATURE = 0xff };
    size_t offset = connection->received;
    if (offset > VERSION_OFFSET) {
        return false;
    }
    bool is_zmtp = offset > 0 || bytes.data[0] == SIGNATURE;
    connection->received = is_zmtp ? offset + bytes.len : SIZE_MAX;
    return is_zmtp && connection->received > VERSION_OFFSET &&
           bytes.data[VERSION_OFFSET - offset] == ZMTP_2;
}

/* This defines the symbol recv. It has another name in C because _FORTIFY_SOURCE defines recv() inline. */
ssize_t recv_replacement(int fd, void *buffer, size_t len, int flags) __asm__("recv");

ssize_t recv_replacement(int fd, void *buffer, size_t len, int flags)
{
    curve_connection_t *connection = is_io_thread ? find(fd) : NULL;
    if (!connection) {
        return recvfrom(fd, buffer, len, flags, NULL, NULL);
    }
    ssize_t limit = read_limit(connection, buffer, len);
    ssize_t got = limit > 0 ? recvfrom(fd, buffer, (size_t)limit, flags, NULL, NULL) : limit;
    /* libzmq would refuse it without any event. It does pass the errno of a failed read to the socket's monitor. */
    if (got > 0 && has_old_version(connection, slice(buffer, (size_t)got))) {
        errno = EPROTONOSUPPORT;
        return -1;
    }
    if (got > 0) {
        slice_t rest = slice(buffer, (size_t)got);
        size_t pending = frame_scanner_pending(&connection->scanner);
        if (pending && rest.len >= connection->scanner.skip) {
            flow.undrained += pending;
            flow.batch_bytes += pending;
        }
        flow.batch_bytes += rest.len;
        flow.admitted -= pending;
        while (frame_scanner_next(&connection->scanner, &rest)) {
        }
        flow.admitted += frame_scanner_pending(&connection->scanner);
        connection->is_resumed = false;
        connection->has_received = true;
        limit_read_ahead(connection, (size_t)got);
    }
    return got;
}

/* ---- waiting ---- */

static bool would_block(const curve_connection_t *connection, short events)
{
    return poll(&(struct pollfd){.fd = connection->fd, .events = events}, 1, 0) == 0;
}

static void close_stalled_senders(void)
{
    for (size_t fd = 0; fd < flow.end; fd++) {
        curve_connection_t *connection = flow.connections[fd];
        if (!connection || !frame_scanner_pending(&connection->scanner)) {
            continue;
        }
        if (!connection->has_received && would_block(connection, POLLIN)) {
            (void)shutdown(connection->fd, SHUT_RDWR);
        }
        connection->has_received = false;
    }
}

/* Resumes one waiter at a time, so that libzmq has allocated its frame before the next one asks. A paused one
 * allocates nothing yet, so it asks again when its pause ends. */
static void retry_first_waiter(void)
{
    curve_connection_t *first = TAILQ_FIRST(&flow.waiters);
    uint64_t now_us = clock_monotonic_us();
    if (admits(first->wanted, true)) {
        TAILQ_REMOVE(&flow.waiters, first, link);
        first->wanted = 0;
        first->is_resumed = !first->is_paused;
        flow.advanced_us = now_us;
        (void)update_events(first, first->event);
    } else if (now_us >= flow.advanced_us + ZMTP_MEMORY_WAIT_US) {
        (void)shutdown(first->fd, SHUT_RDWR);
    } else if (now_us >= flow.next_sweep_us) {
        flow.next_sweep_us = now_us + SWEEP_US;
        close_stalled_senders();
    }
}

static void begin_round(void)
{
    flow.wants_more = false;
    for (size_t fd = 0; flow.round_ends_us && fd < flow.end; fd++) {
        curve_connection_t *connection = flow.connections[fd];
        if (connection && connection->is_ahead) {
            connection->is_ahead = false;
            (void)update_events(connection, connection->event);
        }
    }
    flow.round++;
    flow.round_bytes = 0;
    flow.round_ends_us = 0;
}

int epoll_wait(int epoll, struct epoll_event *events, int capacity, int timeout_ms)
{
    if (is_io_thread) {
        flow.batch_bytes = 0;
        if (flow.wants_more || (flow.round_ends_us && clock_monotonic_us() >= flow.round_ends_us)) {
            begin_round();
        }
        if (!TAILQ_EMPTY(&flow.waiters)) {
            retry_first_waiter();
        }
        if (flow.round_ends_us || !TAILQ_EMPTY(&flow.waiters)) {
            timeout_ms = MEMORY_RETRY_US / 1000;
        }
    }
    return epoll_pwait(epoll, events, capacity, timeout_ms, NULL);
}

/* ---- for the gateway ---- */

void curve_flow_begin(const memory_budget_t *memory, size_t frame_max)
{
    flow.frame_max = frame_max;
    flow.memory = memory;
}

void curve_flow_drained(size_t queued_bytes)
{
    atomic_store_explicit(&flow.queued, queued_bytes, memory_order_relaxed);
    atomic_store_explicit(&flow.undrained, 0, memory_order_release);
}

void curve_flow_end_turn(size_t queued_bytes, bool wants_more)
{
    atomic_store_explicit(&flow.queued, queued_bytes, memory_order_relaxed);
    atomic_store_explicit(&flow.wants_more, wants_more, memory_order_release);
}

void curve_flow_pause(uint64_t id, bool is_paused)
{
    pthread_mutex_lock(&flow.lock);
    curve_connection_t *connection = find_by_id(id);
    if (connection) {
        connection->is_paused = is_paused;
        (void)apply_events(connection);
    }
    pthread_mutex_unlock(&flow.lock);
}

bool curve_flow_awaits_memory(uint64_t id)
{
    pthread_mutex_lock(&flow.lock);
    const curve_connection_t *connection = find_by_id(id);
    bool is_waiting = connection && connection->wanted;
    pthread_mutex_unlock(&flow.lock);
    return is_waiting;
}

size_t curve_flow_close_stalled_subscribers(void)
{
    size_t count = 0;
    pthread_mutex_lock(&flow.lock);
    for (size_t fd = 0; fd < flow.end; fd++) {
        const curve_connection_t *connection = flow.connections[fd];
        if (connection && connection->is_subscriber && would_block(connection, POLLOUT)) {
            count += shutdown(connection->fd, SHUT_RDWR) == 0;
        }
    }
    pthread_mutex_unlock(&flow.lock);
    return count;
}
