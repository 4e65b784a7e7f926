#include "actors/gateway/discovery/dns_sockets_shell.h"

#include <errno.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <sys/queue.h>
#include <sys/socket.h>
#include <unistd.h>

#include "actors/gateway/discovery/dns_budget.h"
#include "actors/gateway/discovery/dns_lookups_shell.h"
#include "actors/gateway/discovery/dns_query.h"
#include "base/time/clock_shell.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "net/acceptor_shell.h"
#include "net/epoll_shell.h"

enum { LENGTH_BYTES = 2, EVENTS = 64, ROUNDS = 16 /* per connection and turn */ };
enum { POLL_US = 5000 }; /* while host names are being looked up */

/* The first member of every object that is registered with epoll. It identifies the object's type. */
typedef enum { SOURCE_LISTENER, SOURCE_UDP, SOURCE_CONNECTION } dns_source_t;

typedef struct udp {
    dns_source_t source;
    int fd;
    struct udp *next;
} dns_udp_socket_t;

/* The state of a query that waits for the lookup of a host name. All zero for other queries. */
typedef struct {
    uint64_t since_us, retry_us;
} dns_wait_t;

typedef struct dns_datagram {
    int fd;
    struct sockaddr_storage from;
    socklen_t from_len;
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(struct in6_pktinfo))];
    size_t control_len;
    uint8_t query[DNS_QUERY_BYTES_MAX + 1]; /* the extra byte detects an oversized query */
    size_t query_len;
    dns_wait_t wait;
    STAILQ_ENTRY(dns_datagram) link;
} dns_datagram_t;

typedef struct {
    dns_source_t source;
    int fd;
    size_t index;
    struct sockaddr_storage client;
    uint8_t in[LENGTH_BYTES + DNS_QUERY_BYTES_MAX];
    size_t in_len;
    buf_t out;
    size_t sent; /* bytes of `out` already written */
    uint64_t due_us;
    dns_wait_t wait;
    bool is_paused; /* removed from epoll until wait.retry_us */
} dns_connection_t;

struct dns_sockets {
    dns_t *dns;
    int epoll;
    acceptor_t acceptor;
    dns_udp_socket_t *udps;
    dns_connection_t *connections[LIMIT_DNS_CONNECTIONS];
    size_t count;
    dns_lookups_t lookups;
    STAILQ_HEAD(, dns_datagram) waiting;
    size_t waiting_count;
    uint64_t poll_us; /* when to check lookups and waiting queries; DEADLINE_NONE without any */
    dns_budget_t budget;
    buf_t answer;
    dns_request_t request; /* the fields that all queries of a turn share */
    uint64_t now_us;
    uint64_t turn_end_us; /* when to return to the gateway's other clients */
};

static bool has_time(const dns_sockets_t *self)
{
    return clock_monotonic_us() < self->turn_end_us;
}

dns_sockets_t *dns_sockets_new(dns_t **dns_p, uint64_t seed)
{
    dns_sockets_t *self = xcalloc(1, sizeof *self);
    self->dns = *dns_p;
    *dns_p = NULL;
    self->budget.seed = seed;
    STAILQ_INIT(&self->waiting);
    self->poll_us = DEADLINE_NONE;
    self->epoll = epoll_open();
    self->acceptor = acceptor(self->epoll);
    return self;
}

int dns_sockets_fd(const dns_sockets_t *self)
{
    return self->epoll;
}

static void end_connection(dns_sockets_t *self, dns_connection_t *connection)
{
    close(connection->fd);
    self->connections[connection->index] = self->connections[--self->count];
    self->connections[connection->index]->index = connection->index;
    buf_deinit(&connection->out);
    free(connection);
}

static dns_datagram_t *take_waiting(dns_sockets_t *self)
{
    dns_datagram_t *datagram = STAILQ_FIRST(&self->waiting);
    STAILQ_REMOVE_HEAD(&self->waiting, link);
    self->waiting_count--;
    return datagram;
}

