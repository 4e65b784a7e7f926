/* directory: how service keys map to instances, how their addresses are parsed, and the Prometheus target list. */
#include "actors/gateway/discovery/directory.h"

#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/discovery/targets.h"
#include "base/prng.h"
#include "messages/limits.h"
#include "messages/services/address.h"
#include "tests/support/directory_find.h"
#include "tests/support/restore_removals.h"
#include "tests/support/test.h"

enum { NOW_MS = 1000000 };

static int begin(void **state)
{
    *state = directory_new(LIMIT_DIRECTORY_BYTES);
    return 0;
}

static int end(void **state)
{
    directory_t *directory = *state;
    directory_destroy(&directory);
    return 0;
}

FIXTURE(begin, end)

static void put(directory_t *directory, const char *key, const char *value)
{
    static int64_t revision;
    revision++;
    native_kv_t kv = {.key = slice_str(key),
                      .value = slice_str(value),
                      .create_revision = revision,
                      .mod_revision = revision};
    directory_put(directory, NULL, &kv, NOW_MS);
    directory_update(directory, NOW_MS);
}

static void expire(directory_t *directory, const char *key)
{
    native_kv_t kv = {.key = slice_str(key), .mod_revision = 1000};
    directory_delete(directory, NULL, &kv, (removal_t){.cause = REMOVAL_EXPIRED, .ttl_s = 10}, NOW_MS);
    directory_update(directory, NOW_MS);
}

#define HERE      "{\"address\":\"10.0.0.1:1\"}"
#define PROTECTED "{\"address\":\"ipc:///run/a\",\"suspect_ms\":120000}"

TEST(a_service_exists_while_it_has_instances)
{
    directory_t *directory = *state;
    put(directory, "/services/db/a", HERE);
    expire(directory, "/services/db/a");
    put(directory, "/services/web/a", PROTECTED);
    put(directory, "/services/api/a", HERE);
    assert_int_equal(directory_size(directory), 2);
    assert_string_equal(directory_at(directory, 0)->name, "api");
    put(directory, "/services/api/a", "nonsense");
    assert_int_equal(directory_size(directory), 1);
    assert_null(directory_find(directory, "api"));
    expire(directory, "/services/web/a"); /* suspect, because it set suspect_ms */
    assert_int_equal(instance_set_suspects(directory_find(directory, "web")->folders[0].instances), 1);
    assert_int_equal(directory_deadline_ms(directory), NOW_MS + INSTANCE_SUSPECT_MS);
    directory_update(directory, NOW_MS + INSTANCE_SUSPECT_MS);
    assert_int_equal(directory_size(directory), 0);
    assert_int_equal(directory_deadline_ms(directory), UINT64_MAX);
}

TEST(keys_that_are_no_instances_are_ignored)
{
    static const char *const keys[] = {"/services/",      "/services/a",     "/services//b",
                                       "/services/a/b/c", "/services/a/",    "/service/a/b",
                                       "/services/a b/c", "/services/a/\x7f"};
    for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
        put(*state, keys[i], HERE);
    }
    assert_int_equal(directory_size(*state), 0);
}

TEST(the_memory_limit_drops_new_instances_but_allows_updates)
{
    directory_t *directory = directory_new(2 * (DIRECTORY_INSTANCE_BYTES + 100));
    put(directory, "/services/web/a", HERE);
    put(directory, "/services/web/b", HERE);
    put(directory, "/services/web/c", HERE);
    assert_int_equal(directory_instance_count(directory_at(directory, 0)), 2);
    assert_int_equal(directory_left_out(directory), 1);
    for (int i = 0; i < 100; i++) {
        put(directory, "/services/web/a",
            i % 2 ? HERE : "{\"address\":\"a\",\"state\":\"draining\"}");
    }
    put(directory, "/services/web/b", "nonsense");
    put(directory, "/services/web/c", HERE);
    assert_int_equal(directory_instance_count(directory_at(directory, 0)), 2);
    assert_int_equal(directory_left_out(directory), 1);
    directory_destroy(&directory);
}

TEST(updates_cannot_grow_far_beyond_the_memory_limit)
{
    enum { COUNT = 20, BYTES_MAX = COUNT * (DIRECTORY_INSTANCE_BYTES + 100) };
    directory_t *directory = directory_new(BYTES_MAX);
    char key[32], large[1024];
    snprintf(large, sizeof large, "{\"address\":\"%01000d\"}", 0);
    for (int i = 0; i < 2 * COUNT; i++) {
        snprintf(key, sizeof key, "/services/web/%d", i % COUNT);
        put(directory, key, i < COUNT ? HERE : large);
    }
    assert_in_range(directory_bytes(directory), BYTES_MAX, BYTES_MAX + 2 * DIRECTORY_INSTANCE_BYTES);
    assert_int_equal(directory_instance_count(directory_at(directory, 0)) + directory_left_out(directory), COUNT);
    directory_destroy(&directory);
}

