#include "store/etcd/export.h"

#include <assert.h>
#include <membership.pb-c.h>
#include <openssl/evp.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/zmq/native_event.h"
#include "store/etcd/bolt_write.h"
#include "store/etcd/description.h"
#include "store/etcd/export_rows.h"
#include "store/mvcc/read/mvcc_age.h"
#include "store/mvcc/read/mvcc_rows.h"

/* The parts of the file, in order. The first only reads, and only for a follower. */
typedef enum {
    LEASES_DIGEST,
    BEFORE_KEYS,
    KEYS,
    LEASES,
    AFTER_LEASES,
    DESCRIPTION,
    DETAILS,
    ALL_DONE
} export_part_t;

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
    description_t description;
    uint64_t backup_epoch;
    bool is_for_follower, has_checkpoints;
    uint64_t known_leases; /* the digest of those that the follower has */
    int64_t detailed;      /* the last revision whose details were read */
    buf_t details, last_details;
};

etcd_export_t *etcd_export_new(const kv_reader_t *reader, const mvcc_head_t *head)
{
    etcd_export_t *self = xcalloc(1, sizeof *self);
    self->reader = reader;
    self->head = *head;
    self->part = BEFORE_KEYS;
    self->writer = bolt_writer_new(NULL);
    self->digest = EVP_MD_CTX_new();
    int ok = self->digest && EVP_DigestInit_ex(self->digest, EVP_sha256(), NULL);
    assert(ok); /* fails only if memory is exhausted */
    (void)ok;
    return self;
}

void etcd_export_for_follower(etcd_export_t *self, int64_t after, uint64_t leases_digest,
                              uint64_t time_ms)
{
    self->is_for_follower = true;
    self->part = LEASES_DIGEST;
    self->known_leases = leases_digest;
    self->description = (description_t){.after = after > 0 ? after : 0, .time_ms = time_ms};
}

void etcd_export_set_backup_epoch(etcd_export_t *self, uint64_t epoch)
{
    self->backup_epoch = epoch;
}

void etcd_export_set_checkpoints(etcd_export_t *self, bool are_included)
{
    self->has_checkpoints = are_included;
}

