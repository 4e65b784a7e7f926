"""A worker's rules for cancellation, credit and streams, on virtual time."""

import asyncio
import math
import random
import unittest
from unittest import mock

from quoral import Code, Stats
from quoral._pool_wire import (BUSY, CANCEL, CANCELS, CREDIT, FAILED, FIRST_CREDIT, LAST, OK, PARTS, PIECE,
                               PIECE_IN_PARTS, READY, REPLY, STREAM, control, parse_control, request_header)
from quoral._serve_calls import HandlerCalls
from quoral._serve_core import ServeCore


class CoreTest(unittest.TestCase):
    def setUp(self):
        self.core = ServeCore("s", 2, Stats())

    def request(self, number=1, flags=CANCELS | STREAM, timeout=10, now=0, pool=b"a"):
        self.core.receive([pool, request_header(flags, 16, number, timeout, b"s"), b"", b"x"], now, now)

    def start(self, **options):
        self.request(**options)
        return self.core.start(options.get("now", 0))

    def stream(self, size=1, **options):
        """Returns a job that has sent a piece at time 0."""
        job = self.start(**options)
        job.is_stream = True
        self.assertTrue(self.core.send_piece(job, bytes(size), 0))
        self.assertEqual(self.sent(), [(PIECE, 0, 0, job.id)])
        return job

    def tell(self, now, *arguments, pool=b"a"):
        self.core.receive([pool, control(*arguments)], now, now)

    def sent(self):
        """Returns the status, code, window and ID of the new messages."""
        output, self.core.output = self.core.output, []
        return [REPLY.unpack(frames[1])[1:] for frames in output]

    def finish(self, job, now, code=0):
        self.core.finish(job, code, [b""], now)
        return [(status, code) for status, code, _, _ in self.sent() if status != READY]

    def counts(self):
        report, stats = self.core.meter.report(0), self.core.stats
        counts = {name: report[name] for name in ("errors", "late", "faults", "cancelled") if report[name]}
        self.assertEqual(counts, {name: getattr(stats, name) for name in counts})
        return counts


class Cancellation(CoreTest):
    def test_a_queued_job_is_answered_with_the_true_window_and_never_runs(self):
        self.request()
        self.tell(0, CANCEL, 1)
        self.assertEqual((self.sent(), self.core.start(0), self.core.held), ([(BUSY, 0, 2, 1)], None, {}))

    def test_a_last_attempt_that_is_canceled_during_its_delay_never_runs(self):
        for is_async in False, True:
            for cancel in lambda _: self.tell(0, CANCEL, 1), lambda _: self.core.disconnect((b"a",), 0):
                self.setUp()
                job, handler = self.start(flags=CANCELS | LAST), mock.Mock(return_value=b"")
                calls = HandlerCalls("s", handler)
                with mock.patch("time.sleep", cancel), mock.patch("asyncio.sleep", side_effect=cancel):
                    code, _ = asyncio.run(calls.call_async(job, None)) if is_async else calls.call(job, None)
                self.finish(job, 0, code)
                self.assertEqual((handler.called, code, self.counts()), (False, Code.CANCELLED, {"cancelled": 1}))

    def test_only_its_own_pool_cancels_a_job(self):
        job = self.start()
        self.tell(1, CANCEL, 1, pool=b"b")
        self.tell(1, CANCEL, 2)
        self.core.disconnect((b"b",), 1)
        self.assertEqual((job.remaining(1), self.sent()), (9, []))

    def test_a_running_job_is_told_keeps_its_slot_and_counts_for_nothing(self):
        self.finish(self.start(), 0, Code.INTERNAL)
        for code, reply in (0, (OK, 0)), (Code.INTERNAL, (FAILED, Code.INTERNAL)):
            job = self.start()
            self.tell(1, CANCEL, 1)
            self.assertEqual((job.remaining(1), self.core.running, self.sent()), (0, 1, []))
            self.assertEqual(self.finish(job, 11, code), [reply])
        self.assertEqual(self.counts(), {"errors": 1, "faults": 1, "cancelled": 2})
        self.assertEqual((self.core.failing.streak, self.core.failing.history), (1, 1))

    def test_a_canceled_job_that_hangs_is_a_fault_even_if_it_had_no_deadline(self):
        job = self.start(timeout=math.inf)
        self.tell(1000, CANCEL, 1)
        self.assertEqual([self.core.meter.check(now)[0] for now in (1119, 1120)], [0, 1])
        self.finish(job, 1120)
        self.assertEqual(self.counts(), {"late": 1, "faults": 1})

    def test_a_canceled_stream_with_data_ends_an_old_mark(self):
        for _ in range(4):
            self.core.failing.note(Code.INTERNAL, 0)
        for size, now, streak in (1, 60, 4), (0, 61, 4), (1, 61, 0):
            job = self.stream(size, timeout=100)
            self.tell(now, CANCEL, 1)
            self.finish(job, now)
            self.assertEqual(self.core.failing.streak, streak)

    def test_the_end_of_a_connection_cancels_only_with_the_flag(self):
        for flags in 0, CANCELS:
            self.setUp()
            job = self.start(flags=flags)
            self.request(2, flags)
            self.core.probe()
            self.assertEqual(self.core.output, [[b"a", b""]] if flags else [])
            self.core.disconnect((b"a",), 1)
            self.assertEqual((job.remaining(1), len(self.core.queue)), (0, 0) if flags else (9, 1))

    def test_a_pool_that_asks_for_its_window_waits_for_its_turn(self):
        self.tell(0, READY)
        self.assertEqual(self.sent(), [(READY, 0, 2, 0)])
        jobs = [self.start(number=number) for number in (1, 2)]
        self.tell(1, READY, pool=b"b")
        self.assertEqual(self.sent(), [(READY, 0, 0, 0)])
        self.core.finish(jobs[0], 0, [b""], 2)
        self.assertEqual([frames[0] for frames in self.core.output], [b"b", b"a"])
        self.assertEqual(self.sent(), [(READY, 0, 1, 0), (OK, 0, 0, 1)])


