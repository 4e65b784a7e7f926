/* service_union: its events, replayed by a subscriber, must always give the first instance of each name. */
#include <stdio.h>

#include "base/prng.h"
#include "cli/service/service_union.h"
#include "messages/services/service_instance.h"
#include "tests/support/test.h"

enum { FOLDERS = 3, NAMES = 4 };

TEST(random_changes_show_the_instance_of_the_first_folder)
{
    static const char *const folders[FOLDERS] = {"", "/a/", "b/"};
    static const char *const names[NAMES] = {"w", "w1", "x", "y"};
    int64_t stored[NAMES][FOLDERS] = {{0}}; /* revisions; 0 if absent */
    int64_t shown[NAMES] = {0};
    service_union_t merged = {0};
    prng_t prng = {1};
    for (int64_t revision = 1; revision <= 5000; revision++) {
        size_t name = prng_below(&prng, NAMES);
        size_t folder = prng_below(&prng, FOLDERS);
        bool removes = stored[name][folder] && prng_below(&prng, 3);
        native_kv_t kv = {.key = slice_str("key"), .value = slice_str("a:1"), .mod_revision = revision};
        instance_set_change_t change = {
            .event = removes ? INSTANCE_SET_REMOVED : stored[name][folder] ? INSTANCE_SET_CHANGED : INSTANCE_SET_ADDED,
            .instance = folder ? service_instance_new(layout_find(slice_str("go-zero")), slice_str(names[name]), &kv)
                               : NULL};
        stored[name][folder] = removes ? 0 : revision;
        if (service_union_apply(&merged, folders[folder], names[name], &change)) {
            const service_instance_t *instance = change.instance ? shared_object(change.instance) : NULL;
            int64_t next = change.event == INSTANCE_SET_REMOVED ? 0 : instance ? instance->revision : revision;
            assert_int_equal(change.event == INSTANCE_SET_ADDED, shown[name] == 0);
            assert_int_not_equal(next, shown[name]);
            shown[name] = next;
        }
        shared_unref(&change.instance);
        const int64_t *all = stored[name];
        assert_int_equal(shown[name], all[0] ? all[0] : all[1] ? all[1] : all[2]);
    }
    service_union_deinit(&merged);
}
