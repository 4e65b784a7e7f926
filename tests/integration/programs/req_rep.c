/* A ZeroMQ server and client that know nothing of Quoral, for test_zeromq_upstream.py.
 *
 *   req_rep server ADDRESS NAME   logs each request to the file NAME, and answers with NAME and the request
 *   req_rep client ADDRESS NAME   sends numbered requests until its input ends, without timeouts or retries
 *
 * The client prints each server's name once, and finally the number of its requests. */
#include <assert.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <zmq.h>

enum { TEXT_BYTES = 512, JOB_MS = 5 };

static void receive(void *socket, char text[TEXT_BYTES])
{
    int len = zmq_recv(socket, text, TEXT_BYTES, 0);
    assert(len >= 0 && len < TEXT_BYTES);
    text[len] = '\0';
}

static void serve(void *socket, const char *name)
{
    FILE *log = fopen(name, "we");
    assert(log);
    for (char text[TEXT_BYTES];;) {
        receive(socket, text);
        (void)fprintf(log, "%s\n", text);
        (void)fflush(log);
        (void)poll(NULL, 0, JOB_MS);
        zmq_send(socket, name, strlen(name), ZMQ_SNDMORE);
        zmq_send(socket, text, strlen(text), 0);
    }
}

static void call(void *socket, const char *name)
{
    char seen[16 * TEXT_BYTES] = "";
    int count = 0;
    while (poll(&(struct pollfd){.events = POLLIN}, 1, 0) == 0) {
        char request[TEXT_BYTES];
        char server[TEXT_BYTES];
        char reply[TEXT_BYTES];
        zmq_send(socket, request, (size_t)snprintf(request, sizeof request, "%s-%d", name, count++), 0);
        receive(socket, server);
        receive(socket, reply);
        assert(strcmp(request, reply) == 0);
        if (!strstr(seen, server)) {
            (void)snprintf(seen + strlen(seen), sizeof seen - strlen(seen), "%s ", server);
            (void)puts(server);
            (void)fflush(stdout);
        }
    }
    printf("sent %d\n", count);
}

int main(int argc, char **argv)
{
    assert(argc == 4);
    int is_server = strcmp(argv[1], "server") == 0;
    void *context = zmq_ctx_new();
    void *socket = zmq_socket(context, is_server ? ZMQ_REP : ZMQ_REQ);
    int rc = (is_server ? zmq_bind : zmq_connect)(socket, argv[2]);
    assert(rc == 0);
    (is_server ? serve : call)(socket, argv[3]);
    zmq_close(socket);
    return zmq_ctx_term(context);
}
