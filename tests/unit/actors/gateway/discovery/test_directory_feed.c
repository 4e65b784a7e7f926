/* directory_feed: which local calls load and update the directory, and when. fake_api.h replaces the request core. */
#include "actors/gateway/discovery/directory_feed.h"

#include <stdio.h>

#include "base/wire.h"
#include "messages/actor/msg.h"
#include "messages/field_numbers.h"
#include "tests/support/directory_find.h"
#include "tests/support/fake_api.h"
#include "tests/support/test.h"

enum { SECOND = 1000000, REVISION = 7 };

typedef struct {
    api_t api;
    metrics_t metrics;
    directory_feed_t *feed;
    uint64_t now_us;
} rig_t;

static int begin(void **state)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    rig->api.hold = true;
    rig->now_us = SECOND;
    directory_feed_cfg_t cfg = {.api = &rig->api, .metrics = &rig->metrics};
    rig->feed = directory_feed_new(&cfg);
    *state = rig;
    return 0;
}

static int end(void **state)
{
    rig_t *rig = *state;
    directory_feed_stop(rig->feed);
    directory_feed_turn(rig->feed, rig->now_us);
    assert_int_equal(fake_forgotten_calls(&rig->api), 0);
    directory_feed_destroy(&rig->feed);
    fake_clear(&rig->api);
    free(rig);
    return 0;
}

FIXTURE(begin, end)

#define OURS "{\"address\":\"10.0.0.1:1\",\"suspect_ms\":120000}"

static void turn(rig_t *rig)
{
    if (directory_feed_deadline(rig->feed) <= rig->now_us) {
        directory_feed_turn(rig->feed, rig->now_us);
    }
}

/* Runs a turn if one is due, and returns the open call whose request mentions `text`, or NULL. */
static const fake_call_t *find_call(rig_t *rig, method_t method, const char *text)
{
    turn(rig);
    for (size_t i = 0; i < rig->api.count; i++) {
        const fake_call_t *call = &rig->api.calls[i];
        slice_t request = bytes_slice(call->last);
        if (!call->cancelled && !call->finished && call->info.method == method &&
            memmem(request.data, request.len, text, strlen(text))) {
            return call;
        }
    }
    return NULL;
}

static uint64_t expect_call(rig_t *rig, method_t method, const char *text)
{
    const fake_call_t *call = find_call(rig, method, text);
    assert_non_null(call);
    return call->id;
}

static uint64_t request_field(rig_t *rig, const char *text, uint32_t number)
{
    slice_t request = bytes_slice(fake_find(&rig->api, expect_call(rig, METHOD_RANGE, text))->last);
    for (wire_field_t field; wire_next(&request, &field) == 0;) {
        if (field.number == number) {
            return field.value;
        }
    }
    return 0;
}

static void write_kv(buf_t *out, uint32_t field, const char *key, const char *value)
{
    enum { KEY = 1, CREATED = 2, MODIFIED = 3, VALUE = 5 };
    buf_t kv = {0};
    buf_field_bytes(&kv, KEY, slice_str(key));
    buf_field_u64(&kv, CREATED, REVISION);
    buf_field_u64(&kv, MODIFIED, REVISION);
    buf_field_bytes(&kv, VALUE, slice_str(value));
    buf_field_bytes(out, field, buf_slice(&kv));
    buf_deinit(&kv);
}

/* Answers the read of a prefix with one key, or with none if `key` is NULL. */
static void say_page(rig_t *rig, const char *prefix, const char *key, const char *value, bool has_more)
{
    enum { HEADER = 1, KVS = 2, MORE = 3, HEADER_REVISION = 3 };
    uint64_t call = expect_call(rig, METHOD_RANGE, prefix);
    buf_t header = {0};
    buf_t page = {0};
    buf_field_u64(&header, HEADER_REVISION, REVISION);
    buf_field_bytes(&page, HEADER, buf_slice(&header));
    if (key) {
        write_kv(&page, KVS, key, value);
    }
    buf_field_u64(&page, MORE, has_more);
    fake_answer(&rig->api, call, buf_bytes(&page));
    fake_finish(&rig->api, call, GRPC_OK, "");
    buf_deinit(&header);
    buf_deinit(&page);
}

