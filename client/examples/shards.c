/* A worker that owns some of a service's shards, and fences its writes so that only a shard's owner can write.
 *
 *     example_shards tcp://127.0.0.1:2381 resize tcp://10.0.0.7:5555
 *
 * Start several, interrupt or kill some of them, and watch `quoralctl service shards resize`. */
#include <inttypes.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include <quoral.h>

enum { SHARDS = 64, DRAIN_MS = 5000 };

/* The state of a shard, as last reported to on_shard. */
typedef struct {
    int64_t token; /* 0 if this worker does not own the shard */
    bool must_release;
} shard_t;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static shard_t owned[SHARDS]; /* protected by `lock` */
static volatile sig_atomic_t should_stop;

static void on_signal(int number)
{
    (void)number;
    should_stop = 1;
}

static void on_shard(void *arg, quoral_shards_t *shards, quoral_shard_event_t event, uint32_t shard,
                     int64_t token)
{
    (void)arg;
    (void)shards;
    pthread_mutex_lock(&lock);
    owned[shard].token = event == QUORAL_SHARD_LOST ? 0 : token;
    owned[shard].must_release = event == QUORAL_SHARD_RELEASE;
    pthread_mutex_unlock(&lock);
}

static void on_error(void *arg, quoral_shards_t *shards, const char *text)
{
    (void)arg;
    (void)shards;
    fprintf(stderr, "%s\n", text);
}

/* Writes a key for the shard, unless another worker has taken the shard over. */
static void work(quoral_client_t *client, quoral_shards_t *shards, uint32_t shard, int64_t token)
{
    char key[32];
    snprintf(key, sizeof key, "resized/%" PRIu32, shard);
    quoral_txn_t *txn = quoral_txn_new();
    quoral_shards_guard(shards, txn, shard, token);
    quoral_txn_put(txn, QUORAL_THEN, quoral_str(key), quoral_str("done"), NULL);
    quoral_result_t *result = quoral_commit(client, txn, 0);
    if (!quoral_result_is_ok(result)) {
        fprintf(stderr, "shard %" PRIu32 ": %s\n", shard, quoral_result_text(result));
    } else if (!quoral_result_succeeded(result)) {
        printf("write rejected: this worker no longer owns shard %" PRIu32 "\n", shard);
    }
    quoral_result_destroy(&result);
    quoral_txn_destroy(&txn);
}

/* Works once on each owned shard, and releases the shards that must move. Returns the number of shards worked on. */
static unsigned work_on_all(quoral_client_t *client, quoral_shards_t *shards)
{
    unsigned count = 0;
    for (uint32_t i = 0; i < SHARDS; i++) {
        pthread_mutex_lock(&lock);
        shard_t shard = owned[i];
        if (shard.must_release) {
            owned[i].token = 0;
        }
        pthread_mutex_unlock(&lock);
        if (shard.token && shard.must_release) {
            quoral_shards_release(shards, i, shard.token); /* no work is in progress here */
        } else if (shard.token) {
            work(client, shards, i, shard.token);
            count++;
        }
    }
    return count;
}

int main(int argc, char **argv)
{
    if (argc != 4) {
        fprintf(stderr, "usage: %s ENDPOINTS SERVICE ADDRESS\n", argv[0]);
        return 2;
    }
    signal(SIGTERM, on_signal);
    signal(SIGINT, on_signal);
    quoral_client_t *client =
        quoral_client_new(&(quoral_client_options_t){.endpoints = argv[1]}, NULL);
    if (!client) {
        fprintf(stderr, "%s\n", quoral_error());
        return 2;
    }
    quoral_service_t *service = quoral_service_new(
        client, &(quoral_service_options_t){.name = argv[2], .address = argv[3]});
    if (!service) {
        fprintf(stderr, "%s\n", quoral_error());
        return 2;
    }
    quoral_shards_t *shards = quoral_shards_new(
        service, &(quoral_shards_options_t){.size = sizeof(quoral_shards_options_t),
                                            .count = SHARDS,
                                            .on_shard = on_shard,
                                            .on_error = on_error});
    if (!shards) {
        fprintf(stderr, "%s\n", quoral_error());
        return 2;
    }
    unsigned previous_count = 0;
    while (!should_stop) {
        unsigned count = work_on_all(client, shards);
        if (count != previous_count) {
            printf("%s owns %u shards\n", quoral_service_instance(service), count);
            fflush(stdout);
        }
        previous_count = count;
        nanosleep(&(struct timespec){.tv_nsec = 200000000}, NULL);
    }
    quoral_service_drain(service, DRAIN_MS); /* discoveries stop choosing this instance */
    quoral_shards_destroy(&shards);          /* other workers take over immediately */
    quoral_service_wait(service, QUORAL_SERVICE_GONE, 2 * DRAIN_MS);
    quoral_service_destroy(&service);
    quoral_client_destroy(&client);
    return 0;
}
