/* Permission checks, compared with a model that checks every key, and the cases from etcd's security advisories. */
#include <stdlib.h>

#include "base/prng.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "store/mvcc/auth/rights.h"
#include "tests/support/test.h"

enum { REVISION = 7 };

typedef struct {
    kv_t *kv;
    mvcc_t *mvcc;
    uint64_t index;
    shared_t *shared;
} sample_t;

static void begin(sample_t *self)
{
    char *error = NULL;
    *self = (sample_t){.kv = kv_memory_new()};
    assert_int_equal(mvcc_new(&self->mvcc, self->kv, &error), 0);
    mvcc_entry_begin(self->mvcc, ++self->index, 1, 0);
    auth_state_t state = {.is_enabled = true, .revision = REVISION};
    assert_int_equal(mvcc_auth_set_state(self->mvcc, &state), 0);
}

static const rights_t *compile(sample_t *self)
{
    mvcc_entry_end(self->mvcc);
    assert_int_equal(mvcc_commit(self->mvcc), 0);
    shared_unref(&self->shared);
    assert_int_equal(rights_read(kv_latest(self->kv), &self->shared), 0);
    return shared_object(self->shared);
}

static void end(sample_t *self)
{
    shared_unref(&self->shared);
    mvcc_destroy(&self->mvcc);
    kv_close(&self->kv);
}

static void put_role(sample_t *self, const char *name, const auth_permission_t *permissions,
                     size_t count)
{
    auth_role_t role = {.name = slice_str(name)};
    buf_t row = {0};
    for (size_t i = 0; i < count; i++) {
        auth_role_add(&role, &permissions[i]);
    }
    auth_role_encode(&role, &row);
    assert_int_equal(mvcc_auth_put(self->mvcc, AUTH_ROLE, role.name, buf_slice(&row)), 0);
    buf_deinit(&row);
    auth_role_deinit(&role);
}

/* `roles` ends with NULL. */
static void put_user(sample_t *self, const char *name, const char *const *roles)
{
    auth_user_t user = {.name = slice_str(name)};
    buf_t row = {0};
    while (*roles) {
        auth_user_add_role(&user, slice_str(*roles++));
    }
    auth_user_encode(&user, &row);
    assert_int_equal(mvcc_auth_put(self->mvcc, AUTH_USER, user.name, buf_slice(&row)), 0);
    buf_deinit(&row);
    auth_user_deinit(&user);
}

static principal_t user(const char *name)
{
    return (principal_t){.user = slice_str(name), .revision = REVISION};
}

static mvcc_interval_t from(const char *key)
{
    return (mvcc_interval_t){.key = slice_str(key), .range_end = slice("", 1)};
}

static mvcc_interval_t between(const char *key, const char *range_end)
{
    return (mvcc_interval_t){.key = slice_str(key), .range_end = slice_str(range_end)};
}

static api_error_t ask(const rights_t *rights, const char *name, access_t access,
                       mvcc_interval_t keys)
{
    principal_t principal = user(name);
    return rights_check(rights, &principal, access, &keys);
}

/* ---- the model ---- */

enum { LETTERS = 3, LEN_MAX = 2, KEYS = 1 + 3 + 9 + 27 + 1 };
static const uint8_t letters[LETTERS] = {0, 'a', 0xfe};

/* Every gap between intervals contains one of these keys, namely the end of the preceding interval. */
static size_t all_keys(uint8_t keys[KEYS][LEN_MAX + 1], slice_t out[KEYS])
{
    size_t count = 0;
    out[count++] = slice(keys[0], 0);
    for (size_t i = 0; out[i].len <= LEN_MAX; i++) {
        for (size_t letter = 0; letter < LETTERS; letter++) {
            memcpy(keys[count], out[i].data, out[i].len);
            keys[count][out[i].len] = letters[letter];
            out[count] = slice(keys[count], out[i].len + 1);
            count++;
        }
    }
    out[count++] = slice("\xff", 1); /* greater than all range ends */
    return count;
}

static bool is_in(slice_t key, slice_t begin, slice_t range_end)
{
    if (range_end.len == 0) {
        return slice_equal(key, begin);
    }
    bool is_open = range_end.len == 1 && range_end.data[0] == 0;
    return slice_compare(key, begin) >= 0 && (is_open || slice_compare(key, range_end) < 0);
}

