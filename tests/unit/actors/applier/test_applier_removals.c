/* From its feature level on, the store records the reason for each deletion, identically on all members. */
#include <stdio.h>

#include "messages/limits.h"
#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "tests/support/applier_rig.h"
#include "tests/support/mvcc_events.h"
#include "tests/support/peer_sample.h"
#include "tests/support/test.h"

enum { OWN = 0, TTL_S = 60, TTL_MS = 60000 }; /* OWN: proposed by a member, not a client */

static uint64_t now_ms = 5;

static void apply(applier_rig_t *rig)
{
    entries_t *entries = &rig->batch->u.committed.entries;
    entries->items[entries->count - 1].time_ms = now_ms;
    rig_send(rig);
    rig_drain(rig);
}

static void raise_level(applier_rig_t *rig, uint64_t level)
{
    bytes_t *payload = peer_sample_raise(level);
    rig_add_entry(rig, ENTRY_NORMAL, bytes_slice(payload));
    bytes_unref(&payload);
    apply(rig);
}

static void lease(applier_rig_t *rig, uint64_t origin, uint32_t op)
{
    uint8_t request[] = {0x08, op == RIG_LEASE_GRANT ? TTL_S : 7, 0x10, 7};
    rig_add_request_of(rig, origin, op, slice(request, op == RIG_LEASE_GRANT ? 4 : 2));
    apply(rig);
}

static void put(applier_rig_t *rig, const char *key)
{
    Etcdserverpb__PutRequest request = put_request(key, "1");
    request.lease = 7;
    rig_add_request(rig, RIG_PUT, &request.base);
    apply(rig);
}

typedef struct {
    char text[256];
    size_t len;
} story_t;

static int tell(void *context, const mvcc_event_t *event)
{
    story_t *story = context;
    story->len += (size_t)snprintf(story->text + story->len, sizeof story->text - story->len,
                                   "%.*s%d/%d ", (int)event->key.len, event->key.data,
                                   (int)event->removal.cause, (int)event->removal.ttl_s);
    return 0;
}

static void check(applier_rig_t *rig, const char *expected)
{
    mvcc_head_t head;
    story_t story = {.text = ""};
    int64_t next = 0;
    assert_int_equal(mvcc_head(kv_latest(rig_kv(rig)), &head), 0);
    assert_int_equal(mvcc_events(kv_latest(rig_kv(rig)), &head, 0, head.revision, NULL, 0, false,
                                 1000, tell, &story, &next),
                     0);
    assert_string_equal(story.text, expected);
}

static void remove_in_each_way(applier_rig_t *rig)
{
    lease(rig, RIG_ORIGIN, RIG_LEASE_GRANT);
    put(rig, "a");
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    request.key = pb_text("a");
    rig_add_request(rig, RIG_DELETE_RANGE, &request.base);
    apply(rig);
    put(rig, "b");
    lease(rig, RIG_ORIGIN, RIG_LEASE_REVOKE);
    lease(rig, RIG_ORIGIN, RIG_LEASE_GRANT);
    put(rig, "c");
    lease(rig, OWN, RIG_LEASE_REVOKE);
}

TEST(a_deletion_records_its_reason)
{
    applier_rig_t *rig = rig_new(1000);
    raise_level(rig, LEVEL_REMOVALS);
    remove_in_each_way(rig);
    check(rig, "a0/0 a1/0 b0/0 b2/0 c0/0 c3/60 ");
    rig_destroy(&rig);
}

TEST(no_reason_is_recorded_below_the_feature_level)
{
    applier_rig_t *rig = rig_new(1000);
    raise_level(rig, LEVEL_REMOVALS - 1);
    remove_in_each_way(rig);
    check(rig, "a0/0 a0/0 b0/0 b0/0 c0/0 c0/0 ");
    rig_destroy(&rig);
}

/* ---- instances of services ---- */

/* A lease id that is a two-byte varint. */
#define ID(id) (uint8_t)((id) | 0x80), (uint8_t)((id) >> 7)

static void register_as(applier_rig_t *rig, unsigned id, const char *key, const char *value)
{
    uint8_t grant[] = {0x08, TTL_S, 0x10, ID(id)};
    rig_add_request_of(rig, RIG_ORIGIN, RIG_LEASE_GRANT, slice(grant, sizeof grant));
    apply(rig);
    Etcdserverpb__PutRequest request = put_request(key, value);
    request.lease = id;
    rig_add_request(rig, RIG_PUT, &request.base);
    apply(rig);
}

static void register_one(applier_rig_t *rig, unsigned id, const char *key)
{
    register_as(rig, id, key, "1");
}

