/* force_policy: decides whether --force-new-cluster takes effect (docs/internals/consensus.md#conflicts). Pure. */
#pragma once

#include "base/bytes.h"
#include "net/urls.h"

/* In election timeouts. */
enum {
    FORCE_REARM_TIMEOUTS =
        5, /* after this long without its leader, a member records that the quorum is lost */
    FORCE_WAIT_TIMEOUTS =
        60 /* it then waits this long for the others before it obeys the same flag again */
};

typedef struct {
    slice_t configuration; /* the newest in the member's log */
    uint64_t member_id;
    const urls_t *urls; /* the ones that it advertises; NULL if its flags do not say */
    bool is_left_over;  /* it last ran with the flag, and had a quorum */
    const uint64_t
        *answering; /* the IDs under which processes of the same cluster answer; 0 is skipped */
    size_t answering_count;
} force_facts_t;

typedef enum {
    FORCE_APPLY,
    FORCE_IGNORE, /* start as an ordinary member */
    FORCE_REFUSE  /* do not start: this is a copy, which would take the place of its original */
} force_decision_t;

force_decision_t force_decide(const force_facts_t *facts);
/* Returns true if this member has been forced already, and still waits for the first other member to rejoin. */
bool force_awaits_others(slice_t configuration, uint64_t member_id);
