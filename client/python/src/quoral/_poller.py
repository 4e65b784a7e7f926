"""Waits for the client's ZeroMQ sockets. Unlike zmq.Poller, it asks libzmq only about those that may have input."""

from __future__ import annotations

import selectors
from typing import Dict, Set

import zmq

from ._frames import EVENTS, READABLE, Wakeup


class Poller:
    """A socket's descriptor signals only changes, and any use of the socket may consume that signal.

    So a socket is in `unread` from a signal or a use until it is found empty. Its user adds it after each use.
    """

    def __init__(self) -> None:
        self.wakeup, self._selector = Wakeup(), selectors.DefaultSelector()
        self._selector.register(self.wakeup.fd, selectors.EVENT_READ)
        self.unread: Set[zmq.Socket[bytes]] = set()
        self.wanted: Dict[zmq.Socket[bytes], int] = {}  # for each socket, the events that end a wait

    def close(self) -> None:
        self._selector.close()
        self.wakeup.close()

    def register(self, end: zmq.Socket[bytes]) -> None:
        self._selector.register(int(end.getsockopt(zmq.FD)), selectors.EVENT_READ, end)
        self.want_input(end)

    def want_input(self, end: zmq.Socket[bytes]) -> None:
        """Lets the socket's input end a wait, including any that it already has."""
        self.wanted[end] = READABLE
        self.unread.add(end)

    def unregister(self, end: zmq.Socket[bytes]) -> None:
        self._selector.unregister(int(end.getsockopt(zmq.FD)))
        del self.wanted[end]
        self.unread.discard(end)

    def look(self, seconds: float = 0.0) -> bool:
        """Adds the sockets that signal within that time to `unread`. Returns whether `wakeup` has signaled."""
        is_woken = False
        for key, _ in self._selector.select(seconds):
            if key.data is None:
                is_woken = True
            else:
                self.unread.add(key.data)
        return is_woken

    def wait(self, seconds: float) -> None:
        """Blocks until a socket may be ready, or `wakeup` is set."""
        if self.unread:
            self.unread = {end for end in self.unread if int(end.get(EVENTS)) & self.wanted[end]}
        if self.look(0.0 if self.unread else seconds) or self.wakeup.is_set:
            self.wakeup.clear()
