#include "server/process/damage_restart_shell.h"

#include <assert.h>
#include <limits.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "server/log/fatal_shell.h"
#include "server/process/own_program_shell.h"

/* The value is one digit for the damage_t, followed by the data directory. */
#define VARIABLE "QUORALD_FOUND_DAMAGE"

/* Everything is prepared in advance, because a signal handler cannot allocate. */
static struct {
    char program[PATH_MAX];
    char **argv;
    char **environment; /* the first item is `variable` */
    char variable[sizeof VARIABLE + 1 + PATH_MAX];
    char member[PATH_MAX]; /* <data>/member without symbolic links, as in /proc/self/maps */
    /* exec keeps these attributes of the calling thread, and the actors' threads change them. */
    sigset_t signal_mask;
    cpu_set_t cpus;
    bool has_cpus;
    int niceness;
} next;

static atomic_bool is_enabled, is_restarting;
static damage_t found;
static char found_in[PATH_MAX];

void damage_restart_init(char **argv)
{
    next.argv = argv;
    own_program_path(next.program);
    pthread_sigmask(SIG_BLOCK, NULL, &next.signal_mask);
    next.has_cpus = sched_getaffinity(0, sizeof next.cpus, &next.cpus) == 0;
    next.niceness = getpriority(PRIO_PROCESS, 0);

    const char *value = getenv(VARIABLE);
    if (value && (*value == '0' + DAMAGE_FILES || *value == '0' + DAMAGE_SHORT_LOG)) {
        found = (damage_t)(*value - '0');
        (void)snprintf(found_in, sizeof found_in, "%s", value + 1);
    }
}

damage_t damage_restart_finding(const char **data_dir)
{
    *data_dir = found_in;
    return found;
}

static char **copy_environment(void)
{
    size_t count = 0;
    while (environ[count]) {
        count++;
    }
    char **copy = xcalloc(count + 2, sizeof *copy);
    size_t len = 0;
    copy[len++] = next.variable;
    for (size_t i = 0; i < count; i++) {
        if (strncmp(environ[i], VARIABLE "=", strlen(VARIABLE "=")) != 0) {
            copy[len++] = environ[i];
        }
    }
    return copy;
}

void damage_restart_enable(const char *data_dir)
{
    assert(next.argv && !next.environment);
    (void)snprintf(next.variable, sizeof next.variable, VARIABLE "=0%s", data_dir);
    next.environment = copy_environment();
    char *member = xasprintf("%s/member", data_dir);
    if (!realpath(member, next.member)) {
        next.member[0] = '\0';
    }
    free(member);
    atomic_store(&is_enabled, true);
}

void damage_restart_disable(void)
{
    atomic_store(&is_enabled, false);
}

void damage_restart_await(void)
{
    enum { CHECK_MS = 10 };
    while (atomic_load(&is_restarting)) {
        (void)poll(NULL, 0, CHECK_MS);
    }
}

void damage_restart(damage_t damage)
{
    if (!atomic_load(&is_enabled)) {
        return;
    }
    /* Several threads can find the same damage. The others must not end the process before the first calls exec. */
    while (atomic_exchange(&is_restarting, true)) {
        damage_restart_await();
    }
    fatal_flush();
    next.variable[strlen(VARIABLE "=")] = (char)('0' + damage);
    if (next.has_cpus) {
        (void)sched_setaffinity(0, sizeof next.cpus, &next.cpus);
    }
    (void)setpriority(PRIO_PROCESS, 0, next.niceness);
    pthread_sigmask(SIG_SETMASK, &next.signal_mask, NULL); /* a pending SIGTERM stays pending */
    execve(next.program, next.argv, next.environment);
    atomic_store(&is_restarting, false);
}

void damage_restart_for_file(const char *file)
{
    size_t len = atomic_load(&is_enabled) ? strlen(next.member) : 0;
    if (len > 0 && strncmp(file, next.member, len) == 0 && file[len] == '/') {
        damage_restart(DAMAGE_FILES);
    }
}
