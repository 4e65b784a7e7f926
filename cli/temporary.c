#include "cli/temporary.h"

#include <unistd.h>

#include "cli/environment.h"

/* /tmp comes second, because it is often in memory. In a read-only container, only the working directory is writable,
 * because it is the data volume. */
const char *temporary_directory(char *const *env)
{
    static const char *const defaults[] = {"/var/tmp", "/tmp", "."};
    const char *directory = environment_get(env, "TMPDIR");
    for (size_t i = 0; !directory && i < sizeof defaults / sizeof *defaults; i++) {
        directory = access(defaults[i], W_OK) == 0 ? defaults[i] : NULL;
    }
    return directory ? directory : defaults[0];
}
