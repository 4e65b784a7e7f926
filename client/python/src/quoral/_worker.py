"""The life cycle of a bound and registered socket: it drains on a signal, and then receives its last messages."""

from __future__ import annotations

import asyncio
import atexit
import os
from typing import Any, Dict, Optional, Protocol

import zmq

from ._checks import refuse
from ._engine import clock
from ._log import logger
from ._registration import ServiceState
from ._scoped import Scoped
from ._signals import Signals, is_main_thread
from .errors import Code, Error
from .services import Service

# The socket types that a worker can have, and how long each must be silent after the instance has deregistered. PULL
# waits longer, because its senders may still be flushing their queues.
QUIET_MS: Dict[int, int] = {zmq.REP: 200, zmq.ROUTER: 200, zmq.PULL: 1000, zmq.PUB: 0, zmq.XPUB: 0, zmq.PUSH: 0}
EXIT_TIMEOUT = 60.0
OVERTIME_MIN = 1.0  # seconds for the last messages, even if the drain window is shorter


class Stop(Protocol):
    """A threading.Event or an asyncio.Event."""

    def is_set(self) -> bool: ...


def check_worker(socket: zmq.Socket[Any], stop: Optional[Stop]) -> None:
    """Validates the arguments of `Client.bind` that concern the life cycle."""
    if not isinstance(socket, zmq.Socket) or socket.closed or socket.getsockopt(zmq.TYPE) not in QUIET_MS:
        raise refuse("a worker needs an open REP, ROUTER, PULL, PUB, XPUB or PUSH socket")
    if stop is not None and not callable(getattr(stop, "is_set", None)):
        raise refuse("stop is of type %s, but must be an Event" % type(stop).__name__)
    if stop is None and not is_main_thread():
        raise Error(Code.FAILED_PRECONDITION, "quoral: only the main thread can handle signals; in other threads, pass "
                                              "an Event as stop=, and set it to drain the worker")


signals = Signals()
atexit.register(signals.forget)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=signals.before_fork, after_in_parent=signals.after_fork,
                        after_in_child=signals.after_fork_in_child)


class Worker(Scoped):
    """A bound socket that is registered as a service instance, created by `Client.bind`.

    Use the socket for as long as `running` returns true. `address` is the registered address, and `service` the
    registration. The first SIGTERM or SIGINT starts the drain, the second deregisters the instance immediately, and
    the third has its usual effect. Otherwise, the program's own handler is called when the last worker has closed.
    """

    def __init__(self, socket: zmq.Socket[Any], service: Service, stop: Optional[Stop],
                 loop: Optional[asyncio.AbstractEventLoop] = None, exit_timeout: float = EXIT_TIMEOUT):
        self.service = service
        self._socket, self._stop = socket, stop
        self._quiet_ms = QUIET_MS[int(socket.getsockopt(zmq.TYPE))]
        self._window = service._registration.drain_window
        self._signals = 0
        self._assigned_address: Optional[str] = None
        self._give_up_at: Optional[float] = None
        self._loop, self._exit_timeout = loop, exit_timeout
        self._task: Optional[asyncio.Task[Any]] = None  # the last one that called `serve`, `running` or `close`
        if stop is None:
            signals.add(self)

    def _note_task(self) -> None:
        self._task = asyncio.current_task(self._loop) if self._loop else None

    def _has_finished(self) -> bool:
        return self.service.state == ServiceState.GONE and (not self._task or self._task.done())

    @property
    def address(self) -> str:
        """The registered address. By default, it follows this host's, and is a guess until registered."""
        return self.service._value.address if self._assigned_address is None else self._assigned_address

    @address.setter
    def address(self, address: str) -> None:
        """Changes only this attribute, not the registration."""
        self._assigned_address = address

    def _on_signal(self) -> bool:
        """Returns false if the signal is not for this worker, as in a child that C code has forked."""
        engine = self.service._engine
        self._signals += 1
        if os.getpid() != engine.pid or engine.is_over or self._signals > 2:
            return False
        if self._signals == 1:
            self._drain()
        else:
            engine.post(self.service._leave)
        return True

    def _drain(self) -> None:
        if os.getpid() == self.service._engine.pid and self.service.state < ServiceState.DRAINING:
            self.service.drain(self._window)

    def _has_name(self, name: bytes) -> bool:
        """Whether the client has registered this worker's first or current address for that service."""
        addresses = self.service._first_address, self.service._value.address
        return any(isinstance(part, Service) and part.name.encode() == name and part._value.address in addresses
                   for part in self.service._engine.parts)

    def _is_registered(self) -> bool:
        self._note_task()
        return self._state() != ServiceState.GONE

    def _state(self) -> ServiceState:
        state = self.service.state
        if self._stop is not None and self._stop.is_set() and state < ServiceState.DRAINING:
            self._drain()
            return ServiceState.DRAINING
        if self.service._engine.failure and state == ServiceState.GONE:  # this must not look like a finished drain
            raise self.service._engine.why_over()
        return state

    def _may_receive(self) -> bool:
        """Called when input arrives after the drain. A client that ignores it must not keep us running."""
        if self._give_up_at is None:
            self._give_up_at = clock() + max(self._window, OVERTIME_MIN)
        elif clock() >= self._give_up_at:
            logger.warning("instance %s of %s stops with unread messages, a whole drain window after its drain ended",
                           self.service.instance, self.service.name)
            return False
        return True

    def running(self) -> bool:
        """Returns false once the instance has deregistered and the socket has no more input.

        Only the socket's thread may call this. After the deregistration, it waits up to a second for late messages.
        """
        return self._is_registered() or bool(
            self._quiet_ms and self._socket.poll(self._quiet_ms) and self._may_receive())

    def close(self) -> None:
        """Deregisters the instance without draining, and restores the signal handlers. The socket stays open."""
        try:
            self.service.close()
        finally:
            signals.remove(self)
