/* Keeps the core's view of the store current, and tells the services when the fields of api_t change. */
#include <assert.h>

#include "actors/gateway/api/core/core_private.h"
#include "messages/damage.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "store/mvcc/meta/live_move.h"

const api_cfg_t *api_configuration(const api_t *self)
{
    return &self->cfg;
}

/* Reuses the previous view's rights unless the auth revision or the store has changed. The applier has usually compiled
 * the new ones (users_share_rights), but not after a start or a snapshot. */
static int read_rights(api_t *self)
{
    access_state_t *users = &self->core->users;
    auth_state_t state;
    int rc = mvcc_auth_state(self->view->reader, &state);
    if (rc < 0) {
        return rc;
    }
    users->loaded_index = self->view->head.applied_index;
    users->may_be_enabled = state.revision > 1 || state.is_enabled;
    if (self->rights && (!state.is_enabled || users->has_new_store ||
                         rights_revision(shared_object(self->rights)) != state.revision)) {
        shared_unref(&self->rights);
        users->generation++;
    }
    users->has_new_store = false;
    if (state.is_enabled && !self->rights) {
        self->rights = rights_find_shared(shared_object(self->store), state.revision);
        rc = self->rights ? 0 : rights_read(self->view->reader, &self->rights);
        users->generation++;
    }
    self->view->rights = self->rights ? shared_ref(self->rights) : NULL;
    return rc;
}

static int read_move(api_t *self)
{
    live_move_t move;
    int rc = live_move_read(self->view->reader, &move);
    self->is_copying = self->view->is_copying = live_move_is_copying(&move);
    self->core->is_in_use = rc == 0 && !self->is_copying && self->view->head.revision > 1;
    return rc;
}

int api_refresh_view(api_t *self)
{
    assert(self->store && self->core->stall.held == self->store);
    if (self->view && !self->core->view_stale) {
        return 0;
    }
    view_retire(&self->view);
    int rc = view_new(&self->view, self->store, self->metrics);
    if (rc < 0) {
        return rc;
    }
    self->core->view_stale = false;
    if (!self->core->is_in_use && (rc = read_move(self)) < 0) {
        return rc;
    }
    /* Behind what was told there may be the first user, and what is only for some. */
    bool is_ahead = self->view->head.applied_index > self->applied_index;
    if ((self->core->users.may_be_enabled || is_ahead) && (rc = read_rights(self)) < 0) {
        return rc;
    }
    self->revision = self->view->head.revision;
    self->core->compacted = self->view->head.compacted;
    return 0;
}

int api_catch_up(api_t *self, int64_t revision)
{
    if (!self->store) {
        return API_IS_BEHIND;
    }
    if (self->revision >= revision) {
        return 0;
    }
    if (!api_can_read(self)) {
        return API_IS_BEHIND;
    }
    self->core->view_stale = true;
    int rc = api_refresh_view(self);
    if (self->core->calls.count == 0) {
        view_retire(&self->view); /* an idle gateway would keep the snapshot's files forever */
    }
    return rc < 0 ? rc : self->revision < revision ? API_IS_BEHIND : 0;
}

void api_broken(api_t *self, int error)
{
    assert(error < 0);
    assert(self->out);
    const kv_t *kv = self->store ? shared_object(self->store) : NULL;
    outbox_fatal_with(self->out, kv ? kv_damage(kv) : DAMAGE_NONE,
                      "reading the store failed (%d): %s", error,
                      kv ? kv_error_or(kv, DAMAGE_MALFORMED) : "");
}

void api_notify(api_t *self, api_event_t event)
{
    for (size_t id = 0; id < API_SERVICE_COUNT; id++) {
        if (self->core->services[id]->event) {
            self->core->services[id]->event(self, self->core->service_states[id], event);
        }
    }
}
