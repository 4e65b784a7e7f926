/* applied: waits until every instance of a service has applied a change (docs/guides/subscribe.md). Used by
 * --applied-by and by
 * `service applied`. */
#pragma once

#include "cli/cli.h"
#include "client/quoral.h"
#include "native.pb-c.h"

/* Exit code: the write succeeded, but not every instance is known to have applied it. etcdctl has no such code. */
enum { EXIT_NOT_APPLIED = 7 };

/* --applied-by, --timeout, --allow-no-instances. */
extern const flag_def_t applied_flags[];

/* A query for the progress of a service's instances. */
typedef struct applied {
    cli_t *cli;
    quoral_client_t *native; /* the client to use; NULL means cli->client */
    const char *service;
    int64_t revision; /* the revision to wait for; 0 only lists the progress */
    bool is_written;  /* this command wrote that revision */
    Quoral__KeyRange **changed;
    size_t changed_n, changed_capacity;
} applied_t;

/* Call this before the write. Validates the flags and, with --applied-by, connects and checks that the server can
 * answer the query. *is_wanted_p is set if --applied-by was given. Returns 0 or an exit code. */
int applied_prepare(cli_t *cli, bool *is_wanted_p) __attribute__((warn_unused_result));
/* Adds a copy of a changed key or range to the query. */
void applied_add(applied_t *self, ProtobufCBinaryData key, ProtobufCBinaryData range_end);
/* Waits up to `timeout_ms` (0 means no limit) for all instances. Returns 0 and sets *answer_p, which the caller frees,
 * or returns an exit code. */
int applied_query(const applied_t *self, int64_t timeout_ms, Quoral__AppliedResponse **answer_p)
    __attribute__((warn_unused_result));
/* Prints which instances have applied the change, and returns the exit code. */
int applied_print(const applied_t *self, const Quoral__AppliedResponse *answer);
void applied_deinit(applied_t *self);

/* After a write at `revision`, waits as the flags specify, prints the outcome and deinitialises `self`. Returns the
 * exit code. */
int applied_wait(applied_t *self, int64_t revision);
