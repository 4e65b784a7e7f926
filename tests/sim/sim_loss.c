/* A member loses part of its log. Rules:
 *
 *     1. A start without the newest segments is refused, unless nothing in them was acknowledged. After a refusal the
 *        segments are put back. Otherwise they stay lost, and sim_consensus.c checks that no durable entry or vote is
 *        gone.
 *     2. A follower that is started from an old copy of its directory exits, provided that the leader which holds its
 *        acknowledgements keeps leading. Until then the leader sends it only a few appends.
 *     3. No other member ever exits for that reason: sim_member.c fails on any fatal error.
 *
 * After a leader change an old copy may go unnoticed and break any rule of consensus. So this fault comes last in a
 * run, which ends as soon as the leader changes. This file has its own random generator. */
#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/containers/table.h"
#include "base/xalloc.h"
#include "store/wal/wal_dir.h"
#include "store/wal/wal_spare.h"
#include "tests/sim/sim.h"
#include "tests/support/generations_memory.h"

enum { EXIT_WITHIN_US = 10000000, APPENDS_AT_ONCE = 10, APPENDS_PER_HEARTBEAT = 3 };

typedef struct {
    fault_io_t *disk; /* NULL = no copy has been taken */
    generations_t *generations;
    uint64_t last_index;
} directory_copy_t;

/* From the newest heartbeat sent to a member. */
typedef struct {
    const member_t *leader;
    uint64_t term, commit;
} last_heartbeat_t;

struct loss {
    sim_t *sim;
    prng_t prng;
    directory_copy_t copies[SIM_MEMBERS_MAX];
    last_heartbeat_t heartbeat[SIM_MEMBERS_MAX];
    uint64_t appends; /* sent to the member that runs on its old copy */
};

loss_t *loss_new(sim_t *sim)
{
    loss_t *self = xcalloc(1, sizeof *self);
    self->sim = sim;
    self->prng.state = hash_u64(sim->seed + 29);
    return self;
}

static void copy_deinit(directory_copy_t *copy)
{
    if (copy->disk) {
        fault_io_destroy(&copy->disk);
        generations_destroy(&copy->generations);
    }
}

void loss_destroy(loss_t **self_p)
{
    loss_t *self = *self_p;
    *self_p = NULL;
    for (size_t i = 0; i < SIM_MEMBERS_MAX; i++) {
        copy_deinit(&self->copies[i]);
    }
    free(self);
}

static void must(int rc)
{
    assert(rc == 0);
}

/* ---- rule 1 ---- */

static void rename_segments(io_t *io, uint64_t first, uint64_t last, bool hides)
{
    for (uint64_t sequence = first; sequence <= last; sequence++) {
        char *path = wal_segment_path(SIM_WAL_DIR, sequence);
        char *hidden = xasprintf("%s.lost", path);
        must(hides ? io_rename(io, path, hidden) : io_rename(io, hidden, path));
        free(hidden);
        free(path);
    }
}

static int read_log(io_t *io, wal_recovered_t *log)
{
    char *error = NULL;
    int rc = wal_read(io, SIM_WAL_DIR, &(wal_read_cfg_t){0}, log, &error);
    free(error);
    return rc;
}

void loss_before_start(loss_t *self, member_t *member)
{
    io_t *io = fault_io(member->disk);
    wal_recovered_t log = {0};
    if (member->life == 1 || prng_below(&self->prng, 4) != 0 || read_log(io, &log) != 0) {
        wal_recovered_deinit(&log);
        return;
    }
    uint64_t last = log.segments[log.segment_count - 1].sequence;
    uint64_t first =
        last - (prng_below(&self->prng, 2) ? 0 : prng_below(&self->prng, log.segment_count));
    wal_recovered_deinit(&log);
    rename_segments(io, first, last, true);
    bool is_refused = read_log(io, &log) != 0;
    wal_recovered_deinit(&log);
    self->sim->counts[COUNT_SEGMENTS_LOST]++;
    sim_trace(self->sim, "m%u LOSES SEGMENTS %" PRIu64 " to %" PRIu64 ", start %s", member->slot,
              first, last, is_refused ? "refused" : "accepted");
    if (is_refused) {
        rename_segments(io, first, last, false);
    }
}

/* ---- rule 2 ---- */

static fault_io_t *copy_log(fault_io_t *disk)
{
    fault_io_t *copy = fault_io_new(1);
    io_t *io = fault_io(copy);
    must(io_make_dir(io, "/data"));
    must(io_make_dir(io, SIM_WAL_DIR));
    char **names;
    size_t count;
    must(io_list(fault_io(disk), SIM_WAL_DIR, &names, &count));
    for (size_t i = 0; i < count; i++) {
        char *path = xasprintf(SIM_WAL_DIR "/%s", names[i]);
        size_t len = 0;
        const uint8_t *data = fault_io_data(disk, path, &len);
        io_file_t *file = NULL;
        must(io_open(io, path, IO_WRITE | IO_CREATE, &file));
        must(len ? io_write(io, file, slice(data, len), 0) : 0);
        must(io_close(io, &file));
        free(path);
    }
    io_names_free(&names, count);
    return copy;
}

