"""How what happens on the client's thread gets to coroutines, and how far these are with it."""

from __future__ import annotations

import asyncio
import contextlib
import math
import weakref
from collections import deque
from typing import AsyncIterator, Callable, Deque, Generic, List, Optional, Set, Tuple, TypeVar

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


class Backlog(Generic[T]):
    """What the program has not finished with, of one stream. It outlives that: a loop may die with work in hand."""

    def __init__(self) -> None:
        self.items: Deque[Tuple[int, T]] = deque()  # each with the last revision before it
        self.in_hand = self.dropped = math.inf  # the same of the one that was taken last; of those without room
        self.last = 0  # the same of the newest
        self.anew = math.inf  # the lowest of those with which another history has begun, while any are left

    def push(self, item: T, before: int) -> None:
        if len(self.items) >= STREAM_MAX or self.dropped < math.inf:
            self.dropped = min(self.dropped, before)
            return
        if not self.items:
            self.anew = math.inf
        elif before < self.last:
            self.anew = min(self.anew, before)
        self.last = before
        self.items.append((before, item))

    def taken(self) -> float:
        """Up to this revision the program has finished with all."""
        waiting = min(self.items[0][0], self.anew) if self.items else math.inf
        return min(self.in_hand, self.dropped, waiting)


class Stream(AsyncIterator[T], Generic[T]):
    """What happens from now on, in order. It ends when it is closed, or its object, or nobody refers to it any more;
    and with RESOURCE_EXHAUSTED when the program has left 10,000 untaken: then the object itself tells how things are.

    The program has finished with one when it asks for the next, as a callback has when it returns.
    """

    def __init__(self, owner: Streams[T]):
        self._owner, self._engine = owner, owner.signal.engine
        self._backlog: Backlog[T] = Backlog()
        self._is_closed = False

    def _finish(self, revision: float) -> None:
        """With the one in hand, if it is of this revision or an earlier one."""
        if self._backlog.in_hand < revision:
            self._backlog.in_hand = math.inf
            self._owner.went_on()

    def close(self) -> None:
        """Nothing more is added, and no instance that drains waits for what is left."""
        self._is_closed = True
        self._owner.signal.ring()
        self._owner.went_on()

    def __aiter__(self) -> Stream[T]:
        return self

    async def __anext__(self) -> T:
        backlog = self._backlog
        self._finish(math.inf)
        await self._owner.signal.wait_for(
            lambda: bool(backlog.items) or backlog.dropped < math.inf or self._is_closed or self._owner.is_closed,
            math.inf)
        with self._engine.lock:
            if backlog.items:
                backlog.in_hand, item = backlog.items.popleft()
                return item
        self.close()
        if backlog.dropped < math.inf:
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
        # Replaced, never changed: two threads look at it.
        self._all: List[Tuple[weakref.ref[Stream[T]], Backlog[T]]] = []
        self._left = math.inf  # `taken` of streams that have ended, and are not listed any more

    def open(self) -> List[Stream[T]]:
        streams = [reference() for reference, _ in self._all]
        return [stream for stream in streams if stream is not None and not stream._is_closed]

    def _keep(self, streams: List[Stream[T]]) -> None:
        self._all = [(weakref.ref(stream, lambda _: self.went_on()), stream._backlog) for stream in streams]

    def add(self) -> Stream[T]:
        stream = Stream(self)
        with self.signal.engine.lock:
            kept = self.open()
            backlogs = [one._backlog for one in kept]
            self._left = min([self._left, *(backlog.taken() for _, backlog in self._all if backlog not in backlogs)])
            self._keep([*kept, stream])
        return stream

    def went_on(self) -> None:
        if self.is_awaited:
            self.signal.engine.wake()

    def push(self, item: T, before: int) -> None:
        """On the client's thread, which rings afterwards. It has happened after revision `before`."""
        for stream in self.open():
            stream._backlog.push(item, before)

    def taken(self) -> float:
        """Up to this revision the program has finished with all that it still reads. With the lock."""
        return min((stream._backlog.taken() for stream in self.open()), default=math.inf)

    def finished(self) -> float:
        """The same, but what streams have left undone counts as well, until `forgive`."""
        return min([self._left, *(backlog.taken() for _, backlog in self._all)])

    def forgive(self) -> None:
        """The program has said how far it is, after those streams had ended."""
        with self.signal.engine.lock:
            self._keep(self.open())
            self._left = math.inf
        self.went_on()

    def close(self) -> None:
        self.is_closed = True
        self.signal.ring()
