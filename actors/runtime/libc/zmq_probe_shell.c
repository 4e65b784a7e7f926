#include "actors/runtime/libc/zmq_probe_shell.h"

#include <assert.h>
#include <errno.h>
#include <unistd.h>
#include <zmq.h>

#include "actors/runtime/libc/admission_shell.h"
#include "actors/runtime/libc/poll_shell.h"
#include "actors/runtime/libc/process_id_shell.h"
#include "net/private_socket_shell.h"

enum { GREETING_MS = 60000 }; /* only a broken libzmq takes this long */

/* Two connected inproc sockets. */
typedef struct {
    void *sender, *receiver;
    struct pollfd mailbox; /* of the receiver */
} probe_pair_t;

static void *new_socket(void *context)
{
    int linger_ms = 0;
    void *socket = zmq_socket(context, ZMQ_PAIR);
    assert(socket); /* the limit of open files has been checked */
    zmq_setsockopt(socket, ZMQ_LINGER, &linger_ms, sizeof linger_ms);
    return socket;
}

static int get_int(void *socket, int option)
{
    int value = 0;
    size_t size = sizeof value;
    zmq_getsockopt(socket, option, &value, &size);
    return value;
}

static probe_pair_t open_pair(void *context)
{
    probe_pair_t pair = {.sender = new_socket(context), .receiver = new_socket(context)};
    zmq_bind(pair.receiver, "inproc://probe");
    zmq_connect(pair.sender, "inproc://probe");
    pair.mailbox = (struct pollfd){.fd = get_int(pair.receiver, ZMQ_FD), .events = POLLIN};
    return pair;
}

/* Empties the receiver and sends it one message, which it sees only after it has processed a command. */
static void send_next(const probe_pair_t *pair)
{
    while (zmq_recv(pair->receiver, NULL, 0, ZMQ_DONTWAIT) >= 0) {
    }
    zmq_send(pair->sender, "", 0, ZMQ_DONTWAIT);
}

static bool sees_message(const probe_pair_t *pair)
{
    return get_int(pair->receiver, ZMQ_EVENTS) & ZMQ_POLLIN;
}

/* A cached "not readable" must hide a new command. One cached "readable" must deliver it and consume its signal. */
static bool obeys_cache(probe_pair_t *pair)
{
    /* The first check processes the command that connects the pair. */
    bool is_idle = !sees_message(pair) && poll_cache_poll(&pair->mailbox, 1, 0) == 0;
    send_next(pair);
    bool obeys = is_idle && !sees_message(pair) && poll_cache_poll(&pair->mailbox, 1, 0) == 1 &&
                 sees_message(pair) && poll_cache_poll(&pair->mailbox, 1, 0) == 0;
    poll_cache_clear();
    return obeys;
}

/* Makes libzmq accept one connection. Returns 0 once it has sent its greeting, or else an errno. */
static int cause_accept(void *socket)
{
    private_socket_t local;
    if (!private_socket_listen(&local)) {
        return errno;
    }
    struct pollfd client = {.fd = private_socket_connect(&local), .events = POLLIN};
    int error = 0;
    if (client.fd < 0 || zmq_setsockopt(socket, ZMQ_USE_FD, &local.fd, sizeof local.fd) != 0 ||
        zmq_bind(socket, "ipc://probe") != 0) { /* with ZMQ_USE_FD, this creates no file */
        error = errno;
        close(local.fd);
    } else if (poll(&client, 1, GREETING_MS) != 1) {
        error = ETIMEDOUT;
    }
    if (client.fd >= 0) {
        close(client.fd);
    }
    return error;
}

zmq_probe_t zmq_probe_run(void)
{
    zmq_probe_t result = {0};
    void *context = zmq_ctx_new();
    assert(context);
    probe_pair_t pair = open_pair(context);
    uint64_t getpid_calls = process_id_uncached_calls();
    result.obeys_cache = obeys_cache(&pair);
    result.calls_getpid = process_id_uncached_calls() > getpid_calls;
    zmq_close(pair.sender);
    zmq_close(pair.receiver);

    void *server = new_socket(context);
    uint64_t accepts = admission_accept_count();
    result.accept_error = cause_accept(server);
    result.calls_accept = admission_accept_count() > accepts;
    zmq_close(server);
    while (zmq_ctx_term(context) != 0 && errno == EINTR) {
    }
    return result;
}
