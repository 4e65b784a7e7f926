/* The leader's rules for members with --join, in the notation of managed_sample.h. Member 1 leads. A member is healthy
 * and stable, unless it is marked: `Y` newly healthy, `L` lagging, `Q` briefly silent, `D` down, `X` expired. */
#include <stdio.h>
#include <stdlib.h>

#include "actors/replicator/join_policy.h"
#include "base/buf.h"
#include "base/prng.h"
#include "base/xalloc.h"
#include "tests/support/managed_sample.h"
#include "tests/support/test.h"

#define TIMEOUT_US ((uint64_t)1000)

typedef struct {
    Quoral__Configuration *configuration;
    member_health_t health[LIMIT_MEMBERS];
    policy_view_t view;
} world_t;

static member_health_t health_of(char mark)
{
    const uint64_t stable_us = POLICY_STABLE_TIMEOUTS * TIMEOUT_US;
    switch (mark) {
    case 'Y':
        return (member_health_t){.is_alive = true, .is_healthy = true, .healthy_us = stable_us - 1};
    case 'L': return (member_health_t){.is_alive = true};
    case 'Q': return (member_health_t){.silent_us = POLICY_SILENT_TIMEOUTS * TIMEOUT_US - 1};
    case 'D': return (member_health_t){.silent_us = POLICY_EXPIRY_TIMEOUTS * TIMEOUT_US - 1};
    case 'X': return (member_health_t){.silent_us = POLICY_EXPIRY_TIMEOUTS * TIMEOUT_US};
    default:
        return (member_health_t){.is_alive = true, .is_healthy = true, .healthy_us = stable_us};
    }
}

static world_t *world_new(const char *notation)
{
    world_t *self = xcalloc(1, sizeof *self);
    bytes_t *encoded = managed_sample_configuration(notation);
    self->configuration = join_configuration_decode(bytes_slice(encoded));
    bytes_unref(&encoded);
    assert_non_null(self->configuration);
    const char *word = notation;
    for (size_t i = 0; i < self->configuration->n_members; i++) {
        word += strcspn(word, " ");
        self->health[i] = health_of(word[-1]);
        word += strspn(word, " ");
    }
    self->view = (policy_view_t){.configuration = self->configuration,
                                 .health = self->health,
                                 .leader = 1,
                                 .election_timeout_us = TIMEOUT_US,
                                 .uses_join = true,
                                 .is_auth_known = true};
    return self;
}

static void world_destroy(world_t **self_p)
{
    quoral__configuration__free_unpacked((*self_p)->configuration, NULL);
    free(*self_p);
    *self_p = NULL;
}

/* Returns the resulting configuration, the verdict with its reason, or "nothing". Takes the reason. */
static char *describe(const world_t *world, policy_decision_t decision)
{
    static const char *const verdicts[] = {"nothing", "accepted", "wait: ", "refused: "};
    if (decision.action == POLICY_HAND_OVER) {
        return xstrdup("hand over");
    }
    if (decision.action == POLICY_NOTHING) {
        char *text =
            xasprintf("%s%s", verdicts[decision.verdict], decision.reason ? decision.reason : "");
        free(decision.reason);
        return text;
    }
    bytes_t *next = policy_apply(&world->view, &decision);
    char *text = managed_sample_describe(bytes_slice(next));
    bytes_unref(&next);
    return text;
}

/* A verdict only has to start with the expected text. Takes `actual`. */
static void expect_text(char *actual, const char *expected)
{
    if (strchr(expected, ':') && strlen(actual) > strlen(expected)) {
        actual[strlen(expected)] = '\0';
    }
    assert_string_equal(actual, expected);
    free(actual);
}

static void expect_next(const char *before, const char *expected)
{
    world_t *world = world_new(before);
    expect_text(describe(world, policy_maintain(&world->view)), expected);
    world_destroy(&world);
}

/* Takes the application. */
static void expect_decision(const world_t *world, Quoral__JoinApplication *application,
                            const char *expected)
{
    expect_text(describe(world, policy_decide(&world->view, application)), expected);
    quoral__join_application__free_unpacked(application, NULL);
}

