"""Failures: the changes of a prefix that a program has not applied, since a callback has raised. Pure.

A key stays failed until a later change of that very key is told without a failure. Progress marks and changes of other
keys say nothing about it.
"""

from __future__ import annotations

import math
from typing import Collection, Dict

GONE_MAX = 10000  # failed keys beyond those that the prefix has; deleted ones would add up without a bound


class Failures:
    """`told` for each revision; `limit` is the last one that may count as applied."""

    def __init__(self) -> None:
        self.keys: Dict[bytes, int] = {}  # up to which revision each was applied
        self.forgotten = math.inf  # the same of keys that there was no room for: nothing mends these
        self.limit = math.inf

    def reset(self) -> None:
        """Another history begins. What has failed is still not applied, and the old numbers mean nothing."""
        self.keys = dict.fromkeys(self.keys, 0)
        if self.forgotten < math.inf:
            self.forgotten = 0

    def told(self, before: int, keys: Collection[bytes], failed: Collection[bytes], is_whole: bool, size: int) -> None:
        """`keys` have changed after revision `before`, and the prefix has `size` keys now. Not `is_whole`: the callback
        for the revision has failed, which may be the one that puts all of them in force."""
        for key in keys:
            if is_whole and key not in failed:
                self.keys.pop(key, None)
            elif key in self.keys or len(self.keys) < size + GONE_MAX:
                self.keys.setdefault(key, before)
            else:
                self.forgotten = min(self.forgotten, before)
        # Keys are in the order of their failures, so the first has the lowest revision.
        first = next(iter(self.keys.values()), math.inf)
        self.limit = min(first, self.forgotten, math.inf if is_whole else before)
