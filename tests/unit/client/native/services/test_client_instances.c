/* client_instances: suspects expire by the client's monotonic clock and the timestamps of revisions.
 * tests/integration/services/test_services_suspect.py covers the requests to the member. */
#include "client/native/services/client_instances.h"

#include <stdlib.h>

#include "tests/support/test.h"

enum { S_US = 1000000 };
#define PREFIX  "/services/s/"
#define NOON_MS 1700000000000u

typedef struct {
    client_instances_t *set;
    client_session_t *session; /* never connected */
    uint64_t now_us;
} rig_t;

static int begin(void **state)
{
    static char endpoint[] = "ipc:///nonexistent/quoral";
    static char *const endpoints[] = {endpoint};
    rig_t *rig = calloc(1, sizeof *rig);
    client_session_cfg_t cfg = {.endpoints = endpoints,
                                .endpoints_n = 1,
                                .dial_timeout_us = S_US,
                                .waiting_max = 1};
    rig->session = client_session_new(&cfg);
    rig->set = client_instances_new(slice_str(PREFIX));
    rig->now_us = S_US;
    *state = rig;
    return 0;
}

static int end(void **state)
{
    rig_t *rig = *state;
    client_instances_destroy(&rig->set, rig->session, rig->now_us);
    client_session_destroy(&rig->session);
    free(rig);
    return 0;
}

FIXTURE(begin, end)

static void change(rig_t *rig, const char *value, int64_t revision, uint64_t time_ms)
{
    client_cache_changes_t changes = {.revision = revision, .time_ms = time_ms};
    client_cache_change_t *one = client_cache_changes_add(&changes);
    one->deleted = !value;
    one->removal = (removal_t){.cause = value ? REMOVAL_UNKNOWN : REMOVAL_EXPIRED, .ttl_s = 1};
    one->item = keymap_item_new(slice_str(PREFIX "a"), slice_str(value ? value : ""));
    one->item.mod_revision = revision;
    client_instances_change(rig->set, &changes, rig->now_us);
    client_cache_changes_deinit(&changes);
}

static size_t after(rig_t *rig, uint64_t us, bool is_stale)
{
    rig->now_us += us;
    client_instances_step(rig->set, rig->session, is_stale, rig->now_us);
    return instance_set_size(client_instances_set(rig->set));
}

static void suspect_one(rig_t *rig)
{
    change(rig, "{\"address\":\"x\",\"suspect_ms\":5000}", 7, NOON_MS);
    change(rig, NULL, 8, NOON_MS);
    assert_int_equal(instance_set_suspects(client_instances_set(rig->set)), 1);
    assert_string_equal(instance_set_at(client_instances_set(rig->set), 0)->name, "a");
    assert_int_equal(client_instances_revision(rig->set), 8);
}

TEST(a_suspicion_ends_by_itself)
{
    rig_t *rig = *state;
    suspect_one(rig);
    assert_int_equal(client_instances_deadline(rig->set, false, rig->now_us), rig->now_us + 5 * S_US);
    assert_int_equal(after(rig, 5 * S_US - 1000, false), 1);
    assert_int_equal(after(rig, 1000, false), 0);
}

TEST(suspects_are_kept_while_the_cache_is_stale)
{
    rig_t *rig = *state;
    suspect_one(rig);
    assert_int_equal(client_instances_deadline(rig->set, true, rig->now_us), UINT64_MAX);
    assert_int_equal(after(rig, 60 * S_US, true), 1);
    assert_int_equal(client_instances_deadline(rig->set, false, rig->now_us), rig->now_us);
    assert_int_equal(after(rig, 0, false), 0);
}

TEST(what_comes_late_does_not_turn_time_back)
{
    rig_t *rig = *state;
    change(rig, "{}", 6, NOON_MS + 3000);
    suspect_one(rig);
    assert_int_equal(after(rig, 2 * S_US - 1000, false), 1);
    assert_int_equal(after(rig, 1000, false), 0);
}

TEST(each_folder_of_a_tracked_service_has_its_own_suspects)
{
    static const char *const keys[] = {"p/a.b/1", "p/a.b/2", "p/a.b/3", "p/a/b/1", "p/c/1"};
    static const char *const services[] = {"x", "a.b"};
    rig_t *rig = *state;
    char prefix[] = "p/";
    client_instances_destroy(&rig->set, rig->session, rig->now_us);
    rig->set = client_instances_new_with_layout(&(layout_mapping_t){prefix, layout_find(slice_str("go-zero"))},
                                                services, 2);
    for (int64_t revision = 7; revision <= 8; revision++) {
        client_cache_changes_t changes = {.revision = revision, .time_ms = NOON_MS};
        for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
            *client_cache_changes_add(&changes) =
                (client_cache_change_t){.deleted = revision == 8,
                                        .removal = {.cause = REMOVAL_EXPIRED, .ttl_s = 1},
                                        .item = keymap_item_new(slice_str(keys[i]), slice_str("h:1"))};
        }
        client_instances_change(rig->set, &changes, rig->now_us);
        client_cache_changes_deinit(&changes);
    }
    const client_folder_t *first = client_instances_folder(rig->set, 0);
    assert_string_equal(first->key, "p/a.b/");
    assert_int_equal(first->service, 1);
    assert_int_equal(instance_set_suspects(first->set), 3);
    assert_int_equal(instance_set_size(client_instances_folder(rig->set, 1)->set), 0);
    assert_null(client_instances_folder(rig->set, 2));
    client_instances_step(rig->set, rig->session, false, client_instances_deadline(rig->set, false, rig->now_us));
    assert_int_equal(instance_set_size(first->set), 0);
}
