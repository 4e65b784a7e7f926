#include "messages/peer_fields.h"

#include <stddef.h>

#define AT(member) offsetof(peer_msg_t, u.member)
/* clang-format off */
static const field_t vote_request_fields[] = {
    {1, NUMBER, AT(vote_request.last_term)}, {2, NUMBER, AT(vote_request.last_index)},
    {3, FLAG, AT(vote_request.transfer)}};
static const field_t vote_fields[] = {{1, FLAG, AT(vote.granted)}};
static const field_t append_fields[] = {
    {1, NUMBER, AT(append.prev_index)}, {2, NUMBER, AT(append.prev_term)}, {3, NUMBER, AT(append.commit)},
    {4, NUMBER, AT(append.round)}, {5, ENTRIES, AT(append.entries)}};
static const field_t append_ack_fields[] = {
    {1, FLAG, AT(append_ack.ok)}, {2, NUMBER, AT(append_ack.index)}, {3, NUMBER, AT(append_ack.hint_index)},
    {4, NUMBER, AT(append_ack.hint_term)}, {5, NUMBER, AT(append_ack.round)},
    {6, FLAG, AT(append_ack.is_watched)}, {7, NUMBER, AT(append_ack.clock_ms)},
    {8, NUMBER, AT(append_ack.repair_above)}};
static const field_t heartbeat_fields[] = {
    {1, NUMBER, AT(heartbeat.commit)}, {2, NUMBER, AT(heartbeat.round)},
    {3, FLAG, AT(heartbeat.is_watched)}, {4, NUMBER, AT(heartbeat.clock_ms)},
    {5, NUMBER, AT(heartbeat.repair_above)}};
static const field_t read_fields[] = {
    {1, NUMBER, AT(read.id)}, {2, NUMBER, AT(read.index)}, {3, ERROR_TEXT, AT(read.error)}};
static const field_t propose_fields[] = {
    {1, NUMBER, AT(propose.id)}, {2, ITEMS, AT(propose)}};
static const field_t propose_reply_fields[] = {
    {1, NUMBER, AT(propose_reply.id)}, {2, NUMBER, AT(propose_reply.index)},
    {3, ERROR_TEXT, AT(propose_reply.error)}};
static const field_t lease_ask_fields[] = {
    {1, NUMBER, AT(lease_ask.id)}, {2, LEASE_OP, AT(lease_ask.op)}, {3, SIGNED, AT(lease_ask.lease)},
    {4, NUMBER, AT(lease_ask.applied_index)}};
static const field_t lease_answer_fields[] = {
    {1, NUMBER, AT(lease_answer.id)}, {2, ERROR_TEXT, AT(lease_answer.error)},
    {3, SIGNED, AT(lease_answer.lease)}, {4, SIGNED, AT(lease_answer.ttl_s)},
    {5, SIGNED, AT(lease_answer.granted_ttl_s)}};
static const field_t snap_meta_fields[] = {
    {1, NUMBER, AT(snap_meta.id)}, {2, NUMBER, AT(snap_meta.index)}, {3, NUMBER, AT(snap_meta.log_term)},
    {4, MEMBERS, AT(snap_meta.configuration)}, {5, NUMBER, AT(snap_meta.level)}};
static const field_t snap_chunk_fields[] = {
    {1, NUMBER, AT(snap_chunk.id)}, {2, NUMBER, AT(snap_chunk.seq)}, {3, BYTES, AT(snap_chunk.rows)},
    {4, FLAG, AT(snap_chunk.is_last)}, {5, NUMBER, AT(snap_chunk.row_count)},
    {6, CHECKSUM, AT(snap_chunk.checksum)}};
static const field_t snap_ack_fields[] = {
    {1, NUMBER, AT(snap_ack.id)}, {2, NUMBER, AT(snap_ack.next_seq)}, {3, FLAG, AT(snap_ack.is_refused)},
    {4, FLAG, AT(snap_ack.is_done)}};
