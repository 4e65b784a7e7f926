/* overview: collects a report from each member: its status for Native/Overview, its load for Native/Top, or its usage
 * of credentials for Native/CredentialList. Pure; part of the maintenance actor. Reports are cached for a second, so
 * each member is asked for each kind at most once a second, however many clients request them. */
#pragma once

#include "actors/runtime/step.h"
#include "actors/support/maintenance/stats_history.h"
#include "messages/limits.h"

typedef struct {
    uint64_t asked_us, answered_us; /* 0 = never */
    bytes_t *text;                  /* NULL = the member's version has no such report */
    uint64_t auth_revision;         /* of the member, when it sent its load */
} overview_report_t;

typedef struct {
    uint64_t member;
    uint64_t used_us;
    overview_report_t status, load, usage;
} overview_peer_t;

/* A client's request that waits for the members' reports. */
typedef struct {
    actor_id_t from;
    uint64_t since_us;
    msg_overview_t asked;
} overview_request_t;

typedef struct {
    uint64_t began_us; /* when this process started */
    msg_role_t role;
    behind_t behind;
    stats_history_t stats;
    overview_peer_t peers[LIMIT_MEMBERS];
    size_t peer_count;
    overview_request_t *requests;
    size_t request_count, request_capacity;
} overview_t;
