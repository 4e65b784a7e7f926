"""A worker's job, and its rules for cancellation, credit and deadlines (docs/reference/pool_protocol.md, "Controls").

No I/O. client_serve_streams.c does the same.
"""

from __future__ import annotations

import math
from typing import Callable, List, Optional, Tuple

from ._head import NO_HEADERS, TAG, needs_http, read_request
from ._pool_wire import CANCELED_TIMEOUT, FIRST_CREDIT, PIECE_OVERHEAD, STREAM
from .errors import Code

Caller = Tuple[bytes, ...]  # a pool's routing ID, or a plain caller's envelope
STOP_TEXTS: dict[int, bytes] = {
    Code.CANCELLED: b"quoral: the stream was canceled",
    Code.DEADLINE_EXCEEDED: b"quoral: the handler did not send the stream's next piece within the timeout",
    Code.PERMISSION_DENIED: b"quoral: the caller may no longer call this service",
    Code.FAILED_PRECONDITION: b"quoral: the handler replies in pieces, but the caller expects one reply; call it with "
                              b"quoral_pool_stream or pool.stream()",
    Code.UNAVAILABLE: b"quoral: the worker is draining, and has ended the stream",
}


class Job:
    """A request. That of a plain caller has no ID. Once it is started, its handler must wait for `delay`.

    Few jobs change the attributes of the class, so the others do not pay for setting them.
    """

    user: Optional[str] = None
    headers = NO_HEADERS
    delay = 0.0
    stopped = 0  # why its handler must stop: CANCELLED, or for a stream also UNAVAILABLE and PERMISSION_DENIED
    is_disconnected = False
    is_late = False  # its deadline has passed, or its handler has been told so
    is_stream = False  # its handler has returned an iterator
    has_data = False  # it has sent a piece that is not empty
    is_answered = False  # a drain has ended its stream
    credit = FIRST_CREDIT
    begun_at = math.inf  # when it sent its first piece
    restarted_at = -math.inf  # when its deadline last restarted
    on_change: Optional[Callable[[], object]] = None  # it must stop, or has credit again; this may not call the core

    def __init__(self, caller: Caller, body: List[bytes], arrived_at: float, key: str = ""):
        self.caller, self.body, self.arrived_at = caller, body, arrived_at
        self.key = key  # of its connection, if the worker is secured
        self.id: Optional[int] = None
        self.flags, self.started_at = 0, 0.0
        self.timeout = math.inf  # with which its deadline restarts
        self.deadline = math.inf  # also while its stream has no credit

    def read_head(self, extension: bytes) -> bool:
        """Returns false if there is a head that is malformed, or whose method or path a handler would ignore."""
        head = read_request(extension)
        if head is None:
            return not extension.startswith(TAG)
        method, path, self.headers = head
        return not needs_http(method, path)

    @property
    def has_begun(self) -> bool:
        return self.begun_at < math.inf

    @property
    def finite_timeout(self) -> float:
        return self.timeout if self.timeout < math.inf else CANCELED_TIMEOUT

    def remaining(self, now: float) -> float:
        """Any thread may call this. A stream without credit still has its whole timeout ahead."""
        deadline = self.deadline
        if self.stopped or self.is_late:
            return 0.0
        if now >= deadline:  # another thread may be moving the deadline, but the handler will now cut its stream short
            self.is_late = True
            return 0.0
        return deadline - now if deadline < math.inf else self.timeout

    def obstacle(self, now: float) -> int:
        """Returns why its stream cannot continue, or 0. A deadline that has passed never restarts."""
        if not self.flags & STREAM:
            return Code.FAILED_PRECONDITION
        return self.stopped or (0 if self.remaining(now) else Code.DEADLINE_EXCEEDED)

    def _restart_deadline(self, start: float) -> None:
        """A job that has been told to stop must return in any case, so its deadline runs without credit too."""
        self.restarted_at = start
        self.deadline = start + self.timeout if self.credit > 0 or self.stopped else math.inf

    def _notify(self) -> None:
        on_change, self.on_change = self.on_change, None
        if on_change:
            on_change()

    def stop(self, code: int, now: float) -> None:
        if not self.stopped:
            self.stopped = code
            if self.deadline == math.inf:
                self.timeout = self.finite_timeout
                self._restart_deadline(now)
            self._notify()

    def spend(self, size: int, now: float) -> None:
        """Accounts for a piece."""
        self.begun_at = min(self.begun_at, now)
        self.has_data |= size > 0
        self.credit -= size + PIECE_OVERHEAD
        self._restart_deadline(now)

    def grant(self, credit: int, timeout: float, now: float) -> None:
        """Takes a CREDIT."""
        if self.has_begun and not self.obstacle(now):
            start = self.restarted_at if self.credit > 0 else now
            self.credit += credit
            self.timeout = timeout
            self._restart_deadline(start)
            self._notify()
