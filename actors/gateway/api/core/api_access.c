/* Authentication and authorization. They are enabled if the newest view says so.
 *
 * - Methods that need a known user or root are checked when the request arrives.
 * - Reads are checked against the view that they read from, so they never reveal more than was permitted at its
 *   revision.
 * - Writes are checked here, and again when they are applied. */
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"

static const rights_t *rights_of(const shared_t *rights)
{
    return shared_object(rights);
}

/* ---- authentication ---- */

api_error_t api_identify(api_t *self, const call_t *call, const rights_t *rights, principal_t *who)
{
    caller_t *caller = call->caller;
    denial_t *denial = &self->core->users.denial;
    denial->need = DENIAL_ROOT;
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
    *who = (principal_t){.user = bytes_slice(caller->user), .revision = revision, .denial = denial};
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
        if (caller->key_generation) {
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

/* A member publishes its client URLs through the log once it has a leader. If they are in its store, so are all earlier
 * changes of users. Its name proves nothing, because a new log starts with the names from --initial-cluster.
 *
 * A restarted member knows the users that it knew before, even without a leader. Reads from its store are checked
 * against those. */
bool api_knows_users(const api_t *self)
{
    const Quoral__Configuration *members = self->members;
    const Quoral__ConfigurationMember *me =
        members ? configuration_member(members, self->cfg.member_id) : NULL;
    return self->rights || (self->store && me && me->n_client_urls > 0);
}

void api_keep_token(api_t *self, slice_t token, uint64_t now_us)
{
    (void)tokens_find(self->core->users.tokens, token, now_us);
}

/* ---- admission ---- */

void api_log_refusal(api_t *self, const refusal_t *refusal, uint64_t now_us)
{
    refusals_add(&self->core->users.refusals, refusal, now_us);
}

/* An expired token is not logged, because its client just logs in again. */
void api_log_denied(api_t *self, const call_t *call, api_error_t error, const denial_t *denial)
{
    if (error != API_PERMISSION_DENIED && error != API_USER_EMPTY && error != API_USER_NOT_FOUND &&
        error != API_CREDENTIAL_REFUSED && error != API_CREDENTIAL_EXPIRED) {
        return;
    }
    bytes_t *address = api_address(self, call);
    refusal_t refusal = {.user = bytes_slice(call->caller ? call->caller->user : NULL),
                         .address = bytes_slice(address),
                         .method = method_info(call->method)->path,
                         .error = error,
                         .denial = denial};
    /* The caller of an expired key has no user, only the name of the key, which no command shows. */
    const user_credential_t *expired =
        error == API_CREDENTIAL_EXPIRED && call->caller && self->rights
            ? rights_find_credential(rights_of(self->rights), bytes_slice(call->caller->name))
            : NULL;
    if (expired) {
        refusal.user = expired->user;
        refusal.credential = expired->names[CREDENTIAL_BY_ID];
    }
    api_log_refusal(self, &refusal, self->now_us);
    bytes_unref(&address);
}

/* Returns true if a change that this member has not applied yet could lift the refusal. With --secret, authentication
 * cannot be disabled. */
static bool may_be_outdated(const api_t *self, int error)
{
    return error == API_PERMISSION_DENIED || error == API_USER_NOT_FOUND ||
           (error == API_USER_EMPTY && !self->cfg.secret);
}

void api_deny(api_t *self, call_t *call, api_error_t error)
{
    if (may_be_outdated(self, (int)error) && method_takes_one_message(call->method) &&
        api_recheck_request(self, call)) {
        return;
    }
    api_log_denied(self, call, error, &self->core->users.denial);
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

bool api_accept_result(api_t *self, call_t *call, int rc)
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
    return api_accept_result(self, call, rc);
}

bool api_may_delete(api_t *self, call_t *call, const delete_range_request_t *range)
{
    mvcc_interval_t keys = {.key = range->key, .range_end = range->range_end};
    principal_t who;
    int rc = 0;
    if (must_check(self, call, &who, &rc) && rc == 0) {
        rc = (int)rights_check_delete(rights_of(self->rights), &who, &keys, range->prev_kv);
    }
    return api_accept_result(self, call, rc);
}

bool api_may_txn(api_t *self, call_t *call, const Etcdserverpb__TxnRequest *txn)
{
    principal_t who;
    int rc = 0;
    if (must_check(self, call, &who, &rc) && rc == 0) {
        rc = rights_check_txn(rights_of(self->rights), &who, NULL, txn);
    }
    return api_accept_result(self, call, rc);
}

bool api_may_restore(api_t *self, call_t *call, const restore_request_t *restore)
{
    principal_t who;
    int rc = 0;
    if (must_check(self, call, &who, &rc) && rc == 0) {
        rc = rights_check_restoration(rights_of(self->rights), &who, NULL, restore);
    }
    return api_accept_result(self, call, rc);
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
        return api_accept_result(self, call, (int)api_resolve_key(self, call));
    }
    const rights_t *rights = rights_of(self->view->rights);
    principal_t who;
    int rc = (int)api_identify(self, call, rights, &who);
    rc = rc ? rc : check_read(self, call, rights, &who);
    /* Admission has not waited for the token's login if authentication was still disabled here. */
    bool awaits_login = rc == API_INVALID_AUTH_TOKEN && !call->caller->confirmed_index &&
                        tokens_index(self->core->users.tokens, bytes_slice(call->caller->token)) >
                            self->applied_index;
    return !((awaits_login || may_be_outdated(self, rc)) && api_recheck_read(self, call)) &&
           api_accept_result(self, call, rc);
}

static int check_watch(api_t *self, const call_t *call, const mvcc_interval_t *keys)
{
    principal_t who;
    int rc = 0;
    if (must_check(self, call, &who, &rc) && rc == 0) {
        rc = (int)rights_check(rights_of(self->rights), &who, ACCESS_READ, keys);
    }
    return rc;
}

/* A token suggests that authentication has just been enabled. That change would end the watch before its login is
 * applied. */
bool api_catches_up_to_watch(api_t *self, call_t *call, slice_t key, slice_t range_end)
{
    const mvcc_interval_t keys = {.key = key, .range_end = range_end};
    bool is_doubtful = self->rights ? may_be_outdated(self, check_watch(self, call, &keys))
                                    : call->caller && call->caller->token;
    return is_doubtful && api_recheck_request(self, call);
}

api_error_t api_may_watch(api_t *self, const call_t *call, const mvcc_interval_t *keys)
{
    api_error_t error = (api_error_t)check_watch(self, call, keys);
    api_log_denied(self, call, error, &self->core->users.denial);
    return error;
}

/* ---- changes of users and roles ---- */

void api_review_calls(api_t *self)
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
        api_review_calls(self);
    }
}

void api_access_deinit(api_t *self)
{
    shared_unref(&self->rights);
    refusals_deinit(&self->core->users.refusals);
    key_usage_deinit(&self->core->users.usage_changes);
    tokens_destroy(&self->core->users.tokens);
    free(self->core->users.held);
}