static void expect_in(const world_t *world, const char *applicant, const char *expected)
{
    expect_decision(world, managed_sample_application(applicant, 0), expected);
}

static void expect_applied(const char *before, const char *applicant, uint64_t replaces,
                           const char *expected)
{
    world_t *world = world_new(before);
    expect_decision(world, managed_sample_application(applicant, replaces), expected);
    world_destroy(&world);
}

static void set_text(char **place, const char *text)
{
    free(*place);
    *place = xstrdup(text);
}

/* ---- applications ---- */

TEST(a_new_member_starts_as_a_replica_and_is_accepted_once_it_is_listed)
{
    expect_applied("1f 2f 3f /3", "4", 0, "1f 2f 3f 4r /3");
    expect_applied("1f 2f 3f /5", "4n", 0, "1f 2f 3f 4rn /5");
    expect_applied("1f 2f 3f 4rQ /3", "4", 0, "accepted");
    expect_applied("1f 2fL 3fD /3", "4", 0, "wait: the cluster has no majority of healthy voters");
}

TEST(a_successor_replaces_its_former_self_in_one_change)
{
    expect_applied("1f 2f 3fD /3", "13f", 3, "1f 2f 13fr /3 -3");
    expect_applied("1f 2f 13frQ /3 -3", "13f", 3, "accepted");
    expect_applied("1f 2f 3f 4rD /3", "14", 4, "1f 2f 3f 14r /3 -4");
    expect_applied("1f 2f 3uD /3", "13f", 3, "1f 2f 13fr /3 -3"); /* recognized by its URL */
}

TEST(a_member_is_replaced_only_if_it_is_down_and_a_majority_is_healthy)
{
    const char *const running = "wait: member 3 has the same name, and is replaced only after";
    expect_applied("1f 2f 3f /3", "13f", 3, running);
    expect_applied("1f 2f 3fQ /3", "13f", 3, running);
    expect_applied("1f 2f 3f /3", "11f", 1, "wait: member 1 has the same name");
    expect_applied("1f 2fL 3fD /3", "13f", 3, "wait: the cluster has no majority");
}

TEST(voters_are_replaced_one_at_a_time)
{
    expect_applied("1f 2f 3f 4D 15rL /5", "14", 4, "wait: voters are replaced one at a time");
    expect_applied("1f 2f 3f 4D 15rQ /5", "14", 4, "wait: voters are replaced one at a time");
    expect_applied("1f 2f 3f 4D 15rD /5", "14", 4, "1f 2f 3f 14r 15r /5 -4");
    expect_applied("1f 2f 3f 4D 5rnL /5", "14", 4, "1f 2f 3f 5rn 14r /5 -4");
    expect_applied("1f 2f 3f 4D 5rL /4", "14", 4, "1f 2f 3f 5r 14r /4 -4");
}

TEST(a_member_that_never_votes_does_not_replace_a_voter)
{
    expect_applied("1f 2f 3D /3", "13n", 3, "wait: member 3 has the same name and is a voter");
    world_t *world = world_new("1f 2f 3D /3");
    Quoral__JoinApplication *application = managed_sample_application("13n", 3);
    set_text(&application->member->name, "other"); /* It was only given the voter's address. */
    expect_decision(world, application, "1f 2f 3 13rn /3");
    world_destroy(&world);
}

TEST(a_member_with_another_name_gets_the_seat_at_its_address_but_removes_nobody)
{
    world_t *world = world_new("1f 2f 3D /3");
    Quoral__JoinApplication *application = managed_sample_application("13", 3);
    set_text(&application->member->name, "other");
    expect_decision(world, application, "1f 2f 3 13r /3");
    world_destroy(&world);
    expect_next("1f 2f 3D 13rY /3", "nothing");
    expect_next("1f 2f 3Q 13r /3", "nothing");
    expect_next("1f 2f 3D 13rn /3", "nothing");
    expect_next("1f 2f 3D 13r /3", "1f 2f 3r 13r /3");
    expect_next("1f 2f 3rD 13r /3", "1f 2f 3r 13 /3");
}

