/* Instance sets: present and suspect instances, compared with a simple model and with a client that starts later. */
#include "messages/services/instance_set.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/prng.h"
#include "tests/support/test.h"

enum { TTL_S = 10, TTL_MS = 10000, WAIT_MS = INSTANCE_SUSPECT_MS };

/* Feeds changes to a set as the store would, with increasing revisions and times. */
typedef struct {
    instance_set_t *set;
    int64_t revision;
    uint64_t now_ms;
    char reported[4096];
} rig_t;

static int begin(void **state)
{
    rig_t *rig = calloc(1, sizeof *rig);
    rig->set = instance_set_new();
    rig->revision = 1;
    rig->now_ms = 1000000;
    *state = rig;
    return 0;
}

static int end(void **state)
{
    rig_t *rig = *state;
    instance_set_destroy(&rig->set);
    free(rig);
    return 0;
}

FIXTURE(begin, end)

static void put(rig_t *rig, const char *name, const char *more)
{
    char value[128];
    snprintf(value, sizeof value, "{\"address\":\"%s\"%s}", name, more);
    rig->revision++;
    native_kv_t kv = {
        .value = slice_str(value), .create_revision = rig->revision, .mod_revision = rig->revision};
    instance_set_put(rig->set, slice_str(name), &kv, rig->now_ms);
    instance_set_advance(rig->set, rig->now_ms);
}

static void end_lease(rig_t *rig, const char *name, removal_cause_t cause)
{
    instance_set_delete(rig->set, slice_str(name), ++rig->revision, (removal_t){cause, TTL_S},
                 rig->now_ms);
    instance_set_advance(rig->set, rig->now_ms);
}

static void expire(rig_t *rig, const char *name)
{
    end_lease(rig, name, REMOVAL_EXPIRED);
}

static void pass(rig_t *rig, uint64_t ms)
{
    rig->now_ms += ms;
    instance_set_advance(rig->set, rig->now_ms);
}

/* Checks the changes since the last call, written as "added a ready, removed b ready expired". */
static const char *reported(rig_t *rig)
{
    static const char *const events[] = {"added", "changed", "removed"};
    size_t len = 0;
    instance_set_change_t change;
    rig->reported[0] = '\0';
    while (instance_set_take_change(rig->set, &change)) {
        const service_instance_t *instance = shared_object(change.instance);
        const char *reason = instance_set_reason_name(change.reason);
        len += (size_t)snprintf(rig->reported + len, sizeof rig->reported - len, "%s%s %s %s%s%s",
                                len ? ", " : "", events[change.event], instance->name,
                                instance_set_state_name(instance->state), reason[0] ? " " : "", reason);
        assert_true(len < sizeof rig->reported);
        shared_unref(&change.instance);
    }
    return rig->reported;
}

/* "a ready, b suspect" */
static const char *list(rig_t *rig)
{
    size_t len = 0;
    rig->reported[0] = '\0';
    for (size_t i = 0; i < instance_set_size(rig->set); i++) {
        const service_instance_t *instance = instance_set_at(rig->set, i);
        len += (size_t)snprintf(rig->reported + len, sizeof rig->reported - len, "%s%s %s", i ? ", " : "",
                                instance->name, instance_set_state_name(instance->state));
        assert_true(len < sizeof rig->reported);
    }
    return rig->reported;
}

static void put_all(rig_t *rig, const char *names)
{
    for (; *names; names++) {
        put(rig, (char[]){*names, '\0'}, "");
    }
    (void)reported(rig);
}

/* Registers them with an explicit suspect time, which equals the default. */
static void put_all_explicit(rig_t *rig, const char *names)
{
    for (; *names; names++) {
        put(rig, (char[]){*names, '\0'}, ",\"suspect_ms\":120000");
    }
    (void)reported(rig);
}

static void expire_all(rig_t *rig, const char *names)
{
    for (; *names; names++) {
        expire(rig, (char[]){*names, '\0'});
    }
    (void)reported(rig);
}

