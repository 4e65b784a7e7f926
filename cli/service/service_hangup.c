#include "cli/service/service_hangup.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

enum {
    RELAY_MS = 10000
}; /* at most this long lies between a shell's SIGHUP and the terminal's loss */

static bool can_open_terminal(void)
{
    int fd = open("/dev/tty", O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    return fd >= 0 && close(fd) == 0;
}

void service_hangup_init(service_hangup_t *self)
{
    struct sigaction action = {0};
    sigaction(SIGHUP, NULL, &action);
    *self = (service_hangup_t){.is_ignored = action.sa_handler == SIG_IGN,
                               .has_terminal = can_open_terminal()};
}

bool service_hangup_check(service_hangup_t *self, const siginfo_t *info, int64_t now_ms)
{
    if (self->is_ignored) {
        return false;
    }
    if (self->has_terminal && !can_open_terminal() && (errno == ENXIO || errno == EIO)) {
        self->has_terminal = false;
        self->loss_ms = now_ms;
    }
    if (info->si_signo == SIGHUP) {
        self->signal_ms = now_ms;
    }
    return (info->si_signo == SIGHUP && info->si_code == SI_KERNEL) ||
           (self->signal_ms && self->loss_ms && llabs(self->signal_ms - self->loss_ms) < RELAY_MS);
}
