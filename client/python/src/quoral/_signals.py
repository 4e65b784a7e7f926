"""Turns SIGTERM and SIGINT into a drain of the main thread's workers, and passes the signal on afterward."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import os
import signal
import socket
import struct
import sys
import threading
import time
import traceback
import weakref
from types import CodeType, FrameType
from typing import TYPE_CHECKING, Any, Callable, Dict, Iterator, List, Optional, Set, Union

from ._log import logger

if TYPE_CHECKING:
    from ._worker import Worker

SIGNALS = (signal.SIGTERM, signal.SIGINT)
TICK = 0.1  # how often ExitTimer checks the workers
CLEANUP = 10.0  # seconds from ExitTimer's SystemExit until it ends the process by force
OUTPUT = 10.0  # bounds the wait for its last log line
CREDENTIALS = struct.Struct("iII")  # struct ucred in unix(7): the process, user and group IDs


def is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()


def replace_wakeup_fd(old: int, new: int) -> None:
    """Leaves any other descriptor in place, such as that of an event loop with signal handlers."""
    found = signal.set_wakeup_fd(new, warn_on_full_buffer=False)
    if found != old:
        signal.set_wakeup_fd(found)


def is_program_handler(handler: Any) -> bool:
    """False for the default actions, which include the handlers for Ctrl-C of Python and of asyncio.run."""
    is_runner = getattr(getattr(handler, "func", None), "__module__", "") == "asyncio.runners"
    return callable(handler) and handler is not signal.default_int_handler and not is_runner


def installed_handlers() -> Set[CodeType]:
    handlers: List[Any] = [signal.getsignal(number) for number in signal.valid_signals()]
    functions = [getattr(handler, "func", handler) for handler in handlers]  # unwraps functools.partial
    return {function.__code__ for function in functions if hasattr(function, "__code__")}


def is_from_signal_handler(error: BaseException, handlers: Set[CodeType]) -> bool:
    """Python passes the interrupted frame to a signal handler, which tells that call from any other in the traceback.

    A handler may have deleted or overwritten that argument, so one of the `handlers` also counts if its arguments are
    gone or include a plain signal number. Its code alone proves nothing: a decorator shares it with other functions.
    """
    callers: Set[int] = set()
    for frame, _ in traceback.walk_tb(error.__traceback__):
        found = inspect.getargvalues(frame)
        rest = found.locals.get(found.varargs or "")
        arguments = [*map(found.locals.get, found.args), *(rest if isinstance(rest, tuple) else ())]
        is_deleted = any(name and name not in found.locals for name in (*found.args, found.varargs))
        has_number = any(type(value) is int and 0 < value < signal.NSIG for value in arguments)
        if not callers.isdisjoint(map(id, arguments)) or (frame.f_code in handlers and (is_deleted or has_number)):
            return True
        callers.add(id(frame))
    return False


class ExitTimer:
    """Ends a program whose event loop still runs `exit_timeout` after its drained workers' tasks have finished.

    It runs on a thread, because the loop may be blocked, and because SystemExit alone does not end a program with a
    task that ignores cancellation, or with a stuck thread.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, pass_on: Callable[[], None]):
        self.workers: List[Worker] = []
        self.is_cancelled = False
        self.status: Union[int, str] = 1  # or what the program's signal handler has passed to sys.exit
        self._loop, self._pass_on = loop, pass_on
        loop.call_soon_threadsafe(threading.Thread(target=self._run, name="quoral-exit-timer", daemon=True).start)

    def _run(self) -> None:
        idle = 0.0  # the time since the workers finished
        while idle <= (timeout := max(worker._exit_timeout for worker in self.workers)):
            since = time.monotonic()
            time.sleep(TICK)
            if self.is_cancelled or self._loop.is_closed():
                return
            idle = idle + time.monotonic() - since if all(worker._has_finished() for worker in self.workers) else 0
        if self._loop.is_running():
            with contextlib.suppress(RuntimeError):  # the loop has just been closed
                self._loop.call_soon_threadsafe(self._expire, timeout)
                self._force_exit()

    def _expire(self, timeout: float) -> None:
        self._pass_on()  # an unclosed worker has delayed the program's handler until now
        if self.is_cancelled:
            return
        logger.error("exiting: the event loop still runs %g s after a signal stopped the workers; end the other "
                     "tasks when serve returns, or change exit_timeout", timeout)
        raise SystemExit(self.status)

    def _force_exit(self) -> None:
        time.sleep(CLEANUP)
        if self.is_cancelled:
            return
        status = self.status & 0xff if isinstance(self.status, int) else 1
        try:
            with contextlib.suppress(RuntimeError):  # Python 3.12 starts no thread during its shutdown
                threading.Timer(OUTPUT, os._exit, [status]).start()  # the output may be what blocks the program
            logger.error("exiting without cleanup: a task or thread still runs %g s after exit_timeout", CLEANUP)
            sys.stdout.flush()
        finally:
            os._exit(status)


