/* The rules of --accident and --operation. The first two look only at what clients see. They cover every answer of
 * a rightful member, and those of a stray once it has had time to meet the others.
 *
 *     1. Every acknowledged write, and every value that is read, belongs to the one history that survives.
 *     2. A linearizable read sees every write that was acknowledged before it began.
 *     3. A rightful member never reports a conflict or exits, keeps its entry, and keeps acknowledging writes.
 *     4. Without an accident, no member reports a conflict, neither its own nor another's.
 *     5. A member that has acknowledged a write never gives up its data. */
#include <assert.h>
#include <inttypes.h>
#include <stdio.h>

#include "actors/support/peer/peer_private.h"
#include "base/xalloc.h"
#include "etcd/rpc.pb-c.h"
#include "messages/field_numbers.h"
#include "messages/raft_log/configuration.h"
#include "store/mvcc/mvcc_read.h"
#include "tests/sim/sim_accident.h"

enum { THINK_US = 300000 };

typedef enum { ASK_PUT, ASK_GET, ASK_SERIALIZABLE, ASK_KINDS } ask_t;

struct accident_request {
    ask_t kind;
    uint32_t slot;
    bool is_covered;
    uint64_t began_us, value;
    int64_t floor;
    int64_t revision; /* of the value; 0 without an answer, or without a value */
};

/* ---- requests ---- */

static bytes_t *encode(const accident_request_t *request)
{
    buf_t encoded = {0};
    if (request->kind == ASK_PUT) {
        char value[24];
        (void)snprintf(value, sizeof value, "v%" PRIu64, request->value);
        buf_field_bytes(&encoded, PB_PUT_REQUEST_KEY, slice_str(ACCIDENT_KEY));
        buf_field_bytes(&encoded, PB_PUT_REQUEST_VALUE, slice_str(value));
    } else {
        buf_field_bytes(&encoded, PB_RANGE_REQUEST_KEY, slice_str(ACCIDENT_KEY));
        buf_field_u64(&encoded, PB_RANGE_REQUEST_SERIALIZABLE, request->kind == ASK_SERIALIZABLE);
    }
    bytes_t *bytes = buf_bytes(&encoded);
    buf_deinit(&encoded);
    return bytes;
}

static int64_t *revision_of(const member_t *member)
{
    return &member->sim->accident->revisions[join_first_slot(member->sim->join, member->slot)];
}

static void ask(member_t *member)
{
    sim_t *sim = member->sim;
    accident_t *self = sim->accident;
    ask_t kind = (ask_t)(accident_machine(member)->requests++ % ASK_KINDS);
    bool is_excused = sim->now_us < self->split_until_us ||
                      (kind == ASK_SERIALIZABLE && sim->now_us < self->stale_until_us);
    self->requests = xgrow(self->requests, &self->request_capacity, self->request_count + 1,
                           sizeof *self->requests);
    accident_request_t *request = &self->requests[self->request_count++];
    *request = (accident_request_t){.kind = kind,
                                    .slot = member->slot,
                                    .is_covered = (self->rightful & set_of(member)) || !is_excused,
                                    .began_us = sim->now_us,
                                    .value = self->request_count,
                                    .floor = kind == ASK_GET ? *revision_of(member) : 0};
    uint64_t call = self->request_count << 8;
    uint64_t local_us = member_local_us(member);
    bytes_t *message = encode(request);
    const api_call_t info = {.method = kind == ASK_PUT ? METHOD_PUT : METHOD_RANGE,
                             .deadline_us = DEADLINE_NONE,
                             .connection = 1};
    member_call_begin(member, call, info);
    api_call_message(member_api(member, call), call, &message, local_us);
    api_call_half_close(member_api(member, call), call, local_us);
    member_poke_gateway(member, call);
}

void accident_run_for(sim_t *sim, uint64_t micros)
{
    for (uint64_t until_us = sim->now_us + micros; sim->now_us < until_us;) {
        for (member_t *member = sim->members; member < sim->members + sim->join->count; member++) {
            if (member->ended && (sim->accident->rightful & set_of(member))) {
                sim_fail(sim, "m%u of the serving majority is stopped: it exits", member->slot);
            }
            if (member->up) {
                accident_follow_quorum(member);
            }
            if (member->up && member->paused_until_us <= sim->now_us &&
                !(sim->accident->unused & set_of(member))) {
                ask(member);
            }
        }
        join_run_for(sim, 1 + sim_below(sim, THINK_US));
    }
}

