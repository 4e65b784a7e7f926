"""The counters of pools and workers."""

from __future__ import annotations

import dataclasses


@dataclasses.dataclass
class Stats:
    """The running totals of one pool or worker (docs/concepts/pools.md#counters). Any thread may read them."""

    requests: int = 0
    errors: int = 0
    retries: int = 0
    refusals: int = 0
    queue_seconds: float = 0.0
