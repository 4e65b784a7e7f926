/* A gRPC client with the round_robin policy, and clientv3's retries on top of it. The retries follow retry.go,
 * retry_interceptor.go, options.go, client.go and lease.go of go.etcd.io/etcd/client/v3 3.7.5. The times for connecting
 * are grpc-go's defaults. */
#include <stdio.h>

#include "tests/sim/sim_etcd.h"

enum {
    ATTEMPTS_MAX = 100,
    BACKOFF_US = 25000,
    FIRST_REDIAL_US = US_PER_S,
    REDIAL_MAX_US = 120 * US_PER_S,
    CONNECT_US = 20 * US_PER_S,
    PROBE_US = 15 * US_PER_S /* Go's TCP keepalive, which finds out that a silent machine has restarted */
};

static uint64_t jitter(sim_t *sim, uint64_t micros, uint64_t percent)
{
    return micros - micros * percent / 100 + sim_below(sim, 2 * micros * percent / 100);
}

static void send_frame(connection_t *connection, stream_frame_t frame, slice_t body)
{
    buf_t out = {0};
    streams_write(&out, frame, body);
    connection_send_bytes(connection, &out);
}

/* ---- clientv3's retries ---- */

static bool is_repeatable(method_t method)
{
    return method == METHOD_RANGE || method == METHOD_LEASE_GRANT || method == METHOD_LEASE_REVOKE ||
           method == METHOD_LEASE_TIME_TO_LIVE;
}

/* The caller's context is alive, or the call would have been cancelled. */
static bool is_retried(const rpc_t *rpc)
{
    if (rpc->client->kind != ETCD_CLIENTV3 || rpc->stays_open) {
        return false;
    }
    /* KeepAliveOnce has a loop of its own. It sees etcd's errors without their code, so any of them ends it. */
    if (rpc->method == METHOD_LEASE_KEEP_ALIVE) {
        return (rpc->code == GRPC_UNAVAILABLE || rpc->code == GRPC_INTERNAL) &&
               !slice_starts_with(slice_str(rpc->text), slice_str("etcdserver: "));
    }
    if (rpc->attempts == ATTEMPTS_MAX) {
        return false;
    }
    if (rpc_says(rpc, API_NOT_SUPPORTED_FOR_LEARNER)) {
        return __builtin_popcount(rpc->client->endpoints) > 1;
    }
    return rpc->code == GRPC_DEADLINE_EXCEEDED || rpc->code == GRPC_CANCELLED ||
           (rpc->code == GRPC_UNAVAILABLE && (is_repeatable(rpc->method) || rpc_says(rpc, API_RETRY_ELSEWHERE)));
}

/* It pauses after it has tried a majority of its endpoints. KeepAliveOnce never pauses, but its loop would then take
 * most of a run's steps. */
static uint64_t backoff_us(const rpc_t *rpc)
{
    unsigned quorum = (unsigned)__builtin_popcount(rpc->client->endpoints) / 2 + 1;
    return rpc->attempts % quorum == 0 ? jitter(rpc->client->sim, BACKOFF_US, 10) : 0;
}

static void fail_attempt(rpc_t *rpc, grpc_code_t code, slice_t text, bool is_broken)
{
    rpc->code = code;
    rpc->is_broken = is_broken;
    (void)snprintf(rpc->text, sizeof rpc->text, "%.*s", (int)text.len, (const char *)text.data);
    if (!is_broken) {
        outcomes_on_error(rpc);
    }
    if (is_retried(rpc)) {
        rpc->state = RPC_WAITING;
        rpc->retry_us = rpc->client->sim->now_us + backoff_us(rpc);
    } else {
        rpc_end(rpc, code, text);
    }
}

/* ---- connections ---- */

static bool is_sent_on(const rpc_t *rpc, const connection_t *connection)
{
    return rpc->state == RPC_SENT && rpc->attempt->connection == connection;
}

static void disconnect(etcd_client_t *client, subchannel_t *subchannel)
{
    sim_t *sim = client->sim;
    for (rpc_t *rpc = client->rpcs; rpc < client->rpcs + RPCS; rpc++) {
        if (is_sent_on(rpc, subchannel->connection)) {
            fail_attempt(rpc, GRPC_UNAVAILABLE, slice_str("error reading from server: EOF"), true);
        }
    }
    connection_close(&subchannel->connection);
    uint64_t backoff_us = subchannel->backoff_us ? subchannel->backoff_us * 8 / 5 : FIRST_REDIAL_US;
    backoff_us = subchannel->is_ready ? 0 : earlier(backoff_us, REDIAL_MAX_US);
    *subchannel = (subchannel_t){.backoff_us = backoff_us,
                                 .due_us = sim->now_us + (backoff_us ? jitter(sim, backoff_us, 20) : 0)};
}

static void on_broken(connection_t *connection)
{
    etcd_client_t *client = connection->owner;
    disconnect(client, &client->subchannels[connection->slot]);
    etcd_wake(client, client->sim->now_us);
}

static void on_stream_frame(rpc_t *rpc, const stream_frame_t *frame, slice_t body)
{
    if (frame->kind == FRAME_END && frame->code != GRPC_OK) {
        fail_attempt(rpc, frame->code, body, false);
    } else if (frame->kind == FRAME_END) {
        rpc_end(rpc, GRPC_OK, body);
    } else if (rpc->method != METHOD_LEASE_KEEP_ALIVE) {
        buf_append(&rpc->response, body.data, body.len);
    } else {
        leases_on_renewal(rpc, body);
        if (!rpc->stays_open) {
            grpc_cancel(rpc);
            rpc_end(rpc, GRPC_OK, slice_str(""));
        }
    }
}

