/* The puts, deletes, transactions and reads of programs. Each has a number that no other has, which a write stores as
 * its value. Rules:
 *
 *   truth    An acknowledged write is applied, at the revision of its response. One that "has not happened" never is.
 *   order    A write is not applied after one that its process started later. The exception is a write that was left
 *            behind on an earlier connection, and whose outcome is therefore unknown.
 *   hang-up  A member does not retry a write after its client has closed the connection.
 *   read     A read sees the store at one revision. Unless it is serializable, that includes every write that was
 *            acknowledged before it began.
 *   unsent   A write that begins while all members are cut off does not end with an unknown outcome while they are,
 *            unless it reached its member at the last moment.
 *   outage   It fails only near its deadline, unless a later write has overtaken it, or the first new leader is lost.
 *   ttl      An expiring key lasts for its TTL, unless a wrong clock has cut its lease short. That clock counts while
 *            the leader knows only one other. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "client/native/calls/client_request.h"
#include "messages/field_numbers.h"
#include "messages/raft_log/operations.h"
#include "tests/sim/sim_etcd.h"

enum {
    VALUE_FIRST = 2000000000, /* above those of the other clients */
    LARGE_BYTES = NATIVE_PART_BYTES + 1000,
    EXPIRY_TTL_S = 3,
    RESEND_PAUSE_US = 250000, /* a write that is refused with less time left is not resent */
    DRIFT_US = 10000 /* members' clocks run up to a thousandth fast */
};

typedef enum { PUT, PUT_EXPIRING, TXN, DELETE, GET, GET_ALL, GET_SERIALIZABLE, GET_PAST } request_kind_t;

struct program_request {
    client_call_t call;
    program_t *program;
    unsigned life;
    request_kind_t kind;
    uint8_t key;
    uint64_t value, started_us;
    int64_t floor;                  /* the highest revision that anybody had seen when it began */
    uint32_t slot;                  /* of the member that its program had a session with then */
    uint64_t sent_id, sent_us;      /* of its latest call, */
    const connection_t *connection; /* which was sent here */
    int64_t revision, lease;        /* 0 until it is applied */
    bool is_acknowledged, is_denied; /* for writes */
    bool began_in_outage;
    uint64_t elections, snapshots; /* the simulator's counts when it began */
};

static program_request_t *find(const programs_t *self, uint64_t value)
{
    bool is_known = value >= VALUE_FIRST && value - VALUE_FIRST < self->request_count;
    return is_known ? self->requests[value - VALUE_FIRST] : NULL;
}

int64_t requests_revision_of(slice_t response)
{
    return (int64_t)wire_get_u64(wire_get_bytes(response, PB_RANGE_RESPONSE_HEADER), PB_RESPONSE_HEADER_REVISION);
}

/* ---- the store's side ---- */

static void check_denial(const program_request_t *request)
{
    if (request->revision && request->is_denied) {
        programs_fail(request->program->all, "truth", "v%" PRIu64 " is applied, but p%u was told that it was not",
                      request->value, request->program->index);
    }
}

static void check_order(const programs_t *self, const program_request_t *request)
{
    for (uint64_t value = request->value + 1; find(self, value); value++) {
        const program_request_t *later = find(self, value);
        if (later->revision && later->program == request->program && later->life == request->life &&
            later->connection->id <= request->connection->id) {
            programs_fail(self, "order", "p%u: v%" PRIu64 " is applied after v%" PRIu64 ", which was sent on %s",
                          request->program->index, request->value, later->value,
                          later->connection == request->connection ? "the same connection" : "an earlier connection");
        }
    }
}

bool requests_is_overtaken(const client_call_t *call)
{
    const program_request_t *request = call->owner;
    const program_request_t *later = request;
    while (!call->is_repeatable && (later = find(request->program->all, later->value + 1)) != NULL) {
        if (later->program == request->program && (later->revision || later->is_acknowledged)) {
            return true;
        }
    }
    return false;
}

/* A delete has no value, so its number is in the end of its range. */
void programs_on_entry(programs_t *self, slice_t payload)
{
    slice_t end = wire_get_bytes(wire_get_bytes(payload, OP_DELETE_RANGE), PB_DELETE_RANGE_REQUEST_RANGE_END);
    self->applying = end.len > strlen("k0v") ? find(self, sim_value_number(slice_skip(end, strlen("k0")))) : NULL;
}

