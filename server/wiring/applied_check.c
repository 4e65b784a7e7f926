#include "server/wiring/applied_check.h"

#include <assert.h>
#include <inttypes.h>

#include "base/xalloc.h"
#include "messages/damage.h"

/* An applied entry is committed, so the log has it with the same term (Raft paper, figure 3, State Machine Safety).
 * For an entry that was evicted from memory only bounds are known: terms never decrease along a log. */
static bool has_term_at(const wal_recovered_t *log, uint64_t index, uint64_t term)
{
    const wal_evicted_t *evicted = &log->evicted;
    assert(index >= log->base_index && index <= wal_recovered_last_index(log));
    if (index > evicted->index) {
        return term == log->entries.items[index - evicted->index - 1].term;
    }
    uint64_t lowest = index == evicted->index ? evicted->term : log->base_term;
    uint64_t highest = index == log->base_index ? log->base_term : evicted->term;
    return term >= lowest && term <= highest;
}

char *applied_check(const wal_recovered_t *log, const applier_t *applier)
{
    uint64_t last = wal_recovered_last_index(log);
    uint64_t applied = applier_applied_index(applier);
    if (applier_committed_index(applier) > last) {
        return xasprintf("the store has applied entry %" PRIu64 " but the log ends at %" PRIu64
                         ": the log was damaged or does not belong to this store" DAMAGE_REMEDY,
                         applier_committed_index(applier), last);
    }
    if (applied < log->base_index) {
        return xasprintf("the store has applied entry %" PRIu64 " but the log begins after %" PRIu64
                         ": the store was damaged or does not belong to this log" DAMAGE_REMEDY,
                         applied, log->base_index);
    }
    if (!has_term_at(log, applied, applier_applied_term(applier))) {
        return xasprintf("the store has applied entry %" PRIu64 " of term %" PRIu64
                         " but the log has another term there: the store does not belong to this "
                         "log" DAMAGE_REMEDY,
                         applied, applier_applied_term(applier));
    }
    return NULL;
}
