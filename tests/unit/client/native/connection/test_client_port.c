/* client_port against each kind of server, with the input in one piece and byte by byte. */
#include "client/native/connection/client_port.h"
#include "messages/peer/peer_codec.h"
#include "messages/zmq/native_frame.h"
#include "net/zmtp/zmtp.h"
#include "tests/support/test.h"
#include "tests/support/zmtp_ping.h"

static void write_greeting(buf_t *out)
{
    buf_append(out, zmtp_greeting().data, zmtp_greeting().len);
}

static void write_socket(buf_t *out, const char *type)
{
    write_greeting(out);
    zmtp_write_ready(out, type);
}

static client_port_kind_t hear(slice_t said, size_t at_once)
{
    client_port_t port = {0};
    client_port_kind_t kind = CLIENT_PORT_UNKNOWN;
    client_port_begin(&port);
    while (said.len > 0 && kind == CLIENT_PORT_UNKNOWN) {
        size_t size = said.len < at_once ? said.len : at_once;
        kind = client_port_feed(&port, slice(said.data, size));
        said = slice_skip(said, size);
    }
    client_port_deinit(&port);
    return kind;
}

/* Frees the input. */
static void expect(buf_t *said, client_port_kind_t kind)
{
    assert_int_equal(hear(buf_slice(said), SIZE_MAX), kind);
    assert_int_equal(hear(buf_slice(said), 1), kind);
    buf_deinit(said);
}

TEST(what_is_no_zeromq_is_foreign)
{
    static const char *const others[] = {"HTTP/1.1 400 Bad Request\r\n", "SSH-2.0-OpenSSH_9.2\r\n",
                                         "\x15\x03\x01"};
    for (size_t i = 0; i < sizeof others / sizeof *others; i++) {
        buf_t said = {0};
        buf_append(&said, others[i], strlen(others[i]));
        expect(&said, CLIENT_PORT_FOREIGN);
    }
}

TEST(sockets_tell_their_type)
{
    buf_t said = {0};
    write_socket(&said, "XPUB");
    expect(&said, CLIENT_PORT_PUBLISHER);
    write_socket(&said, "PULL");
    expect(&said, CLIENT_PORT_ZEROMQ);
    write_greeting(&said);
    memcpy(said.data + 12, "CURVE", 5);
    expect(&said, CLIENT_PORT_ENCRYPTED);
    write_greeting(&said);
    buf_append(&said, "\xff\xff\xff", 3); /* no frame */
    expect(&said, CLIENT_PORT_ZEROMQ);
}

TEST(a_router_is_asked_which_port_it_is)
{
    buf_t said = {0};
    write_socket(&said, "ROUTER");
    expect(&said, CLIENT_PORT_UNKNOWN);

    write_socket(&said, "ROUTER");
    zmtp_write_ping(&said, 10); /* does not identify itself */
    uint8_t header[NATIVE_HEADER_BYTES];
    native_header_write(header, &(native_header_t){.command = NATIVE_ERROR});
    zmtp_write_frame(&said, ZMTP_MORE, slice(header, sizeof header));
    expect(&said, CLIENT_PORT_NATIVE);

    write_socket(&said, "ROUTER");
    const peer_header_t from = {.from = 2};
    peer_msg_t *msg = peer_msg_new(PEER_CLUSTER, 0);
    bytes_t *frame = peer_frame_encode(&from, msg);
    zmtp_write_frame(&said, 0, bytes_slice(frame));
    bytes_unref(&frame);
    peer_msg_free(&msg);
    expect(&said, CLIENT_PORT_PEER);

    write_socket(&said, "ROUTER");
    zmtp_write_frame(&said, 0, slice_str("hello"));
    expect(&said, CLIENT_PORT_ZEROMQ);
}

TEST(a_closed_connection_is_classified_too)
{
    client_port_t port = {0};
    assert_int_equal(client_port_feed(&port, slice(NULL, 0)), CLIENT_PORT_CLOSED);
    assert_int_equal(client_port_feed(&port, slice("\xff", 1)), CLIENT_PORT_UNKNOWN);
    assert_int_equal(client_port_feed(&port, slice(NULL, 0)), CLIENT_PORT_FOREIGN);
    client_port_deinit(&port);
    assert_int_equal(client_port_feed(&port, zmtp_greeting()), CLIENT_PORT_UNKNOWN);
    assert_int_equal(client_port_feed(&port, slice(NULL, 0)), CLIENT_PORT_ZEROMQ);
    client_port_deinit(&port);
}

TEST(a_silent_port_may_be_a_suspended_member)
{
    assert_non_null(strstr(client_port_text(CLIENT_PORT_UNKNOWN), "the member is suspended"));
    assert_non_null(strstr(client_port_text(CLIENT_PORT_FOREIGN), "does not speak"));
}
