"""The state machine of a pool: its queue, timeouts, retries and drains (docs/concepts/services.md#pools). No I/O.

A request is written only to an established connection, and a connection is never resumed after it breaks. So a request
with no attempts has certainly not run, and one that is not idempotent is sent again only if its worker hands it back.
"""

from __future__ import annotations

import bisect
import heapq
import math
import random
from typing import Dict, List, Optional, Sequence, Tuple

from . import _head
from ._dial import grown_timeout, handshake_time
from ._filter import Filter
from ._fleet import Event
from ._pool_dispatch import PROBE_WAIT, Dispatcher
from ._pool_growth import Growth
from ._pool_load import Gauges, Load
from ._pool_outliers import record_first_piece, record_reply, record_request
from ._pool_request import Request, failure
from ._pool_wire import (BUSY, CANCEL, CANCELED_TIMEOUT, CREDIT, CREDIT_STEP, FAILED, FALLBACK, FAULTS, LOST, PIECE,
                         PIECE_IN_PARTS, PIECE_OVERHEAD, PLAIN, READY, REJECTED, REPLY, SPLIT, STREAM, control, join,
                         parse_reply)
from ._pool_workers import CONNECTED, CONNECTING, IDLE, NEVER, Worker
from .errors import Code, Error

BYTES_MAX = 64 << 20  # of one request's body, or one frame of a reply
REQUESTS_MAX, HELD_BYTES_MAX = 10000, 256 << 20  # of a pool's unfinished requests; unread pieces count too
PROBE_RATE = 128 << 10  # bytes per second that probes may cost after a window of 0, since each sends a whole request
ABANDONED_WAIT = 10.0  # seconds after its deadline at which a request that has failed is assumed to get no reply
LATE = 0.01  # seconds after a deadline from which the pool's own thread has missed it
RECHECK_GAP = 0.1  # the least time between two looks at a stream whose deadline is suspended


class Drain:
    """An instance's drain. The pool must announce no revision above `before` until `is_done` is set."""

    def __init__(self, name: str, before: int):
        self.name, self.before, self.is_done = name, before, False


