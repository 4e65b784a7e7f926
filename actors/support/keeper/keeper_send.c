/* Snapshots for other members. One view of the store per transfer, from the first chunk to the last; a
 * chunk is read when the window has room for it, and kept until it is acknowledged.
 *
 * A timeout cannot tell a slow link from a lost chunk, so it only triggers a probe: an empty chunk that queues behind
 * the real ones. The receiver answers every message, in order, with the chunk that it needs next. The sender counts
 * the answers, and resends a chunk only if the receiver still needs it after the message that carried it. */
#include <stdlib.h>

#include "actors/support/keeper/keeper_state.h"
#include "base/memory/memory_shares.h"
#include "base/xalloc.h"
#include "store/mvcc/meta/repairs.h"

/* The sequence number of a probe. No snapshot has this many chunks, so receivers of every version discard the probe and
 * acknowledge it like any chunk that is out of order. */
static const uint64_t PROBE_SEQ = UINT64_C(1) << 48;

/* ---- the end ---- */

static void free_send(send_t **send_p)
{
    send_t *send = *send_p;
    *send_p = NULL;
    if (!send) {
        return;
    }
    snapshot_reader_destroy(&send->reader);
    view_close(&send->view);
    for (size_t i = 0; i < SEND_WINDOW_CHUNKS; i++) {
        bytes_unref(&send->window[i]);
    }
    bytes_unref(&send->configuration);
    free(send);
}

void send_deinit(keeper_t *self)
{
    for (size_t i = 0; i < LIMIT_SNAPSHOT_SENDS; i++) {
        free_send(&self->sends[i]);
    }
}

static void say_done(const send_t *send, bool failed, outbox_t *out)
{
    msg_t *msg = msg_new(MSG_SNAP_DONE);
    msg->u.snap = (msg_snap_t){
        .id = send->id,
        .member = send->member,
        .term = send->term,
        .index = send->view.head.applied_index,
        .log_term = send->view.head.term,
        .failed = failed,
    };
    outbox_put(out, ACTOR_REPLICATOR, &msg);
}

static void record_result(keeper_t *self, const send_t *send, const char *failure, uint64_t now_us,
                          outbox_t *out)
{
    snapshot_way_metrics_t *counts = &keeper_counts(self, send->member)->sent;
    if (failure) {
        snapshot_metrics_failed(counts);
    } else {
        snapshot_metrics_succeeded(counts, now_us - send->began_us);
    }
    outbox_log(out, failure ? LEVEL_WARN : LEVEL_INFO,
               failure ? failure : "a snapshot was sent to a member",
               LOG_FIELDS(log_hex("member", send->member),
                          log_u64("index", send->view.head.applied_index),
                          log_u64("chunks", send->read_seq)));
}

static void finish(keeper_t *self, send_t **send_p, const char *failure, uint64_t now_us,
                   outbox_t *out)
{
    say_done(*send_p, failure != NULL, out);
    record_result(self, *send_p, failure, now_us, out);
    free_send(send_p);
}

/* ---- the beginning ---- */

static send_t **find(keeper_t *self, uint64_t member)
{
    for (size_t i = 0; i < LIMIT_SNAPSHOT_SENDS; i++) {
        if (self->sends[i] && self->sends[i]->member == member) {
            return &self->sends[i];
        }
    }
    return NULL;
}

static send_t **find_free(keeper_t *self)
{
    for (size_t i = 0; i < LIMIT_SNAPSHOT_SENDS; i++) {
        if (!self->sends[i]) {
            return &self->sends[i];
        }
    }
    return NULL;
}

/* 0, KV_ABSENT when the store holds nothing that could be sent, or < 0. The replicator may not have heard yet that it
 * differs. */
static int open_send(send_t *send, shared_t *store)
{
    bool differs = false;
    int rc = view_open(&send->view, store);
    rc = rc ? rc : repairs_is_diverged(send->view.reader, &differs);
    if (rc == 0 && (differs || send->view.head.applied_index == 0)) {
        return KV_ABSENT;
    }
    kv_value_t members = {0};
    rc = rc ? rc : mvcc_meta_get(send->view.reader, MVCC_META_MEMBERS, &members);
    if (rc == 0) {
        send->configuration = bytes_new(members.data, members.len);
        send->reader = snapshot_reader_new(send->view.reader);
    }
    kv_value_deinit(&members);
    return rc;
}

void send_refuse(const msg_snap_t *read, bool differs, outbox_t *out)
{
    msg_t *msg = msg_new(MSG_SNAP_DONE);
    msg->u.snap = (msg_snap_t){.id = read->id,
                               .member = read->member,
                               .term = read->term,
                               .failed = true,
                               .differs = differs};
    outbox_put(out, ACTOR_REPLICATOR, &msg);
}

