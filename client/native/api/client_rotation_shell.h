/* client_rotation_shell: follows a client's credentials file, so that a replaced credential needs no restart. Reads the
 * file; embedded in a quoral_client_t, and used under its lock. Keep it equal to the Python package's _rotation.py.
 *
 * The client uses the last valid content of the file, whichever user it names, as a restart would. It reads the file
 * every second, and whenever its credential is refused. The session then reconnects once its writes have ended, and
 * resends the refused calls. Pools open new connections, and keep the old ones for their pending replies.
 *
 * A file of another cluster secret may have arrived early or by mistake, so it ends no working connection. New
 * connections try both secrets, until a member accepts the file's. */
#pragma once

#include <stdatomic.h>

#include "client/native/calls/client_call.h"
#include "client/native/connection/client_credentials_shell.h"
#include "client/quoral.h"

typedef struct {
    char *path; /* absolute; NULL if the keys do not come from a credentials file */
    client_credentials_t current; /* the keys that connections should use; empty without CURVE */
    /* The last valid keys in the file. They differ from `current` while they belong to another secret. */
    client_credentials_t latest;
    _Atomic uint64_t changes; /* of `current`; may be read without the lock */
    uint64_t read_us;         /* when the file is read next */
    char *problem;            /* why the last read failed, or NULL */
    char *user;               /* of `current`, or NULL if unknown */
} client_rotation_t;

/* Starts with the keys in `options`, which were read from the file at `path` unless that is NULL. */
void client_rotation_init(client_rotation_t *self, const quoral_client_options_t *options,
                          const char *path);
void client_rotation_deinit(client_rotation_t *self);

/* Reads the file now. Any thread may call it. */
void client_rotation_read(quoral_client_t *client);
/* Implements client_session_cfg_t.has_new_credential for a quoral_client_t. */
bool client_rotation_has_new_credential(void *client);
/* Implements client_session_cfg_t.on_denied. Without a login, it names the user of the credentials file. */
void client_rotation_log_denial(void *arg, const client_call_t *call, slice_t user,
                                uint64_t now_us);
/* Reads the file if that is due, and sets the keys for a new link. Call it just before client_sockets_follow. Returns
 * when it is needed next. */
uint64_t client_rotation_turn(quoral_client_t *client, uint64_t now_us);
