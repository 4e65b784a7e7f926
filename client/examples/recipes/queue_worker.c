/* Claims the tasks under /queue/tasks/, and counts their words (docs/guides/coordination.md).
 *
 *   cc queue_worker.c -o queue_worker $(pkg-config --cflags --libs quoral)
 *   QUORAL_NATIVE_ENDPOINTS=127.0.0.1:2381 ./queue_worker
 */
#include <quoral.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define TASKS "/queue/tasks/"

typedef struct {
    quoral_client_t *client;
    quoral_cache_t *queue;
    int64_t lease;
} worker_t;

typedef enum { COMMITTED, CONDITION_FAILED, UNKNOWN } outcome_t;

/* Commits and destroys a transaction. */
static outcome_t commit(const worker_t *self, quoral_txn_t *txn)
{
    quoral_result_t *result = quoral_commit(self->client, txn, 0);
    outcome_t outcome = quoral_result_succeeded(result) ? COMMITTED : CONDITION_FAILED;
    if (!quoral_result_is_ok(result)) {
        fprintf(stderr, "request failed: %s\n", quoral_result_text(result));
        outcome = UNKNOWN;
    }
    quoral_result_destroy(&result);
    quoral_txn_destroy(&txn);
    return outcome;
}

static int count_words(quoral_bytes_t value)
{
    const char *text = value.data;
    int count = 0;
    for (size_t i = 0; i < value.len; i++) {
        if (text[i] != ' ' && (i == 0 || text[i - 1] == ' ')) {
            count++;
        }
    }
    return count;
}

/* Claims a task, runs it and stores its result, unless another worker has claimed it. */
static outcome_t run_task(const worker_t *self, const quoral_kv_t *task)
{
    char name[200];
    char claim_key[300];
    char result_key[300];
    int name_len = (int)(task->key.len - strlen(TASKS));
    snprintf(name, sizeof name, "%.*s", name_len, (const char *)task->key.data + strlen(TASKS));
    snprintf(claim_key, sizeof claim_key, "/queue/claims/%s", name);
    snprintf(result_key, sizeof result_key, "/queue/results/%s", name);
    quoral_bytes_t claim = quoral_str(claim_key);

    quoral_result_t *existing = quoral_cache_get(self->queue, claim);
    bool is_claimed = quoral_result_size(existing) > 0;
    quoral_result_destroy(&existing);
    if (is_claimed) {
        return CONDITION_FAILED;
    }
    quoral_put_options_t with_lease = {.lease = self->lease};
    quoral_txn_t *txn = quoral_txn_new();
    quoral_txn_if(txn, task->key, QUORAL_IF_VERSION, QUORAL_GREATER, 0);
    quoral_txn_if(txn, claim, QUORAL_IF_VERSION, QUORAL_EQUAL, 0);
    quoral_txn_put(txn, QUORAL_THEN, claim, quoral_str(""), &with_lease);
    outcome_t outcome = commit(self, txn);
    if (outcome != COMMITTED) {
        return outcome;
    }

    printf("started %s\n", name);
    char words[20];
    snprintf(words, sizeof words, "%d", count_words(task->value));
    usleep(300000); /* do the work here */

    txn = quoral_txn_new();
    quoral_txn_if(txn, claim, QUORAL_IF_LEASE, QUORAL_EQUAL, self->lease);
    quoral_txn_put(txn, QUORAL_THEN, quoral_str(result_key), quoral_str(words), NULL);
    quoral_txn_delete(txn, QUORAL_THEN, task->key, NULL);
    quoral_txn_delete(txn, QUORAL_THEN, claim, NULL);
    outcome = commit(self, txn);
    if (outcome == COMMITTED) {
        printf("done %s\n", name);
    } else if (outcome == CONDITION_FAILED) {
        printf("lost the claim on %s\n", name);
    }
    return outcome;
}

/* Returns false if a request failed. */
static bool run_unclaimed_tasks(const worker_t *self)
{
    quoral_result_t *tasks = quoral_cache_range(self->queue, quoral_str(TASKS));
    bool is_ok = true;
    for (size_t i = 0; i < quoral_result_size(tasks) && is_ok; i++) {
        is_ok = run_task(self, quoral_result_kv(tasks, i)) != UNKNOWN;
    }
    quoral_result_destroy(&tasks);
    return is_ok;
}

int main(void)
{
    setvbuf(stdout, NULL, _IOLBF, 0);
    quoral_client_options_t options = {0};
    worker_t self = {.client = quoral_client_new(&options, NULL)};
    if (!self.client) {
        fprintf(stderr, "cannot create the client: %s\n", quoral_error());
        return 1;
    }
    self.queue = quoral_cache_new(self.client, quoral_str("/queue/"), NULL);
    if (!quoral_cache_wait(self.queue, 1, 5000)) {
        fprintf(stderr, "cannot load the queue\n");
        return 1;
    }
    while (true) {
        quoral_lease_t *lease = quoral_lease_new(self.client, 10, NULL);
        self.lease = quoral_lease_wait(lease, 5000);
        while (self.lease != 0 && quoral_lease_state(lease) != QUORAL_LEASE_LOST) {
            if (!run_unclaimed_tasks(&self)) {
                break; /* a failed request may have created a claim; replacing the lease releases it */
            }
            usleep(100000);
        }
        quoral_lease_destroy(&lease);
    }
}
