"""Calls the handler of `serve`, and turns what it returns, yields or raises into replies and pieces."""

from __future__ import annotations

import asyncio
import contextvars
import inspect
import os
import time
from collections.abc import AsyncIterator, Iterator
from typing import Any, Awaitable, Callable, List, Optional, Tuple, Union

from ._engine import clock
from ._frames import to_frame
from ._head import Headers
from ._log import logger
from ._pool import BYTES_MAX
from ._pool_wire import STREAM
from ._serve_job import Job
from ._worker import signals
from .errors import Code, HandlerError

Outcome = Tuple[int, List[bytes]]  # 0 and the reply, or an error code and its message
TOO_LARGE: Outcome = Code.RESOURCE_EXHAUSTED, [b"quoral: a frame of the handler's reply is larger than 64 MiB"]
CUT_SHORT: Outcome = Code.CANCELLED, []  # ServeCore replaces it with the reason
NOT_RUN: Outcome = Code.CANCELLED, [b"quoral: it was canceled before it ran"]
NO_JOB = Job((), [], 0.0)
current_job = contextvars.ContextVar("quoral_job", default=NO_JOB)


class TaskExit(Exception):
    """Replaces SystemExit in a task that a handler has started."""


def remaining_time() -> float:
    """In a handler of `serve`, returns the seconds until the caller stops waiting, or 0 after that.

    It is also 0 once the caller has canceled the request or left. Each piece of a stream restarts it. It is infinite
    if the request has no deadline, and outside a handler.
    """
    return current_job.get().remaining(clock())


def caller() -> Optional[str]:
    """In a handler of a secured worker, returns the name of the user who sent the request. Otherwise, None."""
    return current_job.get().user


def headers() -> Headers:
    """In a handler of `serve`, returns the request's headers. They are empty if it has none, and outside a handler.

    The caller chooses them freely, so use `caller` to identify it.
    """
    return current_job.get().headers


def reply_frames(result: object) -> List[bytes]:
    """Converts a handler's result. The frames are checked first, because a partly sent message cannot be withdrawn."""
    if result is None:
        raise TypeError('the handler returned None; return b"" for an empty reply')
    if not isinstance(result, (list, tuple)):
        return [to_frame(result)]
    if not result:
        raise TypeError('a reply needs at least one frame; return b"" for an empty reply')
    return [to_frame(part) for part in result]


def outcome_of(job: Job, result: object) -> Outcome:
    """A pool closes the connection on an oversized frame, which would fail its other requests and repeat this one."""
    if type(result) is bytes and len(result) <= BYTES_MAX:
        return 0, [result]
    frames = reply_frames(result)
    if job.id is not None and max(map(len, frames)) > BYTES_MAX:
        return TOO_LARGE
    return 0, frames


def to_piece(item: object) -> Union[bytes, Outcome]:
    piece = to_frame(item)
    return piece if len(piece) <= BYTES_MAX else TOO_LARGE


