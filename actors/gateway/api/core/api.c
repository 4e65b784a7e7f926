#include "actors/gateway/api/api.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"
#include "base/xalloc.h"

enum { LEADERLESS_TIMEOUTS = 3 }; /* election timeouts without a leader that streams outlive */

/* Runs an api_hook_t of every service that has it. */
#define RUN_HOOKS(self, hook)                                                                      \
    for (size_t id = 0; id < API_SERVICE_COUNT; id++) {                                            \
        if ((self)->core->services[id]->hook) {                                                    \
            (self)->core->services[id]->hook(self, (self)->core->service_states[id]);              \
        }                                                                                          \
    }

/* The request timeout is 5 s and two election timeouts, as etcd's. */
static uint64_t election_timeout(const api_cfg_t *cfg)
{
    const uint64_t base_us = 5000000;
    return cfg->request_timeout_us > base_us ? (cfg->request_timeout_us - base_us) / 2 : 1000000;
}

api_t *api_core_new(const api_cfg_t *cfg, const api_sink_t *sink, metrics_t *metrics,
                    const api_method_t methods[METHOD_COUNT],
                    const api_service_t *const services[API_SERVICE_COUNT])
{
    assert(cfg->origin != 0);
    assert(cfg->max_request_bytes > 0);
    api_t *self = xcalloc(1, sizeof *self);
    self->core = xcalloc(1, sizeof *self->core);
    self->core->methods = methods;
    self->core->services = services;
    self->cfg = *cfg;
    self->cfg.name = xstrdup(cfg->name ? cfg->name : "");
    char **urls = xcalloc(cfg->client_url_count + 1, sizeof *urls);
    for (size_t i = 0; i < cfg->client_url_count; i++) {
        urls[i] = xstrdup(cfg->client_urls[i]);
    }
    self->cfg.client_urls = (const char *const *)urls;
    self->conflict = cfg->conflict;
    self->sink = *sink;
    self->metrics = metrics;
    header_init(&self->header, cfg->cluster_id, cfg->member_id);
    self->core->election_timeout_us = election_timeout(cfg);
    self->core->leaderless_due_us = DEADLINE_NONE;
    self->core->recheck.pass = 1;
    self->revision = 1;
    self->core->compacted = -1;
    self->cfg.tokens.memory = self->core->clients.memory = cfg->memory;
    self->core->users.tokens = tokens_new(&self->cfg.tokens);
    read_memory_init(&self->core->responses.memory, cfg, &self->core->clients);
    write_window_init(&self->core->writes.window);
    api_siblings_init(self);
    self->load = api_load_new(cfg);
    api_expire_space(self);
    for (size_t i = 0; i < API_SERVICE_COUNT; i++) {
        size_t size = services[i]->state_size;
        self->core->service_states[i] = size ? xcalloc(1, size) : NULL;
    }
    RUN_HOOKS(self, init);
    return self;
}

const rpc_metrics_t *api_rpc_metrics(const api_t *self)
{
    return &self->core->rpc;
}

void api_set_native_port(api_t *self, uint32_t port)
{
    self->native_port = port;
}

api_status_t api_status(const api_t *self)
{
    uint64_t applied_index = api_newest_index(self);
    return (api_status_t){
        .cluster_id = self->cfg.cluster_id,
        .serving = self->store && !api_is_fenced(self) && self->role.leader != 0 &&
                   self->is_published && !api_awaits_secret(self) && !api_is_restoring(self) &&
                   !api_is_recommitting(self),
        .is_joining = self->store && !self->has_joined && !self->conflict,
        .is_restoring = api_is_restoring(self),
        .joining_since_us = self->core->join.since_us,
        .leader = self->role.leader,
        .behind = self->behind.cause,
        .is_current = self->role.leader != 0 && !self->behind.cause,
        .withholds_data = api_withholds_data(self, 0),
        .term = self->role.term,
        .role = self->role.role,
        .is_learner = self->has_joined && self->is_learner,
        .awaits_promotion = self->has_joined && !self->core->members.has_settled_role,
        .revision = api_newest_revision(self),
        .applied_index = applied_index,
        .commit_index = applied_index > self->commit_index ? applied_index : self->commit_index,
        .compacted = self->core->compacted,
        .alarms = self->core->alarms,
        .conflict = self->conflict,
        .is_contested = self->is_contested,
        .is_copying = self->is_copying,
    };
}

/* ---- other actors ---- */

static void pass_to_service(api_t *self, msg_t *msg)
{
    for (size_t id = 0; id < API_SERVICE_COUNT; id++) {
        const api_service_t *service = self->core->services[id];
        if (service->message && service->message(self, self->core->service_states[id], msg)) {
            return;
        }
    }
    assert(!"a message this actor has no edge for");
}

