#include "client/native/workers/client_failing.h"

#include "base/time/deadline.h"
#include "client/native/workers/client_pool_header.h"

bool client_failing_note(client_failing_t *self, quoral_code_t code)
{
    bool was_failing = self->streak == CLIENT_FAILING_STREAK;
    self->streak = client_pool_code_is_fault(code) ? self->streak + !was_failing : 0;
    return was_failing != (self->streak == CLIENT_FAILING_STREAK);
}

bool client_failing_step(client_failing_t *self, uint64_t now_us, uint64_t *deadline_us)
{
    bool is_outdated = self->is_reported != (self->streak + self->overdue >= CLIENT_FAILING_STREAK);
    if (is_outdated && now_us >= self->change_us) {
        self->is_reported = !self->is_reported;
        self->change_us = now_us + CLIENT_FAILING_GAP_US;
    } else if (is_outdated) {
        *deadline_us = earlier(*deadline_us, self->change_us);
    }
    return self->is_reported;
}
