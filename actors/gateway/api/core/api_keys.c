/* With --secret, a client is known by its key (docs/internals/design.md). The key is looked up before each request
 * reaches its handler, and for all running calls whenever users change or a credential expires. */
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"
#include "actors/gateway/api/key_user.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"

enum {
    EXPIRY_POLL_S = 60, /* the wall clock may jump while the gateway is idle */
    USAGE_INTERVAL_US =
        200000 /* usage shares its credit with the clients' requests for the overview */
};

bool api_has_secret(const api_t *self)
{
    return self->cfg.secret != NULL;
}

bool api_awaits_secret(const api_t *self)
{
    return self->cfg.secret && !key_user_is_secured(self->cfg.secret, self->rights);
}

api_error_t api_check_key(const api_t *self, const bytes_t *common_name)
{
    const user_credential_t *found = NULL;
    return self->cfg.secret
               ? key_user_find(self->cfg.secret, self->rights, bytes_slice(common_name), &found)
               : API_NONE;
}

api_error_t api_resolve_key(const api_t *self, const call_t *call)
{
    const cluster_secret_t *secret = self->cfg.secret;
    caller_t *caller = call->caller;
    if (!secret || call->is_own || (call->ops && call->ops->is_public)) {
        return API_NONE;
    }
    if (api_needs_login(self, call)) {
        return api_resolve_login(self, call);
    }
    if (!caller) {
        return api_check_key(self, NULL);
    }
    uint64_t generation = self->core->users.generation;
    if (self->rights && caller->key_generation == generation &&
        key_user_now_s(secret) < caller->key_expires_s) {
        return API_NONE;
    }
    const user_credential_t *found = NULL;
    api_error_t error = key_user_find(secret, self->rights, bytes_slice(caller->name), &found);
    if (error) {
        return error;
    }
    if (!caller->token && !caller->is_user_fixed) {
        bytes_unref(&caller->user);
        caller->user = bytes_new(found->user.data, found->user.len);
    }
    memcpy(caller->credential_id, found->names[CREDENTIAL_BY_ID], sizeof caller->credential_id);
    bytes_unref(&caller->header_fields);
    caller->key_generation = generation;
    caller->key_expires_s = found->credential.expires_s;
    return API_NONE;
}

/* A proposal that may be in the log is left to the applier, so that its client learns the outcome. A call without a
 * request has been given nothing, and may be waiting for a credential that this member has not applied yet. */
static void end_refused_calls(api_t *self)
{
    size_t at = 0;
    call_t *call = NULL;
    while ((call = id_map_next(&self->core->calls, &at))) {
        bool is_in_flight = call->effect == EFFECT_POSSIBLE;
        api_error_t error =
            call->has_taken_request && !is_in_flight ? api_resolve_key(self, call) : API_NONE;
        if (error) {
            api_fail(self, call, error);
            id_map_again(&at);
        }
    }
}

void api_review_keys(api_t *self)
{
    access_state_t *users = &self->core->users;
    if (!self->cfg.secret) {
        return;
    }
    uint64_t unix_us = self->cfg.secret->unix_us();
    uint64_t now_s = unix_us / US_PER_S;
    const rights_t *rights = self->rights ? shared_object(self->rights) : NULL;
    if (users->generation != users->reviewed_generation || now_s >= users->next_expiry_s ||
        now_s < users->reviewed_s) {
        users->reviewed_generation = users->generation;
        users->reviewed_s = now_s;
        users->next_expiry_s = rights ? rights_next_expiry(rights, now_s) : UINT64_MAX;
        users->reviews++;
        end_refused_calls(self);
    }
    uint64_t wait_s = earlier(users->next_expiry_s - now_s, EXPIRY_POLL_S);
    users->review_due_us = self->now_us + wait_s * US_PER_S - unix_us % US_PER_S;
}

uint64_t api_next_expiry(const api_t *self)
{
    return self->core->users.next_expiry_s;
}

uint64_t api_key_reviews(const api_t *self)
{
    return self->core->users.reviews;
}

/* ---- usage ---- */

void api_count_connection(api_t *self, uint64_t key_id, int change, uint64_t now_us)
{
    if (self->cfg.secret) {
        key_usage_add(&self->core->users.usage_changes,
                      &(key_use_t){.id = key_id, .connections = change, .used_us = now_us});
    }
}

static uint64_t usage_deadline(const api_t *self)
{
    const access_state_t *users = &self->core->users;
    return users->usage_changes.uses.count && !self->is_stopping ? users->usage_due_us
                                                                 : DEADLINE_NONE;
}

static void destroy_usage(void *usage)
{
    key_usage_deinit(usage);
    free(usage);
}

void api_report_usage(api_t *self)
{
    access_state_t *users = &self->core->users;
    if (self->now_us < usage_deadline(self)) {
        return;
    }
    users->usage_due_us = self->now_us + USAGE_INTERVAL_US;
    if (outbox_room(self->out, ACTOR_MAINTENANCE)) {
        msg_t *msg = msg_new(MSG_KEY_USAGE);
        msg->u.key_usage.changes =
            shared_new(xmemdup(&users->usage_changes, sizeof users->usage_changes), destroy_usage);
        users->usage_changes = (key_usage_t){0};
        outbox_put(self->out, ACTOR_MAINTENANCE, &msg);
    }
}

uint64_t api_keys_deadline(const api_t *self)
{
    return self->cfg.secret ? earlier(self->core->users.review_due_us, usage_deadline(self))
                            : DEADLINE_NONE;
}
