/* mvcc_internal: what the files of mvcc share: the bytes of each column, the walk over live keys and
 * the counter. Only store/mvcc and store/migrate include this. Pure.
 * docs/internals/data_directory.md draws the formats. */
#pragma once

#include "base/wire.h"
#include "store/mvcc/mvcc.h"
#include "store/mvcc/mvcc_read.h"

/* ---- columns: the first byte of a stored key ---- */
enum {
    COLUMN_ATTACHED = 'A',   /* lease id, key -> empty */
    COLUMN_COUNT = 'C',      /* first key of a block -> live keys in it */
    COLUMN_UNVERIFIED = 'D', /* a stored key -> position of its row, which may have been deleted */
    COLUMN_HISTORY = 'H',    /* escaped key, ~main, ~sub -> record, or empty for a tombstone */
    COLUMN_LATEST = 'K',     /* key -> record */
    COLUMN_LEASE = 'L',      /* lease id -> TTL and checkpoint */
    COLUMN_META = 'M',       /* name -> value */
    COLUMN_AUTH = 'P',       /* kind, name -> authpb.User or authpb.Role */
    COLUMN_LOG = 'R'         /* main, sub -> type, superseded (main, sub), key */
};

#define META_HEAD           "head"
#define META_COMPACTION     "compaction"
#define META_LEVEL_REVISION "level_revision"

/* Where a change stands in history: its revision and its place within it. */
typedef struct {
    int64_t main;
    int64_t sub;
} mvcc_position_t;

static inline int mvcc_position_compare(mvcc_position_t a, mvcc_position_t b)
{
    if (a.main != b.main) {
        return a.main < b.main ? -1 : 1;
    }
    return a.sub < b.sub ? -1 : a.sub > b.sub;
}

static inline mvcc_position_t mvcc_record_position(const mvcc_record_t *record)
{
    return (mvcc_position_t){.main = record->mod_revision, .sub = record->sub};
}

/* A read at a position sees the changes up to and including it. This one sees a whole revision. */
#define MVCC_SUB_MAX UINT32_MAX
static inline mvcc_position_t mvcc_end_of(int64_t revision)
{
    return (mvcc_position_t){.main = revision, .sub = MVCC_SUB_MAX};
}
/* True if a read at this position may differ from a read of the latest state. */
static inline bool mvcc_is_historical(mvcc_position_t at, const mvcc_head_t *head)
{
    return mvcc_position_compare(at, mvcc_end_of(head->revision)) < 0;
}

/* Subtracts from a budget, which stops at 0. */
static inline void mvcc_spend(size_t *left, size_t cost)
{
    *left -= cost < *left ? cost : *left;
}

/* ---- stored keys: each builder replaces what is in `out` ---- */
void mvcc_key_latest(buf_t *out, slice_t key);
void mvcc_key_count(buf_t *out, slice_t first);
void mvcc_key_meta(buf_t *out, const char *name);
void mvcc_key_lease(buf_t *out, int64_t id);
void mvcc_key_attached(buf_t *out, int64_t id, slice_t key); /* empty key: the first of the lease */
void mvcc_key_log(buf_t *out, mvcc_position_t at);
void mvcc_key_history(buf_t *out, slice_t key, mvcc_position_t at);
/* Before all history of `key`, and behind all of it but before the next key's. */
void mvcc_key_history_first(buf_t *out, slice_t key);
void mvcc_key_history_behind(buf_t *out, slice_t key);

static inline bool mvcc_in_column(slice_t stored, int column)
{
    return stored.len > 0 && stored.data[0] == column;
}
static inline bool mvcc_iter_in_column(const kv_iter_t *iter, int column)
{
    return iter->ops->valid(iter) && mvcc_in_column(iter->ops->key(iter), column);
}
/* At the column's first row, if it has any. */
static inline kv_iter_t *mvcc_column_iter(const kv_reader_t *reader, uint8_t column)
{
    kv_iter_t *iter = kv_iter_new(reader);
    iter->ops->seek(iter, slice(&column, 1));
    return iter;
}
static inline slice_t mvcc_after_prefix(slice_t stored)
{
    return slice(stored.data + 1, stored.len - 1);
}
/* 0 or KV_ECORRUPT. The user's key replaces what is in `key`. */
int mvcc_history_parse(slice_t stored, buf_t *key, mvcc_position_t *at)
    __attribute__((warn_unused_result));
