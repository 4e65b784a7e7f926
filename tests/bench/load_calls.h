/* load_calls: runs operations, each a sequence of unary calls, with a bounded number in flight. Also has the watch
 * stream and the field readers that the workload modes share. Single-threaded. */
#pragma once

#include "base/buf.h"
#include "base/wire.h"
#include "tests/bench/load.h"

#define LOAD_SECOND_NS INT64_C(1000000000)

typedef struct load_calls load_calls_t;

typedef struct {
    load_pool_t *pool;
    size_t connections; /* the calls use this many of the pool's first connections */
    size_t inflight;
    uint64_t count; /* no operation starts after this many, or after `seconds` */
    double seconds;
    /* Operations per second, or 0 for a closed loop. With a rate, latency counts from when an operation was due, so it
     * includes the backlog of a server that cannot keep up. */
    double rate;
    /* Writes the request for step `step` of operation `number` and returns its path, or returns NULL if the operation
     * is complete. `response` belongs to the previous step, and is empty for step 0. */
    const char *(*next)(void *arg, uint64_t number, unsigned step, slice_t response,
                        buf_t *request);
    void *arg;
    load_result_t *result; /* receives the count, duration, latencies and errors */
} load_calls_cfg_t;

load_calls_t *load_calls_new(const load_calls_cfg_t *cfg);
/* Unless all operations have finished, the pool must not run again. */
void load_calls_destroy(load_calls_t **self_p);
/* Starts the due operations whose number is below `limit`, and runs the pool once. Returns false when all operations
 * have finished or one has failed. */
bool load_calls_turn(load_calls_t *self, uint64_t limit);
/* Returns the lowest number of an operation that has not finished. */
uint64_t load_calls_oldest(const load_calls_t *self);
/* Starts no more operations. */
void load_calls_stop(load_calls_t *self);
/* Runs all operations. */
void load_calls_run(const load_calls_cfg_t *cfg);

/* Maps each run of `count` consecutive numbers to all numbers below `count`, in a scattered order. */
uint64_t load_permute(uint64_t number, uint64_t count);
/* Returns the number in the last `digits` bytes of a key, or UINT64_MAX if there is none. */
uint64_t load_key_number(slice_t key, size_t digits);
/* Returns the first field with this number, or a zeroed field if the message has none. */
wire_field_t load_field(slice_t message, uint32_t number);
/* Writes the fields `key` and `range_end` of a range or watch request for all keys under a prefix. */
void load_append_prefix(buf_t *request, const char *prefix);

/* A watch with `prev_kv` on a prefix. It must stay at its address while the pool runs. */
typedef struct {
    void (*on_event)(void *arg, slice_t event);
    void *arg;
    load_result_t *result; /* receives errors */
    bool is_created;
} load_watch_t;

/* Returns when the server has created the watch, which reports all changes from `revision` on, or from now on
 * if that is 0. */
void load_watch_start(load_watch_t *self, load_pool_t *pool, size_t connection, const char *prefix,
                      uint64_t revision);
