/* What etcd's clients can rely on when a call ends. These rules always hold:
 *
 *   truth      A write is applied at most once, and an acknowledged one at the revision of its response. An attempt
 *              that ends with "no leader", with "no connection available", or with DEADLINE_EXCEEDED before clientv3's
 *              deadline, is never applied. Other clients get DEADLINE_EXCEEDED only at their deadline.
 *   read       As for the other programs.
 *   hang-up    A member does not retry a write, or a step of Lock or Unlock, after its client has left.
 *   departed   It does not send one at all if it had no leader when the client left.
 *   keepalive  A keepalive or time-to-live call that does not require a leader waits for one, up to the request
 *              timeout, unless clientv3 is sent to another member. It never ends with "leader changed".
 *
 * These hold in the situation that they name:
 *
 *   served     A healthy cluster serves every call, even if its client has half-closed the connection.
 *   outage     A call of clientv3 that waits on a member without a leader succeeds once there is one, if its deadline
 *              allows that and it does not require a leader. The exceptions are a member that then needs a snapshot,
 *              a write whose new leader is deposed, and KeepAliveOnce on a member that reaches a quorum.
 *   cut-off    If clientv3 knows all members, such a call succeeds while one is cut off, even with a short deadline.
 *              So does a call that requires a leader, if that member has seen none since its start.
 *   withheld   A member that a full disk has paused for the request timeout answers no read. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/raft_log/operations.h"
#include "tests/sim/sim_etcd.h"

#define VALUE_FIRST UINT64_C(3000000000) /* above those of the other clients */

enum {
    DRIFT_PARTS = 500,      /* members' clocks run up to a thousandth fast */
    ROUND_TRIP_US = 100000, /* of a write in a healthy cluster, at most */
    NOTICE_US = 3 * ELECTION_US
};

struct etcd_write {
    int64_t revision;           /* 0 until it is applied */
    unsigned attempts, refused; /* how many of them have ended with a promise that they had no effect */
};

static _Noreturn void fail(const rpc_t *rpc, const char *rule, const char *what)
{
    static const char *const kinds[] = {"clientv3", "plain gRPC", "HTTP"};
    const etcd_client_t *client = rpc->client;
    programs_fail(client->all->programs, rule, "%s of e%u (%s) %s, in attempt %u at m%d after %" PRIu64 " ms: %s",
                  method_info(rpc->method)->name, client->index, kinds[client->kind], what, rpc->attempts,
                  rpc->attempt ? (int)rpc->attempt->connection->slot : -1,
                  (client->sim->now_us - rpc->began_us) / US_PER_MS, rpc->text);
}

/* ---- writes ---- */

uint64_t outcomes_new_value(etcd_clients_t *self)
{
    self->writes = xgrow(self->writes, &self->write_capacity, self->write_count + 1, sizeof *self->writes);
    self->writes[self->write_count] = (etcd_write_t){0};
    return VALUE_FIRST + self->write_count++;
}

static etcd_write_t *find_write(const etcd_clients_t *self, uint64_t value)
{
    return value >= VALUE_FIRST && value - VALUE_FIRST < self->write_count ? &self->writes[value - VALUE_FIRST] : NULL;
}

static void check_refusals(const etcd_clients_t *self, uint64_t value)
{
    const etcd_write_t *write = find_write(self, value);
    if (write->revision && write->refused == write->attempts) {
        programs_fail(self->programs, "truth", "v%" PRIu64 " is applied, but its client was told that it was not",
                      value);
    }
}

void outcomes_on_change(etcd_clients_t *self, const change_t *change)
{
    etcd_write_t *write = find_write(self, change->value);
    if (write && write->revision) {
        programs_fail(self->programs, "truth", "v%" PRIu64 " is applied twice", change->value);
    }
    if (write) {
        write->revision = change->revision;
        check_refusals(self, change->value);
    }
}

/* ---- attempts ---- */

