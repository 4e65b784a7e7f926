"""Tests that each call gets exactly one result and no write is sent twice, however connections fail."""

import itertools
import math
import random
import unittest

from quoral import _native, _wire
from quoral._call import NOT_SENT_TEXT, Call
from quoral._lease import REQUEST_TIMEOUT, LeaseKeeper, LeaseState
from quoral._session import Session
from quoral.errors import Code, Error

SEEDS, STEPS = 60, 300
OLD_TOKEN = (b"etcdserver: invalid auth token", Code.UNAUTHENTICATED)
WELCOME = b"".join(_wire.number(field, value) for field, value in (
    (1, 7), (2, 9), (4, 1000), (5, 64), (6, 1 << 20), (8, 1000), (10, 2382), (17, 1)))


class Member:
    """A fake member that sometimes forgets its session, and responds late."""

    def __init__(self, rng):
        self.rng, self.sent, self.is_known, self.open = rng, 0, False, []

    def answer(self, command, call=0, argument=0, *body):
        frames = [_native.header(command, call, argument, self.sent), *body]
        if command in (_native.REPLY, _native.DONE):
            self.sent += sum(map(len, frames))
        return frames

    def receive(self, frames, done):
        """Handles a message from the client and returns the responses. `done` counts the executed calls."""
        _, _, command, _, _, call, _, _ = _native.HEADER.unpack(frames[0])
        if command == _native.HELLO:
            self.is_known, self.sent, self.open = True, 0, []
            return [[_native.header(_native.WELCOME, call), WELCOME]]
        if not self.is_known:
            return [[_native.header(_native.ERROR, call, _native.HELLO_FIRST), b"hello first"]]
        if command == _native.CALL:
            is_refused = self.rng.random() < 0.1
            done[frames[2]] = done.get(frames[2], 0) + (not is_refused)
            self.open.append((call, frames[2], is_refused))
        return [self.answer(_native.PONG)] if command == _native.PING else []

    def respond(self):
        """Produces some of the pending responses, in random order."""
        self.rng.shuffle(self.open)
        said = []
        while self.open and self.rng.random() < 0.7:
            call, body, is_refused = self.open.pop()
            if is_refused:
                said.append(self.answer(_native.DONE, call, Code.UNAVAILABLE, b"etcdserver: no leader"))
            else:
                said.append(self.answer(_native.DONE, call, 0, b"answer to " + body))
        return said


def two_members(endpoints=("tcp://a:1", "tcp://b:1")):
    """Returns a session, the error of each write that has ended, and functions that drive the session."""
    session, member, errors = Session(endpoints), Member(None), {}

    def write(body, deadline=math.inf):
        call = Call("a.B/C", body, lambda call, now: errors.update({body: call.error}), deadline, yields=True)
        session.call(call, 0)
        return call

    def sent(now=0):
        session.step(now)
        found = {}
        for frames in iter(lambda: session.output(now), None):
            if frames[0][3] == _native.HELLO:
                session.message(session.link.number, member.receive(frames, {})[0], now)
            elif frames[0][3] == _native.CALL:
                found[frames[2]] = _native.HEADER.unpack(frames[0])[5]
        return found

    def answer(number, text, code=Code.UNAVAILABLE):
        session.message(session.link.number, member.answer(_native.DONE, number, code, text), session.stepped)

    return session, errors, write, sent, answer


