"""Engine: the thread of a client. It gives time and messages to the cores, and tells the program what happens."""

from __future__ import annotations

import atexit
import logging
import math
import os
import random
import socket
import threading
import time
import weakref
from concurrent.futures import Future
from typing import Any, Callable, List, Optional, Sequence, TypeVar

import zmq

from ._call import Call
from ._feed import Feeds
from ._session import Session
from ._sockets import Keys, Sockets
from .errors import Code, Error
from .operations import Operation

T = TypeVar("T")
logger = logging.getLogger("quoral")

OPEN_MAX, OPEN_BYTES_MAX = 10000, 64 << 20  # calls without a result, and their requests
FAREWELL = 0.5  # for leases to be revoked when the client goes
TURN_MAX = 1.0  # nothing is that urgent; a bound in case a deadline is wrong
TELL_AGAIN = 5.0  # between two reasons why there is no connection
TELL_EVENTS_AGAIN = 60.0


def clock() -> float:
    """Goes on while the machine sleeps, as leases do."""
    return time.clock_gettime(time.CLOCK_BOOTTIME) if hasattr(time, "CLOCK_BOOTTIME") else time.monotonic()


class Part:
    """Something made from a client that lives on its thread: a prefix, a lease, a service."""

    rank = 0  # lower ones have their turn first

    def __init__(self, engine: Engine):
        self._engine = engine
        self._is_closed = False  # by the program: it hears nothing any more
        self._is_called_back = False

    def _turn(self, now: float) -> float:
        """Does what is due; returns when there is more to do. With the lock."""
        raise NotImplementedError

    def _is_gone(self) -> bool:
        """It has said farewell."""
        return self._is_closed

    def _leave(self, now: float) -> None:
        """The program has closed it: it begins to go."""

    def _forget(self, now: float) -> None:
        """The engine does not know it any more."""

    def _tell(self, callback: Optional[Callable[..., Any]], *arguments: Any) -> Any:
        """Without the lock."""
        if callback is None or self._is_closed:
            return None
        self._is_called_back = True
        self._engine.lock.release()
        try:
            return callback(*arguments)
        except Exception:
            logger.exception("a callback of %s has failed", type(self).__name__)
            return None
        finally:
            self._engine.lock.acquire()
            self._is_called_back = False
            self._engine.changed.notify_all()

    def _close(self) -> None:
        """Afterwards no callback runs any more; from within one: none begins after this one."""
        engine = self._engine
        if os.getpid() != engine.pid:
            return
        with engine.lock:
            if self._is_closed:
                return
            self._is_closed = True
            while self._is_called_back and not engine.is_own_thread() and engine.thread.is_alive():
                engine.changed.wait(TURN_MAX)
            self._leave(clock())
            engine.wake()


