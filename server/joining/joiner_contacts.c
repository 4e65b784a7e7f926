/* Keeps the list of URLs that the joiner polls, and validates and stores what comes back. */
#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/version.h"
#include "server/joining/joiner_private.h"

/* A member that has lost its quorum asks for its founders after 5 election timeouts, or later if those are very short.
 * This leaves as much time again. */
enum { SEEK_TIMEOUTS = 10, SEEK_MIN_US = 10000000 };

static bool has_url(const urls_t *urls, const char *text)
{
    for (size_t i = 0; i < urls->count; i++) {
        if (strcmp(urls->items[i].text, text) == 0) {
            return true;
        }
    }
    return false;
}

/* The scheme does not identify a member: with --secret, one that is listed with http:// advertises https://. */
static const char *without_http_scheme(const char *url)
{
    return strncmp(url, "http", strlen("http")) == 0 ? url + strcspn(url, ":") : url;
}

bool joiner_has_any_url(const Quoral__ConfigurationMember *member, const urls_t *urls)
{
    for (size_t i = 0; i < member->n_peer_urls; i++) {
        for (size_t k = 0; k < urls->count; k++) {
            if (strcmp(without_http_scheme(member->peer_urls[i]),
                       without_http_scheme(urls->items[k].text)) == 0) {
                return true;
            }
        }
    }
    return false;
}

/* ---- the list ---- */

static joiner_contact_t *find_contact(joiner_t *self, const char *url)
{
    for (size_t i = 0; i < self->contact_count; i++) {
        if (strcmp(self->contacts[i].url, url) == 0) {
            return &self->contacts[i];
        }
    }
    return NULL;
}

void joiner_contact_drop_reply(joiner_contact_t *contact)
{
    quoral__join_reply__free_unpacked(contact->reply, NULL);
    quoral__configuration__free_unpacked(contact->configuration, NULL);
    contact->reply = NULL;
    contact->configuration = NULL;
}

/* If the list is full, removes the oldest contact that is not a founder. Only a founder displaces one that answers. */
static void evict_contact(joiner_t *self, bool is_for_founder)
{
    for (size_t i = 0; self->contact_count == JOINER_CONTACTS_MAX && i < self->contact_count; i++) {
        if (!self->contacts[i].is_founder && (is_for_founder || !self->contacts[i].reply)) {
            joiner_contact_drop_reply(&self->contacts[i]);
            free(self->contacts[i].url);
            self->contact_count--;
            memmove(&self->contacts[i], &self->contacts[i + 1],
                    (self->contact_count - i) * sizeof *self->contacts);
            return;
        }
    }
}

static bool is_valid_url(const char *url)
{
    urls_t parsed = {0};
    char *error = urls_parse_each(&parsed, &url, 1);
    bool is_valid = !error;
    free(error);
    urls_deinit(&parsed);
    return is_valid;
}

/* Only a running member is asked at its own URL: it may be the leader. */
static bool is_local(const joiner_t *self, const char *url)
{
    return self->cfg.mode != JOINER_REGISTERING && has_url(&self->peer_urls, url);
}

static void add_contact(joiner_t *self, const char *url)
{
    if (find_contact(self, url) || is_local(self, url) || !is_valid_url(url)) {
        return;
    }
    evict_contact(self, false);
    if (self->contact_count < JOINER_CONTACTS_MAX) {
        self->contacts[self->contact_count++] = (joiner_contact_t){.url = xstrdup(url)};
    }
}

void joiner_contacts_add_member(joiner_t *self, const Quoral__ConfigurationMember *member)
{
    for (size_t i = 0; i < member->n_peer_urls && i < LIMIT_URLS; i++) {
        add_contact(self, member->peer_urls[i]);
    }
}

/* An address that has left DNS remains an ordinary contact, because its host may have founded the promised cluster. */
void joiner_on_hosts(joiner_t *self, const urls_t *hosts, uint64_t now_us)
{
    bool has_changed = false;
    for (size_t i = 0; i < self->contact_count; i++) {
        joiner_contact_t *contact = &self->contacts[i];
        bool is_founder = has_url(hosts, contact->url);
        has_changed |= contact->is_founder != is_founder;
        contact->is_founder = is_founder;
    }
    for (size_t i = 0; i < hosts->count; i++) {
        const char *url = hosts->items[i].text;
        if (!find_contact(self, url)) {
            evict_contact(self, true);
            assert(self->contact_count < JOINER_CONTACTS_MAX); /* at most half are founders */
            self->contacts[self->contact_count++] = (joiner_contact_t){
                .url = xstrdup(url), .is_founder = true, .is_local = is_local(self, url)};
            has_changed = true;
        }
    }
    if (has_changed) {
        self->listening_since_us = now_us; /* more records may be about to appear */
    }
}

