"""The counters of pools and workers."""

from __future__ import annotations

import dataclasses


@dataclasses.dataclass
class Stats:
    """The running totals of one pool or worker. Any thread may read them.

    A pool counts the `requests` that it accepted, and those that failed as `errors`. A worker counts all that it
    received, and its handler's failures. `retries` followed the loss of a worker, and `refusals` were handed back to a
    pool. `queue_seconds` is the total wait, which in a worker is an upper bound.
    """

    requests: int = 0
    errors: int = 0
    retries: int = 0
    refusals: int = 0
    queue_seconds: float = 0.0
