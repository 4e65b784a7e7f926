#include "tests/support/peer_sample.h"

#include <assert.h>
#include <stdlib.h>

#include "membership.pb-c.h"
#include "base/encoding/crc32c.h"
#include "base/buf.h"
#include "messages/limits.h"
#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "base/xalloc.h"
#include "peer.pb-c.h"

enum { MANY = 5 };

bytes_t *peer_sample_members(unsigned count, bool learner)
{
    Quoral__ConfigurationMember members[MANY];
    Quoral__ConfigurationMember *list[MANY];
    Quoral__Configuration configuration = QUORAL__CONFIGURATION__INIT;
    for (unsigned i = 0; i < count; i++) {
        quoral__configuration_member__init(&members[i]);
        members[i].id = i + 1;
        members[i].learner = learner && i + 1 == count;
        list[i] = &members[i];
    }
    configuration.n_members = count;
    configuration.members = list;
    uint8_t *room = NULL;
    bytes_t *encoded = bytes_alloc(quoral__configuration__get_packed_size(&configuration), &room);
    quoral__configuration__pack(&configuration, room);
    return encoded;
}

/* ---- any message ---- */

/* Of all lengths that a varint has. */
static uint64_t number(prng_t *prng)
{
    uint64_t bits = prng_below(prng, 64);
    uint64_t value = bits ? prng_next(prng) >> (64 - bits) : 0;
    return value > LIMIT_PEER_NUMBER ? LIMIT_PEER_NUMBER : value;
}

static bool coin(prng_t *prng)
{
    return prng_below(prng, 2);
}

static int64_t signed_number(prng_t *prng)
{
    int64_t value = (int64_t)number(prng);
    return coin(prng) ? value : -value;
}

static api_error_t error(prng_t *prng)
{
    return (api_error_t)prng_below(prng, API_ERRORS_COUNT);
}

static bytes_t *text(prng_t *prng, size_t least)
{
    uint8_t *data = NULL;
    size_t len = least + prng_below(prng, 300);
    if (len == 0) {
        return NULL;
    }
    bytes_t *bytes = bytes_alloc(len, &data);
    for (size_t i = 0; i < len; i++) {
        data[i] = (uint8_t)prng_next(prng);
    }
    return bytes;
}

bytes_t *peer_sample_raise(uint64_t level)
{
    buf_t request = {0};
    buf_t payload = {0};
    buf_field_u64(&request, 1, level);
    buf_field_u64(&payload, OP_ID, 7);
    buf_field_bytes(&payload, OP_FEATURE_LEVEL_SET, buf_slice(&request));
    bytes_t *bytes = buf_bytes(&payload);
    buf_deinit(&request);
    buf_deinit(&payload);
    return bytes;
}

static bytes_t *ids(prng_t *prng)
{
    uint8_t *data = NULL;
    size_t count = (size_t)prng_below(prng, MANY);
    if (count == 0) {
        return NULL;
    }
    bytes_t *bytes = bytes_alloc(8 * count, &data);
    for (size_t i = 0; i < 8 * count; i++) {
        data[i] = (uint8_t)prng_next(prng);
    }
    return bytes;
}

static bytes_t *configuration(prng_t *prng)
{
    unsigned count = 1 + (unsigned)prng_below(prng, MANY);
    return peer_sample_members(count, count > 1 && coin(prng));
}

/* Anything, or an operation that only later versions know. */
static bytes_t *payload(prng_t *prng, size_t least)
{
    return prng_below(prng, 8) ? text(prng, least) : peer_sample_raise(prng_below(prng, 300));
}

static log_mark_t mark(prng_t *prng)
{
    return (log_mark_t){number(prng), number(prng), {number(prng), number(prng)}};
}

