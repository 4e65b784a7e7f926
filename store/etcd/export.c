#include "store/etcd/export.h"

#include <assert.h>
#include <openssl/evp.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/limits.h"
#include "store/etcd/bolt_write.h"
#include "store/etcd/export_rows.h"
#include "store/mvcc/read/mvcc_rows.h"

/* The parts of the file, in order. */
typedef enum { BEFORE_KEYS, KEYS, LEASES, AFTER_LEASES, ALL_DONE } export_part_t;

struct etcd_export {
    const kv_reader_t *reader;
    mvcc_head_t head;
    bolt_writer_t *writer;
    bool is_measured;
    bolt_layout_t layout;
    export_part_t part;
    mvcc_rows_t *rows;
    int64_t lease; /* the id at which to resume */
    size_t leases_left;
    EVP_MD_CTX *digest;
};

etcd_export_t *etcd_export_new(const kv_reader_t *reader, const mvcc_head_t *head)
{
    etcd_export_t *self = xcalloc(1, sizeof *self);
    self->reader = reader;
    self->head = *head;
    self->writer = bolt_writer_new(NULL);
    self->digest = EVP_MD_CTX_new();
    int ok = self->digest && EVP_DigestInit_ex(self->digest, EVP_sha256(), NULL);
    assert(ok); /* fails only if memory is exhausted */
    (void)ok;
    return self;
}

void etcd_export_destroy(etcd_export_t **self_p)
{
    etcd_export_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        mvcc_rows_destroy(&self->rows);
        bolt_writer_destroy(&self->writer);
        EVP_MD_CTX_free(self->digest);
        free(self);
    }
}

buf_t *etcd_export_out(etcd_export_t *self)
{
    return bolt_writer_pages(self->writer);
}

uint64_t etcd_export_bytes(const etcd_export_t *self)
{
    return self->is_measured ? self->layout.pages * BOLT_PAGE_BYTES : 0;
}

/* ---- rows ---- */

static int add_keys(etcd_export_t *self, const export_budget_t *budget)
{
    if (!self->rows) {
        self->rows = mvcc_rows_new(self->reader, &self->head, LIMIT_UNLOGGED_BYTES);
        if (!self->is_measured) {
            mvcc_rows_lengths_only(self->rows);
        }
        bolt_writer_bucket(self->writer, ETCD_KEY);
    }
    mvcc_row_t row;
    size_t rows_left = budget->rows;
    int rc = 0;
    while (etcd_export_out(self)->len < budget->bytes) {
        rc = mvcc_rows_next(self->rows, &rows_left, &row);
        if (rc) {
            break;
        }
        uint8_t key[ETCD_TOMBSTONE_BYTES];
        etcd_revision_t place = {
            .main = row.at.revision, .sub = row.at.sub, .is_delete = row.is_delete};
        bolt_writer_add(self->writer, slice(key, etcd_revision_write(key, &place)), row.kv);
    }
    if (rc == KV_ABSENT) {
        mvcc_rows_destroy(&self->rows);
        bolt_writer_bucket(self->writer, ETCD_LEASE);
        self->lease = 0;
        return 0;
    }
    return rc ? rc : MVCC_MORE_WORK;
}

static int add_lease(void *context, const mvcc_lease_t *lease)
{
    etcd_export_t *self = context;
    self->lease = lease->id;
    if (self->leases_left == 0) {
        return MVCC_MORE_WORK;
    }
    self->leases_left--;
    export_lease(self->writer, lease);
    return 0;
}

/* Adds as much of the current part as the budget allows. */
static int add_part(etcd_export_t *self, const export_budget_t *budget)
{
    switch (self->part) {
    case BEFORE_KEYS: return export_before_keys(self->writer, self->reader);
    case KEYS: return add_keys(self, budget);
    case LEASES:
        self->leases_left = budget->rows;
        return mvcc_leases(self->reader, self->lease, add_lease, self);
    case AFTER_LEASES: return export_after_leases(self->writer, self->reader, &self->head);
    case ALL_DONE: break;
    }
    assert(!"called again after the end");
    return 0;
}

/* ---- passes ---- */

static void digest(etcd_export_t *self, size_t from)
{
    buf_t *out = etcd_export_out(self);
    EVP_DigestUpdate(self->digest, out->data + from, out->len - from);
    if (self->part == ALL_DONE) {
        EVP_DigestFinal_ex(self->digest, buf_reserve(out, EXPORT_HASH_BYTES), NULL);
        buf_advance(out, EXPORT_HASH_BYTES);
    }
}

static void begin_to_write(etcd_export_t *self)
{
    bolt_writer_end(self->writer, &self->layout);
    bolt_writer_destroy(&self->writer);
    self->writer = bolt_writer_new(&self->layout);
    self->is_measured = true;
    self->part = BEFORE_KEYS;
    digest(self, 0); /* the new writer has already produced the meta pages */
}

static void end(etcd_export_t *self)
{
    bolt_layout_t layout;
    bolt_writer_end(self->writer, &layout);
}

int etcd_export_step(etcd_export_t *self, export_budget_t budget)
{
    size_t before = etcd_export_out(self)->len;
    int rc = add_part(self, &budget);
    if (rc < 0 || (rc && rc != MVCC_MORE_WORK)) {
        return rc;
    }
    self->part += rc == 0;
    if (self->part == ALL_DONE && !self->is_measured) {
        begin_to_write(self);
        return MVCC_MORE_WORK;
    }
    if (self->part == ALL_DONE) {
        end(self);
    }
    if (self->is_measured) {
        digest(self, before);
    }
    return self->part == ALL_DONE ? 0 : MVCC_MORE_WORK;
}
