"""The asyncio face: the same client, whose functions that wait are coroutines.

    async with quoral.aio.Client("tcp://127.0.0.1:2381") as client:
        await client.put("greeting", "hello")

Its thread is that of quoral.Client. Changes and events come by `async for`, not by callbacks.
"""

from __future__ import annotations

import asyncio
from collections import deque
from types import TracebackType
from typing import (Any, AsyncIterator, Callable, Deque, Generic, Iterable, Iterator, List, Mapping, Optional, Sequence,
                    Set, Type, TypeVar, Union)

from . import client, locks, operations, services
from ._engine import Engine
from ._fleet import Event, Instance
from ._lock import LockState
from ._prefix import Prefix as SyncPrefix
from ._registration import ServiceState
from .errors import Code, Error
from .model import Change, KeyValue, Snapshot, Text
from .operations import Condition, Deleted, Found, Lease, Operation, Outcome, Written

T = TypeVar("T")
STREAM_MAX = 10000  # changes that a program has not taken


class Signal:
    """Wakes coroutines when something may have changed on the client's thread."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._loop: Optional[asyncio.AbstractEventLoop] = None
        self._waiting: Set[asyncio.Future[None]] = set()

    def ring(self) -> None:
        """From any thread."""
        if self._waiting and self._loop and not self._loop.is_closed():
            self._loop.call_soon_threadsafe(self._wake)

    def _wake(self) -> None:
        for future in self._waiting:
            if not future.done():
                future.set_result(None)

    async def wait_for(self, is_there: Callable[[], bool], timeout: Optional[float]) -> bool:
        """Whether it is so in time. None: as long as it takes, or there is a client."""
        self._loop = loop = asyncio.get_running_loop()
        end = None if timeout is None else loop.time() + timeout
        while True:
            future: asyncio.Future[None] = loop.create_future()
            self._waiting.add(future)  # first: what changes after the look rings
            try:
                left = None if end is None else end - loop.time()
                if is_there():
                    return True
                if self._engine.is_over or (left is not None and left <= 0):
                    return False
                await asyncio.wait([future], timeout=left)
            finally:
                self._waiting.discard(future)


class Stream(AsyncIterator[T], Generic[T]):
    """What happens from now on, in order. It ends when the object is closed, and with RESOURCE_EXHAUSTED when the
    program has left 10,000 untaken: then the object itself tells how things are."""

    def __init__(self, signal: Signal):
        self._signal = signal
        self._items: Deque[T] = deque()
        self._is_full = self._is_closed = False

    def _push(self, item: T) -> None:
        """On the client's thread, which rings afterwards."""
        self._is_full = self._is_full or len(self._items) >= STREAM_MAX
        if not self._is_full:
            self._items.append(item)

    def close(self) -> None:
        self._is_closed = True
        self._signal.ring()

    def __aiter__(self) -> Stream[T]:
        return self

    async def __anext__(self) -> T:
        await self._signal.wait_for(lambda: bool(self._items) or self._is_full or self._is_closed, None)
        if self._items:
            return self._items.popleft()
        if self._is_full:
            raise Error(Code.RESOURCE_EXHAUSTED, "quoral: the program has not taken what happened in time")
        raise StopAsyncIteration


class Streams(Generic[T]):
    """Of one object."""

    def __init__(self, signal: Signal):
        self._signal = signal
        self._all: List[Stream[T]] = []

    def add(self) -> Stream[T]:
        stream: Stream[T] = Stream(self._signal)
        self._all = [other for other in self._all if not other._is_closed] + [stream]
        return stream

    def push(self, item: T) -> None:
        for stream in self._all:
            stream._push(item)

    def close(self) -> None:
        for stream in self._all:
            stream.close()


async def in_thread(function: Callable[[], None]) -> None:
    """For what takes a moment at the end."""
    await asyncio.get_running_loop().run_in_executor(None, function)


