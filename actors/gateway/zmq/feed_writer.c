#include "actors/gateway/zmq/feed_writer.h"

#include <assert.h>

#include "actors/gateway/zmq/feed_json.h"
#include "actors/gateway/zmq/plain.h"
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

/* A state also fits a subscriber that is inside the state's revision, or inside an earlier one. A subscriber that has
 * the whole revision needs the state only to learn the history's new name. */
static void write_state_range(buf_t *out, uint64_t history, const feed_cursor_t *cursor)
{
    if (cursor->fits) {
        buf_append(out, bytes_slice(cursor->fits).data, bytes_len(cursor->fits));
        return;
    }
    if (cursor->former) {
        write_hex(out, cursor->former);
        buf_byte(out, ' ');
        write_point(out, cursor->former, '.', cursor->place.revision);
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
    uint64_t former = self->former;
    feed_cursor_clear(self);
    self->fits = fits;
    self->former = former;
}

void feed_cursor_rename(feed_cursor_t *self, uint64_t history)
{
    feed_cursor_renew(self, history);
    self->former = history;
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
           a->former == b->former && slice_equal(bytes_slice(a->fits), bytes_slice(b->fits));
}

/* ---- messages ---- */

void feed_writer_clear(feed_writer_t *self)
{
    buf_deinit(&self->out);
    buf_deinit(&self->link);
    buf_deinit(&self->pending);
    buf_deinit(&self->last_key);
    feed_cursor_clear(&self->cursor);
    *self = (feed_writer_t){.topic = self->topic, .history = self->history};
}

static void write_frames(feed_writer_t *self, const feed_part_t *part)
{
    buf_t *out = &self->out;
    zmtp_write_frame(out, ZMTP_MORE, self->topic);
    zmtp_write_frame(out, ZMTP_MORE, slice_str(part->kind));
    zmtp_write_head(out, ZMTP_MORE, 0);
    if (part->revision) {
        size_t start = out->len;
        buf_number(out, (uint64_t)part->revision);
        out->data[start - 1] = (uint8_t)(out->len - start);
    }
    zmtp_write_frame(out, part->changes.len ? ZMTP_MORE : 0, part->link);
    if (part->changes.len) {
        size_t last_frame_at = out->len + self->value_at;
        buf_append(out, part->changes.data, part->changes.len);
        out->data[last_frame_at] &= (uint8_t)~ZMTP_MORE;
    }
}

/* A frame is encrypted and received whole, so messages share one only up to the size of a part. */
static void write_json(feed_writer_t *self, const feed_part_t *part)
{
    buf_t *out = &self->out;
    if (out->len == 0 || out->len - self->frame_at + part->changes.len > FEED_PART_BYTES) {
        self->frame_at = out->len;
        feed_json_add_frame(out, self->topic);
    }
    feed_json_add_message(out, self->frame_at, part);
}

/* Writes the pending changes as a message that leads from the range in `link` to the cursor. `revision` is 0 unless
 * the keys are then consistent. */
static void write_message(feed_writer_t *self, const char *kind, int64_t revision)
{
    buf_byte(&self->link, ' ');
    write_name(&self->link, self->history, &self->cursor);
    const feed_part_t part = {.kind = kind,
                              .revision = revision,
                              .link = buf_slice(&self->link),
                              .changes = buf_slice(&self->pending)};
    if (plain_is_json_feed(self->topic)) {
        write_json(self, &part);
    } else {
        write_frames(self, &part);
    }
    self->out_changes += self->pending_count;
    self->pending_count = 0;
    buf_clear(&self->pending);
    buf_clear(&self->link);
}

static void write_part(feed_writer_t *self, bool is_end)
{
    feed_cursor_t *cursor = &self->cursor;
    bool is_state = cursor->at == 0;
    bool replaces = is_state && cursor->offset == 0;
    int64_t revision = is_state ? cursor->place.revision : self->last.revision;
    if (replaces) {
        write_state_range(&self->link, self->history, cursor);
    } else {
        write_range(&self->link, self->history, cursor, cursor->offset ? 0 : revision - 1);
    }
    feed_cursor_t next = {.at = revision, .place = feed_end_of(revision)};
    if (!is_end) {
        next.at = cursor->at;
        next.offset = cursor->offset + self->pending_count;
        next.place = is_state ? cursor->place : self->last;
        next.key = is_state ? buf_bytes(&self->last_key) : NULL;
    }
    feed_cursor_clear(cursor);
    *cursor = next;
    write_message(self, replaces ? "state" : "changes", is_end ? revision : 0);
}

size_t feed_writer_size(const feed_writer_t *self, const feed_change_t *change)
{
    return (change->key.len + change->value.len) *
           (plain_is_json_feed(self->topic) ? FEED_JSON_EXPANSION : 1);
}

void feed_writer_add(feed_writer_t *self, const feed_change_t *change)
{
    buf_t *pending = &self->pending;
    bool is_new_revision = self->cursor.at && change->position.revision != self->last.revision;
    bool is_full = self->pending_count == FEED_PART_CHANGES ||
                   pending->len + feed_writer_size(self, change) > FEED_PART_BYTES;
    if (self->pending_count && (is_new_revision || is_full)) {
        write_part(self, is_new_revision);
    }
    if (plain_is_json_feed(self->topic)) {
        feed_json_add_change(pending, change->key, change->is_delete ? NULL : &change->value);
    } else {
        zmtp_write_frame(pending, ZMTP_MORE, slice_str(change->is_delete ? "delete" : "put"));
        zmtp_write_frame(pending, ZMTP_MORE, change->key);
        self->value_at = pending->len;
        zmtp_write_frame(pending, ZMTP_MORE, change->value);
    }
    if (self->cursor.at == 0) {
        buf_clear(&self->last_key);
        buf_append(&self->last_key, change->key.data, change->key.len);
    }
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
    write_range(&self->link, self->history, cursor, revision);
    if (revision) {
        assert(revision >= cursor->place.revision);
        *cursor = (feed_cursor_t){.at = revision, .place = feed_end_of(revision)};
    }
    write_message(self, "progress", revision);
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