class HandlerCalls:
    """Any thread may use it. Each loop has its own `send`, which waits for credit, sends a piece, and returns whether
    the stream continues. What `send` raises is no failure of the handler, and ends the worker.
    """

    def __init__(self, name: str, handler: Callable[..., Any]):
        self._name, self._handler, self._pid = name, handler, os.getpid()

    def call(self, job: Job, send: Callable[[Job, bytes], bool]) -> Outcome:
        if job.delay:
            time.sleep(job.delay)
            if job.stopped:
                return NOT_RUN
        token = current_job.set(job)
        try:
            result = self._handler(*job.body)
            if type(result) is bytes or not isinstance(result, Iterator):
                return outcome_of(job, result)
        except BaseException as error:
            return self.failure(job, error)
        else:
            return self._stream(job, result, send)
        finally:
            current_job.reset(token)

    async def call_async(self, job: Job, send: Callable[[Job, bytes], Awaitable[bool]]) -> Outcome:
        if job.delay:
            await asyncio.sleep(job.delay)
            if job.stopped:
                return NOT_RUN
        current_job.set(job)
        try:
            result = self._handler(*job.body)
            if inspect.isawaitable(result):
                result = await result
            if type(result) is bytes or not isinstance(result, (Iterator, AsyncIterator)):
                return outcome_of(job, result)
        except (asyncio.CancelledError, GeneratorExit):  # TaskLoop knows whether these are meant for the worker
            raise
        except BaseException as error:
            return self.failure(job, error)
        return await self._stream_async(job, result, send)

    def failure(self, job: Job, error: BaseException) -> Outcome:
        """Fails only the request, unless the exception ends a child that the handler has forked, or is an interrupt."""
        if os.getpid() != self._pid or signals.is_interrupt(error):
            raise error
        if isinstance(error, HandlerError) and job.id is not None:
            return error.code, [error.text.encode(errors="replace")]
        logger.error("the handler of %s failed%s", self._name,
                     ", so its plain caller gets no reply" if job.id is None else "", exc_info=error)
        what = b"called sys.exit" if isinstance(error, (SystemExit, TaskExit)) else b"failed"
        return Code.UNKNOWN, [b"quoral: the handler %s; see the worker's log" % what]

    # ---- streams ----

    def _may_stream(self, job: Job) -> bool:
        job.is_stream = True
        if job.id is None:
            logger.error("the handler of %s replies in pieces, so its plain caller gets no reply; call it with "
                         "pool.stream()", self._name)
        return bool(job.flags & STREAM)

    def _stream(self, job: Job, pieces: Iterator[object], send: Callable[[Job, bytes], bool]) -> Outcome:
        try:
            if self._may_stream(job):
                while isinstance(step := self._next(job, pieces), bytes):
                    if not send(job, step):
                        return CUT_SHORT
                return step
            return CUT_SHORT
        finally:
            self._close(job, pieces)

    async def _stream_async(self, job: Job, pieces: Union[Iterator[object], AsyncIterator[object]],
                            send: Callable[[Job, bytes], Awaitable[bool]]) -> Outcome:
        try:
            if self._may_stream(job):
                while isinstance(step := await self._next_async(job, pieces), bytes):
                    if not await send(job, step):
                        return CUT_SHORT
                return step
            return CUT_SHORT
        finally:
            await self._close_async(job, pieces)

    def _next(self, job: Job, pieces: Iterator[object]) -> Union[bytes, Outcome]:
        """Returns the next piece, or the outcome. What a generator returns is its last piece."""
        try:
            try:
                return to_piece(next(pieces))
            except StopIteration as end:
                return outcome_of(job, b"" if end.value is None else end.value)
        except BaseException as error:
            return self.failure(job, error)

    async def _next_async(self, job: Job,
                          pieces: Union[Iterator[object], AsyncIterator[object]]) -> Union[bytes, Outcome]:
        if not isinstance(pieces, AsyncIterator):
            return self._next(job, pieces)
        try:
            return to_piece(await pieces.__anext__())
        except StopAsyncIteration:
            return 0, [b""]
        except (asyncio.CancelledError, GeneratorExit):
            raise
        except BaseException as error:
            return self.failure(job, error)

    def _close(self, job: Job, pieces: object) -> None:
        """Runs the `finally` blocks of a generator that has not ended. Its stream fails anyway."""
        try:
            if hasattr(pieces, "close"):
                pieces.close()
        except BaseException as error:
            self.failure(job, error)

    async def _close_async(self, job: Job, pieces: object) -> None:
        try:
            if hasattr(pieces, "aclose"):
                await pieces.aclose()
            elif hasattr(pieces, "close") and inspect.isawaitable(closing := pieces.close()):
                await closing
        except (asyncio.CancelledError, GeneratorExit):
            raise
        except BaseException as error:
            self.failure(job, error)
