"""Pub/sub with authentication: a subscriber with a CURVE key receives exactly what the key's user may read.

Each check reads a subscriber's messages up to a marker that was written last, so "nothing else arrived" needs no
waiting. XSUB sockets do not filter, and show everything that the server sends.
"""

import base64
import concurrent.futures
import contextlib
import ctypes
import json
import os
import signal
import sys
import time
import urllib.request

import pytest
import zmq

from harness import released, resources, support
from harness.cluster import CALM
from harness.native_client import monitor, new_socket
from harness.native_cluster import NativeCluster
from harness.program import Program
from security.curve_keys import Bytes, ClientOptions, Keys
from zeromq.subscribers import wait_for_history

INTERVAL = "--native-progress-interval=100ms"
HINT = b"as in J/config/*, for the keys and their changes as JSON. With W in place of J"


def encode(data):
    return base64.b64encode(data).decode()


class Site:
    """A cluster with the users root, ada (reads /a/) and bob (reads /b/). The key `nobody` names no user."""

    def __init__(self, build, directory, with_curve=True, size=1, flags=()):
        self.keys = Keys(build.ctl, os.path.join(directory, "keys"))
        self.with_curve, self.token = with_curve, None
        self.keys.make("server", allow=False)
        for name in ("root", "ada", "bob", "nobody"):
            self.keys.make(name)
        self.cluster = NativeCluster(build.server, directory, size, timing=CALM if size > 1 else None)
        for member in self.cluster.members:
            member.extra += [INTERVAL, "--bcrypt-cost=4", *flags]
            member.extra += self.keys.flags("server", "native") if with_curve else []
        self.cluster.start()
        self.member = self.cluster.members[0]
        for member in self.cluster.members:
            wait_for_history(member, (self.keys.pair("root"), self.keys.pair("server")[0]) if with_curve else None)
        for name in ("root", "ada", "bob"):
            self.call("auth/user/add", name=name, password=name)
        self.call("auth/user/grant", user="root", role="root")
        for name, prefix in (("ada", b"/a/"), ("bob", b"/b/")):
            self.call("auth/role/add", name=name)
            self.permit(name, prefix)
            self.call("auth/user/grant", user=name, role=name)

    def call(self, path, **body):
        headers = {"Authorization": self.token} if self.token else {}
        request = urllib.request.Request("%s/v3/%s" % (self.member.url, path), json.dumps(body).encode(), headers)
        with urllib.request.urlopen(request, timeout=support.PATIENCE_S) as response:
            return json.load(response)

    def permit(self, role, prefix):
        self.call("auth/role/grant", name=role,
                  perm={"permType": "READ", "key": encode(prefix), "range_end": encode(prefix[:-1] + b"0")})

    def enable(self):
        self.call("auth/enable")
        self.token = self.call("auth/authenticate", name="root", password="root")["token"]

    def disable(self):
        self.call("auth/disable")
        self.token = None

    def put(self, key, value=b""):
        return int(self.call("kv/put", key=encode(key), value=encode(value))["header"]["revision"])

    def published(self):
        return self.member.metric("quoral_native_events_published_total")


@pytest.fixture
def site(build, directory):
    """Authentication is still disabled."""
    return Site(build, directory)


