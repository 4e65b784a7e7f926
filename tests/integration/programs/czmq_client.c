/* A CURVE client that uses only CZMQ, for test_curve_libraries.py.
 *
 *   czmq_client REQUEST_ENDPOINT PUBLISH_ENDPOINT PUBLIC_KEY SECRET_KEY SERVER_KEY
 *
 * It subscribes to /app/, puts /app/k with the value czmq, and prints the change when it arrives. */
#include <czmq.h>

enum { HEADER_BYTES = 28, HELLO = 1, CALL = 2, END = 1, WELCOME = 0x81, DONE = 0x83 };

static void check(bool is_true, const char *what)
{
    if (!is_true) {
        fprintf(stderr, "czmq_client: %s\n", what);
        exit(1);
    }
}

static zsock_t *connect_to(int type, const char *endpoint, char **keys)
{
    zsock_t *socket = zsock_new(type);
    zsock_set_curve_publickey(socket, keys[0]);
    zsock_set_curve_secretkey(socket, keys[1]);
    zsock_set_curve_serverkey(socket, keys[2]);
    check(zsock_connect(socket, "%s", endpoint) == 0, "cannot connect");
    return socket;
}

/* Returns the command of the next message. */
static int receive(zsock_t *dealer)
{
    zmsg_t *message = zmsg_recv(dealer);
    check(message && zframe_size(zmsg_first(message)) == HEADER_BYTES, "no header");
    int command = zframe_data(zmsg_first(message))[3];
    zmsg_destroy(&message);
    return command;
}

/* Returns the value of the next message's first change, or NULL for a progress notification. */
static char *next_value(zsock_t *subscriber)
{
    char *value = NULL;
    check(zsock_recv(subscriber, "sssssss", NULL, NULL, NULL, NULL, NULL, NULL, &value) == 0,
          "no message");
    if (value && !*value) {
        zstr_free(&value);
    }
    return value;
}

int main(int argc, char **argv)
{
    static const uint8_t hello[HEADER_BYTES] = {'Q', 'L', 1, HELLO, [18] = 0xea, 0x60}; /* 60 s */
    static const uint8_t call[HEADER_BYTES] = {'Q', 'L', 1, CALL, END, [15] = 1};
    check(argc == 6, "wrong arguments");
    zsock_t *dealer = connect_to(ZMQ_DEALER, argv[1], argv + 3);
    zsock_t *subscriber = connect_to(ZMQ_SUB, argv[2], argv + 3);
    zsock_set_subscribe(subscriber, "W/app/*");
    char *value = next_value(subscriber); /* of the state */
    zstr_free(&value);
    zsock_send(dealer, "b", hello, sizeof hello);
    check(receive(dealer) == WELCOME, "no WELCOME");
    zsock_send(dealer, "bss", call, sizeof call, "etcdserverpb.KV/Put", "\n\6/app/k\22\4czmq");
    check(receive(dealer) == DONE, "no DONE");
    while (!value) {
        value = next_value(subscriber);
    }
    printf("put %s\n", value);
    zstr_free(&value);
    zsock_destroy(&dealer);
    zsock_destroy(&subscriber);
    return 0;
}
