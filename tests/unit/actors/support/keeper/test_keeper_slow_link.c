/* Snapshot transfers between two keepers over a simulated link with limited bandwidth, on virtual time. */
#include "messages/limits.h"
#include "tests/support/keeper_rig.h"
#include "tests/support/test.h"

enum {
    SENDER = 0xa,
    RECEIVER = 0xb,
    TRANSFER = 7,
    SECOND_US = 1000000,
    MBIT = 125000, /* bytes per second */
    HEADER_BYTES = 100,
    QUEUE = 256,
    WINDOW_BYTES = LIMIT_SNAPSHOT_WINDOW * LIMIT_SNAPSHOT_CHUNK_BYTES,
    FAST_WINDOW_BYTES = LIMIT_SNAPSHOT_WINDOW * LIMIT_SNAPSHOT_FAST_CHUNK_BYTES,
    MIB = 1 << 20,
    LONG_WINDOW_BYTES = 8 * MIB,
};

typedef struct {
    uint64_t keys, value_bytes;
    uint64_t rate;       /* bytes per second, in each direction */
    uint64_t delay_us;   /* one way */
    uint64_t later_rate; /* replaces `rate` after `early_chunks`; 0 = no change */
    uint64_t early_chunks;
    uint64_t install_us; /* the time that the receiver needs to install the snapshot */
    size_t memory_bytes; /* the sender's budget; 0 = ample */
    /* Counted from 1; 0 = none. */
    uint64_t lost_chunk, repeated_ack;
    uint64_t further_lost_chunks; /* right after `lost_chunk`, including resent ones */
    /* Messages in both directions are lost if they would arrive in this period. */
    uint64_t outage_from_us, outage_until_us;
} scenario_t;

typedef struct {
    bool failed;
    uint64_t sent_bytes, elapsed_us;
    uint64_t chunks, largest_chunk_bytes;
    uint64_t peak_bytes;    /* the most that was on the link at a time */
    uint64_t last_queue_us; /* how long the last chunk waited for the link */
} transfer_result_t;

/* One direction of the link. Like a TCP connection, it delivers messages in order. */
typedef struct {
    keeper_member_t *from, *to;
    peer_msg_t *messages[QUEUE];
    uint64_t arrival_us[QUEUE];
    size_t head, tail;
    uint64_t busy_until_us, bytes;
} lane_t;

typedef struct {
    const scenario_t *scenario;
    keeper_member_t sender, receiver;
    lane_t forward, back;
    uint64_t began_us, now_us, installed_us; /* the last two are relative to the first */
    msg_t *done, *received;
    uint64_t chunks, acks, largest_chunk_bytes;
    uint64_t held_bytes, peak_bytes, last_queue_us;
} link_t;

static uint64_t payload_bytes(const peer_msg_t *msg)
{
    return msg->kind == PEER_SNAP_CHUNK ? bytes_len(msg->u.snap_chunk.rows) : 0;
}

static void transmit(link_t *self, lane_t *lane, peer_msg_t *msg)
{
    uint64_t bytes = HEADER_BYTES + payload_bytes(msg);
    uint64_t start_us = lane->busy_until_us > self->now_us ? lane->busy_until_us : self->now_us;
    const scenario_t *scenario = self->scenario;
    uint64_t rate = scenario->later_rate && self->chunks >= scenario->early_chunks
                        ? scenario->later_rate
                        : scenario->rate;
    lane->busy_until_us = start_us + bytes * SECOND_US / rate;
    if (payload_bytes(msg) > self->largest_chunk_bytes) {
        self->largest_chunk_bytes = payload_bytes(msg);
    }
    if (payload_bytes(msg) > 0) {
        self->held_bytes += payload_bytes(msg);
        self->peak_bytes =
            self->held_bytes > self->peak_bytes ? self->held_bytes : self->peak_bytes;
        self->last_queue_us = start_us - self->now_us;
    }
    lane->bytes += bytes;
    assert_true(lane->tail - lane->head < QUEUE);
    lane->messages[lane->tail % QUEUE] = msg;
    lane->arrival_us[lane->tail++ % QUEUE] = lane->busy_until_us + self->scenario->delay_us;
}

