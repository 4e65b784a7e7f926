/* The decoders for the messages of --join accept what a member sends, and nothing that their users cannot handle. */
#include <stdlib.h>

#include "base/buf.h"
#include "base/prng.h"
#include "base/text/utf8.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "tests/support/managed_sample.h"
#include "tests/support/test.h"

static bool is_valid_request(Quoral__JoinApplication *application)
{
    Quoral__JoinRequest request = QUORAL__JOIN_REQUEST__INIT;
    request.application = application;
    bytes_t *encoded = join_message_encode(&request.base);
    Quoral__JoinRequest *decoded = join_request_decode(bytes_slice(encoded));
    bool is_valid = decoded != NULL;
    quoral__join_request__free_unpacked(decoded, NULL);
    bytes_unref(&encoded);
    return is_valid;
}

static bool is_valid_reply(const Quoral__JoinReply *reply)
{
    bytes_t *encoded = join_message_encode(&reply->base);
    Quoral__JoinReply *decoded = join_reply_decode(bytes_slice(encoded));
    bool is_valid = decoded != NULL;
    quoral__join_reply__free_unpacked(decoded, NULL);
    bytes_unref(&encoded);
    return is_valid;
}

static char *text_of(size_t len)
{
    return memset(xcalloc(len + 1, 1), 'a', len);
}

TEST(an_application_needs_a_cluster_and_a_complete_member)
{
    Quoral__JoinApplication *sample = managed_sample_application("4", 3);
    char empty[] = "";
    char not_utf8[] = "\xff";
    char *long_name = text_of(LIMIT_NAME_BYTES + 1);
    char *urls[] = {empty, not_utf8, text_of(LIMIT_PEER_URLS_BYTES)};
    assert_true(is_valid_request(NULL));
    for (int fault = 0;; fault++) {
        Quoral__JoinApplication application = *sample;
        Quoral__ConfigurationMember member = *sample->member;
        application.member = &member;
        switch (fault) {
        case 0: application.cluster_id = 0; break;
        case 1: application.founders = LIMIT_MEMBERS + 1; break;
        case 2: application.member = NULL; break;
        case 3: application.replaces = member.id; break;
        case 4: member.id = 0; break;
        case 5: member.name = empty; break;
        case 6: member.name = not_utf8; break;
        case 7: member.name = long_name; break;
        case 8: member.n_peer_urls = 0; break;
        case 9:
        case 10:
        case 11: member.peer_urls = &urls[fault - 9]; break;
        default: member.name = long_name + 1;
        }
        assert_int_equal(is_valid_request(&application), fault == 12);
        if (fault == 12) {
            break;
        }
    }
    free(urls[2]);
    free(long_name);
    quoral__join_application__free_unpacked(sample, NULL);
}

TEST(a_members_reply_needs_a_configuration_with_a_voter)
{
    Quoral__JoinReply reply = QUORAL__JOIN_REPLY__INIT;
    assert_false(is_valid_reply(&reply));
    reply.member_id = 1;
    assert_true(is_valid_reply(&reply));
    reply.verdict = (Quoral__JoinReply__Verdict)(QUORAL__JOIN_REPLY__VERDICT__REFUSED + 1);
    assert_false(is_valid_reply(&reply));
    reply.verdict = QUORAL__JOIN_REPLY__VERDICT__REFUSED;
    reply.state = (Quoral__JoinReply__State)(QUORAL__JOIN_REPLY__STATE__MEMBER + 1);
    assert_false(is_valid_reply(&reply));
    reply.state = QUORAL__JOIN_REPLY__STATE__MEMBER;
    static const char *const notations[] = {"1f 2r /1", "", "1r /1", "1f 1f /2", "0f /1"};
    for (size_t i = 0; i < sizeof notations / sizeof *notations; i++) {
        bytes_t *encoded = managed_sample_configuration(notations[i]);
        slice_t bytes = bytes_slice(encoded);
        reply.configuration =
            (ProtobufCBinaryData){.len = bytes.len, .data = (uint8_t *)(uintptr_t)bytes.data};
        assert_int_equal(is_valid_reply(&reply), i == 0);
        bytes_unref(&encoded);
    }
}

/* The peer actor passes an application on in its own encoding, and the replicator relies on that being valid too. */
TEST(a_damaged_application_is_rejected_or_stays_valid_when_it_is_encoded_again)
{
    Quoral__JoinApplication *sample = managed_sample_application("14f", 4);
    bytes_t *original = join_message_encode(&sample->base);
    prng_t prng = {.state = 8};
    unsigned accepted = 0;
    enum { RUNS = 5000 };
    for (int run = 0; run < RUNS; run++) {
        uint8_t data[128];
        size_t len = bytes_len(original);
        assert_in_range(len, 1, sizeof data);
        memcpy(data, bytes_slice(original).data, len);
        for (uint64_t flips = 1 + prng_below(&prng, 3); flips > 0; flips--) {
            data[prng_below(&prng, len)] = (uint8_t)prng_next(&prng);
        }
        Quoral__JoinApplication *decoded =
            join_application_decode(slice(data, len - prng_below(&prng, 2)));
        if (decoded) {
            accepted++;
            assert_true(utf8_is_valid(slice_str(decoded->member->name)));
            assert_true(is_valid_request(decoded));
        }
        quoral__join_application__free_unpacked(decoded, NULL);
    }
    assert_in_range(accepted, 1, RUNS - 1);
    bytes_unref(&original);
    quoral__join_application__free_unpacked(sample, NULL);
}