void joiner_contacts_init(joiner_t *self, slice_t configuration)
{
    if (!self->cfg.expected) {
        joiner_on_hosts(self, &self->founders, self->started_us);
    }
    Quoral__Configuration *known = join_configuration_decode(configuration);
    for (size_t i = 0; known && i < known->n_members; i++) {
        joiner_contacts_add_member(self, known->members[i]);
    }
    quoral__configuration__free_unpacked(known, NULL);
    for (size_t i = 0; i < self->peer_urls.count; i++) {
        add_contact(self, self->peer_urls.items[i].text);
    }
}

void joiner_contacts_deinit(joiner_t *self)
{
    for (size_t i = 0; i < self->contact_count; i++) {
        joiner_contact_drop_reply(&self->contacts[i]);
        free(self->contacts[i].url);
    }
    self->contact_count = 0;
}

/* ---- evidence of a cluster ---- */

/* Returns the number of pingers if this cluster is not among them. */
static size_t pinger_position(const joiner_t *self, uint64_t cluster_id)
{
    size_t at = 0;
    while (at < self->pinger_count && self->pingers[at].cluster_id != cluster_id) {
        at++;
    }
    return at;
}

/* A cluster at this level looks for missing founders through its --join (see wants_founder). If it has reached this
 * address only in another way, it may be another deployment with the same names, which has given the address up. */
static bool seeks_founders(const joiner_t *self, const Quoral__JoinReply *reply)
{
    return reply->level >= LEVEL_HISTORY && reply->founders_hash == self->founders_hash &&
           !self->cfg.expected;
}

/* A PING may come from an unrelated cluster that once had a member at this address. A name alone proves nothing,
 * because two deployments often use the same names. */
bool joiner_is_related(const joiner_t *self, const joiner_contact_t *contact)
{
    if (!contact->configuration) {
        return false;
    }
    size_t at = pinger_position(self, contact->reply->cluster_id);
    const joiner_pinger_t *pinger = at < self->pinger_count ? &self->pingers[at] : NULL;
    bool is_related = contact->is_founder ||
                      contact->reply->cluster_id == self->promised_cluster_id ||
                      contact->reply->cluster_id == self->founders_cluster_id ||
                      (pinger && (pinger->has_same_founders ||
                                  (pinger->has_applied && !seeks_founders(self, contact->reply))));
    for (size_t i = 0; !is_related && i < contact->configuration->n_members; i++) {
        const Quoral__ConfigurationMember *member = contact->configuration->members[i];
        is_related =
            joiner_has_any_url(member, &self->founders) ||
            (!seeks_founders(self, contact->reply) && strcmp(member->name, self->name) == 0 &&
             joiner_has_any_url(member, &self->peer_urls));
    }
    return is_related;
}

uint64_t joiner_earlier_cluster(const joiner_t *self)
{
    uint64_t cluster_id = self->founders_cluster_id;
    for (size_t i = 0; cluster_id == 0 && i < self->pinger_count; i++) {
        cluster_id = self->pingers[i].is_foreign ? 0 : self->pingers[i].cluster_id;
    }
    return cluster_id;
}

bool joiner_was_pinged_by(const joiner_t *self, uint64_t cluster_id)
{
    return pinger_position(self, cluster_id) < self->pinger_count;
}

static joiner_pinger_t *find_pinger(joiner_t *self, uint64_t cluster_id)
{
    size_t at = pinger_position(self, cluster_id);
    return at < self->pinger_count ? &self->pingers[at] : NULL;
}

joiner_pinger_t *joiner_note_pinger(joiner_t *self, uint64_t cluster_id)
{
    joiner_pinger_t *known = find_pinger(self, cluster_id);
    if (known) {
        return known;
    }
    size_t at = 0;
    while (at < self->pinger_count &&
           (self->pinger_count < JOINER_PINGERS_MAX || !self->pingers[at].is_foreign)) {
        at++;
    }
    if (at == JOINER_PINGERS_MAX) {
        return NULL;
    }
    self->pinger_count += at == self->pinger_count;
    self->pingers[at] = (joiner_pinger_t){.cluster_id = cluster_id};
    return &self->pingers[at];
}

void joiner_note_founders_cluster(joiner_t *self, uint64_t cluster_id)
{
    self->founders_cluster_id = cluster_id;
    (void)joiner_note_pinger(self, cluster_id);
}

