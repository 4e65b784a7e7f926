"""Decides which requests a worker keeps, and which caller may send next (docs/reference/pool_protocol.md). No I/O.

A request is either started or handed back, never both. That is what allows a pool to send it elsewhere.
"""

from __future__ import annotations

import json
import math
from collections import OrderedDict, deque
from typing import Callable, Deque, Dict, List, Optional

from ._failing import Failing
from ._meter import Meter, is_overdue
from ._pool_wire import (BUSY, CANCEL, CANCELS, FAILED, FALLBACK, FAULTS, HTTP_SERVICE, INVITED, LAST, OK, PART_BYTES,
                         PARTS, PIECE, PIECE_IN_PARTS, READY, REJECTED, REQUEST, RETRY, SPLIT, STATS_SERVICE, STREAM,
                         WINDOW_MAX, parse_control, parse_request, reply_header, split)
from ._serve_job import STOP_TEXTS, Caller, Job
from ._stats import Stats
from .errors import Code

BACKLOG = 0.01  # seconds of work that may wait for each handler, so that it is not idle during a round trip
LONG_JOB = 0.05  # beside jobs of this length a round trip costs little, so no request waits for one
SHORTEST_JOB = 1e-5  # shorter jobs count as this long, which bounds the queue
STALL_MIN = 0.002  # a job that is shorter than this never counts as slow
INVITE_GAP = 0.002  # how long invited callers have before the next ones are invited too
UPLOAD_RATE = 50e6  # bytes per second at which an invited caller is assumed to send
LAST_DELAY = 0.02  # a last attempt may kill the worker, so the requests behind it get this long to be handed back
BLOCKED_MAX = 4096  # further callers get no invitation, and try again on their own timer


def size_of(job: Job) -> int:
    return sum(map(len, job.body))


