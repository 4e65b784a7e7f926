#include "cli/utl/child.h"

#include <stddef.h>
#include <sys/wait.h>

static sigset_t awaited_signals(void)
{
    static const int numbers[] = {SIGCHLD, SIGHUP, SIGINT, SIGPIPE, SIGQUIT, SIGTERM};
    sigset_t signals;
    sigemptyset(&signals);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        sigaddset(&signals, numbers[i]);
    }
    return signals;
}

sigset_t child_block_signals(void)
{
    sigset_t signals = awaited_signals();
    sigset_t previous;
    (void)signal(SIGCHLD, SIG_DFL); /* an inherited SIG_IGN would discard the child's status */
    (void)sigprocmask(SIG_BLOCK, &signals, &previous);
    return previous;
}

int child_wait(pid_t child)
{
    sigset_t signals = awaited_signals();
    int status = -1;
    int forwarded = 0;
    while (waitpid(child, &status, WNOHANG) == 0) {
        int number = sigwaitinfo(&signals, NULL);
        if (number > 0 && number != SIGCHLD) {
            forwarded = number;
            (void)kill(child, number);
        }
    }
    if (forwarded) {
        (void)raise(forwarded);
    }
    return status;
}

void child_unblock_signals(const sigset_t *previous)
{
    (void)sigprocmask(SIG_SETMASK, previous, NULL);
}
