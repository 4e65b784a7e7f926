#include "store/mvcc/maintenance/prefix_sizes.h"

#include <stdlib.h>

#include "base/text/json_writer.h"
#include "base/xalloc.h"
#include "store/mvcc/mvcc_internal.h"

enum {
    SAMPLE_POINTS = 512, /* for the compacted revisions, and again for the later ones */
    ROWS_PER_POINT = 16,
    POINTS_PER_STEP = 16,
    BYTES_PER_STEP = 1 << 20,
    ROW_OVERHEAD_BYTES = 64, /* a record's header and its row in the index, without the key */
    KEY_BYTES = PREFIX_SIZE_KEY_BYTES,
    SHOWN = 3,
    DOMINANT_PERCENT = 80 /* a child with this share of its parent is reported in its place */
};

typedef struct {
    uint8_t key[KEY_BYTES];
    size_t len;
    double bytes; /* the estimated size that this sample represents */
} key_sample_t;

struct prefix_sizes {
    kv_iter_t *iter;
    int64_t next;           /* the first revision of the next interval */
    int64_t compacted, end; /* the history is [compacted, end) */
    uint64_t read_bytes;
    key_sample_t *samples;
    size_t count, capacity;
    buf_t key;
};

prefix_sizes_t *prefix_sizes_new(const kv_reader_t *reader, const mvcc_head_t *head)
{
    prefix_sizes_t *self = xcalloc(1, sizeof *self);
    self->iter = kv_iter_new(reader);
    self->next = 1;
    self->compacted = head->compacted > 1 ? head->compacted : 1;
    self->end = head->revision + 1;
    return self;
}

void prefix_sizes_destroy(prefix_sizes_t **self_p)
{
    prefix_sizes_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        kv_iter_destroy(&self->iter);
        buf_deinit(&self->key);
        free(self->samples);
        free(self);
    }
}

/* ---- sampling ---- */

static void add_sample(prefix_sizes_t *self, slice_t key, size_t bytes)
{
    self->samples = xgrow(self->samples, &self->capacity, self->count + 1, sizeof *self->samples);
    key_sample_t *sample = &self->samples[self->count++];
    sample->len = key.len < KEY_BYTES ? key.len : KEY_BYTES;
    memcpy(sample->key, key.data, sample->len);
    sample->bytes = (double)(bytes + key.len + ROW_OVERHEAD_BYTES);
    self->read_bytes += bytes;
}

static bool has_row(prefix_sizes_t *self, mvcc_position_t position)
{
    mvcc_position_t at;
    mvcc_key_log(&self->key, position);
    self->iter->ops->seek(self->iter, buf_slice(&self->key));
    return mvcc_iter_in_column(self->iter, COLUMN_LOG) &&
           mvcc_log_key_parse(self->iter->ops->key(self->iter), &at) == 0 &&
           at.main == position.main;
}

/* Estimates how many rows a revision has from `position` on, by bisection. There is one at `position`. */
static int64_t rows_from(prefix_sizes_t *self, mvcc_position_t position)
{
    enum { ROWS_MAX = 1 << 30, PRECISION = 8 };
    int64_t low = 0; /* there is a row at or after this offset */
    int64_t high = ROWS_PER_POINT;
    for (; high < ROWS_MAX && has_row(self, (mvcc_position_t){position.main, position.sub + high});
         high *= 4) {
        low = high;
    }
    while (high - low > 1 + low / PRECISION) {
        int64_t middle = low + (high - low) / 2;
        *(has_row(self, (mvcc_position_t){position.main, position.sub + middle}) ? &low : &high) =
            middle;
    }
    return (low + high + 1) / 2;
}

/* Scales up the samples from `start` on, so that they also stand for the rows of their revision from `position` on. The
 * caller multiplies them by `scale` afterwards. A huge revision, such as the deletion of a prefix, is not typical of
 * its neighbors, so only its first rows are extrapolated. */