void requests_on_change(programs_t *self, const change_t *change)
{
    program_request_t *request = change->is_delete ? self->applying : find(self, change->value);
    if (!request) {
        return;
    }
    sim_trace(self->sim, "p%u: v%" PRIu64 " is applied", request->program->index, request->value);
    if (request->revision) {
        programs_fail(self, "truth", "v%" PRIu64 " is applied twice", request->value);
    }
    request->revision = change->revision;
    request->lease = change->lease;
    check_denial(request);
    check_order(self, request);
}

/* read_clock_ms makes the clock of one slot jump. */
static bool may_follow_wrong_clock(const sim_t *sim, const ref_lease_t *lease)
{
    return lease->fixed_ms && sim->members[sim->seed % 4].life && !sim->has_steady_clocks &&
           lease->ended_us - lease->alive_from_us < (uint64_t)lease->ttl_s * US_PER_S;
}

void requests_on_expiry(programs_t *self, int64_t lease)
{
    if (may_follow_wrong_clock(self->sim, reference_lease(self->sim->reference, lease))) {
        return;
    }
    for (size_t i = 0; i < self->request_count; i++) {
        const program_request_t *request = self->requests[i];
        uint64_t lived_us = programs_now_us(self->sim) - request->started_us;
        if (request->lease == lease && lived_us + DRIFT_US < (uint64_t)EXPIRY_TTL_S * US_PER_S) {
            programs_fail(self, "ttl", "v%" PRIu64 " expires after %" PRIu64 " ms", request->value,
                          lived_us / US_PER_MS);
        }
    }
}

void programs_on_retry(programs_t *self, const member_t *member, uint64_t value)
{
    const program_request_t *request = find(self, value);
    if (request && request->connection->slot == member->slot && connection_has_hung_up(request->connection)) {
        programs_fail(self, "hang-up", "m%u proposes v%" PRIu64 " again after its client has gone", member->slot,
                      value);
    }
}

/* ---- responses ---- */

static void check_write(const program_request_t *request, int64_t revision)
{
    const programs_t *self = request->program->all;
    bool has_effect = request->kind != DELETE || wire_get_u64(request->call.answer, PB_DELETE_RANGE_RESPONSE_DELETED);
    bool is_true = has_effect ? revision == request->revision && revision > request->floor
                              : revision >= request->floor && !request->revision &&
                                    !reference_at(self->sim->reference, request->key, revision);
    if (!is_true) {
        programs_fail(self, "truth", "v%" PRIu64 " is acknowledged at %" PRId64 ", but applied at %" PRId64,
                      request->value, revision, request->revision);
    }
}

static void check_read(const program_request_t *request, int64_t revision)
{
    const programs_t *self = request->program->all;
    int64_t read_at = request->kind == GET_PAST ? request->floor : revision;
    uint64_t values[SIM_KEYS] = {0};
    slice_t rest = request->call.answer;
    wire_field_t field;
    native_kv_t kv;
    while (wire_next(&rest, &field) == 0) {
        if (field.number == PB_RANGE_RESPONSE_KVS && native_kv_read(field.data, &kv) == 0) {
            values[sim_key_number(kv.key)] = sim_value_number(kv.value);
        }
    }
    bool is_right = request->kind == GET_SERIALIZABLE || revision >= request->floor;
    for (uint8_t key = 0; key < (uint8_t)SIM_KEYS; key++) {
        bool is_read = request->kind == GET_ALL || key == request->key;
        const change_t *change = is_read ? reference_at(self->sim->reference, key, read_at) : NULL;
        is_right &= values[key] == (change ? change->value : 0);
    }
    if (!is_right) {
        programs_fail(self, "read", "p%u gets stale or wrong keys at %" PRId64 ", after %" PRId64 " was seen",
                      request->program->index, revision, request->floor);
    }
}