class Subscriber:
    """Remembers every message that it has received."""

    def __init__(self, site, name, *subscriptions, kind=zmq.XSUB, member=None, context=None):
        self.name, self.seen = name, []
        self.socket = context.socket(kind) if context else new_socket(kind)
        self.socket.reconnect_ivl = 10
        if site.with_curve:
            self.socket.curve_serverkey = site.keys.pair("server")[0]
            self.socket.curve_publickey, self.socket.curve_secretkey = site.keys.pair(name)
        self.socket.connect((member or site.member).publish)
        for subscription in subscriptions:
            self.subscribe(subscription)

    def subscribe(self, subscription):
        if self.socket.type == zmq.SUB:
            self.socket.subscribe(subscription)
        else:
            self.socket.send(b"\1" + subscription)

    def until(self, is_wanted):
        end = time.monotonic() + support.PATIENCE_S
        while self.socket.poll(max(0, end - time.monotonic()) * 1000) and time.monotonic() < end:
            self.seen.append(self.socket.recv_multipart())
            if is_wanted(self.seen[-1]):
                return self.seen[-1]
        return support.fail("%s waits in vain, after %r" % (self.name, self.seen[-5:]))

    def expect(self, topic):
        return self.until(lambda frames: frames[0] == topic)

    def reach(self, topic, revision):
        """Reads a W subscription up to this revision."""
        return self.until(lambda frames: frames[0] == topic and len(frames) > 2 and int(frames[2]) >= revision)

    def topics(self):
        return {frames[0] for frames in self.seen}

    def has_seen(self, text):
        return any(text in frame for frames in self.seen for frame in frames)

    def close(self):
        self.socket.close()


def expect_change(site, subscriber, topic, key):
    """Asserts that the subscription is active: a change to the key arrives as a message."""
    subscriber.reach(topic, site.put(b"/other"))
    assert subscriber.reach(topic, site.put(key, b"v"))[4:] == [b"put", key, b"v"]


def expect_hints(site, ending=b""):
    for subscription in (b"", b"/config/", b"K/a/*"):
        with contextlib.closing(Subscriber(site, "ada", subscription, kind=zmq.SUB)) as newcomer:
            assert HINT in newcomer.expect(subscription + ending)[1]


# ---- what each key receives ----

# Subscriptions that ada does not get, and the topics of their refusals.
NOSY = {b"": b"!", b"W": b"W*!", b"W*": b"W*!", b"W/": b"W/*!", b"W/b/*": b"W/b/*!", b"W/a*": b"W/a*!",
        b"W/a/*x": b"W/a/*x!", b"E": b"E\0\4", b"E/b/": b"E/b/\0\4", b"P/b/x\0\1": b"P/b/x\0\1\0\4", b"M": b"M\0\4",
        b"ME/b/": b"ME/b/\0\4", b"K/a/*": b"K/a/*!"}


@pytest.mark.smoke
def test_each_key_receives_only_what_its_user_may_read(site):
    site.enable()
    bob = Subscriber(site, "bob", b"W/b/*", b"E/b/", b"W/b/private/*", b"ME/b/hidden\0\2", b"W/b/broken")
    root = Subscriber(site, "root", b"E/a/deeper/", b"E", b"W*")
    bob.expect(b"W/b/*"), root.expect(b"W*")
    ada = Subscriber(site, "ada", *NOSY, b"ME/b/\0\2", b"E/a/", b"W/a/*")
    ordinary = Subscriber(site, "ada", b"W/a/*", kind=zmq.SUB)
    ada.expect(b"W/a/*"), ada.expect(b"E/a/\0\3"), ordinary.expect(b"W/a/*")
    stranger = Subscriber(site, "nobody", b"W/a/*", kind=zmq.SUB)
    assert b'"nobody", which does not exist' in stranger.expect(b"W/a/*!")[1]
    site.put(b"/b/x", b"classified")
    site.put(b"/a/deeper/x", b"shared")
    last = site.put(b"/a/last")
    ada.reach(b"W/a/*", last), ordinary.reach(b"W/a/*", last), bob.reach(b"W/b/*", last), root.reach(b"W*", last)
    # A progress notification after the last event.
    ada.until(lambda _: any(frames[0] == b"E/a/\0\3" and b"/a/last" in frames[-1] for frames in ada.seen))
    ada.expect(b"ME/b/\0\2"), ada.until(lambda frames: frames[0] == b"E/a/\0\3" and len(frames) == 2)
    assert ada.topics() == {*NOSY.values(), b"ME/b/\0\2", b"E/a/\0\3", b"W/a/*"}, ada.topics()
    assert ordinary.topics() == {b"W/a/*"} and ordinary.has_seen(b"shared")
    assert not ada.has_seen(b"classified") and bob.has_seen(b"classified") and root.has_seen(b"classified")
    assert not bob.has_seen(b'"ada"') and not root.has_seen(b"denied"), "a refusal went to another connection"
    assert any(frames[0] == b"W/b/*!" and b'permission denied: this CURVE key belongs to the user "ada"' in frames[1]
               for frames in ada.seen)
    assert {frames[1] for frames in ada.seen if frames[0] == b"ME/b/\0\2"} == {b"\1\3"}  # only `closed` notifications
    assert [frames[1][3] for frames in ada.seen if frames[0] == b"E/a/\0\3" and len(frames) == 3] == [1, 1]  # links