static bool model_allows(const auth_permission_t *permissions, size_t count, access_t access,
                         const mvcc_interval_t *asked)
{
    uint8_t bytes[KEYS][LEN_MAX + 1];
    slice_t keys[KEYS];
    size_t key_count = all_keys(bytes, keys);
    for (size_t i = 1; i < key_count; i++) {
        if (!is_in(keys[i], asked->key, asked->range_end)) {
            continue;
        }
        bool granted = false;
        for (size_t j = 0; j < count; j++) {
            bool is_kind =
                permissions[j].type == PERMISSION_READWRITE ||
                permissions[j].type == (access == ACCESS_READ ? PERMISSION_READ : PERMISSION_WRITE);
            granted = granted ||
                      (is_kind && is_in(keys[i], permissions[j].key, permissions[j].range_end));
        }
        if (!granted) {
            return false;
        }
    }
    return true;
}

static slice_t some_key(prng_t *prng, uint8_t *out, size_t len_min)
{
    size_t len = len_min + prng_below(prng, LEN_MAX + 1 - len_min);
    for (size_t i = 0; i < len; i++) {
        out[i] = letters[prng_below(prng, LETTERS)];
    }
    return slice(out, len);
}

static bool is_empty(slice_t key, slice_t range_end)
{
    bool is_open = range_end.len == 1 && range_end.data[0] == 0;
    return range_end.len && !is_open && slice_compare(key, range_end) >= 0;
}

enum { ROLES = 4 };

/* Divides the permissions among the roles of the user "u". Role i has those from ends[i - 1] to ends[i]. */
static void put_roles(sample_t *self, prng_t *prng, const auth_permission_t *grants, size_t count,
                      size_t ends[ROLES])
{
    static const char *const names[] = {"a", "b", "c", "d", "missing", NULL};
    for (size_t i = 0, begin = 0; i < ROLES; begin = ends[i++]) {
        ends[i] = i == ROLES - 1 ? count : begin + prng_below(prng, (count - begin) / 2 + 1);
        put_role(self, names[i], grants + begin, ends[i] - begin);
    }
    put_user(self, "u", names);
    put_role(self, "other", &(auth_permission_t){PERMISSION_READWRITE, slice("", 1), slice("", 1)},
             1);
    put_user(self, "t", (const char *[]){"a", "other", NULL});
}

static bool one_role_allows(const auth_permission_t *grants, const size_t ends[ROLES],
                            access_t access, const mvcc_interval_t *keys)
{
    for (size_t i = 0, begin = 0; i < ROLES; begin = ends[i++]) {
        if (model_allows(grants + begin, ends[i] - begin, access, keys)) {
            return true;
        }
    }
    return false;
}

TEST(a_request_needs_each_of_its_keys)
{
    enum { ROUNDS = 1000, QUESTIONS = 60, GRANTS_MAX = 12 };
    prng_t prng = {.state = 18};
    uint8_t bytes[GRANTS_MAX][2][LEN_MAX];
    size_t allowed = 0, only_together = 0;
    for (int round = 0; round < ROUNDS; round++) {
        auth_permission_t grants[GRANTS_MAX];
        size_t count = prng_below(&prng, GRANTS_MAX + 1);
        for (size_t i = 0; i < count; i++) {
            grants[i] = (auth_permission_t){.type = prng_below(&prng, 3),
                                            .key = some_key(&prng, bytes[i][0], 1),
                                            .range_end = some_key(&prng, bytes[i][1], 0)};
        }
        sample_t sample;
        begin(&sample);
        size_t ends[ROLES];
        put_roles(&sample, &prng, grants, count, ends);
        const rights_t *rights = compile(&sample);
        for (int i = 0; i < QUESTIONS; i++) {
            uint8_t key[LEN_MAX];
            uint8_t range_end[LEN_MAX];
            mvcc_interval_t keys = {.key = some_key(&prng, key, 1),
                                    .range_end = some_key(&prng, range_end, 0)};
            access_t access = prng_below(&prng, 2) ? ACCESS_READ : ACCESS_WRITE;
            if (!is_empty(keys.key, keys.range_end)) {
                bool may = ask(rights, "u", access, keys) == API_NONE;
                assert_int_equal(may, model_allows(grants, count, access, &keys));
                allowed += may;
                only_together += may && !one_role_allows(grants, ends, access, &keys);
            }
        }
        end(&sample);
    }
    assert_in_range(allowed, ROUNDS * QUESTIONS / 10, ROUNDS * QUESTIONS * 9 / 10);
    assert_true(only_together > ROUNDS / 4);
}

