/* client_marks: marks for a cache of a member that publishes nothing, because it checks users. A watch on the client's
 * own connection tells when something has changed, which the cache then fetches as if a publication had got lost; and
 * each time the publish socket says that it is closed, the member is asked whether that was all. Pure; part of a
 * client_feed. */
#pragma once

#include "client/native/client_cache.h"
#include "client/native/client_pages.h"
#include "client/native/client_session.h"

typedef struct {
    client_cache_t *cache;
    slice_t subscription; /* borrowed, as the cache */
    uint64_t cluster_id;
    client_call_t watch, look;
    bool is_watching, is_looking;
    bool is_due;    /* to look */
    bool has_ended; /* what is open is to be given up */
    client_pages_t pages;
    int64_t told;   /* revision of the last mark */
    int64_t from;   /* what the look begins behind */
    int64_t newest; /* of what it has found */
    buf_t refusal;  /* the server's text; empty: it refuses nothing */
    bool
        is_look_refused; /* `refusal` is the look's, so it no longer holds once marks are published again */
} client_marks_t;

void client_marks_init(client_marks_t *self, client_cache_t *cache, slice_t subscription);
/* After client_marks_stop. */
void client_marks_deinit(client_marks_t *self);
/* The member publishes nothing. Again and again while that is so. */
void client_marks_closed(client_marks_t *self, uint64_t cluster_id, uint64_t now_us);
/* How a question of the cache has ended: is it refused? */
void client_marks_answered(client_marks_t *self, grpc_code_t code, slice_t text);
/* It does again. */
void client_marks_open(client_marks_t *self);
/* Gives up what is open. */
void client_marks_stop(client_marks_t *self, client_session_t *session, uint64_t now_us);
/* Asks what there is to ask. */
void client_marks_step(client_marks_t *self, client_session_t *session, uint64_t now_us);
