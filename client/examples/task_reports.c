/* Recurring work without a dispatcher: each tenant periodically gets a report, from one worker at a time.
 *
 *     example_task_reports tcp://127.0.0.1:2381 reports worker-1
 *
 * Start several, and stop or kill some of them. From a shell:
 *
 *     quoralctl service shards reports                                  shows each tenant's worker
 *     quoralctl put /config/reports/period_ms 100 --applied-by reports  returns when all workers use the value
 *     quoralctl get --prefix /reports/                                  shows each tenant's last report number
 *
 * Tenants are shards. A worker that was paused may resume after its shard has moved to another worker. Its writes are
 * then rejected, because the shard has a higher fencing token. */
#include <inttypes.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include <quoral.h>

enum { TENANTS = 16, PERIOD_MS = 500, PERIOD_MAX_MS = 60000, DRAIN_MS = 3000, TTL_S = 5 };

/* The ownership of a tenant, as last reported to on_shard. */
typedef struct {
    int64_t token; /* 0 if this worker does not own the tenant */
    bool must_release;
} claim_t;

/* A tenant's last report. */
typedef struct {
    int64_t token;    /* the token under which it was read; 0 if it must be read again */
    int64_t revision; /* 0 if there is no report yet */
    uint64_t number;
} report_t;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static claim_t claims[TENANTS]; /* protected by `lock` */
static report_t reports[TENANTS];
static atomic_int period_ms = PERIOD_MS;
static volatile sig_atomic_t should_stop;
static unsigned written;
static unsigned rejected;

static void on_signal(int number)
{
    (void)number;
    should_stop = 1;
}

/* Parses a decimal value. Values are not NUL-terminated. */
static uint64_t parse_number(quoral_bytes_t value)
{
    if (value.len == 0) {
        return 0;
    }
    char text[24];
    snprintf(text, sizeof text, "%.*s", (int)value.len, (const char *)value.data);
    return strtoull(text, NULL, 10);
}

/* ---- callbacks ---- */

/* The change counts as applied when this returns (see `follows` in quoral_service_plan_t). */
static void on_config(void *arg, quoral_cache_t *cache, const quoral_change_t *change)
{
    (void)arg;
    (void)cache;
    /* A deleted key or an invalid value selects the default. */
    uint64_t wanted = change->deleted ? 0 : parse_number(change->kv.value);
    period_ms = wanted > 0 && wanted <= PERIOD_MAX_MS ? (int)wanted : PERIOD_MS;
    printf("a report every %d ms\n", period_ms);
}

static void on_shard(void *arg, quoral_shards_t *shards, quoral_shard_event_t event, uint32_t shard,
                     int64_t token)
{
    (void)arg;
    (void)shards;
    pthread_mutex_lock(&lock);
    claims[shard] = (claim_t){.token = event == QUORAL_SHARD_LOST ? 0 : token,
                              .must_release = event == QUORAL_SHARD_RELEASE};
    pthread_mutex_unlock(&lock);
}

static void on_error(void *arg, quoral_shards_t *shards, const char *text)
{
    (void)arg;
    (void)shards;
    fprintf(stderr, "%s\n", text);
}

/* ---- work ---- */

static void read_report(quoral_client_t *client, const char *key, report_t *last, int64_t token)
{
    quoral_result_t *found = quoral_get(client, quoral_str(key), NULL);
    const quoral_kv_t *kv = quoral_result_kv(found, 0);
    last->revision = kv ? kv->mod_revision : 0;
    last->number = kv ? parse_number(kv->value) : 0;
    last->token = quoral_result_is_ok(found) ? token : 0;
    quoral_result_destroy(&found);
}

