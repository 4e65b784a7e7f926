#include "tests/support/msg_print.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>

/* ---- between members ---- */

static int print_append(const peer_append_t *append, char *text, size_t size)
{
    return snprintf(text, size,
                    " prev=%" PRIu64 "/%" PRIu64 " entries=%zu commit=%" PRIu64 " round=%" PRIu64,
                    append->prev_term, append->prev_index, append->entries.count, append->commit,
                    append->round);
}

static int print_ack(const peer_append_ack_t *ack, char *text, size_t size)
{
    if (ack->ok) {
        return snprintf(text, size, " match=%" PRIu64 " round=%" PRIu64, ack->index, ack->round);
    }
    return snprintf(text, size, " refused=%" PRIu64 " hint=%" PRIu64 "/%" PRIu64, ack->index,
                    ack->hint_term, ack->hint_index);
}

static int print_snapshot(const peer_msg_t *self, char *text, size_t size)
{
    if (self->kind == PEER_SNAP_META) {
        const peer_snap_meta_t *meta = &self->u.snap_meta;
        return snprintf(text, size, " transfer=%" PRIu64 " last=%" PRIu64 "/%" PRIu64, meta->id,
                        meta->log_term, meta->index);
    }
    if (self->kind == PEER_SNAP_CHUNK) {
        const peer_snap_chunk_t *chunk = &self->u.snap_chunk;
        return snprintf(text, size, " transfer=%" PRIu64 " seq=%" PRIu64 "%s", chunk->id,
                        chunk->seq, chunk->is_last ? " last" : "");
    }
    const peer_snap_ack_t *ack = &self->u.snap_ack;
    return snprintf(text, size, " transfer=%" PRIu64 " next=%" PRIu64 "%s%s", ack->id,
                    ack->next_seq, ack->is_refused ? " refused" : "", ack->is_done ? " done" : "");
}

static int print_peer_fields(const peer_msg_t *self, char *text, size_t size)
{
    switch (self->kind) {
    case PEER_REQ_PREVOTE:
    case PEER_REQ_VOTE:
        return snprintf(text, size, " last=%" PRIu64 "/%" PRIu64 "%s",
                        self->u.vote_request.last_term, self->u.vote_request.last_index,
                        self->u.vote_request.transfer ? " transfer" : "");
    case PEER_PREVOTE:
    case PEER_VOTE: return snprintf(text, size, self->u.vote.granted ? " granted" : " refused");
    case PEER_APPEND: return print_append(&self->u.append, text, size);
    case PEER_APPEND_ACK: return print_ack(&self->u.append_ack, text, size);
    case PEER_HEARTBEAT:
    case PEER_HB_ACK:
        return snprintf(text, size, " commit=%" PRIu64 " round=%" PRIu64, self->u.heartbeat.commit,
                        self->u.heartbeat.round);
    case PEER_READ_FWD:
    case PEER_READ_FWD_AT:
        return snprintf(text, size, " read=%" PRIu64 " index=%" PRIu64, self->u.read.id,
                        self->u.read.index);
    case PEER_PROPOSE_FWD:
        return snprintf(text, size, " forward=%" PRIu64 " requests=%zu", self->u.propose.id,
                        self->u.propose.count);
    case PEER_PROPOSE_ACK:
    case PEER_PROPOSE_REJ:
        return snprintf(text, size, " forward=%" PRIu64 " index=%" PRIu64, self->u.propose_reply.id,
                        self->u.propose_reply.index);
    case PEER_SNAP_META:
    case PEER_SNAP_CHUNK:
    case PEER_SNAP_ACK: return print_snapshot(self, text, size);
    case PEER_DOUBTS:
    case PEER_DOUBTS_ANSWER:
        return snprintf(text, size, " question=%" PRIu64 " index=%" PRIu64 " bytes=%zu",
                        self->u.doubts.id, self->u.doubts.index, bytes_len(self->u.doubts.rows));
    case PEER_HASH:
    case PEER_HASHED:
        return snprintf(text, size, " question=%" PRIu64 " revision=%" PRId64 " hash=%08" PRIx64,
                        self->u.hash.id, self->u.hash.revision, self->u.hash.hash);
    case PEER_REPORTS:
        return snprintf(text, size, " leases=%zu",
                        bytes_len(self->u.reports.pairs) / PEER_REPORT_BYTES);
    default: text[0] = '\0'; return 0;
    }
}

int peer_msg_print(const peer_msg_t *self, char *text, size_t size)
{
    int used = snprintf(text, size, "%s term=%" PRIu64, peer_kind_name(self->kind), self->term);
    if (used < 0 || (size_t)used >= size) {
        return used;
    }
    int more = print_peer_fields(self, text + used, size - (size_t)used);
    return more < 0 ? more : used + more;
}

/* ---- between actors ---- */

static const char *role_name(role_t role)
{
    static const char *const names[] = {"follower", "pre-candidate", "candidate", "leader"};
    assert((unsigned)role < sizeof names / sizeof *names);
    return names[role];
}

