"""Decides whether a lease has run out because the client's thread did not run. No I/O.

The thread takes a turn at least every STEP seconds, even while it waits for the cluster. A much longer gap between
two turns is therefore a stall, which neither the cluster nor the network can cause.
"""

from __future__ import annotations

STEP = 1.0
GAP = 1.5 * STEP  # a longer gap between two turns is a stall
SHARE = 5  # a thread that ran for 1/SHARE of the window had its chance to renew the lease


def describe(seconds: float) -> str:
    return ("this process was stalled for %.1f s (paused, short of CPU or memory, in a slow callback, or in a call "
            "that holds the GIL)" % seconds)


class Stalls:
    """Belongs to a lease."""

    def __init__(self) -> None:
        self._stepped = 0.0
        self._until = 0.0  # the end of the window to which the sums belong
        self._total = self._missed = 0.0  # the length of the stalls that overlap the window, and how much they cover

    def step(self, now: float, until: float, window: float) -> float:
        """A renewal must be confirmed during the `window` seconds before `until`.

        The first call from `until` on returns how long the thread was stalled, if stalls have covered nearly all of
        that window. Other calls return 0.
        """
        since, self._stepped = self._stepped, max(now, self._stepped)
        if until != self._until:
            self._until, self._total, self._missed = until, 0.0, 0.0
        if since >= until or now <= until - window:
            return 0.0
        if now > since + GAP:
            self._total += now - since
            self._missed += min(now, until) - max(since, until - window)
        return self._total if now >= until and self._missed > window - window / SHARE else 0.0
