/* libc: the entry point of the only folder that may define functions of the C library (tests/tidy checks that). The
 * dynamic linker prefers a program's own definitions, so they also apply to libzmq, CZMQ and LevelDB.
 *
 *     accept, accept4                admission_shell.h    required: reserves descriptors for the WAL and the store
 *     malloc, mmap, pthread_create   exhaustion_shell.h   required: a failure ends the process with one log line
 *     __assert_fail                  assert_shell.h       required: a blocked stderr cannot prevent the exit
 *     poll                           poll_shell.h         speed-up
 *     getpid                         process_id_shell.h   speed-up
 *     thread placement               affinity_shell.h     speed-up
 *
 * --disable-speedups turns all three speed-ups off (docs/reference/configuration.md#speed-ups). */
#pragma once

#include "actors/runtime/libc/affinity_shell.h"
#include "actors/runtime/outbox.h"

typedef struct {
    bool disables_speedups;
    void (*log)(void *context, log_level_t level, const char *text, const log_field_t *fields);
    void *log_context;
} libc_cfg_t;

/* Probes libzmq (zmq_probe_shell.h) and enables the speed-ups that work with it. Call it once, on the main thread,
 * before any socket listens. Returns NULL, or the reason why the member must not start, which the caller frees. The
 * caller also owns *affinity_p, which is NULL if thread placement is off. */
char *libc_start(const libc_cfg_t *cfg, affinity_shell_t **affinity_p);
