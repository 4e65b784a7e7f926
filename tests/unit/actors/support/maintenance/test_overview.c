/* The cluster overview: which members are asked, how long they are awaited, and the statistics of the last ten
 * minutes. */
#include <stdlib.h>
#include <string.h>

#include <native.pb-c.h>

#include "actors/support/maintenance/stats_history.h"
#include "actors/support/maintenance/maintenance.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/version.h"
#include "tests/support/core_test.h"
#include "tests/support/test.h"

enum { ME = 1, OTHER = 2, SECOND = 1000000, NOON_S = 1700000000 };

typedef struct {
    core_test_t test;
    metrics_t metrics[ACTOR_COUNT];
    int64_t clock_error_s;
} rig_t;

static uint64_t read_clock_ms(void *context)
{
    const rig_t *rig = context;
    return (uint64_t)(NOON_S + rig->clock_error_s) * 1000 + rig->test.now_us / 1000;
}

static rig_t *start(void)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    maintenance_cfg_t cfg = {.member_id = ME,
                             .all_metrics = rig->metrics,
                             .clock = {.read_ms = read_clock_ms, .context = rig},
                             .makes_backups = true};
    maintenance_t *core = maintenance_new(&cfg, &rig->metrics[ACTOR_MAINTENANCE]);
    rig->test = core_test_new(ACTOR_MAINTENANCE, &maintenance_ops, core);
    rig->test.now_us = SECOND;
    core_test_flush(&rig->test);
    return rig;
}

static void end(rig_t *rig)
{
    core_test_expect_nothing(&rig->test);
    core_test_end(&rig->test);
    free(rig);
}

static void ask(rig_t *rig, actor_id_t gateway, uint64_t req_id, size_t count)
{
    msg_t *msg = msg_new(MSG_OVERVIEW_ASK);
    msg->u.overview = (msg_overview_t){
        .req_id = req_id, .items = xcalloc(count, sizeof(overview_item_t)), .count = count};
    for (size_t i = 0; i < count; i++) {
        msg->u.overview.items[i].member = ME + i;
    }
    core_test_send(&rig->test, gateway, &msg);
    core_test_flush(&rig->test);
}

static void expect_question(rig_t *rig, uint64_t member)
{
    msg_t *msg = core_test_expect(&rig->test, ACTOR_PEER, MSG_PEER);
    assert_int_equal(msg->u.peer.member, member);
    assert_int_equal(msg->u.peer.content->kind, PEER_OVERVIEW_ASK);
    msg_free(&msg);
}

static void tell(rig_t *rig, uint64_t member, peer_kind_t kind, const char *text)
{
    msg_t *msg = msg_new(MSG_PEER);
    msg->u.peer = (msg_peer_t){.member = member, .content = peer_msg_new(kind, 0)};
    msg->u.peer.content->u.overview.text = text ? bytes_new(text, strlen(text)) : NULL;
    core_test_send(&rig->test, ACTOR_PEER, &msg);
    core_test_flush(&rig->test);
}

static Quoral__MemberOverview *read_own(const bytes_t *text)
{
    assert_non_null(text);
    Quoral__MemberOverview *own =
        quoral__member_overview__unpack(NULL, bytes_len(text), bytes_slice(text).data);
    assert_non_null(own);
    return own;
}

/* `text` is the report of OTHER; NULL = it has not responded. */
static void expect_answer(rig_t *rig, actor_id_t gateway, uint64_t req_id, const char *text)
{
    msg_t *msg = core_test_expect(&rig->test, gateway, MSG_OVERVIEW);
    assert_int_equal(msg->u.overview.req_id, req_id);
    assert_int_equal(msg->u.overview.count, 2);
    Quoral__MemberOverview *own = read_own(msg->u.overview.items[0].text);
    assert_string_equal(own->version, QUORAL_VERSION);
    quoral__member_overview__free_unpacked(own, NULL);
    const bytes_t *other = msg->u.overview.items[1].text;
    assert_int_equal(other != NULL, text != NULL);
    assert_true(!text || slice_equal(bytes_slice(other), slice_str(text)));
    msg_free(&msg);
}

static Quoral__MemberOverview *report_conflict(rig_t *rig, conflict_t own, const char *others)
{
    msg_t *msg = msg_new(MSG_CONFLICT);
    msg->u.conflict =
        (msg_conflict_t){.own = own, .others = others ? bytes_new(others, strlen(others)) : NULL};
    core_test_send(&rig->test, ACTOR_PEER, &msg);
    tell(rig, OTHER, PEER_OVERVIEW_ASK, NULL);
    msg = core_test_expect(&rig->test, ACTOR_PEER, MSG_PEER);
    Quoral__MemberOverview *report = read_own(msg->u.peer.content->u.overview.text);
    msg_free(&msg);
    return report;
}

