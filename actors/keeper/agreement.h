/* agreement: decides from the responses to a consistency check which member, if any, has diverged. Pure.
 *
 * Two members are equal if they have the same hash, made by the same rule at the same revision and compacted revision.
 * They differ if those hashes differ, if they were restored from different snapshots, or if their positions cannot both
 * result from the same log. In every other case nothing is known about them. */
#pragma once

#include "messages/msg.h"

/* How members hash their stores: mvcc_hasher_new_of_all. Another way gets another number, so that members of different
 * versions are not taken for different stores. */
enum { AGREEMENT_RULE = 1 };

/* A store's revisions after it has applied the log up to `index`. */
typedef struct {
    uint64_t index; /* 0 = unknown: versions before 0.7.0 do not report it */
    int64_t revision, compacted;
} agreement_position_t;

typedef struct {
    uint64_t member;
    bool is_voter;
    bool was_repaired; /* once; a second time is for a person to decide */
    bool is_heard;
    bool is_in_repair; /* it knows that it differs */
    uint64_t rule, hash;
    int64_t revision, compacted;   /* of the hash */
    uint64_t restore_id;           /* 0 = none, which matches any other */
    agreement_position_t position; /* when it computed the hash */
    agreement_position_t later;    /* a later position of the same store, if one is known */
    /* For the keeper; the verdict does not depend on these. */
    int64_t requested;     /* the revision that it is being asked for; 0 = no response is awaited */
    uint64_t behind_index; /* what it had applied when it last replied that it is behind; else 0 */
} agreement_answer_t;

typedef enum { RELATION_UNKNOWN, RELATION_EQUAL, RELATION_DIFFERENT } agreement_relation_t;

/* Of the first answer, among voters that are not in repair: what those had is known to be wrong. */
typedef enum {
    STANDING_OPEN,       /* others have something else, and no majority has either */
    STANDING_UNDISPUTED, /* too few could be compared for a majority, and none has anything else */
    STANDING_RIGHT,
    STANDING_WRONG
} standing_t;

typedef struct {
    agreement_t kind;
    uint64_t member; /* that differs; SPLIT: from the first answer */
    uint64_t hash;   /* that the majority has; 0 without one */
    standing_t own;
    bool has_difference; /* two members differ, even if it is still open which one is wrong */
} agreement_verdict_t;

/* The revision that a member hashes: the requested one if its store has that, otherwise its current one. */
int64_t agreement_hashed_revision(int64_t requested, int64_t current, int64_t compacted);
agreement_relation_t agreement_relate(const agreement_answer_t *a, const agreement_answer_t *b);
/* The first answer is that of the member that runs the check. */
agreement_verdict_t agreement_judge(const agreement_answer_t *answers, size_t count);