/* Takes everything that the keeper at the start of the lane has to send. */
static void collect(link_t *self, lane_t *lane)
{
    actor_id_t to = ACTOR_NONE;
    for (msg_t *msg = NULL; (msg = keeper_next(lane->from, &to));) {
        if (to == ACTOR_PEER) {
            transmit(self, lane, msg->u.peer.content);
            msg->u.peer.content = NULL;
            msg_free(&msg);
        } else if (msg->kind == MSG_SNAP_DONE) {
            self->done = msg;
        } else {
            assert_int_equal(msg->kind, MSG_SNAP_RECEIVED);
            self->received = msg;
            self->installed_us = self->now_us + self->scenario->install_us;
        }
    }
}

static uint64_t next_arrival_us(const lane_t *lane)
{
    return lane->head < lane->tail ? lane->arrival_us[lane->head % QUEUE] : DEADLINE_NONE;
}

static void deliver(link_t *self, lane_t *lane)
{
    const scenario_t *scenario = self->scenario;
    if (next_arrival_us(lane) > self->now_us) {
        return;
    }
    peer_msg_t *msg = lane->messages[lane->head++ % QUEUE];
    self->held_bytes -= payload_bytes(msg);
    if (msg->kind == PEER_SNAP_ACK && ++self->acks == scenario->repeated_ack) {
        peer_msg_t *copy = peer_msg_new(msg->kind, msg->term);
        copy->u = msg->u;
        keeper_hear(lane->to, lane->from->id, &copy);
    }
    bool is_lost =
        (payload_bytes(msg) > 0 && ++self->chunks >= scenario->lost_chunk &&
         self->chunks <= scenario->lost_chunk + scenario->further_lost_chunks) ||
        (self->now_us >= scenario->outage_from_us && self->now_us < scenario->outage_until_us);
    if (!is_lost && msg->kind == PEER_SNAP_META) {
        keeper_take(lane->to, lane->from->id, msg->u.snap_meta.id, &msg->u.snap_meta);
    } else if (!is_lost) {
        keeper_hear(lane->to, lane->from->id, &msg);
    }
    peer_msg_free(&msg);
}

static void install(link_t *self)
{
    const msg_snap_t *snap = &self->received->u.snap;
    char *error = NULL;
    assert_int_equal(
        generations_put_in_force(self->receiver.generations, snap->generation, snap->store, &error),
        0);
    keeper_restored(&self->receiver, snap->store);
    keeper_expect_equal(keeper_member_kv(&self->sender), shared_object(snap->store));
    self->installed_us = DEADLINE_NONE;
}

/* Advances the clock to the next event, and processes it. */
static void step(link_t *self)
{
    core_test_t *sender = &self->sender.test;
    core_test_t *receiver = &self->receiver.test;
    uint64_t deadline_us =
        earlier(sender->ops->deadline(sender->core), receiver->ops->deadline(receiver->core));
    uint64_t next_us = earlier(next_arrival_us(&self->forward), next_arrival_us(&self->back));
    next_us = earlier(next_us, self->installed_us);
    self->now_us = deadline_us > sender->now_us ? earlier(next_us, deadline_us - self->began_us)
                                                : self->now_us;
    sender->now_us = receiver->now_us = self->began_us + self->now_us;
    if (self->now_us >= self->installed_us) {
        install(self);
    }
    deliver(self, &self->forward);
    deliver(self, &self->back);
    collect(self, &self->forward);
    collect(self, &self->back);
}

static void discard(lane_t *lane)
{
    while (lane->head < lane->tail) {
        peer_msg_free(&lane->messages[lane->head++ % QUEUE]);
    }
}

static transfer_result_t transfer(const scenario_t *scenario)
{
    link_t link = {.scenario = scenario, .installed_us = DEADLINE_NONE};
    keeper_member_init(&link.sender, SENDER);
    keeper_member_init(&link.receiver, RECEIVER);
    keeper_member_fill(&link.sender, scenario->keys, scenario->value_bytes);
    if (scenario->memory_bytes) {
        link.sender.memory.limit = scenario->memory_bytes;
    }
    link.forward = (lane_t){.from = &link.sender, .to = &link.receiver};
    link.back = (lane_t){.from = &link.receiver, .to = &link.sender};
    link.began_us = link.sender.test.now_us;
    keeper_read(&link.sender, TRANSFER, RECEIVER);
    collect(&link, &link.forward);
    while (!link.done) {
        step(&link);
    }
    transfer_result_t result = {
        link.done->u.snap.failed, link.forward.bytes, link.now_us,       link.chunks,
        link.largest_chunk_bytes, link.peak_bytes,    link.last_queue_us};
    assert_true(result.failed || link.received);
    discard(&link.forward);
    discard(&link.back);
    msg_free(&link.done);
    msg_free(&link.received);
    keeper_member_deinit(&link.sender);
    keeper_member_deinit(&link.receiver);
    return result;
}

