/* The SIGBUS handler can interrupt a thread that holds locks. It therefore calls only async-signal-safe functions,
 * and does not allocate. */
#include "server/process/bus_error_shell.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "messages/damage.h"
#include "server/log/fatal_shell.h"
#include "server/process/damage_restart_shell.h"

/* ---- finding the mapped file ---- */

typedef struct {
    int fd;
    char data[4096];
    size_t len, at;
} maps_reader_t;

/* Returns the next byte, or '\0' at the end of the input. */
static char next_byte(maps_reader_t *self)
{
    if (self->at == self->len) {
        ssize_t got = read(self->fd, self->data, sizeof self->data);
        while (got < 0 && errno == EINTR) {
            got = read(self->fd, self->data, sizeof self->data);
        }
        self->len = got > 0 ? (size_t)got : 0;
        self->at = 0;
    }
    return self->at < self->len ? self->data[self->at++] : '\0';
}

static uintptr_t next_address(maps_reader_t *self, char *delimiter)
{
    uintptr_t address = 0;
    for (;;) {
        *delimiter = next_byte(self);
        if (*delimiter >= '0' && *delimiter <= '9') {
            address = address * 16 + (uintptr_t)(*delimiter - '0');
        } else if (*delimiter >= 'a' && *delimiter <= 'f') {
            address = address * 16 + (uintptr_t)(*delimiter - 'a') + 10;
        } else {
            return address;
        }
    }
}

/* Reads the path from the rest of a line of /proc/self/maps: " r--s 00000000 fe:00 1234 /path". An anonymous mapping
 * has no path. */
static void read_path(maps_reader_t *self, char path[PATH_MAX])
{
    size_t len = 0;
    char byte = next_byte(self);
    while (byte != '\0' && byte != '\n' && byte != '/') {
        byte = next_byte(self);
    }
    for (; byte != '\0' && byte != '\n'; byte = next_byte(self)) {
        if (len + 1 < PATH_MAX) {
            path[len++] = byte;
        }
    }
    path[len] = '\0';
}

/* Stores the path of the file that is mapped at `address`, or "" if there is none or /proc is unavailable. */
static void find_file(uintptr_t address, char path[PATH_MAX])
{
    maps_reader_t maps = {.fd = open("/proc/self/maps", O_RDONLY | O_CLOEXEC)};
    path[0] = '\0';
    char delimiter = maps.fd < 0 ? '\0' : '\n';
    while (delimiter != '\0') {
        uintptr_t begin = next_address(&maps, &delimiter);
        uintptr_t end = next_address(&maps, &delimiter);
        if (delimiter != '\0') {
            read_path(&maps, path);
        }
        if (begin <= address && address < end) {
            break;
        }
        path[0] = '\0';
    }
    if (maps.fd >= 0) {
        close(maps.fd);
    }
}

/* ---- the signal ---- */

/* When the handler returns, the faulting access is repeated and kills the process, so the core dump shows the original
 * location. Other threads that fault in the meantime wait in fatal_write. */
static void on_bus_error(int number, siginfo_t *info, void *context)
{
    (void)context;
    char path[PATH_MAX];
    find_file((uintptr_t)info->si_addr, path);
    fatal_write(
        "process/bus_error_shell.c:" LOG_LINE_TEXT(__LINE__),
        "cannot read a memory-mapped file: it was truncated, or its disk is failing" DAMAGE_REMEDY,
        LOG_FIELDS(log_text("signal", "SIGBUS"), log_text("file", *path ? path : "unknown")));
    damage_restart_for_file(path);
    signal(number, SIG_DFL);
    if (info->si_code <= 0) { /* sent with kill(), so no access will be repeated */
        raise(number);
    }
}

void bus_error_install_handler(void)
{
    struct sigaction action = {.sa_sigaction = on_bus_error, .sa_flags = SA_SIGINFO};
    sigemptyset(&action.sa_mask);
    sigaction(SIGBUS, &action, NULL);
}
