#include "client/native/workers/client_failing.h"

#include "base/time/deadline.h"
#include "client/native/workers/client_pool_header.h"

static bool is_failing(const client_failing_t *self, int overdue)
{
    return self->has_high_rate || self->streak + overdue >= CLIENT_FAILING_STREAK;
}

static void add_to_history(client_failing_t *self, bool is_fault, uint64_t now_us)
{
    if (is_fault) {
        self->fault_us = now_us;
    } else if (now_us > self->fault_us + CLIENT_FAILING_MEMORY_US) {
        self->history = 0;
    }
    self->history = (self->history << 1 | is_fault) & ((1U << CLIENT_FAILING_HISTORY) - 1);
    self->has_high_rate = 2 * __builtin_popcount(self->history) > CLIENT_FAILING_HISTORY;
}

bool client_failing_note(client_failing_t *self, quoral_code_t code, uint64_t now_us)
{
    bool was_failing = is_failing(self, 0);
    bool is_fault = client_pool_code_is_fault(code);
    self->streak = is_fault ? self->streak + (self->streak < CLIENT_FAILING_STREAK) : 0;
    if (is_fault || (code == QUORAL_OK && self->history != 0)) {
        add_to_history(self, is_fault, now_us);
    }
    return was_failing != is_failing(self, 0);
}

bool client_failing_note_stream(client_failing_t *self, uint64_t now_us)
{
    return now_us > self->fault_us + CLIENT_FAILING_MEMORY_US &&
           client_failing_note(self, QUORAL_OK, now_us);
}

bool client_failing_step(client_failing_t *self, uint64_t now_us, uint64_t *deadline_us)
{
    bool is_outdated = self->is_reported != is_failing(self, self->overdue);
    if (is_outdated && now_us >= self->change_us) {
        self->is_reported = !self->is_reported;
        self->change_us = now_us + CLIENT_FAILING_GAP_US;
    } else if (is_outdated) {
        *deadline_us = earlier(*deadline_us, self->change_us);
    }
    return self->is_reported;
}