static int print_peer(const msg_peer_t *peer, char *text, size_t size)
{
    int used = snprintf(text, size, " member=%" PRIx64 " ", peer->member);
    if (used < 0 || (size_t)used >= size) {
        return used;
    }
    int more = peer_msg_print(peer->content, text + used, size - (size_t)used);
    return more < 0 ? more : used + more;
}

static int print_wish(const msg_t *self, char *text, size_t size)
{
    switch (self->kind) {
    case MSG_SETTLE: return snprintf(text, size, " index=%" PRIu64, self->u.settle.index);
    case MSG_NOTIFY_APPLIED_AT:
        return snprintf(text, size, " index=%" PRIu64, self->u.notify_applied_at.index);
    case MSG_SUBSCRIBE_EVENTS:
        return snprintf(text, size, " number=%" PRIu64 " wanted=%d",
                        self->u.subscribe_events.number, self->u.subscribe_events.is_wanted);
    case MSG_REPORT:
        return snprintf(text, size, " lease=%" PRIx64 " revision=%" PRId64,
                        (uint64_t)self->u.report.lease, self->u.report.revision);
    case MSG_REPORTS_ASK:
        return snprintf(text, size, " leases=%zu revision=%" PRId64, self->u.reports_ask.count,
                        self->u.reports_ask.revision);
    case MSG_REPORTS: return snprintf(text, size, " leases=%zu", self->u.reports.count);
    case MSG_OVERVIEW_ASK:
    case MSG_OVERVIEW: return snprintf(text, size, " members=%zu", self->u.overview.count);
    default: text[0] = '\0'; return 0;
    }
}

static int print_cluster_fields(const msg_t *self, char *text, size_t size)
{
    const msg_snap_t *snap = &self->u.snap;
    switch (self->kind) {
    case MSG_HIGHER_TERM:
    case MSG_LEADER_SEEN:
    case MSG_QUORUM_SEEN:
    case MSG_RESIGNED:
        return snprintf(text, size, " term=%" PRIu64 " member=%" PRIx64, self->u.term.term,
                        self->u.term.member);
    case MSG_MEMBERS:
    case MSG_PEERS: return snprintf(text, size, " index=%" PRIu64, self->u.members.index);
    case MSG_SNAP_MARK:
        return snprintf(text, size, " lsn=%" PRIu64 " last=%" PRIu64 "/%" PRIu64,
                        self->u.snap_mark.lsn, self->u.snap_mark.log_term, self->u.snap_mark.index);
    case MSG_SNAP_READ:
    case MSG_SNAP_DONE:
    case MSG_SNAP_TAKE:
    case MSG_SNAP_DROP:
    case MSG_SNAP_RECEIVED:
    case MSG_SNAP_INSTALL:
    case MSG_SNAP_INSTALLED:
        return snprintf(
            text, size, " transfer=%" PRIu64 " member=%" PRIx64 " last=%" PRIu64 "/%" PRIu64 "%s",
            snap->id, snap->member, snap->log_term, snap->index, snap->failed ? " failed" : "");
    case MSG_HASH:
    case MSG_HASHED:
        return snprintf(text, size, " revision=%" PRId64 " hash=%08" PRIx32, self->u.hash.revision,
                        self->u.hash.hash);
    case MSG_EXPORT:
    case MSG_EXPORTED:
        return snprintf(text, size, " export=%" PRIu64 " bytes=%zu%s", self->u.exported.id,
                        self->u.exported.bytes ? bytes_len(self->u.exported.bytes) : 0,
                        self->u.exported.is_over ? " over" : "");
    case MSG_COMPARED:
        return snprintf(text, size, " agreement=%d member=%" PRIx64, self->u.compared.agreement,
                        self->u.compared.member);
    case MSG_TRANSFER: return snprintf(text, size, " target=%" PRIx64, self->u.transfer.target);
    case MSG_PEER: return print_peer(&self->u.peer, text, size);
    case MSG_PEER_STATUS:
        return snprintf(text, size, " member=%" PRIx64 " %s", self->u.peer_status.member,
                        self->u.peer_status.is_active ? "active" : "silent");
    case MSG_PEERS_LEVEL: return snprintf(text, size, " level=%" PRIu64, self->u.peers_level.level);
    case MSG_PEER_ENDED:
    case MSG_CLOSED: return snprintf(text, size, " member=%" PRIx64, self->u.peer_ended.member);
    case MSG_UNSENT: return snprintf(text, size, " forwards=%zu", self->u.unsent.count);
    case MSG_CONFLICT: return snprintf(text, size, " %s", conflict_name(self->u.conflict.own));
    case MSG_PUBLISHED:
        return snprintf(text, size, " members=%zu", bytes_len(self->u.published.ids) / 8);
    case MSG_SUBSCRIBE_APPLIED:
        return snprintf(text, size, " wanted=%d", self->u.subscribe_applied.wanted);
    case MSG_LINK: return snprintf(text, size, " member=%" PRIx64, self->u.link.member);
    case MSG_FRAME:
        return snprintf(text, size, " member=%" PRIx64 " bytes=%zu", self->u.frame.member,
                        bytes_len(self->u.frame.frame));
    default: return print_wish(self, text, size);
    }
}

