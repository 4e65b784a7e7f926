"""Decides whether a worker's registration says "failing". No I/O. client_failing.c does the same."""

from __future__ import annotations

import math
from typing import Callable, Tuple

from ._pool_wire import FAULTS

STREAK = 4  # a pool avoids the worker after this many, so more would come only slowly
HISTORY = 20  # it is also failing if more than half of this many successes and faults were faults
MEMORY = 60.0  # a success clears that history if its last fault is older, or a rarely used worker would stay marked
GAP = 10.0  # seconds between two changes, because each is a write that all callers receive


class Failing:
    """One thread at a time calls `note`, and another may call `step`."""

    def __init__(self) -> None:
        self.wake: Callable[[], None] = lambda: None  # asks for a call of `step`
        self.streak = 0  # unexpected failures in a row, up to STREAK
        self.history = 0  # a bit for each of the last successes and faults, which is set for a fault
        self._fault_at = 0.0
        self.overdue = 0  # running jobs that count as failures; set by the caller of `step`
        self._is_reported, self._change_at = False, 0.0

    def _is_failing(self, overdue: int) -> bool:
        return self.streak + overdue >= STREAK or 2 * bin(self.history).count("1") > HISTORY

    def note(self, code: int, now: float) -> None:
        """Records the result of a job that was not canceled."""
        was_failing, is_fault = self._is_failing(0), code in FAULTS
        self.streak = min(self.streak + 1, STREAK) if is_fault else 0
        if is_fault:
            self._fault_at = now
        if is_fault or not code:
            self.history = (self.history << 1 | is_fault) % (1 << HISTORY) if now <= self._fault_at + MEMORY else 0
        if was_failing != self._is_failing(0):
            self.wake()

    def note_stream(self, now: float) -> None:
        """Records a canceled stream that has sent data, because endless streams never succeed.

        One may hang after its first data, so this does not outweigh a recent fault.
        """
        if now > self._fault_at + MEMORY:
            self.note(0, now)

    def step(self, now: float) -> Tuple[bool, float]:
        """Returns what to register, and the time of a postponed change."""
        if self._is_reported != self._is_failing(self.overdue):
            if now < self._change_at:
                return self._is_reported, self._change_at
            self._is_reported, self._change_at = not self._is_reported, now + GAP
        return self._is_reported, math.inf