/* Their terms do not go back and end at the message's. */
static void fill_append(peer_msg_t *msg, prng_t *prng)
{
    peer_append_t *append = &msg->u.append;
    msg->term = 10 + number(prng) / 2;
    append->prev_index = number(prng) / 2;
    append->prev_term = append->prev_index ? 1 + prng_below(prng, 5) : 0;
    append->commit = number(prng);
    append->round = number(prng);
    append->prev_fingerprint = mark(prng).fingerprint;
    append->committed = mark(prng);
    uint64_t term = append->prev_term ? append->prev_term : 1;
    for (uint64_t left = prng_below(prng, 10), i = 1; left > 0; left--, i++) {
        term += prng_below(prng, 2);
        term = term > msg->term || left == 1 ? msg->term : term;
        bool members = prng_below(prng, 8) == 0;
        entry_t entry = {.index = append->prev_index + i,
                         .term = term,
                         .type = members ? ENTRY_CONFIGURATION : ENTRY_NORMAL,
                         .time_ms = coin(prng) ? prng_below(prng, LIMIT_TIME_MS + 1) : 0,
                         .payload = members ? configuration(prng) : payload(prng, 0)};
        entries_append(&append->entries, &entry);
        bytes_unref(&entry.payload);
    }
}

static void fill_propose(peer_propose_t *propose, prng_t *prng)
{
    propose->id = number(prng);
    propose->epoch = number(prng);
    propose->count = (size_t)prng_below(prng, 10);
    propose->items = xcalloc(propose->count + 1, sizeof *propose->items);
    for (size_t i = 0; i < propose->count; i++) {
        propose->items[i].type = coin(prng) ? ENTRY_CONFIGURATION : ENTRY_NORMAL;
        propose->items[i].payload = payload(prng, 1);
    }
}

static void fill_lease(peer_msg_t *msg, prng_t *prng)
{
    if (msg->kind == PEER_LEASE_FWD) {
        msg->u.lease_ask = (peer_lease_ask_t){.id = number(prng),
                                              .op = (lease_op_t)prng_below(prng, 3),
                                              .lease = signed_number(prng),
                                              .applied_index = number(prng)};
    } else {
        msg->u.lease_answer = (peer_lease_answer_t){.id = number(prng),
                                                    .error = error(prng),
                                                    .lease = signed_number(prng),
                                                    .ttl_s = signed_number(prng),
                                                    .granted_ttl_s = signed_number(prng)};
    }
}

static void fill_snapshot(peer_msg_t *msg, prng_t *prng)
{
    switch (msg->kind) {
    case PEER_SNAP_META:
        msg->term += 8;
        msg->u.snap_meta = (peer_snap_meta_t){.id = number(prng),
                                              .index = 1 + number(prng) / 2,
                                              .log_term = 1 + prng_below(prng, 7),
                                              .configuration = configuration(prng),
                                              .level = prng_below(prng, FEATURE_LEVEL + 1)};
        break;
    case PEER_SNAP_CHUNK:
        msg->u.snap_chunk = (peer_snap_chunk_t){.id = number(prng),
                                                .seq = number(prng),
                                                .rows = text(prng, 0),
                                                .is_last = coin(prng),
                                                .row_count = number(prng),
                                                .checksum = (uint32_t)number(prng)};
        break;
    default:
        msg->u.snap_ack = (peer_snap_ack_t){.id = number(prng),
                                            .next_seq = number(prng),
                                            .is_refused = coin(prng),
                                            .is_done = coin(prng)};
    }
}

static void fill_vote(peer_msg_t *msg, prng_t *prng)
{
    if (msg->kind == PEER_PREVOTE || msg->kind == PEER_VOTE) {
        msg->u.vote.granted = coin(prng);
    } else {
        msg->u.vote_request = (peer_vote_request_t){
            .last_term = number(prng), .last_index = number(prng), .transfer = coin(prng)};
        msg->u.vote_request.last_fingerprint = mark(prng).fingerprint;
        msg->u.vote_request.committed = mark(prng);
    }
}

static peer_budgets_t budgets(prng_t *prng)
{
    peer_budgets_t result = {.own_bytes = number(prng)};
    result.smallest_bytes = number(prng);
    return result;
}

