"""The request loop of `Client.serve`, for threads and for asyncio."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import threading
from typing import Any, Awaitable, Callable, FrozenSet, Iterable, List, NamedTuple, Optional, Set, Type, cast

import zmq
import zmq.asyncio
from zmq.utils import z85

from . import _checks
from ._binding import Key, check_key
from ._checks import refuse
from ._engine import logger

TICK_MS = 50  # how often an idle worker checks whether it should stop


class Request(NamedTuple):
    envelope: List[bytes]  # the routing frames and the empty frame after them, which the reply must repeat
    body: List[bytes]


def parse(frames: List[bytes]) -> Optional[Request]:
    """Splits a message from a ROUTER socket. Returns None if a REP socket would discard it."""
    if b"" not in frames[:-1]:
        return None
    end = frames.index(b"") + 1
    return Request(frames[:end], frames[end:])


def reply_frames(result: object) -> List[bytes]:
    """Converts a handler's result. The frames are checked first, because a partly sent message cannot be withdrawn."""
    parts = result if isinstance(result, (list, tuple)) else [result]
    if not parts:
        raise TypeError('a reply needs at least one frame; return b"" for an empty reply')
    for part in parts:
        if not isinstance(part, (str, bytes, bytearray, memoryview)):
            raise TypeError("a reply must be bytes, a string or a list of them, not " + type(part).__name__)
    return [part.encode() if isinstance(part, str) else bytes(part) for part in parts]


def authenticate(zap: zmq.Socket[bytes], allowed: FrozenSet[bytes], name: str) -> None:
    """Answers ZeroMQ's authentication requests (RFC 27) until the context is terminated.

    It has its own thread, so that a slow request handler does not delay new connections.
    """
    has_logged = False
    with contextlib.suppress(zmq.ContextTerminated), zap:
        while True:
            version, number, _, peer, _, _, key = zap.recv_multipart()
            is_allowed = z85.encode(key) in allowed  # type: ignore[no-untyped-call]
            zap.send_multipart([version, number, b"200" if is_allowed else b"400", b"", b"", b""])
            if not is_allowed and not has_logged:  # only once, because clients reconnect ten times per second
                has_logged = True
                logger.warning("%s refuses a client at %r: its key is not in allowed_keys", name, peer.decode())


class Server:
    """A ROUTER socket that behaves like REP, except that it can leave a request unanswered.

    It has its own context, because only terminating a context waits until the last replies have been sent.
    """

    def __init__(self, name: str, handler: Callable[..., Any], secret_key: Key, allowed_keys: Optional[Iterable[Key]],
                 socket_class: Type[Any] = zmq.Socket):
        if not callable(handler):
            raise refuse("the handler must be a function")
        if isinstance(allowed_keys, (str, bytes)):
            raise refuse("allowed_keys must be a list of keys, not one key")
        allowed = None if allowed_keys is None else frozenset(
            check_key("a key in allowed_keys", key) for key in _checks.several("allowed_keys", allowed_keys, object))
        if allowed is not None and not secret_key:
            raise refuse("allowed_keys requires secret_key")
        self._name, self._handler = name, handler
        self._context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
        self.socket: zmq.Socket[bytes] = socket_class(self._context, zmq.ROUTER)
        # Pools and REQ sockets bound their own requests. With a full queue, libzmq would not answer their heartbeats,
        # and would abort if it found one in its buffer after the caller had disconnected.
        self.socket.setsockopt(zmq.RCVHWM, 0)
        if allowed is not None:
            self.socket.setsockopt(zmq.ZAP_DOMAIN, b"quoral")
            zap = self._context.socket(zmq.REP)
            zap.linger = 0
            zap.bind("inproc://zeromq.zap.01")
            threading.Thread(target=authenticate, args=(zap, allowed, name), name="quoral-zap", daemon=True).start()

    def _log_failure(self) -> None:
        logger.exception("the handler of %s failed, so the request gets no reply", self._name)

    def flush(self) -> None:
        """Blocks until the last replies have been sent. Close the socket first."""
        self._context.term()

    def run(self, running: Callable[[], bool]) -> None:
        while running():
            request = parse(self.socket.recv_multipart()) if self.socket.poll(TICK_MS) else None
            if request is None:
                continue
            try:
                reply = reply_frames(self._handler(*request.body))
            except Exception:
                self._log_failure()
            else:
                self.socket.send_multipart(request.envelope + reply)

    async def run_async(self, running: Callable[[], Awaitable[bool]], concurrency: int) -> None:
        socket = cast(zmq.asyncio.Socket, self.socket)
        tasks: Set[asyncio.Task[None]] = set()
        try:
            while await running():
                if len(tasks) >= concurrency:
                    await asyncio.wait(tasks, timeout=TICK_MS / 1000, return_when=asyncio.FIRST_COMPLETED)
                    continue
                request = parse(await socket.recv_multipart()) if await socket.poll(TICK_MS) else None
                if request is not None:
                    task = asyncio.ensure_future(self._answer(socket, request))
                    tasks.add(task)
                    task.add_done_callback(tasks.discard)
                await asyncio.sleep(0)  # a socket with input never suspends this coroutine
            await asyncio.gather(*tasks, return_exceptions=True)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _answer(self, socket: zmq.asyncio.Socket, request: Request) -> None:
        try:
            result = self._handler(*request.body)
            reply = reply_frames(await result if inspect.isawaitable(result) else result)
        except Exception:
            self._log_failure()
        else:
            await socket.send_multipart(request.envelope + reply)
