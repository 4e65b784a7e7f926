"""Follow: an instance that follows keys, and says how far it is (docs/services.md, "Who has applied a change"). Pure.

ABSENT -key put, in revision K-> APPEARED -all is applied up to K-> CAUGHT_UP. Whenever the key appears, again or for
the first time, it does so with a value that nobody chooses. So whoever looks for instances after a change finds this
one, or it comes later and begins behind that change. The value of one that has caught up replaces only what this
instance has put itself: a late one must not bring back a key that was gone.
"""

from __future__ import annotations

import math
from typing import Optional

from . import _wire
from ._call import Call
from ._entry import Entry
from ._session import Session
from .errors import Code

QUESTION = 5.0
GAP = 0.25  # between two reports with news, and before a failed one is repeated
REPORTS = 3  # per TTL, as often as the lease is renewed,
PAUSE_MAX = 10.0  # and not less often: so long a member that was restarted knows nothing
ABSENT, APPEARED, CAUGHT_UP = range(3)


class Follow:
    """Embedded in a registration."""

    def __init__(self, ttl: int):
        self.beginning: Optional[bytes] = None  # the value to appear with; None: it follows nothing
        self.value: Optional[bytes] = None  # the program's, for when it has caught up
        self.state = ABSENT
        self.appeared = self.lease = self.again = 0  # in this revision, under this lease, after so many losses
        self.applied = 0  # up to here nothing is left to do
        self.changed = 0  # the last change of what it follows: to be reported soon
        self.reported = 0  # 0: nothing, for this lease
        self.pause = min(ttl / REPORTS, PAUSE_MAX)
        self.report_at = self.soon_at = 0.0  # when one is due, whatever it says; when one with news may go
        self.call: Optional[Call] = None

    # ---- the value ----

    def set(self, entry: Entry, value: bytes) -> None:
        """The program's value from now on."""
        if self.beginning is None:
            entry.set(value)
        else:
            self.value = value
            self._give(entry)

    def _give(self, entry: Entry) -> None:
        value = self.value if self.state == CAUGHT_UP else self.beginning
        if value is not None and (value != entry.value or not entry.value_number):
            entry.set(value)

    def mind(self, entry: Entry) -> None:
        """Before the key is asked for: gives the entry the value that it may have now."""
        if self.value is None:
            return
        if (entry.lease.id, entry.again) != (self.lease, self.again):
            self.state = ABSENT
        if self.state == APPEARED and self.applied >= self.appeared:
            self.state, self.report_at = CAUGHT_UP, 0.0
        self._give(entry)

    @property
    def replaces(self) -> bool:
        """Has the next put to replace what was put last, and nothing else?"""
        return self.state == CAUGHT_UP

    @property
    def is_ahead(self) -> bool:
        """It follows nothing, or has caught up."""
        return self.beginning is None or self.state == CAUGHT_UP

    def put_done(self, entry: Entry) -> None:
        if self.beginning is not None and self.state == ABSENT:
            self.state, self.appeared = APPEARED, entry.put_revision
            self.lease, self.again, self.reported = entry.put_lease, entry.again, 0
        elif self.lease != entry.put_lease:  # it drains, and has lost the one before
            self.lease, self.reported, self.report_at = entry.put_lease, 0, 0.0

    # ---- reports ----

    def _due(self, entry: Entry) -> float:
        """Only who holds the lease of its key reports."""
        if self.state != CAUGHT_UP or self.call or entry.lease.id != self.lease or entry.is_going:
            return math.inf
        has_news = self.applied >= self.changed > self.reported
        return min(self.soon_at, self.report_at) if has_news else self.report_at

    def report(self, entry: Entry, session: Session, now: float) -> None:
        """If it is time."""
        if now < self._due(entry):
            return
        self.reported, self.report_at = self.applied, now + self.pause
        body = _wire.number(1, self.lease) + _wire.number(2, self.applied)
        self.call = Call("quoral.Native/Report", body, self._on_done, now + QUESTION, is_repeatable=True)
        session.call(self.call, now)

    def _on_done(self, call: Call, now: float) -> None:
        """What is refused, as by a member of an earlier version, is tried again as often as a lease is renewed."""
        self.call = None
        is_refused = call.code not in (Code.OK, Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED)
        self.soon_at = self.report_at if is_refused else now + GAP
        if call.error:
            self.reported, self.report_at = 0, self.soon_at

    def deadline(self, entry: Entry) -> float:
        return self._due(entry)
