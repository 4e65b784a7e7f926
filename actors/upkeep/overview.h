/* overview: what the members say of themselves, for who wants to see the cluster at a glance. Pure; a part of upkeep.
 * Answers of other members are good for a second: however many people look, a member is asked once a second. */
#pragma once

#include "actors/runtime/step.h"
#include "actors/upkeep/figures.h"
#include "messages/limits.h"

typedef struct {
    uint64_t member;
    uint64_t asked_us, answered_us; /* 0 = never */
    bytes_t *text;
} overview_peer_t;

/* Somebody waits for members to answer. */
typedef struct {
    actor_id_t from;
    uint64_t since_us;
    msg_overview_t asked;
} overview_question_t;

typedef struct {
    uint64_t began_us; /* when this member's process did */
    msg_role_t role;
    figures_log_t figures;
    overview_peer_t peers[LIMIT_MEMBERS];
    size_t peer_count;
    overview_question_t *questions;
    size_t question_count, question_capacity;
} overview_t;
