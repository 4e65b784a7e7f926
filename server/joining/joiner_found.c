/* Founds a cluster if all founders agree (docs/internals/consensus.md#founding).
 *
 * A round is complete when every founder has answered a request that was sent after the previous round. Each complete
 * round allows one step: promise, found, withdraw, or release the promise. */
#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/big_endian.h"
#include "base/buf.h"
#include "base/xalloc.h"
#include "messages/raft_log/configuration.h"
#include "server/joining/joiner_private.h"

/* A surviving member sends at least four PINGs a second, and retries a connection twice per election timeout. */
enum { LISTEN_MIN_US = 1000000 };
/* A stored promise is the member ID, the cluster ID and the configuration. */
enum { PROMISE_HEADER_BYTES = 16 };

/* Never returns 0. */
static uint64_t hash_of(slice_t bytes)
{
    prng_t mixer = {.state = bytes.len};
    for (size_t i = 0; i < bytes.len; i++) {
        mixer.state ^= bytes.data[i];
        mixer.state = prng_next(&mixer);
    }
    return mixer.state ? mixer.state : 1;
}

uint64_t joiner_founders_hash(const urls_t *founders)
{
    if (founders->count == 0) {
        return 0;
    }
    char *text = urls_text(founders);
    uint64_t hash = hash_of(slice_str(text));
    free(text);
    return hash;
}

/* The result is random because the member IDs in the configuration are. */
static uint64_t cluster_id_of(slice_t configuration)
{
    return hash_of(configuration);
}

/* ---- the promise ---- */

static bool restore_promise(joiner_t *self, slice_t stored)
{
    if (stored.len <= PROMISE_HEADER_BYTES) {
        return false;
    }
    uint64_t member_id = read_be(stored.data, 8);
    uint64_t cluster_id = read_be(stored.data + 8, 8);
    slice_t encoded = slice(stored.data + PROMISE_HEADER_BYTES, stored.len - PROMISE_HEADER_BYTES);
    Quoral__Configuration *configuration =
        cluster_id == cluster_id_of(encoded) ? join_configuration_decode(encoded) : NULL;
    if (configuration_member(configuration, member_id)) {
        self->founder_id = member_id;
        self->promised_cluster_id = cluster_id;
        self->promised = bytes_new(encoded.data, encoded.len);
    }
    quoral__configuration__free_unpacked(configuration, NULL);
    return self->promised != NULL;
}

/* An ID promises only once, so a founder that gives up its promise takes a new ID. */
static void release_promise(joiner_t *self)
{
    bytes_unref(&self->promised);
    self->promised_cluster_id = 0;
    self->is_withdrawn = false;
    self->founder_id = joiner_draw_id(self);
    joiner_act(self, (joiner_action_t){.kind = JOINER_DROP_PROMISE}, NULL);
}

static void make_promise(joiner_t *self, const bytes_t *proposal)
{
    assert(!self->promised);
    free(self->obstacle);
    self->obstacle = NULL;
    slice_t encoded = bytes_slice(proposal);
    self->promised = bytes_ref(proposal);
    self->promised_cluster_id = cluster_id_of(encoded);
    uint8_t *data = NULL;
    bytes_t *stored = bytes_alloc(PROMISE_HEADER_BYTES + encoded.len, &data);
    write_be(data, self->founder_id, 8);
    write_be(data + 8, self->promised_cluster_id, 8);
    memcpy(data + PROMISE_HEADER_BYTES, encoded.data, encoded.len);
    joiner_act(self, (joiner_action_t){.kind = JOINER_SAVE_PROMISE}, stored);
    self->poll_due_us = 0;
}

/* No other process has seen this promise, so the ID can still make one. */
void joiner_decline_promise(joiner_t *self, const char *reason, uint64_t now_us)
{
    assert(self->promised || self->restored_id);
    self->restored_id = 0;
    free(self->obstacle);
    bytes_unref(&self->promised);
    self->promised_cluster_id = 0;
    self->obstacle = xstrdup(reason);
    self->listening_since_us = now_us;
}

