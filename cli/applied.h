/* applied: has every instance of a service applied a change? (docs/services.md). For the commands that write, and for
 * `service applied`. */
#pragma once

#include "cli/cli.h"
#include "client/quoral.h"
#include "native.pb-c.h"

/* It is written, and not everybody is known to have applied it. etcdctl has no such code. */
enum { EXIT_NOT_APPLIED = 7 };

/* --applied-by, --timeout, --allow-no-instances. */
extern const flag_def_t applied_flags[];

/* What is asked for. */
typedef struct applied {
    cli_t *cli;
    quoral_client_t *native; /* NULL: cli->client is asked */
    const char *service;
    int64_t revision; /* 0: how far are they? */
    bool is_written;  /* by this command */
    Quoral__KeyRange **changed;
    size_t changed_n, changed_capacity;
} applied_t;

/* Before something is written: can be waited for what these flags say? Connects. 0 or an exit code; *is_wanted_p says
 * whether --applied-by is there. */
int applied_prepare(cli_t *cli, bool *is_wanted_p) __attribute__((warn_unused_result));
/* One key, or a range: copied. */
void applied_add(applied_t *self, ProtobufCBinaryData key, ProtobufCBinaryData range_end);
/* Waits for all instances, up to timeout_ms (0: as long as it takes). 0: *answer_p is yours; or an exit code. */
int applied_ask(const applied_t *self, int64_t timeout_ms, Quoral__AppliedResponse **answer_p)
    __attribute__((warn_unused_result));
/* Says who has applied it, and who has not. The exit code. */
int applied_tell(const applied_t *self, const Quoral__AppliedResponse *answer);
void applied_deinit(applied_t *self);

/* After a write in `revision`, as the flags say: waits, tells, and ends `self`. The exit code. */
int applied_wait(applied_t *self, int64_t revision);
/* The value @FILE of a put: with --applied-by alone, since etcdctl stores such a text. 0 or an exit code. */
int applied_read_value(cli_t *cli, const strings_t *args, ProtobufCBinaryData *value)
    __attribute__((warn_unused_result));
