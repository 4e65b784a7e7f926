/* The consistency check: every member hashes its store at the same revision, and agreement.h evaluates the hashes.
 *
 *     1. A response counts only for the request that it answers, and only if it is comparable.
 *     2. A member responds only after it has applied as much as the requester, because one of those entries may declare
 *        it diverged. Messages can also be lost. So the request is repeated until no response has arrived for a while.
 *     3. A member that knows it has diverged starts no check. It waits for a snapshot.
 *     4. A diverged member gets the leader's snapshot only after a fresh check has shown that the leader agrees with
 *        the majority. If the other members do not respond, it gets the snapshot anyway: they may be gone for good, and
 *        then the leader has the only good store.
 *     5. With --feature-gates=InitialCorruptCheck=true, the applier withholds the store from clients until the first
 *        verdict. A diverged member serves nothing until it is repaired.
 *     6. A restored member does the same before it first serves, with a stricter rule: it waits until a majority has
 *        responded, and for as long as a voter differs from it and no majority agrees with it. */
#include <stdlib.h>

#include "actors/support/keeper/keeper_state.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "membership.pb-c.h"
#include "messages/raft_log/configuration.h"
#include "messages/version.h"
#include "store/mvcc/meta/live_move.h"
#include "store/mvcc/meta/repairs.h"
#include "store/mvcc/meta/restore_id.h"
#include "store/mvcc/write/mvcc_load.h"

enum {
    RETRY_US = 1000000,
    RESPONSE_TIMEOUT_US = 10000000 /* plus twice the time that this member's hash took */
};

void compare_deinit(keeper_t *self)
{
    free(self->compare.answers);
    self->compare = (compare_t){0};
}

static void fail_to_read(keeper_t *self, outbox_t *out)
{
    keeper_fail(self, out, "cannot read the store for the consistency check",
                shared_object(self->store), NULL);
}

/* ---- the verdict ---- */

static void send_verdict(const keeper_t *self, const agreement_verdict_t *verdict, actor_id_t to,
                         outbox_t *out)
{
    msg_t *msg = msg_new(MSG_COMPARED);
    msg->u.compared = (msg_compared_t){.agreement = verdict->kind,
                                       .member = verdict->member,
                                       .hash = verdict->hash,
                                       .revision = self->compare.revision,
                                       .last_repair = self->compare.last_repair,
                                       .is_own = verdict->member == self->cfg.member_id};
    outbox_put(out, to, &msg);
}

/* A leader that may have diverged itself must not spread its data. */
static bool may_send(standing_t own)
{
    return own == STANDING_RIGHT || own == STANDING_UNDISPUTED;
}

static void decide_repair(keeper_t *self, const agreement_verdict_t *verdict, uint64_t now_us,
                          outbox_t *out)
{
    msg_snap_t read = self->compare.repair;
    self->compare.repair = (msg_snap_t){0};
    if (read.id && may_send(verdict->own)) {
        send_on_read(self, &read, now_us, out);
    } else if (read.id) {
        send_refuse(&read, verdict->own == STANDING_WRONG, out);
    }
}

static void end_check(compare_t *self)
{
    free(self->answers);
    self->answers = NULL;
    self->count = 0;
}

/* Lets the applier serve the store to clients. */
static void release(keeper_t *self, const agreement_verdict_t *verdict, outbox_t *out)
{
    self->compare.is_awaited = false;
    self->compare.is_unverified = false;
    send_verdict(self, verdict, ACTOR_APPLIER, out);
}

/* A member that is behind has no hash yet, but its reply has shown that its restore id is not a different one. */
static bool has_responded(const agreement_answer_t *answer)
{
    return answer->has_response || answer->behind_index != 0;
}

static bool has_majority_responded(const compare_t *self)
{
    size_t voters = 0;
    size_t responded = 0;
    for (size_t i = 0; i < self->count; i++) {
        voters += self->answers[i].is_voter;
        responded += self->answers[i].is_voter && has_responded(&self->answers[i]);
    }
    return responded > voters / 2;
}

static bool have_all_responded(const compare_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        if (!has_responded(&self->answers[i])) {
            return false;
        }
    }
    return true;
}

/* Rules 5 and 6. `is_final`: the check waits for no more responses. */
static bool may_serve(const compare_t *self, standing_t own, bool is_final)
{
    if (own == STANDING_RIGHT) {
        return true;
    }
    if (!self->is_unverified) {
        return is_final && own != STANDING_WRONG;
    }
    return own == STANDING_UNDISPUTED &&
           (is_final ? has_majority_responded(self) : have_all_responded(self));
}

