/* The state that the files of the joiner share. Pure.
 *
 *   joiner.c           polls, reports and actions
 *   joiner_contacts.c  the URLs that are polled, and their latest replies
 *   joiner_evidence.c  storing the evidence of earlier clusters
 *   joiner_founders.c  the processes that take part in founding
 *   joiner_names.c     names in --join that lead to several hosts
 *   joiner_nat.c       the founder's URL that leads to this member through NAT
 *   joiner_found.c     founding: proposals and promises
 *   joiner_restore.c   confirming a restore, and waiting for confirmations
 *   joiner_apply.c     applying to an existing cluster */
#pragma once

#include "base/prng.h"
#include "messages/limits.h"
#include "messages/peer/join_messages.h"
#include "server/joining/joiner.h"

_Static_assert(LIMIT_URLS <= LIMIT_MEMBERS, "all hosts of a name fit into a configuration");

enum {
    JOINER_CONFIRMATION_BYTES = 16, /* a cluster ID and its complement; every promise is longer */
    JOINER_CONTACTS_MAX = 2 * LIMIT_MEMBERS, /* all founders, and as many other members */
    JOINER_PINGERS_MAX = 8                   /* more than one is already a misconfiguration */
};

typedef struct {
    char *url;
    bool is_founder;
    bool is_local; /* the URL is this process's own, and joiner_answer replies directly */
    bool is_send_due;
    Quoral__JoinReply *reply;             /* the latest one; NULL if there is no recent reply */
    Quoral__Configuration *configuration; /* the reply's, if its state is MEMBER */

    bool may_be_nat; /* the URL is one of joiner_cfg_t.nat_urls */
    bool
        is_reached; /* a message for it has arrived here since another process last answered there */
    uint64_t own_from_us; /* if so: when it starts to count as this member's URL */
} joiner_contact_t;

/* One of several addresses of a name in --join. What is known of it is kept for as long as DNS lists it. */
typedef struct {
    char *url;
    size_t entry; /* the name's position in `founders` */
    uint64_t listed_poll, asked_poll;
    bool has_listener;
    uint64_t member_id;  /* in the latest reply; 0 before the first */
    uint64_t cluster_id; /* likewise; 0 unless it came from a member */
} joiner_address_t;

/* A cluster whose members have sent PINGs or registrations to this address, or have answered at a founder's. */
typedef struct {
    uint64_t cluster_id;
    bool is_foreign; /* its configuration has shown that it has nothing to do with these founders */
    bool has_same_founders; /* its --join is the same, and leads here, so it is never foreign */
    bool has_applied;       /* a running member with the same --join has sent an application */
    uint64_t first_poll;    /* the first that one of its members has answered; or 0 */
} joiner_pinger_t;

struct joiner {
    joiner_cfg_t cfg; /* without its pointers and slices, which are copied below */
    char *name;
    urls_t peer_urls, founders;
    uint64_t founders_hash;
    prng_t prng;
    uint64_t started_us;

    /* Every poll sends one request to each contact. Its number is the requests' `round`. */
    uint64_t poll, poll_due_us, poll_interval_us;
    uint64_t recent_polls; /* a reply to an older poll is dropped */
    bytes_t *request;
    joiner_contact_t contacts[JOINER_CONTACTS_MAX]; /* listed founders keep their order */
    size_t contact_count;
    bool has_news; /* an input has arrived since the last decision */

    /* Evidence of an existing cluster. */
    uint64_t founders_cluster_id; /* the cluster last seen at a founder's address */
    joiner_pinger_t pingers[JOINER_PINGERS_MAX];
    size_t pinger_count;
    bytes_t *evidence; /* what is on disk, or NULL */

    joiner_address_t addresses[JOINER_CONTACTS_MAX]; /* any further ones are not checked */
    size_t address_count;

    /* NAT: */
    const char *nat_url; /* the contact's URL that is in `peer_urls`, or NULL */
    urls_t private_urls; /* `peer_urls` without NAT */
    uint64_t
        silent_until_us; /* the end of the wait for messages; 0 until another process answers */
    bool is_locating;    /* `peer_urls` may be about to change */

    /* Founding: */
    uint64_t founder_id;
    uint64_t round_first_poll;
    const joiner_contact_t *round[LIMIT_URLS]; /* the founders; valid only during one decision */
    size_t round_size;
    uint64_t listening_since_us;
    char *obstacle;    /* why the shell declined the last promise, or NULL */
    bytes_t *promised; /* the configuration; NULL if there is no promise */
    uint64_t promised_cluster_id;
    bool is_withdrawn;

    /* Restoring. Each is the ID of a restored cluster, or 0. */
    uint64_t restored_id;  /* this member's own, or the one that it has confirmed */
    uint64_t requested_id; /* the one that has asked since the last decision */

    /* Applying: */
    uint64_t applicant_id;
    uint64_t target_cluster_id; /* 0 = requests carry no application */
    uint64_t replaces;
    uint64_t leader_id; /* the member that gave the latest verdict */

    /* What the member waits for: at present, at the previous poll, and as last logged. */
    char *status, *polled_status, *logged_status;
    uint64_t status_polls; /* for how long the status has been the same */
    bool is_log_due;

