/* sessions_rig: ZeroMQ sessions over a fake request core, with helpers that send as clients and check the responses. */
#pragma once

#include "actors/gateway/zmq/sessions.h"
#include "base/wire.h"
#include "messages/limits.h"
#include "tests/support/fake_api.h"
#include "tests/support/test.h"

enum { SECOND = 1000000, WINDOW = 1000, CALLS_MAX = 8, MESSAGE_MAX = 5000, OUT_MAX = 256 };
enum { WHOLE_MAX = 8 << 20 };

typedef struct {
    char route[8];
    native_message_t message; /* points into what follows */
    uint8_t header[NATIVE_HEADER_BYTES];
    bytes_t *body;
} heard_t;

typedef struct {
    api_t *api;
    sessions_t *sessions;
    metrics_t metrics;
    memory_budget_t memory;
    uint64_t now_us;
    uint64_t octets; /* that clients say they have received */
    heard_t heard[OUT_MAX];
    size_t heard_count, seen;
} rig_t;

static inline int setup(void **state)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    static const char *const urls[] = {"tcp://a:1", "tcp://b:2"};
    rig->api = xcalloc(1, sizeof *rig->api);
    rig->now_us = 10 * SECOND;
    rig->memory.limit = 1 << 30;
    sessions_cfg_t cfg = {.cluster_id = 77,
                          .member_id = 88,
                          .heartbeat_us = SECOND,
                          .window_octets = WINDOW,
                          .calls_max = CALLS_MAX,
                          .clients_max = 3,
                          .message_bytes_max = MESSAGE_MAX,
                          .whole_bytes_max = WHOLE_MAX,
                          .memory = &rig->memory,
                          .progress_ms = 250,
                          .publish_urls = urls,
                          .publish_url_count = 2,
                          .publish_port = 2382};
    rig->sessions = sessions_new(&cfg, &rig->metrics);
    sessions_attach(rig->sessions, rig->api);
    sessions_set_ready(rig->sessions, true, rig->now_us);
    *state = rig;
    return 0;
}

/* The sink: the fake core has one for all programs. */
static inline void on_message(void *context, uint64_t call, bytes_t **message_p)
{
    sessions_message(((rig_t *)context)->sessions, call, message_p);
}

static inline void on_finish(void *context, uint64_t call, grpc_code_t code, const char *text)
{
    sessions_finish(((rig_t *)context)->sessions, call, code, text);
}

static inline rig_t *rig_of(void **state)
{
    rig_t *rig = *state;
    rig->api->sink = (api_sink_t){.context = rig, .message = on_message, .finish = on_finish};
    return rig;
}

static inline int teardown(void **state)
{
    rig_t *rig = *state;
    sessions_destroy(&rig->sessions);
    assert_null(rig->sessions);
    fake_clear(rig->api);
    for (size_t i = 0; i < rig->heard_count; i++) {
        bytes_unref(&rig->heard[i].body);
    }
    free(rig->api);
    free(rig);
    return 0;
}

/* ---- what clients say ---- */

static inline void say_parts(rig_t *rig, const char *route, const native_header_t *header,
                      const slice_t *parts, size_t count)
{
    uint8_t bytes[NATIVE_HEADER_BYTES];
    native_header_write(bytes, header);
    slice_t frames[NATIVE_FRAMES_MAX] = {slice(bytes, sizeof bytes)};
    for (size_t i = 0; i < count; i++) {
        frames[1 + i] = parts[i];
    }
    sessions_input(rig->sessions, slice_str(route), frames, 1 + count, rig->now_us);
}

static inline void say(rig_t *rig, const char *route, native_command_t command, uint64_t call)
{
    rig->octets = command == NATIVE_HELLO ? 0 : rig->octets;
    native_header_t header = {.command = command, .call = call, .octets = rig->octets};
    say_parts(rig, route, &header, NULL, 0);
}

static inline void acknowledge(rig_t *rig, const char *route, uint64_t octets)
{
    rig->octets = octets;
    native_header_t header = {.command = NATIVE_PING, .octets = octets};
    say_parts(rig, route, &header, NULL, 0);
}

