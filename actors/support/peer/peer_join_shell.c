#include "actors/support/peer/peer_join_shell.h"

#include <assert.h>
#include <czmq.h>
#include <stdlib.h>

#include "actors/support/peer/contact_shell.h"
#include "actors/support/peer/endpoint.h"
#include "base/buf.h"
#include "base/little_endian.h"
#include "base/time/clock_shell.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/peer/peer_codec.h"
#include "messages/version.h"
#include "net/name_cache_shell.h"

enum { ASK_AGAIN_US = 300000, POLL_US = 50000 };

/* One address of a URL. */
typedef struct {
    size_t url_index;
    contact_t contact;
    bool has_answered;
    join_answer_t answer;
} asked_t;

typedef struct {
    name_answer_t addresses;
    bool is_looked_up;     /* a lookup has finished since the question began */
    uint64_t dns_delay_us; /* added to the question's timeout */
} asked_url_t;

typedef struct {
    const join_question_t *question;
    contact_env_t env;
    asked_url_t urls[LIMIT_JOIN_URLS];
    size_t url_count;
    asked_t *asked;
    size_t count, capacity;
    bool needs_all; /* the caller wants an answer for each URL */
    uint64_t started_us;
    uint64_t asker; /* random: stands where a member's id would */
    uint64_t ask_due_us;
} round_t;

void join_answer_deinit(join_answer_t *self)
{
    bytes_unref(&self->configuration);
    bytes_unref(&self->published);
}

bool join_answer_has_published(const join_answer_t *self, uint64_t member)
{
    slice_t ids = bytes_slice(self->published);
    for (size_t at = 0; at + 8 <= ids.len; at += 8) {
        if (read_le(ids.data + at, 8) == member) {
            return true;
        }
    }
    return false;
}

/* ---- asking ---- */

static void receive(asked_t *asked)
{
    peer_header_t header;
    for (peer_msg_t *msg; (msg = contact_receive(&asked->contact, &header)) != NULL;
         peer_msg_free(&msg)) {
        if (msg->kind != PEER_CLUSTER) {
            continue;
        }
        join_answer_deinit(&asked->answer);
        asked->has_answered = true;
        asked->answer = (join_answer_t){
            .cluster_id = header.cluster_id,
            .member_id = header.from,
            .index = msg->u.cluster.index,
            .is_committed = msg->u.cluster.is_committed,
            .configuration = bytes_take(&msg->u.cluster.configuration),
            .published = bytes_take(&msg->u.cluster.published),
            .level = msg->u.cluster.level,
            .is_too_old = header.level < LEVEL_FLOOR,
        };
    }
}

/* Connects to the known addresses of a URL at once, and to any new ones that a lookup finds. */
static void add_addresses(round_t *self, size_t index)
{
    asked_url_t *url = &self->urls[index];
    const char *text = self->question->urls[index];
    name_answer_t found = name_cache_url_addresses(text, url->is_looked_up ? name_cache_recent_us()
                                                                           : self->started_us);
    for (size_t i = 0; i < found.count && i < LIMIT_JOIN_URLS; i++) {
        if (name_answer_find(&url->addresses, found.items[i]) == url->addresses.count) {
            self->asked = xgrow(self->asked, &self->capacity, self->count + 1, sizeof *self->asked);
            self->asked[self->count] = (asked_t){.url_index = index};
            contact_init(&self->asked[self->count++].contact, &self->env, text, found.items[i]);
        }
    }
    if (!url->is_looked_up && found.is_pending) {
        url->dns_delay_us = NAME_CACHE_WAIT_US;
    } else if (!url->is_looked_up && url->addresses.is_pending) {
        /* With TLS, the other member may need a lookup that is just as slow, to check this one's certificate. */
        uint64_t lookups = endpoint_is_encrypted(text) ? 2 : 1;
        url->dns_delay_us = lookups * (clock_monotonic_us() - self->started_us);
    }
    url->is_looked_up |= !found.is_pending;
    name_answer_deinit(&url->addresses);
    url->addresses = found;
}

/* Returns NULL if no address of the URL has answered. */
static const join_answer_t *answer_at(const round_t *self, size_t index)
{
    for (size_t i = 0; i < self->count; i++) {
        if (self->asked[i].url_index == index && self->asked[i].has_answered) {
            return &self->asked[i].answer;
        }
    }
    return NULL;
}

