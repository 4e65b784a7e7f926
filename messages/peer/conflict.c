#include "messages/peer/conflict.h"

#include <assert.h>

#define REJOIN                                                                                     \
    "stop the member, move its data directory aside (`quorald reset`), and add it again "          \
    "(with --join, just start it)"
#define GUIDE "see \"Resolve a conflict\" in the recovery guide"

static const struct {
    const char *name, *explanation;
} conflicts[CONFLICT_COUNT] = {
    [CONFLICT_NONE] = {"none", ""},
    [CONFLICT_RIVAL] =
        {"second-cluster",
         "this member belongs to a second cluster, and the other one is serving. To keep this "
         "member's data, start the rest of its cluster, or " GUIDE ". To discard that data and "
         "join the other cluster, " REJOIN},
    [CONFLICT_REMOVED] = {"removed", "the cluster has continued without this member. To return to "
                                     "it, " REJOIN ". To keep this member's data instead, " GUIDE},
    [CONFLICT_HISTORY] = {"lost-history",
                          "this member has committed writes that the cluster has lost, because "
                          "another member ran from an old copy of its disk. To continue without "
                          "them, " REJOIN ". To recover them, " GUIDE},
    [CONFLICT_DUPLICATE] = {"duplicate-id",
                            "another process runs with a copy of this member's data directory. "
                            "Give this one a new --name, then " REJOIN},
    [CONFLICT_EMPTY] = {"empty-cluster",
                        "this member has founded an empty cluster, but another one with the same "
                        "--join is serving. It joins that cluster automatically"},
};

const char *conflict_name(conflict_t conflict)
{
    assert(conflict < CONFLICT_COUNT);
    return conflicts[conflict].name;
}

conflict_t conflict_named(slice_t name)
{
    conflict_t conflict = CONFLICT_NONE;
    while (conflict < CONFLICT_COUNT && !slice_equal(name, slice_str(conflicts[conflict].name))) {
        conflict++;
    }
    return conflict;
}

const char *conflict_explain(conflict_t conflict)
{
    assert(conflict < CONFLICT_COUNT);
    return conflicts[conflict].explanation;
}
