"""The life cycle of a service instance's key, from registration to removal. No I/O.

While the instance serves, Entry keeps it registered. Draining starts by writing a value with the state "draining".
Announced subscribers have keys under `subscribers`, whose values are the decimal revisions that they have seen.
Draining ends once all of them have seen that write; if there are none, it lasts for the whole window. Leaving revokes
the lease, which deletes the key. With `outlasts_drain`, that waits for `leave`, and the key is kept as in a drain until
then. A drain never replaces the key of another process. After a change of history, the instance moves its key to a new
lease, and then revokes the old one.
"""

from __future__ import annotations

import enum
import math
from typing import List, Optional

from . import _entry, _instance, _native, _pb, _wire
from ._call import DENIED_TEXT, Call
from ._entry import Entry, EntryState
from ._follow import Follow
from ._session import Session
from .errors import Code
from .model import KeyValue

REQUEST_TIMEOUT = 5.0
SUBSCRIBERS_PAUSE = 0.2  # seconds between two polls of the subscribers
SUBSCRIBERS_MAX = 10000  # with this many subscribers or more, draining lasts for the whole window
SERVING, DRAINING, FINISHING, LEAVING = range(4)
DENIED_EXPLAINED = DENIED_TEXT + "; registering needs permission to both read and write the instance's key"


class ServiceState(enum.IntEnum):
    """The state of a service instance's registration. See docs/concepts/services.md.

    WAITING: not ready yet, so not registered. PENDING: registering, or registering again after the key was lost.
    REGISTERED: visible to clients. TAKEN: another process has registered under the same instance name; this one
    registers again when that key is gone. DRAINING: no longer chosen by clients. LEAVING: deregistering, which a
    worker of `serve` does after its last reply. GONE: deregistered.
    """

    WAITING = 0
    PENDING = 1
    REGISTERED = 2
    TAKEN = 3
    DRAINING = 4
    LEAVING = 5
    GONE = 6


