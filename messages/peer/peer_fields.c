#include "messages/peer/peer_fields.h"

#include <stddef.h>

#define AT(member) offsetof(peer_msg_t, u.member)
/* clang-format off */
static const peer_field_t vote_request_fields[] = {
    {PB_PEER_VOTE_REQUEST_LAST_TERM, NUMBER, AT(vote_request.last_term)},
    {PB_PEER_VOTE_REQUEST_LAST_INDEX, NUMBER, AT(vote_request.last_index)},
    {PB_PEER_VOTE_REQUEST_TRANSFER, FLAG, AT(vote_request.transfer)},
    {PB_PEER_VOTE_REQUEST_LAST_TIME_MS, NUMBER, AT(vote_request.last_fingerprint.time_ms)},
    {PB_PEER_VOTE_REQUEST_LAST_CHECKSUM, NUMBER, AT(vote_request.last_fingerprint.checksum)},
    {PB_PEER_VOTE_REQUEST_COMMITTED_INDEX, NUMBER, AT(vote_request.committed.index)},
    {PB_PEER_VOTE_REQUEST_COMMITTED_TERM, NUMBER, AT(vote_request.committed.term)},
    {PB_PEER_VOTE_REQUEST_COMMITTED_TIME_MS, NUMBER, AT(vote_request.committed.fingerprint.time_ms)},
    {PB_PEER_VOTE_REQUEST_COMMITTED_CHECKSUM, NUMBER, AT(vote_request.committed.fingerprint.checksum)}};
static const peer_field_t vote_fields[] = {
    {PB_PEER_VOTE_GRANTED, FLAG, AT(vote.granted)}};
static const peer_field_t append_fields[] = {
    {PB_PEER_APPEND_PREV_INDEX, NUMBER, AT(append.prev_index)},
    {PB_PEER_APPEND_PREV_TERM, NUMBER, AT(append.prev_term)},
    {PB_PEER_APPEND_COMMIT, NUMBER, AT(append.commit)},
    {PB_PEER_APPEND_ROUND, NUMBER, AT(append.round)},
    {PB_PEER_APPEND_ENTRIES, ENTRIES, AT(append.entries)},
    {PB_PEER_APPEND_PREV_TIME_MS, NUMBER, AT(append.prev_fingerprint.time_ms)},
    {PB_PEER_APPEND_PREV_CHECKSUM, NUMBER, AT(append.prev_fingerprint.checksum)},
    {PB_PEER_APPEND_COMMITTED_INDEX, NUMBER, AT(append.committed.index)},
    {PB_PEER_APPEND_COMMITTED_TERM, NUMBER, AT(append.committed.term)},
    {PB_PEER_APPEND_COMMITTED_TIME_MS, NUMBER, AT(append.committed.fingerprint.time_ms)},
    {PB_PEER_APPEND_COMMITTED_CHECKSUM, NUMBER, AT(append.committed.fingerprint.checksum)}};
