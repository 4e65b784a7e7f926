"""Entry: one key that is kept in the store, under a lease of its own, whatever happens to either. Pure.

Two questions may be open at a time, since none may wait for the other: the lease's and the key's. The key is looked at
regularly, and put again when it is not there, or is not ours.
"""

from __future__ import annotations

import enum
import math
from collections import deque
from typing import Deque

from ._lease import LeaseKeeper, LeaseState

LOOKS = 3  # per TTL: who loses the key has it back within one
RETRY_FIRST, RETRY_MAX = 0.1, 1.0
LEASES = 8  # remembered: a restored backup may hold the key under one of them
NOTHING, PUT, LOOK = range(3)


class EntryState(enum.IntEnum):
    """TAKEN: another process holds the key under a lease of its own; it is looked at until that lets go."""

    ABSENT = 0  # there is no value yet
    PUTTING = 1
    THERE = 2
    TAKEN = 3
    REMOVING = 4
    REMOVED = 5


class Entry:
    """Its owner asks what `want` says, and tells how that ended."""

    def __init__(self, ttl: int):
        self.lease = LeaseKeeper(ttl)
        self.state = EntryState.ABSENT
        self.value = b""
        self.value_number = self.put_number = 0  # grows with each value; of the one that was put last
        self.put_lease = self.put_revision = 0
        self.leases: Deque[int] = deque(maxlen=LEASES)
        self.look_at, self.pause = 0.0, ttl / LOOKS
        self.asked = NOTHING
        self.asked_number = self.asked_lease = 0
        self.failures, self.retry_at = 0, 0.0
        self.again = 0  # how often it had been there and had to be put once more

    @property
    def is_going(self) -> bool:
        return self.state >= EntryState.REMOVING

    def set(self, value: bytes) -> None:
        """From now on the key has this value."""
        if self.is_going:
            return
        self.value, self.retry_at = value, 0.0
        self.value_number += 1
        if self.state != EntryState.TAKEN:
            self.state = EntryState.PUTTING

    def remove(self, now: float) -> None:
        """The key goes, with its lease."""
        if not self.is_going:
            self.state = EntryState.REMOVING
            self.lease.release(now)
            self.step(now)

    def _want(self, now: float) -> int:
        if self.asked:
            return NOTHING
        if self.state == EntryState.PUTTING:
            return PUT if self.lease.is_held else NOTHING
        is_there = self.state in (EntryState.THERE, EntryState.TAKEN)
        return LOOK if is_there and now >= self.look_at else NOTHING

    def want(self, now: float) -> int:
        want = self._want(now)
        if not want or now < self.retry_at:
            return NOTHING
        self.asked, self.asked_number, self.asked_lease = want, self.value_number, self.lease.id
        return want

    def _succeeded(self, now: float) -> None:
        self.asked, self.failures, self.retry_at, self.look_at = NOTHING, 0, 0.0, now + self.pause

    def put_done(self, now: float, revision: int) -> None:
        self._succeeded(now)
        self.put_number, self.put_revision = self.asked_number, revision
        if self.put_lease != self.asked_lease:
            self.put_lease = self.asked_lease
            self.leases.append(self.put_lease)
        self.step(now)

    def _put_again(self) -> None:
        self.state, self.put_number = EntryState.PUTTING, 0
        self.again += 1

    def looked(self, now: float, exists: bool, lease: int = 0, value: bytes = b"") -> None:
        """What was found."""
        self._succeeded(now)
        is_ours = exists and lease == self.put_lease and value == self.value
        is_anothers = exists and lease != 0 and lease not in self.leases
        if self.state == EntryState.THERE and is_anothers:
            self.state = EntryState.TAKEN
        elif self.state == EntryState.THERE and not is_ours:  # deleted, written over by hand, or of a restored backup
            self._put_again()
        elif self.state == EntryState.TAKEN and not is_anothers:
            self._put_again()
        self.step(now)

    def failed(self, now: float, lease_is_gone: bool = False) -> None:
        """`lease_is_gone`: the put was refused for that."""
        is_of_this_lease = self.asked == PUT and self.asked_lease == self.lease.id
        self.asked = NOTHING
        self.retry_at = now + min(RETRY_FIRST * (1 << min(self.failures, 4)), RETRY_MAX)
        self.failures += 1
        if lease_is_gone and is_of_this_lease and not self.is_going:
            self.lease.state = LeaseState.LOST
        self.step(now)

    def put_refused(self, now: float) -> None:
        """The key is not as it was put last: it is looked at before anything is put."""
        self._succeeded(now)
        if self.state == EntryState.PUTTING:
            self.state = EntryState.THERE
        self.look_at = now
        self.step(now)

    def step(self, now: float) -> None:
        """Time has passed, or something happened to the lease."""
        self.lease.step(now)
        if self.state == EntryState.REMOVING and self.lease.state == LeaseState.RELEASED:
            self.state = EntryState.REMOVED
        if self.is_going:
            return
        if self.lease.state == LeaseState.LOST and not self.lease.asked:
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
        if self._want(now):
            key_at = self.retry_at
        elif not self.asked and self.state in (EntryState.THERE, EntryState.TAKEN):
            key_at = max(self.look_at, self.retry_at)
        return min(key_at, self.lease.deadline(now))
