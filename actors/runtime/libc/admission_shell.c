#include "actors/runtime/libc/admission_shell.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/log_limiter.h"
#include "net/private_socket_shell.h"

/* After a scan for closed connections, the next one waits this many times as long as the scan took. */
enum { SCAN_PAUSE_FACTOR = 20 };

/* An inode of 0 marks an unused entry. */
typedef struct {
    ino_t inode;
    connection_kind_t kind;
    uint8_t descriptors; /* how many the connection uses */
} counted_socket_t;

static struct {
    pthread_mutex_t lock; /* guards all other fields */
    bool is_on;
    admission_cfg_t cfg;
    descriptors_t shares;
    counted_socket_t listeners[CONNECTION_KINDS * LIMIT_URLS];
    size_t listener_count;
    counted_socket_t *connections; /* indexed by descriptor */
    size_t capacity, end;          /* entries from `end` on are unused */
    size_t open[CONNECTION_KINDS];
    uint64_t next_scan_us;
    uint64_t accepts;
    log_limiter_t log_limiter;
} admission = {.lock = PTHREAD_MUTEX_INITIALIZER};

static const struct {
    const char *name;
    metric_t refused;
} kinds[CONNECTION_KINDS] = {
    [CONNECTION_CLIENT] = {"clients", METRIC_CONNECTIONS_REFUSED},
    [CONNECTION_NATIVE] = {"native-clients", METRIC_NATIVE_CONNECTIONS_REFUSED},
    [CONNECTION_SUBSCRIBER] = {"subscribers", METRIC_NATIVE_SUBSCRIBERS_REFUSED},
    [CONNECTION_PEER] = {"members", METRIC_PEER_CONNECTIONS_REFUSED},
};

/* Returns 0 if the descriptor is not open. */
static ino_t inode_of(int fd)
{
    struct stat info;
    return fstat(fd, &info) == 0 ? info.st_ino : 0;
}

/* ---- open connections ---- */

static void forget(size_t fd)
{
    if (fd < admission.end && admission.connections[fd].inode) {
        admission.open[admission.connections[fd].kind] -= admission.connections[fd].descriptors;
        admission.connections[fd].inode = 0;
    }
}

static void remember(size_t fd, counted_socket_t entry)
{
    admission.connections =
        xgrow(admission.connections, &admission.capacity, fd + 1, sizeof *admission.connections);
    while (admission.end <= fd) {
        admission.connections[admission.end++].inode = 0;
    }
    admission.connections[fd] = entry;
    admission.open[entry.kind] += entry.descriptors;
}

/* Forgets connections that have been closed. Scans are throttled, so that refused clients that retry at once cannot
 * take up the CPU. */
static void scan_for_closed(void)
{
    uint64_t begin_us = clock_monotonic_us();
    if (begin_us < admission.next_scan_us) {
        return;
    }
    for (size_t fd = 0; fd < admission.end; fd++) {
        ino_t inode = admission.connections[fd].inode;
        if (inode && inode_of((int)fd) != inode) {
            forget(fd);
        }
    }
    while (admission.end > 0 && !admission.connections[admission.end - 1].inode) {
        admission.end--;
    }
    uint64_t end_us = clock_monotonic_us();
    admission.next_scan_us = end_us + SCAN_PAUSE_FACTOR * (end_us - begin_us);
}

static bool has_capacity(connection_kind_t kind)
{
    if (!descriptors_admit(&admission.shares, admission.open, kind)) {
        scan_for_closed();
    }
    return descriptors_admit(&admission.shares, admission.open, kind);
}

/* ---- accepting ---- */

static bool find_kind(int listener, connection_kind_t *kind)
{
    ino_t inode = inode_of(listener);
    for (size_t i = 0; i < admission.listener_count; i++) {
        if (admission.listeners[i].inode == inode) {
            *kind = admission.listeners[i].kind;
            return true;
        }
    }
    return false;
}

/* Logs with the lock held, so that admission_end() cannot return while the log is in use. */
static void refuse(connection_kind_t kind)
{
    metrics_add(admission.cfg.metrics, kinds[kind].refused, 1);
    uint64_t suppressed = 0;
    if (!log_limiter_admit(&admission.log_limiter, kind, slice_str(""), clock_monotonic_us(),
                           &suppressed)) {
        return;
    }
    const log_field_t *fields =
        LOG_FIELDS(log_text("refused", kinds[kind].name), log_u64("times", suppressed + 1),
                   log_u64("open-files-limit", admission.cfg.descriptors.limit),
                   log_u64("connections-max", admission.shares.pool),
                   log_u64("clients", admission.open[CONNECTION_CLIENT]),
                   log_u64("native-clients", admission.open[CONNECTION_NATIVE]),
                   log_u64("subscribers", admission.open[CONNECTION_SUBSCRIBER]),
                   log_u64("members", admission.open[CONNECTION_PEER]));
    admission.cfg.log(admission.cfg.log_context, LEVEL_WARN,
                      "too many connections for the limit on open files: new connections are "
                      "refused until others close; to allow more, raise the hard limit "
                      "(LimitNOFILE= in systemd, or ulimit -Hn)",
                      fields);
}

