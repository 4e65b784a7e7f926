"""The calls of a session, and the queues that hold them. No I/O."""

from __future__ import annotations

import math
from collections import OrderedDict
from typing import TYPE_CHECKING, Callable, Dict, Iterator, List, Optional

from .errors import Code, Error

if TYPE_CHECKING:
    from ._expiry import Expiring

FLIGHT_MAX = 4096  # the server's limit on concurrent calls
OWN_SHARE = 16  # 1/OWN_SHARE of the concurrent calls is reserved for the library's own calls
REPEAT_FIRST, REPEAT_MAX = 0.05, 1.0  # backoff before retrying a rejected read; doubles
NO_USER_TEXT = "etcdserver: user name is empty"
NO_USER_NOTE = "Authentication is enabled: call login(), or pass credentials= to the client."
LOGIN_TEXTS = (NO_USER_TEXT, "etcdserver: invalid auth token", "etcdserver: revision of auth store is old")
DENIED_TEXT = "etcdserver: permission denied"  # the lock and election services send it with the code UNKNOWN
AUTH_DISABLED_TEXT = "etcdserver: authentication is not enabled"
CREDENTIAL_TEXT = "quoral: the credential "  # starts the errors for a revoked or expired one
OVERLOAD_TEXT = "etcdserver: too many requests"
NO_LEADER_TEXT = "etcdserver: no leader"
NOT_SENT_TEXT = "quoral: the write was not sent, because this member has no leader"
LEARNER_TEXT = "etcdserver: rpc not supported for learner"  # the request had no effect


def backoff(failures: int, first: float, most: float) -> float:
    """Returns `first`, doubled for each earlier failure and capped at `most`."""
    return min(first * (1 << min(failures, 20)), most)


class Call:
    """One request and its responses.

    `on_message` is called for each streamed response. `on_done` is called exactly once, with `error` or `answer` set.
    """

    __slots__ = ("method", "body", "is_repeatable", "needs_leader", "yields", "deadline", "moves_deadline",
                 "on_message", "on_done", "error", "answer", "id", "number", "refusals", "had_login", "not_before",
                 "is_for_cache", "is_barrier", "holds_from", "stays_open", "parts", "expiring")

    def __init__(self, method: str, body: bytes, on_done: Callable[[Call, float], None], deadline: float = math.inf,
                 is_repeatable: bool = False, needs_leader: bool = False, yields: bool = False,
                 moves_deadline: bool = False, on_message: Optional[Callable[[bytes, float], None]] = None,
                 is_for_cache: bool = False, is_barrier: bool = False, holds_from: int = 0, stays_open: bool = False):
        self.method, self.body, self.on_done, self.on_message = method, body, on_done, on_message
        self.deadline = deadline
        self.moves_deadline = moves_deadline  # the deadline is extended as messages arrive, so it is not sent
        self.is_repeatable = is_repeatable  # idempotent, so it is retried if the response is lost
        self.needs_leader = needs_leader
        self.is_for_cache = is_for_cache  # Feeds decides when its failures call for another member
        self.is_barrier = is_barrier  # the program's writes wait until it has ended; it is retried after an overload
        self.holds_from = holds_from  # a barrier does not hold writes with a lower `number`
        self.stays_open = stays_open  # a Watch that will be followed by progress requests
        self.yields = yields  # a call of the program; the library's own, such as lease renewals, go first
        self.error: Optional[Error] = None
        self.answer = b""
        self.id = 0  # 0 unless it is in flight
        self.number = 0  # sequence number, in order of submission
        self.refusals = 0
        self.had_login = False
        self.not_before = 0.0
        self.parts: List[bytes] = []  # the PARTs of its next response that have arrived
        self.expiring: Optional[Expiring] = None

    @property
    def code(self) -> Code:
        return self.error.code if self.error else Code.OK

    @property
    def keeps_order(self) -> bool:
        """Whether it is a write of the program that must not be applied after a later one.

        A thread that waits for its write has started no later one, so a lost shared lease need not fail it.
        """
        keys = self.expiring
        return self.yields and not self.is_repeatable and not (keys and keys.refusal and keys.is_awaited)

    @property
    def refusal(self) -> str:
        """The server's message if the error will persist, such as a missing permission; otherwise ""."""
        refusals = (Code.PERMISSION_DENIED, Code.UNAUTHENTICATED, Code.INVALID_ARGUMENT, Code.RESOURCE_EXHAUSTED)
        is_refused = self.error and (self.error.code in refusals or self.error.text in (LEARNER_TEXT, DENIED_TEXT))
        return explained(self.error.text) if self.error and is_refused else ""

    def pause(self) -> float:
        return backoff(self.refusals, REPEAT_FIRST, REPEAT_MAX)

    def timeout_ms(self, now: float) -> int:
        """Returns the remaining time to send to the server, or 0 for none."""
        if self.deadline == math.inf or self.moves_deadline:
            return 0
        return min(max(1, math.ceil((self.deadline - now) * 1000)), 0xFFFFFFFF)


