#include "cli/commands/leases/watchdog.h"

#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "cli/commands/leases/renewer.h"
#include "cli/exec.h"

enum {
    POLL_MS = 1000, /* poll's timeout does not run while the machine is suspended */
    SCAN_MS = 100,  /* only a direct child's exit raises SIGCHLD */
};

/* The parent writes `end_ms`. It reads what is not atomic only after the watchdog has exited. */
struct watchdog_shared {
    _Atomic int64_t end_ms;
    _Atomic pid_t command; /* 0 until it has started */
    int status;
    bool has_fired;
    bool is_done; /* false if the watchdog was killed */
    char error[PATH_MAX];
};

/* ---- the watchdog process ---- */

typedef struct {
    const watchdog_cfg_t *cfg;
    watchdog_shared_t *shared;
    job_t job;
    bool has_exited;    /* the command itself */
    bool is_terminated; /* the job got SIGTERM */
} guard_t;

static void send_signal(guard_t *self, int number)
{
    self->is_terminated |= number == SIGTERM;
    /* Without /proc, or if it hides a setuid command, only the command itself is known. */
    if (!job_signal(&self->job, number) && !self->has_exited) {
        (void)kill(self->job.command, number);
    }
}

/* Reaps children, and returns whether the job is over. */
static bool is_over(guard_t *self)
{
    int status = 0;
    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
        if (pid == self->job.command && !self->has_exited) {
            self->shared->status = status;
            self->has_exited = true;
        }
    }
    if (self->has_exited && WIFSIGNALED(self->shared->status) && !self->is_terminated) {
        send_signal(self, SIGTERM);
    }
    /* A scan misses the child of a process that forks and exits meanwhile, so it takes two that find nothing. */
    for (int scans = 0; self->has_exited && self->is_terminated && scans < 2; scans++) {
        if (job_signal(&self->job, 0)) {
            return false;
        }
    }
    return self->has_exited;
}

/* Signals the job if its deadline is near. Returns the time until the next check. */
static int64_t enforce_deadline(guard_t *self)
{
    int64_t left_ms = atomic_load(&self->shared->end_ms) - renewer_now_ms();
    if (left_ms > self->cfg->grace_ms) {
        return left_ms - self->cfg->grace_ms;
    }
    if (left_ms <= 0) {
        self->is_terminated = true;
        send_signal(self, SIGKILL);
    } else if (!self->shared->has_fired) {
        send_signal(self, SIGTERM);
    }
    self->shared->has_fired = true;
    return left_ms > 0 ? left_ms : SCAN_MS;
}

/* Returns false if the parent has exited, so that there are no more renewals. */
static bool obey_parent(guard_t *self, int socket)
{
    uint8_t number = 0;
    if (read(socket, &number, 1) == 1) {
        if (number != 0) {
            send_signal(self, number);
        }
        return true;
    }
    int64_t end_ms = renewer_now_ms() + self->cfg->grace_ms;
    if (end_ms < atomic_load(&self->shared->end_ms)) {
        atomic_store(&self->shared->end_ms, end_ms);
    }
    return false;
}

static void watch(guard_t *self, int socket)
{
    sigset_t child;
    sigemptyset(&child);
    sigaddset(&child, SIGCHLD);
    enum { PARENT, CHILDREN, SOURCES };
    struct pollfd sources[SOURCES] = {
        [PARENT] = {.fd = socket, .events = POLLIN},
        [CHILDREN] = {.fd = signalfd(-1, &child, SFD_NONBLOCK), .events = POLLIN}};
    while (!is_over(self)) {
        int64_t max_ms = self->has_exited ? SCAN_MS : POLL_MS;
        int64_t wait_ms = self->cfg->stops ? enforce_deadline(self) : max_ms;
        if (poll(sources, SOURCES, (int)(wait_ms < max_ms ? wait_ms : max_ms)) <= 0) {
            continue;
        }
        struct signalfd_siginfo info;
        while (read(sources[CHILDREN].fd, &info, sizeof info) > 0) {
        }
        if (sources[PARENT].revents && !obey_parent(self, socket)) {
            sources[PARENT].fd = -1;
        }
    }
}

