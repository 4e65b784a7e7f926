/* For test_everyday.py: runs one command per line, "VERB KEY ARGUMENT", and answers "= CODE TEXT". */
#include <quoral.h>
#include <stdio.h>
#include <stdlib.h>

enum { TIMEOUT_MS = 60000 };

static quoral_client_t *client;
static quoral_scan_t *scan;
static quoral_lock_t *lock;

static void on_log(void *arg, const char *line)
{
    (void)arg;
    printf("log: %s\n", line);
}

static quoral_code_t code_of(quoral_result_t *result)
{
    quoral_code_t code = quoral_result_code(result);
    quoral_result_destroy(&result);
    return code;
}

static quoral_code_t create(quoral_bytes_t key, int64_t ttl_s)
{
    quoral_txn_t *txn = quoral_txn_new();
    quoral_txn_if(txn, key, QUORAL_IF_VERSION, QUORAL_EQUAL, 0);
    quoral_txn_put_ttl(txn, QUORAL_THEN, key, quoral_str("new"), ttl_s, NULL);
    quoral_txn_put_ttl(txn, QUORAL_ELSE, key, quoral_str("again"), 2 * ttl_s, NULL);
    quoral_code_t code = code_of(quoral_commit(client, txn, 0));
    quoral_txn_destroy(&txn);
    return code;
}

/* Writes expiring keys without waiting. */
static quoral_code_t burst(const char *prefix, int64_t count)
{
    quoral_reply_t reply = {.queue = quoral_queue_new()};
    quoral_code_t code = QUORAL_OK;
    for (int i = 0; i < count && !code; i++) {
        char key[128];
        snprintf(key, sizeof key, "%s%05d", prefix, i);
        code = quoral_put_ttl_async(client, quoral_str(key), quoral_str("x"), 100000, NULL, &reply);
    }
    for (int i = 0; i < count && !code; i++) {
        code = code_of(quoral_queue_next(reply.queue, TIMEOUT_MS, NULL));
    }
    quoral_queue_destroy(&reply.queue);
    return code;
}

static quoral_code_t take(int64_t count, FILE *out)
{
    quoral_code_t code = QUORAL_OK;
    quoral_kv_t kv;
    while (count-- > 0 && (code = quoral_scan_next(scan, &kv)) == QUORAL_OK) {
        fprintf(out, "%.*s ", (int)kv.key.len, (const char *)kv.key.data);
    }
    return code == QUORAL_NOT_FOUND ? QUORAL_OK : code;
}

static quoral_code_t run(const char *verb, const char *key, const char *argument, FILE *out)
{
    int64_t number = strtoll(argument, NULL, 10);
    if (strcmp(verb, "put") == 0) {
        return code_of(quoral_put_ttl(client, quoral_str(key), quoral_str("x"), number, NULL));
    }
    if (strcmp(verb, "scan") == 0) {
        quoral_scan_options_t options = {.size = sizeof options, .after = quoral_str(argument)};
        quoral_scan_destroy(&scan);
        scan = quoral_scan_new(client, quoral_str(key), &options);
        return scan ? QUORAL_OK : QUORAL_INVALID_ARGUMENT;
    }
    if (strcmp(verb, "try") == 0) {
        quoral_lock_options_t options = {.size = sizeof options, .ttl_s = 3600};
        quoral_lock_destroy(&lock);
        quoral_code_t code = quoral_lock_try(client, key, &options, 0, &lock);
        fprintf(out, "%lld", (long long)quoral_lock_token(lock));
        return code == QUORAL_ALREADY_EXISTS ? QUORAL_OK : code;
    }
    return strcmp(verb, "create") == 0  ? create(quoral_str(key), number)
           : strcmp(verb, "burst") == 0 ? burst(key, number)
                                        : take(strtoll(key, NULL, 10), out);
}

int main(void)
{
    setvbuf(stdout, NULL, _IOLBF, 0);
    client = quoral_client_new(
        &(quoral_client_options_t){.timeout_ms = TIMEOUT_MS, .on_log = on_log}, NULL);
    char line[256];
    while (fgets(line, sizeof line, stdin)) {
        char words[3][64] = {"", "", ""};
        sscanf(line, "%63s %63s %63s", words[0], words[1], words[2]);
        char *text = NULL;
        size_t size = 0;
        FILE *out = open_memstream(&text, &size);
        quoral_code_t code = run(words[0], words[1], words[2], out);
        fclose(out);
        printf("= %d %s\n", (int)code, text);
        free(text);
    }
    quoral_lock_destroy(&lock);
    quoral_scan_destroy(&scan);
    quoral_client_destroy(&client);
    return client != NULL;
}
