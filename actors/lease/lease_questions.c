/* Questions at the leader. A lease is alive only by the word of the leader, and a member may believe to lead
 * when it no longer does. So each burst's questions are confirmed by one read index: it proves that this
 * member led after they had come, and answers are given from what is applied up to there. A client that
 * was told of a lease's end is never told later that it lives (etcd PR 20615).
 *
 * Keepalives must not wait while the applier works through large or many unrelated entries. So the read index comes
 * with a list of the revocations up to it. If a lease is in the table and the table reflects all its revocations, the
 * lease also exists at the read index, and applying the remaining entries would not change the answer. */
#include <assert.h>
#include <stdlib.h>

#include "actors/lease/lease_private.h"
#include "base/xalloc.h"
#include "messages/limits.h"

/* ---- queues ---- */

void questions_deinit(questions_t *self)
{
    free(self->items);
    *self = (questions_t){0};
}

void questions_push(questions_t *self, const question_t *question)
{
    self->items = xgrow(self->items, &self->capacity, self->count + 1, sizeof *self->items);
    self->items[self->count++] = *question;
}

void questions_drop_first(questions_t *self, size_t count)
{
    self->count -= count;
    if (count && self->count) {
        memmove(self->items, self->items + count, self->count * sizeof *self->items);
    }
}

void lease_fail(lease_t *self, const question_t *question, api_error_t error, outbox_t *out)
{
    lease_answer(self, question, (msg_lease_answer_t){.error = error}, out);
}

void lease_queue(lease_t *self, questions_t *queue, const question_t *question, outbox_t *out)
{
    size_t queued = self->asked.count + self->confirming.count + self->applying.count +
                    self->waiting.count + self->clearing.count;
    if (queued >= LIMIT_LEASE_QUESTIONS) {
        lease_fail(self, question, API_TOO_MANY_REQUESTS, out);
    } else {
        questions_push(queue, question);
    }
}

void lease_release_waiting(lease_t *self, int64_t id, outbox_t *out)
{
    size_t kept = 0;
    for (size_t i = 0; i < self->waiting.count; i++) {
        question_t *question = &self->waiting.items[i];
        if (question->id == id) {
            int64_t ttl_s = question->op == LEASE_OP_TIME_TO_LIVE ? -1 : 0;
            lease_answer(self, question, (msg_lease_answer_t){.ttl_s = ttl_s}, out);
        } else {
            self->waiting.items[kept++] = *question;
        }
    }
    self->waiting.count = kept;
}

/* Lists need no leader. */
static void fail_queue(lease_t *self, questions_t *queue, outbox_t *out)
{
    size_t kept = 0;
    for (size_t i = 0; i < queue->count; i++) {
        if (queue->items[i].op == LEASE_OP_LIST) {
            queue->items[kept++] = queue->items[i];
        } else {
            lease_fail(self, &queue->items[i], API_LEADER_CHANGED, out);
        }
    }
    queue->count = kept;
}

void lease_fail_questions(lease_t *self, outbox_t *out)
{
    fail_queue(self, &self->clearing, out);
    self->checkpoints.clears_in_flight = 0;
    fail_queue(self, &self->waiting, out);
    fail_queue(self, &self->applying, out);
    fail_queue(self, &self->confirming, out);
    fail_queue(self, &self->asked, out);
}

/* ---- confirmation ---- */

/* What comes while the reads that are under way use up their number shares the next one. */
void lease_ask_read(lease_t *self, bool is_forced, outbox_t *out)
{
    if (self->term == 0 || (self->asked.count == 0 && !is_forced) ||
        self->open_reads == LIMIT_LEASE_READS || !outbox_room(out, ACTOR_REPLICATOR)) {
        return;
    }
    self->open_reads++;
    self->last_read++;
    msg_t *msg = msg_new(MSG_READ);
    msg->u.read = (msg_read_t){
        .read_id = self->last_read, .expect_term = self->term, .index = self->changes_index};
    outbox_put(out, ACTOR_REPLICATOR, &msg);
    for (size_t i = 0; i < self->asked.count; i++) {
        self->asked.items[i].read_id = self->last_read;
        questions_push(&self->confirming, &self->asked.items[i]);
    }
    self->asked.count = 0;
}

static void note_revokes(lease_t *self, const lease_revokes_t *revokes)
{
    for (size_t i = 0; revokes && i < revokes->count; i++) {
        lease_entry_t *entry = lease_table_find(&self->table, revokes->items[i].id);
        if (entry) {
            entry->revoke_index = revokes->items[i].index;
        }
    }
}

/* Returns the index of the last entry that may end or shorten the lease. A lease that is not in the table yet may be
 * the target of any revocation. */
static uint64_t early_index_of(const lease_t *self, int64_t id, const msg_read_t *read)
{
    const lease_revokes_t *revokes = read->revokes;
    if (!revokes) {
        return read->index;
    }
    const lease_entry_t *entry = lease_table_find(&self->table, id);
    uint64_t index = entry            ? entry->revoke_index
                     : revokes->count ? revokes->items[revokes->count - 1].index
                                      : 0;
    return index > revokes->unlisted_index ? index : revokes->unlisted_index;
}