void loss_copy_rows(kv_t *from, kv_t *to)
{
    kv_batch_t *batch = kv_batch_new(to);
    kv_iter_t *iter = kv_iter_new(kv_latest(from));
    for (iter->ops->seek(iter, slice_str("\1")); iter->ops->valid(iter); iter->ops->next(iter)) {
        kv_batch_put(batch, iter->ops->key(iter), iter->ops->value(iter));
    }
    kv_iter_destroy(&iter);
    must(kv_write(to, batch));
    kv_batch_destroy(&batch);
}

/* Only a member's first generation is copied: later ones would need their number. */
static generations_t *copy_store(const member_t *member)
{
    generations_t *copy = generations_memory_new();
    shared_t *store = NULL;
    char *error = NULL;
    must(generations_open(copy, 0, &store, &error));
    loss_copy_rows(member_kv(member), shared_object(store));
    shared_unref(&store);
    return copy;
}

void loss_started(loss_t *self, const member_t *member)
{
    directory_copy_t *copy = &self->copies[member->slot];
    if (member->has_old_copy || member->was_damaged || self->sim->join ||
        generations_current(member->generations) != 1 ||
        (copy->disk && prng_below(&self->prng, 3) != 0)) {
        return;
    }
    copy_deinit(copy);
    *copy = (directory_copy_t){.disk = copy_log(member->disk),
                     .generations = copy_store(member),
                     .last_index = wal_recovered_last_index(&member->recovered)};
}

void loss_observe(loss_t *self, const member_t *member, actor_id_t to, const msg_t *msg)
{
    const member_t *other = msg->kind == MSG_PEER && to == ACTOR_PEER
                                ? sim_member(self->sim, msg->u.peer.member)
                                : NULL;
    if (!other) {
        return;
    }
    const peer_msg_t *content = msg->u.peer.content;
    last_heartbeat_t *heartbeat = &self->heartbeat[other->slot];
    if (content->kind == PEER_HEARTBEAT && content->term >= heartbeat->term) {
        *heartbeat = (last_heartbeat_t){
            .leader = member, .term = content->term, .commit = content->u.heartbeat.commit};
    }
    self->appends += content->kind == PEER_APPEND && other->has_old_copy;
}

static bool still_leads(const last_heartbeat_t *heartbeat)
{
    return heartbeat->leader && heartbeat->leader->up && heartbeat->leader->leads == heartbeat->term &&
           api_status(heartbeat->leader->apis[0]).role == ROLE_LEADER;
}

/* Returns a follower whose copy lacks entries that it has acknowledged to its leader, or NULL. */
static member_t *choose_follower(loss_t *self)
{
    size_t start = (size_t)prng_below(&self->prng, SIM_MEMBERS_MAX);
    for (size_t i = 0; i < SIM_MEMBERS_MAX; i++) {
        member_t *member = &self->sim->members[(start + i) % SIM_MEMBERS_MAX];
        const directory_copy_t *copy = &self->copies[member->slot];
        const last_heartbeat_t *heartbeat = &self->heartbeat[member->slot];
        if (member->up && member->belongs && !member->was_damaged && copy->disk &&
            still_leads(heartbeat) && copy->last_index < heartbeat->commit) {
            return member;
        }
    }
    return NULL;
}

static void start_old_copy(loss_t *self, member_t *member)
{
    directory_copy_t *copy = &self->copies[member->slot];
    member_crash(member, CRASH_PROCESS);
    directory_copy_t current = {.disk = member->disk, .generations = member->generations};
    member->disk = copy->disk;
    member->generations = copy->generations;
    member->has_old_copy = true;
    sim_trace(self->sim, "m%u OLD COPY that ends at %" PRIu64, member->slot, copy->last_index);
    *copy = current;
    member_start(member);
}

void loss_finish(loss_t *self)
{
    sim_t *sim = self->sim;
    member_t *member = reference_is_corrupt(sim->reference) ? NULL : choose_follower(self);
    if (!member) {
        return;
    }
    const last_heartbeat_t heartbeat = self->heartbeat[member->slot];
    uint64_t began_us = sim->now_us;
    start_old_copy(self, member);
    while (member->up && member->leads == 0 && still_leads(&heartbeat) &&
           self->heartbeat[member->slot].term == heartbeat.term) {
        uint64_t passed_us = sim->now_us - began_us;
        if (self->appends > APPENDS_AT_ONCE + APPENDS_PER_HEARTBEAT * (passed_us / HEARTBEAT_US)) {
            sim_fail(sim, "the leader spins: %" PRIu64 " appends to the old copy of m%u",
                     self->appends, member->slot);
        }
        if (passed_us > EXIT_WITHIN_US || !sim_step(sim)) {
            sim_fail(sim, "m%u keeps running on an old copy of its directory", member->slot);
        }
    }
}