void accident_await_writes(sim_t *sim, unsigned machines, uint64_t micros)
{
    uint64_t began_us = sim->now_us;
    for (member_t *member = sim->members; member < sim->members + sim->join->count; member++) {
        while ((machines & set_of(member)) && accident_machine(member)->wrote_us <= began_us) {
            if (sim->now_us - began_us > micros) {
                sim_fail(sim, "m%u acknowledges no writes", member->slot);
            }
            accident_run_for(sim, 1);
        }
    }
}

/* ---- answers ---- */

static void decode_range(slice_t message, accident_request_t *request)
{
    Etcdserverpb__RangeResponse *range =
        etcdserverpb__range_response__unpack(NULL, message.len, message.data);
    assert(range);
    if (range->n_kvs > 0) {
        const Mvccpb__KeyValue *kv = range->kvs[0];
        request->revision = kv->mod_revision;
        request->value = sim_value_number(slice(kv->value.data, kv->value.len));
    }
    etcdserverpb__range_response__free_unpacked(range, NULL);
}

void accident_on_answer(member_t *member, uint64_t call, slice_t message)
{
    if ((call & 0xff) == OPERATOR) {
        return;
    }
    accident_request_t *request = &member->sim->accident->requests[(call >> 8) - 1];
    if (request->kind == ASK_PUT) {
        Etcdserverpb__PutResponse *put =
            etcdserverpb__put_response__unpack(NULL, message.len, message.data);
        assert(put && put->header);
        request->revision = put->header->revision;
        accident_machine(member)->wrote_us = request->began_us;
        etcdserverpb__put_response__free_unpacked(put, NULL);
    } else {
        decode_range(message, request);
    }
    sim_trace(member->sim, "m%u answers kind=%d v%" PRIu64 " revision=%" PRId64, member->slot,
              request->kind, request->value, request->revision);
    if (request->is_covered && request->revision < request->floor) {
        sim_fail(member->sim, "two histories: m%u reads revision %" PRId64 " after %" PRId64,
                 member->slot, request->revision, request->floor);
    }
    if (request->is_covered && request->revision > *revision_of(member)) {
        *revision_of(member) = request->revision;
    }
}

static bool has_survived(const member_t *survivor, const accident_request_t *request)
{
    const kv_reader_t *reader = kv_latest(survivor->kv);
    const mvcc_range_t range = {.interval = {.key = slice_str(ACCIDENT_KEY)},
                                .revision = request->revision};
    mvcc_head_t head;
    buf_t response = {0};
    accident_request_t found = {0};
    if (mvcc_head(reader, &head) == 0 && mvcc_range(reader, &head, &range, &response) == 0) {
        decode_range(buf_slice(&response), &found);
    }
    buf_deinit(&response);
    return found.value == request->value;
}

void accident_check_answers(const member_t *survivor)
{
    sim_t *sim = survivor->sim;
    accident_t *self = sim->accident;
    size_t count = self->request_count;
    for (size_t i = 0; i < count; i++) {
        self->requests[i].is_covered &= self->requests[i].revision != 0;
    }
    /* A new write makes the survivor apply all that was answered before. */
    accident_await_writes(sim, set_of(survivor), ACCIDENT_PATIENCE_US);
    for (size_t i = 0; i < self->request_count; i++) {
        accident_request_t *request = &self->requests[i];
        if (join_first_slot(sim->join, request->slot) !=
            join_first_slot(sim->join, survivor->slot)) {
            continue;
        }
        if (i < count && request->is_covered && !has_survived(survivor, request)) {
            sim_fail(sim, "two histories: m%u %s v%" PRIu64 " at %.3f s, which is lost",
                     request->slot, request->kind == ASK_PUT ? "acknowledged" : "read",
                     request->value, (double)request->began_us / 1e6);
        }
        request->is_covered = false;
    }
    *revision_of(survivor) = 0;
}

void accident_check_unused(const member_t *member)
{
    if (accident_machine(member)->wrote_us != 0) {
        sim_fail(member->sim, "m%u gives up a cluster that has acknowledged a write", member->slot);
    }
    *accident_machine(member) = (accident_machine_t){0};
}

