/* peer_join: asks peer URLs which cluster they belong to, before this process is a member of any: at a start with an
 * empty data directory. Blocks, for a bounded time; uses sockets and the clock. */
#pragma once

#include "actors/support/curve/curve_shell.h"
#include "net/tls/tls_relay_shell.h"
#include "base/bytes.h"

/* What one of them says; CLUSTER in messages/peer/peer_msg.h has the meaning of the fields. */
typedef struct {
    uint64_t cluster_id, member_id;
    uint64_t index;
    bool is_committed;
    bytes_t *configuration;
    bytes_t *published;
    uint64_t level;  /* the feature level in force */
    bool is_too_old; /* its process is below LEVEL_FLOOR */
} join_answer_t;

typedef struct {
    const char *const *urls; /* at most LIMIT_JOIN_URLS are asked, each at all its addresses */
    size_t count;
    curve_domain_t *curve; /* NULL = without CURVE */
    tls_relay_t *relay;    /* NULL = no https URL can be asked */
    uint64_t timeout_us;   /* extended for slow name lookups, unless the next field is set */
    bool ignores_slow_dns;
    /* Is this what was asked for? Then nobody else is waited for. NULL = any answer is. */
    bool (*is_enough)(const void *context, const join_answer_t *answer);
    const void *context;
    /* Whoever cannot be connected to at once is not waited for. */
    bool is_hasty;
} join_question_t;

/* Asks all at the same time, again until the time is up. NULL = *answer is the best one: enough, or else the one with
 * the newest configuration (without is_enough, the newest committed one); needs join_answer_deinit. Else why not,
 * yours: nobody answers, and what became of each URL (not when it is hasty), answers come from different clusters, or
 * this version is too old for the cluster. */
char *peer_join_ask(const join_question_t *question, join_answer_t *answer)
    __attribute__((warn_unused_result));
void join_answer_deinit(join_answer_t *self);

typedef struct {
    uint64_t cluster_id, member_id; /* of the member that answers there; 0 = none does */
    char *why;                      /* then: why not, yours */
    bool is_rejected;               /* as in contact_is_rejected, at any of its addresses */
} join_found_t;
/* Who is there? One for each URL, at most LIMIT_JOIN_URLS. */
void peer_join_look(const join_question_t *question, join_found_t *found);

/* The member was up once, says the answer. */
bool join_answer_has_published(const join_answer_t *self, uint64_t member);
