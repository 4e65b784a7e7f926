#include "actors/support/maintenance/overview.h"

#include <stdlib.h>

#include "actors/support/maintenance/maintenance_private.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "store/mvcc/auth/mvcc_auth.h"

enum { CACHE_US = 1000000, TIMEOUT_US = 2000000 };

static void forget_peer(overview_peer_t *peer)
{
    bytes_unref(&peer->status.text);
    bytes_unref(&peer->load.text);
    bytes_unref(&peer->usage.text);
}

void maintenance_overview_deinit(overview_t *self)
{
    for (size_t i = 0; i < self->peer_count; i++) {
        forget_peer(&self->peers[i]);
    }
    for (size_t i = 0; i < self->request_count; i++) {
        free(self->requests[i].asked.items);
    }
    free(self->requests);
}

/* ---- other members ---- */

/* Returns the member's cache entry. If the cache is full, the least recently asked member is evicted. */
static overview_peer_t *peer_of(overview_t *self, uint64_t member)
{
    overview_peer_t *oldest = &self->peers[0];
    for (size_t i = 0; i < self->peer_count; i++) {
        overview_peer_t *peer = &self->peers[i];
        if (peer->member == member) {
            return peer;
        }
        oldest = peer->used_us < oldest->used_us ? peer : oldest;
    }
    if (self->peer_count < LIMIT_MEMBERS) {
        oldest = &self->peers[self->peer_count++];
    }
    forget_peer(oldest);
    *oldest = (overview_peer_t){.member = member};
    return oldest;
}

/* Takes the content's references. */
static void send_to_peer(uint64_t member, peer_kind_t kind, peer_overview_t content, outbox_t *out)
{
    msg_t *msg = msg_new(MSG_PEER);
    msg->u.peer = (msg_peer_t){.member = member, .content = peer_msg_new(kind, 0)};
    msg->u.peer.content->u.overview = content;
    if (outbox_room(out, ACTOR_PEER)) {
        outbox_put(out, ACTOR_PEER, &msg);
    }
    msg_free(&msg);
}

void maintenance_ask_status(uint64_t member, outbox_t *out)
{
    send_to_peer(member, PEER_OVERVIEW_ASK, (peer_overview_t){0}, out);
}

const overview_report_t *maintenance_status_of(const maintenance_t *self, uint64_t member)
{
    for (size_t i = 0; i < self->overview.peer_count; i++) {
        const overview_peer_t *peer = &self->overview.peers[i];
        if (peer->member == member && peer->status.answered_us) {
            return &peer->status;
        }
    }
    return NULL;
}

static void store_report(overview_report_t *report, bytes_t *text, uint64_t now_us)
{
    bytes_unref(&report->text);
    report->text = text;
    report->answered_us = now_us;
}

/* Returns 0 if authentication is disabled, or if the store is not open yet. */
static uint64_t auth_revision(maintenance_t *self, outbox_t *out)
{
    auth_state_t state = {0};
    maintenance_view_t view = {0};
    if (self->store && maintenance_view_open(self, &view, out) &&
        mvcc_auth_state(view.reader, &state) < 0) {
        maintenance_fail(self, out);
    }
    maintenance_view_close(&view);
    return state.is_enabled ? state.revision : 0;
}

static bytes_t *own_report(maintenance_t *self, bool is_load, bool is_usage, uint64_t now_us,
                           outbox_t *out)
{
    return is_load    ? top_own_report(self, now_us)
           : is_usage ? credential_usage_report(self, now_us, out)
                      : maintenance_own_overview(self, now_us);
}

void maintenance_on_peer(maintenance_t *self, msg_peer_t *peer, uint64_t now_us, outbox_t *out)
{
    peer_overview_t *content = &peer->content->u.overview;
    if (peer->content->kind == PEER_OVERVIEW_ASK) {
        peer_overview_t reply = {.is_load = content->is_load,
                                 .is_usage = content->is_usage,
                                 .supports_load = true,
                                 .supports_usage = true};
        reply.text = own_report(self, content->is_load, content->is_usage, now_us, out);
        reply.auth_revision = content->is_load ? auth_revision(self, out) : 0;
        send_to_peer(peer->member, PEER_OVERVIEW, reply, out);
        return;
    }
    overview_peer_t *from = peer_of(&self->overview, peer->member);
    bytes_t *text = bytes_take(&content->text);
    if (content->is_load) { /* an idle member's report is empty */
        store_report(&from->load, text ? text : bytes_new(NULL, 0), now_us);
        from->load.auth_revision = content->auth_revision;
        return;
    }
    if (content->is_usage) {
        store_report(&from->usage, text ? text : bytes_new(NULL, 0), now_us);
        return;
    }
    store_report(&from->status, text, now_us);
}

