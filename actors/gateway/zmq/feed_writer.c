#include "actors/gateway/zmq/feed_writer.h"

#include <assert.h>

#include "net/zmtp/zmtp.h"

/* ---- links ----
 *
 * A link is `low`, `high` and `next`. A subscriber accepts a message if its cursor's name is between the first two,
 * bytewise, and then takes the third as that name. Members of all versions must agree on these names:
 *
 *     0                            nothing yet
 *     history . revision           complete through this revision
 *     history . revision + count   and this many changes of the next revision
 *     history ~ revision . count   this many keys of the state at this revision
 *
 * The history and the revision have a fixed width, so a range covers one history, and revisions sort by value. An
 * unfinished state sorts after every revision, so no other member's message can interrupt it. */

static void write_hex(buf_t *out, uint64_t value)
{
    enum { DIGITS = 16 };
    uint8_t *digits = buf_reserve(out, DIGITS);
    for (size_t i = DIGITS; i > 0; i--, value >>= 4) {
        digits[i - 1] = (uint8_t) "0123456789abcdef"[value & 15];
    }
    buf_advance(out, DIGITS);
}

static void write_point(buf_t *out, uint64_t history, uint8_t separator, int64_t revision)
{
    write_hex(out, history);
    buf_byte(out, separator);
    write_hex(out, (uint64_t)revision);
}

static void write_name(buf_t *out, uint64_t history, const feed_cursor_t *cursor)
{
    bool is_state = cursor->at == 0;
    if (cursor->offset) {
        write_point(out, history, is_state ? '~' : '.', cursor->place.revision - !is_state);
        buf_byte(out, is_state ? '.' : '+');
        buf_number(out, cursor->offset);
    } else if (is_state) {
        buf_byte(out, '0');
    } else {
        write_point(out, history, '.', cursor->at);
    }
}

/* Writes the range of the cursors from `cursor` through the end of `revision`, or of `cursor` alone if that is 0. */
static void write_range(buf_t *out, uint64_t history, const feed_cursor_t *cursor, int64_t revision)
{
    write_name(out, history, cursor);
    buf_byte(out, ' ');
    if (revision) {
        write_point(out, history, '.', revision);
    } else {
        write_name(out, history, cursor);
    }
}

/* A state also fits a subscriber that is inside the state's revision, or inside an earlier one. */
static void write_state_range(buf_t *out, uint64_t history, const feed_cursor_t *cursor)
{
    if (cursor->fits) {
        buf_append(out, bytes_slice(cursor->fits).data, bytes_len(cursor->fits));
        return;
    }
    write_hex(out, history);
    buf_byte(out, ' ');
    write_point(out, history, '.', cursor->place.revision - 1);
    buf_byte(out, '~');
}

/* ---- cursors ---- */

void feed_cursor_clear(feed_cursor_t *self)
{
    if (self->key || self->fits) { /* rare, and this runs for each subscriber and message */
        bytes_unref(&self->key);
        bytes_unref(&self->fits);
    }
    *self = (feed_cursor_t){0};
}

void feed_cursor_set(feed_cursor_t *self, const feed_cursor_t *from)
{
    feed_cursor_clear(self);
    *self = *from;
    if (from->key || from->fits) {
        self->key = bytes_ref(from->key);
        self->fits = bytes_ref(from->fits);
    }
}

void feed_cursor_renew(feed_cursor_t *self, uint64_t history)
{
    bytes_t *fits = bytes_take(&self->fits);
    if (self->at == 0 && self->offset) {
        buf_t range = {0};
        write_range(&range, history, self, 0);
        fits = buf_take_bytes(&range);
    }
    feed_cursor_clear(self);
    self->fits = fits;
}

void feed_cursor_void(feed_cursor_t *self, uint64_t history)
{
    buf_t range = {0};
    write_hex(&range, history);
    buf_byte(&range, ' ');
    write_hex(&range, history);
    buf_text(&range, "~~");
    feed_cursor_clear(self);
    self->fits = buf_take_bytes(&range);
}

/* Within one state, the offset determines the key. */
bool feed_cursors_match(const feed_cursor_t *a, const feed_cursor_t *b)
{
    return (a->at == 0) == (b->at == 0) && a->offset == b->offset &&
           a->place.revision == b->place.revision && a->place.sub == b->place.sub &&
           slice_equal(bytes_slice(a->fits), bytes_slice(b->fits));
}

/* ---- messages ---- */

void feed_writer_clear(feed_writer_t *self)
{
    buf_deinit(&self->out);
    buf_deinit(&self->pending);
    feed_cursor_clear(&self->cursor);
    *self = (feed_writer_t){.topic = self->topic, .history = self->history};
}

