/* The window against a model of the pipeline: a link, a log with group commit, and an applier. Time is virtual. */
#include <stdlib.h>

#include "actors/gateway/api/core/write_window.h"
#include "base/xalloc.h"
#include "tests/support/test.h"

enum { GATEWAYS = 3, RING = 1 << 16, TICK_US = 200, SMALL = 300, KB4 = 4400, MIB = 1 << 20, SECOND = 1000000 };

typedef struct {
    uint64_t sync_us, link_us, bytes_per_us;
    size_t cost, outstanding; /* of each flooding gateway */
    size_t floods;            /* the next one starts a second later */
    bool is_unlimited;        /* the window is ignored */
    bool is_shared;           /* the gateways belong to one member */
    uint64_t stall_at_us;     /* the applier then stops for a second */
    uint64_t slow_at_us;      /* syncs take 1 ms until then */
} scenario_t;

typedef struct {
    size_t gateway, cost;
    uint64_t flight, sent_us, durable_us;
} entry_t;

typedef struct {
    scenario_t is;
    write_window_t windows[GATEWAYS]; /* the last gateway has the modest client */
    siblings_t siblings;
    size_t in_flight[GATEWAYS];
    entry_t log[RING];
    uint64_t sent, written, applying, applied, applied_bytes;
    uint64_t now_us, disk_free_us, applier_free_us;
    uint64_t bytes[GATEWAYS], worst_us; /* during the last two seconds */
} model_t;

static void propose(model_t *m, size_t gateway, size_t cost)
{
    assert_true(m->sent - m->applied < RING);
    m->log[m->sent % RING] = (entry_t){.gateway = gateway, .cost = cost, .sent_us = m->now_us,
                                       .flight = write_window_send(&m->windows[gateway], m->sent, cost, m->now_us)};
    m->sent++;
    m->in_flight[gateway]++;
}

static void write_log(model_t *m)
{
    if (m->now_us < m->disk_free_us || m->written == m->sent) {
        return;
    }
    uint64_t bytes = 0;
    for (uint64_t i = m->written; i < m->sent; i++) {
        bytes += m->log[i % RING].cost;
    }
    uint64_t sync_us = m->now_us < m->is.slow_at_us ? 1000 : m->is.sync_us;
    m->disk_free_us = m->now_us + sync_us + bytes / (2 * m->is.bytes_per_us);
    while (m->written < m->sent) {
        m->log[m->written++ % RING].durable_us = m->disk_free_us + m->is.link_us;
    }
}

static void apply(model_t *m, bool is_measured)
{
    bool is_stalled = m->is.stall_at_us && m->now_us - m->is.stall_at_us < SECOND;
    if (m->now_us < m->applier_free_us || is_stalled) {
        return;
    }
    for (; m->applied < m->applying; m->applied++) {
        const entry_t *entry = &m->log[m->applied % RING];
        write_window_deliver(&m->windows[entry->gateway], entry->flight, m->applied, m->now_us);
        m->in_flight[entry->gateway]--;
        m->applied_bytes += entry->cost - WINDOW_ENTRY_BYTES;
        m->bytes[entry->gateway] += is_measured ? entry->cost : 0;
        if (is_measured && entry->gateway == GATEWAYS - 1 && m->now_us - entry->sent_us > m->worst_us) {
            m->worst_us = m->now_us - entry->sent_us;
        }
    }
    uint64_t bytes = 0;
    while (m->applying < m->written && m->log[m->applying % RING].durable_us <= m->now_us && bytes < 4 * MIB) {
        bytes += m->log[m->applying++ % RING].cost;
    }
    m->applier_free_us = m->now_us + bytes / m->is.bytes_per_us;
}

typedef struct {
    uint64_t bytes[2], total, worst_us;
} outcome_t;

static outcome_t run(scenario_t scenario)
{
    model_t *m = xcalloc(1, sizeof *m);
    m->is = scenario;
    for (size_t g = 0; g < GATEWAYS; g++) {
        write_window_init(&m->windows[g]);
        if (scenario.is_shared) {
            write_window_share(&m->windows[g], &m->siblings);
        }
    }
    for (m->now_us = TICK_US; m->now_us < 6 * SECOND; m->now_us += TICK_US) {
        apply(m, m->now_us >= 4 * SECOND);
        for (size_t g = 0; g < GATEWAYS; g++) {
            write_window_note_applied(&m->windows[g], m->applied, m->applied_bytes);
            write_window_update(&m->windows[g], m->now_us);
            while (g < scenario.floods && m->now_us > g * SECOND && m->in_flight[g] < scenario.outstanding &&
                   (scenario.is_unlimited || write_window_admits(&m->windows[g], scenario.cost, false))) {
                propose(m, g, scenario.cost);
            }
            write_window_publish(&m->windows[g]);
        }
        if (m->now_us % 10000 == 0 && m->in_flight[GATEWAYS - 1] == 0) {
            propose(m, GATEWAYS - 1, SMALL);
        }
        write_log(m);
    }
    outcome_t outcome = {{m->bytes[0], m->bytes[1]}, m->bytes[0] + m->bytes[1], m->worst_us};
    for (size_t g = 0; g < GATEWAYS; g++) {
        write_window_deinit(&m->windows[g]);
    }
    free(m);
    return outcome;
}

