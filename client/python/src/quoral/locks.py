"""Locks, and elections: one of many at a time."""

from __future__ import annotations

import logging
from typing import Callable, Optional

from ._engine import Engine, clock
from ._lease import TTL_MAX, LeaseState
from ._lock import LockKeeper, LockState
from .errors import Code, Error
from .model import Text, octets
from .operations import Condition, key
from .services import Closing, refuse

NAME_MAX = 2000
PATIENCE = 3600.0  # of one wait; there may be any number
logger = logging.getLogger("quoral")


class Lock(Closing):
    """Stands in line for the lock until it is held, whatever happens to lease, member or connection. The line is that
    of all clients: also of `quoralctl lock` and `elect`, and of etcd's. Closing it gives the lock up, or its place.

    A `with` block begins when the lock is held.
    """

    rank = 2

    def __init__(self, engine: Engine, name: Text, value: Text = b"", ttl: int = 10,
                 on_state: Optional[Callable[[LockState], None]] = None):
        super().__init__(engine)
        if not 1 <= len(octets(name)) <= NAME_MAX:
            raise refuse("a lock's name has %d octets, not 1 to %d" % (len(octets(name)), NAME_MAX))
        if not 1 <= ttl <= TTL_MAX:
            raise refuse("ttl is %d, not between 1 and %d seconds" % (ttl, TTL_MAX))
        self._keeper, self._on_state = LockKeeper(octets(name), octets(value), ttl), on_state
        self._told, self._refusal = LockState.WAITING, ""
        engine.check()
        with engine.lock:
            engine.add(self)

    # ---- the thread's part ----

    def _turn(self, now: float) -> float:
        self._keeper.step(self._engine.session, now)
        if self._keeper.refusal != self._refusal:
            self._refusal = self._keeper.refusal
            if self._refusal:
                logger.warning("lock %s is refused: %s", self._keeper.name.decode(errors="replace"), self._refusal)
        state = self._keeper.state(now)
        if state != self._told:
            self._told = state
            self._tell(self._on_state, state)
        return self._keeper.deadline(now)

    def _leave(self, now: float) -> None:
        self._keeper.release(now)

    def _is_gone(self) -> bool:
        return self._is_closed and self._keeper.lease.state == LeaseState.RELEASED

    def _forget(self, now: float) -> None:
        self._keeper.drop(self._engine.session, now)

    # ---- the program's ----

    def wait(self, state: LockState = LockState.HELD, timeout: Optional[float] = None) -> bool:
        """Until it has come so far, or further. Whether it has. So UNSURE waits for the moment to stop."""
        limit = self._engine.timeout if timeout is None else timeout
        return self._engine.wait(lambda: self.state >= state, limit)

    def __enter__(self) -> Lock:
        try:
            self._engine.check_wait()
            while not self.wait(timeout=PATIENCE):
                if self._is_closed or self._engine.is_over:
                    raise Error(Code.CANCELLED, "quoral: the client is closed")
        except BaseException:
            self.close()
            raise
        return self

    @property
    def state(self) -> LockState:
        with self._engine.lock:
            return self._keeper.state(clock())

    @property
    def token(self) -> int:
        """The fencing token, higher than those of all holders before, while the lock is certainly held, at this moment;
        otherwise 0."""
        with self._engine.lock:
            return self._keeper.token_at(clock())

    @property
    def guard(self) -> Condition:
        """Of a transaction: the lock is still held when it is carried out."""
        with self._engine.lock:
            if not self._keeper.key:  # no key has this one
                return key(self._keeper.name).created == -1
            return key(self._keeper.key).created == self._keeper.token
