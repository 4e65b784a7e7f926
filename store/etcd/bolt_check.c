/* As in bbolt, each tree is checked in three passes: its pages, its key order, and then its nested buckets. A broken
 * reference stops the check, because all pages below it would be reported as unreachable.
 *
 * Separate passes only matter for the order of the errors, and each reads the whole file. So a quick check combines
 * the first two, and they run separately only if it finds anything. */
#include "store/etcd/bolt_check.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/xalloc.h"

enum { FREE = 1, REACHED = 2, BUCKET_NESTING_MAX = 8 /* etcd has one level */ };

typedef struct {
    const bolt_t *bolt;
    uint8_t *pages; /* FREE and REACHED flags for each page */
    buf_t *errors;
    size_t count;
    bool is_quick; /* pages and key order are checked in one pass, up to the first error */
    bool is_stopped;
    uint64_t stack[BOLT_DEPTH_MAX]; /* the path from the root of the tree */
    size_t depth;
} bolt_checker_t;

/* The buckets of a tree. */
typedef struct {
    bolt_row_t *items;
    size_t count, capacity;
} bolt_bucket_list_t;

/* ---- errors ---- */

/* Counts an error and starts its line. Returns false if no more lines may be added. */
static bool begin_error(bolt_checker_t *self)
{
    self->count++;
    self->is_stopped = self->is_stopped || self->is_quick || self->count >= BOLT_ERRORS_MAX;
    if (self->count > BOLT_ERROR_LINES) {
        return false;
    }
    if (self->count > 1) {
        buf_byte(self->errors, '\n');
    }
    return true;
}

static void print_stack(bolt_checker_t *self)
{
    for (size_t i = 0; i < self->depth; i++) {
        buf_printf(self->errors, "%s%" PRIu64, i ? " " : "[", self->stack[i]);
    }
    buf_byte(self->errors, ']');
}

static void print_hex(bolt_checker_t *self, slice_t key)
{
    for (size_t i = 0; i < key.len; i++) {
        buf_printf(self->errors, "%02x", key.data[i]);
    }
}

/* "page 5: <text> (stack: [3 5])" */
static void page_error(bolt_checker_t *self, uint64_t id, const char *text)
{
    if (begin_error(self)) {
        buf_printf(self->errors, "page %" PRIu64 ": %s (stack: ", id, text);
        print_stack(self);
        buf_byte(self->errors, ')');
    }
}

static void stop_with_error(bolt_checker_t *self, uint64_t id, const char *text)
{
    page_error(self, id, text);
    self->is_stopped = true;
}

/* ---- free pages ---- */

static int compare_ids(const void *a, const void *b)
{
    const uint64_t *left = a;
    const uint64_t *right = b;
    return *left < *right ? -1 : *left > *right;
}

static void mark_free(bolt_checker_t *self, uint64_t *ids, size_t count)
{
    qsort(ids, count, sizeof *ids, compare_ids);
    for (size_t i = 0; i < count; i++) {
        if (i > 0 && ids[i] == ids[i - 1] && begin_error(self)) {
            buf_printf(self->errors, "page %" PRIu64 ": already freed", ids[i]);
        }
        if (ids[i] < self->bolt->pages) {
            self->pages[ids[i]] |= FREE;
        }
    }
}

static void read_freelist(bolt_checker_t *self)
{
    uint64_t id = self->bolt->freelist;
    bolt_page_t header;
    slice_t bytes;
    if (id == BOLT_NO_FREELIST) {
        return;
    }
    if (!bolt_page_bytes(self->bolt, id, &bytes)) {
        stop_with_error(self, id, "the freelist page does not exist");
        return;
    }
    memcpy(&header, bytes.data, sizeof header);
    slice_t rest = slice_skip(bytes, sizeof header);
    uint64_t count = header.count;
    if (count == UINT16_MAX) { /* the real count is in the first element */
        memcpy(&count, rest.data, sizeof count);
        rest = slice_skip(rest, sizeof count);
    }
    if (header.flags != BOLT_FREELIST || count > rest.len / sizeof count) {
        stop_with_error(self, id, "not a valid freelist page");
        return;
    }
    memset(self->pages + id, REACHED, 1 + (size_t)header.overflow);
    uint64_t *ids = xcalloc(count + 1, sizeof *ids);
    memcpy(ids, rest.data, count * sizeof *ids);
    mark_free(self, ids, count);
    free(ids);
}

