#include "cli/service/service_process.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/xalloc.h"

enum { NOT_FOUND = 127 };

/* Runs in the child: sets the parent-death signal, restores the signal mask and executes the program. */
static void exec_child(char *const *argv, const sigset_t *mask, pid_t parent, int death_signal)
{
    prctl(PR_SET_PDEATHSIG, death_signal);
    if (getppid() != parent) {
        _exit(SERVICE_PROCESS_SIGNALLED + death_signal); /* the parent exited before prctl */
    }
    sigprocmask(SIG_SETMASK, mask, NULL);
    execvp(argv[0], argv);
    fprintf(stderr, "%s: %s\n", argv[0], strerror(errno));
    _exit(NOT_FOUND);
}

/* ---- the watchdog ---- */

/* The watchdog process. It kills the program `grace_ms` after the parent has exited. The parent-death signal is not
 * enough, because programs can ignore it and the kernel clears it when they change their user. */
static void run_watchdog(int parent, int program, int64_t grace_ms)
{
    sigset_t all;
    sigfillset(&all);
    sigprocmask(SIG_BLOCK, &all, NULL);  /* survive signals sent to the process group */
    prctl(PR_SET_NAME, "service-guard"); /* survive `killall -9 quoralctl` */
    enum { PARENT, PROGRAM, COUNT };
    /* Close everything else, so that connections end and readers of the output see the end of file. */
    int high = fcntl(program, F_DUPFD, COUNT);
    if (high < 0 || dup2(parent, PARENT) < 0 || dup2(high, PROGRAM) < 0) {
        _exit(1);
    }
    closefrom(COUNT);
    struct pollfd ends[COUNT] = {{.fd = PARENT}, {.fd = PROGRAM, .events = POLLIN}};
    while (poll(ends, COUNT, -1) < 0) {
    }
    int rc = ends[PROGRAM].revents ? 1 : -1;
    while (rc < 0) {
        rc = poll(&ends[PROGRAM], 1, (int)grace_ms); /* SIGCONT can interrupt the poll */
    }
    if (rc == 0) {
        syscall(SYS_pidfd_send_signal, PROGRAM, SIGKILL, NULL, 0);
    }
    _exit(0);
}

/* Does nothing without pidfd_open (before Linux 5.3). Only the parent-death signal applies then. */
static void start_watchdog(pid_t program, int64_t grace_ms)
{
    int pipe_fds[2];
    int fd = (int)syscall(SYS_pidfd_open, program, 0); /* glibc has no wrapper before 2.36 */
    if (fd < 0 || pipe2(pipe_fds, O_CLOEXEC) != 0) {
        (void)(fd < 0 || close(fd));
        return;
    }
    if (fork() == 0) {
        close(pipe_fds[1]);
        run_watchdog(pipe_fds[0], fd, grace_ms);
    }
    close(fd);
    close(pipe_fds[0]); /* the write end closes when this process exits */
}

/* ---- starting children ---- */

pid_t service_process_program(char *const *argv, const sigset_t *mask, int64_t grace_ms)
{
    fflush(NULL);
    pid_t self = getpid();
    pid_t pid = fork();
    if (pid == 0) {
        exec_child(argv, mask, self, SIGTERM);
    }
    if (pid > 0) {
        start_watchdog(pid, grace_ms < INT_MAX ? grace_ms : INT_MAX);
    }
    return pid;
}

pid_t service_process_check(const char *command, const sigset_t *mask)
{
    char shell[] = "/bin/sh";
    char option[] = "-c";
    char *argv[] = {shell, option, (char *)(uintptr_t)command, NULL};
    fflush(NULL);
    pid_t self = getpid();
    pid_t pid = fork();
    if (pid == 0) {
        (void)setpgid(0, 0);
        exec_child(argv, mask, self, SIGKILL);
    }
    if (pid > 0) {
        (void)setpgid(pid, pid);
    }
    return pid;
}

int service_process_code(int status)
{
    return WIFEXITED(status) ? WEXITSTATUS(status) : SERVICE_PROCESS_SIGNALLED + WTERMSIG(status);
}

char *service_process_describe(int status)
{
    if (WIFEXITED(status)) {
        return xasprintf("exit status %d", WEXITSTATUS(status));
    }
    const char *name = sigabbrev_np(WTERMSIG(status)); /* real-time signals have none */
    return name ? xasprintf("killed by SIG%s", name)
                : xasprintf("killed by signal %d", WTERMSIG(status));
}
