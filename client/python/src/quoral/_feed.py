"""Connects watch caches to a member: routes publications to them, and sends their requests. No I/O."""

from __future__ import annotations

import math
from typing import Callable, List, Optional, Tuple

from . import _cache, _native, _pb, _wire
from ._cache import Cache, Request
from ._call import LEARNER_TEXT, Call, explained
from ._native import SUB_MAX, Change, Member, Position, Progress
from ._session import Session
from .errors import Code, Error
from .model import KeyValue

REQUEST_TIMEOUT = 5.0  # seconds allowed between two pages; then the request is retried, eventually on another member
RECONNECT_FIRST, RECONNECT_MAX = 0.05, 2.0  # backoff before reconnecting a broken link; doubles
FAILOVER_FAILURES = 5  # consecutive link failures before trying another member
FAILOVER_PAUSE = 3.0  # minimum seconds between two failovers for lack of events


def position_field(field: int, position: Position) -> bytes:
    return _wire.delimited(field, _wire.number(_pb.NATIVE_POSITION_REVISION, position[0])
                           + _wire.number(_pb.NATIVE_POSITION_SUB, position[1]))


def events_request(subscription: bytes, after: Position, through: Optional[Position], cluster_id: int) -> bytes:
    """Encodes a quoral.EventsRequest. Without `through`, it covers everything up to the store's current revision."""
    end = position_field(_pb.NATIVE_EVENTS_REQUEST_THROUGH, through) if through else b""
    return (_wire.delimited(_pb.NATIVE_EVENTS_REQUEST_SUBSCRIPTION, subscription)
            + position_field(_pb.NATIVE_EVENTS_REQUEST_AFTER, after) + end
            + _wire.number(_pb.NATIVE_EVENTS_REQUEST_CLUSTER_ID, cluster_id))


class Pages:
    """Decodes the response to Snapshot, Events or Range, page by page."""

    def __init__(self, on_kv: Optional[Callable[[KeyValue], None]] = None,
                 on_event: Optional[Callable[[Position, Change], None]] = None):
        self.on_kv, self.on_event = on_kv, on_event
        self.cluster_id = self.revision = self.complete = self.time_ms = 0
        self.is_malformed = False

    def read(self, body: bytes) -> None:
        try:
            self._read(_wire.Message(body))
        except _wire.Malformed:
            self.is_malformed = True

    def _read(self, page: _wire.Message) -> None:
        # All three responses have the same field numbers for their header and their items.
        for part in page.all(_pb.NATIVE_EVENTS_RESPONSE_HEADER):
            header = _wire.Message(part)
            self.cluster_id = header.number(_pb.RESPONSE_HEADER_CLUSTER_ID)
            self.revision = header.number(_pb.RESPONSE_HEADER_REVISION)
        for part in page.all(_pb.NATIVE_EVENTS_RESPONSE_EVENTS):
            if self.on_kv:
                self.on_kv(_native.read_kv(part))
            elif self.on_event:
                item = _wire.Message(part)
                change = _native.read_change(item.delimited(_pb.NATIVE_POSITIONED_EVENT_EVENT),
                                             _native.read_details(item.delimited(_pb.NATIVE_POSITIONED_EVENT_DETAILS)))
                self.on_event(self._position(item.delimited(_pb.NATIVE_POSITIONED_EVENT_POSITION)), change)
        if self.on_event:
            complete = page.all(_pb.NATIVE_EVENTS_RESPONSE_COMPLETE)
            self.complete = self._position(complete[-1])[0] if complete else 0
            self.time_ms = page.number(_pb.NATIVE_EVENTS_RESPONSE_TIME_MS)

    @staticmethod
    def _position(part: bytes) -> Position:
        read = _wire.Message(part)
        if not 0 < read.number(_pb.NATIVE_POSITION_REVISION) <= _native.REVISION_MAX:
            raise _wire.Malformed("a position has no revision")
        return (read.number(_pb.NATIVE_POSITION_REVISION), read.number(_pb.NATIVE_POSITION_SUB))


