"""Many subscribers of one member, some of which do not read: those delay nobody, what waits for them stays within its
bounds, and who reads again sees what it has missed.

The subscribers speak ZMTP over plain sockets, so that one can be held exactly where it is: a ZeroMQ library would
go on reading for a program that does not.
"""

import itertools
import selectors
import socket
import struct
import threading
import time

import pytest

from harness import native_cache
from harness import support, zmtp
from harness.client import rpc
from zeromq.store import Store

MIB = 1 << 20
BACKLOG_BYTES = 128 * MIB  # messages/limits.h
VALUE = b"v" * 16000       # as large as an event may be to go along
PER_TXN = 60
KEY = b"/hot/1"
# The member closes a connection that is full for 60 s, and the flood may last longer. A read prevents that only if it
# makes room for a whole packet of 64 KiB.
STALLED_S, STALLED_BUFFER_BYTES = 15, 128 << 10
PROMPT_S = 60.0  # so busy may the machine be; who waited for the stalled ones would wait for good


class Subscriber(zmtp.Connection):
    """Counts events and gaps."""

    def __init__(self, member, keys, subscription, receive_bytes=None):
        super().__init__(member.publish, b"SUB", keys, receive_bytes)
        self.last = None  # position of the last event
        self.events = self.holes = 0
        self.told = None  # the last event's position, by the newest mark
        self.subscription = subscription
        for text in (subscription, b"M" + subscription + b"\0"):
            self.command(b"SUBSCRIBE", text)

    def on_message(self, frames):
        if len(frames) == 2:
            _, _, _, _, _, _, _, *told = struct.unpack_from(">BBBBIQQQI", frames[1])
            self.told = tuple(told)
            self.holes += self.last is not None and self.told > self.last
            return
        _, kind, _, links, sub, _, revision = struct.unpack_from(">BBBBIQQ", frames[1])
        assert kind == 1 and frames[0].startswith(self.subscription)
        previous = None
        for i in range(links):
            length, _, before, before_sub = struct.unpack_from(">HBQI", frames[1], 24 + 15 * i)
            if length == len(self.subscription):
                previous = (before, before_sub)
        assert previous is not None
        self.holes += self.last is not None and previous > self.last
        assert self.last is None or (revision, sub) > self.last, "events out of order"
        self.last = (revision, sub)
        self.events += 1

    def has(self, revision):
        return self.last is not None and self.last[0] >= revision


def flood(store, events, numbers):
    """Large changes that only the stalled subscribers want, PER_TXN of them in a revision."""
    for _ in range(0, events, PER_TXN):
        txn = rpc.TxnRequest()
        for _ in range(PER_TXN):
            put = txn.success.add().request_put
            put.key, put.value = b"/bulk/%d" % (next(numbers) % 1000), VALUE
        store.call("KV/Txn", txn)


class Subscribers:
    """Many that are looked after together. They stand when this is made: each has had a mark."""

    def __init__(self, member, keys, count, subscription, receive_bytes=None):
        self.meanwhile = lambda: None  # reads from other connections, so that they do not stay full
        self.all = [Subscriber(member, keys, subscription, receive_bytes).handshake() for _ in range(count)]
        self.selector = selectors.DefaultSelector()
        for one in self.all:
            self.selector.register(one.socket, selectors.EVENT_READ, one)
        self.until("they do not stand", lambda one: one.told, PROMPT_S)

    def receive(self, seconds):
        for key, _ in self.selector.select(seconds):
            key.data.read()
            assert not key.data.is_closed, "the server has closed a subscriber's connection"
        self.meanwhile()

    def until(self, what, is_done, seconds):
        """Fails after `seconds` without progress. One pass over thousands of connections can take several seconds."""
        waiting, progress = self.all, None
        while waiting:
            self.receive(0.1)
            waiting = [one for one in waiting if not is_done(one)]
            previous, progress = progress, (len(waiting), sum(one.events for one in waiting))
            if progress != previous:
                end = time.monotonic() + seconds
            elif time.monotonic() > end:
                support.fail("%d of %d subscribers: %s within %g s" % (len(waiting), len(self.all), what, seconds))

    def close(self, but=0):
        for one in self.all[but:]:
            self.selector.unregister(one.socket)
            one.socket.close()
        self.all = self.all[:but]

    def put_and_wait(self, store, number):
        """Seconds until all have the event of a put, counted from before it."""
        begin = time.monotonic()
        revision = store.put(KEY, b"%d" % number)
        self.until("they do not get an event", lambda one: one.has(revision), PROMPT_S)
        return time.monotonic() - begin


