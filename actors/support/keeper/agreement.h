/* agreement: decides from the responses to a consistency check which member, if any, has diverged. Pure.
 *
 * Two members are equal if they have the same hash, made by the same rule at the same revision and compacted revision.
 * They differ if those hashes differ, if they were restored from different snapshots, or if their positions cannot both
 * result from the same log. In every other case nothing is known about them. */
#pragma once

#include "messages/actor/msg.h"

/* Identifies the hash function (mvcc_hasher_new_of_all). A new function needs a new number, so that members of
 * different versions are not mistaken for diverged ones. The newest revision of a copy from etcd may still grow, so
 * the rule of its hash also has the revision's length, above the lowest AGREEMENT_RULE_BITS. */
enum { AGREEMENT_RULE = 1, AGREEMENT_RULE_BITS = 16 };

/* A store's revisions after it has applied the log up to `index`. */
typedef struct {
    uint64_t index; /* 0 = unknown */
    int64_t revision, compacted;
} agreement_position_t;

typedef struct {
    uint64_t member;
    bool is_voter;
    bool was_repaired; /* if it diverges again, an operator must intervene */
    bool has_response;
    bool is_in_repair; /* the log has declared it diverged, and it still has that store */
    uint64_t rule, hash;
    int64_t revision, compacted;   /* of the hash */
    uint64_t restore_id;           /* 0 = none, which matches any other */
    agreement_position_t position; /* when it computed the hash */
    agreement_position_t later;    /* a later position of the same store, if one is known */
    /* The keeper's own bookkeeping. The verdict does not depend on these fields. */
    int64_t requested;     /* the revision that it is being asked for; 0 = no response is awaited */
    uint64_t behind_index; /* its applied index when it last reported lagging; else 0 */
    uint64_t repair_index; /* of the last entry that declared it diverged; 0 = none */
} agreement_answer_t;

typedef enum { RELATION_UNKNOWN, RELATION_EQUAL, RELATION_DIFFERENT } agreement_relation_t;

/* How the first response compares with those of the voters that are not being repaired. */
typedef enum {
    STANDING_OPEN,       /* another member differs, and no majority exists */
    STANDING_UNDISPUTED, /* no member differs, but too few were compared for a majority */
    /* A majority agrees with it, or agrees on different data. */
    STANDING_RIGHT,
    STANDING_WRONG
} standing_t;

typedef struct {
    agreement_t kind;
    uint64_t member; /* the diverged member; for SPLIT, one that differs from the first */
    uint64_t hash;   /* the majority's hash; 0 if there is no majority */
    standing_t own;
    bool has_difference; /* two members differ, even if it is still open which one is wrong */
} agreement_verdict_t;

/* Returns the revision that a member hashes: the requested one if its store has it, otherwise its current one. */
int64_t agreement_hashed_revision(int64_t requested, int64_t current, int64_t compacted);
agreement_relation_t agreement_relate(const agreement_answer_t *a, const agreement_answer_t *b);
/* Decides which member, if any, has diverged. The first answer must be that of the member that runs the check. */
agreement_verdict_t agreement_verdict(const agreement_answer_t *answers, size_t count);
