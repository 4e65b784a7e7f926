/* services_report, with the service_history and services_query behind it: the responses of /v3/services. */
#include "actors/gateway/web/services_report.h"

#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/discovery/service_history.h"
#include "base/prng.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/services/removed_instances.h"
#include "messages/services/service_instance.h"
#include "tests/support/restore_removals.h"
#include "tests/support/test.h"

#define START_MS UINT64_C(1766577600000)
enum { KEYS_MAX = 400 };

typedef struct {
    char *key, *value; /* value is NULL after a removal */
    int64_t created, modified;
} stored_t;

/* A small store, and the directory that follows it. */
typedef struct {
    directory_t *directory;
    stored_t keys[KEYS_MAX];
    removed_instances_t removed;
    int64_t revision;
    uint64_t now_ms;
    const char *hidden; /* a folder that the client may not read */
    char *text;
} rig_t;

static native_kv_t kv_of(const stored_t *stored)
{
    return (native_kv_t){.key = slice_str(stored->key),
                         .value = slice_str(stored->value ? stored->value : ""),
                         .create_revision = stored->created,
                         .mod_revision = stored->modified};
}

/* Loads a new directory, as the first request after an idle time does. */
static void reload(rig_t *rig)
{
    directory_destroy(&rig->directory);
    rig->directory = directory_new(LIMIT_DIRECTORY_BYTES);
    directory_t *part = directory_new_part(rig->directory, NULL);
    for (stored_t *each = rig->keys; each->key; each++) {
        native_kv_t kv = kv_of(each);
        if (each->value) {
            directory_put(part, NULL, &kv, 0);
        }
    }
    restore_removals(part, NULL, removed_instances_items(&rig->removed), rig->removed.n,
                     rig->revision, rig->now_ms);
    directory_replace(rig->directory, NULL, &part, rig->now_ms);
    removed_instances_deinit(&rig->removed);
}

static int begin(void **state)
{
    rig_t *rig = *state = xcalloc(1, sizeof *rig);
    rig->now_ms = START_MS;
    reload(rig);
    return 0;
}

static int end(void **state)
{
    rig_t *rig = *state;
    for (stored_t *each = rig->keys; each->key; each++) {
        free(each->key);
        free(each->value);
    }
    directory_destroy(&rig->directory);
    removed_instances_deinit(&rig->removed);
    free(rig->text);
    free(rig);
    return 0;
}

FIXTURE(begin, end)

static stored_t *stored(rig_t *rig, const char *path)
{
    char key[300];
    snprintf(key, sizeof key, "/services/%s", path);
    stored_t *each = rig->keys;
    while (each->key && strcmp(each->key, key) != 0) {
        each++;
    }
    assert_true(each < rig->keys + KEYS_MAX - 1);
    each->key = each->key ? each->key : xstrdup(key);
    return each;
}

static void put(rig_t *rig, const char *path, const char *address, const char *more)
{
    stored_t *each = stored(rig, path);
    buf_t value = {0};
    buf_printf(&value, "{\"address\":\"%s\"%s}", address, more);
    each->modified = ++rig->revision;
    each->created = each->value ? each->created : each->modified;
    free(each->value);
    each->value = buf_take_text(&value);
    native_kv_t kv = kv_of(each);
    directory_put(rig->directory, NULL, &kv, ++rig->now_ms);
    directory_update(rig->directory, rig->now_ms);
}

static void erase_with(rig_t *rig, const char *path, removal_t removal)
{
    stored_t *each = stored(rig, path);
    removed_instance_t removed = {.name = slice_str(each->key),
                                  .kv = kv_of(each),
                                  .revision = ++rig->revision,
                                  .removal = removal,
                                  .time_ms = ++rig->now_ms};
    removed_instances_add(&rig->removed, &removed);
    directory_delete(rig->directory, NULL,
                     &(native_kv_t){.key = removed.name, .mod_revision = rig->revision},
                     removed.removal, rig->now_ms);
    directory_update(rig->directory, rig->now_ms);
    free(each->value);
    each->value = NULL;
}