void etcd_export_destroy(etcd_export_t **self_p)
{
    etcd_export_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        mvcc_rows_destroy(&self->rows);
        bolt_writer_destroy(&self->writer);
        EVP_MD_CTX_free(self->digest);
        buf_deinit(&self->details);
        buf_deinit(&self->last_details);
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

int etcd_export_history_id(const kv_reader_t *reader, uint64_t *id)
{
    Quoral__Configuration *members = NULL;
    int rc = export_read_members(reader, &members);
    if (rc < 0) {
        return rc;
    }
    *id = members->n_history ? members->history[members->n_history - 1] : 0;
    quoral__configuration__free_unpacked(members, NULL);
    return 0;
}

/* ---- rows ---- */

/* Returns the first revision to export, or 0 for all. A file that cannot continue the chain has no changes. */
static int64_t first_revision(const etcd_export_t *self)
{
    int64_t after = self->description.after;
    bool can_continue = after >= self->head.compacted && after <= self->head.revision;
    return after == 0 ? 0 : (can_continue ? after : self->head.revision) + 1;
}

static int add_keys(etcd_export_t *self, const export_budget_t *budget)
{
    if (!self->rows) {
        self->rows = mvcc_rows_new(self->reader, &self->head, LIMIT_UNLOGGED_BYTES);
        if (!self->is_measured) {
            mvcc_rows_lengths_only(self->rows);
        }
        if (first_revision(self)) {
            mvcc_rows_start_at(self->rows, first_revision(self));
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
    if (self->part == LEASES_DIGEST) {
        EVP_DigestUpdate(self->digest, (int64_t[]){lease->id, lease->ttl_s}, 2 * sizeof(int64_t));
        EVP_DigestUpdate(self->digest, &lease->fixed_ms, lease->fixed_ms ? sizeof(uint64_t) : 0);
    } else if (self->is_for_follower || !self->has_checkpoints) {
        /* Checkpoints change even in an idle cluster, and an outdated one would end a restored lease early. */
        mvcc_lease_t without_checkpoint = *lease;
        without_checkpoint.remaining_s = 0;
        export_lease(self->writer, &without_checkpoint);
    } else {
        export_lease(self->writer, lease);
    }
    return 0;
}

static int add_leases(etcd_export_t *self, const export_budget_t *budget)
{
    if (self->known_leases && self->known_leases == self->description.leases_digest) {
        return 0;
    }
    self->leases_left = budget->rows;
    int rc = mvcc_leases(self->reader, self->lease, add_lease, self);
    if (rc == 0 && self->part == LEASES_DIGEST) {
        uint8_t hash[EXPORT_HASH_BYTES];
        EVP_DigestFinal_ex(self->digest, hash, NULL);
        EVP_DigestInit_ex(self->digest, EVP_sha256(), NULL);
        self->description.leases_digest = read_be(hash, sizeof(uint64_t)) | 1;
    }
    return rc;
}

static int add_description(etcd_export_t *self)
{
    description_t *about = &self->description;
    about->revision = self->head.revision;
    about->compacted = self->head.compacted > 0 ? self->head.compacted : 0;
    int rc = etcd_export_history_id(self->reader, &about->history);
    rc = rc ? rc : mvcc_time_of(self->reader, about->revision, &about->revision_ms);
    rc = rc || !about->after ? rc : mvcc_time_of(self->reader, about->after, &about->after_ms);
    about->time_ms = about->revision_ms > about->time_ms ? about->revision_ms : about->time_ms;
    buf_t row = {0};
    description_write(about, &row);
    bolt_writer_bucket(self->writer, QUORAL_BUCKET);
    bolt_writer_add(self->writer, slice_str(DESCRIPTION_ROW), buf_slice(&row));
    if (self->backup_epoch) {
        uint8_t epoch[sizeof(uint64_t)];
        write_be(epoch, self->backup_epoch, sizeof epoch);
        bolt_writer_add(self->writer, slice_str(EPOCH_ROW), slice(epoch, sizeof epoch));
    }
    if (self->has_checkpoints && !self->is_for_follower) {
        bolt_writer_add(self->writer, slice_str(CHECKPOINTS_ROW), slice(NULL, 0));
    }
    buf_deinit(&row);
    return rc;
}

/* A revision gets a row only if its details differ from those of the previous one. */
static int add_details(etcd_export_t *self, const export_budget_t *budget)
{
    if (!self->rows) {
        int64_t first = first_revision(self);
        self->rows = mvcc_rows_new(self->reader, &self->head, LIMIT_UNLOGGED_BYTES);
        mvcc_rows_lengths_only(self->rows);
        mvcc_rows_start_at(self->rows, first ? first : self->description.compacted);
        bolt_writer_bucket(self->writer, QUORAL_DETAILS);
        buf_clear(&self->last_details);
        self->detailed = 0;
    }
    mvcc_row_t row;
    size_t rows_left = budget->rows;
    int rc = 0;
    while (etcd_export_out(self)->len < budget->bytes &&
           (rc = mvcc_rows_next(self->rows, &rows_left, &row)) == 0) {
        buf_clear(&self->details);
        native_details_write(&self->details, row.time_ms, (removal_t){0});
        native_author_write(&self->details, row.author.user, row.author.address);
        if (row.at.revision > self->detailed &&
            !slice_equal(buf_slice(&self->details), buf_slice(&self->last_details))) {
            uint8_t key[sizeof row.at.revision];
            write_be(key, (uint64_t)row.at.revision, sizeof key);
            bolt_writer_add(self->writer, slice(key, sizeof key), buf_slice(&self->details));
            buf_clear(&self->last_details);
            buf_append(&self->last_details, self->details.data, self->details.len);
        }
        self->detailed = row.at.revision;
    }
    if (rc == KV_ABSENT) {
        mvcc_rows_destroy(&self->rows);
        return 0;
    }
    return rc ? rc : MVCC_MORE_WORK;
}

/* Adds as much of the current part as the budget allows. */
static int add_part(etcd_export_t *self, const export_budget_t *budget)
{
    switch (self->part) {
    case BEFORE_KEYS: return export_before_keys(self->writer, self->reader);
    case KEYS: return add_keys(self, budget);
    case LEASES_DIGEST:
    case LEASES: return add_leases(self, budget);
    case AFTER_LEASES: return export_after_leases(self->writer, self->reader, &self->head);
    case DESCRIPTION: return add_description(self);
    case DETAILS: return add_details(self, budget);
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