/* Checks the modest client's worst latency, and the floods' throughput as a percentage of that without a window. */
static outcome_t expect(scenario_t scenario, uint64_t worst_ms, uint64_t percent)
{
    outcome_t limited = run(scenario);
    scenario.is_unlimited = true;
    outcome_t unlimited = run(scenario);
    assert_in_range(limited.worst_us, 1, worst_ms * 1000);
    assert_in_range(100 * limited.total / unlimited.total, percent, 200);
    return limited;
}

#define SMALL_PUTS .cost = KB4, .outstanding = 4000
#define LARGE_PUTS .cost = MIB, .outstanding = 64

TEST(a_flood_through_another_gateway_adds_little_latency)
{
    expect((scenario_t){.sync_us = 1000, .bytes_per_us = 200, SMALL_PUTS, .floods = 1}, 20, 80);
    expect((scenario_t){.sync_us = 1000, .bytes_per_us = 200, LARGE_PUTS, .floods = 1}, 40, 80);
}

TEST(a_slow_disk_or_a_long_link_keeps_its_throughput)
{
    expect((scenario_t){.sync_us = 5000, .bytes_per_us = 200, SMALL_PUTS, .floods = 1}, 50, 80);
    expect((scenario_t){.sync_us = 5000, .bytes_per_us = 200, LARGE_PUTS, .floods = 1}, 80, 80);
    expect((scenario_t){.sync_us = 10000, .bytes_per_us = 200, LARGE_PUTS, .floods = 1}, 100, 80);
    expect((scenario_t){.sync_us = 50000, .bytes_per_us = 200, SMALL_PUTS, .floods = 1}, 200, 80);
    expect((scenario_t){.sync_us = 50000, .bytes_per_us = 200, LARGE_PUTS, .floods = 1}, 350, 70);
    expect((scenario_t){.sync_us = 1000, .link_us = 50000, .bytes_per_us = 200, SMALL_PUTS, .floods = 1}, 200, 80);
    expect((scenario_t){.sync_us = 1000, .link_us = 50000, .bytes_per_us = 200, LARGE_PUTS, .floods = 1}, 200, 80);
}

TEST(a_disk_that_becomes_slow_is_not_mistaken_for_a_queue)
{
    expect((scenario_t){.sync_us = 50000, .slow_at_us = SECOND, .bytes_per_us = 200, SMALL_PUTS, .floods = 1}, 200, 80);
}

TEST(a_slow_member_is_not_mistaken_for_a_slow_disk)
{
    expect((scenario_t){.sync_us = 1000, .bytes_per_us = 30, SMALL_PUTS, .floods = 1}, 40, 80);
    expect((scenario_t){.sync_us = 1000, .bytes_per_us = 30, SMALL_PUTS, .floods = 2}, 80, 80);
}

TEST(two_floods_share_the_log_without_raising_each_other_s_target)
{
    const scenario_t scenarios[] = {{.sync_us = 1000, .bytes_per_us = 200, SMALL_PUTS, .floods = 2},
                                    {.sync_us = 1000, .bytes_per_us = 200, LARGE_PUTS, .floods = 2}};
    for (size_t i = 0; i < 2; i++) {
        outcome_t outcome = expect(scenarios[i], 50, 80);
        assert_in_range(100 * outcome.bytes[1] / outcome.total, 10, 90);
    }
}

TEST(a_shared_window_adapts_like_that_of_one_gateway)
{
    const scenario_t fast = {.is_shared = true, .floods = 2, .sync_us = 1000, .bytes_per_us = 200, SMALL_PUTS};
    scenario_t large = fast;
    large.cost = MIB;
    large.outstanding = 64;
    scenario_t slow = fast;
    slow.sync_us = 50000;
    slow.slow_at_us = SECOND;
    slow.outstanding = 2000;
    expect(fast, 20, 80);
    expect(large, 40, 80);
    expect(slow, 200, 80);
}

TEST(the_window_recovers_from_a_stall)
{
    expect((scenario_t){.sync_us = 1000, .bytes_per_us = 200, SMALL_PUTS, .floods = 1, .stall_at_us = 2900000}, 20, 80);
    expect((scenario_t){.sync_us = 50000, .bytes_per_us = 200, SMALL_PUTS, .floods = 1, .stall_at_us = 2700000},
           200, 80);
}

TEST(lost_proposals_do_not_block_the_window)
{
    write_window_t window;
    write_window_init(&window);
    write_window_send(&window, 1, 2 * MIB, 10);
    assert_false(write_window_admits(&window, SMALL, false));
    assert_false(write_window_admits(&window, MIB, true));
    assert_true(write_window_admits(&window, SMALL, true));
    write_window_deliver(&window, write_window_send(&window, 2, SMALL, 20), 2, 30);
    assert_int_equal(window.used + window.express_used, 0);

    uint64_t flight = write_window_send(&window, 3, 2 * MIB, 40);
    write_window_update(&window, 50);
    assert_int_equal(write_window_deadline(&window), 40 + WINDOW_EXPIRY_US);
    write_window_update(&window, 40 + WINDOW_EXPIRY_US);
    assert_true(write_window_admits(&window, MIB, false));
    write_window_send(&window, 4, SMALL, 50 + WINDOW_EXPIRY_US);
    write_window_deliver(&window, flight, 3, 60 + WINDOW_EXPIRY_US); /* late, and ignored */
    write_window_deliver(&window, 0, 3, 60 + WINDOW_EXPIRY_US);
    assert_int_equal(window.used, SMALL);
    write_window_deinit(&window);
}
