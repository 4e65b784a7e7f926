"""Prefix: a part of the store as a dictionary."""

from __future__ import annotations

import math
from types import TracebackType
from typing import Any, Callable, ItemsView, Iterator, KeysView, List, Mapping, Optional, Type, ValuesView, overload

from . import _cache, _native
from ._engine import Engine, Part, clock
from ._feed import Feed
from .errors import Code, Error
from .model import Change, KeyValue, Snapshot, Text, octets

KEY_BYTES_MAX = 2000


class Prefix(Part, Mapping[bytes, bytes]):
    """All keys that begin so, or one key, as a read-only dictionary that equals the store at `revision`.

    It goes on by itself; `snapshot` is one revision of it that stays. Callbacks come on the client's thread, one at a
    time and in order.
    """

    rank = 0

    def __init__(self, engine: Engine, key: Text, exact: bool = False,
                 on_change: Optional[Callable[[Change], None]] = None,
                 on_revision: Optional[Callable[[int], None]] = None,
                 on_stale: Optional[Callable[[bool], None]] = None):
        super().__init__(engine)
        self.key, self.exact = octets(key), exact
        if len(self.key) > KEY_BYTES_MAX or (exact and not self.key):
            raise Error(Code.INVALID_ARGUMENT, "quoral: a key or prefix has at most 2000 octets, a key at least one")
        self._on_change, self._on_revision, self._on_stale = on_change, on_revision, on_stale
        self._cache = _cache.Cache(self.key, exact)
        self._feed = Feed(self._cache)
        self._was_stale = True
        self._snapshot: Optional[Snapshot] = None
        self._told_revision = self._told_change = 0  # callbacks have returned for it; the last with changes
        self._told_changes = 0  # how many revisions had some
        self._resets: List[Callable[[], None]] = []  # to be called before it goes on in another history
        self._listener: Optional[Callable[[_cache.Changes, float], None]] = None
        engine.check()
        with engine.lock:
            engine.add(self)
            engine.feeds.add(self._feed, engine.session, clock())

    # ---- the thread's part ----

    def _turn(self, now: float) -> float:
        while not self._is_closed:
            changes = self._cache.advance(now)
            if changes is None:
                break
            if self._listener:
                self._listener(changes, now)
            self._engine.changed.notify_all()
            for reset in self._resets if changes.reset and self._told_revision else ():
                reset()
            self._tell(self._tell_changes, changes)
            self._told_changes += bool(changes.items)
            if changes.items or changes.reset:
                self._told_change = changes.revision
            self._told_revision = changes.revision
        is_stale = self._cache.is_stale(now)
        if is_stale != self._was_stale:
            self._was_stale = is_stale
            self._tell(self._on_stale, is_stale)
        return math.inf  # Feeds.deadline has it

    def _tell_changes(self, changes: _cache.Changes) -> None:
        for item in changes.items if self._on_change else ():
            if self._on_change and not self._is_closed:
                self._on_change(change_of(item, changes))
        if self._on_revision and not self._is_closed:
            self._on_revision(changes.revision)

    def _leave(self, now: float) -> None:
        self._engine.feeds.remove(self._feed, self._engine.session, now)

    # ---- the program's ----

    def close(self) -> None:
        """It stays as it is."""
        self._close()

    def __enter__(self) -> Prefix:
        return self

    def __exit__(self, kind: Optional[Type[BaseException]], error: Optional[BaseException],
                 trace: Optional[TracebackType]) -> None:
        self.close()

    def wait(self, revision: int = 1, timeout: Optional[float] = None) -> Prefix:
        """Until it is at this revision or a later one: with that of a write, the write is in it."""
        limit = self._engine.timeout if timeout is None else timeout
        if not self._engine.wait(lambda: self._cache.is_loaded and self._cache.revision >= revision, limit):
            reason = self._feed.marks.refusal or self._engine.session.reason
            raise Error(Code.DEADLINE_EXCEEDED, "quoral: revision %d has not come in time%s" % (
                revision, " (%s)" % reason if reason else ""))
        return self

    def snapshot(self) -> Snapshot:
        """All of it at one revision; costs nothing while nothing changes."""
        self._engine.check()
        with self._engine.lock:
            found = self._snapshot
            if found is None or found._kvs is not self._cache.map or found.revision != self._cache.revision:
                self._cache.is_shared = True
                found = self._snapshot = Snapshot(self._cache.map, self._cache.revision)
            return found

    @property
    def revision(self) -> int:
        """0: nothing is there yet. It never goes back, unless the cluster's history did."""
        return self._cache.revision

    @property
    def is_stale(self) -> bool:
        """Nobody has confirmed it for three intervals. It still is what the store was at its revision."""
        return self._cache.is_stale(clock())

    @property
    def counts(self) -> _cache.Counts:
        return self._cache.counts

    def kv(self, key: Text) -> Optional[KeyValue]:
        """With its revisions and lease. None: there is no such key."""
        return self.snapshot().kv(key)

    def __getitem__(self, key: Text) -> bytes:
        return self.snapshot()[key]

    def __contains__(self, key: object) -> bool:
        return key in self.snapshot()

    def __iter__(self) -> Iterator[bytes]:
        return iter(self.snapshot())

    def __len__(self) -> int:
        return len(self.snapshot())

    def keys(self) -> KeysView[bytes]:
        return self.snapshot().keys()

    def items(self) -> ItemsView[bytes, bytes]:
        return self.snapshot().items()

    def values(self) -> ValuesView[bytes]:
        return self.snapshot().values()

    @overload
    def get(self, key: Text) -> Optional[bytes]: ...

    @overload
    def get(self, key: Text, default: Any) -> Any: ...

    def get(self, key: Text, default: Any = None) -> Any:
        return self.snapshot().get(key, default)

    def __repr__(self) -> str:
        return "<Prefix %r at revision %d>" % (self.key, self.revision)

    __hash__ = object.__hash__

    def __eq__(self, other: object) -> bool:
        return self is other or (isinstance(other, Mapping) and self.snapshot() == other)


def change_of(item: _native.Change, changes: _cache.Changes) -> Change:
    return Change(item.kv.key, None if item.is_delete else item.kv, item.previous, changes.revision, changes.time_ms,
                  changes.reset)
