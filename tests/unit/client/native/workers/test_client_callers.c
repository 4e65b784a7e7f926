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

static bool apply(client_callers_t *callers, slice_t response)
{
    return client_callers_refresh(callers, &(client_call_t){.answer = response}, 0).is_current;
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
        assert_true(apply(&callers, buf_slice(&response)));
        assert_false(apply(&callers, slice(response.data, response.len - 1)));
        assert_true(apply(&callers, slice(unchanged, sizeof unchanged)));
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

/* A step is a response in some history, and how the worker must react. tests/python/test_guard.py matches. */
typedef enum { ACCEPTS, KEEPS_LIST, ADMITS_NOBODY, WARNS, STOPS } reaction_t;
typedef struct {
    uint64_t history_changes;
    grpc_code_t code;
    reaction_t reaction;
} step_t;

static void expect(const step_t *steps, size_t n)
{
    buf_t entry = {0}, response = {0};
    buf_field_bytes(&entry, PB_NATIVE_CALLER_CURVE_KEY,
                    slice((uint8_t[CURVE_KEY_BYTES]){0}, CURVE_KEY_BYTES));
    buf_field_bytes(&entry, PB_NATIVE_CALLER_USER, slice_str("shop"));
    buf_field_bytes(&response, PB_NATIVE_CALLERS_RESPONSE_CALLERS, buf_slice(&entry));
    client_callers_t callers = {0};
    for (const step_t *step = steps; step < steps + n; step++) {
        const client_call_t call = {.code = step->code, .answer = buf_slice(&response)};
        client_callers_outcome_t outcome =
            client_callers_refresh(&callers, &call, step->history_changes);
        reaction_t reaction = outcome.is_current ? ACCEPTS
                              : outcome.is_final ? STOPS
                              : outcome.missing  ? WARNS
                              : callers.n        ? KEEPS_LIST
                                                 : ADMITS_NOBODY;
        assert_int_equal(reaction, step->reaction);
        assert_true(reaction != WARNS || callers.n == 1);
    }
    client_callers_deinit(&callers);
    buf_deinit(&entry);
    buf_deinit(&response);
}

TEST(a_first_refusal_is_final)
{
    expect((step_t[]){{1, GRPC_UNAVAILABLE, ADMITS_NOBODY}, {2, GRPC_UNAUTHENTICATED, STOPS}}, 2);
    expect((step_t[]){{0, GRPC_FAILED_PRECONDITION, STOPS}}, 1);
}

TEST(a_later_refusal_is_final_only_in_the_history_that_accepted_the_worker)
{
    static const step_t steps[] = {
        {0, GRPC_OK, ACCEPTS},
        {0, GRPC_UNAVAILABLE, KEEPS_LIST},
        {0, GRPC_FAILED_PRECONDITION, KEEPS_LIST},
        {1, GRPC_UNAVAILABLE, KEEPS_LIST},
        {1, GRPC_UNAUTHENTICATED, WARNS},
        {1, GRPC_PERMISSION_DENIED, KEEPS_LIST},
        {2, GRPC_FAILED_PRECONDITION, WARNS},
        {3, GRPC_OK, ACCEPTS},
        {3, GRPC_UNAUTHENTICATED, STOPS},
    };
    expect(steps, sizeof steps / sizeof *steps);
}

TEST(a_history_that_keeps_refusing_ends_the_list)
{
    enum { LAST = CLIENT_CALLERS_REFUSALS_MAX };
    step_t steps[LAST + 2] = {{0, GRPC_OK, ACCEPTS}, {1, GRPC_UNAUTHENTICATED, WARNS}};
    for (size_t i = 2; i <= LAST; i++) {
        steps[i] = (step_t){1, GRPC_UNAUTHENTICATED, i < LAST ? KEEPS_LIST : ADMITS_NOBODY};
    }
    steps[LAST + 1] = (step_t){2, GRPC_OK, ACCEPTS};
    expect(steps, LAST + 2);
}
