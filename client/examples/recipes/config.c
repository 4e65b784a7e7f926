/* Reloads /config/app when it changes, and keeps the last valid value (docs/guides/subscribe.md).
 *
 *   cc config.c -o config $(pkg-config --cflags --libs quoral)
 *   QUORAL_NATIVE_ENDPOINTS=127.0.0.1:2381 ./config
 */
#include <quoral.h>
#include <stdio.h>
#include <unistd.h>

typedef struct {
    int workers;
    int timeout_s;
} config_t;

/* Changes *config only if the whole value is valid. */
static bool parse(quoral_bytes_t value, config_t *config)
{
    char text[200];
    config_t parsed;
    snprintf(text, sizeof text, "%.*s", (int)value.len, (const char *)value.data);
    if (sscanf(text, "workers=%d timeout_s=%d", &parsed.workers, &parsed.timeout_s) != 2) {
        return false;
    }
    *config = parsed;
    return true;
}

int main(void)
{
    quoral_client_options_t options = {0};
    quoral_client_t *client = quoral_client_new(&options, NULL);
    if (!client) {
        fprintf(stderr, "cannot create the client: %s\n", quoral_error());
        return 1;
    }
    quoral_cache_options_t single_key = {.exact = true};
    quoral_cache_t *cache = quoral_cache_new(client, quoral_str("/config/app"), &single_key);
    if (!quoral_cache_wait(cache, 1, 5000)) {
        fprintf(stderr, "cannot load the configuration\n");
        return 1;
    }
    config_t config = {0};
    long long seen_revision = 0;
    while (true) {
        quoral_result_t *result = quoral_cache_get(cache, quoral_str("/config/app"));
        const quoral_kv_t *kv = quoral_result_kv(result, 0);
        if (kv && kv->mod_revision != seen_revision) {
            seen_revision = kv->mod_revision;
            if (parse(kv->value, &config)) {
                printf("revision %lld applied: %d %d\n", seen_revision, config.workers,
                       config.timeout_s);
            } else {
                printf("revision %lld rejected\n", seen_revision);
            }
            fflush(stdout);
        }
        quoral_result_destroy(&result);
        usleep(100000); /* do one unit of work here, if config is set */
    }
}