static peer_condition_t condition(prng_t *prng)
{
    peer_condition_t result = {.priority = {number(prng)}};
    result.latency.sync_ms = number(prng);
    result.latency.apply_ms = number(prng);
    result.is_suspect = coin(prng);
    result.may_forward = coin(prng);
    result.is_slow = coin(prng);
    result.wants_unready = coin(prng);
    result.is_unready = coin(prng);
    result.unreachable_voters = number(prng);
    result.applied = number(prng);
    result.sent_us = number(prng);
    result.space = number(prng);
    return result;
}

static void fill_replication(peer_msg_t *msg, prng_t *prng)
{
    switch (msg->kind) {
    case PEER_APPEND: fill_append(msg, prng); break;
    case PEER_APPEND_ACK:
        msg->u.append_ack = (peer_append_ack_t){.ok = coin(prng),
                                                .index = number(prng),
                                                .hint_index = number(prng),
                                                .hint_term = number(prng),
                                                .round = number(prng),
                                                .clock_ms = number(prng),
                                                .repair_above = number(prng)};
        msg->u.append_ack.condition = condition(prng);
        msg->u.append_ack.budgets = budgets(prng);
        msg->u.append_ack.committed = mark(prng);
        break;
    case PEER_HEARTBEAT:
    case PEER_HB_ACK:
        msg->u.heartbeat = (peer_heartbeat_t){.commit = number(prng),
                                              .round = number(prng),
                                              .clock_ms = number(prng),
                                              .repair_above = number(prng)};
        msg->u.heartbeat.condition = condition(prng);
        msg->u.heartbeat.budgets = budgets(prng);
        msg->u.heartbeat.committed = mark(prng);
        msg->u.heartbeat.heard_incarnation = number(prng);
        msg->u.heartbeat.typical.sync_ms = number(prng);
        msg->u.heartbeat.typical.apply_ms = number(prng);
        msg->u.heartbeat.may_be_unready = coin(prng);
        msg->u.heartbeat.is_handing_over = coin(prng);
        msg->u.heartbeat.binds_forwards = coin(prng);
        msg->u.heartbeat.majority.applied = number(prng);
        msg->u.heartbeat.majority.allowance_us = number(prng);
        msg->u.heartbeat.majority.echo_us = number(prng);
        msg->u.heartbeat.space.need = number(prng);
        msg->u.heartbeat.space.missing_bytes = number(prng);
        msg->u.heartbeat.space.store_bytes = number(prng);
        break;
    case PEER_READ_FWD:
    case PEER_READ_FWD_AT:
        msg->u.read =
            (peer_read_t){.id = number(prng), .index = number(prng), .error = error(prng)};
        break;
    case PEER_PROPOSE_FWD: fill_propose(&msg->u.propose, prng); break;
    default:
        msg->u.propose_reply =
            (peer_propose_reply_t){.id = number(prng), .index = number(prng), .error = error(prng)};
    }
}

