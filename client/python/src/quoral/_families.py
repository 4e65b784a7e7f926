"""Finds out in the background whether an address needs ZMQ_IPV6, because a followed socket must not wait for DNS."""

from __future__ import annotations

import re
import threading
import time
from typing import Callable, Dict, Optional

from ._binding import has_only_ipv6, is_name, split

RETRY = 0.5  # seconds between lookups of a name that does not resolve


def needs_lookup(address: str) -> bool:
    host = split(address)[0]
    return is_name(host) and bool(re.fullmatch("[0-9A-Za-z][0-9A-Za-z._-]*", host))


class Families:
    """Has a thread for as long as an address is unresolved. That thread calls `on_answer` and `has_ended`."""

    def __init__(self, on_answer: Callable[[], None], has_ended: Callable[[], bool]):
        self._on_answer, self._has_ended = on_answer, has_ended
        self._lock, self._is_running = threading.Lock(), False
        self._is_ipv6: Dict[str, Optional[bool]] = {}  # by address; None until it is resolved

    def add(self, address: str) -> None:
        with self._lock:
            self._is_ipv6[address] = None
            if not self._is_running:
                threading.Thread(target=self._run, name="quoral-dns", daemon=True).start()
                self._is_running = True

    def discard(self, address: str) -> None:
        with self._lock:
            self._is_ipv6.pop(address, None)

    def take(self) -> Dict[str, bool]:
        """Removes the resolved addresses, and returns for each whether it needs ZMQ_IPV6."""
        with self._lock:
            found = {address: answer for address, answer in self._is_ipv6.items() if answer is not None}
            for address in found:
                del self._is_ipv6[address]
        return found

    def _run(self) -> None:
        while not self._has_ended():
            with self._lock:
                addresses = [address for address, answer in self._is_ipv6.items() if answer is None]
                if not addresses:
                    self._is_running = False
                    return
            if not all([self._resolve(address) for address in addresses]):
                time.sleep(RETRY)

    def _resolve(self, address: str) -> bool:
        answer = has_only_ipv6(split(address)[0])
        if answer is not None:
            with self._lock:
                if address in self._is_ipv6:
                    self._is_ipv6[address] = answer
            self._on_answer()
        return answer is not None
