/* Authentication and authorization. They are enabled if the newest view says so.
 *
 * - Methods that need a known user or root are checked when the request arrives.
 * - Reads are checked against the view that they read from, so they never reveal more than was permitted at its
 *   revision.
 * - Writes are checked here, and again when they are applied.
 *
 * A request is held if its user cannot be identified yet: its token comes from a login that this member has not
 * applied, or the store is not open and no later check would catch the request.
 *
 * A JWT with an auth revision that this member has not reached may come from a member that is further ahead, or from
 * another history, such as the cluster before a restore. A read index tells the two apart: the request is held until
 * the member reaches the token's revision or has applied that index, and in the second case it is refused. */
#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"
#include "actors/gateway/api/local_calls.h"
#include "base/xalloc.h"
#include "store/mvcc/mvcc_auth.h"

static const rights_t *rights_of(const shared_t *rights)
{
    return shared_object(rights);
}

/* ---- authentication ---- */

/* Credentials are kept even while authentication is disabled, because it may be enabled during a stream. */
void api_note_caller(call_t *call, const api_call_t *info)
{
    if (info->local) {
        call->is_own = info->local->is_own;
        call->caller = caller_ref(info->local->caller);
    } else if (info->token.data || info->common_name) {
        call->caller = caller_new(info->token, info->common_name);
    }
}

api_error_t api_identify(api_t *self, const call_t *call, const rights_t *rights, principal_t *who)
{
    caller_t *caller = call->caller;
    *who = (principal_t){0};
    api_error_t error = api_resolve_key(self, call);
    if (error) {
        return error;
    }
    if (!caller || !(caller->token || caller->user)) { /* a held anonymous call has neither */
        return API_NONE;
    }
    uint64_t revision = rights_revision(rights);
    if (caller->token) {
        token_owner_t owner =
            tokens_find(self->core->users.tokens, bytes_slice(caller->token), self->now_us);
        if (!owner.user) {
            return API_INVALID_AUTH_TOKEN;
        }
        if (owner.revision != TOKEN_ANY_REVISION && owner.revision > revision) {
            return API_AUTH_OLD_REVISION; /* as in etcd; clients log in again */
        }
        bytes_t *user = bytes_ref(owner.user);
        bytes_unref(&caller->user);
        caller->user = user;
        revision = owner.revision == TOKEN_ANY_REVISION ? revision : owner.revision;
    }
    if (caller->revision != revision) {
        caller->revision = revision;
        bytes_unref(&caller->header_fields);
    }
    *who = (principal_t){.user = bytes_slice(caller->user), .revision = revision};
    return API_NONE;
}

bytes_t *api_address(const api_t *self, const call_t *call)
{
    if (call->caller && call->caller->address) {
        return bytes_ref(call->caller->address);
    }
    if (!self->sink.address || call->local) {
        return NULL;
    }
    buf_t text = {0};
    self->sink.address(self->sink.context, call->id, &text);
    bytes_t *address = text.len ? buf_bytes(&text) : NULL;
    buf_deinit(&text);
    return address;
}

slice_t api_caller_fields(api_t *self, const call_t *call)
{
    caller_t *caller = call->caller;
    if (!caller || caller->revision == 0) {
        return slice(NULL, 0);
    }
    if (!caller->address) {
        caller->address = api_address(self, call);
    }
    if (!caller->header_fields) {
        buf_t fields = {0};
        buf_field_bytes(&fields, OP_HEADER_USER, bytes_slice(caller->user));
        buf_field_u64(&fields, OP_HEADER_AUTH_REVISION, caller->revision);
        if (caller->address) {
            buf_field_bytes(&fields, OP_HEADER_ADDRESS, bytes_slice(caller->address));
        }
        if (caller->key_revision) {
            buf_field_bytes(&fields, OP_HEADER_CREDENTIAL, slice_str(caller->credential_id));
        }
        caller->header_fields = buf_bytes(&fields);
        buf_deinit(&fields);
    }
    return bytes_slice(caller->header_fields);
}

bool api_enforces_users(const api_t *self)
{
    return self->rights || self->cfg.secret;
}

shared_t *api_rights(const api_t *self)
{
    return self->rights;
}

int api_catch_up(api_t *self, int64_t revision)
{
    if (!self->store) {
        return API_IS_BEHIND;
    }
    if (self->revision >= revision) {
        return 0;
    }
    self->core->view_stale = true;
    int rc = api_refresh_view(self);
    if (self->core->calls.count == 0) {
        view_unref(&self->view); /* an idle gateway would keep the snapshot's files forever */
    }
    return rc < 0 ? rc : self->revision < revision ? API_IS_BEHIND : 0;
}

