/* A client_session with a scripted server, for the tests of this folder. */
#pragma once

#include <stdio.h>
#include <stdlib.h>

#include "client/native/calls/client_calls.h"
#include "client/native/connection/client_session.h"

#include "base/xalloc.h"
#include "native.pb-c.h"
#include "tests/support/test.h"

enum { HEARTBEAT_MS = 1000, DIAL_US = 500000, CALLS_MAX = 8 };

typedef struct {
    client_call_t call; /* first: callbacks get it */
    char answer[32];
    char text[256];
    char messages[64];
    unsigned done;
} probe_t;

static inline void on_message(client_call_t *call, slice_t body, uint64_t now_us)
{
    (void)now_us;
    probe_t *probe = (probe_t *)call;
    strncat(probe->messages, (const char *)body.data, body.len);
}

static inline void on_done(client_call_t *call, uint64_t now_us)
{
    (void)now_us;
    probe_t *probe = (probe_t *)call;
    assert_int_equal(probe->done, 0);
    probe->done++;
    snprintf(probe->answer, sizeof probe->answer, "%.*s", (int)call->answer.len,
             (const char *)call->answer.data);
    snprintf(probe->text, sizeof probe->text, "%.*s", (int)call->text.len,
             (const char *)call->text.data);
}

static inline probe_t *new_probe(const char *body, bool is_repeatable, uint64_t deadline_us)
{
    probe_t *probe = xcalloc(1, sizeof *probe);
    probe->call.method = is_repeatable ? "a.B/Read" : "a.B/Write";
    buf_append(&probe->call.body, body, strlen(body));
    probe->call.is_repeatable = is_repeatable;
    probe->call.deadline_us = deadline_us;
    probe->call.on_message = on_message;
    probe->call.on_done = on_done;
    return probe;
}

static inline void free_probe(probe_t **probe_p)
{
    buf_deinit(&(*probe_p)->call.body);
    free(*probe_p);
    *probe_p = NULL;
}

/* ---- a server's end of a link ---- */

typedef struct {
    client_session_t *client;
    uint64_t now_us;
    uint64_t sent; /* octets, as the protocol counts them */
    bool accepts_recall;
    native_message_t got;
    uint8_t got_bytes[3][64];
} rig_t;

static inline rig_t new_rig(size_t endpoints)
{
    static char *addresses[] = {"tcp://a:1", "tcp://b:1", "tcp://c:1"};
    client_session_cfg_t cfg = {.endpoints = addresses,
                                .endpoints_n = endpoints,
                                .dial_timeout_us = DIAL_US,
                                .waiting_max = 100,
                                .nonce = 5};
    return (rig_t){.client = client_session_new(&cfg), .now_us = 1000000};
}

/* The next message of the client; false: it has none. */
static inline bool take(rig_t *rig)
{
    slice_t frames[NATIVE_FRAMES_MAX];
    size_t count = 0;
    client_session_step(rig->client, rig->now_us);
    if (!client_session_output(rig->client, rig->now_us, frames, &count)) {
        return false;
    }
    slice_t copies[NATIVE_FRAMES_MAX];
    for (size_t i = 0; i < count; i++) {
        assert_true(frames[i].len <= sizeof rig->got_bytes[i]);
        if (frames[i].len) {
            memcpy(rig->got_bytes[i], frames[i].data, frames[i].len);
        }
        copies[i] = slice(rig->got_bytes[i], frames[i].len);
    }
    assert_int_equal(native_decode(NATIVE_FROM_CLIENT, copies, count, &rig->got), NATIVE_OK);
    return true;
}

static inline void expect(rig_t *rig, native_command_t command)
{
    assert_true(take(rig));
    assert_int_equal(rig->got.header.command, command);
}

static inline void say(rig_t *rig, native_command_t command, uint64_t call, uint32_t argument,
                       slice_t body)
{
    uint8_t header[NATIVE_HEADER_BYTES];
    native_header_write(
        header, &(native_header_t){
                    .command = command, .call = call, .argument = argument, .octets = rig->sent});
    bool no_body = body.data == NULL;
    slice_t frames[2] = {slice(header, sizeof header), body};
    if (command == NATIVE_REPLY || command == NATIVE_DONE) {
        rig->sent += native_octets(body.len);
    }
    client_session_message(rig->client, client_session_link(rig->client).number, frames,
                           no_body ? 1 : 2, rig->now_us);
}

static inline void say_welcome(rig_t *rig, uint64_t hello, uint32_t calls_max)
{
    char *urls[] = {"tcp://h:1"};
    Quoral__Welcome message = QUORAL__WELCOME__INIT;
    message.cluster_id = 7;
    message.member_id = 9;
    message.heartbeat_ms = HEARTBEAT_MS;
    message.calls_max = calls_max;
    message.window_bytes = 1000;
    message.progress_ms = 250;
    message.n_publish_urls = 1;
    message.publish_urls = urls;
    message.publish_port = 2382;
    message.accepts_recall = rig->accepts_recall;
    uint8_t bytes[128];
    size_t size = quoral__welcome__pack(&message, bytes);
    rig->sent = 0;
    say(rig, NATIVE_WELCOME, hello, 0, slice(bytes, size));
}

static inline void bring_up(rig_t *rig)
{
    expect(rig, NATIVE_HELLO);
    say_welcome(rig, rig->got.header.call, CALLS_MAX);
    assert_non_null(client_session_member(rig->client));
}

static inline probe_t *call(rig_t *rig, const char *body, bool is_repeatable)
{
    probe_t *probe = new_probe(body, is_repeatable, rig->now_us + 10000000);
    client_session_call(rig->client, &probe->call, rig->now_us);
    return probe;
}

static inline void end(rig_t *rig)
{
    client_session_close(rig->client, rig->now_us);
    client_session_destroy(&rig->client);
}

/* Returns the ID of the next call, which must have this body. */
static inline uint64_t expect_body(rig_t *rig, const char *body)
{
    expect(rig, NATIVE_CALL);
    assert_true(slice_equal(rig->got.body, slice_str(body)));
    return rig->got.header.call;
}
