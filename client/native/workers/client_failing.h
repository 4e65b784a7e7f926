/* client_failing: decides whether a worker's registration says "failing". Pure; embedded in a worker. _failing.py does
 * the same. */
#pragma once

#include <stdatomic.h>

#include "client/quoral.h"

enum {
    /* A pool avoids the worker after this many, so more would come only slowly. */
    CLIENT_FAILING_STREAK = 4,
    /* It is also failing if more than half of this many successes and faults were faults. */
    CLIENT_FAILING_HISTORY = 20,
    /* A success clears that history if its last fault is older, or a rarely used worker would stay marked. */
    CLIENT_FAILING_MEMORY_US = 60000000,
    /* Between two changes, because each is a write that all callers receive. */
    CLIENT_FAILING_GAP_US = 10000000,
};

/* Starts zeroed. */
typedef struct {
    atomic_int streak; /* unexpected failures in a row, up to CLIENT_FAILING_STREAK */
    uint32_t history;  /* a bit for each of those jobs, which is set for a fault */
    uint64_t fault_us;
    atomic_bool has_high_rate;
    int overdue; /* running jobs that count as failures; set by the caller of client_failing_step */
    bool is_reported;
    uint64_t change_us; /* when `is_reported` may change again */
} client_failing_t;

/* Records the result of a job that was not canceled, on one thread at a time. Returns true if client_failing_step
 * should be called. */
bool client_failing_note(client_failing_t *self, quoral_code_t code, uint64_t now_us);
/* Likewise for a canceled stream that has sent data. Endless streams never succeed, so a worker with only those could
 * not show that it has recovered. But one may hang after its first data, so this does not outweigh a recent fault. */
bool client_failing_note_stream(client_failing_t *self, uint64_t now_us);
/* Returns what to register, and lowers *deadline_us if a change is postponed. It may run on another thread. */
bool client_failing_step(client_failing_t *self, uint64_t now_us, uint64_t *deadline_us);
