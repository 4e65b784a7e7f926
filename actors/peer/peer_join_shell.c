#include "actors/peer/peer_join_shell.h"

#include <assert.h>
#include <czmq.h>
#include <stdlib.h>

#include "actors/peer/contact_shell.h"
#include "base/buf.h"
#include "base/clock_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/peer_codec.h"
#include "messages/version.h"

enum { ASK_AGAIN_US = 300000, POLL_MS = 50 };

typedef struct {
    contact_t contact;
    bool has_answered;
    join_answer_t answer;
} asked_t;

typedef struct {
    const join_question_t *question;
    contact_env_t env;
    asked_t *asked;
    size_t count;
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
        uint64_t id = 0;
        for (unsigned i = 0; i < 8; i++) {
            id |= (uint64_t)ids.data[at + i] << (8 * i);
        }
        if (id == member) {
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
        };
    }
}

static bool is_done(const round_t *self, uint64_t now_us, uint64_t end_us)
{
    const join_question_t *question = self->question;
    bool all = true;
    for (size_t i = 0; i < self->count; i++) {
        const asked_t *asked = &self->asked[i];
        if (asked->has_answered && question->is_enough &&
            question->is_enough(question->context, &asked->answer)) {
            return true;
        }
        all = all && (!asked->contact.socket || (asked->has_answered && !question->is_enough) ||
                      (question->is_hasty && (asked->has_answered || asked->contact.has_failed)));
    }
    return all || now_us >= end_us;
}

static void wait_for_answers(round_t *self)
{
    zmq_pollitem_t items[LIMIT_JOIN_URLS];
    uint64_t end_us = clock_monotonic_us() + self->question->timeout_us;
    for (uint64_t now_us = clock_monotonic_us(); !is_done(self, now_us, end_us);
         now_us = clock_monotonic_us()) {
        bool again = now_us >= self->ask_due_us;
        int open = 0;
        for (size_t i = 0; i < self->count; i++) {
            asked_t *asked = &self->asked[i];
            if (asked->contact.socket) {
                items[open++] = (zmq_pollitem_t){.socket = zsock_resolve(asked->contact.socket),
                                                 .events = ZMQ_POLLIN};
                if (again || !asked->has_answered) {
                    /* Not connected yet: the next time. */
                    (void)contact_send(&asked->contact, self->asker,
                                       &(peer_msg_t){.kind = PEER_WHO});
                }
            }
        }
        self->ask_due_us = again ? now_us + ASK_AGAIN_US : self->ask_due_us;
        zmq_poll(items, open, POLL_MS);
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

/* Why each does not answer; NULL where one does. After the sockets are closed. */
static void explain_silence(const round_t *self, char **why)
{
    const contact_t *silent[LIMIT_JOIN_URLS] = {0};
    char *reasons[LIMIT_JOIN_URLS];
    size_t count = 0;
    for (size_t i = 0; i < self->count; i++) {
        if (!self->asked[i].has_answered) {
            silent[count++] = &self->asked[i].contact;
        }
    }
    contact_explain(silent, count, reasons);
    for (size_t i = self->count; i-- > 0;) {
        why[i] = self->asked[i].has_answered ? NULL : reasons[--count];
    }
}

static char *nobody_answers(const round_t *self)
{
    buf_t text = {0};
    char **why = xcalloc(self->count + 1, sizeof *why);
    buf_text(&text, "could not retrieve cluster information from the given URLs");
    if (!self->question->is_hasty) {
        explain_silence(self, why);
    }
    for (size_t i = 0; i < self->count && why[i]; i++) {
        buf_text(&text, i ? "; " : " (");
        buf_text(&text, self->asked[i].contact.url);
        buf_text(&text, ": ");
        buf_text(&text, why[i]);
        buf_text(&text, i + 1 == self->count ? ")" : "");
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

static void run_round(round_t *self, const join_question_t *question)
{
    *self = (round_t){.question = question,
                      .env = {.names_are_ipv6 = question->names_are_ipv6,
                              .curve = question->curve,
                              .relay = question->relay},
                      .asker = clock_random_seed() | 1};
    self->count = question->count < LIMIT_JOIN_URLS ? question->count : LIMIT_JOIN_URLS;
    self->asked = xcalloc(self->count + 1, sizeof *self->asked);
    for (size_t i = 0; i < self->count; i++) {
        contact_init(&self->asked[i].contact, &self->env, question->urls[i], question->urls[i],
                     question->places ? question->places[i] : 1 + i);
    }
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
    free(self->asked);
}

char *peer_join_ask(const join_question_t *question, join_answer_t *answer)
{
    round_t round;
    run_round(&round, question);
    *answer = (join_answer_t){0};
    char *error = choose(&round, answer);
    end_round(&round);
    return error;
}

void peer_join_look(const join_question_t *question, join_found_t *found)
{
    round_t round;
    char *why[LIMIT_JOIN_URLS];
    run_round(&round, question);
    explain_silence(&round, why);
    for (size_t i = 0; i < round.count; i++) {
        const join_answer_t *answer = &round.asked[i].answer;
        found[i] = (join_found_t){
            .cluster_id = answer->cluster_id, .member_id = answer->member_id, .why = why[i]};
    }
    end_round(&round);
}
