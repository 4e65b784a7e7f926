"""The state machine of a pool: its queue, timeouts, retries and drains (docs/concepts/pools.md). No I/O.

A request is written only to an established connection, and a connection is never resumed after it breaks. So a request
with no attempts has certainly not run, and one that is not idempotent reaches at most one worker, once.
"""

from __future__ import annotations

import heapq
import math
import random
from collections import OrderedDict
from typing import Callable, Dict, List, Optional, Tuple

from ._filter import Filter
from ._fleet import Event, Reason
from ._pool_workers import CONNECTED, CONNECTING, IDLE, Worker, Workers
from .errors import Code, Error

REQUESTS_MAX, BYTES_MAX = 10000, 64 << 20  # limits on a pool's unfinished requests and the total size of their bodies
ATTEMPTS_MAX = 3  # so that a request that crashes its worker cannot crash all of them
ABANDONED_WAIT = 10.0  # seconds after which a request that timed out or was cancelled is assumed to get no reply
OPEN, CLOSE, SEND = range(3)
Command = Tuple[int, Worker, List[bytes]]


class Request:
    """A request and its result. `on_done` is for the pool's owner."""

    def __init__(self, frames: List[bytes], is_idempotent: bool, timeout: float, now: float,
                 on_done: Callable[[Request], None]):
        self.frames, self.size, self.is_idempotent = frames, sum(map(len, frames)), is_idempotent
        self.timeout, self.deadline, self.on_done = timeout, now + timeout, on_done
        self.attempts, self.sent_at = 0, 0.0
        # The workers that have the request now, with its ID at each. There are several only after a lease has expired.
        self.copies: Dict[Worker, bytes] = {}
        self.is_done = False
        self.reply: List[bytes] = []
        self.error: Optional[Error] = None


class Drain:
    """An instance's drain. The pool must announce no revision above `before` until `is_done` is set."""

    def __init__(self, name: str, before: int):
        self.name, self.before, self.is_done = name, before, False


