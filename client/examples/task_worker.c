/* An ordinary REP worker that uses no Quoral API. `quoralctl service run` registers it:
 *
 *     quoralctl service run --name tasks --addr tcp://10.0.0.7:5555 -- example_task_worker tcp://10.0.0.7:5555
 *
 * A task is a number, and the reply is its square. A task takes 10 ms, or as many as the second argument says.
 * quoralctl sends SIGTERM only after the drain, when the pools have received all their replies. */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include <zmq.h>

static void answer(void *socket, unsigned work_ms)
{
    char text[24] = "";
    int more = 0;
    size_t size = sizeof more;
    zmq_recv(socket, text, sizeof text - 1, 0);
    while (zmq_getsockopt(socket, ZMQ_RCVMORE, &more, &size) == 0 && more) {
        zmq_recv(socket, NULL, 0, 0); /* REP cannot reply before it has read all frames */
    }
    usleep(work_ms * 1000);
    size_t number = strtoul(text, NULL, 10);
    zmq_send(socket, text, (size_t)snprintf(text, sizeof text, "%zu", number * number), 0);
}

int main(int argc, char **argv)
{
    if (argc < 2 || argc > 3) {
        fprintf(stderr, "usage: %s ADDRESS [MILLISECONDS]\n", argv[0]);
        return 2;
    }
    unsigned work_ms = argc == 3 ? (unsigned)strtoul(argv[2], NULL, 10) : 10;
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGTERM);
    sigaddset(&signals, SIGINT);
    sigprocmask(SIG_BLOCK, &signals, NULL);
    void *context = zmq_ctx_new();
    void *socket = zmq_socket(context, ZMQ_REP);
    zmq_setsockopt(socket, ZMQ_LINGER, &(int){1000}, sizeof(int)); /* for the last replies */
    if (zmq_bind(socket, argv[1]) != 0) {
        fprintf(stderr, "%s: %s\n", argv[1], zmq_strerror(errno));
        return 1;
    }
    zmq_pollitem_t items[] = {{.socket = socket, .events = ZMQ_POLLIN},
                              {.fd = signalfd(-1, &signals, SFD_CLOEXEC), .events = ZMQ_POLLIN}};
    size_t done = 0;
    while (zmq_poll(items, 2, -1) > 0 && items[0].revents) {
        answer(socket, work_ms);
        if (++done == 1) {
            printf("worker: answered its first task\n");
            fflush(stdout);
        }
    }
    zmq_close(socket);
    zmq_ctx_term(context);
    printf("worker: %zu done\n", done);
    return 0;
}