/* The transfer succeeds, and sends at most `extra_bytes` more than the values and 2 % of overhead. */
static transfer_result_t expect_success(const scenario_t *scenario, uint64_t extra_bytes)
{
    transfer_result_t result = transfer(scenario);
    uint64_t bytes = scenario->keys * scenario->value_bytes;
    assert_in_range(result.sent_bytes, bytes, bytes + bytes / 50 + extra_bytes);
    assert_false(result.failed);
    return result;
}

/* A store of 6 MB, which takes two dozen chunks on a slow link. */
static scenario_t ordinary(uint64_t rate)
{
    return (scenario_t){.keys = 300, .value_bytes = 20000, .rate = rate, .delay_us = 1000};
}

TEST(ordinary_chunks_are_sent_once_at_any_speed)
{
    const uint64_t rates[] = {MBIT / 10, MBIT, 2 * MBIT, 1000 * MBIT};
    for (size_t i = 0; i < sizeof rates / sizeof *rates; i++) {
        scenario_t scenario = ordinary(rates[i]);
        expect_success(&scenario, 0);
    }
}

TEST(chunks_grow_only_on_a_fast_link)
{
    scenario_t scenario = ordinary(20 * MBIT);
    assert_true(expect_success(&scenario, 0).largest_chunk_bytes <= LIMIT_SNAPSHOT_CHUNK_BYTES);
    scenario.rate = 1000 * MBIT;
    assert_in_range(expect_success(&scenario, 0).largest_chunk_bytes,
                    LIMIT_SNAPSHOT_FAST_CHUNK_BYTES - 2 * scenario.value_bytes,
                    LIMIT_SNAPSHOT_FAST_CHUNK_BYTES);
}

TEST(chunks_shrink_when_the_link_slows_down)
{
    scenario_t scenario = ordinary(1000 * MBIT);
    scenario.keys = 1000;
    uint64_t fast_chunks = expect_success(&scenario, 0).chunks;
    scenario.later_rate = MBIT;
    scenario.early_chunks = 10;
    assert_true(expect_success(&scenario, 0).chunks > fast_chunks + 15);
}

/* A store of 40 MB, and a round trip of 100 ms. */
static scenario_t distant(uint64_t rate)
{
    return (scenario_t){.keys = 2000, .value_bytes = 20000, .rate = rate, .delay_us = 50000};
}

TEST(the_window_grows_to_its_bound_on_a_long_fast_link)
{
    scenario_t scenario = distant(10000 * MBIT);
    transfer_result_t result = expect_success(&scenario, 0);
    assert_in_range(result.elapsed_us, 0, 3 * SECOND_US / 2); /* four chunks at a time need 4 s */
    assert_in_range(result.peak_bytes, LONG_WINDOW_BYTES / 2, LONG_WINDOW_BYTES);
}

TEST(the_window_doubles_with_each_round_trip_at_first)
{
    scenario_t scenario = distant(10000 * MBIT);
    scenario.keys = 700; /* the offer, and windows of 1, 2, 4 and 8 MiB */
    assert_int_equal(expect_success(&scenario, 0).elapsed_us / (2 * scenario.delay_us), 5);
}

TEST(a_long_link_is_filled_with_only_a_short_queue)
{
    scenario_t scenario = distant(200 * MBIT);
    transfer_result_t result = expect_success(&scenario, 0);
    assert_in_range(result.elapsed_us, 0, 22 * SECOND_US / 10); /* the bytes alone need 1.6 s */
    assert_in_range(result.last_queue_us, 0, 70000);
}

TEST(the_window_does_not_grow_on_a_long_thin_link)
{
    const uint64_t rates[] = {MBIT, 20 * MBIT};
    for (size_t i = 0; i < sizeof rates / sizeof *rates; i++) {
        scenario_t scenario = distant(rates[i]);
        scenario.keys = 500;
        assert_in_range(expect_success(&scenario, 0).peak_bytes, 0, WINDOW_BYTES);
    }
}

TEST(the_window_shrinks_when_a_long_link_slows_down)
{
    scenario_t scenario = distant(10000 * MBIT);
    scenario.later_rate = 2 * MBIT;
    scenario.early_chunks = 60;
    transfer_result_t result = expect_success(&scenario, 0);
    assert_true(result.peak_bytes > 4 * WINDOW_BYTES);
    assert_in_range(result.last_queue_us, 0,
                    (uint64_t)WINDOW_BYTES * SECOND_US / scenario.later_rate);
}

