/* The auth actor, its password hashes and its login limits. */
#include <stdio.h>
#include <stdlib.h>

#include "actors/support/auth/attempts.h"
#include "actors/support/auth/auth.h"
#include "actors/support/auth/password.h"
#include "base/memory/secret.h"
#include "base/prng.h"
#include "messages/limits.h"
#include "tests/support/core_test.h"
#include "tests/support/test.h"

enum { COST = 4 /* the lowest */ };
static const uint8_t seed[AUTH_SEED_BYTES] = {1, 2, 3};

/* ---- passwords ---- */

TEST(hashes_from_other_implementations_match)
{
    const char *hashes[] = {"$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW",
                            "$2b$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW",
                            "$2y$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"};
    for (size_t i = 0; i < sizeof hashes / sizeof *hashes; i++) {
        assert_true(password_matches(slice_str("U*U"), slice_str(hashes[i])));
        assert_false(password_matches(slice_str("U*V"), slice_str(hashes[i])));
    }
}

/* For these bytes, libcrypt's "$2a$" differs from Go's. The expected hash was made with Go. */
TEST(a_non_ascii_password_has_the_hash_that_go_makes)
{
    const char *hash = "$2a$05$/OK.fbVrR/bpIqNJ5ianF.nRht2l/HRhr6zmCp9vYUvvsqynflf9e";
    assert_true(password_matches(slice_str("\xff\xa3"
                                           "345"),
                                 slice_str(hash)));
}

TEST(a_malformed_hash_matches_nothing)
{
    const char *none[] = {"", "x", "$2x$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW",
                          "$2a$99$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW",
                          "$1$$CCCCCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"};
    for (size_t i = 0; i < sizeof none / sizeof *none; i++) {
        assert_false(password_matches(slice_str("U*U"), slice_str(none[i])));
    }
    assert_false(password_matches(
        slice("U*U\0x", 5),
        slice_str("$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW")));
}

TEST(a_new_hash_has_etcds_format)
{
    uint8_t salt[PASSWORD_SALT_BYTES] = {7};
    char hash[PASSWORD_HASH_SIZE];
    assert_int_equal(password_hash(slice_str("secret"), COST, salt, hash), 0);
    assert_memory_equal(hash, "$2a$04$", 7);
    assert_int_equal(strlen(hash), 60);
    assert_true(password_matches(slice_str("secret"), slice_str(hash)));
    assert_false(password_matches(slice_str("Secret"), slice_str(hash)));
}

/* ---- attempts ---- */

static bool try_and_fail(attempts_t *attempts, slice_t user, slice_t address, uint64_t now_us)
{
    bool is_allowed = attempts_check(attempts, user, address, now_us) == ATTEMPT_ALLOWED;
    if (is_allowed) {
        attempts_count_failure(attempts, user, address, now_us);
    }
    return is_allowed;
}

TEST(failed_logins_are_limited_without_locking_out_other_addresses)
{
    attempts_t *attempts = attempts_new(5);
    uint64_t now_us = 1000000000;
    slice_t user = slice_str("root"), there = slice_str("10.0.0.1"), here = slice_str("10.0.0.2");
    for (int i = 0; i < LIMIT_LOGINS_OF_USER; i++) {
        assert_true(try_and_fail(attempts, user, there, now_us));
    }
    assert_false(try_and_fail(attempts, user, there, now_us));
    assert_true(try_and_fail(attempts, user, here, now_us));
    assert_true(try_and_fail(attempts, user, there, now_us + LIMIT_LOGIN_OF_USER_US));
    assert_false(try_and_fail(attempts, user, there, now_us + LIMIT_LOGIN_OF_USER_US));
    attempts_destroy(&attempts);
}

TEST(an_address_has_a_limit_for_all_users)
{
    attempts_t *attempts = attempts_new(5);
    int taken = 0;
    for (int i = 0; i < 1000; i++) {
        taken += try_and_fail(attempts, slice(&i, sizeof i), slice_str("10.0.0.1"), 1000000000);
    }
    assert_int_equal(taken, LIMIT_LOGINS_OF_ADDRESS);
    attempts_destroy(&attempts);
}

