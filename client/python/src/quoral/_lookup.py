"""Resolves the host name of an endpoint on a thread of its own."""

from __future__ import annotations

import os
import socket
import threading
from typing import Callable

# Limits the lookup threads of the whole process, so that retries cannot pile them up while DNS is slow.
THREADS_MAX = 64
threads = threading.BoundedSemaphore(THREADS_MAX)


def reset_threads() -> None:
    """A forked child has none of its parent's lookup threads, so nothing would release what they hold."""
    global threads
    threads = threading.BoundedSemaphore(THREADS_MAX)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=reset_threads)


def resolve(url: str, flags: int = 0) -> str:
    """Returns tcp://HOST:PORT with a numeric host, or "" if the name does not resolve."""
    host, _, port = url[len("tcp://"):].rpartition(":")
    try:
        found = socket.getaddrinfo(host.strip("[]").encode(), port, type=socket.SOCK_STREAM, flags=flags)
    except OSError:
        return ""
    # IPv4 is preferred, because members listen on it far more often.
    family, _, _, _, address = min(found, key=lambda entry: entry[0] != socket.AF_INET)
    return ("tcp://%s:%s" if family == socket.AF_INET else "tcp://[%s]:%s") % (address[0], port)


class Lookup:
    """One lookup. When `is_done` is true, `url` is the result of `resolve`. It may be abandoned at any time."""

    def __init__(self, url: str, wake: Callable[[], None]):
        self.url = resolve(url, socket.AI_NUMERICHOST)
        self.is_done = bool(self.url) or not threads.acquire(blocking=False)
        if not self.is_done:
            try:
                threading.Thread(target=self._run, args=(url, wake), name="quoral-lookup", daemon=True).start()
            except RuntimeError:  # no thread can be started
                threads.release()
                self.is_done = True

    def _run(self, url: str, wake: Callable[[], None]) -> None:
        try:
            self.url = resolve(url)
        finally:
            self.is_done = True
            threads.release()
            wake()