TEST(a_small_budget_limits_the_window)
{
    scenario_t scenario = distant(10000 * MBIT);
    scenario.memory_bytes = 256 * MIB;
    assert_in_range(expect_success(&scenario, 0).peak_bytes, 2 * MIB,
                    2 * MIB + LIMIT_SNAPSHOT_CHUNK_BYTES);
}

TEST(a_lost_chunk_costs_one_window_on_a_long_link)
{
    scenario_t scenario = distant(10000 * MBIT);
    scenario.lost_chunk = 90;
    assert_in_range(expect_success(&scenario, LONG_WINDOW_BYTES).elapsed_us, 0, 2 * SECOND_US);
}

/* The connection breaks, and the next one breaks too while it carries the resent window. */
TEST(the_transfer_resumes_after_a_large_window_is_lost_twice)
{
    scenario_t scenario = distant(10000 * MBIT);
    scenario.lost_chunk = 90;
    scenario.further_lost_chunks = 2 * LONG_WINDOW_BYTES / LIMIT_SNAPSHOT_CHUNK_BYTES - 1;
    assert_in_range(expect_success(&scenario, 2 * LONG_WINDOW_BYTES).elapsed_us, 0, 8 * SECOND_US);
}

TEST(large_values_are_sent_once)
{
    expect_success(&(scenario_t){.keys = 2, .value_bytes = 3000000, .rate = 400000}, 0);
}

TEST(a_long_round_trip_causes_no_retransmission)
{
    scenario_t scenario = ordinary(10 * MBIT);
    scenario.delay_us = 1700000;
    expect_success(&scenario, 0);
}

TEST(no_chunk_is_repeated_during_the_installation)
{
    scenario_t scenario = ordinary(1000 * MBIT);
    scenario.install_us = 20 * SECOND_US;
    expect_success(&scenario, 0);
}

TEST(a_lost_chunk_costs_one_window_on_a_slow_link)
{
    scenario_t scenario = ordinary(MBIT);
    for (scenario.lost_chunk = 1; scenario.lost_chunk <= 24; scenario.lost_chunk++) {
        expect_success(&scenario, WINDOW_BYTES);
    }
}

TEST(a_lost_chunk_is_resent_promptly_on_a_fast_link)
{
    scenario_t scenario = ordinary(1000 * MBIT);
    uint64_t chunks = expect_success(&scenario, 0).chunks;
    scenario.lost_chunk = 5;
    assert_in_range(expect_success(&scenario, FAST_WINDOW_BYTES).elapsed_us, 0, SECOND_US / 10);
    scenario.lost_chunk = chunks; /* the last one: only a probe can reveal the loss */
    assert_in_range(expect_success(&scenario, FAST_WINDOW_BYTES).elapsed_us,
                    LIMIT_SNAPSHOT_AGAIN_US, LIMIT_SNAPSHOT_AGAIN_US + SECOND_US / 10);
}

TEST(the_transfer_resumes_promptly_after_an_outage)
{
    scenario_t scenario = ordinary(1000 * MBIT);
    scenario.outage_from_us = 20000;
    scenario.outage_until_us = 20 * SECOND_US;
    assert_in_range(expect_success(&scenario, FAST_WINDOW_BYTES).elapsed_us,
                    scenario.outage_until_us,
                    scenario.outage_until_us + LIMIT_SNAPSHOT_AGAIN_US + SECOND_US / 10);
}

TEST(a_probe_recovers_the_lost_final_acknowledgement)
{
    scenario_t scenario = ordinary(1000 * MBIT);
    scenario.install_us = 5 * SECOND_US;
    scenario.outage_from_us = 4 * SECOND_US;
    scenario.outage_until_us = 6 * SECOND_US;
    expect_success(&scenario, 0);
}

TEST(a_needless_retransmission_does_not_cause_another)
{
    scenario_t scenario = ordinary(MBIT);
    for (scenario.repeated_ack = 1; scenario.repeated_ack <= 12; scenario.repeated_ack++) {
        expect_success(&scenario, WINDOW_BYTES);
    }
}

/* These are the lowest link speeds in docs/internals/consensus.md. */
TEST(each_chunk_must_arrive_within_the_silence_limit)
{
    scenario_t scenario = {.keys = 3, .value_bytes = LIMIT_REQUEST_BYTES, .rate = MBIT / 2};
    expect_success(&scenario, 0);
    scenario.rate = MBIT * 4 / 10;
    assert_true(transfer(&scenario).failed);
}
