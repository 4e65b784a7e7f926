#include "server/process/own_program_shell.h"

#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

/* In the archive, /proc/self/exe is the dynamic loader, which packaging/archive/launcher.c has executed. */
static bool find_launcher(char path[PATH_MAX])
{
    const char *file = (const char *)getauxval(AT_EXECFN);
    const char *name = file ? strrchr(file, '/') : NULL;
    return name &&
           snprintf(path, PATH_MAX, "%.*s/../bin%s", (int)(name - file), file, name) < PATH_MAX &&
           access(path, X_OK) == 0;
}

void own_program_path(char path[PATH_MAX])
{
    memset(path, 0, PATH_MAX);
    bool is_run_by_loader = getauxval(AT_BASE) == 0;
    /* Executing /proc/self/exe itself would rename the process to "exe". */
    bool is_found =
        is_run_by_loader ? find_launcher(path) : readlink("/proc/self/exe", path, PATH_MAX - 1) > 0;
    if (!is_found) {
        (void)snprintf(path, PATH_MAX, "%s", program_invocation_name);
    }
}
