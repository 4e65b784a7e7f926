"""Ends an asyncio program whose workers a signal has drained, if the program does not end by itself.

The code that follows `serve` runs to its end, however long that takes. It is in the task that called `serve`, in the
tasks that resume because that task has finished, and so on. These are the successors. If the main task is one of them,
the program ends with it. Otherwise, it is cancelled once no successor has run for GRACE seconds.

A task can also notice the end by polling or through an event. So the program is left alone while any task waits at
another line than when the signal came, unless it holds a lock: that task may be a candidate that has just been elected.
"""

from __future__ import annotations

import asyncio
import functools
import inspect
import os
import traceback
from types import CodeType
from typing import Any, Callable, Dict, List, Optional, Tuple

from ._engine import live_engines, logger
from ._lock import LockState
from .locks import Lock

GRACE = 5.0  # the time that other tasks have to notice the end
TICK = 0.05
TURNS = 8  # of the event loop, for the end of a task to pass through gather, wait, shield and the like
# Where asyncio keeps the main task, by module and function. Only the second has a Python frame with uvloop.
MAIN_VARIABLES = {("asyncio.base_events", "run_until_complete"): "future", ("asyncio.runners", "run"): "task"}
Position = List[Tuple[CodeType, int]]


def awaited_by(task: asyncio.Task[Any]) -> Optional[asyncio.Future[Any]]:
    """asyncio has no public way to get this. Without the attribute, only the callers of `serve` are successors."""
    return getattr(task, "_fut_waiter", None)


def position_of(task: asyncio.Task[Any]) -> Position:
    """Returns the line at which a task is suspended, and those of its callers."""
    position: Position = []
    coroutine: Any = task.get_coro()
    while frame := getattr(coroutine, "cr_frame", None):
        position.append((frame.f_code, frame.f_lineno))
        coroutine = coroutine.cr_await
    return position


def main_future() -> Optional[asyncio.Future[Any]]:
    """In a callback, returns what `asyncio.run` or `run_until_complete` waits for, or None if that is unknown."""
    for frame, _ in traceback.walk_stack(inspect.currentframe()):
        if variable := MAIN_VARIABLES.get((frame.f_globals.get("__name__", ""), frame.f_code.co_name)):
            found = frame.f_locals.get(variable)
            return found if isinstance(found, asyncio.Future) else None
    return None


def position_of_loop() -> Position:
    """In a callback, returns the lines from which the program has started the event loop."""
    return [(frame.f_code, line) for frame, line in traceback.walk_stack(inspect.currentframe())
            if not frame.f_globals.get("__name__", "").startswith(("asyncio.", __name__))]


def is_leading() -> bool:
    return any(isinstance(part, Lock) and LockState.HELD <= part.state < LockState.LOST
               for engine in list(live_engines) if engine.pid == os.getpid() for part in list(engine.parts))


class Shutdown:
    """Created by a signal handler. It uses callbacks, because a program may wait for all tasks or cancel them.

    `error` ends the program. `last_call` comes just before that, and may `cancel` the shutdown.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, error: BaseException, is_draining: Callable[[], bool],
                 last_call: Callable[[], None]):
        self.error, self._loop, self._is_draining, self._last_call = error, loop, is_draining, last_call
        self._successors: Dict[asyncio.Task[Any], Optional[Position]] = {}  # with where each waited before it resumed
        self._homes: Dict[asyncio.Task[Any], Position] = {}  # where each task waited when the signal came
        self._watched: Dict[asyncio.Task[Any], object] = {}  # all tasks, and what each awaited last
        self._main: Optional[asyncio.Future[Any]] = None
        self._started_at: Position = []
        self._is_over = False
        loop.call_soon_threadsafe(self._begin)

    def cancel(self) -> None:
        """Leaves the end of the program to its own signal handler."""
        self._is_over = True

    def follow(self, task: asyncio.Task[Any], position: Optional[Position] = None) -> None:
        if task not in self._successors:
            task.add_done_callback(self._on_done)
        self._successors[task] = position

    def _begin(self) -> None:
        self._main, self._started_at = main_future(), position_of_loop()
        self._homes = {task: position_of(task) for task in asyncio.all_tasks(self._loop)}
        self._tick(self._loop.time() + GRACE)

    def _watch(self, task: asyncio.Task[Any]) -> None:
        future = awaited_by(task)
        if future and future is not self._watched.get(task):
            future.add_done_callback(functools.partial(self._on_resumed, task, position_of(task)))
        self._watched[task] = future

    def _on_resumed(self, task: asyncio.Task[Any], position: Position, _: object) -> None:
        if task not in self._successors and any(other.done() for other in self._successors):
            self.follow(task, position)
        if not self._is_over:
            self._watch(task)

    def _on_done(self, task: asyncio.Task[Any], turns: int = TURNS) -> None:
        if turns:
            self._loop.call_soon(self._on_done, task, turns - 1)
        elif self._successors.pop(task, []) is None:  # a worker's task, which may have left its cleanup to a new one
            self._homes.update({new: [] for new in asyncio.all_tasks(self._loop) if new not in self._watched})

    def _tick(self, deadline: float) -> None:
        if self._is_over or (main_future(), position_of_loop()) != (self._main, self._started_at):
            self._is_over = True  # a program that has started the loop anew is past `serve`
            return
        for task, position in list(self._successors.items()):
            # A periodic task may have resumed by coincidence. Unlike a successor, it returns to where it waited.
            if awaited_by(task) and position == position_of(task):
                del self._successors[task]
                task.remove_done_callback(self._on_done)
        self._watched = {task: self._watched.get(task) for task in asyncio.all_tasks(self._loop)}
        for task in list(self._watched):
            self._watch(task)
        if self._successors or self._is_draining():
            deadline = self._loop.time() + GRACE
        if self._loop.time() < deadline or (self._has_task_moved() and not is_leading()):
            self._loop.call_later(TICK, self._tick, deadline)
        else:
            self._end()

    def _has_task_moved(self) -> bool:
        return any(not task.done() and position_of(task) != home for task, home in self._homes.items())

    def _end(self) -> None:
        self._last_call()
        if self._is_over or (self._main and self._main.done()):
            return
        self._is_over = True
        logger.warning("a signal has stopped the workers, but the program still runs after %g s; cancelling it", GRACE)
        if not self._main:
            raise self.error
        self._main.add_done_callback(self._exit)
        self._main.cancel()

    def _exit(self, main: asyncio.Future[Any]) -> None:
        """Replaces the CancelledError that would leave `asyncio.run`. `gather` stores it as an exception."""
        if main.cancelled() or isinstance(main.exception(), asyncio.CancelledError):
            raise self.error