static void expire(applier_rig_t *rig, unsigned id)
{
    uint8_t revoke[] = {0x08, ID(id)};
    rig_add_request_of(rig, OWN, RIG_LEASE_REVOKE, slice(revoke, sizeof revoke));
    apply(rig);
}

static void expect_expired(const applier_rig_t *rig, uint64_t instances, uint64_t services)
{
    assert_int_equal(metrics_get(&rig->metrics, METRIC_INSTANCES_EXPIRED), instances);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_SERVICES_EXPIRED), services);
}

TEST(a_service_that_loses_most_of_its_instances_is_counted_once)
{
    applier_rig_t *rig = rig_new(1000);
    static const char *const keys[] = {"/services/s/a", "/services/s/b", "/services/s/c",
                                       "/services/s/d", "/services/t/a", "/other/s/a",
                                       "/services/s"};
    for (unsigned i = 0; i < 7; i++) {
        register_one(rig, i + 1, keys[i]);
    }
    expire(rig, 6);
    expire(rig, 7);
    expect_expired(rig, 0, 0);
    expire(rig, 1);
    register_one(rig, 1, keys[0]); /* registers again, so it no longer counts as expired */
    expire(rig, 1);
    expire(rig, 2);
    expect_expired(rig, 3, 0);
    expire(rig, 3);
    expect_expired(rig, 4, 1);
    expire(rig, 4);
    expect_expired(rig, 5, 1);
    rig_destroy(&rig);
}

TEST(the_expiry_of_the_last_instance_is_counted_unless_it_was_draining)
{
    applier_rig_t *rig = rig_new(1000);
    register_as(rig, 1, "/services/drained/a", "{\"address\":\"a\",\"state\":\"draining\"}");
    register_as(rig, 2, "/services/other/a", "not an instance");
    register_as(rig, 3, "/services/s/a", "{\"address\":\"a\"}");
    register_as(rig, 4, "/services/s/b", "{\"address\":\"b\"}");
    for (unsigned id = 1; id <= 4; id++) {
        expire(rig, id);
        assert_int_equal(metrics_get(&rig->metrics, METRIC_SERVICES_EMPTIED), id == 4);
    }
    expect_expired(rig, 4, 0);
    rig_destroy(&rig);
}

TEST(many_services_that_expire_together_are_each_counted_once)
{
    enum { SERVICES = 40, INSTANCES = 4 * SERVICES };
    applier_rig_t *rig = rig_new(1000);
    for (unsigned i = 0; i < INSTANCES; i++) {
        char key[64];
        snprintf(key, sizeof key, "/services/s%u/%u", i % SERVICES, i);
        register_one(rig, i + 1, key);
    }
    for (unsigned i = 0; i < INSTANCES; i++) {
        expire(rig, i + 1);
    }
    expect_expired(rig, INSTANCES, SERVICES);
    rig_destroy(&rig);
}

TEST(expiries_that_are_far_apart_are_not_a_mass_expiry)
{
    applier_rig_t *rig = rig_new(1000);
    for (uint8_t i = 1; i <= 4; i++) {
        register_one(rig, i,
                     (char[]){'/', 's', 'e', 'r', 'v', 'i', 'c', 'e', 's', '/', 's', '/',
                              (char)('a' + i), '\0'});
    }
    for (uint8_t i = 1; i <= 2; i++) {
        expire(rig, i);
        now_ms += TTL_MS + 1;
    }
    expire(rig, 3);
    expect_expired(rig, 3, 0);
    rig_destroy(&rig);
}

TEST(fewer_than_three_are_a_mass_expiry_only_with_an_explicit_suspect_time)
{
    applier_rig_t *rig = rig_new(1000);
    register_one(rig, 1, "/services/s/a");
    register_one(rig, 2, "/services/s/b");
    register_as(rig, 3, "/services/t/a", "{\"address\":\"a\",\"suspect_ms\":0}");
    register_as(rig, 4, "/services/u/a", "{\"address\":\"a\",\"suspect_ms\":120000}");
    for (unsigned i = 1; i <= 3; i++) {
        expire(rig, i);
    }
    expect_expired(rig, 3, 0);
    expire(rig, 4);
    expect_expired(rig, 4, 1);
    rig_destroy(&rig);
}

