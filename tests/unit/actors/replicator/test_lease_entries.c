/* lease_entries: the list of committed entries that can end or shorten a lease. */
#include <stdlib.h>

#include "actors/replicator/lease_entries.h"
#include "messages/raft_log/operations.h"
#include "tests/support/test.h"

enum { BASE = 10 };

typedef struct {
    raft_log_t log;
    lease_entries_t entries;
    lease_revokes_t *list;
} fixture_t;

static fixture_t start(void)
{
    fixture_t self = {0};
    raft_log_init(&self.log, BASE, 1, 0, NULL);
    return self;
}

static void end(fixture_t *self)
{
    free(self->list);
    lease_entries_deinit(&self->entries);
    raft_log_deinit(&self->log);
}

static void append(fixture_t *self, uint64_t term, uint32_t op, int64_t id)
{
    buf_t request = {0};
    buf_t payload = {0};
    buf_field_u64(&request, PB_LEASE_REVOKE_REQUEST_ID, (uint64_t)id);
    buf_field_u64(&payload, OP_ID, 77);
    buf_field_bytes(&payload, OP_HEADER, slice(NULL, 0));
    buf_field_bytes(&payload, op, buf_slice(&request));
    entry_t entry = {
        .index = raft_log_last_index(&self->log) + 1, .term = term, .payload = buf_bytes(&payload)};
    raft_log_append(&self->log, &entry);
    bytes_unref(&entry.payload);
    buf_deinit(&request);
    buf_deinit(&payload);
}

static const lease_revokes_t *list(fixture_t *self, uint64_t after, uint64_t commit, uint64_t term)
{
    free(self->list);
    self->list = lease_entries_list(&self->entries, &self->log, after, commit, term);
    return self->list;
}

TEST(only_committed_revocations_that_the_lease_actor_has_not_seen_are_listed)
{
    fixture_t self = start();
    append(&self, 1, OP_LEASE_REVOKE, 7);
    append(&self, 1, OP_DELETE_RANGE, 0);
    append(&self, 1, OP_LEASE_GRANT, 5);
    append(&self, 1, OP_LEASE_REVOKE, -8);
    append(&self, 1, OP_LEASE_REVOKE, 9);
    assert_int_equal(list(&self, 0, 14, 1)->count, 2);
    assert_int_equal(self.list->unlisted_index, BASE);
    assert_int_equal(list(&self, 11, 14, 1)->count, 1);
    assert_int_equal(self.list->items[0].index, 14);
    assert_int_equal(self.list->items[0].id, -8);
    end(&self);
}

TEST(applied_revocations_become_unlisted_but_other_entries_do_not)
{
    fixture_t self = start();
    append(&self, 1, OP_LEASE_REVOKE, 7);
    append(&self, 1, OP_PUT, 0);
    append(&self, 1, OP_LEASE_REVOKE, 8);
    lease_entries_forget(&self.entries, &self.log, 12);
    raft_log_drop_until(&self.log, 12);
    assert_int_equal(list(&self, 0, 13, 1)->count, 1);
    assert_int_equal(self.list->unlisted_index, 11);
    end(&self);
}

TEST(a_snapshot_may_have_changed_any_lease)
{
    fixture_t self = start();
    raft_log_reset(&self.log, 50, 2, NULL);
    assert_int_equal(list(&self, 0, 50, 2)->unlisted_index, 50);
    end(&self);
}

TEST(checkpoints_of_earlier_terms_may_affect_any_lease)
{
    fixture_t self = start();
    append(&self, 1, OP_LEASE_CHECKPOINT, 0);
    assert_int_equal(list(&self, 0, 11, 1)->unlisted_index, BASE);
    assert_int_equal(list(&self, 0, 11, 2)->unlisted_index, 11);
    append(&self, 2, OP_LEASE_CHECKPOINT, 0);
    assert_int_equal(list(&self, 0, 12, 2)->unlisted_index, 11);
    end(&self);
}
