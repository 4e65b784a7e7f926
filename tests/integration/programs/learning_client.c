/* A client with a lease, a watch cache of /app/ and a service instance, for test_learned_endpoints.py. It prints its
 * log and all changes, and runs commands from its standard input.
 *
 *   learning_client ENDPOINTS NAME [PASSWORD]     PASSWORD is that of the user "app"
 *
 *   endpoints    prints the endpoint list
 *   put          writes /app/NAME, with the lease */
#include <inttypes.h>
#include <quoral.h>
#include <stdio.h>
#include <stdlib.h>

enum { TTL_S = 9, WAIT_MS = 60000 };

static void on_log(void *arg, const char *line)
{
    (void)arg;
    printf("%s\n", line);
}

static void on_change(void *arg, quoral_cache_t *cache, const quoral_change_t *change)
{
    (void)arg, (void)cache;
    printf("change %" PRId64 " %.*s\n", change->revision, (int)change->kv.key.len,
           (const char *)change->kv.key.data);
}

static void run_commands(quoral_client_t *client, const char *name, int64_t lease)
{
    char line[64];
    char key[64];
    snprintf(key, sizeof key, "/app/%s", name);
    while (fgets(line, sizeof line, stdin)) {
        if (strcmp(line, "put\n") == 0) {
            quoral_result_t *result = quoral_put(client, quoral_str(key), quoral_str(""),
                                                 &(quoral_put_options_t){.lease = lease});
            printf("put %s\n", quoral_result_is_ok(result) ? "ok" : quoral_result_text(result));
            quoral_result_destroy(&result);
        } else {
            char *endpoints = quoral_client_endpoints(client);
            printf("endpoints %s\n", endpoints);
            free(endpoints);
        }
    }
}

int main(int argc, char **argv)
{
    if (argc < 3) {
        fprintf(stderr, "usage: %s ENDPOINTS NAME [PASSWORD]\n", argv[0]);
        return 2;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    quoral_client_t *client = quoral_client_new(
        &(quoral_client_options_t){.endpoints = argv[1], .timeout_ms = WAIT_MS, .on_log = on_log},
        NULL);
    if (argc > 3) {
        quoral_result_t *result = quoral_client_login(client, "app", argv[3]);
        quoral_result_destroy(&result);
    }
    quoral_lease_t *lease = quoral_lease_new(client, TTL_S, NULL);
    quoral_cache_t *cache = quoral_cache_new(client, quoral_str("/app/"),
                                             &(quoral_cache_options_t){.on_change = on_change});
    quoral_service_t *service = quoral_service_new(
        client, &(quoral_service_options_t){
                    .name = "app", .instance = argv[2], .address = "x", .ttl_s = TTL_S});
    if (!quoral_lease_wait(lease, WAIT_MS) || !quoral_cache_wait(cache, 1, WAIT_MS) ||
        !quoral_service_wait(service, QUORAL_SERVICE_REGISTERED, WAIT_MS)) {
        fprintf(stderr, "learning_client: %s\n", quoral_error());
        return 1;
    }
    printf("ready\n");
    run_commands(client, argv[2], quoral_lease_id(lease));
    printf("registered again %" PRIu64 " times\n", quoral_service_again(service));
    quoral_service_destroy(&service);
    quoral_cache_destroy(&cache);
    quoral_lease_destroy(&lease);
    quoral_client_destroy(&client);
    return 0;
}