TEST(the_addresses_of_an_ipv6_network_share_a_limit)
{
    attempts_t *attempts = attempts_new(5);
    const char *there[] = {"[2001:db8::1]", "[2001:db8::2:3:4:5]", "2001:db8:0:0:ffff::"};
    slice_t user = slice_str("root");
    for (int i = 0; i < LIMIT_LOGINS_OF_USER; i++) {
        assert_true(try_and_fail(attempts, user, slice_str(there[i % 3]), 1000000000));
    }
    assert_false(try_and_fail(attempts, user, slice_str("[2001:db8::6]"), 1000000000));
    const char *elsewhere[] = {"[2001:db8:0:1::1]", "[::ffff:10.0.0.1]", "[::ffff:10.0.0.2]", "@"};
    for (int i = 0; i < 4 * LIMIT_LOGINS_OF_USER; i++) {
        assert_true(try_and_fail(attempts, user, slice_str(elsewhere[i % 4]), 1000000000));
    }
    attempts_destroy(&attempts);
}

/* ---- the actor ---- */

typedef struct {
    metrics_t metrics;
    core_test_t test;
    uint64_t asked;
    char user[16];
} rig_t;

static int set_up(void **state)
{
    rig_t *self = calloc(1, sizeof *self);
    auth_cfg_t cfg = {.bcrypt_cost = COST, .seed = seed};
    self->test = core_test_new(ACTOR_AUTH, &auth_ops, auth_new(&cfg, &self->metrics));
    self->test.now_us = 1000000;
    strcpy(self->user, "alice");
    *state = self;
    return 0;
}

static int tear_down(void **state)
{
    rig_t *self = *state;
    core_test_end(&self->test);
    free(self);
    return 0;
}

static void ask(rig_t *self, auth_op_t op, const char *password, const bytes_t *hash)
{
    msg_t *msg = msg_new(MSG_AUTH_ASK);
    msg->u.auth_ask = (msg_auth_ask_t){.req_id = ++self->asked,
                                       .op = op,
                                       .due_us = self->test.now_us + 1000,
                                       .password = secret_new(slice_str(password)),
                                       .user = bytes_new(self->user, strlen(self->user)),
                                       .hash = bytes_ref(hash)};
    core_test_send(&self->test, ACTOR_GRPC_GATEWAY, &msg);
}

/* The caller owns *text, which may be NULL. */
static api_error_t answer(rig_t *self, bytes_t **text)
{
    msg_t *msg = core_test_expect(&self->test, ACTOR_GRPC_GATEWAY, MSG_AUTH_ANSWER);
    api_error_t error = msg->u.auth_answer.error;
    assert_int_equal(msg->u.auth_answer.req_id, self->asked);
    *text = bytes_take(&msg->u.auth_answer.text);
    msg_free(&msg);
    return error;
}

static bytes_t *hash_of(rig_t *self, const char *password)
{
    bytes_t *hash = NULL;
    ask(self, AUTH_OP_HASH, password, NULL);
    core_test_flush(&self->test);
    assert_int_equal(answer(self, &hash), API_NONE);
    return hash;
}

typedef struct {
    int accepted, wrong, refused, overloaded, expired;
} outcomes_t;

static void take_answers(rig_t *self, outcomes_t *outcomes)
{
    actor_id_t to;
    for (msg_t *msg; (msg = core_test_take(&self->test, &to)); msg_free(&msg)) {
        api_error_t error = msg->u.auth_answer.error;
        outcomes->accepted += error == API_NONE;
        outcomes->wrong += error == API_AUTH_FAILED;
        outcomes->refused += error == API_TOO_MANY_LOGINS;
        outcomes->overloaded += error == API_TOO_MANY_REQUESTS;
        outcomes->expired += error == API_TIMEOUT;
    }
    while (outbox_next_line(self->test.outbox)) {
    }
}

/* Sends logins without giving the actor time to verify them. */
static void log_in(rig_t *self, int count, const char *password, const bytes_t *hash,
                   outcomes_t *outcomes)
{
    for (int i = 0; i < count; i++) {
        ask(self, AUTH_OP_CHECK, password, hash);
        take_answers(self, outcomes);
    }
}

static void finish_queue(rig_t *self, outcomes_t *outcomes)
{
    while (auth_ops.deadline(self->test.core) != DEADLINE_NONE) {
        core_test_flush(&self->test);
        take_answers(self, outcomes);
    }
}

static bytes_t *cached_hash_of(rig_t *self, const char *password)
{
    bytes_t *hash = hash_of(self, password);
    outcomes_t outcomes = {0};
    log_in(self, 1, password, hash, &outcomes);
    finish_queue(self, &outcomes);
    assert_int_equal(outcomes.accepted, 1);
    return hash;
}

