"""The state machine that keeps one lease alive. No I/O.

The state is conservative. A lease lives for at least its TTL after the server granted or renewed it, which cannot have
been before the request was sent. So it is certainly alive until `alive_until`, and UNSURE from then until the server
responds.

A lease that its owner has given up must still be revoked: a new leader gives every lease a full TTL, and a restored
cluster may have it again. The session owns such revocations (`revoke_abandoned`), so they outlive the owner.
"""

from __future__ import annotations

import enum
import math
from typing import List, Optional, Tuple

from . import _pb, _stall, _wire
from ._call import Call, backoff
from ._log import logger
from ._refusal import Refusal
from ._session import Session
from .errors import Code

RENEWALS = 3  # per TTL, so two may fail
RETRY_FIRST, RETRY_MAX = 0.1, 1.0
REQUEST_TIMEOUT = 5.0  # a slower renewal is useless for short leases, and is retried anyway
TTL_MAX = 9000000
NOTHING, GRANT, KEEP_ALIVE, REVOKE = range(4)


class LeaseState(enum.IntEnum):
    """The state of a lease.

    PENDING: not granted yet. ALIVE: it cannot have expired yet. UNSURE: it may be gone, because it was not renewed
    within its TTL or since a restore. LOST: the server no longer has it. RELEASED: it was closed. A lease that is
    closed while the cluster is unavailable is revoked when the cluster is back.
    """

    PENDING = 0
    ALIVE = 1
    UNSURE = 2
    LOST = 3
    RELEASED = 4


def revoke_abandoned(session: Session, lease: int, now: float) -> None:
    """Revokes a lease as soon as the cluster is available, and before any write of the program that is still unsent.

    Such a write may be guarded by a key of this lease. The calls cannot pile up: each needs a lease that was granted,
    and the server that grants leases also answers them.
    """
    if lease:
        session.call(Call("etcdserverpb.Lease/LeaseRevoke", _wire.number(_pb.LEASE_REVOKE_REQUEST_ID, lease),
                          lambda call, now: None, is_repeatable=True, needs_leader=True, is_barrier=True), now)