static const peer_field_t append_ack_fields[] = {
    {PB_PEER_APPEND_ACK_OK, FLAG, AT(append_ack.ok)},
    {PB_PEER_APPEND_ACK_INDEX, NUMBER, AT(append_ack.index)},
    {PB_PEER_APPEND_ACK_HINT_INDEX, NUMBER, AT(append_ack.hint_index)},
    {PB_PEER_APPEND_ACK_HINT_TERM, NUMBER, AT(append_ack.hint_term)},
    {PB_PEER_APPEND_ACK_ROUND, NUMBER, AT(append_ack.round)},
    {PB_PEER_APPEND_ACK_CLOCK_MS, NUMBER, AT(append_ack.clock_ms)},
    {PB_PEER_APPEND_ACK_REPAIR_ABOVE, NUMBER, AT(append_ack.repair_above)},
    {PB_PEER_APPEND_ACK_PRIORITY_PLUS_ONE, NUMBER, AT(append_ack.condition.priority.plus_one)},
    {PB_PEER_APPEND_ACK_SYNC_MS, NUMBER, AT(append_ack.condition.latency.sync_ms)},
    {PB_PEER_APPEND_ACK_APPLY_MS, NUMBER, AT(append_ack.condition.latency.apply_ms)},
    {PB_PEER_APPEND_ACK_SUSPECT, FLAG, AT(append_ack.condition.is_suspect)},
    {PB_PEER_APPEND_ACK_SLOW, FLAG, AT(append_ack.condition.is_slow)},
    {PB_PEER_APPEND_ACK_WANTS_UNREADY, FLAG, AT(append_ack.condition.wants_unready)},
    {PB_PEER_APPEND_ACK_UNREADY, FLAG, AT(append_ack.condition.is_unready)},
    {PB_PEER_APPEND_ACK_UNREACHABLE_VOTERS, NUMBER, AT(append_ack.condition.unreachable_voters)},
    {PB_PEER_APPEND_ACK_COMMITTED_INDEX, NUMBER, AT(append_ack.committed.index)},
    {PB_PEER_APPEND_ACK_COMMITTED_TERM, NUMBER, AT(append_ack.committed.term)},
    {PB_PEER_APPEND_ACK_COMMITTED_TIME_MS, NUMBER, AT(append_ack.committed.fingerprint.time_ms)},
    {PB_PEER_APPEND_ACK_COMMITTED_CHECKSUM, NUMBER, AT(append_ack.committed.fingerprint.checksum)},
    {PB_PEER_APPEND_ACK_BUDGET_BYTES, NUMBER, AT(append_ack.budgets.own_bytes)},
    {PB_PEER_APPEND_ACK_SMALLEST_BUDGET_BYTES, NUMBER, AT(append_ack.budgets.smallest_bytes)},
    {PB_PEER_APPEND_ACK_APPLIED, NUMBER, AT(append_ack.condition.applied)},
    {PB_PEER_APPEND_ACK_SENT_US, NUMBER, AT(append_ack.condition.sent_us)},
    {PB_PEER_APPEND_ACK_SPACE, NUMBER, AT(append_ack.condition.space)},
    {PB_PEER_APPEND_ACK_MAY_FORWARD, FLAG, AT(append_ack.condition.may_forward)}};
static const peer_field_t heartbeat_fields[] = {
    {PB_PEER_HEARTBEAT_COMMIT, NUMBER, AT(heartbeat.commit)},
    {PB_PEER_HEARTBEAT_ROUND, NUMBER, AT(heartbeat.round)},
    {PB_PEER_HEARTBEAT_CLOCK_MS, NUMBER, AT(heartbeat.clock_ms)},
    {PB_PEER_HEARTBEAT_REPAIR_ABOVE, NUMBER, AT(heartbeat.repair_above)},
    {PB_PEER_HEARTBEAT_PRIORITY_PLUS_ONE, NUMBER, AT(heartbeat.condition.priority.plus_one)},
    {PB_PEER_HEARTBEAT_SYNC_MS, NUMBER, AT(heartbeat.condition.latency.sync_ms)},
    {PB_PEER_HEARTBEAT_APPLY_MS, NUMBER, AT(heartbeat.condition.latency.apply_ms)},
    {PB_PEER_HEARTBEAT_SUSPECT, FLAG, AT(heartbeat.condition.is_suspect)},
    {PB_PEER_HEARTBEAT_SLOW, FLAG, AT(heartbeat.condition.is_slow)},
    {PB_PEER_HEARTBEAT_WANTS_UNREADY, FLAG, AT(heartbeat.condition.wants_unready)},
    {PB_PEER_HEARTBEAT_UNREADY, FLAG, AT(heartbeat.condition.is_unready)},
    {PB_PEER_HEARTBEAT_TYPICAL_SYNC_MS, NUMBER, AT(heartbeat.typical.sync_ms)},
    {PB_PEER_HEARTBEAT_TYPICAL_APPLY_MS, NUMBER, AT(heartbeat.typical.apply_ms)},
    {PB_PEER_HEARTBEAT_MAY_BE_UNREADY, FLAG, AT(heartbeat.may_be_unready)},
    {PB_PEER_HEARTBEAT_UNREACHABLE_VOTERS, NUMBER, AT(heartbeat.condition.unreachable_voters)},
    {PB_PEER_HEARTBEAT_COMMITTED_INDEX, NUMBER, AT(heartbeat.committed.index)},
    {PB_PEER_HEARTBEAT_COMMITTED_TERM, NUMBER, AT(heartbeat.committed.term)},
    {PB_PEER_HEARTBEAT_COMMITTED_TIME_MS, NUMBER, AT(heartbeat.committed.fingerprint.time_ms)},
    {PB_PEER_HEARTBEAT_COMMITTED_CHECKSUM, NUMBER, AT(heartbeat.committed.fingerprint.checksum)},
    {PB_PEER_HEARTBEAT_HEARD_INCARNATION, NUMBER, AT(heartbeat.heard_incarnation)},
    {PB_PEER_HEARTBEAT_BUDGET_BYTES, NUMBER, AT(heartbeat.budgets.own_bytes)},
    {PB_PEER_HEARTBEAT_SMALLEST_BUDGET_BYTES, NUMBER, AT(heartbeat.budgets.smallest_bytes)},
    {PB_PEER_HEARTBEAT_APPLIED, NUMBER, AT(heartbeat.condition.applied)},
    {PB_PEER_HEARTBEAT_SENT_US, NUMBER, AT(heartbeat.condition.sent_us)},
    {PB_PEER_HEARTBEAT_MAJORITY_APPLIED, NUMBER, AT(heartbeat.majority.applied)},
    {PB_PEER_HEARTBEAT_ALLOWANCE_US, NUMBER, AT(heartbeat.majority.allowance_us)},
    {PB_PEER_HEARTBEAT_ECHO_US, NUMBER, AT(heartbeat.majority.echo_us)},
    {PB_PEER_HEARTBEAT_SPACE, NUMBER, AT(heartbeat.condition.space)},
    {PB_PEER_HEARTBEAT_NEED, NUMBER, AT(heartbeat.space.need)},
    {PB_PEER_HEARTBEAT_MISSING_BYTES, NUMBER, AT(heartbeat.space.missing_bytes)},
    {PB_PEER_HEARTBEAT_STORE_BYTES, NUMBER, AT(heartbeat.space.store_bytes)},
    {PB_PEER_HEARTBEAT_MAY_FORWARD, FLAG, AT(heartbeat.condition.may_forward)},
    {PB_PEER_HEARTBEAT_HANDING_OVER, FLAG, AT(heartbeat.is_handing_over)},
    {PB_PEER_HEARTBEAT_BINDS_FORWARDS, FLAG, AT(heartbeat.binds_forwards)}};