/* All signals are blocked. The watchdog closes its other files, so that connections end with quoralctl, and a reader of
 * the output sees the end of file. */
static void run_watchdog(const watchdog_cfg_t *cfg, watchdog_shared_t *shared, int socket)
{
    guard_t self = {.cfg = cfg, .shared = shared};
    prctl(PR_SET_NAME, "lock-guard"); /* survive `killall -9 quoralctl` */
    job_init(&self.job);
    char *error =
        exec_start(cfg->argv, cfg->env, cfg->variables, cfg->n_variables, cfg->mask, EXEC_OUR_GROUP,
                   cfg->has_input ? EXEC_OUR_INPUT : EXEC_NO_INPUT, &self.job.command);
    atomic_store(&shared->command, self.job.command);
    if (error) {
        (void)snprintf(shared->error, sizeof shared->error, "%s", error);
    } else if (setsid() < 0 || dup2(socket, 0) < 0) {
        _exit(1);
    } else {
        closefrom(1);
        watch(&self, 0);
    }
    shared->is_done = true;
    _exit(0);
}

/* ---- the parent ---- */

static bool fork_watchdog(watchdog_t *self, const watchdog_cfg_t *cfg)
{
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends) != 0) {
        return false;
    }
    sigset_t all;
    sigset_t old;
    sigfillset(&all);
    sigprocmask(SIG_BLOCK, &all, &old);
    self->pid = fork();
    if (self->pid == 0) {
        close(ends[1]);
        run_watchdog(cfg, self->shared, ends[0]);
    }
    int error = errno;
    sigprocmask(SIG_SETMASK, &old, NULL);
    close(ends[0]);
    self->socket = ends[1];
    if (self->pid < 0) {
        close(ends[1]);
    }
    errno = error;
    return self->pid > 0;
}

bool watchdog_start(watchdog_t *self, const watchdog_cfg_t *cfg)
{
    self->shared =
        mmap(NULL, sizeof *self->shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (self->shared == MAP_FAILED) {
        return false;
    }
    atomic_init(&self->shared->end_ms, cfg->end_ms);
    (void)signal(SIGCHLD, SIG_DFL); /* an inherited SIG_IGN would discard the statuses */
    job_init(&self->job);
    if (fork_watchdog(self, cfg)) {
        return true;
    }
    int error = errno;
    job_deinit(&self->job);
    munmap(self->shared, sizeof *self->shared);
    errno = error;
    return false;
}

void watchdog_set_deadline(watchdog_t *self, int64_t end_ms)
{
    if (atomic_exchange(&self->shared->end_ms, end_ms) > end_ms) {
        watchdog_signal(self, 0); /* wakes it */
    }
}

void watchdog_signal(const watchdog_t *self, int number)
{
    (void)send(self->socket, &(uint8_t){(uint8_t)number}, 1, MSG_NOSIGNAL);
}

bool watchdog_command_has_left_group(const watchdog_t *self)
{
    pid_t group = getpgid(atomic_load(&self->shared->command));
    return group >= 0 && group != getpgrp();
}

bool watchdog_is_running(watchdog_t *self)
{
    /* Other children are inherited, or are orphans. */
    for (pid_t pid; (pid = waitpid(-1, NULL, WNOHANG)) > 0;) {
        self->pid = pid == self->pid ? 0 : self->pid;
    }
    if (self->pid != 0) {
        return true;
    }
    self->job.command = atomic_load(&self->shared->command);
    return !self->shared->is_done && job_signal(&self->job, SIGKILL);
}

watchdog_result_t watchdog_end(watchdog_t *self)
{
    const watchdog_shared_t *shared = self->shared;
    const char *error =
        shared->is_done ? shared->error : "lock-guard was killed, so the command was stopped";
    watchdog_result_t result = {.error = error[0] ? xstrdup(error) : NULL,
                                .status = shared->status,
                                .has_fired = shared->has_fired};
    close(self->socket);
    job_deinit(&self->job);
    munmap(self->shared, sizeof *self->shared);
    return result;
}
