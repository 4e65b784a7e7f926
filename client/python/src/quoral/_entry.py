"""Keeps one key in the store under its own lease, and restores either if it is lost. No I/O.

One request for the lease and one for the key may be in flight at once, so that neither delays the other. The key is
checked periodically, and written again if it is missing or has been overwritten.
"""

from __future__ import annotations

import enum
import math
from collections import deque
from typing import Deque

from ._call import backoff
from ._lease import RETRY_FIRST, RETRY_MAX, LeaseKeeper, LeaseState

CHECKS_PER_TTL = 3  # so that a lost key is restored within one TTL
LEASES = 8  # past lease IDs to remember, because a restored backup may hold the key under one of them
NOTHING, PUT, CHECK = range(3)


class EntryState(enum.IntEnum):
    """TAKEN means that another process holds the key under its own lease. The key is polled until it is free."""

    ABSENT = 0  # no value has been set yet
    PUTTING = 1
    THERE = 2
    TAKEN = 3
    REMOVING = 4
    REMOVED = 5


class Entry:
    """The owner sends the request that `next_request` returns, and reports its result."""

    def __init__(self, ttl: int):
        self.lease = LeaseKeeper(ttl)
        self.state = EntryState.ABSENT
        self.value = b""
        self.value_number = self.put_number = 0  # counts calls of `set`; its value at the last successful put
        self.put_lease = self.put_revision = 0
        self.seen_lease = 0  # the key's lease at the last put or read if it is one of `leases`, or else 0
        self.leases: Deque[int] = deque(maxlen=LEASES)  # those with which a put was sent
        self.check_at, self.pause = 0.0, ttl / CHECKS_PER_TTL
        self.pending = NOTHING
        self.pending_number = self.pending_lease = 0
        self.failures, self.retry_at = 0, 0.0
        self.again = 0  # how often the key was lost and had to be written again

    @property
    def is_removing(self) -> bool:
        return self.state >= EntryState.REMOVING

    @property
    def has_current_lease(self) -> bool:
        """Whether the last successful put has used the lease that is being renewed."""
        return self.put_lease != 0 and self.put_lease == self.lease.id

    def set(self, value: bytes) -> None:
        """Sets the value that the key should have."""
        if self.is_removing:
            return
        self.value, self.retry_at = value, 0.0
        self.value_number += 1
        if self.state != EntryState.TAKEN:
            self.state = EntryState.PUTTING

    def adopt(self, revision: int) -> None:
        """Records that another client has already stored the current value under our lease, so it is not put again."""
        self.put_number, self.put_revision = self.value_number, revision

    def remove(self, now: float) -> None:
        """Removes the key by revoking its lease."""
        if not self.is_removing:
            self.state = EntryState.REMOVING
            self.lease.release(now)
            self.step(now)

    def _due_kind(self, now: float) -> int:
        if self.pending:
            return NOTHING
        if self.state == EntryState.PUTTING:
            return PUT if self.lease.is_held else NOTHING
        is_there = self.state in (EntryState.THERE, EntryState.TAKEN)
        return CHECK if is_there and now >= self.check_at else NOTHING

    def next_request(self, now: float) -> int:
        kind = self._due_kind(now)
        if not kind or now < self.retry_at:
            return NOTHING
        self.pending, self.pending_number, self.pending_lease = kind, self.value_number, self.lease.id
        if kind == PUT and self.lease.id not in self.leases:  # a put may be applied although no response arrives
            self.leases.append(self.lease.id)
        return kind

    def _succeeded(self, now: float) -> None:
        self.pending, self.failures, self.retry_at, self.check_at = NOTHING, 0, 0.0, now + self.pause

    def put_done(self, now: float, revision: int) -> None:
        self._succeeded(now)
        self.put_number, self.put_revision = self.pending_number, revision
        self.put_lease = self.seen_lease = self.pending_lease
        self.step(now)

    def _put_again(self) -> None:
        self.state, self.put_number = EntryState.PUTTING, 0
        self.again += 1

    def checked(self, now: float, exists: bool, lease: int = 0, value: bytes = b"") -> None:
        """Handles the result of reading the key."""
        self._succeeded(now)
        is_ours = exists and lease == self.put_lease and self.has_current_lease and value == self.value
        is_anothers = exists and lease != 0 and lease not in self.leases
        self.seen_lease = 0 if is_anothers else lease
        if self.state == EntryState.THERE and is_anothers:
            self.state = EntryState.TAKEN
        elif self.state == EntryState.THERE and not is_ours:  # deleted, overwritten, or restored from a backup
            self._put_again()
        elif self.state == EntryState.TAKEN and not is_anothers:
            self._put_again()
        self.step(now)

    def failed(self, now: float, lease_is_gone: bool = False) -> None:
        """Handles a failed request. `lease_is_gone` means that a put failed because its lease does not exist."""
        is_of_this_lease = self.pending == PUT and self.pending_lease == self.lease.id
        self.pending = NOTHING
        self.retry_at = now + backoff(self.failures, RETRY_FIRST, RETRY_MAX)
        self.failures += 1
        if lease_is_gone and is_of_this_lease and not self.is_removing:
            self.lease.state = LeaseState.LOST
        self.step(now)

    def put_refused(self, now: float) -> None:
        """Handles a conditional put that found the key modified. The key is read before the next put."""
        self._succeeded(now)
        if self.state == EntryState.PUTTING:
            self.state = EntryState.THERE
        self.check_at = now
        self.step(now)

    def step(self, now: float) -> None:
        """Updates the state after time has passed or the lease has changed."""
        self.lease.step(now)
        if self.state == EntryState.REMOVING and self.lease.state == LeaseState.RELEASED:
            self.state = EntryState.REMOVED
        if self.is_removing:
            return
        if self.lease.state == LeaseState.LOST and not self.lease.pending:
            self.lease.restart()
            if self.state == EntryState.THERE:
                self._put_again()
        is_newest = self.put_number == self.value_number and self.value_number > 0
        if self.state == EntryState.PUTTING and is_newest and self.put_lease == self.lease.id:
            self.state = EntryState.THERE

    def deadline(self, now: float) -> float:
        if self.state == EntryState.ABSENT:
            return math.inf
        key_at = math.inf
        if self._due_kind(now):
            key_at = self.retry_at
        elif not self.pending and self.state in (EntryState.THERE, EntryState.TAKEN):
            key_at = max(self.check_at, self.retry_at)
        return min(key_at, self.lease.deadline(now))