static const peer_field_t read_fields[] = {
    {PB_PEER_READ_ID, NUMBER, AT(read.id)},
    {PB_PEER_READ_INDEX, NUMBER, AT(read.index)},
    {PB_PEER_READ_ERROR, ERROR_TEXT, AT(read.error)}};
static const peer_field_t propose_fields[] = {
    {PB_PEER_PROPOSE_ID, NUMBER, AT(propose.id)},
    {PB_PEER_PROPOSE_ITEMS, ITEMS, AT(propose)},
    {PB_PEER_PROPOSE_EPOCH, NUMBER, AT(propose.epoch)}};
static const peer_field_t propose_reply_fields[] = {
    {PB_PEER_PROPOSE_REPLY_ID, NUMBER, AT(propose_reply.id)},
    {PB_PEER_PROPOSE_REPLY_INDEX, NUMBER, AT(propose_reply.index)},
    {PB_PEER_PROPOSE_REPLY_ERROR, ERROR_TEXT, AT(propose_reply.error)}};
static const peer_field_t lease_ask_fields[] = {
    {PB_PEER_LEASE_ASK_ID, NUMBER, AT(lease_ask.id)},
    {PB_PEER_LEASE_ASK_OP, LEASE_OP, AT(lease_ask.op)},
    {PB_PEER_LEASE_ASK_LEASE, SIGNED, AT(lease_ask.lease)},
    {PB_PEER_LEASE_ASK_APPLIED_INDEX, NUMBER, AT(lease_ask.applied_index)}};
static const peer_field_t lease_answer_fields[] = {
    {PB_PEER_LEASE_ANSWER_ID, NUMBER, AT(lease_answer.id)},
    {PB_PEER_LEASE_ANSWER_ERROR, ERROR_TEXT, AT(lease_answer.error)},
    {PB_PEER_LEASE_ANSWER_LEASE, SIGNED, AT(lease_answer.lease)},
    {PB_PEER_LEASE_ANSWER_TTL_S, SIGNED, AT(lease_answer.ttl_s)},
    {PB_PEER_LEASE_ANSWER_GRANTED_TTL_S, SIGNED, AT(lease_answer.granted_ttl_s)}};
static const peer_field_t snap_meta_fields[] = {
    {PB_PEER_SNAP_META_ID, NUMBER, AT(snap_meta.id)},
    {PB_PEER_SNAP_META_INDEX, NUMBER, AT(snap_meta.index)},
    {PB_PEER_SNAP_META_LOG_TERM, NUMBER, AT(snap_meta.log_term)},
    {PB_PEER_SNAP_META_CONFIGURATION, MEMBERS, AT(snap_meta.configuration)},
    {PB_PEER_SNAP_META_LEVEL, NUMBER, AT(snap_meta.level)}};