/* Ends the calls that would never end by themselves and have one of these flags. */
static void end_streams(api_t *self, unsigned flags, api_error_t error)
{
    size_t at = 0;
    call_t *call = NULL;
    while ((call = id_map_next(&self->core->calls, &at))) {
        if (call->ops->is_endless && (call->flags & flags)) {
            api_fail(self, call, error);
            id_map_again(&at);
        }
    }
}

/* Each gateway gets its own ROLE, so one may still name the previous leader and term while another already names the
 * new ones. No guarantee depends on that, because a member's knowledge of the leader is always only a hint. The
 * replicator accepts each proposal, read index and transfer according to its own term, and RECALL ends the reads
 * without an index. A stale role can only delay a request, reject it with "no leader" or "not leader", or show in
 * Status and in a header's raft_term. */
static void on_role(api_t *self, const msg_role_t *role)
{
    if (role->leader != 0 && !self->has_seen_leader) {
        api_on_first_leader(self);
    }
    if (role->leader != self->role.leader) {
        bool lost = role->leader == 0;
        self->core->leaderless_due_us =
            lost ? self->now_us + LEADERLESS_TIMEOUTS * self->core->election_timeout_us
                 : DEADLINE_NONE;
        self->core->leader_since_us = lost ? self->core->leader_since_us : self->now_us;
    }
    self->role = *role;
    self->core->again_us = 0;
    api_notify(self, API_EVENT_ROLE);
}

/* Reloads users and roles immediately, because they or the store have changed; `index` is 0 for a new store. A reload
 * takes the newest state, so the announcements that were queued meanwhile need no other. */
static void on_users(api_t *self, uint64_t index)
{
    if (!self->store) {
        return; /* this is called again after RESTORED */
    }
    self->core->users.index = index;
    self->core->users.may_be_enabled = true;
    self->core->view_stale = true;
    int rc = api_has_loaded_users(self, index) ? 0 : api_refresh_view(self);
    if (rc < 0) {
        api_broken(self, rc);
        return;
    }
    api_review_calls(self);
    if (self->core->users.held_count) {
        api_resume_held(self);
    }
}

static void on_restored(api_t *self, msg_restored_t *restored)
{
    shared_unref(&self->store);
    self->store = restored->store;
    restored->store = NULL;
    self->store_index = restored->index;
    self->applied_term = restored->term;
    view_retire(&self->view);
    self->is_in_repair = false;
    self->core->is_in_use = false;
    self->revision = restored->revision;
    self->core->members.is_stale = true;
    self->core->users.has_new_store = true;
    api_notify(self, API_EVENT_STORE);
    api_note_alarms(self, restored->level, restored->alarms);
    on_users(self, 0); /* before anything that has waited goes on */
    api_on_applied(self, restored->index);
    api_refresh_members(self);
}

/* The store has diverged (docs/internals/consensus.md), or the member is in conflict. It cannot serve the store, catch
 * up or learn the result of a proposal, so clients must fail over. A proposal in flight may still be applied by the
 * other members. */
static void fence(api_t *self)
{
    size_t at = 0;
    call_t *call = NULL;
    while ((call = id_map_next(&self->core->calls, &at))) {
        api_error_t error = api_verdict_on_fence(self, call);
        if (error) {
            api_give_up(self, call, error);
            id_map_again(&at);
        }
    }
}

static void on_conflict(api_t *self, const msg_conflict_t *state)
{
    self->conflict = state->own;
    self->is_contested = state->is_contested;
    if (state->own) {
        fence(self);
    }
}

static void on_applied(api_t *self, const msg_applied_t *applied)
{
    if (applied->is_in_repair && !self->is_in_repair) {
        self->is_in_repair = true;
        fence(self);
    }
    if (applied->revision > self->revision) {
        self->revision = applied->revision;
    }
    if (applied->commit > self->commit_index) {
        self->commit_index = applied->commit;
    }
    self->applied_term = applied->term;
    api_note_alarms(self, applied->level, applied->alarms);
    write_window_note_applied(&self->core->writes.window, applied->index, applied->bytes);
    api_on_applied(self, applied->index);
    if (applied->users_index != self->core->users.index) {
        on_users(self, applied->users_index);
    }
    int rc = self->store && applied->is_copying != self->is_copying ? api_refresh_view(self) : 0;
    if (rc < 0) {
        api_broken(self, rc);
    }
    api_members_changed(self, applied->members_index);
    api_notify(self, API_EVENT_APPLIED);
}

