"""The awaitables that the asyncio client returns."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
from types import TracebackType
from typing import Any, AsyncContextManager, Coroutine, Generator, Optional, Type, TypeVar

from ._process import ProcessBound

T = TypeVar("T")
ManagerT = TypeVar("ManagerT", bound=AsyncContextManager[Any])


class Pending(ProcessBound, asyncio.Future[T]):
    """Like asyncio.wrap_future, but it raises in a forked child, where it would never complete."""

    def __init__(self, source: concurrent.futures.Future[T]):
        asyncio.Future.__init__(self)
        self.add_done_callback(lambda done: source.cancel() if done.cancelled() else None)
        source.add_done_callback(self._post)

    def _post(self, source: concurrent.futures.Future[T]) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self.get_loop().call_soon_threadsafe(self._complete, source)

    def _complete(self, source: concurrent.futures.Future[T]) -> None:
        if self.cancelled():
            return
        if error := source.exception():
            self.set_exception(error)
        else:
            self.set_result(source.result())

    # Repeated here, so that ProcessBound guards them.
    __await__, add_done_callback = asyncio.Future.__await__, asyncio.Future.add_done_callback
    done, result, exception = asyncio.Future.done, asyncio.Future.result, asyncio.Future.exception
    cancel = asyncio.Future.cancel


class Opening(Coroutine[Any, Any, ManagerT]):
    """A coroutine that returns a context manager. It works with `await`, and directly with `async with`."""

    def __init__(self, coroutine: Coroutine[Any, Any, ManagerT]):
        self._coroutine = coroutine

    def __await__(self) -> Generator[Any, None, ManagerT]:
        return self._coroutine.__await__()

    def send(self, value: Any) -> Any:
        return self._coroutine.send(value)

    def throw(self, *arguments: Any) -> Any:
        return self._coroutine.throw(*arguments)

    def close(self) -> None:
        self._coroutine.close()

    async def __aenter__(self) -> ManagerT:
        self._manager = await self._coroutine
        await self._manager.__aenter__()
        return self._manager

    async def __aexit__(self, kind: Optional[Type[BaseException]], error: Optional[BaseException],
                        trace: Optional[TracebackType]) -> None:
        await self._manager.__aexit__(kind, error, trace)
