"""What the `with` and `async with` blocks of the client's objects have in common."""

from __future__ import annotations

import contextlib
import inspect
from types import TracebackType
from typing import Awaitable, Callable, Iterator, Optional, Type, TypeVar

from ._process import ProcessBound, is_failure

SelfT = TypeVar("SelfT")


@contextlib.contextmanager
def closed_on_error(close: Callable[[], None]) -> Iterator[None]:
    """For a wait whose caller never gets the object if it fails or is interrupted, and so cannot close it."""
    try:
        yield
    except BaseException:
        close()
        raise


class Scoped(ProcessBound):
    """Base class of objects that are closed at the end of a `with` block."""

    def close(self) -> None:
        raise NotImplementedError

    def _abort(self) -> None:
        """Cancels the requests that `close` would wait for."""

    def __enter__(self: SelfT) -> SelfT:
        return self

    def __exit__(self, kind: Optional[Type[BaseException]], error: Optional[BaseException],
                 trace: Optional[TracebackType]) -> None:
        if is_failure(error):
            self._abort()
        self.close()


class AsyncScoped(ProcessBound):
    """Base class of objects that are closed at the end of an `async with` block. `close` is a coroutine if it waits."""

    def close(self) -> Optional[Awaitable[None]]:
        raise NotImplementedError

    def _abort(self) -> None:
        """Cancels the requests that `close` would wait for. Does not block."""

    async def __aenter__(self: SelfT) -> SelfT:
        return self

    async def __aexit__(self, kind: Optional[Type[BaseException]], error: Optional[BaseException],
                        trace: Optional[TracebackType]) -> None:
        if is_failure(error):
            self._abort()
        closing = self.close()
        if inspect.isawaitable(closing):
            await closing
