"""A pool's request, from its submission to its result. No I/O."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Callable, List, Optional

from . import _head
from ._pool_wire import CANCELS, FIRST_CREDIT, IDEMPOTENT, PARTS, STREAM
from .errors import Code, Error

if TYPE_CHECKING:
    from ._pool_workers import Worker

FLAGS = PARTS | CANCELS


class Request:
    """A request and its result. `on_done`, `on_piece` and `may_borrow` are for the pool's owner."""

    # Few requests change these, so they are not set for each one.
    head, needs_http = b"", False
    status, headers = 200, _head.NO_HEADERS  # of the reply
    is_last_attempt = False  # it has lost its worker, and has one attempt left
    was_refused = False  # a worker was too busy for it
    key: Optional[int] = None  # see _pool_key.hash_of
    queue_timeout = math.inf
    on_piece: Callable[[Request, bytes], object]  # only a stream has it
    has_begun = False  # a piece has arrived, so it is never sent again
    was_reprieved = False  # its stream has had more time since its last piece, because the pool was late
    credit, unpaid = FIRST_CREDIT, 0  # what its worker may still send, and what has been read but not returned

    def __init__(self, frames: List[bytes], is_idempotent: bool, timeout: float, now: float,
                 on_done: Callable[[Request], object]):
        self.frames, self.size, self.is_idempotent = frames, sum(map(len, frames)), is_idempotent
        self.timeout, self.on_done = timeout, on_done
        self.deadline = now + timeout  # each piece restarts it, and it is infinite while a stream has no credit
        self.flags = FLAGS | IDEMPOTENT if is_idempotent else FLAGS  # those that every attempt has
        self.halftime = now + timeout / 2
        self.number = 0  # its position in the order of submission, from 1
        self.attempts = 0  # how often it was sent and not handed back
        self.submitted_at = self.moved_at = now  # the latter is when it was last queued or sent, or got a new deadline
        self.queue_seconds = 0.0
        self.worker: Optional[Worker] = None  # None while it is queued
        self.id = 0
        self.instance = ""  # the last one that may have run it
        self.position = 0  # its worker's unanswered requests just after it was sent
        self.is_done = self.may_borrow = False
        self.reply: List[bytes] = []
        self.error: Optional[Error] = None

    def __lt__(self, other: Request) -> bool:
        return self.number < other.number

    def set_head(self, method: str, path: str, headers: _head.GivenHeaders) -> None:
        """The head does not count toward the limit on a body, so that one of the largest size can have it."""
        self.head, self.needs_http = _head.write_request(method, path, headers), _head.needs_http(method, path)
        self.size += len(self.head)

    def take_pieces(self, on_piece: Callable[[Request, bytes], object]) -> None:
        """Makes it a stream."""
        self.on_piece = on_piece
        self.flags |= STREAM

    def restart_deadline(self, now: float) -> None:
        self.moved_at, self.deadline = now, now + self.timeout if self.credit > 0 else math.inf
        self.was_reprieved = False


def failure(service: str, code: Code, why: str, was_sent: bool) -> Error:
    return Error(code, "quoral: %s: request to %s: %s" % ("outcome unknown" if was_sent else "not sent", service, why),
                 was_sent)
