#include "actors/runtime/ready_shell.h"

#include <stddef.h>
#include <time.h>

enum { KNOWN_MAX = 8 }; /* what does not fit is asked as ever */

typedef struct {
    int fd;
    bool is_readable;
} known_t;

static _Thread_local known_t known[KNOWN_MAX];
static _Thread_local size_t known_count;
static _Thread_local int held_fd = -1;

static known_t *find(int fd)
{
    for (size_t i = 0; i < known_count; i++) {
        if (known[i].fd == fd) {
            return &known[i];
        }
    }
    return NULL;
}

static int ask(struct pollfd *fds, nfds_t count, int timeout_ms)
{
    struct timespec timeout = {.tv_sec = timeout_ms / 1000,
                               .tv_nsec = (long)(timeout_ms % 1000) * 1000000};
    return ppoll(fds, count, timeout_ms < 0 ? NULL : &timeout, NULL);
}

/* Is poll(). glibc's own declaration promises the compiler that `fds` is only written to. */
int ready_answer(struct pollfd *fds, nfds_t count, int timeout_ms) __asm__("poll");

int ready_answer(struct pollfd *fds, nfds_t count, int timeout_ms)
{
    if (count == 1 && timeout_ms == 0 && fds->fd == held_fd) {
        fds->revents = 0;
        return 0;
    }
    known_t *one = count == 1 && timeout_ms == 0 && fds->events == POLLIN ? find(fds->fd) : NULL;
    if (!one) {
        return ask(fds, count, timeout_ms);
    }
    fds->revents = one->is_readable ? POLLIN : 0;
    one->is_readable = false;
    return fds->revents != 0;
}

int ready_poll(struct pollfd *fds, nfds_t count, int timeout_ms)
{
    int ready = ask(fds, count, timeout_ms);
    known_count = 0;
    for (nfds_t i = 0; ready >= 0 && i < count && known_count < KNOWN_MAX; i++) {
        if (fds[i].fd >= 0) {
            known[known_count++] =
                (known_t){.fd = fds[i].fd, .is_readable = (fds[i].revents & POLLIN) != 0};
        }
    }
    return ready;
}

bool ready_knows(int fd)
{
    return find(fd) != NULL;
}

void ready_hold(int fd)
{
    held_fd = fd;
}

void ready_release(void)
{
    held_fd = -1;
}

void ready_forget(void)
{
    known_count = 0;
}
