/* Contacts are links to an address instead of a member. They carry only PINGs. A member ID cannot identify them,
 * because a copy of a member has the ID of its original. */
#include "actors/support/peer/peer_private.h"
#include "base/containers/hash.h"

/* With --secret, a founder that is listed with http:// advertises https://. */
static slice_t cut_address(slice_t *urls)
{
    slice_t url = slice_take_until(urls, '\0');
    (void)slice_take_until(&url, ':');
    return url;
}

bool contacts_share_url(slice_t a, slice_t b)
{
    while (a.len > 0) {
        slice_t url = cut_address(&a);
        for (slice_t rest = b; rest.len > 0;) {
            if (slice_equal(url, cut_address(&rest))) {
                return true;
            }
        }
    }
    return false;
}

peer_link_t *contacts_open(peer_t *self, slice_t urls, uint64_t now_us, outbox_t *out)
{
    uint64_t id = hash_slice_stable(urls) | 1;
    peer_link_t *link = links_find(&self->links, id);
    if (!link && urls.len > 0 && links_contacts(&self->links) < LIMIT_PEER_GUESTS) {
        bytes_t *copy = bytes_new(urls.data, urls.len);
        link = peer_add_link(self, id, copy, now_us, out);
        link->is_contact = true;
        bytes_unref(&copy);
    }
    if (!link || !link->is_contact) {
        return NULL;
    }
    link->heard_us = now_us;
    return link;
}

static bool is_member_at(const peer_t *self, slice_t url)
{
    for (size_t i = 0; i < self->links.count; i++) {
        const peer_link_t *link = &self->links.items[i];
        if (link->is_member && contacts_share_url(url, bytes_slice(link->urls))) {
            return true;
        }
    }
    return false;
}

static bool lacks_founder(const peer_t *self)
{
    size_t founders = 0;
    for (size_t i = 0; i < self->committed.count; i++) {
        const roster_member_t *member = &self->committed.members[i];
        const peer_link_t *link = links_find(&self->links, member->id);
        founders += member->is_founder && (!link || link->is_active);
    }
    return founders < self->cfg.founder_count;
}

/* A sole voter needs no other member, so it would not otherwise meet the cluster that it has left. A member without a
 * quorum may have been replaced. A missing founder may have lost its disk, and be about to found a second cluster. */
void contacts_ask_named(peer_t *self, uint64_t now_us, outbox_t *out)
{
    const own_state_t own = conflicts_own_state(self, now_us);
    bool is_stranded = self->cfg.uses_join && !own.is_serving && !own.has_majority;
    if (!own.is_alone && !is_stranded && !(self->is_leader && lacks_founder(self))) {
        return;
    }
    for (slice_t rest = bytes_slice(self->named_urls); rest.len > 0;) {
        slice_t url = slice_take_until(&rest, '\0');
        peer_link_t *link = is_member_at(self, url) ? NULL : contacts_open(self, url, now_us, out);
        if (link) {
            link->ask_until_us = now_us + CONFLICT_LEADERLESS * self->silent_us;
        }
    }
}

/* A managed member may have moved, and left its address to an unrelated process. */
bool contacts_is_expected_at(const peer_t *self, slice_t urls)
{
    for (size_t i = 0; i < self->links.count; i++) {
        const peer_link_t *link = &self->links.items[i];
        if (link->is_member && !link->is_managed &&
            contacts_share_url(urls, bytes_slice(link->urls))) {
            return true;
        }
    }
    return contacts_share_url(urls, bytes_slice(self->named_urls));
}

bool peer_needs_link(const peer_t *self, uint64_t member)
{
    const peer_link_t *link = links_find(&self->links, member);
    return link && !link->is_contact && !self->conflicts.is_permanent;
}