class LeaseKeeper:
    """Grants, renews and revokes one lease. The owner calls `step` and `send_due` at `deadline`.

    If the lease stands for a claim, such as a lock, the owner calls `abandon_if_history_changed` first.
    """

    def __init__(self, ttl: int):
        self.ttl = ttl
        self.call: Optional[Call] = None
        self.refused = Refusal()
        self.is_releasing = False
        self.id = self.previous_id = 0
        self._retired: Tuple[int, ...] = ()  # leases that are still to be revoked
        self.is_overdue = False  # `release` has stopped waiting, and `send_due` must pass the revocation on
        self.history_changes = 0  # the session's, as last seen
        self._stalls = _stall.Stalls()  # the session's, from the first request on
        self._stall = 0.0  # the length of the stall that has let the lease run out; `restart` keeps it
        self.restart()

    def restart(self) -> None:
        """Starts over with a new lease, which will have a different ID."""
        self.state, self.id, self.previous_id = LeaseState.PENDING, 0, self.id or self.previous_id
        self.alive_until = self.renew_at = self.retry_at = self.give_up_at = 0.0
        self.pending, self.sent_at = NOTHING, 0.0
        self.failures = 0

    @property
    def is_held(self) -> bool:
        return self.state in (LeaseState.ALIVE, LeaseState.UNSURE)

    @property
    def refusal(self) -> str:
        """Why the server refused the last request, or ""."""
        return self.refused.text

    def log_stall(self, what: str) -> None:
        """Called once `what` is known to be lost. If a stall of this process was the cause, logs that, once."""
        stall, self._stall = self._stall, 0.0
        if stall:
            logger.warning("%s has expired because %s; avoid such stalls, or raise the TTL of %d s", what,
                           _stall.describe(stall), self.ttl)

    def release(self, now: float) -> None:
        """Stops renewing the lease. The state becomes RELEASED once it is revoked, or its TTL has passed."""
        self.is_releasing, self.retry_at, self.give_up_at = True, 0.0, max(now, self.alive_until)
        if self.state == LeaseState.LOST or (not self.id and not self.pending):
            self.state = LeaseState.RELEASED

    def _due_kind(self, now: float) -> int:
        if self.pending:
            return NOTHING
        if self.state == LeaseState.PENDING:
            return NOTHING if self.is_releasing else GRANT
        if not self.is_held:
            return NOTHING
        if self.is_releasing:
            return REVOKE
        return KEEP_ALIVE if now >= self.renew_at else NOTHING

    # ---- changes of history ----

    def _has_history_changed(self, session: Session) -> bool:
        seen, self.history_changes = self.history_changes, session.history_changes
        if seen != self.history_changes:
            self._stall = 0.0  # the restore is the cause of a loss
        return seen != self.history_changes

    def abandon_if_history_changed(self, session: Session, now: float) -> bool:
        """Returns whether the history has changed since the last call. If so, the lease is lost, and is revoked."""
        has_changed = self.retire_if_history_changed(session, now)
        self.revoke_retired(session, now)
        return has_changed

    def retire_if_history_changed(self, session: Session, now: float) -> bool:
        """Like `abandon_if_history_changed`, but the owner calls `revoke_retired` after it has moved its key.

        A lost lease and the previous one are retired too, because the last history may have been an empty cluster that
        preceded the restored one.
        """
        if not self._has_history_changed(session):
            return False
        self._retired = (self.previous_id, self.id)
        if self.id:
            self.drop(session, now)
            self.state = LeaseState.RELEASED if self.is_releasing else LeaseState.LOST
        return True

    def revoke_retired(self, session: Session, now: float) -> None:
        retired, self._retired = self._retired, ()
        for lease in retired:
            revoke_abandoned(session, lease, now)

    # ---- requests ----

    def send_due(self, session: Session, now: float) -> None:
        # An owner that has not abandoned the lease keeps data under it. A renewal tells whether it still exists.
        if self._has_history_changed(session) and self.is_held:
            self.state, self.alive_until, self.renew_at, self.retry_at = LeaseState.UNSURE, 0.0, 0.0, 0.0
        if self.is_overdue:
            self.is_overdue = False
            self.drop(session, now)
            revoke_abandoned(session, self.id, now)
        kind = self._due_kind(now)
        if not kind or now < self.retry_at:
            return
        self.pending, self.sent_at, self._stalls = kind, now, session.stalls
        method, body = {GRANT: ("LeaseGrant", _wire.number(_pb.LEASE_GRANT_REQUEST_TTL, self.ttl)),
                        KEEP_ALIVE: ("LeaseKeepAlive", _wire.number(_pb.LEASE_KEEP_ALIVE_REQUEST_ID, self.id)),
                        REVOKE: ("LeaseRevoke", _wire.number(_pb.LEASE_REVOKE_REQUEST_ID, self.id))}[kind]
        answers: List[bytes] = []

        def on_done(call: Call, now: float) -> None:
            self.call = None
            self.refused.note(call, session, now)
            if call.error:
                self._failed(now, call.code)
            elif kind == REVOKE:
                self._answered(now, 0, 0)
            else:  # a renewal is a streaming call, so its response arrives before the end of the call
                self._read(answers[-1] if answers else call.answer, now)

        # Repeatable calls are sent even while a failover waits for writes.
        self.call = Call("etcdserverpb.Lease/" + method, body, on_done, now + REQUEST_TIMEOUT,
                         is_repeatable=kind == KEEP_ALIVE, on_message=lambda body, now: answers.append(body))
        session.call(self.call, now)

    def _read(self, body: bytes, now: float) -> None:
        """Handles a LeaseGrantResponse or a LeaseKeepAliveResponse, which have the same field numbers."""
        try:
            read = _wire.Message(body)
            lease = _wire.signed(read.number(_pb.LEASE_GRANT_RESPONSE_ID))
            ttl = _wire.signed(read.number(_pb.LEASE_GRANT_RESPONSE_TTL))
        except _wire.Malformed:
            lease = ttl = 0
        if lease and (ttl > 0 or self.pending != GRANT):
            self._answered(now, lease, ttl)
        else:
            self._failed(now, Code.INTERNAL)

    def _answered(self, now: float, lease: int, ttl: int) -> None:
        pending, self.pending, self.failures, self.retry_at = self.pending, NOTHING, 0, 0.0
        if pending == REVOKE:
            self.state = LeaseState.RELEASED
        elif pending == NOTHING or self.state == LeaseState.RELEASED:
            return
        elif ttl <= 0:
            self.state = LeaseState.RELEASED if self.is_releasing else LeaseState.LOST
        else:
            self.id, self.state = lease, LeaseState.ALIVE
            self.alive_until = self.give_up_at = self.sent_at + ttl
            self.renew_at = self.sent_at + ttl / RENEWALS
        self.step(now)

    def _failed(self, now: float, code: Code) -> None:
        if code == Code.NOT_FOUND and self.pending != GRANT:
            self._answered(now, self.id, 0)
            return
        self.pending = NOTHING
        self.retry_at = now + backoff(self.failures, RETRY_FIRST, RETRY_MAX)
        self.failures += 1
        if self.is_releasing and self.state == LeaseState.PENDING:
            self.state = LeaseState.RELEASED  # a lease that was granted anyway will expire
        self.step(now)

    # ---- timers ----

    def step(self, now: float) -> None:
        self._stalls.step(now)
        if self.state == LeaseState.ALIVE and now < self.alive_until:
            self._stall = 0.0
        elif self.state == LeaseState.ALIVE:
            self._stall = self._stalls.covering(self.alive_until, self.ttl - self.ttl / RENEWALS) or self._stall
            self.state = LeaseState.UNSURE
        if self.is_releasing and self.is_held and now > self.give_up_at:
            self.state, self.is_overdue = LeaseState.RELEASED, True

    def deadline(self, now: float) -> float:
        times = [math.inf]
        if self._due_kind(now):
            times.append(self.retry_at)
        elif self.is_held and not self.pending:
            times.append(self.renew_at)
        if self.state == LeaseState.ALIVE:
            times.append(self.alive_until)
        if self.is_releasing and self.is_held:
            times.append(self.give_up_at + 0.001)
        return min(times)

    def drop(self, session: Session, now: float) -> None:
        """Cancels the pending request."""
        if self.call:
            session.cancel(self.call, now)