/* ---- users ---- */

static void put_usual(sample_t *self)
{
    auth_permission_t reader[] = {
        {PERMISSION_READ, slice_str("a"), slice_str("c")},
        {PERMISSION_WRITE, slice_str("k"), slice_str("")},
    };
    auth_permission_t writer[] = {{PERMISSION_WRITE, slice_str("a"), slice_str("c")}};
    begin(self);
    put_role(self, "reader", reader, 2);
    put_role(self, "writer", writer, 1);
    put_user(self, "root", (const char *[]){"root", NULL});
    put_user(self, "eve", (const char *[]){"reader", NULL});
    put_user(self, "ada", (const char *[]){"reader", "writer", NULL});
}

TEST(errors_have_the_same_precedence_as_in_etcd)
{
    sample_t sample;
    put_usual(&sample);
    const rights_t *rights = compile(&sample);
    assert_true(rights_auth_is_enabled(rights));
    assert_int_equal(rights_revision(rights), REVISION);
    principal_t nobody = {0};
    principal_t old = user("eve");
    old.revision--;
    mvcc_interval_t keys = between("a", "b");
    assert_int_equal(rights_check(rights, &nobody, ACCESS_READ, &keys), API_USER_EMPTY);
    assert_int_equal(rights_check(rights, &old, ACCESS_READ, &keys), API_AUTH_OLD_REVISION);
    assert_int_equal(ask(rights, "eve", ACCESS_READ, keys), API_NONE);
    assert_int_equal(ask(rights, "eve", ACCESS_WRITE, keys), API_PERMISSION_DENIED);
    assert_int_equal(ask(rights, "mallory", ACCESS_READ, keys), API_PERMISSION_DENIED);
    assert_int_equal(ask(rights, "root", ACCESS_WRITE, from("a")), API_NONE);

    principal_t root = user("root");
    principal_t eve = user("eve");
    principal_t unknown = user("mallory");
    assert_int_equal(rights_check_root(rights, &nobody), API_USER_EMPTY);
    assert_int_equal(rights_check_root(rights, &unknown), API_USER_NOT_FOUND);
    assert_int_equal(rights_check_root(rights, &eve), API_PERMISSION_DENIED);
    assert_int_equal(rights_check_root(rights, &root), API_NONE);
    assert_true(rights_has_role(rights, slice_str("eve"), slice_str("reader")));
    assert_false(rights_has_role(rights, slice_str("eve"), slice_str("read")));
    assert_false(rights_has_role(rights, slice_str("mallory"), slice_str("reader")));
    end(&sample);
}

TEST(without_authentication_everybody_may_do_everything)
{
    sample_t sample;
    put_usual(&sample);
    assert_int_equal(mvcc_auth_set_state(sample.mvcc, &(auth_state_t){.revision = REVISION}), 0);
    const rights_t *rights = compile(&sample);
    principal_t nobody = {0};
    mvcc_interval_t keys = from("a");
    assert_false(rights_auth_is_enabled(rights));
    assert_int_equal(rights_check(rights, &nobody, ACCESS_WRITE, &keys), API_NONE);
    assert_int_equal(rights_check_root(rights, &nobody), API_NONE);
    assert_int_equal(rights_check_authenticated(rights, &nobody), API_NONE);
    assert_int_equal(rights_check_lease(rights, &nobody, ACCESS_WRITE, kv_latest(sample.kv), 1), 0);
    end(&sample);
}

