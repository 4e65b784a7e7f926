"""The request port behaves like a ROUTER socket of libzmq, for other socket types and for raw ZMTP."""

import contextlib
import fcntl
import signal
import socket
import struct
import termios

import pytest
import zmq

from harness import native_client as nc
from harness.client import rpc
from harness.support import check, equal, wait_until
from zeromq.native_member import Native, get, memory, put, survives_with_heartbeats

MANY = 1000
GREETING = b"\xff" + struct.pack(">Q", 1) + b"\x7f\x03\x01" + b"NULL".ljust(20, b"\0") + bytes(32)
READY = b"\x05READY\x0bSocket-Type\0\0\0\x06DEALER"


def dial(native):
    return socket.create_connection(("127.0.0.1", int(native.endpoint.rpartition(":")[2])), 60)


def answer(sock, timeout_ms=60000):
    check(sock.poll(timeout_ms), "no answer")
    return nc.Message(sock.recv_multipart())


def header(command, call=0):
    interval_ms = nc.PATIENT_MS if command == nc.HELLO else 0
    return nc.HEADER.pack(b"QL", 1, command, 0, call, interval_ms, 0)


def call(number):
    return nc.HEADER.pack(b"QL", 1, nc.CALL, nc.END_FLAG, number, 0, 0)


def test_routing_id_belongs_to_one_connection(native):
    first, second = (nc.Client(native.endpoint) for _ in range(2))
    for client in (first, second):
        client.socket.disconnect(native.endpoint)
        client.socket.routing_id = b"worker"
        client.socket.connect(native.endpoint)
        if client is first:
            first.hello()
    second.send(nc.HELLO, 1)
    check(not second.socket.poll(300), "the second of a name is heard")
    put(first, b"named", b"1")
    first.close(bye=False)
    native.until_metric("quoral_native_clients", 0)
    second.hello()
    equal(get(second, b"named").kvs[0].value, b"1", "the second of a name, when the first is gone")
    second.close()


def test_req_and_router_sockets_can_connect(native):
    """They are accepted, as by any ROUTER. REQ prepends an empty frame, which is not valid in our protocol."""
    req = nc.new_socket(zmq.REQ)
    before = native.metric("quoral_native_malformed_total")
    req.connect(native.endpoint)
    req.send(header(nc.HELLO))
    native.until_metric("quoral_native_malformed_total", before + 1)
    req.close()
    router = nc.new_socket(zmq.ROUTER)
    router.setsockopt(zmq.CONNECT_ROUTING_ID, b"server")
    router.connect(native.endpoint)
    router.send_multipart([b"server", header(nc.HELLO, 7)])
    check(router.poll(60000), "no answer to a ROUTER")
    frames = router.recv_multipart()
    equal((frames[0], nc.Message(frames[1:]).command), (b"server", nc.WELCOME), "the answer to a ROUTER")
    router.close()


def test_new_connection_needs_a_new_session(native):
    client = native.client()
    watch = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"again")).SerializeToString()
    client.next_message(client.begin("etcdserverpb.Watch/Watch", watch, end=False))
    native.until_metric("etcd_debugging_mvcc_watcher_total", 1)
    client.socket.disconnect(native.endpoint)

    def is_canceled():
        client.socket.poll(0)  # libzmq closes the connection when the socket is used again
        return native.metric("etcd_debugging_mvcc_watcher_total") == 0

    wait_until("the watch is canceled, before three heartbeats are missed", is_canceled)
    client.socket.connect(native.endpoint)
    client.send(nc.PING)
    equal(answer(client.socket).argument, 9, "the answer on a new connection")
    client.hello()
    equal(get(client, b"none").count, 0, "a call after that")
    client.close()


@contextlib.contextmanager
def paused(server):
    server.pause()
    try:
        yield
    finally:
        server.process.send_signal(signal.SIGCONT)


def hello_and_puts(count):
    return [[header(nc.HELLO)]] + [
        [call(i + 1), b"etcdserverpb.KV/Put", rpc.PutRequest(key=b"last/%02d" % i, value=b"1").SerializeToString()]
        for i in range(count)]


def wait_for_puts(client, count):
    wait_until("all puts are applied", lambda: get(client, b"last/", range_end=b"last0").count == count)


def test_calls_of_a_client_that_has_left_are_executed(native):
    """The member is paused while the client sends and leaves. A response would make the client's kernel reset the
    connection and discard what it has not sent yet, which no server can prevent."""
    server = native.server
    with contextlib.ExitStack() as stack:
        context = stack.enter_context(zmq.Context())
        sock = stack.enter_context(nc.new_socket(zmq.DEALER, context=context))
        sock.linger = 60000
        sock.connect(server.native)
        sock.send(header(nc.PING))
        equal(answer(sock).command, nc.ERROR, "the response that proves that the handshake is complete")
        with paused(server):
            for frames in hello_and_puts(20):
                sock.send_multipart(frames)
            stack.close()  # returns when libzmq has written everything and closed the connection
    wait_for_puts(native.client(), 20)
    wait_until("the abandoned session has ended", lambda: server.metric("quoral_native_clients") == 1)


