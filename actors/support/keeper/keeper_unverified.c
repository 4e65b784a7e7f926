/* Asks the other members about unverified rows: live rows that version 0.1.0 may have deleted and then resurrected (see
 * store/migrate).
 *
 *     1. A query lists rows from one view of the store. A response counts only if its sender had applied at least as
 *     many
 *        entries, and so has seen those rows being written.
 *     2. The applier acts only when this store has applied as much as the responders. A row that still exists then was
 *     not
 *        deleted in between.
 *     3. A row was deleted if more of the other members lack it than have it. A member at which the row is unverified
 *     too
 *        does not count, because the same bug may have resurrected it there.
 *     4. Diverged members, whose revisions differed when the feature level was raised, ignore each other's responses.
 *        No query is sent before the level is raised.
 *     5. Queries and responses can be lost, so the query is repeated as long as unverified rows remain. */
#include <stdlib.h>

#include "actors/support/keeper/keeper_state.h"
#include "base/text/json_writer.h"
#include "base/xalloc.h"
#include "messages/raft_log/configuration.h"
#include "store/migrate/unverified.h"

enum {
    QUERY_INTERVAL_US = 1000000,  /* other members may be down, or too old to answer */
    ALONE_INTERVAL_US = 60000000, /* members may join later */
    LOGGED_KEYS_MAX = 10          /* the most keys in a log line */
};

void unverified_on_restored(keeper_t *self)
{
    unverified_query_t *query = &self->doubts;
    bytes_unref(&query->rows);
    buf_clear(&query->last);
    query->next_us = 0;
}

void unverified_deinit(keeper_t *self)
{
    bytes_unref(&self->doubts.rows);
    free(self->doubts.unheard);
    free(self->doubts.balance);
    buf_deinit(&self->doubts.last);
}

/* next_us is 0 after a new store has arrived. The end of that burst runs unverified_tick anyway. */
uint64_t unverified_deadline(const keeper_t *self)
{
    return self->doubts.next_us ? self->doubts.next_us : DEADLINE_NONE;
}

static void fail(keeper_t *self, outbox_t *out)
{
    keeper_fail(self, out, "cannot read the store to check unverified rows",
                shared_object(self->store), NULL);
}

/* ---- queries from other members ---- */

void unverified_on_query(keeper_t *self, uint64_t member, const peer_msg_t *msg, outbox_t *out)
{
    const peer_doubts_t *asked = &msg->u.doubts;
    if (!self->store || !outbox_room(out, ACTOR_PEER)) {
        return;
    }
    keeper_view_t view = {0};
    buf_t verdicts = {0};
    uint64_t revision = 0;
    int rc = view_open(&view, self->store);
    bool is_behind = rc == 0 && view.head.applied_index < asked->index;
    if (rc == 0 && !is_behind) {
        rc = mvcc_level_revision(view.reader, &revision);
        rc = rc ? rc : unverified_verdicts(view.reader, bytes_slice(asked->rows), &verdicts);
    }
    if (rc == 0 && !is_behind) {
        peer_msg_t *answer = peer_msg_new(PEER_DOUBTS_ANSWER, msg->term);
        answer->u.doubts = (peer_doubts_t){.id = asked->id,
                                           .index = view.head.applied_index,
                                           .rows = buf_bytes(&verdicts),
                                           .revision = revision};
        keeper_say(out, member, answer);
    } else if (rc < 0 && rc != KV_ECORRUPT) { /* KV_ECORRUPT means that the query was malformed */
        fail(self, out);
    }
    buf_deinit(&verdicts);
    view_close(&view);
}

/* ---- this member's queries ---- */

static void send_verdicts(const msg_settle_t *what, outbox_t *out)
{
    msg_t *msg = msg_new(MSG_SETTLE);
    msg->u.settle = *what;
    outbox_put(out, ACTOR_APPLIER, &msg);
}

/* Ends the open query. A row is resurrected if the missing responses could not change that verdict. The other rows are
 * valid, but only if every member has responded. */
