/* Tests a secured worker's list of callers. */
#include "base/prng.h"
#include "client/native/workers/client_callers.h"
#include "messages/field_numbers.h"
#include "tests/support/test.h"

enum { CALLERS = 8 };

/* Appends a random caller. Its expected user is empty if the entry is invalid. */
static client_caller_t add_caller(prng_t *prng, buf_t *response)
{
    uint8_t key[CURVE_KEY_BYTES + 1];
    char user[LIMIT_CREDENTIAL_USER_BYTES + 4];
    for (size_t i = 0; i < sizeof user; i++) {
        key[i % sizeof key] = (uint8_t)prng_next(prng);
        user[i] = (char)prng_next(prng);
    }
    size_t key_len = CURVE_KEY_BYTES - 1 + prng_below(prng, 3);
    size_t user_len = prng_below(prng, sizeof user);
    buf_t entry = {0};
    buf_field_bytes(&entry, PB_NATIVE_CALLER_CURVE_KEY, slice(key, key_len));
    buf_field_bytes(&entry, PB_NATIVE_CALLER_USER, slice(user, user_len));
    buf_field_bytes(response, PB_NATIVE_CALLERS_RESPONSE_CALLERS, buf_slice(&entry));
    buf_deinit(&entry);
    client_caller_t expected = {0};
    curve_key_encode(key, expected.key);
    if (key_len == CURVE_KEY_BYTES && user_len <= LIMIT_CREDENTIAL_USER_BYTES &&
        !memchr(user, 0, user_len)) {
        memcpy(expected.user, user, user_len);
    }
    return expected;
}

TEST(the_list_has_exactly_the_valid_callers_of_the_last_complete_response)
{
    static const uint8_t unchanged[] = {PB_NATIVE_CALLERS_RESPONSE_IS_UNCHANGED << 3, 1};
    prng_t prng = {1};
    client_callers_t callers = {0};
    for (int round = 0; round < 1000; round++) {
        buf_t response = {0};
        client_caller_t expected[CALLERS];
        size_t n = prng_below(&prng, CALLERS + 1);
        buf_field_bytes(&response, PB_NATIVE_CALLERS_RESPONSE_DIGEST, slice(&round, sizeof round));
        for (size_t i = 0; i < n; i++) {
            expected[i] = add_caller(&prng, &response);
        }
        assert_true(client_callers_apply(&callers, buf_slice(&response)));
        assert_false(client_callers_apply(&callers, slice(response.data, response.len - 1)));
        assert_true(client_callers_apply(&callers, slice(unchanged, sizeof unchanged)));
        size_t valid = 0;
        for (size_t i = 0; i < n; i++) {
            const client_caller_t *found = client_callers_find(&callers, expected[i].key);
            assert_string_equal(found ? found->user : "", expected[i].user);
            valid += expected[i].user[0] != 0;
        }
        assert_int_equal(callers.n, valid);
        assert_null(client_callers_find(&callers, NULL));
        assert_true(slice_equal(buf_slice(&callers.digest), slice(&round, sizeof round)));
        buf_deinit(&response);
    }
    client_callers_deinit(&callers);
}
