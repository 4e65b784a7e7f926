"""The state machine that waits for a lock and tracks whether it is still held (docs/guides/coordination.md). No I/O.

A waiter that loses its lease loses its place in the queue, and joins the queue again. Once acquired, a lock has one
fencing token, and is not acquired again if it is lost. The state is conservative: the lease shows whether the lock can
have expired, and the key is checked periodically because an operator may delete it. A change of history counts as a
lost lease, because a backup may hold the keys of several clients that have held the lock since.
"""

from __future__ import annotations

import enum
import functools
import math
from typing import Optional, Tuple

from . import _pb, _wire, operations
from ._call import Call, backoff
from ._lease import RETRY_FIRST, RETRY_MAX, LeaseKeeper, LeaseState
from ._native import interval, read_kv
from ._refusal import Refusal
from ._session import Session
from .errors import Error

CHECKS_PER_TTL = 3  # reads of the lock's key
MARGIN = 5  # the last 1/MARGIN of the TTL is left for the program to stop working
REQUEST_TIMEOUT = 5.0


class LockState(enum.IntEnum):
    """The state of a lock.

    WAITING: queued behind other clients, or waiting for the cluster. HELD: acquired. UNSURE: the lease could not be
    renewed, and the program has at most a fifth of the TTL left to stop working; the state returns to HELD after a
    renewal. LOST: another client may hold the lock, for example after a restore; this state is final.
    """

    WAITING = 0
    HELD = 1
    UNSURE = 2
    LOST = 3


