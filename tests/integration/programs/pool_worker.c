/* A worker for test_pool.py:  pool_worker ENDPOINTS SERVICE rep|router BIND INSTANCE
 *
 * It prints "ready ADDRESS", then each request before it echoes it. On SIGTERM it drains. It exits as soon as it has
 * deregistered, without reading what has arrived since, so a request that a pool sends too late is lost. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <quoral.h>
#include <zmq.h>

enum { HOUR_MS = 3600000, FRAMES_MAX = 4, WORK_US = 5000 };

static volatile sig_atomic_t should_drain;

static void on_signal(int number)
{
    (void)number;
    should_drain = 1;
}

static void on_state(void *arg, quoral_service_t *service, quoral_service_state_t state)
{
    (void)arg;
    (void)service;
    if (state == QUORAL_SERVICE_GONE) {
        _exit(0);
    }
}

static void answer(void *socket)
{
    char frames[FRAMES_MAX][512];
    int sizes[FRAMES_MAX];
    int n = 0;
    for (int more = 1; more; n++) {
        size_t size = sizeof more;
        sizes[n] = zmq_recv(socket, frames[n], sizeof frames[n], 0);
        zmq_getsockopt(socket, ZMQ_RCVMORE, &more, &size);
    }
    printf("%.*s\n", sizes[n - 1], frames[n - 1]);
    usleep(WORK_US);
    for (int i = 0; i < n; i++) {
        zmq_send(socket, frames[i], (size_t)sizes[i], i + 1 < n ? ZMQ_SNDMORE : 0);
    }
}

int main(int argc, char **argv)
{
    if (argc != 6) {
        return 2;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    signal(SIGTERM, on_signal);
    sigset_t term;
    sigemptyset(&term);
    sigaddset(&term, SIGTERM);
    sigprocmask(SIG_BLOCK, &term, NULL); /* it may interrupt only zmq_poll */
    char address[64];
    size_t size = sizeof address;
    void *socket = zmq_socket(zmq_ctx_new(), strcmp(argv[3], "rep") == 0 ? ZMQ_REP : ZMQ_ROUTER);
    if (zmq_bind(socket, argv[4]) != 0) {
        perror(argv[4]);
        return 1;
    }
    zmq_getsockopt(socket, ZMQ_LAST_ENDPOINT, address, &size);
    quoral_service_options_t options = {
        .name = argv[2], .instance = argv[5], .address = address, .ttl_s = 120, .on_state = on_state};
    quoral_service_t *service = quoral_service_new(
        quoral_client_new(&(quoral_client_options_t){.endpoints = argv[1]}, NULL), &options);
    if (!quoral_service_wait(service, QUORAL_SERVICE_REGISTERED, HOUR_MS)) {
        return 1;
    }
    printf("ready %s\n", address);
    for (;;) {
        sigprocmask(SIG_UNBLOCK, &term, NULL);
        int ready = zmq_poll(&(zmq_pollitem_t){.socket = socket, .events = ZMQ_POLLIN}, 1, 200);
        sigprocmask(SIG_BLOCK, &term, NULL);
        if (ready > 0) {
            answer(socket);
        }
        if (should_drain) {
            quoral_service_drain(service, HOUR_MS); /* only the pool's announcement ends it */
        }
    }
}