/* The position alone. */
int mvcc_history_position(slice_t stored, mvcc_position_t *at) __attribute__((warn_unused_result));
int mvcc_log_key_parse(slice_t stored, mvcc_position_t *at) __attribute__((warn_unused_result));
int mvcc_lease_key_parse(slice_t stored, int64_t *id) __attribute__((warn_unused_result));

/* ---- stored values: each writer replaces what is in `out` ---- */
/* A record in latest or history, from its fields (`wire` is ignored). */
void mvcc_record_write(buf_t *out, const mvcc_record_t *record);
int mvcc_record_parse(slice_t stored, mvcc_record_t *record) __attribute__((warn_unused_result));
/* From the fields 2..6 of a KeyValue; `sub` is the caller's. */
int mvcc_record_parse_wire(slice_t wire, mvcc_record_t *record) __attribute__((warn_unused_result));
/* The fields alone, appended. */
void mvcc_record_append_wire(buf_t *out, const mvcc_record_t *record);

/* ---- rows of the log (store/mvcc/format/mvcc_log.c) ---- */
typedef struct {
    bool is_delete;
    bool has_superseded; /* there was a live record before */
    mvcc_position_t superseded;
    slice_t key;
    /* From feature level 2 on: */
    bool has_kv;
    bool in_history;  /* the superseded record has a row in history */
    uint64_t time_ms; /* of the revision, since 1970; 0: none is known */
    mvcc_author_t author;
    removal_t removal; /* of a deletion, from feature level 5 on */
    slice_t kv;        /* mvccpb.KeyValue; of a deletion: key and mod_revision */
    slice_t wire;      /* the same without the key */
    /* From feature level 9 on. If it is not empty, `kv` and `wire` have only their lengths until
     * mvcc_log_row_decompress. */
    slice_t compressed;
} mvcc_log_row_t;
/* Without a KeyValue, as below feature level 2. */
void mvcc_log_row_write(buf_t *out, const mvcc_log_row_t *row);
/* With the record, or with mod_revision alone for a deletion. row->kv and row->wire point into `out` then. */
void mvcc_log_row_write_record(buf_t *out, mvcc_log_row_t *row, const mvcc_record_t *record);
/* Takes the row that mvcc_log_row_write_record has written to `plain`. Returns its compressed form in `scratch`, or
 * `plain` if the value is too small, too large or incompressible. */
slice_t mvcc_log_row_compress(buf_t *scratch, slice_t plain, const mvcc_log_row_t *row,
                              const mvcc_record_t *record);
int mvcc_log_row_parse(slice_t stored, mvcc_log_row_t *row) __attribute__((warn_unused_result));
/* Makes row->kv and row->wire readable. For a compressed row, they point into *value, whose previous content is freed.
 * Returns 0 or KV_ECORRUPT. */
int mvcc_log_row_decompress(mvcc_log_row_t *row, kv_value_t *value)
    __attribute__((warn_unused_result));
/* Decompresses the row of a put in the same way, and parses its record. On failure, frees *value. */
int mvcc_log_row_record(mvcc_log_row_t *row, mvcc_position_t at, kv_value_t *value,
                        mvcc_record_t *record) __attribute__((warn_unused_result));
/* How many rows a stored one counts for where work is cut into slices: each page of it is read and checked. */
static inline size_t mvcc_log_row_cost(slice_t stored)
{
    enum { PAGE_BYTES = 4096 };
    return 1 + stored.len / PAGE_BYTES;
}
/* The writer: the key's newest record is this one, or there is none from this revision on. store/kv/key_index.h need
 * not know it. */
void mvcc_index_set(const kv_reader_t *reader, slice_t key, const mvcc_record_t *record);
void mvcc_index_remove(const kv_reader_t *reader, slice_t key, int64_t revision);

/* The row at a position, if it has a KeyValue. 0, KV_ABSENT, < 0. Good as long as kv_appended says. */
int mvcc_log_row_get(const kv_reader_t *reader, mvcc_position_t at, mvcc_log_row_t *row)
    __attribute__((warn_unused_result));
