#include "messages/actor/msg.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"

static const char *const kind_names[] = {
#define X(kind) #kind,
    MSG_KINDS(X)
#undef X
};

const char *msg_kind_name(msg_kind_t kind)
{
    assert((unsigned)kind < MSG_KINDS_COUNT);
    return kind_names[kind];
}

const char *actor_name(actor_id_t id)
{
    static const char *const names[] = {
        [ACTOR_NONE] = "none",
        [ACTOR_ELECTION] = "election",
        [ACTOR_REPLICATOR] = "replicator",
        [ACTOR_WAL_WRITER] = "wal_writer",
        [ACTOR_APPLIER] = "applier",
        [ACTOR_KEEPER] = "keeper",
        [ACTOR_LEASE] = "lease",
        [ACTOR_WATCH] = "watch",
        [ACTOR_PEER] = "peer",
        /* Logs and metrics keep the old name of the maintenance actor, since dashboards match on it. */
        [ACTOR_MAINTENANCE] = "upkeep",
        [ACTOR_BACKUP] = "backup",
        [ACTOR_AUTH] = "auth",
        [ACTOR_GRPC_GATEWAY] = "grpc_gateway",
        [ACTOR_ZMQ_GATEWAY] = "zmq_gateway",
        [PORT_DISK] = "disk",
        [PORT_NETWORK] = "network",
    };
    static const char *const extra_gateways[] = {
        "grpc_gateway_2",  "grpc_gateway_3",  "grpc_gateway_4",  "grpc_gateway_5",
        "grpc_gateway_6",  "grpc_gateway_7",  "grpc_gateway_8",  "grpc_gateway_9",
        "grpc_gateway_10", "grpc_gateway_11", "grpc_gateway_12", "grpc_gateway_13",
        "grpc_gateway_14", "grpc_gateway_15", "grpc_gateway_16"};
    _Static_assert(sizeof extra_gateways / sizeof *extra_gateways == ACTORS_MAX - ACTOR_COUNT,
                   "every gateway needs a name");
    assert((unsigned)id < sizeof names / sizeof *names);
    return actor_kind(id) == id ? names[id] : extra_gateways[id - ACTOR_COUNT];
}

void entries_deinit(entries_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        bytes_unref(&self->items[i].payload);
    }
    free(self->items);
    *self = (entries_t){0};
}

/* Capacity is the next power of two of the count, so that appending needs no third field. */
void entries_append(entries_t *self, const entry_t *entry)
{
    if ((self->count & (self->count - 1)) == 0) {
        size_t capacity = self->count ? self->count * 2 : 1;
        self->items = xrealloc(self->items, capacity * sizeof *self->items);
    }
    entry_t *copy = &self->items[self->count++];
    *copy = *entry;
    copy->payload = bytes_ref(entry->payload);
    self->bytes += bytes_len(entry->payload);
}

msg_t *msg_new(msg_kind_t kind)
{
    msg_t *self = xcalloc(1, sizeof *self);
    self->kind = kind;
    return self;
}

void msg_add_unsent(msg_t **unsent_p, uint64_t forward_id)
{
    *unsent_p = *unsent_p ? *unsent_p : msg_new(MSG_UNSENT);
    msg_unsent_t *unsent = &(*unsent_p)->u.unsent;
    unsent->ids = xgrow(unsent->ids, &unsent->capacity, unsent->count + 1, sizeof *unsent->ids);
    unsent->ids[unsent->count++] = forward_id;
}

void proposals_free(proposal_t **items_p, size_t count)
{
    for (size_t i = 0; *items_p && i < count; i++) {
        bytes_unref(&(*items_p)[i].payload);
    }
    free(*items_p);
    *items_p = NULL;
}

static void free_result(msg_result_t *result)
{
    for (size_t i = 0; result->items && i < result->count; i++) {
        bytes_unref(&result->items[i].body);
        shared_unref(&result->items[i].deferred);
    }
    free(result->items);
}

