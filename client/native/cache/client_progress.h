/* client_progress: supplies a watch cache with progress notifications. Pure; embedded in client_feed.
 *
 * They normally come from the member's publish socket. Whenever they do not, this module *falls back* to the request
 * connection: a watch detects changes, which the cache fetches as it would after a gap, and one poll per progress
 * interval confirms that nothing else has changed.
 *
 * Publications can be lost, so client_cache.h detects gaps and decides what to fetch. client_feed.h turns that into
 * calls, and client_feeds.h shares one publish connection among all caches of a client. */
#pragma once

#include "client/native/cache/client_cache.h"
#include "client/native/cache/client_pages.h"
#include "client/native/connection/client_session.h"

typedef struct {
    client_cache_t *cache;
    slice_t subscription;                        /* borrowed, like `cache` */
    uint64_t cluster_id, member_id, interval_us; /* of the linked member */
    uint64_t served_by; /* the member that last updated or confirmed the cache */
    bool is_fallback;
    uint64_t due_us; /* when to fall back, or to poll again */
    client_call_t watch, poll;
    bool is_watching, is_polling;
    bool is_watch_due, is_poll_due;
    bool is_canceled; /* the member has canceled the watch, but its call is still open */
    bool is_failing;  /* the last poll failed, or the last mark had no leader */
    client_pages_t pages;
    int64_t notified;     /* revision of the last progress notification */
    int64_t from;         /* the poll looks for changes after this revision */
    int64_t newest;       /* newest revision that the poll has found */
    buf_t refusal;        /* the server's error if it denies access, or empty */
    grpc_code_t denial;   /* of the last denial; only a loaded cache disproves it */
    bool is_poll_refused; /* `refusal` is from the poll, so it lapses once publishing resumes */
} client_progress_t;

void client_progress_init(client_progress_t *self, client_cache_t *cache, slice_t subscription);
/* Call client_progress_link with NULL first. */
void client_progress_deinit(client_progress_t *self);
/* Cancels the open calls, and then expects marks from `member`, unless it is NULL. */
void client_progress_link(client_progress_t *self, const client_member_t *member,
                          client_session_t *session, uint64_t now_us);
/* Falls back without waiting for marks to be overdue. */
void client_progress_fall_back(client_progress_t *self, uint64_t now_us);
/* Passes a published mark to the cache, and ends the fallback. */
void client_progress_mark(client_progress_t *self, const native_mark_t *mark, uint64_t now_us);
/* Records the outcome of one of the cache's requests, to set or clear `refusal`. */
void client_progress_answered(client_progress_t *self, grpc_code_t code, slice_t text);
/* Starts and cancels calls. Call it after any input, and at `due_us`. Without `may_watch` it only polls. */
void client_progress_step(client_progress_t *self, client_session_t *session, bool may_watch,
                          uint64_t now_us);
