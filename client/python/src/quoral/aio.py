"""The asyncio face: the same client, whose functions that wait are coroutines.

    async with quoral.aio.Client("tcp://127.0.0.1:2381") as client:
        await client.put("greeting", "hello")

Its thread is that of quoral.Client. Changes and events come by `async for`, not by callbacks.
"""

from __future__ import annotations

import asyncio
import math
from types import TracebackType
from typing import Any, Callable, Iterable, Iterator, List, Optional, Sequence, Type, TypeVar, Union

from . import _checks, client, locks, operations, services
from ._cache import Counts
from ._engine import Part
from ._fleet import Event, Instance
from ._lock import LockState
from ._prefix import Prefix as SyncPrefix
from ._prefix import View
from ._registration import ServiceState
from ._streams import Signal, Stream, Streams
from .model import Change, KeyValue, Snapshot, Text
from .operations import Condition, Deleted, Found, Lease, Operation, Outcome, Written

T = TypeVar("T")
__all__ = ["Client", "Discovery", "Lock", "Prefix", "Service", "Stream"]


async def in_thread(function: Callable[[], None]) -> None:
    """For what takes a moment at the end."""
    await asyncio.get_running_loop().run_in_executor(None, function)


class Prefix(View):
    """All keys that begin so, or one key, as a read-only dictionary that equals the store at `revision`."""

    def __init__(self, owner: Client, key: Text, exact: bool):
        self._signal = owner._signal
        self._streams: Streams[Change] = Streams(self._signal)
        self._prefix = SyncPrefix(owner._engine, key, exact, self._push)
        self._prefix._taken = self._finished
        self.key, self.exact = self._prefix.key, exact
        owner._add(self._prefix)

    def _push(self, change: Change) -> None:
        self._streams.push(change, self._prefix._before)

    def _finished(self) -> float:
        """A revision that has changed several prefixes may come to this one later than to another."""
        return min(self._streams.finished(), self._prefix._told_revision)

    async def wait(self, revision: int = 1, timeout: Optional[float] = None) -> Prefix:
        """Until it is at this revision or a later one: with that of a write, the write is in it."""
        _checks.whole("revision", revision)
        await self._signal.wait_for(lambda: self._prefix._has_reached(revision) or self._prefix._is_closed, timeout)
        self._prefix.wait(revision, 0)
        return self

    def changes(self) -> Stream[Change]:
        """From now on. Who begins before awaiting anything gets what the dictionary is filled with as well."""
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

    @property
    def counts(self) -> Counts:
        return self._prefix.counts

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
        self._signal, self._lock = owner._signal, lock

    async def wait(self, state: LockState = LockState.HELD, timeout: Optional[float] = None) -> bool:
        """Until it has come so far, or further. Whether it has. So UNSURE waits for the moment to stop."""
        _checks.state(state, LockState)
        await self._signal.wait_for(lambda: self._lock.state >= state, timeout)
        return self._lock._has_reached(state)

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
            if not await self.wait(timeout=math.inf):
                raise self._lock._why_closed()
        except BaseException:
            self.close()
            raise
        return self

    async def __aexit__(self, kind: Optional[Type[BaseException]], error: Optional[BaseException],
                        trace: Optional[TracebackType]) -> None:
        self.close()