static void assert_targets(directory_t *directory, const char *service, const char *expected)
{
    static const size_t rooms[] = {1, 200, 65536};
    for (size_t i = 0; i < sizeof rooms / sizeof *rooms; i++) {
        targets_t targets = {.only = service};
        buf_t text = {0};
        while (!targets_write(&targets, directory, rooms[i], &text)) {
        }
        buf_byte(&text, '\0');
        assert_string_equal((const char *)text.data, expected);
        buf_deinit(&text);
        targets_deinit(&targets);
    }
}

#define LABELS(address, state)                                                                     \
    "\"labels\":{\"__meta_quoral_service\":\"web\",\"__meta_quoral_instance\":\"a\","              \
    "\"__meta_quoral_address\":\"" address "\",\"__meta_quoral_state\":\"" state "\""

TEST(targets_are_all_instances_that_can_be_scraped)
{
    directory_t *directory = *state;
    assert_targets(directory, NULL, "[]");
    put(directory, "/services/web/a", "{\"address\":\"tcp://10.0.0.1:1\",\"state\":\"draining\"}");
    assert_targets(directory, NULL,
                   "[{\"targets\":[\"10.0.0.1:1\"]," LABELS("tcp://10.0.0.1:1", "draining") "}}]");
    put(directory, "/services/web/a",
        "{\"address\":\"tcp://"
        "10.0.0.1:1\",\"metadata\":{\"metrics\":\"9100\",\"a-b\":\"\\\"\",\"a_b\":\"2\"}}");
    assert_targets(directory, "web",
                   "[{\"targets\":[\"10.0.0.1:9100\"]," LABELS(
                       "tcp://10.0.0.1:1", "ready") ",\"__meta_quoral_metadata_metrics\":\"9100\","
                                                    "\"__meta_quoral_metadata_a_b\":\"\\\"\"}}]");
    assert_targets(directory, "We", "[]");
    put(directory, "/services/web/a",
        "{\"address\":\"ipc:///run/a\",\"metadata\":{\"metrics\":\"[::1]:9\"}}");
    assert_targets(
        directory, "web",
        "[{\"targets\":[\"[::1]:9\"]," LABELS(
            "ipc:///run/a", "ready") ","
                                     "\"__meta_quoral_metadata_metrics\":\"[::1]:9\"}}]");
    put(directory, "/services/web/a",
        "{\"address\":\"10.0.0.1:1\",\"metadata\":{\"metrics\":\"\"}}");
    assert_targets(directory, NULL, "[]"); /* its metadata opts out of scraping */
    put(directory, "/services/web/a", "{\"address\":\"ipc:///run/a\"}");
    assert_targets(directory, NULL, "[]");
}

TEST(suspects_are_listed_on_request_even_without_a_target)
{
    directory_t *directory = *state;
    put(directory, "/services/api/a", HERE);
    put(directory, "/services/web/a", PROTECTED);
    expire(directory, "/services/web/a");
    put(directory, "/services/web/b", HERE);
    targets_t targets = {.suspects_only = true};
    buf_t text = {0};
    assert_true(targets_write(&targets, directory, 4096, &text));
    buf_byte(&text, '\0');
    assert_string_equal((const char *)text.data,
                        "[{\"targets\":[]," LABELS("ipc:///run/a", "suspect") "}}]");
    buf_deinit(&text);
}

/* Checks the text of the next piece, with capacity for one instance. */
static bool assert_piece(targets_t *targets, const directory_t *directory, const char *expected)
{
    buf_t text = {0};
    bool is_last = targets_write(targets, directory, 2, &text);
    buf_byte(&text, '\0');
    const char *found = strstr((const char *)text.data, "\"targets\"");
    assert_non_null(found);
    assert_null(strstr(found + 1, "\"targets\""));
    assert_non_null(strstr(found, expected));
    buf_deinit(&text);
    return is_last;
}

TEST(targets_resume_at_their_position_after_changes)
{
    directory_t *directory = *state;
    static const char *const keys[] = {"/services/a/2", "/services/a/3", "/services/a/4",
                                       "/services/b/5", "/services/c/1"};
    for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
        put(directory, keys[i], HERE);
    }
    targets_t targets = {0};
    assert_false(assert_piece(&targets, directory, "\"a\",\"__meta_quoral_instance\":\"2\""));
    put(directory, "/services/a/1", HERE);
    put(directory, "/services/0/1", HERE);
    put(directory, "/services/a/3", "no instance");
    assert_false(assert_piece(&targets, directory, "\"a\",\"__meta_quoral_instance\":\"4\""));
    put(directory, "/services/b/5", "no instance");
    assert_true(assert_piece(&targets, directory, "\"c\",\"__meta_quoral_instance\":\"1\""));
    targets_deinit(&targets);
}

