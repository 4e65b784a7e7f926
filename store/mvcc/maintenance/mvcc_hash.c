/* HashKV. From feature level 3 on it is etcd's: store/mvcc/maintenance/mvcc_sum.h. Before, and where members compare
 * their stores, it is a sum over the rows that logically survive at a revision, so that it depends neither on the order
 * of reading nor on how far compaction's background work is.
 *
 * Latest and history are read side by side, key by key, newest version first. From what they hold of a key the log
 * leads to its other versions. Of those with main <= revision survive: all with main > compacted, and the newest with
 * main <= compacted, unless that is a tombstone below the compacted revision. */
#include "store/mvcc/mvcc_internal.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/errors.h"
#include "messages/limits.h"
#include "messages/version.h"
#include "store/mvcc/maintenance/mvcc_sum.h"

struct mvcc_hasher {
    const kv_reader_t *reader;
    kv_iter_t *latest, *history;
    mvcc_head_t head;
    int64_t revision;
    mvcc_sum_t *etcd; /* NULL: it is not etcd's, and the rest is needed */
    size_t rows_left; /* of this slice */
    bool in_group;    /* a slice ended within the versions of `key` */
    buf_t key;        /* of the group being read */
    buf_t scratch;
    mvcc_position_t in_log; /* where the log has the next older version; main 0: nowhere */
    bool has_newer;
    int64_t newer; /* main of the version read before: the one that superseded this one */
    uint64_t sum;
};

static uint64_t mix(uint64_t state, uint64_t word)
{
    state = (state ^ word) * 0x9e3779b97f4a7c15u;
    return state ^ state >> 29;
}

static uint64_t mix_bytes(uint64_t state, slice_t bytes)
{
    size_t i = 0;
    for (; i + 8 <= bytes.len; i += 8) {
        const uint8_t *at = bytes.data + i;
        uint64_t word = (uint64_t)at[0] | (uint64_t)at[1] << 8 | (uint64_t)at[2] << 16 |
                        (uint64_t)at[3] << 24 | (uint64_t)at[4] << 32 | (uint64_t)at[5] << 40 |
                        (uint64_t)at[6] << 48 | (uint64_t)at[7] << 56;
        state = mix(state, word);
    }
    uint64_t tail = 0;
    for (size_t shift = 0; i < bytes.len; i++, shift += 8) {
        tail |= (uint64_t)bytes.data[i] << shift;
    }
    return mix(mix(state, tail), bytes.len);
}

/* One version; `wire` empty = tombstone. Versions of a key come newest first. */
static void take_version(mvcc_hasher_t *self, slice_t key, mvcc_position_t at, slice_t wire)
{
    size_t cost = mvcc_log_row_cost(wire);
    self->rows_left -= cost < self->rows_left ? cost : self->rows_left;
    int64_t compacted = self->head.compacted;
    bool reachable = at.main > compacted || !self->has_newer || self->newer > compacted;
    bool buried = wire.len == 0 && at.main < compacted;
    self->has_newer = true;
    self->newer = at.main;
    if (at.main > self->revision || !reachable || buried) {
        return;
    }
    uint64_t hash = mix(mix(0, (uint64_t)at.main), (uint64_t)at.sub);
    hash = mix_bytes(mix_bytes(hash, key), wire);
    self->sum += hash ^ hash >> 32;
}

static int take_latest(mvcc_hasher_t *self, slice_t key)
{
    mvcc_record_t record;
    int rc = mvcc_record_parse(self->latest->ops->value(self->latest), &record);
    if (rc) {
        return rc;
    }
    mvcc_position_t at = {.main = record.mod_revision, .sub = record.sub};
    if (record.in_log) {
        self->in_log = at;
    } else {
        take_version(self, key, at, record.wire);
    }
    self->latest->ops->next(self->latest);
    return 0;
}

/* What is below a version that the last compaction may show cannot be reached. A damaged store, which is hashed to be
 * found out, may lead forwards: there it ends. */
static void go_back(mvcc_hasher_t *self, mvcc_position_t at, const mvcc_log_row_t *row)
{
    bool has_older = row->has_superseded && at.main > self->head.compacted &&
                     mvcc_position_compare(row->superseded, at) < 0;
    self->in_log = has_older ? row->superseded : (mvcc_position_t){0};
}

/* The version at self->in_log, if the log has it: below feature level 2 it is in history. */
static int take_from_log(mvcc_hasher_t *self, slice_t key)
{
    mvcc_position_t at = self->in_log;
    mvcc_log_row_t row;
    kv_value_t value = {0};
    int rc = mvcc_log_row_get(self->reader, at, &row);
    rc = rc ? rc : mvcc_log_row_decompress(&row, &value);
    self->in_log = (mvcc_position_t){0};
    if (rc == 0) {
        take_version(self, key, at, row.wire);
        go_back(self, at, &row);
    }
    kv_value_deinit(&value);
    return rc == KV_ABSENT ? 0 : rc;
}

/* The row under the history iterator. */
static int take_from_history(mvcc_hasher_t *self, slice_t key, mvcc_position_t at)
{
    slice_t value = self->history->ops->value(self->history);
    mvcc_record_t record = {0};
    int rc = value.len == 0 ? 0 : mvcc_record_parse(value, &record);
    if (rc) {
        return rc;
    }
    take_version(self, key, at, record.wire);
    mvcc_log_row_t row;
    rc = value.len == 0 ? mvcc_log_row_get(self->reader, at, &row) : KV_ABSENT;
    if (rc == 0) {
        go_back(self, at, &row);
    }
    self->history->ops->next(self->history);
    return rc == KV_ABSENT ? 0 : rc;
}

