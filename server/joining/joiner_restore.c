/* Lets a restored member start once a majority of the founders has confirmed its restore
 * (docs/internals/consensus.md#restoring). A founder confirms only one, so two restores cannot both get a majority. */
#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/big_endian.h"
#include "base/buf.h"
#include "base/xalloc.h"
#include "server/joining/joiner_private.h"

#define RESET_REMEDY "stop that member, run `quorald reset` there, and start it again"

/* ---- an empty member ---- */

/* The confirmation overwrites any promise, so that the member cannot help to found another cluster afterwards. */
bool joiner_restore_confirm(joiner_t *self, uint64_t cluster_id)
{
    if (self->cfg.mode != JOINER_EMPTY || self->restored_id || !cluster_id) {
        return false;
    }
    self->restored_id = cluster_id;
    bytes_unref(&self->promised);
    self->promised_cluster_id = 0;
    self->is_withdrawn = false;
    self->founder_id = joiner_draw_id(self);
    uint8_t *data = NULL;
    bytes_t *stored = bytes_alloc(JOINER_CONFIRMATION_BYTES, &data);
    write_be(data, cluster_id, 8);
    write_be(data + 8, ~cluster_id, 8);
    joiner_act(self, (joiner_action_t){.kind = JOINER_SAVE_PROMISE}, stored);
    return true;
}

uint64_t joiner_restore_confirmed(slice_t stored)
{
    bool is_valid = stored.len == JOINER_CONFIRMATION_BYTES &&
                    read_be(stored.data, 8) == ~read_be(stored.data + 8, 8);
    return is_valid ? read_be(stored.data, 8) : 0;
}

/* ---- the restored member ---- */

/* Returns why this contact holds up the restore even if a majority has confirmed it, or NULL. Only the operator knows
 * which data to keep. */
static char *find_rival(const joiner_t *self, const joiner_contact_t *contact)
{
    const Quoral__JoinReply *reply = contact->reply;
    if (joiner_is_related(self, contact)) {
        return xasprintf("this member was restored, but %s runs cluster %" PRIx64
                         "; to use the backup, stop all members of that cluster, run `quorald "
                         "reset` on each, and start them. To keep that cluster, reset this member",
                         contact->url, reply->cluster_id);
    }
    if (reply && reply->is_restored && reply->member_id != self->founder_id) {
        return xasprintf("both this member and %s were restored; stop one of them, run `quorald "
                         "reset` there, and start it again",
                         contact->url);
    }
    return NULL;
}

static void explain_founder(const joiner_t *self, const joiner_contact_t *contact, buf_t *text)
{
    const Quoral__JoinReply *reply = contact->reply;
    char *difference = reply ? joiner_compare_founders(self, contact) : NULL;
    if (!reply) {
        buf_printf(text, "; %s does not answer: start it", contact->url);
    } else if (difference) {
        buf_printf(text, "; %s", difference);
    } else if (reply->restored_id) {
        buf_printf(text,
                   "; %s has confirmed another restore: if you have given that up, " RESET_REMEDY,
                   contact->url);
    } else {
        buf_printf(text,
                   "; %s has not confirmed: check its version and its log, and if it has old "
                   "data, " RESET_REMEDY,
                   contact->url);
    }
    free(difference);
}

static bool has_valid_urls(const Quoral__JoinReply *reply)
{
    urls_t urls = {0};
    char *error = urls_parse_each(&urls, (const char *const *)reply->peer_urls, reply->n_peer_urls);
    bool is_valid = !error && urls.count > 0;
    free(error);
    urls_deinit(&urls);
    return is_valid;
}

/* A founder draws a new member ID when it restarts, so only its URL shows that two of its addresses are one host. */
static bool is_counted(const joiner_t *self, const Quoral__JoinReply *reply, buf_t *others)
{
    for (size_t i = 0; i < self->round_size; i++) {
        const Quoral__JoinReply *counted = self->round[i]->reply;
        if (counted->member_id == reply->member_id) {
            return true;
        }
        if (strcmp(counted->peer_urls[0], reply->peer_urls[0]) == 0) {
            buf_printf(others, "; two founders advertise %s: check --initial-advertise-peer-urls",
                       reply->peer_urls[0]);
            return true;
        }
    }
    return false;
}

