/* client_session_private: the state that client_session.c and client_session_output.c share. Pure. */
#pragma once

#include "client/native/client_calls.h"
#include "client/native/client_session.h"
#include "client/native/client_upload.h"

enum { REASON_BYTES = 400 };

typedef enum { PAUSED, DIALLING, UP, CLOSED } phase_t;

typedef struct {
    native_command_t command;
    uint64_t call;
} control_t;

struct client_session {
    client_session_cfg_t cfg;
    phase_t phase;
    client_link_t link;
    uint64_t links;          /* numbers given */
    size_t endpoint;         /* of this link, or of the next */
    size_t failures;         /* endpoints in a row that gave no session, or are learners */
    uint64_t phase_until_us; /* PAUSED: when to dial; DIALLING: when to give up */
    uint64_t generation;
    uint64_t hello;
    client_member_t member;

    uint64_t heartbeat_us;
    uint64_t heard_us;
    uint64_t asked_us; /* the last PING for want of a message */
    uint64_t window;
    uint64_t received;
    uint64_t acknowledged;
    size_t calls_max;
    unsigned refusals; /* in a row */
    bool is_moving;
    uint64_t moving_until_us;
    bool is_learner; /* the member has refused a call for that */
    bool is_voter;   /* it has carried out a write, so it will not */

    bool accepts_parts; /* the member does; 0.6.0 and earlier do not */
    client_upload_t upload;
    buf_t joined; /* the response that is being delivered, if it arrived in parts */

    client_calls_t calls;
    client_login_t login;
    uint64_t stepped_us; /* the last client_session_step */

    control_t *controls;
    size_t controls_n;
    size_t controls_capacity;
    uint8_t header[NATIVE_HEADER_BYTES];
    client_call_t *sent; /* what client_session_output has given last; NULL: no call */
    char reason[REASON_BYTES];
    char seen[REASON_BYTES]; /* of the link that is dialled */
    client_session_counts_t counts;
};