void dns_sockets_close(dns_sockets_t *self)
{
    self->poll_us = DEADLINE_NONE;
    while (self->waiting_count > 0) {
        free(take_waiting(self));
    }
    acceptor_close(&self->acceptor);
    while (self->udps) {
        dns_udp_socket_t *udp = self->udps;
        self->udps = udp->next;
        close(udp->fd);
        free(udp);
    }
    while (self->count > 0) {
        end_connection(self, self->connections[self->count - 1]);
    }
}

void dns_sockets_destroy(dns_sockets_t **self_p)
{
    dns_sockets_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        dns_sockets_close(self);
        close(self->epoll);
        dns_lookups_deinit(&self->lookups);
        dns_destroy(&self->dns);
        buf_deinit(&self->answer);
        free(self);
    }
}

/* ---- listening ---- */

/* Enables packet info, because a response must be sent from the address to which the query was sent. */
static int open_udp(const struct sockaddr_storage *address, socklen_t len, int tcp)
{
    int on = 1;
    int only_v6 = 0;
    socklen_t size = sizeof only_v6;
    bool is_v6 = address->ss_family == AF_INET6;
    int fd = socket(address->ss_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    int rc = fd < 0 ? -1 : 0;
    if (rc == 0 && is_v6) {
        rc = getsockopt(tcp, IPPROTO_IPV6, IPV6_V6ONLY, &only_v6, &size);
        rc = rc ? rc : setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &only_v6, sizeof only_v6);
        rc = rc ? rc : setsockopt(fd, IPPROTO_IPV6, IPV6_RECVPKTINFO, &on, sizeof on);
    } else if (rc == 0) {
        rc = setsockopt(fd, IPPROTO_IP, IP_PKTINFO, &on, sizeof on);
    }
    rc = rc ? rc : bind(fd, (const struct sockaddr *)address, len);
    if (rc && fd >= 0) {
        int saved = errno;
        close(fd);
        errno = saved;
    }
    return rc ? -1 : fd;
}

char *dns_sockets_listen(dns_sockets_t *self, int fd)
{
    struct sockaddr_storage address = {0};
    socklen_t len = sizeof address;
    acceptor_add(&self->acceptor, SOURCE_LISTENER, fd, NULL);
    int udp_fd =
        getsockname(fd, (struct sockaddr *)&address, &len) == 0 ? open_udp(&address, len, fd) : -1;
    if (udp_fd < 0) {
        return xasprintf("cannot receive DNS queries by UDP: %s", strerror(errno));
    }
    dns_udp_socket_t *udp = xcalloc(1, sizeof *udp);
    *udp = (dns_udp_socket_t){.source = SOURCE_UDP, .fd = udp_fd, .next = self->udps};
    self->udps = udp;
    epoll_watch(self->epoll, EPOLL_CTL_ADD, udp_fd, EPOLLIN, udp);
    return NULL;
}

/* ---- waiting for lookups ---- */

static void poll_soon(dns_sockets_t *self)
{
    self->poll_us = earlier(self->poll_us, self->now_us + POLL_US);
}

/* Returns false if the query must be repeated at wait->retry_us. The interval grows, which bounds the repeated work. */
static bool try_answer(dns_sockets_t *self, dns_request_t *request, dns_wait_t *wait, buf_t *out)
{
    uint64_t since_us = wait->since_us ? wait->since_us : self->now_us;
    uint64_t waited_us = self->now_us - since_us;
    request->may_wait = request->may_wait && waited_us < LIMIT_DNS_WAIT_US;
    if (dns_answer(self->dns, request, out)) {
        *wait = (dns_wait_t){0};
        return true;
    }
    wait->since_us = since_us;
    wait->retry_us = earlier(self->now_us + waited_us / 2, since_us + LIMIT_DNS_WAIT_US);
    poll_soon(self);
    return false;
}

/* ---- UDP ---- */

