"""A ZMTP 3.1 client on a plain socket, with the NULL or the CURVE mechanism (RFCs 37 and 26).

Unlike libzmq, it never reads or reconnects on its own, costs no thread or queue, and can break the protocol.
"""

import collections
import contextlib
import ctypes
import ctypes.util
import os
import selectors
import socket
import struct
import time

from zmq.utils import z85

from harness import resources, support

MORE, LONG, COMMAND = 1, 2, 4  # flags of a frame
INNER_COMMAND = 2  # inside a CURVE MESSAGE
GREETING_BYTES, MAC_BYTES = 64, 16

_sodium = ctypes.CDLL(ctypes.util.find_library("sodium"))
_sodium.sodium_init()


def greeting(mechanism):
    return (b"\xff" + bytes(8) + b"\x7f\3\1" + mechanism).ljust(GREETING_BYTES, b"\0")


def frame(flags, body):
    is_long = len(body) > 255
    return struct.pack(">BQ" if is_long else ">BB", flags | LONG * is_long, len(body)) + body


def field(name, value):
    """One property of a handshake's metadata."""
    return bytes([len(name)]) + name + struct.pack(">I", len(value)) + value


def _sodium_call(name, size, *arguments):
    out = ctypes.create_string_buffer(size)
    assert getattr(_sodium, name)(out, *arguments) == 0, name + " has failed"
    return out.raw


def _shared_key(public, secret):
    return _sodium_call("crypto_box_beforenm", 32, public, secret)


def _box(text, nonce, key):
    return _sodium_call("crypto_box_easy_afternm", len(text) + MAC_BYTES, text, ctypes.c_uint64(len(text)), nonce, key)


def _unbox(box, nonce, key):
    return _sodium_call("crypto_box_open_easy_afternm", len(box) - MAC_BYTES, box, ctypes.c_uint64(len(box)), nonce,
                        key)


class Curve:
    """The client's side of one connection. `keys` is ((public, secret), the server's public key), in Z85."""

    def __init__(self, keys):
        self.public, self.secret, self.server = map(z85.decode, (*keys[0], keys[1]))
        self.short_secret = os.urandom(32)
        self.short_public = _sodium_call("crypto_scalarmult_base", 32, self.short_secret)
        self.key = _shared_key(self.server, self.short_secret)  # WELCOME replaces it
        self.sent = self.received = 0  # the last nonces

    def box(self, label, text):
        self.sent += 1
        nonce = struct.pack(">Q", self.sent)
        return nonce + _box(text, b"CurveZMQ" + label + nonce, self.key)

    def unbox(self, label, content):
        self.received += 1
        assert content[:8] == struct.pack(">Q", self.received), "the server's nonce is not the next one"
        return _unbox(content[8:], b"CurveZMQ" + label + content[:8], self.key)

    def hello(self):
        return frame(COMMAND, b"\5HELLO\1\0" + bytes(72) + self.short_public + self.box(b"HELLO---", bytes(64)))

    def initiate(self, welcome, metadata):
        text = _unbox(welcome[16:], b"WELCOME-" + welcome[:16], self.key)
        short_server, cookie, nonce = text[:32], text[32:], os.urandom(16)
        vouch = _box(self.short_public + self.server, b"VOUCH---" + nonce, _shared_key(short_server, self.secret))
        self.key = _shared_key(short_server, self.short_secret)
        return frame(COMMAND, b"\x08INITIATE" + cookie + self.box(b"INITIATE", self.public + nonce + vouch + metadata))

    def seal(self, flags, body):
        inner = flags & MORE | INNER_COMMAND * bool(flags & COMMAND)
        return frame(0, b"\7MESSAGE" + self.box(b"MESSAGEC", bytes([inner]) + body))

    def open(self, body):
        assert body.startswith(b"\7MESSAGE")
        text = self.unbox(b"MESSAGES", body[8:])
        return text[0] & MORE | COMMAND * bool(text[0] & INNER_COMMAND), text[1:]


