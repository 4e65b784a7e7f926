/* Restores, with a real joiner on each of five founders, and a network that can be cut between any two. */
#include <stdlib.h>
#include <string.h>

#include "base/prng.h"
#include "base/xalloc.h"
#include "messages/peer/join_messages.h"
#include "server/joining/joiner.h"
#include "tests/support/test.h"

enum { FOUNDERS = 5, POLL_US = 250000, MANY_POLLS = 20 };

typedef struct {
    joiner_t *joiner; /* NULL while it is stopped, and after its last action */
    joiner_cfg_t cfg;
    urls_t own;
    bytes_t *promise, *founded;
    char *text;
} founder_t;

static struct {
    founder_t founders[FOUNDERS];
    urls_t list, other_list;
    bool is_cut[FOUNDERS][FOUNDERS];
    uint64_t now_us, seed;
    unsigned clusters;
} t;

static int set_up(void **state)
{
    (void)state;
    memset(&t, 0, sizeof t);
    assert_null(urls_parse(&t.list, "http://a:1,http://b:1,http://c:1,http://d:1,http://e:1"));
    assert_null(urls_parse(&t.other_list, "http://all:1"));
    for (size_t i = 0; i < FOUNDERS; i++) {
        t.founders[i].own = (urls_t){.items = &t.list.items[i], .count = 1};
        t.founders[i].cfg = (joiner_cfg_t){.name = t.list.items[i].host,
                                           .peer_urls = &t.founders[i].own,
                                           .founders = &t.list,
                                           .is_founder = true,
                                           .election_timeout_us = UINT64_C(4) * POLL_US};
    }
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    for (size_t i = 0; i < FOUNDERS; i++) {
        joiner_destroy(&t.founders[i].joiner);
        bytes_unref(&t.founders[i].promise);
        bytes_unref(&t.founders[i].founded);
        free(t.founders[i].text);
    }
    urls_deinit(&t.list);
    urls_deinit(&t.other_list);
    return 0;
}

FIXTURE(set_up, tear_down)

static void restore(size_t at)
{
    t.founders[at].cfg.mode = JOINER_RESTORED;
    t.founders[at].cfg.cluster_id = t.founders[at].cfg.member_id = 100 + at;
}

/* A member that has founded its cluster stays silent, which is the worst case. */
static void start(size_t at)
{
    founder_t *self = &t.founders[at];
    joiner_destroy(&self->joiner);
    self->cfg.seed = ++t.seed;
    self->cfg.promise = bytes_slice(self->promise);
    self->joiner = self->founded ? NULL : joiner_new(&self->cfg, t.now_us);
    if (self->cfg.expected) {
        joiner_on_hosts(self->joiner, &t.list, t.now_us);
    }
}

static void perform(size_t at, const joiner_action_t *action)
{
    founder_t *self = &t.founders[at];
    if (action->kind == JOINER_SEND) {
        size_t to = (size_t)(action->url[strlen("http://")] - 'a');
        if (t.founders[to].joiner && !t.is_cut[at][to]) {
            bytes_t *reply = joiner_answer(t.founders[to].joiner, bytes_slice(action->bytes));
            joiner_on_reply(self->joiner, action->url, bytes_slice(reply));
            bytes_unref(&reply);
        }
    } else if (action->kind == JOINER_WAITING) {
        free(self->text);
        self->text = xstrdup(action->text);
    } else if (action->kind == JOINER_FOUND) {
        assert_int_equal(self->cfg.mode, JOINER_RESTORED);
        t.clusters++;
        self->founded = bytes_ref(action->bytes);
        joiner_destroy(&self->joiner);
    } else {
        assert_int_equal(action->kind, JOINER_SAVE_PROMISE);
        bytes_unref(&self->promise);
        self->promise = bytes_ref(action->bytes);
    }
}

static void poll(unsigned times)
{
    for (; times > 0; times--, t.now_us += POLL_US) {
        for (size_t i = 0; i < FOUNDERS; i++) {
            joiner_action_t action;
            while (t.founders[i].joiner && joiner_next(t.founders[i].joiner, t.now_us, &action)) {
                perform(i, &action);
            }
        }
    }
}