void joiner_found_init(joiner_t *self, slice_t promise)
{
    self->founders_hash = joiner_founders_hash(&self->founders);
    self->founder_id = joiner_draw_id(self);
    self->round_first_poll = self->poll + 1;
    self->restored_id = self->cfg.mode == JOINER_RESTORED ? self->cfg.cluster_id
                                                          : joiner_restore_confirmed(promise);
    /* An ID has never voted while its promise is on disk, so an unreadable promise is no worse than an empty disk. */
    if (promise.len > 0 && !self->restored_id && !restore_promise(self, promise)) {
        release_promise(self);
    }
}

void joiner_found_complete(joiner_t *self)
{
    assert(self->promised);
    const joiner_action_t found = {.kind = JOINER_FOUND,
                                   .cluster_id = self->promised_cluster_id,
                                   .member_id = self->founder_id};
    joiner_act(self, found, bytes_ref(self->promised));
}

/* ---- this process's state ---- */

/* Returns why this process must not found a cluster, or NULL. The caller frees the text. */
static char *survivor_reason(const joiner_t *self)
{
    if (self->cfg.mode != JOINER_EMPTY) {
        return xstrdup("it has the data of an earlier cluster");
    }
    if (self->cfg.has_set_aside) {
        return xstrdup("it has set aside the data of an earlier cluster");
    }
    uint64_t cluster_id = joiner_earlier_cluster(self);
    return cluster_id ? xasprintf("it has heard from a member of cluster %" PRIx64, cluster_id)
                      : NULL;
}

static Quoral__JoinReply__State promise_state(const joiner_t *self)
{
    if (!self->promised) {
        return QUORAL__JOIN_REPLY__STATE__EMPTY;
    }
    return self->is_withdrawn ? QUORAL__JOIN_REPLY__STATE__WITHDRAWN
                              : QUORAL__JOIN_REPLY__STATE__PROMISED;
}

bytes_t *joiner_answer(joiner_t *self, slice_t request)
{
    /* The shell stores a promise before any other process hears of it. */
    assert(!self->has_action || self->action.kind != JOINER_SAVE_PROMISE);
    Quoral__JoinRequest *decoded = join_request_decode(request);
    if (!decoded) {
        return NULL;
    }
    joiner_nat_note_url(self, slice_str(decoded->url));
    if (decoded->application) {
        joiner_note_applicant(self, decoded->application);
    }
    if (decoded->restored_id && decoded->founders_hash == self->founders_hash) {
        self->requested_id = decoded->restored_id;
        self->has_news = true;
    }
    char *reason =
        self->restored_id ? xstrdup("it takes part in a restore") : survivor_reason(self);
    Quoral__JoinReply reply = QUORAL__JOIN_REPLY__INIT;
    reply.round = decoded->round;
    reply.state = reason ? QUORAL__JOIN_REPLY__STATE__SURVIVOR : promise_state(self);
    reply.reason = reason ? reason : reply.reason;
    reply.member_id = self->founder_id;
    reply.cluster_id = self->promised_cluster_id;
    reply.name = self->name;
    reply.peer_urls = joiner_url_texts(&self->peer_urls);
    reply.n_peer_urls = self->peer_urls.count;
    reply.founders = joiner_url_texts(&self->founders);
    reply.n_founders = self->founders.count;
    reply.expected = self->cfg.expected;
    reply.never_votes = self->cfg.never_votes;
    /* The restored member may put the URLs of a confirmation into its configuration. */
    reply.restored_id = self->is_locating ? 0 : self->restored_id;
    reply.is_restored = self->cfg.mode == JOINER_RESTORED;
    bytes_t *encoded = join_message_encode(&reply.base);
    free(reply.peer_urls);
    free(reply.founders);
    free(reason);
    quoral__join_request__free_unpacked(decoded, NULL);
    return encoded;
}

