#include "cli/utl/member_dirs.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/xalloc.h"
#include "cli/member_config.h"
#include "store/io/io.h"

void member_dirs_deinit(member_dirs_t *self)
{
    free(self->data);
    free(self->wal);
    self->data = NULL;
    self->wal = NULL;
}

static bool is_same_dir(const char *a, const char *b)
{
    struct stat one;
    struct stat other;
    return stat(a, &one) == 0 && stat(b, &other) == 0 && one.st_dev == other.st_dev &&
           one.st_ino == other.st_ino;
}

static bool has_member(const char *dir)
{
    char *path = xasprintf("%s/member", dir);
    struct stat info;
    bool is_there = stat(path, &info) == 0 && S_ISDIR(info.st_mode);
    free(path);
    return is_there;
}

/* A member moves its own earlier data to these subdirectories. */
static bool is_earlier_data(const char *name)
{
    return slice_starts_with(slice_str(name), slice_str("before-")) ||
           slice_starts_with(slice_str(name), slice_str("set-aside"));
}

static bool is_earlier_data_of(const char *dir, const char *data_dir)
{
    char *real = realpath(dir, NULL);
    char *parent = xasprintf("%s/..", dir);
    bool is_it = real && is_earlier_data(strrchr(real, '/') + 1) && is_same_dir(parent, data_dir);
    free(parent);
    free(real);
    return is_it;
}

/* Returns the data directory of another member inside `dir`, which the caller frees, or NULL. */
static char *find_nested(const char *dir)
{
    char **names = NULL;
    size_t count = 0;
    char *found = NULL;
    (void)io_list(io_posix(), dir, &names, &count); /* on failure there are no names */
    for (size_t i = 0; i < count && !found; i++) {
        found = xasprintf("%s%s%s", dir, dir[strlen(dir) - 1] == '/' ? "" : "/", names[i]);
        if (is_earlier_data(names[i]) || !has_member(found) || is_same_dir(found, dir)) {
            free(found);
            found = NULL;
        }
    }
    io_names_free(&names, count);
    return found;
}

/* The package's standalone member leaves its data above that of the cluster which replaces it. Only the configuration
 * can say that the outer data is the member's. */
static char *check_nested(const cli_t *cli, const char *dir, bool is_configured)
{
    char *nested = *dir && has_member(dir) ? find_nested(dir) : NULL;
    char *error = NULL;
    if (nested && is_configured) {
        (void)fprintf(cli->err, "Warning: %s holds another member's data, which is not used\n",
                      nested);
    } else if (nested) {
        error = xasprintf("%s holds the data of two members: pass %s for the inner one, or set "
                          "QUORAL_DATA_DIR=%s for the outer one",
                          dir, nested, dir);
    }
    free(nested);
    return error;
}

char *member_dirs_choose(member_dirs_t *self, const cli_t *cli, const char *given)
{
    member_config_t config;
    member_config_init(&config, cli->env);
    *self = (member_dirs_t){.data = config.data_dir, .wal = config.wal_dir}; /* takes them */
    if (!given && config.flaw) {
        return xasprintf("cannot find the member's data directory in %s (%s): pass it to the "
                         "command",
                         config.source, config.flaw);
    }
    if (!given) {
        (void)fprintf(cli->err, "Using the data directory %s, from %s\n", self->data,
                      config.source);
        return check_nested(cli, self->data, true);
    }
    bool is_configured = self->data && is_same_dir(given, self->data);
    if (!is_configured) {
        if (self->data && has_member(self->data) && has_member(given) &&
            !is_earlier_data_of(given, self->data)) {
            (void)fprintf(cli->err, "Warning: the data directory in %s is %s, not %s\n",
                          config.source, self->data, given);
        }
        member_dirs_deinit(self);
    }
    free(self->data);
    self->data = xstrdup(given);
    return check_nested(cli, given, is_configured);
}
