/* client_callers: the keys that may call a secured worker, and their users (docs/internals/design.md#workers). Pure;
 * owned by a client_guard_t. Keep it equal to Callers in the Python package's _guard.py.
 *
 * A refusal is final if it is the first answer, or comes from the history that has last accepted the worker. Any other
 * history may simply not know the worker yet, like the empty cluster that runs before a restore. The worker then
 * keeps its list for a while, as in an outage, but not for ever, because it would miss every revocation. */
#pragma once

#include "client/native/calls/client_call.h"
#include "messages/limits.h"
#include "net/zmtp/curve_certificate.h"

typedef struct {
    char key[CURVE_KEY_TEXT + 1]; /* Z85 */
    char user[LIMIT_CREDENTIAL_USER_BYTES + 1];
} client_caller_t;

/* After this many refusals by another history, normally ten minutes, the list is dropped. */
enum { CLIENT_CALLERS_REFUSALS_MAX = 300 };

/* A zero-initialized list is empty. */
typedef struct {
    client_caller_t *items; /* sorted by key */
    size_t n;
    buf_t digest;
    bool was_accepted;
    /* Values of client_session_history_changes: of the latest list, and of the latest refusal that was not final. */
    uint64_t accepted_in, refused_in;
    uint64_t refusals; /* in that history */
} client_callers_t;

typedef struct {
    bool is_current; /* the list is the cluster's */
    const char
        *missing;  /* what the worker lacks, if there is a refusal to report; otherwise NULL */
    bool is_final; /* that refusal ends the worker */
} client_callers_outcome_t;

void client_callers_deinit(client_callers_t *self);
/* Appends the CallersRequest for the next refresh. */
void client_callers_request(const client_callers_t *self, const char *service, buf_t *out);
/* Takes the result of Native/Callers, without any caller whose key or name is invalid. A failure or a malformed
 * response keeps the list. */
client_callers_outcome_t client_callers_refresh(client_callers_t *self, const client_call_t *call,
                                                uint64_t history_changes);
/* Returns the caller with this key, or NULL. `key` may be NULL. */
const client_caller_t *client_callers_find(const client_callers_t *self, const char *key);
