/* Keeps an empty process from acting while a name in --join leads to several hosts that are not one cluster
 * (docs/internals/consensus.md#shared-names). With open joining, nothing but those names tells two deployments apart.
 *
 * DNS cannot tell several hosts from one host with several interfaces, so each address is asked who answers there. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "server/joining/joiner_private.h"

/* A host that accepts connections may only be busy, so it gets this many times as long to answer. */
enum { BUSY_FACTOR = 8 };

bool joiner_checks_names(const joiner_t *self)
{
    return self->cfg.is_open && !self->cfg.expected && self->cfg.cluster_id == 0;
}

void joiner_names_deinit(joiner_t *self)
{
    while (self->address_count > 0) {
        free(self->addresses[--self->address_count].url);
    }
}

/* ---- the addresses ---- */

/* A name with one address in each family is one host. */
static bool is_one_of_several(const urls_t *urls, const char *url)
{
    bool is_listed = false;
    size_t count = 0;
    for (size_t i = 0; i < urls->count; i++) {
        is_listed |= strcmp(urls->items[i].text, url) == 0;
        count += !strchr(urls->items[i].text, '[') == !strchr(url, '[');
    }
    return is_listed && count > 1;
}

static bool has_address(const joiner_t *self, size_t entry, const char *url)
{
    for (size_t i = 0; i < self->address_count; i++) {
        if (self->addresses[i].entry == entry && strcmp(self->addresses[i].url, url) == 0) {
            return true;
        }
    }
    return false;
}

void joiner_on_addresses(joiner_t *self, size_t entry, const urls_t *urls)
{
    for (size_t i = self->address_count; i-- > 0;) {
        joiner_address_t *address = &self->addresses[i];
        if (address->entry == entry && !is_one_of_several(urls, address->url)) {
            free(address->url);
            *address = self->addresses[--self->address_count];
            self->has_news = true;
        }
    }
    for (size_t i = 0; i < urls->count && self->address_count < JOINER_CONTACTS_MAX; i++) {
        const char *url = urls->items[i].text;
        if (is_one_of_several(urls, url) && !has_address(self, entry, url)) {
            self->addresses[self->address_count++] =
                (joiner_address_t){.url = xstrdup(url), .entry = entry, .listed_poll = self->poll};
            self->has_news = true;
        }
    }
}

/* The request has no application, because the address may belong to the wrong cluster. */
bool joiner_names_next_send(joiner_t *self, joiner_action_t *action)
{
    for (size_t i = 0; i < self->address_count; i++) {
        joiner_address_t *address = &self->addresses[i];
        if (address->asked_poll != self->poll) {
            address->asked_poll = self->poll;
            Quoral__JoinRequest request = QUORAL__JOIN_REQUEST__INIT;
            request.round = self->poll;
            bytes_unref(&self->action_bytes);
            self->action_bytes = join_message_encode(&request.base);
            *action = (joiner_action_t){
                .kind = JOINER_SEND, .url = address->url, .bytes = self->action_bytes};
            return true;
        }
    }
    return false;
}

void joiner_on_connection(joiner_t *self, const char *url)
{
    for (size_t i = 0; i < self->address_count; i++) {
        self->addresses[i].has_listener |= strcmp(self->addresses[i].url, url) == 0;
    }
}

static void note_reply(joiner_t *self, joiner_address_t *address, const Quoral__JoinReply *reply)
{
    address->member_id = reply->member_id;
    address->cluster_id = reply->state == QUORAL__JOIN_REPLY__STATE__MEMBER ? reply->cluster_id : 0;
    /* If that cluster stops for a while, a new one must not take its names. */
    if (address->cluster_id) {
        joiner_note_founders_cluster(self, address->cluster_id);
    }
    self->has_news = true;
}

void joiner_names_on_reply(joiner_t *self, const char *url, slice_t encoded)
{
    for (size_t i = 0; i < self->address_count; i++) {
        Quoral__JoinReply *reply =
            strcmp(self->addresses[i].url, url) == 0 ? join_reply_decode(encoded) : NULL;
        if (reply && joiner_is_recent(self, reply)) {
            note_reply(self, &self->addresses[i], reply);
        }
        quoral__join_reply__free_unpacked(reply, NULL);
    }
}

/* ---- the decision ---- */

/* Returns whether `other` shows that the name of `known` leads to an unrelated host. The members of one cluster may
 * share a name, such as that of a Kubernetes Service. A listener that does not answer may be another interface of
 * a host that hangs, unless that host is this process's own. */
static bool is_unrelated(const joiner_t *self, const joiner_address_t *known,
                         const joiner_address_t *other)
{
    if (known->entry != other->entry || !known->member_id || known->member_id == other->member_id) {
        return false;
    }
    if (!other->member_id) {
        return other->has_listener && known->member_id == self->founder_id;
    }
    return !known->cluster_id || known->cluster_id != other->cluster_id;
}

/* An address that stays silent is taken for a stale record, or for one in a network that this host cannot reach. The
 * time is counted in polls, so that a pause of this process does not use it up. */
static bool may_still_answer(const joiner_t *self, const joiner_address_t *address)
{
    uint64_t patience_us = joiner_listen_us(self) * (address->has_listener ? BUSY_FACTOR : 1);
    return !address->member_id &&
           (self->poll - address->listed_poll) * self->poll_interval_us <= patience_us;
}

/* Returns why this process must wait, or NULL. The caller frees the text. */
static char *find_obstacle(const joiner_t *self)
{
    const char *doubtful = NULL;
    for (size_t entry = 0; entry < self->founders.count; entry++) {
        const char *host = self->founders.items[entry].host;
        for (size_t i = 0; i < self->address_count; i++) {
            const joiner_address_t *address = &self->addresses[i];
            if (address->entry != entry) {
                continue;
            }
            for (size_t k = 0; k < self->address_count; k++) {
                if (is_unrelated(self, address, &self->addresses[k])) {
                    return xasprintf(JOINER_SEVERAL_HOSTS, host);
                }
            }
            doubtful = may_still_answer(self, address) ? host : doubtful;
        }
    }
    return doubtful ? xasprintf("checking which hosts answer at the addresses of %s", doubtful)
                    : NULL;
}

bool joiner_names_decide(joiner_t *self)
{
    char *obstacle = find_obstacle(self);
    if (obstacle) {
        self->target_cluster_id = self->requested_id = 0;
        joiner_wait(self, obstacle);
    }
    return obstacle != NULL;
}