void send_on_read(keeper_t *self, const msg_snap_t *read, uint64_t now_us, outbox_t *out)
{
    send_t **old = find(self, read->member);
    if (self->compare.repair.member == read->member) {
        self->compare.repair = (msg_snap_t){0}; /* it would end this one */
    }
    if (old) { /* the replicator has forgotten about it */
        snapshot_metrics_failed(&keeper_counts(self, read->member)->sent);
        free_send(old);
    }
    send_t *send = xcalloc(1, sizeof *send);
    send->id = read->id;
    send->member = read->member;
    send->term = read->term;
    send->began_us = now_us;
    send->chunk_bytes = LIMIT_SNAPSHOT_CHUNK_BYTES;
    send->chunk_bytes_max =
        memory_fraction(self->cfg.memory, SHARE_SNAPSHOT_PIECE, LIMIT_SNAPSHOT_FAST_CHUNK_BYTES);
    send->window_bytes_max =
        memory_fraction(self->cfg.memory, SHARE_SNAPSHOT_WINDOW, SEND_WINDOW_BYTES);
    send->fastest_us = UINT64_MAX;
    send->progress_us = now_us;
    send_t **slot = find_free(self);
    int rc = slot && self->store ? open_send(send, self->store) : KV_ABSENT;
    if (rc == 0 && send->view.head.applied_index < read->index) {
        rc = KV_ABSENT; /* not yet above what the member has */
    }
    if (rc < 0) {
        keeper_fail(self, out, "cannot read the store to create a snapshot",
                    shared_object(self->store), NULL);
    }
    if (rc) { /* not now: too many at a time, or there is nothing yet */
        say_done(send, true, out);
        free_send(&send);
        return;
    }
    *slot = send;
    snapshot_metrics_begun(&keeper_counts(self, send->member)->sent);
    outbox_log(out, LEVEL_INFO, "a snapshot is being sent to a member",
               LOG_FIELDS(log_hex("member", send->member),
                          log_u64("index", send->view.head.applied_index)));
}

/* The replicator no longer waits for SNAP_DONE. It also drops a successful transfer, if the follower acknowledges the
 * installed entries before its keeper has reported the installation. */
void send_on_drop(keeper_t *self, const msg_snap_t *drop, uint64_t now_us, outbox_t *out)
{
    send_t **send_p = find(self, drop->member);
    if (!send_p || (*send_p)->id != drop->id) {
        return;
    }
    if ((*send_p)->is_taken) {
        record_result(self, *send_p, NULL, now_us, out);
    } else {
        snapshot_metrics_failed(&keeper_counts(self, drop->member)->sent);
    }
    free_send(send_p);
}

/* ---- what is said ---- */

static void say_meta(const send_t *send, outbox_t *out)
{
    peer_msg_t *msg = peer_msg_new(PEER_SNAP_META, send->term);
    msg->u.snap_meta = (peer_snap_meta_t){
        .id = send->id,
        .index = send->view.head.applied_index,
        .log_term = send->view.head.term,
        .configuration = bytes_ref(send->configuration),
        .level = send->view.head.level,
    };
    keeper_say(out, send->member, msg);
}

static void say_chunk(const send_t *send, uint64_t seq, outbox_t *out)
{
    peer_msg_t *msg = peer_msg_new(PEER_SNAP_CHUNK, send->term);
    msg->u.snap_chunk = (peer_snap_chunk_t){
        .id = send->id,
        .seq = seq,
        .rows = bytes_ref(send->window[seq % SEND_WINDOW_CHUNKS]),
        .is_last = send->is_read && seq + 1 == send->read_seq,
    };
    if (msg->u.snap_chunk.is_last) {
        msg->u.snap_chunk.row_count = snapshot_reader_rows(send->reader);
        msg->u.snap_chunk.checksum = snapshot_reader_checksum(send->reader);
    }
    keeper_say(out, send->member, msg);
}

static void send_probe(const send_t *send, outbox_t *out)
{
    peer_msg_t *msg = peer_msg_new(PEER_SNAP_CHUNK, send->term);
    msg->u.snap_chunk = (peer_snap_chunk_t){.id = send->id, .seq = PROBE_SEQ};
    keeper_say(out, send->member, msg);
}

static void send_ready(send_t *send, uint64_t now_us, outbox_t *out)
{
    while (send->send_seq < send->read_seq && outbox_room(out, ACTOR_PEER)) {
        size_t slot = send->send_seq % SEND_WINDOW_CHUNKS;
        send->numbers[slot].latest = ++send->sent;
        if (send->numbers[slot].first == 0) {
            send->numbers[slot].first = send->sent;
            send->numbers[slot].first_us = now_us;
        }
        say_chunk(send, send->send_seq++, out);
        send->again_us = now_us + LIMIT_SNAPSHOT_AGAIN_US;
    }
}

