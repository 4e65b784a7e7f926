#include "client/native/client_thread_shell.h"

#include <assert.h>
#include <limits.h>
#include <signal.h>
#include <sys/timerfd.h>

#include "base/time/deadline.h"
#include "base/time/time_units.h"

uint64_t client_now_us(void)
{
    struct timespec now;
    int rc = clock_gettime(CLOCK_BOOTTIME, &now); /* leases expire while the machine sleeps */
    assert(rc == 0);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

int client_thread_start(pthread_t *thread, void *(*run)(void *arg), void *arg)
{
    sigset_t all;
    sigset_t before;
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, &before);
    int rc = pthread_create(thread, NULL, run, arg);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return rc;
}

void client_cond_init(pthread_cond_t *cond)
{
    pthread_condattr_t attributes;
    pthread_condattr_init(&attributes);
    pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    pthread_cond_init(cond, &attributes);
    pthread_condattr_destroy(&attributes);
}

void client_cond_wait(pthread_cond_t *cond, pthread_mutex_t *lock, uint64_t timeout_us)
{
    struct timespec until;
    clock_gettime(CLOCK_MONOTONIC, &until);
    uint64_t us = (uint64_t)until.tv_nsec / NS_PER_US + earlier(timeout_us, US_PER_S);
    until.tv_sec += (time_t)(us / US_PER_S);
    until.tv_nsec = (long)(us % US_PER_S * NS_PER_US);
    pthread_cond_timedwait(cond, lock, &until);
}

int client_poll_ms(uint64_t until_us, uint64_t now_us)
{
    return until_us <= now_us ? 0 : (int)earlier((until_us - now_us - 1) / US_PER_MS + 1, INT_MAX);
}

int client_timer_new(void)
{
    return timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC | TFD_NONBLOCK);
}

void client_timer_set(int fd, uint64_t at_us)
{
    struct itimerspec timer = {0};
    if (at_us != UINT64_MAX) {
        timer.it_value.tv_sec = (time_t)(at_us / US_PER_S);
        timer.it_value.tv_nsec = (long)(at_us % US_PER_S * NS_PER_US);
    }
    timerfd_settime(fd, TFD_TIMER_ABSTIME, &timer, NULL);
}
