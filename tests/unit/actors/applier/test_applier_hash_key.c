/* Every member has its own hash key, so no stored byte may depend on that key. The simulator cannot check this, because
 * all its members live in one process. */
#include <stdio.h>

#include "base/containers/hash.h"
#include "base/prng.h"
#include "messages/field_numbers.h"
#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "tests/support/applier_rig.h"
#include "tests/support/test.h"

enum { ENTRIES = 4000, KEYS = 300, LEASES = 20, NAMES = 8 };

/* Each generator fills in one request. */
typedef void generator_t(applier_rig_t *rig, prng_t *prng, buf_t *request);

static void add_name(buf_t *request, uint32_t field, prng_t *prng, unsigned names)
{
    char name[16];
    (void)snprintf(name, sizeof name, "n%03u", (unsigned)prng_below(prng, names));
    buf_field_bytes(request, field, slice_str(name));
}

static void put(applier_rig_t *rig, prng_t *prng, buf_t *request)
{
    (void)rig;
    add_name(request, PB_PUT_REQUEST_KEY, prng, KEYS);
    add_name(request, PB_PUT_REQUEST_VALUE, prng, 1000);
    uint64_t lease = prng_below(prng, 2 * LEASES);
    buf_field_u64(request, PB_PUT_REQUEST_LEASE, lease <= LEASES ? lease : 0);
}

static void delete_range(applier_rig_t *rig, prng_t *prng, buf_t *request)
{
    (void)rig;
    add_name(request, PB_DELETE_RANGE_REQUEST_KEY, prng, KEYS);
    if (prng_below(prng, 10) == 0) {
        add_name(request, PB_DELETE_RANGE_REQUEST_RANGE_END, prng, KEYS);
    }
}

static void grant_lease(applier_rig_t *rig, prng_t *prng, buf_t *request)
{
    (void)rig;
    buf_field_u64(request, PB_LEASE_GRANT_REQUEST_TTL, 10 + prng_below(prng, 100));
    buf_field_u64(request, PB_LEASE_GRANT_REQUEST_ID, 1 + prng_below(prng, LEASES));
}

static void revoke_lease(applier_rig_t *rig, prng_t *prng, buf_t *request)
{
    (void)rig;
    buf_field_u64(request, PB_LEASE_REVOKE_REQUEST_ID, 1 + prng_below(prng, LEASES));
}

static void compact(applier_rig_t *rig, prng_t *prng, buf_t *request)
{
    buf_field_u64(request, PB_COMPACTION_REQUEST_REVISION, 1 + prng_below(prng, rig->index / 4 + 1));
}

/* For adding and deleting both users and roles. */
static void one_name(applier_rig_t *rig, prng_t *prng, buf_t *request)
{
    (void)rig;
    add_name(request, PB_AUTH_REQUEST_NAME, prng, NAMES);
}

static void user_and_role(applier_rig_t *rig, prng_t *prng, buf_t *request)
{
    one_name(rig, prng, request);
    add_name(request, PB_AUTH_REQUEST_SECOND, prng, NAMES);
}

static void grant_permission(applier_rig_t *rig, prng_t *prng, buf_t *request)
{
    buf_t permission = {0};
    one_name(rig, prng, request);
    add_name(&permission, PB_AUTH_PERMISSION_KEY, prng, KEYS);
    buf_field_bytes(request, PB_AUTH_ROLE_GRANT_PERMISSION_REQUEST_PERM, buf_slice(&permission));
    buf_deinit(&permission);
}

static const struct {
    uint32_t op;
    unsigned percent;
    generator_t *generate;
} mix[] = {
    {OP_PUT, 60, put},
    {OP_DELETE_RANGE, 8, delete_range},
    {OP_LEASE_GRANT, 8, grant_lease},
    {OP_LEASE_REVOKE, 3, revoke_lease},
    {OP_COMPACTION, 2, compact},
    {OP_USER_ADD, 3, one_name},
    {OP_USER_DELETE, 1, one_name},
    {OP_ROLE_ADD, 3, one_name},
    {OP_ROLE_DELETE, 1, one_name},
    {OP_USER_GRANT_ROLE, 5, user_and_role},
    {OP_USER_REVOKE_ROLE, 2, user_and_role},
    {OP_ROLE_GRANT_PERMISSION, 4, grant_permission},
};
enum { KINDS = sizeof mix / sizeof *mix };