class Prefix(Mapping[bytes, bytes]):
    """All keys that begin so, or one key, as a read-only dictionary that equals the store at `revision`."""

    def __init__(self, owner: Client, key: Text, exact: bool):
        self._signal, self._timeout = owner._signal, owner._engine.timeout
        self._streams: Streams[Change] = Streams(self._signal)
        self._prefix = SyncPrefix(owner._engine, key, exact, self._streams.push)

    async def wait(self, revision: int = 1, timeout: Optional[float] = None) -> Prefix:
        """Until it is at this revision or a later one: with that of a write, the write is in it."""
        await self._signal.wait_for(lambda: self._prefix.revision >= revision,
                                    self._timeout if timeout is None else timeout)
        self._prefix.wait(revision, 0)
        return self

    def changes(self) -> Stream[Change]:
        """From now on. Who begins before `wait` gets what the dictionary is filled with as well."""
        return self._streams.add()

    def snapshot(self) -> Snapshot:
        """All of it at one revision; costs nothing while nothing changes."""
        return self._prefix.snapshot()

    @property
    def revision(self) -> int:
        return self._prefix.revision

    @property
    def is_stale(self) -> bool:
        return self._prefix.is_stale

    def __getitem__(self, key: Text) -> bytes:
        return self._prefix[key]

    def __contains__(self, key: object) -> bool:
        return key in self._prefix

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._prefix)

    def __len__(self) -> int:
        return len(self._prefix)

    def close(self) -> None:
        self._prefix.close()
        self._streams.close()

    async def __aenter__(self) -> Prefix:
        return await self.wait()

    async def __aexit__(self, kind: Optional[Type[BaseException]], error: Optional[BaseException],
                        trace: Optional[TracebackType]) -> None:
        self.close()


class Lock:
    """One of many at a time. An `async with` block begins when the lock is held."""

    def __init__(self, owner: Client, lock: locks.Lock):
        self._signal, self._timeout, self._lock = owner._signal, owner._engine.timeout, lock

    async def wait(self, state: LockState = LockState.HELD, timeout: Optional[float] = None) -> bool:
        """Until it has come so far, or further. Whether it has. So UNSURE waits for the moment to stop."""
        return await self._signal.wait_for(lambda: self._lock.state >= state,
                                           self._timeout if timeout is None else timeout)

    @property
    def state(self) -> LockState:
        return self._lock.state

    @property
    def token(self) -> int:
        """The fencing token, while the lock is certainly held, at this moment; otherwise 0."""
        return self._lock.token

    @property
    def guard(self) -> Condition:
        """Of a transaction: the lock is still held when it is carried out."""
        return self._lock.guard

    def close(self) -> None:
        """Gives it up, or its place in the line."""
        self._lock.close()

    async def __aenter__(self) -> Lock:
        try:
            if not await self._signal.wait_for(lambda: self._lock.state >= LockState.HELD, None):
                raise Error(Code.CANCELLED, "quoral: the client is closed")
        except BaseException:
            self.close()
            raise
        return self

    async def __aexit__(self, kind: Optional[Type[BaseException]], error: Optional[BaseException],
                        trace: Optional[TracebackType]) -> None:
        self.close()


class Service:
    """An instance of a service that stays registered."""

    def __init__(self, owner: Client, service: services.Service):
        self._signal, self._timeout, self._service = owner._signal, owner._engine.timeout, service

    async def wait(self, state: ServiceState = ServiceState.REGISTERED, timeout: Optional[float] = None) -> bool:
        """Until it has come so far, or further. Whether it has."""
        return await self._signal.wait_for(lambda: self._service.has_reached(state),
                                           self._timeout if timeout is None else timeout)

    async def drain(self, window: float = 10.0) -> None:
        """Nobody chooses it any more. Returns when it is gone: after the window, or when all that announce themselves
        know of it."""
        self._service.drain(window)
        await self._signal.wait_for(lambda: self._service.state == ServiceState.GONE, None)

    def applied(self, revision: int) -> None:
        """The program works by what the keys that it follows were at this revision, and uses nothing older any more."""
        self._service.applied(revision)

    @property
    def state(self) -> ServiceState:
        return self._service.state

    @property
    def instance(self) -> str:
        return self._service.instance

    async def close(self) -> None:
        await in_thread(self._service.close)

    async def __aenter__(self) -> Service:
        await self.wait()
        return self

    async def __aexit__(self, kind: Optional[Type[BaseException]], error: Optional[BaseException],
                        trace: Optional[TracebackType]) -> None:
        await self.close()


