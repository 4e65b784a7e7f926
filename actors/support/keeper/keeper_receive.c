/* A snapshot from another member, into a new generation. The replicator decides when one begins and whether
 * it counts; here it is only built, checked and handed over.
 *
 * SNAP_RECEIVED means: everything has come, as many rows and with the checksum that the sender says; the
 * store's own head and members are what was announced; the applier will be able to open it; and it is flushed, so
 * that the log may tell of it. While the store cannot begin to flush, it is not said.
 *
 * A snapshot may have any feature level. Its sender has repaired what 0.1.0 left (store/migrate/migration.h). */
#include <stdlib.h>

#include "actors/support/keeper/keeper_state.h"
#include "messages/disk_capacity.h"
#include "store/mvcc/meta/time_bound.h"
#include "store/mvcc/write/mvcc_write.h"

/* ---- acknowledgements ---- */

/* Lost when there is no room: then the other side asks again. */
static void say_ack(uint64_t member, uint64_t term, const peer_snap_ack_t *ack, outbox_t *out)
{
    if (outbox_room(out, ACTOR_PEER)) {
        peer_msg_t *msg = peer_msg_new(PEER_SNAP_ACK, term);
        msg->u.snap_ack = *ack;
        keeper_say(out, member, msg);
    }
}

static void refuse(uint64_t member, uint64_t term, uint64_t id, outbox_t *out)
{
    say_ack(member, term, &(peer_snap_ack_t){.id = id, .is_refused = true}, out);
}

static void say_progress(receive_t *self, outbox_t *out)
{
    if (self->ack_due && outbox_room(out, ACTOR_PEER)) {
        self->ack_due = false;
        say_ack(self->member, self->term,
                &(peer_snap_ack_t){.id = self->id, .next_seq = self->next_seq}, out);
    }
}

/* ---- the end ---- */

static void forget(receive_t *self)
{
    differ_end(self);
    snapshot_writer_destroy(&self->writer);
    bytes_unref(&self->configuration);
    shared_unref(&self->store);
    *self = (receive_t){.done_id = self->done_id,
                        .done_member = self->done_member,
                        .refuse_until_us = self->refuse_until_us};
}

static void give_up(keeper_t *self)
{
    receive_t *receive = &self->receive;
    snapshot_writer_destroy(&receive->writer);
    differ_end(receive);
    if (receive->state != RECEIVE_NOTHING && receive->state != RECEIVE_INSTALLING) {
        snapshot_metrics_failed(&keeper_counts(self, receive->member)->received);
    }
    if (receive->store) {
        keeper_retire(self, &receive->store, receive->generation);
    }
    forget(receive);
}

void receive_deinit(keeper_t *self)
{
    while (self->chunks.count > 0) {
        peer_msg_free(&self->chunks.items[--self->chunks.count].content);
    }
    forget(&self->receive); /* the next start removes the files, or finishes the installation */
}

bool receive_on_restored(keeper_t *self, const shared_t *store, outbox_t *out)
{
    receive_t *receive = &self->receive;
    if (receive->state != RECEIVE_INSTALLING || receive->store != store) {
        return false;
    }
    self->generation = receive->generation;
    receive->done_id = receive->id;
    receive->done_member = receive->member;
    peer_snap_ack_t ack = {.id = receive->id, .next_seq = receive->next_seq, .is_done = true};
    say_ack(receive->member, receive->term, &ack, out);
    forget(receive);
    return true;
}

void receive_on_drop(keeper_t *self, const msg_snap_t *drop)
{
    const receive_t *receive = &self->receive;
    if (receive->state != RECEIVE_NOTHING && receive->member == drop->member &&
        receive->id == drop->id) {
        give_up(self);
    }
}

/* ---- the beginning ---- */

static void begin(keeper_t *self, const msg_snap_t *take, uint64_t now_us, outbox_t *out)
{
    receive_t *receive = &self->receive;
    char *error = NULL;
    if (generations_prepare(self->cfg.generations, &receive->generation, &receive->store, &error) !=
        0) {
        keeper_fail(self, out, "cannot prepare storage for a snapshot", NULL, error);
        return;
    }
    receive->state = RECEIVE_CHUNKS;
    receive->id = take->id;
    receive->member = take->member;
    receive->term = take->term;
    receive->index = take->index;
    receive->log_term = take->log_term;
    receive->configuration = bytes_ref(take->configuration);
    receive->writer = snapshot_writer_new(shared_object(receive->store));
    receive->began_us = now_us;
    receive->progress_us = now_us;
    snapshot_metrics_begun(&keeper_counts(self, take->member)->received);
    outbox_log(out, LEVEL_INFO, "a snapshot is being received",
               LOG_FIELDS(log_hex("member", take->member), log_u64("index", take->index)));
}

