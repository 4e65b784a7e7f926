"""The ZeroMQ ports of a member with --secret: one client's revocation, handshake or unknown key harms no other."""

import contextlib
import select
import signal
import socket
import struct

import pytest
import zmq

from harness import native_client as nc
from harness import resources, support, zmtp
from harness.client import rpc
from harness.secret_cluster import curve_keys
from harness.setups import SecretServer
from zeromq import crowd
from zeromq.native_member import KV
from zeromq.store import Store
from zeromq.subscribers import wait_for_history

UNAUTHENTICATED = 16
STRANGERS_MAX, METADATA_MAX = 1024, 4096  # messages/limits.h, net/zmtp/curve_server.h
BUDGET = 128 << 20
PUT = rpc.PutRequest(key=b"/app/k", value=b"v")


class Site:
    def __init__(self, new_cluster):
        self.cluster = new_cluster("--native-progress-interval=100ms", "--memory-budget-bytes=%d" % BUDGET, size=1,
                                   secret=True, make=SecretServer)
        self.member = self.cluster.members[0]
        self.store = Store(self.member)
        self.root = curve_keys(self.cluster.credentials("root"))
        wait_for_history(self.member, self.root)
        self.unknown = zmq.curve_keypair(), self.root[1]

    def create(self, user, *rights):
        return curve_keys(self.cluster.create(user, *rights))

    def one(self, kind, keys, **options):
        (client,) = crowd.connect(kind, 1, self.member, keys, **options)
        return client


@pytest.fixture
def site(new_cluster):
    return Site(new_cluster)


# ---- revocation ----

@pytest.mark.smoke
@pytest.mark.asan
@pytest.mark.tsan(tcp=True)
def test_bystanders_miss_nothing_while_others_lose_access(site):
    """These clients never reconnect, so they would notice even a short interruption."""
    keys = site.create("reader", "--read=/app/")
    bystander, watcher = site.one(crowd.Subscriber, keys), site.one(crowd.Session, keys)
    watcher.begin("etcdserverpb.Watch/Watch", rpc.WatchRequest(create_request={"key": PUT.key}), flags=0)
    watcher.receive()
    losses = (("credentials", "revoke", "a"), ("user", "revoke-role", "b", "b"), ("user", "delete", "c"))
    for puts, (user, command) in enumerate(zip("abc", losses), 1):
        loser = site.one(crowd.Subscriber, site.create(user, "--read=/app/"))
        for _ in range(20):  # subscribers that leave at once
            with contextlib.closing(crowd.Subscriber(site.member, keys)) as brief:
                brief.handshake()
        site.cluster.administer(*command)
        revision = site.store.put(PUT.key)
        assert loser.until(lambda one=loser: one.notices)
        assert bystander.until(lambda wanted=revision: bystander.revision >= wanted) and bystander.changes == puts
        assert rpc.WatchResponse.FromString(watcher.receive().body).events[0].kv.mod_revision == revision
        loser.command(b"PING", bytes(2))
        assert loser.until(lambda one=loser: one.commands) and loser.changes == 0 and loser.revision < revision


def test_a_lost_permission_ends_only_its_own_subscription(site):
    subscriber = site.one(crowd.Subscriber, site.create("app", "--read=/app/", "--read=/other/"))
    subscriber.command(b"SUBSCRIBE", b"W/other/*")
    assert subscriber.until(lambda: subscriber.states == 2)
    site.cluster.administer("role", "revoke-permission", "app", "/other/", "--prefix")
    site.store.put(b"/other/k")
    revision = site.store.put(b"/app/k")
    assert subscriber.until(lambda: subscriber.revision >= revision and subscriber.notices)
    assert (subscriber.states, subscriber.changes) == (2, 1)
    site.cluster.administer("role", "grant-permission", "app", "read", "/other/", "--prefix")
    assert subscriber.until(lambda: subscriber.states == 3)
    site.store.put(b"/other/k")
    assert subscriber.until(lambda: subscriber.changes == 2)


# ---- unknown keys ----

