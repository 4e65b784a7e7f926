/* auth_calls: calls of the Auth service, shared by the commands auth, user and role. */
#pragma once

#include "cli/cli.h"
#include "cli/print/auth_view.h"

/* Prints the view and frees its text. Returns the exit code. */
int auth_view_print(cli_t *cli, auth_view_t *view);

/* Calls an Auth method on the connected client. Returns 0 and sets *answer_p, which the caller frees, or prints the
 * error and returns an exit code. */
int auth_ask(cli_t *cli, const char *method, const ProtobufCMessage *request,
             const ProtobufCMessageDescriptor *answer_type, ProtobufCMessage **answer_p)
    __attribute__((warn_unused_result));
/* Connects, calls a method that makes a change, and prints `text` on success. Frees `text`. Returns the exit code. */
int auth_change(cli_t *cli, const char *method, const ProtobufCMessage *request, char *text);
/* Like auth_ask, for a method that returns a list of names. `name` is its argument, or NULL. */
int auth_names(cli_t *cli, const char *method, const char *name,
               Etcdserverpb__AuthResponse **answer_p) __attribute__((warn_unused_result));