static const peer_field_t snap_chunk_fields[] = {
    {PB_PEER_SNAP_CHUNK_ID, NUMBER, AT(snap_chunk.id)},
    {PB_PEER_SNAP_CHUNK_SEQ, NUMBER, AT(snap_chunk.seq)},
    {PB_PEER_SNAP_CHUNK_ROWS, BYTES, AT(snap_chunk.rows)},
    {PB_PEER_SNAP_CHUNK_IS_LAST, FLAG, AT(snap_chunk.is_last)},
    {PB_PEER_SNAP_CHUNK_ROW_COUNT, NUMBER, AT(snap_chunk.row_count)},
    {PB_PEER_SNAP_CHUNK_CHECKSUM, CHECKSUM, AT(snap_chunk.checksum)}};
static const peer_field_t snap_ack_fields[] = {
    {PB_PEER_SNAP_ACK_ID, NUMBER, AT(snap_ack.id)},
    {PB_PEER_SNAP_ACK_NEXT_SEQ, NUMBER, AT(snap_ack.next_seq)},
    {PB_PEER_SNAP_ACK_IS_REFUSED, FLAG, AT(snap_ack.is_refused)},
    {PB_PEER_SNAP_ACK_IS_DONE, FLAG, AT(snap_ack.is_done)}};
static const peer_field_t ping_fields[] = {
    {PB_PEER_PING_SENT_US, NUMBER, AT(ping.sent_us)},
    {PB_PEER_PING_URLS, BYTES, AT(ping.urls)},
    {PB_PEER_PING_CLAIM, BYTES, AT(ping.claim)},
    {PB_PEER_PING_BACKUP_EPOCH, NUMBER, AT(ping.backup_epoch)}};
static const peer_field_t cluster_fields[] = {
    {PB_PEER_CLUSTER_INDEX, NUMBER, AT(cluster.index)},
    {PB_PEER_CLUSTER_IS_COMMITTED, FLAG, AT(cluster.is_committed)},
    {PB_PEER_CLUSTER_CONFIGURATION, MEMBERS, AT(cluster.configuration)},
    {PB_PEER_CLUSTER_PUBLISHED, IDS, AT(cluster.published)},
    {PB_PEER_CLUSTER_LEVEL, NUMBER, AT(cluster.level)}};
static const peer_field_t doubts_fields[] = {
    {PB_PEER_DOUBTS_ID, NUMBER, AT(doubts.id)},
    {PB_PEER_DOUBTS_INDEX, NUMBER, AT(doubts.index)},
    {PB_PEER_DOUBTS_ROWS, BYTES, AT(doubts.rows)},
    {PB_PEER_DOUBTS_REVISION, NUMBER, AT(doubts.revision)}};
static const peer_field_t hash_fields[] = {
    {PB_PEER_HASH_ID, NUMBER, AT(hash.id)},
    {PB_PEER_HASH_REVISION, SIGNED, AT(hash.revision)},
    {PB_PEER_HASH_COMPACTED, SIGNED, AT(hash.compacted)},
    {PB_PEER_HASH_RULE, NUMBER, AT(hash.rule)},
    {PB_PEER_HASH_HASH, NUMBER, AT(hash.hash)},
    {PB_PEER_HASH_IN_REPAIR, FLAG, AT(hash.is_in_repair)},
    {PB_PEER_HASH_ERROR, ERROR_TEXT, AT(hash.error)},
    {PB_PEER_HASH_INDEX, NUMBER, AT(hash.index)},
    {PB_PEER_HASH_CURRENT, SIGNED, AT(hash.current)},
    {PB_PEER_HASH_RESTORE_ID, NUMBER, AT(hash.restore_id)}};
static const peer_field_t reports_fields[] = {
    {PB_PEER_REPORTS_PAIRS, BYTES, AT(reports.pairs)}};
static const peer_field_t overview_fields[] = {
    {PB_PEER_OVERVIEW_TEXT, BYTES, AT(overview.text)},
    {PB_PEER_OVERVIEW_IS_LOAD, FLAG, AT(overview.is_load)},
    {PB_PEER_OVERVIEW_SUPPORTS_LOAD, FLAG, AT(overview.supports_load)},
    {PB_PEER_OVERVIEW_AUTH_REVISION, NUMBER, AT(overview.auth_revision)},
    {PB_PEER_OVERVIEW_IS_USAGE, FLAG, AT(overview.is_usage)},
    {PB_PEER_OVERVIEW_SUPPORTS_USAGE, FLAG, AT(overview.supports_usage)}};
