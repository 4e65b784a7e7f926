"""Calls on their way through a session. Pure."""

from __future__ import annotations

import math
from collections import OrderedDict
from typing import Callable, Dict, Iterator, List, Optional

from .errors import Code, Error

FLIGHT_MAX = 4096  # what servers take
OWN_SHARE = 16  # one of so many calls in flight is kept for those that do not yield
REPEAT_FIRST, REPEAT_MAX = 0.05, 1.0  # before a read that was refused is said again; doubles
LOGIN_TEXTS = ("etcdserver: user name is empty", "etcdserver: invalid auth token",
               "etcdserver: revision of auth store is old")
NO_USERS_TEXT = "etcdserver: authentication is not enabled"
LEARNER_TEXT = "etcdserver: rpc not supported for learner"  # it has no vote yet, and has done nothing


class Call:
    """One request, then messages and an end, or just an end. `on_done` comes exactly once, with `error` or `answer`."""

    __slots__ = ("method", "body", "is_repeatable", "needs_leader", "yields", "deadline", "moves_deadline",
                 "on_message", "on_done", "error", "answer", "id", "number", "refusals", "had_login", "not_before",
                 "parts")

    def __init__(self, method: str, body: bytes, on_done: Callable[[Call, float], None], deadline: float = math.inf,
                 is_repeatable: bool = False, needs_leader: bool = False, yields: bool = False,
                 moves_deadline: bool = False, on_message: Optional[Callable[[bytes, float], None]] = None):
        self.method, self.body, self.on_done, self.on_message = method, body, on_done, on_message
        self.deadline = deadline
        self.moves_deadline = moves_deadline  # it is put off while messages come, so the server is not told of it
        self.is_repeatable = is_repeatable  # it changes nothing: said again when an answer got lost
        self.needs_leader = needs_leader
        self.yields = yields  # the library's own calls go first: a lease must not wait behind the program's
        self.error: Optional[Error] = None
        self.answer = b""
        self.id = 0  # 0: it is not sent
        self.number = 0  # grows in the order in which calls were given
        self.refusals = 0
        self.had_login = False
        self.not_before = 0.0
        self.parts: List[bytes] = []  # the PARTs of its next response that have arrived

    @property
    def code(self) -> Code:
        return self.error.code if self.error else Code.OK

    @property
    def refusal(self) -> str:
        """Why the server refuses it, such as for want of a right. "" if it does not, or if that goes by itself."""
        refusals = (Code.PERMISSION_DENIED, Code.UNAUTHENTICATED, Code.INVALID_ARGUMENT, Code.RESOURCE_EXHAUSTED)
        is_refused = self.error and (self.error.code in refusals or self.error.text == LEARNER_TEXT)
        return self.error.text if self.error and is_refused else ""

    def pause(self) -> float:
        return min(REPEAT_FIRST * (1 << min(self.refusals, 5)), REPEAT_MAX)

    def timeout_ms(self, now: float) -> int:
        """What is left, for the server; 0: it is not told."""
        if self.deadline == math.inf or self.moves_deadline:
            return 0
        return min(max(1, math.ceil((self.deadline - now) * 1000)), 0xFFFFFFFF)


def may_be_done(code: Code, text: str) -> bool:
    """Whether a write that ended so may be in the log. The server says by itself what was refused before."""
    if code == Code.UNAVAILABLE:
        return text != "etcdserver: no leader"
    if code == Code.UNKNOWN:
        return text != "etcdserver: too many requests"
    return code in (Code.CANCELLED, Code.DEADLINE_EXCEEDED, Code.INTERNAL, Code.DATA_LOSS)


class Calls:
    """Which calls wait to be sent, and which for an answer."""

    def __init__(self) -> None:
        self.own: OrderedDict[Call, None] = OrderedDict()  # waiting; these go first
        self.others: OrderedDict[Call, None] = OrderedDict()
        self.others_bytes = 0
        self.flight: Dict[int, Call] = {}
        self.flight_writes = 0
        self.last_id = 0
        self.first_deadline = math.inf  # none is earlier

    def _line(self, call: Call) -> OrderedDict[Call, None]:
        return self.others if call.yields else self.own

    def wait(self, call: Call, in_front: bool = False) -> None:
        line = self._line(call)
        line[call] = None
        line.move_to_end(call, last=not in_front)
        self.others_bytes += len(call.body) if call.yields else 0
        self.first_deadline = min(self.first_deadline, call.deadline)

    def sort(self) -> None:
        """Those that were sent and have to be sent again are where they would be otherwise."""
        for line in (self.own, self.others):
            for call in sorted(line, key=lambda call: call.number):
                line.move_to_end(call)

    def launch(self, call: Call) -> None:
        self.remove(call)
        self.last_id += 1
        call.id = self.last_id
        self.flight[call.id] = call
        self.flight_writes += not call.is_repeatable

    def remove(self, call: Call) -> None:
        if call.id:
            del self.flight[call.id]
            self.flight_writes -= not call.is_repeatable
            call.id = 0
            call.parts.clear()
        else:
            del self._line(call)[call]
            self.others_bytes -= len(call.body) if call.yields else 0

    def has(self, call: Call) -> bool:
        return call.id != 0 or call in self._line(call)

    def waiting(self) -> Iterator[Call]:
        yield from self.own
        yield from self.others

    def all(self) -> List[Call]:
        return [*self.waiting(), *self.flight.values()]

    def expired(self, now: float) -> List[Call]:
        """Most calls end long before their deadline, so all are looked at only when the first one may have passed."""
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

    def next(self, now: float, only_reads: bool, calls_max: int) -> Optional[Call]:
        """The first that may be sent."""
        if len(self.flight) >= calls_max:
            return None
        is_crowded = len(self.flight) >= calls_max - calls_max // OWN_SHARE
        for call in self.own if is_crowded else self.waiting():
            if now >= call.not_before and (call.is_repeatable or not only_reads):
                return call
        return None

    def deadline(self, since: float) -> float:
        """When one may expire, or the pause of one is over that was not by then."""
        pauses = [call.not_before for call in self.waiting() if call.not_before > since] if since < math.inf else []
        return min([self.first_deadline, *pauses])
