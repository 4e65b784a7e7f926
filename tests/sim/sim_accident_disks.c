/* What an operator does to data directories. This file also stands in for server/storage/force_shell.c; the decision is
 * the product's. */
#include <assert.h>

#include "server/joining/join.h"
#include "server/storage/force_policy.h"
#include "store/mvcc/mvcc_read.h"
#include "store/mvcc/write/mvcc_load.h"
#include "store/wal/wal_dir.h"
#include "tests/sim/sim_accident.h"

enum { FIRST_SEGMENT_BYTES = 1 << 18 }; /* a rewritten log must fit into one segment */

static void must(int rc)
{
    assert(rc == 0);
}

static wal_recovered_t read_log(const member_t *member)
{
    wal_recovered_t log = {0};
    char *error = NULL;
    must(wal_read(fault_io(member->disk), SIM_WAL_DIR, &(wal_read_cfg_t){0}, &log, &error));
    return log;
}

static void write_log(member_t *member, const wal_recovered_t *log)
{
    const wal_initial_t initial = {.identity = log->identity,
                                   .segment_bytes = FIRST_SEGMENT_BYTES,
                                   .term = log->term,
                                   .vote = log->vote,
                                   .base_index = log->base_index,
                                   .base_term = log->base_term,
                                   .configuration_index = log->base_configuration_index,
                                   .configuration = log->base_configuration,
                                   .entries = log->entries,
                                   .commit = log->commit};
    char *error = NULL;
    fault_io_destroy(&member->disk);
    member->disk = fault_io_new(prng_next(&member->sim->prng));
    must(io_make_dir(fault_io(member->disk), "/data"));
    must(wal_create(fault_io(member->disk), SIM_WAL_DIR, &initial, &error));
}

/* Completes the installation of the generation `marked`, if any. The store belongs to the member's disk. */
static kv_t *open_store(const member_t *member, uint64_t marked)
{
    shared_t *store = NULL;
    char *error = NULL;
    must(generations_open(member->generations, marked, &store, &error));
    kv_t *kv = shared_object(store);
    shared_unref(&store);
    return kv;
}

/* Returns the new member's empty store. */
static kv_t *create_member(member_t *member, const wal_recovered_t *log)
{
    member->id = log->identity.member_id;
    member_create(member, wal_recovered_committed_configuration(log), true);
    write_log(member, log);
    machine_of(member)->has_join = true;
    return open_store(member, 0);
}

void accident_copy(const member_t *original, member_t *copy)
{
    sim_trace(copy->sim, "m%u IS A COPY OF m%u", copy->slot, original->slot);
    wal_recovered_t log = read_log(original);
    kv_t *kv = create_member(copy, &log);
    loss_copy_rows(original->up ? original->kv : open_store(original, log.generation), kv);
    must(kv_flush(kv));
    wal_recovered_deinit(&log);
}

/* ---- restoring ---- */

static bytes_t *sole_configuration(const member_t *member, uint64_t id)
{
    char url[MACHINE_URL_BYTES];
    machine_url(machine_of(member), url);
    Quoral__ConfigurationMember entry = QUORAL__CONFIGURATION_MEMBER__INIT;
    entry.id = id;
    entry.name = machine_of(member)->name;
    entry.peer_urls = (char *[]){url};
    entry.n_peer_urls = 1;
    Quoral__Configuration configuration = QUORAL__CONFIGURATION__INIT;
    configuration.members = (Quoral__ConfigurationMember *[]){&entry};
    configuration.n_members = 1;
    configuration.is_restoring = true;
    return join_message_encode(&configuration.base);
}

static void import(kv_t *backup, kv_t *kv, const bytes_t *configuration)
{
    kv_value_t value = {0};
    mvcc_record_t record;
    must(mvcc_get(kv_latest(backup), slice_str(ACCIDENT_KEY), &value, &record));
    const mvcc_load_change_t change = {.main = record.mod_revision,
                                       .key = slice_str(ACCIDENT_KEY),
                                       .value = record.value,
                                       .create_revision = record.create_revision,
                                       .version = record.version};
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    must(mvcc_new(&mvcc, kv, &error));
    mvcc_load_begin(mvcc);
    must(mvcc_meta_put(mvcc, MVCC_META_MEMBERS, bytes_slice(configuration)));
    must(mvcc_load_change(mvcc, &change));
    must(mvcc_load_end(mvcc, change.main, -1));
    mvcc_destroy(&mvcc);
    must(kv_flush(kv));
    kv_value_deinit(&value);
}