static bool is_done(const receive_t *self, uint64_t member, uint64_t id)
{
    return self->done_id == id && self->done_member == member;
}

void receive_on_take(keeper_t *self, const msg_snap_t *take, uint64_t now_us, outbox_t *out)
{
    receive_t *receive = &self->receive;
    bool is_same = receive->state != RECEIVE_NOTHING && receive->member == take->member &&
                   receive->id == take->id;
    if (!is_same && is_done(receive, take->member, take->id)) {
        say_ack(take->member, take->term, &(peer_snap_ack_t){.id = take->id, .is_done = true}, out);
        return;
    }
    bool fits = bytes_len(take->configuration) > 0 &&
                bytes_len(take->configuration) <= LIMIT_WAL_CONFIGURATION_BYTES;
    bool is_complete = receive->state == RECEIVE_COMPLETE || receive->state == RECEIVE_DIFFERING ||
                       receive->state == RECEIVE_INSTALLING;
    bool has_room = is_same || (now_us >= receive->refuse_until_us &&
                                (!self->is_in_repair || differ_has_disk_space(self, out)));
    if (!fits || !has_room || (!is_same && is_complete)) { /* one at a time */
        refuse(take->member, take->term, take->id, out);
        return;
    }
    if (!is_same) {
        give_up(self);
        begin(self, take, now_us, out);
    }
    receive->ack_due = receive->state != RECEIVE_NOTHING;
    say_progress(receive, out);
}

/* ---- complete ---- */

static bool holds_members(const kv_reader_t *reader, const bytes_t *configuration)
{
    kv_value_t members = {0};
    bool same = mvcc_meta_get(reader, MVCC_META_MEMBERS, &members) == 0 &&
                slice_equal(kv_value_slice(&members), bytes_slice(configuration));
    kv_value_deinit(&members);
    return same;
}

/* Is this the store that was announced, and one that the applier can work on? */
static bool is_sound(receive_t *self)
{
    kv_t *kv = shared_object(self->store);
    mvcc_head_t head;
    if (mvcc_head(kv_latest(kv), &head) != 0 || head.applied_index != self->index ||
        head.term != self->log_term || !holds_members(kv_latest(kv), self->configuration) ||
        time_bound_read(kv_latest(kv), &self->latest_ms) != 0) {
        return false;
    }
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    bool opens = mvcc_new(&mvcc, kv, &error) == 0;
    mvcc_destroy(&mvcc);
    free(error);
    return opens;
}

static void hand_over(keeper_t *self, outbox_t *out)
{
    receive_t *receive = &self->receive;
    receive->state = RECEIVE_INSTALLING;
    msg_t *msg = msg_new(MSG_SNAP_RECEIVED);
    msg->u.snap = (msg_snap_t){
        .id = receive->id,
        .member = receive->member,
        .term = receive->term,
        .index = receive->index,
        .log_term = receive->log_term,
        .generation = receive->generation,
        .latest_ms = receive->latest_ms,
        .configuration = bytes_ref(receive->configuration),
        .store = shared_ref(receive->store),
    };
    outbox_put(out, ACTOR_REPLICATOR, &msg);
    outbox_log(out, LEVEL_INFO, "a snapshot was received",
               LOG_FIELDS(log_hex("member", receive->member), log_u64("index", receive->index),
                          log_u64("generation", receive->generation)));
}

/* What came is not what the sender says it is. */
static void reject(keeper_t *self, const char *text, outbox_t *out)
{
    const receive_t *receive = &self->receive;
    outbox_log(out, LEVEL_ERROR, text,
               LOG_FIELDS(log_hex("member", receive->member), log_u64("index", receive->index)));
    refuse(receive->member, receive->term, receive->id, out);
    give_up(self);
}

