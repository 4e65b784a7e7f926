"""Cache: a prefix, or one key, as a map that equals the store at a revision. Pure. docs/protocol.md has the rule,
"The rule for caches"; in short:

1. `position` is the place in the subscription's history up to which every event is here. An event whose previous
   position is at or below it continues; one whose own is, is a repetition.
2. Anything else is a hole: what is missing is asked for, or a snapshot when the server does not have it any more.
3. Events become visible with the last one of their revision, all together.
4. A mark says where the subscription's last event is. When that is here, the map equals the store at the
   mark's revision.
5. The revision never goes back, unless the cluster is another one, or a linearizable read proves that its history did.
"""

from __future__ import annotations

import math
from collections import deque
from typing import Deque, Dict, List, NamedTuple, Optional

from ._native import SUB_MAX, Change, Mark, Position
from .model import KeyValue

SILENT_INTERVALS = 3  # without a mark: stale, and the member is not to be relied on
RETRY_FIRST, RETRY_MAX = 0.05, 2.0  # after a question that failed; doubles
FAILURES_RESTLESS = 4  # in a row: another member may know more
QUEUE_MAX, QUEUE_BYTES_MAX = 20000, 32 << 20  # events held while one is missing; what is above is asked for again
NOTHING, SNAPSHOT, EVENTS, REVISION = range(4)  # what a cache may want
IS_EVENT, IS_MARK, IS_COMPLETE = range(3)


class Want(NamedTuple):
    """A question to a member. SNAPSHOT and REVISION are linearizable reads."""

    kind: int = NOTHING
    min_revision: int = 0  # a snapshot below it proves that the history went back
    after: Position = (0, 0)
    through: Position = (0, 0)


class Entry(NamedTuple):
    """An event, a mark, or the end of a repair, in a queue."""

    kind: int
    position: Position  # of a mark: that of the subscription's last event
    previous: Position = (0, 0)
    is_last: bool = False  # of its revision, for this subscription
    change: Optional[Change] = None  # None: it was too large to be published
    revision: int = 0  # of a mark
    arrived: float = 0.0
    is_leaderless: bool = False


class Changes(NamedTuple):
    """What is different in the next revision, possibly nothing but that."""

    revision: int
    items: List[Change]
    time_ms: int = 0
    is_compared: bool = False  # with a snapshot: what happened between is not known
    reset: bool = False


class Queue:
    """Events in order, with their octets counted."""

    def __init__(self) -> None:
        self.entries: Deque[Entry] = deque()
        self.bytes = 0

    @staticmethod
    def size_of(entry: Entry) -> int:
        return len(entry.change.kv.key) + len(entry.change.kv.value) if entry.change else 0

    def push(self, entry: Entry) -> None:
        self.entries.append(entry)
        self.bytes += self.size_of(entry)

    def pop(self) -> Entry:
        entry = self.entries.popleft()
        self.bytes -= self.size_of(entry)
        return entry

    def clear(self) -> None:
        self.entries.clear()
        self.bytes = 0


class Counts:
    """What has happened to a cache so far."""

    def __init__(self) -> None:
        self.snapshots = 0  # taken
        self.resets = 0  # among them, of another history
        self.repairs = 0  # holes filled from the history
        self.events = 0  # that changed the map
        self.unanswered = 0  # questions that a member did not answer in time


def end_of(revision: int) -> Position:
    return (revision, SUB_MAX)


