/* restore_call: calls Native/Restore for the commands restore and undo. */
#pragma once

#include "cli/cli.h"
#include "messages/limits.h"
#include "native.pb-c.h"

/* Like cli_connect, but allows requests of up to LIMIT_RESTORE_BYTES. */
int restore_call_connect(cli_t *cli) __attribute__((warn_unused_result));
/* Adds a copy of `key` to the changes, with the value and lease of `state`, or as a deletion if that is NULL. */
Quoral__RestoredKey *restore_call_add(Quoral__RestoreRequest *request, size_t *capacity_p,
                                      ProtobufCBinaryData key, const Mvccpb__KeyValue *state);
/* Frees the changes and the prefix. */
void restore_call_deinit(Quoral__RestoreRequest *request);
/* Prints `done` with the new revision, or the error. Returns the exit code. */
int restore_call(cli_t *cli, const Quoral__RestoreRequest *request, const char *done)
    __attribute__((warn_unused_result));