TEST(conflicts_are_reported_until_they_end)
{
    rig_t *rig = start();
    const metrics_t *metrics = &rig->metrics[ACTOR_MAINTENANCE];
    const char *others[] = {"a\nb\n", "a\nb"};
    for (size_t i = 0; i < 2; i++) {
        Quoral__MemberOverview *own = report_conflict(rig, CONFLICT_HISTORY, others[i]);
        assert_string_equal(own->conflict, "lost-history");
        assert_int_equal(own->n_problems, 3);
        assert_string_equal(own->problems[0]->what, conflict_explain(CONFLICT_HISTORY));
        assert_string_equal(own->problems[1]->what, "a");
        assert_string_equal(own->problems[2]->what, "b");
        assert_int_equal(metrics_get(metrics, METRIC_IN_CONFLICT), 1);
        assert_int_equal(metrics_get(metrics, METRIC_CONFLICTING_PEERS), 2);
        quoral__member_overview__free_unpacked(own, NULL);
    }
    Quoral__MemberOverview *own = report_conflict(rig, CONFLICT_NONE, NULL);
    assert_string_equal(own->conflict, "");
    assert_string_equal(own->problems[0]->what, "no leader");
    assert_int_equal(metrics_get(metrics, METRIC_IN_CONFLICT), 0);
    assert_int_equal(metrics_get(metrics, METRIC_CONFLICTING_PEERS), 0);
    quoral__member_overview__free_unpacked(own, NULL);
    end(rig);
}

TEST(all_members_are_asked)
{
    rig_t *rig = start();
    ask(rig, ACTOR_GRPC_GATEWAY, 7, 2);
    expect_question(rig, OTHER);
    core_test_expect_nothing(&rig->test);
    tell(rig, OTHER, PEER_OVERVIEW, "x");
    expect_answer(rig, ACTOR_GRPC_GATEWAY, 7, "x");
    end(rig);
}

TEST(a_member_is_asked_at_most_once_a_second)
{
    rig_t *rig = start();
    ask(rig, ACTOR_GRPC_GATEWAY, 7, 2);
    ask(rig, ACTOR_ZMQ_GATEWAY, 8, 2);
    expect_question(rig, OTHER);
    core_test_expect_nothing(&rig->test);
    tell(rig, OTHER, PEER_OVERVIEW, "x");
    expect_answer(rig, ACTOR_GRPC_GATEWAY, 7, "x");
    expect_answer(rig, ACTOR_ZMQ_GATEWAY, 8, "x");
    rig->test.now_us += SECOND;
    ask(rig, ACTOR_ZMQ_GATEWAY, 9, 2);
    expect_answer(rig, ACTOR_ZMQ_GATEWAY, 9, "x");
    rig->test.now_us += 1;
    ask(rig, ACTOR_ZMQ_GATEWAY, 10, 2);
    expect_question(rig, OTHER);
    tell(rig, OTHER, PEER_OVERVIEW, "y");
    expect_answer(rig, ACTOR_ZMQ_GATEWAY, 10, "y");
    end(rig);
}

TEST(an_unresponsive_member_times_out)
{
    rig_t *rig = start();
    ask(rig, ACTOR_GRPC_GATEWAY, 7, 2);
    expect_question(rig, OTHER);
    rig->test.now_us += 2 * SECOND;
    assert_int_equal(maintenance_ops.deadline(rig->test.core), rig->test.now_us);
    core_test_flush(&rig->test);
    expect_answer(rig, ACTOR_GRPC_GATEWAY, 7, NULL);
    end(rig);
}

TEST(waiting_requests_are_bounded)
{
    rig_t *rig = start();
    for (uint64_t i = 0; i <= LIMIT_OVERVIEWS; i++) {
        ask(rig, ACTOR_GRPC_GATEWAY, i, 2);
    }
    expect_question(rig, OTHER);
    expect_answer(rig, ACTOR_GRPC_GATEWAY, LIMIT_OVERVIEWS, NULL);
    end(rig);
}

static Quoral__MemberOverview *own_overview(rig_t *rig)
{
    tell(rig, OTHER, PEER_OVERVIEW_ASK, NULL);
    msg_t *msg = core_test_expect(&rig->test, ACTOR_PEER, MSG_PEER);
    assert_int_equal(msg->u.peer.member, OTHER);
    assert_int_equal(msg->u.peer.content->kind, PEER_OVERVIEW);
    Quoral__MemberOverview *own = read_own(msg->u.peer.content->u.overview.text);
    msg_free(&msg);
    return own;
}

TEST(a_member_reports_its_problems)
{
    rig_t *rig = start();
    metrics_set(&rig->metrics[ACTOR_BACKUP], METRIC_BACKUP_RESULT, METRIC_FAILED);
    metrics_set(&rig->metrics[ACTOR_BACKUP], METRIC_BACKUP_LAST, NOON_S);
    Quoral__MemberOverview *own = own_overview(rig);
    assert_true(own->started_ms == (NOON_S + 1) * 1000ull);
    assert_int_equal(own->n_problems, 2);
    assert_string_equal(own->problems[0]->what, "no leader");
    assert_true(own->backup->has_failed);
    assert_true(own->backup->last_ms == NOON_S * 1000ull);
    quoral__member_overview__free_unpacked(own, NULL);
    end(rig);
}