attempt_t *outcomes_attempt(rpc_t *rpc, const connection_t *connection)
{
    etcd_clients_t *self = rpc->client->all;
    attempt_t *attempt = xmalloc(sizeof *attempt);
    *attempt = (attempt_t){.stream = (int32_t)self->attempt_count,
                           .connection = connection,
                           .method = rpc->method,
                           .subject = rpc->subject,
                           .sent_us = self->sim->now_us};
    self->attempts = xgrow(self->attempts, &self->attempt_capacity, self->attempt_count + 1, sizeof(attempt_t *));
    self->attempts[self->attempt_count++] = attempt;
    rpc->state = RPC_SENT;
    rpc->attempt = attempt;
    rpc->attempts++;
    rpc->unanswered = 1;
    rpc->asked_us = attempt->sent_us;
    if (find_write(self, rpc->subject)) {
        find_write(self, rpc->subject)->attempts++;
    }
    sim_trace(self->sim, "e%u: stream %d asks m%u %s %" PRIu64 "%s", rpc->client->index, attempt->stream,
              connection->slot, method_info(rpc->method)->name, rpc->subject, rpc->needs_leader ? " hasleader" : "");
    return attempt;
}

void outcomes_on_arrival(member_t *member, int32_t stream)
{
    attempt_t *attempt = member->sim->programs->etcd->attempts[stream];
    api_status_t status = api_status(member->apis[0]);
    attempt->arrived_us = member->sim->now_us;
    attempt->elections = member->sim->counts[COUNT_ELECTIONS];
    attempt->found_no_leader = status.leader == 0;
    attempt->found_behind = status.leader != 0 && status.behind != BEHIND_NONE;
}

void outcomes_on_departure(member_t *member, int32_t stream)
{
    attempt_t *attempt = member->sim->programs->etcd->attempts[stream];
    attempt->has_left = true;
    attempt->has_left_leaderless |= api_status(member->apis[0]).leader == 0;
}

/* Returns the subject of the calls for which a gateway may have made this proposal, or 0. The cleanup after a Lock call
 * has none, because it needs no client. */
static uint64_t subject_of(slice_t payload, method_t *method)
{
    slice_t put = wire_get_bytes(payload, OP_PUT);
    slice_t operations = wire_get_bytes(payload, OP_TXN);
    *method = put.len ? METHOD_PUT : METHOD_TXN;
    for (wire_field_t field; !put.len && wire_next(&operations, &field) == 0;) {
        put = field.number == PB_TXN_REQUEST_SUCCESS ? wire_get_bytes(field.data, PB_REQUEST_OP_REQUEST_PUT) : put;
    }
    slice_t key = wire_get_bytes(put, PB_PUT_REQUEST_KEY);
    if (slice_starts_with(key, slice_str("k"))) {
        return sim_value_number(wire_get_bytes(put, PB_PUT_REQUEST_VALUE));
    }
    *method = put.len ? METHOD_LOCK : METHOD_UNLOCK;
    slice_t deleted = wire_get_bytes(wire_get_bytes(payload, OP_DELETE_RANGE), PB_DELETE_RANGE_REQUEST_KEY);
    return leases_owner_of(put.len ? key : deleted);
}

/* If a client has made several attempts at this member, any of them may have caused the proposal. */
void programs_on_proposal(programs_t *programs, const member_t *member, slice_t payload, bool was_lost)
{
    const etcd_clients_t *self = programs->etcd;
    method_t method = METHOD_PUT;
    uint64_t subject = subject_of(payload, &method);
    const attempt_t *found = NULL;
    bool has_hung_up = was_lost;
    bool has_departed = true;
    for (size_t i = 0; subject >= VALUE_FIRST && i < self->attempt_count; i++) {
        const attempt_t *attempt = self->attempts[i];
        if (attempt->subject == subject && attempt->method == method && attempt->arrived_us &&
            attempt->connection->slot == member->slot) {
            found = attempt;
            has_hung_up &= attempt->has_left || connection_has_hung_up(attempt->connection);
            has_departed &= attempt->has_left_leaderless;
        }
    }
    if (found && (has_hung_up || has_departed)) {
        programs_fail(programs, has_hung_up ? "hang-up" : "departed", "m%u proposes the %s of stream %d %s",
                      member->slot, method_info(method)->name, found->stream,
                      has_hung_up ? "again after its client has gone"
                                  : "although its client left before the leader came");
    }
}

