"""The requests that a program has started without waiting, which closing a client or a pool waits for.

It takes no lock, because a signal handler may close the client while its thread is starting a request.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, List, Optional, Set

from ._log import logger

if TYPE_CHECKING:
    from ._engine import Part, Pending


class Started:
    """The unfinished futures of a client and its pools.

    A future is added before its request is queued, so that its completion finds it. It gets its `_finish_by` only
    afterward, so that nothing waits for a request that an interrupted thread has yet to queue.
    """

    def __init__(self, discarded: List[object]):
        self.futures: Set[Pending[Any]] = set()
        self._discarded = discarded  # see LockOwner

    def of(self, pool: Optional[Part]) -> List[Pending[Any]]:
        """Returns the futures of a pool, or all of them for None."""
        return [future for future in self.futures.copy() if pool is None or future._pool is pool]

    def are_finished(self, pool: Optional[Part], now: float) -> bool:
        """Call it with the client's lock held."""
        futures = self.futures.copy()
        self._discarded.append(futures)
        return all(now >= future._finish_by for future in futures if pool is None or future._pool is pool)


def log_failures(futures: List[Pending[Any]]) -> None:
    """Reports the failures among the futures that a close has waited for, since the program may never look at them."""
    errors = [future._exception for future in futures if future._exception]  # `exception` would take a lock
    if errors:
        logger.warning("%d of the %d requests that were unfinished at the close have failed: %s", len(errors),
                       len(futures), errors[0])
