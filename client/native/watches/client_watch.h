/* client_watch: reads the changes of a key or prefix into a bounded queue. Pure; one instance per watch. Keep it equal
 * to the Python client's _change_reader.py.
 *
 * A watch has at most one call, on the request connection:
 *
 *   - Each session begins with a linearizable *Range*. It defines "now", and reveals a restore that kept the cluster's
 *     IDs.
 *   - A *Watch* stream delivers the changes. Progress requests advance the position while nothing changes, so that a
 *     compaction of other keys' history cannot keep the watch from resuming.
 *   - *Events* finishes a revision that was interrupted, which a Watch could only repeat from its beginning. It also
 *     follows a Watch that the member has canceled, because it reports the cause with a status code.
 *
 * All calls share the session's flow control window, so a full queue cancels the call instead of leaving it unread. */
#pragma once

#include "client/native/connection/client_session.h"
#include "client/quoral.h"

typedef struct client_watch client_watch_t;

typedef struct {
    slice_t key; /* copied */
    bool prefix, previous;
    int64_t revision; /* the first one to deliver; 0 means from now */
    size_t bytes_max; /* of the queue; the response that exceeds it is still accepted */
} client_watch_cfg_t;

/* Borrows the session. */
client_watch_t *client_watch_new(const client_watch_cfg_t *cfg, client_session_t *session);
void client_watch_destroy(client_watch_t **self_p, uint64_t now_us);

/* Starts and cancels calls. Call it after any input, when client_watch_may_resume is true, and at the deadline. */
void client_watch_step(client_watch_t *self, uint64_t now_us);
uint64_t client_watch_deadline(const client_watch_t *self);
/* Ends the watch with GRPC_CANCELLED, and discards the queued changes. */
void client_watch_cancel(client_watch_t *self, uint64_t now_us);

bool client_watch_has_change(const client_watch_t *self);
/* Returns false if there is no change. Its bytes are valid until the next call. */
bool client_watch_take(client_watch_t *self, quoral_change_t *change);
/* Returns true if the queue was full and has been drained far enough. */
bool client_watch_may_resume(const client_watch_t *self);
/* Returns the size that counts against `bytes_max`. */
size_t client_watch_size(const client_watch_t *self);
/* All changes up to and including this revision have been taken. */
int64_t client_watch_revision(const client_watch_t *self);
/* Returns true once a member has accepted the watch. */
bool client_watch_is_started(const client_watch_t *self);
/* Returns the final error, which follows the queued changes, or GRPC_OK if there is none. */
grpc_code_t client_watch_code(const client_watch_t *self);
/* Returns the message of the final error, or else the server's latest refusal, or "". */
const char *client_watch_text(const client_watch_t *self);