def test_unsubscribing_affects_one_connection(site):
    site.enable()
    staying, leaving = (Subscriber(site, "ada", b"W/a/*", b"W/a/*") for _ in range(2))
    staying.expect(b"W/a/*"), leaving.expect(b"W/a/*")
    for _ in range(2):
        leaving.socket.send(b"\0W/a/*")
    leaving.subscribe(b"W/a/last*")
    leaving.expect(b"W/a/last*")
    expect_change(site, staying, b"W/a/*", b"/a/after")
    leaving.reach(b"W/a/last*", site.put(b"/a/last"))
    assert not leaving.has_seen(b"/a/after")


def test_malformed_subscription_gets_a_hint(site):
    expect_hints(site)
    site.enable()
    expect_hints(site, b"!")


def test_message_that_is_no_subscription_is_ignored(site):
    site.enable()
    ada = Subscriber(site, "ada")
    ada.socket.send(b"W/b/*")
    ada.subscribe(b"W/a/*")
    expect_change(site, ada, b"W/a/*", b"/a/x")
    assert ada.topics() == {b"W/a/*"}


def test_grants_while_subscribers_come_and_go(site, scale):
    def churn():
        # A context has at most 1,023 sockets, including those that linger. Ending it waits for them.
        for _ in range(scale(1, hunt=50)):
            with zmq.Context() as context:
                for _ in range(100):
                    brief = Subscriber(site, "bob", b"W/b/*", b"W/a/*", *(b"W/b/%d*" % i for i in range(20)),
                                       context=context)
                    brief.socket.close(linger=1000)

    site.enable()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        churning, is_last = pool.submit(churn), False
        while not is_last:
            is_last = churning.done()
            with contextlib.closing(Subscriber(site, "ada", b"W/a/*")) as ada:
                ada.expect(b"W/a/*")
                site.put(b"/b/x", b"classified")
                ada.reach(b"W/a/*", site.put(b"/a/x"))
                assert ada.topics() == {b"W/a/*"}
        churning.result()


# ---- permissions that change ----


def expect_loss(site, ada, take_away):
    """Nothing that is written after take_away() reaches the subscriber, and it is told why."""
    expect_change(site, ada, b"W/a/*", b"/a/before")
    take_away()
    secret = os.urandom(16)  # a state may have the secret of an earlier loss
    revision = site.put(b"/a/x", secret)
    assert b"permission denied" in ada.expect(b"W/a/*!")[1]
    with contextlib.closing(Subscriber(site, "root", b"W/a/*")) as witness:
        witness.reach(b"W/a/*", revision)
    ada.subscribe(b"marker")  # its hint follows all that was published
    ada.expect(b"marker!")
    assert not ada.has_seen(secret)