static void add_rest_of_revision(prefix_sizes_t *self, size_t start, mvcc_position_t position,
                                 double scale)
{
    enum { TYPICAL_ROWS_MAX = 1024 };
    double rows = (double)rows_from(self, position);
    rows = rows > TYPICAL_ROWS_MAX ? TYPICAL_ROWS_MAX + (rows - TYPICAL_ROWS_MAX) / scale : rows;
    for (size_t i = start; i < self->count; i++) {
        self->samples[i].bytes *= 1 + rows / (double)(self->count - start);
    }
}

/* Returns the revision after the last row before revision `end`. There is such a row. */
static int64_t end_of_rows(prefix_sizes_t *self, int64_t end)
{
    const kv_iter_ops_t *ops = self->iter->ops;
    mvcc_position_t at;
    mvcc_key_log(&self->key, (mvcc_position_t){.main = end});
    ops->seek(self->iter, buf_slice(&self->key));
    if (!ops->valid(self->iter)) {
        return end;
    }
    ops->prev(self->iter);
    bool is_row = mvcc_iter_in_column(self->iter, COLUMN_LOG) &&
                  mvcc_log_key_parse(ops->key(self->iter), &at) == 0;
    return is_row ? at.main + 1 : end;
}

/* Samples the first rows of the revisions [first, end), and scales their sizes up to represent the whole interval.
 * Compaction leaves long runs of revisions without rows, so the interval is first trimmed at both ends. */
static int sample_interval(prefix_sizes_t *self, int64_t first, int64_t end)
{
    const kv_iter_ops_t *ops = self->iter->ops;
    size_t before = self->count;
    int64_t next = end;             /* the first revision that was not sampled */
    int64_t revision = 0;           /* of the last sample */
    size_t revision_start = before; /* its first sample */
    mvcc_key_log(&self->key, (mvcc_position_t){.main = first});
    ops->seek(self->iter, buf_slice(&self->key));
    while (mvcc_iter_in_column(self->iter, COLUMN_LOG)) {
        mvcc_position_t at;
        mvcc_log_row_t row;
        if (mvcc_log_key_parse(ops->key(self->iter), &at) ||
            mvcc_log_row_parse(ops->value(self->iter), &row)) {
            return KV_ECORRUPT;
        }
        if (at.main >= end) {
            break;
        }
        first = self->count == before ? at.main : first;
        if (self->count - before == ROWS_PER_POINT) {
            next = at.main;
            end = first < self->compacted ? end_of_rows(self, end) : end;
            if (at.main == revision) {
                next++;
                add_rest_of_revision(self, revision_start, at,
                                     (double)(end - first) / (double)(next - first));
            }
            break;
        }
        revision_start = at.main == revision ? revision_start : self->count;
        revision = at.main;
        add_sample(self, row.key, ops->value(self->iter).len);
        ops->next(self->iter);
    }
    int64_t sampled = next - first;
    for (size_t i = before; i < self->count; i++) {
        self->samples[i].bytes *= (double)(end - first) / (double)sampled;
    }
    return mvcc_iter_error(self->iter);
}

int prefix_sizes_step(prefix_sizes_t *self)
{
    uint64_t read_limit = self->read_bytes + BYTES_PER_STEP;
    int rc = 0;
    for (unsigned i = 0;
         rc == 0 && i < POINTS_PER_STEP && self->read_bytes < read_limit && self->next < self->end;
         i++) {
        /* The history may be a tiny fraction of all revisions and still hold most rows, so it is sampled separately. */
        int64_t first = self->next;
        int64_t low = first < self->compacted ? 1 : self->compacted;
        int64_t high = first < self->compacted ? self->compacted : self->end;
        int64_t distance = (high - low) / SAMPLE_POINTS + 1;
        self->next = distance < high - first ? first + distance : high;
        rc = sample_interval(self, first, self->next);
    }
    return rc ? rc : self->next < self->end ? MVCC_MORE_WORK : 0;
}

uint64_t prefix_sizes_read_bytes(const prefix_sizes_t *self)
{
    return self->read_bytes;
}

/* ---- reporting ---- */

typedef struct {
    size_t first, last, count; /* indexes and number of its samples */
    size_t len;                /* length of their common prefix */
    double bytes;
} prefix_group_t;

