#include "client/native/pools/client_pool_liveness.h"
#include "tests/support/test.h"

enum { CHECKS = 100, LOST_AT = 8, NEVER = 0 };

typedef struct {
    bool is_pinged, is_secured, is_idle, answers_probes;
    uint32_t mib;
    client_pool_traffic_t start;
    uint64_t received, acknowledged; /* between two checks */
    int recovers_at;                 /* the check from which nothing is retransmitted */
    int lost_at, probes;             /* what is expected */
} liveness_case_t;

static void check_case(liveness_case_t item)
{
    client_pool_liveness_t liveness = {
        .is_pinged = item.is_pinged, .is_secured = item.is_secured, .outstanding_mib = item.mib, .last = item.start};
    client_pool_traffic_t traffic = item.start;
    int lost_at = NEVER;
    int probes = 0;
    for (int i = 1; i <= CHECKS && lost_at == NEVER; i++) {
        traffic.received += item.received;
        traffic.acknowledged += item.acknowledged;
        traffic.is_retransmitting &= i != item.recovers_at;
        client_pool_verdict_t verdict = client_pool_liveness_check(&liveness, traffic, !item.is_idle);
        lost_at = verdict == CLIENT_POOL_LOST ? i : NEVER;
        probes += verdict == CLIENT_POOL_PROBE;
        liveness.is_probe_over = verdict == CLIENT_POOL_PROBE && item.answers_probes;
    }
    assert_int_equal(lost_at, item.lost_at);
    assert_int_equal(probes, item.probes);
}

TEST(bytes_from_the_worker_are_a_sign_of_life)
{
    check_case((liveness_case_t){.is_pinged = true, .start = {.received = 1}, .received = 1});
    check_case((liveness_case_t){.start = {.received = 1}, .received = 1});
    check_case((liveness_case_t){.is_pinged = true, .is_idle = true, .start = {.received = 1}, .lost_at = LOST_AT});
}

TEST(acknowledgments_count_only_during_a_large_request)
{
    client_pool_traffic_t sending = {.received = 1, .has_backlog = true};
    check_case((liveness_case_t){.is_pinged = true, .start = sending, .acknowledged = 1});
    check_case((liveness_case_t){.is_pinged = true, .start = sending, .lost_at = LOST_AT});
    check_case((liveness_case_t){.is_pinged = true, .start = {.received = 1}, .acknowledged = 1, .lost_at = LOST_AT});
}

TEST(only_a_secured_worker_on_a_live_host_gets_more_time_for_large_requests)
{
    static const struct {
        bool is_secured;
        uint32_t mib;
        bool has_backlog, is_retransmitting;
        int lost_at;
    } cases[] = {{true, 0, false, false, LOST_AT},        {true, 16, false, false, LOST_AT + 24},
                 {true, 900, false, false, LOST_AT + 60}, {false, 16, false, false, LOST_AT},
                 {true, 0, true, false, 6},               {true, 16, true, false, 6 + 24},
                 {true, 16, true, true, 6}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        client_pool_traffic_t start = {
            .received = 1, .has_backlog = cases[i].has_backlog, .is_retransmitting = cases[i].is_retransmitting};
        check_case((liveness_case_t){.is_pinged = true, .is_secured = cases[i].is_secured, .mib = cases[i].mib,
                                     .start = start, .lost_at = cases[i].lost_at});
    }
}

TEST(a_worker_without_pongs_is_probed_while_it_owes_a_reply)
{
    check_case((liveness_case_t){.start = {.received = 1}, .is_idle = true});
    check_case((liveness_case_t){.start = {.received = 1}, .answers_probes = true, .probes = 33});
    check_case((liveness_case_t){.start = {.received = 1}, .lost_at = LOST_AT, .probes = 1});
}

TEST(a_kernel_without_counters_loses_no_live_worker)
{
    check_case((liveness_case_t){.is_pinged = true, .is_idle = true});
    check_case((liveness_case_t){.is_pinged = true, .answers_probes = true, .probes = 33});
}

TEST(probes_do_not_excuse_a_connection_whose_packets_are_dropped)
{
    client_pool_traffic_t dropped = {.received = 1, .is_retransmitting = true};
    check_case((liveness_case_t){.start = dropped, .answers_probes = true, .lost_at = LOST_AT, .probes = 6});
    check_case((liveness_case_t){.start = dropped, .answers_probes = true, .recovers_at = 7, .probes = 36});
}
