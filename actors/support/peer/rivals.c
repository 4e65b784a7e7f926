#include "actors/support/peer/rivals.h"

#include <assert.h>

#include "messages/raft_log/configuration.h"

kin_t rivals_compare_histories(const history_t *own, const history_t *other)
{
    assert(history_id(own) != history_id(other));
    if (ids_contain(own->ids, own->count, history_id(other))) {
        return KIN_ANCESTOR;
    }
    if (ids_contain(other->ids, other->count, history_id(own))) {
        return KIN_DESCENDANT;
    }
    for (size_t i = 0; i < own->count; i++) {
        if (ids_contain(other->ids, other->count, own->ids[i])) {
            return KIN_SIBLING;
        }
    }
    return KIN_NONE;
}

/* Of two clusters that both serve, at most one gets `true`. If neither does, the operator decides. */
static bool yields_to_relative(const own_state_t *own, const rival_t *rival)
{
    if (rival->kin == KIN_ANCESTOR) {
        /* A forced member whose original is serving is a drill, whatever clients have written to it. */
        bool is_recovery = own->has_several || (own->has_writes && !rival->is_original);
        return !is_recovery && (own->is_alone || !own->is_serving);
    }
    if (own->has_writes || rival->may_be_drill) {
        return false;
    }
    if (!own->is_serving) {
        return true;
    }
    if (own->is_alone) {
        return rival->has_writes || rival->has_several ||
               (rival->kin == KIN_SIBLING && rival->is_first);
    }
    return rival->kin == KIN_DESCENDANT &&
           (rival->has_writes || (own->has_several && rival->has_several && rival->was_member));
}

/* The rival may be an unrelated deployment, or founders that have lost their disks. Neither may keep a majority that
 * has data from serving. Founders cannot have replaced a cluster in which one of them still has its data, so a founder
 * that starts alone beside a working cluster is the one that is out of place. */
static bool yields_to_suspect(const own_state_t *own, const rival_t *rival)
{
    if (own->is_serving) {
        return false;
    }
    return own->is_alone ? own->is_founder && !rival->is_empty : !own->has_majority;
}

conflict_t rivals_judge(const own_state_t *own, const rival_t *rival)
{
    assert(rival->kin != KIN_NONE);
    if (rival->kin != KIN_SUSPECT) {
        conflict_t reason = rival->kin == KIN_DESCENDANT ? CONFLICT_REMOVED : CONFLICT_RIVAL;
        return yields_to_relative(own, rival) ? reason : CONFLICT_NONE;
    }
    bool is_tie = rival->is_empty && own->is_alone && !rival->has_several;
    if (own->is_empty && rival->wants_founder && (!is_tie || rival->is_first)) {
        return CONFLICT_EMPTY;
    }
    return yields_to_suspect(own, rival) ? CONFLICT_RIVAL : CONFLICT_NONE;
}
