#include "client/native/sockets/client_borrowed_shell.h"

#include <errno.h>
#include <zmq.h>

#include "base/xalloc.h"
#include "client/native/api/client_shell.h"
#include "base/time/time_units.h"

enum { LOG_LINES_MAX = 64 };

int client_borrowed_get(void *socket, int option)
{
    int value = -1;
    size_t size = sizeof value;
    while (zmq_getsockopt(socket, option, &value, &size) != 0 && errno == EINTR) {
    }
    return value;
}

int client_borrowed_swap(void *socket, int option, int value)
{
    int earlier = client_borrowed_get(socket, option);
    zmq_setsockopt(socket, option, &value, sizeof value);
    return earlier;
}

bool client_borrowed_call(int (*function)(void *, const char *), void *socket, const char *endpoint)
{
    while (function(socket, endpoint) != 0) {
        if (errno != EINTR) {
            return false;
        }
    }
    return true;
}

int client_borrowed_type(void *socket)
{
    int type = socket ? client_borrowed_get(socket, ZMQ_TYPE) : -1;
    if (!socket) {
        client_refuse("the socket is NULL");
    } else if (type < 0 && errno == ETERM) {
        client_refuse("the socket's context was terminated");
    } else if (type < 0) {
        client_refuse("the socket is not a libzmq socket; for a zsock_t, pass zsock_resolve(sock)");
    }
    return type;
}

int client_borrowed_has_input(void *socket, uint32_t wait_ms)
{
    uint64_t now_us = client_now_us();
    uint64_t until_us = now_us + (uint64_t)wait_ms * US_PER_MS;
    for (;;) {
        zmq_pollitem_t item = {.socket = socket, .events = ZMQ_POLLIN};
        int ready =
            zmq_poll(&item, 1, now_us < until_us ? (long)((until_us - now_us) / US_PER_MS) : 0);
        if (ready >= 0 || errno != EINTR) {
            return ready;
        }
        now_us = client_now_us();
    }
}

void client_borrowed_log(quoral_client_t *client, const char *format, ...)
{
    pthread_mutex_lock(&client->lock);
    if (client->on_log && client->log_lines.n < LOG_LINES_MAX) {
        va_list args;
        va_start(args, format);
        client_list_add(&client->log_lines, xvasprintf(format, args));
        va_end(args);
        client_wake(client);
    }
    pthread_mutex_unlock(&client->lock);
}