/* ---- client requests ---- */

/* Returns NULL for this member. */
static overview_report_t *report_of(maintenance_t *self, const overview_request_t *request,
                                    uint64_t member)
{
    if (member == self->cfg.member_id) {
        return NULL;
    }
    overview_peer_t *peer = peer_of(&self->overview, member);
    peer->used_us = request->since_us;
    return request->asked.top_limit  ? &peer->load
           : request->asked.is_usage ? &peer->usage
                                     : &peer->status;
}

static bool is_fresh(const overview_report_t *report, const overview_request_t *request)
{
    return report->answered_us && report->answered_us + CACHE_US >= request->since_us;
}

static bool is_complete(maintenance_t *self, const overview_request_t *request)
{
    for (size_t i = 0; i < request->asked.count; i++) {
        const overview_report_t *report = report_of(self, request, request->asked.items[i].member);
        if (report && !is_fresh(report, request)) {
            return false;
        }
    }
    return !request->asked.top_limit || !self->top.scan;
}

static void answer(maintenance_t *self, overview_request_t *request, uint64_t now_us, outbox_t *out)
{
    bool is_top = request->asked.top_limit > 0;
    for (size_t i = 0; i < request->asked.count; i++) {
        overview_item_t *item = &request->asked.items[i];
        const overview_report_t *report = report_of(self, request, item->member);
        if (!report) {
            item->text = own_report(self, is_top, request->asked.is_usage, now_us, out);
        } else if (is_fresh(report, request)) {
            /* A lagging member checks its callers against old users and roles, or against none. That must not give
             * them the current keys of the other members. */
            item->is_withheld = report->auth_revision > request->asked.auth_revision;
            item->text = item->is_withheld ? NULL : bytes_ref(report->text);
        }
    }
    msg_t *msg = msg_new(MSG_OVERVIEW);
    msg->u.overview = request->asked;
    if (is_top) {
        top_respond(&self->top, &msg->u.overview);
    }
    outbox_put(out, request->from, &msg);
}

void maintenance_on_overview_ask(maintenance_t *self, actor_id_t from, msg_overview_t *asked,
                                 uint64_t now_us, outbox_t *out)
{
    overview_t *overview = &self->overview;
    overview_request_t request = {.from = from, .since_us = now_us, .asked = *asked};
    bool is_top = asked->top_limit > 0;
    *asked = (msg_overview_t){0};
    /* too many are waiting: answer from the cache */
    if (overview->request_count == LIMIT_OVERVIEWS) {
        answer(self, &request, now_us, out);
        return;
    }
    for (size_t i = 0; i < request.asked.count; i++) {
        uint64_t member = request.asked.items[i].member;
        overview_report_t *report = report_of(self, &request, member);
        if (report && !is_fresh(report, &request) &&
            (!report->asked_us || now_us - report->asked_us >= CACHE_US)) {
            report->asked_us = now_us;
            send_to_peer(member, PEER_OVERVIEW_ASK,
                         (peer_overview_t){.is_load = is_top, .is_usage = request.asked.is_usage},
                         out);
        }
    }
    if (is_top) {
        top_refresh_prefixes(self, now_us, out);
    }
    overview->requests = xgrow(overview->requests, &overview->request_capacity,
                               overview->request_count + 1, sizeof *overview->requests);
    overview->requests[overview->request_count++] = request;
}

void maintenance_overview_step(maintenance_t *self, uint64_t now_us, outbox_t *out)
{
    overview_t *overview = &self->overview;
    size_t left = 0;
    overview->began_us = overview->began_us ? overview->began_us : now_us;
    if (now_us >= stats_history_deadline(&overview->stats)) {
        maintenance_report_frozen_leases(self, now_us, out);
        maintenance_measure_join(self, out);
    }
    metrics_set(self->metrics, METRIC_BACKUP_COPIED, maintenance_copied_s(self, now_us));
    stats_history_step(&overview->stats, now_us);
    for (size_t i = 0; i < overview->request_count; i++) {
        overview_request_t *request = &overview->requests[i];
        if (now_us >= request->since_us + TIMEOUT_US || is_complete(self, request)) {
            answer(self, request, now_us, out);
        } else {
            overview->requests[left++] = *request;
        }
    }
    overview->request_count = left;
}

uint64_t maintenance_overview_deadline(const maintenance_t *self)
{
    const overview_t *overview = &self->overview;
    uint64_t due_us = stats_history_deadline(&overview->stats);
    return overview->request_count ? earlier(due_us, overview->requests[0].since_us + TIMEOUT_US)
                                   : due_us;
}
