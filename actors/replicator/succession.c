#include "actors/replicator/succession.h"

#include <assert.h>

/* Returns the index of the member's record, or else that of the record to reuse. */
static size_t record_index(const succession_t *self, uint64_t member)
{
    size_t oldest = 0;
    for (size_t i = 0; i < SUCCESSION_RECORDS; i++) {
        const succession_record_t *record = &self->records[i];
        if (record->member == member || record->member == 0) {
            return i;
        }
        oldest = record->at_us < self->records[oldest].at_us ? i : oldest;
    }
    return oldest;
}

static succession_record_t recall(const succession_t *self, uint64_t member, uint64_t now_us)
{
    const succession_record_t *record = &self->records[record_index(self, member)];
    bool is_recent = now_us - record->at_us < SUCCESSION_FORGET * self->election_timeout_us;
    return record->member == member && is_recent ? *record : (succession_record_t){0};
}

void succession_note_transfer(succession_t *self, uint64_t member, uint64_t term, uint64_t now_us)
{
    assert(member != 0 && term != 0);
    unsigned attempts = recall(self, member, now_us).attempts;
    self->records[record_index(self, member)] =
        (succession_record_t){.member = member,
                              .term = term,
                              .at_us = now_us,
                              .attempts = attempts + (attempts <= SUCCESSION_DOUBLINGS_MAX)};
}

void succession_note_leader(succession_t *self, uint64_t member, uint64_t term, uint64_t now_us)
{
    const succession_record_t *record = &self->records[record_index(self, member)];
    if (record->member != member || record->term != term) {
        succession_note_transfer(self, member, term, now_us);
    }
}

/* The first attempt does not lengthen the wait, because every leader has made one. */
static uint64_t due_us(const succession_t *self, const member_standing_t *candidate,
                       uint64_t timeouts, uint64_t now_us)
{
    succession_record_t record = recall(self, candidate->member, now_us);
    uint64_t since_us =
        record.at_us > candidate->fit_since_us ? record.at_us : candidate->fit_since_us;
    unsigned doublings = record.attempts ? record.attempts - 1 : 0;
    return since_us + (timeouts << doublings) * self->election_timeout_us;
}

const member_standing_t *succession_choose(const succession_t *self, const standings_t *standings,
                                           leader_priority_t own)
{
    uint64_t now_us = standings->now_us;
    uint64_t best_priority = leader_priority_value(own);
    uint64_t timeouts = best_priority ? SUCCESSION_WAIT : SUCCESSION_WAIT_AT_ZERO;
    const member_standing_t *best = NULL;
    uint64_t best_due_us = 0;
    for (size_t i = 0; i < standings->count; i++) {
        const member_standing_t *candidate = standings->items[i];
        uint64_t priority = leader_priority_value(candidate->condition.priority);
        if (!candidate->is_fit || priority < best_priority) {
            continue;
        }
        /* Waiting briefly for a better candidate saves a second transfer. */
        uint64_t due = due_us(self, candidate, timeouts, now_us);
        if (due <= now_us + self->election_timeout_us &&
            (priority > best_priority || due < best_due_us)) {
            best = candidate;
            best_priority = priority;
            best_due_us = due;
        }
    }
    return best_due_us <= now_us ? best : NULL;
}