/* ---- the proposal ---- */

char *joiner_compare_founders(const joiner_t *self, const joiner_contact_t *contact)
{
    const Quoral__JoinReply *reply = contact->reply;
    bool is_same = reply->n_founders == self->founders.count;
    for (size_t i = 0; is_same && i < reply->n_founders; i++) {
        is_same = strcmp(reply->founders[i], self->founders.items[i].text) == 0;
    }
    if (is_same && reply->expected != self->cfg.expected) {
        return xasprintf("the founder %s has a different --bootstrap-expect (%" PRIu32
                         ") from this member (%" PRIu32 "); use the same number on all members",
                         contact->url, reply->expected, self->cfg.expected);
    }
    if (is_same) {
        return NULL;
    }
    buf_t text = {0};
    buf_printf(&text, "the founder %s has a different --join (", contact->url);
    for (size_t i = 0; i < reply->n_founders; i++) {
        buf_printf(&text, "%s%s", i ? "," : "", reply->founders[i]);
    }
    char *own = urls_text(&self->founders);
    buf_printf(&text, ") from this member (%s); use the same list on all members", own);
    free(own);
    return buf_take_text(&text);
}

/* Returns what two founders must not have in common, or NULL if they are distinct. */
static const char *find_overlap(const Quoral__JoinReply *a, const Quoral__JoinReply *b)
{
    if (a->member_id == b->member_id) {
        return "are the same process; list each founder once in --join";
    }
    if (strcmp(a->name, b->name) == 0) {
        return "have the same name; give each member its own --name";
    }
    for (size_t i = 0; i < a->n_peer_urls; i++) {
        for (size_t k = 0; k < b->n_peer_urls; k++) {
            if (strcmp(a->peer_urls[i], b->peer_urls[k]) == 0) {
                return "advertise the same peer URL; check --initial-advertise-peer-urls";
            }
        }
    }
    return NULL;
}

/* Returns why the founder at this position cannot be part of a new cluster, or NULL. The caller frees the text. */
static char *check_founder(const joiner_t *self, size_t at)
{
    const char *url = self->round[at]->url;
    const Quoral__JoinReply *reply = self->round[at]->reply;
    if (reply->state == QUORAL__JOIN_REPLY__STATE__SURVIVOR) {
        return xasprintf(
            "the founder %s does not found a new cluster, because %s; its log says what to do", url,
            reply->reason);
    }
    char *difference = joiner_compare_founders(self, self->round[at]);
    if (difference) {
        return difference;
    }
    urls_t urls = {0};
    char *error =
        reply->n_peer_urls && reply->name[0]
            ? urls_parse_each(&urls, (const char *const *)reply->peer_urls, reply->n_peer_urls)
            : xstrdup("");
    urls_deinit(&urls);
    if (error) {
        free(error);
        return xasprintf("the founder %s reports an invalid name or peer URL", url);
    }
    for (size_t i = 0; i < at; i++) {
        const char *overlap = find_overlap(self->round[i]->reply, reply);
        if (overlap) {
            return xasprintf("the founders %s and %s %s", self->round[i]->url, url, overlap);
        }
    }
    return NULL;
}

/* Founders that get the same replies build the same bytes, because they have the same list in the same order. */
static bytes_t *build_proposal(const joiner_t *self)
{
    Quoral__ConfigurationMember members[LIMIT_MEMBERS];
    Quoral__ConfigurationMember *list[LIMIT_MEMBERS];
    for (size_t i = 0; i < self->round_size; i++) {
        const Quoral__JoinReply *reply = self->round[i]->reply;
        quoral__configuration_member__init(&members[i]);
        members[i].id = reply->member_id;
        members[i].name = reply->name;
        members[i].peer_urls = reply->peer_urls;
        members[i].n_peer_urls = reply->n_peer_urls;
        members[i].is_managed = members[i].is_founder = true;
        members[i].learner = i >= joiner_founders_needed(self);
        list[i] = &members[i];
    }
    Quoral__Configuration configuration = QUORAL__CONFIGURATION__INIT;
    configuration.members = list;
    configuration.n_members = self->round_size;
    configuration.voters = (uint32_t)joiner_founders_needed(self);
    return join_message_encode(&configuration.base);
}

