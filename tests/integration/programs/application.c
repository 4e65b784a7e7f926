/* One process of the application in clusters/test_application.py:  application NAME ROLE...
 *
 * The roles share one client, and run until the process is killed. They print what they currently believe:
 *
 *   config      "config KEY=VALUE@REVISION..." for its watch cache, and "change KEY[=VALUE@REVISION]" for each change
 *   scheduler   nothing; while it leads, it writes "NAME TERM TOKEN" to new keys under /app/runs/
 *   worker      nothing; it replies with NAME
 *   caller      "instances NAME..." for the ready workers, and "reply NAME" for each reply
 *
 * The process also prints "endpoints URL,...". The scheduler ignores the state of its lock once it leads, so that only
 * the guard keeps it from writing. TERM counts the locks that the process has requested. */
#include <inttypes.h>
#include <pthread.h>
#include <quoral.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define CONFIG "/app/config/"
#define LOCK "/app/scheduler"
#define SERVICE "jobs"
#define TEXT(bytes) (int)(bytes).len, (const char *)(bytes).data

enum { TTL_S = 5, TICK_US = 250000, WAIT_MS = 5000 };

static quoral_client_t *client;
static const char *name;

static void on_log(void *arg, const char *line)
{
    (void)arg;
    time_t now = time(NULL);
    char stamp[16];
    strftime(stamp, sizeof stamp, "%T", gmtime_r(&now, &(struct tm){0}));
    fprintf(stderr, "%s %s\n", stamp, line);
}

static void require(bool condition)
{
    if (!condition) {
        on_log(NULL, quoral_error());
        _exit(1);
    }
}

static void print_entry(const quoral_kv_t *kv)
{
    printf(" %.*s=%.*s@%" PRId64, TEXT(kv->key), TEXT(kv->value), kv->mod_revision);
}

static void on_change(void *arg, quoral_cache_t *cache, const quoral_change_t *change)
{
    (void)arg, (void)cache;
    flockfile(stdout);
    printf("change");
    if (change->deleted) {
        printf(" %.*s", TEXT(change->kv.key));
    } else {
        print_entry(&change->kv);
    }
    printf("\n");
    funlockfile(stdout);
}

static void *run_config(void *arg)
{
    quoral_cache_t *cache =
        quoral_cache_new(client, quoral_str(CONFIG), &(quoral_cache_options_t){.on_change = on_change});
    require(cache);
    for (;; usleep(TICK_US)) {
        quoral_result_t *all = quoral_cache_range(cache, quoral_str(CONFIG));
        flockfile(stdout);
        printf("config");
        for (size_t i = 0; i < quoral_result_size(all); i++) {
            print_entry(quoral_result_kv(all, i));
        }
        printf("\n");
        funlockfile(stdout);
        quoral_result_destroy(&all);
    }
    return arg;
}

/* Returns false if the cluster has rejected the guard. */
static bool write_run(quoral_lock_t *lock, int term, int64_t token)
{
    static int run_number;
    char key[128];
    char value[128];
    snprintf(key, sizeof key, "/app/runs/%s/%d", name, run_number++);
    snprintf(value, sizeof value, "%s %d %" PRId64, name, term, token);
    quoral_txn_t *txn = quoral_txn_new();
    quoral_lock_guard(lock, txn);
    quoral_txn_put(txn, QUORAL_THEN, quoral_str(key), quoral_str(value), NULL);
    quoral_result_t *result = quoral_commit(client, txn, 0);
    bool is_rejected = quoral_result_is_ok(result) && !quoral_result_succeeded(result);
    if (!quoral_result_is_ok(result)) {
        on_log(NULL, quoral_result_text(result));
    }
    quoral_result_destroy(&result);
    quoral_txn_destroy(&txn);
    return !is_rejected;
}

static void *run_scheduler(void *arg)
{
    quoral_lock_options_t options = {.size = sizeof options, .ttl_s = TTL_S, .value = quoral_str(name)};
    for (int term = 0;; term++) {
        quoral_lock_t *lock = quoral_lock_new(client, LOCK, &options);
        require(lock);
        while (!quoral_lock_wait(lock, QUORAL_LOCK_HELD, WAIT_MS)) {
        }
        int64_t token = quoral_lock_token(lock);
        while (token && write_run(lock, term, token)) {
            usleep(TICK_US);
        }
        quoral_lock_destroy(&lock);
    }
    return arg;
}

static void handle(void *arg, const quoral_bytes_t *frames, size_t frames_n, quoral_answer_t *answer)
{
    (void)arg, (void)frames, (void)frames_n;
    quoral_answer_add(answer, quoral_str(name));
}

static void *run_worker(void *arg)
{
    (void)arg;
    quoral_service_options_t service = {.name = SERVICE, .instance = name, .ttl_s = TTL_S};
    quoral_worker_options_t options = {.size = sizeof options, .secure = true};
    require(quoral_serve(client, &service, &options, handle));
    _exit(0);
}

static void print_instances(quoral_discovery_t *discovery)
{
    quoral_instances_t *all = quoral_discovery_instances(discovery);
    flockfile(stdout);
    printf("instances");
    for (size_t i = 0; i < quoral_instances_size(all); i++) {
        const quoral_instance_t *instance = quoral_instances_at(all, i);
        if (instance->state == QUORAL_READY && !quoral_instances_is_suspect(all, i)) {
            printf(" %s", instance->name);
        }
    }
    printf("\n");
    funlockfile(stdout);
    quoral_instances_destroy(&all);
}

static void *run_caller(void *arg)
{
    quoral_pool_options_t options = {.size = sizeof options, .secure = true};
    quoral_pool_t *pool = quoral_pool_new(client, SERVICE, &options);
    quoral_discovery_t *discovery = quoral_discovery_new(client, SERVICE, NULL);
    require(pool && discovery);
    for (quoral_bytes_t job = quoral_str("job");; usleep(TICK_US)) {
        print_instances(discovery);
        quoral_result_t *result = quoral_pool_request(pool, &job, 1, 0, QUORAL_IDEMPOTENT);
        if (quoral_result_is_ok(result)) {
            printf("reply %.*s\n", TEXT(quoral_result_body(result)));
        } else {
            on_log(NULL, quoral_result_text(result));
        }
        quoral_result_destroy(&result);
    }
    return arg;
}

int main(int argc, char **argv)
{
    static const struct {
        const char *name;
        void *(*run)(void *arg);
    } roles[] = {{"config", run_config}, {"scheduler", run_scheduler}, {"worker", run_worker}, {"caller", run_caller}};
    setvbuf(stdout, NULL, _IOLBF, 0);
    name = argv[1];
    client = quoral_client_new(&(quoral_client_options_t){.on_log = on_log}, NULL);
    require(client);
    for (int i = 2; i < argc; i++) {
        for (size_t r = 0; r < sizeof roles / sizeof *roles; r++) {
            pthread_t thread;
            if (strcmp(argv[i], roles[r].name) == 0 && pthread_create(&thread, NULL, roles[r].run, NULL) != 0) {
                return 1;
            }
        }
    }
    for (;; usleep(TICK_US)) {
        char *endpoints = quoral_client_endpoints(client);
        printf("endpoints %s\n", endpoints);
        free(endpoints);
    }
}
