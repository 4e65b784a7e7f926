#include "store/mvcc/maintenance/difference.h"

#include <stdlib.h>

#include "base/text/json_writer.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/limits.h"

/* One of the two stores, read in key order. */
typedef struct {
    mvcc_cursor_t *cursor;
    buf_t read;        /* RangeResponse.kvs from the cursor's last step */
    slice_t rest;      /* the part of `read` that is not parsed yet */
    bool is_exhausted; /* the cursor is at its end */
    bool has_next;     /* the fields below hold a record */
    slice_t wire, key;
    uint64_t revision;
} difference_side_t;

struct difference {
    difference_side_t here, others;
    int64_t revision;
    uint64_t differing, listed;
    bool is_complete;
    buf_t lines;
};

static int open_side(difference_side_t *self, const kv_reader_t *reader, const mvcc_head_t *head,
                     int64_t revision)
{
    static const uint8_t all[] = {0};
    mvcc_range_t range = {.interval = {.key = slice(all, 1), .range_end = slice(all, 1)},
                          .revision = revision};
    return mvcc_cursor_new(&self->cursor, reader, head, &range);
}

int difference_new(difference_t **self_p, const kv_reader_t *here, const kv_reader_t *others)
{
    mvcc_head_t own;
    mvcc_head_t theirs;
    *self_p = NULL;
    int rc = mvcc_head(here, &own);
    rc = rc ? rc : mvcc_head(others, &theirs);
    if (rc) {
        return rc;
    }
    difference_t *self = xcalloc(1, sizeof *self);
    int64_t revision = own.revision < theirs.revision ? own.revision : theirs.revision;
    if (revision >= own.compacted && revision >= theirs.compacted) {
        self->revision = revision;
        rc = open_side(&self->here, here, &own, revision);
        rc = rc ? rc : open_side(&self->others, others, &theirs, revision);
    }
    if (rc) {
        difference_destroy(&self);
    }
    *self_p = self;
    return rc;
}

static void close_side(difference_side_t *self)
{
    mvcc_cursor_destroy(&self->cursor);
    buf_deinit(&self->read);
}

void difference_destroy(difference_t **self_p)
{
    difference_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        close_side(&self->here);
        close_side(&self->others);
        buf_deinit(&self->lines);
        free(self);
    }
}

static int parse(difference_side_t *self, slice_t record)
{
    wire_field_t field;
    int rc = 0;
    self->wire = record;
    self->key = slice(NULL, 0);
    self->revision = 0;
    while ((rc = wire_next(&record, &field)) == 0) {
        if (field.number == PB_KEY_VALUE_KEY) {
            self->key = field.data;
        } else if (field.number == PB_KEY_VALUE_MOD_REVISION) {
            self->revision = field.value;
        }
    }
    return rc == WIRE_END ? 0 : KV_ECORRUPT;
}

/* Loads the next record, unless one is loaded or the store is exhausted. Returns 0, MVCC_MORE_WORK or < 0. */
static int advance(difference_side_t *self, size_t *keys)
{
    while (!self->has_next) {
        wire_field_t field;
        if (self->rest.len > 0) {
            int rc = wire_next(&self->rest, &field) == 0 ? parse(self, field.data) : KV_ECORRUPT;
            self->has_next = rc == 0;
            return rc;
        }
        if (self->is_exhausted) {
            return 0;
        }
        if (*keys == 0) {
            return MVCC_MORE_WORK;
        }
        buf_clear(&self->read);
        mvcc_budget_t budget = {.keys = *keys, .bytes = LIMIT_SNAPSHOT_CHUNK_BYTES};
        int rc = mvcc_cursor_step(self->cursor, budget, &self->read);
        if (rc < 0) {
            return rc;
        }
        *keys = 0;
        self->is_exhausted = rc == 0;
        self->rest = buf_slice(&self->read);
    }
    return 0;
}

static void add_difference(difference_t *self, slice_t key, uint64_t here, uint64_t others)
{
    self->differing++;
    if (self->lines.len + key.len > LIMIT_DIFFERENCE_BYTES) {
        return;
    }
    self->listed++;
    json_writer_t json = {.out = &self->lines};
    json_write_open(&json, NULL, '{');
    json_write_slice(&json, "key", key);
    json_write_u64(&json, "here", here);
    json_write_u64(&json, "others", others);
    json_write_close(&json, '}');
    buf_byte(&self->lines, '\n');
}

/* Consumes the record with the smaller key, or both records if their keys are equal. */
static void compare(difference_t *self)
{
    difference_side_t *here = &self->here;
    difference_side_t *others = &self->others;
    int order = !others->has_next ? -1
                : !here->has_next ? 1
                                  : slice_compare(here->key, others->key);
    if (order != 0 || !slice_equal(here->wire, others->wire)) {
        add_difference(self, order <= 0 ? here->key : others->key, order <= 0 ? here->revision : 0,
                       order >= 0 ? others->revision : 0);
    }
    here->has_next = here->has_next && order > 0;
    others->has_next = others->has_next && order < 0;
}

int difference_step(difference_t *self, size_t keys)
{
    size_t here = keys;
    size_t others = keys;
    while (self->revision && !self->is_complete) {
        int rc = advance(&self->here, &here);
        rc = rc ? rc : advance(&self->others, &others);
        if (rc) {
            return rc;
        }
        self->is_complete = !self->here.has_next && !self->others.has_next;
        if (!self->is_complete) {
            compare(self);
        }
    }
    return 0;
}

void difference_text(const difference_t *self, buf_t *out)
{
    buf_append(out, self->lines.data, self->lines.len);
    json_writer_t json = {.out = out};
    json_write_open(&json, NULL, '{');
    json_write_i64(&json, "revision", self->revision);
    json_write_u64(&json, "differing-keys", self->differing);
    json_write_u64(&json, "listed", self->listed);
    json_write_bool(&json, "complete", self->is_complete);
    json_write_close(&json, '}');
    buf_byte(out, '\n');
}
