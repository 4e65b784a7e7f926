"""LockKeeper: a place in the line for a lock (docs/locks.md), and what is known of the lock once it is held. Pure.

While it waits it may lose its place, with its lease, and takes another one. Once held, a lock has one token, and does
not come back. What is said of it is never better than the truth: its lease says whether it can have ended, and its key
is looked at regularly, since an operator may delete it.
"""

from __future__ import annotations

import enum
import math
from typing import Optional, Tuple

from . import _wire
from ._call import Call
from ._lease import RETRY_FIRST, RETRY_MAX, LeaseKeeper, LeaseState
from ._native import interval, read_kv
from ._session import Session
from .errors import Error

LOOKS = 3  # at the key, per TTL
MARGIN = 5  # one of so many parts of the TTL is left for the program to stop in
QUESTION = 5.0


class LockState(enum.IntEnum):
    """WAITING: behind others, or for the cluster. UNSURE: it could not be renewed, and a fifth of its TTL is left to
    stop in; HELD again if it is renewed. LOST: somebody else may hold it, and it does not come back."""

    WAITING = 0
    HELD = 1
    UNSURE = 2
    LOST = 3


class LockKeeper:
    """Asks by itself in `step`: the election service, whose answer has the token. Its lines are those of the lock
    service."""

    def __init__(self, name: bytes, value: bytes, ttl: int):
        self.name, self.value, self.ttl = name, value, ttl
        self.lease = LeaseKeeper(ttl)
        self.key, self.token = b"", 0  # when it is held
        self.is_lost = False
        self.call: Optional[Call] = None
        self._asked_lease = 0
        self._failures, self._next_at = 0, 0.0
        self._refusal = ""

    def release(self, now: float) -> None:
        """It is given up: the lease is RELEASED when it is free for others."""
        self.lease.release(now)

    # ---- questions ----

    def step(self, session: Session, now: float) -> None:
        self.lease.step(now)
        if self.lease.state == LeaseState.LOST:
            self.is_lost = bool(self.key)
            if not self.key and not self.lease.is_releasing:
                self.lease.restart()
                self._next_at = 0.0
        is_claiming = self.call is not None and not self.key
        if is_claiming and (self.lease.is_releasing or self._asked_lease != self.lease.id):
            self._give_up(session, now)  # before its lease
        if self._has_question() and now >= self._next_at:
            self._ask(session, now)
        self.lease.ask(session, now)

    def _has_question(self) -> bool:
        return not (self.call or self.lease.is_releasing or self.is_lost) and self.lease.id != 0

    def _give_up(self, session: Session, now: float) -> None:
        call, self.call = self.call, None
        if call:
            session.cancel(call, now)

    def _ask(self, session: Session, now: float) -> None:
        """A claim may be said again, to another member as well: with the same lease it is the same place in the line.
        A member that is cut off would never see that the lock is free."""
        self._asked_lease = self.lease.id
        if self.key:
            self.call = Call("etcdserverpb.KV/Range", interval(self.key, True), self._done, now + QUESTION,
                             is_repeatable=True, needs_leader=True)
        else:
            body = _wire.octets(1, self.name) + _wire.number(2, self.lease.id) + _wire.octets(3, self.value)
            self.call = Call("v3electionpb.Election/Campaign", body, self._done, is_repeatable=True, needs_leader=True)
        session.call(self.call, now)

    def _done(self, call: Call, now: float) -> None:
        if call is not self.call:
            return  # it was given up
        self.call = None
        self._refusal = call.refusal
        try:
            if call.error:
                raise call.error
            if self.key:
                if read_created(call.answer) != self.token:
                    self.is_lost = True
                    self.release(now)
            else:
                self.key, self.token = read_claim(call.answer)
            self._failures, self._next_at = 0, now + self.ttl / LOOKS
        except (Error, ValueError):  # a refusal, or an answer that cannot be read
            self._next_at = now + min(RETRY_FIRST * (1 << min(self._failures, 4)), RETRY_MAX)
            self._failures += 1
            self.lease.renew_at = 0.0  # it may have ended

    def drop(self, session: Session, now: float) -> None:
        """Its owner goes."""
        self._give_up(session, now)
        self.lease.drop(session, now)

    # ---- what is known ----

    @property
    def refusal(self) -> str:
        """Why the server does not give it a place; "": it does."""
        return self._refusal or self.lease.refusal

    def _secure_until(self) -> float:
        """When the lease has to be renewed at the latest for the program to go on."""
        return self.lease.alive_until - self.ttl / MARGIN

    def state(self, now: float) -> LockState:
        if not self.key:
            return LockState.WAITING
        if self.is_lost:
            return LockState.LOST
        is_secure = self.lease.state == LeaseState.ALIVE and now < self._secure_until()
        return LockState.HELD if is_secure else LockState.UNSURE

    def token_at(self, now: float) -> int:
        """While the lock is certainly held, at this moment; otherwise 0."""
        is_certain = (not self.is_lost and not self.lease.is_releasing and self.lease.state == LeaseState.ALIVE
                      and now < self.lease.alive_until)
        return self.token if is_certain else 0

    def deadline(self, now: float) -> float:
        return min(self.lease.deadline(now), self._next_at if self._has_question() else math.inf,
                   self._secure_until() if self.state(now) == LockState.HELD else math.inf)


def read_claim(answer: bytes) -> Tuple[bytes, int]:
    """CampaignResponse: leader = 2, a LeaderKey with key = 2, rev = 3."""
    leader = _wire.Message(_wire.Message(answer).octets(2))
    if not leader.octets(2) or not leader.number(3):
        raise _wire.Malformed("a leader without a key")
    return leader.octets(2), leader.number(3)


def read_created(answer: bytes) -> int:
    """RangeResponse: kvs = 2. 0: there is no such key."""
    found = _wire.Message(answer).all(2)
    return read_kv(found[0]).create_revision if found else 0
