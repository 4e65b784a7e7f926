"""Cancellation, streams, keys, queue timeouts and load in the pool's state machine, on virtual time."""

import collections
import math
import random
import unittest

from quoral import Code, Event, Instance, Reason, _pool_key, _pool_load
from quoral._filter import Filter
from quoral._instance import Value
from quoral._pool import PoolCore
from quoral._pool_dispatch import CLOSE, OPEN
from quoral._pool_request import Request
from quoral._pool_wire import (BUSY, CANCEL, CANCELS, CREDIT, FAILED, OK, PIECE, READY, REJECTED, STREAM, parse_control,
                               parse_request, reply_header, split)

MIB = 1 << 20


class Rig:
    """Connections succeed at once, unless their worker is `silent` or `refusing`."""

    def __init__(self, *names, seed=0, in_flight=16, zone=None, spare=1000, silent=(), **fields):
        self.core, self.now = PoolCore("s", Filter(zone=zone), in_flight, 3.0, random.Random(seed)), 1.0
        self.core.workers.spare_links = lambda: spare
        self.links, self.silent, self.refusing = {}, set(silent), set()
        self.controls, self.uploads, self.pieces = [], [], collections.defaultdict(list)
        for name in names:
            self.put(name, **fields)
        self.step()

    def put(self, name, metadata=None, takes_cancel=True, **fields):
        instance = Instance(name, Value(name, metadata or {}, takes_cancel=takes_cancel, **fields), "ready", 1, 1)
        self.core.change([Event("added", instance)], [], self.now)
        return instance

    def ask(self, body=b"", timeout=1000.0, idempotent=False, key=None, stream=False, head=None, **fields):
        request = Request([body], idempotent, timeout, self.now, None)
        vars(request).update(fields, key=key and _pool_key.hash_of(key.encode()))
        if stream:
            request.take_pieces(None)
        if head:
            request.set_head(*head, None)
        self.core.submit(request)
        self.step()
        return request

    def stream(self, **options):
        """Returns a stream that has had one piece."""
        request = self.ask(stream=True, **options)
        self.tell(request, PIECE, b"first")
        self.controls.clear()
        return request

    def tell(self, request, status, *frames, code=0, window=16, extension=b"", name=None):
        worker = self.links[name or request.worker.address]
        header = reply_header(status, code, window, request.id) + extension
        self.core.message(worker, [header, b"", *(frames or [b""])], self.now)
        self.step()

    def route(self, key):
        """Returns the worker that answers a request with this key."""
        request = self.ask(key=key)
        self.tell(request, OK)
        return request.instance

    def step(self):
        for _ in range(100):
            self.deadline = self.core.step(self.now)
            commands, self.core.commands = self.core.commands, []
            for kind, worker, frames in commands:
                self.execute(kind, worker, frames)
            for request, piece in self.core.pieces:
                self.pieces[request].append(piece)
            self.core.pieces, self.core.finished = [], []
            if not commands and self.deadline > self.now:
                return
        raise AssertionError("the pool spins")

    def execute(self, kind, worker, frames):
        name = worker.address
        if kind == OPEN:
            self.links[name] = worker
            if name in self.refusing:
                self.core.broken(worker, "refused", self.now)
            elif name not in self.silent:
                self.core.connected(worker, self.now)
        elif kind == CLOSE:
            del self.links[name]
        elif len(frames) == 1:
            self.controls.append((name, *parse_control(frames[0])))
        else:
            self.uploads.append(name)
            self.flags = parse_request(frames[0])[0]

    def wait(self, seconds):
        """Advances the time, with steps only when the pool asks for them."""
        self.step()
        end = self.now + seconds
        while self.deadline <= end:
            self.now = self.deadline
            self.step()
        self.now = end

    def cancel(self, request):
        self.core.cancel(request, self.now)
        self.step()

    def lose(self, name):
        self.core.broken(self.links[name], "lost", self.now)
        self.step()


def where(request):
    return request.worker and request.worker.address