/* Writes the next report, unless another worker has taken the tenant over. */
static void write_report(quoral_client_t *client, quoral_shards_t *shards, uint32_t tenant,
                         int64_t token)
{
    report_t *last = &reports[tenant];
    char key[32];
    char text[24];
    snprintf(key, sizeof key, "/reports/%" PRIu32, tenant);
    if (last->token != token) {
        read_report(client, key, last, token);
    }
    snprintf(text, sizeof text, "%" PRIu64, last->number + 1);
    quoral_txn_t *txn = quoral_txn_new();
    quoral_shards_guard(shards, txn, tenant, token);
    quoral_txn_if(txn, quoral_str(key), QUORAL_IF_MODIFIED, QUORAL_EQUAL, last->revision);
    quoral_txn_put(txn, QUORAL_THEN, quoral_str(key), quoral_str(text), NULL);
    quoral_result_t *result = quoral_commit(client, txn, 0);
    if (quoral_result_succeeded(result)) {
        last->number++;
        last->revision = quoral_result_revision(result);
        written++;
    } else {
        if (quoral_result_is_ok(result)) {
            rejected++;
        }
        last->token =
            0; /* read the report again: after an error, the write may have been applied */
    }
    quoral_result_destroy(&result);
    quoral_txn_destroy(&txn);
}

static void write_all(quoral_client_t *client, quoral_shards_t *shards)
{
    for (uint32_t i = 0; i < TENANTS; i++) {
        pthread_mutex_lock(&lock);
        claim_t claim = claims[i];
        if (claim.must_release) {
            claims[i].token = 0;
        }
        pthread_mutex_unlock(&lock);
        if (claim.token && claim.must_release) {
            quoral_shards_release(shards, i, claim.token); /* no write is in progress here */
        } else if (claim.token) {
            write_report(client, shards, i, claim.token);
        }
    }
}

/* Writes reports until a signal arrives. */
static void work(quoral_client_t *client, quoral_shards_t *shards)
{
    while (!should_stop) {
        write_all(client, shards);
        int pause_ms = period_ms;
        nanosleep(&(struct timespec){.tv_sec = pause_ms / 1000,
                                     .tv_nsec = (long)(pause_ms % 1000) * 1000000},
                  NULL);
    }
}

int main(int argc, char **argv)
{
    if (argc != 4) {
        fprintf(stderr, "usage: %s ENDPOINTS SERVICE INSTANCE\n", argv[0]);
        return 2;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    signal(SIGTERM, on_signal);
    signal(SIGINT, on_signal);
    quoral_client_t *client =
        quoral_client_new(&(quoral_client_options_t){.endpoints = argv[1]}, NULL);
    if (!client) {
        fprintf(stderr, "%s\n", quoral_error());
        return 2;
    }
    quoral_cache_t *config =
        quoral_cache_new(client, quoral_str("/config/reports/period_ms"),
                         &(quoral_cache_options_t){.exact = true, .on_change = on_config});
    quoral_service_plan_t plan = {.size = sizeof plan, .follows = &config, .follows_n = 1};
    quoral_service_t *service = quoral_service_new_with(
        client,
        &(quoral_service_options_t){
            .name = argv[2], .instance = argv[3], .address = argv[3], .ttl_s = TTL_S},
        &plan);
    if (!service) {
        fprintf(stderr, "%s\n", quoral_error());
        return 2;
    }
    quoral_shards_t *shards = quoral_shards_new(
        service, &(quoral_shards_options_t){.size = sizeof(quoral_shards_options_t),
                                            .count = TENANTS,
                                            .on_shard = on_shard,
                                            .on_error = on_error});
    if (!shards) {
        fprintf(stderr, "%s\n", quoral_error());
        return 2;
    }
    work(client, shards);
    quoral_service_drain(service, DRAIN_MS); /* discoveries stop choosing this instance */
    quoral_shards_destroy(&shards);          /* other workers take over immediately */
    quoral_service_wait(service, QUORAL_SERVICE_GONE, 2 * DRAIN_MS);
    quoral_service_destroy(&service);
    quoral_cache_destroy(&config);
    quoral_client_destroy(&client);
    printf("reports: %u written, %u too late\n", written, rejected);
    return 0;
}
