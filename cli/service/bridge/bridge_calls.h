/* bridge_calls: the HTTP server at $QUORAL_URL, which sends the program's calls through pools. It runs on its own
 * thread; one owner.
 *
 * The URL lends out this process's credentials. Its token stops requests that another program of the same user was
 * tricked into. The token can show up in `ps`, so the connection's user is checked too, and browsers are refused. */
#pragma once

#include <stdio.h>
#include <sys/types.h>

#include "client/quoral.h"

typedef struct bridge_calls bridge_calls_t;

/* Returns whether `url` has the form that bridge_calls_new gives to QUORAL_URL. */
bool bridge_calls_is_url(const char *url);
/* Listens, and sets QUORAL_URL, so call it before starting threads. Returns NULL with errno set on failure. */
bridge_calls_t *bridge_calls_new(FILE *warnings);
/* Starts answering calls, also those of the user that `program` switches to. Returns 0 or an errno value. */
int bridge_calls_start(bridge_calls_t *self, quoral_client_t *client, pid_t program)
    __attribute__((warn_unused_result));
/* Discards unfinished calls. Accepts NULL. */
void bridge_calls_destroy(bridge_calls_t **self_p);