/* Reports pages that are neither reachable nor free. Without a freelist, all unreachable pages count as free. */
static void find_unreachable(bolt_checker_t *self)
{
    for (uint64_t id = 0; id < self->bolt->pages && !self->is_stopped; id++) {
        if (self->bolt->freelist != BOLT_NO_FREELIST && self->pages[id] == 0 && begin_error(self)) {
            buf_printf(self->errors, "page %" PRIu64 ": unreachable unfreed", id);
        }
    }
}

/* ---- pages of a tree ---- */

static void mark_reached(bolt_checker_t *self, uint64_t id, slice_t bytes)
{
    for (uint64_t i = id; i < id + bytes.len / self->bolt->page_bytes; i++) {
        if (self->pages[i] & REACHED) {
            page_error(self, i, "multiple references");
        }
        self->pages[i] |= REACHED;
    }
    if ((self->pages[id] & FREE) && begin_error(self)) {
        buf_printf(self->errors, "page %" PRIu64 ": reachable freed", id);
    }
}

/* Parses a branch or leaf. Returns false if the check must stop. */
static bool read_node(bolt_checker_t *self, uint64_t id, slice_t bytes, bolt_node_t *node)
{
    if (!bolt_node(bytes, node)) {
        stop_with_error(self, id, "neither a branch page nor a leaf page");
    } else if (node->count == 0 && (self->depth > 1 || !node->is_leaf)) {
        stop_with_error(self, id, "the page is empty");
    }
    return !self->is_stopped;
}

static void reach(bolt_checker_t *self, uint64_t id)
{
    bolt_node_t node;
    slice_t bytes;
    if (self->depth == BOLT_DEPTH_MAX) {
        stop_with_error(self, id, "the tree is too deep");
        return;
    }
    self->stack[self->depth++] = id;
    if (!bolt_page_bytes(self->bolt, id, &bytes)) {
        stop_with_error(self, id, "the page does not exist");
    } else {
        mark_reached(self, id, bytes);
        if (read_node(self, id, bytes, &node) && !node.is_leaf) {
            for (size_t i = 0; i < node.count && !self->is_stopped; i++) {
                slice_t key;
                uint64_t child;
                if (bolt_node_child(&node, i, &key, &child)) {
                    reach(self, child);
                } else {
                    stop_with_error(self, id, "a key extends beyond the page");
                }
            }
        }
    }
    self->depth--;
}

/* ---- keys of a tree ---- */

/* The range in which the next key must lie. */
typedef struct {
    bool has_last, has_end;
    slice_t last; /* the previous key, or the parent's key */
    slice_t end;  /* the parent's next key */
} key_bounds_t;

static void order_error(bolt_checker_t *self, uint64_t id, size_t index, bool is_leaf, slice_t key)
{
    buf_printf(self->errors, "key[%zu]=(hex)", index);
    print_hex(self, key);
    buf_printf(self->errors, " on %s page(%" PRIu64 ") needs to be ", is_leaf ? "leaf" : "branch",
               id);
}

static void check_key(bolt_checker_t *self, uint64_t id, size_t index, bool is_leaf, slice_t key,
                      const key_bounds_t *bounds)
{
    int order = bounds->has_last ? slice_compare(bounds->last, key) : -1;
    if (index == 0 && order > 0 && begin_error(self)) {
        buf_text(self->errors, "the first ");
        order_error(self, id, index, is_leaf, key);
        buf_text(self->errors, ">= the key in the ancestor (");
        print_hex(self, bounds->last);
        buf_text(self->errors, "). Stack: ");
        print_stack(self);
    }
    if (index > 0 && order >= 0 && begin_error(self)) {
        order_error(self, id, index, is_leaf, key);
        buf_printf(self->errors, "> (found %s) than previous element (hex)", order ? "<" : "=");
        print_hex(self, bounds->last);
        buf_text(self->errors, ". Stack: ");
        print_stack(self);
    }
    if (bounds->has_end && slice_compare(key, bounds->end) >= 0 && begin_error(self)) {
        order_error(self, id, index, is_leaf, key);
        buf_text(self->errors, "< than key of the next element in ancestor (hex)");
        /* the wrong key, but bbolt prints it too */
        print_hex(self, bounds->has_last ? bounds->last : slice(NULL, 0));
        buf_text(self->errors, ". Pages stack: ");
        print_stack(self);
    }
}

