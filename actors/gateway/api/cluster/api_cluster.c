/* The Cluster service. A change of the members is proposed once the rules for a
 * running cluster allow it; the leader checks it against the newest configuration. Every
 * answer lists the members as applied here, which is what clients may rely upon, the change included.
 * Headers carry no revision. */
#include "actors/gateway/api/cluster/api_cluster.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "net/member_id.h"

static void append_texts(buf_t *out, uint32_t field, char *const *texts, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        buf_field_bytes(out, field, slice_str(texts[i]));
    }
}

static void append_member_fields(buf_t *out, const Quoral__ConfigurationMember *member)
{
    buf_field_u64(out, PB_MEMBER_ID, member->id);
    if (member->name[0]) {
        buf_field_bytes(out, PB_MEMBER_NAME, slice_str(member->name));
    }
    append_texts(out, PB_MEMBER_PEER_URLS, member->peer_urls, member->n_peer_urls);
    append_texts(out, PB_MEMBER_CLIENT_URLS, member->client_urls, member->n_client_urls);
    buf_field_u64(out, PB_MEMBER_IS_LEARNER, member->learner);
}

static void append_member(buf_t *out, uint32_t field, const Quoral__ConfigurationMember *member)
{
    buf_t one = {0};
    append_member_fields(&one, member);
    buf_field_bytes(out, field, buf_slice(&one));
    buf_deinit(&one);
}

/* ---- the answer: the members, with whatever the change has made of them ---- */

void api_on_member_list(api_t *self, call_t *call, request_t *request)
{
    /* etcd's clients replace their endpoints with a linearizable list, and would lose the healthy cluster. */
    if (self->conflict && request->is_linearizable) {
        api_fail(self, call, API_UNHEALTHY);
        return;
    }
    api_read_soon(self, call, !request->is_linearizable);
}

_Static_assert(PB_MEMBER_REMOVE_RESPONSE_MEMBERS == PB_MEMBER_LIST_RESPONSE_MEMBERS &&
                   PB_MEMBER_UPDATE_RESPONSE_MEMBERS == PB_MEMBER_LIST_RESPONSE_MEMBERS &&
                   PB_MEMBER_PROMOTE_RESPONSE_MEMBERS == PB_MEMBER_LIST_RESPONSE_MEMBERS,
               "one code path serves these messages");

void api_members_read(api_t *self, call_t *call)
{
    Quoral__Configuration *members = NULL;
    int rc = members_read(&members, self->view->reader);
    if (rc < 0) {
        api_broken(self, rc);
        return;
    }
    buf_t out = {0};
    bool is_add = call->method == METHOD_MEMBER_ADD;
    header_append(&self->header, &out, 0, self->role.term);
    if (is_add) {
        buf_field_bytes(&out, PB_MEMBER_ADD_RESPONSE_MEMBER, bytes_slice(call->request));
    }
    for (size_t i = 0; i < members->n_members; i++) {
        if (!self->is_removed || members->members[i]->id != self->cfg.member_id) {
            append_member(&out,
                          is_add ? PB_MEMBER_ADD_RESPONSE_MEMBERS : PB_MEMBER_LIST_RESPONSE_MEMBERS,
                          members->members[i]);
        }
    }
    members_free(&members);
    api_answer_buf(self, call, &out);
}

/* ---- changes that could cost the quorum ---- */

enum { HEALTHY_US = 5 * 1000 * 1000 }; /* reached for that long without a break, as etcd */

static uint64_t healthy_since(const api_t *self)
{
    return self->now_us > HEALTHY_US ? self->now_us - HEALTHY_US : 0;
}

/* The new member counts as not started and not reached. From one member to two there is no other way. */
static api_error_t api_may_add(const api_t *self, bool is_learner)
{
    if (!self->cfg.strict_reconfig) {
        return API_NONE;
    }
    voters_t voters = api_count_voters(self, 0, healthy_since(self));
    bool is_second = voters.all == 1;
    bool is_started = voters.started >= api_quorum(voters.all + 1) || (is_second && voters.started);
    if (!is_learner && !is_started) {
        return API_MEMBER_NOT_ENOUGH_STARTED;
    }
    return !is_second && voters.reached < api_quorum(voters.all + 1) ? API_UNHEALTHY : API_NONE;
}

