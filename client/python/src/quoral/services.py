"""Leases that keep themselves alive, services that stay registered, and their discovery."""

from __future__ import annotations

import math
import random
import secrets
from types import TracebackType
from typing import Callable, Dict, Iterator, List, Mapping, Optional, Sequence, Tuple, Type, TypeVar

from . import _instance
from ._engine import Engine, Part, clock, logger
from ._fleet import Event, FleetFeed, Instance
from ._lease import TTL_MAX, LeaseKeeper, LeaseState
from ._prefix import Prefix
from ._registration import Registration, ServiceState
from .errors import Code, Error

ANNOUNCE_TTL = 10
LEAVE_TIMEOUT = 1.0
FOLLOWS_MAX, FOLLOWS_BYTES_MAX = 16, 4000
ADDRESS_MAX, METADATA_BYTES_MAX = 1023, 8191
SelfT = TypeVar("SelfT", bound="Closing")


class Closing(Part):
    """With `with`, it is closed at the end."""

    def close(self) -> None:
        self._close()

    def __enter__(self: SelfT) -> SelfT:
        return self

    def __exit__(self, kind: Optional[Type[BaseException]], error: Optional[BaseException],
                 trace: Optional[TracebackType]) -> None:
        self.close()


def refuse(text: str) -> Error:
    return Error(Code.INVALID_ARGUMENT, "quoral: " + text)


class Lease(Closing):
    """Renewed three times per TTL until it is closed; then it is revoked, and its keys go."""

    rank = 2

    def __init__(self, engine: Engine, ttl: int, on_state: Optional[Callable[[LeaseState], None]] = None):
        super().__init__(engine)
        if not 1 <= ttl <= TTL_MAX:
            raise refuse("ttl is %d, not between 1 and %d seconds" % (ttl, TTL_MAX))
        self._keeper, self._on_state, self._told = LeaseKeeper(ttl), on_state, LeaseState.PENDING
        engine.check()
        with engine.lock:
            engine.add(self)

    def _turn(self, now: float) -> float:
        self._keeper.step(now)
        self._keeper.ask(self._engine.session, now)
        state = self._keeper.state
        if state != self._told:
            self._told = state
            self._tell(self._on_state, state)
        return self._keeper.deadline(now)

    def _leave(self, now: float) -> None:
        self._keeper.release(now)

    def _is_gone(self) -> bool:
        return self._is_closed and self._keeper.state == LeaseState.RELEASED

    def _forget(self, now: float) -> None:
        self._keeper.drop(self._engine.session, now)

    def wait(self, timeout: Optional[float] = None) -> int:
        """Its id, as soon as it is granted."""
        limit = self._engine.timeout if timeout is None else timeout
        if not self._engine.wait(lambda: self.is_granted, limit):
            raise Error(Code.DEADLINE_EXCEEDED, "quoral: no lease was granted in time")
        return self._keeper.id

    @property
    def id(self) -> int:
        return self.wait()

    @property
    def is_granted(self) -> bool:
        return self._keeper.id != 0

    @property
    def state(self) -> LeaseState:
        """Never better than the truth: ALIVE means that the server cannot have let it expire yet."""
        with self._engine.lock:
            self._keeper.step(clock())
            return self._keeper.state