class ServeCore:
    """After any input, and at the time that `step` last returned, the owner calls `start` until it returns None, and
    then `step`. It sends the messages in `output` in order, and clears the list.
    """

    def __init__(self, service: str, concurrency: int, stats: Stats, now: float = 0.0):
        self.service, self.concurrency, self.stats = service.encode(), concurrency, stats
        self.is_alias: Callable[[bytes], bool] = lambda name: False  # whether the worker serves that service too
        self.user_of: Optional[Callable[[str], Optional[str]]] = None  # looks a key up, if the worker is secured
        self.is_encrypted = False
        self.output: List[List[bytes]] = []
        self.queue: Deque[Job] = deque()
        self.waiting = 0  # the queued jobs of pools; counting those of plain callers would let them lock pools out
        self.running = 0
        self.retries = 0  # queued and running jobs that may have killed another worker
        self.held: Dict[Caller, int] = {}  # queued and running jobs by pool
        # The pools that have used their window, oldest first, each with the size of its last request.
        self.blocked: OrderedDict[Caller, int] = OrderedDict()
        self.typical = 0.0  # the usual duration of a job, or 0 before the first
        self.backlog = 0  # how many jobs may wait
        self.stall_at = math.inf  # when the running jobs count as slow; infinite while a handler is free
        self.invite_at = self.finished_at = 0.0
        self.is_draining = self.is_closed = False
        self.drained_at, self.drain_window = math.inf, 0.0  # for streams
        self.streams_at = math.inf  # when to check whether that drain ends one
        self.failing = Failing()
        self.meter = Meter(concurrency, stats, now)

    # ---- input ----

    def receive(self, frames: List[bytes], arrived_at: float, now: float, key: str = "") -> None:
        """Handles a message of a ROUTER socket. `arrived_at` is the earliest time at which it can have arrived."""
        try:
            end = frames.index(b"", 0, -1)
        except ValueError:  # unless it is a control, a REP socket would discard it too
            if len(frames) == 2 and (control := parse_control(frames[1])):
                self._obey((frames[0],), *control, now)
            return
        # More routing frames mean a proxy. The pool would take this worker's name, window and drain for the proxy's.
        header = parse_request(frames[1]) if end == 2 else None
        job = Job(tuple(frames[:1 if header else end]), frames[end + 1:], arrived_at, key)
        if header is None:
            self.stats.requests += 1
            if self.user_of and not self.user_of(key):
                self._deny(job)
            else:
                self.queue.append(job)
            return
        flags, window, job.id, remaining, service = header
        if service == STATS_SERVICE:
            self._report(job, now)
            return
        self.stats.requests += 1
        job.flags, job.timeout, job.deadline = flags, remaining, arrived_at + remaining
        self.stats.retries += flags & RETRY
        if flags & LAST:
            job.delay = min(LAST_DELAY, remaining / 10)
        if service != self.service and not self.is_alias(service):
            why = b"it does not run with --proxy" if service == HTTP_SERVICE else b"it serves " + self.service
            self._refuse(job, REJECTED, why)
        elif self.user_of and not self.user_of(key):
            self._deny(job)
        elif (self.is_draining and not flags & FALLBACK
              or self._places(now, flags & INVITED > 0 and remaining > 2 * self.typical) <= 0):
            self._hand_back(job)
        elif (extension := frames[1][REQUEST.size + len(service):]) and not job.read_head(extension):
            self.output.append([*job.caller, reply_header(FAILED, Code.INVALID_ARGUMENT, window, job.id), b"",
                                b"quoral: the request's method, path or headers are malformed"])
        else:
            self.queue.append(job)
            self.waiting += 1
            self.retries += flags & RETRY
            held = self.held[job.caller] = self.held.get(job.caller, 0) + 1
            if held >= window:
                self._block(job.caller, size_of(job))

    def _report(self, job: Job, now: float) -> None:
        """The question needs no handler and no place, so a full or draining worker answers it too."""
        assert job.id is not None
        if self.user_of and not self.user_of(job.key):
            self._deny(job)
        else:
            report = json.dumps(self.meter.report(now)).encode()
            self.output.append([*job.caller, reply_header(OK, 0, 1, job.id), b"", report])

    def finish(self, job: Job, code: int, reply: List[bytes], now: float) -> None:
        """Ends a started job. If `code` is not 0, the handler has failed, and `reply` holds the message.

        A stream that may be incomplete fails whatever its handler says.
        """
        self.running -= 1
        self.stall_at, self.finished_at = math.inf, now
        seconds = now - job.started_at
        self._measure(seconds if seconds > SHORTEST_JOB else SHORTEST_JOB)
        self.meter.finish(job, seconds, now)
        if job.is_stream and (obstacle := job.obstacle(now)):
            code, reply = obstacle, [STOP_TEXTS[obstacle]]
        if code or now > job.deadline or job.stopped or self.failing.history:
            self._judge(job, code, now)
        if job.id is None:
            self._invite(now)
            if not code:  # a plain caller would take the message for a result
                self.output.append([*job.caller, b"", *reply])
            return
        self._release(job)
        if job.is_answered or job.is_disconnected:  # a pool that has left would take an invitation from another
            return
        self.blocked.pop(job.caller, None)
        window = self._offer(job, now)
        status = FAILED if code else OK
        if self.is_encrypted and not code and self._needs_parts(job, reply):
            status, reply = SPLIT, split(reply)
        self.output.append([*job.caller, reply_header(status, code, window, job.id), b"", *reply])

    @staticmethod
    def _needs_parts(job: Job, frames: List[bytes]) -> bool:
        """While libzmq encrypts a frame, it answers the PINGs of no pool."""
        return bool(job.flags & PARTS) and max(map(len, frames)) > PART_BYTES

    def _judge(self, job: Job, code: int, now: float) -> None:
        """A job that was told to stop says nothing about the worker, unless it has hung."""
        has_hung = is_overdue(job, now)
        is_canceled = bool(job.stopped) and not has_hung
        both: tuple[Meter | Stats, ...] = self.meter, self.stats
        for counts in both:
            counts.cancelled += is_canceled
            if not is_canceled:
                counts.late += now > job.deadline
                counts.errors += code != 0
                counts.faults += has_hung or code in FAULTS
        if not is_canceled:
            self.failing.note(Code.UNKNOWN if has_hung else code, now)
        elif job.has_data:
            self.failing.note_stream(now)

    def drain(self, is_closed: bool) -> None:
        """Hands back the requests of pools that have not started. Until `is_closed`, they may return with FALLBACK."""
        if is_closed or not self.is_draining:
            self.is_draining, self.is_closed = True, is_closed
            self._hand_back_queue()

    # ---- controls ----

    def _jobs_of(self, caller: Caller) -> List[Job]:
        jobs = (*self.meter.running, *self.queue) if caller in self.held else ()
        return [job for job in jobs if job.caller == caller and job.id is not None]

    def _obey(self, caller: Caller, status: int, request_id: int, credit: int, timeout: float, now: float) -> None:
        if status == READY:  # it waits for its turn like any other pool, so that only one uploads for each place
            self._block(caller, self.blocked.get(caller, 0))
            window = self._invite(now, caller) if now >= self.invite_at else 0
            self.output.append([*caller, reply_header(READY, 0, window, 0), b"", b""])
            return
        job = next((job for job in self._jobs_of(caller) if job.id == request_id), None)
        if job is None:
            return
        if status != CANCEL:
            job.grant(credit, timeout, now)
            self.streams_at = self.drained_at
        elif job in self.meter.running:
            job.stop(Code.CANCELLED, now)
        else:
            self._drop_queued(job)
            self.output.append([*caller, reply_header(BUSY, 0, self._offer(job, now), request_id), b"", b""])

    def _drop_queued(self, job: Job) -> None:
        self.queue.remove(job)
        self.waiting -= 1
        self._release(job)

    def probe(self) -> None:
        """Sends an empty frame, which pools ignore, to those whose departure would stop a job."""
        callers = {job.caller for job in (*self.meter.running, *self.queue)
                   if job.flags & (CANCELS | STREAM) and not job.is_disconnected}
        self.output += ([*caller, b""] for caller in callers)

    def disconnect(self, caller: Caller, now: float) -> None:
        """Handles the end of a connection. It adds no output."""
        self.blocked.pop(caller, None)
        for job in self._jobs_of(caller):
            job.is_disconnected = True
            if job.flags & CANCELS and job not in self.meter.running:
                self._drop_queued(job)
            elif job.flags & CANCELS or job.has_begun:
                job.stop(Code.CANCELLED, now)

    # ---- streams ----

    def send_piece(self, job: Job, piece: bytes, now: float) -> Optional[bool]:
        """Returns whether a started job's stream continues, or None if the piece must wait for `job.on_change`."""
        if job.is_disconnected:
            job.stop(Code.CANCELLED, now)
        elif self.user_of and not self.user_of(job.key):  # unlike a reply, a stream could last forever
            job.stop(Code.PERMISSION_DENIED, now)
        if job.obstacle(now):
            return False
        if job.credit <= 0:
            return None
        assert job.id is not None
        if not job.has_begun:
            self.streams_at = self.drained_at
        job.spend(len(piece), now)
        code, body = 0, [piece]
        if self.is_encrypted and self._needs_parts(job, body):
            code, body = PIECE_IN_PARTS, split(body)
        self.output.append([*job.caller, reply_header(PIECE, code, 0, job.id), b"", *body])
        return True

    def drain_streams(self, window: float, now: float) -> None:
        """Limits the time of all streams from now on. Only the first call counts."""
        if self.drained_at == math.inf:
            self.drained_at, self.drain_window, self.streams_at = now, window, now

    def _end_drained_streams(self, now: float) -> None:
        """The caller need not wait for a handler that is slow to return."""
        self.streams_at = math.inf
        for job in self.meter.running:
            if job.stopped or job.id is None:
                continue
            end = max(self.drained_at, job.begun_at) + max(self.drain_window, job.finite_timeout)
            if now < end:
                self.streams_at = min(self.streams_at, end)
                continue
            job.is_answered = True
            job.stop(Code.UNAVAILABLE, now)
            self._block(job.caller, size_of(job))
            self.output.append([*job.caller, reply_header(FAILED, Code.UNAVAILABLE, 0, job.id), b"",
                                STOP_TEXTS[Code.UNAVAILABLE]])

    # ---- progress ----

    def start(self, now: float) -> Optional[Job]:
        """Returns a job that the owner must run and `finish`, if a handler is free for one."""
        while self.queue and self.running < self.concurrency:
            job = self.queue.popleft()
            if job.id is not None:
                self.waiting -= 1
            if now >= job.deadline:  # it may have arrived later than assumed, so its pool decides whether it is over
                self._release(job)
                self._hand_back(job)
                continue
            if self.user_of:  # the caller may have lost its right while the job was queued
                job.user = self.user_of(job.key)
                if not job.user:
                    if job.id is not None:
                        self._release(job)
                    self._deny(job)
                    continue
            self.running += 1
            if self.running == self.concurrency:
                self.stall_at = now + max(2 * self.typical, STALL_MIN)
            job.started_at = now
            self.meter.running[job] = None
            self.stats.queue_seconds += now - job.arrived_at
            return job
        return None

    def step(self, now: float) -> float:
        """Does the work that is due, and returns the time of the next."""
        if now >= self.streams_at:
            self._end_drained_streams(now)
        if now >= self.stall_at:
            self._hand_back_queue()
        if self.blocked and now >= self.invite_at:
            self._invite(now)
        due = min(self.stall_at, self.streams_at) if self.waiting else self.streams_at
        return min(due, self.invite_at) if self.blocked and self._places(now) > 0 else due

    # ---- capacity ----

    def _measure(self, seconds: float) -> None:
        """Updates a moving average in which a rare slow job has little weight."""
        self.typical += (min(seconds, 4 * self.typical) - self.typical) / 8 if self.typical else seconds
        self.backlog = self.concurrency * max(int(BACKLOG / self.typical), 1) if self.typical < LONG_JOB else 0

    def _places(self, now: float, is_invited: bool = False) -> int:
        """Returns how many more requests the worker can start soon, which may be negative.

        An invited request gets an extra place, or else a distant caller would always lose its turn to a near one.
        """
        if self.is_closed or now >= self.stall_at:
            return 0
        backlog = 0 if self.retries else self.backlog + is_invited
        return self.concurrency + backlog - self.running - self.waiting

    def _window(self, caller: Caller, places: int) -> int:
        return min(self.held.get(caller, 0) + places, WINDOW_MAX)

    def _offer(self, job: Job, now: float) -> int:
        """Returns the window for a pool that is being answered."""
        if not self.blocked and (places := self._places(now)) > 0:
            return self._window(job.caller, places)
        self._block(job.caller, size_of(job))
        return self._invite(now, job.caller)

    def _block(self, caller: Caller, size: int) -> None:
        if len(self.blocked) < BLOCKED_MAX:
            self.blocked[caller] = size

    def _invite_gap(self, size: int, now: float) -> float:
        """Returns how long to wait for an invited request, since inviting more callers would waste their uploads.

        The caller may have nothing left to send, so the wait is short beside a job, and all waits last one job at most.
        """
        if now == self.finished_at:  # a second invited request still gets the extra place
            return INVITE_GAP
        return max(min(size / UPLOAD_RATE, self.typical / 4, self.finished_at + self.typical - now), INVITE_GAP)

    def _invite(self, now: float, replying_to: Optional[Caller] = None) -> int:
        """Shares the free places among the pools that have waited longest. Returns the window of `replying_to`."""
        places, found = self._places(now), 0
        count = min(places, len(self.blocked))
        for _ in range(count):
            caller, size = self.blocked.popitem(last=False)
            window, self.invite_at = self._window(caller, places // count), now + self._invite_gap(size, now)
            if caller == replying_to:
                found = window
            else:
                self.output.append([*caller, reply_header(READY, 0, window, 0), b"", b""])
        return found

    # ---- requests that do not start ----

    def _release(self, job: Job) -> None:
        self.retries -= job.flags & RETRY
        held = self.held.pop(job.caller) - 1
        if held:
            self.held[job.caller] = held

    def _hand_back_queue(self) -> None:
        if self.waiting:
            jobs, self.queue, self.waiting = self.queue, deque(), 0
            for job in jobs:
                if job.id is None:
                    self.queue.append(job)
                else:
                    self._release(job)
                    self._hand_back(job)

    def _hand_back(self, job: Job) -> None:
        if self.is_closed or (self.is_draining and not job.flags & FALLBACK):
            self._refuse(job, REJECTED, b"it is draining", 0 if self.is_closed else FALLBACK)
        else:
            self._refuse(job, BUSY, b"")
            self._block(job.caller, size_of(job))

    def _deny(self, job: Job) -> None:
        if job.id is None:  # a plain caller would take a message for a result
            self.stats.refusals += 1
        else:
            self.blocked.pop(job.caller, None)
            self._refuse(job, REJECTED, b"permission denied", Code.PERMISSION_DENIED)

    def _refuse(self, job: Job, status: int, why: bytes, code: int = 0) -> None:
        assert job.id is not None
        self.stats.refusals += 1
        self.output.append([*job.caller, reply_header(status, code, 0, job.id), b"", why])