class LockKeeper:
    """Acquires a lock through the election service, whose response includes the fencing token.

    That service uses the same wait queues as the lock service. `step` sends all requests.
    """

    def __init__(self, name: bytes, value: bytes, ttl: int, is_try: bool = False):
        self.name, self.value, self.ttl = name, value, ttl
        self.lease = LeaseKeeper(ttl)
        self.key, self.token = b"", 0  # set once the lock is acquired
        self.is_lost = False
        self.is_try, self.is_busy = is_try, False  # a try-lock never joins the queue, and gives up if that has a key
        self.is_blocked = False  # that key has no lease, so the lock would be busy forever
        self.call: Optional[Call] = None
        self._request_lease = 0
        self._failures, self._next_at = 0, 0.0
        self._refused = Refusal()

    def release(self, now: float) -> None:
        """Releases the lock. It is free for others once the lease's state is RELEASED."""
        self.lease.release(now)

    # ---- requests ----

    def step(self, session: Session, now: float) -> None:
        self.lease.abandon_if_history_changed(session, now)
        self.lease.step(now)
        if self.lease.state == LeaseState.LOST:
            self.is_lost = bool(self.key)
            if not self.key and not self.lease.is_releasing:
                self.lease.restart()
                self._next_at = 0.0
        is_claiming = self.call is not None and not self.key
        if is_claiming and (self.lease.is_releasing or self._request_lease != self.lease.id):
            self._cancel(session, now)  # cancel the claim before revoking its lease
        if self._needs_request() and now >= self._next_at:
            self._send_request(session, now)
        self.lease.send_due(session, now)

    def _needs_request(self) -> bool:
        return not (self.call or self.lease.is_releasing or self.is_lost) and self.lease.id != 0

    def _cancel(self, session: Session, now: float) -> None:
        call, self.call = self.call, None
        if call:
            session.cancel(call, now)

    def _send_request(self, session: Session, now: float) -> None:
        """Claims the lock, or checks its key if it is already held.

        A claim can be retried on any member, because the same lease keeps the same place in the queue. It requires a
        leader, because a partitioned member would never see the lock become free.
        """
        self._request_lease = self.lease.id
        done = functools.partial(self._done, session)
        if self.key:
            self.call = Call("etcdserverpb.KV/Range", interval(self.key, True), done, now + REQUEST_TIMEOUT,
                             is_repeatable=True, needs_leader=True)
        elif self.is_try:
            self.call = Call("etcdserverpb.KV/Txn", self._try().body, done, now + REQUEST_TIMEOUT, is_repeatable=True,
                             needs_leader=True)
        else:
            body = (_wire.delimited(_pb.CAMPAIGN_REQUEST_NAME, self.name)
                    + _wire.number(_pb.CAMPAIGN_REQUEST_LEASE, self.lease.id)
                    + _wire.delimited(_pb.CAMPAIGN_REQUEST_VALUE, self.value))
            self.call = Call("v3electionpb.Election/Campaign", body, done, is_repeatable=True, needs_leader=True)
        session.call(self.call, now)

    def _try(self) -> operations.Operation[operations.Outcome]:
        """Creates the lock's key if the queue is empty, and reads it. A retry finds the key of the first attempt."""
        own = b"%s/%x" % (self.name, self._request_lease)
        is_free = operations.key(self.name + b"/").missing
        is_free.body += _wire.delimited(_pb.COMPARE_RANGE_END, self.name + b"0")
        read = operations.get(own)
        return operations.txn([is_free], [operations.put(own, self.value, self._request_lease), read],
                              [operations.get_all(self.name + b"/", limit=1), read])

    def _done(self, session: Session, call: Call, now: float) -> None:
        if call is not self.call:
            return  # the call was cancelled
        self.call = None
        self._refused.note(call, session, now)
        try:
            if call.error:
                raise call.error
            if self.key:
                if read_created(call.answer) != self.token:
                    self.is_lost = True
                    self.release(now)
            elif self.is_try:
                first, own = self._try().read(call.answer).answers
                if own:
                    self.key, self.token = own.key, own.create_revision
                else:
                    self.is_blocked = not first[0].lease
                    self.is_busy = True
                    self.release(now)
            else:
                self.key, self.token = read_claim(call.answer)
            self._failures, self._next_at = 0, now + self.ttl / CHECKS_PER_TTL
        except (Error, ValueError, IndexError):  # an error, or a malformed response
            self._next_at = now + backoff(self._failures, RETRY_FIRST, RETRY_MAX)
            self._failures += 1
            self.lease.renew_at = 0.0  # renew now, to find out whether the lease has expired

    def drop(self, session: Session, now: float) -> None:
        """Cancels the pending requests, because the owner is being removed."""
        self._cancel(session, now)
        self.lease.drop(session, now)

    # ---- state ----

    @property
    def refusal(self) -> str:
        """The error message with which the server refuses the claim or its lease, or ""."""
        return self._refused.text or self.lease.refusal

    def final_refusal(self, since: float) -> Optional[Error]:
        """Returns the error with which the server has finally refused the claim or its lease after `since`, if any."""
        return next((each.error for each in (self._refused, self.lease.refused) if each.final_at > since), None)

    def _secure_until(self) -> float:
        """Returns the time by which the lease must be renewed for the state to remain HELD."""
        return self.lease.alive_until - self.ttl / MARGIN

    def state(self, now: float) -> LockState:
        if not self.key:
            return LockState.WAITING
        if self.is_lost:
            return LockState.LOST
        is_secure = self.lease.state == LeaseState.ALIVE and now < self._secure_until()
        return LockState.HELD if is_secure else LockState.UNSURE

    def token_at(self, now: float) -> int:
        """Returns the fencing token if the lock is certainly held at `now`, otherwise 0."""
        is_certain = (not self.is_lost and not self.lease.is_releasing and self.lease.state == LeaseState.ALIVE
                      and now < self.lease.alive_until)
        return self.token if is_certain else 0

    def deadline(self, now: float) -> float:
        return min(self.lease.deadline(now), self._next_at if self._needs_request() else math.inf,
                   self._secure_until() if self.state(now) == LockState.HELD else math.inf)


def read_claim(answer: bytes) -> Tuple[bytes, int]:
    """Returns the lock's key and fencing token from a CampaignResponse."""
    leader = _wire.Message(_wire.Message(answer).delimited(_pb.CAMPAIGN_RESPONSE_LEADER))
    if not leader.delimited(_pb.LEADER_KEY_KEY) or not leader.number(_pb.LEADER_KEY_REV):
        raise _wire.Malformed("the leader has no key")
    return leader.delimited(_pb.LEADER_KEY_KEY), leader.number(_pb.LEADER_KEY_REV)


def read_created(answer: bytes) -> int:
    """Returns the creation revision of the key in a RangeResponse, or 0 if the key does not exist."""
    found = _wire.Message(answer).all(_pb.RANGE_RESPONSE_KVS)
    return read_kv(found[0]).create_revision if found else 0
