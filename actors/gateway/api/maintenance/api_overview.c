/* Native/Overview and Native/Top: the gateway knows the members and which of them are reachable, and the maintenance
 * actor collects their reports. */
#include <inttypes.h>
#include <stdlib.h>

#include "actors/gateway/api/maintenance/maintenance_private.h"
#include "base/time/time_units.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/remedies.h"
#include "store/mvcc/auth/rights.h"
#include "store/mvcc/meta/mvcc_alarm.h"

enum { TOP_DEFAULT_LIMIT = 10 };

void api_on_native_overview(api_t *self, call_t *call, request_t *request)
{
    call->member_id = request->number ? self->cfg.member_id : 0;
    api_maintenance_ask(self, call);
}

void api_on_native_top(api_t *self, call_t *call, request_t *request)
{
    _Static_assert(TOP_LIMIT_MAX == 50, "the error names the limit");
    if (request->top.limit > TOP_LIMIT_MAX) {
        api_finish(self, call, GRPC_INVALID_ARGUMENT, "quoral: the limit must be at most 50");
        return;
    }
    call->range.limit = request->top.limit ? (int64_t)request->top.limit : TOP_DEFAULT_LIMIT;
    call->range.revision = self->rights ? (int64_t)rights_revision(shared_object(self->rights)) : 0;
    call->member_id = request->top.only_this_member ? self->cfg.member_id : 0;
    api_maintenance_ask(self, call);
}

/* Unreachable members are not asked, so the call does not wait for them. */
static bool is_queried(const api_t *self, const call_t *call, uint64_t member)
{
    return call->member_id ? member == call->member_id : api_reaches(self, member, UINT64_MAX);
}

void api_ask_overview(api_t *self, const call_t *call)
{
    const Quoral__Configuration *members = self->members;
    size_t all = members ? members->n_members : 0;
    msg_t *msg = msg_new(MSG_OVERVIEW_ASK);
    msg_overview_t *asked = &msg->u.overview;
    asked->req_id = call->request_id;
    asked->is_usage = call->method == METHOD_NATIVE_CREDENTIAL_LIST;
    asked->top_limit = (uint32_t)call->range.limit;
    asked->auth_revision = (uint64_t)call->range.revision;
    asked->items = xcalloc(all + 1, sizeof *asked->items);
    for (size_t i = 0; i < all; i++) {
        if (is_queried(self, call, members->members[i]->id)) {
            asked->items[asked->count++].member = members->members[i]->id;
        }
    }
    if (!asked->count) { /* the member has just started and knows no members */
        asked->items[asked->count++].member = self->cfg.member_id;
    }
    outbox_put(self->out, ACTOR_MAINTENANCE, &msg);
}

overview_item_t api_overview_item(const msg_overview_t *overview, uint64_t member)
{
    for (size_t i = 0; i < overview->count; i++) {
        if (overview->items[i].member == member) {
            return overview->items[i];
        }
    }
    return (overview_item_t){.member = member};
}

static slice_t why_missing(const api_t *self, const Quoral__ConfigurationMember *member,
                           const overview_item_t *item)
{
    if (item->is_withheld) {
        return slice_str(
            "it and this member have not yet applied the same changes to users and roles");
    }
    if (!member->name[0]) {
        return slice_str("it has never been started");
    }
    return slice_str(api_reaches(self, member->id, UINT64_MAX)
                         ? "it did not respond within two seconds; check its log, disk and CPU"
                         : "it cannot be reached");
}

static const char *remedy_of(const alarm_t *alarm, bool has_member)
{
    if (alarm->type != ALARM_NOSPACE) {
        return alarm->type == ALARM_CORRUPT ? CORRUPT_ALARM_REMEDY : CLIENT_ALARM_REMEDY;
    }
    return alarm->by_server && has_member
               ? "Writes are refused, and the alarm stays in effect while its member is down. "
                 "Start the member, or free space and run `quoralctl alarm disarm`."
               : "Writes are refused. Only `quoralctl alarm disarm` clears this alarm.";
}

static void append_problem(slice_t what, const char *remedy, buf_t *fields)
{
    buf_t problem = {0};
    buf_field_bytes(&problem, PB_NATIVE_PROBLEM_WHAT, what);
    buf_field_bytes(&problem, PB_NATIVE_PROBLEM_REMEDY, slice_str(remedy));
    buf_field_bytes(fields, PB_NATIVE_MEMBER_OVERVIEW_PROBLEMS, buf_slice(&problem));
    buf_deinit(&problem);
}

static void append_alarm(const alarm_t *alarm, bool has_member, buf_t *fields)
{
    buf_t what = {0};
    alarm_describe(&what, alarm);
    if (!has_member) {
        buf_printf(&what, " (for member %" PRIx64 ", which is not in the cluster)",
                   alarm->member_id);
    }
    append_problem(buf_slice(&what), remedy_of(alarm, has_member), fields);
    buf_deinit(&what);
}

/* An alarm may refuse writes on all members, even if its own member cannot report it. A missing member's alarms are
 * listed under that member. Those whose member is not in the cluster, as after a removal or a restore, are listed under
 * this one. If reading fails, the next read of the store stops the node. */
static void append_unreported_alarms(api_t *self, uint64_t member_id, bool is_missing,
                                     buf_t *fields)
{
    bool is_this_member = member_id == self->cfg.member_id;
    if (!self->members || !(is_missing || is_this_member) || !api_can_read(self)) {
        return;
    }
    alarms_t alarms = {0};
    bool is_read = api_refresh_view(self) >= 0 && mvcc_alarms(self->view->reader, &alarms) == 0;
    for (size_t i = 0; is_read && i < alarms.count; i++) {
        const alarm_t *alarm = &alarms.items[i];
        bool has_member = configuration_member(self->members, alarm->member_id);
        if (has_member ? is_missing && alarm->member_id == member_id : is_this_member) {
            append_alarm(alarm, has_member, fields);
        }
    }
    alarms_deinit(&alarms);
}