class Connection:
    """Connects and sends its greeting. The handshake advances in read(), and what is sent before its end waits.

    With `holds_back`, the first command of the handshake waits for release().
    """

    def __init__(self, endpoint, socket_type, keys=None, receive_bytes=None, metadata=b"", holds_back=False):
        self.curve = keys and Curve(keys)
        self.metadata = field(b"Socket-Type", socket_type) + metadata
        self.is_greeted = self.is_ready = self.is_closed = False
        self.messages = collections.deque()  # each is a list of frames
        self.commands = []  # bodies of the commands other than WELCOME and READY
        self.buffer, self.frames, self.waiting = bytearray(), [], []
        self.socket = socket.socket()
        resources.defer(self.socket.close)
        self.socket.settimeout(support.PATIENCE_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if receive_bytes:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_bytes)
        self.first_command = self.curve.hello() if keys else frame(COMMAND, b"\5READY" + self.metadata)
        host, _, port = endpoint.removeprefix("tcp://").rpartition(":")
        self.socket.connect((host, int(port)))
        self.write(greeting(b"CURVE" if keys else b"NULL") + (b"" if holds_back else self.first_command))

    def release(self):
        self.write(self.first_command)

    def close(self):
        self.socket.close()

    # ---- output ----

    def write(self, data):
        """A connection that the server has closed shows in read()."""
        with contextlib.suppress(ConnectionError):
            self.socket.sendall(data)

    def encode(self, flags, body):
        return self.curve.seal(flags, body) if self.curve else frame(flags, body)

    def send_frames(self, frames):
        """Sends pairs of flags and body."""
        if self.is_ready:
            self.write(b"".join(self.encode(*each) for each in frames))
        else:
            self.waiting += frames

    def send(self, *bodies):
        self.send_frames([(MORE, body) for body in bodies[:-1]] + [(0, bodies[-1])])

    def command(self, name, content=b""):
        self.send_frames([(COMMAND, bytes([len(name)]) + name + content)])

    # ---- input ----

    def read(self):
        """Reads once, and blocks if nothing has arrived."""
        try:
            got = self.socket.recv(1 << 18)
        except ConnectionError:
            got = b""
        self.is_closed = not got
        self.buffer += got
        if not self.is_greeted and len(self.buffer) >= GREETING_BYTES:
            del self.buffer[:GREETING_BYTES]
            self.is_greeted = True
        while self.is_greeted and len(self.buffer) >= (head := 9 if self.buffer and self.buffer[0] & LONG else 2):
            end = head + int.from_bytes(self.buffer[1:head], "big")
            if len(self.buffer) < end:
                break
            flags, body = self.buffer[0], bytes(self.buffer[head:end])
            del self.buffer[:end]
            self.on_frame(*(self.curve.open(body) if self.curve and self.is_ready else (flags, body)))

    def on_frame(self, flags, body):
        if not flags & COMMAND:
            assert self.is_ready, "a message before READY"
            self.frames.append(body)
            if not flags & MORE:
                frames, self.frames = self.frames, []
                self.on_message(frames)
        elif body.startswith(b"\7WELCOME"):
            self.initiate = self.curve.initiate(body[8:], self.metadata)
            self.write(self.initiate)
        elif body.startswith(b"\5READY"):
            if self.curve:
                self.curve.unbox(b"READY---", body[6:])
            self.is_ready = True
            self.send_frames(self.waiting)
        else:
            self.commands.append(body)

    def on_message(self, frames):
        self.messages.append(frames)

    def until(self, condition):
        """Reads until the condition holds or the connection is closed, and returns whether it holds."""
        while not condition() and not self.is_closed:
            self.read()
        return bool(condition())

    def handshake(self):
        assert self.until(lambda: self.is_ready), "the server has closed the connection"
        return self

    def receive(self):
        assert self.until(lambda: self.messages), "the server has closed the connection"
        return self.messages.popleft()


def read_all(connections, is_done, seconds=support.PATIENCE_S):
    """Reads until is_done(connection) holds for each, or it is closed. Returns those for which it holds.

    Fails if no connection finishes for `seconds`. Reading each of thousands once can take longer than that.
    """
    end = time.monotonic() + seconds
    with selectors.DefaultSelector() as selector:
        for one in connections:
            if not one.is_closed and not is_done(one):
                selector.register(one.socket, selectors.EVENT_READ, one)
        while selector.get_map():
            if time.monotonic() > end:
                support.fail("%d of %d connections still wait after %g s" % (
                    len(selector.get_map()), len(connections), seconds))
            for key, _ in selector.select(1):
                key.data.read()
                if key.data.is_closed or is_done(key.data):
                    selector.unregister(key.fileobj)
                    end = time.monotonic() + seconds
    return [one for one in connections if is_done(one)]