static void erase(rig_t *rig, const char *path, removal_cause_t cause)
{
    erase_with(rig, path, (removal_t){cause, 10});
}

static bool may_read(void *context, const char *folder, const char *mapped_prefix)
{
    const rig_t *rig = context;
    (void)mapped_prefix;
    return !rig->hidden || strcmp(folder, rig->hidden) != 0;
}

static void find_times(void *context, const int64_t *revisions, size_t n, uint64_t *times_ms)
{
    (void)context;
    for (size_t i = 0; i < n; i++) {
        times_ms[i] = START_MS + (uint64_t)revisions[i];
    }
}

/* Returns the response, or "404". It is valid until the next call. */
static const char *get(rig_t *rig, const char *query)
{
    services_query_t read;
    assert_null(services_query_read(slice_str(query), &read));
    directory_update(rig->directory, rig->now_ms);
    services_source_t source = {.directory = rig->directory,
                                .now_ms = rig->now_ms,
                                .context = rig,
                                .may_read = may_read,
                                .find_times = find_times};
    buf_t out = {0};
    if (!services_report(&source, &read, &out)) {
        buf_text(&out, "404");
    }
    free(rig->text);
    return rig->text = buf_take_text(&out);
}

/* Returns the values of all fields with this name, after the field `section`, each followed by a space. */
static const char *values(rig_t *rig, const char *query, const char *section, const char *field)
{
    char name[40];
    snprintf(name, sizeof name, "\"%s\":", section);
    const char *at = strstr(get(rig, query), name);
    assert_non_null(at);
    snprintf(name, sizeof name, "\"%s\":", field);
    buf_t out = {0};
    while ((at = strstr(at, name))) {
        at += strlen(name);
        at += *at == '"';
        buf_printf(&out, "%.*s ", (int)strcspn(at, "\",}"), at);
    }
    free(rig->text);
    return rig->text = buf_take_text(&out);
}

static const char *health(rig_t *rig)
{
    return values(rig, "", "services", "health");
}

#define UNREADY  ",\"state\":\"unready\""
#define DRAINING ",\"state\":\"draining\""

TEST(a_failing_worker_degrades_its_service_but_stays_ready)
{
    rig_t *rig = *state;
    put(rig, "a/1", "x", ",\"open\":true");
    assert_string_equal(health(rig), "healthy ");
    put(rig, "a/2", "y", ",\"failing\":true,\"open\":true");
    assert_string_equal(health(rig), "degraded ");
    assert_string_equal(values(rig, "", "services", "ready"), "2 ");
    assert_non_null(strstr(get(rig, ""), "\"warnings\":{\"failing\":{\"count\":1,\"first\":\"2\"},"
                                         "\"open\":{\"count\":2,\"first\":\"1\"}}"));
    assert_non_null(strstr(get(rig, "name=a"), "a/2\",\"warnings\":[\"failing\",\"open\"]"));
    put(rig, "a/2", "y", "");
    assert_string_equal(health(rig), "healthy ");
}

TEST(only_live_instances_of_one_service_share_an_address)
{
    rig_t *rig = *state;
    put(rig, "a/1", "x", DRAINING);
    put(rig, "a/2", "x", "");
    put(rig, "a/3", "y", "");
    put(rig, "b/1", "x", "");
    assert_null(strstr(get(rig, ""), "warnings"));
    put(rig, "a/4", "x", UNREADY);
    put(rig, "a/5", "x", "");
    assert_non_null(strstr(get(rig, ""), "{\"shared_address\":{\"count\":3,\"first\":\"2\"}}"));
    assert_non_null(strstr(get(rig, "name=a&search=5"), "[\"shared_address\"]"));
    assert_null(strstr(get(rig, "name=a&state=draining"), "[\"shared_address\"]"));
}

