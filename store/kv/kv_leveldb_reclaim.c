/* kv_leveldb_reclaim: reclaims the disk space of deleted rows, in a thread that exists only while there is work.
 *
 * Only deletions that are in synced tables count, because a crash would undo the others. So reclaiming starts after a
 * flush. */
#include <assert.h>
#include <stdlib.h>
#include <time.h>

#include "store/kv/kv_leveldb_private.h"

enum { RETRY_PAUSE_NS = 100000000, RETRY_PAUSES = 10 };

static int reclaim_once(store_t *self)
{
    char *text = NULL;
    int rc = record_log_reclaim(self->records, self->reclaimed_frame, &self->is_closing, &text);
    if (rc < 0) {
        kv_fail_with(&self->kv, rc == KV_ECORRUPT, text);
        atomic_store(&self->reclaim_error, rc == KV_ECORRUPT ? rc : KV_EIO);
    }
    free(text);
    return rc;
}

/* Whether a flush has made reclaiming worthwhile, or a merge is due. The caller holds the write lock. */
static bool is_due(store_t *self)
{
    return (self->flushed_frame != self->reclaimed_frame &&
            record_log_wants_reclaiming(self->records)) ||
           store_wants_merge(self);
}

static int merge(store_t *self)
{
    int rc = store_merge(self);
    if (rc < 0) {
        atomic_store(&self->reclaim_error, rc);
    }
    return rc;
}

/* Reclaims space in the record log, and then merges LevelDB's tables if that is due. */
static int reclaim_what_is_due(store_t *self)
{
    int rc = reclaim_once(self);
    store_lock_writes(self);
    bool wants_merge = rc >= 0 && store_wants_merge(self);
    store_unlock_writes(self);
    int merged = wants_merge ? merge(self) : 0;
    return merged < 0 || rc == 0 ? merged : rc;
}

/* Defragments the store. It starts with a flush, which also finishes the record log's growing file. Returns 0,
 * KV_NO_SPACE or < 0. */
static int reclaim_all(store_t *self)
{
    record_log_set_thorough(self->records, true);
    int flushed = store_flush(&self->kv);
    if (flushed < 0) {
        atomic_store(&self->reclaim_error, flushed);
    }
    store_lock_writes(self);
    self->reclaimed_frame = self->flushed_frame;
    store_unlock_writes(self);
    int reclaimed = flushed < 0 ? flushed : reclaim_once(self);
    record_log_set_thorough(self->records, false);
    int merged = reclaimed < 0 ? reclaimed : merge(self);
    return merged < 0 ? merged : flushed || reclaimed || merged ? KV_NO_SPACE : 0;
}

static void end_defragmenting(store_t *self, int rc)
{
    atomic_store(&self->defragmented, rc);
    atomic_store(&self->is_defragmenting, false);
}

/* Pauses after running out of disk space or descriptors. The thread has to retry on its own: a full disk refuses puts,
 * so there may be no further flush to start it. */
static void pause_before_retry(const store_t *self)
{
    for (int i = 0; i < RETRY_PAUSES && !atomic_load(&self->is_closing) &&
                    !atomic_load(&self->is_defragmenting);
         i++) {
        nanosleep(&(struct timespec){.tv_nsec = RETRY_PAUSE_NS}, NULL);
    }
}

static void *reclaim(void *context)
{
    store_t *self = context;
    bool continues = true;
    while (continues) {
        bool is_requested = atomic_load(&self->is_defragmenting);
        int rc = is_requested ? reclaim_all(self) : reclaim_what_is_due(self);
        store_lock_writes(self);
        if (is_requested || rc < 0) {
            end_defragmenting(self, rc);
        }
        continues = rc >= 0 && !atomic_load(&self->is_closing) &&
                    (atomic_load(&self->is_defragmenting) || rc > 0 || is_due(self));
        self->reclaimed_frame = continues ? self->flushed_frame : self->reclaimed_frame;
        atomic_store(&self->is_reclaiming, continues);
        store_unlock_writes(self);
        if (continues && rc > 0) {
            pause_before_retry(self);
        }
    }
    return NULL;
}

void store_reclaim_end(store_t *self)
{
    if (self->has_reclaim_thread) {
        int error = pthread_join(self->reclaim_thread, NULL);
        assert(error == 0);
        self->has_reclaim_thread = false;
    }
}

static void begin(store_t *self)
{
    store_reclaim_end(self);
    self->reclaimed_frame = self->flushed_frame;
    atomic_store(&self->is_reclaiming, true);
    self->has_reclaim_thread = pthread_create(&self->reclaim_thread, NULL, reclaim, self) == 0;
    if (!self->has_reclaim_thread) { /* the next flush tries again */
        self->reclaimed_frame = 0;
        atomic_store(&self->is_reclaiming, false);
    }
}

void store_reclaim_begin(store_t *self)
{
    if (!atomic_load(&self->is_reclaiming) && is_due(self)) {
        begin(self);
    }
}

/* If the reclaim thread is already running, it picks up the request in its next round. */
static void *begin_defragmenting(void *context)
{
    store_t *self = context;
    store_lock_writes(self);
    if (atomic_load(&self->is_defragmenting) && !atomic_load(&self->is_reclaiming)) {
        begin(self);
        if (!atomic_load(&self->is_reclaiming)) {
            end_defragmenting(self, KV_NO_SPACE);
        }
    }
    store_unlock_writes(self);
    return NULL;
}

/* The caller must not block on writers, so a separate thread takes the write lock. */
void store_defragment(kv_t *kv)
{
    store_t *self = (store_t *)kv;
    if (atomic_exchange(&self->is_defragmenting, true)) {
        return;
    }
    pthread_mutex_lock(&self->defragment_lock);
    store_defragment_end(self);
    self->has_defragment_thread =
        pthread_create(&self->defragment_thread, NULL, begin_defragmenting, self) == 0;
    if (!self->has_defragment_thread) {
        end_defragmenting(self, KV_NO_SPACE);
    }
    pthread_mutex_unlock(&self->defragment_lock);
}

/* Joins the thread that store_defragment started, which is short-lived. */
void store_defragment_end(store_t *self)
{
    if (self->has_defragment_thread) {
        int error = pthread_join(self->defragment_thread, NULL);
        assert(error == 0);
        self->has_defragment_thread = false;
    }
}

int store_defragmented(kv_t *kv)
{
    store_t *self = (store_t *)kv;
    return atomic_load(&self->is_defragmenting) ? KV_LATER : atomic_load(&self->defragmented);
}
