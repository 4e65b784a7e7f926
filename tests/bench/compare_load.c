/* compare_load: puts or gets random keys in NATS JetStream or ZooKeeper, through their own C libraries, and prints one
 * line of JSON. tests/bench/compare.py runs it.
 *
 *   compare_load nats|zookeeper fill|put|get ADDRESS KEYS VALUE_BYTES THREADS CONNECTIONS SECONDS
 *
 * Each thread makes one blocking call at a time. `fill` creates every key once, and must run first. */
#include <inttypes.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/prng.h"
#include "base/xalloc.h"

/* The linters also read this file on machines without the two libraries. */
#if __has_include(<nats/nats.h>) && __has_include(<zookeeper/zookeeper.h>)
#define THREADED /* selects ZooKeeper's blocking calls */
#include <nats/nats.h>
#include <zookeeper/zookeeper.h>

typedef enum { FILL, PUT, GET } operation_t;

typedef struct {
    void *(*connect)(const char *address, bool creates);
    /* `value` has `size` bytes, and room for one more. */
    void (*call)(void *connection, operation_t operation, const char *key, char *value, int size);
} system_t;

typedef struct {
    const system_t *system;
    operation_t operation;
    void *connection;
    uint64_t number, threads, keys, requests;
    int value_bytes;
    double end_s;
    pthread_t thread;
} worker_t;

static void require(bool holds, const char *error)
{
    if (!holds) {
        fprintf(stderr, "compare_load: %s\n", error);
        _Exit(1);
    }
}

static double now_s(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static void check_nats(natsStatus status)
{
    require(status == NATS_OK, natsStatus_GetText(status));
}

static void *connect_nats(const char *address, bool creates)
{
    natsOptions *options = NULL;
    natsConnection *connection = NULL;
    jsCtx *jetstream = NULL;
    kvStore *store = NULL;
    kvConfig config = {
        .Bucket = "bench", .History = 1, .StorageType = js_FileStorage, .Replicas = 3};
    check_nats(natsOptions_Create(&options));
    check_nats(natsOptions_SetURL(options, address));
    check_nats(natsConnection_Connect(&connection, options));
    natsOptions_Destroy(options);
    check_nats(natsConnection_JetStream(&jetstream, connection, NULL));
    check_nats(creates ? js_CreateKeyValue(&store, jetstream, &config)
                       : js_KeyValue(&store, jetstream, config.Bucket));
    return store;
}

static void call_nats(void *store, operation_t operation, const char *key, char *value, int size)
{
    if (operation != GET) {
        check_nats(kvStore_Put(NULL, store, key, value, size));
        return;
    }
    kvEntry *entry = NULL;
    check_nats(kvStore_Get(&entry, store, key));
    require(kvEntry_ValueLen(entry) == size, "a value has a wrong size");
    kvEntry_Destroy(entry);
}

static void *connect_zookeeper(const char *address, bool creates)
{
    (void)creates;
    zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR);
    zhandle_t *handle = zookeeper_init(address, NULL, 30000, NULL, NULL, 0);
    require(handle != NULL, "cannot create a ZooKeeper session");
    int rc = zoo_exists(handle, "/", 0, NULL); /* waits for the session */
    require(rc == ZOK, zerror(rc));
    return handle;
}

static void call_zookeeper(void *handle, operation_t operation, const char *key, char *value,
                           int size)
{
    int length = size + 1;
    int rc = ZOK;
    if (operation == FILL) {
        rc = zoo_create(handle, key, value, size, &ZOO_OPEN_ACL_UNSAFE, 0, NULL, 0);
    } else if (operation == PUT) {
        rc = zoo_set(handle, key, value, size, -1);
    } else {
        rc = zoo_get(handle, key, 0, value, &length, NULL);
    }
    require(rc == ZOK, zerror(rc));
    require(operation != GET || length == size, "a value has a wrong size");
}

static void *work(void *arg)
{
    worker_t *self = arg;
    prng_t prng = {self->number + 1};
    char *value = xmalloc((size_t)self->value_bytes + 1);
    for (int i = 0; i < self->value_bytes; i++) {
        value[i] = (char)prng_next(&prng);
    }
    for (;; self->requests++) {
        uint64_t next = self->operation == FILL ? self->number + self->requests * self->threads
                                                : prng_next(&prng) % self->keys;
        if (next >= self->keys || now_s() >= self->end_s) {
            break;
        }
        char key[32];
        snprintf(key, sizeof key, "/bench%010" PRIu64, next);
        self->system->call(self->connection, self->operation, key, value, self->value_bytes);
    }
    free(value);
    return NULL;
}

static uint64_t positive(const char *text)
{
    char *end = NULL;
    uint64_t value = strtoull(text, &end, 10);
    require(*end == 0 && value > 0 && value <= 1000000, "expected a number from 1 to 1000000");
    return value;
}

int main(int argc, char **argv)
{
    static const system_t nats = {connect_nats, call_nats};
    static const system_t zookeeper = {connect_zookeeper, call_zookeeper};
    require(argc == 9, "see the usage at the top of tests/bench/compare_load.c");
    bool is_nats = strcmp(argv[1], "nats") == 0;
    require(is_nats || strcmp(argv[1], "zookeeper") == 0, "unknown system");
    operation_t operation = strcmp(argv[2], "fill") == 0  ? FILL
                            : strcmp(argv[2], "put") == 0 ? PUT
                                                          : GET;
    require(operation != GET || strcmp(argv[2], "get") == 0, "unknown operation");
    worker_t model = {.system = is_nats ? &nats : &zookeeper,
                      .operation = operation,
                      .keys = positive(argv[4]),
                      .value_bytes = (int)positive(argv[5]),
                      .threads = positive(argv[6])};
    uint64_t connections = positive(argv[7]);
    worker_t *workers = xcalloc(model.threads, sizeof *workers);
    for (uint64_t i = 0; i < model.threads; i++) {
        workers[i] = model;
        workers[i].number = i;
        workers[i].connection = i < connections
                                    ? model.system->connect(argv[3], operation == FILL && i == 0)
                                    : workers[i % connections].connection;
    }
    double begin_s = now_s();
    for (uint64_t i = 0; i < model.threads; i++) {
        workers[i].end_s = begin_s + (double)positive(argv[8]);
        require(pthread_create(&workers[i].thread, NULL, work, &workers[i]) == 0,
                "cannot create a thread");
    }
    uint64_t requests = 0;
    for (uint64_t i = 0; i < model.threads; i++) {
        pthread_join(workers[i].thread, NULL);
        requests += workers[i].requests;
    }
    require(operation != FILL || requests == model.keys, "not all keys were written in time");
    printf("{\"requests\": %" PRIu64 ", \"per_second\": %.1f}\n", requests,
           (double)requests / (now_s() - begin_s));
    free(workers);
    return 0;
}
#endif
