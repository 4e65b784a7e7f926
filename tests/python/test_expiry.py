"""Tests the leases of expiring keys on virtual time. test_client_expiry.c does the same for libquoral."""

import random
import unittest

import quoral
from quoral import _native, _wire
from quoral._call import Call
from quoral._expiry import GONE_TEXT, Expiring
from quoral._session import Session
from quoral.errors import Code
from test_session import Member


class ExpiryTest(unittest.TestCase):
    def setUp(self):
        self.session, self.member, self.now, self.ends = Session(["tcp://a:1"]), Member(None), 100.0, [None]
        self.session.step(self.now)
        self.session.message(1, self.member.receive(self.session.output(self.now), {})[0], self.now)

    def start(self, operation, is_awaited=False):
        call = Call(operation.method, operation.body, lambda call, now: None, is_repeatable=operation.is_read,
                    yields=True)
        call.expiring = Expiring(operation._slots, self.now, is_awaited) if operation._slots else None
        self.session.call(call, self.now)
        return call

    def sent(self):
        """Answers the PINGs by which the session paces its requests."""
        calls = []
        for frames in iter(lambda: self.session.output(self.now), None):
            header = _native.HEADER.unpack(frames[0])
            if header[2] == _native.PING:
                self.session.message(1, self.member.answer(_native.PONG), self.now)
            else:
                calls.append(self.session.calls.flight[header[5]])
        return calls

    def answer(self, call, body=b"", code=Code.OK):
        self.session.message(1, self.member.answer(_native.DONE, call.id, code, body), self.now)

    def grant(self, call, delay=0.0):
        self.ends.append(self.now + _wire.Message(call.body).number(1))
        self.now += delay
        self.answer(call, _wire.number(2, len(self.ends) - 1))

    def write(self, ttl, delay=0.0):
        """Returns by how much the key outlives its TTL."""
        due, call = self.now + ttl, self.start(quoral.put("k", "v", ttl=ttl))
        first, = self.sent()
        if first is not call:
            self.grant(first, delay)
            self.assertEqual(self.sent(), [call])
        self.answer(call)
        return self.ends[_wire.Message(call.body).number(3)] - due

    def test_keys_are_never_early_and_only_a_little_late(self):
        rng = random.Random(1)
        for _ in range(5000):
            self.now += rng.random() / 4
            ttl = rng.choice([1, 2, 40, 60, 3600, rng.randint(1, 5000)])
            self.assertTrue(0 <= self.write(ttl, rng.choice([0, 0, 0.1, 3])) <= max(2, ttl / 20) - 0.49, ttl)

    def test_an_hour_of_sessions_needs_few_leases(self):
        for _ in range(3600):
            self.now += 1
            self.write(3600)
        self.assertLess(len(self.ends), 40)

    def test_a_short_key_avoids_a_long_lease_that_an_election_would_restart(self):
        self.write(3600)
        self.now = self.ends[1] - 61
        self.write(60)
        self.assertEqual(len(self.ends), 3)

    def test_writes_wait_for_slow_grants_but_reads_do_not(self):
        both = quoral.txn([], [quoral.put("a", "v", ttl=10), quoral.put("b", "v", ttl=20)])
        first, second, read = map(self.start, (both, quoral.delete("a"), quoral.get("a")))
        grant, other = self.sent()
        self.assertIs(other, read)
        self.grant(grant, 3)
        self.now += 2
        self.grant(*self.sent(), 3)
        self.assertEqual(self.sent(), [first, second])

    def test_a_failed_grant_fails_only_its_write(self):
        first, second = self.start(quoral.put("a", "v", ttl=10)), self.start(quoral.delete("a"))
        self.answer(*self.sent(), b"no", Code.INTERNAL)
        self.assertEqual((first.error.text, first.error.may_have_happened, self.sent()), ("no", False, [second]))

    def test_a_resend_never_undoes_a_later_write(self):
        self.write(10)
        first, second = self.start(quoral.put("a", "v", ttl=10)), self.start(quoral.delete("a"))
        self.sent()
        self.answer(first, GONE_TEXT.encode(), Code.NOT_FOUND)
        self.assertEqual(self.sent(), [])
        self.answer(second)
        self.assertEqual((self.sent(), first.code), ([], Code.NOT_FOUND))


if __name__ == "__main__":
    unittest.main()