class PoolCore(Dispatcher):
    """The owner reports input, and calls `step` afterwards and at the time that `step` last returned.

    After each step it executes `commands` in order, delivers `pieces` and then `finished`, and clears these lists.
    """

    def __init__(self, service: str, selection: Filter, in_flight: int, heartbeat_timeout: float,
                 chance: random.Random, attempts: int = 3):
        super().__init__(service, selection, in_flight, chance)
        self.heartbeat_timeout, self.attempts = heartbeat_timeout, attempts
        self.load, self.growth = Load(service, selection.metadata), Growth(self.workers)
        self.pieces: List[Tuple[Request, bytes]] = []  # only a stream's first piece can be empty
        self.finished: List[Request] = []
        # A heap with an entry for each unfinished request, which may be early. It may still hold finished ones.
        self.timers: List[Tuple[float, int, Request]] = []
        self.unfinished = 0
        self.was_denied = False  # by any worker so far; other pools skip the search for denials
        self.has_new_denial = False  # cleared by the owner, which then looks for a new credential
        self.drains: List[Drain] = []
        self.discovery_problem = ""  # set by the owner while the list of instances is missing or stale

    # ---- input from the program and the discovery ----

    def submit(self, request: Request) -> None:
        request.number = self.workers.submitted = self.workers.submitted + 1
        self.stats.requests += 1
        self.unfinished += 1
        self.queue.append(request)
        if request.needs_http:
            self.workers.want_http()
        if request.halftime < self.search_at:
            self.search_at = request.halftime
        if len(self.timers) > 2 * self.unfinished + 64:
            self.timers = [timer for timer in self.timers if not timer[2].is_done]
            heapq.heapify(self.timers)
        due = request.submitted_at + request.queue_timeout
        heapq.heappush(self.timers, (due if due < request.deadline else request.deadline, request.number, request))

    def adopt(self, request: Request, worker: Worker) -> None:
        """Submits a request that the owner has already sent to an idle worker, as `request.id`."""
        self.submit(request)
        worker.requests[request.id] = self.queue.pop()
        request.worker, request.attempts, request.position = worker, 1, 1
        worker.has_last_attempt = False
        record_request(worker, request.timeout, request.moved_at)

    def cancel(self, request: Request, now: float) -> None:
        """Fails the request at once, and tells its worker, where it keeps its place until that answers."""
        if request.worker and (request.worker.takes_cancel or request.has_begun):
            self._send_control(request.worker, control(CANCEL, request.id))
        self.abandon(request, now)

    def abandon(self, request: Request, now: float) -> None:
        """Like `cancel`, but sends nothing."""
        if request.number and not request.is_done:
            self._fail(request, Code.CANCELLED, "the request was cancelled", now)

    def repay(self, request: Request, cost: int, now: float) -> None:
        """Reports that the program has read pieces of a stream."""
        request.unpaid += cost
        if request.worker and request.unpaid >= CREDIT_STEP:
            self._send_control(request.worker, control(CREDIT, request.id, request.unpaid, request.timeout))
            request.credit, request.unpaid = request.credit + request.unpaid, 0
            if request.deadline == math.inf:
                request.restart_deadline(now)

    def close(self, code: Code, why: str, now: float) -> None:
        """Fails all unfinished requests. The core must not be used afterwards."""
        for _, _, request in sorted(self.timers, key=lambda timer: timer[1]):
            if not request.is_done:
                self._fail(request, code, why, now)

    def change(self, events: List[Event], drains: List[Drain], now: float) -> None:
        """Applies the events of whole revisions. `drains` are those that the events have begun."""
        for event in events:
            self.workers.change(event, now)
        self.drains += drains

    # ---- input from the connections ----

    def connected(self, worker: Worker, now: float) -> None:
        if worker.state == CONNECTING:
            self.workers.connected(worker, now)
            worker.window = worker.limit = self.in_flight
            worker.window_at = NEVER

    def message(self, worker: Worker, frames: List[bytes], now: float) -> None:
        """Handles a reply. Drops it if it is malformed, late, or not for a request on this connection."""
        header = parse_reply(frames[0]) if len(frames) > 1 and not frames[1] else None
        if header is None:
            return
        status, code, window, request_id = header
        if status == PIECE:
            self._take_piece(worker, request_id, frames[0], join(frames[2:]) if code == PIECE_IN_PARTS else frames[2:],
                             now)
            return
        body = join(frames[2:]) if status == SPLIT else frames[2:]
        if not body:
            return
        if status != PLAIN:
            worker.window, worker.window_at, worker.probe_at = window, now if window else NEVER, now + PROBE_WAIT
            worker.problem = frames[2][:200].decode(errors="replace") if status == REJECTED else ""
            worker.takes_fallback = status != REJECTED or code == FALLBACK
            worker.is_denied = status == REJECTED and code == Code.PERMISSION_DENIED
            if worker.is_denied:
                self.was_denied = self.has_new_denial = True
        if status == READY:
            self.invited.append(worker)
            return
        request = worker.requests.pop(request_id, None)
        if request is None:
            worker.abandoned.pop(request_id, None)
            return
        if not window and status != REJECTED:
            worker.probe_at = now + max(min(request.size / PROBE_RATE, request.timeout / 2), PROBE_WAIT)
        if request.has_begun:
            worker.streams -= 1
        elif status in (BUSY, REJECTED):
            self._take_refusal(worker, request, status, now)
            return
        else:
            self._replied(worker, request, now)
        request.instance = worker.instance
        if status == FAILED:
            request.error = Error(Code.of(code) or Code.UNKNOWN, frames[2].decode(errors="replace"), True)
        elif status in (BUSY, REJECTED):
            request.error = self._protocol_error(worker, "handed back a stream that it had begun")
        elif request.head and not read_head(request, b"" if status == PLAIN else frames[0][REPLY.size:]):
            request.error = self._protocol_error(worker, "sent no valid status and headers")
        elif request.flags & STREAM:
            self.pieces += [(request, frame) for frame in body if frame]
        else:
            request.reply = body
        is_fault = request.error.code in FAULTS if request.error else _head.is_fault(request.status)
        record_reply(self.workers, worker, is_fault, now)
        if status == FAILED and frames[0].startswith(LOST, REPLY.size) and self._may_retry(request):
            self._retry(request, False, now)
        else:
            self._finish(request, now)

    def _protocol_error(self, worker: Worker, what: str) -> Error:
        return failure(self.service, Code.INTERNAL, "worker %r %s" % (worker.address, what), True)

    def _take_refusal(self, worker: Worker, request: Request, status: int, now: float) -> None:
        self.stats.refusals += 1
        request.attempts -= 1
        request.was_refused |= status == BUSY
        self._requeue(request, now)
        if status == REJECTED:
            self.workers.avoid(worker, now)
        if now >= request.submitted_at + request.queue_timeout:  # that timer has passed while the worker had it
            heapq.heappush(self.timers, (now, request.number, request))

    def _take_piece(self, worker: Worker, request_id: int, header: bytes, body: Optional[List[bytes]],
                    now: float) -> None:
        """A malformed piece ends its stream, which would otherwise have a gap."""
        request = worker.requests.get(request_id)
        if not (request and request.flags & STREAM and request.credit > 0 and body and len(body) == 1
                and (not request.head or read_head(request, header[REPLY.size:]))):
            self._send_control(worker, control(CANCEL, request_id))  # it would otherwise wait for credit forever
            if request:
                record_reply(self.workers, worker, True, now)
                self._fail(request, Code.INTERNAL,
                           "worker %r sent an invalid piece, or one without credit" % worker.address, now)
            return
        piece = body[0]
        if piece or not request.has_begun:
            self.pieces.append((request, piece))
        if not request.has_begun:
            self._replied(worker, request, now)
            self._end_wait(request, now)
            request.has_begun, request.instance = True, worker.instance
            worker.streams += 1
            record_first_piece(self.workers, worker, now)
            self._send_control(worker, control(CREDIT, request_id, 0, request.timeout))  # for the whole timeout
        worker.success_due = math.inf  # it is not hung, however long the stream lasts
        request.credit -= len(piece) + PIECE_OVERHEAD
        request.restart_deadline(now)
        if not piece:
            self.repay(request, PIECE_OVERHEAD, now)

    def _replied(self, worker: Worker, request: Request, now: float) -> None:
        seconds = now - request.moved_at
        self._measure(seconds)
        worker.answered_sent_at = max(worker.answered_sent_at, request.moved_at)
        if request.position == 1:
            worker.alone_time = seconds
        # The limit grows back while more requests do not make the replies dangerously slow.
        if request.position >= worker.limit and seconds < max(request.timeout / 4, 1.25 * worker.alone_time):
            worker.limit = min(request.position + 1, self.in_flight)

    def _measure(self, seconds: float) -> None:
        self.reply_time += (seconds - self.reply_time) / 8 if self.reply_time else seconds

    def broken(self, worker: Worker, problem: str, now: float, is_denied: bool = False) -> None:
        """Handles a connection that broke or could not be established. Report its last replies first."""
        if worker.state == IDLE:
            return
        if worker.state == CONNECTED:
            self.workers.avoid(worker, now)
        for request in list(worker.requests.values()):
            if self._may_retry(request):
                request.instance = worker.instance
                del worker.requests[request.id]
                self._retry(request, True, now)
            else:
                tries = " (sent %d times)" % request.attempts if request.attempts > 1 else ""
                when = " before the end of its stream" if request.has_begun else ""
                why = "worker %r was lost%s: %s%s" % (worker.address, when, problem, tries)
                self._fail(request, Code.UNAVAILABLE, why, now)
        worker.is_denied = is_denied
        if is_denied:
            self.was_denied = self.has_new_denial = True
        self.workers.failed(worker, problem, now)

    def _may_retry(self, request: Request) -> bool:
        return request.is_idempotent and request.attempts < self.attempts and not request.has_begun

    def _retry(self, request: Request, has_lost_worker: bool, now: float) -> None:
        """A last attempt occupies a whole worker, which is too high a price for a dropped connection."""
        self.stats.retries += 1
        request.error, request.is_last_attempt = None, has_lost_worker and request.attempts + 1 == self.attempts
        self._requeue(request, now)

    def _requeue(self, request: Request, now: float) -> None:
        if request.needs_http:
            self.workers.want_http()
        request.worker, request.moved_at = None, now
        self.search_at = min(self.search_at, request.halftime)
        bisect.insort(self.retries if request.attempts else self.queue, request)

    # ---- results ----

    def _end_wait(self, request: Request, now: float) -> None:
        """The first piece or the result ends a request's wait, after which it is never sent again."""
        request.frames = []
        self.load.record(request.queue_seconds, now - request.submitted_at if now > request.submitted_at else 0.0)

    def _finish(self, request: Request, now: float) -> None:
        if not request.has_begun:
            self._end_wait(request, now)
        request.is_done, request.worker = True, None
        self.unfinished -= 1
        self.load.codes[request.error.code if request.error else 0] += 1
        if request.error:
            request.error.instance, request.error.queue_seconds = request.instance, request.queue_seconds
            self.stats.errors += 1
        self.finished.append(request)

    def _fail(self, request: Request, code: Code, why: str, now: float) -> None:
        if worker := request.worker:  # the worker still has it, so it still counts toward the load
            del worker.requests[request.id]
            worker.streams -= request.has_begun
            timeout = request.timeout if request.timeout < math.inf else CANCELED_TIMEOUT
            worker.abandoned[request.id] = min(max(request.deadline, now), now + timeout) + ABANDONED_WAIT, request.size
            request.instance = worker.instance
        else:
            self._dequeue(request)
            self._count_wait(request, now)
        request.error = failure(self.service, code, why, request.attempts > 0)
        self._finish(request, now)

    def gauges(self, submitted: Sequence[Request], now: float) -> Gauges:
        """May be called on any thread. `submitted` are the requests that the owner has yet to pass on."""
        queues = submitted, self.queue, self.retries
        oldest = min((request.submitted_at for queue in queues for request in queue[:1]), default=now)
        return Gauges(sum(map(len, queues)), sum(len(worker.requests) for worker in self.workers.linked.copy()),
                      max(now - oldest, 0.0))

    # ---- timers and sending ----

    def step(self, now: float) -> float:
        """Does the work that is due, and returns the time of the next."""
        for worker in list(self.workers.linked):
            while now >= self._worker_deadline(worker):
                if worker.state == CONNECTING:
                    # If TCP has connected, the worker may just be too busy to authenticate a caller.
                    worker.needs_no_report |= worker.round_trip > 0
                    self.broken(worker, "no ZeroMQ handshake within %g s" % self._connect_timeout(worker), now)
                else:
                    worker.abandoned = {key: one for key, one in worker.abandoned.items() if now < one[0]}
        self._expire_requests(now)
        self.workers.step(now, self.retries[:1] + self.queue[:1])
        if self.workers.wants_http and self.workers.has_non_http and not self.workers.has_http:
            self._refuse_http(now)
        deadline = self._send(now)
        if self.queue or self.retries:
            retries = len(self.retries)
            deadline = min(deadline, self._send_urgent(now))
            if len(self.retries) < retries:  # a last attempt may have released its worker
                deadline = min(deadline, self._send(now))
        if self.was_denied and (self.queue or self.retries) and self.workers.are_denying():
            for request in self.retries + self.queue:
                self._fail(request, Code.PERMISSION_DENIED,
                           "permission denied: the caller needs a valid credential with --call " + self.service, now)
        self.invited.clear()
        if self.workers.unused or self.workers.extra:
            deadline = min(deadline, self.growth.step(self.unfinished, now))
        if self.drains:
            self._finish_drains()
        return min(deadline, self.timers[0][0] if self.timers else math.inf, self.workers.plan_at,
                   *map(self._worker_deadline, self.workers.linked))

    def _connect_timeout(self, worker: Worker) -> float:
        return max(grown_timeout(self.heartbeat_timeout, worker.connect_failures), handshake_time(worker.round_trip))

    def _worker_deadline(self, worker: Worker) -> float:
        if worker.state == CONNECTING:
            return worker.opened_at + self._connect_timeout(worker)
        return min(worker.abandoned.values())[0] if worker.abandoned else math.inf

    def _expire_requests(self, now: float) -> None:
        reasons: Dict[bool, str] = {}  # by `needs_http`
        while self.timers and (self.timers[0][0] <= now or self.timers[0][2].is_done):
            request = heapq.heappop(self.timers)[2]
            if request.is_done:
                continue
            is_untaken = (not request.attempts and request.queue_timeout < request.timeout
                          and now >= request.submitted_at + request.queue_timeout)
            if now < request.deadline and not is_untaken:
                # New credit leaves a stream its whole timeout, so it needs no new timer.
                due = min(request.deadline, now + max(request.timeout, RECHECK_GAP))
                heapq.heappush(self.timers, (due, request.number, request))
                continue
            if request.has_begun and now > request.deadline + LATE and not request.was_reprieved:
                # The process may have been paused, and libzmq's thread has yet to deliver what arrived meanwhile.
                request.deadline = now + max(min(now - request.deadline, request.timeout), RECHECK_GAP)
                request.was_reprieved = True
                heapq.heappush(self.timers, (request.deadline, request.number, request))
                continue
            seconds = max(request.timeout, 0)
            if request.worker:
                self._timed_out(request.worker, request, now)
                what = "sent no further piece" if request.has_begun else "did not reply"
                why = "worker %r %s within %g s" % (request.worker.address, what, seconds)
            else:
                if request.needs_http not in reasons:
                    reasons[request.needs_http] = self._why_queued(request.needs_http, now)
                lost = "its worker was lost, and the retry " if request.attempts else ""
                what = ("no worker took it within %.10g ms" % (request.queue_timeout * 1000) if is_untaken
                        else "%stimed out after %g s" % (lost, seconds))
                why = "%s: %s" % (what, reasons[request.needs_http])
            self._fail(request, Code.DEADLINE_EXCEEDED, why, now)

    def _timed_out(self, worker: Worker, request: Request, now: float) -> None:
        seconds = min(request.deadline - request.moved_at, request.timeout)  # a pause of this process does not count
        self._measure(seconds)
        # Unless a later request has overtaken this one, it probably waited at a worker that took more than it can do.
        if request.position > 1 and not request.has_begun and worker.answered_sent_at <= request.moved_at:
            worker.limit = max(min(worker.limit, request.position) // 2, 1)
        if seconds >= request.timeout / 2:  # otherwise the queue is to blame
            self.workers.avoid(worker, now)

    def _why_queued(self, needs_http: bool, now: float) -> str:
        if self.discovery_problem and not self.workers.by_name:
            hint = " (a credential needs --call for this service)" * ("permission denied" in self.discovery_problem)
            return "no instances are known: " + self.discovery_problem + hint
        return self.workers.why_none(needs_http, now)

    def _refuse_http(self, now: float) -> None:
        """Retries keep waiting, because their worker may return, and this error would blame the caller."""
        self.workers.wants_http = bool(self.retries)
        for request in [one for one in self.queue if one.needs_http]:
            self._fail(request, Code.INVALID_ARGUMENT,
                       "no worker runs with --proxy, so the method must be POST, without a path or a query", now)

    def _finish_drains(self) -> None:
        for drain in self.drains:
            worker = self.workers.by_name.get(drain.name)
            drain.is_done = worker is None or worker.rank is not None or not self.workers.is_needed(worker)
        self.drains = [drain for drain in self.drains if not drain.is_done]


def read_head(request: Request, extension: bytes) -> bool:
    """Returns false if a reply's head is malformed, or is missing although the request needs one."""
    if request.has_begun:
        return True
    if head := _head.read_response(extension):
        request.status, request.headers = head
        return True
    return not (request.needs_http or extension.startswith(_head.TAG))
