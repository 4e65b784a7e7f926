/* The applier tells the peer actor where a client last wrote, and where each history ended. */
#include "base/prng.h"
#include "messages/peer/join_messages.h"
#include "store/mvcc/meta/history_use.h"
#include "tests/support/applier_rig.h"
#include "tests/support/peer_rig.h"
#include "tests/support/test.h"

enum { FLUSH_ENTRIES = 100000, SECOND_US = 1000000 };

static history_positions_t reported;

/* Gives the applier the turns that it asks for within a second. */
static void collect(applier_rig_t *rig)
{
    rig->test.now_us += SECOND_US;
    while (applier_ops.deadline(rig->applier) <= rig->test.now_us) {
        core_test_flush(&rig->test);
    }
    actor_id_t to = ACTOR_NONE;
    for (msg_t *msg; (msg = core_test_take(&rig->test, &to)) != NULL; msg_free(&msg)) {
        if (to == ACTOR_PEER && msg->kind == MSG_APPLIED) {
            reported = *msg->u.applied.positions;
        }
    }
}

/* Timestamps stand still, as they do after a clock was set back. */
static void send_entry(applier_rig_t *rig)
{
    rig->batch->u.committed.entries.items[0].time_ms = 1;
    rig_send(rig);
    collect(rig);
}

static void begin_history(applier_rig_t *rig, uint64_t id)
{
    bytes_t *plain = peer_rig_members_of("1", "");
    Quoral__Configuration *decoded = join_configuration_decode(bytes_slice(plain));
    Quoral__Configuration copy = *decoded;
    copy.history = &id;
    copy.n_history = 1;
    bytes_t *encoded = join_message_encode(&copy.base);
    rig_add_entry(rig, ENTRY_CONFIGURATION, bytes_slice(encoded));
    send_entry(rig);
    quoral__configuration__free_unpacked(decoded, NULL);
    bytes_unref(&plain);
    bytes_unref(&encoded);
}

static void start_again(applier_rig_t *rig)
{
    reported = (history_positions_t){0};
    rig_start(rig, rig->index, FLUSH_ENTRIES, NULL);
    core_test_flush(&rig->test);
    collect(rig);
}

TEST(positions_are_exact_across_forks_and_restarts)
{
    enum { HISTORIES = 2 * LIMIT_HISTORY_IDS };
    prng_t prng = {.state = 1};
    applier_rig_t *rig = rig_new(FLUSH_ENTRIES);
    uint64_t ends[HISTORIES] = {0};
    uint64_t written = 0;
    for (uint64_t id = 1; id < HISTORIES; id++) {
        begin_history(rig, id);
        for (int step = 0; step < 6; step++) {
            if (prng_below(&prng, 2)) {
                rig_add_put(rig, "k", "v");
                written = rig->index;
            } else {
                rig_add_entry(rig, ENTRY_NORMAL, slice(NULL, 0));
            }
            send_entry(rig);
            if (prng_below(&prng, 4) == 0) {
                core_test_end(&rig->test);
                start_again(rig);
            }
            assert_int_equal(reported.written.index, written);
        }
        ends[id] = rig->index;
        assert_int_equal(reported.count, id < LIMIT_HISTORY_IDS ? id : LIMIT_HISTORY_IDS);
        for (size_t age = 1; age < reported.count; age++) {
            const history_end_t *end = &reported.ends[reported.count - 1 - age];
            assert_int_equal(end->id, id - age);
            assert_int_equal(end->position.index, ends[id - age]);
        }
    }
    rig_destroy(&rig);
}

TEST(an_entry_that_an_earlier_version_has_applied_counts_as_a_write)
{
    applier_rig_t *rig = rig_new(FLUSH_ENTRIES);
    begin_history(rig, 1);
    core_test_end(&rig->test);
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    assert_int_equal(mvcc_new(&mvcc, rig_kv(rig), &error), 0);
    mvcc_entry_begin(mvcc, ++rig->index, 3, 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    mvcc_destroy(&mvcc);
    start_again(rig);
    assert_int_equal(reported.written.index, rig->index);
    rig_destroy(&rig);
}
