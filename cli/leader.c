#include "cli/leader.h"

#include <string.h>
#include <time.h>

#define ROUND_PAUSE_MS 25
#define STREAM_MS      1000 /* longer than a connection attempt, and than most elections */

/* Only the cause is compared, because the advice that follows it differs between versions. */
static bool reports(const Etcdserverpb__StatusResponse *member, conflict_t conflict)
{
    const char *text = conflict_explain(conflict);
    for (size_t i = 0; i < member->n_errors; i++) {
        if (strncmp(member->errors[i], text, strcspn(text, ".")) == 0) {
            return true;
        }
    }
    return false;
}

int leader_query(grpc_client_t *client, int64_t timeout_ms, leader_state_t *state_p,
                 grpc_status_t *status)
{
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    if (grpc_client_call(client, "/etcdserverpb.Maintenance/Status", &request.base,
                         &etcdserverpb__status_response__descriptor, timeout_ms, &answer,
                         status) != 0) {
        return 1;
    }
    const Etcdserverpb__StatusResponse *member = (const Etcdserverpb__StatusResponse *)answer;
    *state_p = (leader_state_t){.has_leader = member->leader != 0,
                                .cluster_id = member->header ? member->header->cluster_id : 0,
                                .is_joining = strings_contain(member->errors, member->n_errors,
                                                              api_error_text(API_JOINING))};
    for (conflict_t conflict = CONFLICT_NONE + 1; conflict < CONFLICT_COUNT; conflict++) {
        if (reports(member, conflict)) {
            state_p->conflict = conflict;
        }
    }
    protobuf_c_message_free_unpacked(answer, NULL);
    return 0;
}

static void backoff_delay(size_t asked, const grpc_client_t *client)
{
    struct timespec t = {.tv_nsec = ROUND_PAUSE_MS * 1000000L};
    if (asked % grpc_client_endpoints(client) == 0) {
        nanosleep(&t, NULL);
    }
}

static int seek(grpc_client_t *client, bool needs_leader, int64_t timeout_ms,
                int64_t leader_wait_ms, grpc_status_t *status)
{
    int64_t begin = cli_now_ms();
    int64_t passed = 0;
    if (grpc_client_endpoints(client) < 2) {
        return 0;
    }
    size_t asked_max = needs_leader ? SIZE_MAX : grpc_client_endpoints(client);
    for (size_t asked = 1; asked <= asked_max && passed < leader_wait_ms; asked++) {
        int64_t left = timeout_ms < 0 ? timeout_ms : timeout_ms - passed;
        leader_state_t state = {0};
        int rc = leader_query(client, left, &state, status);
        if (rc != 0 && status->code == GRPC_DEADLINE_EXCEEDED) {
            return 1;
        }
        bool lost = rc != 0 && status->code == GRPC_UNAVAILABLE;
        grpc_status_deinit(status);
        bool can_serve =
            !state.is_joining && !state.conflict && (state.has_leader || !needs_leader);
        if (rc == 0 ? can_serve : !lost) { /* also use a server that rejects Status */
            grpc_client_stay(client);
            return 0;
        }
        grpc_client_move_on(client);
        backoff_delay(asked, client);
        passed = cli_now_ms() - begin;
    }
    return 0;
}

int leader_seek(grpc_client_t *client, int64_t timeout_ms, int64_t leader_wait_ms,
                grpc_status_t *status)
{
    return seek(client, true, timeout_ms, leader_wait_ms, status);
}

int leader_skip_joining(grpc_client_t *client, int64_t timeout_ms, grpc_status_t *status)
{
    return seek(client, false, timeout_ms, timeout_ms < 0 ? INT64_MAX : timeout_ms, status);
}

void leader_seek_for_stream(grpc_client_t *client)
{
    grpc_status_t status = {0};
    int rc = leader_seek(client, STREAM_MS, STREAM_MS, &status);
    (void)rc; /* the stream itself waits for a server */
    grpc_status_deinit(&status);
}
