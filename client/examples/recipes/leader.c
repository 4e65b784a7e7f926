/* A candidate in a leader election (docs/guides/coordination.md).
 *
 *   cc leader.c -o leader $(pkg-config --cflags --libs quoral)
 *   QUORAL_NATIVE_ENDPOINTS=127.0.0.1:2381 ./leader NAME
 */
#include <quoral.h>
#include <stdio.h>

static void print_leader(quoral_cache_t *candidates)
{
    quoral_result_t *all = quoral_cache_range(candidates, quoral_str("leader/"));
    const quoral_kv_t *oldest = NULL;
    for (size_t i = 0; i < quoral_result_size(all); i++) {
        const quoral_kv_t *kv = quoral_result_kv(all, i);
        if (!oldest || kv->create_revision < oldest->create_revision) {
            oldest = kv;
        }
    }
    if (oldest) {
        printf("%.*s leads\n", (int)oldest->value.len, (const char *)oldest->value.data);
    }
    quoral_result_destroy(&all);
}

int main(int argc, char **argv)
{
    if (argc != 2) {
        fprintf(stderr, "usage: %s NAME\n", argv[0]);
        return 2;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    quoral_client_options_t options = {0};
    quoral_client_t *client = quoral_client_new(&options, NULL);
    if (!client) {
        fprintf(stderr, "cannot create the client: %s\n", quoral_error());
        return 1;
    }
    quoral_cache_t *candidates = quoral_cache_new(client, quoral_str("leader/"), NULL);
    quoral_lock_options_t candidate = {.size = sizeof candidate, .value = quoral_str(argv[1])};
    while (true) {
        quoral_lock_t *lock = quoral_lock_new(client, "leader", &candidate);
        if (!lock) {
            fprintf(stderr, "cannot join the election: %s\n", quoral_error());
            return 1;
        }
        while (!quoral_lock_wait(lock, QUORAL_LOCK_HELD, 1000)) {
            print_leader(candidates);
        }
        while (!quoral_lock_wait(lock, QUORAL_LOCK_UNSURE, 1000)) {
            /* Do the leader's work here. During long work, stop if quoral_lock_token returns 0. */
            printf("%s leads\n", argv[1]);
        }
        quoral_lock_destroy(&lock);
    }
}
