#include "cli/commands/leases/watchdog.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/commands/leases/renewer.h"

enum { POLL_MS = 1000 }; /* poll's timeout does not run while the machine is suspended */

struct watchdog_shared {
    _Atomic int64_t end_ms;
    atomic_bool has_fired;
    atomic_bool wants_terminal;
};

static void terminate(pid_t group)
{
    kill(-group, SIGTERM);
    kill(-group, SIGCONT);
}

/* Returns a signalfd for SIGTTIN and SIGTTOU, which the kernel sends to the whole group when a member uses the
 * terminal. */
static int listen_for_stops(void)
{
    sigset_t stops;
    sigemptyset(&stops);
    sigaddset(&stops, SIGTTIN);
    sigaddset(&stops, SIGTTOU);
    return signalfd(-1, &stops, SFD_NONBLOCK);
}

/* Terminates a group that was stopped for using the terminal, since it would wait forever. Returns false on its second
 * attempt, when it must be killed. */
static bool refuse_terminal(watchdog_shared_t *shared, int stops)
{
    struct signalfd_siginfo info;
    if (read(stops, &info, sizeof info) != sizeof info) {
        return true;
    }
    if (atomic_exchange(&shared->wants_terminal, true)) {
        return false;
    }
    terminate(getpid());
    return true;
}

/* Returns when the group must be killed. */
static void watch(watchdog_shared_t *shared, int64_t grace_ms)
{
    enum { PARENT, STOPS, SOURCES };
    struct pollfd sources[SOURCES] = {
        [PARENT] = {.fd = 0}, [STOPS] = {.fd = listen_for_stops(), .events = POLLIN}};
    int64_t left_ms = 0;
    while ((left_ms = atomic_load(&shared->end_ms) - renewer_now_ms()) > 0) {
        if (left_ms <= grace_ms && !atomic_exchange(&shared->has_fired, true)) {
            terminate(getpid());
        }
        int64_t wait_ms = left_ms <= grace_ms ? left_ms : left_ms - grace_ms;
        if (poll(sources, SOURCES, (int)(wait_ms < POLL_MS ? wait_ms : POLL_MS)) <= 0) {
            continue;
        }
        if (sources[STOPS].revents && !refuse_terminal(shared, sources[STOPS].fd)) {
            return;
        }
        if (sources[PARENT].revents) {
            sources[PARENT].fd = -1; /* the parent has exited, so there are no more renewals */
            if (left_ms > grace_ms) {
                atomic_store(&shared->end_ms, renewer_now_ms() + grace_ms);
            }
        }
    }
}

/* The watchdog process. All signals are blocked, so that it survives those sent to its group. It closes its output,
 * because a reader would otherwise never see the end of file. */
static void run_watchdog(int parent, watchdog_shared_t *shared, int64_t grace_ms)
{
    prctl(PR_SET_NAME, "lock-guard"); /* survive `killall -9 quoralctl` */
    if (dup2(parent, 0) < 0) {
        _exit(1);
    }
    closefrom(1);
    watch(shared, grace_ms);
    kill(0, SIGKILL);
    _exit(0);
}

static void unmap(watchdog_t *self)
{
    munmap(self->shared, sizeof *self->shared);
    self->shared = NULL;
}

bool watchdog_start(watchdog_t *self, int64_t grace_ms, int64_t end_ms)
{
    int ends[2];
    self->shared =
        mmap(NULL, sizeof *self->shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (self->shared == MAP_FAILED) {
        return false;
    }
    atomic_init(&self->shared->end_ms, end_ms);
    atomic_init(&self->shared->has_fired, false);
    atomic_init(&self->shared->wants_terminal, false);
    if (pipe2(ends, O_CLOEXEC) != 0) {
        unmap(self);
        return false;
    }
    sigset_t all;
    sigset_t old;
    sigfillset(&all);
    sigprocmask(SIG_BLOCK, &all, &old);
    self->group = fork();
    if (self->group == 0) {
        close(ends[1]);
        (void)setpgid(0, 0);
        run_watchdog(ends[0], self->shared, grace_ms);
    }
    int error = errno;
    sigprocmask(SIG_SETMASK, &old, NULL);
    close(ends[0]);
    if (self->group > 0) {
        (void)setpgid(self->group, self->group); /* both processes do this, to avoid a race */
        return true;
    }
    close(ends[1]); /* on success this stays open until the process exits */
    unmap(self);
    errno = error;
    return false;
}

void watchdog_extend(watchdog_t *self, int64_t end_ms)
{
    atomic_store(&self->shared->end_ms, end_ms);
}

bool watchdog_has_fired(const watchdog_t *self)
{
    return atomic_load(&self->shared->has_fired);
}

bool watchdog_wants_terminal(const watchdog_t *self)
{
    return atomic_load(&self->shared->wants_terminal);
}

void watchdog_terminate(const watchdog_t *self)
{
    terminate(self->group);
}

/* Zombies must not count as alive, because some containers have no process that reaps them. */
static bool is_zombie(pid_t pid)
{
    char path[32];
    char line[128];
    snprintf(path, sizeof path, "/proc/%d/stat", (int)pid);
    FILE *file = fopen(path, "re");
    const char *name_end = file && fgets(line, sizeof line, file) ? strrchr(line, ')') : NULL;
    if (file) {
        fclose(file);
    }
    return name_end && strncmp(name_end, ") Z", 3) == 0;
}

bool watchdog_has_members(const watchdog_t *self)
{
    DIR *processes = opendir("/proc");
    bool has_some = false;
    for (const struct dirent *entry; !has_some && processes && (entry = readdir(processes));) {
        pid_t pid = (pid_t)strtol(entry->d_name, NULL, 10);
        has_some = pid > 0 && pid != self->group && getpgid(pid) == self->group && !is_zombie(pid);
    }
    if (processes) {
        closedir(processes);
    }
    return has_some;
}

void watchdog_end(watchdog_t *self)
{
    kill(-self->group, SIGKILL);
    waitpid(self->group, NULL, 0);
    unmap(self);
}
