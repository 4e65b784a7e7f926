/* The messages of --join, from arbitrary bytes. The input is also appended to a valid application, whose fields it then
 * overrides. Whatever the decoder accepts goes to the leader's policy, which must settle it with at most one change. */
#include <assert.h>
#include <stdlib.h>

#include "actors/replicator/join_policy.h"
#include "base/buf.h"
#include "tests/support/managed_sample.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

/* Returns the configuration after the decision, or NULL if it is unchanged. Members 3 and 4 are down. */
static bytes_t *decide(const bytes_t *encoded, const Quoral__JoinApplication *application,
                       Quoral__JoinReply__Verdict *verdict)
{
    Quoral__Configuration *configuration = join_configuration_decode(bytes_slice(encoded));
    assert(configuration);
    member_health_t health[LIMIT_MEMBERS];
    for (size_t i = 0; i < configuration->n_members; i++) {
        uint64_t id = configuration->members[i]->id;
        health[i] = id == 3 || id == 4 ? (member_health_t){.silent_us = POLICY_SILENT_TIMEOUTS}
                                       : (member_health_t){.is_alive = true, .is_healthy = true};
    }
    const policy_view_t view = {.configuration = configuration,
                                .health = health,
                                .leader = 1,
                                .election_timeout_us = 1,
                                .uses_join = true};
    policy_decision_t decision = policy_decide(&view, application);
    bytes_t *next = decision.action == POLICY_NOTHING ? NULL : policy_apply(&view, &decision);
    assert(!decision.reason || strlen(decision.reason) <= JOIN_REASON_BYTES_MAX);
    *verdict = decision.verdict;
    free(decision.reason);
    quoral__configuration__free_unpacked(configuration, NULL);
    return next;
}

static void run_application(slice_t encoded)
{
    Quoral__JoinApplication *application = join_application_decode(encoded);
    if (!application) {
        return;
    }
    Quoral__JoinReply__Verdict verdict = QUORAL__JOIN_REPLY__VERDICT__NONE;
    bytes_t *before = managed_sample_configuration("1f 2u 3f 4r /3 -9 !8");
    bytes_t *after = decide(before, application, &verdict);
    if (after) {
        bytes_t *again = decide(after, application, &verdict);
        assert(!again && verdict == QUORAL__JOIN_REPLY__VERDICT__ACCEPTED);
    }
    assert(verdict != QUORAL__JOIN_REPLY__VERDICT__NONE);
    bytes_unref(&after);
    bytes_unref(&before);
    quoral__join_application__free_unpacked(application, NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    slice_t input = slice(data, len);
    quoral__join_reply__free_unpacked(join_reply_decode(input), NULL);
    quoral__configuration__free_unpacked(join_configuration_decode(input), NULL);
    quoral__peer_claim__free_unpacked(join_claim_decode(input), NULL);
    Quoral__JoinRequest *request = join_request_decode(input);
    if (request && request->application) {
        bytes_t *encoded = join_message_encode(&request->application->base);
        run_application(bytes_slice(encoded));
        bytes_unref(&encoded);
    }
    quoral__join_request__free_unpacked(request, NULL);

    Quoral__JoinApplication *sample = managed_sample_application("13f", 3);
    bytes_t *prefix = join_message_encode(&sample->base);
    buf_t extended = {0};
    buf_append(&extended, bytes_slice(prefix).data, bytes_len(prefix));
    buf_append(&extended, data, len);
    run_application(buf_slice(&extended));
    buf_deinit(&extended);
    bytes_unref(&prefix);
    quoral__join_application__free_unpacked(sample, NULL);
    return 0;
}