TEST(instances_come_change_and_go)
{
    rig_t *rig = *state;
    put(rig, "b", "");
    put(rig, "a", ",\"state\":\"unready\"");
    put(rig, "a", "");
    put(rig, "b", ",\"state\":\"draining\"");
    assert_string_equal(list(rig), "a ready, b draining");
    end_lease(rig, "b", REMOVAL_REVOKED);
    end_lease(rig, "a", REMOVAL_REVOKED);
    put(rig, "a", "");
    end_lease(rig, "a", REMOVAL_DELETED);
    put(rig, "a", "");
    put(rig, "a", ",\"weight\":-1");
    put(rig, "a", "");
    end_lease(rig, "a", REMOVAL_UNKNOWN);
    end_lease(rig, "a", REMOVAL_DELETED); /* it does not exist */
    assert_string_equal(
        reported(rig),
        "added b ready, added a unready, changed a ready, changed b draining, removed b draining "
        "drained, removed a ready left, added a ready, removed a ready removed by hand, added a "
        "ready, removed a ready removed by hand, added a ready, removed a ready");
    assert_int_equal(instance_set_size(rig->set), 0);
}

TEST(a_few_that_expire_are_gone)
{
    rig_t *rig = *state;
    put_all(rig, "abcd");
    expire(rig, "a");
    expire(rig, "b");
    assert_string_equal(reported(rig), "removed a ready expired, removed b ready expired");
    assert_int_equal(instance_set_deadline_ms(rig->set), UINT64_MAX);
}

TEST(when_most_expire_all_of_them_stay_as_suspects)
{
    rig_t *rig = *state;
    put_all(rig, "abcd");
    expire(rig, "a");
    pass(rig, TTL_MS / 2);
    expire(rig, "b");
    (void)reported(rig);
    pass(rig, TTL_MS / 2);
    expire(rig, "c");
    assert_string_equal(reported(rig), "added a suspect expired, added b suspect expired, changed c "
                                   "suspect expired");
    expire(rig, "d");
    assert_string_equal(reported(rig), "changed d suspect expired");
    assert_int_equal(instance_set_suspects(rig->set), 4);
    pass(rig, WAIT_MS - TTL_MS - 1);
    assert_string_equal(reported(rig), "");
    assert_int_equal(instance_set_deadline_ms(rig->set), rig->now_ms + 1);
    pass(rig, 1);
    assert_string_equal(reported(rig), "removed a suspect expired");
    pass(rig, TTL_MS);
    assert_string_equal(
        reported(rig),
        "removed b suspect expired, removed c suspect expired, removed d suspect expired");
    assert_int_equal(instance_set_deadline_ms(rig->set), UINT64_MAX);
}

TEST(more_than_one_ttl_apart_is_not_at_once)
{
    rig_t *rig = *state;
    put_all_explicit(rig, "abcd");
    expire(rig, "a");
    pass(rig, TTL_MS + 1);
    expire(rig, "b");
    expire(rig, "c"); /* two of three have expired, which is more than half */
    assert_string_equal(reported(rig), "removed a ready expired, removed b ready expired, added b "
                                   "suspect expired, changed c suspect expired");
}

/* A partitioned member receives all changes at once. */
TEST(delayed_changes_are_evaluated_at_their_own_time)
{
    rig_t *rig = *state;
    put_all(rig, "abcd");
    uint64_t late_ms = rig->now_ms + WAIT_MS / 2;
    for (const char *name = "abc"; *name; name++) {
        rig->now_ms += TTL_MS / 4;
        instance_set_delete(rig->set, slice(name, 1), ++rig->revision,
                     (removal_t){REMOVAL_EXPIRED, TTL_S}, rig->now_ms);
        instance_set_advance(rig->set, late_ms);
    }
    assert_string_equal(list(rig), "a suspect, b suspect, c suspect, d ready");
}

TEST(keys_of_one_lease_are_judged_together)
{
    rig_t *rig = *state;
    put_all_explicit(rig, "abc");
    instance_set_delete(rig->set, slice_str("a"), 9, (removal_t){REMOVAL_EXPIRED, TTL_S}, rig->now_ms);
    instance_set_delete(rig->set, slice_str("b"), 9, (removal_t){REMOVAL_EXPIRED, TTL_S}, rig->now_ms);
    instance_set_advance(rig->set, rig->now_ms);
    assert_string_equal(reported(rig), "changed a suspect expired, changed b suspect expired");
    assert_int_equal(instance_set_at(rig->set, 0)->revision, 9);
}

TEST(one_or_two_instances_are_gone_when_their_leases_are)
{
    rig_t *rig = *state;
    put_all(rig, "a");
    expire(rig, "a");
    assert_string_equal(reported(rig), "removed a ready expired");
    put_all(rig, "bc");
    expire_all(rig, "bc");
    assert_string_equal(list(rig), "");
    put_all(rig, "def");
    expire_all(rig, "de");
    assert_string_equal(list(rig), "f ready");
    expire(rig, "f");
    assert_string_equal(list(rig), "d suspect, e suspect, f suspect");
}

