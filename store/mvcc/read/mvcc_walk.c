/* The walk over live keys. Now: one iterator over latest. At an old revision: latest and history
 * side by side, the smaller key first.
 *
 * The version of a key at an old revision is what the next newer change superseded. Latest and history know some of
 * the newer changes, among them each deletion and one version in 64; from the oldest of these the log leads from
 * version to version. Below feature level 2 history has each version, and the log leads nowhere.
 *
 * Invariants:
 * 1. Between calls both iterators stand at the first row that may belong to the next key (or, with
 *    `advance`, at rows of the key handed out last, which the next call leaves).
 * 2. history_valid: the history iterator stands inside the interval on a row of history_key. */
#include "store/mvcc/mvcc_internal.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"

/* Rows to step over before a seek pays (measured on LevelDB: a seek costs about as much as ten). */
enum { STEPS_BEFORE_SEEK = 8 };

/* Waiting for a row from the disk takes as long as reading this many from memory. Counting it keeps slices short. */
enum { COLD_ROW_COST = 100 };

/* Rows of latest, read ahead: what the log has of them is on its way from memory while others are worked on. */
enum { AHEAD_MAX = KV_EXPECT_MAX };
struct mvcc_ahead {
    buf_t keys;
    struct {
        size_t key_len;
        mvcc_record_t record; /* without a value: the log has it */
    } items[AHEAD_MAX];
    mvcc_position_t positions[AHEAD_MAX];
    kv_place_t places[AHEAD_MAX];
    size_t size; /* grows: a range may end soon */
    size_t next, count, next_key;
};

void mvcc_walk_deinit(mvcc_walk_t *self)
{
    if (self->latest) {
        kv_iter_destroy(&self->latest);
    }
    if (self->history) {
        kv_iter_destroy(&self->history);
    }
    buf_deinit(&self->end);
    buf_deinit(&self->current);
    buf_deinit(&self->history_key);
    buf_deinit(&self->scratch);
    kv_value_deinit(&self->value);
    if (self->ahead) {
        buf_deinit(&self->ahead->keys);
        free(self->ahead);
        self->ahead = NULL;
    }
}

static slice_t user_end(const mvcc_walk_t *self)
{
    return mvcc_after_prefix(buf_slice(&self->end));
}

void mvcc_walk_init_at(mvcc_walk_t *self, const kv_reader_t *reader, const mvcc_head_t *head,
                       mvcc_position_t at, slice_t start, const slice_t *end)
{
    *self = (mvcc_walk_t){.reader = reader, .at = at, .historical = mvcc_is_historical(at, head)};
    if (end) {
        self->bounded = true;
        mvcc_key_latest(&self->end, *end);
    }
    mvcc_key_latest(&self->scratch, start);
    self->latest = kv_iter_new(reader);
    self->latest->ops->seek(self->latest, buf_slice(&self->scratch));
    if (self->historical) {
        mvcc_key_history_first(&self->scratch, start);
        self->history = kv_iter_new(reader);
        self->history->ops->seek(self->history, buf_slice(&self->scratch));
    }
}

void mvcc_walk_interval(mvcc_walk_t *self, const kv_reader_t *reader, const mvcc_head_t *head,
                        int64_t revision, const mvcc_interval_t *interval)
{
    mvcc_walk_interval_at(self, reader, head, mvcc_end_of(revision), interval);
}

void mvcc_walk_interval_at(mvcc_walk_t *self, const kv_reader_t *reader, const mvcc_head_t *head,
                           mvcc_position_t at, const mvcc_interval_t *interval)
{
    if (mvcc_is_unbounded(interval)) {
        mvcc_walk_init_at(self, reader, head, at, interval->key, NULL);
    } else if (!mvcc_is_single(interval)) {
        mvcc_walk_init_at(self, reader, head, at, interval->key, &interval->range_end);
    } else { /* up to key + "\0", the next possible key */
        buf_t end = {0};
        buf_append(&end, interval->key.data, interval->key.len);
        buf_byte(&end, 0);
        slice_t end_slice = buf_slice(&end);
        mvcc_walk_init_at(self, reader, head, at, interval->key, &end_slice);
        buf_deinit(&end);
    }
}