/* Keeps the response's source address, but lets the kernel choose the interface, except for link-local addresses. */
static void clear_interface(struct msghdr *message)
{
    for (struct cmsghdr *part = CMSG_FIRSTHDR(message); part; part = CMSG_NXTHDR(message, part)) {
        if (part->cmsg_level == IPPROTO_IP && part->cmsg_type == IP_PKTINFO) {
            ((struct in_pktinfo *)(void *)CMSG_DATA(part))->ipi_ifindex = 0;
        } else if (part->cmsg_level == IPPROTO_IPV6 && part->cmsg_type == IPV6_PKTINFO) {
            struct in6_pktinfo *info = (struct in6_pktinfo *)(void *)CMSG_DATA(part);
            bool is_local = IN6_IS_ADDR_LINKLOCAL(&info->ipi6_addr);
            info->ipi6_ifindex = is_local ? info->ipi6_ifindex : 0;
        }
    }
}

static slice_t ip_of(const struct sockaddr_storage *from)
{
    if (from->ss_family == AF_INET) {
        const struct sockaddr_in *v4 = (const struct sockaddr_in *)(const void *)from;
        return slice(&v4->sin_addr, sizeof v4->sin_addr);
    }
    const struct sockaddr_in6 *v6 = (const struct sockaddr_in6 *)(const void *)from;
    const uint8_t *bytes = v6->sin6_addr.s6_addr;
    return IN6_IS_ADDR_V4MAPPED(&v6->sin6_addr) ? slice(bytes + 12, 4) : slice(bytes, 16);
}

static struct msghdr message_of(dns_datagram_t *datagram, struct iovec *part)
{
    return (struct msghdr){.msg_name = &datagram->from,
                           .msg_namelen = datagram->from_len,
                           .msg_iov = part,
                           .msg_iovlen = 1,
                           .msg_control = datagram->control,
                           .msg_controllen = datagram->control_len};
}

/* Returns false if the query must wait. A response that cannot be sent is dropped, as UDP allows. */
static bool answer_datagram(dns_sockets_t *self, dns_datagram_t *datagram)
{
    slice_t ip = ip_of(&datagram->from);
    dns_request_t request = self->request;
    request.message = slice(datagram->query, datagram->query_len);
    request.client = ip;
    request.budget_bytes = dns_budget_left(&self->budget, ip, self->now_us);
    request.must_truncate = request.budget_bytes < DNS_PLAIN_BYTES;
    request.may_wait = self->waiting_count < LIMIT_DNS_WAITING;
    buf_clear(&self->answer);
    if (!try_answer(self, &request, &datagram->wait, &self->answer)) {
        return false;
    }
    if (self->answer.len > 0) {
        struct iovec part = {.iov_base = self->answer.data, .iov_len = self->answer.len};
        struct msghdr message = message_of(datagram, &part);
        dns_budget_spend(&self->budget, ip, self->answer.len, self->now_us);
        clear_interface(&message);
        (void)!sendmsg(datagram->fd, &message, 0);
    }
    return true;
}

static void answer_or_queue(dns_sockets_t *self, dns_datagram_t **datagram_p)
{
    dns_datagram_t *datagram = *datagram_p;
    *datagram_p = NULL;
    if (datagram->wait.retry_us <= self->now_us && answer_datagram(self, datagram)) {
        free(datagram);
    } else {
        STAILQ_INSERT_TAIL(&self->waiting, datagram, link);
        self->waiting_count++;
    }
}

/* Serves one datagram, and returns false if there was none. */
static bool serve_packet(dns_sockets_t *self, const dns_udp_socket_t *udp)
{
    dns_datagram_t *datagram = xcalloc(1, sizeof *datagram);
    datagram->fd = udp->fd;
    datagram->from_len = sizeof datagram->from;
    datagram->control_len = sizeof datagram->control;
    struct iovec part = {.iov_base = datagram->query, .iov_len = sizeof datagram->query};
    struct msghdr message = message_of(datagram, &part);
    ssize_t len = recvmsg(udp->fd, &message, 0);
    if (len < 0) {
        bool has_more = errno != EAGAIN;
        free(datagram);
        return has_more;
    }
    datagram->query_len = (size_t)len;
    datagram->from_len = message.msg_namelen;
    datagram->control_len = message.msg_controllen;
    answer_or_queue(self, &datagram);
    return true;
}

