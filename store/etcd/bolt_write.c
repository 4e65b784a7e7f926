/* The tree is built bottom-up. Each full leaf is written, and its first key is added to the level above, which in turn
 * is written as a branch when it is full. etcd fails on a branch with fewer than two children, so two are always held
 * back for the next branch. */
#include "store/etcd/bolt_write.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "store/etcd/bolt_format.h"

enum { LEVELS_MAX = 16, BUCKETS_MAX = 16, FIRST_PAGE = 2, CHILDREN_MIN = 2 };

/* The children of a branch that has not been written yet. */
typedef struct {
    struct {
        uint64_t page;
        size_t key_len;
    } * items;
    size_t count, capacity;
    buf_t keys; /* their keys, concatenated */
} bolt_level_t;

struct bolt_writer {
    bool is_measuring;
    bolt_layout_t layout;
    uint64_t next_page;
    buf_t pages;
    /* The leaf that is being filled. */
    bolt_leaf_t *leaf;
    size_t leaf_count, leaf_capacity;
    buf_t leaf_data; /* keys and values; only the first key while measuring */
    size_t leaf_bytes;
    bolt_level_t levels[LEVELS_MAX];
    struct {
        const char *name;
        uint64_t root;
    } buckets[BUCKETS_MAX];
    size_t bucket_count;
};

uint64_t bolt_meta_checksum(const bolt_meta_t *meta)
{
    uint8_t bytes[sizeof *meta];
    memcpy(bytes, meta, sizeof bytes);
    uint64_t sum = 0xcbf29ce484222325u;
    for (size_t i = 0; i < offsetof(bolt_meta_t, checksum); i++) {
        sum = (sum ^ bytes[i]) * 0x100000001b3u;
    }
    return sum;
}

/* ---- pages ---- */

/* Allocates a page for `bytes` bytes, writes its header, zeroes its padding and sets *id_p. The caller fills in the
 * rest. Returns NULL while measuring. */
static uint8_t *begin_page(bolt_writer_t *self, uint16_t flags, size_t count, size_t bytes,
                           uint64_t *id_p)
{
    size_t pages = (bytes + BOLT_PAGE_BYTES - 1) / BOLT_PAGE_BYTES;
    bolt_page_t header = {.id = self->next_page,
                          .flags = flags,
                          .count = (uint16_t)count,
                          .overflow = (uint32_t)pages - 1};
    *id_p = self->next_page;
    self->next_page += pages;
    if (self->is_measuring) {
        return NULL;
    }
    uint8_t *page = buf_reserve(&self->pages, pages * BOLT_PAGE_BYTES);
    buf_advance(&self->pages, pages * BOLT_PAGE_BYTES);
    memset(page + bytes, 0, pages * BOLT_PAGE_BYTES - bytes);
    memcpy(page, &header, sizeof header);
    return page;
}

static void write_metas(bolt_writer_t *self)
{
    bolt_meta_t meta = {.magic = BOLT_MAGIC,
                        .version = BOLT_VERSION,
                        .page_bytes = BOLT_PAGE_BYTES,
                        .root = self->layout.root,
                        .freelist = BOLT_NO_FREELIST,
                        .pages = self->layout.pages};
    self->next_page = 0;
    for (uint64_t id = 0; id < FIRST_PAGE; id++) {
        uint8_t *page = begin_page(self, BOLT_META, 0, sizeof(bolt_page_t) + sizeof meta, &id);
        meta.txid = BOLT_FIRST_TXID - id;
        meta.checksum = bolt_meta_checksum(&meta);
        memcpy(page + sizeof(bolt_page_t), &meta, sizeof meta);
    }
}

bolt_writer_t *bolt_writer_new(const bolt_layout_t *layout)
{
    bolt_writer_t *self = xcalloc(1, sizeof *self);
    self->is_measuring = layout == NULL;
    self->next_page = FIRST_PAGE;
    if (layout) {
        self->layout = *layout;
        write_metas(self);
    }
    return self;
}

void bolt_writer_destroy(bolt_writer_t **self_p)
{
    bolt_writer_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    for (size_t i = 0; i < LEVELS_MAX; i++) {
        free(self->levels[i].items);
        buf_deinit(&self->levels[i].keys);
    }
    free(self->leaf);
    buf_deinit(&self->leaf_data);
    buf_deinit(&self->pages);
    free(self);
}

buf_t *bolt_writer_pages(bolt_writer_t *self)
{
    return &self->pages;
}

/* ---- branches ---- */

static size_t branch_bytes(const bolt_level_t *level, size_t count)
{
    size_t bytes = sizeof(bolt_page_t);
    for (size_t i = 0; i < count; i++) {
        bytes += sizeof(bolt_branch_t) + level->items[i].key_len;
    }
    return bytes;
}

static void fill_branch(uint8_t *page, const bolt_level_t *level, size_t count)
{
    size_t data = sizeof(bolt_page_t) + count * sizeof(bolt_branch_t);
    for (size_t i = 0, key = 0; i < count; i++) {
        size_t at = sizeof(bolt_page_t) + i * sizeof(bolt_branch_t);
        size_t key_len = level->items[i].key_len;
        bolt_branch_t element = {.pos = (uint32_t)(data + key - at),
                                 .key_len = (uint32_t)key_len,
                                 .child = level->items[i].page};
        memcpy(page + at, &element, sizeof element);
        memcpy(page + data + key, level->keys.data + key, key_len);
        key += key_len;
    }
}

static void add_child(bolt_writer_t *self, size_t depth, slice_t key, uint64_t page);