/* Is there a row of latest inside the interval under the iterator? 1, 0 or < 0. */
static int latest_at(const mvcc_walk_t *self, slice_t *key)
{
    const kv_iter_t *iter = self->latest;
    if (!iter->ops->valid(iter)) {
        return mvcc_iter_error(iter);
    }
    slice_t stored = iter->ops->key(iter);
    if (!mvcc_in_column(stored, COLUMN_LATEST)) {
        return 0;
    }
    if (self->bounded && slice_compare(stored, buf_slice(&self->end)) >= 0) {
        return 0;
    }
    *key = mvcc_after_prefix(stored);
    return 1;
}

static int next_row(mvcc_walk_t *self, slice_t *key, mvcc_record_t *record)
{
    kv_iter_t *iter = self->latest;
    if (self->advance) {
        (self->trusting ? iter->ops->step : iter->ops->next)(iter);
    }
    int rc = latest_at(self, key);
    if (rc <= 0) {
        self->advance = false;
        return rc < 0 ? rc : KV_ABSENT;
    }
    self->advance = true;
    return mvcc_record_parse(iter->ops->value(iter), record);
}

static void take_ahead(mvcc_ahead_t *self, slice_t *key, mvcc_record_t *record)
{
    slice_t rest = slice_skip(slice(self->keys.data, self->keys.len), self->next_key);
    *key = slice(rest.data, self->items[self->next].key_len);
    *record = self->items[self->next].record;
    record->place = self->places[self->next];
    self->next_key += key->len;
    self->next++;
}

enum { AHEAD_KEY_BYTES = 64 << 10 }; /* every open range holds a copy of these keys */

/* The row under the iterator is the first. 0 or < 0. */
static int read_ahead(mvcc_walk_t *self, slice_t key, mvcc_record_t record)
{
    mvcc_ahead_t *ahead = self->ahead = self->ahead ? self->ahead : xcalloc(1, sizeof *ahead);
    ahead->size = ahead->size < AHEAD_MAX / 2 ? 2 * ahead->size + 1 : AHEAD_MAX;
    ahead->next = ahead->next_key = ahead->count = 0;
    buf_clear(&ahead->keys);
    for (;;) {
        buf_append(&ahead->keys, key.data, key.len);
        ahead->positions[ahead->count] = mvcc_record_position(&record);
        ahead->items[ahead->count].key_len = key.len;
        ahead->items[ahead->count++].record = record;
        if (ahead->count == ahead->size || ahead->keys.len >= AHEAD_KEY_BYTES) {
            return 0;
        }
        int rc = next_row(self, &key, &record);
        if (rc) {
            return rc == KV_ABSENT ? 0 : rc; /* which the next call finds out again */
        }
        if (!record.in_log) {
            self->advance = false; /* so that it comes again */
            return 0;
        }
    }
}

static int next_latest(mvcc_walk_t *self, slice_t *key, mvcc_record_t *record)
{
    if (!self->ahead || self->ahead->next == self->ahead->count) {
        int rc = next_row(self, key, record);
        if (rc || !self->loads || !record->in_log) {
            return rc;
        }
        rc = read_ahead(self, *key, *record);
        mvcc_log_expect(self->reader, self->ahead->positions, self->ahead->count,
                        self->ahead->places);
        if (rc) {
            return rc;
        }
    }
    take_ahead(self->ahead, key, record);
    return 0;
}

/* Establishes invariant 2 from wherever the history iterator stands. 0 or < 0. */
static int load_history(mvcc_walk_t *self)
{
    self->history_valid = false;
    const kv_iter_t *iter = self->history;
    if (!iter->ops->valid(iter)) {
        return mvcc_iter_error(iter);
    }
    slice_t stored = iter->ops->key(iter);
    if (!mvcc_in_column(stored, COLUMN_HISTORY)) {
        return 0;
    }
    int rc = mvcc_history_parse(stored, &self->history_key, &self->history_at);
    if (rc) {
        return rc;
    }
    self->history_valid =
        !self->bounded || slice_compare(buf_slice(&self->history_key), user_end(self)) < 0;
    return 0;
}

/* The stored prefix that all rows of the key under the history iterator share. */
static slice_t history_prefix(mvcc_walk_t *self)
{
    mvcc_key_history_first(&self->scratch, buf_slice(&self->history_key));
    return buf_slice(&self->scratch);
}