/* ---- conflicts ---- */

static void check_entries(sim_t *sim, const bytes_t *encoded)
{
    Quoral__Configuration *configuration = join_configuration_decode(bytes_slice(encoded));
    for (member_t *member = sim->members; member < sim->members + sim->join->count; member++) {
        const Quoral__ConfigurationMember *entry = join_entry(configuration, member->id);
        if (entry && member->up && (sim->accident->rightful & set_of(member)) &&
            network_address(slice_str(entry->peer_urls[0])) != machine_of(member)->address) {
            sim_fail(sim, "m%u loses its entry to %s", member->slot, entry->peer_urls[0]);
        }
    }
    quoral__configuration__free_unpacked(configuration, NULL);
}

static void check_conflict(const member_t *member, const msg_t *msg)
{
    const accident_t *self = member->sim->accident;
    conflict_t conflict = accident_machine(member)->conflict = msg->u.conflict.own;
    accident_machine(member)->reports_others = bytes_len(msg->u.conflict.others) > 0;
    bool is_expected = conflict == CONFLICT_NONE
                           ? self->refounded != 0
                           : conflict == CONFLICT_EMPTY && (self->refounded & set_of(member));
    if (self->is_legitimate && !is_expected) {
        accident_expect_none(member, msg);
    }
    if (conflict != CONFLICT_NONE && (self->rightful & set_of(member))) {
        sim_fail(member->sim, "m%u of the serving majority is stopped: %s", member->slot,
                 conflict_name(conflict));
    }
}

void accident_look(member_t *member, const msg_t *msg)
{
    const accident_t *self = member->sim->accident;
    if (msg->kind == MSG_RESTORED && msg->u.restored.store) {
        member->kv = shared_object(msg->u.restored.store);
    } else if (msg->kind == MSG_MEMBERS) {
        bytes_unref(&machine_of(member)->configuration);
        machine_of(member)->configuration = bytes_ref(msg->u.members.configuration);
        /* In an operation machines move, so an entry may lag behind. */
        if (!self->is_legitimate && (self->rightful & set_of(member))) {
            check_entries(member->sim, msg->u.members.configuration);
        }
    } else if (msg->kind == MSG_CONFLICT) {
        check_conflict(member, msg);
    }
}

/* Without a history ID, a member that has missed the removal of most of its voters cannot tell that from a forced
 * recovery. */
static bool may_assume_recovery(const member_t *member)
{
    const peer_t *peer = member->actors[ACTOR_PEER].core;
    if (!member->removed || history_id(&peer->history) != 0) {
        return false;
    }
    size_t lost = 0;
    for (size_t i = 0; i < peer->voter_count; i++) {
        const member_t *voter = sim_member(member->sim, peer->voters[i]);
        lost += !voter || !voter->belongs;
    }
    return lost > peer->voter_count / 2;
}

static bool was_excused(const sim_t *sim, uint64_t id)
{
    return ids_contain(sim->excused_ids, SIM_MEMBERS_MAX, id);
}

/* Members repeat the conflict that another member claims, which is allowed if that member's own report was. */
static void check_others(const member_t *member)
{
    const conflicts_t *conflicts = &((const peer_t *)member->actors[ACTOR_PEER].core)->conflicts;
    for (size_t i = 0; i < conflicts->stray_count; i++) {
        const peer_stray_t *stray = &conflicts->strays[i];
        if (stray->line && !(stray->is_stopped && was_excused(member->sim, stray->member))) {
            sim_fail(member->sim, "m%u reports a conflict without an accident: %s", member->slot,
                     stray->line);
        }
    }
}

void accident_expect_none(const member_t *member, const msg_t *msg)
{
    if (msg->kind != MSG_CONFLICT) {
        return;
    }
    check_others(member);
    conflict_t own = msg->u.conflict.own;
    if (may_assume_recovery(member) && (own == CONFLICT_RIVAL || own == CONFLICT_REMOVED)) {
        member->sim->excused_ids[member->slot] = member->id;
    } else if (own != CONFLICT_NONE) {
        sim_fail(member->sim, "m%u reports a conflict without an accident: %s", member->slot,
                 conflict_name(own));
    }
}