peer_msg_t *peer_sample(peer_kind_t kind, prng_t *prng)
{
    peer_msg_t *msg = peer_msg_new(kind, number(prng) / 2);
    switch (kind) {
    case PEER_REQ_PREVOTE:
    case PEER_PREVOTE:
    case PEER_REQ_VOTE:
    case PEER_VOTE: fill_vote(msg, prng); break;
    case PEER_LEASE_FWD:
    case PEER_LEASE_REPLY: fill_lease(msg, prng); break;
    case PEER_SNAP_META:
    case PEER_SNAP_CHUNK:
    case PEER_SNAP_ACK: fill_snapshot(msg, prng); break;
    case PEER_PING:
    case PEER_PONG:
        msg->u.ping = (peer_ping_t){.sent_us = number(prng), .urls = text(prng, 0)};
        msg->u.ping.claim = text(prng, 0);
        msg->u.ping.backup_epoch = number(prng);
        break;
    case PEER_CLUSTER:
        msg->u.cluster = (peer_cluster_t){.index = number(prng),
                                          .is_committed = coin(prng),
                                          .configuration = configuration(prng),
                                          .published = ids(prng),
                                          .level = number(prng)};
        break;
    case PEER_DOUBTS:
    case PEER_DOUBTS_ANSWER:
        msg->u.doubts = (peer_doubts_t){.id = number(prng),
                                        .index = number(prng),
                                        .rows = text(prng, 0),
                                        .revision = number(prng)};
        break;
    case PEER_HASH:
    case PEER_HASHED:
        msg->u.hash = (peer_hash_t){.id = number(prng),
                                    .index = number(prng),
                                    .revision = (int64_t)number(prng),
                                    .compacted = (int64_t)number(prng) - 1,
                                    .current = (int64_t)number(prng),
                                    .restore_id = number(prng),
                                    .rule = number(prng),
                                    .hash = number(prng),
                                    .is_in_repair = coin(prng),
                                    .error = coin(prng) ? API_COMPACTED : API_NONE};
        break;
    case PEER_REPORTS: msg->u.reports.pairs = text(prng, 0); break;
    case PEER_OVERVIEW:
        msg->u.overview.text = text(prng, 0);
        msg->u.overview.is_load = coin(prng);
        msg->u.overview.supports_load = coin(prng);
        msg->u.overview.is_usage = coin(prng);
        msg->u.overview.supports_usage = coin(prng);
        msg->u.overview.auth_revision = prng_below(prng, 300);
        break;
    case PEER_OVERVIEW_ASK:
        msg->u.overview.is_load = coin(prng);
        msg->u.overview.is_usage = coin(prng);
        break;
    case PEER_JOIN:
    case PEER_JOIN_REPLY: msg->u.join.encoded = text(prng, 0); break;
    case PEER_TIMEOUT_NOW: msg->u.timeout_now.is_manual = coin(prng); break;
    case PEER_WHO: break;
    default: fill_replication(msg, prng);
    }
    return msg;
}

/* ---- protobuf-c's view ---- */

/* Content structs that lend their fields to the frame while it is packed. */
typedef union {
    Quoral__PeerVoteRequest vote_request;
    Quoral__PeerVote vote;
    Quoral__PeerTimeoutNow timeout_now;
    Quoral__PeerAppend append;
    Quoral__PeerAppendAck append_ack;
    Quoral__PeerHeartbeat heartbeat;
    Quoral__PeerRead read;
    Quoral__PeerPropose propose;
    Quoral__PeerProposeReply propose_reply;
    Quoral__PeerLeaseAsk lease_ask;
    Quoral__PeerLeaseAnswer lease_answer;
    Quoral__PeerSnapMeta snap_meta;
    Quoral__PeerSnapChunk snap_chunk;
    Quoral__PeerSnapAck snap_ack;
    Quoral__PeerPing ping;
    Quoral__PeerCluster cluster;
    Quoral__PeerDoubts doubts;
    Quoral__PeerHash hash;
    Quoral__PeerReports reports;
    Quoral__PeerOverview overview;
    Quoral__PeerOverviewAsk overview_ask;
    Quoral__PeerJoin join;
} content_t;

static ProtobufCBinaryData lend(const bytes_t *bytes)
{
    slice_t slice = bytes_slice(bytes);
    return (ProtobufCBinaryData){.len = slice.len, .data = (uint8_t *)(uintptr_t)slice.data};
}

/* Aligned, unlike the bytes; as numbers of this machine, which is little-endian. */
static uint64_t *lend_ids(const bytes_t *bytes)
{
    static uint64_t numbers[MANY];
    slice_t slice = bytes_slice(bytes);
    assert(slice.len <= sizeof numbers);
    if (slice.len) {
        memcpy(numbers, slice.data, slice.len);
    }
    return numbers;
}

static char *lend_error(api_error_t value)
{
    return (char *)(uintptr_t)api_error_text(value);
}

/* Makes `content` the frame's, under the oneof's name. */
#define USE(frame, content, field, FIELD, init)                                                    \
    do {                                                                                           \
        (frame)->content_case = QUORAL__PEER_FRAME__CONTENT_##FIELD;                               \
        (frame)->field = &(content)->field;                                                        \
        init(&(content)->field);                                                                   \
    } while (0)

#define COPY_COMMITTED(to, from)                                                                   \
    ((to).committed_index = (from).committed.index, (to).committed_term = (from).committed.term,   \
     (to).committed_time_ms = (from).committed.fingerprint.time_ms,                                \
     (to).committed_checksum = (from).committed.fingerprint.checksum)

