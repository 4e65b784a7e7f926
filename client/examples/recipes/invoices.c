/* Issues invoice numbers while it holds a lock (docs/guides/coordination.md).
 *
 *   cc invoices.c -o invoices $(pkg-config --cflags --libs quoral)
 *   QUORAL_NATIVE_ENDPOINTS=127.0.0.1:2381 ./invoices
 */
#include <quoral.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* Returns false if the lock was lost or a request failed. */
static bool issue_invoice(quoral_client_t *client, quoral_lock_t *lock)
{
    quoral_result_t *last = quoral_get(client, quoral_str("/invoices/last"), NULL);
    if (!quoral_result_is_ok(last)) {
        quoral_result_destroy(&last);
        return false;
    }
    char number[32] = "0";
    const quoral_kv_t *kv = quoral_result_kv(last, 0);
    if (kv) {
        snprintf(number, sizeof number, "%.*s", (int)kv->value.len, (const char *)kv->value.data);
    }
    quoral_result_destroy(&last);
    snprintf(number, sizeof number, "%lld", strtoll(number, NULL, 10) + 1);

    quoral_txn_t *txn = quoral_txn_new();
    quoral_lock_guard(lock, txn);
    quoral_txn_put(txn, QUORAL_THEN, quoral_str("/invoices/last"), quoral_str(number), NULL);
    quoral_result_t *result = quoral_commit(client, txn, 0);
    bool succeeded = quoral_result_succeeded(result);
    if (succeeded) {
        printf("invoice %s\n", number);
    }
    quoral_result_destroy(&result);
    quoral_txn_destroy(&txn);
    return succeeded;
}

int main(void)
{
    setvbuf(stdout, NULL, _IOLBF, 0);
    quoral_client_options_t options = {0};
    quoral_client_t *client = quoral_client_new(&options, NULL);
    quoral_lock_t *lock = client ? quoral_lock_new(client, "invoices", NULL) : NULL;
    if (!lock) {
        fprintf(stderr, "cannot request the lock: %s\n", quoral_error());
        return 1;
    }
    quoral_code_t code = QUORAL_OK;
    while ((code = quoral_lock_acquire(lock, 60000)) == QUORAL_DEADLINE_EXCEEDED) {
        printf("still waiting for the lock\n");
    }
    if (code != QUORAL_OK) {
        fprintf(stderr, "cannot acquire the lock: %s\n", quoral_error());
        quoral_lock_destroy(&lock);
        quoral_client_destroy(&client);
        return 1;
    }
    printf("token %lld\n", (long long)quoral_lock_token(lock));
    while (issue_invoice(client, lock)) {
        usleep(100000);
    }
    fprintf(stderr, "lost the lock or the connection to the cluster\n");
    quoral_lock_destroy(&lock);
    quoral_client_destroy(&client);
    return 1;
}