TEST(an_empty_interval_is_checked_by_its_first_key)
{
    sample_t sample;
    put_usual(&sample);
    const rights_t *rights = compile(&sample);
    assert_int_equal(ask(rights, "eve", ACCESS_READ, between("b", "aa")), API_NONE);
    assert_int_equal(ask(rights, "eve", ACCESS_READ, between("x", "b")), API_PERMISSION_DENIED);
    end(&sample);
}

TEST(a_malformed_user_row_is_corruption)
{
    sample_t sample;
    put_usual(&sample);
    assert_int_equal(mvcc_auth_put(sample.mvcc, AUTH_USER, slice_str("x"), slice_str("\x0a\x7f")),
                     0);
    mvcc_entry_end(sample.mvcc);
    assert_int_equal(mvcc_commit(sample.mvcc), 0);
    assert_int_equal(rights_read(kv_latest(sample.kv), &sample.shared), KV_ECORRUPT);
    assert_null(sample.shared);
    end(&sample);
}

/* ---- etcd's security advisories ---- */

/* GHSA-xg4h-6gfc-h4m8 */
TEST(access_to_one_key_does_not_cover_the_keys_after_it)
{
    sample_t sample;
    auth_permission_t one[] = {{PERMISSION_READ, slice_str("k"), slice_str("")}};
    begin(&sample);
    put_role(&sample, "one", one, 1);
    put_user(&sample, "eve", (const char *[]){"one", NULL});
    const rights_t *rights = compile(&sample);
    assert_int_equal(ask(rights, "eve", ACCESS_READ, between("k", "")), API_NONE);
    assert_int_equal(ask(rights, "eve", ACCESS_READ, from("k")), API_PERMISSION_DENIED);
    end(&sample);
}

static ProtobufCBinaryData pb(const char *text)
{
    return (ProtobufCBinaryData){.data = (uint8_t *)(uintptr_t)text, .len = strlen(text)};
}

/* Checks an otherwise empty transaction whose failure branch has a nested transaction with this operation. */
static int ask_nested(const sample_t *sample, const char *name, Etcdserverpb__RequestOp *op)
{
    Etcdserverpb__TxnRequest inner = ETCDSERVERPB__TXN_REQUEST__INIT;
    inner.n_success = 1;
    inner.success = &op;
    Etcdserverpb__RequestOp nested = ETCDSERVERPB__REQUEST_OP__INIT;
    nested.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN;
    nested.request_txn = &inner;
    Etcdserverpb__RequestOp *nested_p = &nested;
    Etcdserverpb__TxnRequest outer = ETCDSERVERPB__TXN_REQUEST__INIT;
    outer.n_failure = 1;
    outer.failure = &nested_p;
    principal_t principal = user(name);
    return rights_check_txn(shared_object(sample->shared), &principal, kv_latest(sample->kv), &outer);
}

/* GHSA-rfx7-8w68-q57q, CVE-2026-33343 */
TEST(a_transaction_in_a_transaction_is_checked)
{
    sample_t sample;
    put_usual(&sample);
    (void)compile(&sample);
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = pb("b");
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    op.request_range = &range;
    assert_int_equal(ask_nested(&sample, "eve", &op), API_NONE);
    range.range_end = pb("d");
    assert_int_equal(ask_nested(&sample, "eve", &op), API_PERMISSION_DENIED);

    Etcdserverpb__DeleteRangeRequest delete = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    delete.key = pb("k");
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    op.request_delete_range = &delete;
    assert_int_equal(ask_nested(&sample, "eve", &op), API_NONE);
    delete.prev_kv = true;
    assert_int_equal(ask_nested(&sample, "eve", &op), API_PERMISSION_DENIED);
    end(&sample);
}

TEST(a_comparison_is_a_read)
{
    sample_t sample;
    put_usual(&sample);
    (void)compile(&sample);
    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT;
    Etcdserverpb__Compare *compare_p = &compare;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.n_compare = 1;
    txn.compare = &compare_p;
    principal_t eve = user("eve");
    compare.key = pb("a");
    assert_int_equal(rights_check_txn(shared_object(sample.shared), &eve, NULL, &txn), API_NONE);
    compare.key = pb("k");
    assert_int_equal(rights_check_txn(shared_object(sample.shared), &eve, NULL, &txn),
                     API_PERMISSION_DENIED);
    end(&sample);
}