/* Is there a row of the key under the history iterator? Steps over signposts. 1, 0 or < 0. */
static int history_at(mvcc_hasher_t *self, mvcc_position_t *at)
{
    const kv_iter_t *iter = self->history;
    while (mvcc_iter_in_column(iter, COLUMN_HISTORY) &&
           slice_starts_with(iter->ops->key(iter), buf_slice(&self->scratch))) {
        if (!mvcc_is_signpost(iter->ops->value(iter))) {
            int rc = mvcc_history_position(iter->ops->key(iter), at);
            return rc ? rc : 1;
        }
        self->rows_left -= self->rows_left > 0;
        self->history->ops->next(self->history);
    }
    return mvcc_iter_error(iter);
}

/* All older versions of the key of the group, or as many as this slice may. */
static int take_versions(mvcc_hasher_t *self, slice_t key)
{
    mvcc_key_history_first(&self->scratch, key);
    for (;;) {
        mvcc_position_t at = {0};
        int rc = history_at(self, &at);
        if (rc < 0 || (rc == 0 && self->in_log.main == 0)) {
            return rc;
        }
        if (self->rows_left == 0) {
            return MVCC_MORE_WORK;
        }
        bool is_from_log = mvcc_position_compare(self->in_log, at) > 0;
        rc = is_from_log ? take_from_log(self, key) : take_from_history(self, key, at);
        if (rc) {
            return rc;
        }
    }
}

/* The smaller key under the two iterators becomes the group. KV_ABSENT at the end. */
static int next_group(mvcc_hasher_t *self, bool *in_latest)
{
    bool has_latest = mvcc_iter_in_column(self->latest, COLUMN_LATEST);
    bool has_history = mvcc_iter_in_column(self->history, COLUMN_HISTORY);
    if (!has_latest && !has_history) {
        int rc = mvcc_iter_error(self->latest);
        rc = rc ? rc : mvcc_iter_error(self->history);
        return rc ? rc : KV_ABSENT;
    }
    if (has_history) {
        mvcc_position_t at;
        int rc = mvcc_history_parse(self->history->ops->key(self->history), &self->key, &at);
        if (rc) {
            return rc;
        }
    }
    *in_latest = false;
    if (has_latest) {
        slice_t key = mvcc_after_prefix(self->latest->ops->key(self->latest));
        *in_latest = !has_history || slice_compare(key, buf_slice(&self->key)) <= 0;
        if (*in_latest) {
            buf_clear(&self->key);
            buf_append(&self->key, key.data, key.len);
        }
    }
    self->has_newer = false;
    self->in_log = (mvcc_position_t){0};
    return 0;
}

int mvcc_hasher_step(mvcc_hasher_t *self, size_t rows)
{
    if (self->etcd) {
        return mvcc_sum_step(self->etcd, rows);
    }
    self->rows_left = rows;
    for (;;) {
        if (self->rows_left == 0) {
            return MVCC_MORE_WORK;
        }
        if (!self->in_group) {
            bool in_latest = false;
            int rc = next_group(self, &in_latest);
            if (rc) {
                return rc == KV_ABSENT ? 0 : rc;
            }
            rc = in_latest ? take_latest(self, buf_slice(&self->key)) : 0;
            if (rc) {
                return rc;
            }
            self->in_group = true;
        }
        int rc = take_versions(self, buf_slice(&self->key));
        if (rc) {
            return rc;
        }
        self->in_group = false;
    }
}

static int hasher_new(mvcc_hasher_t **self_p, const kv_reader_t *reader, const mvcc_head_t *head,
                      int64_t revision, bool is_etcds)
{
    *self_p = NULL;
    if (revision <= 0) {
        revision = head->revision;
    }
    if (revision > head->revision || revision < head->compacted) {
        return revision > head->revision ? API_FUTURE_REVISION : API_COMPACTED;
    }
    mvcc_hasher_t *self = xcalloc(1, sizeof *self);
    self->reader = reader;
    self->head = *head;
    self->revision = revision;
    if (is_etcds) {
        self->etcd = mvcc_sum_new(reader, head, revision, LIMIT_UNLOGGED_BYTES);
    } else {
        self->latest = mvcc_column_iter(reader, COLUMN_LATEST);
        self->history = mvcc_column_iter(reader, COLUMN_HISTORY);
    }
    *self_p = self;
    return 0;
}

int mvcc_hasher_new(mvcc_hasher_t **self_p, const kv_reader_t *reader, const mvcc_head_t *head,
                    int64_t revision)
{
    return hasher_new(self_p, reader, head, revision, head->level >= LEVEL_ETCD_FILES);
}

int mvcc_hasher_new_of_all(mvcc_hasher_t **self_p, const kv_reader_t *reader,
                           const mvcc_head_t *head, int64_t revision)
{
    return hasher_new(self_p, reader, head, revision, false);
}

void mvcc_hasher_destroy(mvcc_hasher_t **self_p)
{
    mvcc_hasher_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        mvcc_sum_destroy(&self->etcd);
        kv_iter_destroy(&self->latest);
        kv_iter_destroy(&self->history);
        buf_deinit(&self->key);
        buf_deinit(&self->scratch);
        free(self);
    }
}

uint32_t mvcc_hasher_result(const mvcc_hasher_t *self)
{
    return self->etcd ? mvcc_sum_result(self->etcd) : (uint32_t)(self->sum ^ self->sum >> 32);
}

int64_t mvcc_hasher_revision(const mvcc_hasher_t *self)
{
    return self->revision;
}