class SessionTest(unittest.TestCase):
    def test_only_a_recent_stall_is_blamed_for_a_dropped_session(self):
        for times, cause in ((20,), "stalled for 20.0 s"), ((1, 2), "silence"), ((20, 21, 22, 23, 24), "silence"):
            session, _, _, sent, _ = two_members()
            sent()
            for now in times:
                session.message(session.link.number, [_native.header(_native.PING)], now)
                sent(now)
            session.message(session.link.number, [_native.header(_native.ERROR, 0, _native.HELLO_FIRST), b"?"], now)
            self.assertRegex(session.reason, "the server has dropped this client's session, .*" + cause)

    def story(self, seed):
        rng, now, done, results = random.Random(seed), 100.0, {}, {}
        session = Session(["tcp://a:1", "tcp://b:1"], nonce=5)
        member, link, calls = Member(rng), 0, []

        def on_done(call, now):
            self.assertNotIn(call.body, results)
            results[call.body] = call

        for step in range(STEPS + 200):
            faults = step < STEPS
            now += rng.random() * (0.3 if faults else 1)
            if faults and rng.random() < 0.5:
                is_read = rng.random() < 0.5
                calls.append(Call("a.B/C", b"%d" % len(calls), on_done, now + rng.choice((0.5, 20)),
                                  is_repeatable=is_read, yields=rng.random() < 0.8))
                session.call(calls[-1], now)
            session.step(now)
            if session.link.number != link:
                link, member = session.link.number, Member(rng)
            for frames in iter(lambda: session.output(now), None):
                for answer in member.receive(frames, done):
                    session.message(link, answer, now)
            for answer in member.respond():
                if not faults or rng.random() > 0.02:  # otherwise it is lost, which the next message reveals
                    session.message(link, answer, now)
            if faults and rng.random() < 0.05:
                session.broken(link, "lost", now)
            if faults and rng.random() < 0.02:
                member.is_known = False
            if faults and rng.random() < 0.03 and calls:
                session.cancel(rng.choice(calls), now)
        self.assertEqual(len(results), len(calls))
        return calls, done

    def test_calls_refused_by_a_learner_fail_over_in_order(self):
        session, now, sent, answered = Session(["tcp://a:1", "tcp://b:1"]), 100.0, [], []
        calls = [Call("a.B/C", b"%d" % i, lambda call, now: answered.append(call), now + 10, yields=True)
                 for i in range(3)]
        for call in calls:
            session.call(call, now)
        for _ in range(2):
            member = Member(random.Random(1))
            session.step(now)
            link = session.link
            for frames in iter(lambda: session.output(now), None):
                if frames[0][3] == _native.HELLO:
                    session.message(link.number, member.receive(frames, {})[0], now)
                elif len(frames) == 3:
                    sent.append((link.endpoint, frames[2], _native.HEADER.unpack(frames[0])[5]))
            for endpoint, _, number in sent[-3:]:
                answer = (Code.OK, b"") if endpoint == "tcp://b:1" else (
                    Code.FAILED_PRECONDITION, b"etcdserver: rpc not supported for learner")
                session.message(link.number, member.answer(_native.DONE, number, *answer), now)
        self.assertEqual([row[:2] for row in sent], [(endpoint, b"%d" % i) for endpoint in session.endpoints
                                                     for i in range(3)])
        self.assertEqual([call.error for call in answered], [None] * 3)
        self.assertEqual(answered, calls)

    def test_a_member_that_is_behind_is_left_at_once_and_only_refused_writes_are_resent(self):
        session, errors, write, sent, fail = two_members()
        write(b"begun")
        write(b"refused")
        first = sent()
        fail(first[b"refused"], b"etcdserver: no leader")
        write(b"later")
        self.assertEqual(sent(), {})
        fail(first[b"begun"], b"etcdserver: request timed out")
        second = sent()
        self.assertEqual((session.link.endpoint, list(second)), ("tcp://b:1", [b"refused", b"later"]))
        fail(second[b"later"], b"etcdserver: no leader")  # too soon for another failover
        self.assertIsNone(session.moving_until)
        self.assertEqual((sent(), list(sent(0.25))), ({}, [b"later"]))
        self.assertEqual({body: error.may_have_happened for body, error in errors.items()}, {b"begun": True})

    def test_a_sole_endpoint_gets_refused_writes_again_in_order_and_is_redialed(self):
        session, errors, write, sent, fail = two_members(["tcp://a:1"])
        write(b"1")
        write(b"2")
        for now, link in ((0, 1), (0.5, 1), (1, 1), (1.5, 2)):
            ids = sent(now)
            self.assertEqual((list(ids), session.link.number), ([b"1", b"2"], link))
            fail(ids[b"1"], b"etcdserver: no leader")
            self.assertEqual(sent(now + 0.25), {})  # the second may still succeed
            fail(ids[b"2"], b"etcdserver: no leader")
        self.assertEqual(errors, {})

    def test_a_sole_endpoint_is_not_redialed_at_the_cost_of_a_login(self):
        for code, link in ((Code.OK, 1), (Code.UNAVAILABLE, 2)):
            session, _, write, sent, answer = two_members(["tcp://a:1"])
            session.login_body = b"login"
            write(b"1")
            answer(sent()[b"login"], b"etcdserver: no leader", code)
            refused, = sent(1).values()
            answer(refused, b"etcdserver: no leader")
            sent(1)
            sent(1.5)
            self.assertEqual(session.link.number, link)

    def test_a_late_renewal_leaves_a_leaderless_member_although_a_write_is_pending(self):
        for method, link in (("etcdserverpb.Lease/LeaseKeepAlive", 2), ("etcdserverpb.KV/Range", 1)):
            session, _, write, sent, answer = two_members()
            write(b"begun")
            session.call(Call(method, b"late", lambda call, now: None, is_repeatable=True), 0)
            answer(sent()[b"late"], b"", Code.DEADLINE_EXCEEDED)
            answer(sent()[b""], b"", Code.OK)  # the status names no leader
            if link == 2:
                answer(sent()[b""], b"", Code.OK)  # the write has not returned before the second one
            sent()
            self.assertEqual(session.link.number, link)

    def test_unsent_writes_are_resent_in_order_and_leave_their_member_after_three_timeouts(self):
        session, errors, write, sent, fail = two_members()
        write(b"1")
        write(b"2")
        for now, link in ((0, 1), (0.25, 1), (0.5, 1), (0.75, 2)):
            ids = sent(now)
            self.assertEqual((list(ids), session.link.number), ([b"1", b"2"], link))
            fail(ids[b"1"], NOT_SENT_TEXT.encode())
            self.assertIn((_native.RECALL, 0), session.controls)
            fail(ids[b"2"], NOT_SENT_TEXT.encode())
        self.assertEqual(errors, {})

    def test_an_unsent_write_times_out_without_an_effect_and_starts_a_failover(self):
        session, errors, write, sent, answer = two_members()
        write(b"1", 0.1)
        answer(sent()[b"1"], NOT_SENT_TEXT.encode())
        answer(sent()[b""], b"", Code.OK)  # the status names no leader
        self.assertEqual((sent(0.1), session.link.number), ({}, 2))
        self.assertEqual((errors[b"1"].code, errors[b"1"].may_have_happened), (Code.DEADLINE_EXCEEDED, False))

    def test_an_unsent_lease_grant_starts_a_failover_only_at_its_deadline(self):
        for now, link in ((0, 1), (REQUEST_TIMEOUT - 0.1, 2)):
            session, _, _, sent, answer = two_members()
            sent()
            LeaseKeeper(10).send_due(session, 0)
            grant, = sent().values()
            session.message(session.link.number, [_native.header(_native.PING)], now)
            sent(now)
            answer(grant, NOT_SENT_TEXT.encode())
            for status in sent(now).values():
                answer(status, b"", Code.OK)  # it names no leader
            sent(now)
            self.assertEqual(session.link.number, link)

    def test_an_unsent_grant_is_repeated_without_a_growing_pause(self):
        session, _, _, sent, answer = two_members(["tcp://a:1"])
        session.call(Call("a.B/C", b"grant", lambda call, now: None, 1, is_repeatable=True), 0)
        for step in range(8):
            answer(sent(step / 10)[b"grant"], NOT_SENT_TEXT.encode())

    def test_a_late_renewal_takes_an_unsent_write_to_the_next_member(self):
        session, errors, write, sent, answer = two_members()
        write(b"unsent")
        session.call(Call("etcdserverpb.Lease/LeaseKeepAlive", b"late", lambda call, now: None, is_repeatable=True), 0)
        ids = sent()
        answer(ids[b"late"], b"", Code.DEADLINE_EXCEEDED)
        self.assertIn((_native.RECALL, 0), session.controls)
        status = sent()[b""]
        answer(ids[b"unsent"], NOT_SENT_TEXT.encode())
        answer(status, b"", Code.OK)
        self.assertEqual((list(sent(0.25)), session.link.number, errors), ([b"unsent"], 2, {}))

    def test_it_also_takes_a_write_that_was_sent_after_the_question(self):
        session, errors, write, sent, answer = two_members()
        session.call(Call("etcdserverpb.Lease/LeaseKeepAlive", b"late", lambda call, now: None, is_repeatable=True), 0)
        answer(sent()[b"late"], b"", Code.DEADLINE_EXCEEDED)
        write(b"unsent")
        ids = sent()
        session.move(0)  # its recall has not been answered yet
        answer(ids[b""], b"", Code.OK)
        sent()
        answer(ids[b"unsent"], NOT_SENT_TEXT.encode())
        self.assertEqual((list(sent()), session.link.number, errors), ([b"unsent"], 2, {}))

    def test_a_late_renewal_does_not_hurry_the_failover_from_the_next_member(self):
        session, errors, write, sent, answer = two_members()
        write(b"unsent")
        session.call(Call("etcdserverpb.Lease/LeaseKeepAlive", b"late", lambda call, now: None, is_repeatable=True), 0)
        ids = sent()
        answer(ids[b"late"], b"", Code.DEADLINE_EXCEEDED)
        answer(sent()[b""], b"", Code.OK)
        answer(ids[b"unsent"], NOT_SENT_TEXT.encode())
        self.assertEqual((list(sent()), session.link.number), ([b"unsent"], 2))
        session.call(Call("etcdserverpb.KV/Range", b"late", lambda call, now: None, is_repeatable=True), 0)
        answer(sent()[b"late"], b"", Code.DEADLINE_EXCEEDED)
        answer(sent()[b""], b"", Code.OK)
        self.assertEqual((sent(), session.link.number, errors), ({}, 2, {}))

    def test_a_late_renewal_leaves_at_once_while_a_new_credential_waits_for_a_write(self):
        session, _, write, sent, answer = two_members()
        write(b"begun")
        session.call(Call("etcdserverpb.Lease/LeaseKeepAlive", b"late", lambda call, now: None, is_repeatable=True), 0)
        late = sent()[b"late"]
        session.rotate(0)
        answer(late, b"", Code.DEADLINE_EXCEEDED)
        answer(sent()[b""], b"", Code.OK)
        sent()
        self.assertEqual(session.link.number, 2)

    def test_a_lease_is_renewed_while_a_failover_waits_for_a_write(self):
        session, _, write, sent, _ = two_members()
        write(b"begun")
        sent()
        session.move(0)
        lease = LeaseKeeper(10)
        lease.id, lease.state = 7, LeaseState.ALIVE
        lease.send_due(session, 0)
        self.assertEqual((list(sent()), session.link.number), ([_wire.number(1, 7)], 1))

    def test_a_refused_write_is_not_resent_after_a_later_one_has_succeeded(self):
        for step in (1, -1):
            _, errors, write, sent, answer = two_members()
            for body in (b"1", b"2", b"3"):
                write(body)
            ids = sent()
            for response in [(ids[b"1"], b"etcdserver: no leader"), (ids[b"2"], b"", Code.OK),
                             (ids[b"3"], b"etcdserver: no leader")][::step]:
                answer(*response)
            self.assertEqual(list(sent()), [b"3"])
            self.assertEqual((errors[b"1"].code, errors[b"1"].may_have_happened), (Code.UNAVAILABLE, False))

    def test_a_refused_write_is_not_resent_after_a_later_one_may_have_been_applied(self):
        refusals = ((b"etcdserver: no leader", Code.UNAVAILABLE), OLD_TOKEN)
        for refusal, end in itertools.product(refusals, ("breaks", "is canceled", "expires", "times out at member")):
            with self.subTest(refusal=refusal, end=end):
                session, errors, write, sent, answer = two_members(["tcp://a:1"])
                write(b"1")
                second = write(b"2", 0.5)
                ids = sent()
                session.login_body = b"login"
                answer(ids[b"1"], *refusal)
                if refusal == OLD_TOKEN:
                    answer(sent()[b"login"], b"", Code.OK)
                self.assertEqual(sent(), {})
                if end == "breaks":
                    session.broken(session.link.number, "closed", 0)
                elif end == "is canceled":
                    session.cancel(second, 0)
                elif end == "times out at member":
                    answer(ids[b"2"], b"etcdserver: request timed out")
                self.assertNotIn(b"1", sent(0.5))
                self.assertTrue(errors[b"2"].may_have_happened)
                self.assertEqual((errors[b"1"].code, errors[b"1"].may_have_happened), (Code.UNAVAILABLE, False))

    def test_writes_that_are_refused_for_an_old_token_are_resent_in_order(self):
        session, _, write, sent, answer = two_members(["tcp://a:1"])
        write(b"1")
        write(b"2")
        ids = sent()
        session.login_body = b"login"
        answer(ids[b"1"], *OLD_TOKEN)
        write(b"3")
        answer(sent()[b"login"], b"", Code.OK)
        self.assertEqual(sent(), {})  # the second may still succeed
        answer(ids[b"2"], *OLD_TOKEN)
        answer(sent()[b"login"], b"", Code.OK)
        self.assertEqual(list(sent()), [b"1", b"2", b"3"])

    def test_a_refused_write_keeps_its_place_if_the_connection_breaks(self):
        session, _, write, sent, fail = two_members()
        write(b"1")
        ids = sent()
        write(b"2")
        fail(ids[b"1"], b"etcdserver: no leader")
        session.broken(session.link.number, "closed", 0)
        self.assertEqual(list(sent()), [b"1", b"2"])

    def test_a_new_credential_loses_no_write_and_delays_no_renewal(self):
        session, ended, member = Session(["tcp://a:1", "tcp://b:1"]), [], Member(None)
        revoked = (Code.UNAUTHENTICATED, b"quoral: the credential is missing, unknown or revoked")

        def call(body, yields=True):
            session.call(Call("a.B/C", body, lambda call, now: ended.append((call.body, call.code)), yields=yields), 0)

        def sent():
            session.step(0)
            found = {}
            for frames in iter(lambda: session.output(0), None):
                if frames[0][3] == _native.HELLO:
                    session.message(session.link.number, member.receive(frames, {})[0], 0)
                else:
                    found[frames[2]] = _native.HEADER.unpack(frames[0])[5]
            return found

        def answer(number, *result):
            session.message(session.link.number, member.answer(_native.DONE, number, *result), 0)

        for body in (b"a", b"b", b"c"):
            call(body)
        first = sent()
        session.rotate(0)
        call(b"d")
        call(b"renewal", yields=False)
        (body, renewal), = sent().items()
        self.assertEqual(body, b"renewal")
        answer(renewal, Code.OK, b"")
        session.has_new_credential = lambda: True
        answer(first[b"c"], *revoked)
        answer(first[b"b"], *revoked)
        self.assertEqual((sent(), session.link.number), ({}, 1))
        answer(first[b"a"], Code.OK, b"")
        second = sent()
        self.assertEqual((list(second), session.link[:2]), ([b"b", b"c", b"d"], (2, "tcp://a:1")))
        session.has_new_credential = lambda: False
        answer(second[b"b"], *revoked)
        self.assertEqual(ended, [(b"renewal", Code.OK), (b"a", Code.OK), (b"b", Code.UNAUTHENTICATED)])

    def test_a_login_that_fails_leaves_the_earlier_one(self):
        wrong = Error(Code.INVALID_ARGUMENT, "etcdserver: authentication failed, invalid user ID or password")
        late = Error(Code.DEADLINE_EXCEEDED, "quoral: no answer in time")
        no_users = Error(Code.FAILED_PRECONDITION, "etcdserver: authentication is not enabled")
        for errors, kept in (((None, wrong), 0), ((None, late), 0), ((no_users, wrong), 0), ((None, None), 1),
                             ((None, no_users), 1), ((wrong, late), 1), ((late, None), 1), ((wrong,), None)):
            session = Session(["tcp://a:1"])
            for number, error in enumerate(errors):
                call = Call("etcdserverpb.Auth/Authenticate", b"%d" % number, lambda call, now: None)
                call.error = error
                session.login_ended(call)
            session.step(0.0)
            session.message(1, Member(None).receive(session.output(0.0), {})[0], 0.0)
            said = [frames[2] for frames in iter(lambda: session.output(0.0), None)]
            self.assertEqual(said, [] if kept is None else [b"%d" % kept], errors)

    def test_each_call_has_one_result_and_no_write_is_sent_twice(self):
        seen = set()
        for seed in range(SEEDS):
            with self.subTest(seed=seed):
                for call in (story := self.story(seed))[0]:
                    times = story[1].get(call.body, 0)
                    seen.add((call.is_repeatable, call.code, min(times, 2)))
                    if not call.is_repeatable:
                        self.assertLessEqual(times, 1)
                        self.assertFalse(call.error and times and not call.error.may_have_happened)
                    if not call.error:
                        self.assertEqual(call.answer, b"answer to " + call.body)
        self.assertIn((True, Code.OK, 2), seen)
        for code in (Code.OK, Code.UNAVAILABLE, Code.CANCELLED, Code.DEADLINE_EXCEEDED):
            self.assertIn((False, code, 1), seen)


if __name__ == "__main__":
    unittest.main()
