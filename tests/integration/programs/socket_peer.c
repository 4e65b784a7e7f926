/* A followed socket or a worker for test_sockets.py, written with CZMQ.
 *
 *     socket_peer ENDPOINTS follow|work|serve TYPE SERVICE [NAME=VALUE...]
 *
 * A message is a number and `size` bytes of padding, in two frames. Receivers print "got NUMBER".
 *
 * follow  A PUSH socket sends until standard input ends. SUB and PULL receive until then, or with paused=1, only after
 *         a first line of input.
 * work    Runs its own socket until it has drained.
 * serve   Echoes requests. It holds the request "hold" until it reads a line of input, pads the reply to
 *         "large", and fails "fail". */
#include <czmq.h>
#include <quoral.h>

static char **settings;
static char padding[16 << 20];

static const char *text(const char *name)
{
    for (char **setting = settings; *setting; setting++) {
        if (strncmp(*setting, name, strlen(name)) == 0 && (*setting)[strlen(name)] == '=') {
            return *setting + strlen(name) + 1;
        }
    }
    return NULL;
}

static int number(const char *name)
{
    return text(name) ? atoi(text(name)) : 0;
}

static bool read_line(void)
{
    char byte = 0;
    while (read(STDIN_FILENO, &byte, 1) == 1 && byte != '\n') {
    }
    return byte == '\n';
}

static void on_log(void *arg, const char *line)
{
    (void)arg;
    printf("log %s\n", line);
}

static void on_state(void *arg, quoral_service_t *service, quoral_service_state_t state)
{
    static const char *const names[] = {"waiting",  "pending", "registered", "taken",
                                        "draining", "leaving", "gone"};
    printf("%s %s %s\n", (const char *)arg, names[state], quoral_service_instance(service));
}

static void send_frame(zsock_t *sock, const void *data, size_t size, int flags)
{
    while (zmq_send(zsock_resolve(sock), data, size, flags) < 0) {
        assert(errno == EINTR);
    }
}

static void send_message(zsock_t *sock, int sequence)
{
    char label[64];
    send_frame(sock, label, (size_t)sprintf(label, "%d", number("first") + sequence), ZMQ_SNDMORE);
    send_frame(sock, padding, (size_t)number("size"), 0);
}

static void receive_message(zsock_t *sock)
{
    zmsg_t *message = zmsg_recv(sock);
    if (message) { /* else a signal has interrupted it */
        assert(zmsg_size(message) == 2);
        char *label = zmsg_popstr(message);
        printf("got %s\n", label);
        zstr_free(&label);
        zmsg_destroy(&message);
        zclock_sleep(number("delay_ms"));
    }
}

static bool follow(quoral_client_t *client, zsock_t *sock, const char *name)
{
    quoral_filter_t filter = {.size = sizeof filter,
                              .metadata = &(quoral_metadata_t){"version", text("version")},
                              .metadata_n = text("version") != NULL,
                              .zone = text("zone")};
    quoral_follower_options_t options = {
        .size = sizeof options, .filter = &filter, .unannounced = number("unannounced")};
    quoral_follower_t *follower = quoral_follower_new(client, zsock_resolve(sock), name, &options);
    if (!follower) {
        return false;
    }
    int input = STDIN_FILENO;
    int changes = quoral_follower_fd(follower);
    if (zsock_type(sock) == ZMQ_PUSH) {
        int sent = 0;
        while (zmq_poll(&(zmq_pollitem_t){.fd = input, .events = ZMQ_POLLIN}, 1, 0) == 0) {
            if (quoral_follower_wait(follower, 200)) {
                send_message(sock, sent++);
                zclock_sleep(number("delay_ms"));
            } else {
                printf("%s\n", quoral_error());
            }
        }
        printf("sent %d\n", sent);
        zsock_set_linger(sock, number("linger_ms"));
    } else {
        zpoller_t *poller = zpoller_new(&input, &changes, number("paused") ? NULL : sock, NULL);
        for (void *ready = zpoller_wait(poller, -1); ready; ready = zpoller_wait(poller, -1)) {
            if (ready == &changes) {
                quoral_follower_update(follower);
                printf("updated\n");
            } else if (ready == sock) {
                receive_message(sock);
            } else if (read_line()) {
                zpoller_add(poller, sock);
            } else {
                break;
            }
        }
        zpoller_destroy(&poller);
    }
    quoral_follower_destroy(&follower);
    return true;
}

