/* The leases of expiring keys, on virtual time. tests/python/test_expiry.py does the same for the Python client. */
#include <stdlib.h>

#include "base/prng.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "client/native/calls/client_request.h"
#include "client/native/connection/client_session_private.h"
#include "messages/field_numbers.h"
#include "tests/support/test.h"

static const uint64_t second_us = 1000000;
static client_session_t *session;
static uint64_t time_us;
static size_t grants;

static void begin(void)
{
    static char *endpoints[] = {"tcp://a:1"};
    session = client_session_new(
        &(client_session_cfg_t){.endpoints = endpoints, .endpoints_n = 1, .waiting_max = 100});
    session->phase = UP;
    session->calls_max = 64;
    time_us = second_us;
    grants = 0;
}

static void end(void)
{
    client_session_close(session, time_us);
    client_session_destroy(&session);
}

static void on_done(client_call_t *call, uint64_t now_us)
{
    (void)now_us;
    buf_deinit(&call->body);
    free(call->expiring);
}

static void start(client_call_t *call, uint64_t ttl_s, bool is_read)
{
    *call = (client_call_t){.method = "a.B/C",
                            .yields = true,
                            .is_repeatable = is_read,
                            .deadline_us = UINT64_MAX,
                            .on_done = on_done};
    if (ttl_s) {
        client_request_lease_slot(&call->body);
        call->expiring = xmalloc(sizeof *call->expiring + sizeof(client_lease_slot_t));
        *call->expiring = (client_expiring_t){.started_us = time_us, .slots_n = 1};
        call->expiring->slots[0] = (client_lease_slot_t){call->body.len, (int64_t)ttl_s};
    }
    client_session_call(session, call, time_us);
}

static void respond(native_header_t header, const slice_t *body)
{
    uint8_t bytes[NATIVE_HEADER_BYTES];
    header.octets = session->received;
    native_header_write(bytes, &header);
    slice_t frames[] = {slice(bytes, sizeof bytes), body ? *body : slice_str("")};
    client_session_message(session, 0, frames, body ? 2 : 1, time_us);
}

/* Answers the PINGs by which the session paces its requests. */
static client_call_t *sent(void)
{
    slice_t frames[NATIVE_FRAMES_MAX];
    size_t count = 0;
    while (client_session_output(session, time_us, frames, &count)) {
        native_message_t message;
        assert_int_equal(native_decode(NATIVE_FROM_CLIENT, frames, count, &message), NATIVE_OK);
        if (message.header.command != NATIVE_PING) {
            return client_calls_find(&session->calls, message.header.call);
        }
        respond((native_header_t){.command = NATIVE_PONG, .call = message.header.call}, NULL);
    }
    return NULL;
}

static void answer(const client_call_t *call, grpc_code_t code, slice_t body)
{
    respond((native_header_t){.command = NATIVE_DONE, .call = call->id, .argument = code}, &body);
}

/* Returns by how much a key outlives its TTL. A lease's ID is the time at which it ends. */
static uint64_t write_key(uint64_t ttl_s, uint64_t delay_us)
{
    uint64_t due_us = time_us + ttl_s * second_us;
    client_call_t call;
    start(&call, ttl_s, false);
    const client_call_t *first = sent();
    if (first != &call) {
        buf_t body = {0};
        uint64_t granted_s = wire_get_u64(buf_slice(&first->body), PB_LEASE_GRANT_REQUEST_TTL);
        assert_true(wire_get_u64(buf_slice(&first->body), PB_LEASE_GRANT_REQUEST_FIXED_DEADLINE));
        buf_field_u64(&body, PB_LEASE_GRANT_RESPONSE_ID, time_us + granted_s * second_us);
        time_us += delay_us;
        grants++;
        answer(first, GRPC_OK, buf_slice(&body));
        buf_deinit(&body);
        assert_ptr_equal(sent(), &call);
    }
    uint64_t end_us = wire_get_u64(buf_slice(&call.body), PB_PUT_REQUEST_LEASE);
    answer(&call, GRPC_OK, slice_str(""));
    assert_true(end_us >= due_us);
    return end_us - due_us;
}

TEST(keys_are_never_early_and_only_a_little_late)
{
    begin();
    prng_t prng = {1};
    for (int i = 0; i < 20000; i++) {
        time_us += prng_below(&prng, second_us / 4);
        uint64_t ttl_s =
            (uint64_t[]){1, 40, 60, 3600, 1 + prng_below(&prng, 5000)}[prng_below(&prng, 5)];
        uint64_t late_us = write_key(ttl_s, prng_below(&prng, 4) ? 0 : 3 * second_us);
        assert_true(late_us + second_us / 2 <= (ttl_s > 40 ? ttl_s : 40) * second_us / 20);
    }
    end();
}

TEST(keys_share_a_lease_only_if_their_ttls_are_close)
{
    begin();
    write_key(3600, 0);
    time_us += 100 * second_us;
    write_key(3590, 0);
    assert_int_equal(grants, 1);
    time_us += (3744 - 100 - 61) * second_us;
    write_key(60, 0);
    assert_int_equal(grants, 2);
    end();
}

TEST(a_grant_holds_writes_but_no_reads_and_fails_only_its_own)
{
    begin();
    client_call_t calls[3];
    start(&calls[0], 10, false);
    start(&calls[1], 0, false);
    start(&calls[2], 0, true);
    const client_call_t *grant = sent();
    assert_ptr_equal(sent(), &calls[2]);
    assert_null(sent());
    answer(grant, GRPC_INTERNAL, slice_str("no"));
    assert_true(calls[0].code == GRPC_INTERNAL && !calls[0].may_have_happened);
    assert_ptr_equal(sent(), &calls[1]);
    end();
}

TEST(a_resend_never_undoes_a_later_write)
{
    begin();
    write_key(10, 0);
    client_call_t calls[2];
    start(&calls[0], 10, false);
    start(&calls[1], 0, false);
    assert_ptr_equal(sent(), &calls[0]);
    assert_ptr_equal(sent(), &calls[1]);
    answer(&calls[0], GRPC_NOT_FOUND, slice_str(api_error_text(API_LEASE_NOT_FOUND)));
    assert_null(sent());
    answer(&calls[1], GRPC_OK, slice_str(""));
    assert_null(sent());
    assert_int_equal(calls[0].code, GRPC_NOT_FOUND);
    end();
}