TEST(services_are_listed_worst_first)
{
    rig_t *rig = *state;
    put(rig, "a10/1", "x", "");
    put(rig, "a9/1", "x", "");
    put(rig, "a9/2", "y", DRAINING);
    put(rig, "b/1", "x", DRAINING);
    put(rig, "c/1", "x", "");
    put(rig, "c/2", "y", UNREADY);
    put(rig, "d/1", "x", UNREADY);
    put(rig, "e/1", "x", ",\"weight\":0");
    assert_string_equal(values(rig, "", "services", "name"), "d e c b a9 a10 ");
    assert_string_equal(health(rig), "down down degraded stopped healthy healthy ");
    assert_non_null(strstr(
        get(rig, "limit=0&search=a9"),
        "{\"down\":2,\"degraded\":1,\"stopped\":1,\"healthy\":2},\"matches\":1,\"services\":[]"));
}

TEST(a_lost_service_stays_listed_for_an_hour_also_after_a_reload)
{
    rig_t *rig = *state;
    put(rig, "a/1", "x", "");
    put(rig, "b/1", "x", "");
    put(rig, "b/1", "x", DRAINING);
    erase(rig, "a/1", REMOVAL_EXPIRED);
    erase(rig, "b/1", REMOVAL_REVOKED);
    char *live = xstrdup(get(rig, "name=b"));
    assert_string_equal(health(rig), "down stopped ");
    reload(rig);
    assert_string_equal(health(rig), "down stopped ");
    assert_string_equal(get(rig, "name=b"), live);
    assert_string_equal(values(rig, "name=b", "changes", "event"), "drained draining registered ");
    free(live);
    rig->now_ms += LIMIT_SERVICE_LOST_MS - 1;
    assert_string_equal(health(rig), "stopped ");
    assert_string_equal(get(rig, "name=a"), "404");
}

TEST(a_restart_on_another_port_replaces_one_expired_instance_of_its_host)
{
    rig_t *rig = *state;
    put(rig, "a/1", "tcp://g:1", "");
    put(rig, "a/2", "tcp://h:2", "");
    put(rig, "a/3", "tcp://h:3", "");
    put(rig, "a/sibling", "tcp://h:4", ",\"started_ms\":1766577600000");
    rig->now_ms += 60000;
    put(rig, "a/restarted", "tcp://h:5", ",\"started_ms\":1766577660000");
    rig->now_ms += 9000;
    erase(rig, "a/1", REMOVAL_EXPIRED);
    assert_string_equal(values(rig, "", "services", "expired"), "1 ");
    erase(rig, "a/2", REMOVAL_EXPIRED);
    assert_string_equal(values(rig, "", "services", "expired"), "1 ");
    erase(rig, "a/3", REMOVAL_EXPIRED);
    assert_string_equal(values(rig, "", "services", "expired"), "2 ");
    reload(rig);
    assert_string_equal(values(rig, "", "services", "expired"), "2 ");
}

TEST(only_the_hosts_of_two_addresses_decide_whether_one_replaces_the_other)
{
    static const char *const cases[][3] = {
        {"http://10.0.1.1/", "http://10.0.1.2/", "1 "}, {"fd00::1", "fd00::2", "1 "},
        {"/queue/1", "/queue/2", "1 "},                 {"http://h/", "http://h:81/", "0 "},
        {"ipc:///run/1", "ipc:///run/2", "0 "},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        end(state);
        begin(state);
        rig_t *rig = *state;
        put(rig, "a/lost", cases[i][0], "");
        rig->now_ms += 60000;
        put(rig, "a/new", cases[i][1], ",\"started_ms\":1766577660000");
        rig->now_ms += 9000;
        erase(rig, "a/lost", REMOVAL_EXPIRED);
        assert_string_equal(values(rig, "", "services", "expired"), cases[i][2]);
    }
}