/* A member publishes its client URLs through the log once it has a leader. If they are in its store, so are all earlier
 * changes of users. Its name proves nothing, because a new log starts with the names from --initial-cluster.
 *
 * A restarted member knows the users that it knew before, even without a leader. Reads from its store are checked
 * against those. */
bool api_knows_users(const api_t *self)
{
    const Quoral__Configuration *members = self->members;
    const Quoral__ConfigurationMember *me =
        members ? members_find(members, self->cfg.member_id) : NULL;
    return self->rights || (self->store && me && me->n_client_urls > 0);
}

void api_keep_token(api_t *self, slice_t token, uint64_t now_us)
{
    (void)tokens_find(self->core->users.tokens, token, now_us);
}

/* ---- admission ---- */

/* Logs a denied request. An expired token is not logged, because its client just logs in again. */
static void log_refusal(api_t *self, const call_t *call, api_error_t error)
{
    if (error != API_PERMISSION_DENIED && error != API_USER_EMPTY && error != API_USER_NOT_FOUND &&
        error != API_CREDENTIAL_REFUSED && error != API_CREDENTIAL_EXPIRED) {
        return;
    }
    bytes_t *address = api_address(self, call);
    const refusal_t refusal = {.user = bytes_slice(call->caller ? call->caller->user : NULL),
                               .address = bytes_slice(address),
                               .kind = call->method,
                               .method = method_info(call->method)->path,
                               .error = api_error_text(error)};
    refusals_add(&self->core->users.refusals, &refusal, self->now_us);
    bytes_unref(&address);
}

void api_deny(api_t *self, call_t *call, api_error_t error)
{
    log_refusal(self, call, error);
    api_fail(self, call, error);
}

static bool admits(api_t *self, call_t *call, need_t needs)
{
    const rights_t *rights = rights_of(self->rights);
    principal_t who;
    api_error_t error = api_identify(self, call, rights, &who);
    if (!error) {
        error = needs == NEEDS_ROOT ? rights_check_root(rights, &who)
                                    : rights_check_authenticated(rights, &who);
    }
    if (error) {
        api_deny(self, call, error);
        return false;
    }
    call->is_permitted = true;
    return true;
}

bool api_admits(api_t *self, call_t *call)
{
    need_t needs = call->ops->needs;
    bool by_name = needs == NEEDS_USER || needs == NEEDS_ROOT;
    return !by_name || call->is_own || admits(self, call, needs);
}

bool api_admits_root(api_t *self, call_t *call)
{
    return call->is_own || admits(self, call, NEEDS_ROOT);
}

/* Returns true if `rc` is 0. An api_error_t fails the call, and a value below 0 stops the node. */
static bool accept_result(api_t *self, call_t *call, int rc)
{
    if (rc < 0) {
        api_broken(self, rc);
    } else if (rc) {
        api_deny(self, call, (api_error_t)rc);
    }
    return rc == 0;
}

/* ---- writes ---- */

/* Returns true if the call's permissions must be checked. Sets *rc to 0, or to the error for an invalid token. */
static bool must_check(api_t *self, const call_t *call, principal_t *who, int *rc)
{
    bool must = self->rights && !call->is_own;
    *rc = must ? (int)api_identify(self, call, rights_of(self->rights), who) : 0;
    return must;
}

bool api_may_put(api_t *self, call_t *call, const put_request_t *put)
{
    principal_t who;
    int rc = 0;
    if (must_check(self, call, &who, &rc) && rc == 0) {
        rc = rights_check_put(rights_of(self->rights), &who, NULL, put->key, put->lease,
                              put->prev_kv);
    }
    return accept_result(self, call, rc);
}

bool api_may_delete(api_t *self, call_t *call, const delete_range_request_t *range)
{
    mvcc_interval_t keys = {.key = range->key, .range_end = range->range_end};
    principal_t who;
    int rc = 0;
    if (must_check(self, call, &who, &rc) && rc == 0) {
        rc = (int)rights_check_delete(rights_of(self->rights), &who, &keys, range->prev_kv);
    }
    return accept_result(self, call, rc);
}

bool api_may_txn(api_t *self, call_t *call, const Etcdserverpb__TxnRequest *txn)
{
    principal_t who;
    int rc = 0;
    if (must_check(self, call, &who, &rc) && rc == 0) {
        rc = rights_check_txn(rights_of(self->rights), &who, NULL, txn);
    }
    return accept_result(self, call, rc);
}

bool api_may_restore(api_t *self, call_t *call, const restore_request_t *restore)
{
    principal_t who;
    int rc = 0;
    if (must_check(self, call, &who, &rc) && rc == 0) {
        rc = rights_check_restoration(rights_of(self->rights), &who, NULL, restore);
    }
    return accept_result(self, call, rc);
}