class Service:
    """An instance of a service that stays registered."""

    def __init__(self, owner: Client, service: services.Service, follows: Sequence[Prefix]):
        self._signal, self._service, self._follows = owner._signal, service, follows
        self.name, self.instance = service.name, service.instance

    async def wait(self, state: ServiceState = ServiceState.REGISTERED, timeout: Optional[float] = None) -> bool:
        """Until it has come so far, or further. Whether it has."""
        return await self._signal.wait_for(lambda: self.has_reached(state), timeout)

    def has_reached(self, state: ServiceState) -> bool:
        """Whether it has come so far, or further. TAKEN is none of the way."""
        return self._service.has_reached(state)

    async def drain(self, window: float = 10.0) -> None:
        """Nobody chooses it any more. Returns when it is gone: after the window, or when all that announce themselves
        know of it."""
        self._service.drain(window)
        await self._signal.wait_for(lambda: self._service.state == ServiceState.GONE, math.inf)

    def applied(self, revision: int) -> None:
        """The program works by what the keys that it follows were at this revision, and uses nothing older any more.
        That counts once it has taken the changes up to there from their streams: a revision may have several."""
        self._service.applied(revision)
        for prefix in self._follows:
            prefix._streams.forgive()
        streams = [stream for prefix in self._follows for stream in prefix._streams.open()]
        if len(streams) == 1:  # of several, other tasks may still work on theirs
            streams[0]._finish(revision)

    @property
    def state(self) -> ServiceState:
        return self._service.state

    @property
    def again(self) -> int:
        return self._service.again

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
        self._signal = owner._signal
        self._streams: Streams[Event] = Streams(self._signal)
        self._streams.is_awaited = bool(announce)
        self._discovery = services.Discovery(owner._engine, name, announce, self._push)
        self._discovery._prefix._taken = self._streams.taken
        self.name = name
        owner._add(self._discovery)

    def _push(self, event: Event) -> None:
        self._streams.push(event, self._discovery._prefix._before)

    async def wait(self, revision: int = 1, timeout: Optional[float] = None) -> Discovery:
        """Until the instances of this revision are known."""
        await self._signal.wait_for(lambda: self.has_reached(revision) or self._discovery._is_closed, timeout)
        self._discovery.wait(revision, 0)
        return self

    def has_reached(self, revision: int) -> bool:
        """Whether the instances of this revision are known, and those that had expired just before."""
        return self._discovery.has_reached(revision)

    def events(self) -> Stream[Event]:
        """Who comes, changes and goes, from now on. With `announce` an instance that drains waits until the program has
        taken that event and asks for the next one."""
        return self._streams.add()

    @property
    def revision(self) -> int:
        return self._discovery.revision

    @property
    def is_stale(self) -> bool:
        return self._discovery.is_stale

    def __iter__(self) -> Iterator[Instance]:
        return iter(self._discovery)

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

    @property
    def is_connected(self) -> bool:
        return self._client.is_connected

    # ---- calls ----

    def begin(self, operation: Operation[T], timeout: Optional[float] = None) -> asyncio.Future[T]:
        """Does not wait."""
        return asyncio.wrap_future(self._client.begin(operation, timeout))

    async def run(self, operation: Operation[T], timeout: Optional[float] = None) -> T:
        """Raises Error. A task that is cancelled gives the call up."""
        return await self.begin(operation, timeout)

    async def put(self, key: Text, value: Text, lease: Lease = 0, previous: bool = False,
                  timeout: Optional[float] = None) -> Written:
        return await self.run(operations.put(key, value, lease, previous), timeout)

    async def get(self, key: Text, revision: int = 0, serializable: bool = False,
                  timeout: Optional[float] = None) -> Optional[KeyValue]:
        return await self.run(operations.get(key, revision, serializable), timeout)

    async def get_all(self, prefix: Text, limit: int = 0, revision: int = 0, serializable: bool = False,
                      keys_only: bool = False, count_only: bool = False, timeout: Optional[float] = None) -> Found:
        return await self.run(operations.get_all(prefix, limit, revision, serializable, keys_only, count_only), timeout)

    async def delete(self, key: Text, previous: bool = False, timeout: Optional[float] = None) -> Deleted:
        return await self.run(operations.delete(key, previous), timeout)

    async def delete_all(self, prefix: Text, previous: bool = False, timeout: Optional[float] = None) -> Deleted:
        return await self.run(operations.delete_all(prefix, previous), timeout)

    async def txn(self, conditions: Sequence[Condition], then: Sequence[Operation[Any]] = (),
                  otherwise: Sequence[Operation[Any]] = (), timeout: Optional[float] = None) -> Outcome:
        return await self.run(operations.txn(conditions, then, otherwise), timeout)

    async def call(self, method: str, body: bytes, is_read: bool = False, timeout: Optional[float] = None) -> bytes:
        return await self.run(operations.raw(method, body, is_read), timeout)

    async def login(self, user: str, password: str) -> None:
        await in_thread(lambda: self._client.login(user, password))

    # ---- what goes on by itself ----

    def _add(self, part: Part) -> None:
        """When the program next awaits something: streams that it makes until then miss nothing."""
        self._engine.check_open()
        try:
            asyncio.get_running_loop().call_soon(lambda: self._engine.post(lambda now: self._engine.admit(part, now)))
        except RuntimeError:  # there is no loop yet
            self._engine.add(part)

    def prefix(self, prefix: Text) -> Prefix:
        return Prefix(self, prefix, False)

    def key(self, key: Text) -> Prefix:
        return Prefix(self, key, True)

    async def lease(self, ttl: int = 10) -> services.Lease:
        """Granted."""
        lease = self._client.lease(ttl)
        try:
            await self._signal.wait_for(lambda: lease.is_granted, None)
            lease.wait(0)
        except BaseException:
            lease.close()  # nobody else could
            raise
        return lease

    def lock(self, name: Text, value: Text = b"", ttl: int = 10) -> Lock:
        """As quoral.Client.lock."""
        return Lock(self, self._client.lock(name, value, ttl))

    def service(self, name: str, address: str, follows: Sequence[Prefix] = (), **options: Any) -> Service:
        """As quoral.Client.service. What it follows it has applied when `Service.applied` says so. `is_ready` is asked
        on the client's thread: it had better only look."""
        follows = _checks.several("follows", follows, Prefix)
        service = self._client.service(name, address, follows=[prefix._prefix for prefix in follows],
                                       applies_itself=bool(follows), **options)
        for prefix in follows:
            prefix._streams.is_awaited = True
        return Service(self, service, follows)

    def discover(self, name: str, announce: bool = False) -> Discovery:
        return Discovery(self, name, announce)