class ProgressPoller:
    """Generates progress notifications for a cache whose member publishes nothing because authentication is enabled.

    A watch signals changes, which the cache then fetches. In addition, each `closed` message from the member triggers a
    poll of the history, which confirms that nothing else has changed.
    """

    def __init__(self, cache: Cache, subscription: bytes):
        self.cache, self.subscription = cache, subscription
        self.cluster_id = 0
        self.watch: Optional[Call] = None
        self.poll: Optional[Call] = None
        self.is_due = self.has_ended = False
        self.revision = 0  # revision of the last progress notification
        self.newest = self.since = 0
        self.refusal = ""  # the server's error message
        self.is_poll_refused = False  # if so, the refusal is cleared once the member publishes notifications again

    def note_result(self, error: Optional[Error]) -> None:
        """Sets or clears `refusal` according to the result of a request. Transient errors leave it unchanged."""
        refusals = (Code.PERMISSION_DENIED, Code.UNAUTHENTICATED, Code.INVALID_ARGUMENT)
        if error is None or error.code in refusals or error.text == LEARNER_TEXT:
            self.refusal, self.is_poll_refused = explained(error.text) if error else "", False

    def _notify(self, revision: int, last: int, now: float) -> None:
        """Passes a progress notification to the cache, unless this member has already reported a later revision."""
        if revision >= self.revision:
            self.revision = revision
            self.cache.progress(now, Progress(self.cluster_id, revision, (last, SUB_MAX)))

    def _on_response(self, body: bytes, now: float) -> None:
        """Handles a WatchResponse."""
        try:
            read = _wire.Message(body)
            newest = max((_native.read_change(event).kv.mod_revision
                          for event in read.all(_pb.WATCH_RESPONSE_EVENTS)), default=0)
        except _wire.Malformed:
            return
        self.has_ended = self.has_ended or bool(read.number(_pb.WATCH_RESPONSE_CANCELED))  # the next poll reveals why
        if newest:
            self._notify(newest, newest, now)

    def _unwatched(self, call: Call, now: float) -> None:
        self.watch = None

    def _start_watch(self, session: Session, now: float) -> None:
        create = _native.interval(self.cache.key, self.cache.exact)
        self.watch = Call("etcdserverpb.Watch/Watch", _wire.delimited(_pb.WATCH_REQUEST_CREATE_REQUEST, create),
                          self._unwatched, needs_leader=True, on_message=self._on_response)
        session.call(self.watch, now)

    def _start_poll(self, session: Session, now: float) -> None:
        self.since = self.newest = max(self.cache.revision, self.revision)
        pages = Pages(on_event=self._on_found)

        def on_page(body: bytes, now: float) -> None:
            call.deadline = now + REQUEST_TIMEOUT
            pages.read(body)

        def on_done(call: Call, now: float) -> None:
            self.poll = None
            self.note_result(call.error)
            self.is_poll_refused = bool(self.refusal)
            if not call.error and not pages.is_malformed and pages.complete:
                self.cluster_id = pages.cluster_id
                self._notify(pages.complete, self.newest, now)
            elif call.code == Code.OUT_OF_RANGE:  # newer revisions exist, but have been compacted
                self._notify(self.since + 1, self.since + 1, now)

        body = events_request(self.subscription, (self.since, SUB_MAX), None, self.cluster_id)
        self.poll = call = Call("quoral.Native/Events", body, on_done, now + REQUEST_TIMEOUT, needs_leader=True,
                                moves_deadline=True, on_message=on_page)
        session.call(call, now)

    def _on_found(self, position: Position, change: Change) -> None:
        self.newest = position[0]

    def closed(self, cluster_id: int, now: float) -> None:
        """Handles a `closed` message, which the member repeats for as long as it publishes nothing."""
        self.cluster_id, self.is_due = cluster_id, True
        self.cache.progress_at = now

    def opened(self) -> None:
        if self.is_poll_refused:
            self.note_result(None)
        self.has_ended = bool(self.watch or self.poll)
        self.is_due = False

    def stop(self, session: Session, now: float) -> None:
        for call in (self.watch, self.poll):
            if call:
                session.cancel(call, now)
        self.has_ended, self.is_due, self.revision = False, False, 0

    def step(self, session: Session, now: float) -> None:
        if self.has_ended:
            self.stop(session, now)
        if self.is_due:
            self.is_due = False
            if not self.watch:
                self._start_watch(session, now)
            if not self.poll and self.cache.is_loaded:
                self._start_poll(session, now)