static void conclude(unverified_query_t *self, outbox_t *out)
{
    if (!self->rows) {
        return;
    }
    buf_t returned = {0};
    buf_t confirmed = {0};
    bool all = self->unheard_count == 0 && self->is_answered;
    unverified_row_t row;
    slice_t rest = bytes_slice(self->rows);
    for (size_t i = 0; unverified_next(&rest, &row) == 0; i++) {
        if (self->balance[i] > (int)self->unheard_count) {
            unverified_append(&returned, &row);
        } else if (all) {
            unverified_append(&confirmed, &row);
        }
    }
    if (returned.len + confirmed.len > 0) {
        send_verdicts(&(msg_settle_t){.index = self->index,
                                      .since = self->since,
                                      .returned = buf_bytes(&returned),
                                      .settled = buf_bytes(&confirmed)},
                      out);
    }
    buf_deinit(&returned);
    buf_deinit(&confirmed);
    bytes_unref(&self->rows);
}

/* Logs a divergence: one of the two members has modified a resurrected row that the other did not have. */
static void log_divergence(unverified_query_t *self, uint64_t member, uint64_t revision,
                           outbox_t *out)
{
    if (!self->has_told_difference) {
        outbox_log(out, LEVEL_WARN,
                   "this member and another one have diverged: one of them must be replaced",
                   LOG_FIELDS(log_hex("remote-peer-id", member),
                              log_u64("revision", self->revision),
                              log_u64("remote-revision", revision)));
    }
    self->has_told_difference = true;
}

static void count_response(unverified_query_t *self, const peer_doubts_t *answer)
{
    slice_t verdicts = bytes_slice(answer->rows);
    slice_t rest = bytes_slice(self->rows);
    unverified_row_t asked;
    for (size_t i = 0; i < verdicts.len && unverified_next(&rest, &asked) == 0; i++) {
        if (verdicts.data[i] == VERDICT_LACKS) {
            self->balance[i]++;
        } else if (verdicts.data[i] == VERDICT_HAS) {
            self->balance[i]--;
        }
    }
    self->is_answered = true;
    self->index = answer->index > self->index ? answer->index : self->index;
    self->since = answer->index < self->since ? answer->index : self->since;
}

void unverified_on_response(keeper_t *self, uint64_t member, const peer_doubts_t *answer,
                            uint64_t now_us, outbox_t *out)
{
    unverified_query_t *query = &self->doubts;
    size_t i = 0;
    while (i < query->unheard_count && query->unheard[i] != member) {
        i++;
    }
    if (!query->rows || answer->id != query->id || i == query->unheard_count) {
        return;
    }
    query->unheard[i] = query->unheard[--query->unheard_count];
    if (answer->revision == query->revision) {
        count_response(query, answer);
    } else {
        log_divergence(query, member, answer->revision, out);
    }
    if (query->unheard_count == 0) {
        conclude(query, out);
        /* Continue with the next rows at once, unless all other members have diverged: retrying soon would not help. */
        query->next_us = now_us + (query->is_answered ? 0 : ALONE_INTERVAL_US);
    }
}

/* Lists all other members as not having responded yet. Returns 0 or < 0. */
static int read_others(keeper_t *self, const kv_reader_t *reader)
{
    unverified_query_t *query = &self->doubts;
    configuration_t members = {0};
    kv_value_t value = {0};
    int rc = mvcc_meta_get(reader, MVCC_META_MEMBERS, &value);
    if (rc == 0 && configuration_decode(&members, kv_value_slice(&value)) != 0) {
        rc = KV_ECORRUPT;
    }
    query->unheard_count = 0;
    query->unheard = xrealloc(query->unheard, (members.count + 1) * sizeof *query->unheard);
    for (size_t i = 0; i < members.count; i++) {
        if (members.members[i].id != self->cfg.member_id) {
            query->unheard[query->unheard_count++] = members.members[i].id;
        }
    }
    configuration_deinit(&members);
    kv_value_deinit(&value);
    return rc == KV_ABSENT ? 0 : rc;
}

static void send_query(const unverified_query_t *self, outbox_t *out)
{
    for (size_t i = 0; i < self->unheard_count && outbox_room(out, ACTOR_PEER); i++) {
        peer_msg_t *msg = peer_msg_new(PEER_DOUBTS, 0);
        msg->u.doubts =
            (peer_doubts_t){.id = self->id, .index = self->index, .rows = bytes_ref(self->rows)};
        keeper_say(out, self->unheard[i], msg);
    }
}