TEST(an_expiry_degrades_a_service_until_it_is_replaced_or_old)
{
    rig_t *rig = *state;
    put(rig, "a/1", "x", "");
    put(rig, "a/2", "y", "");
    erase(rig, "a/2", REMOVAL_EXPIRED);
    assert_string_equal(health(rig), "degraded ");
    put(rig, "a/3", "z", "");
    assert_string_equal(health(rig), "healthy ");
    put(rig, "a/4", "z", ""); /* restarted before its old lease has expired */
    erase(rig, "a/3", REMOVAL_EXPIRED);
    assert_string_equal(health(rig), "healthy ");
    erase(rig, "a/4", REMOVAL_EXPIRED);
    reload(rig);
    assert_string_equal(values(rig, "", "services", "expired"), "1 ");
    rig->now_ms += LIMIT_SERVICE_EXPIRED_MS;
    assert_string_equal(health(rig), "healthy ");
}

#define CRASHED UNREADY ",\"health_error\":\"program failed: exit status 1\""

/* An instance of the service "a" runs for 30 s, writes `last` and is removed. Then it is restarted. */
static void restart(rig_t *rig, const char *path, const char *last, removal_cause_t cause)
{
    put(rig, path, "x", "");
    rig->now_ms += 30000;
    put(rig, path, "x", last);
    erase(rig, path, cause);
    put(rig, path, "x", "");
}

static void assert_health_survives_a_reload(rig_t *rig, const char *expected)
{
    assert_string_equal(health(rig), expected);
    reload(rig);
    assert_string_equal(health(rig), expected);
}

TEST(three_crashes_degrade_a_service_until_the_first_is_five_minutes_old)
{
    rig_t *rig = *state;
    restart(rig, "a/1", CRASHED, REMOVAL_REVOKED);
    uint64_t first_ms = rig->now_ms - 1;
    restart(rig, "a/1", "", REMOVAL_EXPIRED);
    assert_string_equal(health(rig), "healthy ");
    restart(rig, "a/1", CRASHED, REMOVAL_REVOKED);
    for (int i = 0; i < LIMIT_SERVICE_CHANGES; i++) {
        put(rig, "a/1", "x", i % 2 ? "" : UNREADY);
    }
    assert_health_survives_a_reload(rig, "degraded ");
    assert_string_equal(values(rig, "", "crash_loop", "health_error"),
                        "program failed: exit status 1 ");
    rig->now_ms = first_ms + LIMIT_SERVICE_EXPIRED_MS - 1;
    assert_string_equal(health(rig), "degraded ");
    rig->now_ms++;
    assert_string_equal(health(rig), "healthy ");
    assert_null(strstr(get(rig, ""), "crash_loop"));
}

TEST(orderly_exits_and_kills_during_a_drain_are_not_crashes)
{
    rig_t *rig = *state;
    for (int i = 0; i < 3; i++) {
        restart(rig, "a/1", "", REMOVAL_REVOKED);
        restart(rig, "a/1", DRAINING, REMOVAL_EXPIRED);
        restart(rig, "a/1", UNREADY ",\"health_error\":\"paused\"", REMOVAL_REVOKED);
    }
    assert_health_survives_a_reload(rig, "healthy ");
}

TEST(a_mass_expiry_is_not_a_crash_loop_even_if_ttls_and_clocks_differ)
{
    static const struct {
        const char *path;
        int64_t ttl_s;
        uint64_t expiry_ms; /* after the network has failed */
    } leases[] = {{"a/1", 10, 6700},  {"a/2", 10, 8000},  {"a/3", 10, 10400},
                  {"a/4", 30, 25000}, {"a/5", 90, 61000}, {"a/6", 90, 90000}};
    enum { LEASES = sizeof leases / sizeof *leases };
    rig_t *rig = *state;
    restart(rig, "a/1", CRASHED, REMOVAL_REVOKED);
    for (size_t i = 0; i < LEASES; i++) {
        put(rig, leases[i].path, leases[i].path, ",\"started_ms\":1866577600000");
    }
    uint64_t fault_ms = rig->now_ms + 60000;
    for (size_t i = 0; i < LEASES; i++) {
        rig->now_ms = fault_ms + leases[i].expiry_ms;
        erase_with(rig, leases[i].path, (removal_t){REMOVAL_EXPIRED, leases[i].ttl_s});
    }
    for (size_t i = 0; i < LEASES; i++) {
        put(rig, leases[i].path, leases[i].path, "");
    }
    assert_health_survives_a_reload(rig, "healthy ");
}