FIXTURE(set_up, tear_down)

TEST(each_login_gets_a_unique_token)
{
    rig_t *self = *state;
    bytes_t *hash = hash_of(self, "secret");
    bytes_t *first = NULL, *second = NULL;
    ask(self, AUTH_OP_CHECK, "secret", hash);
    core_test_expect_nothing(&self->test); /* bcrypt runs in the next step */
    core_test_flush(&self->test);
    assert_int_equal(answer(self, &first), API_NONE);
    assert_int_equal(bytes_len(first), LIMIT_SIMPLE_TOKEN_LETTERS);
    ask(self, AUTH_OP_CHECK, "secret", hash); /* served from the cache */
    assert_int_equal(answer(self, &second), API_NONE);
    assert_false(slice_equal(bytes_slice(first), bytes_slice(second)));
    bytes_unref(&first);
    bytes_unref(&second);
    bytes_unref(&hash);
}

TEST(a_wrong_password_and_an_unknown_user_get_the_same_error)
{
    rig_t *self = *state;
    bytes_t *hash = hash_of(self, ""), *text = NULL;
    ask(self, AUTH_OP_CHECK, "guess", hash);
    core_test_flush(&self->test);
    assert_int_equal(answer(self, &text), API_AUTH_FAILED);
    ask(self, AUTH_OP_CHECK, "", NULL); /* the password of the dummy hash */
    core_test_flush(&self->test);
    assert_int_equal(answer(self, &text), API_AUTH_FAILED);
    assert_int_equal(metrics_get(&self->metrics, METRIC_LOGINS_FAILED), 2);
    bytes_unref(&hash);
}

TEST(a_failed_login_is_logged_with_the_user_but_not_the_password)
{
    rig_t *self = *state;
    bytes_t *hash = hash_of(self, ""), *text = NULL;
    ask(self, AUTH_OP_CHECK, "guess", hash);
    core_test_flush(&self->test);
    assert_int_equal(answer(self, &text), API_AUTH_FAILED);
    const outbox_line_t *line = outbox_next_line(self->test.outbox);
    assert_non_null(line);
    assert_string_equal(line->fields, "\"user\":\"alice\"");
    assert_null(strstr(line->text, "guess"));
    assert_null(outbox_next_line(self->test.outbox));
    bytes_unref(&hash);
}

TEST(too_many_wrong_passwords_are_refused_even_if_one_is_right)
{
    rig_t *self = *state;
    bytes_t *hash = hash_of(self, "secret"), *text = NULL;
    for (int i = 0; i < LIMIT_LOGINS_OF_USER; i++) {
        ask(self, AUTH_OP_CHECK, "guess", hash);
        core_test_flush(&self->test);
        assert_int_equal(answer(self, &text), API_AUTH_FAILED);
    }
    ask(self, AUTH_OP_CHECK, "secret", hash);
    assert_int_equal(answer(self, &text), API_TOO_MANY_LOGINS);
    self->test.now_us += LIMIT_LOGIN_OF_USER_US;
    ask(self, AUTH_OP_CHECK, "secret", hash);
    core_test_flush(&self->test);
    assert_int_equal(answer(self, &text), API_NONE);
    bytes_unref(&text);
    bytes_unref(&hash);
}

TEST(simultaneous_correct_logins_wait_in_a_bounded_queue)
{
    rig_t *self = *state;
    bytes_t *hash = hash_of(self, "secret");
    outcomes_t outcomes = {0};
    log_in(self, LIMIT_LOGINS_OF_USER + LIMIT_LOGINS_WAITING + 3, "secret", hash, &outcomes);
    assert_int_equal(outcomes.refused, 0);
    assert_int_equal(outcomes.overloaded, 3);
    strcpy(self->user, "bob"); /* the logins that wait leave room for other requests */
    ask(self, AUTH_OP_HASH, "other", NULL);
    finish_queue(self, &outcomes);
    assert_int_equal(outcomes.accepted, LIMIT_LOGINS_OF_USER + LIMIT_LOGINS_WAITING + 1);
    bytes_unref(&hash);
}