class PoolCore:
    """The owner reports input, and calls `step` afterwards and at the time that `step` last returned.

    After each step it executes `commands` in order, delivers the requests in `finished`, and clears both lists.
    """

    def __init__(self, service: str, selection: Filter, in_flight: int, heartbeat_timeout: float,
                 chance: random.Random):
        self.service, self.in_flight, self.heartbeat_timeout = service, in_flight, heartbeat_timeout
        self.commands: List[Command] = []
        self.finished: List[Request] = []
        self.workers = Workers(selection, chance, self._link)
        self.queue: OrderedDict[Request, None] = OrderedDict()
        self.timers: List[Tuple[float, int, Request]] = []  # a heap, which may still hold finished requests
        self.submitted = self.unfinished = 0
        self.drains: List[Drain] = []
        self.discovery_problem = ""  # set by the owner while the list of instances is missing or stale

    def _link(self, worker: Worker, is_open: bool) -> None:
        self.commands.append((OPEN if is_open else CLOSE, worker, []))

    # ---- input from the program and the discovery ----

    def submit(self, request: Request) -> None:
        self.submitted += 1
        self.unfinished += 1
        self.queue[request] = None
        if len(self.timers) > 2 * self.unfinished + 64:
            self.timers = [timer for timer in self.timers if not timer[2].is_done]
            heapq.heapify(self.timers)
        heapq.heappush(self.timers, (request.deadline, self.submitted, request))

    def cancel(self, request: Request, now: float) -> None:
        if not request.is_done:
            self._fail(request, Code.CANCELLED, "the request was cancelled", now)

    def close(self, code: Code, why: str, now: float) -> None:
        """Fails all unfinished requests. The core must not be used afterwards."""
        for _, _, request in sorted(self.timers, key=lambda timer: timer[1]):
            if not request.is_done:
                self._fail(request, code, why, now)

    def change(self, events: List[Event], drains: List[Drain], now: float) -> None:
        """Applies the events of whole revisions. `drains` are those that the events have begun."""
        for event in events:
            worker = self.workers.change(event, now)
            if worker and not worker.instances and event.reason == Reason.EXPIRED:
                # The worker may be stuck, or only partitioned from the cluster, so its replies still count.
                for request in reversed(worker.requests.values()):
                    self._retry(request)
        self.drains += drains

    # ---- input from the connections ----

    def connected(self, worker: Worker, now: float) -> None:
        if worker.state == CONNECTING:
            self.workers.connected(worker, now)

    def message(self, worker: Worker, frames: List[bytes], now: float) -> None:
        """Handles a reply. Drops it if it is malformed, late, or not for a request on this connection."""
        if len(frames) < 3 or frames[1]:
            return
        request = worker.requests.pop(frames[0], None)
        if request:
            if now >= worker.avoid_until:
                worker.request_failures = 0
            request.reply = frames[2:]
            del request.copies[worker]
            self._finish(request, now)
        else:
            worker.abandoned.pop(frames[0], None)

    def broken(self, worker: Worker, problem: str, now: float) -> None:
        """Handles a connection that broke or could not be established. Report its last replies first."""
        if worker.state == IDLE:
            return
        if worker.state == CONNECTED:
            worker.avoid(now)
        requests, worker.requests = worker.requests, {}
        self.workers.failed(worker, problem, now)
        for request in reversed(requests.values()):
            del request.copies[worker]
            if not any(other.instances for other in request.copies):
                self._retry(request)
            if not request.copies and request not in self.queue:
                tries = " (sent %d times)" % request.attempts if request.attempts > 1 else ""
                why = "worker %r was lost: %s%s" % (worker.address, problem, tries)
                self._fail(request, Code.UNAVAILABLE, why, now)

    def _retry(self, request: Request) -> None:
        """Puts a request at the front of the queue, if it may be sent again."""
        if request.is_idempotent and request.attempts < ATTEMPTS_MAX:
            self.queue[request] = None
            self.queue.move_to_end(request, last=False)

    # ---- results ----

    def _finish(self, request: Request, now: float) -> None:
        self.queue.pop(request, None)
        for worker, request_id in request.copies.items():  # they still have it, so it still counts toward their load
            del worker.requests[request_id]
            worker.abandoned[request_id] = now
        request.is_done, request.copies, request.frames = True, {}, []
        self.unfinished -= 1
        self.finished.append(request)

    def _fail(self, request: Request, code: Code, why: str, now: float) -> None:
        request.error = failure(self.service, code, why, request.attempts > 0)
        self._finish(request, now)

    # ---- timers and sending ----

    def step(self, now: float) -> float:
        """Does the work that is due, and returns the time of the next."""
        for worker in list(self.workers.linked):
            while now >= self._worker_deadline(worker):
                if worker.state == CONNECTING:
                    self.broken(worker, "no ZeroMQ handshake within %g s" % self.heartbeat_timeout, now)
                else:
                    del worker.abandoned[next(iter(worker.abandoned))]
        self._expire_requests(now)
        self.workers.step(now)
        deadline = self._send(now)
        self._finish_drains()
        return min(deadline, self.timers[0][0] if self.timers else math.inf, self.workers.plan_at,
                   *map(self._worker_deadline, self.workers.linked))

    def _worker_deadline(self, worker: Worker) -> float:
        if worker.state == CONNECTING:
            return worker.opened_at + self.heartbeat_timeout
        return next(iter(worker.abandoned.values())) + ABANDONED_WAIT if worker.abandoned else math.inf

    def _expire_requests(self, now: float) -> None:
        why_queued = ""
        while self.timers and (self.timers[0][0] <= now or self.timers[0][2].is_done):
            request = heapq.heappop(self.timers)[2]
            if request.is_done:
                continue
            seconds = max(request.timeout, 0)
            if request.copies:
                worker = next(reversed(request.copies))
                if request.deadline - request.sent_at >= request.timeout / 2:  # otherwise the queue is to blame
                    worker.avoid(now)
                why = "worker %r did not reply within %g s" % (worker.address, seconds)
            else:
                why_queued = why_queued or self._why_queued()
                lost = "its worker was lost, and the retry " if request.attempts else ""
                why = "%stimed out after %g s: %s" % (lost, seconds, why_queued)
            self._fail(request, Code.DEADLINE_EXCEEDED, why, now)

    def _why_queued(self) -> str:
        if self.discovery_problem and not self.workers.by_name:
            return "no instances are known: " + self.discovery_problem
        return self.workers.why_none()

    def _send(self, now: float) -> float:
        """Sends as many queued requests as possible. Returns when more could be sent without any input."""
        candidates: List[Worker] = []
        while self.queue:
            if not candidates:
                best, until = self.workers.best(now)
                candidates = [worker for worker in best if worker.load < self.in_flight]
                if not candidates:
                    return until
            request, worker = self.queue.popitem(last=False)[0], self.workers.choose(candidates)
            if worker not in request.copies:  # else its lease had expired, and it has registered again
                request.copies[worker] = request_id = next_id(worker)
                request.attempts, request.sent_at = request.attempts + 1, now
                worker.requests[request_id] = request
                self.commands.append((SEND, worker, [request_id, b"", *request.frames]))
            if worker.request_failures:  # with this request it ranks below the healthy workers again
                candidates = []
            elif worker.load >= self.in_flight:
                candidates.remove(worker)
        return math.inf

    def _finish_drains(self) -> None:
        for drain in self.drains:
            worker = self.workers.by_name.get(drain.name)
            drain.is_done = worker is None or worker.rank is not None or not worker.requests
        self.drains = [drain for drain in self.drains if not drain.is_done]


def next_id(worker: Worker) -> bytes:
    """Returns an unused request ID of four bytes, like those of a REQ socket with ZMQ_REQ_CORRELATE."""
    while True:
        worker.last_id = (worker.last_id + 1) & 0xffffffff
        found = worker.last_id.to_bytes(4, "little")
        if found not in worker.requests and found not in worker.abandoned:
            return found


def failure(service: str, code: Code, why: str, was_sent: bool) -> Error:
    return Error(code, "quoral: %s: request to %s: %s" % ("outcome unknown" if was_sent else "not sent", service, why),
                 was_sent)
