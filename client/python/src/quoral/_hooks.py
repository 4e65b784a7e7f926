"""Makes a followed socket's own methods apply the follower's changes, so that the program uses the socket as usual.

Only the socket's thread may connect it, and that thread spends its time in `recv`, `send` or `poll`. pyzmq's other
methods, such as `recv_string` and `send_multipart`, call these. They are replaced on the one socket, not on its class.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any, List, Optional

import zmq

from ._engine import clock

if TYPE_CHECKING:
    from ._follower import Follower

# Plain integers, because operations on pyzmq's enums cost more than sending a message.
DONTWAIT, SNDMORE, POLLIN, POLLOUT = int(zmq.DONTWAIT), int(zmq.SNDMORE), int(zmq.POLLIN), int(zmq.POLLOUT)
ATTRIBUTE = "_quoral_hooks"
POLL_MAX = 3600.0  # seconds; zmq_poll takes milliseconds in a C integer


def attach(target: zmq.Socket[Any], follower: Follower) -> None:
    """A socket may follow several services, whose followers then share its hooks."""
    hooks = vars(target).get(ATTRIBUTE) or Hooks(target)
    hooks.followers.append(follower)


class Hooks:
    """Belongs to the socket's thread. It removes itself when all followers have ended."""

    def __init__(self, target: zmq.Socket[Any]):
        self.followers: List[Follower] = []
        self._socket, self._is_mid_message = target, False
        self._recv, self._send, self._close = target.recv, target.send, target.close
        self._installed = {ATTRIBUTE: self, "recv": self.recv, "send": self.send, "poll": self.poll,
                           "close": self.close}
        self._replaced = {name: value for name, value in vars(target).items() if name in self._installed}
        vars(target).update(self._installed)

    def _remove(self) -> None:
        attributes = vars(self._socket)
        for name, value in self._installed.items():
            if attributes.get(name) is value:
                del attributes[name]
                if name in self._replaced:
                    attributes[name] = self._replaced[name]

    def _update(self) -> None:
        if self._is_mid_message:  # disconnecting the message's peer would lose it
            return
        for follower in self.followers:
            if not follower._try_update():
                follower._engine.check()  # in a forked child, the socket's own methods would block forever
                self.followers = [other for other in self.followers if other is not follower]
                if not self.followers:
                    self._remove()

    def _wait(self, flags: int, end: float) -> int:
        """Applies changes until the socket has one of the events in `flags`, and returns them. Returns 0 at `end`."""
        while True:
            self._update()
            poller = zmq.Poller()
            poller.register(self._socket, flags)
            for follower in () if self._is_mid_message else self.followers:
                poller.register(follower.fileno(), POLLIN)
            left = end - clock()
            events: int = dict(poller.poll(math.ceil(max(0, min(left, POLL_MAX)) * 1000))).get(self._socket, 0)
            if events or left <= 0:
                return events

    def _wait_to_retry(self, flags: int, option: int, end: Optional[float]) -> float:
        """Blocks as ZeroMQ would, and raises zmq.Again after the timeout in `option`. Returns the deadline."""
        if end is None:
            end = deadline(int(self._socket.getsockopt(option)))
        if not self._wait(flags, end):
            raise zmq.Again()  # type: ignore[no-untyped-call]
        return end

    def recv(self, flags: int = 0, *arguments: Any, **options: Any) -> Any:
        end = None
        while True:
            self._update()
            try:
                return self._recv(int(flags) | DONTWAIT, *arguments, **options)
            except zmq.Again:
                if int(flags) & DONTWAIT:
                    raise
            end = self._wait_to_retry(POLLIN, zmq.RCVTIMEO, end)

    def send(self, data: Any, flags: int = 0, *arguments: Any, **options: Any) -> Any:
        if self._is_mid_message:  # later frames never block, and one that fails must not be sent again on its own
            self._is_mid_message = bool(int(flags) & SNDMORE)
            return self._send(data, flags, *arguments, **options)
        end = None
        while True:
            self._update()
            try:
                result = self._send(data, int(flags) | DONTWAIT, *arguments, **options)
                self._is_mid_message = bool(int(flags) & SNDMORE)
                return result
            except zmq.Again:
                if int(flags) & DONTWAIT:
                    raise
            end = self._wait_to_retry(POLLOUT, zmq.SNDTIMEO, end)

    def poll(self, timeout: Optional[float] = None, flags: int = POLLIN) -> int:
        if self._socket.closed:
            raise zmq.ZMQError(zmq.ENOTSUP)
        return self._wait(flags, deadline(timeout))

    def close(self, linger: Optional[int] = None) -> None:
        """Closes the followers too, so that draining instances do not wait for a socket that is gone."""
        for follower in self.followers:
            follower.close()
        self._remove()
        self._close(linger)


def deadline(timeout_ms: Optional[float]) -> float:
    return math.inf if timeout_ms is None or timeout_ms < 0 else clock() + timeout_ms / 1000
