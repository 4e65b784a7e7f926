/* checkpoint_policy: decides when the leader records a lease's remaining TTL. Pure.
 *
 * A checkpoint limits how much an election or a pause delays the lease's expiry. It costs one write, and another at the
 * next keepalive. docs/concepts/data_model.md#when-a-lease-expires has the bounds that the default mode keeps. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

typedef enum {
    CHECKPOINT_NONE, /* LeaseCheckpoint=false */
    CHECKPOINT_ALL,  /* LeaseCheckpoint=true */
    CHECKPOINT_LONG, /* the default: only long leases, and rarely */
} checkpoint_mode_t;

typedef struct {
    int64_t ttl_s, remaining_s;
    int64_t recorded_s;    /* what the next leader would give the lease */
    int64_t tenure_s;      /* how long this member has led */
    int64_t undisturbed_s; /* the time since the last election or pause */
    bool is_out_of_space;  /* the NOSPACE alarm is active */
} checkpoint_facts_t;

/* Returns whether restarting this TTL could delay an expiry by more than the default mode allows. */
bool checkpoint_policy_is_long(int64_t ttl_s);
/* Returns the time between two rounds over all leases. */
uint64_t checkpoint_policy_interval_us(checkpoint_mode_t mode, uint64_t tenure_us);
/* Returns the TTL to record, which is never below `remaining_s`, or 0 if the lease needs no new checkpoint. */
int64_t checkpoint_policy_decide(checkpoint_mode_t mode, const checkpoint_facts_t *facts);
