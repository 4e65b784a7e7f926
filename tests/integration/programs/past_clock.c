/* A library for LD_PRELOAD that sets the wall clock three hours back. test_space.py writes old history with it. */
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { OFFSET_S = 3 * 3600 };

__attribute__((visibility("default"))) int clock_gettime(clockid_t clock, struct timespec *now)
{
    int rc = (int)syscall(SYS_clock_gettime, clock, now);
    if (rc == 0 && clock == CLOCK_REALTIME) {
        now->tv_sec -= OFFSET_S;
    }
    return rc;
}
