/* client_guard_shell: decides who may connect to a secured worker, and keeps its list of callers current
 * (docs/internals/design.md#workers). Uses libzmq; owned by a call of quoral_serve.
 *
 * It has its own thread, so that busy handlers delay neither connections nor revocations. */
#pragma once

#include "client/native/workers/client_callers.h"
#include "client/quoral.h"

typedef struct client_guard client_guard_t;

typedef struct {
    quoral_client_t *client;
    const char *service; /* borrowed */
    void *context;       /* of `router` alone */
    void *router;        /* not bound yet */
    int failure_fd;      /* signaled when client_guard_failure has a result */
} client_guard_cfg_t;

/* Returns whether the client has CURVE keys, as the option `secure` requires. Otherwise it sets quoral_error. */
bool client_guard_has_credentials(const quoral_client_t *client);

/* Makes the socket a CURVE server with a new key pair. Returns NULL after setting quoral_error. */
client_guard_t *client_guard_new(const client_guard_cfg_t *cfg);
/* Terminate the context first. Without a ZAP handler, libzmq may let callers choose their own User-Id. */
void client_guard_destroy(client_guard_t **self_p);

/* Any thread may call the following functions. */
const char *client_guard_public_key(const client_guard_t *self);
/* Returns why the worker must stop, or NULL. `self` may be NULL. */
const char *client_guard_failure(const client_guard_t *self);
/* Returns whether the connection with this User-Id may call, and if so, sets *caller. */
bool client_guard_find(client_guard_t *self, const char *key, client_caller_t *caller);

/* Sets *secure to QUORAL_SECURE_WORKERS, or else to `by_default`, unless the program has turned it on or has its own
 * CURVE keys. Returns false and sets quoral_error if the variable is invalid. */
bool client_guard_read_variable(bool *secure, bool has_own_keys, bool by_default);