@pytest.mark.smoke
def test_an_unknown_key_is_told_why_it_gets_nothing(site):
    """It cannot claim a user in its metadata, which libzmq would pass on."""
    claim = zmtp.field(b"User-Id", b"root")
    session = site.one(crowd.Session, site.unknown, metadata=claim)
    for request in (PUT, rpc.PutRequest(key=b"/app/k", value=bytes(1000000))):
        assert session.call(KV + "Put", request).argument == UNAUTHENTICATED
    assert site.one(crowd.Subscriber, site.unknown, metadata=claim).notices


@pytest.mark.isolated
@pytest.mark.parametrize("kind", [crowd.Session, pytest.param(crowd.Subscriber, marks=pytest.mark.hunt)])
def test_unknown_keys_displace_only_each_other(many_sockets, site, kind):
    known = site.one(kind, site.root)
    strangers = crowd.connect(kind, STRANGERS_MAX + 2 * crowd.BATCH, site.member, site.unknown)
    everyone = [known, *strangers, site.one(kind, site.root)]
    for one in everyone:
        one.command(b"PING", bytes(2))
    answering = zmtp.read_all(everyone, lambda one: one.commands)
    assert answering == [known, *strangers[-STRANGERS_MAX:], everyone[-1]]


def flood_with_one_message(stranger, _):
    stranger.send_frames([(zmtp.MORE, bytes(100000))])


def flood_with_subscriptions(stranger, number):
    stranger.command(b"SUBSCRIBE", b"W/%d/%s*" % (number, b"k" * 4000))


def flood_with_calls(stranger, _):
    stranger.begin(KV + "Put", rpc.PutRequest(key=b"k", value=bytes(100000)))


@pytest.mark.asan
@pytest.mark.parametrize("kind, flood", [(crowd.Session, flood_with_one_message), (crowd.Session, flood_with_calls),
                                         (crowd.Subscriber, flood_with_subscriptions)])
def test_unknown_keys_share_a_small_budget(site, kind, flood):
    """The same requests do not get a known key disconnected."""
    def survives(client):
        for number in range(60 if kind is crowd.Session else 1500):  # 6 MB, and the budget is 4 MiB
            flood(client, number)
        client.send(b"")
        client.command(b"PING", bytes(2))
        return client.until(lambda: client.commands)

    modest = site.one(kind, site.unknown)
    assert not survives(site.one(kind, site.unknown))
    modest.command(b"PING", bytes(2))
    assert modest.until(lambda: modest.commands)
    assert kind is crowd.Subscriber or survives(site.one(kind, site.root))


# ---- handshakes ----

def welcomes_before_a_pong(site, session, count):
    """Makes `count` HELLOs and then a PING arrive at once. Returns how many WELCOMEs were sent before the PONG, or None
    if this machine was too slow for the handshake timeout."""
    with resources.scope(), select.epoll() as order:
        newcomers = [crowd.Session(site.member, site.root, holds_back=True) for _ in range(count)]
        if len(zmtp.read_all(newcomers, lambda one: one.is_greeted)) < count:
            return None
        site.member.pause()
        for one in newcomers:
            one.release()
        session.send(crowd.PING)
        for one in (session, *newcomers):
            order.register(one.socket, select.EPOLLIN | select.EPOLLONESHOT)
        site.member.process.send_signal(signal.SIGCONT)
        ready = []  # epoll reports sockets in the order in which they became readable
        while session.socket.fileno() not in ready:
            ready += [fd for fd, _ in order.poll()]
        assert session.receive().command == nc.PONG
        served = zmtp.read_all(newcomers, lambda one: one.is_served)
        return ready.index(session.socket.fileno()) if len(served) == count else None


@pytest.mark.isolated
def test_a_thousand_handshakes_do_not_delay_a_heartbeat(many_sockets, site):
    session = site.one(crowd.Session, site.root)
    while (count := welcomes_before_a_pong(site, session, 1000)) is None:
        pass
    assert count < 250