static void check_rows(bolt_checker_t *self, uint64_t id, const bolt_node_t *node,
                       key_bounds_t *bounds, bolt_bucket_list_t *buckets)
{
    for (size_t i = 0; i < node->count && !self->is_stopped; i++) {
        bolt_row_t row;
        if (!bolt_node_row(node, i, &row)) {
            stop_with_error(self, id, "a row extends beyond the page");
            return;
        }
        check_key(self, id, i, true, row.key, bounds);
        bounds->has_last = true;
        bounds->last = row.key;
        if (row.is_bucket) {
            buckets->items = xgrow(buckets->items, &buckets->capacity, buckets->count + 1,
                                   sizeof *buckets->items);
            buckets->items[buckets->count++] = row;
        }
    }
}

/* Checks the key order of a subtree whose pages have been validated, unless the check is quick. Sets bounds->last to
 * its last key. */
static void check_order(bolt_checker_t *self, uint64_t id, key_bounds_t *bounds,
                        bolt_bucket_list_t *buckets)
{
    bolt_node_t node;
    slice_t bytes;
    if (self->depth == BOLT_DEPTH_MAX || !bolt_page_bytes(self->bolt, id, &bytes)) {
        self->is_stopped = true;
        return;
    }
    self->stack[self->depth++] = id;
    if (self->is_quick) {
        mark_reached(self, id, bytes);
    }
    if (!read_node(self, id, bytes, &node)) {
        self->is_stopped = true;
    } else if (node.is_leaf) {
        check_rows(self, id, &node, bounds, buckets);
    } else {
        for (size_t i = 0; i < node.count && !self->is_stopped; i++) {
            key_bounds_t below = {.has_last = true, .has_end = bounds->has_end, .end = bounds->end};
            uint64_t child;
            uint64_t next;
            if (!bolt_node_child(&node, i, &below.last, &child)) {
                self->is_stopped = true;
                break;
            }
            check_key(self, child, i, false, below.last, bounds);
            if (i + 1 < node.count) {
                below.has_end = bolt_node_child(&node, i + 1, &below.end, &next);
            }
            check_order(self, child, &below, buckets);
            bounds->has_last = true;
            bounds->last = below.last;
        }
    }
    self->depth--;
}

/* ---- buckets ---- */

static void check_tree(bolt_checker_t *self, uint64_t root, size_t nesting);

static void check_bucket(bolt_checker_t *self, const bolt_row_t *row, size_t nesting)
{
    bolt_bucket_t header;
    if (row->value.len < sizeof header) {
        stop_with_error(self, 0, "a bucket has no header");
        return;
    }
    memcpy(&header, row->value.data, sizeof header);
    if (header.root) {
        check_tree(self, header.root, nesting + 1);
        return;
    }
    /* bbolt does not check inline buckets. They are checked here so that later iteration cannot fail. */
    bolt_node_t node;
    key_bounds_t bounds = {0};
    bolt_bucket_list_t none = {0};
    if (!bolt_node(slice_skip(row->value, sizeof header), &node) || !node.is_leaf) {
        stop_with_error(self, 0, "an inline bucket is not a leaf page");
        return;
    }
    check_rows(self, 0, &node, &bounds, &none);
    free(none.items);
}

static void check_tree(bolt_checker_t *self, uint64_t root, size_t nesting)
{
    key_bounds_t bounds = {0};
    bolt_bucket_list_t buckets = {0};
    if (nesting > BUCKET_NESTING_MAX) {
        stop_with_error(self, root, "buckets are nested too deeply");
        return;
    }
    if (!self->is_quick) {
        reach(self, root);
    }
    if (!self->is_stopped) {
        check_order(self, root, &bounds, &buckets);
    }
    for (size_t i = 0; i < buckets.count && !self->is_stopped; i++) {
        check_bucket(self, &buckets.items[i], nesting);
    }
    free(buckets.items);
}

static bolt_checker_t run_check(const bolt_t *self, bool is_quick, buf_t *errors)
{
    bolt_checker_t check = {
        .bolt = self, .pages = xcalloc(self->pages + 2, 1), .errors = errors, .is_quick = is_quick};
    read_freelist(&check);
    check.pages[0] |= REACHED;
    check.pages[1] |= REACHED;
    if (!check.is_stopped) {
        check_tree(&check, self->root, 0);
    }
    if (!check.is_stopped) {
        find_unreachable(&check);
    }
    free(check.pages);
    check.pages = NULL;
    return check;
}

size_t bolt_check(const bolt_t *self, buf_t *errors)
{
    buf_t ignored = {0};
    bool is_intact = !run_check(self, true, &ignored).is_stopped;
    buf_deinit(&ignored);
    return is_intact ? 0 : run_check(self, false, errors).count;
}