/* Writes the first `count` children as a branch, and adds it to the level above. */
static void write_branch(bolt_writer_t *self, size_t depth, size_t count)
{
    bolt_level_t *level = &self->levels[depth];
    uint64_t id = 0;
    uint8_t *page = begin_page(self, BOLT_BRANCH, count, branch_bytes(level, count), &id);
    if (page) {
        fill_branch(page, level, count);
    }
    add_child(self, depth + 1, slice(level->keys.data, level->items[0].key_len), id);
    size_t keys = 0;
    for (size_t i = 0; i < count; i++) {
        keys += level->items[i].key_len;
    }
    level->count -= count;
    level->keys.len -= keys;
    memmove(level->items, level->items + count, level->count * sizeof *level->items);
    memmove(level->keys.data, level->keys.data + keys, level->keys.len);
}

static void add_child(bolt_writer_t *self, size_t depth, slice_t key, uint64_t page)
{
    assert(depth < LEVELS_MAX);
    bolt_level_t *level = &self->levels[depth];
    level->items = xgrow(level->items, &level->capacity, level->count + 1, sizeof *level->items);
    level->items[level->count].page = page;
    level->items[level->count].key_len = key.len;
    level->count++;
    buf_append(&level->keys, key.data, key.len);
    if (level->count >= (size_t)2 * CHILDREN_MIN &&
        branch_bytes(level, level->count) > BOLT_PAGE_BYTES) {
        write_branch(self, depth, level->count - CHILDREN_MIN);
    }
}

/* ---- leaves ---- */

static void fill_leaf(uint8_t *page, const bolt_writer_t *self)
{
    size_t data = sizeof(bolt_page_t) + self->leaf_count * sizeof(bolt_leaf_t);
    memcpy(page + data, self->leaf_data.data, self->leaf_data.len);
    for (size_t i = 0; i < self->leaf_count; i++) {
        size_t at = sizeof(bolt_page_t) + i * sizeof(bolt_leaf_t);
        bolt_leaf_t element = self->leaf[i];
        element.pos = (uint32_t)(data - at);
        memcpy(page + at, &element, sizeof element);
        data += element.key_len + element.value_len;
    }
}

/* Returns the page id. */
static uint64_t write_leaf(bolt_writer_t *self)
{
    uint64_t id = 0;
    uint8_t *page = begin_page(self, BOLT_LEAF, self->leaf_count, self->leaf_bytes, &id);
    if (page && self->leaf_count) {
        fill_leaf(page, self);
    }
    return id;
}

static void end_leaf(bolt_writer_t *self)
{
    uint64_t id = write_leaf(self);
    add_child(self, 0, slice(self->leaf_data.data, self->leaf_count ? self->leaf[0].key_len : 0),
              id);
    self->leaf_count = 0;
    self->leaf_bytes = sizeof(bolt_page_t);
    buf_clear(&self->leaf_data);
}

static void add(bolt_writer_t *self, uint32_t flags, slice_t key, slice_t value)
{
    assert(key.len > 0 && key.len <= BOLT_KEY_BYTES_MAX && value.len < INT32_MAX);
    size_t bytes = sizeof(bolt_leaf_t) + key.len + value.len;
    if (self->leaf_count && self->leaf_bytes + bytes > BOLT_PAGE_BYTES) {
        end_leaf(self);
    }
    self->leaf = xgrow(self->leaf, &self->leaf_capacity, self->leaf_count + 1, sizeof *self->leaf);
    self->leaf[self->leaf_count++] = (bolt_leaf_t){
        .flags = flags, .key_len = (uint32_t)key.len, .value_len = (uint32_t)value.len};
    self->leaf_bytes += bytes;
    if (!self->is_measuring) {
        buf_append(&self->leaf_data, key.data, key.len);
        buf_append(&self->leaf_data, value.data, value.len);
    } else if (self->leaf_count == 1) {
        buf_append(&self->leaf_data, key.data, key.len);
    }
}

/* ---- buckets ---- */

/* Writes the remaining pages of a tree, bottom-up. Returns the root's page id. */
static uint64_t end_tree(bolt_writer_t *self)
{
    end_leaf(self);
    size_t depth = 0;
    while (self->levels[depth].count > 1) {
        write_branch(self, depth, self->levels[depth].count);
        depth++;
    }
    assert(self->levels[depth].count == 1);
    self->levels[depth].count = 0;
    buf_clear(&self->levels[depth].keys);
    return self->levels[depth].items[0].page;
}

static void end_bucket(bolt_writer_t *self)
{
    if (self->bucket_count) {
        self->buckets[self->bucket_count - 1].root = end_tree(self);
    }
}

void bolt_writer_bucket(bolt_writer_t *self, const char *name)
{
    end_bucket(self);
    assert(self->bucket_count < BUCKETS_MAX);
    self->buckets[self->bucket_count++].name = name;
    self->leaf_bytes = sizeof(bolt_page_t);
}

void bolt_writer_add(bolt_writer_t *self, slice_t key, slice_t value)
{
    add(self, 0, key, value);
}

void bolt_writer_end(bolt_writer_t *self, bolt_layout_t *layout)
{
    end_bucket(self);
    self->leaf_bytes = sizeof(bolt_page_t);
    for (size_t i = 0; i < self->bucket_count; i++) {
        bolt_bucket_t bucket = {.root = self->buckets[i].root};
        add(self, BOLT_IS_BUCKET, slice_str(self->buckets[i].name), slice(&bucket, sizeof bucket));
    }
    uint64_t root = end_tree(self);
    *layout = (bolt_layout_t){.pages = self->next_page, .root = root};
    assert(self->is_measuring ||
           (layout->pages == self->layout.pages && layout->root == self->layout.root));
}
