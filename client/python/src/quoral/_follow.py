"""Reports which revision of its followed keys an instance has applied (docs/guides/subscribe.md). No I/O.

The state goes from ABSENT to APPEARED when the key is written in revision K, and to CAUGHT_UP when everything up to K
is applied. The key is always created as unready, also after it was lost. So a client that lists the instances after a
change either finds this one, or this one registers later and starts from a state that includes the change. Once caught
up, the instance writes only if the key is unchanged since its last put, so that a delayed put cannot recreate a deleted
key.
"""

from __future__ import annotations

import math
from typing import Optional

from . import _pb, _wire
from ._call import Call
from ._entry import Entry
from ._session import Session
from .errors import Code

REQUEST_TIMEOUT = 5.0
GAP = 0.25  # minimum seconds between reports of new changes, and before retrying a failed report
REPORTS = 3  # per TTL, as often as the lease is renewed
PAUSE_MAX = 10.0  # the longest report interval, which bounds how long a restarted member lacks the report
ABSENT, APPEARED, CAUGHT_UP = range(3)


class Follow:
    """The part of a Registration that handles followed keys."""

    def __init__(self, ttl: int):
        self.initial_value: Optional[bytes] = None  # the initial, unready value; None if no keys are followed
        self.value: Optional[bytes] = None  # the program's value, written once the instance has caught up
        self.state = ABSENT
        self.appeared = self.lease = self.again = 0  # the key's revision, lease and loss count when it appeared
        self.applied = 0  # everything up to this revision is applied
        self.changed = 0  # revision of the last change to the followed keys, which is reported promptly
        self.reported = 0  # 0 if nothing has been reported under this lease
        self.pause = min(ttl / REPORTS, PAUSE_MAX)
        self.report_at = self.soon_at = 0.0  # when the periodic report is due; the earliest time to report a change
        self.call: Optional[Call] = None

    # ---- the value ----

    def set(self, entry: Entry, value: bytes) -> None:
        """Sets the program's value."""
        if self.initial_value is None:
            entry.set(value)
        else:
            self.value = value
            self._set_entry_value(entry)

    def _set_entry_value(self, entry: Entry) -> None:
        value = self.value if self.state == CAUGHT_UP else self.initial_value
        if value is not None and (value != entry.value or not entry.value_number):
            entry.set(value)

    def update_value(self, entry: Entry) -> None:
        """Gives the entry the value that the current state allows. Call it before `Entry.next_request`."""
        if self.value is None:
            return
        if (entry.lease.id, entry.again) != (self.lease, self.again):
            self.state = ABSENT
        if self.state == APPEARED and self.applied >= self.appeared:
            self.state, self.report_at = CAUGHT_UP, 0.0
        self._set_entry_value(entry)

    @property
    def replaces(self) -> bool:
        """Whether the next put must be conditional on the key being unchanged since the last put."""
        return self.state == CAUGHT_UP

    @property
    def is_caught_up(self) -> bool:
        """Whether the instance has caught up, or follows no keys."""
        return self.initial_value is None or self.state == CAUGHT_UP

    def put_done(self, entry: Entry) -> None:
        if self.initial_value is not None and self.state == ABSENT:
            self.state, self.appeared = APPEARED, entry.put_revision
            self.lease, self.again, self.reported = entry.put_lease, entry.again, 0
        elif self.lease != entry.put_lease:  # the instance lost its previous lease while draining
            self.lease, self.reported, self.report_at = entry.put_lease, 0, 0.0

    # ---- reports ----

    def _due(self, entry: Entry) -> float:
        """Returns when the next report is due. An instance reports only while it holds its key's lease."""
        if self.state != CAUGHT_UP or self.call or entry.lease.id != self.lease or entry.is_removing:
            return math.inf
        has_change = self.applied >= self.changed > self.reported
        return min(self.soon_at, self.report_at) if has_change else self.report_at

    def report(self, entry: Entry, session: Session, now: float) -> None:
        """Sends a report if one is due."""
        if now < self._due(entry):
            return
        self.reported, self.report_at = self.applied, now + self.pause
        body = (_wire.number(_pb.NATIVE_REPORT_REQUEST_LEASE, self.lease)
                + _wire.number(_pb.NATIVE_REPORT_REQUEST_REVISION, self.applied))
        self.call = Call("quoral.Native/Report", body, self._on_done, now + REQUEST_TIMEOUT, is_repeatable=True)
        session.call(self.call, now)

    def _on_done(self, call: Call, now: float) -> None:
        """Schedules the next report. A rejected one is retried only at the periodic interval."""
        self.call = None
        is_refused = call.code not in (Code.OK, Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED)
        self.soon_at = self.report_at if is_refused else now + GAP
        if call.error:
            self.reported, self.report_at = 0, self.soon_at

    def deadline(self, entry: Entry) -> float:
        return self._due(entry)