static void serve_udp(dns_sockets_t *self, const dns_udp_socket_t *udp)
{
    int left = LIMIT_DNS_BURST;
    while (serve_packet(self, udp) && --left > 0 && has_time(self)) {
    }
}

/* ---- TCP ---- */

static dns_connection_t *oldest(const dns_sockets_t *self)
{
    dns_connection_t *found = self->connections[0];
    for (size_t i = 1; i < self->count; i++) {
        found = self->connections[i]->due_us < found->due_us ? self->connections[i] : found;
    }
    return found;
}

/* At the connection limit, the connection that has been idle the longest is closed. */
static void accept_connections(dns_sockets_t *self, const listener_t *listener)
{
    int fd = -1;
    for (int i = 0; i < ROUNDS; i++) {
        if ((fd = acceptor_next(&self->acceptor, listener, self->now_us)) < 0) {
            return;
        }
        if (self->count == LIMIT_DNS_CONNECTIONS) {
            end_connection(self, oldest(self));
        }
        dns_connection_t *connection = xcalloc(1, sizeof *connection);
        connection->source = SOURCE_CONNECTION;
        connection->fd = fd;
        socklen_t len = sizeof connection->client;
        (void)getpeername(fd, (struct sockaddr *)&connection->client, &len);
        connection->index = self->count;
        connection->due_us = self->now_us + LIMIT_DNS_IDLE_US;
        self->connections[self->count++] = connection;
        epoll_watch(self->epoll, EPOLL_CTL_ADD, fd, EPOLLIN, connection);
    }
}

/* Returns 0 if everything was written, 1 if the socket is full, and -1 if the connection is broken. */
static int flush(dns_connection_t *connection)
{
    while (connection->sent < connection->out.len) {
        ssize_t len = write(connection->fd, connection->out.data + connection->sent,
                            connection->out.len - connection->sent);
        if (len < 0) {
            return errno == EAGAIN ? 1 : -1;
        }
        connection->sent += (size_t)len;
    }
    buf_clear(&connection->out);
    connection->sent = 0;
    return 0;
}

/* Returns the size of the first message in `in`, including its length prefix, or 0 if the prefix is incomplete. */
static size_t message_bytes(const dns_connection_t *connection)
{
    const uint8_t *in = connection->in;
    return connection->in_len < LENGTH_BYTES ? 0
                                             : LENGTH_BYTES + ((size_t)in[0] << 8) + (size_t)in[1];
}

/* Answers the first buffered query. Returns false if it has not arrived completely, or must wait. */
static bool answer_next(dns_sockets_t *self, dns_connection_t *connection)
{
    size_t bytes = message_bytes(connection);
    if (bytes == 0 || connection->in_len < bytes) {
        return false;
    }
    dns_request_t request = self->request;
    request.message = slice(connection->in + LENGTH_BYTES, bytes - LENGTH_BYTES);
    request.client = ip_of(&connection->client);
    request.transport = DNS_TCP;
    buf_append(&connection->out, "\0", LENGTH_BYTES);
    connection->due_us = self->now_us + LIMIT_DNS_IDLE_US;
    if (!try_answer(self, &request, &connection->wait, &connection->out)) {
        buf_clear(&connection->out);
        connection->is_paused = true;
        return false;
    }
    size_t len = connection->out.len - LENGTH_BYTES;
    connection->out.data[0] = (uint8_t)(len >> 8);
    connection->out.data[1] = (uint8_t)len;
    if (len == 0) {
        buf_clear(&connection->out);
    }
    connection->in_len -= bytes;
    memmove(connection->in, connection->in + bytes, connection->in_len);
    return true;
}

