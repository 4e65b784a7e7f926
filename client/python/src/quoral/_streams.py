"""How what happens on the client's thread gets to coroutines, and how far these are with it."""

from __future__ import annotations

import asyncio
import contextlib
import math
import weakref
from collections import deque
from typing import AsyncIterator, Callable, Deque, Generic, Iterator, List, Optional, Set, Tuple, TypeVar

from ._engine import Engine
from .errors import Code, Error

T = TypeVar("T")
STREAM_MAX = 10000  # changes that a program has not taken


class Signal:
    """Wakes coroutines when something may have changed on the client's thread."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self._loop: Optional[asyncio.AbstractEventLoop] = None
        self._waiting: Set[asyncio.Future[None]] = set()

    def ring(self) -> None:
        """From any thread."""
        if self._waiting and self._loop:
            with contextlib.suppress(RuntimeError):  # the loop is closed
                self._loop.call_soon_threadsafe(self._wake)

    def _wake(self) -> None:
        for future in self._waiting:
            if not future.done():
                future.set_result(None)

    async def wait_for(self, is_there: Callable[[], bool], timeout: Optional[float]) -> bool:
        """Whether it is so in time, and before the client has ended."""
        self._loop = loop = asyncio.get_running_loop()
        end = loop.time() + self.engine.limit(timeout)
        while True:
            future: asyncio.Future[None] = loop.create_future()
            self._waiting.add(future)  # first: what changes after the look rings
            try:
                left, is_over = end - loop.time(), self.engine.is_over
                if is_there():
                    return True
                if is_over or left <= 0:
                    return False
                await asyncio.wait([future], timeout=None if left == math.inf else left)
            finally:
                self._waiting.discard(future)


class Stream(AsyncIterator[T], Generic[T]):
    """What happens from now on, in order. It ends when it is closed, or its object, or nobody refers to it any more;
    and with RESOURCE_EXHAUSTED when the program has left 10,000 untaken: then the object itself tells how things are.

    The program has finished with one when it asks for the next, as a callback has when it returns.
    """

    def __init__(self, owner: Streams[T]):
        self._owner, self._engine = owner, owner.signal.engine
        self._items: Deque[Tuple[int, T]] = deque()  # each with the last revision before it
        self._in_hand = self._dropped = math.inf  # the same of the one that was taken last; of those without room
        self._is_closed = False

    def _push(self, item: T, before: int) -> None:
        if len(self._items) >= STREAM_MAX or self._dropped < math.inf:
            self._dropped = min(self._dropped, before)
        else:
            self._items.append((before, item))

    def _taken(self) -> float:
        return min(self._in_hand, self._dropped, *(before for before, _ in self._items))

    def _finish(self, revision: float) -> None:
        """With the one in hand, if it is of this revision or an earlier one."""
        if self._in_hand < revision:
            self._in_hand = math.inf
            self._owner.went_on()

    def close(self) -> None:
        """Nothing more is added, and nobody waits for what is left."""
        self._is_closed = True
        self._owner.signal.ring()
        self._owner.went_on()

    def __aiter__(self) -> Stream[T]:
        return self

    async def __anext__(self) -> T:
        self._finish(math.inf)
        await self._owner.signal.wait_for(
            lambda: bool(self._items) or self._dropped < math.inf or self._is_closed or self._owner.is_closed, math.inf)
        with self._engine.lock:
            if self._items:
                self._in_hand, item = self._items.popleft()
                return item
        self.close()
        if self._dropped < math.inf:
            raise Error(Code.RESOURCE_EXHAUSTED, "quoral: the program has not taken what happened in time")
        if self._engine.failure:
            raise self._engine.why_over()
        raise StopAsyncIteration


class Streams(Generic[T]):
    """Of one object. It does not keep them alive: a loop that is left by `break` closes nothing."""

    def __init__(self, signal: Signal):
        self.signal = signal
        self.is_closed = False
        self.is_awaited = False  # the client tells others how far the program is
        self._all: List[weakref.ref[Stream[T]]] = []  # replaced, never changed: two threads look at it

    def _open(self) -> Iterator[Stream[T]]:
        for reference in self._all:
            stream = reference()
            if stream is not None and not stream._is_closed:
                yield stream

    def add(self) -> Stream[T]:
        stream = Stream(self)
        self._all = [weakref.ref(one, lambda _: self.went_on()) for one in (*self._open(), stream)]
        return stream

    def went_on(self) -> None:
        if self.is_awaited:
            self.signal.engine.wake()

    def push(self, item: T, before: int) -> None:
        """On the client's thread, which rings afterwards. It has happened after revision `before`."""
        for stream in self._open():
            stream._push(item, before)

    def taken(self) -> float:
        """Up to this revision the program has finished with all. On the client's thread, with the lock."""
        return min((stream._taken() for stream in self._open()), default=math.inf)

    def finish(self, revision: int) -> None:
        """The program says that it has finished with what it has taken up to there."""
        for stream in self._open():
            stream._finish(revision)

    def close(self) -> None:
        self.is_closed = True
        self.signal.ring()