def test_subscribers_follow_changes_of_permissions(site):
    ada, bob = Subscriber(site, "ada", b"W/a/*"), Subscriber(site, "bob", b"W/b/*")
    early = Subscriber(site, "bob", b"", b"W/a/*")
    expect_loss(site, early, site.enable)
    early.close()
    expect_change(site, ada, b"W/a/*", b"/a/x")  # enabling authentication makes all subscribers reconnect
    expect_change(site, bob, b"W/b/*", b"/b/x")
    disconnections = monitor(bob.socket, zmq.EVENT_DISCONNECTED)
    expect_loss(site, ada, lambda: site.call("auth/user/revoke", name="ada", role="ada"))
    site.call("auth/user/grant", user="ada", role="ada")
    expect_loss(site, ada, lambda: site.call("auth/role/revoke", role="ada", key=encode(b"/a/"),
                                             range_end=encode(b"/a0")))
    site.permit("ada", b"/a/")
    expect_change(site, ada, b"W/a/*", b"/a/x")
    site.permit("bob", b"/c/")  # affects no subscription
    site.call("auth/user/add", name="carol", password="carol")
    expect_change(site, bob, b"W/b/*", b"/b/x")
    assert not disconnections.poll(0)
    os.rename(os.path.join(site.keys.allowed, "ada"), os.path.join(site.keys.allowed, "carol"))
    assert b'"carol"' in ada.expect(b"W/a/*!")[1]
    os.rename(os.path.join(site.keys.allowed, "carol"), os.path.join(site.keys.allowed, "ada"))
    expect_loss(site, ada, lambda: site.call("auth/user/delete", name="ada"))
    site.disable()
    expect_change(site, ada, b"W/a/*", b"/a/x")


def test_subscriber_resumes_after_a_restart_until_its_key_is_revoked(site):
    site.enable()
    bob = Subscriber(site, "bob", b"W/b/*")
    expect_change(site, bob, b"W/b/*", b"/b/x")
    site.member.kill()
    site.member.start()
    site.token = None
    site.token = site.call("auth/authenticate", name="root", password="root")["token"]
    expect_change(site, bob, b"W/b/*", b"/b/x")
    site.keys.revoke("bob")
    site.member.wait_for_log("some were revoked")
    with contextlib.closing(Subscriber(site, "root", b"W/b/*")) as root:
        root.expect(b"W/b/*")
        root.reach(b"W/b/*", site.put(b"/b/x", b"classified"))
    site.put(b"/other")
    while bob.socket.poll(0):
        bob.until(bool)
    assert not bob.has_seen(b"classified")


def test_revocation_arrives_in_a_snapshot(build, directory):
    """A follower learns from a snapshot that a role was revoked. With a shorter log, a member that starts late would
    need a snapshot too. The leader then keeps its log for a while, and could send the revocation from there."""
    site = Site(build, directory, size=3, flags=["--snapshot-count=10", "--snapshot-catchup-entries=20"])
    site.member = site.cluster.leader()
    follower = next(member for member in site.cluster.members if member is not site.member)
    site.enable()
    ada = Subscriber(site, "ada", b"W/a/*", member=follower)
    expect_change(site, ada, b"W/a/*", b"/a/before")
    assert not follower.log_entries("installs a snapshot")
    follower.pause()
    for _ in range(100):  # more appends than the leader sends to a follower that does not acknowledge
        site.put(b"/fill")
    site.call("auth/user/revoke", name="ada", role="ada")
    for _ in range(50):
        site.put(b"/a/x", b"classified")
    os.kill(follower.process.pid, signal.SIGCONT)
    ada.expect(b"W/a/*!")
    assert not ada.has_seen(b"classified")
    follower.wait_for_log("installs a snapshot")


# ---- without CURVE ----


def test_authentication_without_curve_stops_publishing(build, directory):
    site = Site(build, directory, with_curve=False)
    expect_hints(site)
    ada = Subscriber(site, "ada", b"W/a/*")
    expect_change(site, ada, b"W/a/*", b"/a/before")
    site.enable()
    site.put(b"/a/x", b"classified")
    assert b"--native-curve-secret-key" in ada.until(lambda frames: len(frames) == 2)[1]
    expect_hints(site)
    nosy = Subscriber(site, "bob", b"", b"W", b"W/a/", b"M", b"ME/", b"W/a/*x", b"W/n*")
    nosy.expect(b"W/n*")
    cache = Subscriber(site, "ada", b"E/a/", b"ME/a/\0", b"W/a/broken", b"/a/private")
    assert cache.expect(b"ME/a/\0\2")[1].startswith(b"\1\3authentication is enabled")
    ada.expect(b"W/a/*")
    nosy.subscribe(b"W/last*")
    nosy.expect(b"W/last*")
    assert nosy.topics() == {b"", b"W", b"W/a/", b"M", b"W/a/*x", b"W/n*", b"W/last*"}, nosy.topics()
    assert not ada.has_seen(b"classified")


