"""The numeric endpoints of a followed socket's addresses. Keep it equal to the C library's client_names_shell.

The library cannot see a program's socket lose a connection, so it resolves each name again periodically, and when an
instance registers with it. An endpoint changes only if the name has addresses, and its own is not one of them.
"""

from __future__ import annotations

import threading
import time
from typing import Callable, Dict, Iterable, Optional

from ._fleet import Instance
from ._lookup import Lookup, name_in

REFRESH = 5.0  # seconds between lookups of a name
RETRY = 0.5  # the same, while it does not resolve


class Name:
    def __init__(self) -> None:
        self.endpoint = ""  # until the name has resolved
        self.create_revision, self.due_at = 0, 0.0
        self.lookup: Optional[Lookup] = None


class Names:
    """Has a thread for as long as an address has a host name. That thread calls both callbacks."""

    def __init__(self, on_change: Callable[[], None], on_failure: Callable[[str], None]):
        self._on_change, self._on_failure = on_change, on_failure
        self._lock, self._wakeup = threading.Lock(), threading.Event()
        self._is_running = self._is_closed = False
        self._names: Dict[str, Name] = {}  # by address; replaced as a whole, because the thread iterates over it

    def follow(self, instances: Iterable[Instance]) -> Dict[str, str]:
        """Replaces the addresses. Returns the endpoint of each one that has a name, or "" if it has none yet."""
        names: Dict[str, Name] = {}
        for instance in instances:
            if name_in(instance.address):
                name = names.setdefault(instance.address, self._names.get(instance.address) or Name())
                if instance.create_revision > name.create_revision:
                    name.create_revision, name.due_at = instance.create_revision, 0.0
        with self._lock:
            self._names = names
            if names and not self._is_running:
                threading.Thread(target=self._run, name="quoral-dns", daemon=True).start()
                self._is_running = True
        self._wakeup.set()
        return {address: name.endpoint for address, name in names.items()}

    def close(self) -> None:
        self._is_closed = True
        self._wakeup.set()

    def _run(self) -> None:
        while True:
            self._wakeup.clear()
            with self._lock:
                names = self._names
                if self._is_closed or not names:
                    self._is_running = False
                    return
            now = time.monotonic()
            if any([self._step(address, name, now) for address, name in names.items()]):
                self._on_change()
            self._wakeup.wait(min((name.due_at - now for name in names.values() if not name.lookup), default=None))

    def _step(self, address: str, name: Name, now: float) -> bool:
        """Returns whether the endpoint has changed."""
        if not name.lookup and now >= name.due_at:
            name.lookup = Lookup(address, self._wakeup.set, is_patient=True)
        if not name.lookup or not name.lookup.is_done:
            return False
        urls, name.lookup = name.lookup.urls, None
        name.due_at = now + (REFRESH if urls else RETRY)
        if urls and name.endpoint not in urls:
            name.endpoint = urls[0]
            return True
        if not name.endpoint:
            self._on_failure(address)
        return False