static void check_lease_error(const rpc_t *rpc)
{
    uint64_t waited_us = rpc->client->sim->now_us - rpc->asked_us;
    bool is_early = waited_us + REQUEST_TIMEOUT_US / DRIFT_PARTS < REQUEST_TIMEOUT_US;
    if (rpc_says(rpc, API_LEADER_CHANGED) ||
        (is_early && (rpc_says(rpc, API_NO_LEADER) || rpc_says(rpc, API_TIMEOUT)))) {
        fail(rpc, "keepalive", "does not wait for a leader");
    }
}

void outcomes_on_error(rpc_t *rpc)
{
    const etcd_client_t *client = rpc->client;
    uint64_t now_us = client->sim->now_us;
    sim_trace(client->sim, "e%u: stream %d ends with %d %s", client->index, rpc->attempt->stream, rpc->code, rpc->text);
    if (!rpc->needs_leader && (rpc->method == METHOD_LEASE_KEEP_ALIVE || rpc->method == METHOD_LEASE_TIME_TO_LIVE)) {
        check_lease_error(rpc);
    }
    bool is_deadline = rpc->code == GRPC_DEADLINE_EXCEEDED;
    if (is_deadline && client->kind != ETCD_CLIENTV3 && now_us + LONG_TIMEOUT_US / DRIFT_PARTS < rpc->deadline_us) {
        fail(rpc, "truth", "gets DEADLINE_EXCEEDED before its deadline");
    }
    etcd_write_t *write = find_write(client->all, rpc->subject);
    bool is_invited = is_deadline && client->kind == ETCD_CLIENTV3;
    client->sim->counts[COUNT_RETRIES_INVITED] += is_invited;
    if (write && (is_invited || rpc_says(rpc, API_RETRY_ELSEWHERE) || rpc_says(rpc, API_NO_LEADER))) {
        write->refused++;
        check_refusals(client->all, rpc->subject);
    }
}

/* ---- calls that succeed ---- */

static void check_read(const rpc_t *rpc, int64_t revision)
{
    const etcd_clients_t *self = rpc->client->all;
    slice_t kv = wire_get_bytes(buf_slice(&rpc->response), PB_RANGE_RESPONSE_KVS);
    const change_t *change = reference_at(self->sim->reference, rpc->key, revision);
    if (sim_value_number(wire_get_bytes(kv, PB_KEY_VALUE_VALUE)) != (change ? change->value : 0) ||
        (!rpc->is_serializable && revision < rpc->floor)) {
        fail(rpc, "read", "gets a stale or wrong value");
    }
    const member_t *member = &self->sim->members[rpc->attempt->connection->slot];
    if (self->weather.is_full && member == self->weather.slow_disk && member->space.frozen_us &&
        rpc->attempt->arrived_us > member->space.frozen_us + REQUEST_TIMEOUT_US + NOTICE_US) {
        fail(rpc, "withheld", "is answered from a frozen store");
    }
}

static void check_success(const rpc_t *rpc)
{
    etcd_clients_t *self = rpc->client->all;
    int64_t revision = requests_revision_of(buf_slice(&rpc->response));
    const etcd_write_t *write = find_write(self, rpc->subject);
    if (write && (write->revision != revision || revision <= rpc->floor)) {
        fail(rpc, "truth", "is acknowledged at a revision at which it was not applied");
    }
    if (rpc->method == METHOD_RANGE) {
        check_read(rpc, revision);
    }
    if (write && revision > self->programs->shown) {
        self->programs->shown = revision;
    }
    self->sim->counts[rpc->client->kind == ETCD_HTTP ? COUNT_HTTP_CALLS : COUNT_GRPC_CALLS]++;
    self->sim->counts[COUNT_HALF_CLOSED_CALLS] += rpc->attempt->has_left && rpc->client->kind == ETCD_HTTP;
    self->sim->counts[COUNT_OUTAGES_OUTLASTED] +=
        self->weather.is_outage && self->sim->now_us > rpc->began_us + REQUEST_TIMEOUT_US;
}