/* ---- rounds ---- */

/* Counts the founders in this state. `cluster_id` is the one that they promised, or 0 for EMPTY. */
static size_t count_founders(const joiner_t *self, Quoral__JoinReply__State state,
                             uint64_t cluster_id)
{
    size_t count = 0;
    for (size_t i = 0; i < self->round_size; i++) {
        const Quoral__JoinReply *reply = self->round[i]->reply;
        count += reply->state == state && reply->cluster_id == cluster_id;
    }
    return count;
}

static bool have_all_promised(const joiner_t *self)
{
    Quoral__Configuration *configuration = join_configuration_decode(bytes_slice(self->promised));
    size_t count =
        count_founders(self, QUORAL__JOIN_REPLY__STATE__PROMISED, self->promised_cluster_id);
    /* The founders' IDs are distinct, and only an ID in the configuration can promise it. */
    bool have_all = count == configuration->n_members;
    quoral__configuration__free_unpacked(configuration, NULL);
    return have_all;
}

uint64_t joiner_listen_us(const joiner_t *self)
{
    uint64_t listen_us = self->cfg.election_timeout_us * 3 / 2;
    return listen_us > LISTEN_MIN_US ? listen_us : LISTEN_MIN_US;
}

static bool has_listened(const joiner_t *self, uint64_t now_us)
{
    return now_us - self->listening_since_us >= joiner_listen_us(self);
}

static void take_step(joiner_t *self, const bytes_t *proposal, uint64_t now_us)
{
    assert(self->round_size > 0 && !self->restored_id && !self->cfg.never_votes);
    uint64_t cluster_id = cluster_id_of(bytes_slice(proposal));
    size_t willing = count_founders(self, QUORAL__JOIN_REPLY__STATE__EMPTY, 0) +
                     count_founders(self, QUORAL__JOIN_REPLY__STATE__PROMISED, cluster_id);
    bool is_possible = willing == self->round_size;
    joiner_wait(self, xstrdup(self->obstacle
                                  ? self->obstacle
                                  : "all founders are empty, and are agreeing on a new cluster"));
    if (!self->promised) {
        if (is_possible && has_listened(self, now_us)) {
            make_promise(self, proposal);
        }
    } else if (self->is_withdrawn) {
        /* A founder that is still PROMISED may have seen all promises, and would need this ID for a quorum. */
        if (count_founders(self, QUORAL__JOIN_REPLY__STATE__PROMISED, self->promised_cluster_id) ==
            0) {
            release_promise(self);
        }
    } else if (have_all_promised(self)) {
        joiner_found_complete(self);
    } else if (!is_possible || cluster_id != self->promised_cluster_id) {
        self->is_withdrawn = true;
    }
}