static bool awaits_answer(const send_t *send)
{
    return !send->is_accepted || send->first_seq < send->send_seq;
}

static void tick_one(keeper_t *self, send_t **send_p, uint64_t now_us, outbox_t *out)
{
    send_t *send = *send_p;
    if (now_us - send->progress_us >= LIMIT_SNAPSHOT_SILENCE_US) {
        finish(self, send_p, "timed out while sending a snapshot to a member", now_us, out);
        return;
    }
    if (awaits_answer(send) && now_us >= send->again_us && outbox_room(out, ACTOR_PEER)) {
        if (send->is_accepted) {
            send_probe(send, out);
        } else {
            say_meta(send, out);
        }
        send->sent++;
        send->again_us = now_us + LIMIT_SNAPSHOT_AGAIN_US;
    }
    send_ready(send, now_us, out);
}

void send_tick(keeper_t *self, uint64_t now_us, outbox_t *out)
{
    for (size_t i = 0; i < LIMIT_SNAPSHOT_SENDS; i++) {
        if (self->sends[i]) {
            tick_one(self, &self->sends[i], now_us, out);
        }
    }
}

/* ---- what is heard ---- */

/* Larger chunks wake each thread on their path less often. A slow link keeps small ones, because each must arrive
 * within the silence limit, and because heartbeats may queue behind the window. */
static void adapt_chunk_bytes(send_t *send, uint64_t round_trip_us)
{
    if (round_trip_us > LIMIT_SNAPSHOT_FAST_US) {
        send->chunk_bytes = LIMIT_SNAPSHOT_CHUNK_BYTES;
    } else if (send->chunk_bytes + LIMIT_SNAPSHOT_CHUNK_BYTES <= send->chunk_bytes_max) {
        send->chunk_bytes += LIMIT_SNAPSHOT_CHUNK_BYTES;
    }
}

/* Sizes the window to the measured rate times the shortest round trip, plus a short queue that lets the rate rise.
 * `held_bytes` were acknowledged during this chunk's round trip. The receiver acknowledges a chunk after writing it, so
 * a slow disk limits the window as a thin link does. */
static void adapt_window(send_t *send, size_t held_bytes, uint64_t round_trip_us)
{
    enum { QUEUE_US_MAX = 50000 }; /* heartbeats may wait in the same queue of the network */
    enum { STARTUP_CHUNKS = 3 * SEND_WINDOW_CHUNKS };
    send->fastest_us = earlier(send->fastest_us, round_trip_us);
    uint64_t queue_us = earlier(send->fastest_us / 2, QUEUE_US_MAX);
    /* TCP's slow start doubles the rate with each round trip, but only if that much data is waiting in the socket. */
    bool is_starting = send->first_seq < STARTUP_CHUNKS;
    uint64_t target_us = send->fastest_us + (is_starting ? 2 * queue_us : queue_us);
    uint64_t bytes = held_bytes * target_us / (round_trip_us + 1);
    /* A chunk that was not delayed gives only a lower bound, because the window may not have been full. */
    if (round_trip_us > target_us || bytes > send->window_bytes) {
        send->window_bytes = bytes < send->window_bytes_max ? bytes : send->window_bytes_max;
    }
}

/* Frees the oldest chunk, and corrects the count of answers for messages that were lost or duplicated. If the chunk was
 * resent, any copy may have arrived, so the first one gives only a lower bound. */
static void release_chunk(send_t *send, uint64_t now_us)
{
    size_t slot = send->first_seq++ % SEND_WINDOW_CHUNKS;
    uint64_t first = send->numbers[slot].first;
    if (first == send->numbers[slot].latest || first > send->answered) {
        send->answered = first;
    }
    uint64_t round_trip_us = now_us - send->numbers[slot].first_us;
    adapt_chunk_bytes(send, round_trip_us);
    adapt_window(send, send->numbers[slot].held_bytes, round_trip_us);
    send->held_bytes -= bytes_len(send->window[slot]);
    send->numbers[slot].first = 0;
    bytes_unref(&send->window[slot]);
}