TEST(three_must_also_be_more_than_half)
{
    rig_t *rig = *state;
    put_all(rig, "abcdef");
    expire_all(rig, "abc");
    assert_int_equal(instance_set_suspects(rig->set), 0);
}

TEST(a_successor_ends_the_suspicion_one_ttl_after_the_expiry)
{
    rig_t *rig = *state;
    put_all(rig, "abc");
    expire_all(rig, "abc");
    pass(rig, 1);
    put(rig, "d", "");
    assert_int_equal(instance_set_deadline_ms(rig->set), rig->now_ms + TTL_MS - 1);
    pass(rig, TTL_MS - 2);
    assert_int_equal(instance_set_suspects(rig->set), 3);
    pass(rig, 1);
    assert_string_equal(list(rig), "d ready");
    expire(rig, "d"); /* the dropped suspects do not count any more */
    assert_string_equal(list(rig), "");
}

TEST(only_a_new_instance_that_takes_work_is_a_successor)
{
    rig_t *rig = *state;
    put_all_explicit(rig, "abc");
    expire_all(rig, "abc");
    pass(rig, 2 * TTL_MS);
    put(rig, "a", ",\"state\":\"unready\"");
    put(rig, "a", "");
    put(rig, "d", ",\"weight\":0");
    put(rig, "e", ",\"state\":\"unready\"");
    assert_int_equal(instance_set_suspects(rig->set), 2);
    (void)reported(rig);
    put(rig, "e", "");
    assert_string_equal(reported(rig),
                        "changed e ready, removed b suspect expired, removed c suspect expired");
}

TEST(with_an_explicit_time_one_of_one_is_a_majority_but_one_of_two_is_not)
{
    rig_t *rig = *state;
    put_all_explicit(rig, "ab");
    expire(rig, "a");
    assert_string_equal(reported(rig), "removed a ready expired");
    pass(rig, TTL_MS + 1);
    expire(rig, "b");
    assert_string_equal(reported(rig), "changed b suspect expired");
}

TEST(an_instance_that_registers_again_is_ready_at_once)
{
    rig_t *rig = *state;
    put_all_explicit(rig, "ab");
    expire(rig, "a");
    expire(rig, "b");
    (void)reported(rig);
    put(rig, "a", "");
    assert_string_equal(reported(rig), "changed a ready");
    assert_string_equal(list(rig), "a ready, b suspect");
    pass(rig, WAIT_MS);
    assert_string_equal(reported(rig), "removed b suspect expired");
}

TEST(a_second_wave_has_its_own_time)
{
    rig_t *rig = *state;
    put_all(rig, "abcde");
    expire(rig, "a");
    expire(rig, "b");
    expire(rig, "c");
    (void)reported(rig);
    pass(rig, WAIT_MS / 2);
    expire(rig, "d"); /* only one of two present instances, but most have expired */
    assert_string_equal(reported(rig), "changed d suspect expired");
    pass(rig, WAIT_MS / 2);
    assert_string_equal(list(rig), "d suspect, e ready");
}

TEST(a_rolling_restart_creates_no_suspects)
{
    rig_t *rig = *state;
    put_all(rig, "abcd");
    for (int i = 0; i < 8; i++) {
        char name[] = {(char)('a' + i % 4), '\0'};
        expire(rig, name);
        pass(rig, 100);
        put(rig, name, "");
        pass(rig, 100);
    }
    assert_null(strstr(reported(rig), "suspect"));
}

TEST(draining_unready_and_revoked_instances_never_become_suspects)
{
    rig_t *rig = *state;
    put_all_explicit(rig, "ab");
    put(rig, "c", ",\"state\":\"draining\"");
    put(rig, "d", ",\"state\":\"unready\"");
    put(rig, "e", ",\"suspect_ms\":0");
    put(rig, "f", "");
    (void)reported(rig);
    end_lease(rig, "f", REMOVAL_REVOKED);
    for (const char *name = "abcde"; *name; name++) {
        expire(rig, (char[]){*name, '\0'});
    }
    assert_string_equal(list(rig), "a suspect, b suspect");
    assert_string_equal(
        reported(rig),
        "removed f ready left, removed a ready expired, added a suspect expired, changed "
        "b suspect expired, removed c draining expired, removed d unready expired, removed "
        "e ready expired");
}

