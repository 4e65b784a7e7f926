#include "client/native/client_stall.h"

#include <stdbool.h>

#include "base/time/deadline.h"

enum {
    GAP_US = CLIENT_STALL_STEP_US * 3 / 2, /* a longer gap between two steps is a stall */
    SHARE = 5, /* a thread that ran for 1/SHARE of the window had its chance to renew the lease */
};

uint64_t client_stall_step(client_stall_t *self, uint64_t now_us, uint64_t until_us,
                           uint64_t window_us)
{
    uint64_t since_us = self->stepped_us;
    uint64_t from_us = until_us - earlier(window_us, until_us);
    if (until_us != self->until_us) {
        *self = (client_stall_t){.until_us = until_us};
    }
    self->stepped_us = now_us > since_us ? now_us : since_us;
    if (since_us >= until_us || now_us <= from_us) {
        return 0;
    }
    if (now_us > since_us + GAP_US) {
        self->total_us += now_us - since_us;
        self->missed_us += earlier(now_us, until_us) - (since_us > from_us ? since_us : from_us);
    }
    bool is_cause = now_us >= until_us && self->missed_us > window_us - window_us / SHARE;
    return is_cause ? self->total_us : 0;
}

void client_stall_excuse(client_stall_t *self, uint64_t now_us)
{
    self->stepped_us = now_us;
}