static void attach(sample_t *self, int64_t lease, const char *key)
{
    mvcc_put_t put = {.key = slice_str(key), .lease = lease};
    bool existed = false;
    assert_int_equal(mvcc_put(self->mvcc, &put, NULL, &existed), 0);
}

/* GHSA-x35m-3gp4-4fh5, CVE-2026-44283 */
TEST(a_put_in_a_transaction_needs_its_previous_value_and_its_lease)
{
    enum { OWN = 1, SHARED = 2 };
    sample_t sample;
    put_usual(&sample);
    assert_int_equal(mvcc_lease_grant(sample.mvcc, OWN, 60), 0);
    assert_int_equal(mvcc_lease_grant(sample.mvcc, SHARED, 60), 0);
    attach(&sample, OWN, "k");
    attach(&sample, SHARED, "k");
    attach(&sample, SHARED, "x");
    attach(&sample, OWN, "k");
    (void)compile(&sample);
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = pb("k");
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    op.request_put = &put;
    put.lease = OWN;
    assert_int_equal(ask_nested(&sample, "eve", &op), API_NONE);
    put.lease = SHARED;
    assert_int_equal(ask_nested(&sample, "eve", &op), API_PERMISSION_DENIED);
    assert_int_equal(ask_nested(&sample, "root", &op), API_NONE);
    put.lease = 0;
    put.prev_kv = true;
    assert_int_equal(ask_nested(&sample, "eve", &op), API_PERMISSION_DENIED);
    end(&sample);
}

TEST(the_keys_of_a_lease_may_be_granted_by_different_roles)
{
    enum { LEASE = 5 };
    static const char *const keys[] = {"a", "b", "c", "d", "e"};
    auth_permission_t outer[] = {{PERMISSION_WRITE, slice_str("a"), slice_str("b")},
                                 {PERMISSION_WRITE, slice_str("c"), slice_str("e")}};
    auth_permission_t inner[] = {{PERMISSION_WRITE, slice_str("b"), slice_str("d")}};
    for (size_t count = 4; count <= 5; count++) {
        sample_t sample;
        begin(&sample);
        put_role(&sample, "outer", outer, 2);
        put_role(&sample, "inner", inner, 1);
        put_user(&sample, "ada", (const char *[]){"inner", "outer", NULL});
        assert_int_equal(mvcc_lease_grant(sample.mvcc, LEASE, 60), 0);
        for (size_t i = 0; i < count; i++) {
            attach(&sample, LEASE, keys[i]);
        }
        const rights_t *rights = compile(&sample);
        principal_t ada = user("ada");
        assert_int_equal(
            rights_check_lease(rights, &ada, ACCESS_WRITE, kv_latest(sample.kv), LEASE),
            count == 4 ? API_NONE : API_PERMISSION_DENIED);
        end(&sample);
    }
}

/* GHSA-3p4g-rcw5-8298, CVE-2023-32082 */
TEST(listing_the_keys_of_a_lease_needs_read_access_to_all_of_them)
{
    enum { LEASE = 5, LAST = 9 };
    sample_t sample;
    put_usual(&sample);
    assert_int_equal(mvcc_lease_grant(sample.mvcc, LEASE, 60), 0);
    assert_int_equal(mvcc_lease_grant(sample.mvcc, LAST, 60), 0);
    attach(&sample, LEASE, "a");
    attach(&sample, LEASE, "ab");
    attach(&sample, LEASE, "b");
    attach(&sample, LAST, "b");
    attach(&sample, LAST, "c");
    const rights_t *rights = compile(&sample);
    const kv_reader_t *reader = kv_latest(sample.kv);
    principal_t ada = user("ada");
    principal_t nobody = {0};
    assert_int_equal(rights_check_lease(rights, &ada, ACCESS_READ, reader, LEASE), API_NONE);
    assert_int_equal(rights_check_lease(rights, &ada, ACCESS_WRITE, reader, LEASE), API_NONE);
    assert_int_equal(rights_check_lease(rights, &ada, ACCESS_READ, reader, LAST),
                     API_PERMISSION_DENIED);
    assert_int_equal(rights_check_lease(rights, &nobody, ACCESS_READ, reader, LEASE),
                     API_USER_EMPTY);
    principal_t root = user("root");
    /* a signed token that predates the last change, as for other root-only calls */
    root.revision--;
    assert_int_equal(rights_check_lease(rights, &root, ACCESS_READ, reader, LAST), API_NONE);
    ada.revision--;
    assert_int_equal(rights_check_lease(rights, &ada, ACCESS_READ, reader, LEASE),
                     API_AUTH_OLD_REVISION);
    end(&sample);
}

