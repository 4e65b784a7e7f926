#include "tests/support/tmpdir.h"

#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/xalloc.h"

static char *make_below(const char *parent)
{
    char *path = xasprintf("%s/quoral-test-XXXXXX", parent);
    if (!mkdtemp(path)) {
        perror(path);
        abort();
    }
    return path;
}

char *tmpdir_new(void)
{
    const char *parent = getenv("TMPDIR");
    return make_below(parent ? parent : "/tmp");
}

char *tmpdir_new_in_memory(void)
{
    return access("/dev/shm", W_OK) == 0 ? make_below("/dev/shm") : tmpdir_new();
}

static int remove_one(const char *path, const struct stat *info, int type, struct FTW *where)
{
    (void)info;
    (void)type;
    (void)where;
    return remove(path);
}

void tmpdir_destroy(char **path_p)
{
    if (*path_p) {
        (void)nftw(*path_p, remove_one, 16, FTW_DEPTH | FTW_PHYS);
        free(*path_p);
        *path_p = NULL;
    }
}

char *tmpdir;

int tmpdir_set_up(void **state)
{
    (void)state;
    tmpdir = tmpdir_new();
    return 0;
}

int tmpdir_tear_down(void **state)
{
    (void)state;
    tmpdir_destroy(&tmpdir);
    return 0;
}