class Feed:
    """A cache with its subscription and its pending request."""

    def __init__(self, cache: Cache):
        self.cache = cache
        self.subscription = _native.subscription(cache.key, cache.exact)
        self.progress_topic = _native.progress_topic(self.subscription)
        self.progress_subscription = self.progress_topic[:-1]  # requests `closed` only if the subscription is refused
        self.own_topic = self.subscription + b"\0\3"  # carries events and progress with authentication enabled
        self.cluster_id = 0  # of the linked member
        self.request: Optional[Call] = None
        self.poller = ProgressPoller(cache, self.subscription)

    def link(self, member: Optional[Member], session: Session, now: float) -> None:
        if self.request:
            session.cancel(self.request, now)
        self.poller.stop(session, now)
        self.cache.unlinked()
        if member:
            self.cluster_id = member.cluster_id
            self.cache.linked(now, member.cluster_id, member.progress)

    def event(self, event: _native.Event, change: Optional[Change]) -> None:
        link = event.link(len(self.subscription))
        if link:  # otherwise the event shows up later as a gap
            self.cache.event(event.cluster_id, event.position, link.previous, link.is_last, change)

    def progress(self, frame: bytes, now: float) -> None:
        progress = _native.read_progress(frame)
        if _native.is_closed(frame):
            self.poller.closed(self.cluster_id, now)
        elif progress:
            self.poller.opened()
            self.cache.progress(now, progress)

    def step(self, session: Session, now: float) -> None:
        self.poller.step(session, now)
        request = None if self.request else self.cache.next_request(now)
        if request:
            self._send_request(request, session, now)

    def _send_request(self, request: Request, session: Session, now: float) -> None:
        is_read = request.kind == _cache.REVISION
        if request.kind == _cache.SNAPSHOT:
            pages = Pages(on_kv=self.cache.snapshot_item)
            method = "Snapshot"
            body = (_wire.delimited(_pb.NATIVE_SNAPSHOT_REQUEST_SUBSCRIPTION, self.subscription)
                    + _wire.number(_pb.NATIVE_SNAPSHOT_REQUEST_CLUSTER_ID, self.cluster_id))
        elif request.kind == _cache.EVENTS:
            pages = Pages(on_event=self.cache.history_event)
            method, body = "Events", events_request(self.subscription, request.after, request.through, self.cluster_id)
        else:
            pages = Pages()
            # Only the revision matters. Count the cache's first key: the user may not be allowed to read any other.
            method = ""
            body = (_wire.delimited(_pb.RANGE_REQUEST_KEY, self.cache.key or b"\0")
                    + _wire.number(_pb.RANGE_REQUEST_COUNT_ONLY, True))

        def on_page(body: bytes, now: float) -> None:
            call.deadline = now + REQUEST_TIMEOUT
            pages.read(body)

        def on_done(call: Call, now: float) -> None:
            self.request = None
            self.poller.note_result(call.error)
            self.cache.counts.unanswered += call.code == Code.DEADLINE_EXCEEDED
            if is_read and not call.error:
                pages.read(call.answer)
            complete = pages.complete if request.kind == _cache.EVENTS else pages.revision
            if not call.error and not pages.is_malformed and complete:
                self.cache.answered(now, pages.cluster_id, complete)
            else:
                self.cache.failed(now, call.code == Code.OUT_OF_RANGE)

        call = Call("quoral.Native/" + method if method else "etcdserverpb.KV/Range", body, on_done,
                    now + REQUEST_TIMEOUT, is_repeatable=is_read, moves_deadline=not is_read,
                    on_message=None if is_read else on_page)
        self.request = call
        session.call(call, now)


