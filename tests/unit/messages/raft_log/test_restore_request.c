/* Restoring keys: which requests are valid, and how their log entry is applied. */
#include "messages/raft_log/restore_request.h"

#include <native.pb-c.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "store/mvcc/write/mvcc_load.h"
#include "tests/support/applier_rig.h"
#include "tests/support/test.h"

typedef struct {
    const char *key, *value; /* NULL = it is deleted */
    int64_t lease;
} change_t;

static ProtobufCBinaryData text(const char *text)
{
    return (ProtobufCBinaryData){.len = strlen(text), .data = (uint8_t *)(uintptr_t)text};
}

static buf_t request_of(const char *prefix, int64_t since, const change_t *changes, size_t count)
{
    Quoral__RestoredKey items[8];
    Quoral__RestoredKey *pointers[8];
    Quoral__RestoreRequest request = QUORAL__RESTORE_REQUEST__INIT;
    request.prefix = text(prefix);
    request.unchanged_since = since;
    request.changes = pointers;
    request.n_changes = count;
    for (size_t i = 0; i < count; i++) {
        quoral__restored_key__init(&items[i]);
        items[i].key = text(changes[i].key);
        items[i].value = text(changes[i].value ? changes[i].value : "");
        items[i].lease = changes[i].lease;
        items[i].is_deleted = !changes[i].value;
        pointers[i] = &items[i];
    }
    uint8_t packed[1000];
    size_t len = protobuf_c_message_pack(&request.base, packed);
    assert_true(len <= sizeof packed);
    buf_t out = {0};
    buf_append(&out, packed, len);
    return out;
}

static bool is_taken(const char *prefix, int64_t since, const change_t *changes, size_t count)
{
    buf_t request = request_of(prefix, since, changes, count);
    restore_request_t restore;
    int rc = restore_request_parse(buf_slice(&request), &restore);
    assert_true(rc || restore.count == count);
    buf_deinit(&request);
    return rc == 0;
}

TEST(a_request_names_keys_under_its_prefix_once)
{
    const change_t in_order[] = {{"/a/1", "v", 0}, {"/a/2", NULL, 0}};
    const change_t twice[] = {{"/a/1", "v", 0}, {"/a/1", NULL, 0}};
    const change_t elsewhere[] = {{"/a/1", "v", 0}, {"/b", NULL, 0}};
    const change_t nameless[] = {{"", "v", 0}};
    assert_true(is_taken("/a/", 5, in_order, 2));
    assert_true(is_taken("", 5, in_order, 2));
    assert_false(is_taken("/a/", 0, in_order, 2));
    assert_false(is_taken("/a/", 5, in_order, 0));
    assert_false(is_taken("/a/", 5, twice, 2));
    assert_false(is_taken("/a/", 5, elsewhere, 2));
    assert_false(is_taken("", 5, nameless, 1));
}

/* For any input, a request that parses can be iterated to its end. */
TEST(damaged_requests_are_rejected_or_fully_readable)
{
    const change_t changes[] = {{"/a/1", "value", 7}, {"/a/2", NULL, 0}, {"/a/3", "", 0}};
    prng_t prng = {.state = 1};
    for (int round = 0; round < 20000; round++) {
        buf_t request = request_of("/a/", 5, changes, 3);
        for (uint64_t i = prng_below(&prng, 3) + 1; i > 0; i--) {
            request.data[prng_below(&prng, request.len)] = (uint8_t)prng_next(&prng);
        }
        slice_t in = slice(request.data, request.len - prng_below(&prng, 3));
        restore_request_t restore;
        if (restore_request_parse(in, &restore) == 0) {
            restored_key_t change;
            size_t count = 0;
            while (restore_request_next(&restore.rest, &change)) {
                assert_true(slice_starts_with(change.key, restore.prefix));
                count++;
            }
            assert_int_equal(count, restore.count);
        }
        buf_deinit(&request);
    }
}

/* ---- in the log ---- */

static result_t restore(applier_rig_t *rig, const char *prefix, int64_t since,
                        const change_t *changes, size_t count)
{
    buf_t request = request_of(prefix, since, changes, count);
    rig_add_request_of(rig, RIG_ORIGIN, OP_RESTORE, buf_slice(&request));
    buf_deinit(&request);
    result_t result = rig_result(rig);
    bytes_unref(&result.body);
    return result;
}

