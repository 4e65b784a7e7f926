/* Any bytes as an HTTP/1.1 connection, in pieces whose sizes the input chooses. Checked on the way:
 * memory stays bounded, every answer begins like one, no call is left behind, and another way of cutting the same bytes
 * gives the same answers. */
#include <assert.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "messages/limits.h"
#include "tests/support/fake_api.h"
#include "tests/support/http_routes.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

/* Bits of the first byte. */
enum {
    HAS_DEBUG = 1,
    HOLDS = 2,
    WRITES = 4,
    FINISHES = 8,
    HAS_NO_LEADER = 16,
    HAS_ROUTES = 32,
    HAS_WORDS = 64 /* what follows are numbers of words */
};

static const char *const words[] = {
    "GET /health HTTP/1.1\r\nHost: x\r\n\r\n",
    "POST /echo/ HTTP/1.1\r\nHost: x\r\n",
    "POST /parrot HTTP/1.1\r\nHost: x\r\n",
    "GET /stream HTTP/1.1\r\nHost: x\r\n",
    "GET /tick HTTP/1.0\r\n",
    "HEAD /metrics HTTP/1.1\r\nHost: x\r\n",
    "Content-Length: 5\r\n",
    "Transfer-Encoding: chunked\r\n",
    "\r\n",
    "hello",
    "5\r\nhello\r\n",
    "0\r\n\r\n",
    "Connection: close\r\n",
    "Expect: 100-continue\r\n",
    "Accept-Encoding: gzip\r\n",
    "0\r\nTrailer: x\r\n\r\n",
    "\n",
    "5;a=",
    "OPTIONS * HTTP/1.1\r\nHost: x\r\n",
    "GET /v3/events?prefix=a&rev=5 HTTP/1.1\r\nHost: x\r\n",
    "Last-Event-ID: 7\r\n",
    "POST /console/session HTTP/1.1\r\nHost: x\r\n",
    "Cookie: a=b; quoral-0=alice;;quoral-0=;\r\n",
    "Origin: http://x\r\n",
    ("GET /v3/watch HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\nUpgrade: websocket\r\n"
     "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"),
    "\x81\x82zzzz\x01\x07", /* {} */
    "\x01\x81zzzz\x01",
    "\x80\x81zzzz\x07",
    "\x88\x82zzzz",
    "\x81\xffzzzzzzzzzzzz", /* an oversized frame */
    "GET http://x?a HTTP/1.1\r\nHost: y\r\n",
    "Content-Length : 5\r\n",
};

typedef struct {
    api_t api;
    metrics_t metrics;
    conn_env_t env;
    pages_t pages;
    conn_t *conn;
    uint64_t now_us;
    buf_t said;
} fuzz_t;

static void page(void *context, buf_t *out)
{
    (void)context;
    buf_append(out, "metric 1\n", 9);
}

static void debug_page(void *context, const char *name, buf_t *out)
{
    (void)context;
    buf_append(out, name, strlen(name));
}

static void vars(void *context, const api_status_t *status, buf_t *out)
{
    (void)context;
    buf_byte(out, status->leader ? '1' : '0');
}

/* At most so many outputs: an endless answer goes on for ever. */
static void write_out(fuzz_t *f)
{
    const conn_ops_t *ops = f->conn->ops;
    for (int i = 0; i < 100; i++) {
        slice_t out = ops->output(f->conn, f->now_us);
        if (out.len == 0) {
            return;
        }
        assert(f->said.len > 0 || memcmp(out.data, "HTTP/1.1 ", out.len < 9 ? out.len : 9) == 0);
        buf_append(&f->said, out.data, out.len);
        ops->written(f->conn, out.len);
    }
}

static void answer_last(fuzz_t *f)
{
    const fake_call_t *last = f->api.count ? &f->api.calls[f->api.count - 1] : NULL;
    if (f->api.hold && last && !last->cancelled && !last->finished) {
        fake_finish(&f->api, last->id, GRPC_UNAVAILABLE, "etcdserver: no leader");
    }
}

static fuzz_t *begin(uint8_t options)
{
    fuzz_t *f = xcalloc(1, sizeof *f);
    http_pages_t texts = {.metrics_text = page,
                          .vars_text = vars,
                          .debug_text = options & HAS_DEBUG ? debug_page : NULL};
    f->env = (conn_env_t){.api = &f->api, .calls = calls_new(), .metrics = &f->metrics};
    f->api.sink = calls_sink(f->env.calls);
    f->api.hold = options & HOLDS;
    f->api.status =
        (api_status_t){.serving = !f->api.hold, .leader = options & HAS_NO_LEADER ? 0 : 1};
    pages_init(&f->pages, PAGES_ALL, &f->env, &texts);
    if (options & HAS_ROUTES) {
        add_test_routes(&f->pages);
    } else {
        add_test_route(&f->pages, "/echo/", 100, echo);
    }
    f->now_us = 1;
    f->conn = http1_conn_new(&f->env, &f->pages.site, 0);
    return f;
}

/* Returns what the connection has said. */
static buf_t run(slice_t in, uint8_t options, size_t piece)
{
    fuzz_t *f = begin(options);
    const conn_ops_t *ops = f->conn->ops;
    for (size_t at = 0; at < in.len && ops->want_input(f->conn); at += piece, f->now_us++) {
        size_t left = in.len - at;
        int rc = ops->input(f->conn, slice(in.data + at, left < piece ? left : piece), f->now_us);
        assert(rc == 0);
        if ((options & WRITES) || !ops->want_input(f->conn)) {
            write_out(f);
        }
        if (options & FINISHES) {
            answer_last(f);
        }
    }
    write_out(f);
    f->now_us += LIMIT_HTTP1_IDLE_US;
    ops->timeout(f->conn, f->now_us);
    f->conn->ops->drain(f->conn);
    write_out(f);
    buf_t said = f->said;
    f->conn->ops->destroy(&f->conn);
    assert(fake_forgotten_calls(&f->api) == 0);
    assert(intake_charged_bytes(calls_intake(f->env.calls)) == 0);
    fake_clear(&f->api);
    calls_destroy(&f->env.calls);
    free(f);
    return said;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    if (len < 2) {
        return 0;
    }
    buf_t text = {0};
    for (size_t i = 2; i < len && text.len < LIMIT_HEADER_LIST_BYTES - 100; i++) {
        if (data[0] & HAS_WORDS && data[i] < sizeof words / sizeof *words) {
            buf_text(&text, words[data[i]]);
        } else {
            buf_byte(&text, data[i]);
        }
    }
    slice_t in = buf_slice(&text);
    buf_t said = run(in, data[0], (size_t)data[1] + 1);
    /* Whether a client is asked for its body, what is under way at the end, and what a WebSocket says before it is
     * closed, depend on time. */
    if (in.len > 0 && !(data[0] & (HOLDS | HAS_ROUTES)) && !memmem(in.data, in.len, "100-", 4) &&
        !memmem(in.data, in.len, "websocket", 9)) {
        buf_t again = run(in, data[0] | WRITES, in.len + 1);
        assert(slice_equal(buf_slice(&said), buf_slice(&again)));
        buf_deinit(&again);
    }
    buf_deinit(&said);
    buf_deinit(&text);
    return 0;
}