TEST(a_restore_is_complete_once_most_founders_and_all_that_have_caught_up_are_voters)
{
    const struct {
        const char *members;
        size_t founders;
        bool is_closed, is_complete;
    } cases[] = {{"1f /3", 3, false, false},         {"1f 2fr 3fr /3", 3, false, false},
                 {"1f 2f 3frY /3", 3, false, false}, {"1f 2fL 3f /5", 5, false, false},
                 {"1f 4 5 /3", 3, false, false},     {"1f 2f 3frL /3", 3, false, true},
                 {"1f 2f 3f /3", 3, false, true},    {"1f /1", 1, false, true},
                 {"1u", 0, false, true},             {"1f /3", 3, true, true},
                 {"1f 2ur 3ur /3", 3, true, false}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        world_t *world = world_new(cases[i].members);
        world->configuration->is_restoring = true;
        world->view.founder_count = cases[i].founders;
        world->view.is_open = world->view.has_auth = cases[i].is_closed;
        assert_int_equal(policy_may_begin_history(&world->view), cases[i].is_complete);
        world_destroy(&world);
    }
}

TEST(a_late_application_changes_nothing)
{
    expect_applied("1f 2f 23frD /3 -3", "13f", 3, "wait: member 17 has the same name;");
    expect_applied("1f 2f 23fr /3 -3 -13", "13f", 3, "refused: the member has been permanently");
    expect_applied("1f 2f 3fD /3", "13f", 0, "wait: member 3 has the same name;");
    expect_applied("1f 2f 3fD /3", "4", 3, "1f 2f 3f 4r /3"); /* Member 3 is somebody else. */
}

TEST(only_the_leader_itself_updates_its_entry)
{
    world_t *world = world_new("1 /1");
    expect_in(world, "1f", "1f /1");
    Quoral__JoinApplication *application = managed_sample_application("1f", 0);
    application->incarnation = 20;
    expect_decision(world, application, "refused: the leader has the same member ID");
    world_destroy(&world);
}

TEST(a_member_updates_its_entry_unless_a_later_process_runs)
{
    world_t *world = world_new("1f 2f 3 /3");
    world->health[2].incarnation = 20;
    for (uint64_t incarnation = 19; incarnation <= 20; incarnation++) {
        Quoral__JoinApplication *application = managed_sample_application("3", 0);
        application->incarnation = incarnation;
        set_text(&application->member->peer_urls[0], "http://m2:1"); /* Member 2 has moved too. */
        policy_decision_t decision = policy_decide(&world->view, application);
        assert_int_equal(decision.action, incarnation == 20 ? POLICY_UPDATE : POLICY_NOTHING);
        if (decision.action == POLICY_UPDATE) {
            assert_string_equal(decision.member.peer_urls[0], "http://m2:1");
        }
        free(decision.reason);
        quoral__join_application__free_unpacked(application, NULL);
    }
    Quoral__JoinApplication *application = managed_sample_application("2f", 0);
    set_text(&application->member->name, "m1");
    expect_decision(world, application, "wait: member 1 has the same name;");
    application = managed_sample_application("2f", 0);
    set_text(&application->member->peer_urls[0], "m2");
    expect_decision(world, application, "refused: this member's peer URLs are invalid");
    expect_in(world, "2n", "1f 2n 3 /3");
    world_destroy(&world);
}

TEST(the_first_registration_makes_a_cluster_managed)
{
    expect_applied("1u", "1f", 0, "1f /3");
    expect_applied("1u 2u 3u 4u 5u 6ru", "2f", 0, "1u 2f 3u 4u 5u 6ru /5");
    world_t *world = world_new("1u 2u 3u");
    world->view.uses_join = false;
    expect_in(world, "1f", "wait: the cluster does not use --join yet");
    world_destroy(&world);
}