TEST(three_within_one_ttl_are_counted_also_after_an_earlier_expiry)
{
    applier_rig_t *rig = rig_new(1000);
    static const char *const keys[] = {"/services/s/a", "/services/s/b", "/services/s/c",
                                       "/services/s/d"};
    for (unsigned i = 0; i < 4; i++) {
        register_one(rig, i + 1, keys[i]);
    }
    expire(rig, 1);
    now_ms += TTL_MS * 3 / 4;
    expire(rig, 2);
    now_ms += TTL_MS / 2;
    expire(rig, 3);
    expect_expired(rig, 3, 0);
    expire(rig, 4);
    expect_expired(rig, 4, 1);
    rig_destroy(&rig);
}

/* Counting the remaining instances is slow, so it is not done at every expiry. */
TEST(a_large_service_is_counted_when_more_than_half_have_gone)
{
    enum { INSTANCES = 250, HALF = INSTANCES / 2 };
    applier_rig_t *rig = rig_new(1000);
    char key[32];
    for (unsigned i = 1; i <= INSTANCES; i++) {
        snprintf(key, sizeof key, "/services/s/%u", i);
        register_one(rig, i, key);
    }
    for (unsigned i = 1; i <= HALF; i++) {
        expire(rig, i);
    }
    expect_expired(rig, HALF, 0);
    expire(rig, HALF + 1);
    expect_expired(rig, HALF + 1, 1);
    for (unsigned i = HALF + 2; i <= INSTANCES; i++) {
        expire(rig, i);
    }
    expect_expired(rig, INSTANCES, 1);
    rig_destroy(&rig);
}

static void deregister(applier_rig_t *rig, const char *key)
{
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    request.key = pb_text(key);
    rig_add_request(rig, RIG_DELETE_RANGE, &request.base);
    apply(rig);
}

/* The service shrinks, so fewer expiries are a majority. */
TEST(a_large_service_is_recounted_when_other_instances_deregister)
{
    enum { INSTANCES = 200, LEFT = 50, EXPIRED = 40 };
    applier_rig_t *rig = rig_new(1000);
    char key[32];
    for (unsigned i = 1; i <= INSTANCES; i++) {
        snprintf(key, sizeof key, "/services/s/%u", i);
        register_one(rig, i, key);
    }
    expire(rig, 1);
    for (unsigned i = LEFT + 1; i <= INSTANCES; i++) {
        snprintf(key, sizeof key, "/services/s/%u", i);
        deregister(rig, key);
    }
    for (unsigned i = 2; i <= EXPIRED; i++) {
        expire(rig, i);
    }
    expect_expired(rig, EXPIRED, 1);
    rig_destroy(&rig);
}

/* Only expiries happen in the first service, but revocations shrink the second one. */
TEST(revocations_make_fewer_expiries_a_majority)
{
    enum { INSTANCES = 100, REVOKED = 60, MAJORITY = (INSTANCES - REVOKED) / 2 + 1 };
    applier_rig_t *rig = rig_new(1000);
    char key[32];
    for (unsigned i = 1; i <= 2 * INSTANCES; i++) {
        snprintf(key, sizeof key, "/services/%s/%u", i <= INSTANCES ? "s" : "t", i);
        register_one(rig, i, key);
    }
    for (unsigned i = 1; i < MAJORITY; i++) {
        expire(rig, i);
        expire(rig, INSTANCES + i);
    }
    for (unsigned i = 0; i < REVOKED; i++) {
        uint8_t revoke[] = {0x08, ID(2 * INSTANCES - i)};
        rig_add_request_of(rig, RIG_ORIGIN, RIG_LEASE_REVOKE, slice(revoke, sizeof revoke));
        apply(rig);
    }
    expire(rig, MAJORITY);
    expect_expired(rig, 2 * MAJORITY - 1, 0);
    expire(rig, INSTANCES + MAJORITY);
    expect_expired(rig, 2 * MAJORITY, 1);
    rig_destroy(&rig);
}

TEST(each_instance_of_a_lease_with_many_keys_is_counted_once)
{
    enum { LEASE = 1, INSTANCES = 2 * LIMIT_DELETE_CHUNK_KEYS + 1 };
    static const char *const prefixes[] = {"/", "/services/s/", "/z/s/"};
    applier_rig_t *rig = rig_new(1000);
    register_one(rig, LEASE, "/services");
    for (unsigned i = 0; i < 3 * INSTANCES; i++) {
        char key[32];
        snprintf(key, sizeof key, "%s%u", prefixes[i % 3], i);
        Etcdserverpb__PutRequest request = put_request(key, "1");
        request.lease = LEASE;
        rig_add_request(rig, RIG_PUT, &request.base);
        apply(rig);
    }
    expire(rig, LEASE);
    expect_expired(rig, INSTANCES, 1);
    rig_destroy(&rig);
}
