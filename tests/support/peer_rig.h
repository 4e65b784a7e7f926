/* peer_rig: the peer core of member ME, with the other members and this member's actors played by the test. */
#pragma once

#include "actors/support/peer/peer.h"
#include "messages/peer/peer_codec.h"
#include "tests/support/core_test.h"

enum { CLUSTER = 77, ME = 1, PROCESS = 100, HEARTBEAT = 100000, TIMEOUT = 1000000 };

extern metrics_t peer_rig_metrics;
extern peer_metrics_t peer_rig_by_member;

/* Encodes a configuration. Each digit of the strings is a member id, as in "123"; the URLs are "http://m<id>:1". */
bytes_t *peer_rig_members_of(const char *ids, const char *removed);
/* Starts the core of member ME in a cluster of these members, given as digits. */
core_test_t peer_rig_start(const char *ids);
void peer_rig_expect_link(core_test_t *test, uint64_t member, const char *urls);
/* Returns the next outgoing frame, decoded. The caller frees it. */
peer_msg_t *peer_rig_expect_frame(core_test_t *test, uint64_t member, peer_kind_t kind);
void peer_rig_skip_frame(core_test_t *test, uint64_t member, peer_kind_t kind);
void peer_rig_expect_status(core_test_t *test, uint64_t member, bool is_active);
void peer_rig_expect_level(core_test_t *test, uint64_t level);
/* Discards all messages and log lines. */
void peer_rig_skip_all(core_test_t *test);
void peer_rig_wait_until(core_test_t *test, uint64_t us);
/* Delivers any message with any header. */
/* A header without a level gets LEVEL_FLOOR. */
void peer_rig_give(core_test_t *test, const peer_header_t *header, const peer_msg_t *content,
                   const char *route);
/* Delivers a message of this kind from another process, which need not be a member. */
void peer_rig_say(core_test_t *test, uint64_t from, uint64_t process, peer_kind_t kind);
void peer_rig_say_ping(core_test_t *test, uint64_t from, const char *urls);
/* Sets the newest configuration in the log. */
void peer_rig_peers(core_test_t *test, uint64_t index, const char *ids, const char *removed,
                    bool is_committed);
/* Sends a message of this kind from one of this member's actors. */
void peer_rig_send(core_test_t *test, actor_id_t from, uint64_t member, peer_kind_t kind);
/* Reports that the member has closed a connection. */
void peer_rig_closed(core_test_t *test, uint64_t member);
void peer_rig_expect_gone(core_test_t *test, uint64_t member);
/* Returns the fields of the last log line about a refusal, or "". Discards all log lines. */
const char *peer_rig_last_refusal(core_test_t *test);
/* Reports the leader as the election actor does; 0 = none. */
void peer_rig_set_leader(core_test_t *test, uint64_t leader);