class Engine:
    """All but the thread itself takes `lock`. After a fork only the parent may go on."""

    def __init__(self, endpoints: Sequence[str], keys: Optional[Keys], timeout: float, dial_timeout: float,
                 heartbeat: float):
        self.pid, self.timeout = os.getpid(), timeout
        self.lock = threading.RLock()
        self.changed = threading.Condition(self.lock)
        self.session = Session(endpoints, random.randrange(len(endpoints)), random.getrandbits(63), dial_timeout,
                               heartbeat)
        self.feeds = Feeds()
        self.parts: List[Part] = []
        self.sockets = Sockets(keys)
        self.ear, self.bell = socket.socketpair()
        self.ear.setblocking(False)
        self.bell.setblocking(False)
        self.sockets.poller.register(self.ear, zmq.POLLIN)
        self.is_asleep = self.is_woken = self.is_stopping = self.is_over = False
        self.stop_at = 0.0
        self.open_calls = self.open_bytes = 0
        self.results: List[Callable[[], None]] = []  # to be told without the lock
        self.observer: Callable[[], None] = lambda: None  # something may have changed; short, and does not wait
        self.told: Optional[str] = None  # why there is no connection; "": there is one
        self.tell_at = self.tell_events_at = -math.inf
        self.thread = threading.Thread(target=self._run, name="quoral", daemon=True)
        self.thread.start()
        living.add(self)

    # ---- for other threads ----

    def is_own_thread(self) -> bool:
        return threading.current_thread() is self.thread

    def check(self) -> None:
        """Before the lock: it may be held for ever in a process that was forked."""
        if os.getpid() != self.pid:
            raise Error(Code.FAILED_PRECONDITION, "quoral: after a fork only the parent may go on using a client")

    def check_wait(self) -> None:
        self.check()
        if self.is_own_thread():
            raise Error(Code.FAILED_PRECONDITION, "quoral: a callback cannot wait")

    def wake(self) -> None:
        """With the lock."""
        if self.is_asleep and not self.is_woken:
            self.is_woken = True
            self.bell.send(b"\0")

    def add(self, part: Part) -> None:
        """With the lock."""
        if self.is_stopping:
            raise Error(Code.CANCELLED, "quoral: the client is closed")
        self.parts.append(part)
        self.parts.sort(key=lambda other: other.rank)
        self.wake()

    def wait(self, is_there: Callable[[], bool], timeout: float) -> bool:
        """Until something is so; whether it is."""
        self.check()
        with self.lock:
            if self.is_own_thread():
                return is_there()
            return self.changed.wait_for(lambda: is_there() or self.is_over, timeout) and is_there()

    def begin(self, operation: Operation[T], timeout: Optional[float]) -> Future[T]:
        """One result, or error, whatever happens."""
        self.check()
        future: Future[T] = Future()
        with self.lock:
            size = len(operation.body)
            if self.open_calls >= OPEN_MAX or self.open_bytes + size > OPEN_BYTES_MAX:
                raise Error(Code.RESOURCE_EXHAUSTED, "quoral: too many calls have no result yet")
            self.open_calls += 1
            self.open_bytes += size

            def on_done(call: Call, now: float) -> None:
                self.open_calls -= 1
                self.open_bytes -= size
                self.results.append(lambda: settle(future, operation, call))

            now = clock()
            call = Call(operation.method, operation.body, on_done, now + (self.timeout if timeout is None else timeout),
                        is_repeatable=operation.is_read, yields=True)
            if not self.is_over:
                self.session.call(call, now)
            else:
                call.error = Error(Code.CANCELLED, "quoral: the client is closed")
                on_done(call, now)
                self.results.pop()()
            self.wake()
        future.add_done_callback(lambda done: self._give_up(call) if done.cancelled() else None)
        return future

    def _give_up(self, call: Call) -> None:
        with self.lock:
            self.session.cancel(call, clock())
            self.wake()

    def stop(self) -> None:
        """Everything made from the client says farewell; calls without a result end as cancelled."""
        if os.getpid() != self.pid or self.is_own_thread():
            return
        with self.lock:
            self.is_stopping = True
            self.wake()
        self.thread.join()

    def abandon(self) -> None:
        """Nobody has the client any more. From within any line of a program, so without the lock."""
        self.is_stopping = True
        try:
            self.bell.send(b"\0")
        except OSError:
            pass

    # ---- the thread ----

    def _run(self) -> None:
        with self.lock:
            try:
                while self._turn(clock()):
                    pass
            except Exception:
                logger.critical("the thread of a client has failed", exc_info=True)
            finally:
                self._end(clock())

    def _turn(self, now: float) -> bool:
        if self.is_stopping and not self.stop_at:
            self.stop_at = now + FAREWELL
            for part in list(self.parts):
                part._close()
        more = self.sockets.receive(self.session, self.feeds, now)
        deadline = now + TURN_MAX
        self.session.step(now)
        self._tell_connection(now)
        self.feeds.step(self.session, now)
        for part in list(self.parts):
            deadline = min(deadline, part._turn(now))
            if part._is_gone():
                self.parts.remove(part)
                part._forget(now)
        # What the parts did may have left questions to ask, or a member to leave.
        self.feeds.step(self.session, now)
        self.session.step(now)
        self._tell_events(now)
        self.sockets.follow(self.session, self.feeds, now)
        if self.is_stopping and (not self.parts or now >= self.stop_at):
            return False
        deadline = min(deadline, self.session.deadline(), self.feeds.deadline(now), self.stop_at or math.inf)
        self._sleep(0.0 if more or self.results else deadline)
        return True

    def _sleep(self, deadline: float) -> None:
        results, self.results = self.results, []
        self.changed.notify_all()
        self.observer()
        self.is_asleep = True
        self.lock.release()
        try:
            for tell in results:
                tell()
            self.sockets.poller.poll(max(0, math.ceil((deadline - clock()) * 1000)))
        finally:
            self.lock.acquire()
        self.is_asleep = self.is_woken = False
        try:
            self.ear.recv(4096)
        except BlockingIOError:
            pass

    def _end(self, now: float) -> None:
        self.is_stopping = self.is_over = True
        for part in self.parts:
            part._is_closed = True
            part._forget(now)
        self.parts.clear()
        self.session.close(now)
        self.sockets.follow(self.session, self.feeds, now)
        self.sockets.close()
        self.ear.close()
        self.bell.close()
        results, self.results = self.results, []
        self.changed.notify_all()
        self.observer()
        self.lock.release()
        try:
            for tell in results:
                tell()
        finally:
            self.lock.acquire()

    def _tell_connection(self, now: float) -> None:
        """Whether there is a connection, and else the reason; but not each time: endpoints may have reasons of their
        own, and take turns."""
        member = self.session.member
        reason = "" if member else self.session.reason
        if reason == self.told or (self.told and reason and now < self.tell_at) or not (member or reason):
            return
        self.told, self.tell_at = reason, now + TELL_AGAIN
        if member:
            logger.info("connected to %s, member %016x", self.session.link.endpoint, member.member_id)
        else:
            logger.warning("not connected: %s", reason)

    def _tell_events(self, now: float) -> None:
        """Why caches and discoveries stay old while the member answers."""
        refusal = self.feeds.refusal()
        if now < self.tell_events_at or not (refusal or self.feeds.moved_at == now):
            return
        self.tell_events_at = now + TELL_EVENTS_AGAIN
        if refusal:
            logger.warning("a cache is refused: %s", refusal)
        else:
            logger.warning("no events for caches: %s %s", self.feeds.url or "the member does not publish any",
                           self.sockets.events_trouble)


def settle(future: Future[T], operation: Operation[T], call: Call) -> None:
    if not future.set_running_or_notify_cancel():
        return
    if call.error:
        future.set_exception(call.error)
        return
    try:
        future.set_result(operation.read(call.answer))
    except ValueError:
        future.set_exception(Error(Code.INTERNAL, "quoral: the answer cannot be read", not operation.is_read))


# Who ends in order leaves nothing behind.
living: weakref.WeakSet[Engine] = weakref.WeakSet()


@atexit.register
def _stop_all() -> None:
    for engine in list(living):
        engine.stop()