def outcome(request):
    return request.error and (request.error.code, request.error.may_have_happened)


def order(key, names):
    hashed = _pool_key.hash_of(key.encode())
    return sorted(names, key=lambda name: -_pool_key.score(hashed, _pool_key.hash_of(name.encode()), 1))


class Cancellation(unittest.TestCase):
    def test_queued_request_is_never_sent(self):
        rig = Rig("a", in_flight=1)
        first, second = rig.ask(), rig.ask()
        rig.cancel(second)
        rig.tell(first, OK)
        self.assertEqual((outcome(second), rig.uploads, rig.controls), ((Code.CANCELLED, False), ["a"], []))

    def test_worker_is_told_once_and_the_request_keeps_its_place_until_it_answers(self):
        for status, code in ((BUSY, 0), (FAILED, Code.INTERNAL), (OK, 0)):
            rig = Rig("a", in_flight=1)
            first, second = rig.ask(idempotent=True), rig.ask()
            self.assertEqual(rig.flags & (CANCELS | STREAM), CANCELS)
            rig.cancel(first)
            rig.cancel(first)
            rig.wait(100)
            self.assertEqual((outcome(first), where(second)), ((Code.CANCELLED, True), None))
            self.assertEqual(rig.controls, [("a", CANCEL, first.id, 0, math.inf)])
            rig.tell(first, status, code=code, name="a")
            self.assertEqual((where(second), len(rig.uploads), rig.links["a"].faults), ("a", 2, 0))

    def test_request_without_a_deadline_is_forgotten_in_the_end(self):
        rig = Rig("a", in_flight=1)
        first, second = rig.ask(timeout=math.inf), rig.ask()
        rig.cancel(first)
        rig.wait(69)
        self.assertIsNone(where(second))
        rig.wait(2)
        self.assertEqual(where(second), "a")

    def test_older_worker_and_timeout_get_no_control(self):
        older, newer = Rig("a", takes_cancel=False), Rig("a")
        older.cancel(older.ask())
        late = newer.ask(timeout=1)
        newer.wait(2)
        self.assertEqual((older.controls, newer.controls, late.error.code), ([], [], Code.DEADLINE_EXCEEDED))