/* The follower may report to only some of the members, so one recent copy is enough. Each member's own clock gives the
 * age, so that one wrong clock causes no warning. */
static void append_outdated_copy(const msg_overview_t *overview, buf_t *fields)
{
    bool is_expected = false;
    for (size_t i = 0; i < overview->count; i++) {
        slice_t member = bytes_slice(overview->items[i].text);
        uint64_t copied_s = wire_get_u64(member, PB_NATIVE_MEMBER_OVERVIEW_COPIED_MS) / MS_PER_S;
        uint64_t now_s = wire_get_u64(member, PB_NATIVE_MEMBER_OVERVIEW_NOW_MS) / MS_PER_S;
        if (copied_s > BACKUP_NO_COPY_S && copied_s + BACKUP_COPY_AGE_MAX_S >= now_s) {
            return;
        }
        is_expected |= copied_s != 0;
    }
    if (is_expected) {
        append_problem(slice_str("the continuous backup has no copy from the last five minutes"),
                       "Check that `quoralctl backup follow` is running, and read its output. If "
                       "this cluster does not need it, run `quoralctl backup retire`.",
                       fields);
    }
}

static void append_overview_fields(api_t *self, const Quoral__ConfigurationMember *member,
                                   const overview_item_t *item, buf_t *fields)
{
    buf_field_u64(fields, PB_NATIVE_MEMBER_OVERVIEW_ID, member->id);
    buf_field_bytes(fields, PB_NATIVE_MEMBER_OVERVIEW_NAME, slice_str(member->name));
    for (size_t i = 0; i < member->n_client_urls; i++) {
        buf_field_bytes(fields, PB_NATIVE_MEMBER_OVERVIEW_CLIENT_URLS,
                        slice_str(member->client_urls[i]));
    }
    buf_field_u64(fields, PB_NATIVE_MEMBER_OVERVIEW_IS_LEARNER, member->learner);
    buf_field_u64(fields, PB_NATIVE_MEMBER_OVERVIEW_IS_REPLICA, member_is_replica(member));
    if (item->text) {
        buf_append(fields, bytes_slice(item->text).data, bytes_len(item->text));
    } else {
        buf_field_bytes(fields, PB_NATIVE_MEMBER_OVERVIEW_MISSING, why_missing(self, member, item));
        buf_field_u64(fields, PB_NATIVE_MEMBER_OVERVIEW_MISSING_MS,
                      api_unreachable_us(self, member->id) / 1000);
    }
    append_unreported_alarms(self, member->id, !item->text, fields);
}

static void append_top_fields(const api_t *self, const Quoral__ConfigurationMember *member,
                              const overview_item_t *item, buf_t *fields)
{
    buf_field_u64(fields, PB_NATIVE_TOP_MEMBER_ID, member->id);
    buf_field_bytes(fields, PB_NATIVE_TOP_MEMBER_NAME, slice_str(member->name));
    if (item->text) {
        buf_append(fields, bytes_slice(item->text).data, bytes_len(item->text));
    } else {
        buf_field_bytes(fields, PB_NATIVE_TOP_MEMBER_MISSING, why_missing(self, member, item));
    }
}

static void append_member(api_t *self, const Quoral__ConfigurationMember *member,
                          const msg_overview_t *overview, buf_t *out)
{
    overview_item_t item = api_overview_item(overview, member->id);
    buf_t fields = {0};
    if (overview->top_limit) {
        append_top_fields(self, member, &item, &fields);
        buf_field_bytes(out, PB_NATIVE_TOP_RESPONSE_MEMBERS, buf_slice(&fields));
    } else {
        append_overview_fields(self, member, &item, &fields);
        if (member->id == self->cfg.member_id) {
            append_outdated_copy(overview, &fields);
        }
        buf_field_bytes(out, PB_NATIVE_OVERVIEW_RESPONSE_MEMBERS, buf_slice(&fields));
    }
    buf_deinit(&fields);
}

void api_on_overview(api_t *self, msg_overview_t *overview)
{
    call_t *call = api_find_request(self, overview->req_id);
    if (!call) {
        return; /* the call was cancelled or timed out */
    }
    const Quoral__Configuration *members = self->members;
    Quoral__ConfigurationMember me = QUORAL__CONFIGURATION_MEMBER__INIT;
    me.id = self->cfg.member_id;
    me.name = (char *)(uintptr_t)self->cfg.name;
    buf_t out = {0};
    header_append(&self->header, &out, self->revision, self->role.term);
    buf_append(&out, bytes_slice(overview->top_head).data, bytes_len(overview->top_head));
    for (size_t i = 0; members && i < members->n_members; i++) {
        const Quoral__ConfigurationMember *member = members->members[i];
        if (!call->member_id || call->member_id == member->id) {
            append_member(self, member, overview, &out);
        }
    }
    if (!members) {
        append_member(self, &me, overview, &out);
    } else if (!overview->top_limit) {
        buf_field_u64(&out, PB_NATIVE_OVERVIEW_RESPONSE_VOTERS_TARGET, members->voters);
    }
    buf_append(&out, bytes_slice(overview->top_tail).data, bytes_len(overview->top_tail));
    api_answer_buf(self, call, &out);
}