def answer_to(endpoint, data):
    """Returns all that the member sends before it closes the connection."""
    host, _, port = endpoint.removeprefix("tcp://").rpartition(":")
    answer = b""
    with socket.create_connection((host, int(port)), support.PATIENCE_S) as connection:
        connection.sendall(data)
        with contextlib.suppress(ConnectionResetError):
            while more := connection.recv(4096):
                answer += more
    return answer


@pytest.mark.smoke
@pytest.mark.asan
def test_no_downgrade_or_shortcut_gets_past_the_handshake(site):
    for endpoint, kind, number, request in ((site.member.native, b"DEALER", b"\5", crowd.HELLO),
                                            (site.member.publish, b"SUB", b"\2", b"\1W*")):
        ready = zmtp.frame(zmtp.COMMAND, b"\5READY" + zmtp.field(b"Socket-Type", kind))
        attempts = {
            "ZMTP 1.0": b"\1\0" + bytes([len(request) + 1]) + b"\0" + request + bytes(16),
            "ZMTP 2.0": b"\xff" + struct.pack(">Q", 1) + b"\x7f\1" + number + b"\0\0",
            "NULL": zmtp.greeting(b"NULL") + ready,
            "PLAIN": zmtp.greeting(b"PLAIN") + zmtp.frame(zmtp.COMMAND, b"\5HELLO\4root\0"),
            "READY without HELLO": zmtp.greeting(b"CURVE") + ready,
            "a message without HELLO": zmtp.greeting(b"CURVE"),
            "a huge HELLO": zmtp.greeting(b"CURVE") + struct.pack(">BQ", zmtp.COMMAND | zmtp.LONG, 1 << 20),
        }
        for name, data in attempts.items():
            assert len(answer_to(endpoint, data + zmtp.frame(0, request))) <= zmtp.GREETING_BYTES, name


@pytest.mark.asan
def test_tampering_closes_the_connection(site):
    def encoded_put(session):
        header = nc.HEADER.pack(b"QL", 1, nc.CALL, nc.END_FLAG, 1, 0, 0)
        return [session.encode(zmtp.MORE, header), session.encode(zmtp.MORE, (KV + "Put").encode()),
                session.encode(0, PUT.SerializeToString())]

    changes = {"repeated": lambda a, b, c: a + a + b + c, "reordered": lambda a, b, c: b + a + c,
               "deleted": lambda a, b, c: a + c, "changed": lambda a, b, c: a + b + c[:-1] + bytes([c[-1] ^ 1]),
               "unencrypted": lambda a, b, c: a + b + zmtp.frame(0, PUT.SerializeToString())}
    for name, change in changes.items():
        session = site.one(crowd.Session, site.root)
        session.write(change(*encoded_put(session)))
        assert not session.until(lambda one=session: one.messages), name
    assert site.store.get(PUT.key) is None

    session = crowd.Session(site.member, site.root)
    assert session.call(KV + "Put", PUT).argument == 0
    replay = zmtp.greeting(b"CURVE") + session.first_command + session.initiate
    assert b"\5READY" not in answer_to(site.member.native, replay)


def test_metadata_is_limited_and_must_name_a_compatible_socket(site):
    def is_accepted(kind, metadata=b""):
        connection = zmtp.Connection(site.member.native, kind, site.root, metadata=metadata)
        return connection.until(lambda: connection.is_ready)

    room = METADATA_MAX - len(zmtp.field(b"Socket-Type", b"DEALER") + zmtp.field(b"X", b""))
    assert is_accepted(b"DEALER", zmtp.field(b"X", bytes(room)))
    assert not is_accepted(b"DEALER", zmtp.field(b"X", bytes(room + 1)))
    assert not is_accepted(b"DEALER", zmtp.field(b"X", b"value")[:-1])
    assert not is_accepted(b"PUSH")


@pytest.mark.hunt
def test_a_handshake_that_stalls_at_any_byte_is_closed(site):
    hello = zmtp.Curve(site.root).hello()
    stalled = [crowd.Session(site.member, site.root, holds_back=True) for _ in range(len(hello) + 1)]
    for length, one in enumerate(stalled):
        one.write(one.first_command[:length])
    for one in stalled:
        while one.socket.recv(4096):
            pass