static void lend_entries(Quoral__PeerAppend *append, const entries_t *entries)
{
    append->n_entries = entries->count;
    append->entries = xcalloc(entries->count + 1, sizeof *append->entries);
    for (size_t i = 0; i < entries->count; i++) {
        append->entries[i] = xcalloc(1, sizeof(Quoral__PeerEntry));
        quoral__peer_entry__init(append->entries[i]);
        append->entries[i]->term = entries->items[i].term;
        append->entries[i]->type = (Quoral__PeerEntryType)entries->items[i].type;
        append->entries[i]->payload = lend(entries->items[i].payload);
        append->entries[i]->time_ms = entries->items[i].time_ms;
    }
}

static void lend_items(Quoral__PeerPropose *propose, const peer_propose_t *from)
{
    propose->id = from->id;
    propose->epoch = from->epoch;
    propose->n_items = from->count;
    propose->items = xcalloc(from->count + 1, sizeof *propose->items);
    for (size_t i = 0; i < from->count; i++) {
        propose->items[i] = xcalloc(1, sizeof(Quoral__PeerProposal));
        quoral__peer_proposal__init(propose->items[i]);
        propose->items[i]->type = (Quoral__PeerEntryType)from->items[i].type;
        propose->items[i]->payload = lend(from->items[i].payload);
    }
}

/* PeerAppendAck and PeerHeartbeat have the same fields for it. */
#define COPY_CONDITION(to, from)                                                                   \
    do {                                                                                           \
        (to).priority_plus_one = (from).priority.plus_one;                                         \
        (to).sync_ms = (from).latency.sync_ms;                                                     \
        (to).apply_ms = (from).latency.apply_ms;                                                   \
        (to).may_forward = (from).may_forward;                                                     \
        (to).suspect = (from).is_suspect;                                                          \
        (to).slow = (from).is_slow;                                                                \
        (to).wants_unready = (from).wants_unready;                                                 \
        (to).unready = (from).is_unready;                                                          \
        (to).applied = (from).applied;                                                             \
        (to).space = (from).space;                                                                 \
        (to).sent_us = (from).sent_us;                                                             \
        (to).unreachable_voters = (from).unreachable_voters;                                       \
    } while (0)

static void lend_majority(Quoral__PeerHeartbeat *to, peer_majority_t from)
{
    to->majority_applied = from.applied;
    to->allowance_us = from.allowance_us;
    to->echo_us = from.echo_us;
}

static void lend_space(Quoral__PeerHeartbeat *to, peer_space_t from)
{
    to->need = from.need;
    to->missing_bytes = from.missing_bytes;
    to->store_bytes = from.store_bytes;
}

