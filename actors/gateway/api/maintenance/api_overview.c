/* Native/Overview: the gateway knows the members and which of them are reachable, and the maintenance actor collects
 * their reports. */
#include <stdlib.h>

#include "actors/gateway/api/maintenance/maintenance_private.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"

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

static const bytes_t *text_of(const msg_overview_t *overview, uint64_t member)
{
    for (size_t i = 0; i < overview->count; i++) {
        if (overview->items[i].member == member) {
            return overview->items[i].text;
        }
    }
    return NULL;
}

static const char *why_missing(const api_t *self, const Quoral__ConfigurationMember *member)
{
    if (!member->name[0]) {
        return "it has never been started";
    }
    return api_reaches(self, member->id, UINT64_MAX)
               ? "it did not respond within two seconds (versions before 0.6.0 do not support this "
                 "request)"
               : "it cannot be reached";
}

static void append_member(const api_t *self, const Quoral__ConfigurationMember *member,
                          const bytes_t *text, buf_t *out)
{
    buf_t fields = {0};
    buf_field_u64(&fields, PB_NATIVE_MEMBER_OVERVIEW_ID, member->id);
    buf_field_bytes(&fields, PB_NATIVE_MEMBER_OVERVIEW_NAME, slice_str(member->name));
    for (size_t i = 0; i < member->n_client_urls; i++) {
        buf_field_bytes(&fields, PB_NATIVE_MEMBER_OVERVIEW_CLIENT_URLS,
                        slice_str(member->client_urls[i]));
    }
    buf_field_u64(&fields, PB_NATIVE_MEMBER_OVERVIEW_IS_LEARNER, member->learner);
    if (text) {
        buf_append(&fields, bytes_slice(text).data, bytes_len(text));
    } else {
        buf_field_bytes(&fields, PB_NATIVE_MEMBER_OVERVIEW_MISSING,
                        slice_str(why_missing(self, member)));
    }
    buf_field_bytes(out, PB_NATIVE_OVERVIEW_RESPONSE_MEMBERS, buf_slice(&fields));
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
    for (size_t i = 0; members && i < members->n_members; i++) {
        const Quoral__ConfigurationMember *member = members->members[i];
        if (!call->member_id || call->member_id == member->id) {
            append_member(self, member, text_of(overview, member->id), &out);
        }
    }
    if (!members) {
        append_member(self, &me, text_of(overview, me.id), &out);
    }
    api_answer_buf(self, call, &out);
}
