"""A write that was lost or had no leader is not sent once its client has hung up, and may have written since."""

import base64
import http.client
import json
import os
import signal
import socket
import ssl
import struct

import pytest

from harness import native_client, resources, support, zmtp
from harness.client import Client, rpc
from harness.secret_cluster import CredentialCalls, curve_keys
from partial.members import Members

PENDING, QUEUED = "etcd_server_proposals_pending", 'quoral_client_queued_requests{kind="write"}'


def connect(members, member, protocol="http/1.1"):
    context = ssl.create_default_context(cafile=members.tls / "ca.crt")
    context.load_cert_chain(members.tls / "client.crt", members.tls / "client.key")
    context.set_alpn_protocols([protocol])
    connection = context.wrap_socket(socket.create_connection((member.host, member.client_port), support.PATIENCE_S),
                                     server_hostname=member.host)
    resources.defer(connection.close)
    return connection


def as_json(key):
    return json.dumps({"key": base64.b64encode(key).decode()}).encode()


def as_protobuf(key):
    """PutRequest and UnlockRequest both have the key in their first field."""
    return rpc.PutRequest(key=key).SerializeToString()


# Each protocol connects, and returns its socket and the bytes of a request that writes `key`. It sends something at
# once, because a member closes a new connection that stays silent while the others are set up.

def http1(members, member, key, path=b"/v3/kv/put"):
    connection = connect(members, member)
    connection.sendall(b"GET /version HTTP/1.1\r\nHost: %s\r\n\r\n" % member.host.encode())
    with http.client.HTTPResponse(connection) as response:
        response.begin()
        assert b"etcdserver" in response.read()
    head = b"POST %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n"
    return connection, head % (path, member.host.encode(), len(as_json(key))) + as_json(key)


def http1_unlock(members, member, key):
    return http1(members, member, key, b"/v3/lock/unlock")


def websocket(members, member, key):
    connection = connect(members, member)
    connection.sendall(b"GET /v3/kv/put HTTP/1.1\r\nHost: %s\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
                       b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: %s\r\n\r\n"
                       % (member.host.encode(), base64.b64encode(bytes(16))))
    assert b" 101 " in connection.recv(4096)
    return connection, bytes([0x81, 0x80 | len(as_json(key)), 0, 0, 0, 0]) + as_json(key)


def http2(members, member, path, content_type, body):
    def frame(kind, flags, stream, payload):
        return struct.pack(">IBBI", len(payload), kind, flags, stream)[1:] + payload

    headers = {b":method": b"POST", b":scheme": b"https", b":authority": member.host.encode(), b":path": path,
               b"content-type": content_type}
    block = b"".join(b"\0%c%s%c%s" % (len(name), name, len(value), value) for name, value in headers.items())
    connection = connect(members, member, "h2")
    connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, b""))
    return connection, frame(1, 4, 1, block) + frame(0, 1, 1, body)


def http2_json(members, member, key):
    return http2(members, member, b"/v3/kv/put", b"application/json", as_json(key))


def grpc(members, member, key):
    body = struct.pack(">BI", 0, len(as_protobuf(key))) + as_protobuf(key)
    return http2(members, member, b"/etcdserverpb.KV/Put", b"application/grpc", body)


def zeromq(members, member, key, method=b"etcdserverpb.KV/Put"):
    connection = zmtp.Connection("tcp://%s:2381" % member.host, b"DEALER", curve_keys(members.credentials))
    connection.handshake()
    connection.send(native_client.HEADER.pack(b"QL", 1, native_client.HELLO, 0, 1, native_client.PATIENT_MS, 0))
    connection.receive()
    header = native_client.HEADER.pack(b"QL", 1, native_client.CALL, native_client.END_FLAG, 1, 0, 0)
    return connection.socket, b"".join(map(connection.encode, (1, 1, 0), (header, method, as_protobuf(key))))


def zeromq_unlock(members, member, key):
    return zeromq(members, member, key, b"v3lockpb.Lock/Unlock")


def half_close(connection):
    socket.socket.shutdown(connection, socket.SHUT_WR)  # the method of SSLSocket would stop decrypting


PROTOCOLS = [http1, http1_unlock, websocket, http2_json, grpc, zeromq, zeromq_unlock]
ENDINGS = {"stays": lambda connection: None, "closes": socket.socket.close, "half-closes": half_close}


def connect_writers(members, member, observer):
    writers = {}
    for protocol in PROTOCOLS:
        for ending in ENDINGS:
            key = ("%s %s" % (protocol.__name__, ending)).encode()
            observer.put(key, "new")
            writers[key] = (*protocol(members, member, key), ending)
    return writers


def write_and_leave(writers, has_all):
    for connection, request, _ in writers.values():
        connection.sendall(request)
    support.wait_until("the member has every write", has_all)
    for connection, _, ending in writers.values():
        ENDINGS[ending](connection)


def check_that_only_stayers_wrote(writers, member, observer):
    def overwritten():
        return {key for key in writers if observer.get(key) != b"new"}

    stayers = {key for key in writers if key.endswith(b"stays")}
    support.wait_until("the writes of the clients that stayed are applied", lambda: overwritten() >= stayers)
    support.wait_until("no write is pending", lambda: member.metric(PENDING) == member.metric(QUEUED) == 0)
    assert overwritten() == stayers
    assert b" 503 " in writers[b"http1 half-closes"][0].recv(4096)


def test_only_a_client_that_stays_gets_its_lost_write_retried(network, build):
    members = Members(network, build.server, build.programs)
    for member in members.all:
        member.extra.append("--election-timeout=10000")  # only the leader's death must start an election
    leader = members.start().wait_ready().in_role("leader")
    follower = members.others(leader)[0]
    observer = Client(follower, CredentialCalls(follower.target, members.credentials))
    writers = connect_writers(members, follower, observer)

    patient, request = http1(members, follower, b"first attempt")
    patient.sendall(request)
    half_close(patient)
    assert b" 200 " in patient.recv(4096)

    leader.process.send_signal(signal.SIGSTOP)
    os.waitpid(leader.process.pid, os.WUNTRACED)
    write_and_leave(writers, lambda: follower.metric(PENDING) == len(writers))
    leader.kill()
    check_that_only_stayers_wrote(writers, follower, observer)


@pytest.mark.hunt
def test_only_a_client_that_stays_gets_its_write_sent_to_the_next_leader(network, build):
    members = Members(network, build.server, build.programs)
    for member in members.all:
        member.extra.append("--election-timeout=10000")  # for a long request timeout
    leader = members.start().wait_ready().in_role("leader")
    follower, other = members.others(leader)
    observer = Client(follower, CredentialCalls(follower.target, members.credentials))
    writers = connect_writers(members, follower, observer)

    other.process.send_signal(signal.SIGSTOP)
    os.waitpid(other.process.pid, os.WUNTRACED)
    leader.kill()
    support.wait_until("the follower has no leader", lambda: not observer.status().leader)
    write_and_leave(writers, lambda: follower.metric(QUEUED) == len(writers))
    other.process.send_signal(signal.SIGCONT)
    check_that_only_stayers_wrote(writers, follower, observer)
