/* feed_writer: encodes a subscription's state and changes as ZMTP messages (docs/reference/protocol.md, "State and
 * changes"). Pure; embedded in its owner.
 *
 * Every message leads from one cursor to the next. A subscriber can be resumed from any cursor by a new read of the
 * store, so nothing else is kept for one that stops reading. */
#pragma once

#include "messages/zmq/native_event.h"

enum {
    FEED_PART_BYTES = 64 << 10, /* of the changes in a message, unless it has only one */
    /* With W, a change has three frames. The Rust crate zeromq decodes frames recursively, and a debug build overflows
     * its stack at about 600. A transaction of as many puts as --max-txn-ops allows by default is not split. Members
     * need not agree on either limit, because links count changes and not parts. */
    FEED_PART_CHANGES = 128
};

/* Describes what a subscriber has been sent. Zero-initialized is nothing. */
typedef struct {
    int64_t at;      /* the last revision that a message named; 0 until the state is complete */
    uint64_t offset; /* the number of changes sent of an unfinished state or revision */
    /* All changes through this position have been sent. During the state, its revision is that of the state. */
    native_position_t place;
    bytes_t *key; /* the last one sent of an unfinished state */
    bytes_t
        *fits; /* before a state: `low` and `high` of its first link; NULL = all older cursors */
    uint64_t former; /* before a state: the history's previous name, which cursors have; or 0 */
} feed_cursor_t;

/* Replaces `self` with a copy of `from`. */
void feed_cursor_set(feed_cursor_t *self, const feed_cursor_t *from);
/* Makes a state the next thing to send. If one was unfinished, the new one continues where that ended. */
void feed_cursor_renew(feed_cursor_t *self, uint64_t history);
/* The same, but the state replaces whatever the subscriber has of `history`, even if that claims to be newer. */
void feed_cursor_void(feed_cursor_t *self, uint64_t history);
/* Like feed_cursor_renew, when `history` continues under another name. Revisions keep their order, so the state
 * replaces nothing newer. */
void feed_cursor_rename(feed_cursor_t *self, uint64_t history);
void feed_cursor_clear(feed_cursor_t *self);
/* Returns true if both need the same changes next. */
bool feed_cursors_match(const feed_cursor_t *a, const feed_cursor_t *b);

static inline native_position_t feed_end_of(int64_t revision)
{
    return (native_position_t){.revision = revision, .sub = NATIVE_SUB_MAX};
}

typedef struct {
    slice_t key, value;
    bool is_delete;
    native_position_t position; /* unused in a state */
} feed_change_t;

typedef struct {
    slice_t topic; /* borrowed; its space selects the encoding */
    uint64_t history;
    buf_t out;            /* whole messages, for the owner to take */
    size_t out_changes;   /* the number of changes in them */
    feed_cursor_t cursor; /* after them */

    size_t frame_at; /* with JSON: where the last frame of `out` starts */
    buf_t link;      /* of the message that is being written */
    buf_t pending;   /* the next message's changes, encoded */
    size_t pending_count;
    native_position_t last; /* of the last pending change */
    buf_t last_key;         /* that change's key, in a state */
    size_t value_at;        /* with W: where the frame of its value starts in `pending` */
} feed_writer_t;            /* zero it, and set the first two fields and the cursor */

/* Returns the most bytes that the change's key and value take in a message, apart from a few for framing. */
size_t feed_writer_size(const feed_writer_t *self, const feed_change_t *change);
/* Discards the messages, the pending changes and the cursor. The writer can be used again. */
void feed_writer_clear(feed_writer_t *self);
/* Adds the next key of the state, or the next change. A change ends the revision before it. */
void feed_writer_add(feed_writer_t *self, const feed_change_t *change);
/* Ends the state, or the revision of the pending changes if there are any. */
void feed_writer_end(feed_writer_t *self);
/* Writes a progress notification, which moves the cursor to the end of `revision`. No change may be pending. While a
 * state or a revision is unfinished, the notification names no revision, and the cursor stays. */
void feed_writer_progress(feed_writer_t *self, int64_t revision);
/* A notice has two frames in both encodings. It must be the only message that is taken. */
void feed_writer_notice(feed_writer_t *self, const char *text);
/* Returns the messages, which the caller then owns, or NULL if there are none. */
bytes_t *feed_writer_take(feed_writer_t *self);
