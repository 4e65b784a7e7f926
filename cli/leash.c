#include "cli/leash.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/renewer.h"

enum { LOOK_MS = 1000 }; /* poll's time stands still while the machine sleeps */

struct leash_deal {
    _Atomic int64_t end_ms;
    atomic_bool is_tight;
};

/* Until the group has to be ended. */
static void watch(leash_deal_t *deal, int64_t grace_ms)
{
    struct pollfd parent = {.fd = 0};
    int64_t left_ms = 0;
    while ((left_ms = atomic_load(&deal->end_ms) - renewer_now_ms()) > 0) {
        if (left_ms <= grace_ms && !atomic_exchange(&deal->is_tight, true)) {
            kill(0, SIGTERM);
        }
        int64_t wait_ms = left_ms <= grace_ms ? left_ms : left_ms - grace_ms;
        parent.revents = 0;
        if (poll(&parent, 1, (int)(wait_ms < LOOK_MS ? wait_ms : LOOK_MS)) > 0) {
            parent.fd = -1; /* nobody renews it any more */
            if (left_ms > grace_ms) {
                atomic_store(&deal->end_ms, renewer_now_ms() + grace_ms);
            }
        }
    }
}

/* What ends the others of the group is no reason to go first: no signal gets through but SIGKILL. The output is closed,
 * since its reader waits for its end. */
static void guard(int parent, leash_deal_t *deal, int64_t grace_ms)
{
    prctl(PR_SET_NAME, "lock-guard"); /* killall -9 quoralctl is a reason to be there */
    if (dup2(parent, 0) < 0) {
        _exit(1);
    }
    closefrom(1);
    watch(deal, grace_ms);
    kill(0, SIGKILL);
    _exit(0);
}

static void forget(leash_t *self)
{
    munmap(self->deal, sizeof *self->deal);
    self->deal = NULL;
}

bool leash_start(leash_t *self, int64_t grace_ms, int64_t end_ms)
{
    int ends[2];
    self->deal =
        mmap(NULL, sizeof *self->deal, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (self->deal == MAP_FAILED) {
        return false;
    }
    atomic_init(&self->deal->end_ms, end_ms);
    atomic_init(&self->deal->is_tight, false);
    if (pipe2(ends, O_CLOEXEC) != 0) {
        forget(self);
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
        guard(ends[0], self->deal, grace_ms);
    }
    int error = errno;
    sigprocmask(SIG_SETMASK, &old, NULL);
    close(ends[0]);
    if (self->group > 0) {
        (void)setpgid(self->group, self->group); /* whoever of the two is first */
        return true;
    }
    close(ends[1]); /* otherwise it closes with this process */
    forget(self);
    errno = error;
    return false;
}

void leash_extend(leash_t *self, int64_t end_ms)
{
    atomic_store(&self->deal->end_ms, end_ms);
}

bool leash_is_tight(const leash_t *self)
{
    return atomic_load(&self->deal->is_tight);
}

void leash_end(leash_t *self)
{
    kill(self->group, SIGKILL);
    waitpid(self->group, NULL, 0);
    forget(self);
}
