/* peer_space: what members tell each other about full disks (docs/internals/consensus.md, "Full disks"). Pure. These
 * numbers are sent in frames, so they must not change. Each of these terms implies the one before it:
 *
 *     full     the member lacks disk space
 *     frozen   it applies no new entries, so its store is getting old
 *     paused   it takes no new entries into its log either */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* A member reports this in its acknowledgments. */
typedef enum {
    SPACE_UNKNOWN,        /* it has not measured its disk yet */
    SPACE_AMPLE,          /* all states below have a full disk */
    SPACE_RECLAIMING,     /* writes wait briefly until it has reclaimed space */
    SPACE_BORROWING,      /* it stores and applies entries out of its reserve */
    SPACE_LOG_ONLY,       /* it stores entries in its WAL, but does not apply them */
    SPACE_PAUSED,         /* it takes no entries */
    SPACE_WANTS_SNAPSHOT, /* it takes no entries, but the leader's store would fit */
} space_state_t;

/* How much the cluster depends on a member, as the leader sees it. */
typedef enum {
    NEED_ALWAYS,    /* it must not pause: it is a replica, or the only voter */
    NEED_UNDECIDED, /* the leader is new, so the previous leader's decision stands */
    NEED_NONE,      /* without it, a majority is running and has space */
    NEED_SPACE,     /* without it, a majority stores entries, but no majority has space */
    NEED_QUORUM,    /* without it, nothing is committed */
} space_need_t;

/* The leader sends this in its heartbeats. */
typedef struct {
    uint64_t need;          /* space_need_t */
    uint64_t missing_bytes; /* of the committed entries that the follower lacks */
    uint64_t store_bytes;   /* in use in the leader's store; 0 = unknown */
} peer_space_t;

/* Stands for an unknown `missing_bytes`. It fits on no full disk. */
#define SPACE_MISSING_UNKNOWN (1ull << 40)
/* Stands for entries that the leader cannot send, so that the follower needs a snapshot. */
#define SPACE_MISSING_SNAPSHOT (1ull << 50)

static inline bool space_is_full(uint64_t state)
{
    return state > SPACE_AMPLE;
}

/* Whether the member has stopped applying new entries. */
static inline bool space_is_frozen(uint64_t state)
{
    return state >= SPACE_LOG_ONLY;
}

static inline bool space_is_paused(uint64_t state)
{
    return state >= SPACE_PAUSED;
}