TEST(a_worker_that_is_restarted_within_its_ttl_is_in_a_crash_loop)
{
    rig_t *rig = *state;
    char path[] = "a/0";
    char started[40];
    for (; path[2] < '3'; path[2]++, rig->now_ms += 4000) {
        snprintf(started, sizeof started, ",\"started_ms\":%ju", (uintmax_t)rig->now_ms);
        put(rig, path, path, started);
    }
    for (path[2] = '0'; path[2] < '3'; path[2]++) {
        rig->now_ms = START_MS + 10100 + (uint64_t)(path[2] - '0') * 4000;
        erase(rig, path, REMOVAL_EXPIRED);
    }
    assert_string_equal(values(rig, "", "crash_loop", "instance"), "2 ");
    reload(rig);
    assert_string_equal(values(rig, "", "crash_loop", "instance"), "2 ");
}

TEST(changes_have_reasons_and_only_the_newest_are_kept)
{
    rig_t *rig = *state;
    put(rig, "a/1", "x", ",\"suspect_ms\":60000");
    put(rig, "a/1", "x", ",\"suspect_ms\":60000"); /* not a change */
    erase(rig, "a/1", REMOVAL_EXPIRED);
    assert_string_equal(values(rig, "name=a&state=suspect", "instances", "name"), "1 ");
    put(rig, "a/1", "x", UNREADY);
    put(rig, "a/1", "x", "");
    put(rig, "a/1", "x", ",\"metadata\":{\"v\":\"2\"}");
    put(rig, "a/1", "", ""); /* not an instance */
    assert_string_equal(values(rig, "name=a", "changes", "event"),
                        "deleted updated ready registered expired registered ");
    for (int i = 0; i < LIMIT_SERVICE_CHANGES; i++) {
        put(rig, "a/1", "x", i % 2 ? UNREADY : "");
    }
    assert_null(strstr(get(rig, "name=a"), "deleted"));
    assert_non_null(strstr(get(rig, "name=a"), "registered"));
}

TEST(services_that_the_client_may_not_read_are_not_even_counted)
{
    rig_t *rig = *state;
    put(rig, "a/1", "x", "");
    put(rig, "b/1", "x", UNREADY);
    rig->hidden = "/services/b/";
    assert_non_null(strstr(get(rig, ""), "\"down\":0"));
    assert_string_equal(values(rig, "search=x", "services", "name"), "a ");
    assert_string_equal(get(rig, "name=b"), "404");
}

TEST(a_search_covers_names_addresses_and_metadata)
{
    rig_t *rig = *state;
    put(rig, "Mail/one", "10.0.0.7:1", ",\"metadata\":{\"zone\":\"a\"}");
    put(rig, "web/two", "10.0.0.8:1", ",\"metadata\":{\"zone\":\"b\"}");
    put(rig, "web/three", "10.0.0.9:1", "");
    assert_string_equal(values(rig, "search=mai", "services", "name"), "Mail ");
    assert_string_equal(values(rig, "search=0.8:", "services", "name"), "web ");
    assert_string_equal(values(rig, "search=zone%3Da", "services", "name"), "Mail ");
    assert_string_equal(values(rig, "name=web&search=THR", "instances", "name"), "three ");
    assert_string_equal(values(rig, "name=web&search=zone", "instances", "name"), "two ");
}

TEST(every_page_is_its_part_of_the_order_by_address)
{
    enum { INSTANCES = 300 };
    rig_t *rig = *state;
    prng_t random = {1};
    char text[64];
    for (int i = 0; i < INSTANCES; i++) {
        char path[32];
        snprintf(path, sizeof path, "a/%d", i);
        snprintf(text, sizeof text, "10.0.0.%d", i * 7 % INSTANCES);
        put(rig, path, text, "");
    }
    for (int round = 0; round < 200; round++) {
        int offset = (int)prng_below(&random, INSTANCES + 20);
        int limit = (int)prng_below(&random, 60);
        buf_t expected = {0};
        for (int i = offset; i < offset + limit && i < INSTANCES; i++) {
            buf_printf(&expected, "10.0.0.%d ", i);
        }
        char *wanted = buf_take_text(&expected);
        snprintf(text, sizeof text, "limit=%d&name=a&offset=%d", limit, offset);
        assert_string_equal(values(rig, text, "instances", "address"), wanted);
        free(wanted);
    }
}

