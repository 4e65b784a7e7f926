"""Sends a pool's queued requests to its workers. No I/O. client_pool_dispatch.c does the same."""

from __future__ import annotations

import bisect
import math
import random
from typing import List, Optional, Tuple

from ._filter import Filter
from ._pool_outliers import record_request
from ._pool_request import Request
from ._pool_wire import FALLBACK, HTTP_SERVICE, INVITED, LAST, READY, RETRY, control, request_header
from ._pool_workers import CONNECTED, FIRST_CONNECT_WAIT, IDLE, NEVER, Worker, Workers
from ._stats import Stats

IN_FLIGHT_MAX = 400  # well below ZeroMQ's default high-water mark, at which a worker stops answering heartbeats
PROBE_WAIT = 1.0  # seconds after which a window of 0 becomes 1, in case the worker sends no invitation
SEARCH_GAP = 0.02  # the least time between two searches of the whole queue for urgent requests
PASSED_MAX = 64  # requests that wait for the connection of their key, and that others may pass
LARGE_BYTES = 1 << 20
OPEN, CLOSE, SEND = range(3)
Command = Tuple[int, Worker, List[bytes]]


class Dispatcher:
    """The base class of PoolCore. It has the queues, and takes requests out of them, but never ends one."""

    def __init__(self, service: str, selection: Filter, in_flight: int, chance: random.Random):
        self.service, self.in_flight, self.stats = service, in_flight, Stats()
        self.commands: List[Command] = []
        self.workers = Workers(selection, chance, self._link)
        self.queue: List[Request] = []  # sorted
        self.retries: List[Request] = []  # sorted; those whose worker was lost, which go first
        self.reserved: Optional[Worker] = None  # for a last attempt; set only during `_send`
        self.invited: List[Worker] = []  # those that have sent READY since the last step
        self.reply_time = 0.0  # a moving average of the time from sending a request to its reply or timeout
        self.search_at = math.inf  # when to look for urgent requests

    def _link(self, worker: Worker, is_open: bool) -> None:
        self.commands.append((OPEN if is_open else CLOSE, worker, []))

    def _send_control(self, worker: Worker, frame: bytes) -> None:
        self.commands.append((SEND, worker, [frame]))

    def _dequeue(self, request: Request) -> None:
        queue = self.retries if request.attempts else self.queue
        del queue[bisect.bisect_left(queue, request)]

    def _count_wait(self, request: Request, now: float) -> None:
        if now > request.moved_at:
            self.stats.queue_seconds += now - request.moved_at
            request.queue_seconds += now - request.moved_at

    def _send(self, now: float) -> float:
        """Sends as many queued requests as possible. Returns when more could be sent without any input."""
        is_mixed = self.workers.wants_http and self.workers.has_non_http
        until = self._send_from(self.retries, self.queue, now)
        if self.retries and self.retries[0].is_last_attempt:
            self.reserved = self.workers.choose_reserved(now, self.retries[0].needs_http)
            retries = [one for one in self.retries if not one.is_last_attempt]
            until = min(until, self._send_from(retries, self.queue, now))
            if is_mixed:
                until = min(until, self._send_by_kind(retries, now))
            self.reserved, self.retries = None, [one for one in self.retries if not one.worker]
        elif is_mixed:
            until = min(until, self._send_by_kind(self.retries, now))
        return until

    def _send_by_kind(self, all_retries: List[Request], now: float) -> float:
        """While a service changes to --proxy, each kind of request may have free workers that the other cannot use."""
        until = math.inf
        for needs_http in (True, False):
            retries, queue = ([one for one in waiting if one.needs_http == needs_http]
                              for waiting in (all_retries, self.queue))
            until = min(until, self._send_from(retries, queue, now))
        self.retries, self.queue = ([one for one in waiting if not one.worker]
                                    for waiting in (self.retries, self.queue))
        return until

    def _send_from(self, retries: List[Request], queue: List[Request], now: float) -> float:
        """Removes and sends requests until one must wait for room. Returns as `_send` does."""
        candidates: List[Worker] = []
        passed: List[Request] = []  # those whose key's worker is connecting, which hold up no others
        until, wake_at, needs_http = math.inf, math.inf, False
        while (waiting := retries or queue) and len(passed) < PASSED_MAX:
            index = -1 if not retries and self._is_overloaded(queue[0], now) else 0
            request, worker = waiting[index], None
            if request.key is not None and (route := self._route(request.key, request, now)):
                (worker, until), candidates = route, []
                if worker and worker.state != CONNECTED:
                    passed.append(waiting.pop(index))
                    wake_at = min(wake_at, until)
                    continue
            else:
                if not candidates or request.needs_http != needs_http:
                    needs_http = request.needs_http
                    candidates, until = self._candidates(*self.workers.best(now, needs_http), now)
                # A last attempt runs alone, so that no other request can make it fail.
                allowed = [one for one in candidates if not one.pending] if request.is_last_attempt else candidates
                if allowed and self.workers.is_new:
                    allowed, wait_until = self.workers.first_choice(allowed, request, now)
                    until = min(until, wait_until)
                if allowed:
                    worker = self.workers.choose(allowed)
            if worker is None:
                wake_at = min(wake_at, until)
                break
            if request.was_refused and self._asks_first(worker, request, now):
                candidates = []
                continue
            del waiting[index]
            self._send_to(worker, request, now)
            if worker.request_failures:  # with this request it ranks below the healthy workers again
                candidates = []
            elif candidates and not self._has_capacity(worker):
                candidates.remove(worker)
        for request in passed:
            bisect.insort(retries if request.attempts else queue, request)
        return wake_at

    def _route(self, key: int, request: Request, now: float) -> Optional[Tuple[Optional[Worker], float]]:
        """Returns the key's best worker that has room or is connecting, and when that may change without input.

        There is no such worker while its whole group is full. The result is None if all are avoided or unreachable.
        """
        rank, until, is_first = None, math.inf, True
        for worker in self.workers.ranking(key):
            if request.needs_http and not worker.serves_http:
                continue
            if rank is not None and worker.rank != rank:
                break
            if is_first:  # unless it is reconnected, this pool never sends the key where the other pools do
                self.workers.want_for_key(worker, now)
                is_first = False
            if now < worker.avoid_until:
                until = min(until, worker.avoid_until)
            if worker.is_avoided(now) or worker.connect_failures:
                continue
            if worker.state != CONNECTED:
                self.workers.want_for_key(worker, now)
                if worker.state == IDLE or now >= worker.opened_at + FIRST_CONNECT_WAIT:
                    continue
                return worker, min(until, worker.opened_at + FIRST_CONNECT_WAIT)
            rank = worker.rank
            has_room, until = self._candidates([worker], until, now)
            if has_room and not (request.is_last_attempt and worker.pending):
                self.workers.want_for_key(worker, now)
                return worker, until
        return None if rank is None else (None, until)

    def _asks_first(self, worker: Worker, request: Request, now: float) -> bool:
        """Once a worker was too busy for a large request, the others may be too. Asking costs less than an upload."""
        if (request.size <= LARGE_BYTES or not worker.takes_cancel or worker.drain_number
                or worker.window_at >= request.moved_at):
            return False
        self._send_control(worker, control(READY))
        worker.window, worker.window_at, worker.probe_at = 0, NEVER, now + PROBE_WAIT
        return True

    def _urgent_at(self, request: Request) -> float:
        """Returns from when a request would probably expire in the queue. client_pool_queue.h explains the rule."""
        needed = max(1.5 * self.reply_time, request.timeout / 10, (request.deadline - self.workers.success_at) / 2)
        return request.deadline - needed if needed < request.timeout / 2 else request.halftime

    def _send_urgent(self, now: float) -> float:
        """Sends the requests that would otherwise expire to avoided workers. Returns when to try again."""
        candidates, until = self._candidates(self.workers.avoided(now), math.inf, now)
        if candidates and now >= self.search_at:
            search_at = math.inf
            for request in self.retries + self.queue:
                if now < (urgent_at := self._urgent_at(request)):
                    search_at = min(search_at, urgent_at)
                    continue
                able = [one for one in candidates if one.serves_http or not request.needs_http]
                if not able:
                    search_at = now
                    continue
                worker = min(able, key=lambda one: one.asked_at)
                if request.was_refused and self._asks_first(worker, request, now):
                    search_at, until = now, min(until, worker.probe_at)
                else:
                    self._dequeue(request)
                    self._send_to(worker, request, now)
                candidates.remove(worker)
                if not candidates:
                    return until
            self.search_at = max(search_at, now + SEARCH_GAP)
        return min(until, self.search_at) if candidates else until

    def _candidates(self, workers: List[Worker], until: float, now: float) -> Tuple[List[Worker], float]:
        """Returns those that can take a request, and when that may change without input, or `until` if earlier."""
        found = []
        for worker in workers:
            if not worker.window:
                if now >= worker.probe_at or (worker.problem and self.workers.fallbacks):
                    worker.window = 1
                else:
                    until = min(until, worker.probe_at)
            if self._has_capacity(worker) and worker is not self.reserved:
                found.append(worker)
        return found, until

    def _has_capacity(self, worker: Worker) -> bool:
        """A plain worker may never answer a request that has failed, so only awaited ones count toward the limit.

        Pieces do not correct a window that the pool has only assumed, so streams must not fill it.
        """
        awaited, limit = len(worker.requests), 1 if worker.has_last_attempt else worker.limit
        load = awaited + len(worker.abandoned)
        unanswered = load - worker.streams
        used = unanswered if worker.window_at == NEVER else load
        return (unanswered < self.in_flight and load < IN_FLIGHT_MAX and used < worker.window
                and awaited - worker.streams < limit)

    def _is_overloaded(self, oldest: Request, now: float) -> bool:
        """Whether the oldest request would probably finish too late. Sending it would make the next one late too."""
        return now > oldest.halftime and oldest.deadline - now < 3 * self.reply_time

    def _send_to(self, worker: Worker, request: Request, now: float) -> None:
        worker.has_last_attempt = request.is_last_attempt
        flags = request.flags | (RETRY if request.attempts else 0) | (INVITED if worker in self.invited else 0)
        flags |= (LAST if worker.has_last_attempt else 0) | (FALLBACK if self.workers.fallbacks else 0)
        self._count_wait(request, now)
        request.worker, request.id, request.moved_at = worker, next_id(worker), now
        worker.requests[request.id] = request
        request.attempts, request.position = request.attempts + 1, worker.load - worker.streams
        record_request(worker, request.timeout, now)
        service, extension = self.service.encode(), request.head if worker.takes_heads else b""
        if request.needs_http:
            service, extension = HTTP_SERVICE, bytes([len(service)]) + service + extension
        header = request_header(flags, worker.window, request.id, request.deadline - now, service) + extension
        self.commands.append((SEND, worker, [header, b"", *request.frames]))


def next_id(worker: Worker) -> int:
    while True:
        found = worker.last_id = (worker.last_id + 1) & 0xffffffff
        if found not in worker.requests and found not in worker.abandoned:
            return found
