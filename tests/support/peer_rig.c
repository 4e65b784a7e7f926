#include "tests/support/peer_rig.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "membership.pb-c.h"
#include "messages/version.h"
#include "tests/support/peer_sample.h"

metrics_t peer_rig_metrics;
peer_metrics_t peer_rig_by_member;

bytes_t *peer_rig_members_of(const char *ids, const char *removed)
{
    Quoral__Configuration configuration = QUORAL__CONFIGURATION__INIT;
    Quoral__ConfigurationMember members[9];
    Quoral__ConfigurationMember *list[9];
    char *urls[9];
    uint64_t gone[9];
    for (size_t i = 0; ids[i]; i++) {
        quoral__configuration_member__init(&members[i]);
        members[i].id = (uint64_t)(ids[i] - '0');
        urls[i] = xasprintf("http://m%c:1", ids[i]);
        members[i].peer_urls = &urls[i];
        members[i].n_peer_urls = 1;
        list[i] = &members[i];
    }
    for (size_t i = 0; removed[i]; i++) {
        gone[i] = (uint64_t)(removed[i] - '0');
    }
    configuration.members = list;
    configuration.n_members = strlen(ids);
    configuration.removed_ids = gone;
    configuration.n_removed_ids = strlen(removed);
    uint8_t *room = NULL;
    bytes_t *encoded = bytes_alloc(quoral__configuration__get_packed_size(&configuration), &room);
    quoral__configuration__pack(&configuration, room);
    for (size_t i = 0; ids[i]; i++) {
        free(urls[i]);
    }
    return encoded;
}

core_test_t peer_rig_start(const char *ids)
{
    peer_rig_metrics = (metrics_t){0};
    peer_rig_by_member = (peer_metrics_t){0};
    bytes_t *configuration = peer_rig_members_of(ids, "");
    bytes_t *urls = bytes_new("http://me:1", 11);
    peer_cfg_t cfg = {.cluster_id = CLUSTER,
                      .member_id = ME,
                      .incarnation = PROCESS,
                      .level = FEATURE_LEVEL,
                      .configuration = configuration,
                      .configuration_index = 1,
                      .configuration_is_committed = true,
                      .urls = urls,
                      .heartbeat_us = HEARTBEAT,
                      .election_timeout_us = TIMEOUT};
    core_test_t test = core_test_new(ACTOR_PEER, &peer_ops,
                                     peer_new(&cfg, &peer_rig_metrics, &peer_rig_by_member));
    bytes_unref(&configuration);
    bytes_unref(&urls);
    return test;
}

/* ---- output of the core ---- */

void peer_rig_expect_link(core_test_t *test, uint64_t member, const char *urls)
{
    msg_t *msg = core_test_expect(test, PORT_NETWORK, MSG_LINK);
    assert_int_equal(msg->u.link.member, member);
    if (urls) {
        assert_true(slice_equal(bytes_slice(msg->u.link.urls), slice_str(urls)));
    } else {
        assert_null(msg->u.link.urls);
    }
    msg_free(&msg);
}

peer_msg_t *peer_rig_expect_frame(core_test_t *test, uint64_t member, peer_kind_t kind)
{
    msg_t *msg = core_test_expect(test, PORT_NETWORK, MSG_FRAME);
    peer_frame_t frame;
    peer_msg_t *content = NULL;
    assert_int_equal(msg->u.frame.member, member);
    assert_int_equal(peer_frame_open(bytes_slice(msg->u.frame.frame), PEER_FRAME_ANY_LEVEL, &frame),
                     0);
    assert_string_equal(peer_kind_name(frame.kind), peer_kind_name(kind));
    assert_int_equal(frame.header.cluster_id, CLUSTER);
    assert_int_equal(frame.header.from, ME);
    assert_int_equal(frame.header.to, member);
    assert_int_equal(frame.header.incarnation, PROCESS);
    assert_int_equal(msg->u.frame.is_bulk, kind == PEER_SNAP_CHUNK);
    assert_int_equal(peer_frame_decode(&frame, &content), 0);
    msg_free(&msg);
    return content;
}

void peer_rig_skip_frame(core_test_t *test, uint64_t member, peer_kind_t kind)
{
    peer_msg_t *content = peer_rig_expect_frame(test, member, kind);
    peer_msg_free(&content);
}

void peer_rig_expect_status(core_test_t *test, uint64_t member, bool is_active)
{
    for (unsigned i = 0; i < GATEWAY_COUNT; i++) {
        msg_t *msg = core_test_expect(test, gateway_at(i), MSG_PEER_STATUS);
        assert_int_equal(msg->u.peer_status.member, member);
        assert_int_equal(msg->u.peer_status.is_active, is_active);
        assert_int_equal(msg->u.peer_status.since_us, test->now_us);
        msg_free(&msg);
    }
}

