/* The part of client_session that gives up a working link: to fail over, or to use a new credential. */
#include "client/native/connection/client_session_private.h"

enum {
    MOVE_PATIENCE_US = 5000000, /* for writes in flight, before the link is closed */
    ROTATION_PATIENCE_US =
        30000000, /* for the application's writes, while leases are still renewed */
};

static void start_leaving(client_session_t *self, uint64_t until_us)
{
    self->is_failing_over = true;
    self->failover_until_us = until_us;
}

void client_session_redial(client_session_t *self, uint64_t now_us)
{
    if (self->phase == UP && !self->is_failing_over) {
        start_leaving(self, now_us + MOVE_PATIENCE_US);
        client_session_recall(self);
    }
}

void client_session_move(client_session_t *self, uint64_t now_us)
{
    if (client_failover_has_alternative(&self->failover)) {
        client_session_redial(self, now_us);
    }
    self->refusals = 0;
}

void client_session_leave(client_session_t *self, uint64_t now_us)
{
    client_session_move(self, now_us);
    if (self->phase == UP && !self->is_failing_over && client_calls_are_idle(&self->calls)) {
        start_leaving(self, now_us);
    }
}

bool client_session_is_leaving(const client_session_t *self)
{
    return self->is_failing_over;
}

/* ---- a new credential ---- */

void client_session_step_rotation(client_session_t *self, uint64_t now_us)
{
    if (self->rotation == ROTATION_WAITING && !self->is_failing_over &&
        (now_us >= self->rotation_until_us || !client_calls_has_application_write(&self->calls))) {
        self->rotation = ROTATION_LEAVING;
        start_leaving(self, now_us + MOVE_PATIENCE_US);
    }
}

void client_session_rotate(client_session_t *self, uint64_t now_us)
{
    if (self->phase == UP && self->rotation == ROTATION_NONE) {
        self->rotation = ROTATION_WAITING;
        self->rotation_until_us = now_us + ROTATION_PATIENCE_US;
        client_session_step_rotation(self, now_us);
    }
}

bool client_session_rotate_if_refused(client_session_t *self, grpc_code_t code, slice_t text,
                                      uint64_t now_us)
{
    /* The code does not tell, because the lock and election services report a refusal as UNKNOWN. */
    if (code == GRPC_OK || !slice_starts_with(text, slice_str("quoral: the credential ")) ||
        !self->cfg.has_new_credential || !self->cfg.has_new_credential(self->cfg.arg)) {
        return false;
    }
    client_session_rotate(self, now_us);
    self->rotation_until_us = now_us; /* this link renews no more leases */
    client_session_step_rotation(self, now_us);
    return true;
}
