/* tls_load: opens TLS connections to a server on 127.0.0.1, each with a full handshake, and prints one line of JSON.
 *
 *     tls_load shake PORT INFLIGHT SECONDS CA [CERTIFICATE KEY]
 *     tls_load hold PORT COUNT 0 CA [CERTIFICATE KEY]
 *
 * `shake` connects repeatedly, with INFLIGHT handshakes in progress. `hold` opens COUNT connections, prints "standing",
 * and keeps them open until stdin is closed.
 *
 * A connection is counted once the server has responded in HTTP/2, which proves that the server has finished its side
 * of the handshake. The program is single-threaded. It exits with status 1 if a connection failed. */
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "net/tls/tls_files_shell.h"
#include "net/tls/tls_private.h"
#include "net/tls/tls_stream_shell.h"

enum { READ_BYTES = 16384, EVENTS = 64, WAIT_MS = 30000 };

typedef struct {
    stream_t stream;
    int64_t begin_ns;
    bool has_spoken, is_there;
} link_t;

typedef struct {
    bool holds;
    uint16_t port;
    size_t links;
    int64_t end_ns;
    tls_context_t *context;
    int epoll;
    size_t established; /* connections held open */
    uint32_t *all_us;   /* the setup time of each connection */
    size_t count, capacity;
} run_t;

static void die(const char *text)
{
    fprintf(stderr, "tls_load: %s\n", text);
    exit(1);
}

static int64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000000000 + now.tv_nsec;
}

/* Creates a context that prefers X25519, regardless of this machine's OpenSSL defaults. */
static tls_context_t *make_context(char **files)
{
    char *error = NULL;
    tls_paths_t paths = {
        .ca = files[0], .certificate = files[1], .key = files[1] ? files[2] : NULL};
    tls_files_t *read = tls_files_new(&paths, &(tls_cfg_t){.verifies = true}, &error);
    if (!read) {
        die(error);
    }
    tls_context_t *context = tls_context_ref(tls_files_context(read));
    tls_files_destroy(&read);
    SSL_CTX_set1_groups_list(context->ssl, "X25519:P-256:P-384:P-521");
    return context;
}

static void begin(run_t *run, link_t *link)
{
    int on = 1;
    struct sockaddr_in server = {.sin_family = AF_INET,
                                 .sin_port = htons(run->port),
                                 .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    *link =
        (link_t){.stream.fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), .begin_ns = now_ns()};
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = link};
    int fd = link->stream.fd;
    if (fd < 0 || connect(fd, (const struct sockaddr *)&server, sizeof server) < 0 ||
        fcntl(fd, F_SETFL, O_NONBLOCK) < 0 ||
        epoll_ctl(run->epoll, EPOLL_CTL_ADD, fd, &event) < 0) {
        die(strerror(errno));
    }
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    link->stream.tls = tls_session_connect(run->context, "127.0.0.1", TLS_HTTP2);
    (void)stream_flush(&link->stream);
}

/* Closes the connection with a reset, so that its port can be reused at once. */
static void end(link_t *link)
{
    struct linger at_once = {.l_onoff = 1};
    setsockopt(link->stream.fd, SOL_SOCKET, SO_LINGER, &at_once, sizeof at_once);
    close(link->stream.fd);
    tls_session_destroy(&link->stream.tls);
}

static void note(run_t *run, const link_t *link)
{
    run->all_us = xgrow(run->all_us, &run->capacity, run->count + 1, sizeof *run->all_us);
    run->all_us[run->count++] = (uint32_t)((now_ns() - link->begin_ns) / 1000);
}

static void send_bytes(link_t *link, const void *bytes, size_t len)
{
    size_t taken = 0;
    if (stream_write(&link->stream, slice(bytes, len), &taken) != STREAM_DONE) {
        die("the server does not read");
    }
}

