"""Reads the changes of a key or prefix into a bounded queue. No I/O. Keep it equal to libquoral's client_watch.c.

A reader has at most one call, on the request connection:

- Each session begins with a linearizable *Range*. It defines "now", and reveals a restore that kept the cluster's IDs.
- A *Watch* stream delivers the changes. Progress requests advance the position while nothing changes, so that a
  compaction of other keys' history cannot keep the reader from resuming.
- *Events* finishes a revision that was interrupted, which a Watch could only repeat from its beginning. It also follows
  a Watch that the member has canceled, because it reports the cause with a status code.

All calls share the session's flow control window, so a full queue cancels the call instead of leaving it unread.
"""

from __future__ import annotations

import math
from collections import deque
from typing import Callable, Deque, NamedTuple, Optional

from . import _native, _pb, _wire
from ._call import REPEAT_FIRST, REPEAT_MAX, Call, backoff
from ._feed import FAILOVER_PAUSE, REQUEST_TIMEOUT, UNHEALTHY_TEXT, Pages, events_request
from ._native import SUB_MAX, Position
from ._refusal import Refusal
from ._session import Session
from .errors import Code, Error
from .model import Change

QUEUE_BYTES_MAX = 8 << 20  # the response that exceeds it is still accepted
RESUME_DIVISOR = 4  # a full queue resumes at this fraction of its limit
CHANGE_BYTES = 256  # counted for each change, in addition to its key and values
HISTORY_TEXT = "quoral: the cluster's history was restored or replaced; read the keys again and start a new watch"
COMPACTED_TEXT = "quoral: revision %d has been compacted; read the keys again and start a new watch"


class Queued(NamedTuple):
    change: Change
    offset: int  # the total size of all earlier changes, so that taking one is a single atomic step


