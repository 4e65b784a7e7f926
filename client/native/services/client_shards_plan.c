#include "client/native/services/client_shards_plan.h"

#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "client/native/services/client_spread.h"

/* In units of stable_us. */
enum {
    PAUSE_MAX = 16, /* longest backoff between rebalancing rounds */
    OVERDUE = 3,    /* how long free shards are reserved for the instance that should claim them */
    IGNORED = 16,   /* how long an instance that failed to claim them is ignored */
};

/* Both arrays have one entry per member, in the view's order. */
typedef struct {
    client_spread_t *present; /* shares by current weights */
    client_spread_t *stable;
    size_t n;
    uint32_t unowned;
} shares_t;

void client_shards_plan_init(client_shards_plan_t *self, uint64_t stable_us)
{
    *self = (client_shards_plan_t){.stable_us = stable_us};
}

/* Promotes each weight that has not changed for stable_us to the member's stable weight. */
static void update_stable_weights(client_shards_plan_t *self, client_shards_view_t *view,
                                  uint64_t now_us)
{
    for (size_t i = 0; i < view->members_n; i++) {
        client_shards_member_t *member = &view->members[i];
        uint64_t stable_at_us = member->since_us + self->stable_us;
        if (now_us >= stable_at_us) {
            member->stable = member->weight;
        } else {
            self->next_us = earlier(self->next_us, stable_at_us);
        }
        if (now_us < member->ignored_until_us) {
            self->next_us = earlier(self->next_us, member->ignored_until_us);
        }
    }
}

typedef struct {
    int64_t lease;
    size_t member;
} lease_holder_t;

static int compare_holders(const void *a, const void *b)
{
    const lease_holder_t *one = a;
    const lease_holder_t *other = b;
    return one->lease < other->lease ? -1 : one->lease > other->lease;
}

/* Counts each member's shards. A shard under a lease of no member counts as neither held nor free. */
static void count_held(const client_shards_view_t *view, shares_t *shares)
{
    lease_holder_t *holders = xcalloc(view->members_n + 1, sizeof *holders);
    for (size_t i = 0; i < view->members_n; i++) {
        holders[i] = (lease_holder_t){view->members[i].lease, i};
    }
    qsort(holders, view->members_n, sizeof *holders, compare_holders);
    for (uint32_t i = 0; i < view->shards; i++) {
        lease_holder_t wanted = {.lease = view->owners[i].lease};
        const lease_holder_t *holder =
            bsearch(&wanted, holders, view->members_n, sizeof *holders, compare_holders);
        if (!view->owners[i].token) {
            shares->unowned++;
        } else if (holder) {
            shares->present[holder->member].held++;
            shares->stable[holder->member].held++;
        }
    }
    free(holders);
}

static void spread(const client_shards_view_t *view, shares_t *shares, uint64_t now_us)
{
    for (size_t i = 0; i < shares->n; i++) {
        const client_shards_member_t *member = &view->members[i];
        bool counts = now_us >= member->ignored_until_us;
        shares->present[i].weight = counts ? member->weight : 0;
        shares->stable[i].weight = counts ? member->stable : 0;
    }
    client_spread(shares->present, shares->n, view->shards);
    client_spread(shares->stable, shares->n, view->shards);
}

static uint32_t missing(const client_spread_t *item)
{
    return item->share > item->held ? item->share - item->held : 0;
}

/* Returns whether shards have stayed free too long without any change. The timer restarts if this instance was
 * paused. */
static bool notice_idle(client_shards_plan_t *self, client_shards_view_t *view, uint32_t unowned,
                        uint64_t now_us)
{
    if (unowned == 0) {
        return false;
    }
    if (now_us > self->made_us + 2 * self->stable_us) {
        view->changed_us = now_us;
    }
    self->next_us = earlier(self->next_us, now_us + self->stable_us);
    return now_us >= view->changed_us + OVERDUE * self->stable_us;
}

/* Ignores the members that have not claimed their free shards, so that the others take them. */
static void ignore_idle(client_shards_plan_t *self, client_shards_view_t *view, size_t own,
                        shares_t *shares, uint64_t now_us)
{
    for (size_t i = 0; i < shares->n; i++) {
        if (i != own && missing(&shares->present[i]) > 0) {
            view->members[i].ignored_until_us = now_us + IGNORED * self->stable_us;
        }
    }
    spread(view, shares, now_us);
}

/* Assigns the free shards to the members below their share, in order. Members with the same view never claim the same
 * shard. */
static void choose_claims(client_shards_plan_t *self, const client_shards_view_t *view, size_t own,
                          const shares_t *shares)
{
    uint32_t skipped = 0;
    for (size_t i = 0; i < own; i++) {
        skipped += missing(&shares->present[i]);
    }
    uint32_t wanted = missing(&shares->present[own]);
    for (uint32_t i = 0; i < view->shards && self->claims_n < wanted; i++) {
        if (view->owners[i].token) {
            continue;
        }
        if (skipped > 0) {
            skipped--;
        } else if (self->claims_n < CLIENT_SHARDS_AT_ONCE) {
            self->claims[self->claims_n++] = i;
        }
    }
}

/* Schedules the release of `surplus` shards, with exponential backoff between rounds unless `at_once` is set. */
static void give_up(client_shards_plan_t *self, uint32_t surplus, bool at_once, uint64_t now_us)
{
    if (surplus > 0 && !at_once && now_us < self->rebalance_after_us) {
        self->next_us = earlier(self->next_us, self->rebalance_after_us);
        return;
    }
    self->surplus = surplus;
    if (surplus > 0 && !at_once) {
        bool is_quiet = now_us > self->rebalance_after_us + 2 * self->pause_us;
        uint64_t longest_us = PAUSE_MAX * self->stable_us;
        self->pause_us = is_quiet ? self->stable_us : earlier(2 * self->pause_us, longest_us);
        self->rebalance_after_us = now_us + self->pause_us;
    }
}

void client_shards_plan_make(client_shards_plan_t *self, client_shards_view_t *view,
                             const client_shards_member_t *own, uint32_t owned, uint64_t now_us)
{
    self->next_us = UINT64_MAX;
    self->surplus = 0;
    self->claims_n = 0;
    update_stable_weights(self, view, now_us);
    size_t n = view->members_n;
    size_t place = (size_t)(own - view->members);
    shares_t shares = {.present = xcalloc(n, sizeof *shares.present),
                       .stable = xcalloc(n, sizeof *shares.stable),
                       .n = n};
    count_held(view, &shares);
    spread(view, &shares, now_us);
    if (notice_idle(self, view, shares.unowned, now_us)) {
        ignore_idle(self, view, place, &shares, now_us);
    }
    if (own->stable > 0 && own->weight > 0) {
        choose_claims(self, view, place, &shares);
    }
    uint32_t present = shares.present[place].share;
    uint32_t limit = present > shares.stable[place].share ? present : shares.stable[place].share;
    give_up(self, owned > limit ? owned - limit : 0, limit == 0, now_us);
    self->made_us = now_us;
    free(shares.present);
    free(shares.stable);
}

void client_shards_plan_end(client_shards_plan_t *self, uint32_t owned)
{
    self->next_us = UINT64_MAX;
    self->surplus = owned;
    self->claims_n = 0;
}
