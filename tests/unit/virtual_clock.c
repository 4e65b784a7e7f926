#include "tests/unit/virtual_clock.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdbool.h>
#include <stdint.h>
#include <time.h>

/* The names that the linker's option --wrap uses. */
int real_clock_gettime(clockid_t clock, struct timespec *now) __asm__("__real_clock_gettime");
int wrapped_clock_gettime(clockid_t clock, struct timespec *now) __asm__("__wrap_clock_gettime");
int real_nanosleep(const struct timespec *span, struct timespec *left) __asm__("__real_nanosleep");
int wrapped_nanosleep(const struct timespec *span,
                      struct timespec *left) __asm__("__wrap_nanosleep");
int real_poll(struct pollfd *fds, nfds_t count, int timeout_ms) __asm__("__real_poll");
int wrapped_poll(struct pollfd *fds, nfds_t count, int timeout_ms) __asm__("__wrap_poll");

static const int64_t ns_per_ms = 1000000;
static const int64_t ns_per_s = 1000000000;

static bool is_running;
static int64_t now_ns, reading_ns;
static void (*hook)(void);

void virtual_clock_start(void (*before_poll)(void))
{
    is_running = true;
    now_ns = 1000 * ns_per_s;
    reading_ns = 0;
    hook = before_poll;
}

void virtual_clock_advance_on_reading(int micros)
{
    reading_ns = (int64_t)micros * 1000;
}

void virtual_clock_stop(void)
{
    is_running = false;
}

int virtual_clock_set_up(void **state)
{
    (void)state;
    virtual_clock_start(NULL);
    return 0;
}

int virtual_clock_tear_down(void **state)
{
    (void)state;
    virtual_clock_stop();
    return 0;
}

int wrapped_clock_gettime(clockid_t clock, struct timespec *now)
{
    if (!is_running || (clock != CLOCK_MONOTONIC && clock != CLOCK_MONOTONIC_COARSE)) {
        return real_clock_gettime(clock, now);
    }
    now_ns += reading_ns;
    *now = (struct timespec){.tv_sec = now_ns / ns_per_s, .tv_nsec = now_ns % ns_per_s};
    return 0;
}

int wrapped_nanosleep(const struct timespec *span, struct timespec *left)
{
    if (!is_running) {
        return real_nanosleep(span, left);
    }
    now_ns += span->tv_sec * ns_per_s + span->tv_nsec;
    return 0;
}

/* Unlike unix sockets, TCP on loopback may finish a connect after the call has returned. */
static bool is_connecting(const struct pollfd *fds, nfds_t count)
{
    for (nfds_t i = 0; i < count; i++) {
        struct tcp_info info;
        socklen_t size = sizeof info;
        if (getsockopt(fds[i].fd, IPPROTO_TCP, TCP_INFO, &info, &size) == 0 &&
            info.tcpi_state == TCP_SYN_SENT) {
            return true;
        }
    }
    return false;
}

int wrapped_poll(struct pollfd *fds, nfds_t count, int timeout_ms)
{
    if (!is_running) {
        return real_poll(fds, count, timeout_ms);
    }
    if (hook) {
        hook();
    }
    int ready = real_poll(fds, count, timeout_ms < 0 || is_connecting(fds, count) ? -1 : 0);
    if (ready == 0) {
        now_ns += timeout_ms * ns_per_ms;
    }
    return ready;
}