static void count_received(keeper_t *self, uint64_t sealing_us, uint64_t now_us)
{
    const receive_t *receive = &self->receive;
    uint64_t sealed_us = metrics_clock_us(self->metrics, now_us);
    metrics_observe(self->metrics, HISTOGRAM_SNAP_DB_FSYNC,
                    metrics_elapsed_us(sealing_us, sealed_us));
    metrics_observe(self->metrics, HISTOGRAM_SNAP_DB_SAVE,
                    metrics_elapsed_us(receive->began_us, sealed_us));
    snapshot_metrics_succeeded(&keeper_counts(self, receive->member)->received,
                               metrics_elapsed_us(receive->began_us, sealed_us));
}

/* The sender has heard that all chunks have come, and waits for the installation as long as for a chunk. */
static void put_off(receive_t *self, uint64_t now_us, outbox_t *out)
{
    if (self->state != RECEIVE_SEALING) {
        self->state = RECEIVE_SEALING;
        self->progress_us = now_us;
        outbox_log(out, LEVEL_WARN, KEEPER_PUT_OFF "; a received snapshot is waiting for the flush",
                   LOG_FIELDS(log_hex("member", self->member), log_u64("index", self->index)));
    }
    self->seal_us = now_us + LIMIT_FLUSH_AGAIN_US;
}

static void keep(keeper_t *self, uint64_t now_us, outbox_t *out)
{
    receive_t *receive = &self->receive;
    char *error = NULL;
    uint64_t sealing_us = metrics_clock_us(self->metrics, now_us);
    int rc = generations_seal(self->cfg.generations, receive->generation, receive->store, &error);
    if (rc < 0) {
        keeper_fail(self, out, "cannot save a received snapshot", NULL, error);
        return;
    }
    if (rc > 0) {
        put_off(receive, now_us, out);
        return;
    }
    count_received(self, sealing_us, now_us);
    hand_over(self, out);
}

static void complete(keeper_t *self, const peer_snap_chunk_t *last, outbox_t *out)
{
    receive_t *receive = &self->receive;
    bool is_whole = snapshot_writer_rows(receive->writer) == last->row_count &&
                    snapshot_writer_checksum(receive->writer) == last->checksum;
    snapshot_writer_destroy(&receive->writer);
    if (!is_whole || !is_sound(receive)) {
        reject(self, "a received snapshot is incomplete or does not match its checksum or metadata",
               out);
        return;
    }
    receive->state = RECEIVE_COMPLETE;
    receive->ack_due = true;
}

static void examine(keeper_t *self, uint64_t now_us, outbox_t *out)
{
    receive_t *receive = &self->receive;
    /* The snapshot replaces the WAL too, so the only copy of a lost write must be flushed first. */
    bool has_lost_write = !self->is_in_repair && differ_finds_lost_write(self, out);
    int rc = has_lost_write ? kv_flush(shared_object(self->store)) : 0;
    if (rc < 0) {
        keeper_fail(self, out, "the store cannot be flushed", shared_object(self->store), NULL);
    } else if (rc > 0) {
        reject(self, "discarded a received snapshot: the store could not be flushed", out);
    } else if (self->is_in_repair || has_lost_write) {
        receive->state = RECEIVE_DIFFERING;
        differ_begin(self, now_us);
    } else {
        keep(self, now_us, out);
    }
}

/* ---- chunks ---- */

/* The size of a snapshot is not announced, so the disk is checked before each chunk. The floor does not fall as the
 * snapshot itself uses up the space. Returns false after giving the snapshot up or failing. */
static bool check_space(keeper_t *self, size_t bytes, uint64_t now_us, outbox_t *out)
{
    disk_space_t space;
    char *error = NULL;
    if (generations_space(self->cfg.generations, &space, &error) < 0) {
        keeper_fail(self, out, "cannot prepare storage for a snapshot", NULL, error);
        return false;
    }
    receive_t *receive = &self->receive;
    uint64_t floor_bytes = disk_capacity_snapshot_floor(space.free_bytes, space.reserve_bytes);
    receive->floor_bytes = floor_bytes > receive->floor_bytes ? floor_bytes : receive->floor_bytes;
    if (space.free_bytes >= bytes + receive->floor_bytes) {
        return true;
    }
    receive->refuse_until_us = now_us + LIMIT_SNAPSHOT_SILENCE_US;
    reject(self,
           "not enough disk space for the leader's snapshot: this member cannot catch up until "
           "space is freed",
           out);
    return false;
}