static bool is_awaited(const round_t *self, size_t index)
{
    const join_question_t *question = self->question;
    bool is_open = !self->urls[index].is_looked_up;
    for (size_t i = 0; i < self->count; i++) {
        const asked_t *asked = &self->asked[i];
        is_open |= asked->url_index == index && asked->contact.socket &&
                   !(question->is_hasty && (asked->has_answered || asked->contact.has_failed));
    }
    /* A name that does not exist yet may appear before the timeout. */
    is_open |= self->urls[index].addresses.count == 0 && !question->is_hasty;
    return is_open && (question->is_enough || !answer_at(self, index));
}

static bool is_done(const round_t *self, uint64_t now_us)
{
    const join_question_t *question = self->question;
    bool waits_for_dns = !question->ignores_slow_dns;
    for (size_t i = 0; i < self->count; i++) {
        const asked_t *asked = &self->asked[i];
        if (asked->has_answered && question->is_enough &&
            question->is_enough(question->context, &asked->answer)) {
            return true;
        }
        waits_for_dns &= !asked->has_answered || question->is_enough || self->needs_all;
    }
    for (size_t i = 0; i < self->url_count; i++) {
        uint64_t delay_us = waits_for_dns ? self->urls[i].dns_delay_us : 0;
        if (is_awaited(self, i) && now_us < self->started_us + question->timeout_us + delay_us) {
            return false;
        }
    }
    return true;
}

/* Sends the question where that is due, and sleeps until an answer or a lookup may have arrived. */
static void ask_and_sleep(round_t *self, uint64_t now_us)
{
    zmq_pollitem_t *items = xcalloc(self->count + 1, sizeof *items);
    bool again = now_us >= self->ask_due_us;
    int open = 0;
    for (size_t i = 0; i < self->count; i++) {
        asked_t *asked = &self->asked[i];
        if (asked->contact.socket) {
            items[open++] = (zmq_pollitem_t){.socket = zsock_resolve(asked->contact.socket),
                                             .events = ZMQ_POLLIN};
            if (again || !asked->has_answered) {
                /* Not connected yet: the next time. */
                (void)contact_send(&asked->contact, self->asker, &(peer_msg_t){.kind = PEER_WHO});
            }
        }
    }
    self->ask_due_us = again ? now_us + ASK_AGAIN_US : self->ask_due_us;
    uint64_t due_us = now_us + POLL_US;
    for (size_t i = 0; i < self->url_count; i++) {
        due_us = earlier(due_us, self->urls[i].addresses.check_us);
    }
    zmq_poll(items, open, clock_poll_ms(due_us));
    free(items);
}

static void wait_for_answers(round_t *self)
{
    for (;;) {
        for (size_t i = 0; i < self->url_count; i++) {
            add_addresses(self, i);
        }
        uint64_t now_us = clock_monotonic_us();
        if (is_done(self, now_us)) {
            return;
        }
        ask_and_sleep(self, now_us);
        for (size_t i = 0; i < self->count; i++) {
            receive(&self->asked[i]);
        }
    }
}

/* ---- what to make of it ---- */

static bool is_better(const round_t *self, const asked_t *a, const asked_t *b)
{
    const join_question_t *question = self->question;
    if (!b) {
        return true;
    }
    bool enough_a = question->is_enough && question->is_enough(question->context, &a->answer);
    bool enough_b = question->is_enough && question->is_enough(question->context, &b->answer);
    if (enough_a != enough_b) {
        return enough_a;
    }
    /* An addition that only the former leader has may block every election until the new member votes. */
    if (question->is_enough && a->answer.index != b->answer.index) {
        return a->answer.index > b->answer.index;
    }
    if (a->answer.is_committed != b->answer.is_committed) {
        return a->answer.is_committed;
    }
    return a->answer.index > b->answer.index;
}

/* Further addresses of a name are mentioned only if they fail for another reason. */
static void add_reason(char **why_p, const char *address, const char *reason)
{
    char *before = *why_p;
    if (!before) {
        *why_p = xstrdup(reason);
    } else if (!strstr(before, reason)) {
        *why_p = xasprintf("%s, and at %s: %s", before, address, reason);
        free(before);
    }
}

