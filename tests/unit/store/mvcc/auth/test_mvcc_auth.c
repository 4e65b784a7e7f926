/* Stored users and roles are read back unchanged and in order. */
#include "base/buf.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "tests/support/test.h"

static int list(void *context, slice_t name, slice_t value)
{
    buf_t *out = context;
    buf_append(out, name.data, name.len);
    buf_byte(out, '=');
    buf_append(out, value.data, value.len);
    buf_byte(out, ' ');
    return 0;
}

static void expect(const kv_reader_t *reader, auth_kind_t kind, const char *expected)
{
    buf_t out = {0};
    assert_int_equal(mvcc_auth_each(reader, kind, list, &out), 0);
    assert_true(slice_equal(buf_slice(&out), slice_str(expected)));
    buf_deinit(&out);
}

static void put(mvcc_t *mvcc, auth_kind_t kind, const char *name, const char *value)
{
    assert_int_equal(mvcc_auth_put(mvcc, kind, slice_str(name), slice_str(value)), 0);
}

TEST(users_and_roles_are_listed_separately_and_in_order)
{
    kv_t *kv = kv_memory_new();
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    auth_state_t auth = {.is_enabled = true};
    assert_int_equal(mvcc_new(&mvcc, kv, &error), 0);
    assert_int_equal(mvcc_auth_state(kv_latest(kv), &auth), 0);
    assert_true(!auth.is_enabled && auth.revision == 0);
    expect(kv_latest(kv), AUTH_USER, "");
    mvcc_entry_begin(mvcc, 1, 1, 0);
    put(mvcc, AUTH_USER, "root", "first");
    put(mvcc, AUTH_USER, "", "nobody");
    put(mvcc, AUTH_USER, "alice", "a");
    put(mvcc, AUTH_ROLE, "reader", "r");
    put(mvcc, AUTH_USER, "root", "");
    assert_int_equal(
        mvcc_auth_set_state(mvcc, &(auth_state_t){.is_enabled = true, .revision = 1ull << 63}), 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    expect(kv_latest(kv), AUTH_USER, "=nobody alice=a root= ");
    expect(kv_latest(kv), AUTH_ROLE, "reader=r ");
    assert_int_equal(mvcc_auth_state(kv_latest(kv), &auth), 0);
    assert_true(auth.is_enabled && auth.revision == 1ull << 63);
    mvcc_destroy(&mvcc);
    kv_close(&kv);
}