def test_requests_are_read_although_writing_to_their_connection_has_failed(member):
    """The connection is reset before the member accepts it, so the member fails to write its greeting."""
    native = Native(member)
    data = GREETING + b"\x04" + bytes([len(READY)]) + READY
    for frames in hello_and_puts(20):
        data += b"".join(bytes([frame is not frames[-1], len(frame)]) + frame for frame in frames)
    with paused(native.server), dial(native) as sock:
        sock.sendall(data)
        wait_until("the member's kernel has acknowledged everything",
                   lambda: fcntl.ioctl(sock, termios.TIOCOUTQ, bytes(4)) == bytes(4))
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    wait_for_puts(native.client(), 20)
    native.until_metric("quoral_native_clients", 1)


@pytest.mark.ci_only("secured")
def test_zmtp_heartbeats_are_answered(native):
    def stays_connected(interval_ms):
        sock = nc.new_socket(zmq.DEALER)
        sock.heartbeat_ivl, sock.heartbeat_timeout = interval_ms // 2, 2 * interval_ms
        sock.heartbeat_ttl = 5 * interval_ms
        disconnections = nc.monitor(sock, zmq.EVENT_DISCONNECTED)
        sock.connect(native.endpoint)
        return not disconnections.poll(6 * interval_ms)

    assert survives_with_heartbeats(stays_connected)


@pytest.mark.ci_only("secured")
def test_client_that_does_not_read_delays_nobody(native):
    helper = native.client()
    put(helper, b"large", bytes(100000))
    ask = rpc.RangeRequest(key=b"large").SerializeToString()
    deaf = nc.new_socket(zmq.DEALER)
    deaf.rcvhwm = 1
    deaf.rcvbuf = 4096
    deaf.connect(native.endpoint)
    deaf.send(header(nc.HELLO))
    equal(answer(deaf).command, nc.WELCOME, "the first answer")
    before = memory(native.server)
    for i in range(1000):
        deaf.send_multipart([call(i + 1), b"etcdserverpb.KV/Range", ask])
    for _ in range(200):
        equal(get(helper, b"large").count, 1, "another client meanwhile")
    grown = memory(native.server) - before
    check(grown < 64 << 20, "%d MiB more for a client that reads nothing" % (grown >> 20))
    received = 0
    while received < 160:  # 16 MiB, the flow control window; the client acknowledges none of it
        message = answer(deaf)
        if message.command == nc.DONE:
            received += 1
            equal((message.argument, message.octets), (0, (received - 1) * message.size), "an answer and its place")
    deaf.close()
    helper.close()


@pytest.mark.isolated
@pytest.mark.ci_only("secured")
def test_many_connections(many_sockets, native):
    zmq.Context.instance().set(zmq.MAX_SOCKETS, 4 * MANY)
    socks = [nc.new_socket(zmq.DEALER) for _ in range(MANY)]
    for sock in socks:
        sock.connect(native.endpoint)
        sock.send(header(nc.HELLO))
    for sock in socks:
        equal(answer(sock).command, nc.WELCOME, "one of many")
    native.until_metric("quoral_native_clients", MANY)
    for i, sock in enumerate(socks):
        sock.send_multipart([call(1), b"etcdserverpb.KV/Put",
                             rpc.PutRequest(key=b"many/%d" % i, value=b"1").SerializeToString()])
    for sock in socks:
        while (message := answer(sock)).command == nc.PING:
            pass
        equal((message.command, message.argument), (nc.DONE, 0), "a put of many")
        sock.close()
    native.until_metric("quoral_native_clients", 0)


def test_raw_zmtp(member):
    """Bytes as another library might send them."""
    native = Native(member)

    def read(sock, count):
        got = b""
        while len(got) < count and (more := sock.recv(count - len(got))):
            got += more
        return got

    with dial(native) as sock:  # ZMTP 2.0, as libzmq 3.2 speaks it
        sock.sendall(b"\xff" + struct.pack(">Q", 1) + b"\x7f\x01\x05" + b"\0\0")
        equal(read(sock, 14), b"\xff" + struct.pack(">Q", 1) + b"\x7f\x03\x06" + b"\0\0", "greeting in ZMTP 2.0")
        sock.sendall(b"\0\x1c" + header(nc.HELLO))
        answered = read(sock, 30)
        equal((answered[:2], answered[5]), (b"\x01\x1c", nc.WELCOME), "WELCOME in ZMTP 2.0")
    with dial(native) as sock:  # byte by byte
        for byte in GREETING + b"\x04" + bytes([len(READY)]) + READY + b"\x04\x08\x04PING\0\0x":
            sock.sendall(bytes([byte]))
        equal(read(sock, 64), GREETING, "greeting")
        server = b"\x05READY\x0bSocket-Type\0\0\0\x06ROUTER\x08Identity\0\0\0\0"
        equal(read(sock, 2 + len(server)), b"\x04" + bytes([len(server)]) + server, "READY, as libzmq's")
        equal(read(sock, 8), b"\x04\x06\x04PONGx", "PONG")
    with dial(native) as sock:
        sock.sendall(b"GET / HTTP/1.1\r\n\r\n" + bytes(64))
        equal(read(sock, 100)[11:], b"", "an answer to HTTP")