/* ---- calls that fail ---- */

static bool knows_healthy_member(const etcd_client_t *client)
{
    for (uint32_t slot = 0; slot < SIM_MEMBERS_MAX; slot++) {
        if (client->subchannels[slot].is_ready && client->all->current_us[slot]) {
            return true;
        }
    }
    return false;
}

/* Returns true if the latest attempt has spent all its time on a member that knew that it was cut off. */
static bool was_cut_off(const rpc_t *rpc)
{
    const etcd_weather_t *weather = &rpc->client->all->weather;
    const member_t *member = &rpc->client->sim->members[rpc->attempt->connection->slot];
    return (weather->are_all_cut_off || weather->cut_off == member) && rpc->attempt->sent_us > weather->since_us;
}

/* Lock can fail because its lease has ended, and waits for as long as others hold the lock. */
static bool is_answer(const rpc_t *rpc)
{
    bool is_timeout = strstr(rpc->text, "timed out") || rpc_says(rpc, API_NO_LEADER);
    return rpc->method == METHOD_LOCK ? !is_timeout && !was_cut_off(rpc) : rpc->code == GRPC_NOT_FOUND;
}

/* The first leader after an outage can be deposed at once, by a candidate with a higher term. A write that was sent to
 * it has an unknown outcome. */
static bool has_met_deposed_leader(const rpc_t *rpc)
{
    const sim_t *sim = rpc->client->sim;
    uint64_t leading = 0;
    for (const member_t *member = sim->members; member < sim->members + SIM_MEMBERS_MAX; member++) {
        leading |= member->up && api_status(member->apis[0]).role == ROLE_LEADER;
    }
    return strstr(rpc->text, "possibly due to") && sim->counts[COUNT_ELECTIONS] > rpc->attempt->elections + leading;
}

static void check_failure(const rpc_t *rpc)
{
    const etcd_client_t *client = rpc->client;
    const sim_t *sim = client->sim;
    const etcd_weather_t *weather = &client->all->weather;
    const attempt_t *attempt = rpc->attempt;
    if (!attempt || rpc->is_broken || rpc->stays_open || is_answer(rpc) ||
        rpc->snapshots != sim->counts[COUNT_SNAPSHOTS]) {
        return;
    }
    uint64_t timeout_us = rpc->deadline_us - rpc->began_us;
    bool is_steady = rpc->began_us > weather->since_us && rpc->elections == sim->counts[COUNT_ELECTIONS];
    uint64_t current_us = client->all->current_us[attempt->connection->slot];
    if (weather->is_calm && is_steady && timeout_us >= SHORT_TIMEOUT_US && current_us && current_us < rpc->began_us) {
        fail(rpc, "served", "fails in a healthy cluster");
    }
    if (!weather->is_outage || client->kind != ETCD_CLIENTV3 || (rpc->needs_leader && !weather->has_restarted)) {
        return;
    }
    bool is_retried = !rpc->needs_leader && (rpc->method != METHOD_LEASE_KEEP_ALIVE || was_cut_off(rpc));
    if (timeout_us >= LONG_TIMEOUT_US && attempt->found_no_leader && is_retried && !has_met_deposed_leader(rpc)) {
        fail(rpc, "outage", "does not outlast the outage");
    }
    /* Round robin can send a retry to the same member again, if other calls have taken their turns in between. */
    bool had_time = attempt->sent_us + ROUND_TRIP_US < rpc->deadline_us;
    if (weather->cut_off && is_steady && had_time && knows_healthy_member(client)) {
        fail(rpc, "cut-off", "does not fail over");
    }
}

void outcomes_on_end(rpc_t *rpc)
{
    sim_trace(rpc->client->sim, "e%u: %s %" PRIu64 " returns %d %s", rpc->client->index, method_info(rpc->method)->name,
              rpc->subject, rpc->code, rpc->text);
    (rpc->code == GRPC_OK ? check_success : check_failure)(rpc);
}