static void lend_replication(Quoral__PeerFrame *frame, content_t *content, const peer_msg_t *msg)
{
    switch (msg->kind) {
    case PEER_APPEND:
        USE(frame, content, append, APPEND, quoral__peer_append__init);
        content->append.prev_index = msg->u.append.prev_index;
        content->append.prev_term = msg->u.append.prev_term;
        content->append.commit = msg->u.append.commit;
        content->append.round = msg->u.append.round;
        content->append.prev_time_ms = msg->u.append.prev_fingerprint.time_ms;
        content->append.prev_checksum = msg->u.append.prev_fingerprint.checksum;
        COPY_COMMITTED(content->append, msg->u.append);
        lend_entries(&content->append, &msg->u.append.entries);
        break;
    case PEER_APPEND_ACK:
        USE(frame, content, append_ack, APPEND_ACK, quoral__peer_append_ack__init);
        content->append_ack.ok = msg->u.append_ack.ok;
        content->append_ack.index = msg->u.append_ack.index;
        content->append_ack.hint_index = msg->u.append_ack.hint_index;
        content->append_ack.hint_term = msg->u.append_ack.hint_term;
        content->append_ack.round = msg->u.append_ack.round;
        COPY_COMMITTED(content->append_ack, msg->u.append_ack);
        content->append_ack.clock_ms = msg->u.append_ack.clock_ms;
        content->append_ack.repair_above = msg->u.append_ack.repair_above;
        COPY_CONDITION(content->append_ack, msg->u.append_ack.condition);
        content->append_ack.budget_bytes = msg->u.append_ack.budgets.own_bytes;
        content->append_ack.smallest_budget_bytes = msg->u.append_ack.budgets.smallest_bytes;
        break;
    case PEER_HEARTBEAT:
    case PEER_HB_ACK:
        USE(frame, content, heartbeat, HEARTBEAT, quoral__peer_heartbeat__init);
        content->heartbeat.commit = msg->u.heartbeat.commit;
        content->heartbeat.round = msg->u.heartbeat.round;
        content->heartbeat.clock_ms = msg->u.heartbeat.clock_ms;
        content->heartbeat.repair_above = msg->u.heartbeat.repair_above;
        COPY_CONDITION(content->heartbeat, msg->u.heartbeat.condition);
        content->heartbeat.budget_bytes = msg->u.heartbeat.budgets.own_bytes;
        content->heartbeat.smallest_budget_bytes = msg->u.heartbeat.budgets.smallest_bytes;
        content->heartbeat.typical_sync_ms = msg->u.heartbeat.typical.sync_ms;
        content->heartbeat.typical_apply_ms = msg->u.heartbeat.typical.apply_ms;
        content->heartbeat.handing_over = msg->u.heartbeat.is_handing_over;
        content->heartbeat.binds_forwards = msg->u.heartbeat.binds_forwards;
        content->heartbeat.may_be_unready = msg->u.heartbeat.may_be_unready;
        content->heartbeat.heard_incarnation = msg->u.heartbeat.heard_incarnation;
        lend_majority(&content->heartbeat, msg->u.heartbeat.majority);
        lend_space(&content->heartbeat, msg->u.heartbeat.space);
        COPY_COMMITTED(content->heartbeat, msg->u.heartbeat);
        break;
    case PEER_READ_FWD:
    case PEER_READ_FWD_AT:
        USE(frame, content, read, READ, quoral__peer_read__init);
        content->read.id = msg->u.read.id;
        content->read.index = msg->u.read.index;
        content->read.error = lend_error(msg->u.read.error);
        break;
    case PEER_PROPOSE_FWD:
        USE(frame, content, propose, PROPOSE, quoral__peer_propose__init);
        lend_items(&content->propose, &msg->u.propose);
        break;
    case PEER_PROPOSE_ACK:
    case PEER_PROPOSE_REJ:
        USE(frame, content, propose_reply, PROPOSE_REPLY, quoral__peer_propose_reply__init);
        content->propose_reply.id = msg->u.propose_reply.id;
        content->propose_reply.index = msg->u.propose_reply.index;
        content->propose_reply.error = lend_error(msg->u.propose_reply.error);
        break;
    default: break;
    }
}