static bool work(quoral_worker_t *worker, zsock_t *sock)
{
    if (!worker) {
        return false;
    }
    if (zsock_type(sock) == ZMQ_PULL) {
        int gone = quoral_worker_fd(worker);
        zpoller_t *poller = zpoller_new(sock, &gone, NULL);
        while (quoral_worker_is_running(worker)) {
            if (zpoller_wait(poller, -1) == sock) {
                receive_message(sock);
            }
        }
        zpoller_destroy(&poller);
    } else {
        int sent = 0;
        while (quoral_worker_wait(worker)) {
            send_message(sock, sent++);
            zclock_sleep(number("delay_ms"));
        }
        printf("sent %d\n", sent);
    }
    printf("interrupted before %d\n", zsys_interrupted);
    quoral_worker_destroy(&worker);
    printf("interrupted after %d\n", zsys_interrupted);
    return true;
}

static void echo(void *arg, const quoral_bytes_t *frames, size_t frames_n, quoral_answer_t *answer)
{
    (void)arg;
    if (frames[0].len == 4 && memcmp(frames[0].data, "hold", 4) == 0) {
        printf("holding\n");
        read_line();
    }
    for (size_t i = 0; i < frames_n && frames[0].len > 0; i++) {
        quoral_answer_add(answer, frames[i]);
    }
    if (frames[0].len == 4 && memcmp(frames[0].data, "fail", 4) == 0) {
        quoral_answer_fail(answer, QUORAL_OK, "as requested");
        quoral_answer_add(answer, frames[0]);
    }
    if (frames[0].len == 5 && memcmp(frames[0].data, "large", 5) == 0) {
        quoral_answer_add(answer, (quoral_bytes_t){padding, sizeof padding});
    }
}

static zsock_t *new_socket(const char *type)
{
    zsock_t *sock = zsock_new(atoi(type));
    if (zsock_type(sock) == ZMQ_SUB) {
        zsock_set_subscribe(sock, "");
    }
    if (text("hwm")) {
        zsock_set_rcvhwm(sock, number("hwm"));
        zsock_set_sndhwm(sock, number("hwm"));
    }
    zsock_set_immediate(sock, number("immediate"));
    if (text("server_key")) {
        zcert_t *certificate = zcert_new();
        zcert_apply(certificate, sock);
        zcert_destroy(&certificate);
        zsock_set_curve_serverkey(sock, text("server_key"));
    }
    return sock;
}

int main(int argc, char **argv)
{
    assert(argc >= 5);
    settings = argv + 5;
    setvbuf(stdout, NULL, _IOLBF, 0);
    quoral_client_t *client =
        quoral_client_new(&(quoral_client_options_t){.endpoints = argv[1], .on_log = on_log}, NULL);
    quoral_service_options_t service = {.name = argv[4],
                                        .address = text("address"),
                                        .metadata = &(quoral_metadata_t){"version", text("version")},
                                        .metadata_n = text("version") != NULL,
                                        .ttl_s = number("ttl_s"),
                                        .drain_ms = (uint32_t)number("drain_ms"),
                                        .on_state = on_state,
                                        .arg = "state"};
    quoral_worker_options_t options = {.size = sizeof options,
                                       .bind = text("bind"),
                                       .zone = text("zone"),
                                       .secret_key = text("secret_key"),
                                       .concurrency = (size_t)number("concurrency"),
                                       .secure = number("secure"),
                                       .no_signals = number("no_signals")};
    zsock_t *sock = strcmp(argv[2], "serve") == 0 ? NULL : new_socket(argv[3]);
    bool ok = !sock ? quoral_serve(client, &service, &options, echo)
              : strcmp(argv[2], "follow") == 0
                  ? follow(client, sock, argv[4])
                  : work(quoral_worker_new(client, zsock_resolve(sock), &service, &options), sock);
    if (!ok) {
        printf("error %s\n", quoral_error());
    }
    zsock_destroy(&sock);
    quoral_client_destroy(&client);
    return !ok;
}