static void say_all(rig_t *rig, const char *prefix, const char *key, const char *value)
{
    say_page(rig, prefix, key, value, false);
    fake_finish(&rig->api, expect_call(rig, METHOD_NATIVE_EVENTS, prefix), GRPC_OK, "");
    turn(rig);
}

static void say_put(rig_t *rig, const char *prefix, const char *key, const char *value)
{
    enum { EVENTS = 11, KV = 2 };
    buf_t event = {0};
    buf_t response = {0};
    write_kv(&event, KV, key, value);
    buf_field_bytes(&response, EVENTS, buf_slice(&event));
    fake_answer(&rig->api, expect_call(rig, METHOD_WATCH, prefix), buf_bytes(&response));
    buf_deinit(&event);
    buf_deinit(&response);
}

static void say_compacted(rig_t *rig, const char *prefix)
{
    enum { CANCELED = 4, COMPACT_REVISION = 5 };
    buf_t response = {0};
    buf_field_u64(&response, CANCELED, 1);
    buf_field_u64(&response, COMPACT_REVISION, REVISION + 1);
    fake_answer(&rig->api, expect_call(rig, METHOD_WATCH, prefix), buf_bytes(&response));
    buf_deinit(&response);
    assert_null(find_call(rig, METHOD_WATCH, prefix));
    rig->now_us += SECOND;
}

static void load_services(rig_t *rig)
{
    (void)directory_feed_get(rig->feed, rig->now_us);
    say_page(rig, "/services/", "/services/a/1", OURS, true);
    assert_null(find_call(rig, METHOD_RANGE, LAYOUT_MAP_PREFIX));
    say_all(rig, "/services/", "/services/b/1", OURS);
    turn(rig);
    assert_null(directory_feed_get(rig->feed, rig->now_us));
}

static void fill(rig_t *rig)
{
    load_services(rig);
    say_page(rig, LAYOUT_MAP_PREFIX, NULL, NULL, false);
    turn(rig);
}

/* Changes the setting to one entry, or to none if `key` is NULL. */
static void set_layout(rig_t *rig, const char *key, const char *layout)
{
    say_put(rig, LAYOUT_MAP_PREFIX, LAYOUT_MAP_PREFIX "any", "change");
    say_page(rig, LAYOUT_MAP_PREFIX, key, layout, false);
    turn(rig);
}

static size_t services(rig_t *rig)
{
    const directory_t *directory = directory_feed_get(rig->feed, rig->now_us);
    return directory ? directory_size(directory) : 0;
}

static void wake(void *context)
{
    ++*(int *)context;
}

TEST(an_unused_feed_makes_no_calls)
{
    rig_t *rig = *state;
    directory_feed_turn(rig->feed, rig->now_us);
    assert_int_equal(rig->api.count, 0);
    assert_int_equal(directory_feed_deadline(rig->feed), DEADLINE_NONE);
}

TEST(a_used_feed_loads_and_watches_all_services)
{
    rig_t *rig = *state;
    int woken = 0;
    directory_waiter_t waiter = {.wake = wake, .context = &woken};
    directory_feed_wait(rig->feed, &waiter);
    fill(rig);
    assert_int_equal(woken, 1);
    assert_int_equal(services(rig), 2);
    say_put(rig, "/services/", "/services/c/1", OURS);
    assert_int_equal(services(rig), 3);
}