class Signals:
    """Handles SIGTERM and SIGINT while there is a worker. It belongs to the main thread.

    The program's own handler is called after the last worker has closed, as in libquoral. The default action is not
    taken, because the code that follows `serve` must run. ExitTimer takes its place in an asyncio program.
    """

    def __init__(self) -> None:
        self._previous: Dict[int, Any] = {}
        self._masks = threading.local()  # of threads that are forking
        self.forget()

    def forget(self) -> None:
        """Releases the unclosed workers. At exit, pyzmq cannot close an asyncio socket once modules are torn down."""
        self._workers: List[Worker] = []
        self._holders: weakref.WeakSet[object] = weakref.WeakSet()
        self._writers: List[socket.socket] = []
        self._arrived = 0  # the signal that has yet to be passed on
        self._timer: Optional[ExitTimer] = None
        self.first_handlers: Set[CodeType] = set()  # when `serve` began, since one may uninstall itself and then exit

    # ---- workers ----

    def add(self, worker: Worker) -> None:
        self._workers.append(worker)
        for number in SIGNALS:
            if signal.getsignal(number) not in (signal.SIG_IGN, self._on_signal):
                self._previous[number] = signal.getsignal(number) or signal.SIG_DFL  # first, for a concurrent fork
                signal.signal(number, self._on_signal)
        if self._arrived and not worker._signals:  # a late worker must not keep the process alive
            worker._on_signal()
            self._limit_exit(worker)

    def remove(self, worker: Worker) -> None:
        worker._note_task()
        self._workers = [other for other in self._workers if other is not worker]
        if not self._workers and is_main_thread():
            self._restore()
            if not self._holders:
                self._pass_on()

    def hold(self, holder: object) -> None:
        """Delays the program's handler, which may end the process, until `holder` has sent its last replies."""
        self._holders.add(holder)

    def release(self, holder: object) -> None:
        self._holders.discard(holder)
        if not self._workers and not self._holders:
            self._pass_on()

    def _limit_exit(self, worker: Worker) -> None:
        if worker._loop and not worker._loop.is_closed():
            self._timer = self._timer or ExitTimer(worker._loop, self._pass_on)
            self._timer.workers.append(worker)

    def is_interrupt(self, error: BaseException) -> bool:
        """Whether a signal handler has raised this exception to end the program."""
        if not isinstance(error, (KeyboardInterrupt, SystemExit)) or not is_main_thread():
            return False
        return (isinstance(error, KeyboardInterrupt) and signal.getsignal(signal.SIGINT) != self._on_signal
                or is_from_signal_handler(error, self.first_handlers | installed_handlers()))

    # ---- signals ----

    @contextlib.contextmanager
    def watched(self) -> Iterator[None]:
        """Starts the drain from another thread, because Python runs no signal handler until a long C call returns."""
        if not hasattr(socket, "SO_PASSCRED"):
            yield
            return
        reader, writer = socket.socketpair()
        reader.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        reader.setblocking(True)
        writer.setblocking(False)
        threading.Thread(target=self._watch, args=(reader,), name="quoral-signals", daemon=True).start()
        with writer:
            self._writers.append(writer)
            replace_wakeup_fd(-1, writer.fileno())
            try:
                yield
            finally:
                replace_wakeup_fd(writer.fileno(), -1)
                self._writers = [other for other in self._writers if other is not writer]

    def _watch(self, reader: socket.socket) -> None:
        """A child that C code has forked reports its signals on the same socket, so the sender is checked."""
        with reader:
            while True:
                number, control, _, _ = reader.recvmsg(1, socket.CMSG_SPACE(CREDENTIALS.size))
                if not number:
                    return
                is_own = control and CREDENTIALS.unpack(control[0][2])[0] == os.getpid()
                if is_own and signal.getsignal(number[0]) == self._on_signal:
                    for worker in self._workers:
                        worker._drain()

    def _on_signal(self, number: int, frame: Optional[FrameType]) -> None:
        if any([worker._on_signal() for worker in self._workers]):
            self._arrived = number
            for worker in self._workers:
                self._limit_exit(worker)
        else:
            self._arrived = 0
            self._restore()
            signal.raise_signal(number)

    def _restore(self) -> None:
        for number in SIGNALS:
            if signal.getsignal(number) == self._on_signal:
                signal.signal(number, self._previous[number])

    def _pass_on(self) -> None:
        """Calls the handler directly. An event loop with a handler has already seen the signal on its descriptor."""
        number, timer, self._arrived, self._timer = self._arrived, self._timer, 0, None
        handler: Any = self._previous.get(number)
        if not is_program_handler(handler):
            return
        try:
            handler(number, inspect.currentframe())
        except (KeyboardInterrupt, SystemExit) as error:  # it must not skip the code that follows `serve`
            if timer and isinstance(error, SystemExit):
                timer.status = 0 if error.code is None else error.code
        except Exception:
            logger.exception("the program's signal handler has raised an exception after the drain")
        else:
            if timer:  # the program has handled the signal, so it decides when to exit
                timer.is_cancelled = True

    # ---- fork ----

    def before_fork(self) -> None:
        """Blocks the signals, because Python discards those that reach a child before its fork hooks have run."""
        if self._workers:
            self._masks.saved = signal.pthread_sigmask(signal.SIG_BLOCK, ())  # a handler can raise in the next call
            signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)

    def after_fork(self) -> None:
        saved = vars(self._masks).pop("saved", None)
        if saved is not None:
            signal.pthread_sigmask(signal.SIG_SETMASK, saved)

    def after_fork_in_child(self) -> None:
        """A Python handler cannot stand in for the default action: it does not run while the child is in a C call."""
        try:
            for writer in self._writers:
                replace_wakeup_fd(writer.fileno(), -1)
                writer.close()
            self._restore()
            self.forget()
        finally:
            self.after_fork()