/* Adds one random request to the rig's batch, and returns its position in `mix`. */
static size_t add_random_request(applier_rig_t *rig, prng_t *prng)
{
    size_t kind = 0;
    for (uint64_t roll = prng_below(prng, 100); roll >= mix[kind].percent; kind++) {
        roll -= mix[kind].percent;
    }
    buf_t request = {0};
    mix[kind].generate(rig, prng, &request);
    rig_add_request_of(rig, RIG_ORIGIN, mix[kind].op, buf_slice(&request));
    buf_deinit(&request);
    return kind;
}

/* Sends the batch, and counts the requests of each kind that succeeded. `kinds` is indexed by request id. */
static void apply_batch(applier_rig_t *rig, const size_t *kinds, size_t succeeded[KINDS])
{
    rig_send(rig);
    actor_id_t to = ACTOR_NONE;
    for (msg_t *msg = NULL; (msg = core_test_take(&rig->test, &to)); msg_free(&msg)) {
        for (size_t i = 0; msg->kind == MSG_RESULT && i < msg->u.result.count; i++) {
            const result_t *result = &msg->u.result.items[i];
            succeeded[kinds[result->req_id]] += result->error == API_NONE;
        }
    }
    assert_null(outbox_fatal_text(rig->test.outbox));
    rig->test.now_us += RIG_SLEEP_US; /* lets compaction take its next step */
}

static buf_t all_rows(applier_rig_t *rig)
{
    buf_t rows = {0};
    kv_iter_t *iter = kv_iter_new(kv_latest(rig_kv(rig)));
    for (iter->ops->seek(iter, slice_str("\x01")); iter->ops->valid(iter); iter->ops->next(iter)) {
        buf_field_bytes(&rows, PB_KEY_VALUE_KEY, iter->ops->key(iter));
        buf_field_bytes(&rows, PB_KEY_VALUE_VALUE, iter->ops->value(iter));
    }
    assert_int_equal(iter->ops->error(iter), 0);
    kv_iter_destroy(&iter);
    return rows;
}

/* Applies the log that `seed` generates to an empty store, and returns the store's rows. */
static buf_t rows_after_log(uint64_t seed, hash_key_t key)
{
    hash_set_key(key);
    applier_rig_t *rig = rig_new(1000);
    buf_t level = {0};
    buf_field_u64(&level, PB_FEATURE_LEVEL_SET_LEVEL, FEATURE_LEVEL);
    rig_add_request_of(rig, 0, OP_FEATURE_LEVEL_SET, buf_slice(&level));
    buf_deinit(&level);
    prng_t prng = {seed};
    size_t kinds[ENTRIES + 2] = {0};
    size_t succeeded[KINDS] = {0};
    for (size_t i = 1; i <= ENTRIES; i++) {
        size_t kind = add_random_request(rig, &prng);
        kinds[rig->request_id] = kind;
        if (prng_below(&prng, 20) == 0 || i == ENTRIES) {
            apply_batch(rig, kinds, succeeded);
        }
    }
    for (size_t kind = 0; kind < KINDS; kind++) {
        assert_true(succeeded[kind] > 0);
    }
    buf_t rows = all_rows(rig);
    rig_destroy(&rig);
    return rows;
}

TEST(one_log_gives_the_same_rows_under_different_hash_keys)
{
    for (uint64_t seed = 1; seed <= 4; seed++) {
        buf_t first = rows_after_log(seed, (hash_key_t){.k0 = 1, .k1 = 2});
        buf_t second = rows_after_log(seed, (hash_key_t){.k0 = 3, .k1 = seed});
        assert_true(first.len > 10000);
        assert_int_equal(first.len, second.len);
        assert_memory_equal(first.data, second.data, first.len);
        buf_deinit(&first);
        buf_deinit(&second);
    }
}