/* Returns whether the sender has the same --join, and has reached this process through it. */
static bool wants_founder(const joiner_t *self, slice_t encoded)
{
    Quoral__PeerClaim *claim = self->cfg.expected ? NULL : join_claim_decode(encoded);
    bool wants = claim && claim->route == QUORAL__PEER_CLAIM__ROUTE__NAMED &&
                 claim->founders_hash == self->founders_hash;
    quoral__peer_claim__free_unpacked(claim, NULL);
    return wants;
}

void joiner_on_ping(joiner_t *self, uint64_t cluster_id, slice_t urls, slice_t claim)
{
    if (cluster_id == 0 || urls.len > LIMIT_PEER_URLS_BYTES) {
        return;
    }
    joiner_nat_note_ping(self, claim);
    joiner_pinger_t *pinger = joiner_note_pinger(self, cluster_id);
    if (pinger && wants_founder(self, claim)) {
        *pinger = (joiner_pinger_t){.cluster_id = cluster_id, .has_same_founders = true};
    }
    if (!pinger || pinger->is_foreign) {
        return;
    }
    self->has_news = true;
    char *texts = xcalloc(urls.len + 1, 1);
    if (urls.len) {
        memcpy(texts, urls.data, urls.len);
    }
    for (size_t at = 0, count = 0; at < urls.len && count < LIMIT_URLS; count++) {
        add_contact(self, texts + at);
        at += strlen(texts + at) + 1;
    }
    free(texts);
}

/* Before version 0.17.0, a cluster that has no founder among its members sends them no PINGs. An application to any
 * other process was meant for an earlier owner of its address. */
void joiner_note_applicant(joiner_t *self, const Quoral__JoinApplication *application)
{
    if (!self->cfg.is_founder || !application->has_log ||
        application->founders_hash != self->founders_hash) {
        return;
    }
    joiner_pinger_t *pinger = joiner_note_pinger(self, application->cluster_id);
    if (pinger) {
        pinger->is_foreign &= pinger->has_applied;
        pinger->has_applied = true;
        joiner_contacts_add_member(self, application->member);
        self->has_news = true;
    }
}

/* ---- replies ---- */

bool joiner_is_recent(const joiner_t *self, const Quoral__JoinReply *reply)
{
    return self->poll - reply->round < self->recent_polls;
}

static void note_member(joiner_t *self, joiner_contact_t *contact)
{
    const Quoral__JoinReply *reply = contact->reply;
    contact->configuration =
        join_configuration_decode(slice(reply->configuration.data, reply->configuration.len));
    if (contact->is_founder) {
        joiner_note_founders_cluster(self, reply->cluster_id);
    }
    joiner_pinger_t *pinger = find_pinger(self, reply->cluster_id);
    if (pinger) {
        /* The same --join keeps this process from founding, until that cluster has had time to ask for its founder. */
        pinger->first_poll = pinger->first_poll ? pinger->first_poll : self->poll;
        uint64_t known_us = (self->poll - pinger->first_poll) * self->poll_interval_us;
        bool has_had_time =
            known_us >= SEEK_MIN_US && known_us >= SEEK_TIMEOUTS * self->cfg.election_timeout_us;
        pinger->is_foreign =
            !joiner_is_related(self, contact) && (reply->founders_hash != self->founders_hash ||
                                                  (seeks_founders(self, reply) && has_had_time));
    }
}

static void store_reply(joiner_t *self, joiner_contact_t *contact, slice_t encoded)
{
    Quoral__JoinReply *reply = contact ? join_reply_decode(encoded) : NULL;
    bool is_member = reply && reply->state == QUORAL__JOIN_REPLY__STATE__MEMBER;
    if (!reply || (is_member && reply->cluster_id == 0) || !joiner_is_recent(self, reply) ||
        (contact->reply && reply->round < contact->reply->round)) {
        quoral__join_reply__free_unpacked(reply, NULL);
        return;
    }
    joiner_contact_drop_reply(contact);
    contact->reply = reply;
    self->has_news = true;
    if (is_member) {
        note_member(self, contact);
    }
}

void joiner_on_reply(joiner_t *self, const char *url, slice_t reply)
{
    store_reply(self, find_contact(self, url), reply);
    joiner_names_on_reply(self, url, reply);
}

void joiner_contacts_poll(joiner_t *self)
{
    for (size_t i = 0; i < self->contact_count; i++) {
        joiner_contact_t *contact = &self->contacts[i];
        if (contact->reply && !joiner_is_recent(self, contact->reply)) {
            joiner_contact_drop_reply(contact);
        }
        contact->is_send_due = !contact->is_local;
        if (contact->is_local) {
            bytes_t *reply = joiner_answer(self, bytes_slice(self->request));
            store_reply(self, contact, bytes_slice(reply));
            bytes_unref(&reply);
        }
    }
}