/* A machine may boot with a wrong wall clock, which is corrected later. */
TEST(suspects_expire_by_cluster_time)
{
    enum { EVENTS = 11, TYPE = 1, KV = 2, KEY = 1, MODIFIED = 3, TTL_S = 10 };
    const uint64_t now_ms = UINT64_C(1766577600000);
    rig_t *rig = *state;
    fill(rig);
    uint64_t watch = expect_call(rig, METHOD_WATCH, "/services/");
    buf_t details = {0};
    buf_t event = {0};
    buf_t kv = {0};
    buf_t response = {0};
    native_details_write(&details, now_ms, (removal_t){REMOVAL_EXPIRED, TTL_S});
    buf_field_bytes(&event, WATCH_EVENT_DETAILS, buf_slice(&details));
    buf_field_u64(&event, TYPE, 1);
    buf_field_bytes(&kv, KEY, slice_str("/services/a/1"));
    buf_field_u64(&kv, MODIFIED, REVISION + 1);
    buf_field_bytes(&event, KV, buf_slice(&kv));
    buf_field_bytes(&response, EVENTS, buf_slice(&event));
    fake_answer(&rig->api, watch, buf_bytes(&response));
    buf_deinit(&details);
    buf_deinit(&event);
    buf_deinit(&kv);
    buf_deinit(&response);
    assert_int_equal(services(rig), 2);
    uint64_t end_us = rig->now_us + INSTANCE_SUSPECT_MS * 1000ull;
    assert_int_equal(directory_feed_deadline(rig->feed), end_us);
    rig->now_us = end_us - 1;
    directory_feed_turn(rig->feed, rig->now_us);
    assert_int_equal(services(rig), 2);
    rig->now_us = end_us;
    directory_feed_turn(rig->feed, rig->now_us);
    assert_int_equal(services(rig), 1);
}

TEST(a_member_in_conflict_offers_no_directory)
{
    rig_t *rig = *state;
    fill(rig);
    rig->api.status.conflict = CONFLICT_RIVAL;
    assert_null(directory_feed_get(rig->feed, rig->now_us));
}

TEST(an_idle_feed_stops)
{
    rig_t *rig = *state;
    fill(rig);
    rig->now_us = directory_feed_deadline(rig->feed);
    assert_in_range(rig->now_us, 60 * SECOND, 600ull * SECOND);
    directory_feed_turn(rig->feed, rig->now_us);
    assert_int_equal(fake_forgotten_calls(&rig->api), 0);
    assert_int_equal(directory_feed_deadline(rig->feed), DEADLINE_NONE);
}

TEST(a_poll_keeps_the_feed_running_only_if_there_are_keys)
{
    rig_t *rig = *state;
    for (int has_keys = 0; has_keys <= 1; has_keys++) {
        assert_null(directory_feed_poll(rig->feed, rig->now_us));
        say_all(rig, "/services/", has_keys ? "/services/a/1" : NULL, OURS);
        say_page(rig, "/service-layouts/", NULL, NULL, false);
        assert_null(find_call(rig, METHOD_WATCH, "/services/"));
        assert_non_null(directory_feed_poll(rig->feed, rig->now_us));
        assert_int_equal(find_call(rig, METHOD_WATCH, "/services/") != NULL, has_keys);
    }
}

TEST(a_local_feed_loads_without_a_leader)
{
    rig_t *rig = *state;
    directory_feed_destroy(&rig->feed);
    rig->feed = directory_feed_new(&(directory_feed_cfg_t){.api = &rig->api, .is_local = true});
    assert_null(directory_feed_poll(rig->feed, rig->now_us));
    enum { SERIALIZABLE = 7 };
    assert_true(request_field(rig, "/services/", SERIALIZABLE));
    fill(rig);
}

TEST(the_old_directory_is_served_during_a_reload)
{
    rig_t *rig = *state;
    fill(rig);
    say_compacted(rig, "/services/");
    fake_finish(&rig->api, expect_call(rig, METHOD_RANGE, "/services/"), GRPC_UNAVAILABLE, "no leader");
    assert_int_equal(services(rig), 2);
    rig->now_us += SECOND;
    say_all(rig, "/services/", "/services/d/1", OURS);
    assert_int_equal(services(rig), 1);
}

/* Resolvers would cache the answer that a service does not exist. */
TEST(the_directory_is_offered_only_when_the_mapped_prefixes_are_loaded_too)
{
    rig_t *rig = *state;
    (void)directory_feed_get(rig->feed, rig->now_us);
    assert_false(request_field(rig, "/services/", PB_RANGE_REQUEST_SERIALIZABLE));
    load_services(rig);
    say_page(rig, LAYOUT_MAP_PREFIX, LAYOUT_MAP_PREFIX "user.rpc/", "go-zero", false);
    turn(rig);
    assert_null(directory_feed_get(rig->feed, rig->now_us));
    say_all(rig, "user.rpc/", "user.rpc/1", "10.0.0.1:1");
    turn(rig);
    assert_int_equal(services(rig), 3);
}

