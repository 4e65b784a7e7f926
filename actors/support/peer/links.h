/* links: the other members as this one reaches and hears them. Pure; embedded in the peer core. */
#pragma once

#include "actors/support/peer/peer.h"
#include "actors/support/peer/ping_check.h"
#include "base/bytes.h"

typedef struct {
    uint64_t id;
    bytes_t *urls;            /* NUL between them; never NULL */
    bytes_t *configured_urls; /* its URLs in the configuration, if it is a member; or NULL */
    bool is_managed;          /* it runs with --join, and may therefore move */
    uint64_t move_after_us;   /* the earliest time at which the link changes its URLs again */
    bool is_member;           /* of the newest configuration; else a guest */
    bool is_voter;            /* in that configuration, if it is a member */
    bool is_active;           /* heard of within the election timeout */
    uint64_t heard_us;        /* last; a guest that was never heard: when it came */
    uint64_t since_us;        /* is_active has been what it is */
    uint64_t gone_us;         /* active, but it seems to have ended then; 0 = it does not */
    uint64_t ping_due_us;
    ping_check_t check;
    link_state_t state;
    uint64_t link_due_us;     /* it is stalled if it has not been heard by then */
    uint64_t append_after_us; /* while silent: no APPEND before */
    uint64_t
        unconfirmed_bytes; /* of large frames that may still be queued on the consensus connection */
    uint64_t confirming_ping_us; /* a PING sent at this time or later follows all of them */
    uint64_t told_us;            /* that it was removed; 0 = never */
    uint64_t incarnation;        /* of the process heard last; 0 = none yet */
    uint64_t answered_us;        /* when the latest PING that it has answered was sent */
    uint64_t held_since_us;      /* when `incarnation` last changed */
    bool has_closed;             /* a connection to it has been closed or refused */
    bool is_contact; /* it leads to an address, and `id` is not a member ID (peer_contacts.c) */
    uint64_t ask_until_us;    /* a contact gets PINGs until then */
    uint64_t level;           /* its feature level; */
    bool level_is_known;      /* not before it speaks, nor when it seems to have ended */
    uint64_t old_incarnation; /* a process whose claim has shown a version before 0.20.0; or 0 */
    peer_member_metrics_t *metrics;
} peer_link_t;

typedef struct {
    peer_link_t *items;
    size_t count, capacity;
} links_t; /* zero-initialised is empty */

void links_deinit(links_t *self);
/* NULL = not linked. Valid until links_add or links_remove. */
peer_link_t *links_find(const links_t *self, uint64_t id);
/* Zeroed but for id and urls, which it takes a reference on. */
peer_link_t *links_add(links_t *self, uint64_t id, const bytes_t *urls);
void links_remove(links_t *self, peer_link_t *link);
size_t links_guests(const links_t *self);
size_t links_contacts(const links_t *self);
/* Returns whether the member has neither answered nor failed to answer since its link was created. Accepts NULL. */
bool link_is_awaited(const peer_link_t *self);
bool links_await_voter(const links_t *self);
/* Returns whether a voter neither answers PINGs nor has closed or refused a connection. */
bool links_have_silent_voter(const links_t *self);
/* Counts the voters that do not answer PINGs. */
size_t links_unreachable_voters(const links_t *self);

/* The lowest feature level of all members' processes, `own` included. A silent one counts as LEVEL_FLOOR, since it
 * would be refused with less. */
uint64_t links_level(const links_t *self, uint64_t own);

/* Is the member's process known to be below this feature level? */
bool link_is_behind(const peer_link_t *self, uint64_t level);
/* Returns whether a process other than this one answers PINGs at the member's address. */
bool link_is_held_by_other(const peer_link_t *self, uint64_t incarnation);
/* Does a later process of the member speak than the one that is heard? Then that one has ended. */
bool link_is_replaced(const peer_link_t *self, uint64_t incarnation);
/* Notes which process of the member speaks. False = an earlier one than the one that is heard: what it
 * said was long on its way. A later process has a higher incarnation; if the clock that made it went
 * back, the member is heard again as soon as it counts as silent. */
bool link_admits(peer_link_t *self, uint64_t incarnation);