static bool is_answerable_early(const lease_t *self, const question_t *question)
{
    if (question->op != LEASE_OP_KEEPALIVE || question->early_index > self->changes_index ||
        self->listing) {
        return false;
    }
    const lease_entry_t *entry = lease_table_find(&self->table, question->id);
    return entry && !entry->fixed_ms && !lease_needs_clearing(self, entry);
}

static void on_confirmed(lease_t *self, question_t *question, const msg_read_t *read,
                         uint64_t now_us, outbox_t *out)
{
    question->index = read->index;
    if (question->op == LEASE_OP_KEEPALIVE) {
        question->early_index = early_index_of(self, question->id, read);
        if (is_answerable_early(self, question)) {
            lease_keep_alive(self, question, now_us, out);
            return;
        }
        question->is_on_time = lease_renew(self, question, now_us) != NULL;
    }
    questions_push(&self->applying, question);
}

/* Confirms the questions of a read, or fails them if there is an error. If the leadership was lost meanwhile, there
 * are none. */
static void take_confirming(lease_t *self, const msg_read_t *read, api_error_t error,
                            uint64_t now_us, outbox_t *out)
{
    size_t kept = 0;
    for (size_t i = 0; i < self->confirming.count; i++) {
        question_t question = self->confirming.items[i];
        if (question.read_id != read->read_id) {
            self->confirming.items[kept++] = question;
        } else if (!error) {
            on_confirmed(self, &question, read, now_us, out);
        } else {
            lease_fail(self, &question, error, out);
        }
    }
    self->confirming.count = kept;
}

void lease_on_read_at(lease_t *self, const msg_read_t *read, uint64_t now_us, outbox_t *out)
{
    assert(self->open_reads > 0);
    self->open_reads--;
    if (self->suspended && !self->is_in_conflict && read->read_id > self->suspended_after) {
        lease_resume(self, now_us);
    }
    lease_observe_time(self, read->time_ms, now_us);
    note_revokes(self, read->revokes);
    take_confirming(self, read, API_NONE, now_us, out);
    lease_release_applied(self, now_us, out);
}

/* A replicator that does not lead (yet) is no reason to end a client's stream: ask again. */
void lease_on_read_fail(lease_t *self, const msg_read_t *read, outbox_t *out)
{
    assert(self->open_reads > 0);
    self->open_reads--;
    bool no_leader = read->error == API_NO_LEADER || read->error == API_NOT_LEADER;
    take_confirming(self, read, no_leader ? API_NO_LEADER : API_LEADER_CHANGED, 0, out);
}

/* Of those that wait the first one goes first, whatever it waits for; then who waits for reports. */
void lease_await(lease_t *self, outbox_t *out)
{
    uint64_t index = self->applying.count ? self->applying.items[0].index : 0;
    index = index > self->applied_index ? index : lease_reports_index(self);
    if (self->is_awaiting || index == 0) {
        return;
    }
    self->is_awaiting = true;
    msg_t *msg = msg_new(MSG_NOTIFY_APPLIED_AT);
    msg->u.notify_applied_at.index = index;
    outbox_put(out, ACTOR_APPLIER, &msg);
}

void lease_release_applied(lease_t *self, uint64_t now_us, outbox_t *out)
{
    size_t ready = 0;
    while (!self->listing && ready < self->applying.count &&
           self->applying.items[ready].index <= self->applied_index) {
        lease_answer_now(self, &self->applying.items[ready++], now_us, out);
    }
    questions_drop_first(&self->applying, ready);
}

void lease_release_early(lease_t *self, uint64_t now_us, outbox_t *out)
{
    if (!self->has_new_changes) {
        return;
    }
    self->has_new_changes = false;
    size_t kept = 0;
    for (size_t i = 0; i < self->applying.count; i++) {
        const question_t *question = &self->applying.items[i];
        if (is_answerable_early(self, question)) {
            lease_keep_alive(self, question, now_us, out);
        } else {
            self->applying.items[kept++] = *question;
        }
    }
    self->applying.count = kept;
    lease_release_applied(self, now_us, out);
}

/* ---- a gateway asks ---- */

/* A list is what this member has applied, when it has applied what its gateway has seen; that needs no leader.
 * The other questions need no look at that: a read index is never below what was applied anywhere before it
 * was asked for. */
void lease_on_ask(lease_t *self, const msg_t *msg, uint64_t now_us, outbox_t *out)
{
    const msg_lease_ask_t *ask = &msg->u.lease_ask;
    question_t question = {.from = msg->from,
                           .req_id = ask->req_id,
                           .op = ask->op,
                           .id = ask->id,
                           .index = ask->applied_index};
    if (ask->op == LEASE_OP_LIST) {
        lease_queue(self, &self->applying, &question, out);
        lease_release_applied(self, now_us, out);
    } else if (self->role.leader == 0) {
        lease_fail(self, &question, API_NO_LEADER, out);
    } else if (self->term) {
        lease_queue(self, &self->asked, &question, out);
    } else {
        lease_forward(self, &question, now_us, out);
    }
}
