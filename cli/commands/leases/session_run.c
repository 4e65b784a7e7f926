/* Runs a program while a session holds a lock. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/wait.h>

#include "cli/exec.h"
#include "cli/commands/leases/watchdog.h"
#include "cli/commands/leases/session.h"

enum {
    MARGIN = 5,    /* the program gets 1/MARGIN of the TTL to exit */
    POLL_MS = 100, /* poll interval for descendants, whose exit sends no SIGCHLD */
};

/* Converts a spawn error or wait status into an exit code, and prints any failure. */
static int end_code(cli_session_t *self, char *error, int status)
{
    if (error == NULL && status == 0) {
        return EXIT_DONE;
    }
    int code = error != NULL       ? EXIT_ERROR
               : WIFEXITED(status) ? WEXITSTATUS(status)
                                   : 255; /* killed by a signal: Go's exit code is -1 */
    error = error != NULL ? error : exec_status_text(status);
    return cli_report(self->cli, code, error);
}

int cli_session_run(cli_session_t *self, char *const *argv, char *const *variables, size_t n)
{
    pid_t pid = 0;
    fflush(self->cli->out);
    char *error = exec_start(argv, self->cli->env, variables, n, &self->old_mask, EXEC_OUR_GROUP,
                             EXEC_NO_INPUT, &pid);
    int status = 0;
    while (error == NULL && waitpid(pid, &status, WNOHANG) == 0) {
        cli_session_turn(self, -1);
    }
    return end_code(self, error, status);
}

/* ---- programs that must not outlive the lock ---- */

typedef struct {
    cli_session_t *session;
    watchdog_t watchdog;
} bound_program_t;

/* Passes lease renewals, interrupts and the loss of the lock on to the watchdog and the group. The watchdog enforces
 * the lease's deadline on its own, even if this process is stopped. */
static void turn(bound_program_t *self, int64_t wait_ms)
{
    cli_session_t *session = self->session;
    watchdog_extend(&self->watchdog, session->renewer.deadline_ms);
    if (cli_session_is_lost(session)) {
        kill(-self->watchdog.group, SIGKILL);
    } else if (session->is_interrupted && !watchdog_has_fired(&self->watchdog)) {
        watchdog_terminate(&self->watchdog);
    }
    session->is_interrupted = false;
    cli_session_turn(session, wait_ms);
}

/* Waits for the program and its descendants, which also work under the lock. Returns the program's wait status. */
static int await_group(bound_program_t *self, pid_t program)
{
    int status = 0;
    while (waitpid(program, &status, WNOHANG) == 0) {
        turn(self, -1);
    }
    while (watchdog_has_members(&self->watchdog)) {
        turn(self, POLL_MS);
    }
    return status;
}

/* Returns why the program was terminated, or NULL if it was not. */
static const char *why_ended(const bound_program_t *self)
{
    if (self->session->holding.lost) {
        return self->session->holding.lost;
    }
    if (watchdog_has_fired(&self->watchdog) || cli_session_is_lost(self->session)) {
        return "the lease could not be renewed";
    }
    return watchdog_wants_terminal(&self->watchdog)
               ? "a command run with --stop-when-lost cannot use the terminal"
               : NULL;
}

static void forward_signals(cli_session_t *self, pid_t group)
{
    static const int numbers[] = {SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
    sigset_t signals;
    sigemptyset(&signals);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        sigaddset(&signals, numbers[i]);
    }
    sigprocmask(SIG_BLOCK, &signals, NULL);
    (void)signalfd(self->signals, &signals, 0);
    self->forward_group = group;
}

int cli_session_run_bound(cli_session_t *self, char *const *argv, char *const *variables, size_t n,
                          bool is_transparent)
{
    bound_program_t bound = {.session = self};
    pid_t pid = 0;
    fflush(self->cli->out);
    self->renewer.margin_ms = self->ttl_ms / MARGIN;
    /* Start the watchdog first, so that the program never runs unsupervised. */
    if (!watchdog_start(&bound.watchdog, self->renewer.margin_ms, self->renewer.deadline_ms)) {
        return cli_fail(self->cli, EXIT_ERROR, "fork: %s", strerror(errno));
    }
    if (is_transparent) {
        forward_signals(self, bound.watchdog.group);
    }
    char *error =
        exec_start(argv, self->cli->env, variables, n, &self->old_mask, bound.watchdog.group,
                   is_transparent ? EXEC_OUR_INPUT : EXEC_NO_INPUT, &pid);
    int status = error ? 0 : await_group(&bound, pid);
    const char *reason = why_ended(&bound);
    self->forward_group = 0;
    watchdog_end(&bound.watchdog);
    if (reason) {
        fprintf(self->cli->err, "Warning: %s, so the command was stopped\n", reason);
    }
    int shell_code = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
    int code = is_transparent && !error ? shell_code : end_code(self, error, status);
    return code == EXIT_DONE && reason ? EXIT_ERROR
                                       : code; /* the program itself may have exited with 0 */
}
