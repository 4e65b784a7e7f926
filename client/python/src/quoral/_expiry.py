"""Attaches the keys of `put(ttl=)` to shared leases. No I/O.

Keep it equal to libquoral's client_expiry.h, which explains the rules.
"""

from __future__ import annotations

import functools
import math
from collections import deque
from typing import TYPE_CHECKING, Deque, List, NamedTuple, Optional, Sequence, Tuple

from . import _pb, _wire
from ._call import DENIED_TEXT, Call
from .errors import Code, Error

if TYPE_CHECKING:
    from ._session import Session

LEASES_MAX = 512
SLACK_SHARE = 25  # a lease is 4% longer than its first key needs, and at least a second
DENIAL_INTERVAL = 60.0
GONE_TEXT = "etcdserver: requested lease not found"


class SharedLease(NamedTuple):
    id: int
    ttl: int
    requested_at: float  # its TTL began between these two times
    granted_at: float


class Expiring:
    """The expiring keys of one call. `slots` has the offset of each one's lease ID in the body, and its TTL."""

    def __init__(self, slots: Sequence[Tuple[int, int]], started_at: float, is_awaited: bool):
        self.slots, self.started_at, self.is_awaited = slots, started_at, is_awaited
        self.leases: List[int] = []  # of the first slots
        self.epoch = -1  # in which they were chosen
        self.refusal: Optional[Error] = None  # why the call is being resent

    def fill(self, body: bytes) -> bytes:
        filled = bytearray(body)
        for (offset, _), lease in zip(self.slots, self.leases):
            filled[offset:offset + _wire.VARINT_MAX] = _wire.padded_varint(lease)
        return bytes(filled)


def slack_of(ttl: int) -> int:
    return max(1, ttl // SLACK_SHARE)


class Expiry:
    """The shared leases of a session."""

    def __init__(self, session: Session):
        self._session = session
        self._leases: Deque[SharedLease] = deque(maxlen=LEASES_MAX)  # newest first
        self._epoch = self._generation = 0
        self._is_granting = False
        self._denied_at = -math.inf

    def forget(self) -> None:
        self._leases.clear()
        self._epoch += 1

    def _follow_session(self) -> None:
        if self._generation != self._session.generation:
            self._generation = self._session.generation
            self.forget()

    def _find(self, ttl: int, started_at: float, now: float) -> int:
        slack = slack_of(ttl)
        return next((lease.id for lease in self._leases
                     if lease.ttl <= ttl + 2 * slack and lease.requested_at + lease.ttl >= started_at + ttl
                     and slack / 4 <= (lease.granted_at - now) + (lease.ttl - ttl) <= slack), 0)

    def _choose(self, call: Call, keys: Expiring, now: float) -> int:
        """Gives the keys leases. Returns the first TTL for which there is none, or 0 if the body is complete."""
        if keys.epoch != self._epoch:
            keys.epoch, keys.leases = self._epoch, []
        for _, ttl in keys.slots[len(keys.leases):]:
            lease = self._find(ttl, keys.started_at, now)
            if not lease:
                return ttl
            keys.leases.append(lease)
            if len(keys.leases) == len(keys.slots):
                call.body = keys.fill(call.body)
        return 0

    def prepare(self, call: Call, keys: Expiring, now: float) -> bool:
        """Returns whether the next call can be sent. Otherwise it has failed, or later writes must wait for it."""
        session = self._session
        self._follow_session()
        ttl = self._choose(call, keys, now)
        if ttl and not self._is_granting:
            self._is_granting, length = True, ttl + slack_of(ttl)
            body = (_wire.number(_pb.LEASE_GRANT_REQUEST_TTL, length)
                    + _wire.number(_pb.LEASE_GRANT_REQUEST_FIXED_DEADLINE, 1))
            session.call(Call("etcdserverpb.Lease/LeaseGrant", body,
                              functools.partial(self._granted, call, length, now), call.deadline,
                              is_repeatable=True), now)
        return not ttl

    def _granted(self, call: Call, ttl: int, requested_at: float, grant: Call, now: float) -> None:
        self._is_granting = False
        try:
            lease = _wire.Message(grant.answer).number(_pb.LEASE_GRANT_RESPONSE_ID)
        except _wire.Malformed:
            lease = 0
        if lease:
            self._follow_session()
            self._leases.appendleft(SharedLease(lease, ttl, requested_at, now))
        if call.expiring and call in self._session.calls.others:
            if lease:  # a slow callback could otherwise make every new lease too old
                self._choose(call, call.expiring, now)
            else:
                self._fail(call, grant.error or Error(Code.INTERNAL, "quoral: the response is malformed"), now)

    def _fail(self, call: Call, error: Error, now: float) -> None:
        self._session.calls.remove(call)
        self._session._fail(call, error.code, error.text, False, now)

    def retry(self, call: Call, text: str, now: float) -> bool:
        """Queues a refused call again if its lease may be the cause, and returns whether it did."""
        keys = call.expiring
        if not keys or keys.refusal or text not in (GONE_TEXT, DENIED_TEXT):
            return False
        if keys.epoch == self._epoch:
            if text == DENIED_TEXT:
                if now < self._denied_at + DENIAL_INTERVAL:
                    return False
                self._denied_at = now
            self.forget()
        keys.refusal = Error(Code.NOT_FOUND if text == GONE_TEXT else Code.PERMISSION_DENIED, text)
        self._session.calls.wait_again(call)
        return True