class Registration:
    """The owner calls `step` at `deadline`, and after calling any other method."""

    def __init__(self, key: bytes, ttl: int, subscribers: bytes = b"", drain: float = 0.0):
        self.key, self.subscribers, self.drain_window = key, subscribers, drain
        self.entry, self.follow = Entry(ttl), Follow(ttl)
        self.phase = SERVING
        self.outlasts_drain = False  # the owner may still have jobs when the drain ends
        self.is_held = False  # it gets its lease, but does not write its key; only before the first step
        self.is_paused = False  # by an operator; when it changes, the owner amends the value before the next step
        self.weight: Optional[int] = None  # likewise
        self.key_call: Optional[Call] = None
        self._refusal = ""
        self._has_key = False  # the last put or read has shown the key under the entry's put_lease
        self._amended_number = 0  # the entry's value_number after the last amendment
        self.drain_until = self.subscribers_at = 0.0
        self.subscribers_call: Optional[Call] = None
        self.subscribers_refusal = ""  # why the server refused the last poll

    def set(self, value: bytes) -> None:
        """Sets the instance's value. Ignored once draining has begun."""
        if self.phase == SERVING:
            self.follow.set(self.entry, value)

    def amend(self, value: bytes) -> None:
        """Like `set`, for a change that the program did not ask for.

        The instance stays REGISTERED, and the write is conditional, so it cannot erase an operator's request to drain.
        """
        is_there = self.entry.state == EntryState.THERE or self._is_amending()
        self.set(value)
        self._amended_number = self.entry.value_number if is_there else 0

    def _is_amending(self) -> bool:
        """Returns whether the key is in the store, and lacks at most an amendment."""
        entry = self.entry
        return (entry.value_number == self._amended_number and entry.state in (EntryState.PUTTING, EntryState.THERE)
                and self._was_put_under_this_lease())

    def _was_put_under_this_lease(self) -> bool:
        return self.entry.put_number != 0 and self.entry.put_lease == self.entry.lease.id

    def leave(self, now: float) -> None:
        if self.phase != LEAVING:
            self.phase = LEAVING
            self.entry.remove(now)

    def _end_drain(self, now: float) -> None:
        if self.outlasts_drain:
            self.phase = FINISHING
        else:
            self.leave(now)

    def drain(self, value: bytes, window: float, now: float) -> None:
        """Writes `value`, which has the state "draining", and is LEAVING after `window` seconds at the latest."""
        if self.phase != SERVING:
            return
        if self.entry.state == EntryState.ABSENT or self.is_held or (self._refusal and not self.entry.put_lease):
            self.leave(now)  # it was never registered
            return
        self.phase, self.drain_until, self.subscribers_at = DRAINING, now + window, now
        self.entry.set(value)

    # ---- the key ----

    def _has_lease(self, lease: int) -> bytes:
        """Returns a comparison of the key's lease, which is 0 if the key is missing."""
        return (_wire.number(_pb.COMPARE_TARGET, _pb.COMPARE_TARGET_LEASE) + _wire.delimited(_pb.COMPARE_KEY, self.key)
                + _wire.number(_pb.COMPARE_LEASE, lease))

    def _condition(self) -> bytes:
        """Returns the comparison on which the next put depends, or b"".

        An instance writes its value conditionally, or a flapping health check would erase an operator's request. A
        condition needs permission to read the key, so an instance that could not see requests never appears.
        """
        entry, is_instance = self.entry, bool(self.subscribers)
        # A drain overrides an operator's requests and restores a lost key, but never replaces another process.
        if self.phase != SERVING:
            return self._has_lease(entry.seen_lease)
        is_known = self._has_key and entry.put_lease == entry.lease.id
        if self.follow.replaces or self._is_amending() or (is_instance and is_known):
            return (_wire.number(_pb.COMPARE_TARGET, _pb.COMPARE_TARGET_MOD)
                    + _wire.delimited(_pb.COMPARE_KEY, self.key)
                    + _wire.number(_pb.COMPARE_MOD_REVISION, entry.put_revision))
        if is_instance:
            # Another put may create the key first: an earlier one with an unknown outcome, or a retry of this one.
            return _wire.number(_pb.COMPARE_RESULT, _pb.COMPARE_RESULT_NOT_EQUAL) + self._has_lease(entry.lease.id)
        return b""

    def _send_key_request(self, session: Session, now: float) -> None:
        if self.phase == SERVING:
            self.follow.update_value(self.entry)
        kind = self.entry.next_request(now)
        if not kind:
            return
        compare = self._condition() if kind == _entry.PUT else b""
        repeats = _wire.Message(compare).number(_pb.COMPARE_RESULT) == _pb.COMPARE_RESULT_NOT_EQUAL
        put = (_wire.delimited(_pb.PUT_REQUEST_KEY, self.key) + _wire.delimited(_pb.PUT_REQUEST_VALUE, self.entry.value)
               + _wire.number(_pb.PUT_REQUEST_LEASE, self.entry.lease.id))
        if compare:
            method = "Txn"
            body = (_wire.delimited(_pb.TXN_REQUEST_COMPARE, compare)
                    + _wire.delimited(_pb.TXN_REQUEST_SUCCESS, _wire.delimited(_pb.REQUEST_OP_REQUEST_PUT, put)))
        elif kind == _entry.PUT:
            method, body = "Put", put
        else:
            method, body = "Range", _wire.delimited(_pb.RANGE_REQUEST_KEY, self.key)

        def on_done(call: Call, now: float) -> None:
            self.key_call, self._refusal = None, call.refusal
            if self.subscribers and self._refusal == DENIED_TEXT:
                self._refusal = DENIED_EXPLAINED
            try:
                read = _wire.Message(call.answer)
                # All three responses have the same field number for their header.
                revision = _wire.Message(read.delimited(_pb.RANGE_RESPONSE_HEADER)).number(_pb.RESPONSE_HEADER_REVISION)
                kvs = [_native.read_kv(kv) for kv in read.all(_pb.RANGE_RESPONSE_KVS)] if kind == _entry.CHECK else []
            except _wire.Malformed:
                self.entry.failed(now)
                return
            if call.error:
                self.entry.failed(now, call.code == Code.NOT_FOUND)
            elif kind == _entry.CHECK:
                self._checked(kvs, now)
            elif not compare or read.number(_pb.TXN_RESPONSE_SUCCEEDED):
                self._put_done(revision, now)
            elif repeats:
                self._earlier_put_done(revision, now)
            else:
                self.entry.put_refused(now)

        self.key_call = Call("etcdserverpb.KV/" + method, body, on_done, now + REQUEST_TIMEOUT,
                             is_repeatable=kind == _entry.CHECK)
        session.call(self.key_call, now)

    def _put_done(self, revision: int, now: float) -> None:
        self._has_key = True
        self.entry.put_done(now, revision)
        self.follow.put_done(self.entry)

    def _earlier_put_done(self, revision: int, now: float) -> None:
        """The key has this instance's lease already. It must be read before a put can replace it."""
        self._put_done(revision, now)
        if self.phase == SERVING:
            self.entry.put_revision = 0
            self.entry.put_refused(now)

    def _checked(self, kvs: List[KeyValue], now: float) -> None:
        self._has_key = bool(kvs and kvs[0].lease and kvs[0].lease == self.entry.put_lease)
        if not kvs:
            self.entry.checked(now, False)
            return
        kv = kvs[0]
        if self.phase == SERVING and self._has_key:
            self._on_own_key(kv, now)
        self.entry.checked(now, True, kv.lease, kv.value)

    def _on_own_key(self, kv: KeyValue, now: float) -> None:
        """Handles a read that found the key under this instance's lease, where an operator may have left a request."""
        entry, value = self.entry, _instance.read(kv.value)
        entry.put_revision = kv.mod_revision  # the next conditional write replaces what was read
        if value and value.state == "draining":
            self.drain(kv.value, self.drain_window, now)
            entry.adopt(kv.mod_revision)
        elif value and (value.set_paused is not None or value.set_weight is not None):
            is_there = entry.state == EntryState.THERE or self._is_amending()
            entry.set(entry.value)  # the write confirms the request, even if the value stays the same
            self._amended_number = entry.value_number if is_there else 0
            self.is_paused = self.is_paused if value.set_paused is None else value.set_paused
            self.weight = self.weight if value.set_weight is None else value.set_weight

    # ---- subscribers ----

    def _has_written_value(self) -> bool:
        """After a refused put, the entry is THERE until the key has been read, but `put_revision` is outdated."""
        return self.entry.state == EntryState.THERE and self.entry.put_number == self.entry.value_number

    def _may_poll_subscribers(self) -> bool:
        return bool(self.phase == DRAINING and not self.subscribers_call and self.subscribers
                    and self._has_written_value())

    def _poll_subscribers(self, session: Session, now: float) -> None:
        body = _native.interval(self.subscribers, False) + _wire.number(_pb.RANGE_REQUEST_LIMIT, SUBSCRIBERS_MAX)
        self.subscribers_call = Call("etcdserverpb.KV/Range", body, self._on_subscribers, now + REQUEST_TIMEOUT,
                                     is_repeatable=True)
        session.call(self.subscribers_call, now)

    def _on_subscribers(self, call: Call, now: float) -> None:
        """Leaves if there are announced subscribers and all of them have seen that the instance drains."""
        self.subscribers_call, self.subscribers_at = None, now + SUBSCRIBERS_PAUSE
        self.subscribers_refusal = call.refusal
        try:
            seen = [_native.read_kv(kv).value for kv in _wire.Message(call.answer).all(_pb.RANGE_RESPONSE_KVS)]
        except _wire.Malformed:
            return
        revisions = [int(text) if text.isdigit() and len(text) <= 18 else 0 for text in seen]
        if (self.phase == DRAINING and self._has_written_value() and not call.error
                and 0 < len(revisions) < SUBSCRIBERS_MAX and min(revisions) >= self.entry.put_revision):
            self._end_drain(now)

    # ---- timers ----

    def step(self, session: Session, now: float) -> None:
        if self.entry.lease.retire_if_history_changed(session, now) and self.key_call:
            session.cancel(self.key_call, now)
        self.entry.step(now)
        if self.phase == DRAINING and now >= self.drain_until:
            self._end_drain(now)
        # A restored key has a retired lease, and would disappear with it until the next put.
        if self.phase == LEAVING or self.entry.has_current_lease:
            self.entry.lease.revoke_retired(session, now)
        if self.entry.state != EntryState.ABSENT:
            self.entry.lease.send_due(session, now)
        if self.is_held:
            return
        self._send_key_request(session, now)
        self.follow.report(self.entry, session, now)
        if self._may_poll_subscribers() and now >= self.subscribers_at:
            self._poll_subscribers(session, now)

    def deadline(self, now: float) -> float:
        if self.is_held and self.entry.state != EntryState.ABSENT:
            return self.entry.lease.deadline(now)
        drain_until = self.drain_until if self.phase == DRAINING else math.inf
        subscribers_at = self.subscribers_at if self._may_poll_subscribers() else math.inf
        return min(self.entry.deadline(now), self.follow.deadline(self.entry), drain_until, subscribers_at)

    def drop(self, session: Session, now: float) -> None:
        """Cancels the pending requests, because the owner is being removed."""
        self.entry.lease.drop(session, now)
        for call in (self.key_call, self.subscribers_call, self.follow.call):
            if call:
                session.cancel(call, now)

    @property
    def refusal(self) -> str:
        """The error message with which the server refuses the registration, or ""."""
        return self._refusal or self.entry.lease.refusal

    @property
    def state(self) -> ServiceState:
        if self.phase in (DRAINING, FINISHING):
            return ServiceState.DRAINING if self.phase == DRAINING else ServiceState.LEAVING
        state = self.entry.state  # read once, because the client's thread may be changing it
        if state == EntryState.THERE or self._is_amending():
            return ServiceState.REGISTERED if self.follow.is_caught_up else ServiceState.PENDING
        return {EntryState.ABSENT: ServiceState.WAITING, EntryState.PUTTING: ServiceState.PENDING,
                EntryState.TAKEN: ServiceState.TAKEN, EntryState.REMOVING: ServiceState.LEAVING,
                EntryState.REMOVED: ServiceState.GONE}[state]