static void free_events(msg_events_t *events)
{
    for (size_t i = 0; events->items && i < events->count; i++) {
        bytes_unref(&events->items[i].kv);
        bytes_unref(&events->items[i].prev_kv);
        bytes_unref(&events->items[i].author);
    }
    free(events->items);
    bytes_unref(&events->omitted_first);
    bytes_unref(&events->omitted_last);
}

static void free_watch_out(msg_watch_out_t *out)
{
    for (size_t i = 0; out->items && i < out->count; i++) {
        bytes_unref(&out->items[i].events);
    }
    free(out->items);
}

static void free_overview(msg_overview_t *overview)
{
    for (size_t i = 0; i < overview->count; i++) {
        bytes_unref(&overview->items[i].text);
    }
    free(overview->items);
    bytes_unref(&overview->top_head);
    bytes_unref(&overview->top_tail);
}

/* Of what has to do with other members. */
static void free_cluster_content(msg_t *self)
{
    switch (self->kind) {
    case MSG_MEMBERS:
    case MSG_PEERS: bytes_unref(&self->u.members.configuration); break;
    case MSG_SNAP_MARK: bytes_unref(&self->u.snap_mark.configuration); break;
    case MSG_SNAP_READ:
    case MSG_SNAP_DONE:
    case MSG_SNAP_TAKE:
    case MSG_SNAP_DROP:
    case MSG_SNAP_RECEIVED:
    case MSG_SNAP_INSTALL:
    case MSG_SNAP_INSTALLED:
        bytes_unref(&self->u.snap.configuration);
        shared_unref(&self->u.snap.store);
        break;
    case MSG_PEER: peer_msg_free(&self->u.peer.content); break;
    case MSG_APPLIED: free(self->u.applied.positions); break;
    case MSG_UNSENT: free(self->u.unsent.ids); break;
    case MSG_CONFLICT: bytes_unref(&self->u.conflict.others); break;
    case MSG_PUBLISHED: bytes_unref(&self->u.published.ids); break;
    case MSG_APPLICATION:
    case MSG_VERDICT:
        bytes_unref(&self->u.application.application);
        free(self->u.application.reason);
        break;
    case MSG_OVERVIEW_ASK:
    case MSG_OVERVIEW: free_overview(&self->u.overview); break;
    case MSG_LOAD: bytes_unref(&self->u.load.report); break;
    case MSG_KEY_USAGE: shared_unref(&self->u.key_usage.changes); break;
    case MSG_EXPORT:
    case MSG_EXPORTED: bytes_unref(&self->u.exported.bytes); break;
    case MSG_SETTLE:
        bytes_unref(&self->u.settle.returned);
        bytes_unref(&self->u.settle.settled);
        break;
    case MSG_LINK: bytes_unref(&self->u.link.urls); break;
    case MSG_FRAME:
        bytes_unref(&self->u.frame.route);
        bytes_unref(&self->u.frame.frame);
        break;
    default: break; /* plain numbers */
    }
}

static void free_auth_ask(msg_auth_ask_t *ask)
{
    secret_free(&ask->password);
    bytes_unref(&ask->user);
    bytes_unref(&ask->hash);
    bytes_unref(&ask->address);
}