static void on_message(api_t *self, msg_t *msg)
{
    switch (msg->kind) {
    case MSG_CREDIT: break; /* booked by the runner; the end of the turn sends what has waited */
    case MSG_STOP: api_on_stop(self); break;
    case MSG_ROLE: on_role(self, &msg->u.role); break;
    case MSG_BEHIND:
        api_expire_space(self);
        api_on_behind(self, msg->u.behind);
        break;
    case MSG_RESTORED: on_restored(self, &msg->u.restored); break;
    case MSG_APPLIED: on_applied(self, &msg->u.applied); break;
    case MSG_CONFLICT: on_conflict(self, &msg->u.conflict); break;
    case MSG_RESULT: api_on_result(self, &msg->u.result); break;
    case MSG_REJECTED:
    case MSG_OUTCOME_UNKNOWN: api_on_refusal(self, msg->kind, &msg->u.refusal); break;
    case MSG_READ_AT: api_on_read_at(self, &msg->u.read); break;
    case MSG_READ_FAIL: api_on_read_fail(self, &msg->u.read); break;
    case MSG_RECALL: api_on_recall(self); break;
    case MSG_PEER_STATUS: api_on_peer_status(self, &msg->u.peer_status); break;
    case MSG_TOKENS:
        tokens_change(self->core->users.tokens, &msg->u.tokens, self->now_us);
        api_end_logins(self, &msg->u.tokens);
        break;
    case MSG_PEERS_LEVEL:
        self->peers_level = msg->u.peers_level.level;
        api_notify(self, API_EVENT_PEERS_LEVEL);
        break;
    default: pass_to_service(self, msg); break;
    }
}

/* Streams that asked for a leader end when there has been none for too long. */
static void end_leaderless(api_t *self)
{
    if (self->now_us < self->core->leaderless_due_us) {
        return;
    }
    /* A member whose disk has paused cannot follow a new leader, although it hears one. */
    if (api_may_be_pausing(self)) {
        self->core->leaderless_due_us = self->now_us + self->core->election_timeout_us;
        return;
    }
    self->core->leaderless_due_us = DEADLINE_NONE;
    end_streams(self, CALL_REQUIRE_LEADER, API_NO_LEADER);
}

/* Watches and keepalives that began before the copy belong to etcd until the switch. */
static void end_streams_if_copying(api_t *self)
{
    bool has_begun = self->is_copying && !self->core->was_copying;
    self->core->was_copying = self->is_copying;
    size_t at = 0;
    call_t *call = NULL;
    while (has_begun && (call = id_map_next(&self->core->calls, &at))) {
        if (call->ops->is_endless && call->ops->uses_keys) {
            api_fail(self, call, API_COPYING);
            id_map_again(&at);
        }
    }
}

void api_set_protocol_memory(api_t *self, size_t request_bytes, size_t response_bytes)
{
    self->core->protocol_request_bytes = request_bytes;
    self->core->protocol_response_bytes = response_bytes;
}

static void report_queues(api_t *self)
{
    const api_clients_t *clients = &self->core->clients;
    metrics_set(self->metrics, METRIC_QUEUED_WRITES, clients->write_count);
    metrics_set(self->metrics, METRIC_QUEUED_READS, clients->read_count);
    metrics_set(self->metrics, METRIC_QUEUED_BYTES, clients->used[API_SHARE_WRITES]);
    metrics_set(self->metrics, METRIC_THROTTLED, clients->paused_count);
    /* The gRPC gateways share one window, so only the first reports it. */
    size_t window_bytes = self->cfg.sibling_index ? 0 : self->core->writes.window.control->size;
    metrics_set(self->metrics, METRIC_WRITE_WINDOW, window_bytes);
    const read_memory_t *memory = &self->core->responses.memory;
    size_t response_bytes = clients->used[API_SHARE_BUFFERS] + clients->used[API_SHARE_BULK];
    size_t request_bytes = clients->used[API_SHARE_REQUESTS] + clients->used[API_SHARE_STREAMS] +
                           clients->used[API_SHARE_KEEP_ALIVES] + clients->used[API_SHARE_HELD];
    metrics_set(self->metrics, METRIC_MEMORY_REQUESTS,
                request_bytes + self->core->protocol_request_bytes);
    metrics_set(self->metrics, METRIC_MEMORY_RESPONSES,
                response_bytes + self->core->protocol_response_bytes);
    metrics_set(self->metrics, METRIC_READ_MEMORY, response_bytes);
    metrics_set(self->metrics, METRIC_READ_MEMORY_WAITING,
                memory->waiting_count + memory->bulk_waiters.count);
}