static api_error_t api_may_remove(const api_t *self, uint64_t id)
{
    const Quoral__ConfigurationMember *member =
        self->members ? configuration_member(self->members, id) : NULL;
    if (!self->cfg.strict_reconfig || (member && member->learner)) {
        return API_NONE;
    }
    voters_t rest = api_count_voters(self, id, 0);
    if (rest.started < api_quorum(rest.all)) {
        return API_MEMBER_NOT_ENOUGH_STARTED;
    }
    if (!api_reaches(self, id, UINT64_MAX)) {
        return API_NONE; /* it is down: no part of what works now */
    }
    voters_t voters = api_count_voters(self, 0, healthy_since(self));
    return voters.reached < 1 + api_quorum(voters.all - 1) ? API_UNHEALTHY : API_NONE;
}

/* The learner counts as started. Whether it is one, the leader says. */
static api_error_t api_may_promote(const api_t *self, uint64_t id)
{
    const Quoral__ConfigurationMember *member =
        self->members ? configuration_member(self->members, id) : NULL;
    if (!self->cfg.strict_reconfig || !member || !member->learner) {
        return API_NONE;
    }
    voters_t voters = api_count_voters(self, 0, 0);
    return voters.started + 1 < api_quorum(voters.all + 1) ? API_MEMBER_NOT_ENOUGH_STARTED
                                                           : API_NONE;
}

/* ---- changes ---- */

void api_propose_membership(api_t *self, call_t *call, Quoral__MembershipChange *change)
{
    change->origin = self->cfg.origin;
    change->request_id = api_request_id(self, call);
    uint8_t *room = NULL;
    bytes_t *payload = bytes_alloc(quoral__membership_change__get_packed_size(change), &room);
    quoral__membership_change__pack(change, room);
    api_propose_change(self, call, &payload);
}

static void propose(api_t *self, call_t *call, Quoral__MembershipChange__Kind kind,
                    Quoral__ConfigurationMember *member)
{
    Quoral__MembershipChange change = QUORAL__MEMBERSHIP_CHANGE__INIT;
    change.kind = kind;
    change.member = member;
    call->member_id = member->id;
    api_propose_membership(self, call, &change);
}

/* As terminated texts. NULL: they are no URLs, or more than any member has. */
static char **copy_urls(const member_request_t *request, size_t *count)
{
    size_t bytes = 0;
    *count = 0;
    if (request->url_count > LIMIT_URLS) {
        return NULL;
    }
    for (size_t i = 0; i < request->url_count; i++) {
        bytes += request->urls[i].len;
        if (request->urls[i].len && memchr(request->urls[i].data, 0, request->urls[i].len)) {
            return NULL;
        }
    }
    if (bytes > LIMIT_PEER_URLS_BYTES) {
        return NULL;
    }
    char **urls = xcalloc(request->url_count + 1, sizeof *urls);
    for (; *count < request->url_count; (*count)++) {
        const slice_t *url = &request->urls[*count];
        urls[*count] = xcalloc(url->len + 1, 1);
        if (url->len) {
            memcpy(urls[*count], url->data, url->len);
        }
    }
    return urls;
}

static void free_urls(char **urls, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        free(urls[i]);
    }
    free(urls);
}

/* Known to all by its URLs and the second in which it is added. */
static uint64_t make_id(const api_t *self, const urls_t *urls)
{
    char second[24];
    uint64_t unix_us = self->now_us + wall_clock_offset_us(&self->cfg.clock, self->now_us);
    snprintf(second, sizeof second, "%" PRIu64, unix_us / 1000000);
    return member_id(urls, second);
}

