"""What libzmq's ROUTER lacks for streams and cancellation: it drops messages, and does not say which peer has left."""

from __future__ import annotations

import contextlib
import math
import os
import socket
import struct
from collections import deque
from typing import Callable, Deque, Dict, Iterator, List

import zmq

from ._binding import LINGER_MS
from ._frames import has_input, receive, send
from ._pool_dispatch import IN_FLIGHT_MAX
from ._pool_probe import local_port, query
from ._pool_wire import MAGIC, PIECE

# How many messages libzmq queues for one caller. Each request can cause a reply and an invitation, and libzmq counts up
# to half of the limit as queued after it has been sent.
SEND_QUEUE = 5 * IN_FLIGHT_MAX
PIECE_START = MAGIC + bytes([PIECE])
EVENTS_GAP = 0.02  # between two looks at the monitor, which cost system calls
PROBE_GAP_MAX = 10.0
VANISHED_CHECK, VANISHED_MS, VANISHED_PROBES = 5.0, 25000, 3  # as for TCP keepalive
# The fields retransmits, probes, last_data_sent and last_ack_recv of Linux's struct tcp_info
TCP_INFO = struct.Struct("=2xBB40xI8xI")


def has_vanished(connection: socket.SocketType) -> bool:
    """The host of a caller that is only stopped answers each retransmission and each probe of its window."""
    info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, TCP_INFO.size)
    retransmits, probes, sent_ago_ms, heard_ago_ms = TCP_INFO.unpack(info)
    is_unanswered = retransmits and 1000 <= sent_ago_ms < heard_ago_ms - 1000
    return bool(heard_ago_ms >= VANISHED_MS and (is_unanswered or probes >= VANISHED_PROBES))


def close_vanished(endpoint: str) -> None:
    """Ends the connections to a bound endpoint whose hosts have vanished.

    TCP keepalive does not run while data is unacknowledged, and a stream that waits for credit has no deadline, so its
    handler would wait for about 15 minutes. ZMQ_TCP_MAXRT would also disconnect a caller that is only stopped.
    """
    if not endpoint.startswith("tcp://"):
        return
    port = int(endpoint.rpartition(":")[2])
    with contextlib.suppress(OSError):
        for fd in map(int, os.listdir("/proc/self/fd")):
            if local_port(fd) == port and query(fd, has_vanished, False):
                own = os.dup(fd)  # libzmq may close `fd` at any time, so the copy is checked again
                if local_port(own) == port and query(own, has_vanished, False):
                    query(own, lambda view: view.shutdown(socket.SHUT_RDWR), None)
                os.close(own)


class Backlog:
    """The messages for one pool that libzmq has no room for."""

    def __init__(self) -> None:
        self.messages: Deque[List[bytes]] = deque()
        self.others = 0  # those that are no pieces
        self.moved_at = math.inf  # when it last shrank, or was first found stuck


class Outbox:
    """Sends in order, and never drops a piece, because the pool could not notice the gap. Credit bounds the pieces.

    Other messages are dropped for a caller that does not read them, so that it cannot exhaust the worker's memory.
    """

    def __init__(self, router: zmq.Socket[bytes], on_gone: Callable[[bytes], None]):
        self._router, self._on_gone = router, on_gone
        self.backlogs: Dict[bytes, Backlog] = {}  # by routing ID
        router.setsockopt(zmq.SNDHWM, SEND_QUEUE)
        router.setsockopt(zmq.ROUTER_MANDATORY, 1)

    def _try(self, frames: List[bytes]) -> bool:
        """Returns false if the caller's queue is full."""
        try:
            send(self._router, frames)
        except zmq.Again:
            return False
        except zmq.ZMQError as error:
            if error.errno != zmq.EHOSTUNREACH:
                raise
            self._on_gone(frames[0])
        return True

    def send(self, frames: List[bytes]) -> None:
        if (frames[0] in self.backlogs or not self._try(frames)) and frames[1].startswith(MAGIC):
            backlog, is_other = self.backlogs.setdefault(frames[0], Backlog()), not frames[1].startswith(PIECE_START)
            if not is_other or backlog.others < SEND_QUEUE:
                backlog.messages.append(frames)
                backlog.others += is_other

    def flush(self, now: float) -> None:
        for route, backlog in list(self.backlogs.items()):
            backlog.moved_at = min(backlog.moved_at, now)
            while backlog.messages and self._try(backlog.messages[0]):
                backlog.others -= not backlog.messages.popleft()[1].startswith(PIECE_START)
                backlog.moved_at = now
            if not backlog.messages:
                del self.backlogs[route]

    def is_moving(self, now: float) -> bool:
        """Whether a backlog has shrunk within the linger time."""
        return any(now < backlog.moved_at + LINGER_MS / 1000 for backlog in self.backlogs.values())


class Departures:
    """Says when to probe the pools that have jobs. A message to one that has left fails, and Outbox reports that.

    A monitor's event names only a descriptor, which a new connection may have by the time a request is read. So the
    event just starts the probes. They are repeated at growing intervals, because it precedes the removal of the route.
    Constant probes would keep TCP keepalive from noticing a host that has vanished.
    """

    _monitor: zmq.Socket[bytes]

    def __init__(self) -> None:
        self.look_at = math.inf  # when to call `must_probe`
        self._probe_at, self._gap = 0.0, EVENTS_GAP  # a connection may have ended before the monitor started

    @contextlib.contextmanager
    def watching(self, router: zmq.Socket[bytes]) -> Iterator[None]:
        """libzmq's I/O thread blocks if it cannot send an event, so the reader is unbounded and is closed last."""
        pid, address = os.getpid(), "inproc://departures"
        with router.context.socket(zmq.PAIR) as self._monitor:
            self._monitor.setsockopt(zmq.RCVHWM, 0)
            self._monitor.connect(address)
            router.monitor(address, zmq.EVENT_DISCONNECTED)
            self.look_at = 0.0
            try:
                yield
            finally:
                self.look_at = math.inf
                if os.getpid() == pid:
                    router.disable_monitor()

    def must_probe(self, now: float) -> bool:
        self.look_at = now + EVENTS_GAP
        while has_input(self._monitor):
            receive(self._monitor)
            self._probe_at, self._gap = now, EVENTS_GAP
        if now < self._probe_at:
            return False
        self._probe_at, self._gap = now + self._gap if self._gap < PROBE_GAP_MAX else math.inf, 2 * self._gap
        return True