class Streams(CoreTest):
    def test_each_piece_restarts_the_deadline_with_the_whole_timeout(self):
        job = self.stream()
        self.tell(1, CREDIT, 1, 0, 30)
        self.assertEqual(job.remaining(1), 29)
        self.assertTrue(self.core.send_piece(job, b"", 29))
        self.assertEqual(self.finish(job, 58), [(PIECE, 0), (OK, 0)])
        self.assertEqual(self.counts(), {})

    def test_there_is_no_deadline_without_credit(self):
        job = self.stream(FIRST_CREDIT)
        self.tell(1, CREDIT, 1, 64, 10)
        self.assertIsNone(self.core.send_piece(job, b"", 1000))
        self.assertEqual((job.remaining(1000), self.core.meter.check(1000)[0]), (10, 0))
        self.tell(1000, CREDIT, 1, 1, 10)
        self.assertEqual(job.remaining(1001), 9)
        self.assertTrue(self.core.send_piece(job, b"", 1001))

    def test_a_deadline_that_the_handler_has_seen_pass_never_restarts(self):
        job = self.stream()
        self.assertEqual(job.remaining(10), 0)
        self.tell(9.9, CREDIT, 1, 0, 30)  # another thread has read the clock earlier
        self.assertIs(self.core.send_piece(job, b"", 11), False)
        self.assertEqual(self.finish(job, 11), [(FAILED, Code.DEADLINE_EXCEEDED)])

    def test_a_stream_that_was_told_to_stop_fails_although_its_handler_succeeds(self):
        for code, stop in [(Code.CANCELLED, lambda: self.tell(1, CANCEL, 1)),
                           (Code.PERMISSION_DENIED, lambda: setattr(self.core, "user_of", lambda key: None))]:
            self.setUp()
            job = self.stream(FIRST_CREDIT)
            stop()
            self.assertIs(self.core.send_piece(job, b"", 1), False)
            self.assertEqual((self.finish(job, 2), self.counts()), ([(FAILED, code)], {"cancelled": 1}))

    def test_a_stream_ends_with_its_connection_even_without_the_flag(self):
        begun, later = self.stream(flags=STREAM), self.start(number=2, flags=STREAM)
        self.core.disconnect((b"a",), 1)
        self.assertEqual((begun.remaining(1), later.remaining(1)), (0, 9))
        self.assertIs(self.core.send_piece(later, b"", 1), False)

    def test_a_drain_ends_a_stream_once_after_its_window_or_timeout(self):
        for window, timeout, end in (5, 10, 11), (20, 10, 21), (5, math.inf, 61):
            self.setUp()
            job, whole = self.stream(FIRST_CREDIT, timeout=timeout), self.start(number=2, timeout=math.inf)
            self.core.drain_streams(window, 1)
            self.core.drain_streams(window, 2)
            self.assertEqual((self.core.step(end - 0.1), self.sent()), (end, []))
            self.core.step(end)
            self.assertEqual((self.sent(), job.remaining(end)), ([(FAILED, Code.UNAVAILABLE, 0, 1)], 0))
            self.assertEqual((self.finish(job, end), self.finish(whole, end)), ([], [(OK, 0)]))
            self.assertEqual(self.counts(), {"cancelled": 1})

    def test_a_stream_that_begins_during_a_drain_has_its_whole_time(self):
        job = self.start()
        self.core.drain_streams(5, 1)
        self.core.step(1)
        self.core.send_piece(job, b"", 8)
        self.assertEqual(self.core.step(8), 18)

    def test_a_large_encrypted_piece_is_sent_in_parts(self):
        self.core.is_encrypted = True
        self.core.send_piece(self.start(flags=STREAM | PARTS), bytes(2 << 20), 0)
        self.assertEqual(list(map(len, self.core.output[0][3:])), [1 << 20, 1 << 20, 0])
        self.assertEqual(self.sent(), [(PIECE, PIECE_IN_PARTS, 0, 1)])