/* Puts the founders that have confirmed into `round`, and describes the others. Returns the number of all founders: a
 * DNS name may have more hosts than --bootstrap-expect, and each may have an address in both families. */
static size_t gather_confirmations(joiner_t *self, buf_t *others)
{
    size_t listed[2] = {0};
    self->round_size = 0;
    for (size_t i = 0; i < self->contact_count; i++) {
        const joiner_contact_t *contact = &self->contacts[i];
        const Quoral__JoinReply *reply = contact->reply;
        if (!contact->is_founder || (reply && reply->never_votes)) {
            continue;
        }
        listed[strchr(contact->url, '[') != NULL]++;
        if (!reply || reply->restored_id != self->restored_id || !has_valid_urls(reply)) {
            explain_founder(self, contact, others);
        } else if (!is_counted(self, reply, others)) {
            self->round[self->round_size++] = contact;
        }
    }
    size_t hosts = listed[0] > listed[1] ? listed[0] : listed[1];
    return hosts > joiner_founders_needed(self) ? hosts : joiner_founders_needed(self);
}

/* The restored member is the only voter, so an empty log can never win an election. */
static bytes_t *build_configuration(joiner_t *self)
{
    Quoral__ConfigurationMember members[LIMIT_MEMBERS];
    Quoral__ConfigurationMember *list[LIMIT_MEMBERS] = {&members[0]};
    quoral__configuration_member__init(&members[0]);
    members[0].id = self->cfg.member_id;
    members[0].name = self->name;
    members[0].peer_urls = joiner_url_texts(&self->peer_urls);
    members[0].n_peer_urls = self->peer_urls.count;
    members[0].is_managed = true;
    members[0].is_founder = self->cfg.is_founder;
    size_t count = 1;
    for (size_t i = 0; self->cfg.adds_founders && i < self->round_size; i++) {
        const Quoral__JoinReply *reply = self->round[i]->reply;
        if (!reply->is_restored && count < LIMIT_MEMBERS) {
            Quoral__ConfigurationMember *added = &members[count];
            quoral__configuration_member__init(added);
            added->id = joiner_draw_id(self);
            added->peer_urls = reply->peer_urls;
            added->n_peer_urls = reply->n_peer_urls;
            added->learner = true;
            list[count++] = added;
        }
    }
    Quoral__Configuration configuration = QUORAL__CONFIGURATION__INIT;
    configuration.members = list;
    configuration.n_members = count;
    configuration.is_restoring = self->cfg.is_restoring;
    configuration.voters = (uint32_t)joiner_founders_needed(self);
    bytes_t *encoded = join_message_encode(&configuration.base);
    free(members[0].peer_urls);
    return encoded;
}

static void complete(joiner_t *self)
{
    assert(self->cfg.mode == JOINER_RESTORED);
    assert(2 * self->round_size > joiner_founders_needed(self));
    bytes_t *configuration = build_configuration(self);
    const joiner_action_t found = {
        .kind = JOINER_FOUND, .cluster_id = self->cfg.cluster_id, .member_id = self->cfg.member_id};
    if (bytes_len(configuration) > LIMIT_WAL_CONFIGURATION_BYTES) {
        joiner_fail(self, xstrdup("the URLs of the founders are too long; shorten them"));
    } else {
        joiner_act(self, found, bytes_take(&configuration));
    }
    bytes_unref(&configuration);
}

void joiner_restore_decide(joiner_t *self, bool has_listened)
{
    for (size_t i = 0; i < self->contact_count; i++) {
        char *rival = find_rival(self, &self->contacts[i]);
        if (rival) {
            joiner_wait(self, rival);
            return;
        }
    }
    buf_t others = {0};
    size_t founders = gather_confirmations(self, &others);
    size_t needed = self->cfg.adds_founders ? founders : founders / 2 + 1;
    char *details = buf_take_text(&others);
    joiner_wait(self, xasprintf("this member was restored, and starts once %zu of the %zu founders "
                                "have confirmed that they hold no other cluster%s",
                                needed, founders, details));
    free(details);
    if (self->round_size >= needed && has_listened) {
        complete(self);
    }
}