class Discovery:
    """The instances of a service, kept up to date."""

    def __init__(self, owner: Client, name: str, announce: bool):
        self._signal, self._timeout = owner._signal, owner._engine.timeout
        self._streams: Streams[Event] = Streams(self._signal)
        self._discovery = services.Discovery(owner._engine, name, announce, self._streams.push)

    async def wait(self, revision: int = 1, timeout: Optional[float] = None) -> Discovery:
        """Until the instances of this revision are known."""
        await self._signal.wait_for(lambda: self._discovery.has_reached(revision),
                                    self._timeout if timeout is None else timeout)
        self._discovery.wait(revision, 0)
        return self

    def events(self) -> Stream[Event]:
        """Who comes, changes and goes, from now on."""
        return self._streams.add()

    def instances(self) -> List[Instance]:
        """All of one revision, in the order of their names."""
        return self._discovery.instances()

    def choose(self) -> Optional[Instance]:
        """One that is ready, at random by weight; if there is none, a suspect. None: there is nobody."""
        return self._discovery.choose()

    def close(self) -> None:
        self._discovery.close()
        self._streams.close()

    async def __aenter__(self) -> Discovery:
        return await self.wait()

    async def __aexit__(self, kind: Optional[Type[BaseException]], error: Optional[BaseException],
                        trace: Optional[TracebackType]) -> None:
        self.close()


class Client:
    """quoral.Client for one event loop; see there for the arguments."""

    def __init__(self, endpoints: Union[str, Iterable[str]], timeout: float = 5.0, **options: Any):
        self._client = client.Client(endpoints, timeout, **options)
        self._engine = self._client._engine
        self._signal = Signal(self._engine)
        self._engine.observer = self._signal.ring

    async def close(self) -> None:
        """Leases are revoked, services leave, calls without a result end as cancelled."""
        await in_thread(self._client.close)

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(self, kind: Optional[Type[BaseException]], error: Optional[BaseException],
                        trace: Optional[TracebackType]) -> None:
        await self.close()

    # ---- calls ----

    async def run(self, operation: Operation[T], timeout: Optional[float] = None) -> T:
        """Raises Error. A task that is cancelled gives the call up."""
        return await asyncio.wrap_future(self._client.begin(operation, timeout))

    async def put(self, key: Text, value: Text, lease: Lease = 0, previous: bool = False,
                  timeout: Optional[float] = None) -> Written:
        return await self.run(operations.put(key, value, lease, previous), timeout)

    async def get(self, key: Text, revision: int = 0, serializable: bool = False,
                  timeout: Optional[float] = None) -> Optional[KeyValue]:
        return await self.run(operations.get(key, revision, serializable), timeout)

    async def get_all(self, prefix: Text, limit: int = 0, revision: int = 0, serializable: bool = False,
                      timeout: Optional[float] = None) -> Found:
        return await self.run(operations.get_all(prefix, limit, revision, serializable), timeout)

    async def delete(self, key: Text, previous: bool = False, timeout: Optional[float] = None) -> Deleted:
        return await self.run(operations.delete(key, previous), timeout)

    async def delete_all(self, prefix: Text, previous: bool = False, timeout: Optional[float] = None) -> Deleted:
        return await self.run(operations.delete_all(prefix, previous), timeout)

    async def txn(self, conditions: Sequence[Condition], then: Sequence[Operation[Any]] = (),
                  otherwise: Sequence[Operation[Any]] = (), timeout: Optional[float] = None) -> Outcome:
        return await self.run(operations.txn(conditions, then, otherwise), timeout)

    async def login(self, user: str, password: str) -> None:
        await in_thread(lambda: self._client.login(user, password))

    # ---- what goes on by itself ----

    def prefix(self, prefix: Text) -> Prefix:
        return Prefix(self, prefix, False)

    def key(self, key: Text) -> Prefix:
        return Prefix(self, key, True)

    async def lease(self, ttl: int = 10) -> services.Lease:
        """Granted."""
        lease = self._client.lease(ttl)
        await self._signal.wait_for(lambda: lease.is_granted, self._engine.timeout)
        lease.wait(0)
        return lease

    def lock(self, name: Text, value: Text = b"", ttl: int = 10) -> Lock:
        """As quoral.Client.lock."""
        return Lock(self, self._client.lock(name, value, ttl))

    def service(self, name: str, address: str, follows: Sequence[Prefix] = (), **options: Any) -> Service:
        """As quoral.Client.service. What it follows it has applied when `Service.applied` says so. `is_ready` is asked
        on the client's thread: it had better only look."""
        return Service(self, self._client.service(name, address, follows=[prefix._prefix for prefix in follows],
                                                  applies_itself=bool(follows), **options))

    def discover(self, name: str, announce: bool = False) -> Discovery:
        return Discovery(self, name, announce)
