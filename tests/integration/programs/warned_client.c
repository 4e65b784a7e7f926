/* Does one thing that may deserve a warning, for test_warnings.py, and cleans up when standard input ends.
 *
 *     warned_client CASE NAME
 *
 * warned_client.py has the same cases, apart from those about signals. */
#include <czmq.h>
#include <quoral.h>

enum { TTL_S = 6, WAIT_MS = 60000 };

static void on_log(void *arg, const char *line)
{
    (void)arg;
    printf("log %s\n", line);
}

static void hold(void)
{
    printf("started\n");
    while (getchar() != EOF) {
    }
}

static void own(quoral_client_t *client, const char *name)
{
    quoral_lease_t *lease = quoral_lease_new(client, TTL_S, NULL);
    quoral_lock_options_t options = {.size = sizeof options, .ttl_s = TTL_S};
    quoral_lock_t *lock = quoral_lock_new(client, name, &options);
    quoral_service_t *service = quoral_service_new(
        client, &(quoral_service_options_t){.name = name, .instance = "a", .address = "a:1", .ttl_s = TTL_S});
    printf("lease %016llx\n", (unsigned long long)quoral_lease_wait(lease, WAIT_MS));
    if (quoral_lock_wait(lock, QUORAL_LOCK_HELD, WAIT_MS) &&
        quoral_service_wait(service, QUORAL_SERVICE_REGISTERED, WAIT_MS)) {
        hold();
    }
    quoral_lease_destroy(&lease);
    quoral_lock_destroy(&lock);
    quoral_service_destroy(&service);
}

static void look_up(quoral_client_t *client)
{
    quoral_cache_t *cache = quoral_cache_new(client, quoral_str("/config/"), NULL);
    const char *keys[] = {"/config/missing", "rate", "size"};
    for (size_t i = 0; i < 3 && quoral_cache_wait(cache, 1, WAIT_MS); i++) {
        quoral_result_t *result = quoral_cache_get(cache, quoral_str(keys[i]));
        quoral_result_destroy(&result);
    }
    hold();
    quoral_cache_destroy(&cache);
}

static void work(quoral_client_t *client, const char *kind, const char *name)
{
    char public_key[41], secret_key[41];
    zmq_curve_keypair(public_key, secret_key);
    void *context = zmq_ctx_new(), *socket = zmq_socket(context, ZMQ_REP);
    zmq_setsockopt(socket, ZMQ_PLAIN_SERVER, &(int){streq(kind, "plain")}, sizeof(int));
    if (streq(kind, "early-czmq")) {
        zsys_init();
    } else if (streq(kind, "ignored")) {
        signal(SIGTERM, SIG_IGN);
    }
    quoral_worker_options_t options = {
        .size = sizeof options, .bind = "tcp://127.0.0.1:*", .secret_key = streq(kind, "curve") ? secret_key : NULL};
    quoral_worker_t *worker = quoral_worker_new(client, socket, &(quoral_service_options_t){.name = name}, &options);
    if (quoral_service_wait(quoral_worker_service(worker), QUORAL_SERVICE_REGISTERED, WAIT_MS)) {
        if (streq(kind, "late-czmq")) {
            zsys_init();
        }
        hold();
    }
    quoral_worker_destroy(&worker);
    zmq_close(socket);
    zmq_ctx_term(context);
}

int main(int argc, char **argv)
{
    assert(argc == 3);
    setvbuf(stdout, NULL, _IOLBF, 0);
    quoral_client_t *client = quoral_client_new(&(quoral_client_options_t){.on_log = on_log}, NULL);
    if (streq(argv[1], "own")) {
        own(client, argv[2]);
    } else if (streq(argv[1], "cache")) {
        look_up(client);
    } else {
        work(client, argv[1], argv[2]);
    }
    quoral_client_destroy(&client);
}
