"""LeaseKeeper: one lease that is kept alive, and what is known of it. Pure.

What is said of it is never better than the truth: it lives at least its TTL from when the server granted or renewed it,
which was not before the request left. Until `alive_until` that is certain, then it is not, until the server says which.
"""

from __future__ import annotations

import enum
import math
from typing import List, Optional

from . import _wire
from ._call import Call
from ._session import Session
from .errors import Code

RENEWALS = 3  # per TTL: two may fail
RETRY_FIRST, RETRY_MAX = 0.1, 1.0
QUESTION = 5.0  # a renewal that takes longer is of no use to short leases; it is said again anyway
TTL_MAX = 9000000
NOTHING, GRANT, KEEP_ALIVE, REVOKE = range(4)


class LeaseState(enum.IntEnum):
    """PENDING: not granted yet. UNSURE: not renewed for its TTL, may have expired. LOST: the server has it no more."""

    PENDING = 0
    ALIVE = 1
    UNSURE = 2
    LOST = 3
    RELEASED = 4


class LeaseKeeper:
    """Asks by itself in `step`."""

    def __init__(self, ttl: int):
        self.ttl = ttl
        self.call: Optional[Call] = None
        self.refusal = ""  # of the last question
        self.is_releasing = False
        self.restart()

    def restart(self) -> None:
        """A new one, with another id."""
        self.state, self.id = LeaseState.PENDING, 0
        self.alive_until = self.renew_at = self.retry_at = self.give_up_at = 0.0
        self.asked, self.asked_at = NOTHING, 0.0
        self.failures = 0

    @property
    def is_held(self) -> bool:
        return self.state in (LeaseState.ALIVE, LeaseState.UNSURE)

    def release(self, now: float) -> None:
        """No more renewals; it is revoked, or has expired, when the state is RELEASED."""
        self.is_releasing, self.retry_at, self.give_up_at = True, 0.0, max(now, self.alive_until)
        if self.state == LeaseState.LOST or (not self.id and not self.asked):
            self.state = LeaseState.RELEASED

    def _want(self, now: float) -> int:
        if self.asked:
            return NOTHING
        if self.state == LeaseState.PENDING:
            return NOTHING if self.is_releasing else GRANT
        if not self.is_held:
            return NOTHING
        if self.is_releasing:
            return REVOKE
        return KEEP_ALIVE if now >= self.renew_at else NOTHING

    # ---- questions ----

    def ask(self, session: Session, now: float) -> None:
        want = self._want(now)
        if not want or now < self.retry_at:
            return
        self.asked, self.asked_at = want, now
        method, body = {GRANT: ("LeaseGrant", _wire.number(1, self.ttl)),
                        KEEP_ALIVE: ("LeaseKeepAlive", _wire.number(1, self.id)),
                        REVOKE: ("LeaseRevoke", _wire.number(1, self.id))}[want]
        answers: List[bytes] = []

        def on_done(call: Call, now: float) -> None:
            self.call, self.refusal = None, call.refusal
            if call.error:
                self._failed(now, call.code)
            elif want == REVOKE:
                self._answered(now, 0, 0)
            else:  # a renewal is a stream of one question: its answer comes before the end
                self._read(answers[-1] if answers else call.answer, now)

        self.call = Call("etcdserverpb.Lease/" + method, body, on_done, now + QUESTION,
                         on_message=lambda body, now: answers.append(body))
        session.call(self.call, now)

    def _read(self, body: bytes, now: float) -> None:
        """LeaseGrantResponse and LeaseKeepAliveResponse: ID = 2, TTL = 3."""
        try:
            read = _wire.Message(body)
            lease, ttl = _wire.signed(read.number(2)), _wire.signed(read.number(3))
        except _wire.Malformed:
            lease = ttl = 0
        if lease and (ttl > 0 or self.asked != GRANT):
            self._answered(now, lease, ttl)
        else:
            self._failed(now, Code.INTERNAL)

    def _answered(self, now: float, lease: int, ttl: int) -> None:
        asked, self.asked, self.failures, self.retry_at = self.asked, NOTHING, 0, 0.0
        if asked == REVOKE:
            self.state = LeaseState.RELEASED
        elif asked == NOTHING or self.state == LeaseState.RELEASED:
            return
        elif ttl <= 0:
            self.state = LeaseState.RELEASED if self.is_releasing else LeaseState.LOST
        else:
            self.id, self.state = lease, LeaseState.ALIVE
            self.alive_until = self.give_up_at = self.asked_at + ttl
            self.renew_at = self.asked_at + ttl / RENEWALS
        self.step(now)

    def _failed(self, now: float, code: Code) -> None:
        if code == Code.NOT_FOUND and self.asked != GRANT:
            self._answered(now, self.id, 0)
            return
        self.asked = NOTHING
        self.retry_at = now + min(RETRY_FIRST * (1 << min(self.failures, 4)), RETRY_MAX)
        self.failures += 1
        if self.is_releasing and self.state == LeaseState.PENDING:
            self.state = LeaseState.RELEASED  # whatever was granted expires by itself
        self.step(now)

    # ---- time ----

    def step(self, now: float) -> None:
        if self.state == LeaseState.ALIVE and now >= self.alive_until:
            self.state = LeaseState.UNSURE
        if self.is_releasing and self.is_held and now > self.give_up_at:
            self.state = LeaseState.RELEASED

    def deadline(self, now: float) -> float:
        times = [math.inf]
        if self._want(now):
            times.append(self.retry_at)
        elif self.is_held and not self.asked:
            times.append(self.renew_at)
        if self.state == LeaseState.ALIVE:
            times.append(self.alive_until)
        if self.is_releasing and self.is_held:
            times.append(self.give_up_at + 0.001)
        return min(times)

    def drop(self, session: Session, now: float) -> None:
        """Its owner goes."""
        if self.call:
            session.cancel(self.call, now)
