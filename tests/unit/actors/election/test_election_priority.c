/* The election actor's part in leader priorities. */
#include "tests/support/election_rig.h"
#include "tests/support/test.h"

static et_rig_t rig_with_priority(bytes_t *members, uint64_t priority)
{
    election_cfg_t cfg = {.term = 4,
                          .pre_vote = true,
                          .tick_advance = true,
                          .priority = leader_priority_of(priority)};
    return et_rig_with(members, &cfg);
}

TEST(priority_zero_delays_every_campaign_by_two_timeouts)
{
    et_rig_t zero = rig_with_priority(MEMBERS(1, 2, 3), 0);
    et_rig_t high = rig_with_priority(MEMBERS(1, 2, 3), 9);
    assert_int_equal(et_deadline(&zero), et_deadline(&high) + 2 * (uint64_t)TIMEOUT);
    et_tell(&zero, MSG_LEADER_SEEN, 4, 2);
    et_tell(&high, MSG_LEADER_SEEN, 4, 2);
    assert_int_equal(et_deadline(&zero), et_deadline(&high) + 2 * (uint64_t)TIMEOUT);
    et_tell_gone(&zero, 2);
    et_tell_gone(&high, 2);
    assert_int_equal(et_deadline(&zero), et_deadline(&high) + 2 * (uint64_t)TIMEOUT);
    et_wake_at(&zero, et_deadline(&zero));
    et_answer_query(&zero);
    et_expect_peer(&zero, 2, PEER_REQ_PREVOTE, 5);
    et_rig_end(&zero);
    et_rig_end(&high);
}

TEST(priority_zero_does_not_delay_its_vote_in_a_fast_failover)
{
    et_rig_t rig = rig_with_priority(MEMBERS(1, 2, 3), 0);
    et_tell(&rig, MSG_LEADER_SEEN, 4, 2);
    et_tell_gone(&rig, 2);
    et_wake_at(&rig, rig.core.now_us + 2 * (uint64_t)HEARTBEAT);
    et_request(&rig, PEER_REQ_PREVOTE, 3, 5, 0);
    et_answer_query(&rig);
    assert_true(et_expect_peer(&rig, 3, PEER_PREVOTE, 5).u.vote.granted);
    et_rig_end(&rig);
}

TEST(the_replicator_learns_whether_a_transfer_was_manual)
{
    for (int is_manual = 0; is_manual <= 1; is_manual++) {
        et_rig_t rig = rig_with_priority(MEMBERS(1, 2), 0);
        peer_msg_t *request = peer_msg_new(PEER_TIMEOUT_NOW, 4);
        request->u.timeout_now.is_manual = is_manual;
        et_send_peer(&rig, 2, request);
        et_change_term(&rig, 5, 1);
        et_expect_peer(&rig, 2, PEER_REQ_VOTE, 5);
        et_answer(&rig, PEER_VOTE, 2, 5, true);
        msg_t *lead = et_expect(&rig, MSG_LEAD);
        assert_int_equal(lead->u.term.is_manual, is_manual);
        msg_free(&lead);
        et_rig_end(&rig);
    }
}