static void lend_snapshot(Quoral__PeerFrame *frame, content_t *content, const peer_msg_t *msg)
{
    switch (msg->kind) {
    case PEER_SNAP_META:
        USE(frame, content, snap_meta, SNAP_META, quoral__peer_snap_meta__init);
        content->snap_meta.id = msg->u.snap_meta.id;
        content->snap_meta.index = msg->u.snap_meta.index;
        content->snap_meta.log_term = msg->u.snap_meta.log_term;
        content->snap_meta.level = msg->u.snap_meta.level;
        content->snap_meta.configuration = lend(msg->u.snap_meta.configuration);
        break;
    case PEER_SNAP_CHUNK:
        USE(frame, content, snap_chunk, SNAP_CHUNK, quoral__peer_snap_chunk__init);
        content->snap_chunk.id = msg->u.snap_chunk.id;
        content->snap_chunk.seq = msg->u.snap_chunk.seq;
        content->snap_chunk.rows = lend(msg->u.snap_chunk.rows);
        content->snap_chunk.is_last = msg->u.snap_chunk.is_last;
        content->snap_chunk.row_count = msg->u.snap_chunk.row_count;
        content->snap_chunk.checksum = msg->u.snap_chunk.checksum;
        break;
    case PEER_SNAP_ACK:
        USE(frame, content, snap_ack, SNAP_ACK, quoral__peer_snap_ack__init);
        content->snap_ack.id = msg->u.snap_ack.id;
        content->snap_ack.next_seq = msg->u.snap_ack.next_seq;
        content->snap_ack.is_refused = msg->u.snap_ack.is_refused;
        content->snap_ack.is_done = msg->u.snap_ack.is_done;
        break;
    case PEER_DOUBTS:
    case PEER_DOUBTS_ANSWER:
        USE(frame, content, doubts, DOUBTS, quoral__peer_doubts__init);
        content->doubts.id = msg->u.doubts.id;
        content->doubts.index = msg->u.doubts.index;
        content->doubts.rows = lend(msg->u.doubts.rows);
        content->doubts.revision = msg->u.doubts.revision;
        break;
    case PEER_HASH:
    case PEER_HASHED:
        USE(frame, content, hash, HASH, quoral__peer_hash__init);
        content->hash.id = msg->u.hash.id;
        content->hash.revision = msg->u.hash.revision;
        content->hash.index = msg->u.hash.index;
        content->hash.compacted = msg->u.hash.compacted;
        content->hash.current = msg->u.hash.current;
        content->hash.restore_id = msg->u.hash.restore_id;
        content->hash.rule = msg->u.hash.rule;
        content->hash.hash = msg->u.hash.hash;
        content->hash.in_repair = msg->u.hash.is_in_repair;
        content->hash.error = lend_error(msg->u.hash.error);
        break;
    case PEER_REPORTS:
        USE(frame, content, reports, REPORTS, quoral__peer_reports__init);
        content->reports.pairs = lend(msg->u.reports.pairs);
        break;
    case PEER_OVERVIEW:
        USE(frame, content, overview, OVERVIEW, quoral__peer_overview__init);
        content->overview.text = lend(msg->u.overview.text);
        content->overview.is_load = msg->u.overview.is_load;
        content->overview.supports_load = msg->u.overview.supports_load;
        content->overview.is_usage = msg->u.overview.is_usage;
        content->overview.supports_usage = msg->u.overview.supports_usage;
        content->overview.auth_revision = msg->u.overview.auth_revision;
        break;
    case PEER_OVERVIEW_ASK:
        USE(frame, content, overview_ask, OVERVIEW_ASK, quoral__peer_overview_ask__init);
        content->overview_ask.is_load = msg->u.overview.is_load;
        content->overview_ask.is_usage = msg->u.overview.is_usage;
        break;
    default: lend_replication(frame, content, msg);
    }
}