static bytes_t *encode_member(const Quoral__ConfigurationMember *member)
{
    buf_t out = {0};
    append_member_fields(&out, member);
    bytes_t *encoded = buf_bytes(&out);
    buf_deinit(&out);
    return encoded;
}

static void add(api_t *self, call_t *call, const urls_t *urls, bool is_learner)
{
    api_error_t error = api_may_add(self, is_learner);
    if (error) {
        api_fail(self, call, error);
        return;
    }
    char *texts[LIMIT_URLS];
    for (size_t i = 0; i < urls->count; i++) {
        texts[i] = urls->items[i].text;
    }
    Quoral__ConfigurationMember member = QUORAL__CONFIGURATION_MEMBER__INIT;
    member.id = make_id(self, urls);
    member.learner = is_learner;
    member.n_peer_urls = urls->count;
    member.peer_urls = texts;
    call->request = encode_member(&member);
    propose(self, call, QUORAL__MEMBERSHIP_CHANGE__KIND__ADD, &member);
}

void api_on_member_add(api_t *self, call_t *call, request_t *request)
{
    size_t count = 0;
    char **texts = copy_urls(&request->member, &count);
    urls_t urls = {0};
    char *error = texts ? urls_parse_each(&urls, (const char *const *)texts, count) : NULL;
    if (!texts || error) {
        api_fail(self, call, API_MEMBER_BAD_URLS);
    } else {
        add(self, call, &urls, request->member.is_learner);
    }
    free(error);
    urls_deinit(&urls);
    free_urls(texts, count);
}

/* The URLs are taken as they are, as etcd does. */
void api_on_member_update(api_t *self, call_t *call, request_t *request)
{
    size_t count = 0;
    char **texts = copy_urls(&request->member, &count);
    if (!texts || request->member.id == 0) {
        api_fail(self, call, texts ? API_MEMBER_NOT_FOUND : API_MEMBER_BAD_URLS);
        free_urls(texts, count);
        return;
    }
    Quoral__ConfigurationMember member = QUORAL__CONFIGURATION_MEMBER__INIT;
    member.id = request->member.id;
    member.n_peer_urls = count;
    member.peer_urls = texts;
    propose(self, call, QUORAL__MEMBERSHIP_CHANGE__KIND__UPDATE, &member);
    free_urls(texts, count);
}

/* Of the member with this id, unless there is an error already. */
static void change_by_id(api_t *self, call_t *call, uint64_t id,
                         Quoral__MembershipChange__Kind kind, api_error_t error)
{
    Quoral__ConfigurationMember member = QUORAL__CONFIGURATION_MEMBER__INIT;
    member.id = id;
    if (!error && id == 0) { /* no member has it; to the leader it would make no sense */
        error = API_MEMBER_NOT_FOUND;
    }
    if (error) {
        api_fail(self, call, error);
    } else {
        propose(self, call, kind, &member);
    }
}

void api_on_member_remove(api_t *self, call_t *call, request_t *request)
{
    change_by_id(self, call, request->number, QUORAL__MEMBERSHIP_CHANGE__KIND__REMOVE,
                 api_may_remove(self, request->number));
}

void api_on_member_promote(api_t *self, call_t *call, request_t *request)
{
    change_by_id(self, call, request->number, QUORAL__MEMBERSHIP_CHANGE__KIND__PROMOTE,
                 api_may_promote(self, request->number));
}

bool api_change_applied(api_t *self, call_t *call)
{
    api_end_request(self, call);
    call_set_effect(call, EFFECT_APPLIED); /* a removed member gets no result */
    api_read_soon(self, call, true);       /* applied here, it is in the next view */
    return true;
}

void api_on_removed(api_t *self)
{
    size_t at = 0;
    call_t *call = NULL;
    while ((call = api_next_call(self, &at))) {
        if (call->method == METHOD_MEMBER_REMOVE && call->proposal &&
            call->member_id == self->cfg.member_id) {
            bytes_unref(&call->proposal);
            api_change_applied(self, call);
        }
    }
}