class Streams(unittest.TestCase):
    def test_pieces_arrive_in_order_and_the_first_is_answered_with_the_timeout(self):
        rig = Rig("a")
        request, large = rig.ask(stream=True, timeout=7), bytes(2 * MIB + 1)
        self.assertTrue(rig.flags & STREAM)
        for piece in (b"1", b"", b"2"):
            rig.tell(request, PIECE, piece, window=0)
        rig.tell(request, PIECE, *split([large]), code=1)
        self.assertEqual((rig.controls, rig.links["a"].window), ([("a", CREDIT, request.id, 0, 7)], 16))
        rig.tell(request, OK, b"3", b"", b"4")
        self.assertEqual((rig.pieces[request], request.is_done, request.error),
                         ([b"1", b"2", large, b"3", b"4"], True, None))

    def test_each_piece_restarts_the_deadline(self):
        rig = Rig("a")
        request = rig.stream(timeout=2)
        for _ in range(5):
            rig.wait(1.9)
            rig.tell(request, PIECE)
        rig.wait(2.01)
        self.assertIn("sent no further piece within 2 s", request.error.text)

    def test_a_pool_that_has_missed_the_deadline_waits_once_for_its_unread_pieces(self):
        rig = Rig("a")
        request = rig.stream(timeout=2)
        for has_piece in True, True, False:
            rig.now += 7
            rig.core.step(rig.now)
            self.assertFalse(request.is_done)
            if has_piece:
                rig.tell(request, PIECE)
        rig.core.step(rig.now + 7)
        self.assertLessEqual(rig.core.reply_time, 2)
        self.assertIn("sent no further piece within 2 s", request.error.text)

    def test_deadline_is_suspended_until_the_credit_is_positive(self):
        rig = Rig("a")
        request = rig.stream(timeout=2)
        rig.tell(request, PIECE, bytes(2 * MIB))
        rig.core.repay(request, MIB // 4 - 1, rig.now)
        rig.wait(100)
        self.assertEqual(rig.controls, [])
        rig.core.repay(request, 1, rig.now)
        rig.wait(100.5)
        rig.core.repay(request, MIB, rig.now)
        rig.wait(1.99)
        self.assertEqual(([control[3] for control in rig.controls], request.error), ([MIB // 4, MIB], None))
        rig.wait(0.02)
        self.assertEqual(outcome(request), (Code.DEADLINE_EXCEEDED, True))

    def test_empty_pieces_need_no_reader(self):
        rig = Rig("a")
        request = rig.stream()
        for _ in range(MIB // 64 + 1):
            rig.core.message(rig.links["a"], [reply_header(PIECE, 0, 0, request.id), b"", b""], rig.now)
        rig.step()
        self.assertEqual((request.error, rig.pieces[request], len(rig.controls)), (None, [b"first"], 4))

    def test_invalid_piece_fails_the_request_and_stops_the_worker(self):
        cases = ((True, [[bytes(MIB)], [b"beyond"]], 0), (True, [[b"two", b"frames"]], 0), (True, [[]], 0),
                 (True, [[bytes(MIB)]], 1), (False, [[b"not asked for"]], 0))
        for is_stream, messages, code in cases:
            rig = Rig("a")
            request = rig.ask(stream=is_stream)
            for frames in messages:
                rig.core.message(rig.links["a"], [reply_header(PIECE, code, 0, request.id), b"", *frames], rig.now)
            rig.step()
            self.assertEqual((outcome(request), rig.controls[-1][1]), ((Code.INTERNAL, True), CANCEL))
            self.assertEqual(rig.links["a"].streams, 0)

    def test_piece_that_nobody_waits_for_is_answered_with_cancel(self):
        rig = Rig("a")
        request = rig.ask(stream=True, timeout=1)
        rig.wait(2)
        rig.tell(request, PIECE, b"late", name="a")
        self.assertEqual((rig.controls, rig.pieces), ([("a", CANCEL, request.id, 0, math.inf)], {}))

    def test_request_is_repeated_only_before_its_first_piece(self):
        for end, code in ((lambda: rig.lose(where(request)), Code.UNAVAILABLE),
                          (lambda: rig.tell(request, FAILED, code=14, extension=b"LOST"), Code.UNAVAILABLE),
                          (lambda: rig.tell(request, BUSY), Code.INTERNAL)):
            rig = Rig("a", "b", "c")
            request = rig.ask(stream=True, idempotent=True)
            end()
            rig.tell(request, PIECE, b"1")
            end()
            self.assertEqual((outcome(request), len(rig.uploads)), ((code, True), 2))
            self.assertEqual([worker.streams for worker in rig.core.workers.by_name.values()], [0, 0, 0])

    def test_first_piece_has_the_head_and_an_error_page_counts_at_its_end(self):
        rig = Rig("a", serves_http=True)
        request, headless = (rig.ask(stream=True, head=("GET", "/")) for _ in range(2))
        rig.tell(request, PIECE, extension=b"HEAD500\0A\0b\0\0")
        rig.tell(request, PIECE, b"1")
        rig.tell(request, OK)
        self.assertEqual((request.status, dict(request.headers), request.error), (500, {"a": "b"}, None))
        self.assertEqual(rig.links["a"].faults, 1)
        rig.tell(headless, PIECE, b"1")
        self.assertEqual(outcome(headless), (Code.INTERNAL, True))

    def test_open_stream_does_not_stall_its_worker_after_a_timeout(self):
        rig = Rig("a")
        rig.stream()
        late = [rig.ask(timeout=1) for _ in range(2)]
        rig.wait(1.5)
        for request in late:
            rig.tell(request, OK, name="a")
        self.assertEqual((rig.links["a"].limit, where(rig.ask())), (1, "a"))

    def test_streams_fill_only_a_window_that_the_worker_has_sent(self):
        rig = Rig("a")
        rig.stream()
        request = rig.ask()
        rig.tell(request, REJECTED, window=0)
        rig.wait(2)
        rig.tell(request, OK, window=1)
        self.assertEqual((request.is_done, where(rig.ask())), (True, None))

    def test_first_piece_ends_the_avoidance_after_the_pause(self):
        rig = Rig("a")
        rig.lose("a")
        rig.wait(2)
        self.assertEqual(rig.links["a"].request_failures, 1)
        rig.stream()
        self.assertEqual(rig.links["a"].request_failures, 0)

    def test_last_attempt_runs_beside_streams_and_blocks_nothing_once_it_streams(self):
        rig = Rig("a")
        rig.stream()
        last = rig.ask(stream=True, is_last_attempt=True)
        other = rig.ask()
        self.assertEqual((where(last), where(other)), ("a", None))
        rig.tell(last, PIECE)
        self.assertEqual(where(other), "a")


class Keys(unittest.TestCase):
    MANY = ["w%d" % number for number in range(200)]

    def test_documented_order_is_followed_as_workers_fill_up(self):
        rig = Rig("w1", "w2", "w3", "w4", in_flight=1)
        requests = [rig.ask(key="alice") for _ in range(5)]
        self.assertEqual(list(map(where, requests)), ["w4", "w1", "w3", "w2", None])
        rig.tell(requests[2], OK)
        self.assertEqual(where(requests[4]), "w3")

    def test_pools_of_a_large_service_agree_and_close_their_connections_later(self):
        keys = ["user%d" % number for number in range(400)]
        for seed in range(2):
            rig = Rig(*self.MANY, seed=seed)
            self.assertEqual([rig.route(key) for key in keys], [order(key, self.MANY)[0] for key in keys])
            rig.wait(59)
            self.assertGreater(len(rig.links), 150)
            rig.wait(2)
            self.assertEqual(len(rig.links), 64)

    def test_without_spare_descriptors_keys_use_the_connected_workers(self):
        rig = Rig(*self.MANY, spare=0)
        for key in map(str, range(400)):
            self.assertEqual(rig.route(key), order(key, rig.links)[0])
        self.assertEqual(len(rig.links), 128)

    def test_shares_follow_the_weights_and_only_a_removed_workers_keys_move(self):
        rig = Rig("a", "b")
        heavy, keys = rig.put("c", weight=2), list(map(str, range(1000)))
        before = list(map(rig.route, keys))
        self.assertAlmostEqual(before.count("c"), 500, delta=50)
        rig.core.change([Event("removed", heavy, Reason.LEFT)], [], rig.now)
        self.assertEqual({old for old, key in zip(before, keys) if rig.route(key) != old}, {"c"})

    def test_request_waits_briefly_for_its_connection_and_holds_up_no_other(self):
        rig = Rig("w1", "w2", "w3", "w4", silent=["w4"])
        keyed, other = rig.ask(key="alice"), rig.ask()
        rig.wait(0.49)
        self.assertEqual((where(keyed), bool(where(other))), (None, True))
        rig.wait(0.02)
        self.assertEqual(where(keyed), "w1")

    def test_key_returns_to_its_worker_outside_the_pools_subset(self):
        rig = Rig(*self.MANY)
        key = next(key for key in map(str, range(99)) if order(key, self.MANY)[0] not in rig.links)
        first, second = order(key, self.MANY)[:2]
        rig.refusing.add(first)
        self.assertEqual(rig.route(key), second)
        rig.refusing.clear()
        rig.wait(3)
        self.assertEqual(rig.route(key), first)

    def test_key_leaves_its_zone_only_if_no_worker_there_is_usable(self):
        rig = Rig("w4", zone="here", in_flight=1)
        rig.put("w2", {"zone": "here"})
        first, second = rig.ask(key="alice"), rig.ask(key="alice")
        self.assertEqual((where(first), where(second)), ("w2", None))
        rig.lose("w2")
        self.assertEqual(where(second), "w4")

    def test_avoided_workers_get_keyed_requests_if_there_are_no_others(self):
        rig = Rig("a")
        rig.core.workers.avoid(rig.links["a"], rig.now)
        self.assertEqual(rig.route("alice"), "a")


class Waiting(unittest.TestCase):
    def test_queue_timeout_names_the_cause_and_spares_a_request_that_runs(self):
        rig = Rig("a", in_flight=1)
        running, queued = (rig.ask(queue_timeout=0.25, timeout=5) for _ in range(2))
        rig.wait(0.26)
        self.assertEqual((running.error, outcome(queued)), (None, (Code.DEADLINE_EXCEEDED, False)))
        self.assertIn("no worker took it within 250 ms: all workers are busy", queued.error.text)
        self.assertEqual(queued.error.queue_seconds, 0.25)
        rig.wait(4.75)
        self.assertIn("did not reply within 5 s", running.error.text)

    def test_queue_timeout_applies_after_a_refusal_but_not_to_a_retry(self):
        rig = Rig("a", "b")
        refused, lost = (rig.ask(queue_timeout=1, idempotent=True) for _ in range(2))
        rig.wait(2)
        rig.tell(refused, BUSY, window=0)
        rig.lose(where(lost))
        self.assertEqual((outcome(refused), lost.error), ((Code.DEADLINE_EXCEEDED, False), None))

    def test_refused_large_request_waits_for_a_confirmed_window(self):
        rig = Rig("a", "b", "c")
        request = rig.ask(bytes(MIB + 1))
        rig.tell(request, BUSY, window=0)
        self.assertEqual({control[:2] for control in rig.controls}, {(name, READY) for name in "abc"} - {
            (rig.uploads[0], READY)})
        rig.wait(30)
        rig.tell(request, READY, window=0, name="a")
        self.assertEqual(len(rig.uploads), 1)
        rig.tell(request, READY, window=1, name="b")
        self.assertEqual(where(request), "b")

    def test_small_request_and_older_worker_need_no_question(self):
        for size, takes_cancel in ((MIB, True), (MIB + 1, False)):
            rig = Rig("a", "b", takes_cancel=takes_cancel)
            rig.tell(rig.ask(bytes(size)), BUSY, window=0)
            self.assertEqual((sorted(rig.uploads), rig.controls), (["a", "b"], []))

    def test_gauges_and_text(self):
        rig = Rig("a", in_flight=1)
        first, second, third, _ = rig.ask(), rig.ask(stream=True), rig.ask(), rig.ask()
        rig.wait(2)
        self.assertEqual(rig.core.gauges([], rig.now), (3, 1, 2))
        rig.tell(first, FAILED, code=Code.NOT_FOUND)
        rig.wait(1)
        rig.tell(second, PIECE)
        rig.wait(1)
        self.assertEqual((second.instance, second.queue_seconds, third.is_done), ("a", 2, False))
        lines = _pool_load.write([(rig.core.load, rig.core.gauges([], rig.now))] * 2).splitlines()
        for line in ("queued_requests{%s} 2", "oldest_queued_seconds{%s} 4", "running_requests{%s} 4",
                     'requests_total{%s,code="OK"} 0', 'requests_total{%s,code="NOT_FOUND"} 2',
                     'queue_seconds_bucket{%s,le="0.001"} 2', "queue_seconds_sum{%s} 4", "request_seconds_sum{%s} 10",
                     'request_seconds_bucket{%s,le="1.024"} 0', 'request_seconds_bucket{%s,le="2.048"} 2',
                     'request_seconds_bucket{%s,le="262.144"} 4', "request_seconds_count{%s} 4"):
            self.assertIn("quoral_pool_" + line % 'service="s",metadata=""', lines)
        self.assertEqual(_pool_load.Load("s", {"b": '"\n', "a": "\\"}).labels, r'service="s",metadata="a=\\,b=\"\n"')


if __name__ == "__main__":
    unittest.main()