class Service(Closing):
    """An instance of a service that stays registered, whatever happens to its lease, its key or the cluster."""

    rank = 3

    def __init__(self, engine: Engine, name: str, address: str, *, instance: str = "",
                 metadata: Optional[Mapping[str, str]] = None, weight: int = 1, ttl: int = 10,
                 is_ready: Optional[Callable[[], bool]] = None, health: float = 1.0, drain: float = 10.0,
                 suspect: float = 120.0, follows: Sequence[Prefix] = (), applies_itself: bool = False,
                 on_state: Optional[Callable[[ServiceState], None]] = None):
        super().__init__(engine)
        self.name, self.instance = name, instance or secrets.token_hex(8)
        self._value = _instance.Value(address, dict(metadata or {}), weight, "unready", int(suspect * 1000))
        check_service(self.name, self.instance, self._value, ttl)
        self._follows, self._keys = check_follows(engine, follows, applies_itself)
        self._applies_itself, self._said = applies_itself, 0
        # Of each prefix: all was applied when there were so many changes, whatever numbers they had; -1: see _said.
        self._carried = [-1] * len(self._follows)
        self._is_ready, self._health, self._on_state = is_ready, health, on_state
        self._health_at = 0.0 if is_ready else math.inf
        self._told = ServiceState.WAITING
        self._refusal = ""  # that was told
        self._registration = Registration(_instance.prefix(name) + self.instance.encode(), ttl,
                                          _instance.subscribers(name), drain)
        if follows:  # it appears as one that nobody chooses
            self._registration.follow.beginning = _instance.write(self._value, self._keys)
        if not is_ready:
            self._set_state("ready")
        engine.check()
        with engine.lock:
            engine.add(self)
            for prefix in self._follows:
                prefix._resets.append(self._reset)

    # ---- the thread's part ----

    def _are_applied(self) -> List[bool]:
        return [self._said >= prefix._told_change or carried == prefix._told_changes
                for prefix, carried in zip(self._follows, self._carried)]

    def _reset(self) -> None:
        """One prefix goes on in another history, as after a restore: numbers that were said do not count there. The
        others may do so later, or have done so already."""
        self._carried = [prefix._told_changes if is_applied else -1
                         for prefix, is_applied in zip(self._follows, self._are_applied())]
        self._said = 0

    def _set_state(self, state: str) -> None:
        if self._registration.entry.value_number or self._registration.follow.value is not None:
            if state == self._value.state:
                return
        self._value = self._value._replace(state=state)
        self._registration.set(_instance.write(self._value, self._keys))

    def _ask_health(self, now: float) -> None:
        if now < self._health_at or self._is_closed:
            return
        is_ready = self._tell(self._is_ready)
        if self._health_at == math.inf or self._is_closed:
            return  # it began to drain meanwhile
        self._health_at = now + self._health
        if is_ready:
            self._set_state("ready")
        elif self._registration.state != ServiceState.WAITING:
            self._set_state("unready")

    def _applied(self) -> Tuple[int, int]:
        """Up to where nothing is left to do, and the last change of what it follows. A program that has applied the
        last change of these keys has applied all up to where the prefixes are."""
        revision = min((prefix._told_revision for prefix in self._follows), default=0)
        changed = max((prefix._told_change for prefix in self._follows), default=0)
        if self._applies_itself and (not all(self._are_applied()) or self._said > revision):
            revision = self._said
        return revision, changed

    def _turn(self, now: float) -> float:
        self._ask_health(now)
        self._registration.follow.applied, self._registration.follow.changed = self._applied()
        self._registration.step(self._engine.session, now)
        state = self._registration.state
        if state != self._told:
            self._told = state
            self._tell(self._on_state, state)
        if self._registration.refusal != self._refusal:  # once, until there is another reason
            self._refusal = self._registration.refusal
            if self._refusal:
                logger.warning("instance %s of %s is refused: %s", self.instance, self.name, self._refusal)
        return min(self._health_at, self._registration.deadline(now))

    def _leave(self, now: float) -> None:
        self._health_at = math.inf
        self._registration.leave(now)

    def _is_gone(self) -> bool:
        return self._is_closed and self._registration.state == ServiceState.GONE

    def _forget(self, now: float) -> None:
        self._registration.drop(self._engine.session, now)
        for prefix in self._follows:
            prefix._resets.remove(self._reset)

    # ---- the program's ----

    def wait(self, state: ServiceState = ServiceState.REGISTERED, timeout: Optional[float] = None) -> bool:
        """Until it has come so far, or further. Whether it has."""
        limit = self._engine.timeout if timeout is None else timeout
        return self._engine.wait(lambda: self.has_reached(state), limit)

    def has_reached(self, state: ServiceState) -> bool:
        """Whether it has come so far, or further. TAKEN is none of the way."""
        now = self.state
        return now == state or (now > state and now != ServiceState.TAKEN)

    def drain(self, window: float = 10.0) -> None:
        """Says that it is draining, so that nobody chooses it any more. It leaves after the window, or as soon as all
        discoveries that announce themselves have seen it, if there are any. Does not wait for that."""
        self._engine.check()
        with self._engine.lock:
            self._value = self._value._replace(state="draining")
            self._health_at = math.inf
            self._registration.drain(_instance.write(self._value, self._keys), window, clock())
            self._engine.wake()

    def applied(self, revision: int) -> None:
        """With `applies_itself`: the program works by what the keys that it follows were at this revision, and uses
        nothing older any more."""
        self._engine.check()
        with self._engine.lock:
            self._said = revision
            self._engine.wake()

    def close(self) -> None:
        """Deregisters it if it is not gone yet, and waits for that up to a second."""
        self._close()
        self._engine.wait(lambda: self.state == ServiceState.GONE, LEAVE_TIMEOUT)

    @property
    def state(self) -> ServiceState:
        return self._registration.state

    @property
    def again(self) -> int:
        """How often it had been lost and was registered again."""
        return self._registration.entry.again