static int by_key(const void *a, const void *b)
{
    const key_sample_t *x = a;
    const key_sample_t *y = b;
    return slice_compare(slice(x->key, x->len), slice(y->key, y->len));
}

/* Returns the length of the key's prefix up to and including the next '/' or ':'. Without such a separator it returns
 * parent_len: the key belongs directly to the parent. */
static size_t prefix_len(const key_sample_t *sample, size_t parent_len)
{
    for (size_t i = parent_len; i < sample->len; i++) {
        if (sample->key[i] == '/' || sample->key[i] == ':') {
            return i + 1;
        }
    }
    return parent_len;
}

/* Inserts a group into the list of the SHOWN largest, in descending order. Returns the new length of the list. */
static size_t insert(prefix_group_t *groups, size_t count, const prefix_group_t *group)
{
    size_t at = count;
    while (at > 0 && groups[at - 1].bytes < group->bytes) {
        at--;
    }
    if (group->count == 0 || at == SHOWN) {
        return count;
    }
    count += count < SHOWN;
    memmove(&groups[at + 1], &groups[at], (count - at - 1) * sizeof *groups);
    groups[at] = *group;
    return count;
}

/* Returns the run of samples from *at on that share the next longer prefix, and advances *at past it. */
static prefix_group_t next_child(const prefix_sizes_t *self, const prefix_group_t *parent,
                                 size_t *at)
{
    const key_sample_t *first = &self->samples[*at];
    prefix_group_t group = {.first = *at, .len = prefix_len(first, parent->len)};
    while (*at < parent->first + parent->count &&
           prefix_len(&self->samples[*at], parent->len) == group.len &&
           memcmp(self->samples[*at].key, first->key, group.len) == 0) {
        group.last = *at;
        group.bytes += self->samples[(*at)++].bytes;
        group.count++;
    }
    return group;
}

/* Stores the largest children of `parent` in `out` and returns their number. The keys that belong directly to the
 * parent form one more child. The samples must be sorted. */
static size_t largest_children(const prefix_sizes_t *self, const prefix_group_t *parent,
                               prefix_group_t *out)
{
    size_t shown = 0;
    size_t end = parent->first + parent->count;
    prefix_group_t own = {.len = parent->len};
    for (size_t i = parent->first; i < end;) {
        prefix_group_t group = next_child(self, parent, &i);
        if (group.len > parent->len) {
            shown = insert(out, shown, &group);
        } else {
            own.first = own.count ? own.first : group.first;
            own.last = group.last;
            own.bytes += group.bytes;
            own.count += group.count;
        }
    }
    return insert(out, shown, &own);
}

/* The group of a parent's direct keys is not contiguous: samples of deeper prefixes can lie between its first and
 * last. */
static bool is_in(const prefix_group_t *group, const key_sample_t *sample)
{
    bool is_contiguous = group->last - group->first + 1 == group->count;
    return is_contiguous || prefix_len(sample, group->len) == group->len;
}

/* Returns the group's prefix, or a whole key if that one key, rewritten many times, accounts for most of the group. */
static slice_t name_of(const prefix_sizes_t *self, const prefix_group_t *group)
{
    const key_sample_t *first = &self->samples[group->first];
    for (size_t i = group->first; i <= group->last;) {
        const key_sample_t *key = &self->samples[i];
        double bytes = 0;
        for (; i <= group->last && by_key(key, &self->samples[i]) == 0; i++) {
            bytes += self->samples[i].bytes;
        }
        if (is_in(group, key) && bytes * 100 >= group->bytes * DOMINANT_PERCENT) {
            return slice(key->key, key->len);
        }
    }
    return slice(first->key, group->len);
}

typedef struct {
    prefix_size_t *items;
    size_t count, capacity;
    double all, bytes; /* the weight of all samples, and the size that it stands for */
} prefix_list_t;