TEST(a_change_of_the_setting_affects_only_its_prefix)
{
    rig_t *rig = *state;
    fill(rig);
    uint64_t watch = expect_call(rig, METHOD_WATCH, "/services/");
    set_layout(rig, LAYOUT_MAP_PREFIX "apps/", "go-zero");
    assert_int_equal(services(rig), 2);
    say_all(rig, "apps/", "apps/x/1", "10.0.0.1:1");
    say_put(rig, "apps/", "apps/y/1", "10.0.0.1:2");
    assert_int_equal(services(rig), 4);
    set_layout(rig, LAYOUT_MAP_PREFIX "apps/", "go-zero");
    assert_null(find_call(rig, METHOD_RANGE, "apps/"));
    assert_int_equal(services(rig), 4);
    set_layout(rig, LAYOUT_MAP_PREFIX "apps/", "endpoints");
    say_all(rig, "apps/", "apps/z/1", "{\"Addr\":\"10.0.0.1:1\"}");
    assert_int_equal(services(rig), 3);
    set_layout(rig, LAYOUT_MAP_PREFIX "apps/z/", "endpoints");
    assert_int_equal(services(rig), 2);
    say_all(rig, "apps/z/", "apps/z/1", "{\"Addr\":\"10.0.0.1:1\"}");
    set_layout(rig, NULL, NULL);
    assert_int_equal(services(rig), 2);
    assert_null(find_call(rig, METHOD_WATCH, "apps/"));
    assert_int_equal(expect_call(rig, METHOD_WATCH, "/services/"), watch);
}

TEST(a_compacted_prefix_is_read_again_in_pages_that_can_be_answered)
{
    rig_t *rig = *state;
    fill(rig);
    set_layout(rig, LAYOUT_MAP_PREFIX "apps/", "go-zero");
    say_all(rig, "apps/", "apps/x/1", "10.0.0.1:1");
    say_compacted(rig, "apps/");
    uint64_t keys = request_field(rig, "apps/", PB_RANGE_REQUEST_LIMIT);
    fake_finish(&rig->api, expect_call(rig, METHOD_RANGE, "apps/"), api_error_code(API_BUSY), "");
    rig->now_us += SECOND;
    assert_in_range(request_field(rig, "apps/", PB_RANGE_REQUEST_LIMIT), 1, keys / 2);
    assert_int_equal(services(rig), 3);
    say_all(rig, "apps/", NULL, NULL);
    assert_int_equal(services(rig), 2);
}

TEST(the_directory_of_a_diverged_store_is_dropped)
{
    rig_t *rig = *state;
    fill(rig);
    fake_finish(&rig->api, expect_call(rig, METHOD_WATCH, "/services/"), api_error_code(API_UNHEALTHY),
                api_error_text(API_UNHEALTHY));
    assert_null(directory_feed_get(rig->feed, rig->now_us));
}