/* The one that is wanted. */
static void take_chunk(keeper_t *self, const peer_snap_chunk_t *chunk, uint64_t now_us,
                       outbox_t *out)
{
    receive_t *receive = &self->receive;
    if (!check_space(self, bytes_len(chunk->rows), now_us, out)) {
        return;
    }
    int rc = snapshot_writer_add(receive->writer, bytes_slice(chunk->rows));
    if (rc < 0) {
        keeper_fail(self, out, "a received snapshot cannot be written",
                    shared_object(receive->store), NULL);
        return;
    }
    if (rc > 0) {
        reject(self, "a received snapshot contains a malformed chunk", out);
        return;
    }
    receive->next_seq++;
    receive->progress_us = now_us;
    receive->ack_due = true;
    if (chunk->is_last) {
        complete(self, chunk, out);
    }
}

static void answer_chunk(keeper_t *self, uint64_t member, const peer_msg_t *msg, uint64_t now_us,
                         outbox_t *out)
{
    const peer_snap_chunk_t *chunk = &msg->u.snap_chunk;
    receive_t *receive = &self->receive;
    bool is_ours =
        receive->state != RECEIVE_NOTHING && receive->member == member && receive->id == chunk->id;
    if (!is_ours && is_done(receive, member, chunk->id)) {
        peer_snap_ack_t ack = {.id = chunk->id, .next_seq = chunk->seq + 1, .is_done = true};
        say_ack(member, msg->term, &ack, out);
        return;
    }
    if (!is_ours) {
        refuse(member, msg->term, chunk->id, out);
        return;
    }
    receive->ack_due = true; /* says what is wanted, also when this is not */
    if (receive->state == RECEIVE_CHUNKS && chunk->seq == receive->next_seq) {
        take_chunk(self, chunk, now_us, out);
    }
    say_progress(receive, out);
}

static void answer_oldest_chunk(keeper_t *self, uint64_t now_us, outbox_t *out)
{
    chunk_queue_t *queue = &self->chunks;
    msg_peer_t oldest = queue->items[0];
    memmove(queue->items, queue->items + 1, --queue->count * sizeof *queue->items);
    answer_chunk(self, oldest.member, oldest.content, now_us, out);
    peer_msg_free(&oldest.content);
}

/* Acknowledgements leave at the end of a turn. If one turn wrote the whole window, the sender would wait for all of it,
 * and the receiver would then wait for the sender. So each turn writes only one chunk. */
void receive_on_chunk(keeper_t *self, msg_peer_t *peer, uint64_t now_us, outbox_t *out)
{
    if (self->chunks.count == LIMIT_SNAPSHOT_WINDOW) {
        answer_oldest_chunk(self, now_us, out);
    }
    self->chunks.items[self->chunks.count++] = *peer;
    peer->content = NULL;
}

bool receive_can_work(const keeper_t *self)
{
    return self->chunks.count > 0 || self->receive.state == RECEIVE_COMPLETE ||
           self->receive.state == RECEIVE_DIFFERING;
}

void receive_work(keeper_t *self, uint64_t now_us, outbox_t *out)
{
    if (self->chunks.count > 0) {
        answer_oldest_chunk(self, now_us, out);
    } else if (self->receive.state == RECEIVE_COMPLETE) {
        examine(self, now_us, out);
    } else if (differ_work(self, now_us, out) == 0) {
        keep(self, now_us, out);
    }
}

/* ---- time ---- */

void receive_tick(keeper_t *self, uint64_t now_us, outbox_t *out)
{
    receive_t *receive = &self->receive;
    bool is_silent = now_us - receive->progress_us >= LIMIT_SNAPSHOT_SILENCE_US;
    if (receive->state == RECEIVE_CHUNKS && is_silent) {
        outbox_log(
            out, LEVEL_WARN, "timed out while receiving a snapshot",
            LOG_FIELDS(log_hex("member", receive->member), log_u64("index", receive->index)));
        give_up(self);
    } else if (receive->state == RECEIVE_SEALING && is_silent) {
        reject(self, "discarded a received snapshot: the store could not be flushed", out);
    } else if (receive->state == RECEIVE_SEALING && now_us >= receive->seal_us) {
        keep(self, now_us, out);
    }
    say_progress(receive, out);
}

uint64_t receive_deadline(const keeper_t *self)
{
    const receive_t *receive = &self->receive;
    switch (receive->state) {
    case RECEIVE_CHUNKS: return receive->progress_us + LIMIT_SNAPSHOT_SILENCE_US;
    case RECEIVE_SEALING: return receive->seal_us;
    default: return DEADLINE_NONE;
    }
}