void peer_rig_expect_level(core_test_t *test, uint64_t level)
{
    for (unsigned i = 0; i < GATEWAY_COUNT; i++) {
        msg_t *msg = core_test_expect(test, gateway_at(i), MSG_PEERS_LEVEL);
        assert_int_equal(msg->u.peers_level.level, level);
        msg_free(&msg);
    }
}

void peer_rig_skip_all(core_test_t *test)
{
    actor_id_t to;
    for (msg_t *msg; (msg = core_test_take(test, &to)) != NULL;) {
        msg_free(&msg);
    }
    while (outbox_next_line(test->outbox)) {
    }
}

void peer_rig_wait_until(core_test_t *test, uint64_t us)
{
    uint64_t until_us = test->now_us + us;
    while (test->ops->deadline(test->core) <= until_us) {
        uint64_t due_us = test->ops->deadline(test->core);
        test->now_us = due_us > test->now_us ? due_us : test->now_us;
        core_test_flush(test);
    }
    test->now_us = until_us;
}

/* ---- input to the core ---- */

void peer_rig_give(core_test_t *test, const peer_header_t *header, const peer_msg_t *content,
                   const char *route)
{
    msg_t *msg = msg_new(MSG_FRAME);
    peer_header_t complete = *header;
    complete.level = header->level ? header->level : LEVEL_FLOOR;
    msg->u.frame.frame = peer_frame_encode(&complete, content);
    msg->u.frame.route = route ? bytes_new(route, strlen(route)) : NULL;
    core_test_send(test, PORT_NETWORK, &msg);
}

void peer_rig_say(core_test_t *test, uint64_t from, uint64_t process, peer_kind_t kind)
{
    const peer_header_t header = {
        .cluster_id = CLUSTER, .from = from, .to = ME, .incarnation = process};
    prng_t prng = {.state = 3};
    peer_msg_t *content = peer_sample(kind, &prng);
    while (peer_msg_level(content) > FEATURE_LEVEL) { /* the core could not read it */
        peer_msg_free(&content);
        content = peer_sample(kind, &prng);
    }
    peer_rig_give(test, &header, content, NULL);
    peer_msg_free(&content);
}

void peer_rig_say_ping(core_test_t *test, uint64_t from, const char *urls)
{
    const peer_header_t header = {
        .cluster_id = CLUSTER, .from = from, .to = ME, .incarnation = from * 10};
    peer_msg_t *content = peer_msg_new(PEER_PING, 0);
    content->u.ping.sent_us = 5;
    content->u.ping.urls = urls ? bytes_new(urls, strlen(urls)) : NULL;
    peer_rig_give(test, &header, content, NULL);
    peer_msg_free(&content);
}

void peer_rig_peers(core_test_t *test, uint64_t index, const char *ids, const char *removed,
                    bool is_committed)
{
    msg_t *msg = msg_new(MSG_PEERS);
    msg->u.members = (msg_members_t){.index = index,
                                     .configuration = peer_rig_members_of(ids, removed),
                                     .is_committed = is_committed};
    core_test_send(test, ACTOR_REPLICATOR, &msg);
}

void peer_rig_send(core_test_t *test, actor_id_t from, uint64_t member, peer_kind_t kind)
{
    prng_t prng = {.state = 9};
    msg_t *msg = msg_new(MSG_PEER);
    msg->u.peer = (msg_peer_t){.member = member, .content = peer_sample(kind, &prng)};
    while ((kind == PEER_APPEND || kind == PEER_PROPOSE_FWD) && peer_msg_level(msg->u.peer.content) > LEVEL_FLOOR) {
        peer_msg_free(&msg->u.peer.content); /* not a broadcast */
        msg->u.peer.content = peer_sample(kind, &prng);
    }
    core_test_send(test, from, &msg);
}

void peer_rig_closed(core_test_t *test, uint64_t member)
{
    msg_t *msg = msg_new(MSG_CLOSED);
    msg->u.peer_ended.member = member;
    core_test_send(test, PORT_NETWORK, &msg);
}

void peer_rig_expect_gone(core_test_t *test, uint64_t member)
{
    msg_t *msg = core_test_expect(test, ACTOR_ELECTION, MSG_PEER_ENDED);
    assert_int_equal(msg->u.peer_ended.member, member);
    msg_free(&msg);
    msg = core_test_expect(test, ACTOR_REPLICATOR, MSG_PEER_ENDED);
    assert_int_equal(msg->u.peer_ended.member, member);
    msg_free(&msg);
}

const char *peer_rig_last_refusal(core_test_t *test)
{
    static char fields[600];
    fields[0] = '\0';
    const outbox_line_t *line;
    while ((line = outbox_next_line(test->outbox))) {
        if (strcmp(line->text, "refused a message from a peer") == 0) {
            (void)snprintf(fields, sizeof fields, "%s", line->fields);
        }
    }
    return fields;
}

void peer_rig_set_leader(core_test_t *test, uint64_t leader)
{
    msg_t *msg = msg_new(MSG_ROLE);
    msg->u.role = (msg_role_t){.term = 2, .leader = leader};
    core_test_send(test, ACTOR_ELECTION, &msg);
}