class Feeds:
    """All caches of a client, and the single connection to a publish socket that they share.

    That connection always goes to the session's member, so that publications and responses are consistent.
    """

    def __init__(self) -> None:
        self.feeds: List[Feed] = []
        self.number = 0  # identifies the link that should exist; 0 for none
        self.url = ""
        self.links = 0
        self.generation = 0  # of the session that the link belongs to
        self.reconnect_at: Optional[float] = None  # when to reconnect, if the link is broken
        self.failures = 0  # consecutive
        self.moved_at = -math.inf
        self.topics: List[Tuple[bool, bytes]] = []  # pending (subscribe or unsubscribe, topic); the owner drains it

    def _add_topics(self, feed: Feed, subscribe: bool) -> None:
        self.topics += [(subscribe, feed.subscription), (subscribe, feed.progress_subscription)]

    def add(self, feed: Feed, session: Session, now: float) -> None:
        self.feeds.append(feed)
        if self.number and session.member:
            self._add_topics(feed, True)
            feed.link(session.member, session, now)

    def remove(self, feed: Feed, session: Session, now: float) -> None:
        self.feeds.remove(feed)
        if self.number:
            self._add_topics(feed, False)
        feed.link(None, session, now)

    # ---- publications ----

    def message(self, frames: List[bytes], now: float) -> None:
        topic = frames[0]
        if len(frames) == 2 or (topic[:1] == b"M" and len(frames) > 2):
            self.failures = 0
            for feed in self.feeds:
                if topic in (feed.progress_topic, feed.own_topic):
                    feed.progress(frames[1], now)
        elif len(frames) >= 3:
            self._on_event(topic, frames[1], frames[2])

    def _on_event(self, topic: bytes, head: bytes, body: bytes) -> None:
        event = _native.read_event(head)
        if event is None:
            return
        try:
            change = None if event.is_omitted else _native.read_change(body, event.details)
        except _wire.Malformed:
            return
        for feed in self.feeds:
            if topic.startswith(feed.subscription):
                feed.event(event, change)

    # ---- the link ----

    def _link(self, session: Session, endpoint: str, now: float) -> None:
        member = session.member
        self.topics.clear()
        self.links += 1
        self.number, self.reconnect_at = self.links, None
        self.url = _native.publish_url(member, endpoint) if member else ""  # without a URL, the caches fail over
        for feed in self.feeds:
            self._add_topics(feed, True)
            feed.link(member, session, now)

    def _unlink(self, session: Session, now: float) -> None:
        self.number, self.url, self.reconnect_at = 0, "", None
        self.topics.clear()
        for feed in self.feeds:
            feed.link(None, session, now)

    def broken(self, number: int, now: float) -> None:
        if number == self.number and self.reconnect_at is None:
            self.reconnect_at = now + min(RECONNECT_FIRST * 2 ** min(self.failures, 6), RECONNECT_MAX)
            self.failures += 1

    def _should_fail_over(self, now: float) -> bool:
        """Returns whether to try another member.

        Link failures are counted here, because each reconnect resets the caches' own silence timers.
        """
        if self.reconnect_at is not None and self.failures >= FAILOVER_FAILURES:
            return True
        return any(not feed.poller.refusal and feed.cache.should_fail_over(now) for feed in self.feeds)

    def step(self, session: Session, now: float) -> None:
        """Keeps the link on the session's member, sends the caches' requests, and fails over if they are not served."""
        member = session.member if self.feeds else None
        is_old = self.generation != session.generation
        is_due = self.reconnect_at is not None and now >= self.reconnect_at
        if member and (not self.number or is_old or is_due):
            self.failures = 0 if is_old else self.failures
            self.generation = session.generation
            self._link(session, session.link.endpoint, now)
        elif self.number and not member:
            self._unlink(session, now)
        for feed in self.feeds:
            feed.step(session, now)
        if self.number and self._should_fail_over(now) and now >= self.moved_at + FAILOVER_PAUSE:
            self.moved_at = now
            session.move(now)
            self.broken(self.number, now)  # reconnect even with one endpoint: the subscriptions may have been lost

    def deadline(self, now: float) -> float:
        reconnect_at = math.inf if self.reconnect_at is None else self.reconnect_at
        failover_at = self.moved_at + FAILOVER_PAUSE if self.number and self._should_fail_over(now) else math.inf
        return min([reconnect_at, failover_at, *(feed.cache.deadline(now) for feed in self.feeds)])

    def refusal(self) -> str:
        """Returns the error message with which the member refuses a cache, or ""."""
        return next((feed.poller.refusal for feed in self.feeds if feed.poller.refusal), "")