/* Like mvcc_log_row_get, but only the lengths of row->key and row->wire may be used, and only as kv_peek allows. It
 * does not read the value. `place` may be unknown. */
int mvcc_log_row_peek(const kv_reader_t *reader, kv_place_t place, mvcc_position_t at,
                      mvcc_log_row_t *row) __attribute__((warn_unused_result));
/* Locates and prefetches 1 to KV_EXPECT_MAX rows of the log. */
void mvcc_log_expect(const kv_reader_t *reader, const mvcc_position_t *at, size_t count,
                     kv_place_t *places);
/* Loads the value of a record from the log. It stays valid as long as kv_appended says, and until *value is freed: a
 * compressed value is decompressed into *value, whose previous content is freed. */
int mvcc_record_load(const kv_reader_t *reader, kv_value_t *value, mvcc_record_t *record)
    __attribute__((warn_unused_result));
/* The record of a key that was written at `at`, superseded or not. *value owns what *record points to, unless the
 * log does. 0, KV_ABSENT, < 0. */
int mvcc_record_at(const kv_reader_t *reader, slice_t key, mvcc_position_t at, kv_value_t *value,
                   mvcc_record_t *record) __attribute__((warn_unused_result));

/* Every so many versions a key has a signpost in history: from there it is not far to any version in between. */
enum { VERSIONS_PER_SIGNPOST = 64 };
static inline bool mvcc_is_signpost(slice_t history_value)
{
    return history_value.len == 1;
}

/* ---- mvccpb.KeyValue on the wire ---- */
size_t mvcc_kv_size(slice_t key, slice_t wire);
/* Writes the field `key` alone. Returns its size. */
size_t mvcc_kv_write_key(uint8_t *out, slice_t key);
void mvcc_kv_append(buf_t *out, slice_t key, slice_t wire);
/* The same as a field of an answer. */
void mvcc_kv_field(buf_t *out, uint32_t field, slice_t key, slice_t wire);
size_t mvcc_kv_field_size(slice_t key, slice_t wire);
/* As shared bytes; *key_offset is where the key starts in them. */
bytes_t *mvcc_kv_bytes(slice_t key, slice_t wire, size_t *key_offset);
/* What a DELETE event shows: key and mod_revision. */
void mvcc_tombstone_wire(buf_t *out, int64_t revision);

/* ---- intervals ---- */
static inline bool mvcc_is_single(const mvcc_interval_t *interval)
{
    return interval->range_end.len == 0;
}
static inline bool mvcc_is_unbounded(const mvcc_interval_t *interval)
{
    return interval->range_end.len == 1 && interval->range_end.data[0] == 0;
}
bool mvcc_interval_contains(const mvcc_interval_t *interval, slice_t key);
/* Copies both keys to `bytes`, and returns an interval that points there. */
mvcc_interval_t mvcc_interval_copy(const mvcc_interval_t *interval, uint8_t *bytes);

/* ---- the walk: live keys of an interval in key order, now or at an old revision ---- */
typedef struct mvcc_ahead mvcc_ahead_t;
typedef struct {
    const kv_reader_t *reader;
    mvcc_position_t at;
    bool historical; /* latest alone does not tell */
    bool bounded;
    bool loaded;        /* history_valid says something */
    bool history_valid; /* history stands on history_key, history_at */
    bool advance;       /* what was handed out last is still under the iterators */
    bool trusting;      /* set by the owner, who asks mvcc_walk_error before using what it got */
    bool loads;         /* set by the owner, who calls mvcc_record_load for each record */
    mvcc_ahead_t *ahead;
    kv_iter_t *latest;
    kv_iter_t *history;
    buf_t end;         /* bounded: first key outside */
    buf_t current;     /* historical: the key handed out, when it comes from history */
    buf_t history_key; /* user's key under the history iterator */
    mvcc_position_t history_at;
    kv_value_t
        value; /* what the record handed out last points to, unless that is under an iterator */
    buf_t scratch;
} mvcc_walk_t;

/* Starts at `start`; `end` NULL = no end. `at` as of `head`: what is newer is not seen. */
void mvcc_walk_init_at(mvcc_walk_t *self, const kv_reader_t *reader, const mvcc_head_t *head,
                       mvcc_position_t at, slice_t start, const slice_t *end);