static void list_add(prefix_list_t *list, const key_sample_t *sample, size_t len, double weight)
{
    prefix_size_t size = {.len = len, .bytes = (uint64_t)(list->bytes * weight / list->all)};
    memcpy(size.prefix, sample->key, len);
    size_t at = list->count;
    list->count += list->count < list->capacity;
    for (; at > 0 && list->items[at - 1].bytes < size.bytes; at--) {
        if (at < list->capacity) {
            list->items[at] = list->items[at - 1];
        }
    }
    if (at < list->capacity) {
        list->items[at] = size;
    }
}

/* A prefix is split if it is large and has a large child. Many small children, such as one per id, say less than their
 * sum. */
static bool is_worth_splitting(const prefix_sizes_t *self, const prefix_group_t *group, double all)
{
    enum { LARGE_PARTS = 10 };
    prefix_group_t children[SHOWN];
    size_t count = group->bytes * LARGE_PARTS >= all ? largest_children(self, group, children) : 0;
    bool has_large_child = false;
    for (size_t i = 0; i < count; i++) {
        has_large_child |=
            children[i].len > group->len && children[i].bytes * LARGE_PARTS >= group->bytes;
    }
    return has_large_child;
}

/* Each level of the recursion is a longer prefix, so its depth is at most KEY_BYTES. */
static void list_children(const prefix_sizes_t *self, const prefix_group_t *parent,
                          prefix_list_t *list)
{
    double direct = 0;
    for (size_t i = parent->first; i < parent->first + parent->count;) {
        prefix_group_t child = next_child(self, parent, &i);
        if (child.len == parent->len) {
            direct += child.bytes;
        } else if (child.len == 1 || is_worth_splitting(self, &child, list->all)) {
            list_children(self, &child, list);
        } else {
            list_add(list, &self->samples[child.first], child.len, child.bytes);
        }
    }
    if (direct > 0) {
        list_add(list, &self->samples[parent->first], parent->len, direct);
    }
}

/* Sorts the samples, of which there must be some, and returns the group of all. */
static prefix_group_t sort_samples(prefix_sizes_t *self)
{
    qsort(self->samples, self->count, sizeof *self->samples, by_key);
    prefix_group_t root = {.count = self->count};
    for (size_t i = 0; i < self->count; i++) {
        root.bytes += self->samples[i].bytes;
    }
    return root;
}

size_t prefix_sizes_list(prefix_sizes_t *self, uint64_t bytes, prefix_size_t *out, size_t capacity)
{
    if (self->count == 0) {
        return 0;
    }
    prefix_group_t root = sort_samples(self);
    prefix_list_t list = {
        .items = out, .capacity = capacity, .all = root.bytes, .bytes = (double)bytes};
    list_children(self, &root, &list);
    return list.count;
}

static void append_size(buf_t *out, double bytes)
{
    static const char *const units[] = {"B", "KiB", "MiB", "GiB", "TiB"};
    enum { STEP = 1024, UNITS = sizeof units / sizeof *units };
    unsigned unit = 0;
    for (; bytes >= STEP && unit + 1 < UNITS; unit++) {
        bytes /= STEP;
    }
    buf_printf(out, " %.*f %s", unit > 0, bytes, units[unit]);
}

void prefix_sizes_report(prefix_sizes_t *self, uint64_t bytes, buf_t *out)
{
    if (self->count == 0) {
        return;
    }
    prefix_group_t parent = sort_samples(self);
    double all = parent.bytes;
    prefix_group_t groups[SHOWN] = {0};
    size_t shown = largest_children(self, &parent, groups);
    /* A prefix that holds nearly everything is uninformative, so descend into it. */
    while (groups[0].len > parent.len && groups[0].bytes * 100 >= parent.bytes * DOMINANT_PERCENT) {
        prefix_group_t inner[SHOWN] = {0};
        parent = groups[0];
        size_t count = largest_children(self, &parent, inner);
        if (inner[0].len == parent.len) { /* its direct keys outweigh every child */
            break;
        }
        shown = count;
        memcpy(groups, inner, sizeof groups);
    }
    for (size_t i = 0; i < shown; i++) {
        buf_text(out, i ? ", " : "");
        json_write_slice(&(json_writer_t){.out = out}, NULL, name_of(self, &groups[i]));
        append_size(out, (double)bytes * groups[i].bytes / all);
    }
}