TEST(new_members_need_a_leader_that_may_admit_them)
{
    world_t *world = world_new("1f 2u 3f /3");
    world->view.has_auth = true;
    expect_in(world, "4", "1f 2u 3f 4r /3");
    world->view.is_open = true;
    expect_in(world, "4", "refused: authentication is enabled");
    expect_in(world, "2f", "1f 2f 3f /3");
    world->view.has_auth = false;
    expect_in(world, "4", "1f 2u 3f 4r /3");
    world->view.is_auth_known = false;
    expect_in(world, "4", "wait: the leader is still applying its log");
    world->view.uses_join = false;
    expect_in(world, "4", "wait: the leader admits no new members");
    expect_in(world, "2f", "1f 2f 3f /3");
    world_destroy(&world);
}

TEST(a_removed_name_returns_only_through_member_add)
{
    expect_applied("1f 2f /3 -3 !3", "13f", 0, "refused: an operator has removed");
    expect_applied("1f 2f 13uQ /3 -3 !3 !4", "13f", 0, "1f 2f 13f /3 -3 !4");
}

TEST(a_full_cluster_admits_only_successors)
{
    buf_t notation = {0};
    buf_text(&notation, "1f 2rD");
    for (int i = 2; i < LIMIT_MEMBERS; i++) {
        buf_printf(&notation, " %d0r", i);
    }
    buf_text(&notation, " /1");
    char *text = buf_take_text(&notation);
    world_t *world = world_new(text);
    expect_in(world, "4", "wait: the cluster has 64 members");
    Quoral__JoinApplication *application = managed_sample_application("12", 2);
    assert_int_equal(policy_decide(&world->view, application).action, POLICY_REPLACE);
    quoral__join_application__free_unpacked(application, NULL);
    world_destroy(&world);
    free(text);
}

/* ---- voters ---- */

TEST(a_stable_replica_takes_a_free_seat)
{
    expect_next("1f 2f 4r /3", "1f 2f 4 /3");
    expect_next("1f 2f 4r 13fr /3", "1f 2f 4r 13f /3");
    expect_next("1f 2f 4rY 5rL 6rn 7ru /3", "nothing");
    expect_next("1f 2fL 4r /3", "nothing");
    expect_next("1f 2f 3f 4r /3", "nothing");
    expect_next("1u 2u 3ru", "nothing");
}

TEST(a_voter_that_is_down_keeps_its_seat)
{
    expect_next("1f 2f 3fX 4r /3", "nothing");
    expect_next("1f 2f 3X 4r /3", "nothing");
}

TEST(a_founder_gets_its_seat_back)
{
    expect_next("1f 2f 4 13fr /3", "1f 2f 4 13f /3");
    expect_next("1f 2f 4 13f /3", "1f 2f 4r 13f /3");
    expect_next("1f 2f 4r 13f /3", "nothing");
    expect_next("1f 2f 4u 13fr /3", "nothing");
    expect_next("1f 2fr 3fr /1", "nothing");
}

TEST(a_voter_with_replica_flag_is_demoted_once_another_member_can_vote)
{
    expect_next("1f 2f 3n /3", "nothing");
    expect_next("1f 2f 3n 4r /3", "1f 2f 3n 4 /3");
    expect_next("1f 2f 3n 4 /3", "1f 2f 3rn 4 /3");
}

TEST(excess_voters_are_demoted_in_order)
{
    expect_next("1f 2f 3fD 4 5 /3", "1f 2f 3fr 4 5 /3");
    expect_next("1f 2f 3f 4 5L /3", "1f 2f 3f 4 5r /3");
    expect_next("1 2f 3f 4f 5 /3", "1 2f 3f 4f 5r /3");
    expect_next("1f 2f 3uD /1", "nothing");
    expect_next("1u 2u 3u /1", "nothing");
    expect_next("1f 2f /1", "1f 2fr /1");
}

TEST(a_demotion_waits_until_it_is_known_to_be_safe)
{
    expect_next("1f 2f 3fQ 4 5 /3", "nothing");
    expect_next("1f 2fL 3fL 4 5 /3", "nothing");
}

TEST(the_leader_hands_over_instead_of_demoting_itself)
{
    expect_next("1 2fL 3u 4f 5f /4", "hand over");
}

static void expect_surplus(const char *notation, const char *expected)
{
    world_t *world = world_new(notation);
    char actual[10] = "";
    for (size_t id = 1, count = 0; id < sizeof actual; id++) {
        if (policy_is_surplus(world->configuration, id)) {
            actual[count++] = (char)('0' + id);
        }
    }
    assert_string_equal(actual, expected);
    world_destroy(&world);
}

