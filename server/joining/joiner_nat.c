/* Finds the entry of --join that leads to this member through NAT, and takes it as the member's peer URL
 * (docs/reference/configuration.md). No interface has that address, so only arriving messages reveal it.
 *
 * The choice is made again before every decision, and becomes final only with FOUND or JOIN. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/raft_log/configuration.h"
#include "server/joining/joiner_private.h"

enum {
    /* A load balancer may lead here too. It has this long to show that it also leads to other processes. */
    EXCLUSIVE_US = 1500000,
    /* A silent entry may be this member's own, since not all NAT lets a machine reach its own public address. Other
     * members get this long to connect to it, which they try at least every three seconds. */
    SILENT_US = 5000000
};

void joiner_nat_init(joiner_t *self, const urls_t *nat_urls)
{
    urls_copy(&self->private_urls, &self->peer_urls);
    for (size_t i = 0; nat_urls && i < self->contact_count; i++) {
        joiner_contact_t *contact = &self->contacts[i];
        for (size_t k = 0; k < nat_urls->count; k++) {
            contact->may_be_nat |= strcmp(contact->url, nat_urls->items[k].text) == 0;
        }
        self->is_locating |= contact->may_be_nat;
    }
    Quoral__Configuration *promised =
        self->promised ? join_configuration_decode(bytes_slice(self->promised)) : NULL;
    const Quoral__ConfigurationMember *own = configuration_member(promised, self->founder_id);
    if (own && own->n_peer_urls > 0) {
        joiner_nat_note_url(self, slice_str(own->peer_urls[0]));
    }
    quoral__configuration__free_unpacked(promised, NULL);
}

void joiner_nat_note_url(joiner_t *self, slice_t url)
{
    for (size_t i = 0; i < self->contact_count; i++) {
        joiner_contact_t *contact = &self->contacts[i];
        if (contact->may_be_nat && !contact->is_reached &&
            slice_equal(slice_str(contact->url), url)) {
            contact->is_reached = self->has_news = true;
        }
    }
}

void joiner_nat_note_ping(joiner_t *self, slice_t claim)
{
    Quoral__PeerClaim *decoded = join_claim_decode(claim);
    if (decoded) {
        joiner_nat_note_url(self, slice(decoded->to_url.data, decoded->to_url.len));
        quoral__peer_claim__free_unpacked(decoded, NULL);
    }
}

/* A cluster whose members all have other URLs than those in --join uses that list only as a way in. */
static bool is_list_advertised(const joiner_t *self)
{
    bool has_cluster = false;
    for (size_t i = 0; i < self->contact_count; i++) {
        const joiner_contact_t *contact = &self->contacts[i];
        if (!joiner_is_related(self, contact)) {
            continue;
        }
        has_cluster = true;
        for (size_t k = 0; k < contact->configuration->n_members; k++) {
            if (joiner_has_any_url(contact->configuration->members[k], &self->founders)) {
                return true;
            }
        }
    }
    return !has_cluster;
}

/* `entry` is NULL to return to the member's private URLs. */
static void advertise(joiner_t *self, const joiner_contact_t *entry, uint64_t now_us)
{
    const char *url = entry ? entry->url : NULL;
    if (url == self->nat_url) {
        return;
    }
    for (size_t i = 0; i < self->contact_count; i++) {
        joiner_contact_t *contact = &self->contacts[i];
        if (contact == entry || contact->url == self->nat_url) {
            contact->is_local = contact == entry;
            joiner_contact_drop_reply(contact); /* it has the former URLs */
        }
    }
    self->nat_url = url;
    self->cfg.is_founder = url != NULL;
    self->listening_since_us = now_us; /* only a founder heeds all evidence of an earlier cluster */
    if (url) {
        free(urls_parse_each(&self->peer_urls, &url, 1)); /* it comes from a list of valid URLs */
    } else {
        urls_copy(&self->peer_urls, &self->private_urls);
    }
}

/* Updates what is known about an entry. Returns whether another process answers there. */
static bool review_entry(joiner_t *self, joiner_contact_t *contact, uint64_t now_us)
{
    bool is_other =
        contact->reply && !contact->is_local && contact->reply->member_id != self->founder_id;
    if (is_other) {
        contact->is_reached = false;
        contact->own_from_us = 0;
        self->silent_until_us = self->silent_until_us ? self->silent_until_us : now_us + SILENT_US;
    } else if (contact->is_reached && !contact->own_from_us) {
        contact->own_from_us = now_us + EXCLUSIVE_US;
    }
    return is_other;
}

bool joiner_nat_decide(joiner_t *self, uint64_t now_us)
{
    const joiner_contact_t *reached = NULL;
    const joiner_contact_t *silent = NULL;
    size_t reached_count = 0;
    for (size_t i = 0; i < self->contact_count; i++) {
        joiner_contact_t *contact = &self->contacts[i];
        bool is_other = review_entry(self, contact, now_us);
        reached_count += contact->is_reached;
        reached = contact->is_reached ? contact : reached;
        silent = contact->may_be_nat && !is_other ? contact : silent;
    }
    const joiner_contact_t *own = NULL;
    const joiner_contact_t *doubtful = NULL;
    if (reached_count == 1 && is_list_advertised(self)) {
        own = now_us >= reached->own_from_us ? reached : NULL;
        doubtful = own ? NULL : reached;
    } else if (reached_count == 0 && now_us < self->silent_until_us && is_list_advertised(self)) {
        doubtful = silent;
    }
    advertise(self, own, now_us);
    self->is_locating = doubtful != NULL;
    if (doubtful) {
        self->target_cluster_id = 0; /* an application would have the wrong URLs */
        joiner_wait(self, xasprintf("checking whether %s leads to this member", doubtful->url));
    }
    return self->is_locating;
}