/* ---- random histories ---- */

enum { NAMES = 8, STEPS = 300, PAST_MAX = STEPS };

typedef struct {
    bool is_there, is_draining, is_suspect, is_missing;
    bool is_remembered; /* as expired: when it registers again it is not a successor */
    bool has_successor;
    int64_t came, changed;
    uint64_t gone_ms;
} model_t;

typedef struct {
    rig_t *rig;
    bool is_explicit; /* the instances set suspect_ms */
    size_t replaced;  /* suspects that were dropped because of a successor */
    model_t names[NAMES];
    removed_instance_t past[PAST_MAX];
    size_t past_n;
} story_t;

static const char *const names[NAMES] = {"a", "b", "c", "d", "e", "f", "g", "h"};
static const char *const values[2][2] = {
    {"{\"address\":\"x\"}", "{\"address\":\"x\",\"state\":\"draining\"}"},
    {"{\"address\":\"x\",\"suspect_ms\":25000}",
     "{\"address\":\"x\",\"suspect_ms\":25000,\"state\":\"draining\"}"}};
enum { STORY_SUSPECT_MS = 25000 };

static void model_time(story_t *self)
{
    uint64_t suspect_ms = self->is_explicit ? STORY_SUSPECT_MS : WAIT_MS;
    for (size_t i = 0; i < NAMES; i++) {
        model_t *one = &self->names[i];
        uint64_t age_ms = self->rig->now_ms - one->gone_ms;
        bool is_replaced = one->is_suspect && one->has_successor && age_ms >= TTL_MS;
        self->replaced += is_replaced && age_ms < suspect_ms;
        one->is_suspect = one->is_suspect && age_ms < suspect_ms && !is_replaced;
        one->is_missing = one->is_missing && age_ms <= TTL_MS;
    }
}

static void model_forget_if_empty(story_t *self)
{
    for (size_t i = 0; i < NAMES; i++) {
        if (self->names[i].is_there || self->names[i].is_suspect) {
            return;
        }
    }
    memset(self->names, 0, sizeof self->names);
}

static void model_register(story_t *self, model_t *one)
{
    for (size_t i = 0; i < NAMES && !one->is_there && !one->is_remembered; i++) {
        self->names[i].has_successor = true;
    }
    *one = (model_t){.is_there = true,
                     .is_draining = one->is_there,
                     .came = one->is_there ? one->came : self->rig->revision,
                     .changed = self->rig->revision};
}

static void model_remove(story_t *self, model_t *one, removal_cause_t cause)
{
    one->is_there = one->has_successor = false;
    one->gone_ms = self->rig->now_ms;
    one->is_missing = cause == REMOVAL_EXPIRED && !one->is_draining;
    size_t there = 0;
    size_t gone = 0;
    for (size_t i = 0; i < NAMES; i++) {
        there += self->names[i].is_there && !self->names[i].is_draining;
        gone += self->names[i].is_missing || self->names[i].is_suspect;
    }
    bool is_mass = one->is_missing && gone > there && (gone >= 3 || self->is_explicit);
    for (size_t i = 0; i < NAMES && one->is_missing; i++) {
        self->names[i].is_remembered = self->names[i].is_missing || self->names[i].is_suspect;
    }
    for (size_t i = 0; i < NAMES && is_mass; i++) {
        model_t *other = &self->names[i];
        if (other != one) {
            other->is_suspect = other->is_suspect || other->is_missing;
            other->is_missing = false;
        }
    }
    if (is_mass) {
        one->is_suspect = true;
        one->is_missing = false;
    }
}

static native_kv_t kv_of(const story_t *self, const model_t *one)
{
    return (native_kv_t){.value = slice_str(values[self->is_explicit][one->is_draining]),
                         .create_revision = one->came,
                         .mod_revision = one->changed};
}

