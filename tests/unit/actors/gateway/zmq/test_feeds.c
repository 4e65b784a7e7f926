/* "State and changes" in a whole member on virtual time. test_feeds_model.c has the random runs. */
#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/zmq/feeds_private.h"
#include "actors/gateway/zmq/plain.h"
#include "tests/support/feeds_rig.h"
#include "tests/support/test.h"

enum { PEERS = 4, SECOND_US = 1000000, LARGE_BYTES = 50000 };

typedef struct {
    feeds_rig_t *member;
    zmtp_peer_t *peers[PEERS];
    size_t read[PEERS];
    buf_t at[PEERS];
    buf_t text;
    bool is_json;
} rig_t;

static int setup(void **state)
{
    rig_t *rig = *state = calloc(1, sizeof *rig);
    rig->member = feeds_rig_new(1);
    for (size_t i = 0; i < PEERS; i++) {
        rig->peers[i] = feeds_rig_dial(rig->member);
    }
    return 0;
}

static int teardown(void **state)
{
    rig_t *rig = *state;
    for (size_t i = 0; i < PEERS; i++) {
        zmtp_peer_hang_up(rig->member->server, &rig->peers[i]);
        buf_deinit(&rig->at[i]);
    }
    feeds_rig_destroy(&rig->member);
    buf_deinit(&rig->text);
    free(rig);
    return 0;
}

FIXTURE(setup, teardown)

