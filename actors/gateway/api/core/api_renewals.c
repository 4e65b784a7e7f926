/* The permission check of keepalives. They do not go through the log, so this is their only check.
 *
 * A user must be able to write all keys of the lease, which only the store knows. So that leases survive a stalled
 * store (api_stall.c), the gateway remembers which user has last passed the check for each lease. It relies on that
 * only during a stall, and only while users and roles are unchanged. */
#include "actors/gateway/api/core/core_private.h"

/* The map that reaches this size replaces the older one, so the leases that are being renewed stay. */
enum { RECENT_LEASES_MAX = 8192 };

static void clear(id_map_t *users)
{
    size_t at = 0;
    for (bytes_t *user = NULL; (user = id_map_next(users, &at));) {
        bytes_unref(&user);
    }
    id_map_deinit(users);
    *users = (id_map_t){0};
}

void api_forget_renewals(api_t *self)
{
    clear(&self->core->renewals.recent);
    clear(&self->core->renewals.older);
}

static renewals_t *current_renewals(api_t *self)
{
    renewals_t *renewals = &self->core->renewals;
    if (renewals->generation != self->core->users.generation) {
        renewals->generation = self->core->users.generation;
        api_forget_renewals(self);
    }
    return renewals;
}

static bool is_user_of(const id_map_t *users, int64_t lease, slice_t name)
{
    const bytes_t *user = id_map_get(users, (uint64_t)lease);
    return user && slice_equal(bytes_slice(user), name);
}

static void forget(renewals_t *renewals, int64_t lease)
{
    bytes_t *user = id_map_remove(&renewals->recent, (uint64_t)lease);
    bytes_unref(&user);
    user = id_map_remove(&renewals->older, (uint64_t)lease);
    bytes_unref(&user);
}

static bool may_write_all_keys(const api_t *self, principal_t who)
{
    const mvcc_interval_t all = {.key = slice("", 1), .range_end = slice("", 1)};
    who.denial = NULL;
    return rights_check(shared_object(self->rights), &who, ACCESS_WRITE, &all) == API_NONE;
}

static void remember(api_t *self, const call_t *call, const principal_t *who, int64_t lease)
{
    renewals_t *renewals = current_renewals(self);
    if (is_user_of(&renewals->recent, lease, who->user) || may_write_all_keys(self, *who)) {
        return;
    }
    forget(renewals, lease);
    if (renewals->recent.count == RECENT_LEASES_MAX) {
        clear(&renewals->older);
        renewals->older = renewals->recent;
        renewals->recent = (id_map_t){0};
    }
    id_map_put(&renewals->recent, (uint64_t)lease, bytes_ref(call->caller->user));
}

static bool is_remembered(api_t *self, const principal_t *who, int64_t lease)
{
    const renewals_t *renewals = current_renewals(self);
    return is_user_of(&renewals->recent, lease, who->user) ||
           is_user_of(&renewals->older, lease, who->user);
}

static bool identify(api_t *self, const call_t *call, principal_t *who)
{
    return self->rights && api_identify(self, call, shared_object(self->rights), who) == API_NONE &&
           who->revision != 0;
}

void api_note_new_lease(api_t *self, const call_t *call, int64_t lease)
{
    principal_t who;
    if (identify(self, call, &who)) {
        remember(self, call, &who, lease);
    }
}

/* Returns 0, an api_error_t or < 0. */
static int check_keys(api_t *self, const call_t *call, int64_t lease)
{
    int rc = api_refresh_view(self);
    if (rc < 0 || !self->view->rights) {
        return rc;
    }
    const rights_t *rights = shared_object(self->view->rights);
    principal_t who;
    rc = (int)api_identify(self, call, rights, &who);
    rc = rc ? rc : rights_check_lease(rights, &who, ACCESS_WRITE, self->view->reader, lease);
    if (rc == 0 && who.revision) {
        remember(self, call, &who, lease);
    } else if (rc == API_PERMISSION_DENIED && is_remembered(self, &who, lease)) {
        forget(&self->core->renewals, lease);
    }
    return rc;
}

renewal_check_t api_check_renewal(api_t *self, call_t *call, int64_t lease)
{
    if (api_can_read(self)) {
        return api_accept_result(self, call, check_keys(self, call, lease)) ? RENEWAL_PERMITTED
                                                                            : RENEWAL_REFUSED;
    }
    principal_t who;
    bool is_permitted = identify(self, call, &who) &&
                        rights_revision(shared_object(self->rights)) <= who.revision &&
                        (may_write_all_keys(self, who) || is_remembered(self, &who, lease));
    return is_permitted ? RENEWAL_PERMITTED : RENEWAL_UNDECIDED;
}