/* Like restore, with only_changes set. */
static api_error_t restore_keys(applier_rig_t *rig, int64_t since, const change_t *changes,
                                size_t count)
{
    buf_t request = request_of("/a/", since, changes, count);
    buf_field_u64(&request, 4, true);
    rig_add_request_of(rig, RIG_ORIGIN, OP_RESTORE_KEYS, buf_slice(&request));
    buf_deinit(&request);
    return rig_result(rig).error;
}

static applier_rig_t *rig_with_keys(void)
{
    applier_rig_t *rig = rig_new(1000);
    rig_add_put(rig, "/a/1", "v"); /* revision 2 */
    rig_add_put(rig, "/a/2", "v");
    rig_add_put(rig, "/b", "v"); /* 4 */
    rig_send(rig);
    rig_drain(rig);
    return rig;
}

static const change_t back[] = {{"/a/1", NULL, 0}, {"/a/3", "old", 0}};

TEST(all_changes_are_one_revision)
{
    applier_rig_t *rig = rig_with_keys();
    result_t result = restore(rig, "/a/", 3, back, 2); /* what is not under the prefix may change */
    assert_int_equal(result.error, API_NONE);
    assert_int_equal(result.revision, 5);
    assert_false(rig_exists(rig, "/a/1"));
    assert_true(rig_exists(rig, "/a/2") && rig_exists(rig, "/a/3"));
    rig_destroy(&rig);
}

TEST(nothing_is_done_after_a_change_by_somebody_else)
{
    applier_rig_t *rig = rig_with_keys();
    assert_int_equal(restore(rig, "/a/", 2, back, 2).error, API_OVERTAKEN);
    assert_int_equal(restore(rig, "", 3, back, 2).error, API_OVERTAKEN);
    assert_int_equal(restore(rig, "/a/", 5, back, 2).error, API_FUTURE_REVISION);
    const change_t gone[] = {{"/a/2", NULL, 0}};
    assert_int_equal(restore(rig, "/a/", 4, gone, 1).error, API_NONE);
    assert_int_equal(restore(rig, "/a/", 4, back, 2).error, API_OVERTAKEN); /* by the deletion */
    assert_true(rig_exists(rig, "/a/1"));
    assert_false(rig_exists(rig, "/a/3"));
    rig_destroy(&rig);
}

TEST(other_keys_may_change_with_only_changes)
{
    applier_rig_t *rig = rig_with_keys();
    assert_int_equal(restore_keys(rig, 1, back, 2), API_OVERTAKEN);
    assert_int_equal(restore_keys(rig, 2, back, 2), API_NONE); /* though /a/2 is newer */
    assert_false(rig_exists(rig, "/a/1"));
    assert_int_equal(restore_keys(rig, 4, back + 1, 1), API_OVERTAKEN);
    rig_destroy(&rig);
}

TEST(a_change_in_the_same_span_counts)
{
    applier_rig_t *rig = rig_with_keys();
    buf_t request = request_of("/a/", 4, back, 2);
    rig_add_put(rig, "/a/9", "v");
    rig_add_request_of(rig, RIG_ORIGIN, OP_RESTORE, buf_slice(&request));
    buf_deinit(&request);
    rig_send(rig);
    rig_drain(rig);
    assert_true(rig_exists(rig, "/a/1"));
    rig_destroy(&rig);
}

TEST(a_lease_that_has_ended_refuses_all)
{
    applier_rig_t *rig = rig_with_keys();
    const change_t leased[] = {{"/a/1", NULL, 0}, {"/a/3", "old", 77}};
    assert_int_equal(restore(rig, "/a/", 4, leased, 2).error, API_LEASE_NOT_FOUND);
    assert_true(rig_exists(rig, "/a/1"));
    rig_destroy(&rig);
}

TEST(too_many_revisions_are_not_looked_through)
{
    applier_rig_t *rig = rig_new_stopped();
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    int64_t revision = LIMIT_RESTORE_REVISIONS + 10;
    assert_int_equal(mvcc_new(&mvcc, rig_kv(rig), &error), 0);
    mvcc_load_begin(mvcc);
    assert_int_equal(mvcc_load_end(mvcc, revision, -1), 0);
    rig->index = mvcc_current(mvcc)->applied_index;
    mvcc_destroy(&mvcc);
    rig_start(rig, 1, 1000, NULL);
    core_test_flush(&rig->test);
    rig_drain(rig);
    const change_t changes[] = {{"/a/3", "old", 0}};
    assert_int_equal(restore(rig, "/a/", 9, changes, 1).error, API_OVERTAKEN_BY_FAR);
    assert_int_equal(restore(rig, "/a/", 10, changes, 1).error, API_NONE);
    rig_destroy(&rig);
}