/* Runs once as it is written, and once with J in place of each subscription's W. */
#define FEED_TEST(name)                                                                            \
    static void name(void **state);                                                                \
    TEST(name##_as_json)                                                                           \
    {                                                                                              \
        ((rig_t *)*state)->is_json = true;                                                         \
        name(state);                                                                               \
    }                                                                                              \
    TEST(name)

static feeds_t *feeds_of(const rig_t *rig)
{
    return zmq_gateway_feeds(virtual_node_native(rig->member->node));
}

static void command(rig_t *rig, size_t peer, const char *name, const char *text)
{
    buf_t topic = {0};
    buf_printf(&topic, "%c%s", rig->is_json ? PLAIN_JSON_FEED : text[0], text + 1);
    feeds_rig_command(rig->member, rig->peers[peer], name, buf_slice(&topic));
    buf_deinit(&topic);
}

static void subscribe(rig_t *rig, size_t peer, const char *text)
{
    command(rig, peer, "SUBSCRIBE", text);
    feeds_rig_run(rig->member);
}

/* Puts a value of `bytes` into each one-letter key, in one revision. */
static void put(rig_t *rig, const char *keys, size_t bytes)
{
    static uint8_t value[LARGE_BYTES];
    memset(value, 'v', bytes);
    buf_t txn = {0};
    for (; *keys; keys++) {
        feeds_rig_add_put(&txn, slice(keys, 1), slice(value, bytes));
    }
    feeds_rig_commit(rig->member, &txn);
    feeds_rig_run(rig->member);
}

static void pass_a_second(rig_t *rig)
{
    virtual_node_advance(rig->member->node, SECOND_US);
    feeds_rig_run(rig->member);
}

static bool next_message(rig_t *rig, size_t peer, feed_message_t *message)
{
    bool has_one = feed_message_receive(rig->peers[peer], rig->read[peer], message);
    rig->read[peer] += has_one ? message->size : 0;
    return has_one;
}

/* Describes a peer's new messages, each as its kind, its keys and its revision. Those that the filter drops are in
 * parentheses. */
static const char *heard(rig_t *rig, size_t peer)
{
    buf_t *text = &rig->text;
    buf_clear(text);
    for (feed_message_t message; next_message(rig, peer, &message);) {
        bool fits = feed_filter_accepts(&rig->at[peer], &message);
        buf_text(text, text->len ? ", " : "");
        buf_printf(text, "%s%.*s", fits ? "" : "(", (int)message.kind.len, (const char *)message.kind.data);
        buf_text(text, message.count ? " " : "");
        for (slice_t changes = message.changes, key, value; changes.len;) {
            buf_text(text, feed_message_change(&changes, &key, &value) ? "" : "-");
            buf_append(text, key.data, key.len);
        }
        if (message.revision) {
            buf_printf(text, " %d", (int)message.revision);
        }
        buf_text(text, fits ? "" : ")");
    }
    buf_byte(text, 0);
    return (const char *)text->data;
}

static void expect_link(rig_t *rig, const char *low, const char *high, const char *next)
{
    feed_message_t message;
    assert_true(next_message(rig, 0, &message));
    const slice_t names[] = {message.low, message.high, message.next};
    const char *const endings[] = {low, high, next};
    for (size_t i = 0; i < 3; i++) {
        char name[80];
        snprintf(name, sizeof name, "%016llx%s", (unsigned long long)feeds_of(rig)->history, endings[i]);
        assert_true(slice_equal(names[i], slice_str(name)));
    }
}

/* Subscribers compare the links of members with different versions. */
FEED_TEST(links_keep_their_format)
{
    rig_t *rig = *state;
    put(rig, "ab", LARGE_BYTES);
    subscribe(rig, 0, "W*");
    expect_link(rig, "", ".0000000000000001~", "~0000000000000002.1");
    expect_link(rig, "~0000000000000002.1", "~0000000000000002.1", ".0000000000000002");
    put(rig, "ab", LARGE_BYTES);
    expect_link(rig, ".0000000000000002", ".0000000000000002", ".0000000000000002+1");
    expect_link(rig, ".0000000000000002+1", ".0000000000000002+1", ".0000000000000003");
    pass_a_second(rig);
    expect_link(rig, ".0000000000000003", ".0000000000000003", ".0000000000000003");
}

FEED_TEST(a_quiet_prefix_gets_progress_until_it_is_cancelled)
{
    rig_t *rig = *state;
    subscribe(rig, 0, "Wa*");
    put(rig, "b", 1);
    pass_a_second(rig);
    put(rig, "ab", 1);
    assert_string_equal(heard(rig, 0), "state 1, progress 2, changes a 3");
    command(rig, 0, "CANCEL", "Wa*");
    put(rig, "a", 1);
    pass_a_second(rig);
    assert_string_equal(heard(rig, 0), "");
    assert_int_equal(feeds_watch_id(feeds_of(rig)), 0);
}

FEED_TEST(a_slow_subscriber_delays_nobody_and_catches_up_from_history)
{
    rig_t *rig = *state;
    subscribe(rig, 0, "W*");
    subscribe(rig, 1, "W*");
    feeds_rig_set_tight(rig->member, true);
    rig->peers[1]->capacity = 1;
    put(rig, "a", LARGE_BYTES);
    put(rig, "bcd", LARGE_BYTES);
    put(rig, "e", 1);
    const char *all = "state 1, changes a 2, changes b, changes c, changes d 3, changes e 4";
    assert_string_equal(heard(rig, 0), all);
    const metrics_t *metrics = virtual_node_metrics(rig->member->node, ACTOR_ZMQ_GATEWAY);
    uint64_t repairs = metrics_get(metrics, METRIC_NATIVE_REPAIRS);
    feeds_rig_allow(rig->member, rig->peers[1], SIZE_MAX);
    assert_string_equal(heard(rig, 1), all);
    assert_true(metrics_get(metrics, METRIC_NATIVE_REPAIRS) > repairs);
}

FEED_TEST(progress_does_not_displace_changes_on_a_slow_connection)
{
    enum { QUIET = 200, BYTES_PER_SECOND = 10000 }; /* less than their progress notifications need */
    rig_t *rig = *state;
    subscribe(rig, 0, "Wa*");
    for (int i = 0; i < QUIET; i++) {
        char text[16];
        snprintf(text, sizeof text, "Wq%d*", i);
        subscribe(rig, 0, text);
    }
    feeds_rig_set_tight(rig->member, true);
    rig->peers[0]->capacity = 1;
    pass_a_second(rig);
    put(rig, "a", LARGE_BYTES);
    for (int i = 0; i < 20; i++) {
        feeds_rig_allow(rig->member, rig->peers[0], BYTES_PER_SECOND);
        pass_a_second(rig);
    }
    assert_non_null(strstr(heard(rig, 0), "changes a 2"));
}

FEED_TEST(a_subscriber_behind_a_compaction_gets_the_state_again)
{
    rig_t *rig = *state;
    subscribe(rig, 0, "W*");
    feeds_rig_set_tight(rig->member, true);
    rig->peers[0]->capacity = 1;
    put(rig, "a", LARGE_BYTES);
    put(rig, "a", 1);
    put(rig, "b", 1);
    feeds_rig_compact(rig->member, 4);
    feeds_rig_allow(rig->member, rig->peers[0], SIZE_MAX);
    assert_string_equal(heard(rig, 0), "state 1, changes a 2, state ab 4");
}

FEED_TEST(compacting_other_keys_costs_a_slow_subscriber_no_change)
{
    rig_t *rig = *state;
    subscribe(rig, 0, "Wa*");
    feeds_rig_set_tight(rig->member, true);
    rig->peers[0]->capacity = 1;
    put(rig, "a", LARGE_BYTES);
    put(rig, "b", 1);
    put(rig, "b", 1);
    feeds_rig_compact(rig->member, 4);
    put(rig, "a", 1);
    feeds_rig_allow(rig->member, rig->peers[0], SIZE_MAX);
    assert_string_equal(heard(rig, 0), "state 1, changes a 2, changes a 5");
}

FEED_TEST(a_state_that_is_ahead_of_the_watch_gets_each_later_change_once)
{
    rig_t *rig = *state;
    subscribe(rig, 0, "W*");
    virtual_node_hold_watch(rig->member->node, true);
    put(rig, "a", 1);
    subscribe(rig, 1, "W*");
    put(rig, "b", 1);
    subscribe(rig, 2, "W*");
    virtual_node_hold_watch(rig->member->node, false);
    put(rig, "c", 1);
    assert_string_equal(heard(rig, 0), "state 1, changes a 2, changes b 3, changes c 4");
    assert_string_equal(heard(rig, 1), "state a 2, changes b 3, changes c 4");
    assert_string_equal(heard(rig, 2), "state ab 3, changes c 4");
}

FEED_TEST(no_change_is_lost_with_the_watch)
{
    rig_t *rig = *state;
    subscribe(rig, 0, "W*");
    virtual_node_hold_watch(rig->member->node, true);
    put(rig, "a", 1);
    feeds_end_watch(feeds_of(rig));
    put(rig, "b", 1);
    virtual_node_hold_watch(rig->member->node, false);
    put(rig, "c", 1);
    assert_string_equal(heard(rig, 0), "state 1, changes a 2, changes b 3, changes c 4");
}

static void stall_in_a_state(rig_t *rig)
{
    put(rig, "abcdefghijkl", LARGE_BYTES);
    feeds_rig_set_tight(rig->member, true);
    rig->peers[0]->capacity = 1;
    subscribe(rig, 0, "W*");
    buf_t txn = {0};
    feeds_rig_add_delete(&txn, slice_str("b"), slice_str("l"));
    feeds_rig_commit(rig->member, &txn);
}

FEED_TEST(a_slow_state_keeps_its_revision)
{
    rig_t *rig = *state;
    stall_in_a_state(rig);
    feeds_rig_allow(rig->member, rig->peers[0], SIZE_MAX);
    assert_non_null(strstr(heard(rig, 0), "changes k, changes l 2, changes -b-c-d-e-f-g-h-i-j-k 3"));
}

FEED_TEST(a_state_that_a_compaction_interrupts_is_replaced_and_passes_the_filter)
{
    rig_t *rig = *state;
    stall_in_a_state(rig);
    feeds_rig_compact(rig->member, 3);
    feeds_rig_allow(rig->member, rig->peers[0], SIZE_MAX);
    assert_string_equal(heard(rig, 0), "state a, state a, changes l 3");
}

FEED_TEST(a_repeated_subscription_gets_the_state_again_after_the_current_one)
{
    rig_t *rig = *state;
    stall_in_a_state(rig);
    subscribe(rig, 0, "W*");
    feeds_rig_allow(rig->member, rig->peers[0], SIZE_MAX);
    assert_non_null(strstr(heard(rig, 0), "changes l 2, state a, changes l 3"));
    subscribe(rig, 0, "W*");
    put(rig, "m", 1);
    assert_string_equal(heard(rig, 0), "(state a), (changes l 3), changes m 4");
}

FEED_TEST(subscribers_that_come_together_share_their_reads)
{
    rig_t *rig = *state;
    const metrics_t *metrics = virtual_node_metrics(rig->member->node, ACTOR_ZMQ_GATEWAY);
    put(rig, "ab", 1);
    for (size_t i = 0; i < PEERS; i++) {
        command(rig, i, "SUBSCRIBE", "W*");
    }
    feeds_rig_run(rig->member);
    put(rig, "c", 1);
    for (size_t i = 0; i < PEERS; i++) {
        assert_string_equal(heard(rig, i), "state ab 2, changes c 3");
    }
    assert_int_equal(metrics_get(metrics, METRIC_RANGES), 2); /* the revision, and one page */
    assert_int_equal(metrics_get(metrics, METRIC_NATIVE_PUBLISHED), 1);
}

/* Both sockets take everything in the same turn. */
static void resume_two(rig_t *rig)
{
    rig->peers[0]->capacity = SIZE_MAX;
    zmtp_server_writable(rig->member->server, rig->peers[0]->client);
    feeds_rig_allow(rig->member, rig->peers[1], SIZE_MAX);
}

FEED_TEST(subscribers_at_different_parts_of_a_state_share_no_read)
{
    rig_t *rig = *state;
    put(rig, "abcde", LARGE_BYTES);
    feeds_rig_set_tight(rig->member, true);
    rig->peers[0]->capacity = 1;
    rig->peers[1]->capacity = (size_t)2 * LARGE_BYTES;
    subscribe(rig, 0, "W*");
    subscribe(rig, 1, "W*");
    resume_two(rig);
    assert_string_equal(heard(rig, 0), "state a, changes b, changes c, changes d, changes e 2");
    assert_string_equal(heard(rig, 1), "state a, changes b, changes c, changes d, changes e 2");
}

FEED_TEST(shared_history_fits_subscribers_that_were_told_different_revisions)
{
    rig_t *rig = *state;
    put(rig, "a", LARGE_BYTES);
    rig->peers[0]->capacity = rig->peers[1]->capacity = 1;
    subscribe(rig, 0, "Wa*");
    put(rig, "b", 1);
    subscribe(rig, 1, "Wa*");
    feeds_rig_set_tight(rig->member, true);
    put(rig, "a", 1);
    resume_two(rig);
    assert_string_equal(heard(rig, 0), "state a 2, changes a 4");
    assert_string_equal(heard(rig, 1), "state a 3, changes a 4");
}

static void tell(rig_t *rig, msg_t *msg)
{
    virtual_node_tell(rig->member->node, ACTOR_ZMQ_GATEWAY, msg);
    feeds_rig_run(rig->member);
}

static void set_conflict(rig_t *rig, conflict_t conflict)
{
    msg_t *msg = msg_new(MSG_CONFLICT);
    msg->u.conflict.own = conflict;
    tell(rig, msg);
}

/* The request core ends its calls in the same way when the store is resynchronized. */
FEED_TEST(a_fenced_member_is_silent_and_then_replaces_what_it_has_sent)
{
    rig_t *rig = *state;
    put(rig, "a", 1);
    subscribe(rig, 0, "W*");
    assert_string_equal(heard(rig, 0), "state a 2");
    set_conflict(rig, CONFLICT_RIVAL);
    pass_a_second(rig);
    pass_a_second(rig);
    assert_string_equal(heard(rig, 0), "");
    set_conflict(rig, CONFLICT_NONE);
    virtual_node_advance(rig->member->node, FEEDS_RETRY_US);
    put(rig, "b", 1);
    assert_string_equal(heard(rig, 0), "state a 2, changes b 3");
}

FEED_TEST(a_history_with_a_new_name_passes_the_filter)
{
    rig_t *rig = *state;
    subscribe(rig, 0, "W*");
    feeds_of(rig)->history++; /* as if the state had come from another history */
    feeds_rig_run(rig->member);
    feed_message_t message;
    assert_true(next_message(rig, 0, &message) && next_message(rig, 0, &message));
    buf_printf(&rig->at[0], "%016llx.00000000000000ff", (unsigned long long)feeds_of(rig)->history + 1);
    assert_true(feed_filter_accepts(&rig->at[0], &message));
    put(rig, "a", 1);
    assert_string_equal(heard(rig, 0), "changes a 2");
}

/* Another member, which has not noticed the ID yet, may have sent later revisions under the old name. */
FEED_TEST(the_state_after_the_first_history_id_replaces_nothing_newer)
{
    rig_t *rig = *state;
    put(rig, "a", 1);
    subscribe(rig, 0, "W*");
    uint64_t former = feeds_of(rig)->history = api_status(feeds_of(rig)->api).cluster_id;
    feeds_rig_run(rig->member);
    feed_message_t message;
    assert_true(next_message(rig, 0, &message) && next_message(rig, 0, &message));
    assert_int_equal(message.revision, 2);
    const char *const cursors[] = {"1", "1+1", "2", "2+1", "3"};
    for (size_t i = 0; i < sizeof cursors / sizeof *cursors; i++) {
        buf_clear(&rig->at[0]);
        buf_printf(&rig->at[0], "%016llx.000000000000000%s", (unsigned long long)former, cursors[i]);
        assert_int_equal(feed_filter_accepts(&rig->at[0], &message), strcmp(cursors[i], "2") <= 0);
    }
}

FEED_TEST(a_member_without_a_leader_sends_neither_progress_nor_a_state)
{
    rig_t *rig = *state;
    subscribe(rig, 0, "W*");
    assert_string_equal(heard(rig, 0), "state 1");
    tell(rig, msg_new(MSG_ROLE));
    subscribe(rig, 1, "W*");
    for (int i = 0; i < 20; i++) {
        pass_a_second(rig);
    }
    assert_string_equal(heard(rig, 0), "");
    assert_string_equal(heard(rig, 1), "");
}

FEED_TEST(a_subscriber_that_waits_for_memory_gets_signs_of_life)
{
    rig_t *rig = *state;
    put(rig, "a", 1);
    atomic_store(&rig->member->memory.allocated, (int64_t)rig->member->memory.limit / 100 * 72);
    subscribe(rig, 0, "W*");
    pass_a_second(rig);
    assert_string_equal(heard(rig, 0), "progress");
    feeds_rig_set_tight(rig->member, false);
    virtual_node_advance(rig->member->node, MEMORY_RETRY_US);
    feeds_rig_run(rig->member);
    assert_string_equal(heard(rig, 0), "state a 2");
}

FEED_TEST(slow_subscribers_leave_memory_to_other_clients)
{
    rig_t *rig = *state;
    put(rig, "a", LARGE_BYTES);
    rig->peers[0]->capacity = rig->peers[1]->capacity = 1;
    command(rig, 0, "SUBSCRIBE", "W*");
    subscribe(rig, 1, "W*");
    assert_in_range(subscribers_fed_bytes(rig->member->subscribers), LARGE_BYTES, LARGE_BYTES + 200);
    assert_in_range(subscriber_held_bytes(rig->peers[0]->client), LARGE_BYTES / 2, LARGE_BYTES / 2 + 100);
    const memory_budget_t small = {.limit = (size_t)16 * LARGE_BYTES, .allocated = (int64_t)9 * LARGE_BYTES};
    feeds_of(rig)->cfg.memory = &small; /* the request core still has enough */
    subscribe(rig, 2, "W*");
    assert_string_equal(heard(rig, 2), "");
    resume_two(rig);
    virtual_node_advance(rig->member->node, MEMORY_RETRY_US);
    feeds_rig_run(rig->member);
    assert_string_equal(heard(rig, 2), "state a 2");
    assert_int_equal(subscribers_fed_bytes(rig->member->subscribers), 0);
    feeds_of(rig)->cfg.memory = &rig->member->memory;
}

FEED_TEST(a_subscriber_that_gets_no_memory_is_closed_so_that_it_tries_again)
{
    rig_t *rig = *state;
    atomic_store(&rig->member->memory.allocated, (int64_t)rig->member->memory.limit);
    command(rig, 0, "SUBSCRIBE", "W*");
    assert_true(rig->peers[0]->client->is_closing);
}

FEED_TEST(a_revision_that_takes_several_turns_arrives_whole)
{
    enum { KEYS = 12000 };
    rig_t *rig = *state;
    buf_t txn = {0};
    for (int i = 1; i <= KEYS; i++) {
        char key[16];
        snprintf(key, sizeof key, "k%d", i);
        feeds_rig_add_put(&txn, slice_str(key), slice(NULL, 0));
        if (i % 100 == 0) {
            feeds_rig_commit(rig->member, &txn);
        }
    }
    subscribe(rig, 0, "Wk*");
    subscribe(rig, 1, "Wk*");
    rig->peers[1]->capacity = 1;
    for (int i = 0; i < 19; i++) { /* its queue has room for a part of the revision */
        static uint8_t value[LARGE_BYTES];
        memset(value, 'v', sizeof value);
        feeds_rig_add_put(&txn, slice_str("k1"), slice(value, sizeof value));
        feeds_rig_commit(rig->member, &txn);
    }
    feeds_rig_run(rig->member);
    int64_t before = virtual_node_status(rig->member->node).revision;
    feeds_rig_add_delete(&txn, slice_str("k"), slice_str("l"));
    feeds_rig_commit(rig->member, &txn);
    feeds_rig_allow(rig->member, rig->peers[1], SIZE_MAX);
    for (size_t peer = 0; peer < 2; peer++) {
        size_t count = 0;
        feed_message_t message = {0};
        while (message.revision <= before) {
            count = message.revision ? 0 : count;
            assert_true(next_message(rig, peer, &message) && feed_filter_accepts(&rig->at[peer], &message));
            count += message.count;
        }
        assert_int_equal(count, KEYS);
    }
}

FEED_TEST(a_subscription_beyond_a_limit_gets_a_notice)
{
    rig_t *rig = *state;
    char text[LIMIT_NATIVE_LINKS + 3] = "W";
    for (size_t i = 1; i <= LIMIT_NATIVE_LINKS; i++) {
        text[i] = '*';
        subscribe(rig, 0, text);
        text[i] = 'a';
    }
    assert_null(strstr(heard(rig, 0), PLAIN_TOO_MANY));
    text[LIMIT_NATIVE_LINKS + 1] = '*';
    subscribe(rig, 1, text);
    assert_string_equal(heard(rig, 1), "(" PLAIN_TOO_MANY ")");
}

TEST(json_messages_share_a_frame_and_keep_large_revisions_exact)
{
    feed_writer_t writer = {.topic = slice_str("J*"), .cursor.at = 1};
    feed_change_t change = {.key = slice_str("k"), .position.revision = INT64_MAX - 1};
    feed_writer_add(&writer, &change);
    change.position.revision++;
    change.is_delete = true;
    feed_writer_add(&writer, &change);
    feed_writer_end(&writer);
    zmtp_frame_t frame;
    assert_int_equal(zmtp_read_frame(buf_slice(&writer.out), FEED_PART_BYTES, &frame), 0);
    assert_int_equal(frame.size, writer.out.len);
    const char *joint = "[[\"k\",\"\"]]},{\"kind\":\"changes\",\"revision\":\"9223372036854775807\",";
    assert_non_null(memmem(frame.body.data, frame.body.len, joint, strlen(joint)));
    feed_writer_clear(&writer);
}

TEST(no_value_takes_more_json_than_the_memory_that_it_asks_for)
{
    for (int byte = 0; byte <= UINT8_MAX; byte++) {
        uint8_t value[1000];
        memset(value, byte, sizeof value);
        feed_writer_t writer = {.topic = slice_str("J*")};
        const feed_change_t change = {.key = slice_str("k"), .value = slice(value, sizeof value)};
        feed_writer_add(&writer, &change);
        assert_in_range(writer.pending.len, sizeof value, feed_writer_size(&writer, &change) + 8);
        feed_writer_clear(&writer);
    }
}

/* History is read with the subscription in the space E, where a zero byte takes two. */
TEST(the_longest_prefix_of_zero_bytes_is_valid_in_both_spaces)
{
    static uint8_t text[LIMIT_NATIVE_TOPIC_BYTES] = {'W'};
    size_t zeros = (LIMIT_NATIVE_TOPIC_BYTES - 2) / 2;
    text[zeros + 1] = '*';
    assert_null(plain_validate(slice(text, zeros + 2)));
    buf_t native = {0};
    native_subscription(&native, NATIVE_EVENTS, slice(text + 1, zeros), false);
    assert_null(plain_validate(buf_slice(&native)));
    buf_deinit(&native);
    text[zeros + 1] = 0;
    text[zeros + 2] = '*';
    assert_non_null(plain_validate(slice(text, zeros + 3)));
}
