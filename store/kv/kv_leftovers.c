#include "store/kv/kv_leftovers.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "store/io/dir.h"
#include "store/record_log/record_log_list.h"

/* LevelDB switches to a new MANIFEST whenever it opens a database. */
bool kv_was_never_reopened(io_t *io, const char *path)
{
    static const char first[] = "MANIFEST-000002\n";
    char text[sizeof first] = "";
    size_t len = 0;
    char *current = xasprintf("%s/CURRENT", path);
    int rc = io_read_file(io, current, text, sizeof text - 1, 0, &len);
    free(current);
    return rc == 0 && strcmp(text, first) == 0;
}

/* An older store's records.list would substitute that store's values for the new ones. A new store can have a list
 * too, but a clean close leaves no file that the list has replaced. */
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
    char *first_file = xasprintf("%s/records-0000000000000001", path);
    bool yes = has_list && !lists_first_file && dir_has_file(io, first_file);
    free(first_file);
    return yes;
}
