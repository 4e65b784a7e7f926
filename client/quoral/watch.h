/* quoral/watch.h: watches. */
#pragma once

#include "cache.h"

#ifdef __cplusplus
extern "C" {
#endif

/* The changes of one key or of all keys under a prefix, each once and in order. Unlike a cache, a watch keeps no keys
 * and can start in the past. It fails over automatically. While about 8 MiB of changes are unread, it receives no more,
 * and later continues from the cluster's history. */
typedef struct quoral_watch quoral_watch_t;

/* Options of quoral_watch_new. Later versions may append fields. */
typedef struct {
    size_t size; /* set to sizeof(quoral_watch_options_t) */
    /* The first revision to deliver, which may be in the future. 0 means from now: the watch includes this client's
     * later writes, and all writes that begin after quoral_watch_wait has succeeded. */
    int64_t revision;
    bool prefix;   /* watch all keys that start with the key; an empty key matches every key */
    bool previous; /* deliver the old state of each key too, unless it has been compacted */
} quoral_watch_options_t;

/* Starts a watch and returns without waiting. `options` may be NULL. Returns NULL if the key is longer than 2,000
 * bytes or empty without `prefix`, if the revision is negative, or if the client already has 1,000 watches. */
QUORAL_API QUORAL_MUST_USE quoral_watch_t *quoral_watch_new(quoral_client_t *client,
                                                            quoral_bytes_t key,
                                                            const quoral_watch_options_t *options);

/* Frees a watch and sets *self_p to NULL. */
QUORAL_API void quoral_watch_destroy(quoral_watch_t **self_p);

/* Waits up to `timeout_ms` until a member has accepted the watch, and returns whether one has. If not, quoral_error
 * gives the reason. It does not wait in a callback. */
QUORAL_API bool quoral_watch_wait(quoral_watch_t *self, uint32_t timeout_ms);

/* Takes the next change, waiting up to `timeout_ms` for one. It does not wait in a callback. With QUORAL_OK, *change is
 * set, and its bytes are valid until the next call or quoral_watch_destroy, so use one reading thread. Its `revision`
 * is that of the write, and `reset` is false. QUORAL_DEADLINE_EXCEEDED means that there is no change yet.
 *
 * Every other code is final, and quoral_error gives the reason: QUORAL_OUT_OF_RANGE if the next changes have been
 * compacted, QUORAL_ABORTED if the cluster's history was restored or replaced, QUORAL_CANCELLED after
 * quoral_watch_cancel, or the server's refusal, such as QUORAL_PERMISSION_DENIED. Returns QUORAL_INVALID_ARGUMENT if a
 * required argument is NULL. */
QUORAL_API QUORAL_MUST_USE quoral_code_t quoral_watch_next(quoral_watch_t *self,
                                                           uint32_t timeout_ms,
                                                           quoral_change_t *change);

/* Returns a file descriptor for zmq_poll, zpoller, zloop, poll or epoll. It is readable while quoral_watch_next has a
 * change or a final code to return. Do not read from it or close it. Returns -1 if `self` is NULL. */
QUORAL_API int quoral_watch_fd(const quoral_watch_t *self);

/* Returns the revision up to which all changes have been taken. To resume, watch from the next one. It reaches a
 * change's revision with the last change of that revision, and also advances while nothing changes. A watch from now
 * has revision 0 until it has started. */
QUORAL_API int64_t quoral_watch_revision(quoral_watch_t *self);

/* Ends the watch, discards its unread changes, and wakes a thread that waits for it. The watch must still be
 * destroyed. */
QUORAL_API void quoral_watch_cancel(quoral_watch_t *self);

#ifdef __cplusplus
}
#endif