void mvcc_walk_deinit(mvcc_walk_t *self); /* may be called twice */
/* 0 = the next live key and its record, valid until the next call; what needs the value calls mvcc_record_load.
 * KV_ABSENT = no more. MVCC_MORE_WORK = *rows_left rows have been looked at; call again. < 0. */
int mvcc_walk_next(mvcc_walk_t *self, size_t *rows_left, slice_t *key, mvcc_record_t *record)
    __attribute__((warn_unused_result));
/* Has everything been read that should have been? 0 or < 0. Only a trusting walk needs to ask. */
int mvcc_walk_error(const mvcc_walk_t *self) __attribute__((warn_unused_result));
/* The interval of a request as the walk's start and end. */
void mvcc_walk_interval(mvcc_walk_t *self, const kv_reader_t *reader, const mvcc_head_t *head,
                        int64_t revision, const mvcc_interval_t *interval);
void mvcc_walk_interval_at(mvcc_walk_t *self, const kv_reader_t *reader, const mvcc_head_t *head,
                           mvcc_position_t at, const mvcc_interval_t *interval);

/* ---- the counter: number of live keys in an interval without looking at each ---- */
typedef struct mvcc_counter mvcc_counter_t;
/* Keys of the interval that are >= `from`. */
mvcc_counter_t *mvcc_counter_new(const kv_reader_t *reader, const mvcc_head_t *head,
                                 mvcc_position_t at, const mvcc_interval_t *interval, slice_t from);
void mvcc_counter_destroy(mvcc_counter_t **self_p);
/* 0 = done, MVCC_MORE_WORK, < 0. */
int mvcc_counter_step(mvcc_counter_t *self, size_t *rows_left) __attribute__((warn_unused_result));
int64_t mvcc_counter_result(const mvcc_counter_t *self);

/* ---- cursors, for store/mvcc/read/mvcc_response.c ---- */
/* Ignores range->revision. The rows that `at` needs must still exist. */
mvcc_cursor_t *mvcc_cursor_new_at(const kv_reader_t *reader, const mvcc_head_t *head,
                                  const mvcc_range_t *range, mvcc_position_t at);
/* False if the cursor refers to values that it could not find again through `reader`. */
bool mvcc_cursor_can_move(const mvcc_cursor_t *self, const kv_reader_t *reader);
bool mvcc_cursor_is_counting(const mvcc_cursor_t *self); /* false for NULL */
/* Frees the scan's iterators. The next step opens new ones. */
void mvcc_cursor_close_walk(mvcc_cursor_t *self);
/* Continues on a newer reader, which must have the rows that the cursor needs. */
void mvcc_cursor_move(mvcc_cursor_t *self, const kv_reader_t *reader, const mvcc_head_t *head);
/* Finds the size of everything that the cursor has appended and will append, including mvcc_cursor_append_end. Call it
 * at any point before the end, and then until it returns 0. Until then, *size is a lower bound. Returns 0,
 * MVCC_MORE_WORK or < 0. */
int mvcc_cursor_measure(mvcc_cursor_t *self, size_t *rows_left, size_t *size)
    __attribute__((warn_unused_result));

/* ---- compaction's progress (meta column) ---- */
typedef struct {
    int64_t target;       /* the compacted revision that is or was worked on; -1 = none yet */
    mvcc_position_t next; /* log rows below are done; beyond target when all is done */
} mvcc_compaction_t;
int mvcc_compaction_read(const kv_reader_t *reader, mvcc_compaction_t *progress)
    __attribute__((warn_unused_result));
/* Compaction has deleted what the rows of the log below this have superseded, and most of these rows. */
int mvcc_compaction_passed(const kv_reader_t *reader, mvcc_position_t *at)
    __attribute__((warn_unused_result));
void mvcc_compaction_write(const mvcc_compaction_t *progress, buf_t *out);

void mvcc_head_write(const mvcc_head_t *head, buf_t *out);
/* Appends the bytes that follow a partial head in its row (store/mvcc/write/mvcc_parts.c). 0 or < 0. */
int mvcc_head_progress(const kv_reader_t *reader, buf_t *progress)
    __attribute__((warn_unused_result));

/* < 0 when the iterator stopped because of an error, else 0. */
static inline int mvcc_iter_error(const kv_iter_t *iter)
{
    return iter->ops->error(iter);
}