static void conclude(keeper_t *self, const agreement_verdict_t *verdict, uint64_t now_us,
                     outbox_t *out)
{
    compare_t *compare = &self->compare;
    report_verdict(self, verdict, out);
    send_verdict(self, verdict, ACTOR_MAINTENANCE, out);
    if (compare->is_awaited && may_serve(compare, verdict->own, true)) {
        release(self, verdict, out);
    } else if (compare->is_awaited) {
        report_not_serving(verdict, out);
    }
    /* check again: the repair may be lost or delayed */
    compare->is_wanted |= verdict->own == STANDING_WRONG;
    /* A check that lacked responses has just waited for them, so the next one can begin at once. */
    bool was_waiting = compare->is_awaited && !have_all_responded(compare);
    compare->next_us = was_waiting ? now_us : now_us + RESPONSE_TIMEOUT_US;
    end_check(compare);
    decide_repair(self, verdict, now_us, out);
}

static uint64_t timeout_us(const compare_t *self)
{
    return self->answers[0].has_response ? self->heard_us + RESPONSE_TIMEOUT_US + 2 * self->own_us
                                         : DEADLINE_NONE;
}

/* A member with a higher compacted revision may have applied a compaction that this one has not, or may have diverged.
 * That is known once this member has applied as much. */
static bool is_ahead(const agreement_answer_t *answer, const agreement_answer_t *own)
{
    return answer->position.index > own->later.index && !answer->is_in_repair &&
           agreement_relate(answer, own) == RELATION_UNKNOWN;
}

static bool is_waiting(const compare_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        if (self->answers[i].requested || is_ahead(&self->answers[i], &self->answers[0])) {
            return true;
        }
    }
    return false;
}

/* Members that lack the requested revision have each hashed their current one, and under load those differ. To find out
 * whether they form a majority against this member, they are asked once more, for the lowest of those revisions. */
static void realign(compare_t *self, uint64_t now_us)
{
    self->is_realigned = true;
    for (size_t i = 1; i < self->count; i++) {
        agreement_answer_t *answer = &self->answers[i];
        int64_t lowest = answer->revision;
        for (size_t k = 1; k < self->count; k++) {
            const agreement_answer_t *other = &self->answers[k];
            if (other->compacted == answer->compacted && other->revision < lowest &&
                agreement_relate(other, &self->answers[0]) == RELATION_DIFFERENT) {
                lowest = other->revision;
            }
        }
        if (lowest < answer->revision &&
            agreement_relate(answer, &self->answers[0]) == RELATION_DIFFERENT) {
            answer->requested = lowest;
            self->heard_us = now_us;
            self->again_us = now_us;
        }
    }
}

static bool is_over(const compare_t *self, uint64_t now_us)
{
    return !is_waiting(self) || now_us >= timeout_us(self);
}

/* Returns false if the store cannot be read, which stops the member. */
static bool update_own_position(keeper_t *self, outbox_t *out)
{
    keeper_view_t view = {0};
    int rc = view_open(&view, self->store);
    self->compare.answers[0].later = (agreement_position_t){.index = view.head.applied_index,
                                                            .revision = view.head.revision,
                                                            .compacted = view.head.compacted};
    view_close(&view);
    if (rc) {
        fail_to_read(self, out);
    }
    return rc == 0;
}

/* A member that waits for a snapshot may be unable to respond until it has one, and that snapshot waits for the verdict
 * (rule 4). So it counts as being repaired, and the other voters decide without it. */
static void exclude_recipient(compare_t *self)
{
    for (size_t i = 1; self->repair.id && i < self->count; i++) {
        agreement_answer_t *answer = &self->answers[i];
        answer->is_in_repair |= answer->member == self->repair.member && !answer->has_response;
    }
}

/* Evaluates the responses so far. A member that waits to serve is released as early as possible, but the check
 * continues until it can report on all members. */
