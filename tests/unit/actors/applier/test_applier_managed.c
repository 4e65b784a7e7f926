/* The applier in a cluster that uses --join: what it stores of managed members, and what it tells the replicator. */
#include <stdlib.h>

#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "tests/support/applier_rig.h"
#include "tests/support/managed_sample.h"
#include "tests/support/test.h"

static applier_rig_t *start(const char *notation)
{
    applier_rig_t *rig = rig_new_stopped();
    bytes_t *configuration = managed_sample_configuration(notation);
    rig->uses_join = true;
    rig->catchup_entries = 1000; /* The replicator gets no routine reports. */
    rig_start(rig, 0, 1000, configuration);
    bytes_unref(&configuration);
    core_test_flush(&rig->test);
    rig_drain(rig);
    return rig;
}

static void add_configuration(applier_rig_t *rig, const char *notation)
{
    bytes_t *configuration = managed_sample_configuration(notation);
    rig_add_entry(rig, ENTRY_CONFIGURATION, bytes_slice(configuration));
    bytes_unref(&configuration);
}

TEST(only_the_log_names_a_managed_member_and_all_its_flags_are_stored)
{
    applier_rig_t *rig = start("1u 2f /2");
    /* Both members publish the name "n" and the client URL "u". */
    rig_add_request_of(rig, RIG_ORIGIN, RIG_ATTR_SET, slice("\x08\1\x12\6\n\1n\x12\1u", 10));
    add_configuration(rig, "1f 2f 3rn /2 -9 !8");
    rig_add_request_of(rig, RIG_ORIGIN, RIG_ATTR_SET, slice("\x08\2\x12\6\n\1n\x12\1u", 10));
    rig_send(rig);
    rig_drain(rig);
    kv_value_t value = {0};
    assert_int_equal(mvcc_meta_get(kv_latest(rig_kv(rig)), "members", &value), 0);
    char *text = managed_sample_describe(kv_value_slice(&value));
    assert_string_equal(text, "1f 2f 3rn /2 -9 !8");
    Quoral__Configuration *stored = join_configuration_decode(kv_value_slice(&value));
    for (size_t i = 0; i < 2; i++) {
        assert_string_equal(stored->members[i]->name, i == 0 ? "m1" : "m2");
        assert_int_equal(stored->members[i]->n_client_urls, 1);
    }
    quoral__configuration__free_unpacked(stored, NULL);
    free(text);
    kv_value_deinit(&value);
    rig_destroy(&rig);
}

/* Applies one request. Returns `has_auth` as reported to the replicator, or -1 if there is no report. */
static int reported_after(applier_rig_t *rig, uint32_t op, const char *request)
{
    rig_add_request_of(rig, RIG_ORIGIN, op, slice_str(request));
    rig_send(rig);
    int has_auth = -1;
    actor_id_t to;
    for (msg_t *msg; (msg = core_test_take(&rig->test, &to)) != NULL; msg_free(&msg)) {
        if (to == ACTOR_REPLICATOR && msg->kind == MSG_APPLIED) {
            has_auth = msg->u.applied.has_auth;
        }
    }
    return has_auth;
}

TEST(the_replicator_learns_of_a_new_term_and_of_authentication_at_once)
{
    applier_rig_t *rig = start("1f /1");
    assert_int_equal(reported_after(rig, OP_USER_ADD, "\n\4root"), 0);
    assert_int_equal(reported_after(rig, OP_USER_GRANT_ROLE, "\n\4root\x12\4root"), -1);
    assert_int_equal(reported_after(rig, OP_AUTH_ENABLE, ""), 1);
    rig_destroy(&rig);
}