static void finish_round(joiner_t *self, uint64_t now_us)
{
    self->round_first_poll = self->poll + 1;
    bool is_listed = false;
    for (size_t i = 0; i < self->round_size; i++) {
        char *problem = check_founder(self, i);
        if (problem) {
            joiner_wait(self, problem);
            return;
        }
        is_listed |= self->round[i]->reply->member_id == self->founder_id;
    }
    if (self->round_size < self->cfg.expected) {
        joiner_wait(self,
                    xasprintf("%s leads to %zu of the %" PRIu32
                              " founders in --bootstrap-expect; start the others, and check that "
                              "DNS lists them before they are ready",
                              self->founders.items[0].host, self->round_size, self->cfg.expected));
        return;
    }
    if (!is_listed || self->cfg.never_votes) {
        joiner_wait(self, xstrdup(self->cfg.is_founder || is_listed
                                      ? "no address in --join leads to this member as a founder; "
                                        "check --join and --replica"
                                      : "waiting for the founders to form the cluster"));
        return;
    }
    if (self->cfg.is_ephemeral && !self->promised) {
        joiner_wait(self, xstrdup("this member does not found a cluster without a named volume, "
                                  "because the data would be lost with its container; mount one "
                                  "at its data directory, or a tmpfs for a throwaway cluster "
                                  "(docs/reference/image.md)"));
        return;
    }
    bytes_t *proposal = build_proposal(self);
    if (bytes_len(proposal) > LIMIT_WAL_CONFIGURATION_BYTES) {
        joiner_wait(self, xstrdup("the names and URLs of the founders are too long; shorten them"));
    } else {
        take_step(self, proposal, now_us);
    }
    bytes_unref(&proposal);
}

static void wait_for_silent(joiner_t *self)
{
    /* A typo in --join looks like a founder that is down, until the list is compared with another founder's. */
    for (size_t i = 0; i < self->contact_count; i++) {
        const joiner_contact_t *contact = &self->contacts[i];
        char *difference =
            contact->is_founder && contact->reply ? joiner_compare_founders(self, contact) : NULL;
        if (difference) {
            joiner_wait(self, difference);
            return;
        }
    }
    buf_t text = {0};
    for (size_t i = 0; i < self->contact_count; i++) {
        if (self->contacts[i].is_founder && !self->contacts[i].reply) {
            buf_printf(&text, "%s%s", text.len ? ", " : "no answer from ", self->contacts[i].url);
        }
    }
    if (text.len) {
        buf_text(&text, "; a new cluster is formed only when all founders are running and can "
                        "reach each other");
        joiner_wait(self, buf_take_text(&text));
    }
}

/* Any member of the earlier cluster may have the only copy of the data, so no advice deletes anything. */
static char *advise_survivor(const joiner_t *self, const char *reason)
{
    if (self->cfg.mode != JOINER_EMPTY) {
        return xstrdup(self->cfg.mode == JOINER_DAMAGED
                           ? "this member's data is damaged, and the members that could replace it "
                             "are unreachable; start them, and check --join"
                           : "the other members are unreachable; start them, and check --join");
    }
    return xasprintf(
        "this member does not found a new cluster, because %s; start any member that "
        "still has that cluster's data, or one restored from a backup. To start an empty "
        "cluster instead, stop all members, and %s",
        reason,
        self->cfg.has_set_aside
            ? "move set-aside/ to a safe place, where `quoralutl salvage` can read it"
            : "run `quoralutl clear-conflict DATA_DIR` on each founder");
}

void joiner_found_decide(joiner_t *self, uint64_t now_us)
{
    if (self->cfg.mode == JOINER_RESTORED) {
        joiner_restore_decide(self, has_listened(self, now_us));
        return;
    }
    if (joiner_restore_confirm(self, self->requested_id) || self->restored_id) {
        joiner_wait(self, xstrdup("waiting for the member that was restored from a backup; start "
                                  "it, and check its log. If you have given that restore up, stop "
                                  "this member and run `quorald reset`"));
        return;
    }
    if (self->promised && self->founders_cluster_id == 0 &&
        joiner_was_pinged_by(self, self->promised_cluster_id)) {
        joiner_found_complete(self); /* the sender has seen the promises of all founders */
        return;
    }
    char *reason = survivor_reason(self);
    if (reason) {
        joiner_wait(self, advise_survivor(self, reason));
        free(reason);
        return;
    }
    if (!joiner_founders_answer(self)) {
        wait_for_silent(self);
    } else if (joiner_founders_gather(self)) {
        finish_round(self, now_us);
    }
}