static void check_outage(const program_request_t *request, uint64_t now_us)
{
    const program_t *program = request->program;
    const client_call_t *call = &request->call;
    const uint64_t *counts = program->sim->counts;
    if (!request->began_in_outage || call->is_repeatable || call->code == GRPC_CANCELLED) {
        return;
    }
    bool had_time = request->sent_us + RESEND_PAUSE_US < call->deadline_us;
    if (program->all->etcd->weather.are_all_cut_off && call->may_have_happened && had_time) {
        programs_fail(program->all, "unsent", "v%" PRIu64 " was never sent, but its outcome is unknown: %.*s",
                      request->value, (int)call->text.len, (const char *)call->text.data);
    }
    bool has_expired = call->expiring && call->code == GRPC_NOT_FOUND;
    bool is_steady = counts[COUNT_ELECTIONS] <= request->elections + 1 && counts[COUNT_SNAPSHOTS] == request->snapshots;
    if (now_us + RESEND_PAUSE_US < call->deadline_us && is_steady && !has_expired && !requests_is_overtaken(call) &&
        !users_is_dismissed(program)) {
        programs_fail(program->all, "outage", "v%" PRIu64 " fails after %" PRIu64 " ms: %.*s", request->value,
                      (now_us - request->started_us) / US_PER_MS, (int)call->text.len, (const char *)call->text.data);
    }
}

static void on_done(client_call_t *call, uint64_t now_us)
{
    program_request_t *request = call->owner;
    program_t *program = request->program;
    requester_t *requester = &program->requester;
    size_t at = 0;
    while (requester->open[at] != request) {
        at++;
    }
    requester->open[at] = requester->open[--requester->open_count];
    sim_trace(program->sim, "p%u: v%" PRIu64 " ends with %d%s %.*s", program->index, request->value, call->code,
              call->may_have_happened ? " (unknown)" : "", call->code ? (int)call->text.len : 0,
              call->code ? (const char *)call->text.data : "");
    if (call->code != GRPC_OK) {
        request->is_denied = !call->may_have_happened;
        check_denial(request);
        check_outage(request, now_us);
        if (request->kind != GET_PAST || call->code != GRPC_OUT_OF_RANGE) { /* compacted */
            sickness_on_failure(program, call, request->slot);
        }
        return;
    }
    int64_t revision = requests_revision_of(call->answer);
    request->is_acknowledged = !call->is_repeatable;
    (call->is_repeatable ? check_read : check_write)(request, revision);
    *(call->is_repeatable ? &requester->read_us : &requester->written_us) = now_us;
    program->sim->counts[call->is_repeatable ? COUNT_PROGRAM_READS : COUNT_PROGRAM_WRITES]++;
    program->all->shown = revision > program->all->shown ? revision : program->all->shown;
}

/* ---- requests ---- */

static void add_expiry(program_request_t *request)
{
    client_call_t *call = &request->call;
    client_request_lease_slot(&call->body);
    call->expiring = xcalloc(1, sizeof *call->expiring + sizeof *call->expiring->slots);
    call->expiring->started_us = request->started_us;
    call->expiring->slots_n = 1;
    call->expiring->slots[0] = (client_lease_slot_t){.end = call->body.len, .ttl_s = EXPIRY_TTL_S};
}

/* It changes two keys, so that readers would notice if they saw half of a revision. */
static void write_txn(program_request_t *request, quoral_bytes_t key, quoral_bytes_t value)
{
    const char other[] = {'k', (char)('0' + (request->key + 1) % SIM_KEYS)};
    quoral_txn_t *txn = quoral_txn_new();
    quoral_txn_put(txn, QUORAL_THEN, key, value, NULL);
    quoral_txn_delete(txn, QUORAL_THEN, (quoral_bytes_t){other, sizeof other}, NULL);
    buf_append(&request->call.body, client_request_txn(txn).data, client_request_txn(txn).len);
    quoral_txn_destroy(&txn);
}

static void write_body(program_request_t *request)
{
    const programs_t *self = request->program->all;
    client_call_t *call = &request->call;
    bool is_large = request->kind < DELETE && self->has_large_values && sim_chance(self->sim, 20);
    char *text = xasprintf("k%uv%0*" PRIu64, request->key, is_large ? LARGE_BYTES : 1, request->value);
    quoral_bytes_t key = {text, request->kind == GET_ALL ? 1 : 2};
    quoral_bytes_t value = {text + 2, strlen(text + 2)};
    self->sim->counts[COUNT_LARGE_VALUES] += is_large;
    if (call->is_repeatable) {
        call->method = "etcdserverpb.KV/Range";
        client_request_get(&call->body, key,
                           &(quoral_get_options_t){.prefix = request->kind == GET_ALL,
                                                   .serializable = request->kind == GET_SERIALIZABLE,
                                                   .revision = request->kind == GET_PAST ? request->floor : 0});
    } else if (request->kind == DELETE) {
        call->method = "etcdserverpb.KV/DeleteRange";
        buf_field_bytes(&call->body, PB_DELETE_RANGE_REQUEST_KEY, slice_of(key));
        buf_field_bytes(&call->body, PB_DELETE_RANGE_REQUEST_RANGE_END, slice_str(text));
    } else if (request->kind == TXN) {
        call->method = "etcdserverpb.KV/Txn";
        write_txn(request, key, value);
    } else {
        call->method = "etcdserverpb.KV/Put";
        client_request_put(&call->body, key, value, NULL);
    }
    if (request->kind == PUT_EXPIRING) {
        add_expiry(request);
    }
    free(text);
}

