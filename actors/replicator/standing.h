/* standing: what a leader knows about the health of each member, itself included, and what it concludes for slow
 * members: the typical latency, and which of them may fail their readiness check. Pure; valid for one term. */
#pragma once

#include "messages/peer/peer_msg.h"

/* A voter counts as reliably ready after it has been up for this many election timeouts. */
enum { STANDING_STEADY_TIMEOUTS = 10 };

typedef struct {
    uint64_t member;
    bool is_voter;
    peer_condition_t condition; /* its latest report */
    bool is_unsuitable;         /* it should not lead, however healthy it is */
    uint64_t incarnation;
    bool is_up; /* it responds, has caught up and is not being repaired */
    uint64_t up_since_us;
    bool is_fit; /* it is also a suitable voter with no sign of slowness, so it could lead */
    uint64_t fit_since_us;
    bool may_be_unready;    /* the leader's current decision */
    uint64_t permit_end_us; /* until then, it may be acting on an earlier decision */
} member_standing_t;

/* The standings of all members. The array is borrowed. */
typedef struct {
    member_standing_t **items;
    size_t count;
    uint64_t now_us, election_timeout_us;
} standings_t;

/* Call once per heartbeat interval, after setting `is_voter`, `condition` and `is_unsuitable`. A member that has
 * restarted since the last call counts as down. */
void standing_update(member_standing_t *self, bool is_up, uint64_t incarnation, uint64_t now_us);
/* Returns the lower median of the latencies that the voters report. */
peer_latency_t standings_typical(const standings_t *self);
/* Sets `may_be_unready` for each member, so that a majority of the voters stays ready. A non-voter gets the
 * permission only if a majority of all members stays ready. */
void standings_permit(const standings_t *self);
