#include "cli/service/service_descendants.h"

#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/time/time_units.h"
#include "cli/cli.h"

enum {
    KILL_AFTER_MS = 30000,
    GIVE_UP_MS = KILL_AFTER_MS + 5000, /* a process may be another user's, or hang in the kernel */
    SCAN_MS = 200,                     /* only a direct child's exit raises SIGCHLD */
};

void service_descendants_init(service_descendants_t *self)
{
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    self->inherited = process_list_descendants(&(process_list_t){0});
}

void service_descendants_deinit(service_descendants_t *self)
{
    free(self->inherited.items);
    *self = (service_descendants_t){0};
}

void service_descendants_reap(pid_t program, pid_t health_check)
{
    for (;;) {
        siginfo_t child = {0};
        if (waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) != 0 || child.si_pid == 0 ||
            child.si_pid == program || child.si_pid == health_check) {
            return;
        }
        (void)waitpid(child.si_pid, NULL, WNOHANG);
    }
}

/* Sends `number` to the program's descendants, and returns how many there are. With 0, only new orphans get a signal,
 * SIGTERM: a process that still has its parent may be part of that parent's shutdown. */
static size_t signal_descendants(const service_descendants_t *self, pid_t program, int number,
                                 process_list_t *signaled)
{
    process_list_t found = process_list_descendants(&self->inherited);
    size_t count = 0;
    for (size_t i = 0; i < found.n; i++) {
        process_entry_t process = found.items[i];
        /* Under setsid(1), the program has led a session of its own. */
        if (process.session != getsid(0) && process.session != program) {
            continue;
        }
        count++;
        if (number || (process.parent == getpid() && !process_list_contains(signaled, process))) {
            (void)kill(process.pid, number ? number : SIGTERM);
            process_list_add(signaled, process);
        }
    }
    free(found.items);
    return count;
}

void service_descendants_stop(const service_descendants_t *self, pid_t program,
                              const sigset_t *signals, FILE *warnings)
{
    process_list_t signaled = {0};
    int64_t start_ms = cli_now_ms();
    int number = SIGTERM;
    while (signal_descendants(self, program, number, &signaled) > 0 &&
           cli_now_ms() - start_ms < GIVE_UP_MS) {
        int received =
            sigtimedwait(signals, NULL, &(struct timespec){.tv_nsec = (long)SCAN_MS * NS_PER_MS});
        service_descendants_reap(0, 0);
        if (cli_now_ms() - start_ms < KILL_AFTER_MS) {
            number = received == SIGTERM || received == SIGINT ? received : 0;
        } else if (number != SIGKILL) {
            number = SIGKILL;
            (void)fprintf(warnings,
                          "Warning: killing the program's child processes, which still run %d s "
                          "after SIGTERM\n",
                          (int)(KILL_AFTER_MS / MS_PER_S));
        }
    }
    service_descendants_reap(0, 0);
    free(signaled.items);
}