class ChangeReader:
    """The owner calls `step` after any input, after `take` and at `deadline`. Other threads may call `take`."""

    def __init__(self, session: Session, key: bytes, exact: bool, revision: int, previous: bool,
                 bytes_max: int = QUEUE_BYTES_MAX):
        self.session, self.key, self.exact, self.previous, self.bytes_max = session, key, exact, previous, bytes_max
        self.queue: Deque[Queued] = deque()
        self.total_bytes = 0
        self.next = revision  # the first revision that is not complete; 0 until "now" is known
        self.received = 0  # changes of `next` that have been queued
        self.fetched, self.sub = 0, -1  # those of them that Events has returned, and the position of the last
        self.confirmed = 0  # the highest revision that is known to exist
        self.history_changes = session.history_changes
        self.generation = session.generation
        self.first_write = session.calls_given + 1  # the lowest number that a later call of the program can have
        self.served_by = 0  # the member that last sent a change
        self.call: Optional[Call] = None
        self.is_verified = False  # the Range of this session has succeeded
        self.is_watching = False  # the member has created the current call's watcher
        self.is_started = self.is_full = self.should_fetch = False
        self.due_at = 0.0  # when to retry, or to request progress
        self.failures = 0  # consecutive
        self.leave_at = math.inf  # a failure after this time causes a failover
        self.refusal = Refusal()
        self.error: Optional[Error] = None  # final; it follows the queued changes

    # ---- the queue ----

    @property
    def revision(self) -> int:
        """All changes up to and including this revision have been taken."""
        return max(0, (self.queue[0].change.revision if self.queue else self.next) - 1)

    @property
    def has_change(self) -> bool:
        """The newest change of an incomplete revision is withheld, so that `revision` advances with the last one."""
        return len(self.queue) > (self.received > 0)

    @property
    def size(self) -> int:
        return self.total_bytes - self.queue[0].offset if self.queue else 0

    @property
    def may_resume(self) -> bool:
        return self.is_full and (self.size <= self.bytes_max // RESUME_DIVISOR or not self.has_change)

    def take(self) -> Optional[Change]:
        return self.queue.popleft().change if self.has_change else None

    def discard(self) -> None:
        """Drops the queued changes. `revision` keeps its value."""
        if self.queue:
            self.next, self.received = self.queue[0].change.revision, 0
            self.queue.clear()

    def _complete(self, revision: int) -> None:
        """Records that all changes up to and including `revision` have arrived."""
        self.confirmed = max(self.confirmed, revision)
        if revision >= self.next:
            self.next, self.received, self.fetched, self.sub = revision + 1, 0, 0, -1

    def _add(self, event: _native.Change) -> None:
        kv, previous = event.kv, event.previous
        self._complete(kv.mod_revision - 1)
        self.confirmed, self.received = max(self.confirmed, kv.mod_revision), self.received + 1
        self.served_by = self.session.member.member_id if self.session.member else 0
        change = Change(kv.key, None if event.is_delete else kv, previous, kv.mod_revision, 0, False)
        self.queue.append(Queued(change, self.total_bytes))
        self.total_bytes += CHANGE_BYTES + sum(len(one.key) + len(one.value) for one in (kv, previous) if one)

    # ---- outcomes ----

    def stop(self, now: float) -> None:
        """Cancels the call, whose outcome is then ignored."""
        call, self.call, self.is_watching, self.due_at = self.call, None, False, now
        if call:
            self.session.cancel(call, now)

    def _end(self, error: Error, now: float) -> None:
        self.error = error
        self.stop(now)

    def _lose_history(self, now: float) -> None:
        self.discard()
        self._end(Error(Code.ABORTED, HISTORY_TEXT), now)

    def _retry(self, now: float) -> None:
        self.stop(now)
        self.due_at = now + backoff(self.failures, REPEAT_FIRST, REPEAT_MAX)
        self.failures += 1

    def _on_failure(self, error: Error, now: float) -> None:
        member = self.session.member
        if error.code == Code.OUT_OF_RANGE:
            self._end(Error(error.code, COMPACTED_TEXT % self.next), now)
        elif self.refusal.error and self.refusal.final_at == now:
            self._end(self.refusal.error, now)
        elif error.text == UNHEALTHY_TEXT and member and member.member_id == self.served_by:
            self._lose_history(now)  # the member has diverged, so what it has sent may not be the cluster's history
        else:
            self._retry(now)
            if error.code in (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED):
                self._on_outage(now)

    def _on_outage(self, now: float) -> None:
        """Fails over if the member keeps failing for longer than an election takes."""
        if now >= self.leave_at:
            self.session.leave(now)
        if now >= self.leave_at or self.leave_at == math.inf:
            self.leave_at = now + FAILOVER_PAUSE
        if not self.next:
            self.due_at = now  # the session has paused already, and no write may slip through between two attempts

    def _on_progress(self, now: float) -> None:
        self.failures, self.leave_at = 0, math.inf
        if self.size >= self.bytes_max and self.has_change:
            self.is_full = True
            self.stop(now)

    # ---- calls ----

    def _send(self, call: Call, now: float) -> None:
        self.call, self.due_at = call, math.inf
        self.session.call(call, now)

    def _handler(self, on_success: Callable[[Call, float], None]) -> Callable[[Call, float], None]:
        def on_done(call: Call, now: float) -> None:
            self._follow_session(now)
            if call is not self.call:
                return
            self.stop(now)
            self.refusal.note(call, self.session, now)
            if call.error:
                self._on_failure(call.error, now)
            else:
                on_success(call, now)

        return on_done

    def _verify(self, now: float) -> None:
        """Counts the first key, since the user may not be allowed to read any other.

        The program's later writes wait until "now" is known, so that the watch includes them.
        """
        body = (_wire.delimited(_pb.RANGE_REQUEST_KEY, self.key or b"\0")
                + _wire.number(_pb.RANGE_REQUEST_COUNT_ONLY, True))
        self._send(Call("etcdserverpb.KV/Range", body, self._handler(self._on_revision), now + REQUEST_TIMEOUT,
                        is_repeatable=True, is_barrier=not self.next, holds_from=self.first_write), now)

    def _on_revision(self, call: Call, now: float) -> None:
        pages = Pages()
        pages.read(call.answer)
        if pages.is_malformed or not pages.revision:
            self._retry(now)
        elif pages.revision < self.confirmed:
            self._lose_history(now)
        else:
            self.is_verified, self.confirmed, self.next = True, pages.revision, self.next or pages.revision + 1

    def _watch(self, now: float) -> None:
        create = (_native.interval(self.key, self.exact)
                  + _wire.number(_pb.WATCH_CREATE_REQUEST_START_REVISION, self.next)
                  + _wire.number(_pb.WATCH_CREATE_REQUEST_PREV_KV, self.previous)
                  + _wire.number(_pb.WATCH_CREATE_REQUEST_FRAGMENT, True))
        self._send(Call("etcdserverpb.Watch/Watch", _wire.delimited(_pb.WATCH_REQUEST_CREATE_REQUEST, create),
                        self._handler(lambda call, now: self._retry(now)), needs_leader=True,
                        on_message=self._on_response, is_for_cache=True, stays_open=True), now)

    def _on_response(self, body: bytes, now: float) -> None:
        """Handles a WatchResponse."""
        try:
            read = _wire.Message(body)
            revision = _wire.Message(read.delimited(_pb.WATCH_RESPONSE_HEADER)).number(_pb.RESPONSE_HEADER_REVISION)
            events = [_native.read_change(event) for event in read.all(_pb.WATCH_RESPONSE_EVENTS)]
        except _wire.Malformed:
            return self._retry(now)
        is_created = read.number(_pb.WATCH_RESPONSE_CREATED)
        # The session repeats a call after a new login, with its old start revision.
        if read.number(_pb.WATCH_RESPONSE_CANCELED) or (is_created and self.is_watching):
            self.should_fetch = True
            return self._retry(now)
        if is_created:
            self.is_watching = self.is_started = True
            self.refusal, self.due_at = Refusal(), now
            return
        for event in events:
            self._add(event)
        if not read.number(_pb.WATCH_RESPONSE_FRAGMENT):
            self._complete(events[-1].kv.mod_revision if events else revision)
        self._on_progress(now)

    def _fetch(self, now: float) -> None:
        pages = Pages(on_event=self._on_fetched)

        def on_page(body: bytes, now: float) -> None:
            call.deadline = now + REQUEST_TIMEOUT
            total_bytes = self.total_bytes
            pages.read(body)
            if pages.is_malformed:
                return self._retry(now)
            self._complete(pages.complete)
            if self.total_bytes != total_bytes:
                self._on_progress(now)

        def on_success(call: Call, now: float) -> None:
            self.is_started = True

        # Events is silent while it searches history, so it could time out on a long one, which is left to a Watch.
        self.should_fetch, through = False, (self.next, SUB_MAX) if self.received else None
        after = (self.next, self.sub) if self.fetched else (self.next - 1, SUB_MAX)
        body = events_request(_native.subscription(self.key, self.exact, self.previous), after, through, 0)
        call = Call("quoral.Native/Events", body, self._handler(on_success), now + REQUEST_TIMEOUT, needs_leader=True,
                    moves_deadline=True, on_message=on_page, is_for_cache=True)
        self._send(call, now)

    def _on_fetched(self, position: Position, event: _native.Change) -> None:
        """A Watch gives no positions, so the changes that it has delivered are skipped by their number."""
        if position <= (self.next, self.sub):
            return
        if position[0] > self.next or self.fetched == self.received:
            self._add(event)
        self.fetched, self.sub = self.fetched + 1, position[1]

    # ---- timers ----

    def _follow_session(self, now: float) -> None:
        session = self.session
        if self.history_changes != session.history_changes:
            self.history_changes = session.history_changes
            if self.next:
                self._lose_history(now)
        if self.generation != session.generation:
            self.generation, self.is_verified, self.leave_at = session.generation, False, math.inf
        # A session that fails over would wait for a stream, as it does for writes.
        if self.call and self.call.on_message and (not self.is_verified or session.moving_until is not None):
            self.stop(now)

    def step(self, now: float) -> None:
        self._follow_session(now)
        if self.may_resume:
            self.is_full = False
        member = self.session.member
        if now < self.deadline():
            return
        if self.call and member:
            self.due_at = now + member.progress
            self.session.request_progress(self.call)
        elif not self.is_verified:
            self._verify(now)
        elif self.received or self.should_fetch:
            self._fetch(now)
        else:
            self._watch(now)

    def deadline(self) -> float:
        is_leaving = self.is_verified and self.session.moving_until is not None
        return math.inf if self.error or self.is_full or is_leaving else self.due_at