static bool history_has_prefix(const mvcc_walk_t *self, slice_t prefix)
{
    const kv_iter_t *iter = self->history;
    return iter->ops->valid(iter) && slice_starts_with(iter->ops->key(iter), prefix);
}

/* Leaves the key under the history iterator. 0 or < 0. */
static int skip_history_key(mvcc_walk_t *self, size_t *rows_left)
{
    kv_iter_t *iter = self->history;
    slice_t prefix = history_prefix(self);
    for (int i = 0; i < STEPS_BEFORE_SEEK && history_has_prefix(self, prefix); i++) {
        iter->ops->next(iter);
        *rows_left -= *rows_left > 0;
    }
    if (history_has_prefix(self, prefix)) {
        mvcc_key_history_behind(&self->scratch, buf_slice(&self->history_key));
        iter->ops->seek(iter, buf_slice(&self->scratch));
    }
    return load_history(self);
}

/* The iterator stands behind the rows of the key that are newer than the revision: the last of them. */
static int last_newer(mvcc_walk_t *self, mvcc_position_t *newer)
{
    kv_iter_t *iter = self->history;
    if (iter->ops->valid(iter)) {
        iter->ops->prev(iter);
    } else {
        iter->ops->seek_last(iter);
    }
    if (!iter->ops->valid(iter)) {
        int rc = mvcc_iter_error(iter);
        return rc ? rc : KV_ECORRUPT;
    }
    int rc = mvcc_history_position(iter->ops->key(iter), newer);
    iter->ops->next(iter);
    return rc;
}

/* Moves to the newest row of this key that is not newer than the revision. 1 = there is one. *newer becomes
 * the place of the last row before that, if there is one. */
static int seek_version(mvcc_walk_t *self, size_t *rows_left, mvcc_position_t *newer)
{
    kv_iter_t *iter = self->history;
    slice_t prefix = history_prefix(self);
    for (int i = 0; history_has_prefix(self, prefix); i++) {
        int rc = mvcc_history_position(iter->ops->key(iter), &self->history_at);
        if (rc) {
            return rc;
        }
        if (mvcc_position_compare(self->history_at, self->at) <= 0) {
            return 1;
        }
        *newer = self->history_at;
        *rows_left -= *rows_left > 0;
        if (i < STEPS_BEFORE_SEEK) {
            iter->ops->next(iter);
            continue;
        }
        buf_t target = {0};
        mvcc_key_history(&target, buf_slice(&self->history_key), self->at);
        iter->ops->seek(iter, buf_slice(&target));
        buf_deinit(&target);
        rc = mvcc_iter_error(iter);
        rc = rc ? rc : last_newer(self, newer);
        if (rc) {
            return rc;
        }
    }
    return mvcc_iter_error(iter);
}

/* Leaves the key handed out last: in latest, in history, or in both. */
static int leave_key(mvcc_walk_t *self, size_t *rows_left)
{
    slice_t key = {0};
    int rc = latest_at(self, &key);
    if (rc < 0) {
        return rc;
    }
    bool in_latest = rc > 0 && slice_equal(key, buf_slice(&self->current));
    if (self->history_valid &&
        slice_equal(buf_slice(&self->history_key), buf_slice(&self->current))) {
        rc = skip_history_key(self, rows_left);
        if (rc < 0) {
            return rc;
        }
    }
    if (in_latest) {
        self->latest->ops->next(self->latest);
    }
    return 0;
}

/* The smallest key under the two iterators becomes `current`; *in_latest, *in_history say where it
 * is. KV_ABSENT when there is none. */
static int smallest_key(mvcc_walk_t *self, bool *in_latest, bool *in_history)
{
    slice_t key = {0};
    int rc = latest_at(self, &key);
    if (rc < 0) {
        return rc;
    }
    if (rc == 0 && !self->history_valid) {
        return KV_ABSENT;
    }
    int order = rc == 0                ? 1
                : !self->history_valid ? -1
                                       : slice_compare(key, buf_slice(&self->history_key));
    *in_latest = order <= 0;
    *in_history = order >= 0;
    slice_t smallest = *in_latest ? key : buf_slice(&self->history_key);
    buf_clear(&self->current);
    buf_append(&self->current, smallest.data, smallest.len);
    return 0;
}

enum { IN_HISTORY = 3 }; /* beside 0, KV_ABSENT and errors */