static void start_first(size_t count)
{
    for (size_t i = 0; i < count; i++) {
        start(i);
    }
    poll(MANY_POLLS);
}

static void expect_waiting(const char *text)
{
    assert_int_equal(t.clusters, 0);
    assert_non_null(strstr(t.founders[0].text, text));
}

static void expect_members(size_t count)
{
    Quoral__Configuration *founded = join_configuration_decode(bytes_slice(t.founders[0].founded));
    assert_non_null(founded);
    assert_int_equal(founded->n_members, count);
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(founded->members[i]->learner, i > 0);
    }
    quoral__configuration__free_unpacked(founded, NULL);
}

TEST(a_restore_needs_a_majority_of_founders_with_the_same_list_and_no_data)
{
    restore(0);
    t.founders[2].cfg.mode = JOINER_DAMAGED;
    t.founders[3].cfg.founders = &t.other_list;
    t.is_cut[3][0] = true;
    start_first(4);
    expect_waiting("3 of the 5 founders");
    expect_waiting("http://c:1 has not confirmed");
    expect_waiting("http://d:1 has a different --join");
    expect_waiting("http://e:1 does not answer");
    start_first(5);
    expect_members(1);
}

TEST(with_one_name_the_majority_is_that_of_all_its_hosts)
{
    for (size_t i = 0; i < FOUNDERS; i++) {
        t.founders[i].cfg.founders = &t.other_list;
        t.founders[i].cfg.expected = 3;
    }
    restore(0);
    start_first(2);
    expect_waiting("3 of the 5 founders");
    start_first(3);
    expect_members(1);
}

TEST(a_cluster_that_admits_no_applicants_waits_for_all_founders_and_adds_them)
{
    restore(0);
    t.founders[0].cfg.adds_founders = true;
    start_first(4);
    expect_waiting("5 of the 5 founders");
    start_first(5);
    expect_members(5);
}

TEST(two_restored_members_that_meet_both_wait)
{
    restore(0);
    restore(4);
    start_first(5);
    expect_waiting("both this member and http://e:1 were restored");
}

TEST(founders_that_have_confirmed_found_no_cluster_if_the_restored_member_is_wiped)
{
    restore(0);
    start_first(2);
    t.founders[0].cfg.mode = JOINER_EMPTY;
    t.founders[0].cfg.cluster_id = t.founders[0].cfg.member_id = 0;
    start_first(5);
    expect_waiting("takes part in a restore");
}

TEST(no_order_of_starts_crashes_and_partitions_gives_two_clusters_or_an_empty_one)
{
    enum { SEEDS = 60, STEPS = 50 };
    unsigned finished = 0;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        prng_t prng = {.state = seed};
        restore(0);
        restore(prng_below(&prng, FOUNDERS));
        for (int step = 0; step < STEPS; step++) {
            size_t at = prng_below(&prng, FOUNDERS);
            switch (prng_below(&prng, 5)) {
            case 0: joiner_destroy(&t.founders[at].joiner); break;
            case 1: t.is_cut[at][prng_below(&prng, FOUNDERS)] ^= true; break;
            default: start(at);
            }
            poll((unsigned)prng_below(&prng, 5));
        }
        assert_true(t.clusters <= 1);
        finished += t.clusters;
        tear_down(state);
        set_up(state);
    }
    assert_true(finished > SEEDS / 2);
}

TEST(a_founder_with_two_addresses_counts_once_although_it_restarts_between_their_replies)
{
    restore(0);
    start_first(2);
    expect_waiting("3 of the 5 founders");
    t.founders[2].cfg = t.founders[1].cfg;
    t.founders[2].promise = bytes_ref(t.founders[1].promise);
    joiner_destroy(&t.founders[1].joiner);
    start(2);
    poll(MANY_POLLS);
    expect_waiting("3 of the 5 founders");
}