static void evaluate(keeper_t *self, uint64_t now_us, outbox_t *out)
{
    compare_t *compare = &self->compare;
    if (!compare->answers || !compare->answers[0].has_response || !update_own_position(self, out)) {
        return;
    }
    exclude_recipient(compare);
    agreement_verdict_t verdict = agreement_verdict(compare->answers, compare->count);
    if (compare->is_awaited && may_serve(compare, verdict.own, false)) {
        release(self, &verdict, out);
    }
    if (verdict.kind == AGREEMENT_OPEN && !compare->is_realigned && is_over(compare, now_us)) {
        realign(compare, now_us);
    }
    if (is_over(compare, now_us)) {
        conclude(self, &verdict, now_us, out);
    }
}

/* ---- responses ---- */

/* A member that is being repaired has already been dealt with, and one without a restore id is never a mismatch. */
static bool is_other_restore(const keeper_t *self, const peer_hash_t *hash)
{
    return self->restore_id && hash->restore_id && hash->restore_id != self->restore_id &&
           !self->is_in_repair && !hash->is_in_repair;
}

static void record_response(agreement_answer_t *answer, const peer_hash_t *hash)
{
    answer->requested = 0;
    answer->has_response = true;
    answer->is_in_repair = hash->is_in_repair;
    answer->rule = hash->error ? 0 : hash->rule;
    answer->hash = hash->hash;
    answer->revision = agreement_hashed_revision(hash->revision, hash->current, hash->compacted);
    answer->compacted = hash->compacted;
    answer->restore_id = hash->restore_id;
    answer->position = (agreement_position_t){
        .index = hash->index, .revision = hash->current, .compacted = hash->compacted};
}

/* Handles a member that has not applied enough yet. It is asked again, and the check waits as long as it makes
 * progress. */
static void record_lagging(keeper_t *self, agreement_answer_t *answer, const peer_hash_t *hash,
                           uint64_t now_us)
{
    if (is_other_restore(self, hash)) {
        return;
    }
    /* Its store is known to have diverged. Counting on its vote could keep the check open forever, because it may need
     * a snapshot to catch up, and that snapshot waits for the verdict (rule 4). */
    answer->is_in_repair = hash->index != 0 && hash->index < answer->repair_index;
    if (hash->index == 0 || hash->index > answer->behind_index) {
        self->compare.heard_us = now_us;
        answer->behind_index = hash->index;
    }
}

void compare_on_answer(keeper_t *self, uint64_t member, const peer_hash_t *hash, uint64_t now_us,
                       outbox_t *out)
{
    compare_t *compare = &self->compare;
    if (!compare->answers || hash->id != compare->id) {
        return;
    }
    if (is_other_restore(self, hash)) {
        report_restore_mismatch(self, member, hash->restore_id, now_us, out);
    }
    for (size_t i = 0; i < compare->count; i++) {
        agreement_answer_t *answer = &compare->answers[i];
        if (answer->member != member || !answer->requested || answer->requested != hash->revision) {
            continue;
        }
        if (hash->error == API_FUTURE_REVISION) {
            record_lagging(self, answer, hash, now_us);
            continue;
        }
        record_response(answer, hash);
        compare->heard_us = now_us;
        compare->own_us = i == 0 ? now_us - compare->began_us : compare->own_us;
    }
    evaluate(self, now_us, out);
}

/* This member may be the one that was restored from the wrong snapshot, so it runs a check of its own. */
void compare_on_question(keeper_t *self, uint64_t member, const peer_hash_t *asked, uint64_t now_us,
                         outbox_t *out)
{
    if (is_other_restore(self, asked)) {
        report_restore_mismatch(self, member, asked->restore_id, now_us, out);
        self->compare.is_wanted = true;
    }
}

/* ---- requests ---- */

static void send_requests(keeper_t *self, uint64_t now_us, outbox_t *out)
{
    compare_t *compare = &self->compare;
    compare->again_us = now_us + RETRY_US;
    for (size_t i = 1; i < compare->count && outbox_room(out, ACTOR_PEER); i++) {
        if (compare->answers[i].requested) {
            peer_msg_t *request = peer_msg_new(PEER_HASH, 0);
            request->u.hash = (peer_hash_t){.id = compare->id,
                                            .index = compare->index,
                                            .revision = compare->answers[i].requested,
                                            .restore_id = self->restore_id};
            keeper_say(out, compare->answers[i].member, request);
        }
    }
}