/* Requires the lock. */
static bool count_connection(int listener, int fd)
{
    counted_socket_t entry = {.kind = CONNECTION_PEER, .descriptors = 1};
    if (!find_kind(listener, &entry.kind)) {
        if (!private_socket_is_listener(listener)) {
            return true;
        }
        /* libzmq's own filter is not always available, and it calls getpwuid(), which may block its I/O thread. */
        if (!private_socket_is_from_self(fd)) {
            return false;
        }
        entry.descriptors = 2; /* the TLS relay holds the other end */
    }
    if (!admission.is_on) {
        return true;
    }
    if (!has_capacity(entry.kind)) {
        refuse(entry.kind);
        return false;
    }
    entry.inode = inode_of(fd);
    remember((size_t)fd, entry);
    return true;
}

static bool admit(int listener, int fd)
{
    pthread_mutex_lock(&admission.lock);
    admission.accepts++;
    forget((size_t)fd); /* the connection that had this descriptor before */
    bool is_admitted = count_connection(listener, fd);
    pthread_mutex_unlock(&admission.lock);
    return is_admitted;
}

static int accept_limited(int listener, struct sockaddr *address, socklen_t *len, int flags)
{
    int fd = (int)syscall(SYS_accept4, listener, address, len, flags);
    if (fd >= 0 && !admit(listener, fd)) {
        close(fd);
        errno = ECONNABORTED;
        return -1;
    }
    if (fd < 0 && (errno == EMFILE || errno == ENOBUFS || errno == ENOMEM)) {
        /* libzmq's listener for Unix sockets tolerates ENFILE, but aborts on these. */
        errno = ENFILE;
    }
    return fd;
}

/* The type of `address` must match glibc's declaration. */
int accept4(int listener, __SOCKADDR_ARG address, socklen_t *restrict len, int flags)
{
    return accept_limited(listener, address.__sockaddr__, len, flags);
}

/* For a libzmq that was built without accept4. */
int accept(int listener, __SOCKADDR_ARG address, socklen_t *restrict len)
{
    return accept_limited(listener, address.__sockaddr__, len, 0);
}

/* ---- configuration ---- */

void admission_begin(const admission_cfg_t *cfg)
{
    pthread_mutex_lock(&admission.lock);
    admission.cfg = *cfg;
    admission.shares = descriptors_share(&cfg->descriptors);
    admission.log_limiter = (log_limiter_t){0};
    admission.is_on = true;
    pthread_mutex_unlock(&admission.lock);
}

void admission_end(void)
{
    pthread_mutex_lock(&admission.lock);
    admission.is_on = false;
    admission.listener_count = 0;
    admission.end = 0;
    memset(admission.open, 0, sizeof admission.open);
    free(admission.connections);
    admission.connections = NULL;
    admission.capacity = 0;
    pthread_mutex_unlock(&admission.lock);
}

void admission_listen(int fd, connection_kind_t kind)
{
    pthread_mutex_lock(&admission.lock);
    assert(admission.listener_count < (size_t)CONNECTION_KINDS * LIMIT_URLS);
    admission.listeners[admission.listener_count++] =
        (counted_socket_t){.inode = inode_of(fd), .kind = kind};
    pthread_mutex_unlock(&admission.lock);
}

size_t admission_capacity(connection_kind_t kind)
{
    pthread_mutex_lock(&admission.lock);
    size_t count = admission.is_on ? descriptors_alone(&admission.shares, kind) : SIZE_MAX;
    pthread_mutex_unlock(&admission.lock);
    return count;
}

/* Members can join without an operator, who would otherwise learn of the shortage only at the next start. */
static void warn_of_low_limit(void)
{
    const descriptors_cfg_t *cfg = &admission.cfg.descriptors;
    admission.cfg.log(admission.cfg.log_context, LEVEL_WARN,
                      "the limit on open files is too low for this many members: client "
                      "connections may be refused, and this member will not start again until you "
                      "raise the hard limit (LimitNOFILE= in systemd, or ulimit -Hn)",
                      LOG_FIELDS(log_u64("members", cfg->members),
                                 log_u64("open-files-limit", cfg->limit),
                                 log_u64("needed", admission.shares.limit_min)));
}

void admission_set_members(size_t members)
{
    pthread_mutex_lock(&admission.lock);
    bool has_grown = members > admission.cfg.descriptors.members;
    admission.cfg.descriptors.members = members;
    admission.shares = descriptors_share(&admission.cfg.descriptors);
    if (admission.is_on && has_grown &&
        admission.cfg.descriptors.limit < admission.shares.limit_min) {
        warn_of_low_limit();
    }
    pthread_mutex_unlock(&admission.lock);
}

size_t admission_spare_attempts(void)
{
    pthread_mutex_lock(&admission.lock);
    size_t count = admission.is_on ? admission.shares.spare_attempts : SIZE_MAX;
    pthread_mutex_unlock(&admission.lock);
    return count;
}

uint64_t admission_accept_count(void)
{
    pthread_mutex_lock(&admission.lock);
    uint64_t count = admission.accepts;
    pthread_mutex_unlock(&admission.lock);
    return count;
}