TEST(recently_removed_instances_become_suspect)
{
    directory_t *directory = *state;
    static const char *const keys[] = {"/services/api/a", "/services/api/b", "/services/nonsense",
                                       "/services/web/a", "/services/web/b"};
    removed_instance_t items[5];
    for (size_t i = 0; i < 5; i++) {
        items[i] = (removed_instance_t){
            .name = slice_str(keys[i]),
            .kv = {.value = slice_str(PROTECTED), .create_revision = 1, .mod_revision = 1},
            .revision = 2 + (int64_t)i,
            .removal = {.cause = i < 3 ? REMOVAL_EXPIRED : REMOVAL_REVOKED, .ttl_s = 10},
            .time_ms = NOW_MS};
    }
    restore_removals(directory, NULL, items, 5, 10, NOW_MS + 1);
    assert_int_equal(directory_size(directory), 1);
    assert_int_equal(instance_set_suspects(directory_find(directory, "api")->folders[0].instances), 2);
}

/* ---- other layouts ---- */

static layout_mapping_t mapping(char *prefix, const char *layout)
{
    return (layout_mapping_t){.prefix = prefix, .layout = layout_find(slice_str(layout))};
}

static void put_mapped(directory_t *directory, const layout_mapping_t *to, const char *key, const char *value)
{
    native_kv_t kv = {.key = slice_str(key), .value = slice_str(value), .create_revision = 1, .mod_revision = 1};
    directory_put(directory, to, &kv, NOW_MS);
    directory_update(directory, NOW_MS);
}

static bool is_not_in_a(void *context, const directory_folder_t *folder)
{
    (void)context;
    return !folder->mapped_prefix || strcmp(folder->mapped_prefix, "a/") != 0;
}

TEST(targets_omit_the_folders_that_the_client_may_not_read)
{
    directory_t *directory = *state;
    layout_mapping_t a = mapping((char[]){"a/"}, "go-zero");
    layout_mapping_t b = mapping((char[]){"b/"}, "go-zero");
    put_mapped(directory, &a, "a/web/0", "10.0.0.9:9");
    put_mapped(directory, &b, "b/web/a", "10.0.0.1:1");
    put_mapped(directory, &a, "a/web/b", "10.0.0.9:9");
    put_mapped(directory, &a, "a/secret/b", "10.0.0.9:9");
    targets_t targets = {.may_read = is_not_in_a};
    buf_t text = {0};
    assert_true(targets_write(&targets, directory, 4096, &text));
    buf_byte(&text, '\0');
    assert_string_equal((const char *)text.data, "[{\"targets\":[\"10.0.0.1:1\"]," LABELS("10.0.0.1:1", "ready")
                                                 ",\"__meta_quoral_layout\":\"go-zero\"}}]");
    buf_deinit(&text);
}

TEST(suspects_are_restored_per_folder_even_if_folders_are_nested)
{
    directory_t *directory = *state;
    layout_mapping_t apps = mapping((char[]){"apps/"}, "go-zero");
    static const char *const keys[] = {"apps/a/1", "apps/a/2/1", "apps/a/3 x", "apps/a/4"};
    removed_instance_t items[4];
    for (size_t i = 0; i < 4; i++) {
        items[i] = (removed_instance_t){.name = slice_str(keys[i]),
                                        .kv = {.value = slice_str("h:1"), .create_revision = 1, .mod_revision = 1},
                                        .revision = 2,
                                        .removal = {.cause = REMOVAL_EXPIRED, .ttl_s = 10},
                                        .time_ms = NOW_MS};
    }
    restore_removals(directory, &apps, items, 4, 10, NOW_MS + 1);
    assert_int_equal(directory_size(directory), 1);
    assert_int_equal(directory_instance_count(directory_at(directory, 0)), 3);
    const service_instance_t *instance = directory_instance_at(directory_at(directory, 0), 1);
    assert_string_equal(instance->name, "3%20x");
    assert_int_equal(instance->state, INSTANCE_SET_SUSPECT);
    assert_true(slice_equal(bytes_slice(instance->key), slice_str(keys[2])));
}

