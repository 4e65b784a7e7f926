"""Logs the keys of a service that are not valid instances, by the same rules as libquoral."""

from __future__ import annotations

import json
import math
from typing import Dict, Set

from ._log import logger

BURST_LINES = 100  # after these, one line is logged per second
KEY_BYTES_MAX = 560  # in a line; every valid key is shorter


class SkippedKeys:
    """Logs each key once for as long as it stays invalid, because some programs rewrite theirs as a heartbeat."""

    def __init__(self) -> None:
        self._reported: Set[bytes] = set()
        self._unreported: Dict[bytes, str] = {}
        self._refilled_at = -math.inf  # when a whole burst is allowed again

    def set(self, key: bytes, reason: str) -> None:
        """Records a write. `reason` is empty if the key is valid or deleted."""
        if not reason:
            self._reported.discard(key)
            self._unreported.pop(key, None)
        elif key not in self._reported:
            self._unreported[key] = reason

    def deadline(self, now: float) -> float:
        return max(now, self._refilled_at + 1 - BURST_LINES) if self._unreported else math.inf

    def log(self, now: float) -> None:
        while self.deadline(now) <= now:
            key = next(iter(self._unreported))
            self._reported.add(key)
            self._refilled_at = max(self._refilled_at, now) + 1
            logger.warning("skipping the instance %s: %s", json.dumps(key[:KEY_BYTES_MAX].decode(errors="replace")),
                           self._unreported.pop(key))