/* Lists the members in the store's configuration, this one first. Returns 0 or < 0. */
static int list_members(keeper_t *self, const kv_reader_t *reader)
{
    compare_t *compare = &self->compare;
    configuration_t members = {0};
    kv_value_t value = {0};
    int rc = mvcc_meta_get(reader, MVCC_META_MEMBERS, &value);
    if (rc == 0 && configuration_decode(&members, kv_value_slice(&value)) != 0) {
        rc = KV_ECORRUPT;
    }
    compare->answers = xcalloc(members.count + 1, sizeof *compare->answers);
    compare->answers[0].member = self->cfg.member_id;
    compare->count = 1;
    for (size_t i = 0; i < members.count; i++) {
        bool is_own = members.members[i].id == self->cfg.member_id;
        agreement_answer_t *answer = &compare->answers[is_own ? 0 : compare->count++];
        answer->member = members.members[i].id;
        answer->is_voter = !members.members[i].learner;
    }
    configuration_deinit(&members);
    kv_value_deinit(&value);
    return rc == KV_ABSENT ? 0 : rc;
}

static int list_repairs(compare_t *self, const kv_reader_t *reader)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < self->count; i++) {
        repairs_t repairs;
        rc = repairs_read(reader, self->answers[i].member, &repairs);
        self->answers[i].was_repaired = repairs.member != 0;
        self->answers[i].repair_index = repairs.member;
        self->last_repair = repairs.last;
    }
    return rc;
}

static int begin(keeper_t *self, uint64_t now_us, bool *can_compare)
{
    compare_t *compare = &self->compare;
    keeper_view_t view = {0};
    int rc = view_open(&view, self->store);
    rc = rc ? rc : list_members(self, view.reader);
    rc = rc ? rc : list_repairs(compare, view.reader);
    live_move_t move = {0};
    rc = rc ? rc : live_move_read(view.reader, &move);
    /* Members that are further ahead may have more of a copy's newest revision, but not of the one before. */
    bool steps_back = live_move_is_copying(&move) && view.head.revision > 1 &&
                      view.head.revision > view.head.compacted;
    compare->revision = view.head.revision - steps_back;
    compare->index = view.head.applied_index;
    compare->id = now_us > compare->id ? now_us : compare->id + 1;
    compare->began_us = now_us;
    compare->heard_us = now_us;
    compare->own_us = 0;
    compare->is_supported = view.head.level >= LEVEL_REPAIR;
    compare->is_realigned = false;
    compare->is_wanted = false;
    for (size_t i = 0; rc == 0 && i < compare->count; i++) {
        compare->answers[i].requested = compare->revision;
    }
    *can_compare = rc == 0 && compare->count > 1 && compare->is_supported &&
                   hash_own(self, compare->id, compare->revision);
    view_close(&view);
    return rc;
}

/* Ends a check that cannot compare anything: there is no other member, or the feature level is too low. */
static void conclude_at_once(keeper_t *self, uint64_t now_us, outbox_t *out)
{
    bool is_alone = self->compare.count == 1;
    agreement_verdict_t verdict = {.kind = is_alone ? AGREEMENT_EQUAL : AGREEMENT_OPEN,
                                   .own = is_alone ? STANDING_RIGHT : STANDING_OPEN};
    conclude(self, &verdict, now_us, out);
    self->compare.next_us = now_us + RETRY_US;
}

static bool can_begin(const keeper_t *self)
{
    return self->store && !self->is_in_repair && !self->compare.answers;
}

void compare_begin(keeper_t *self, uint64_t now_us, outbox_t *out)
{
    if (!can_begin(self)) {
        return;
    }
    bool can_compare = false;
    if (begin(self, now_us, &can_compare) != 0) {
        fail_to_read(self, out);
    } else if (can_compare) {
        send_requests(self, now_us, out);
    } else {
        conclude_at_once(self, now_us, out);
    }
}

bool compare_was_repaired(const keeper_t *self, uint64_t member)
{
    if (!self->store) {
        return false;
    }
    keeper_view_t view = {0};
    repairs_t repairs = {0};
    int rc = view_open(&view, self->store);
    rc = rc ? rc : repairs_read(view.reader, member, &repairs);
    view_close(&view);
    return rc != 0 || repairs.member != 0; /* the comparison reports a read error */
}

void compare_on_repair(keeper_t *self, const msg_snap_t *read, uint64_t now_us, outbox_t *out)
{
    if (self->compare.repair.id && self->compare.repair.member != read->member) {
        send_refuse(&self->compare.repair, false, out); /* one repair at a time */
    }
    self->compare.repair = *read;
    if (self->store && !self->is_in_repair) {
        compare_begin(self, now_us, out); /* a check that is already running serves as well */
    } else {
        self->compare.repair = (msg_snap_t){0};
        send_refuse(read, false, out);
    }
}