TEST(listing_all_leases_needs_read_access_to_every_attached_key)
{
    /* The forbidden key: none, the last of a large lease, in a later small lease, or in the last possible lease. */
    static const int64_t leases[] = {0, 5, 6, -1};
    for (size_t i = 0; i < sizeof leases / sizeof *leases; i++) {
        sample_t sample;
        put_usual(&sample);
        for (size_t k = 1; k < sizeof leases / sizeof *leases; k++) {
            assert_int_equal(mvcc_lease_grant(sample.mvcc, leases[k], 60), 0);
        }
        for (char key[] = "a0"; key[1] < 'z'; key[1]++) {
            attach(&sample, key[1] % 2 ? 5 : -1, key);
        }
        attach(&sample, 6, "b");
        attach(&sample, leases[i], "c");
        principal_t ada = user("ada");
        const rights_t *rights = compile(&sample);
        assert_int_equal(rights_check_all_leases(rights, &ada, ACCESS_READ, kv_latest(sample.kv)),
                         leases[i] ? API_PERMISSION_DENIED : API_NONE);
        end(&sample);
    }
}

/* GHSA-q8m4-xhhv-38mg, CVE-2026-33413 */
TEST(calls_open_to_any_user_still_need_authentication)
{
    sample_t sample;
    put_usual(&sample);
    const rights_t *rights = compile(&sample);
    principal_t nobody = {0};
    principal_t eve = user("eve");
    assert_int_equal(rights_check_authenticated(rights, &nobody), API_USER_EMPTY);
    assert_int_equal(rights_check_authenticated(rights, &eve), API_NONE);
    end(&sample);
}

/* ---- sharing ---- */

static bool is_shared(const sample_t *sample, uint64_t revision)
{
    shared_t *found = rights_find_shared(sample->kv, revision);
    assert_true(!found || rights_revision(shared_object(found)) == revision);
    bool is_found = found != NULL;
    shared_unref(&found);
    return is_found;
}

static void share(sample_t *sample, auth_state_t state)
{
    mvcc_entry_begin(sample->mvcc, ++sample->index, 1, 0);
    assert_int_equal(mvcc_auth_set_state(sample->mvcc, &state), 0);
    compile(sample);
    rights_share(sample->kv, sample->shared);
}

TEST(the_store_shares_the_last_two_rights_if_they_are_enforced)
{
    sample_t sample;
    begin(&sample);
    compile(&sample);
    assert_false(is_shared(&sample, REVISION));
    for (uint64_t revision = 1; revision <= 3; revision++) {
        share(&sample, (auth_state_t){.is_enabled = true, .revision = revision});
    }
    assert_true(!is_shared(&sample, 1) && is_shared(&sample, 2) && is_shared(&sample, 3));
    share(&sample, (auth_state_t){.revision = 4});
    assert_true(is_shared(&sample, 3) && !is_shared(&sample, 4));
    end(&sample);
}

TEST(compiled_rights_know_the_size_that_measuring_finds)
{
    sample_t sample;
    begin(&sample);
    put_role(&sample, "role", &(auth_permission_t){.key = slice_str("a"), .range_end = slice_str("b")}, 1);
    put_user(&sample, "user", (const char *[]){"role", NULL});
    rights_size_t known = rights_size(compile(&sample)), measured = {0};
    assert_int_equal(rights_measure(kv_latest(sample.kv), &measured), 0);
    assert_true(measured.compiled_bytes > 0 && measured.stored_bytes > 0);
    assert_int_equal(known.compiled_bytes, measured.compiled_bytes);
    assert_int_equal(known.stored_bytes, measured.stored_bytes);
    end(&sample);
}
