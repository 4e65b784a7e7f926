/* tokens: the expiry of JWTs, and the number of simple tokens. test_api_access.c covers their use. */
#include "actors/gateway/api/tokens.h"
#include "tests/support/test.h"

enum { SECOND_MS = 1000, EXPIRES_S = 1800000000 };

static uint64_t read_clock_ms(void *context)
{
    return *(uint64_t *)context;
}

/* The machine may start with a wrong clock that is corrected later. */
TEST(a_jwt_expires_by_the_wall_clock)
{
    uint64_t wall_ms = (EXPIRES_S - 1) * (uint64_t)SECOND_MS;
    char *error = NULL;
    tokens_cfg_t cfg = {.clock = {.read_ms = read_clock_ms, .context = &wall_ms}};
    int rc = jwt_key_new(&cfg.key, "HS256", slice_str("a secret of 32 bytes, or longer."),
                         slice(NULL, 0), &error);
    assert_int_equal(rc, 0);
    tokens_t *tokens = tokens_new(&cfg);
    buf_t token = {0};
    const jwt_claims_t claims = {.user = slice_str("alice"), .revision = 3, .expires_s = EXPIRES_S};
    assert_int_equal(jwt_sign(cfg.key, &claims, &token), 0);
    token_owner_t owner = tokens_find(tokens, buf_slice(&token), 5);
    assert_true(slice_equal(bytes_slice(owner.user), claims.user));
    assert_int_equal(owner.revision, 3);
    wall_ms += SECOND_MS;
    assert_null(tokens_find(tokens, buf_slice(&token), 5).user);
    wall_ms = 0; /* the time is unknown */
    assert_null(tokens_find(tokens, buf_slice(&token), 5).user);
    buf_deinit(&token);
    tokens_destroy(&tokens);
    jwt_key_unref(&cfg.key);
}

TEST(the_memory_budget_limits_the_number_of_simple_tokens)
{
    memory_budget_t memory = {.limit = 128 << 20};
    tokens_t *tokens = tokens_new(&(tokens_cfg_t){.ttl_us = 100, .memory = &memory});
    bytes_t *letters = bytes_new("abcdefghijklmnop", 16);
    for (uint64_t index = 1; index <= 16385; index++) {
        tokens_change(tokens, &(msg_tokens_t){.index = index, .user = letters, .letters = letters}, 1);
    }
    assert_null(tokens_find(tokens, slice_str("abcdefghijklmnop.1"), 1).user);
    assert_non_null(tokens_find(tokens, slice_str("abcdefghijklmnop.2"), 1).user);
    bytes_unref(&letters);
    tokens_destroy(&tokens);
}