void compare_on_drop(keeper_t *self, const msg_snap_t *drop)
{
    if (self->compare.repair.id == drop->id && self->compare.repair.member == drop->member) {
        self->compare.repair = (msg_snap_t){0};
    }
}

/* ---- the store ---- */

/* Sets *count to the number of members in the store, and *has_served to whether this member has published its client
 * URLs, which it does as soon as it serves. Returns 0 or < 0. */
static int read_members(const keeper_t *self, size_t *count, bool *has_served)
{
    keeper_view_t view = {0};
    kv_value_t value = {0};
    int rc = view_open(&view, self->store);
    rc = rc ? rc : mvcc_meta_get(view.reader, MVCC_META_MEMBERS, &value);
    Quoral__Configuration *members =
        rc ? NULL : quoral__configuration__unpack(NULL, value.len, value.data);
    *count = members ? members->n_members : 0;
    const Quoral__ConfigurationMember *own = configuration_member(members, self->cfg.member_id);
    *has_served = own && own->n_client_urls > 0;
    quoral__configuration__free_unpacked(members, NULL);
    kv_value_deinit(&value);
    view_close(&view);
    return rc == KV_ABSENT ? 0 : rc;
}

static int read_restore_id(keeper_t *self)
{
    keeper_view_t view = {0};
    int rc = view_open(&view, self->store);
    rc = rc ? rc : restore_id_read(view.reader, &self->restore_id);
    view_close(&view);
    return rc;
}

/* The applier holds back every store that has a restore id, but rule 6 applies only until the member has served once.
 * On the very first start the client URLs prove nothing: a member that was restored into a running cluster receives
 * those of its predecessor with the log. */
void compare_on_start(keeper_t *self, uint64_t index, outbox_t *out)
{
    size_t count = 0;
    bool has_served = false;
    int rc = read_restore_id(self);
    if (rc == 0 && self->restore_id && index != LOAD_INDEX) {
        rc = read_members(self, &count, &has_served);
    }
    if (rc) {
        fail_to_read(self, out);
    } else if (self->restore_id && !has_served) {
        self->compare.is_awaited = true;
        self->compare.is_unverified = true;
    } else if (self->restore_id && !self->compare.is_awaited) {
        release(self, &(agreement_verdict_t){.kind = AGREEMENT_OPEN}, out);
    }
}

/* The applier serves from the new store at once, and the old one's hash says nothing about it. */
void compare_on_replaced(keeper_t *self, outbox_t *out)
{
    compare_t *compare = &self->compare;
    end_check(compare);
    compare->is_awaited = false;
    compare->is_unverified = false;
    compare->is_wanted = false;
    decide_repair(self, &(agreement_verdict_t){.own = STANDING_OPEN}, 0, out);
    if (read_restore_id(self) != 0) {
        fail_to_read(self, out);
    }
}

/* ---- timers ---- */

static bool is_due(const keeper_t *self)
{
    return (self->compare.is_awaited || self->compare.is_wanted) && can_begin(self);
}

/* A restored member must not wait for members that --force-new-cluster has removed since the check began. */
static bool have_members_changed(keeper_t *self, outbox_t *out)
{
    size_t count = 0;
    bool has_served = false;
    if (read_members(self, &count, &has_served) != 0) {
        fail_to_read(self, out);
        return false;
    }
    return count != self->compare.count;
}

void compare_tick(keeper_t *self, uint64_t now_us, outbox_t *out)
{
    compare_t *compare = &self->compare;
    bool is_retry_due = compare->answers && now_us >= compare->again_us;
    if (is_retry_due && compare->is_unverified && have_members_changed(self, out)) {
        end_check(compare);
    } else if (is_retry_due) {
        send_requests(self, now_us, out);
    }
    if (compare->answers && (is_retry_due || now_us >= timeout_us(compare))) {
        evaluate(self, now_us, out);
    } else if (is_due(self) && now_us >= compare->next_us) {
        compare_begin(self, now_us, out);
    }
}

uint64_t compare_deadline(const keeper_t *self)
{
    const compare_t *compare = &self->compare;
    if (compare->answers) {
        return earlier(compare->again_us, timeout_us(compare));
    }
    return is_due(self) ? compare->next_us : DEADLINE_NONE;
}
