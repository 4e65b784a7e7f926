"""The frames of the plain changes, which a subscription to K gets (docs/reference/protocol.md)."""

import json
import urllib.request

import pytest
import zmq

from harness import support
from harness.native_client import new_socket
from zeromq.store import Store


@pytest.fixture
def member(new_member):
    return new_member("--native-progress-interval=200ms", zeromq=True)


@pytest.fixture
def store(member):
    return Store(member)


class Subscriber:
    """A subscriber that returns either all messages or only those that contain changes."""

    def __init__(self, member, subscription):
        self.subscription = subscription
        self.socket = new_socket(zmq.SUB)
        self.socket.rcvtimeo = support.PATIENCE_S * 1000
        self.socket.connect(member.publish)
        self.socket.subscribe(subscription)

    def next(self):
        topic, *frames = self.socket.recv_multipart()
        assert topic == self.subscription, topic
        return frames

    def change(self):
        while len(frames := self.next()) < 3:
            pass
        return frames


def text(revision):
    return b"%d" % revision


@pytest.mark.smoke
def test_changes_arrive_as_frames(member, store):
    first = store.put(b"/a/x", b"before")
    subscriber, everything = Subscriber(member, b"K/a/*"), Subscriber(member, b"K*")
    assert subscriber.next() == everything.next() == 2 * [text(first)]
    put = store.put(b"/a/\0*%\xff", b"\0")
    store.put(b"/b", b"for others")
    both = store.txn((b"/a/x", None), (b"/a/empty", b""), (b"/c", b"for others"))
    assert subscriber.change() == [text(first), text(put), b"put", b"/a/\0*%\xff", b"\0"]
    assert subscriber.change() == [text(put), text(both), b"delete", b"/a/x", b"", b"put", b"/a/empty", b""]
    assert everything.change()[2:] == [b"put", b"/a/\0*%\xff", b"\0"]
    assert everything.change()[2:] == [b"put", b"/b", b"for others"]
    assert len(everything.change()) == 2 + 3 * 3
    assert subscriber.next() == 2 * [text(both)]  # a progress notification
    narrow = Subscriber(member, b"K/a/\0%2A%25*")
    narrow.next()
    store.put(b"/a/\0*", b"")
    last = store.put(b"/a/\0*%", b"")
    assert narrow.change() == [text(both), text(last), b"put", b"/a/\0*%", b""]


def test_large_value_shows_as_a_gap(member, store):
    subscriber = Subscriber(member, b"Klarge*")
    before = subscriber.next()[1]
    large = store.put(b"large", bytes(20000))
    while (frames := subscriber.next())[0] == before:
        assert len(frames) == 2, frames
    assert frames == 2 * [text(large)], frames


def test_malformed_subscription_gets_a_hint(member):
    assert Subscriber(member, b"K/a/").next() == [b"a subscription must consist of K, a key prefix and a final *"]


def test_enabling_authentication_ends_the_subscription(member):
    subscriber = Subscriber(member, b"K/a/*")
    subscriber.next()
    for path, body in (("user/add", {"name": "root", "password": "secret"}),
                       ("user/grant", {"user": "root", "role": "root"}), ("enable", {})):
        urllib.request.urlopen("%s/v3/auth/%s" % (member.url, path), json.dumps(body).encode()).close()
    while len(frames := subscriber.next()) > 1:
        pass
    assert len(frames) == 1 and b"--native-curve-secret-key" in frames[0], frames