TEST(many_users_of_one_address_can_log_in_at_once_after_some_mistakes)
{
    rig_t *self = *state;
    bytes_t *hash = hash_of(self, "secret");
    outcomes_t outcomes = {0};
    log_in(self, LIMIT_LOGINS_OF_USER - 1, "typo", hash, &outcomes);
    log_in(self, 20, "secret", hash, &outcomes);
    for (int i = 0; i < 2 * LIMIT_LOGINS_OF_ADDRESS; i++) {
        snprintf(self->user, sizeof self->user, "user%d", i);
        log_in(self, 1, "secret", hash, &outcomes);
    }
    finish_queue(self, &outcomes);
    assert_int_equal(outcomes.wrong, LIMIT_LOGINS_OF_USER - 1);
    assert_int_equal(outcomes.accepted, 20 + 2 * LIMIT_LOGINS_OF_ADDRESS);
    bytes_unref(&hash);
}

TEST(correct_logins_that_time_out_do_not_count)
{
    rig_t *self = *state;
    bytes_t *hash = hash_of(self, "secret");
    outcomes_t late = {0}, next = {0};
    log_in(self, 2 * LIMIT_LOGINS_OF_USER, "secret", hash, &late);
    self->test.now_us += 1000;
    finish_queue(self, &late);
    log_in(self, 1, "secret", hash, &next);
    finish_queue(self, &next);
    assert_int_equal(next.accepted, 1);
    bytes_unref(&hash);
}

TEST(a_flood_of_guesses_gets_no_more_checks_than_the_limit)
{
    enum { SECONDS = 20, STEPS_PER_S = 10 };
    rig_t *self = *state;
    bytes_t *hash = cached_hash_of(self, "secret");
    prng_t prng = {1};
    outcomes_t outcomes = {0};
    log_in(self, 100, "guess", hash, &outcomes);
    for (int step = 0; step <= SECONDS * STEPS_PER_S; step++) {
        log_in(self, 1 + (int)prng_below(&prng, 40), "guess", hash, &outcomes);
        finish_queue(self, &outcomes);
        assert_int_equal(outcomes.wrong, LIMIT_LOGINS_OF_USER + step / STEPS_PER_S);
        self->test.now_us += LIMIT_LOGIN_OF_USER_US / STEPS_PER_S;
    }
    bytes_unref(&hash);
}

TEST(the_cache_checks_no_guess_beyond_the_limit)
{
    rig_t *self = *state;
    bytes_t *hash = cached_hash_of(self, "secret");
    for (int expires = 0; expires <= 1; expires++) {
        outcomes_t outcomes = {0};
        self->test.now_us += (uint64_t)LIMIT_LOGINS_OF_USER * LIMIT_LOGIN_OF_USER_US;
        log_in(self, LIMIT_LOGINS_OF_USER, "guess", hash, &outcomes);
        log_in(self, 1, "secret", hash, &outcomes);
        self->test.now_us += expires ? 1000 : 0;
        finish_queue(self, &outcomes);
        log_in(self, 1, "secret", hash, &outcomes);
        finish_queue(self, &outcomes);
        assert_int_equal(outcomes.accepted, 0);
    }
    bytes_unref(&hash);
}

TEST(a_cached_password_skips_a_full_queue_but_guesses_are_limited)
{
    rig_t *self = *state;
    bytes_t *hash = cached_hash_of(self, "secret");
    outcomes_t outcomes = {0};
    for (int i = 0; i < LIMIT_LOGINS_WAITING; i++) {
        ask(self, AUTH_OP_HASH, "other", NULL);
    }
    log_in(self, LIMIT_LOGINS_OF_USER - 1, "guess", hash, &outcomes);
    log_in(self, 100, "secret", hash, &outcomes);
    assert_int_equal(outcomes.accepted, 100);
    log_in(self, 1, "guess", hash, &outcomes);
    log_in(self, 1, "secret", hash, &outcomes);
    assert_int_equal(outcomes.overloaded, LIMIT_LOGINS_OF_USER + 1);

    self->test.now_us += 1000; /* the queue expires, and the unverified passwords do not count */
    finish_queue(self, &outcomes);
    log_in(self, 1, "secret", hash, &outcomes);
    assert_int_equal(outcomes.accepted, 101);
    bytes_unref(&hash);
}

TEST(an_expired_request_is_not_verified)
{
    rig_t *self = *state;
    bytes_t *text = NULL;
    ask(self, AUTH_OP_HASH, "secret", NULL);
    self->test.now_us += 1000;
    core_test_flush(&self->test);
    assert_int_equal(answer(self, &text), API_TIMEOUT);
}
