#include "client/native/client_thread_shell.h"

#include <signal.h>
#include <sys/timerfd.h>

enum { US_PER_S = 1000000, NS_PER_US = 1000 };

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
