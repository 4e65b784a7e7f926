"""Large messages in parts: the Python session talks to a fake member over a simulated slow link, in virtual time.
tests/unit/actors/gateway/zmq/test_native_parts.c does the same for libquoral and the real server."""

import unittest
from collections import deque

from quoral import _native, _wire
from quoral._call import Call
from quoral._session import Session
from quoral.errors import Code

PART = _native.PART_BYTES
BYTES_PER_S, STEP = 1000000, 0.01
LARGE = bytes(range(251)) * 20000  # five seconds on the wire


class Wire:
    """One direction of the link. Like socket buffers, it queues whatever it is given."""

    def __init__(self):
        self.packets, self.busy_until = deque(), 0.0

    def send(self, frames, now):
        self.busy_until = max(self.busy_until, now) + sum(map(len, frames)) / BYTES_PER_S
        self.packets.append((self.busy_until, frames))

    def arrived(self, now):
        while self.packets and self.packets[0][0] <= now:
            yield self.packets.popleft()[1]


class Rig:
    def __init__(self):
        self.welcome = b"".join(_wire.number(field, value) for field, value in (
            (4, 1000), (5, 64), (6, 64 << 20)))
        self.session, self.now = Session(["tcp://a:1"]), 100.0
        self.up, self.down = Wire(), Wire()
        self.sent = self.acknowledged = 0
        self.parts, self.requests, self.done = {}, [], []

    def answer(self, command, call=0, argument=0, *body):
        frames = [_native.header(command, call, argument, self.sent), *body]
        self.sent += sum(map(len, frames)) if body else 0
        self.down.send(frames, self.now)

    def serve(self, frames):
        _, _, command, _, _, call, _, self.acknowledged = _native.HEADER.unpack(frames[0])
        if command == _native.HELLO:
            self.down.send([_native.header(_native.WELCOME, call), self.welcome], self.now)
        elif command == _native.PING:
            self.answer(_native.PONG)
        elif command == _native.PART:
            self.parts[call] = self.parts.get(call, b"") + frames[1]
        elif command == _native.CALL:
            self.requests.append((call, self.parts.pop(call, b"") + frames[2]))

    def step(self):
        self.now += STEP
        for frames in self.up.arrived(self.now):
            self.serve(frames)
        for frames in self.down.arrived(self.now):
            self.session.message(1, frames, self.now)
        self.session.step(self.now)
        for frames in iter(lambda: self.session.output(self.now), None):
            self.up.send(frames, self.now)
        assert self.session.links == 1 and self.now < 200, "the session is lost or stuck"

    def call(self, body, yields=True):
        call = Call("a/b", body, lambda call, now: self.done.append(call), yields=yields)
        self.session.call(call, self.now)
        return call

    def until(self, is_true):
        while not is_true():
            self.step()


class PartsTest(unittest.TestCase):
    def test_only_the_librarys_own_calls_overtake_an_upload(self):
        rig = Rig()
        rig.call(LARGE)
        rig.call(b"next")
        rig.until(lambda: rig.now > 102)
        rig.call(b"renewal", yields=False)
        rig.until(lambda: rig.requests)
        self.assertLess(rig.now, 103)
        rig.until(lambda: len(rig.requests) == 3)
        self.assertTrue([body for _, body in rig.requests] == [b"renewal", LARGE, b"next"])

    def test_a_download_is_joined_and_acknowledged(self):
        rig = Rig()
        call = rig.call(b"read")
        rig.until(lambda: rig.requests)
        pieces = [LARGE[at:at + PART] for at in range(0, len(LARGE), PART)]
        for piece in pieces[:-1]:
            rig.until(lambda: rig.sent - rig.acknowledged < 4 * PART)
            rig.answer(_native.PART, call.id, 0, piece)
        rig.answer(_native.DONE, call.id, Code.OK, pieces[-1])
        rig.until(lambda: rig.done)
        self.assertTrue(call.answer == LARGE)
        self.assertLess(rig.now, 106)

    def test_a_failure_discards_the_parts_before_it(self):
        rig = Rig()
        call = rig.call(b"read")
        rig.until(lambda: rig.requests)
        rig.answer(_native.PART, call.id, 0, b"piece")
        rig.answer(_native.DONE, call.id, Code.CANCELLED, b"cancelled")
        rig.until(lambda: rig.done)
        self.assertEqual(call.error.text, "cancelled")


if __name__ == "__main__":
    unittest.main()