def explained(text: str) -> str:
    """Returns the server's error message, with an explanation if it needs one."""
    if text == NO_USER_TEXT:
        return text + " (authentication is enabled, and this client is not logged in)"
    return text


def may_be_done(code: Code, text: str) -> bool:
    """Returns whether a write that failed with this error may have been applied.

    The server uses specific messages for writes that it rejected before proposing them.
    """
    if code == Code.UNAVAILABLE:
        return text not in (NO_LEADER_TEXT, NOT_SENT_TEXT)
    if code == Code.UNKNOWN:
        return text != OVERLOAD_TEXT
    return code in (Code.CANCELLED, Code.DEADLINE_EXCEEDED, Code.INTERNAL, Code.DATA_LOSS)


class Calls:
    """The calls that wait to be sent, and those that are in flight."""

    def __init__(self) -> None:
        self.own: OrderedDict[Call, None] = OrderedDict()  # the library's waiting calls, which are sent first
        self.others: OrderedDict[Call, None] = OrderedDict()
        self.is_sorted = True
        self.pauses = 0  # waiting calls that have a `not_before`
        self.flight: Dict[int, Call] = {}
        self.flight_writes = 0
        self.barriers = 0  # waiting or in flight
        self.last_id = 0
        self.first_deadline = math.inf  # a lower bound on all deadlines

    def _queue(self, call: Call) -> OrderedDict[Call, None]:
        return self.others if call.yields else self.own

    def wait(self, call: Call, in_front: bool = False) -> None:
        queue = self._queue(call)
        queue[call] = None
        queue.move_to_end(call, last=not in_front)
        self.pauses += call.not_before > 0
        self.barriers += call.is_barrier
        self.first_deadline = min(self.first_deadline, call.deadline)

    def wait_again(self, call: Call) -> None:
        """Queues a call so that it is sent where it would be if it had never been sent."""
        self.wait(call)
        self.is_sorted = False

    def sort(self) -> None:
        """Restores the order of submission after `wait_again`, once for a whole burst of refusals."""
        if not self.is_sorted:
            self.is_sorted = True
            for queue in (self.own, self.others):
                for call in sorted(queue, key=lambda call: call.number):
                    queue.move_to_end(call)

    def launch(self, call: Call) -> None:
        self.remove(call)
        self.last_id += 1
        call.id = self.last_id
        self.flight[call.id] = call
        self.flight_writes += not call.is_repeatable
        self.barriers += call.is_barrier

    def remove(self, call: Call) -> None:
        self.barriers -= call.is_barrier
        if call.id:
            del self.flight[call.id]
            self.flight_writes -= not call.is_repeatable
            call.id = 0
            call.parts.clear()
        else:
            del self._queue(call)[call]
            self.pauses -= call.not_before > 0

    def has(self, call: Call) -> bool:
        return call.id != 0 or call in self._queue(call)

    def waiting(self) -> Iterator[Call]:
        yield from self.own
        yield from self.others

    def all(self) -> List[Call]:
        return [*self.waiting(), *self.flight.values()]

    def are_idle(self) -> bool:
        """Returns whether nothing is in flight but the library's endless streams, which any member can resume."""
        return all(call.on_message and not call.yields and call.deadline == math.inf for call in self.flight.values())

    def has_application_write(self, since: float = 0) -> bool:
        """Returns whether a write of the application, not of the library, is in flight with at least this number."""
        return any(call.yields and not call.is_repeatable and call.number >= since for call in self.flight.values())

    def expired(self, now: float) -> List[Call]:
        """Returns the expired calls. Most calls finish early, so it scans only after `first_deadline` has passed."""
        if now < self.first_deadline:
            return []
        late, first = [], math.inf
        for call in self.all():
            if now >= call.deadline:
                late.append(call)
            else:
                first = min(first, call.deadline)
        self.first_deadline = first
        return late

    def next(self, now: float, only_reads: bool, calls_max: int, only_own: bool = False) -> Optional[Call]:
        """Returns the first call that may be sent now, if any."""
        if len(self.flight) >= calls_max:
            return None
        if not only_reads:
            self.sort()
        is_crowded = len(self.flight) >= calls_max - calls_max // OWN_SHARE
        for call in self.own if is_crowded or only_own else self.waiting():
            if now >= call.not_before and (call.is_repeatable or not only_reads):
                return None if self._is_held(call) else call
        return None

    def _is_held(self, call: Call) -> bool:
        if not self.barriers or not call.yields or call.is_repeatable:
            return False
        return any(other.is_barrier and other.holds_from <= call.number for other in (*self.own, *self.flight.values()))

    def deadline(self, since: float) -> float:
        """Returns the earliest time at which a call may expire, or at which a backoff ends after `since`."""
        if not self.pauses:
            return self.first_deadline
        return min([self.first_deadline, *(call.not_before for call in self.waiting() if call.not_before > since)])