/* Returns false if the connection must be closed, because it has ended or has sent an oversized query. */
static bool serve_connection(dns_sockets_t *self, dns_connection_t *connection)
{
    for (int i = 0; i < ROUNDS; i++) {
        int rc = flush(connection);
        if (rc != 0) {
            epoll_watch(self->epoll, EPOLL_CTL_MOD, connection->fd, EPOLLOUT, connection);
            return rc > 0;
        }
        if (answer_next(self, connection)) {
            if (!has_time(self)) {
                break;
            }
            continue;
        }
        if (connection->is_paused) {
            epoll_watch(self->epoll, EPOLL_CTL_DEL, connection->fd, 0, connection);
            return true;
        }
        if (message_bytes(connection) > sizeof connection->in) {
            return false;
        }
        ssize_t len = read(connection->fd, connection->in + connection->in_len,
                           sizeof connection->in - connection->in_len);
        if (len <= 0) {
            epoll_watch(self->epoll, EPOLL_CTL_MOD, connection->fd, EPOLLIN, connection);
            return len < 0 && errno == EAGAIN;
        }
        connection->in_len += (size_t)len;
    }
    /* Queries may remain in our buffer, which EPOLLIN would not signal. EPOLLOUT resumes the work in the next turn. */
    epoll_watch(self->epoll, EPOLL_CTL_MOD, connection->fd, EPOLLOUT, connection);
    return true;
}

/* ---- turns ---- */

static void retry_waiting(dns_sockets_t *self)
{
    self->poll_us = DEADLINE_NONE;
    dns_lookups_poll(&self->lookups, dns_host_cache(self->dns), self->now_us);
    for (size_t left = self->waiting_count; left > 0; left--) {
        dns_datagram_t *datagram = take_waiting(self);
        answer_or_queue(self, &datagram);
        if (!has_time(self)) {
            break;
        }
    }
    for (size_t i = 0; i < self->count; i++) {
        dns_connection_t *connection = self->connections[i];
        if (connection->is_paused && connection->wait.retry_us <= self->now_us) {
            connection->is_paused = false;
            epoll_watch(self->epoll, EPOLL_CTL_ADD, connection->fd, EPOLLOUT, connection);
        } else if (connection->is_paused) {
            poll_soon(self);
        }
    }
}

/* Takes one event at a time. epoll then moves that socket to the back of its list, so sockets that were not served come
 * first in the next turn. */
void dns_sockets_serve(dns_sockets_t *self, const directory_t *directory, bool is_refused,
                       uint64_t now_us)
{
    struct epoll_event event;
    self->now_us = now_us;
    self->turn_end_us = clock_monotonic_us() + LIMIT_DNS_BURST_US;
    self->request = (dns_request_t){
        .directory = directory, .is_refused = is_refused, .now_us = now_us, .may_wait = true};
    if (self->poll_us <= now_us) {
        retry_waiting(self);
    }
    for (int i = 0; i < EVENTS && epoll_wait(self->epoll, &event, 1, 0) == 1; i++) {
        void *source = event.data.ptr;
        switch (*(const dns_source_t *)source) {
        case SOURCE_LISTENER: accept_connections(self, source); break;
        case SOURCE_UDP: serve_udp(self, source); break;
        case SOURCE_CONNECTION:
            if (!serve_connection(self, source)) {
                end_connection(self, source);
            }
            break;
        }
        if (!has_time(self)) {
            break;
        }
    }
    dns_lookups_poll(&self->lookups, dns_host_cache(self->dns), now_us);
    if (self->lookups.count > 0 || self->waiting_count > 0) {
        poll_soon(self);
    }
}

bool dns_sockets_tick(dns_sockets_t *self, uint64_t now_us)
{
    acceptor_tick(&self->acceptor, now_us);
    while (self->count > 0 && oldest(self)->due_us <= now_us) {
        end_connection(self, oldest(self));
    }
    return self->poll_us <= now_us;
}

uint64_t dns_sockets_deadline(const dns_sockets_t *self)
{
    uint64_t due_us = earlier(self->acceptor.resume_us, self->poll_us);
    return earlier(due_us, self->count ? oldest(self)->due_us : UINT64_MAX);
}