/* Keepalives do not go through the log, so this is their only check. */
bool api_may_keep_alive(api_t *self, call_t *call, int64_t lease)
{
    principal_t who;
    int rc = api_refresh_view(self);
    if (rc == 0 && self->view->rights) {
        const rights_t *rights = rights_of(self->view->rights);
        rc = (int)api_identify(self, call, rights, &who);
        rc = rc ? rc : rights_check_lease(rights, &who, ACCESS_WRITE, self->view->reader, lease);
    }
    return accept_result(self, call, rc);
}

/* ---- reads ---- */

int api_check_read_range(const api_t *self, const call_t *call, const rights_t *rights,
                         const principal_t *who)
{
    (void)self;
    const mvcc_interval_t keys = {.key = call->range.key, .range_end = call->range.range_end};
    return (int)rights_check(rights, who, ACCESS_READ, &keys);
}

/* A NEEDS_RIGHTS method without a `check_read` hook may not read. */
static int check_read(const api_t *self, const call_t *call, const rights_t *rights,
                      const principal_t *who)
{
    if (call->ops->check_read) {
        return call->ops->check_read(self, call, rights, who);
    }
    switch (call->ops->needs) {
    case NEEDS_NOTHING: return 0;
    case NEEDS_USER: return call->is_permitted ? 0 : (int)rights_check_authenticated(rights, who);
    case NEEDS_ROOT: return call->is_permitted ? 0 : (int)rights_check_root(rights, who);
    default: return API_PERMISSION_DENIED;
    }
}

bool api_may_read(api_t *self, call_t *call)
{
    if (call->is_own || call->ops->needs == NEEDS_NOTHING || !self->view->rights) {
        return accept_result(self, call, (int)api_resolve_key(self, call));
    }
    const rights_t *rights = rights_of(self->view->rights);
    principal_t who;
    int rc = (int)api_identify(self, call, rights, &who);
    return accept_result(self, call, rc ? rc : check_read(self, call, rights, &who));
}

api_error_t api_may_watch(api_t *self, const call_t *call, const mvcc_interval_t *keys)
{
    principal_t who;
    int rc = 0;
    if (must_check(self, call, &who, &rc) && rc == 0) {
        rc = (int)rights_check(rights_of(self->rights), &who, ACCESS_READ, keys);
    }
    log_refusal(self, call, (api_error_t)rc);
    return (api_error_t)rc;
}

/* ---- held requests ---- */

static bool is_ahead(const api_t *self, const call_t *call)
{
    const bytes_t *token = call->caller ? call->caller->token : NULL;
    return self->rights && token &&
           tokens_index(self->core->users.tokens, bytes_slice(token)) > self->applied_index;
}

/* A stream that has already started cannot wait for a read index, because it uses the call lists itself. Its token was
 * confirmed with its first request, unless authentication was still disabled then. */
static bool needs_read_index(const api_t *self, const call_t *call)
{
    const caller_t *caller = call->caller;
    if (!self->rights || !caller || caller->is_member_current || call->state) {
        return false;
    }
    if (caller->name && api_resolve_key(self, call) == API_CREDENTIAL_REFUSED) {
        return !call->has_taken_request; /* another member may just have created the credential */
    }
    return caller->token && call->ops->needs != NEEDS_NOTHING &&
           tokens_revision(self->core->users.tokens, bytes_slice(caller->token)) >
               rights_revision(rights_of(self->rights));
}

/* Anonymous reads and writes need not be held. They wait for the store anyway, and are checked then. */
static bool needs_store(const api_t *self, const call_t *call)
{
    need_t needs = call->ops->needs;
    return !self->store && !call->is_own &&
           (call->caller || needs == NEEDS_USER || needs == NEEDS_ROOT);
}

/* Whether the call's requests must be held. Asks for a read index if the wait depends on one. */
static bool must_wait(api_t *self, call_t *call)
{
    if (needs_read_index(self, call)) {
        if (!call->list) {
            api_read_soon(self, call, false);
        }
        return true;
    }
    if (api_resolve_key(self, call) == API_NOT_SECURED) {
        return !self->store ||
               !call->ops->while_joining; /* status requests get the reason at once */
    }
    return api_awaits_level(self, call) ||
           (call->ops->needs != NEEDS_NOTHING && (needs_store(self, call) || is_ahead(self, call)));
}

bool api_holds(api_t *self, call_t *call, bytes_t **message_p)
{
    bool has_held = call->caller && call->caller->held_count;
    if (!has_held && !must_wait(self, call)) {
        return false;
    }
    if (!call->caller) {
        call->caller = caller_new(slice(NULL, 0), NULL);
    }
    caller_t *caller = call->caller;
    size_t bytes = bytes_len(*message_p);
    /* Any client can forge a token that waits. */
    if (!api_may_keep(self, call, bytes)) {
        return true;
    }
    if (caller->held_count == LIMIT_REQUESTS_HELD) {
        api_fail(self, call, API_TOO_MANY_REQUESTS);
        return true;
    }
    api_hold(self, call, API_SHARE_HELD, call->shares[API_SHARE_HELD] + bytes);
    caller->held =
        xgrow(caller->held, &caller->held_capacity, caller->held_count + 1, sizeof(bytes_t *));
    caller->held[caller->held_count++] = bytes_take(message_p);
    if (!has_held) {
        access_state_t *users = &self->core->users;
        users->held =
            xgrow(users->held, &users->held_capacity, users->held_count + 1, sizeof(uint64_t));
        users->held[users->held_count++] = call->id;
        api_set_timeout(self, call, self->now_us);
    }
    return true;
}

