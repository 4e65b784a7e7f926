#include "server/storage/force_policy.h"

#include "messages/peer/join_messages.h"
#include "messages/raft_log/configuration.h"

/* Members that this log has never heard of count as voters: they have probably replaced the ones that it lists. */
static bool has_quorum(const force_facts_t *facts, const Quoral__Configuration *configuration)
{
    size_t voters = 0;
    for (size_t i = 0; i < configuration->n_members; i++) {
        voters += !configuration->members[i]->learner;
    }
    size_t others = 0;
    for (size_t i = 0; i < facts->answering_count; i++) {
        uint64_t id = facts->answering[i];
        const Quoral__ConfigurationMember *member = configuration_member(configuration, id);
        bool votes =
            member ? !member->learner
                   : !ids_contain(configuration->removed_ids, configuration->n_removed_ids, id);
        others += id != 0 && votes && !ids_contain(facts->answering, i, id);
    }
    const Quoral__ConfigurationMember *own = configuration_member(configuration, facts->member_id);
    return others > 0 && others + (own && !own->learner) > voters / 2;
}

static bool has_moved(const force_facts_t *facts, const Quoral__Configuration *configuration)
{
    const Quoral__ConfigurationMember *own = configuration_member(configuration, facts->member_id);
    if (!own || !facts->urls) {
        return false;
    }
    for (size_t i = 0; i < own->n_peer_urls; i++) {
        for (size_t k = 0; k < facts->urls->count; k++) {
            if (strcmp(own->peer_urls[i], facts->urls->items[k].text) == 0) {
                return false;
            }
        }
    }
    return true;
}

force_decision_t force_decide(const force_facts_t *facts)
{
    Quoral__Configuration *configuration = join_configuration_decode(facts->configuration);
    force_decision_t decision = FORCE_APPLY;
    if (ids_contain(facts->answering, facts->answering_count, facts->member_id)) {
        decision = FORCE_REFUSE;
    } else if (configuration && (facts->is_left_over || has_quorum(facts, configuration))) {
        /* A flag that is merely left over must not keep a member from moving. */
        decision =
            !facts->is_left_over && has_moved(facts, configuration) ? FORCE_REFUSE : FORCE_IGNORE;
    }
    quoral__configuration__free_unpacked(configuration, NULL);
    return decision;
}

bool force_awaits_others(slice_t configuration, uint64_t member_id)
{
    Quoral__Configuration *known = join_configuration_decode(configuration);
    bool awaits = known && known->n_history > 1 && known->voters > 1 && known->n_members == 1 &&
                  known->members[0]->id == member_id;
    quoral__configuration__free_unpacked(known, NULL);
    return awaits;
}