static void end_of_turn(api_t *self)
{
    if (api_resume_after_stall(self, on_message)) {
        api_expire_space(self);
        api_resume_held(self);
    }
    uint64_t index = self->cfg.siblings ? api_siblings_begin_flush(self) : 0;
    if (index) {
        api_on_applied(self, index);
    }
    api_expire_calls(self);
    api_review_keys(self);
    end_leaderless(self);
    end_streams_if_copying(self);
    self->core->again_us = self->now_us < self->core->again_us ? self->core->again_us : 0;
    api_refresh_members(self);
    api_resume_level_waiters(self);
    api_resume_space_waiters(self);
    api_update_queued_writes(self);
    api_resume_rechecks(self, api_handle_request);
    RUN_HOOKS(self, before_flush);
    api_flush_proposals(self);
    api_run_responses(self);
    api_turn_away_waiting(self);
    api_run_reads(self);
    RUN_HOOKS(self, after_reads);
    api_flush_proposals(self); /* of writes that have waited for a read index */
    RUN_HOOKS(self, end_turn);
    api_ask_for_rechecks(self);
    api_turn_away_if_cut_off(self);
    api_send_delayed_refusals(self);
    clients_resume(&self->core->clients, &self->sink);
    report_queues(self);
    api_load_end_turn(self);
    api_report_usage(self);
    api_release_space(self);
    if (self->cfg.siblings) {
        api_siblings_end_turn(self);
    }
    api_advance_stop(self);
    api_release_store(self);
}

static void step(void *state, const step_in_t *in, outbox_t *out)
{
    api_t *self = state;
    self->out = out;
    self->now_us = in->now_us;
    if (!in->msg) {
        end_of_turn(self);
    } else if (!api_defer_message(self, in->msg)) {
        on_message(self, in->msg);
    }
    refusals_flush(&self->core->users.refusals, out);
    self->out = NULL;
}

static uint64_t deadline(const void *state)
{
    const api_t *self = state;
    if (api_has_reads(self)) {
        return self->now_us; /* at once: there is something to read */
    }
    const call_t *first = call_heap_first(&self->core->heap);
    uint64_t due_us = earlier(first ? first->due_us : DEADLINE_NONE, self->core->leaderless_due_us);
    due_us = earlier(due_us, earlier(api_write_deadline(self), api_space_deadline(self)));
    due_us = earlier(due_us, api_leader_retry_deadline(self));
    due_us = earlier(due_us, earlier(api_responses_deadline(self), api_recheck_deadline(self)));
    due_us = earlier(due_us, earlier(api_load_deadline(self), api_cut_off_deadline(self)));
    due_us = earlier(due_us, earlier(api_keys_deadline(self), api_delayed_refusals_deadline(self)));
    due_us = self->cfg.siblings ? earlier(due_us, api_siblings_deadline(self)) : due_us;
    for (size_t id = 0; id < API_SERVICE_COUNT; id++) {
        const api_service_t *service = self->core->services[id];
        if (service->deadline) {
            due_us = earlier(due_us, service->deadline(self, self->core->service_states[id]));
        }
    }
    return earlier(due_us, earlier(api_stop_deadline(self), api_stall_deadline(self)));
}

static void destroy_calls(api_t *self)
{
    size_t at = 0;
    call_t *known = NULL;
    while ((known = id_map_next(&self->core->calls, &at))) {
        api_release_call(self, known);
        id_map_again(&at);
    }
    while (self->core->spare_calls) {
        call_t *call = self->core->spare_calls;
        self->core->spare_calls = call->next;
        free(call);
    }
}

static void destroy(void **self_p)
{
    api_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    api_load_destroy(&self->load);
    destroy_calls(self);
    RUN_HOOKS(self, destroy);
    for (size_t i = 0; i < API_SERVICE_COUNT; i++) {
        free(self->core->service_states[i]);
    }
    write_window_deinit(&self->core->writes.window);
    members_free(&self->members);
    api_access_deinit(self);
    api_forget_renewals(self);
    api_stall_deinit(self);
    buf_deinit(&self->core->space.metrics);
    read_memory_deinit(&self->core->responses.memory);
    clients_deinit(&self->core->clients);
    id_map_deinit(&self->core->calls);
    id_map_deinit(&self->core->requests);
    heap_deinit(&self->core->heap);
    free(self->core->delayed.items);
    free(self->core->recheck.waiters);
    view_retire(&self->view);
    shared_unref(&self->store);
    for (size_t i = 0; i < self->cfg.client_url_count; i++) {
        free((void *)(uintptr_t)self->cfg.client_urls[i]);
    }
    free((void *)(uintptr_t)self->cfg.client_urls);
    free((void *)(uintptr_t)self->cfg.name);
    free(self->core);
    free(self);
}

const core_ops_t api_ops = {.step = step, .deadline = deadline, .destroy = destroy};
