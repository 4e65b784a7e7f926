#include "client/native/calls/client_denied.h"

#include "base/containers/hash.h"
#include "base/text/json_writer.h"
#include "base/wire.h"
#include "messages/field_numbers.h"
#include "messages/zmq/native_event.h"

enum { KEYS_MAX = 8, KEY_BYTES_MAX = 200, DEPTH_MAX = 16, INTERVAL_US = 60000000 };

typedef struct {
    slice_t items[KEYS_MAX + 1];
    size_t n;
    buf_t own; /* a key that is not literally in the request */
} denied_keys_t;

static void add(denied_keys_t *keys, slice_t key)
{
    size_t at = 0;
    while (at < keys->n && !slice_equal(keys->items[at], key)) {
        at++;
    }
    if (at == keys->n && at <= KEYS_MAX) {
        keys->items[keys->n++] = key;
    }
}

static void add_txn(denied_keys_t *keys, slice_t rest, unsigned depth)
{
    wire_field_t part;
    wire_field_t operation;
    while (depth < DEPTH_MAX && wire_next(&rest, &part) == 0 && part.type == WIRE_LEN) {
        if (part.number == PB_TXN_REQUEST_COMPARE) {
            add(keys, wire_get_bytes(part.data, PB_COMPARE_KEY));
        } else if (wire_next(&part.data, &operation) != 0 || operation.type != WIRE_LEN) {
            continue;
        } else if (operation.number == PB_REQUEST_OP_REQUEST_TXN) {
            add_txn(keys, operation.data, depth + 1);
        } else {
            add(keys, wire_get_bytes(operation.data, PB_RANGE_REQUEST_KEY));
        }
    }
}

static bool is(const client_call_t *call, const char *method)
{
    return strcmp(call->method, method) == 0;
}

static void add_request(denied_keys_t *keys, const client_call_t *call)
{
    /* The key, name or subscription has the same field number in all these requests. */
    slice_t first = wire_get_bytes(buf_slice(&call->body), PB_RANGE_REQUEST_KEY);
    native_subscription_t subscription;
    if (is(call, "etcdserverpb.KV/Txn")) {
        add_txn(keys, buf_slice(&call->body), 0);
    } else if (first.len &&
               slice_starts_with(slice_str(call->method), slice_str("etcdserverpb.KV/"))) {
        add(keys, first);
    } else if (is(call, "v3electionpb.Election/Campaign")) {
        buf_append(&keys->own, first.data, first.len);
        buf_byte(&keys->own, '/');
        add(keys, buf_slice(&keys->own));
    } else if ((is(call, "quoral.Native/Snapshot") || is(call, "quoral.Native/Events")) &&
               native_subscription_read(first, &subscription, &keys->own) == 0) {
        add(keys, buf_slice(&keys->own));
    }
}

static void quote(buf_t *line, const char *before, slice_t text)
{
    buf_text(line, before);
    json_write_slice(&(json_writer_t){.out = line}, NULL,
                     slice(text.data, text.len < KEY_BYTES_MAX ? text.len : KEY_BYTES_MAX));
}

static bool admit(client_denied_t *self, uint64_t hash, uint64_t now_us)
{
    if (now_us >= self->until_us) {
        *self = (client_denied_t){.until_us = now_us + INTERVAL_US};
    }
    bool is_new = self->logged_n < CLIENT_DENIED_LINES_MAX;
    for (size_t i = 0; i < self->logged_n; i++) {
        is_new = is_new && self->logged[i] != hash;
    }
    if (is_new) {
        self->logged[self->logged_n++] = hash;
    }
    return is_new;
}

char *client_denied_line(client_denied_t *self, const client_call_t *call, slice_t user,
                         uint64_t now_us)
{
    denied_keys_t keys = {0};
    add_request(&keys, call);
    buf_t line = {0};
    if (user.len) {
        quote(&line, "the user ", user);
    } else {
        buf_text(&line, "this client's user");
    }
    for (size_t i = 0; i < keys.n && i < KEYS_MAX; i++) {
        quote(&line, i ? " or " : " lacks permission for ", keys.items[i]);
    }
    buf_text(&line, keys.n > KEYS_MAX ? " or another key" : "");
    buf_deinit(&keys.own);
    if (keys.n && admit(self, hash_slice_stable(buf_slice(&line)), now_us)) {
        return buf_take_text(&line);
    }
    buf_deinit(&line);
    return NULL;
}
