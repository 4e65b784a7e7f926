/* Runs a command while a session holds a lock. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/wait.h>

#include "cli/commands/leases/session.h"
#include "cli/commands/leases/watchdog.h"
#include "cli/exec.h"

enum { MARGIN = 5 }; /* the command gets 1/MARGIN of the TTL to exit */

typedef struct {
    cli_session_t *session;
    const cli_locked_command_t *command;
    watchdog_t watchdog;
} locked_run_t;

/* ---- signals ---- */

static void forward_signal(void *arg, const struct signalfd_siginfo *info)
{
    const locked_run_t *self = arg;
    int number = (int)info->ssi_signo;
    /* The terminal sends Ctrl-C and Ctrl-\ to our whole process group. */
    bool is_typed = info->ssi_code == SI_KERNEL && (number == SIGINT || number == SIGQUIT);
    if (!is_typed || watchdog_command_has_left_group(&self->watchdog)) {
        watchdog_signal(&self->watchdog, self->command->is_transparent ? number : SIGTERM);
    }
}

static void receive_more_signals(const cli_session_t *session)
{
    static const int numbers[] = {SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
    sigset_t signals;
    sigemptyset(&signals);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        sigaddset(&signals, numbers[i]);
    }
    sigprocmask(SIG_BLOCK, &signals, NULL);
    (void)signalfd(session->signals, &signals, 0);
}

/* ---- running ---- */

/* Passes renewals, signals and the loss of the lock on to the watchdog, until that exits. */
static watchdog_result_t supervise(locked_run_t *self)
{
    cli_session_t *session = self->session;
    session->on_signal = forward_signal;
    session->signal_arg = self;
    if (session->is_interrupted) {
        watchdog_signal(&self->watchdog, SIGTERM);
    }
    while (watchdog_is_running(&self->watchdog)) {
        watchdog_set_deadline(&self->watchdog,
                              cli_session_is_lost(session) ? 0 : session->renewer.deadline_ms);
        cli_session_turn(session, -1);
    }
    session->on_signal = NULL;
    return watchdog_end(&self->watchdog);
}

/* Converts the command's result into an exit code, and prints any failure. Frees its error. */
static int exit_code(const locked_run_t *self, watchdog_result_t result)
{
    cli_t *cli = self->session->cli;
    int status = result.status;
    if (result.error) {
        return cli_report(cli, EXIT_ERROR, result.error);
    }
    if (status == 0 || self->command->is_transparent) {
        return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
    }
    /* If it was killed by a signal, Go's exit code is -1. */
    return cli_report(cli, WIFEXITED(status) ? WEXITSTATUS(status) : 255, exec_status_text(status));
}

static int report(const locked_run_t *self, watchdog_result_t result, bool was_lost)
{
    cli_session_t *session = self->session;
    const char *reason = session->holding.lost   ? session->holding.lost
                         : session->renewer.gone ? "the lease has expired or was revoked"
                                                 : "the lease could not be renewed";
    if (result.has_fired) {
        fprintf(session->cli->err,
                "Warning: %s, so the command was stopped; a higher --ttl outlasts a longer outage, "
                "and --stop-when-lost=false lets the command finish without the lock\n",
                reason);
    }
    int code = exit_code(self, result);
    was_lost |= session->holding.lost || session->renewer.gone;
    if (result.has_fired ? code == EXIT_DONE : was_lost) {
        return cli_fail(session->cli, code ? code : EXIT_ERROR,
                        "the lock was lost while the command was running: %s", reason);
    }
    return code;
}

int cli_session_run(cli_session_t *self, const cli_locked_command_t *command)
{
    locked_run_t run = {.session = self, .command = command};
    fflush(self->cli->out);
    self->renewer.margin_ms = command->stops_when_lost ? self->ttl_ms / MARGIN : 0;
    if (command->is_transparent) {
        receive_more_signals(self);
    }
    const watchdog_cfg_t cfg = {.argv = command->argv,
                                .env = self->cli->env,
                                .variables = command->variables,
                                .n_variables = command->n_variables,
                                .mask = &self->old_mask,
                                .has_input = command->is_transparent,
                                .stops = command->stops_when_lost,
                                .grace_ms = self->renewer.margin_ms,
                                .end_ms = self->renewer.deadline_ms};
    if (!watchdog_start(&run.watchdog, &cfg)) {
        return cli_fail(self->cli, EXIT_ERROR, "fork: %s", strerror(errno));
    }
    watchdog_result_t result = supervise(&run);
    bool was_lost = cli_session_is_lost(self); /* the deadline may pass during the check */
    if (!result.has_fired) {
        cli_session_check_now(self); /* the last check may be a third of the TTL old */
    }
    return report(&run, result, was_lost);
}
