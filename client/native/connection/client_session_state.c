/* The part of client_session that reports its state. */
#include "client/native/connection/client_session_private.h"

const client_member_t *client_session_member(const client_session_t *self)
{
    return self->phase == UP ? &self->member : NULL;
}

uint64_t client_session_generation(const client_session_t *self)
{
    return self->generation;
}

uint64_t client_session_history_changes(const client_session_t *self)
{
    return self->history_changes;
}

bool client_session_is_history_untried(const client_session_t *self)
{
    return self->accepted_in != self->history_changes;
}

bool client_session_has_barriers(const client_session_t *self)
{
    return self->calls.barriers > 0;
}

const client_session_counts_t *client_session_counts(const client_session_t *self)
{
    return &self->counts;
}

const char *client_session_reason(const client_session_t *self)
{
    return self->reason;
}