# ---- watch caches ----

PYTHON_CACHE = """
import sys, quoral
endpoint, server, public, secret, user = sys.argv[1:]
with quoral.Client(endpoint, 60, server_key=server, public_key=public, secret_key=secret) as client:
    if user: client.login(user, user)
    caches = client.prefix("/a/"), client.prefix("/a/x"), client.key("/a/x")  # overlapping subscriptions
    for line in sys.stdin: print("value", *{cache.wait(int(line), 60)["/a/x"].decode() for cache in caches}, flush=True)
"""


class PythonCache:
    def __init__(self, source, site, key, user):
        keys = [text.decode() for text in (site.keys.pair("server")[0], *site.keys.pair(key))]
        self.program = Program(sys.executable, "-c", PYTHON_CACHE, site.member.native, *keys, user,
                               PYTHONPATH=os.path.join(source, "client", "python", "src"))

    def expect(self, revision, value):
        self.program.say("%d\n" % revision)
        self.program.expect("^value %s$" % value.decode())

    def close(self):
        assert self.program.end() == 0


class LibraryCache:
    def __init__(self, path, site, key, user):
        self.library = library = ctypes.CDLL(path)
        for function in (library.quoral_client_new, library.quoral_client_login, library.quoral_cache_new):
            function.restype = ctypes.c_void_p
        library.quoral_cache_wait.restype = ctypes.c_bool
        options = ClientOptions(endpoints=site.member.native.encode(), timeout_ms=60000)
        options.server_key = site.keys.pair("server")[0]
        options.public_key, options.secret_key = site.keys.pair(key)
        self.client = ctypes.c_void_p(library.quoral_client_new(ctypes.byref(options), None))
        self.cache = ctypes.c_void_p()
        resources.defer(self.close)
        if user:
            result = ctypes.c_void_p(library.quoral_client_login(self.client, user.encode(), user.encode()))
            assert library.quoral_result_code(result) == 0
            library.quoral_result_destroy(ctypes.byref(result))
        self.cache = ctypes.c_void_p(library.quoral_cache_new(self.client, Bytes(b"/a/", 3), None))

    def expect(self, revision, _value):
        assert self.library.quoral_cache_wait(self.cache, ctypes.c_int64(revision), 60000)

    def close(self):
        self.library.quoral_cache_destroy(ctypes.byref(self.cache))
        self.library.quoral_client_destroy(ctypes.byref(self.client))


def expect_caches_follow(site, caches):
    for value in (b"one", b"large" * 4000, b"three"):
        revision = site.put(b"/a/x", value)
        for cache in caches:
            cache.expect(revision, value)
    revision = site.put(b"/other")  # only a progress notification, or the read after `closed`, reaches this revision
    for cache in caches:
        cache.expect(revision, b"three")


def check_caches(site, kinds):
    """Checks watch caches that use ada's key, and caches that use bob's key but log in as ada."""
    for key, user in (("ada", ""), ("bob", "ada")):
        caches = [kind(path, site, key, user) for kind, path in kinds]
        expect_caches_follow(site, caches)
        if key == "ada":  # until its subscription is active, a cache uses the request connection
            support.wait_until("a subscription is active", lambda: site.member.metric("quoral_native_marks_total"))
        before = site.published()
        expect_caches_follow(site, caches)
        assert site.published() > before or key != "ada"
        site.disable()
        expect_caches_follow(site, caches)
        site.enable()
        expect_caches_follow(site, caches)
        for cache in caches:
            cache.close()


def test_watch_caches_work_with_authentication(build, site):
    site.enable()
    check_caches(site, [(PythonCache, support.ROOT), (LibraryCache, build.library)])


@pytest.mark.hunt
@pytest.mark.parametrize("name", released.LIVE)
def test_released_watch_caches_work_with_authentication(site, name):
    version = released.version(name, "quoral")
    site.enable()
    check_caches(site, [(PythonCache, version.source), (LibraryCache, version.library)])