TEST(a_voter_is_surplus_if_leading_would_not_save_its_seat)
{
    expect_surplus("1u 2u 3u", "");
    expect_surplus("1f 2f 3 4r /3", "");
    expect_surplus("1f 2f 3f 4 5r /3", "4");
    expect_surplus("1f 2f 3 4 /3", "");
    expect_surplus("1f 2f 3 4 5n /3", "5");
    expect_surplus("1f 2f 3f 4 5 /3", "45");
    expect_surplus("1f 2f 3f 4 5 /1", "45");
    expect_surplus("1u 2u 3f /1", "3");
}

TEST(only_managed_replicas_expire_and_their_ids_stay_usable)
{
    expect_next("1f 2f 3f 4rD 5ruX /3", "nothing");
    expect_next("1f 2f 3f 4rX /3", "1f 2f 3f /3");
}

TEST(the_last_founder_never_expires)
{
    expect_next("1 2frX 3frX /1", "1 3fr /1");
    expect_next("1 3frX /1", "nothing");
    expect_next("1 3frX 4rX /1", "1 3fr /1");
}

/* The policy must converge whichever healthy voter takes over. */
static uint64_t any_successor(const world_t *world, prng_t *prng)
{
    assert_true(policy_has_healthy_majority(&world->view, world->view.leader));
    for (;;) {
        size_t i = prng_below(prng, world->configuration->n_members);
        const policy_member_t *member = world->configuration->members[i];
        if (!member->learner && member->id != world->view.leader && world->health[i].is_healthy) {
            return member->id;
        }
    }
}

/* Flapping would show as a run of changes that never ends. */
TEST(any_cluster_settles_without_losing_its_majority)
{
    static const char *const kinds[] = {"f", "f", "fr", "", "r", "r", "n", "rn", "u", "ru"};
    static const char marks[] = "HHHHHHYLQDX";
    prng_t prng = {.state = 37};
    for (int run = 0; run < 2000; run++) {
        char marked[10] = {0, 'H'};
        buf_t notation = {0};
        buf_printf(&notation, "1%s", kinds[3 * prng_below(&prng, 3)]);
        for (int id = 2, last = 2 + (int)prng_below(&prng, 8); id <= last; id++) {
            marked[id] = marks[prng_below(&prng, sizeof marks - 1)];
            buf_printf(&notation, " %d%s", id, kinds[prng_below(&prng, 10)]);
        }
        buf_printf(&notation, " /%d", 1 + (int)prng_below(&prng, 7));
        char *text = buf_take_text(&notation);
        uint64_t leader = 1;
        size_t fewest = SIZE_MAX;
        for (int step = 0; text; step++) {
            assert_in_range(step, 0, 30);
            world_t *world = world_new(text);
            for (size_t i = 0; i < world->configuration->n_members; i++) {
                world->health[i] = health_of(marked[world->configuration->members[i]->id]);
            }
            world->view.leader = leader;
            size_t voters = membership_count_voters(world->configuration);
            size_t target = world->configuration->voters;
            fewest = step > 0 ? fewest : voters < target ? voters : target;
            assert_true(voters >= fewest);
            assert_true(step == 0 || policy_has_healthy_majority(&world->view, 0));
            policy_decision_t decision = policy_maintain(&world->view);
            if (decision.action == POLICY_HAND_OVER) {
                leader = any_successor(world, &prng);
            } else {
                free(text);
                text = decision.action == POLICY_NOTHING ? NULL : describe(world, decision);
            }
            world_destroy(&world);
        }
    }
}

/* ---- an operator's changes ---- */

#define KIND(name) QUORAL__MEMBERSHIP_CHANGE__KIND__##name