kv_t *accident_back_up(const member_t *member)
{
    kv_t *backup = kv_memory_new();
    loss_copy_rows(member->kv, backup);
    return backup;
}

void accident_restore(member_t *member, kv_t *backup)
{
    machine_wipe(member);
    sim_trace(member->sim, "m%u IS RESTORED", member->slot);
    uint64_t id = prng_next(&member->sim->prng);
    wal_recovered_t log = {.identity = {.cluster_id = ~id, .member_id = id},
                           .term = LOAD_TERM,
                           .commit = LOAD_INDEX,
                           .base_index = LOAD_INDEX,
                           .base_term = LOAD_TERM,
                           .base_configuration_index = 1,
                           .base_configuration = sole_configuration(member, id)};
    log.evicted.configuration = bytes_ref(log.base_configuration);
    import(backup, create_member(member, &log), log.base_configuration);
    wal_recovered_deinit(&log);
}

/* ---- --force-new-cluster ---- */

static void force(member_t *member, wal_recovered_t *log, slice_t configuration)
{
    entry_t entry = {.index = wal_recovered_last_index(log) + 1,
                     .term = log->term + 1,
                     .type = ENTRY_CONFIGURATION,
                     .payload = alone_configuration(configuration, member->id,
                                                    &member->options.advertise_peer,
                                                    prng_next(&member->sim->prng) | 1)};
    member->stored_conflict = CONFLICT_NONE;
    if (entry.payload) {
        log->term = entry.term;
        log->vote = member->id;
        entries_append(&log->entries, &entry);
        open_store(member, log->generation);
        write_log(member, log);
        bytes_unref(&entry.payload);
    }
}

/* Returns false if the member must not start. */
static bool obey_force_flag(member_t *member)
{
    sim_t *sim = member->sim;
    wal_recovered_t log = read_log(member);
    unsigned isolated = sim->accident->isolated;
    unsigned reachable = isolated & set_of(member) ? isolated : ~isolated;
    uint64_t ids[SIM_MEMBERS_MAX] = {0};
    for (size_t i = 0; i < sim->join->founder_count; i++) {
        const member_t *other = &sim->members[i];
        if (other->up && (reachable & set_of(other)) && !other->stored_conflict &&
            other->recovered.identity.cluster_id == log.identity.cluster_id) {
            ids[i] = other->id;
        }
    }
    machine_configure(member);
    uint64_t index = 0;
    bool is_left_over = accident_machine(member)->has_forced_note;
    const force_facts_t facts = {.configuration =
                                     bytes_slice(wal_recovered_configuration(&log, &index)),
                                 .member_id = member->id,
                                 .urls = &member->options.advertise_peer,
                                 .is_left_over = is_left_over,
                                 .answering = ids,
                                 .answering_count = is_left_over ? 0 : SIM_MEMBERS_MAX};
    force_decision_t decision = force_decide(&facts);
    sim_trace(sim, "m%u HAS --force-new-cluster: decision %d", member->slot, decision);
    if (decision == FORCE_APPLY) {
        force(member, &log, facts.configuration);
    }
    wal_recovered_deinit(&log);
    return decision != FORCE_REFUSE;
}

void accident_start(member_t *member)
{
    accident_machine_t *state = accident_machine(member);
    if (member->up || (state->has_force_flag && !obey_force_flag(member)) ||
        member->stored_conflict == CONFLICT_REMOVED) {
        return;
    }
    state->has_forced_note = state->has_force_flag;
    state->led_us = 0;
    state->conflict = CONFLICT_NONE;
    state->reports_others = false;
    member->ended = false;
    machine_start(member);
}

void accident_follow_quorum(member_t *member)
{
    accident_machine_t *state = accident_machine(member);
    uint64_t now_us = member->sim->now_us;
    if (metrics_get(&member->metrics[ACTOR_ELECTION], METRIC_HAS_LEADER)) {
        state->led_us = now_us;
    }
    bool is_lost =
        state->led_us && now_us - state->led_us >= (uint64_t)FORCE_REARM_TIMEOUTS * ELECTION_US;
    state->has_forced_note = state->has_force_flag && !is_lost;
}