class Cache:
    """The owner says what comes in, calls `advance` until it is None, and asks what `want` says."""

    def __init__(self, key: bytes, exact: bool = False, queue_max: int = QUEUE_MAX):
        self.key, self.exact, self.queue_max = key, exact, queue_max
        self.map: Dict[bytes, KeyValue] = {}
        self.is_shared = False  # somebody has `map`: it is copied before it changes
        self.revision = 0
        self.is_loaded = False
        self.cluster_id = 0  # of the map
        self.position: Position = (0, 0)
        self.open = Queue()  # events of one revision whose last one is not here yet
        self.repaired = Queue()
        self.queue = Queue()
        self.is_linked = False
        self.member_cluster_id = 0
        self.interval = 1.0
        self.heard = 0.0  # the last mark, or the link's beginning
        self.confirmed = -math.inf  # the last mark or snapshot that the map has caught up with
        self.behind_since: Optional[float] = None  # the member's marks are below our revision
        self.check_at = 0.0  # when to look into it, by a linearizable read
        self.is_lagging = False  # it was looked into: this member has not caught up, the store is as it was
        self.needs_snapshot = self.needs_reset = False
        self.hole: Optional[Position] = None  # what is missing ends there
        self.asked = Want()
        self.failures = 0
        self.retry_at = 0.0
        self.incoming: Dict[bytes, KeyValue] = {}
        self.incoming_revision = 0  # not 0: it is whole
        self.counts = Counts()

    @property
    def silence(self) -> float:
        return SILENT_INTERVALS * self.interval

    # ---- what comes in ----

    def _forget_question(self) -> None:
        self.asked, self.incoming, self.incoming_revision = Want(), {}, 0

    def _forget_events(self) -> None:
        """What was in `open` is asked for again: whoever comes next may be of a history that has another end."""
        for queue in (self.queue, self.repaired, self.open):
            queue.clear()
        self.position, self.hole = end_of(self.revision), None

    def _start_over(self, cluster_id: int) -> None:
        """The history is another one than that of the map, which stays visible until the snapshot is here."""
        self._forget_question()
        self._forget_events()
        self.member_cluster_id = cluster_id
        self.needs_snapshot = self.needs_reset = True
        self.behind_since, self.is_lagging, self.retry_at = None, False, 0.0

    def linked(self, now: float, cluster_id: int, interval: float) -> None:
        """Publications will now come from this member. Nothing asked for before is answered any more."""
        self._forget_question()
        self._forget_events()
        self.is_linked, self.member_cluster_id, self.interval, self.heard = True, cluster_id, interval, now
        self.behind_since, self.is_lagging, self.failures, self.retry_at = None, False, 0, 0.0
        if self.is_loaded and cluster_id != self.cluster_id:
            self._start_over(cluster_id)

    def unlinked(self) -> None:
        self._forget_question()
        self._forget_events()
        self.is_linked = False

    def _is_mine(self, key: bytes) -> bool:
        return key == self.key if self.exact else key.startswith(self.key)

    def _is_member(self, cluster_id: int) -> bool:
        """A subscriber hears of another cluster when the address has become that of another member."""
        if self.is_linked and cluster_id != self.member_cluster_id:
            self._start_over(cluster_id)
        return self.is_linked

    def _push(self, entry: Entry) -> None:
        """Dropping the newest keeps a beginning without holes; a later event or mark tells of it."""
        if (len(self.queue.entries) < self.queue_max
                and self.queue.bytes + Queue.size_of(entry) <= QUEUE_BYTES_MAX):
            self.queue.push(entry)

    def event(self, cluster_id: int, position: Position, previous: Position, is_last: bool,
              change: Optional[Change]) -> None:
        """`change` None: it was too large, and has to be fetched. What is nonsense is a hole, which is asked for."""
        is_usable = change is None or self._is_mine(change.kv.key)
        if self._is_member(cluster_id) and is_usable and position > previous:
            self._push(Entry(IS_EVENT, position, previous, is_last, change))

    def mark(self, now: float, mark: Mark) -> None:
        if self._is_member(mark.cluster_id) and mark.last[0] <= mark.revision:
            self.heard = now
            self._push(Entry(IS_MARK, mark.last, revision=mark.revision, arrived=now,
                             is_leaderless=mark.is_leaderless))

    def snapshot_item(self, kv: KeyValue) -> None:
        if self.asked.kind == SNAPSHOT and self._is_mine(kv.key):
            self.incoming[kv.key] = kv

    def history_event(self, position: Position, change: Change) -> None:
        if self.asked.kind == EVENTS and self._is_mine(change.kv.key):
            self.repaired.push(Entry(IS_EVENT, position, change=change))

    def failed(self, now: float, is_compacted: bool = False) -> None:
        """`is_compacted`: the events do not exist any more, and only then another question makes sense at once."""
        kind = self.asked.kind
        if kind == NOTHING:
            return
        self._forget_question()
        if kind == EVENTS and is_compacted:
            self.needs_snapshot = True
            return
        self.retry_at = now + min(RETRY_FIRST * 2 ** min(self.failures, 6), RETRY_MAX)
        self.failures += 1

    def answered(self, now: float, cluster_id: int, complete: int) -> None:
        """`complete`: the snapshot's revision, or the one read, or how far the history is here, with all its events."""
        asked = self.asked
        is_short = asked.kind == EVENTS and asked.through > end_of(complete)
        if cluster_id != self.member_cluster_id or is_short:
            self.failed(now)
            return
        self.asked, self.failures, self.retry_at = Want(), 0, 0.0
        if asked.kind == SNAPSHOT:
            # The newest revision there is, and below one that was there: the history went back.
            self.needs_reset = self.needs_reset or complete < asked.min_revision
            self.incoming_revision = complete
        elif asked.kind == EVENTS:
            self.repaired.push(Entry(IS_COMPLETE, end_of(complete)))
            self.counts.repairs += 1
        elif asked.kind == REVISION and complete < self.revision:
            self._start_over(self.member_cluster_id)
        elif asked.kind == REVISION:
            self.is_lagging = self.behind_since is not None
            self.check_at = now + self.silence

    # ---- the next revision ----

    def _install_snapshot(self, now: float) -> Changes:
        revision, before, after = self.incoming_revision, self.map, self.incoming
        items = []
        for key in sorted(before.keys() | after.keys()):
            old, new = before.get(key), after.get(key)
            if new is None:
                items.append(Change(KeyValue(key, b"", mod_revision=revision), True, old))
            elif new != old:
                items.append(Change(new, False, old))
        reset = not self.is_loaded or self.needs_reset
        self.map, self.is_shared = after, False
        self._forget_question()
        self.revision, self.cluster_id, self.position = revision, self.member_cluster_id, end_of(revision)
        self.open.clear()
        self.repaired.clear()
        self.hole, self.needs_snapshot, self.needs_reset, self.is_loaded = None, False, False, True
        self.confirmed = now
        self.counts.resets += reset
        self.counts.snapshots += 1
        return Changes(revision, items, is_compared=True, reset=reset)

    def _show_open(self) -> Changes:
        """The events of one revision, all of which are here."""
        if self.is_shared:
            self.map, self.is_shared = dict(self.map), False
        items = []
        for entry in self.open.entries:
            assert entry.change
            change, key = entry.change, entry.change.kv.key
            before = self.map.pop(key, None) if change.is_delete else self.map.get(key)
            if not change.is_delete:
                self.map[key] = change.kv
            items.append(change._replace(previous=before))
        self.revision = self.open.entries[-1].position[0]
        self.open.clear()
        self.counts.events += len(items)
        return Changes(self.revision, items, items[-1].time_ms)

    def _distrust(self) -> None:
        """What the server says contradicts itself. Only a fresh snapshot is certain."""
        self._forget_events()
        self.needs_snapshot = True

    def _has_open(self, revision: int) -> bool:
        """There are events of another revision than this one, and not all of them."""
        return bool(self.open.entries) and self.open.entries[0].position[0] != revision

    def _open_event(self, queue: Queue) -> None:
        entry = queue.pop()
        self.position = entry.position
        self.open.push(entry)

    def _advance_event(self) -> Optional[Changes]:
        """Leaves the event in the queue if there is a hole before it."""
        event = self.queue.entries[0]
        if event.position <= self.position:
            self.queue.pop()
        elif event.change is None or event.previous > self.position:
            self.hole = event.position if event.change is None else event.previous
        elif self._has_open(event.position[0]):
            self._distrust()
        else:
            self._open_event(self.queue)
            return self._show_open() if event.is_last else None
        return None

    def _advance_history(self) -> Optional[Changes]:
        """The same for the history, which has no holes: a revision is whole when the next one begins."""
        entry = self.repaired.entries[0]
        is_complete = entry.kind == IS_COMPLETE
        if self._has_open(entry.position[0]) or (is_complete and self.open.entries):
            return self._show_open()
        if is_complete:
            self.hole = None
            self.position = max(self.position, entry.position)
            self.repaired.pop()
        elif entry.position > self.position:
            self._open_event(self.repaired)
        else:
            self.repaired.pop()
        return None

    def _advance_mark(self) -> Optional[Changes]:
        mark = self.queue.entries[0]
        if mark.position > self.position:
            self.hole = mark.position
            return None
        self.queue.pop()
        if mark.revision < self.revision:
            if self.behind_since is None:
                self.behind_since = self.check_at = mark.arrived
            return None
        self.behind_since, self.is_lagging = None, False
        if self.open.entries:
            self._distrust()
            return None
        self.position = max(self.position, end_of(mark.revision))
        if not mark.is_leaderless:
            self.confirmed = mark.arrived
        is_news = mark.revision > self.revision
        self.revision = mark.revision
        return Changes(self.revision, []) if is_news else None

    def advance(self, now: float) -> Optional[Changes]:
        """Makes the next revision visible. None: there is none yet."""
        if self.incoming_revision:
            return self._install_snapshot(now)
        changes = None
        while changes is None and self.is_loaded and not self.needs_snapshot:
            if self.repaired.entries:
                changes = self._advance_history()
            elif self.hole is None and self.queue.entries:
                is_mark = self.queue.entries[0].kind == IS_MARK
                changes = self._advance_mark() if is_mark else self._advance_event()
            else:
                break
        return changes

    # ---- what is wanted ----

    def _want_kind(self, now: float) -> int:
        if not self.is_linked or self.asked.kind != NOTHING or self.incoming_revision:
            return NOTHING
        has_doubts = self.behind_since is not None and now >= self.check_at
        if self.is_loaded and not self.needs_reset and has_doubts:
            return REVISION
        if not self.is_loaded or self.needs_snapshot:
            return SNAPSHOT
        return EVENTS if self.hole is not None and not self.repaired.entries else NOTHING

    def want(self, now: float) -> Optional[Want]:
        """What the owner has to ask for; it will say `answered` or `failed`, and until then there is nothing else."""
        kind = self._want_kind(now)
        if kind == NOTHING or now < self.retry_at:
            return None
        least = self.revision if self.is_loaded and not self.needs_reset else 0
        self.asked = Want(kind, least, self.position, self.hole or (0, 0))
        return self.asked

    def is_restless(self, now: float) -> bool:
        """This member is silent or does not catch up: another may do better."""
        is_slow = self.is_lagging and now >= (self.behind_since or 0.0) + self.silence
        return self.is_linked and (now >= self.heard + self.silence or is_slow or self.failures >= FAILURES_RESTLESS)

    def is_stale(self, now: float) -> bool:
        """No mark has confirmed the map for three intervals: the store may have moved on."""
        return not self.is_loaded or now >= self.confirmed + self.silence

    def deadline(self, now: float) -> float:
        """When `want`, `is_stale` or `is_restless` may say something else."""
        if not self.is_linked:
            return math.inf
        times = [self.heard + self.silence]
        if self._want_kind(now) != NOTHING:
            if now >= self.retry_at:
                return now
            times.append(self.retry_at)
        if self.is_loaded:
            times.append(self.confirmed + self.silence)
        if self.behind_since is not None:
            times += [self.check_at, self.behind_since + self.silence]
        return min((time for time in times if time > now), default=math.inf)