static void lend_content(Quoral__PeerFrame *frame, content_t *content, const peer_msg_t *msg)
{
    switch (msg->kind) {
    case PEER_REQ_PREVOTE:
    case PEER_REQ_VOTE:
        USE(frame, content, vote_request, VOTE_REQUEST, quoral__peer_vote_request__init);
        content->vote_request.last_term = msg->u.vote_request.last_term;
        content->vote_request.last_index = msg->u.vote_request.last_index;
        content->vote_request.transfer = msg->u.vote_request.transfer;
        content->vote_request.last_time_ms = msg->u.vote_request.last_fingerprint.time_ms;
        content->vote_request.last_checksum = msg->u.vote_request.last_fingerprint.checksum;
        COPY_COMMITTED(content->vote_request, msg->u.vote_request);
        break;
    case PEER_TIMEOUT_NOW:
        USE(frame, content, timeout_now, TIMEOUT_NOW, quoral__peer_timeout_now__init);
        content->timeout_now.manual = msg->u.timeout_now.is_manual;
        break;
    case PEER_PREVOTE:
    case PEER_VOTE:
        USE(frame, content, vote, VOTE, quoral__peer_vote__init);
        content->vote.granted = msg->u.vote.granted;
        break;
    case PEER_LEASE_FWD:
        USE(frame, content, lease_ask, LEASE_ASK, quoral__peer_lease_ask__init);
        content->lease_ask.id = msg->u.lease_ask.id;
        content->lease_ask.op = (Quoral__PeerLeaseOp)msg->u.lease_ask.op;
        content->lease_ask.lease = msg->u.lease_ask.lease;
        content->lease_ask.applied_index = msg->u.lease_ask.applied_index;
        break;
    case PEER_LEASE_REPLY:
        USE(frame, content, lease_answer, LEASE_ANSWER, quoral__peer_lease_answer__init);
        content->lease_answer.id = msg->u.lease_answer.id;
        content->lease_answer.error = lend_error(msg->u.lease_answer.error);
        content->lease_answer.lease = msg->u.lease_answer.lease;
        content->lease_answer.ttl_s = msg->u.lease_answer.ttl_s;
        content->lease_answer.granted_ttl_s = msg->u.lease_answer.granted_ttl_s;
        break;
    case PEER_PING:
    case PEER_PONG:
        USE(frame, content, ping, PING, quoral__peer_ping__init);
        content->ping.sent_us = msg->u.ping.sent_us;
        content->ping.backup_epoch = msg->u.ping.backup_epoch;
        content->ping.claim = lend(msg->u.ping.claim);
        content->ping.urls = lend(msg->u.ping.urls);
        break;
    case PEER_CLUSTER:
        USE(frame, content, cluster, CLUSTER, quoral__peer_cluster__init);
        content->cluster.index = msg->u.cluster.index;
        content->cluster.is_committed = msg->u.cluster.is_committed;
        content->cluster.configuration = lend(msg->u.cluster.configuration);
        content->cluster.n_published = bytes_len(msg->u.cluster.published) / 8;
        content->cluster.published = lend_ids(msg->u.cluster.published);
        content->cluster.level = msg->u.cluster.level;
        break;
    case PEER_JOIN:
    case PEER_JOIN_REPLY:
        USE(frame, content, join, JOIN, quoral__peer_join__init);
        content->join.encoded = lend(msg->u.join.encoded);
        break;
    default: lend_snapshot(frame, content, msg);
    }
}

static void give_back(content_t *content, peer_kind_t kind)
{
    if (kind == PEER_APPEND) {
        for (size_t i = 0; i < content->append.n_entries; i++) {
            free(content->append.entries[i]);
        }
        free(content->append.entries);
    } else if (kind == PEER_PROPOSE_FWD) {
        for (size_t i = 0; i < content->propose.n_items; i++) {
            free(content->propose.items[i]);
        }
        free(content->propose.items);
    }
}

static bytes_t *wrap(slice_t packed, uint8_t version)
{
    uint8_t *data = NULL;
    bytes_t *frame = bytes_alloc(packed.len + 5, &data);
    data[4] = version;
    if (packed.len) {
        memcpy(data + 5, packed.data, packed.len);
    }
    uint32_t crc = crc32c(0, data + 4, packed.len + 1);
    for (size_t i = 0; i < 4; i++) {
        data[i] = (uint8_t)(crc >> (8 * i));
    }
    return frame;
}

bytes_t *peer_sample_wrap(slice_t packed)
{
    return wrap(packed, 1);
}

bytes_t *peer_sample_pack(const peer_header_t *header, const peer_msg_t *msg)
{
    Quoral__PeerFrame frame = QUORAL__PEER_FRAME__INIT;
    content_t content;
    frame.cluster_id = header->cluster_id;
    frame.from = header->from;
    frame.to = header->to;
    frame.incarnation = header->incarnation;
    frame.history_id = header->history_id;
    frame.term = msg->term;
    frame.kind = (Quoral__PeerKind)msg->kind;
    frame.level = header->level;
    lend_content(&frame, &content, msg);
    size_t len = quoral__peer_frame__get_packed_size(&frame);
    uint8_t *packed = xmalloc(len);
    quoral__peer_frame__pack(&frame, packed);
    give_back(&content, msg->kind);
    uint64_t level = peer_msg_level(msg);
    bytes_t *bytes = wrap(slice(packed, len), (uint8_t)(level < 254 ? 1 + level : 255));
    free(packed);
    return bytes;
}