static void log_no_other_member(unverified_query_t *self, uint64_t count, outbox_t *out)
{
    if (self->is_told || count == 0) { /* unverified leases simply expire */
        return;
    }
    buf_t names = {0};
    json_writer_t json = {.out = &names};
    json_write_open(&json, NULL, '[');
    slice_t rest = bytes_slice(self->rows);
    unverified_row_t row;
    for (uint64_t i = 0; i < LOGGED_KEYS_MAX && i < count && unverified_next(&rest, &row) == 0;
         i++) {
        json_write_slice(&json, NULL, slice(row.stored.data + 1, row.stored.len - 1));
    }
    json_write_close(&json, ']');
    outbox_log(out, LEVEL_WARN,
               "some keys may have reappeared after they were deleted, and no other member can "
               "verify them",
               LOG_FIELDS(log_u64("keys", count), log_json("first", buf_slice(&names))));
    buf_deinit(&names);
    self->is_told = true;
}

/* Lists the next batch of unverified rows, wrapping around after the last one. */
static int list_rows(unverified_query_t *self, const kv_reader_t *reader, buf_t *open,
                     buf_t *confirmed)
{
    bool is_continuing = self->last.len > 0;
    int rc = unverified_list(reader, LIMIT_DOUBTS_BYTES, &self->last, open, confirmed);
    if (rc == 0 && self->last.len == 0 && is_continuing) {
        rc = unverified_list(reader, LIMIT_DOUBTS_BYTES, &self->last, open, confirmed);
    }
    return rc;
}

static int begin(keeper_t *self, const keeper_view_t *view, buf_t *open, uint64_t now_us)
{
    unverified_query_t *query = &self->doubts;
    /* The id is based on the time, so that a response to an earlier process of this member does not match. */
    query->id = now_us > query->id ? now_us : query->id + 1;
    query->rows = buf_bytes(open);
    query->index = view->head.applied_index;
    unverified_row_t row;
    size_t count = 0;
    for (slice_t rest = bytes_slice(query->rows); unverified_next(&rest, &row) == 0;) {
        count++;
    }
    free(query->balance);
    query->balance = xcalloc(count + 1, 1);
    query->since = UINT64_MAX;
    query->is_answered = false;
    int rc = mvcc_level_revision(view->reader, &query->revision);
    return rc ? rc : read_others(self, view->reader);
}

/* Starts the next query, if unverified rows remain. Returns 0 or < 0. */
static int next_query(keeper_t *self, const keeper_view_t *view, uint64_t now_us, outbox_t *out)
{
    unverified_query_t *query = &self->doubts;
    buf_t open = {0};
    buf_t confirmed = {0};
    uint64_t keys = 0;
    bool has_leases = false;
    int rc = unverified_count(view->reader, &keys, &has_leases);
    rc = rc ? rc : list_rows(query, view->reader, &open, &confirmed);
    rc = rc || open.len == 0 ? rc : begin(self, view, &open, now_us);
    if (rc == 0 && confirmed.len > 0) {
        send_verdicts(
            &(msg_settle_t){.index = view->head.applied_index, .settled = buf_bytes(&confirmed)},
            out);
    }
    if (rc == 0) {
        metrics_set(self->metrics, METRIC_DOUBTFUL_KEYS, keys);
        query->next_us = keys || has_leases ? now_us + QUERY_INTERVAL_US : DEADLINE_NONE;
    }
    if (rc == 0 && query->rows && query->unheard_count == 0) {
        log_no_other_member(query, keys, out);
        bytes_unref(&query->rows); /* without other members, the rows stay unverified */
        query->next_us = now_us + ALONE_INTERVAL_US;
    } else if (rc == 0 && query->rows && view->head.level == 0) {
        bytes_unref(&query->rows); /* rule 4 */
    } else if (rc == 0 && query->rows) {
        send_query(query, out);
    }
    buf_deinit(&open);
    buf_deinit(&confirmed);
    return rc;
}

void unverified_tick(keeper_t *self, uint64_t now_us, outbox_t *out)
{
    unverified_query_t *query = &self->doubts;
    if (!self->store || self->is_broken || now_us < query->next_us) {
        return;
    }
    conclude(query, out);
    keeper_view_t view = {0};
    int rc = view_open(&view, self->store);
    rc = rc ? rc : next_query(self, &view, now_us, out);
    view_close(&view);
    if (rc) {
        fail(self, out);
    }
}