def check_service(name: str, instance: str, value: _instance.Value, ttl: int) -> None:
    for what, text in (("name", name), ("instance", instance)):
        if not _instance.is_name(text):
            raise refuse("%s is not 1 to 255 printable ASCII characters without a slash" % what)
    if not 1 <= len(value.address.encode()) <= ADDRESS_MAX:
        raise refuse("the address is missing, or has more than %d octets" % ADDRESS_MAX)
    if not 0 <= value.weight <= _instance.WEIGHT_MAX:
        raise refuse("weight is %d, not between 0 and %d" % (value.weight, _instance.WEIGHT_MAX))
    if not 1 <= ttl <= TTL_MAX:
        raise refuse("ttl is %d, not between 1 and %d seconds" % (ttl, TTL_MAX))
    if not 0 <= value.suspect_ms <= _instance.SUSPECT_MS_MAX:
        raise refuse("suspect is not between 0 and %d seconds" % (_instance.SUSPECT_MS_MAX // 1000))
    octets = sum(len(name.encode()) + len(text.encode()) for name, text in value.metadata.items())
    if len(value.metadata) > _instance.METADATA_MAX or octets > METADATA_BYTES_MAX:
        raise refuse("metadata has more than %d texts, or %d octets" % (_instance.METADATA_MAX, METADATA_BYTES_MAX))


def check_follows(engine: Engine, follows: Sequence[Prefix],
                  applies_itself: bool) -> Tuple[List[Prefix], Tuple[List[str], List[str]]]:
    """The prefixes, and their names in the instance's value, which holds texts alone."""
    if len(follows) > FOLLOWS_MAX or (applies_itself and not follows):
        raise refuse("an instance that follows keys follows 1 to %d prefixes" % FOLLOWS_MAX)
    keys: Tuple[List[str], List[str]] = ([], [])
    for prefix in follows:
        if prefix._engine is not engine:
            raise refuse("it can follow prefixes of the same client only")
        try:
            keys[prefix.exact].append(prefix.key.decode())
        except UnicodeDecodeError:
            raise refuse("it cannot follow a key that is no text") from None
        if b"\0" in prefix.key:
            raise refuse("it cannot follow a key that is no text")
    if sum(len(prefix.key) for prefix in follows) > FOLLOWS_BYTES_MAX:
        raise refuse("what it follows has more than %d octets" % FOLLOWS_BYTES_MAX)
    return list(follows), keys


class Discovery(Closing):
    """The instances of a service, kept up to date. It goes on while the cluster is away.

    With `announce` instances that drain wait until this program knows of it, and no longer.
    """

    rank = 1

    def __init__(self, engine: Engine, name: str, announce: bool = False,
                 on_event: Optional[Callable[[Event], None]] = None,
                 on_revision: Optional[Callable[[int], None]] = None,
                 on_stale: Optional[Callable[[bool], None]] = None):
        super().__init__(engine)
        if not _instance.is_name(name):
            raise refuse("name is not 1 to 255 printable ASCII characters without a slash")
        self.name, self._on_event, self._on_revision = name, on_event, on_revision
        self._feed = FleetFeed(_instance.prefix(name))
        self._announcement = Registration(_instance.subscribers(name) + secrets.token_hex(8).encode(),
                                          ANNOUNCE_TTL) if announce else None
        self._announced = 0
        self._has_drainers = False  # in the revision that is being told
        engine.check()
        with engine.lock:
            engine.add(self)
            self._prefix = Prefix(engine, _instance.prefix(name), on_revision=self._told_revision, on_stale=on_stale)
            self._prefix._listener = self._feed.change

    # ---- the thread's part ----

    def _tell_events(self) -> None:
        """Without the lock."""
        while not self._is_closed:
            with self._engine.lock:
                events = self._feed.fleet.events
                event = events.pop(0) if events else None
            if event is None:
                break
            self._has_drainers |= event.kind != "removed" and event.instance.state == "draining"
            if self._on_event:
                self._on_event(event)

    def _told_revision(self, revision: int) -> None:
        """The program has been told of everything up to the revision. Those that drain are told so; nobody else has to
        wait. What was announced of a history that the cluster does not have any more would be a lie."""
        self._tell_events()
        if self._on_revision and not self._is_closed:
            self._on_revision(revision)
        with self._engine.lock:
            if self._announcement and (self._has_drainers or revision < self._announced or not self._announced):
                self._announcement.set(b"%d" % revision)
                self._announced = revision
            self._has_drainers = False

    def _turn(self, now: float) -> float:
        deadline = math.inf
        if not self._is_closed:
            is_stale = self._prefix._cache.is_stale(now)
            self._feed.step(self._engine.session, is_stale, now)
            if self._feed.fleet.events:
                self._tell(self._tell_events)
            deadline = self._feed.deadline(is_stale, now)
        if self._announcement:
            self._announcement.step(self._engine.session, now)
            deadline = min(deadline, self._announcement.deadline(now))
        return deadline

    def _leave(self, now: float) -> None:
        if self._announcement:
            self._announcement.leave(now)

    def _is_gone(self) -> bool:
        return self._is_closed and (not self._announcement or self._announcement.state == ServiceState.GONE)

    def _forget(self, now: float) -> None:
        if self._announcement:
            self._announcement.drop(self._engine.session, now)
        if self._feed.call:
            self._engine.session.cancel(self._feed.call, now)

    # ---- the program's ----

    def close(self) -> None:
        self._prefix.close()
        self._close()

    def wait(self, revision: int = 1, timeout: Optional[float] = None) -> Discovery:
        """Until the instances of this revision are known."""
        self._prefix.wait(revision, timeout)
        self._engine.wait(lambda: self._feed.is_whole, self._engine.timeout if timeout is None else timeout)
        return self

    def has_reached(self, revision: int) -> bool:
        """Whether the instances of this revision are known, and those that had expired just before."""
        return self._prefix.revision >= revision and self._feed.is_whole

    def instances(self) -> List[Instance]:
        """All of one revision, in the order of their names."""
        self._engine.check()
        with self._engine.lock:
            there: Dict[str, Instance] = self._feed.fleet.there
            return [there[name] for name in sorted(there)]

    def __iter__(self) -> Iterator[Instance]:
        return iter(self.instances())

    def choose(self) -> Optional[Instance]:
        """One that is ready, at random by weight; if there is none, a suspect. None: there is nobody."""
        instances = self.instances()
        for state in ("ready", "suspect"):
            able = [instance for instance in instances if instance.state == state and instance.weight]
            if able:
                return random.choices(able, [instance.weight for instance in able])[0]
        return None

    @property
    def revision(self) -> int:
        return self._prefix.revision

    @property
    def is_stale(self) -> bool:
        return self._prefix.is_stale