def put_while(store, readers, events, numbers):
    """Puts for the readers as long as the flood lasts. The times they took."""
    thread = threading.Thread(target=flood, args=(store, events, numbers), daemon=True)
    thread.start()
    times = []
    while thread.is_alive() or len(times) < 20:
        times.append(readers.put_and_wait(store, len(times)))
        time.sleep(0.01)
    thread.join()
    return sorted(times)


@pytest.mark.isolated
@pytest.mark.ci_only("secured")
def test_stalled_subscribers_delay_nobody_and_cost_bounded_memory(many_sockets, setup, scale):
    reader_count, stalled_count = scale(100, hunt=5000), scale(50, hunt=500)
    member = setup.member()
    store = Store(member)
    numbers = itertools.count()
    readers = Subscribers(member, setup.keys, reader_count, native_cache.subscription(KEY, exact=True))
    # Log, caches and write buffers are as large now as they get.
    before = put_while(store, readers, 8000, numbers)
    base = member.metric("quoral_memory_used_bytes")  # resident memory would depend on when the heap is trimmed
    stalled = Subscribers(member, setup.keys, stalled_count, native_cache.subscription(b"/"), STALLED_BUFFER_BYTES)
    read_at = time.monotonic()

    def read_rarely():
        nonlocal read_at
        if time.monotonic() > read_at + STALLED_S:
            read_at = time.monotonic()
            stalled.receive(0)

    readers.meanwhile = read_rarely
    beside = put_while(store, readers, 16000, numbers)
    readers.meanwhile = lambda: None
    grown = member.metric("quoral_memory_used_bytes") - base
    dropped = member.metric("quoral_native_publications_dropped_total")
    if member.metric("quoral_native_subscribers") != reader_count + stalled_count:
        support.fail("a stalled subscriber was disconnected")
    if dropped < stalled_count * 1000:
        support.fail("only %d messages were dropped: the stalled subscribers are no burden" % dropped)
    if grown > BACKLOG_BYTES + stalled_count * MIB // 4 + 32 * MIB:
        support.fail("%d MiB more with %d stalled subscribers" % (grown // MIB, stalled_count))
    if any(one.holes or one.events != len(before) + len(beside) for one in readers.all):
        support.fail("a subscriber that reads has lost an event: %s" % [one.events for one in readers.all])
    # Who reads again gets what waits, and a mark then tells what is missing and where the present is.
    revision = store.put(KEY, b"the last")
    stalled.close(but=1)
    stalled.all[0].socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, MIB)
    stalled.meanwhile = lambda: readers.receive(0)
    stalled.until("who reads again does not come to the present", lambda one: one.told[0] >= revision, PROMPT_S)
    if not stalled.all[0].holes:
        support.fail("messages were dropped, and a stalled subscriber sees no hole")
    stalled.close()
    support.wait_until("subscribers that have hung up are gone",
                       lambda: readers.receive(0) or member.metric("quoral_native_subscribers") == reader_count)
    assert member.terminate()[0] == 0
    support.count("%d subscribers: events of %d puts after %.0f ms at the median and %.0f ms at most; beside %d that "
                  "do not read, of %d puts after %.0f and %.0f ms, %d messages dropped for those, %d MiB more" % (
                      reader_count, len(before), 1e3 * before[len(before) // 2], 1e3 * before[-1], stalled_count,
                      len(beside), 1e3 * beside[len(beside) // 2], 1e3 * beside[-1], dropped, grown // MIB))
