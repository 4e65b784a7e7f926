/* Fuzzes the joiner with a stored promise, and with replies, requests and PINGs from the network. */
#include <assert.h>

#include "base/buf.h"
#include "messages/peer/join_messages.h"
#include "messages/raft_log/configuration.h"
#include "server/joining/joiner.h"
#include "tests/fuzz/input.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const char *const senders[] = {"http://b:1", "http://c:1"};

/* Runs the joiner's actions, and stores the round of its requests. Returns false after the last action. */
static bool drain(joiner_t *joiner, uint64_t now_us, uint64_t *round)
{
    joiner_action_t action = {0};
    while (joiner_next(joiner, now_us, &action)) {
        if (action.kind == JOINER_SEND) {
            Quoral__JoinRequest *request = join_request_decode(bytes_slice(action.bytes));
            assert(request);
            *round = request->round;
            quoral__join_request__free_unpacked(request, NULL);
        } else if (action.kind == JOINER_FOUND || action.kind == JOINER_JOIN) {
            configuration_t configuration = {0};
            int rc = configuration_decode(&configuration, bytes_slice(action.bytes));
            assert(rc == 0 && action.cluster_id && action.member_id);
            configuration_deinit(&configuration);
        }
    }
    return action.kind < JOINER_FOUND;
}

/* A plausible reply to the current round comes first, and the input's fields override it. */
static void reply(joiner_t *joiner, const char *url, uint64_t round, slice_t *input)
{
    static char a[] = "http://a:1";
    static char b[] = "http://b:1";
    char *founders[] = {a, b};
    Quoral__ConfigurationMember member = QUORAL__CONFIGURATION_MEMBER__INIT;
    Quoral__ConfigurationMember *members[] = {&member};
    member.id = 1 + input_byte(input) % 2;
    member.peer_urls = &founders[input_byte(input) % 2];
    member.n_peer_urls = 1;
    Quoral__Configuration configuration = QUORAL__CONFIGURATION__INIT;
    configuration.members = members;
    configuration.n_members = 1;
    uint8_t packed[64];
    Quoral__JoinReply base = QUORAL__JOIN_REPLY__INIT;
    base.round = round;
    base.state = input_byte(input) % 5;
    base.cluster_id = base.state ? 1 : 0;
    base.member_id = 2;
    base.restored_id = base.state == QUORAL__JOIN_REPLY__STATE__SURVIVOR;
    base.name = b;
    base.peer_urls = &founders[1];
    base.n_peer_urls = 1;
    base.founders = founders;
    base.n_founders = 2;
    base.configuration = (ProtobufCBinaryData){
        .len = quoral__configuration__pack(&configuration, packed), .data = packed};
    bytes_t *encoded = join_message_encode(&base.base);
    slice_t extra = input_bytes(input, 255);
    buf_t whole = {0};
    buf_append(&whole, bytes_slice(encoded).data, bytes_len(encoded));
    buf_append(&whole, extra.data, extra.len);
    joiner_on_reply(joiner, url, buf_slice(&whole));
    buf_deinit(&whole);
    bytes_unref(&encoded);
}

static void feed(joiner_t *joiner, uint64_t round, uint64_t *now_us, slice_t *input)
{
    uint8_t choice = input_byte(input);
    const char *url = senders[choice >> 7];
    slice_t bytes = choice % 5 >= 2 ? input_bytes(input, 255) : (slice_t){0};
    bytes_t *answer = NULL;
    switch (choice % 5) {
    case 0: *now_us += choice * UINT64_C(10000); break;
    case 1: reply(joiner, url, round, input); break;
    case 2: joiner_on_ping(joiner, choice / 16, bytes, bytes); break;
    default: answer = joiner_answer(joiner, bytes);
    }
    bytes_unref(&answer);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    slice_t input = slice(data, size);
    urls_t own = {0};
    urls_t founders = {0};
    char *error = urls_parse(&own, "http://a:1");
    error = error ? error : urls_parse(&founders, "http://a:1,http://b:1");
    assert(!error);
    uint8_t flags = input_byte(&input);
    joiner_mode_t mode = flags % 16 == 15 ? JOINER_RESTORED : flags % 3;
    slice_t stored = input_bytes(&input, 255);
    const joiner_cfg_t cfg = {.mode = mode,
                              .name = "a",
                              .peer_urls = &own,
                              .founders = &founders,
                              .expected = flags >> 6,
                              .is_founder = true,
                              .adds_founders = flags & 16,
                              .incarnation = 1,
                              .election_timeout_us = 1000000,
                              .promise = stored,
                              .evidence = stored.len % 2 ? stored : (slice_t){0},
                              .configuration = stored,
                              .cluster_id = mode != JOINER_EMPTY,
                              .member_id = mode != JOINER_EMPTY};
    uint64_t now_us = 0;
    uint64_t round = 0;
    joiner_t *joiner = joiner_new(&cfg, now_us);
    while (drain(joiner, now_us, &round) && input.len > 0) {
        if (cfg.expected) {
            joiner_on_hosts(joiner, input.len % 8 ? &founders : &own, now_us);
        }
        feed(joiner, round, &now_us, &input);
    }
    joiner_destroy(&joiner);
    urls_deinit(&own);
    urls_deinit(&founders);
    return 0;
}
