/* load: generates a write load from many clients, each with its own connection, and measures the latency.
 * Single-threaded. */
#pragma once

#include "cli/cli.h"

typedef struct load_cfg {
    cli_t *cli;
    size_t clients;      /* each has one write in flight */
    int64_t rate;        /* total writes per second; 0 means no limit */
    int64_t duration_ms; /* 0 means until `count` is reached */
    int64_t count;       /* 0 means until `duration_ms` has passed */
    const char *prefix;  /* key prefix */
    size_t key_size;     /* key bytes after the prefix */
    size_t value_size;
    int signals; /* a signalfd; the load stops when it is readable */
} load_cfg_t;

typedef struct load_error {
    char *text;
    int64_t count;
} load_error_t;

typedef struct load_result {
    int64_t done; /* successful writes */
    double seconds;
    double slowest_s, deviation_s; /* maximum and standard deviation of the latency */
    load_error_t *errors;
    size_t error_count, error_capacity;
} load_result_t;

/* Returns 0, or prints the error and returns an exit code. The caller deinitialises the result in either case. */
int load_run(const load_cfg_t *cfg, load_result_t *result) __attribute__((warn_unused_result));
void load_result_deinit(load_result_t *self);
