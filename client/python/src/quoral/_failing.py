"""Decides whether a worker's registration says "failing". No I/O. client_failing.c does the same."""

from __future__ import annotations

import math
from typing import Callable, Tuple

from ._pool_wire import FAULTS

STREAK = 4  # a pool avoids the worker after this many, so more would come only slowly
GAP = 10.0  # seconds between two changes, because each is a write that all callers receive


class Failing:
    """One thread at a time calls `note`, and another may call `step`."""

    def __init__(self) -> None:
        self.wake: Callable[[], None] = lambda: None  # asks for a call of `step`
        self.streak = 0  # unexpected failures in a row, up to STREAK
        self.overdue = 0  # running jobs that count as failures; set by the caller of `step`
        self._is_reported, self._change_at = False, 0.0

    def note(self, code: int) -> None:
        """Records the result of a job."""
        was_failing = self.streak == STREAK
        self.streak = min(self.streak + 1, STREAK) if code in FAULTS else 0
        if was_failing != (self.streak == STREAK):
            self.wake()

    def step(self, now: float) -> Tuple[bool, float]:
        """Returns what to register, and the time of a postponed change."""
        if self._is_reported != (self.streak + self.overdue >= STREAK):
            if now < self._change_at:
                return self._is_reported, self._change_at
            self._is_reported, self._change_at = not self._is_reported, now + GAP
        return self._is_reported, math.inf
