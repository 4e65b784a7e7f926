#include "messages/behind.h"

#include <assert.h>

static const struct {
    const char *reason, *remedy;
} texts[] = {
    [BEHIND_UNANSWERED] = {"the leader does not answer it in time",
                           "Check that it can connect to the other members' peer ports, and that "
                           "its link is not congested."},
    [BEHIND_LINK] = {"it has not received writes that a majority has applied",
                     "It catches up automatically, unless its link is too slow for the writes."},
    [BEHIND_DISK] = {"the disk of its write-ahead log is slow or not responding",
                     "Check that disk, and what else uses it."},
    [BEHIND_FULL] = {"its disk is full", "Until then, writes need a majority without it."},
    [BEHIND_APPLIER] = {"it has not applied writes that a majority has applied",
                        "Check its CPU, its memory and the disk of the data directory."},
};

const char *behind_reason(behind_cause_t cause)
{
    assert(cause != BEHIND_NONE);
    return texts[cause].reason;
}

const char *behind_remedy(behind_cause_t cause)
{
    assert(cause != BEHIND_NONE);
    return texts[cause].remedy;
}
