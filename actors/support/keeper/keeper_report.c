/* Reports the result of a consistency check to operators, in log lines and metrics. Each other member is reported as
 * equal to this one, as different, or as not compared. A member counts as equal only if the check has proved it. */
#include <inttypes.h>
#include <stdlib.h>

#include "actors/support/keeper/keeper_state.h"
#include "base/text/json_writer.h"
#include "base/xalloc.h"

#define RESTORE_REMEDY                                                                             \
    "if a majority has the same data, the other members are resynchronized from it automatically " \
    "and keep their old store; otherwise stop all members and restore each of them from the same " \
    "file with the same options"

/* Returns NULL if the member was compared with this one. */
static const char *why_not_compared(const compare_t *compare, const agreement_answer_t *answer)
{
    const agreement_answer_t *own = &compare->answers[0];
    if (agreement_relate(answer, own) != RELATION_UNKNOWN) {
        return NULL;
    }
    if (!compare->is_supported) {
        return "the cluster's feature level has not risen yet";
    }
    if (!own->has_response || own->is_in_repair) {
        return "this member could not hash its own store";
    }
    if (!answer->has_response) {
        return answer->behind_index ? "it is behind in applying the log" : "it did not respond";
    }
    if (answer->is_in_repair) {
        return "it is being repaired";
    }
    return answer->rule != own->rule ? "it runs a version with a different hash function"
                                     : "a compaction was applied during the check";
}

static void write_state(json_writer_t *json, const agreement_answer_t *answer)
{
    json_write_open(json, NULL, '{');
    json_write_format(json, "member", "%" PRIx64, answer->member);
    if (answer->position.index) {
        json_write_u64(json, "applied-index", answer->position.index);
        json_write_i64(json, "revision", answer->position.revision);
    }
    json_write_i64(json, "compacted", answer->compacted);
    json_write_u64(json, "hash", answer->hash);
    json_write_i64(json, "hash-revision", answer->revision);
    if (answer->restore_id) {
        json_write_format(json, "restore-id", "%08" PRIx64, answer->restore_id);
    }
    json_write_close(json, '}');
}

static void log_difference(const compare_t *compare, const agreement_verdict_t *verdict,
                           outbox_t *out)
{
    buf_t stores = {0};
    json_writer_t json = {.out = &stores};
    json_write_open(&json, NULL, '[');
    for (size_t i = 0; i < compare->count; i++) {
        if (compare->answers[i].has_response && !compare->answers[i].is_in_repair) {
            write_state(&json, &compare->answers[i]);
        }
    }
    json_write_close(&json, ']');
    outbox_log(out, LEVEL_WARN, "the members' stores differ",
               LOG_FIELDS(log_i64("revision", compare->revision),
                          log_u64("members", compare->count), log_hex("differs", verdict->member),
                          log_json("stores", buf_slice(&stores))));
    buf_deinit(&stores);
}

static const char *summary_of(agreement_t kind)
{
    switch (kind) {
    case AGREEMENT_EQUAL: return "the members' stores are consistent";
    case AGREEMENT_INCOMPLETE: return "a majority of the stores agree, but the check is incomplete";
    default: return "the consistency check is inconclusive: too few members could be compared";
    }
}

void report_verdict(keeper_t *self, const agreement_verdict_t *verdict, outbox_t *out)
{
    const compare_t *compare = &self->compare;
    size_t equal = 0;
    size_t not_compared = 0;
    for (size_t i = 1; i < compare->count; i++) {
        const agreement_answer_t *answer = &compare->answers[i];
        const char *reason = why_not_compared(compare, answer);
        if (reason) {
            not_compared++;
            outbox_log(out, LEVEL_WARN, "a member's store was not compared",
                       LOG_FIELDS(log_hex("member", answer->member), log_text("reason", reason)));
        } else {
            equal += agreement_relate(answer, &compare->answers[0]) == RELATION_EQUAL;
        }
    }
    metrics_set(self->metrics, METRIC_CHECK_EQUAL, equal);
    metrics_set(self->metrics, METRIC_CHECK_DIFFERENT, compare->count - 1 - equal - not_compared);
    metrics_set(self->metrics, METRIC_CHECK_NOT_COMPARED, not_compared);
    if (verdict->has_difference) {
        log_difference(compare, verdict, out);
    } else if (compare->count > 1) {
        outbox_log(out, verdict->kind == AGREEMENT_EQUAL ? LEVEL_INFO : LEVEL_WARN,
                   summary_of(verdict->kind),
                   LOG_FIELDS(log_i64("revision", compare->revision),
                              log_u64("members", compare->count),
                              log_u64("not-compared", not_compared)));
    }
}

void report_restore_mismatch(keeper_t *self, uint64_t member, uint64_t restore_id, uint64_t now_us,
                             outbox_t *out)
{
    const uint64_t source[] = {member, restore_id};
    uint64_t suppressed = 0;
    if (!log_limiter_admit(&self->compare.noted, 0, slice(source, sizeof source), now_us,
                           &suppressed)) {
        return;
    }
    char *other_id = xasprintf("%08" PRIx64, restore_id);
    char *own_id = xasprintf("%08" PRIx32, self->restore_id);
    outbox_log(out, LEVEL_ERROR,
               "this member and another one were restored from different snapshots, or with "
               "different options",
               LOG_FIELDS(log_hex("member", member), log_text("member-restore-id", other_id),
                          log_text("own-restore-id", own_id), log_text("remedy", RESTORE_REMEDY)));
    free(other_id);
    free(own_id);
}

void report_not_serving(const agreement_verdict_t *verdict, outbox_t *out)
{
    if (verdict->own == STANDING_WRONG) {
        outbox_log(out, LEVEL_ERROR,
                   "not serving clients: this member's data differs from the majority's, and will "
                   "be replaced automatically",
                   NULL);
    } else if (verdict->has_difference) {
        outbox_log(out, LEVEL_ERROR,
                   "not serving clients: the restored members have different data, and no majority "
                   "agrees with this one",
                   LOG_FIELDS(log_text("remedy",
                                       "start the members that are not running; " RESTORE_REMEDY)));
    } else {
        outbox_log(out, LEVEL_WARN,
                   "not serving clients: this member was restored from a snapshot, and must first "
                   "compare its data with a majority of the members",
                   LOG_FIELDS(log_text("remedy", "start the other members")));
    }
}