/* Starts a frame of less than 256 bytes, whose length is not known yet. Returns the offset of its body. */
static size_t begin_frame(buf_t *out, uint8_t flags)
{
    zmtp_write_head(out, flags, 0);
    return out->len;
}

static void end_frame(buf_t *out, size_t start)
{
    assert(out->len - start <= UINT8_MAX);
    out->data[start - 1] = (uint8_t)(out->len - start);
}

/* Writes the frames before the link, and starts that one. `revision` is 0 unless the keys are then consistent. */
static size_t begin_message(feed_writer_t *self, const char *kind, int64_t revision)
{
    buf_t *out = &self->out;
    zmtp_write_frame(out, ZMTP_MORE, self->topic);
    zmtp_write_frame(out, ZMTP_MORE, slice_str(kind));
    size_t start = begin_frame(out, ZMTP_MORE);
    if (revision) {
        buf_number(out, (uint64_t)revision);
    }
    end_frame(out, start);
    return begin_frame(out, self->pending_count ? ZMTP_MORE : 0);
}

static void end_link(feed_writer_t *self, size_t start)
{
    buf_byte(&self->out, ' ');
    write_name(&self->out, self->history, &self->cursor);
    end_frame(&self->out, start);
}

static void write_part(feed_writer_t *self, bool is_end)
{
    feed_cursor_t *cursor = &self->cursor;
    bool is_state = cursor->at == 0;
    bool replaces = is_state && cursor->offset == 0;
    int64_t revision = is_state ? cursor->place.revision : self->last.revision;
    size_t start = begin_message(self, replaces ? "state" : "changes", is_end ? revision : 0);
    if (replaces) {
        write_state_range(&self->out, self->history, cursor);
    } else {
        write_range(&self->out, self->history, cursor, cursor->offset ? 0 : revision - 1);
    }
    feed_cursor_t next = {.at = revision, .place = feed_end_of(revision)};
    if (!is_end) {
        next.at = cursor->at;
        next.offset = cursor->offset + self->pending_count;
        next.place = is_state ? cursor->place : self->last;
        next.key = is_state ? bytes_new(self->pending.data + self->key_at, self->key_len) : NULL;
    }
    feed_cursor_clear(cursor);
    *cursor = next;
    end_link(self, start);
    if (self->pending_count) {
        self->pending.data[self->value_at] &= (uint8_t)~ZMTP_MORE;
        buf_append(&self->out, self->pending.data, self->pending.len);
    }
    self->out_changes += self->pending_count;
    self->pending_count = 0;
    buf_clear(&self->pending);
}

void feed_writer_add(feed_writer_t *self, const feed_change_t *change)
{
    buf_t *pending = &self->pending;
    bool is_new_revision = self->cursor.at && change->position.revision != self->last.revision;
    bool is_full = self->pending_count == FEED_PART_CHANGES ||
                   pending->len + change->key.len + change->value.len > FEED_PART_BYTES;
    if (self->pending_count && (is_new_revision || is_full)) {
        write_part(self, is_new_revision);
    }
    zmtp_write_frame(pending, ZMTP_MORE, slice_str(change->is_delete ? "delete" : "put"));
    zmtp_write_frame(pending, ZMTP_MORE, change->key);
    self->key_len = change->key.len;
    self->key_at = pending->len - change->key.len;
    self->value_at = pending->len;
    zmtp_write_frame(pending, ZMTP_MORE, change->value);
    self->last = change->position;
    self->pending_count++;
}

void feed_writer_end(feed_writer_t *self)
{
    if (self->pending_count || self->cursor.at == 0) {
        write_part(self, true);
    }
}

void feed_writer_progress(feed_writer_t *self, int64_t revision)
{
    feed_cursor_t *cursor = &self->cursor;
    assert(self->pending_count == 0);
    revision = cursor->at && cursor->offset == 0 ? revision : 0;
    size_t start = begin_message(self, "progress", revision);
    write_range(&self->out, self->history, cursor, revision);
    if (revision) {
        assert(revision >= cursor->place.revision);
        *cursor = (feed_cursor_t){.at = revision, .place = feed_end_of(revision)};
    }
    end_link(self, start);
}

void feed_writer_notice(feed_writer_t *self, const char *text)
{
    zmtp_write_frame(&self->out, ZMTP_MORE, self->topic);
    zmtp_write_frame(&self->out, 0, slice_str(text));
}

/* The copy has the exact size, and a slow subscriber may hold it for long. */
bytes_t *feed_writer_take(feed_writer_t *self)
{
    bytes_t *messages = self->out.len ? buf_bytes(&self->out) : NULL;
    buf_deinit(&self->out);
    self->out_changes = 0;
    if (self->pending_count == 0) {
        buf_deinit(&self->pending);
    }
    return messages;
}
