/* native: how commands that speak the native protocol, through libquoral, find and trust the members. Reads the files
 * of keys that flags name. */
#pragma once

#include "cli/cli.h"
#include "client/quoral.h"

/* --native-endpoints and the keys for CURVE. */
extern const flag_def_t cli_native_flags[];

/* What is said of connections while a command runs. */
typedef enum {
    NATIVE_QUIET, /* nothing: a call that fails says why. With --debug all the same */
    NATIVE_WARNS, /* like NATIVE_QUIET, but reports a worker that cannot be reached */
    NATIVE_TELLS, /* on stderr, for commands that go on until they are ended */
} native_talk_t;

/* A command's first question. Who does not answer soon is looked at, and if none of them can be a native port, this is
 * the end. */
quoral_result_t *native_get(cli_t *cli, quoral_client_t *client, const char *key,
                            const quoral_get_options_t *options);

/* Asks the member at a client endpoint for its ZeroMQ endpoint. Returns NULL, or a text that the caller frees. */
char *native_learn_endpoint(cli_t *cli, const char *endpoint);

/* cli_configure, then a client by these flags. NULL: *code_p is the exit code, the error is printed. */
quoral_client_t *native_connect(cli_t *cli, native_talk_t talk, int *code_p);