static void write_expiry(buf_t *page, int number, uint64_t time_ms)
{
    char key[32];
    snprintf(key, sizeof key, "/services/a/%05d", number);
    buf_t kv = {0}, event = {0}, details = {0}, positioned = {0};
    buf_field_bytes(&kv, PB_KEY_VALUE_KEY, slice_str(key));
    buf_field_u64(&kv, PB_KEY_VALUE_MOD_REVISION, REVISION);
    buf_field_u64(&event, PB_EVENT_TYPE, 1);
    buf_field_bytes(&event, PB_EVENT_KV, buf_slice(&kv));
    buf_clear(&kv);
    buf_field_bytes(&kv, PB_KEY_VALUE_KEY, slice_str(key));
    buf_field_u64(&kv, PB_KEY_VALUE_CREATE_REVISION, 1);
    buf_field_u64(&kv, PB_KEY_VALUE_MOD_REVISION, 1);
    buf_field_bytes(&kv, PB_KEY_VALUE_VALUE, slice_str(OURS));
    buf_field_bytes(&event, PB_EVENT_PREV_KV, buf_slice(&kv));
    native_details_write(&details, time_ms, (removal_t){REMOVAL_EXPIRED, 10});
    buf_field_bytes(&positioned, PB_NATIVE_POSITIONED_EVENT_DETAILS, buf_slice(&details));
    buf_field_bytes(&positioned, PB_NATIVE_POSITIONED_EVENT_EVENT, buf_slice(&event));
    buf_field_bytes(page, PB_NATIVE_EVENTS_RESPONSE_EVENTS, buf_slice(&positioned));
    buf_deinit(&kv);
    buf_deinit(&event);
    buf_deinit(&details);
    buf_deinit(&positioned);
}

enum { EXPIRIES = 3000 };

/* Returns the call that reads the removals, which is still open. */
static uint64_t say_mass_expiry(rig_t *rig)
{
    const uint64_t now_ms = UINT64_C(1766577600000);
    (void)directory_feed_get(rig->feed, rig->now_us);
    say_page(rig, "/services/", NULL, NULL, false);
    uint64_t call = expect_call(rig, METHOD_NATIVE_EVENTS, "/services/");
    buf_t page = {0};
    for (int i = 0; i < EXPIRIES; i++) {
        write_expiry(&page, i, now_ms);
    }
    buf_field_u64(&page, PB_NATIVE_EVENTS_RESPONSE_TIME_MS, now_ms + 1);
    fake_answer(&rig->api, call, buf_bytes(&page));
    buf_deinit(&page);
    return call;
}

/* Returns the number of turns until the removals have been processed. */
static int finish_load(rig_t *rig)
{
    int turns = 0;
    for (; !find_call(rig, METHOD_RANGE, LAYOUT_MAP_PREFIX); turns++) {
        assert_true(turns < EXPIRIES);
    }
    say_page(rig, LAYOUT_MAP_PREFIX, NULL, NULL, false);
    turn(rig);
    return turns;
}

TEST(many_removals_of_one_service_are_restored_over_many_turns)
{
    rig_t *rig = *state;
    fake_finish(&rig->api, say_mass_expiry(rig), GRPC_OK, "");
    assert_true(finish_load(rig) > EXPIRIES / 200);
    const directory_t *directory = directory_feed_get(rig->feed, rig->now_us);
    assert_int_equal(directory_instance_count(directory_find(directory, "a")), EXPIRIES);
}

TEST(a_service_whose_removals_are_incomplete_gets_no_suspects)
{
    rig_t *rig = *state;
    fake_finish(&rig->api, say_mass_expiry(rig), GRPC_OUT_OF_RANGE, "compacted");
    (void)finish_load(rig);
    assert_int_equal(directory_size(directory_feed_get(rig->feed, rig->now_us)), 0);
}

TEST(the_feed_can_stop_in_the_middle_of_the_removals)
{
    rig_t *rig = *state;
    fake_finish(&rig->api, say_mass_expiry(rig), GRPC_OK, "");
    for (int i = 0; i < 30; i++) {
        turn(rig);
    }
    assert_null(directory_feed_get(rig->feed, rig->now_us));
}

TEST(the_memory_budget_limits_a_directory_and_its_copies)
{
    rig_t *rig = *state;
    static siblings_t siblings;
    static memory_budget_t memory = {.limit = 6 * DIRECTORY_INSTANCE_BYTES};
    directory_feed_destroy(&rig->feed);
    rig->feed = directory_feed_new(&(directory_feed_cfg_t){.api = &rig->api, .memory = &memory, .siblings = &siblings});
    fill(rig);
    assert_int_equal(services(rig), 1);
    siblings.spare_directory_bytes += DIRECTORY_INSTANCE_BYTES;
    turn(rig);
    assert_int_equal(siblings.spare_directory_bytes, DIRECTORY_INSTANCE_BYTES);
}