static void step(story_t *self, prng_t *prng)
{
    rig_t *rig = self->rig;
    size_t i = prng_below(prng, NAMES);
    model_t *one = &self->names[i];
    rig->now_ms += prng_below(prng, 4) ? prng_below(prng, 1000) : prng_below(prng, 20000);
    rig->revision++;
    model_time(self);
    if (one->is_there && (one->is_draining || prng_below(prng, 4))) {
        removal_cause_t cause = prng_below(prng, 5) ? REMOVAL_EXPIRED : REMOVAL_REVOKED;
        removal_t removal = {cause, TTL_S};
        self->past[self->past_n++] = (removed_instance_t){.name = slice_str(names[i]),
                                                    .kv = kv_of(self, one),
                                                    .revision = rig->revision,
                                                    .removal = removal,
                                                    .time_ms = rig->now_ms};
        instance_set_delete(rig->set, slice_str(names[i]), rig->revision, removal, rig->now_ms);
        model_remove(self, one, cause);
    } else {
        model_register(self, one);
        native_kv_t kv = kv_of(self, one);
        instance_set_put(rig->set, slice_str(names[i]), &kv, rig->now_ms);
    }
    instance_set_advance(rig->set, rig->now_ms);
    model_time(self);
    model_forget_if_empty(self);
}

static void check_model(story_t *self)
{
    char expected[256] = "";
    for (size_t i = 0; i < NAMES; i++) {
        const model_t *one = &self->names[i];
        if (one->is_there || one->is_suspect) {
            size_t len = strlen(expected);
            snprintf(expected + len, sizeof expected - len, "%s%s %s", len ? ", " : "", names[i],
                     one->is_suspect    ? "suspect"
                     : one->is_draining ? "draining"
                                        : "ready");
        }
    }
    assert_string_equal(list(self->rig), expected);
}

/* Simulates a client that starts now, from the current keys and the earlier removals in random order. */
static void check_newcomer(story_t *self, prng_t *prng)
{
    rig_t other = *self->rig;
    other.set = instance_set_new();
    for (size_t i = 0; i < NAMES; i++) {
        native_kv_t kv = kv_of(self, &self->names[i]);
        if (self->names[i].is_there) {
            instance_set_put(other.set, slice_str(names[i]), &kv, 0);
        }
    }
    instance_set_advance(other.set, 0);
    for (size_t i = self->past_n; i > 1; i--) {
        size_t j = prng_below(prng, i);
        removed_instance_t item = self->past[i - 1];
        self->past[i - 1] = self->past[j];
        self->past[j] = item;
    }
    instance_set_replay_removals(other.set, self->past, self->past_n, other.revision, other.now_ms);
    char mine[256];
    snprintf(mine, sizeof mine, "%s", list(self->rig));
    assert_string_equal(list(&other), mine);
    instance_set_destroy(&other.set);
}

/* Applying the reported changes must give the current list. */
static void check_told(story_t *self, bool there[NAMES])
{
    instance_set_change_t change;
    while (instance_set_take_change(self->rig->set, &change)) {
        const service_instance_t *instance = shared_object(change.instance);
        size_t i = (size_t)(instance->name[0] - 'a');
        assert_int_equal(there[i], change.event != INSTANCE_SET_ADDED);
        there[i] = change.event != INSTANCE_SET_REMOVED;
        shared_unref(&change.instance);
    }
    for (size_t i = 0; i < NAMES; i++) {
        assert_int_equal(there[i], self->names[i].is_there || self->names[i].is_suspect);
    }
}

TEST(the_set_agrees_with_a_model_and_with_a_late_client)
{
    size_t suspects = 0;
    size_t replaced = 0;
    for (uint64_t seed = 1; seed <= 30; seed++) {
        prng_t prng = {.state = seed};
        void *fresh = NULL;
        begin(&fresh);
        story_t story = {.rig = fresh, .is_explicit = seed % 2};
        bool there[NAMES] = {false};
        for (int i = 0; i < STEPS; i++) {
            step(&story, &prng);
            check_model(&story);
            check_newcomer(&story, &prng);
            check_told(&story, there);
            suspects += instance_set_suspects(story.rig->set) > 0;
        }
        replaced += story.replaced;
        end(&fresh);
    }
    assert_true(suspects > 1000 && suspects < 8000); /* both happen often */
    assert_true(replaced > 100);
}

TEST(suspects_last_their_time_after_the_clocks_are_set_back)
{
    rig_t *rig = *state;
    for (int is_before = 0; is_before < 2; is_before++) {
        uint64_t true_ms = rig->now_ms;
        pass(rig, 1000 * WAIT_MS);
        put(rig, "a", ",\"suspect_ms\":5000");
        if (is_before) {
            expire(rig, "a");
        }
        rig->now_ms = true_ms;
        instance_set_rewind(rig->set, true_ms);
        if (!is_before) {
            expire(rig, "a");
        }
        pass(rig, 4999);
        assert_string_equal(list(rig), "a suspect");
        pass(rig, 1);
        assert_string_equal(list(rig), "");
    }
}