TEST(a_restored_founder_without_a_leader_does_not_advise_a_recovery)
{
    rig_t *rig = start();
    msg_t *msg = msg_new(MSG_CONFLICT);
    msg->u.conflict = (msg_conflict_t){.is_restoring = true};
    core_test_send(&rig->test, ACTOR_PEER, &msg);
    Quoral__MemberOverview *own = own_overview(rig);
    assert_int_equal(own->n_problems, 1);
    assert_non_null(strstr(own->problems[0]->what, "the restored cluster serves once"));
    quoral__member_overview__free_unpacked(own, NULL);
    end(rig);
}

TEST(reported_times_follow_a_step_of_the_clock)
{
    rig_t *rig = start();
    rig->test.now_us += 5 * SECOND;
    for (int64_t error_s = 86400; error_s >= -86400; error_s -= 86400) {
        rig->clock_error_s = error_s;
        Quoral__MemberOverview *own = own_overview(rig);
        assert_int_equal(own->started_ms, (NOON_S + error_s + 1) * 1000);
        assert_int_equal(own->now_ms, own->started_ms + 5000);
        assert_int_equal(own->figures[0]->began_ms, own->started_ms);
        quoral__member_overview__free_unpacked(own, NULL);
    }
    end(rig);
}

TEST(a_member_reports_data_that_is_set_aside)
{
    rig_t *rig = start();
    metrics_set(&rig->metrics[ACTOR_NONE], METRIC_DATA_SET_ASIDE, 1);
    Quoral__MemberOverview *own = own_overview(rig);
    assert_int_equal(own->n_problems, 2); /* one is the leader's absence */
    assert_non_null(strstr(own->problems[1]->remedy, "delete set-aside/"));
    quoral__member_overview__free_unpacked(own, NULL);
    end(rig);
}

TEST(a_member_reports_an_expiring_certificate)
{
    rig_t *rig = start();
    metrics_set(&rig->metrics[ACTOR_NONE], METRIC_CERTIFICATE_CLIENT, NOON_S + 300 * 86400);
    metrics_set(&rig->metrics[ACTOR_NONE], METRIC_CERTIFICATE_PEER, NOON_S + 7 * 86400 + 60);
    metrics_set(&rig->metrics[ACTOR_NONE], METRIC_CERTIFICATE_PEER_DUE, 1);
    Quoral__MemberOverview *own = own_overview(rig);
    assert_int_equal(own->n_problems, 2); /* one is the leader's absence */
    assert_string_equal(own->problems[1]->what,
                        "its certificate for other members expires in 7 days");
    quoral__member_overview__free_unpacked(own, NULL);
    end(rig);
}

/* Older intervals are dropped. */
TEST(statistics_cover_the_last_ten_minutes)
{
    rig_t *rig = start();
    for (unsigned i = 0; i < 70; i++) {
        for (unsigned k = 0; k < 100; k++) {
            metrics_observe(&rig->metrics[k % 2 ? ACTOR_GRPC_GATEWAY : ACTOR_ZMQ_GATEWAY],
                            HISTOGRAM_REQUEST_PUT, k < 90 ? 500 : 3000);
        }
        metrics_observe(&rig->metrics[ACTOR_GRPC_GATEWAY], HISTOGRAM_REQUEST_RANGE_FAILED, 1);
        metrics_observe(&rig->metrics[ACTOR_WAL_WRITER], HISTOGRAM_WAL_FSYNC, 200 + i);
        rig->test.now_us += STATS_STEP_US;
        assert_int_equal(maintenance_ops.deadline(rig->test.core), rig->test.now_us);
        core_test_flush(&rig->test);
    }
    rig->test.now_us += SECOND;
    Quoral__MemberOverview *own = own_overview(rig);
    assert_int_equal(own->n_figures, STATS_STEPS + 1);
    const Quoral__Figures *first = own->figures[0];
    assert_true(first->began_ms == (NOON_S + 101) * 1000ull);
    assert_int_equal(first->duration_ms, STATS_STEP_US / 1000);
    assert_int_equal(first->writes, 100);
    assert_int_equal(first->write_mean_us, 750);
    assert_int_equal(first->write_p99_us, 3800); /* nine tenths into the bucket from 2 to 4 ms */
    assert_int_equal(first->reads, 0);
    assert_int_equal(first->failed, 1);
    assert_int_equal(first->sync_mean_us, 210);
    const Quoral__Figures *last = own->figures[STATS_STEPS];
    assert_int_equal(last->duration_ms, 1000);
    assert_int_equal(last->writes, 0);
    assert_int_equal(own->recent->duration_ms, 61000);
    assert_int_equal(own->recent->writes, 600);
    quoral__member_overview__free_unpacked(own, NULL);
    end(rig);
}
