#include "client/native/connection/client_port.h"

#include "messages/peer/peer_who.h"
#include "messages/zmq/native_frame.h"
#include "net/zmtp/zmtp.h"

enum { BODY_MAX = 1 << 20 }; /* largest response, which lists a cluster's members */

void client_port_deinit(client_port_t *self)
{
    buf_deinit(&self->in);
    buf_deinit(&self->out);
}

void client_port_begin(client_port_t *self)
{
    /* Send only the version. A peer that sees a different mechanism would close before it has sent its own. */
    buf_append(&self->out, zmtp_greeting().data, ZMTP_VERSION_BYTES);
}

static client_port_kind_t kind_of_answer(slice_t body)
{
    if (peer_who_is_answer(body)) {
        return CLIENT_PORT_PEER;
    }
    bool is_native = body.len == NATIVE_HEADER_BYTES && memcmp(body.data, "QL", 2) == 0;
    return is_native ? CLIENT_PORT_NATIVE : CLIENT_PORT_ZEROMQ;
}

/* Reads the peer's READY before sending ours, because an incompatible socket may close before it has sent its type. */
static client_port_kind_t read_ready(client_port_t *self, slice_t body)
{
    slice_t content;
    slice_t type;
    if (!zmtp_is_command(body, "READY", &content) || zmtp_read_ready(content, &type)) {
        return CLIENT_PORT_ZEROMQ;
    }
    if (slice_equal(type, slice_str("XPUB")) || slice_equal(type, slice_str("PUB"))) {
        return CLIENT_PORT_PUBLISHER;
    }
    if (!slice_equal(type, slice_str("ROUTER"))) {
        return CLIENT_PORT_ZEROMQ;
    }
    self->is_ready = true;
    zmtp_write_ready(&self->out, "DEALER");
    buf_t request = {0};
    peer_who_write(&request);
    zmtp_write_frame(&self->out, 0, buf_slice(&request));
    buf_deinit(&request);
    return CLIENT_PORT_UNKNOWN;
}

static client_port_kind_t read_frame(client_port_t *self, const zmtp_frame_t *frame)
{
    if (!self->is_ready) {
        return read_ready(self, frame->body);
    }
    return frame->flags & ZMTP_COMMAND ? CLIENT_PORT_UNKNOWN : kind_of_answer(frame->body);
}

/* Parses the greeting and removes it from `rest`. */
static client_port_kind_t read_greeting(client_port_t *self, slice_t *rest)
{
    uint8_t minor = 0;
    switch (zmtp_read_greeting(*rest, &minor)) {
    case 0: break;
    case ZMTP_PARTIAL: return CLIENT_PORT_UNKNOWN;
    case ZMTP_OTHER_MECHANISM: return CLIENT_PORT_ENCRYPTED;
    default: return CLIENT_PORT_FOREIGN;
    }
    slice_t greeting = zmtp_greeting();
    buf_append(&self->out, greeting.data + ZMTP_VERSION_BYTES, greeting.len - ZMTP_VERSION_BYTES);
    *rest = slice_skip(*rest, ZMTP_GREETING_BYTES);
    self->is_greeted = true;
    return CLIENT_PORT_UNKNOWN;
}

client_port_kind_t client_port_feed(client_port_t *self, slice_t bytes)
{
    if (bytes.len == 0) {
        return self->is_greeted   ? CLIENT_PORT_ZEROMQ
               : self->in.len > 0 ? CLIENT_PORT_FOREIGN
                                  : CLIENT_PORT_CLOSED;
    }
    buf_append(&self->in, bytes.data, bytes.len);
    slice_t rest = buf_slice(&self->in);
    client_port_kind_t kind = CLIENT_PORT_UNKNOWN;
    if (!self->is_greeted) {
        kind = read_greeting(self, &rest);
    }
    int rc = 0;
    while (self->is_greeted && kind == CLIENT_PORT_UNKNOWN && rc == 0) {
        zmtp_frame_t frame;
        rc = zmtp_read_frame(rest, BODY_MAX, &frame);
        if (rc == 0) {
            kind = read_frame(self, &frame);
            rest = slice_skip(rest, frame.size);
        }
    }
    if (rc == ZMTP_MALFORMED) {
        kind = CLIENT_PORT_ZEROMQ;
    }
    memmove(self->in.data, rest.data, rest.len);
    self->in.len = rest.len;
    return kind;
}

const char *client_port_text(client_port_kind_t kind)
{
    switch (kind) {
    case CLIENT_PORT_NATIVE: return "connected, but no answer to hello";
    case CLIENT_PORT_PEER: return "connected, but it is a member's peer port";
    case CLIENT_PORT_PUBLISHER:
        return "connected, but it is a member's pub/sub port, which does not accept requests";
    case CLIENT_PORT_ENCRYPTED: return "connected, but the server requires CURVE keys";
    case CLIENT_PORT_ZEROMQ: return "connected, but it is a different type of ZeroMQ socket";
    case CLIENT_PORT_CLOSED:
        return "connected, but it closes the connection without responding, as a TLS (https) port "
               "does";
    case CLIENT_PORT_FOREIGN:
        return "connected, but it does not speak ZeroMQ's protocol: a member's client port "
               "(--listen-client-urls), or another server";
    default: /* the kernel accepts connections for a process that is not running */
        return "connected, but it does not respond: the member is suspended or overloaded, or this "
               "is a member's client port (--listen-client-urls) or another server";
    }
}
