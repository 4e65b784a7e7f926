#include "store/etcd/bolt_read.h"

enum {
    PAGE_BYTES_MIN = 1024,
    /* from 1 KiB to 16 MiB; tried to locate the second meta page if the first is damaged */
    PAGE_SIZES = 15,
    META_BYTES = sizeof(bolt_page_t) + sizeof(bolt_meta_t)
};

/* ---- metas ---- */

static bool read_meta(slice_t file, size_t offset, bolt_meta_t *meta)
{
    if (offset > file.len || file.len - offset < META_BYTES) {
        return false;
    }
    memcpy(meta, file.data + offset + sizeof(bolt_page_t), sizeof *meta);
    return meta->magic == BOLT_MAGIC && meta->version == BOLT_VERSION &&
           meta->checksum == bolt_meta_checksum(meta) && meta->page_bytes >= PAGE_BYTES_MIN;
}

static bool newest_meta(slice_t file, bolt_meta_t *meta)
{
    bolt_meta_t second;
    if (read_meta(file, 0, meta)) {
        if (read_meta(file, meta->page_bytes, &second) && second.txid > meta->txid) {
            *meta = second;
        }
        return true;
    }
    for (size_t i = 0; i < PAGE_SIZES; i++) {
        if (read_meta(file, (size_t)PAGE_BYTES_MIN << i, meta)) {
            return true;
        }
    }
    return false;
}

int bolt_open(bolt_t *self, slice_t file, const char **why)
{
    bolt_meta_t meta;
    if (!newest_meta(file, &meta)) {
        *why = "invalid database";
        return BOLT_MALFORMED;
    }
    if (meta.pages > file.len / meta.page_bytes) {
        *why = "the file is truncated: it is shorter than the database that it contains";
        return BOLT_MALFORMED;
    }
    *self = (bolt_t){.file = file,
                     .page_bytes = meta.page_bytes,
                     .pages = meta.pages,
                     .root = meta.root,
                     .freelist = meta.freelist,
                     .is_modified = meta.txid > BOLT_FIRST_TXID};
    return 0;
}

uint64_t bolt_expected_bytes(slice_t file)
{
    bolt_meta_t meta;
    if (!newest_meta(file, &meta)) {
        return 0;
    }
    return meta.pages > UINT64_MAX / meta.page_bytes ? UINT64_MAX : meta.pages * meta.page_bytes;
}

bool bolt_ends_in_first_page(slice_t file)
{
    const struct {
        bolt_page_t page;
        uint32_t magic, version;
    } start = {{.flags = BOLT_META}, BOLT_MAGIC, BOLT_VERSION};
    return file.len > 0 && file.len < META_BYTES &&
           memcmp(file.data, &start, file.len < sizeof start ? file.len : sizeof start) == 0;
}

bool bolt_page_bytes(const bolt_t *self, uint64_t id, slice_t *bytes)
{
    bolt_page_t header;
    if (id < 2 || id >= self->pages) {
        return false;
    }
    const uint8_t *page = self->file.data + id * self->page_bytes;
    memcpy(&header, page, sizeof header);
    if (header.id != id || header.overflow >= self->pages - id) {
        return false;
    }
    *bytes = slice(page, (1 + (size_t)header.overflow) * self->page_bytes);
    return true;
}

/* ---- cursors ---- */

static int push(bolt_cursor_t *self, slice_t bytes)
{
    bolt_node_t node;
    if (self->depth == BOLT_DEPTH_MAX || !bolt_node(bytes, &node)) {
        return BOLT_MALFORMED;
    }
    /* Only a root leaf may be empty. Otherwise, a cursor could visit pages endlessly without reaching a row. */
    if (node.count == 0 && (self->depth || !node.is_leaf)) {
        return BOLT_MALFORMED;
    }
    self->levels[self->depth].node = node;
    self->levels[self->depth].next = 0;
    self->depth++;
    return 0;
}

static int push_page(bolt_cursor_t *self, uint64_t id)
{
    slice_t bytes;
    return bolt_page_bytes(self->bolt, id, &bytes) ? push(self, bytes) : BOLT_MALFORMED;
}

int bolt_buckets(const bolt_t *self, bolt_cursor_t *cursor)
{
    cursor->bolt = self;
    cursor->depth = 0;
    cursor->has_last = false;
    return push_page(cursor, self->root);
}

int bolt_enter(const bolt_t *self, const bolt_row_t *bucket, bolt_cursor_t *cursor)
{
    bolt_bucket_t header;
    if (!bucket->is_bucket || bucket->value.len < sizeof header) {
        return BOLT_MALFORMED;
    }
    memcpy(&header, bucket->value.data, sizeof header);
    cursor->bolt = self;
    cursor->depth = 0;
    cursor->has_last = false;
    return header.root ? push_page(cursor, header.root)
                       : push(cursor, slice_skip(bucket->value, sizeof header));
}

int bolt_next(bolt_cursor_t *self, bolt_row_t *row)
{
    while (self->depth) {
        size_t top = self->depth - 1;
        const bolt_node_t *node = &self->levels[top].node;
        if (self->levels[top].next == node->count) {
            self->depth--;
            continue;
        }
        size_t index = self->levels[top].next++;
        if (!node->is_leaf) {
            slice_t key;
            uint64_t child;
            if (!bolt_node_child(node, index, &key, &child) || push_page(self, child)) {
                return BOLT_MALFORMED;
            }
            continue;
        }
        if (!bolt_node_row(node, index, row) ||
            (self->has_last && slice_compare(self->last, row->key) >= 0)) {
            return BOLT_MALFORMED;
        }
        self->has_last = true;
        self->last = row->key;
        return 0;
    }
    return BOLT_END;
}

int bolt_find(const bolt_t *self, const char *name, bolt_cursor_t *cursor)
{
    bolt_row_t row;
    int rc = bolt_buckets(self, cursor);
    while (rc == 0 && (rc = bolt_next(cursor, &row)) == 0) {
        if (row.is_bucket && slice_equal(row.key, slice_str(name))) {
            return bolt_enter(self, &row, cursor);
        }
    }
    return rc;
}

int bolt_get(const bolt_t *self, const char *bucket, slice_t key, slice_t *value)
{
    bolt_cursor_t cursor;
    bolt_row_t row;
    int rc = bolt_find(self, bucket, &cursor);
    while (rc == 0 && (rc = bolt_next(&cursor, &row)) == 0) {
        if (slice_equal(row.key, key)) {
            *value = row.value;
            return 0;
        }
    }
    return rc;
}