static void free_content(msg_t *self)
{
    switch (self->kind) {
    case MSG_FENCED:
    case MSG_POS: bytes_unref(&self->u.position.configuration); break;
    case MSG_APPEND_LOG: entries_deinit(&self->u.append_log.entries); break;
    case MSG_LOG_ENTRIES: entries_deinit(&self->u.log_entries); break;
    case MSG_DISK_DONE:
        entries_deinit(&self->u.disk_done.entries);
        free(self->u.disk_done.read_error);
        break;
    case MSG_COMMITTED: entries_deinit(&self->u.committed.entries); break;
    case MSG_RESTORED: shared_unref(&self->u.restored.store); break;
    case MSG_PROPOSE: proposals_free(&self->u.propose.items, self->u.propose.count); break;
    case MSG_REJECTED:
    case MSG_OUTCOME_UNKNOWN: free(self->u.refusal.req_ids); break;
    case MSG_RESULT: free_result(&self->u.result); break;
    case MSG_READ_AT: free(self->u.read.revokes); break;
    case MSG_LEASE_APPLIED: free(self->u.lease_applied.items); break;
    case MSG_LEASE_ANSWER: free(self->u.lease_answer.ids); break;
    case MSG_REPORTS_ASK: free(self->u.reports_ask.leases); break;
    case MSG_REPORTS: free(self->u.reports.revisions); break;
    case MSG_EVENTS: free_events(&self->u.events); break;
    case MSG_WATCH_CREATE:
        bytes_unref(&self->u.watch_create.key);
        bytes_unref(&self->u.watch_create.range_end);
        break;
    case MSG_WATCH_OUT: free_watch_out(&self->u.watch_out); break;
    case MSG_TOKENS:
        bytes_unref(&self->u.tokens.user);
        bytes_unref(&self->u.tokens.letters);
        shared_unref(&self->u.tokens.expiry);
        break;
    case MSG_HANDOVER: shared_unref(&self->u.handover.connection); break;
    case MSG_AUTH_ASK: free_auth_ask(&self->u.auth_ask); break;
    case MSG_AUTH_ANSWER: bytes_unref(&self->u.auth_answer.text); break;
    case MSG_DISK_WRITE:
        bytes_unref(&self->u.disk_write.batch);
        bytes_unref(&self->u.disk_write.segment_header);
        break;
    default: free_cluster_content(self); break;
    }
}

void msg_free(msg_t **self_p)
{
    msg_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        free_content(self);
        free(self);
    }
}

static size_t cost_of_propose(const msg_propose_t *propose)
{
    size_t cost = 0;
    for (size_t i = 0; i < propose->count; i++) {
        cost += sizeof(proposal_t) + bytes_len(propose->items[i].payload);
    }
    return cost;
}

static size_t cost_of_events(const msg_events_t *events)
{
    size_t cost = bytes_len(events->omitted_first) + bytes_len(events->omitted_last);
    for (size_t i = 0; i < events->count; i++) {
        cost +=
            sizeof(event_t) + bytes_len(events->items[i].kv) + bytes_len(events->items[i].prev_kv);
    }
    return cost;
}

static size_t cost_of_watch_out(const msg_watch_out_t *out)
{
    size_t cost = 0;
    const bytes_t *last = NULL;
    for (size_t i = 0; i < out->count; i++) {
        cost += sizeof(watch_item_t);
        if (out->items[i].events != last) { /* neighbours share bytes */
            last = out->items[i].events;
            cost += bytes_len(last);
        }
    }
    return cost;
}

uint32_t msg_cost(const msg_t *self)
{
    size_t cost = sizeof *self;
    switch (self->kind) {
    case MSG_APPEND_LOG:
        cost +=
            self->u.append_log.entries.bytes + self->u.append_log.entries.count * sizeof(entry_t);
        break;
    case MSG_COMMITTED:
        cost += self->u.committed.entries.bytes + self->u.committed.entries.count * sizeof(entry_t);
        break;
    case MSG_PROPOSE: cost += cost_of_propose(&self->u.propose); break;
    case MSG_EVENTS: cost += cost_of_events(&self->u.events); break;
    case MSG_PEER: cost += peer_msg_cost(self->u.peer.content); break;
    case MSG_FRAME: cost += bytes_len(self->u.frame.frame); break;
    case MSG_UNSENT: cost += self->u.unsent.count * sizeof *self->u.unsent.ids; break;
    case MSG_WATCH_OUT: cost += cost_of_watch_out(&self->u.watch_out); break;
    case MSG_REPORTS_ASK: cost += self->u.reports_ask.count * sizeof(int64_t); break;
    case MSG_WATCH_CREATE:
        cost += bytes_len(self->u.watch_create.key) + bytes_len(self->u.watch_create.range_end);
        break;
    default: break;
    }
    return cost > UINT32_MAX ? UINT32_MAX : (uint32_t)cost;
}