/* Why each does not answer; NULL where one does. After the sockets are closed. */
static void explain_silence(const round_t *self, char **why)
{
    const contact_t **silent = xcalloc(self->count + 1, sizeof(const contact_t *));
    char **reasons = xcalloc(self->count + 1, sizeof *reasons);
    size_t count = 0;
    for (size_t i = 0; i < self->count; i++) {
        if (!answer_at(self, self->asked[i].url_index)) {
            silent[count++] = &self->asked[i].contact;
        }
    }
    contact_explain(silent, count, reasons);
    for (size_t i = 0; i < self->url_count; i++) {
        const name_answer_t *addresses = &self->urls[i].addresses;
        why[i] = addresses->count > 0 || answer_at(self, i)
                     ? NULL
                     : name_answer_explain(addresses, self->question->urls[i]);
    }
    for (size_t i = 0, next = 0; i < self->count; i++) {
        const asked_t *asked = &self->asked[i];
        if (silent[next] == &asked->contact) {
            add_reason(&why[asked->url_index], asked->contact.address, reasons[next]);
            free(reasons[next++]);
        }
    }
    free(reasons);
    free(silent);
}

static char *nobody_answers(const round_t *self)
{
    buf_t text = {0};
    char **why = xcalloc(self->url_count + 1, sizeof *why);
    buf_text(&text, "could not retrieve cluster information from the given URLs");
    if (!self->question->is_hasty) {
        explain_silence(self, why);
    }
    for (size_t i = 0; i < self->url_count && why[i]; i++) {
        buf_text(&text, i ? "; " : " (");
        buf_text(&text, self->question->urls[i]);
        buf_text(&text, ": ");
        buf_text(&text, why[i]);
        buf_text(&text, i + 1 == self->url_count ? ")" : "");
        free(why[i]);
    }
    free(why);
    return buf_take_text(&text);
}

static char *choose(const round_t *self, join_answer_t *answer)
{
    asked_t *best = NULL;
    for (size_t i = 0; i < self->count; i++) {
        asked_t *asked = &self->asked[i];
        if (!asked->has_answered) {
            continue;
        }
        if (best && best->answer.cluster_id != asked->answer.cluster_id) {
            return xasprintf("the peer URLs belong to different clusters: %s to %llx, %s to %llx",
                             best->contact.url, (unsigned long long)best->answer.cluster_id,
                             asked->contact.url, (unsigned long long)asked->answer.cluster_id);
        }
        if (is_better(self, asked, best)) {
            best = asked;
        }
    }
    if (!best) {
        return nobody_answers(self);
    }
    if (best->answer.level > FEATURE_LEVEL) {
        return xasprintf("the cluster of %s is at feature level %llu, but this version only "
                         "supports up to %d: run a newer version",
                         best->contact.url, (unsigned long long)best->answer.level, FEATURE_LEVEL);
    }
    *answer = best->answer;
    best->answer = (join_answer_t){0};
    return NULL;
}

static void run_round(round_t *self, const join_question_t *question, bool needs_all)
{
    *self = (round_t){.question = question,
                      .env = {.curve = question->curve, .relay = question->relay},
                      .needs_all = needs_all,
                      .started_us = clock_monotonic_us(),
                      .asker = clock_random_seed() | 1};
    self->url_count = question->count < LIMIT_JOIN_URLS ? question->count : LIMIT_JOIN_URLS;
    wait_for_answers(self);
    for (size_t i = 0; i < self->count; i++) {
        contact_close(&self->asked[i].contact);
    }
}

static void end_round(round_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        join_answer_deinit(&self->asked[i].answer);
        contact_deinit(&self->asked[i].contact);
    }
    for (size_t i = 0; i < self->url_count; i++) {
        name_answer_deinit(&self->urls[i].addresses);
    }
    free(self->asked);
}

char *peer_join_ask(const join_question_t *question, join_answer_t *answer)
{
    round_t round;
    run_round(&round, question, false);
    *answer = (join_answer_t){0};
    char *error = choose(&round, answer);
    end_round(&round);
    return error;
}

void peer_join_look(const join_question_t *question, join_found_t *found)
{
    round_t round;
    char *why[LIMIT_JOIN_URLS];
    run_round(&round, question, true);
    explain_silence(&round, why);
    for (size_t i = 0; i < round.url_count; i++) {
        const join_answer_t *answer = answer_at(&round, i);
        found[i] = answer ? (join_found_t){.cluster_id = answer->cluster_id,
                                           .member_id = answer->member_id}
                          : (join_found_t){.why = why[i]};
    }
    for (size_t i = 0; i < round.count; i++) {
        found[round.asked[i].url_index].is_rejected |= contact_is_rejected(&round.asked[i].contact);
    }
    end_round(&round);
}