static const peer_field_t overview_ask_fields[] = {
    {PB_PEER_OVERVIEW_ASK_IS_LOAD, FLAG, AT(overview.is_load)},
    {PB_PEER_OVERVIEW_ASK_IS_USAGE, FLAG, AT(overview.is_usage)}};
static const peer_field_t timeout_now_fields[] = {
    {PB_PEER_TIMEOUT_NOW_MANUAL, FLAG, AT(timeout_now.is_manual)}};
static const peer_field_t join_fields[] = {
    {PB_PEER_JOIN_ENCODED, BYTES, AT(join.encoded)}};

#define CONTENT(number, fields) {number, fields, sizeof(fields) / sizeof *(fields)}
const peer_content_t peer_contents[PEER_KINDS_COUNT] = {
    [PEER_REQ_PREVOTE] = CONTENT(PB_PEER_FRAME_VOTE_REQUEST, vote_request_fields),
    [PEER_PREVOTE] = CONTENT(PB_PEER_FRAME_VOTE, vote_fields),
    [PEER_REQ_VOTE] = CONTENT(PB_PEER_FRAME_VOTE_REQUEST, vote_request_fields),
    [PEER_VOTE] = CONTENT(PB_PEER_FRAME_VOTE, vote_fields),
    [PEER_TIMEOUT_NOW] = CONTENT(PB_PEER_FRAME_TIMEOUT_NOW, timeout_now_fields),
    [PEER_APPEND] = CONTENT(PB_PEER_FRAME_APPEND, append_fields),
    [PEER_APPEND_ACK] = CONTENT(PB_PEER_FRAME_APPEND_ACK, append_ack_fields),
    [PEER_HEARTBEAT] = CONTENT(PB_PEER_FRAME_HEARTBEAT, heartbeat_fields),
    [PEER_HB_ACK] = CONTENT(PB_PEER_FRAME_HEARTBEAT, heartbeat_fields),
    [PEER_READ_FWD] = CONTENT(PB_PEER_FRAME_READ, read_fields),
    [PEER_READ_FWD_AT] = CONTENT(PB_PEER_FRAME_READ, read_fields),
    [PEER_PROPOSE_FWD] = CONTENT(PB_PEER_FRAME_PROPOSE, propose_fields),
    [PEER_PROPOSE_ACK] = CONTENT(PB_PEER_FRAME_PROPOSE_REPLY, propose_reply_fields),
    [PEER_PROPOSE_REJ] = CONTENT(PB_PEER_FRAME_PROPOSE_REPLY, propose_reply_fields),
    [PEER_LEASE_FWD] = CONTENT(PB_PEER_FRAME_LEASE_ASK, lease_ask_fields),
    [PEER_LEASE_REPLY] = CONTENT(PB_PEER_FRAME_LEASE_ANSWER, lease_answer_fields),
    [PEER_SNAP_META] = CONTENT(PB_PEER_FRAME_SNAP_META, snap_meta_fields),
    [PEER_SNAP_CHUNK] = CONTENT(PB_PEER_FRAME_SNAP_CHUNK, snap_chunk_fields),
    [PEER_SNAP_ACK] = CONTENT(PB_PEER_FRAME_SNAP_ACK, snap_ack_fields),
    [PEER_PING] = CONTENT(PB_PEER_FRAME_PING, ping_fields),
    [PEER_PONG] = CONTENT(PB_PEER_FRAME_PING, ping_fields),
    [PEER_WHO] = {0},
    [PEER_CLUSTER] = CONTENT(PB_PEER_FRAME_CLUSTER, cluster_fields),
    [PEER_DOUBTS] = CONTENT(PB_PEER_FRAME_DOUBTS, doubts_fields),
    [PEER_DOUBTS_ANSWER] = CONTENT(PB_PEER_FRAME_DOUBTS, doubts_fields),
    [PEER_HASH] = CONTENT(PB_PEER_FRAME_HASH, hash_fields),
    [PEER_HASHED] = CONTENT(PB_PEER_FRAME_HASH, hash_fields),
    [PEER_REPORTS] = CONTENT(PB_PEER_FRAME_REPORTS, reports_fields),
    [PEER_OVERVIEW_ASK] = CONTENT(PB_PEER_FRAME_OVERVIEW_ASK, overview_ask_fields),
    [PEER_OVERVIEW] = CONTENT(PB_PEER_FRAME_OVERVIEW, overview_fields),
    [PEER_JOIN] = CONTENT(PB_PEER_FRAME_JOIN, join_fields),
    [PEER_JOIN_REPLY] = CONTENT(PB_PEER_FRAME_JOIN, join_fields),
};
/* clang-format on */
