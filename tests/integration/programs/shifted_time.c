/* A library for LD_PRELOAD that shifts time(), which dates certificates. The target of the symbolic link $TIME_SHIFT is
 * the number of seconds, so a test can change it while the server runs. */
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

__attribute__((visibility("default"))) time_t time(time_t *out)
{
    char seconds[32] = "";
    struct timespec now;
    const char *link = getenv("TIME_SHIFT");
    clock_gettime(CLOCK_REALTIME, &now);
    if (link && readlink(link, seconds, sizeof seconds - 1) > 0) {
        now.tv_sec += strtol(seconds, NULL, 10);
    }
    if (out) {
        *out = now.tv_sec;
    }
    return now.tv_sec;
}