TEST(all_prefixes_share_the_memory_limit_and_a_removed_one_returns_its_part)
{
    directory_t *directory = directory_new(2 * (DIRECTORY_INSTANCE_BYTES + 100));
    layout_mapping_t apps = mapping((char[]){"apps/"}, "go-zero");
    put(directory, "/services/web/a", HERE);
    for (int round = 1; round <= 3; round++) {
        directory_t *part = directory_new_part(directory, &apps);
        put_mapped(part, &apps, "apps/web/b", "h:1");
        put_mapped(part, &apps, "apps/web/c", "h:1");
        directory_replace(directory, &apps, &part, NOW_MS);
        assert_int_equal(directory_instance_count(directory_at(directory, 0)), 2);
        assert_int_equal(directory_left_out(directory), round);
    }
    directory_replace(directory, &apps, &(directory_t *){NULL}, NOW_MS);
    put(directory, "/services/web/d", HERE);
    assert_string_equal(directory_instance_at(directory_at(directory, 0), 1)->name, "d");
    directory_destroy(&directory);
}

/* The model: folders in the order of precedence, all of which belong to the service "a.b". */
enum { MODEL_FOLDERS = 4, MODEL_NAMES = 4 };
static const char *const model_folders[MODEL_FOLDERS] = {"/services/a.b/", "a.b/", "x/a.b/", "x/a/b/"};
typedef struct {
    layout_mapping_t mappings[2];
    unsigned ports[MODEL_FOLDERS][MODEL_NAMES]; /* 0 = no instance */
} model_t;

static const layout_mapping_t *model_mapping(const model_t *model, size_t folder)
{
    return folder == 0 ? NULL : &model->mappings[folder > 1];
}

static void model_write(const model_t *model, directory_t *directory, size_t folder, size_t name, bool deletes)
{
    char key[64];
    char value[64];
    snprintf(key, sizeof key, "%s%zu", model_folders[folder], name);
    snprintf(value, sizeof value, folder ? "h:%u" : "{\"address\":\"h:%u\"}", model->ports[folder][name]);
    native_kv_t kv = {.key = slice_str(key), .value = slice_str(model->ports[folder][name] ? value : "nonsense")};
    if (deletes) {
        directory_delete(directory, model_mapping(model, folder), &kv, (removal_t){.cause = REMOVAL_DELETED}, NOW_MS);
    } else {
        directory_put(directory, model_mapping(model, folder), &kv, NOW_MS);
    }
}

static void model_check(const model_t *model, const directory_t *directory)
{
    const directory_service_t *service = directory_find(directory, "a.b");
    size_t count = 0;
    for (size_t name = 0; name < MODEL_NAMES; name++) {
        size_t folder = 0;
        while (folder < MODEL_FOLDERS && !model->ports[folder][name]) {
            folder++;
        }
        if (folder < MODEL_FOLDERS) {
            assert_true(service && count < directory_instance_count(service));
            const service_instance_t *instance = directory_instance_at(service, count++);
            assert_int_equal(address_read(instance->value.address).port, model->ports[folder][name]);
            assert_string_equal(directory_folder_of(service, instance)->prefix, model_folders[folder]);
        }
    }
    assert_int_equal(directory_size(directory), count > 0);
    assert_int_equal(service ? directory_instance_count(service) : 0, count);
}

/* The memory limit is just enough, so that any error in the accounting eventually drops an instance. */
TEST(a_service_is_the_union_of_its_folders_through_random_changes_and_reloads)
{
    directory_t *directory = directory_new(MODEL_FOLDERS * MODEL_NAMES * (DIRECTORY_INSTANCE_BYTES + 100));
    model_t model = {.mappings = {mapping((char[]){"a.b/"}, "go-zero"), mapping((char[]){"x/"}, "go-zero")}};
    prng_t random = {.state = 35};
    for (unsigned step = 1; step < 5000; step++) {
        size_t folder = prng_below(&random, MODEL_FOLDERS);
        size_t name = prng_below(&random, MODEL_NAMES);
        bool is_put = prng_below(&random, 10) < step / 100 % 11;
        model.ports[folder][name] = is_put ? step : 0;
        if (prng_below(&random, 8) > 0) {
            model_write(&model, directory, folder, name, !is_put && prng_below(&random, 2));
            directory_update(directory, NOW_MS);
        } else {
            const layout_mapping_t *reloaded = model_mapping(&model, folder);
            directory_t *part = directory_new_part(directory, reloaded);
            for (size_t i = 0; i < MODEL_FOLDERS * MODEL_NAMES; i++) {
                if (model_mapping(&model, i / MODEL_NAMES) == reloaded &&
                    model.ports[i / MODEL_NAMES][i % MODEL_NAMES]) {
                    model_write(&model, part, i / MODEL_NAMES, i % MODEL_NAMES, false);
                }
            }
            directory_replace(directory, reloaded, &part, NOW_MS);
        }
        model_check(&model, directory);
    }
    directory_destroy(&directory);
}