TEST(large_instances_shorten_a_page)
{
    enum { ADDRESS_BYTES = 60000 };
    rig_t *rig = *state;
    char *address = memset(xcalloc(1, ADDRESS_BYTES + 1), 'x', ADDRESS_BYTES);
    for (char path[] = "a/0"; path[2] <= '9'; path[2]++) {
        put(rig, path, address, "");
    }
    free(address);
    assert_true(strlen(get(rig, "name=a")) < LIMIT_SERVICES_BYTES + ADDRESS_BYTES + 200);
    assert_string_equal(values(rig, "name=a&offset=2", "instances", "name"), "2 3 4 5 6 ");
}

TEST(the_history_is_bounded)
{
    service_history_t *history = service_history_new(1);
    service_history_start(history);
    native_kv_t kv = {.value = slice_str("{\"address\":\"x\"}")};
    shared_t *shared = service_instance_new(NULL, slice_str("1"), &kv);
    const service_instance_t *instance = shared_object(shared);
    for (unsigned i = 0; i <= 2 * LIMIT_SERVICES_LOST + 1; i++) {
        char name[16];
        snprintf(name, sizeof name, "%05u", i);
        service_folder_t folder = {.service = name, .folder = slice_str(name)};
        service_history_add(history, &folder, NULL, instance, i / 7, (removal_t){0}, START_MS);
        if (i > 0) {
            service_history_add(history, &folder, instance, NULL, i / 7, (removal_t){0}, START_MS);
        }
    }
    assert_int_equal(service_history_size(history), 1 + LIMIT_SERVICES_LOST);
    assert_string_equal(service_history_at(history, 0)->service,
                        "00000"); /* it still has an instance */
    assert_int_equal(atoi(service_history_at(history, 1)->service), LIMIT_SERVICES_LOST + 2);
    assert_int_equal(service_history_at(history, 1)->changes_n, 1);
    shared_unref(&shared);
    service_history_destroy(&history);
}

TEST(lost_services_do_not_keep_the_memory_from_live_ones)
{
    enum { KEPT = 200, LOST = 40, LIVE_CHANGES = 10 };
    service_history_t *history = service_history_new(KEPT * sizeof(service_change_t));
    service_history_start(history);
    native_kv_t kv = {.value = slice_str("{\"address\":\"x\"}")};
    shared_t *shared = service_instance_new(NULL, slice_str("1"), &kv);
    const service_instance_t *instance = shared_object(shared);
    for (int i = 0; i <= LOST; i++) {
        char name[16];
        snprintf(name, sizeof name, "%02d", i);
        service_folder_t folder = {.service = name, .folder = slice_str(name)};
        for (int j = 0; j < LIVE_CHANGES + (i == LOST); j++) {
            service_history_add(history, &folder, j % 2 ? instance : NULL, j % 2 ? NULL : instance,
                                j, (removal_t){0}, START_MS);
        }
    }
    size_t changes = 0;
    for (int i = 0; i <= LOST; i++) {
        changes += service_history_at(history, i)->changes_n - 1;
    }
    assert_true(changes <= KEPT);
    assert_true(service_history_at(history, LOST)->changes_n >= LIVE_CHANGES / 2);
    shared_unref(&shared);
    service_history_destroy(&history);
}