static int print_fields(const msg_t *self, char *text, size_t size)
{
    switch (self->kind) {
    case MSG_CREDIT:
        return snprintf(text, size, " messages=%" PRIu32 " bytes=%" PRIu64, self->u.credit.messages,
                        self->u.credit.bytes);
    case MSG_FENCE:
    case MSG_QUERY_POS:
        return snprintf(text, size, " seq=%" PRIu64 " term=%" PRIu64, self->u.fence.seq,
                        self->u.fence.term);
    case MSG_FENCED:
    case MSG_POS:
        return snprintf(text, size, " seq=%" PRIu64 " term=%" PRIu64 " last=%" PRIu64 "/%" PRIu64,
                        self->u.position.seq, self->u.position.term, self->u.position.last_term,
                        self->u.position.last_index);
    case MSG_OPEN:
    case MSG_LEAD:
    case MSG_STEP_DOWN: return snprintf(text, size, " term=%" PRIu64, self->u.term.term);
    case MSG_HARDSTATE:
    case MSG_HS_DURABLE:
        return snprintf(text, size, " seq=%" PRIu64 " term=%" PRIu64 " vote=%" PRIx64,
                        self->u.hardstate.seq, self->u.hardstate.term, self->u.hardstate.vote);
    case MSG_APPEND_LOG:
        return snprintf(text, size,
                        " lsn=%" PRIu64 " first=%" PRIu64 " entries=%zu commit=%" PRIu64,
                        self->u.append_log.lsn, self->u.append_log.first,
                        self->u.append_log.entries.count, self->u.append_log.commit);
    case MSG_LOG_DURABLE: return snprintf(text, size, " lsn=%" PRIu64, self->u.log_durable.lsn);
    case MSG_ROLE:
        return snprintf(text, size, " term=%" PRIu64 " role=%s leader=%" PRIx64, self->u.role.term,
                        role_name(self->u.role.role), self->u.role.leader);
    case MSG_COMMITTED:
        return snprintf(text, size, " entries=%zu commit=%" PRIu64, self->u.committed.entries.count,
                        self->u.committed.commit);
    case MSG_APPLIED:
    case MSG_FLUSH:
    case MSG_FLUSHED:
        return snprintf(text, size, " index=%" PRIu64 " revision=%" PRId64, self->u.applied.index,
                        self->u.applied.revision);
    case MSG_PROPOSE:
        return snprintf(text, size, " requests=%zu expect_term=%" PRIu64, self->u.propose.count,
                        self->u.propose.expect_term);
    case MSG_REJECTED:
    case MSG_OUTCOME_UNKNOWN:
        return snprintf(text, size, " requests=%zu error=\"%s\"", self->u.refusal.count,
                        api_error_text(self->u.refusal.error));
    case MSG_RESULT: return snprintf(text, size, " results=%zu", self->u.result.count);
    case MSG_READ:
    case MSG_READ_AT:
    case MSG_READ_FAIL:
        return snprintf(text, size, " read=%" PRIu64 " index=%" PRIu64, self->u.read.read_id,
                        self->u.read.index);
    case MSG_LEASE_APPLIED:
        return snprintf(text, size, " index=%" PRIu64 " changes=%zu%s", self->u.lease_applied.index,
                        self->u.lease_applied.count,
                        self->u.lease_applied.is_first ? " first" : "");
    case MSG_LEASE_ASK:
        return snprintf(text, size, " lease=%" PRIx64, (uint64_t)self->u.lease_ask.id);
    case MSG_LEASE_ANSWER:
        return snprintf(text, size, " lease=%" PRIx64 " ttl=%" PRId64,
                        (uint64_t)self->u.lease_answer.id, self->u.lease_answer.ttl_s);
    case MSG_EVENTS:
        return snprintf(text, size, " events=%zu revision=%" PRId64, self->u.events.count,
                        self->u.events.revision);
    case MSG_WATCH_CREATE:
        return snprintf(text, size, " watch=%" PRId64 " start=%" PRId64,
                        self->u.watch_create.watch_id, self->u.watch_create.start_revision);
    case MSG_WATCH_OUT: return snprintf(text, size, " items=%zu", self->u.watch_out.count);
    default: return print_cluster_fields(self, text, size);
    }
}

int msg_print(const msg_t *self, char *text, size_t size)
{
    int used = snprintf(text, size, "%s", msg_kind_name(self->kind));
    if (used < 0 || (size_t)used >= size) {
        return used;
    }
    int more = print_fields(self, text + used, size - (size_t)used);
    return more < 0 ? more : used + more;
}