static request_kind_t draw_kind(const program_t *program)
{
    static const request_kind_t writes[] = {PUT, PUT, PUT, PUT, PUT, TXN, DELETE, PUT_EXPIRING};
    static const request_kind_t reads[] = {GET, GET, GET, GET, GET_ALL, GET_ALL, GET_SERIALIZABLE, GET_PAST};
    bool is_write = program->habits.writes && (!program->habits.reads || sim_chance(program->sim, 700));
    request_kind_t kind = (is_write ? writes : reads)[sim_below(program->sim, 8)];
    return kind == GET_PAST && program->all->shown == 0 ? GET : kind;
}

static void begin(program_t *program)
{
    programs_t *self = program->all;
    uint64_t now_us = programs_now_us(self->sim);
    program_request_t *request = xmalloc(sizeof *request);
    *request = (program_request_t){
        .program = program,
        .life = program->life,
        .kind = draw_kind(program),
        .value = VALUE_FIRST + self->request_count,
        .started_us = now_us,
        .floor = self->shown,
        .began_in_outage = self->etcd->weather.are_all_cut_off,
        .elections = self->sim->counts[COUNT_ELECTIONS],
        .snapshots = self->sim->counts[COUNT_SNAPSHOTS],
        .slot = client_session_member(program->session) ? program_slot(program) : SIM_MEMBERS_MAX};
    request->key = (uint8_t)sim_below(self->sim, SIM_KEYS);
    request->call = (client_call_t){.is_repeatable = request->kind >= GET,
                                    .yields = true,
                                    .deadline_us = now_us + (program->habits.is_patient ? 30ULL : 5ULL) * US_PER_S,
                                    .on_done = on_done,
                                    .owner = request};
    write_body(request);
    self->requests =
        xgrow(self->requests, &self->request_capacity, self->request_count + 1, sizeof(program_request_t *));
    self->requests[self->request_count++] = request;
    program->requester.open[program->requester.open_count++] = request;
    client_session_call(program->session, &request->call, now_us);
}

uint64_t requests_turn(program_t *program)
{
    sim_t *sim = program->sim;
    requester_t *requester = &program->requester;
    uint64_t now_us = programs_now_us(sim);
    if (!program->habits.writes && !program->habits.reads) {
        return DEADLINE_NONE;
    }
    if (now_us >= requester->next_us) {
        for (uint64_t n = 1 + sim_below(sim, 3); n > 0 && requester->open_count < program->habits.depth; n--) {
            begin(program);
        }
        uint64_t pause_us = sim->healed ? 3 * US_PER_S : US_PER_S / 2;
        pause_us = now_us < program->all->rush_until_us ? 20000 : pause_us;
        requester->next_us = now_us + 1 + sim_below(sim, sim_chance(sim, 400) ? 2000 : pause_us);
    }
    return requester->next_us;
}

void requests_note_sent(program_t *program)
{
    for (size_t i = 0; i < program->requester.open_count; i++) {
        program_request_t *request = program->requester.open[i];
        if (request->call.id && (request->call.id != request->sent_id || request->connection != program->connection)) {
            request->sent_id = request->call.id;
            request->sent_us = programs_now_us(program->sim);
            request->connection = program->connection;
            sim_trace(program->sim, "p%u: call %" PRIx64 " is v%" PRIu64, program->index, request->sent_id,
                      request->value);
        }
    }
}

void requests_free(programs_t *self)
{
    for (size_t i = 0; i < self->request_count; i++) {
        buf_deinit(&self->requests[i]->call.body);
        free(self->requests[i]->call.expiring);
        free(self->requests[i]);
    }
    free(self->requests);
}
