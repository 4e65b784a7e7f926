/* Lists the keys in which a diverged store differs from the snapshot that replaces it. The list is written before the
 * snapshot is installed, so the old store is kept together with it even if the member crashes later (see
 * store/data_dir). The list is only for operators: if part of the old store is unreadable, the list ends there and the
 * repair continues. */
#include <stdlib.h>

#include "actors/support/keeper/keeper_state.h"
#include "store/mvcc/maintenance/difference.h"
#include "store/mvcc/read/mvcc_age.h"

enum {
    DIFF_TIMEOUT_US = 10000000, /* time limit for the list, since the member is not serving */
    SPARE_BYTES = 128 << 20
};

/* Assumes that the new store is about as large as the old one. */
bool differ_has_disk_space(keeper_t *self, outbox_t *out)
{
    disk_space_t space;
    char *error = NULL;
    if (generations_space(self->cfg.generations, &space, &error) < 0) {
        keeper_fail(self, out, "cannot prepare storage for a snapshot", NULL, error);
        return false;
    }
    uint64_t needed = kv_size_bytes(shared_object(self->store)) + SPARE_BYTES;
    bool has_space = space.free_bytes >= needed;
    if (!has_space && !self->lacks_room) {
        outbox_log(
            out, LEVEL_ERROR,
            "this member cannot be repaired: not enough disk space for a new store next to the "
            "diverged one, which is kept; will retry",
            LOG_FIELDS(log_u64("needed-bytes", needed), log_u64("free-bytes", space.free_bytes)));
    }
    self->lacks_room = !has_space;
    return has_space;
}

/* A revision has the same timestamp on all members, so one row of each store shows whether the snapshot continues this
 * member's history. A diverged store on either side looks the same, so the member keeps serving. */
bool differ_finds_lost_write(keeper_t *self, outbox_t *out)
{
    const kv_reader_t *received = kv_latest(shared_object(self->receive.store));
    keeper_view_t own = {0};
    mvcc_head_t head;
    uint64_t own_ms = 0;
    uint64_t received_ms = 0;
    bool is_read = self->store && view_open(&own, self->store) == 0 &&
                   mvcc_time_of(own.reader, own.head.revision, &own_ms) == 0 &&
                   mvcc_head(received, &head) == 0 &&
                   mvcc_time_of(received, own.head.revision, &received_ms) == 0;
    /* The log may have overtaken the transfer. */
    bool is_lost = is_read && own_ms && own.head.applied_index < head.applied_index &&
                   (head.revision < own.head.revision || (received_ms && received_ms != own_ms));
    if (is_lost) {
        outbox_log(out, LEVEL_ERROR,
                   "the leader's snapshot lacks writes that this member has applied: the old store "
                   "will be kept in member/store/<generation>.kept",
                   LOG_FIELDS(log_u64("revision", (uint64_t)own.head.revision),
                              log_u64("time-ms", own_ms), log_u64("generation", self->generation)));
    }
    view_close(&own);
    return is_lost;
}

void differ_end(receive_t *receive)
{
    difference_destroy(&receive->difference);
    view_close(&receive->own);
    kv_snapshot_destroy(&receive->received);
}

void differ_begin(keeper_t *self, uint64_t now_us)
{
    receive_t *receive = &self->receive;
    receive->differ_until_us = now_us + DIFF_TIMEOUT_US;
    receive->received = kv_snapshot_new(shared_object(receive->store));
    if (view_open(&receive->own, self->store) != 0 ||
        difference_new(&receive->difference, receive->own.reader,
                       kv_snapshot_reader(receive->received)) != 0) {
        difference_destroy(&receive->difference);
    }
}

/* Writing the list, even an empty one, marks the old store to be kept. */
static int keep_old_store(keeper_t *self, outbox_t *out)
{
    receive_t *receive = &self->receive;
    buf_t text = {0};
    if (receive->difference) {
        difference_text(receive->difference, &text);
    }
    char *error = NULL;
    int rc = generations_keep(self->cfg.generations, buf_slice(&text), &error);
    buf_deinit(&text);
    differ_end(receive);
    if (rc < 0) {
        keeper_fail(self, out, "cannot preserve the diverged store", NULL, error);
    }
    return rc;
}

int differ_work(keeper_t *self, uint64_t now_us, outbox_t *out)
{
    receive_t *receive = &self->receive;
    int rc = 0;
    if (receive->difference && now_us < receive->differ_until_us) {
        rc = difference_step(receive->difference, LIMIT_HASH_SLICE_ROWS);
    }
    return rc == MVCC_MORE_WORK ? rc : keep_old_store(self, out);
}
