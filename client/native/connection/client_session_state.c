/* The part of client_session that reports its state, and tracks the cluster's history. */
#include "client/native/connection/client_session_private.h"

const client_member_t *client_session_member(const client_session_t *self)
{
    return self->phase == UP ? &self->member : NULL;
}

uint64_t client_session_generation(const client_session_t *self)
{
    return self->generation;
}

/* A history ID of 0 proves nothing: in a rolling upgrade, only some members report theirs. */
bool client_session_is_other_history(const client_session_t *self, const client_member_t *member)
{
    return (self->counts.sessions > 0 && member->cluster_id != self->member.cluster_id) ||
           (self->history_id && member->history_id && member->history_id != self->history_id);
}

bool client_session_note_history(client_session_t *self, const client_member_t *member)
{
    bool has_changed = client_session_is_other_history(self, member);
    self->history_changes += has_changed;
    if (has_changed || member->history_id) {
        self->history_id = member->history_id;
    }
    return has_changed;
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