static const field_t ping_fields[] = {{1, NUMBER, AT(ping.sent_us)}, {2, BYTES, AT(ping.urls)}};
static const field_t cluster_fields[] = {
    {1, NUMBER, AT(cluster.index)}, {2, FLAG, AT(cluster.is_committed)}, {3, MEMBERS, AT(cluster.configuration)},
    {4, IDS, AT(cluster.published)}, {5, NUMBER, AT(cluster.level)}};
static const field_t doubts_fields[] = {
    {1, NUMBER, AT(doubts.id)}, {2, NUMBER, AT(doubts.index)}, {3, BYTES, AT(doubts.rows)},
    {4, NUMBER, AT(doubts.revision)}};
static const field_t hash_fields[] = {
    {1, NUMBER, AT(hash.id)}, {2, SIGNED, AT(hash.revision)}, {3, SIGNED, AT(hash.compacted)},
    {4, NUMBER, AT(hash.rule)}, {5, NUMBER, AT(hash.hash)}, {6, FLAG, AT(hash.is_in_repair)},
    {7, ERROR_TEXT, AT(hash.error)}, {8, NUMBER, AT(hash.index)}, {9, SIGNED, AT(hash.current)},
    {10, NUMBER, AT(hash.restore_id)}};
static const field_t reports_fields[] = {{1, BYTES, AT(reports.pairs)}};
static const field_t overview_fields[] = {{1, BYTES, AT(overview.text)}};

#define CONTENT(number, fields) {number, fields, sizeof(fields) / sizeof *(fields)}
const content_t peer_contents[PEER_KINDS_COUNT] = {
    [PEER_REQ_PREVOTE] = CONTENT(7, vote_request_fields),
    [PEER_PREVOTE] = CONTENT(8, vote_fields),
    [PEER_REQ_VOTE] = CONTENT(7, vote_request_fields),
    [PEER_VOTE] = CONTENT(8, vote_fields),
    [PEER_TIMEOUT_NOW] = {0},
    [PEER_APPEND] = CONTENT(9, append_fields),
    [PEER_APPEND_ACK] = CONTENT(10, append_ack_fields),
    [PEER_HEARTBEAT] = CONTENT(11, heartbeat_fields),
    [PEER_HB_ACK] = CONTENT(11, heartbeat_fields),
    [PEER_READ_FWD] = CONTENT(12, read_fields),
    [PEER_READ_FWD_AT] = CONTENT(12, read_fields),
    [PEER_PROPOSE_FWD] = CONTENT(13, propose_fields),
    [PEER_PROPOSE_ACK] = CONTENT(14, propose_reply_fields),
    [PEER_PROPOSE_REJ] = CONTENT(14, propose_reply_fields),
    [PEER_LEASE_FWD] = CONTENT(15, lease_ask_fields),
    [PEER_LEASE_REPLY] = CONTENT(16, lease_answer_fields),
    [PEER_SNAP_META] = CONTENT(17, snap_meta_fields),
    [PEER_SNAP_CHUNK] = CONTENT(18, snap_chunk_fields),
    [PEER_SNAP_ACK] = CONTENT(19, snap_ack_fields),
    [PEER_PING] = CONTENT(20, ping_fields),
    [PEER_PONG] = CONTENT(20, ping_fields),
    [PEER_WHO] = {0},
    [PEER_CLUSTER] = CONTENT(21, cluster_fields),
    [PEER_DOUBTS] = CONTENT(22, doubts_fields),
    [PEER_DOUBTS_ANSWER] = CONTENT(22, doubts_fields),
    [PEER_HASH] = CONTENT(23, hash_fields),
    [PEER_HASHED] = CONTENT(23, hash_fields),
    [PEER_REPORTS] = CONTENT(24, reports_fields),
    [PEER_OVERVIEW_ASK] = {0},
    [PEER_OVERVIEW] = CONTENT(FRAME_CONTENT_LAST, overview_fields),
};
/* clang-format on */
