/* Fuzzes the user and role rows that an etcd database may contain. A row that parses must survive a round trip and must
 * be usable for computing permissions. Also checks the round trip of base64, which encodes passwords. */
#include <assert.h>
#include <stdint.h>

#include "base/encoding/base64.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "store/mvcc/auth/rights.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

static void check_again(const buf_t *first, const buf_t *second)
{
    assert(slice_equal(buf_slice(first), buf_slice(second)));
}

static void check_user(slice_t row)
{
    buf_t written[2] = {{0}, {0}};
    auth_user_t user;
    int rc = auth_user_decode(row, &user);
    if (rc == 0) {
        auth_user_encode(&user, &written[0]);
        auth_user_t again;
        rc = auth_user_decode(buf_slice(&written[0]), &again);
        assert(rc == 0);
        auth_user_encode(&again, &written[1]);
        check_again(&written[0], &written[1]);
        auth_user_deinit(&again);
    }
    auth_user_deinit(&user);
    buf_deinit(&written[0]);
    buf_deinit(&written[1]);
}

static void check_base64(slice_t text)
{
    buf_t bytes = {0};
    buf_t again = {0};
    buf_t same = {0};
    if (base64_decode(text, &bytes) == 0) {
        base64_encode(buf_slice(&bytes), &again);
        int rc = base64_decode(buf_slice(&again), &same);
        assert(rc == 0 && again.len == text.len);
        check_again(&bytes, &same);
    }
    buf_deinit(&bytes);
    buf_deinit(&again);
    buf_deinit(&same);
}

/* Computes the permissions of a single user whose role is stored in `row`. */
static void check_rights(slice_t row)
{
    enum { REVISION = 2 };
    char *error = NULL;
    mvcc_t *mvcc = NULL;
    shared_t *rights = NULL;
    auth_role_t role;
    kv_t *kv = kv_memory_new();
    int rc = mvcc_new(&mvcc, kv, &error);
    mvcc_entry_begin(mvcc, 1, 1, 0);
    rc = rc ? rc : mvcc_auth_put(mvcc, AUTH_USER, slice_str("u"), slice_str("\x1a\x01r"));
    rc = rc ? rc : mvcc_auth_put(mvcc, AUTH_ROLE, slice_str("r"), row);
    rc = rc ? rc : mvcc_auth_set_state(mvcc, &(auth_state_t){true, REVISION});
    assert(rc == 0);
    int expected = auth_role_decode(row, &role);
    rc = rights_read(mvcc_reader(mvcc), &rights);
    assert(rc == expected);
    for (size_t i = 0; rc == 0 && i < role.permission_count; i++) {
        const auth_permission_t *permission = &role.permissions[i];
        mvcc_interval_t keys = {.key = permission->key};
        principal_t who = {.user = slice_str("u"), .revision = REVISION};
        bool may = rights_check(shared_object(rights), &who, ACCESS_READ, &keys) == API_NONE;
        bool is_single = permission->range_end.len == 0 && permission->key.len;
        assert(may || !is_single || permission->type % 2 || permission->type > 2);
    }
    auth_role_deinit(&role);
    shared_unref(&rights);
    mvcc_entry_end(mvcc);
    mvcc_destroy(&mvcc);
    kv_close(&kv);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    check_user(slice(data, len));
    check_base64(slice(data, len));
    check_rights(slice(data, len));
    return 0;
}
