/* Publishes prices as an instance of the service "prices", and drains on SIGTERM.
 *
 *     cc publisher.c -o publisher $(pkg-config --cflags --libs quoral libzmq)
 *     QUORAL_NATIVE_ENDPOINTS=127.0.0.1:2381 ./publisher
 */
#include <quoral.h>
#include <stdio.h>
#include <unistd.h>
#include <zmq.h>

int main(void)
{
    quoral_client_t *client = quoral_client_new(&(quoral_client_options_t){0}, NULL);
    void *context = zmq_ctx_new();
    void *socket = zmq_socket(context, ZMQ_PUB);
    quoral_worker_t *worker =
        quoral_worker_new(client, socket, &(quoral_service_options_t){.name = "prices"}, NULL);
    if (!worker) {
        fprintf(stderr, "%s\n", quoral_error());
        return 1;
    }
    while (quoral_worker_is_running(worker)) {
        zmq_send(socket, "pears 4", 7, 0);
        usleep(200000);
    }
    zmq_close(socket);
    zmq_ctx_term(context); /* flushes the last messages */
    quoral_worker_destroy(&worker);
    quoral_client_destroy(&client);
    return 0;
}