/* Resends the whole window, because the receiver discards the chunks after a lost one. */
static void resend_if_lost(send_t *send, uint64_t now_us)
{
    uint64_t number = send->numbers[send->first_seq % SEND_WINDOW_CHUNKS].latest;
    if (send->first_seq < send->send_seq && send->answered >= number) {
        send->send_seq = send->first_seq;
        /* The chunk may only be late. In that case, the answers to its copies must not look like another loss. */
        send->answered = number - 1;
    } else if (now_us - send->progress_us >= LIMIT_SNAPSHOT_AGAIN_US) {
        /* After an earlier loss, the count lacks a whole window of answers, and each probe makes up for only one. At
         * one probe per second, the transfer would time out first. */
        send->again_us = now_us;
    }
}

static void take_progress(send_t *send, uint64_t next_seq, uint64_t now_us)
{
    bool is_news = !send->is_accepted || next_seq > send->first_seq;
    send->is_accepted = true;
    send->answered++;
    while (send->first_seq < next_seq) {
        release_chunk(send, now_us);
    }
    if (send->send_seq < send->first_seq) {
        send->send_seq = send->first_seq;
    }
    if (is_news) {
        send->progress_us = now_us;
        send->again_us = now_us + LIMIT_SNAPSHOT_AGAIN_US;
    } else {
        resend_if_lost(send, now_us);
    }
}

/* All chunks have come, and the other side installs what it has got. The last one stays in the window, so that
 * probes continue until the installation is acknowledged. */
static void take_all(send_t *send, uint64_t now_us)
{
    if (!send->is_taken) {
        send->is_taken = true;
        take_progress(send, send->read_seq - 1, now_us);
        send->send_seq = send->read_seq;
        send->progress_us = now_us;
        send->again_us = now_us + LIMIT_SNAPSHOT_AGAIN_US;
    }
}

void send_on_ack(keeper_t *self, uint64_t member, const peer_snap_ack_t *ack, uint64_t now_us,
                 outbox_t *out)
{
    send_t **send_p = find(self, member);
    if (!send_p || (*send_p)->id != ack->id) {
        return;
    }
    send_t *send = *send_p;
    if (ack->is_refused) {
        finish(self, send_p, "a member rejected a snapshot", now_us, out);
        return;
    }
    /* After the installation, the receiver acknowledges whichever sequence number it is sent. */
    if (send->is_read && ack->is_done && ack->next_seq == PROBE_SEQ + 1) {
        finish(self, send_p, NULL, now_us, out);
        return;
    }
    if (ack->next_seq < send->first_seq || ack->next_seq > send->read_seq) {
        return; /* an old one, or nonsense */
    }
    bool is_all = send->is_read && ack->next_seq == send->read_seq;
    if (is_all && ack->is_done) {
        finish(self, send_p, NULL, now_us, out);
    } else if (is_all) {
        take_all(send, now_us);
    } else {
        take_progress(send, ack->next_seq, now_us);
    }
}

/* ---- long work ---- */

static bool has_window_room(const send_t *send)
{
    uint64_t chunks = send->read_seq - send->first_seq;
    return chunks < LIMIT_SNAPSHOT_WINDOW ||
           (chunks < SEND_WINDOW_CHUNKS && send->held_bytes < send->window_bytes);
}

bool send_can_work(const keeper_t *self, size_t slot)
{
    const send_t *send = self->sends[slot];
    return send && send->is_accepted && !send->is_read && self->peer_has_room &&
           has_window_room(send);
}

void send_work(keeper_t *self, size_t slot, uint64_t now_us, outbox_t *out)
{
    send_t *send = self->sends[slot];
    buf_t chunk = {0};
    snapshot_reader_set_chunk_bytes(send->reader, send->chunk_bytes);
    if (snapshot_reader_next(send->reader, &chunk, &send->is_read) != 0) {
        keeper_fail(self, out, "cannot read the store to create a snapshot",
                    shared_object(send->view.store), NULL);
    } else {
        size_t at = send->read_seq++ % SEND_WINDOW_CHUNKS;
        send->held_bytes += chunk.len;
        send->numbers[at].held_bytes = send->held_bytes;
        send->window[at] = chunk.len > 0 ? buf_take_bytes(&chunk) : NULL;
        if (send->is_read) {
            metrics_observe(self->metrics, HISTOGRAM_BACKEND_SNAPSHOT, now_us - send->began_us);
        }
        send_ready(send, now_us, out);
    }
    buf_deinit(&chunk);
}

uint64_t send_deadline(const keeper_t *self)
{
    uint64_t first = DEADLINE_NONE;
    for (size_t i = 0; i < LIMIT_SNAPSHOT_SENDS; i++) {
        const send_t *send = self->sends[i];
        if (!send) {
            continue;
        }
        uint64_t at = send->progress_us + LIMIT_SNAPSHOT_SILENCE_US;
        if (awaits_answer(send) && self->peer_has_room && send->again_us < at) {
            at = send->again_us;
        }
        first = at < first ? at : first;
    }
    return first;
}
