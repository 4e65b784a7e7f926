#include "cli/service/supervisor.h"

#include <stdlib.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "cli/cli.h"
#include "cli/exec.h"
#include "base/time/time_units.h"

void supervisor_init(supervisor_t *self, char *const *env)
{
    *self = (supervisor_t){.env = env};
    sigemptyset(&self->signals);
    sigaddset(&self->signals, SIGTERM);
    sigaddset(&self->signals, SIGINT);
    sigaddset(&self->signals, SIGCHLD);
    sigprocmask(SIG_BLOCK, &self->signals, &self->old_mask);
}

void supervisor_wake(void)
{
    kill(getpid(), SIGCHLD);
}

void supervisor_sleep(supervisor_t *self, int64_t wait_ms)
{
    wait_ms = wait_ms > 0 ? wait_ms : 0;
    struct timespec wait = {.tv_sec = (time_t)(wait_ms / MS_PER_S),
                            .tv_nsec = (long)(wait_ms % MS_PER_S * NS_PER_MS)};
    int number = sigtimedwait(&self->signals, NULL, &wait);
    self->stop_signals += number == SIGTERM || number == SIGINT;
}

char *supervisor_run(supervisor_t *self, char *const *argv, char *variable, int64_t timeout_ms)
{
    pid_t pid = 0;
    int status = 0;
    int64_t end_ms = cli_now_ms() + timeout_ms;
    char *error = exec_start(argv, self->env, &variable, variable != NULL, &self->old_mask,
                             EXEC_OWN_GROUP, EXEC_NO_INPUT, &pid);
    if (error) {
        return error;
    }
    while (waitpid(pid, &status, WNOHANG) == 0) {
        bool is_late = cli_now_ms() >= end_ms;
        if (is_late || self->stop_signals > 1) {
            kill(-pid, SIGKILL);
            (void)waitpid(pid, &status, 0);
            return xasprintf(is_late ? "timed out after %lld s" : "interrupted",
                             (long long)(timeout_ms / MS_PER_S));
        }
        supervisor_sleep(self, end_ms - cli_now_ms());
    }
    return status == 0 ? NULL : exec_status_text(status);
}