class Schedules(CoreTest):
    def test_each_request_ends_once_and_no_piece_follows_its_end(self):
        for seed in range(60):
            self.setUp()
            chance, core, running, numbers = random.Random(seed), self.core, [], []
            for step in range(1, 300):
                now, action = step / 100, chance.randrange(6)
                if step == 200:
                    core.drain_streams(0, now)
                if action == 0:
                    self.request(step, timeout=chance.choice([0.05, 0.5]), now=now)
                    numbers.append(step)
                elif action == 1 and numbers:
                    self.tell(now, chance.choice([CANCEL, CREDIT, CREDIT, READY]), chance.choice(numbers[-3:]), 1 << 18,
                              0.2)
                elif action == 2 and (job := core.start(now)):
                    job.is_stream = True
                    running.append(job)
                elif action == 3 and running and chance.random() < 0.3:
                    core.finish(running.pop(), 0, [b""], now)
                elif running:
                    core.send_piece(chance.choice(running), bytes(chance.choice([0, 1 << 19])), now)
                self.assertGreater(core.step(now), now)
            for job in running:
                core.finish(job, 0, [b""], 9)
            core.drain(True)
            ended = []
            for status, _, _, number in self.sent():
                self.assertNotIn(number, ended)
                ended += [] if status in (PIECE, READY) else [number]
            self.assertEqual((sorted(ended), core.held, core.waiting), (numbers, {}, 0))

    def test_mutated_controls_are_read_as_documented(self):
        chance, job = random.Random(1), self.stream()
        for _ in range(3000):
            frame = bytearray(control(CREDIT, 1, chance.getrandbits(32), chance.choice([0, 1, math.inf])))
            frame[chance.choice([4, chance.randrange(20)])] = chance.randrange(12)
            frame = bytes(frame[:chance.choice([20, 12, chance.randrange(20)])])
            number, credit, ms = (int.from_bytes(frame[at:at + 4], "big") for at in (8, 12, 16))
            expected = None
            if frame[:5] in (b"QRP1\5", b"QRP1\10") and len(frame) >= 12:
                expected = frame[4], number, 0, math.inf
            elif frame[:5] == b"QRP1\11" and len(frame) == 20:
                expected = CREDIT, number, credit, ms / 1000 if ms < 2**32 - 1 else math.inf
            self.assertEqual(parse_control(frame), expected, frame)
            self.core.receive([b"a", frame], 0, 0)
        self.assertEqual((self.finish(job, 0), self.core.stats.requests), ([(FAILED, Code.CANCELLED)], 1))


if __name__ == "__main__":
    unittest.main()
