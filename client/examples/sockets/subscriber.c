/* Receives from every instance of the service "prices", with a CZMQ poller.
 *
 *     cc subscriber.c -o subscriber $(pkg-config --cflags --libs quoral libczmq)
 *     QUORAL_NATIVE_ENDPOINTS=127.0.0.1:2381 ./subscriber
 */
#include <czmq.h>
#include <quoral.h>

int main(void)
{
    quoral_client_t *client = quoral_client_new(&(quoral_client_options_t){0}, NULL);
    zsock_t *socket = zsock_new_sub(NULL, "");
    quoral_follower_t *prices = quoral_follower_new(client, zsock_resolve(socket), "prices", NULL);
    if (!prices) {
        fprintf(stderr, "%s\n", quoral_error());
        return 1;
    }
    int changes = quoral_follower_fd(prices);
    zpoller_t *poller = zpoller_new(&changes, socket, NULL);
    for (void *ready; (ready = zpoller_wait(poller, -1));) {
        char *price = NULL;
        if (ready == &changes) {
            quoral_follower_update(prices);
        } else if ((price = zstr_recv(socket))) {
            puts(price);
            fflush(stdout);
            zstr_free(&price);
        }
    }
    zpoller_destroy(&poller);
    quoral_follower_destroy(&prices);
    zsock_destroy(&socket);
    quoral_client_destroy(&client);
    return 0;
}
