/* emulate_syncs MICROS JITTER_PERCENT COMMAND...
 *
 * Runs the command, whose calls of fsync and fdatasync then take that long and do nothing. With its data on tmpfs, a
 * member behaves as if it had a disk of its own. A child process answers the calls through seccomp_unotify(2), because
 * a preloaded library would not see those of etcd. It needs Linux 5.19. */
#include <err.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#ifndef SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
#define SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV (1UL << 5)
#endif

enum { SYNCS_MAX = 256, SECOND_US = 1000000 };

typedef struct {
    uint64_t id;
    int64_t due_us;
} sync_t;

static int64_t now_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * SECOND_US + now.tv_nsec / 1000;
}

/* Returns the descriptor that reports this process's syncs. */
static int intercept_syncs(void)
{
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog program = {sizeof filter / sizeof filter[0], filter};
    /* Without the second flag, each signal of Go's scheduler would restart a sync. */
    unsigned long flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    int listener = (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program);
    if (listener < 0) {
        err(1, "cannot intercept syncs, which needs Linux 5.19");
    }
    return listener;
}

static void answer_syncs(int listener, pid_t parent, double mean_us, double jitter)
{
    sync_t syncs[SYNCS_MAX];
    size_t count = 0;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    prctl(PR_SET_TIMERSLACK, 1);
    srand48(parent);
    while (getppid() == parent) {
        int64_t wait_us = SECOND_US - 1;
        for (size_t i = count; i-- > 0;) {
            int64_t left_us = syncs[i].due_us - now_us();
            if (left_us <= 0) {
                struct seccomp_notif_resp response = {.id = syncs[i].id};
                ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
                syncs[i] = syncs[--count];
            } else if (left_us < wait_us) {
                wait_us = left_us;
            }
        }
        struct pollfd item = {.fd = listener, .events = count < SYNCS_MAX ? POLLIN : 0};
        ppoll(&item, 1, &(struct timespec){.tv_nsec = wait_us * 1000}, NULL);
        struct seccomp_notif call = {0};
        if ((item.revents & POLLIN) && ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) == 0) {
            double duration_us = mean_us * (1 + jitter * (2 * drand48() - 1));
            syncs[count++] = (sync_t){.id = call.id, .due_us = now_us() + (int64_t)duration_us};
        }
    }
}

int main(int argc, char **argv)
{
    if (argc < 4) {
        errx(2, "usage: emulate_syncs MICROS JITTER_PERCENT COMMAND...");
    }
    int listener = intercept_syncs();
    pid_t parent = getpid();
    pid_t child = fork();
    if (child == 0) {
        answer_syncs(listener, parent, strtod(argv[1], NULL), strtod(argv[2], NULL) / 100);
        return 0;
    }
    if (child > 0) {
        execvp(argv[3], argv + 3);
    }
    err(1, "cannot run %s", argv[3]);
}
