/* actor_private: the state that an actor's turn (actor_shell.c) shares with its thread (actor_thread_shell.c). */
#pragma once

#include <stdatomic.h>

#include "actors/runtime/actor_shell.h"
#include "actors/runtime/mailbox_shell.h"
#include "actors/runtime/trace.h"
#include "actors/runtime/turn.h"
#include "actors/runtime/wiring.h"

/* Written by the actor, read by diagnostics. */
typedef struct {
    _Atomic uint64_t turns, messages, busy_us, step_max_us;
    _Atomic uint32_t load_messages[ACTORS_MAX];
    _Atomic uint64_t load_bytes[ACTORS_MAX];
} shared_stats_t;

typedef struct {
    runtime_t *host;
    runtime_t *guest; /* or NULL */
    zactor_t *actor;  /* the main thread's end of the pipe */
    zsock_t *pipe;
    int pipe_fd;
    bool pipe_wet; /* as mailbox_wet below */
    bool ended;
} actor_thread_t;

struct runtime {
    runtime_cfg_t cfg;
    actor_thread_t own_thread, *thread; /* a guest points to its host's */
    outbox_t *outbox;
    turn_t turn;
    mailbox_t *mailboxes[MAILBOX_COUNT]; /* NULL where no edge leads */
    msg_t **local;                       /* from the other actor on this thread, oldest first */
    size_t local_count, local_capacity;
    mailslot_t *slots[ACTORS_MAX]; /* by receiver */
    msg_credit_t owed[ACTORS_MAX]; /* taken from an edge and not yet given back, by sender */
    const wiring_edge_t *charged[ACTORS_MAX]; /* the edge from this sender, if it has credits */
    bool is_stop_sent;                        /* used by the main thread */
    bool stopping, stop_answered, end_told;
    /* False once a read has found the mailbox empty. libzmq then signals its descriptor for the next message, so an
     * idle mailbox is never read, which would cost a system call. */
    bool mailbox_wet[MAILBOX_COUNT];
    uint64_t started_us;
    size_t budget_bytes; /* for which the outbox is sized */
    shared_stats_t stats;
    trace_t trace;
};

/* Runs one turn of this actor alone, and returns the number of messages that it handled. The thread last polled its
 * descriptors at `polled_us`. *now_us is the current time, and is updated. */
size_t actor_turn(runtime_t *self, uint64_t polled_us, uint64_t *now_us);
/* Delivers MSG_STOP. The thread's pipe is signaled once the core has finished. */
void actor_begin_stop(runtime_t *self);