    joiner_action_t action;
    bytes_t *action_bytes;
    bool has_action, is_done;
};

/* ---- joiner.c ---- */

uint64_t joiner_draw_id(joiner_t *self);
/* Queues the one action that a decision may have. Takes ownership of `bytes`, which may be NULL. */
void joiner_act(joiner_t *self, joiner_action_t action, bytes_t *bytes);
/* Both take ownership of `text`. */
void joiner_wait(joiner_t *self, char *text);
void joiner_fail(joiner_t *self, char *text);

/* ---- joiner_contacts.c ---- */

void joiner_contacts_init(joiner_t *self, slice_t configuration);
void joiner_contacts_deinit(joiner_t *self);
/* Drops old replies, and schedules a request to every contact. */
void joiner_contacts_poll(joiner_t *self);
void joiner_contact_drop_reply(joiner_contact_t *contact);
void joiner_contacts_add_member(joiner_t *self, const Quoral__ConfigurationMember *member);
bool joiner_has_any_url(const Quoral__ConfigurationMember *member, const urls_t *urls);
/* Returns whether the contact is a member of a cluster that these founders may have formed. */
bool joiner_is_related(const joiner_t *self, const joiner_contact_t *contact);
/* Takes note of the applicant's cluster, if the applicant is a running member with the same --join. */
void joiner_note_applicant(joiner_t *self, const Quoral__JoinApplication *application);
/* Finds or adds the cluster. Returns NULL if the table is full of clusters that already rule out founding. */
joiner_pinger_t *joiner_note_pinger(joiner_t *self, uint64_t cluster_id);
/* Takes note that a member of this cluster has answered at a founder's address. */
void joiner_note_founders_cluster(joiner_t *self, uint64_t cluster_id);
bool joiner_is_recent(const joiner_t *self, const Quoral__JoinReply *reply);
bool joiner_was_pinged_by(const joiner_t *self, uint64_t cluster_id);
/* Returns a cluster that rules out founding a new one, or 0. */
uint64_t joiner_earlier_cluster(const joiner_t *self);

/* ---- joiner_evidence.c ---- */

void joiner_evidence_init(joiner_t *self, slice_t stored);
/* Queues SAVE_EVIDENCE and returns true if the disk is out of date. */
bool joiner_evidence_save(joiner_t *self);

/* ---- joiner_founders.c ---- */

/* Returns whether every founder has a recent reply. */
bool joiner_founders_answer(const joiner_t *self);
/* Returns whether those replies all belong to the current round, and if so fills in `round`. */
bool joiner_founders_gather(joiner_t *self);
/* Returns the least number of founders, which is also the number of voters in a new cluster. */
size_t joiner_founders_needed(const joiner_t *self);

/* ---- joiner_names.c ---- */

void joiner_names_deinit(joiner_t *self);
/* Returns false if every address has been asked in the current poll. */
bool joiner_names_next_send(joiner_t *self, joiner_action_t *action);
void joiner_names_on_reply(joiner_t *self, const char *url, slice_t encoded);
/* Returns true if a name leads to several hosts, or still may, so that nothing else may be decided. */
bool joiner_names_decide(joiner_t *self);

/* ---- joiner_nat.c ---- */

/* Call this after joiner_found_init. */
void joiner_nat_init(joiner_t *self, const urls_t *nat_urls);
/* Takes note that a message that was sent to this URL has arrived here. */
void joiner_nat_note_url(joiner_t *self, slice_t url);
/* The same for the URL in the encoded claim of a PING. */
void joiner_nat_note_ping(joiner_t *self, slice_t claim);
/* Updates the member's peer URLs. Returns true if they are still in doubt, so that nothing else may be decided. */
bool joiner_nat_decide(joiner_t *self, uint64_t now_us);

/* ---- joiner_found.c ---- */

void joiner_found_init(joiner_t *self, slice_t promise);
/* Returns how long a running process may take to make itself heard. */
uint64_t joiner_listen_us(const joiner_t *self);
/* Called when no member of any cluster answers, and always for a restored member. */
void joiner_found_decide(joiner_t *self, uint64_t now_us);
/* Founds the promised cluster. */
void joiner_found_complete(joiner_t *self);
/* Returns both lists if the contact's --join differs from this member's, or NULL. The caller frees the text. */
char *joiner_compare_founders(const joiner_t *self, const joiner_contact_t *contact);

/* ---- joiner_restore.c ---- */

/* Queues SAVE_PROMISE and returns true if this member may confirm the restore. `cluster_id` may be 0. */
bool joiner_restore_confirm(joiner_t *self, uint64_t cluster_id);
/* Returns the cluster ID if the stored promise is a confirmation, or 0. */
uint64_t joiner_restore_confirmed(slice_t stored);
void joiner_restore_decide(joiner_t *self, bool has_listened);

/* ---- joiner_apply.c ---- */

/* Returns false if no member of a cluster that this one could belong to answers. */
bool joiner_apply_decide(joiner_t *self);
/* Returns the encoded JoinRequest of the current poll. */
bytes_t *joiner_apply_request(const joiner_t *self);
/* Returns the texts of the URLs, for a protobuf message. The caller frees only the array. */
char **joiner_url_texts(const urls_t *urls);