static void arrive(run_t *run, link_t *link)
{
    static const char acknowledged[] = "\0\0\0\4\1\0\0\0\0";
    note(run, link);
    if (run->holds) {
        send_bytes(link, acknowledged, sizeof acknowledged - 1);
        link->is_there = true;
        run->established++;
        return;
    }
    end(link);
    if (now_ns() < run->end_ns) {
        begin(run, link);
    } else {
        run->established++;
    }
}

static void on_readable(run_t *run, link_t *link)
{
    static const char hello[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0";
    uint8_t bytes[READ_BYTES];
    uint8_t text[READ_BYTES];
    size_t heard = 0;
    size_t more = 0;
    tls_session_t *tls = link->stream.tls;
    ssize_t len = read(link->stream.fd, bytes, sizeof bytes);
    if (len <= 0) {
        die(len < 0 ? strerror(errno) : "the server closes the connection");
    }
    tls_session_receive(tls, slice(bytes, (size_t)len));
    while ((more = tls_session_read(tls, text, sizeof text)) > 0) {
        heard += more;
    }
    if (tls_session_error(tls)) {
        die(tls_session_error(tls));
    }
    if (tls_session_state(tls) == TLS_OPEN && !link->has_spoken) {
        link->has_spoken = true;
        send_bytes(link, hello, sizeof hello - 1);
    }
    (void)stream_flush(&link->stream);
    if (heard > 0 && !link->is_there) {
        arrive(run, link);
    }
}

static void turn(run_t *run, int timeout_ms)
{
    struct epoll_event events[EVENTS];
    int count = epoll_wait(run->epoll, events, EVENTS, timeout_ms);
    if (count == 0) {
        die("no answer");
    }
    for (int i = 0; i < count; i++) {
        on_readable(run, events[i].data.ptr);
    }
}

static int compare(const void *a, const void *b)
{
    uint32_t x = *(const uint32_t *)a;
    uint32_t y = *(const uint32_t *)b;
    return (x > y) - (x < y);
}

static void print(run_t *run, int64_t begin_ns)
{
    double seconds = (double)(now_ns() - begin_ns) / 1e9;
    if (run->count == 0) {
        die("no handshake has finished");
    }
    qsort(run->all_us, run->count, sizeof *run->all_us, compare);
    printf("{\"requests\": %zu, \"per_second\": %.1f, \"p50_us\": %" PRIu32 ", \"p99_us\": %" PRIu32
           "}\n",
           run->count, (double)run->count / seconds, run->all_us[run->count / 2],
           run->all_us[run->count * 99 / 100]);
}

int main(int argc, char **argv)
{
    if (argc != 6 && argc != 8) {
        die("usage: tls_load shake|hold PORT COUNT SECONDS CA [CERTIFICATE KEY]");
    }
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        limit.rlim_cur = limit.rlim_max;
        setrlimit(RLIMIT_NOFILE, &limit);
    }
    int64_t begin_ns = now_ns();
    run_t run = {.holds = strcmp(argv[1], "hold") == 0,
                 .port = (uint16_t)strtoul(argv[2], NULL, 10),
                 .links = strtoul(argv[3], NULL, 10),
                 .end_ns = begin_ns + (int64_t)(strtod(argv[4], NULL) * 1e9),
                 .context = make_context(&argv[5]),
                 .epoll = epoll_create1(EPOLL_CLOEXEC)};
    link_t *links = xcalloc(run.links, sizeof *links);
    for (size_t i = 0; i < run.links; i++) {
        begin(&run, &links[i]);
        while (run.holds && run.established <= i) { /* one connection at a time */
            turn(&run, WAIT_MS);
        }
    }
    while (run.established < run.links) {
        turn(&run, WAIT_MS);
    }
    if (run.holds) {
        puts("standing");
        fflush(stdout);
        while (getchar() != EOF) {
        }
    } else {
        print(&run, begin_ns);
    }
    for (size_t i = 0; run.holds && i < run.links; i++) {
        end(&links[i]);
    }
    free(links);
    free(run.all_us);
    close(run.epoll);
    tls_context_unref(&run.context);
    return 0;
}
