/* Holds a lock and forks. The child destroys what it has inherited, and then uses a client of its own.
 *   forking_holder ENDPOINTS */
#include <quoral.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

enum { PATIENCE_MS = 60000 };

static void report(const char *what, quoral_result_t *result)
{
    printf("%s: %s\n", what, quoral_result_is_ok(result) ? "ok" : quoral_result_text(result));
    fflush(stdout);
    quoral_result_destroy(&result);
}

int main(int argc, char **argv)
{
    quoral_client_options_t options = {.endpoints = argc > 1 ? argv[1] : NULL, .timeout_ms = PATIENCE_MS};
    quoral_client_t *client = quoral_client_new(&options, NULL);
    quoral_lock_t *lock = quoral_lock_new(client, "forked", NULL);
    quoral_pool_t *pool = quoral_pool_new(client, "nobody", NULL);
    if (!pool || !quoral_lock_wait(lock, QUORAL_LOCK_HELD, PATIENCE_MS)) {
        return 1;
    }
    pid_t child = fork();
    if (child == 0) {
        report("inherited", quoral_put(client, quoral_str("a"), quoral_str("a"), NULL));
        quoral_pool_destroy(&pool);
        quoral_lock_destroy(&lock);
        quoral_client_destroy(&client);
        client = quoral_client_new(&options, NULL);
        report("own", quoral_put(client, quoral_str("b"), quoral_str("b"), NULL));
        quoral_client_destroy(&client);
        _exit(0);
    }
    int status = 1;
    waitpid(child, &status, 0);
    quoral_result_t *holders = quoral_get(client, quoral_str("forked/"), &(quoral_get_options_t){.prefix = true});
    printf("holders: %zu\n", quoral_result_size(holders));
    report("parent", holders);
    quoral_pool_destroy(&pool);
    quoral_lock_destroy(&lock);
    quoral_client_destroy(&client);
    return status != 0;
}