void api_drop_caller(call_t *call)
{
    caller_t *caller = call->caller;
    while (caller && caller->held_count) {
        bytes_t *message = caller->held[--caller->held_count];
        method_release_request(call->method, &message);
    }
    caller_unref(&call->caller);
}

/* Dispatches the call's held requests. Any of them may end the call. */
static void take_held(api_t *self, uint64_t id)
{
    call_t *call = id_map_get(&self->core->calls, id);
    bytes_t **messages = call->caller->held;
    size_t count = call->caller->held_count;
    method_t method = call->method;
    bool is_stream = method_info(method)->type == RPC_BIDI_STREAM;
    call->caller->held = NULL;
    call->caller->held_count = call->caller->held_capacity = 0;
    if (is_stream) {
        api_clear_timeout(self, call);
    }
    if (call->list == &self->core->level_waiters || !call->state) {
        /* It may still be waiting for a read index that it no longer needs. */
        call_list_leave(call);
        call->read_index = 0;
    }
    api_hold(self, call, API_SHARE_HELD, 0);
    for (size_t i = 0; i < count; i++) {
        if ((call = id_map_get(&self->core->calls, id))) {
            api_take_request(self, call, &messages[i]);
        }
        method_release_request(method, &messages[i]);
    }
    free(messages);
    call = id_map_get(&self->core->calls, id);
    if (call && call->half_closed && call->ops->half_closed) {
        call->ops->half_closed(self, call);
    }
}

void api_resume_held(api_t *self)
{
    access_state_t *users = &self->core->users;
    size_t count = users->held_count;
    uint64_t *ids = xmemdup(users->held, count * sizeof *ids);
    users->held_count = 0;
    for (size_t i = 0; i < count; i++) {
        call_t *call = id_map_get(&self->core->calls, ids[i]);
        if (call && must_wait(self, call)) {
            users->held[users->held_count++] = ids[i];
        } else if (call) {
            take_held(self, ids[i]);
        }
    }
    free(ids);
}

/* ---- changes of users and roles ---- */

/* Reuses the previous view's rights unless the auth revision has changed. */
int api_read_rights(api_t *self)
{
    access_state_t *users = &self->core->users;
    auth_state_t state;
    int rc = mvcc_auth_state(self->view->reader, &state);
    if (rc < 0) {
        return rc;
    }
    users->may_be_enabled = state.revision > 1 || state.is_enabled;
    if (!state.is_enabled) {
        shared_unref(&self->rights);
    } else if (!self->rights || rights_revision(rights_of(self->rights)) != state.revision) {
        shared_unref(&self->rights);
        rc = rights_read(self->view->reader, &self->rights);
    }
    self->view->rights = self->rights ? shared_ref(self->rights) : NULL;
    return rc;
}

static void review_calls(api_t *self)
{
    self->core->users.notified_revision =
        self->rights ? rights_revision(rights_of(self->rights)) : 0;
    api_review_keys(self);
    api_notify(self, API_EVENT_RIGHTS);
}

void api_review_calls_at(api_t *self, int64_t revision)
{
    if (!self->rights) {
        return;
    }
    bool may_have_changed =
        revision > api_newest_revision(self) || api_has_missed_announcement(self);
    int rc = may_have_changed ? api_catch_up(self, revision) : 0;
    if (rc < 0) {
        api_broken(self, rc);
    } else if (self->rights &&
               rights_revision(rights_of(self->rights)) != self->core->users.notified_revision) {
        review_calls(self);
    }
}

void api_on_users(api_t *self, uint64_t index)
{
    if (!self->store) {
        return; /* this is called again after RESTORED */
    }
    self->core->users.index = index;
    self->core->users.may_be_enabled = true;
    self->core->view_stale = true;
    int rc = api_refresh_view(self);
    if (rc < 0) {
        api_broken(self, rc);
        return;
    }
    review_calls(self);
    if (self->core->users.held_count) {
        api_resume_held(self);
    }
}

void api_access_deinit(api_t *self)
{
    shared_unref(&self->rights);
    refusals_deinit(&self->core->users.refusals);
    tokens_destroy(&self->core->users.tokens);
    free(self->core->users.held);
}