TEST(queries_are_read_back_or_rejected)
{
    static const char *const wrong[] = {
        "name=",  "name=a/b",  "name=a%00",         "search=%00",      "state=ready", "limit=1001",
        "limit=", "offset=-1", "offset=1000000000", "name=a&state=up", "sort=name"};
    services_query_t query;
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        assert_non_null(services_query_read(slice_str(wrong[i]), &query));
    }
    prng_t random = {2};
    for (int round = 0; round < 500; round++) {
        char search[300] = "";
        size_t len = prng_below(&random, sizeof search);
        size_t offset = prng_below(&random, 1000000000);
        buf_t text = {0};
        buf_printf(&text, "offset=%zu&search=", offset);
        for (size_t i = 0; i < len; i++) {
            search[i] = (char)(1 + prng_below(&random, 255));
            buf_printf(&text, "%%%02x", (uint8_t)search[i]);
        }
        const char *error = services_query_read(buf_slice(&text), &query);
        assert_int_equal(error != NULL, len > SERVICES_QUERY_TEXT_MAX);
        assert_true(error || (query.offset == offset && strcmp(query.search, search) == 0));
        buf_deinit(&text);
    }
}

TEST(skipped_instances_are_reported_until_they_are_corrected_or_deleted)
{
    rig_t *rig = *state;
    put(rig, "a/1", "x", ",\"weight\":-1");
    put(rig, "b/1", "x", "");
    put(rig, "b/2/3", "x", "");
    put(rig, "other", "x", "");
    reload(rig);
    assert_string_equal(values(rig, "", "skipped", "key"), "/services/a/1 /services/b/2/3 ");
    assert_null(strstr(get(rig, "name=b"), "/services/a/"));
    rig->hidden = "/services/b/";
    assert_string_equal(values(rig, "", "skipped", "key"), "/services/a/1 ");
    assert_string_equal(values(rig, "", "skipped", "skipped_count"), "1 ");
    rig->hidden = NULL;
    put(rig, "a/1", "x", "");
    erase(rig, "b/2/3", REMOVAL_DELETED);
    assert_null(strstr(get(rig, ""), "skipped"));
}

static void put_many(rig_t *rig, int n, const char *instance, const char *value)
{
    for (int i = 0; i < n; i++) {
        char key[64];
        snprintf(key, sizeof key, "/services/a%05d/%s", i, instance);
        directory_put(rig->directory, NULL,
                      &(native_kv_t){.key = slice_str(key), .value = slice_str(value)}, 0);
        directory_update(rig->directory, rig->now_ms);
    }
}

TEST(metrics_are_bounded_and_keep_the_services_that_are_down)
{
    rig_t *rig = *state;
    put_many(rig, LIMIT_SERVICES_IN_METRICS, "good", "{\"address\":\"x\"}");
    put(rig, "typo/1", "", "");
    put(rig, "typo/2", "", "");
    put(rig, "redeployed/1", "x", ",\"state\":\"draining\"");
    put(rig, "redeployed/2", "", "");
    for (char name[] = "a"; name[0] <= 'a' + LIMIT_SKIPPED_KEYS / LIMIT_SERVICES_IN_METRICS;
         name[0]++) {
        put_many(rig, LIMIT_SERVICES_IN_METRICS, name, "{}");
    }
    put(rig, "z\"\\/1", "x", "");
    erase(rig, "z\"\\/1", REMOVAL_EXPIRED);
    buf_t out = {0};
    services_report_metrics(&(services_source_t){.directory = rig->directory,
                                                 .now_ms = rig->now_ms,
                                                 .context = rig,
                                                 .may_read = may_read},
                            &out);
    rig->text = buf_take_text(&out);
    assert_non_null(strstr(rig->text, "\nquoral_service_down{service=\"z\\\"\\\\\"} 1\n"));
    assert_non_null(strstr(rig->text, "{service=\"a00496\",state=\"ready\"} 1\n"));
    assert_null(strstr(rig->text, "a00497"));
    assert_non_null(strstr(rig->text, "\nquoral_service_down{service=\"typo\"} 1\n"));
    assert_non_null(strstr(rig->text, "\nquoral_service_down{service=\"redeployed\"} 1\n"));
    assert_non_null(strstr(rig->text, "\nquoral_services_omitted 3\n"));
    assert_non_null(strstr(rig->text, "\nquoral_service_skipped_instances 5000\n"));
}
