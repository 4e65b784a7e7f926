#include "store/kv/kv_leftovers.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "store/record_log/record_log_list.h"

static size_t count_files(io_t *io, const char *path, const char *prefix, bool is_whole_name)
{
    char **names = NULL;
    size_t count = 0;
    size_t found = 0;
    (void)io_list(io, path, &names, &count); /* on failure there are no names */
    for (size_t i = 0; i < count; i++) {
        found += strncmp(names[i], prefix, strlen(prefix) + is_whole_name) == 0;
    }
    io_names_free(&names, count);
    return found;
}

bool kv_has_second_manifest(io_t *io, const char *path)
{
    return count_files(io, path, "MANIFEST-", false) > 1;
}

/* LevelDB switches to a new MANIFEST whenever it opens a database. */
bool kv_was_never_reopened(io_t *io, const char *path)
{
    static const char first[] = "MANIFEST-000002\n";
    char text[sizeof first] = "";
    size_t len = 0;
    io_file_t *file = NULL;
    char *current = xasprintf("%s/CURRENT", path);
    int rc = io_open(io, current, 0, &file);
    rc = rc ? rc : io_read(io, file, text, sizeof text - 1, 0, &len);
    (void)io_close(io, &file); /* nothing was written */
    free(current);
    return rc == 0 && strcmp(text, first) == 0;
}

/* An older store's records.list would substitute that store's values for the new ones. A new store can have a list
 * too, but a clean close leaves neither a second MANIFEST nor a file that the list has replaced. */
bool kv_may_have_older_list(io_t *io, const char *path)
{
    record_list_t list = {0};
    const char *reason = NULL;
    char *error = NULL;
    bool has_list = record_list_read(&list, io, path, &reason, &error) == 0 && list.frame > 0;
    bool lists_first_file =
        list.count > 0 && list.items[0].first_frame == 1 && list.items[0].generation == 0;
    record_list_deinit(&list);
    free(error);
    return has_list &&
           (kv_has_second_manifest(io, path) ||
            (!lists_first_file && count_files(io, path, "records-0000000000000001", true) > 0));
}