/* For SET_VOTERS, `subject` is the number. An error is expected by its text. */
static void expect_with_founders(size_t founders, const char *before,
                                 Quoral__MembershipChange__Kind kind, const char *subject,
                                 const char *expected)
{
    Quoral__JoinApplication *sample = NULL;
    Quoral__MembershipChange change = QUORAL__MEMBERSHIP_CHANGE__INIT;
    change.kind = kind;
    if (kind == KIND(SET_VOTERS)) {
        change.voters = (uint32_t)strtoul(subject, NULL, 10);
    } else {
        sample = managed_sample_application(subject, 0);
        change.member = sample->member;
    }
    bytes_t *encoded = join_message_encode(&change.base);
    bytes_t *configuration = managed_sample_configuration(before);
    bytes_t *after = NULL;
    const membership_rules_t rules = {.learners_max = 1, .founders = founders};
    api_error_t error =
        membership_apply(bytes_slice(configuration), bytes_slice(encoded), &rules, &after);
    expect_text(error ? xstrdup(api_error_text(error))
                      : managed_sample_describe(bytes_slice(after)),
                expected);
    bytes_unref(&after);
    bytes_unref(&configuration);
    bytes_unref(&encoded);
    quoral__join_application__free_unpacked(sample, NULL);
}

static void expect_changed(const char *before, Quoral__MembershipChange__Kind kind,
                           const char *subject, const char *expected)
{
    expect_with_founders(3, before, kind, subject, expected);
}

TEST(no_change_raises_the_target_of_an_only_founder)
{
    const char *refusal = api_error_text(API_ONE_FOUNDER);
    expect_with_founders(1, "1f 2r /1", KIND(SET_VOTERS), "2", refusal);
    expect_with_founders(1, "1f 2r /3", KIND(SET_VOTERS), "5", refusal);
    expect_with_founders(1, "1f 2r /1", KIND(PROMOTE), "2", refusal);
    expect_with_founders(1, "1f /1", KIND(ADD), "2", refusal);
    expect_with_founders(2, "1f 2r /1", KIND(SET_VOTERS), "3", "1f 2r /3");
}

TEST(an_only_founder_keeps_fills_and_lowers_its_target)
{
    expect_with_founders(1, "1f 2r /3", KIND(SET_VOTERS), "3", "1f 2r /3");
    expect_with_founders(1, "1f 2r /5", KIND(SET_VOTERS), "3", "1f 2r /3");
    expect_with_founders(1, "1f 2r /3", KIND(PROMOTE), "2", "1f 2 /3");
}

TEST(the_target_can_be_set_only_in_a_managed_cluster)
{
    expect_changed("1f 2r /1 -3 !3", KIND(SET_VOTERS), "64", "1f 2r /64 -3 !3");
    expect_changed("1f /1", KIND(SET_VOTERS), "65", api_error_text(API_TOO_MANY_VOTERS));
    expect_changed("1f /1", KIND(SET_VOTERS), "0", api_error_text(API_TOO_MANY_VOTERS));
    expect_changed("1u", KIND(SET_VOTERS), "1", api_error_text(API_NOT_MANAGED));
}

TEST(member_remove_bars_the_name_of_a_managed_member)
{
    expect_changed("1f 2f 3f /3", KIND(REMOVE), "3", "1f 2f /3 -3 !3");
    expect_changed("1f 2f 3u /3", KIND(REMOVE), "3", "1f 2f /3 -3");
}

TEST(an_operators_new_voter_raises_the_target_if_needed)
{
    expect_changed("1f 2f 3f /3", KIND(ADD), "4", "1f 2f 3f 4u /4");
    expect_changed("1f 2f /3", KIND(ADD), "4", "1f 2f 4u /3");
    expect_changed("1f 2r /1", KIND(PROMOTE), "2", "1f 2 /2");
    expect_changed("1f 2f /2", KIND(UPDATE), "2", "1f 2f /2");
    expect_changed("1u", KIND(ADD), "2", "1u 2u");
    expect_changed("1f 2rn /1", KIND(PROMOTE), "2", api_error_text(API_NEVER_VOTES));
}

TEST(replicas_do_not_count_as_learners)
{
    expect_changed("1f 2r 3r /1", KIND(ADD), "4r", "1f 2r 3r 4ru /1");
    expect_changed("1f 2ru /1", KIND(ADD), "4r", api_error_text(API_TOO_MANY_LEARNERS));
}