/* From a change of `current` that is newer than the revision to the version that it had then. KV_ABSENT: none.
 * IN_HISTORY: the log does not tell, since that change was made below feature level 2; then history has them all. */
static int follow_log(mvcc_walk_t *self, mvcc_position_t newer, size_t *rows_left,
                      mvcc_record_t *record)
{
    while (mvcc_position_compare(newer, self->at) > 0) {
        mvcc_log_row_t row;
        int rc = mvcc_log_row_get(self->reader, newer, &row);
        if (rc) {
            return rc == KV_ABSENT ? IN_HISTORY : rc;
        }
        if (!row.has_superseded) {
            return KV_ABSENT; /* it was created there */
        }
        if (mvcc_position_compare(row.superseded, newer) >= 0) {
            return KV_ECORRUPT; /* it would lead in a circle */
        }
        newer = row.superseded;
        mvcc_spend(rows_left, mvcc_log_row_cost(row.kv));
    }
    int rc = mvcc_record_at(self->reader, buf_slice(&self->current), newer, &self->value, record);
    return rc == KV_ABSENT ? KV_ECORRUPT : rc;
}

/* What history has under its iterator: the newest row that is not newer than the revision, if `is_there`. */
static int take_history(const mvcc_walk_t *self, bool is_there, mvcc_record_t *record)
{
    slice_t value = is_there ? self->history->ops->value(self->history) : slice(NULL, 0);
    return value.len == 0 ? KV_ABSENT /* a tombstone */ : mvcc_record_parse(value, record);
}

/* The record of `current` at the revision, or KV_ABSENT. */
static int version_of_current(mvcc_walk_t *self, bool in_latest, bool in_history, size_t *rows_left,
                              mvcc_record_t *record)
{
    mvcc_position_t newer = {0};
    if (in_latest) {
        int rc = mvcc_record_parse(self->latest->ops->value(self->latest), record);
        newer = mvcc_record_position(record);
        if (rc || mvcc_position_compare(newer, self->at) <= 0) {
            return rc;
        }
    }
    int is_there = in_history ? seek_version(self, rows_left, &newer) : 0;
    if (is_there < 0) {
        return is_there;
    }
    int rc = newer.main ? follow_log(self, newer, rows_left, record) : IN_HISTORY;
    rc = rc == IN_HISTORY ? take_history(self, is_there, record) : rc;
    if (in_history &&
        !is_there) { /* the iterator has left the key: what it stands on now is the next one */
        int failed = load_history(self);
        rc = failed < 0 ? failed : rc;
    }
    return rc;
}

static int next_historical(mvcc_walk_t *self, size_t *rows_left, slice_t *key,
                           mvcc_record_t *record)
{
    for (;;) {
        int rc = self->advance ? leave_key(self, rows_left) : self->loaded ? 0 : load_history(self);
        if (rc) {
            return rc;
        }
        self->loaded = true;
        self->advance = false;
        if (*rows_left == 0) {
            return MVCC_MORE_WORK;
        }
        bool in_latest = false;
        bool in_history = false;
        rc = smallest_key(self, &in_latest, &in_history);
        if (rc) {
            return rc;
        }
        mvcc_spend(rows_left, mvcc_log_row_cost(buf_slice(&self->current)));
        self->advance = true;
        rc = version_of_current(self, in_latest, in_history, rows_left, record);
        if (rc == KV_ABSENT) {
            continue;
        }
        if (rc == 0) { /* an old version has been read and verified in full */
            mvcc_spend(rows_left, mvcc_log_row_cost(record->wire) - 1);
        }
        *key = buf_slice(&self->current);
        return rc;
    }
}

int mvcc_walk_error(const mvcc_walk_t *self)
{
    int rc = mvcc_iter_error(self->latest);
    return rc || !self->history ? rc : mvcc_iter_error(self->history);
}

int mvcc_walk_next(mvcc_walk_t *self, size_t *rows_left, slice_t *key, mvcc_record_t *record)
{
    kv_value_deinit(&self->value);
    if (*rows_left == 0) {
        return MVCC_MORE_WORK;
    }
    if (self->historical) {
        return next_historical(self, rows_left, key, record);
    }
    *rows_left -= 1;
    int rc = next_latest(self, key, record);
    if (rc == 0 && self->loads && record->place.is_cold) {
        mvcc_spend(rows_left, COLD_ROW_COST);
    }
    return rc;
}
