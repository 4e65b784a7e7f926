/* A library for LD_PRELOAD that delays fdatasync while the file named by SLOW_SYNC_FILE exists, which gives a
 * member a slow disk. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { DELAY_US = 400000 };

__attribute__((visibility("default"))) int fdatasync(int fd)
{
    const char *path = getenv("SLOW_SYNC_FILE");
    if (path && access(path, F_OK) == 0) {
        usleep(DELAY_US);
    }
    return (int)syscall(SYS_fdatasync, fd);
}