static inline void call_with(rig_t *rig, const char *route, uint64_t id, const char *method,
                      const char *body, unsigned flags)
{
    native_header_t header = {
        .command = NATIVE_CALL, .call = id, .flags = flags, .octets = rig->octets};
    slice_t parts[2] = {slice_str(method), body ? slice_str(body) : slice(NULL, 0)};
    say_parts(rig, route, &header, parts, body ? 2 : 1);
}

static inline void put(rig_t *rig, const char *route, uint64_t id, const char *body)
{
    call_with(rig, route, id, "etcdserverpb.KV/Put", body, NATIVE_FLAG_END);
}

static inline void data(rig_t *rig, const char *route, uint64_t id, const char *body, unsigned flags)
{
    native_header_t header = {
        .command = NATIVE_DATA, .call = id, .flags = flags, .octets = rig->octets};
    slice_t part = slice_str(body);
    say_parts(rig, route, &header, &part, 1);
}

/* ---- what they hear ---- */

static inline void pump(rig_t *rig)
{
    native_output_t out;
    while (sessions_output(rig->sessions, &out)) {
        assert_true(rig->heard_count < OUT_MAX && out.route.len < 8);
        heard_t *heard = &rig->heard[rig->heard_count++];
        memcpy(heard->route, out.route.data, out.route.len);
        memcpy(heard->header, out.header, sizeof out.header);
        heard->body = out.body;
        slice_t frames[2] = {slice(heard->header, sizeof heard->header), bytes_slice(out.body)};
        assert_int_equal(
            native_decode(NATIVE_FROM_SERVER, frames, out.body ? 2 : 1, &heard->message),
            NATIVE_OK);
    }
}

static inline void hear_all(rig_t *rig)
{
    pump(rig);
    rig->seen = rig->heard_count;
}

static inline const native_message_t *hear(rig_t *rig, const char *route, native_command_t command)
{
    pump(rig);
    assert_true(rig->seen < rig->heard_count);
    heard_t *heard = &rig->heard[rig->seen++];
    assert_string_equal(heard->route, route);
    assert_int_equal(heard->message.header.command, command);
    return &heard->message;
}

static inline void hear_nothing(rig_t *rig)
{
    pump(rig);
    assert_int_equal(rig->seen, rig->heard_count);
}

static inline void hear_done(rig_t *rig, const char *route, uint64_t id, const char *body)
{
    const native_message_t *done = hear(rig, route, NATIVE_DONE);
    assert_int_equal(done->header.argument, GRPC_OK);
    assert_true(done->header.call == id);
    assert_int_equal(done->has_body, body != NULL);
    assert_true(!body || slice_equal(done->body, slice_str(body)));
}

static inline void hear_failed(rig_t *rig, const char *route, uint64_t id, grpc_code_t code,
                        const char *text)
{
    const native_message_t *done = hear(rig, route, NATIVE_DONE);
    assert_true(done->header.call == id);
    assert_int_equal(done->header.argument, code);
    assert_true(slice_equal(done->body, slice_str(text)));
}

static inline void hear_error(rig_t *rig, const char *route, native_error_t error)
{
    const native_message_t *message = hear(rig, route, NATIVE_ERROR);
    assert_int_equal(message->header.argument, error);
    assert_true(slice_equal(message->body, slice_str(native_error_text(error))));
}

static inline void greet(rig_t *rig, const char *route)
{
    say(rig, route, NATIVE_HELLO, 4711);
    assert_true(hear(rig, route, NATIVE_WELCOME)->header.call == 4711);
}

static inline fake_call_t *last_call(rig_t *rig)
{
    assert_true(rig->api->count > 0);
    return &rig->api->calls[rig->api->count - 1];
}

static inline uint64_t metric(rig_t *rig, metric_t id)
{
    sessions_tick(rig->sessions, rig->now_us);
    return metrics_get(&rig->metrics, id);
}
