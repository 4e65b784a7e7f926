"""A minimal CURVE client (RFC 26). Unlike libzmq, it can claim a User-Id in its handshake."""

import ctypes
import ctypes.util
import socket
import struct

import zmq
from zmq.utils import z85

from harness import support

MAC_BYTES = 16
LONG, COMMAND = 2, 4  # flags of a frame
GREETING = (b"\xff" + bytes(8) + b"\x7f\3\1CURVE").ljust(64, b"\0")


def request_with_user_id(instance, keys, user_id, job):
    """Sends one plain request to a worker on this host, and returns the reply."""
    sodium = ctypes.CDLL(ctypes.util.find_library("sodium"))
    server, public, secret, short_public, short_secret = map(
        z85.decode, (instance["curve_key"], *keys, *zmq.curve_keypair()))

    def box(data, nonce, peer, own=short_secret, opens=False):
        out = ctypes.create_string_buffer(len(data) + (-MAC_BYTES if opens else MAC_BYTES))
        function = sodium.crypto_box_open_easy if opens else sodium.crypto_box_easy
        assert function(out, data, ctypes.c_uint64(len(data)), nonce, peer, own) == 0
        return out.raw

    def send(flags, head, label, number, data, peer):
        nonce = struct.pack(">Q", number)
        body = head + nonce + box(data, b"CurveZMQ" + label + nonce, peer)
        connection.sendall(struct.pack(">BQ", flags | LONG, len(body)) + body)

    def receive():
        return reader.read(int.from_bytes(reader.read(8 if reader.read(1)[0] & LONG else 1), "big"))

    target = "127.0.0.1", int(instance["address"].rpartition(":")[2])
    with socket.create_connection(target, support.PATIENCE_S) as connection, connection.makefile("rb") as reader:
        connection.sendall(GREETING)
        reader.read(len(GREETING))
        send(COMMAND, b"\5HELLO\1\0" + bytes(72) + short_public, b"HELLO---", 1, bytes(64), server)
        welcome = receive()
        opened = box(welcome[24:], b"WELCOME-" + welcome[8:24], server, opens=True)
        short_server, cookie = opened[:32], opened[32:]
        vouch = bytes(16) + box(short_public + server, b"VOUCH---" + bytes(16), short_server, secret)
        metadata = b"\x0bSocket-Type\0\0\0\6DEALER\7User-Id" + struct.pack(">I", len(user_id)) + user_id
        send(COMMAND, b"\x08INITIATE" + cookie, b"INITIATE", 2, public + vouch + metadata, short_server)
        assert receive().startswith(b"\5READY")
        for number, frame in enumerate((b"\1", b"\0" + job), 3):
            send(0, b"\7MESSAGE", b"MESSAGEC", number, frame, short_server)
        _, reply = receive(), receive()
        return box(reply[16:], b"CurveZMQMESSAGES" + reply[8:16], short_server, opens=True)[1:]
