/* restore_call: calls Native/Restore for the commands restore, undo and import. */
#pragma once

#include "cli/cli.h"
#include "messages/limits.h"
#include "native.pb-c.h"

enum { RESTORE_CHANGE_BYTES = 32 }; /* request bytes per change, besides its key and value */

/* Like cli_connect, but allows requests of up to LIMIT_RESTORE_BYTES. */
int restore_call_connect(cli_t *cli) __attribute__((warn_unused_result));
/* Adds a copy of `key` to the changes, with the value and lease of `state`, or as a deletion if that is NULL. */
Quoral__RestoredKey *restore_call_add(Quoral__RestoreRequest *request, size_t *capacity_p,
                                      ProtobufCBinaryData key, const Mvccpb__KeyValue *state);
/* Frees the changes and the prefix. */
void restore_call_deinit(Quoral__RestoreRequest *request);
/* Prints one line for each change. */
void restore_call_print(const Quoral__RestoreRequest *request, FILE *out);
/* Sets *revision_p to the new revision and returns NULL, or returns an error that the caller frees. */
char *restore_call_send(cli_t *cli, const Quoral__RestoreRequest *request, int64_t *revision_p)
    __attribute__((warn_unused_result));
/* Sends the request, and prints `done` with the new revision, or the error. Returns the exit code. */
int restore_call(cli_t *cli, const Quoral__RestoreRequest *request, const char *done)
    __attribute__((warn_unused_result));