static void on_bytes(connection_t *connection, const slice_t *packets, size_t count)
{
    (void)count;
    etcd_client_t *client = connection->owner;
    subchannel_t *subchannel = &client->subchannels[connection->slot];
    for (slice_t rest = *packets; rest.len > 0;) {
        stream_frame_t frame;
        slice_t body = streams_read(&rest, &frame);
        subchannel->is_ready |= frame.kind == FRAME_HELLO;
        subchannel->is_draining |= frame.kind == FRAME_GO_AWAY;
        for (rpc_t *rpc = client->rpcs; frame.kind >= FRAME_MESSAGE && rpc < client->rpcs + RPCS; rpc++) {
            if (is_sent_on(rpc, connection) && rpc->attempt->stream == frame.stream &&
                client->sim->now_us < rpc->deadline_us) {
                on_stream_frame(rpc, &frame, body);
            }
        }
    }
    etcd_wake(client, client->sim->now_us);
}

static uint64_t turn_subchannel(etcd_client_t *client, uint32_t slot)
{
    static const connection_ops_t ops = {.message = on_bytes, .broken = on_broken};
    sim_t *sim = client->sim;
    subchannel_t *subchannel = &client->subchannels[slot];
    bool is_wanted = client->endpoints >> slot & 1;
    bool is_used = false;
    for (const rpc_t *rpc = client->rpcs; rpc < client->rpcs + RPCS; rpc++) {
        is_used |= is_sent_on(rpc, subchannel->connection);
    }
    bool has_timed_out = !subchannel->is_ready && sim->now_us >= subchannel->due_us;
    if (subchannel->connection && (!is_wanted || has_timed_out || (subchannel->is_draining && !is_used))) {
        disconnect(client, subchannel);
    }
    if (!is_wanted || sim->now_us < subchannel->due_us) {
        return is_wanted ? subchannel->due_us : DEADLINE_NONE;
    }
    subchannel->due_us = sim->now_us + (subchannel->connection ? PROBE_US : CONNECT_US);
    if (!subchannel->connection) {
        subchannel->connection = sockets_dial_slot(sim->sockets, slot, SPEAKS_GRPC, &ops, client);
    }
    send_frame(subchannel->connection, (stream_frame_t){.kind = FRAME_HELLO}, slice(NULL, 0));
    return subchannel->due_us;
}

/* ---- calls ---- */

/* Returns the next connection that is ready, or NULL. */
static connection_t *pick(etcd_client_t *client)
{
    for (uint32_t i = 1; i <= SIM_MEMBERS_MAX; i++) {
        uint32_t slot = (client->turn + i) % SIM_MEMBERS_MAX;
        const subchannel_t *subchannel = &client->subchannels[slot];
        if (subchannel->is_ready && !subchannel->is_draining) {
            client->turn = slot;
            return subchannel->connection;
        }
    }
    return NULL;
}

/* Without a connection, the call waits for one, as with WaitForReady. */
static void send_attempt(rpc_t *rpc)
{
    connection_t *connection = pick(rpc->client);
    if (!connection) {
        return;
    }
    uint64_t now_us = rpc->client->sim->now_us;
    buf_clear(&rpc->response);
    stream_frame_t frame = {.kind = FRAME_CALL,
                            .stream = outcomes_attempt(rpc, connection)->stream,
                            .method = rpc->method,
                            .flags = (rpc->client->kind == ETCD_CLIENTV3 ? CALL_RETRIES : 0) |
                                     (rpc->needs_leader ? CALL_REQUIRE_LEADER : 0),
                            .timeout_us = rpc->deadline_us == DEADLINE_NONE ? 0 : rpc->deadline_us - now_us};
    send_frame(connection, frame, buf_slice(&rpc->request));
}

static connection_t *connection_of(const rpc_t *rpc)
{
    return rpc->client->subchannels[rpc->attempt->connection->slot].connection;
}

void grpc_send_again(rpc_t *rpc)
{
    rpc->asked_us = rpc->unanswered++ ? rpc->asked_us : rpc->client->sim->now_us;
    send_frame(connection_of(rpc), (stream_frame_t){.kind = FRAME_MESSAGE, .stream = rpc->attempt->stream},
               buf_slice(&rpc->request));
}

void grpc_cancel(rpc_t *rpc)
{
    send_frame(connection_of(rpc), (stream_frame_t){.kind = FRAME_CANCEL, .stream = rpc->attempt->stream},
               slice(NULL, 0));
}

uint64_t grpc_turn(etcd_client_t *client)
{
    uint64_t due_us = DEADLINE_NONE;
    for (uint32_t slot = 0; slot < SIM_MEMBERS_MAX; slot++) {
        due_us = earlier(due_us, turn_subchannel(client, slot));
    }
    for (rpc_t *rpc = client->rpcs; rpc < client->rpcs + RPCS; rpc++) {
        if (rpc->state == RPC_WAITING && client->sim->now_us >= rpc->retry_us) {
            send_attempt(rpc);
        } else if (rpc->state == RPC_WAITING) {
            due_us = earlier(due_us, rpc->retry_us);
        }
    }
    return due_us;
}
