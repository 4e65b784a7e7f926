/* client_denied: names the user and the keys of a denied request, for the log. The server's error is etcd's, which
 * names neither. Pure; embedded in a client. Keep it equal to the Python package's _denied.py. */
#pragma once

#include "client/native/calls/client_call.h"

enum { CLIENT_DENIED_LINES_MAX = 10 }; /* distinct lines per minute */

typedef struct {
    uint64_t logged[CLIENT_DENIED_LINES_MAX]; /* hashes */
    size_t logged_n;
    uint64_t until_us;
} client_denied_t;

/* Returns a line that the caller frees, or NULL if the request has no keys or the rate limit applies. `user` is empty
 * if unknown. */
char *client_denied_line(client_denied_t *self, const client_call_t *call, slice_t user,
                         uint64_t now_us);
