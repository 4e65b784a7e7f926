"""What `update` does in both clients: the conditional write, and the pause after a conflict."""

from __future__ import annotations

import random
from typing import Optional

from . import _checks, _pb, _wire, operations
from ._call import backoff
from ._engine import clock
from .errors import Code, Error
from .model import KeyValue, Text, to_bytes
from .operations import Operation, Outcome

CONFLICT_TIMEOUT = 60.0  # a request's default timeout would fail the unluckiest of many writers
PAUSE_FIRST, PAUSE_MAX = 0.005, 0.5


class Update:
    def __init__(self, key: Text, ttl: Optional[int], timeout: Optional[float]):
        self._key, self._ttl, self._conflicts = to_bytes(key), ttl, 0
        self._end = clock() + (CONFLICT_TIMEOUT if timeout is None else _checks.seconds("timeout", timeout))

    def write(self, old: Optional[KeyValue], value: object) -> Operation[Outcome]:
        """Returns the transaction that replaces `old`. Its last answer is the new KeyValue."""
        if not isinstance(value, (str, bytes)):
            raise _checks.refuse("the function passed to update() must return str or bytes, not "
                                 + type(value).__name__)
        put = operations.put(self._key, value, ttl=self._ttl)
        if old and self._ttl is None:
            put.body += _wire.number(_pb.PUT_REQUEST_IGNORE_LEASE, True)
        return operations.txn([operations.key(self._key).modified == (old.mod_revision if old else 0)],
                              [put, operations.get(self._key)])

    def pause(self) -> float:
        """Counts a conflict, and returns the seconds to wait. Raises if the time is over."""
        pause = random.SystemRandom().uniform(0, backoff(self._conflicts, PAUSE_FIRST, PAUSE_MAX))
        self._conflicts += 1
        if clock() + pause >= self._end:
            raise Error(Code.ABORTED, "quoral: %.200r was not updated, because other writes changed it during all %d "
                                      "attempts" % (self._key, self._conflicts))
        return pause
