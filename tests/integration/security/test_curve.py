"""CURVE between real members, with pyzmq and plain sockets as those who should not get in: a cluster elects, writes and
sends snapshots under CURVE; strangers, plain clients and old protocols are refused; keys come and go while it runs;
broken, duplicated and secret files among the allowed keys are skipped; who has no key is told so."""

import ctypes
import os
import re
import socket
import subprocess
import threading
import time

import pytest
import zmq
import zmq.utils.monitor

from harness import native_client, resources, support
from harness.cluster import CALM, Cluster
from harness.membership import change
from harness.native_client import monitor, new_socket
from harness.program import Program
from security.curve_keys import Bytes, ClientOptions, Keys

ALLOWED_S = support.PATIENCE_S  # for what the members notice: they look once a second
CATCHUP = 20


# ---- keys ----

def curve_cluster(build, directory):
    cluster = Cluster(build.server, directory, timing=CALM)
    keys = Keys(build.ctl, directory)
    for member in cluster.members:
        keys.make(member.label, member.peer_url)
        member.plain = list(member.extra)
        member.extra += keys.flags(member.label) + ["--snapshot-catchup-entries=%d" % CATCHUP, "--snapshot-count=200"]
    return cluster, keys


# ---- who should not get in ----

class Client:
    """A socket of pyzmq, and what becomes of its connection."""

    def __init__(self, member, keys=None, server_key=None, port=None, kind=zmq.DEALER):
        self.kind = kind
        self.socket = new_socket(kind)
        self.socket.immediate = 1
        if keys:
            self.socket.curve_publickey, self.socket.curve_secretkey = keys
            self.socket.curve_serverkey = server_key
        self.monitor = monitor(self.socket)
        self.socket.connect("tcp://127.0.0.1:%d" % (port or member.peer_port))

    def event(self, *wanted, seconds=ALLOWED_S):
        """The next event of these kinds and its value; fails when there is none in time."""
        end = time.monotonic() + seconds
        seen = []
        while time.monotonic() < end:
            if self.monitor.poll(100):
                message = zmq.utils.monitor.recv_monitor_message(self.monitor)
                if message["event"] in wanted:
                    return message["event"], message["value"]
                seen.append("%#x" % message["event"])
        support.fail("no event %s of a connection, but %s" % (" or ".join("%#x" % kind for kind in wanted), seen))
        return None

    def let_in(self):
        self.event(zmq.EVENT_HANDSHAKE_SUCCEEDED)

    def is_mute(self):
        """Nothing can be sent: no connection has been made."""
        if self.kind == zmq.SUB:
            return True
        try:
            self.socket.send(b"anybody there?", zmq.DONTWAIT)
        except zmq.Again:
            return True
        return False

    def refused(self, event, value):
        _, got = self.event(event)
        if got != value:
            support.fail("a connection was refused with %#x instead of %#x" % (got, value))
        self.end_mute()

    def refused_without_curve(self):
        """Both sides see in the other's first bytes that their mechanisms differ. The one that sees it first closes the
        connection, and then the other may see no more than that."""
        event, value = self.event(zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL, zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL)
        if event == zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL and value != MISMATCH:
            support.fail("a connection without CURVE was refused with %#x" % value)
        self.end_mute()

    def end_mute(self):
        if not self.is_mute():
            support.fail("a connection that was refused takes messages")
        self.close()

    def close(self):
        self.socket.disable_monitor()
        self.socket.close()


MISMATCH = 0x11000002  # ZMQ_PROTOCOL_ERROR_ZMTP_MECHANISM_MISMATCH
QUIET_S = 60  # members log the same again after that


# ---- what members say ----

def log_lines(member, text):
    """The log's lines with this message since the member's start."""
    return [entry for entry in member.log_entries(text) if entry["msg"] == text]


def wait_log(member, text, seconds=ALLOWED_S, **fields):
    def there():
        return any(all(e.get(k.replace("_", "-")) == v for k, v in fields.items()) for e in log_lines(member, text))

    Cluster.wait("%s logs \"%s\" %s" % (member.label, text, fields), there, seconds)


def wait_metric(member, name, value):
    Cluster.wait("%s of %s is %d" % (name, member.label, value), lambda: member.metric(name) == value, ALLOWED_S)


REFUSED = 'quoral_curve_connections_total{domain="peer",result="refused"}'
ALLOWED_KEYS = 'quoral_curve_allowed_keys{domain="peer"}'
SKIPPED = 'quoral_curve_skipped_files{domain="peer"}'
REVOKED = 'quoral_curve_revoked_keys_total{domain="peer"}'
FAILED = "quoral_peer_handshakes_failed_total"


# ---- load ----

class Load(threading.Thread):
    """Puts through one member, one after the other; every one must succeed."""

    def __init__(self, cluster, member):
        super().__init__(daemon=True)
        self.cluster, self.member = cluster, member
        self.calls = support.Calls(member.target)
        self.stopping = False
        self.done = 0
        self.error = None
        self.start()
        resources.defer(self.stop)

    def run(self):
        put = self.calls.unary("etcdserverpb.KV/Put")
        while not self.stopping:
            request = self.cluster.rpc.PutRequest(key=b"load%d" % (self.done % 100), value=b"x" * 100)
            try:
                put(request.SerializeToString(), timeout=ALLOWED_S)
            except Exception as error:  # pylint: disable=broad-except
                self.error = str(error)
                return
            self.done += 1
            time.sleep(0.005)

    def stop(self):
        self.stopping = True
        self.join(ALLOWED_S)
        self.calls.close()

    def end(self):
        self.stop()
        if self.error:
            support.fail("a put failed: " + self.error)


def put(cluster, member, count=1, size=10):
    for i in range(count):
        request = cluster.rpc.PutRequest(key=b"key%d" % (i % 50), value=os.urandom(size))
        cluster.call(member, "KV/Put", request)


def revision(cluster, member):
    return cluster.status(member).header.revision


def caught_up(cluster, member, leader):
    cluster.wait("%s has caught up" % member.label, lambda: revision(cluster, member) == revision(cluster, leader), 60)


def others(cluster, leader):
    return [m for m in cluster.members if m is not leader]


# ---- parts ----

def test_cluster_replicates_and_grows_under_curve(build, directory):
    """Elects, writes, replaces a leader, sends a snapshot; a new member joins once its key is there."""
    cluster, keys = curve_cluster(build, directory)
    cluster.start()
    leader = cluster.leader()
    follower = others(cluster, leader)[0]
    put(cluster, follower, 50)
    for member in others(cluster, leader):
        caught_up(cluster, member, leader)
    follower.kill()
    put(cluster, leader, CATCHUP * 10, 20000)
    follower.start()
    caught_up(cluster, follower, leader)
    follower.wait_for_log("installs a snapshot")
    leader.kill()
    left = cluster.leader()
    put(cluster, left, 10)
    leader.start()
    caught_up(cluster, leader, left)
    if any(m.metric(REFUSED) for m in cluster.members):
        support.fail("a member was refused")
    join(cluster, keys, left)


def join(cluster, keys, leader):
    rpc = cluster.rpc
    new = cluster.new_server("m3")
    keys.make("m3", new.peer_url, allow=False)
    change(cluster, "MemberAdd", rpc.MemberAddRequest(peerURLs=[new.peer_url], isLearner=True))
    initial = ",".join("%s=%s" % (m.label, m.peer_url) for m in cluster.members + [new])
    new.extra = cluster.flags(new, initial, "existing") + keys.flags("m3")
    new.start(wait=False)
    if new.process.wait(ALLOWED_S) != 1:
        support.fail("a member joined without an allowed key:\n" + new.tail())
    new.process = None
    if not any("the other side does not allow this key" in line for line in new.log_fatal()):
        support.fail("a joining member does not say that its key is refused:\n" + new.tail())
    keys.allow("m3")
    for member in cluster.members:
        wait_metric(member, ALLOWED_KEYS, 4)
    new.start()
    cluster.members.append(new)
    caught_up(cluster, new, leader)
    if not all(m.metric(REFUSED) for m in cluster.members[:3]):
        support.fail("not all members counted the one they refused")


def zmtp2_is_refused(member):
    """Protocols from before there were mechanisms: the connection is closed, nothing is accepted."""
    signature = b"\xff\0\0\0\0\0\0\0\1\x7f"
    for greeting in (signature + b"\1\5" + b"\0\0", b"\1\0" + b"\6\0hello"):  # ZMTP 2.0 as DEALER; ZMTP 1.0
        with socket.create_connection(("127.0.0.1", member.peer_port), timeout=ALLOWED_S) as connection:
            connection.sendall(greeting)
            try:
                while connection.recv(1000):
                    pass
            except ConnectionResetError:
                pass
            except socket.timeout:
                support.fail("an old protocol is not refused")


def connect_until_logged(connect, member, text):
    """The side that notices the mismatch first closes the connection, and the other side may not learn the reason."""
    Cluster.wait("%s logs %r" % (member.label, text),
                 lambda: connect().refused_without_curve() or log_lines(member, text), interval=0.1)


def test_peers_without_an_allowed_key_are_refused(build, directory):
    """Who has no allowed key gets in nowhere, and both sides say why. A plain member and one with CURVE find no way."""
    cluster, keys = curve_cluster(build, directory)
    cluster.start()
    leader = cluster.leader()
    member, other = others(cluster, leader)
    keys.make("stranger", allow=False)
    public = keys.public("stranger").decode()
    Client(member, keys.pair("stranger"), keys.public(member.label)).refused(zmq.EVENT_HANDSHAKE_FAILED_AUTH, 400)
    wait_log(member, "refused a connection", public_key=public, address="127.0.0.1", error="key is not allowed")
    if member.metric(REFUSED) == 0:  # there are more if it has come back before it was closed
        support.fail("a refused connection is not counted")
    failed = member.metric(FAILED)
    zmtp2_is_refused(member)
    wrong = Client(member, keys.pair(other.label), keys.public("stranger"))
    wrong.event(zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL)
    wait_log(member, "refused a connection that expected a different server key")
    wrong.close()
    begin = time.monotonic()
    for _ in range(20):
        Client(member).refused_without_curve()
    Cluster.wait("failed handshakes are counted", lambda: member.metric(FAILED) >= failed + 20, ALLOWED_S)
    connect_until_logged(lambda: Client(member), member, "refused a connection without CURVE")
    if len(log_lines(member, "refused a connection without CURVE")) > 1 + (time.monotonic() - begin) // QUIET_S:
        support.fail("the same is logged again and again")
    plain_member(cluster, member, other, leader)
    Client(member, keys.pair(other.label), keys.public(member.label)).let_in()


def plain_member(cluster, member, other, leader):
    """One member is started without CURVE: nobody hears it, all say so; with its key it is back."""
    flags = member.extra
    member.kill()
    member.extra = member.plain
    member.start(wait=False)
    wait_log(member, "the other side requires CURVE")
    wait_log(member, "refused a connection with CURVE: no CURVE key is configured for this port")
    wait_log(leader, "the other side does not use CURVE")
    wait_log(other, "refused a connection without CURVE")
    if metric_when_up(member, FAILED) == 0:
        support.fail("a plain member counts no failed handshakes")
    member.kill()
    member.extra = flags
    member.start()
    put(cluster, leader)
    caught_up(cluster, member, leader)


def metric_when_up(member, name):
    Cluster.wait(member.label + " shows its metrics", lambda: is_up(member))
    return member.metric(name)


def is_up(member):
    try:
        with socket.create_connection(("127.0.0.1", member.client_port), timeout=1):
            return True
    except OSError:
        return False


def test_peer_keys_are_added_revoked_and_rotated_under_load(build, directory):
    """Keys come and go under load: nobody else notices."""
    cluster, keys = curve_cluster(build, directory)
    cluster.start()
    leader = cluster.leader()
    term = cluster.status(leader).raftTerm
    member, _ = others(cluster, leader)
    load = Load(cluster, leader)
    keys.make("guest", allow=False)
    Client(leader, keys.pair("guest"), keys.public(leader.label)).refused(zmq.EVENT_HANDSHAKE_FAILED_AUTH, 400)
    keys.allow("guest")
    for other in cluster.members:
        wait_metric(other, ALLOWED_KEYS, 4)
    guest = Client(leader, keys.pair("guest"), keys.public(leader.label))
    guest.let_in()
    keys.revoke("guest")
    guest.event(zmq.EVENT_DISCONNECTED)
    guest.refused(zmq.EVENT_HANDSHAKE_FAILED_AUTH, 400)
    for other in cluster.members:
        wait_metric(other, REVOKED, 1)
    revoke_member(cluster, keys, member, leader)
    rotate_member(cluster, keys, member, leader)
    load.end()
    if cluster.status(leader).raftTerm != term:
        support.fail("changes of keys made an election: term %d, then %d" % (term, cluster.status(leader).raftTerm))
    for other in others(cluster, leader):
        caught_up(cluster, other, leader)


def revoke_member(cluster, keys, member, leader):
    """It hears nothing and is not heard; with its key back it catches up."""
    keys.revoke(member.label)
    wait_log(leader, "no allowed CURVE certificate has this peer URL: cannot connect", url=member.peer_url)
    wait_metric(leader, ALLOWED_KEYS, 2)
    wait_log(leader, "refused a connection", public_key=keys.public(member.label).decode())
    before = revision(cluster, leader)  # what was said earlier may still be on its way
    Cluster.wait("the others go on", lambda: revision(cluster, leader) > before + 100)
    if revision(cluster, member) > before:
        support.fail("a revoked member still hears of writes")
    keys.allow(member.label)
    Cluster.wait("the member catches up", lambda: revision(cluster, member) > before + 100)


def rotate_member(cluster, keys, member, leader):
    """A new pair beside the old one, then a restart with it, then the old one goes."""
    name = member.label + "-new"
    keys.make(name, member.peer_url)
    for other in cluster.members:
        wait_metric(other, ALLOWED_KEYS, 4)
    member.kill()
    member.extra += keys.flags(name)
    member.start()
    keys.revoke(member.label)
    for other in cluster.members:
        wait_metric(other, ALLOWED_KEYS, 3)
    before = revision(cluster, leader)
    Cluster.wait("the member with the new key keeps up", lambda: revision(cluster, member) > before + 50)


# ---- native clients ----

class Subscriber:
    """A SUB socket, and a thread of ZeroMQ's own that connects again."""

    def __init__(self, port, keys, server_key, subscription):
        self.socket = new_socket(zmq.SUB)
        self.socket.curve_publickey, self.socket.curve_secretkey = keys
        self.socket.curve_serverkey = server_key
        self.socket.subscribe(subscription)
        self.socket.connect("tcp://127.0.0.1:%d" % port)

    def next_value(self, seconds=ALLOWED_S):
        """The event's body."""
        if not self.socket.poll(seconds * 1000):
            support.fail("no event within %g s" % seconds)
        return self.socket.recv_multipart()[2]


class NativeSide:
    def __init__(self, build, directory):
        self.rpc, _ = support.load_messages()
        self.keys = Keys(build.ctl, directory)
        self.request_port, self.publish_port = support.free_ports(2)
        self.keys.make("server", allow=False)
        for name in ("alice", "bob"):
            self.keys.make(name)
        self.server_key = self.keys.public("server")
        self.server = support.Server(build.server, os.path.join(directory, "data"), [
            "--listen-native-urls=tcp://127.0.0.1:%d" % self.request_port,
            "--listen-publish-urls=tcp://127.0.0.1:%d" % self.publish_port] + self.keys.flags("server", "native"))
        self.server.start()

    def client(self, name):
        endpoint = "tcp://127.0.0.1:%d" % self.request_port
        client = native_client.Client(endpoint, curve=(self.keys.pair(name), self.server_key))
        client.socket.sndtimeo = ALLOWED_S * 1000  # a refused client cannot send
        return client

    def kind(self, port):
        return zmq.DEALER if port == self.request_port else zmq.SUB

    def knock(self, name, port):
        return Client(None, self.keys.pair(name), self.server_key, port, self.kind(port))

    def put(self, client, key, value):
        client.call("etcdserverpb.KV/Put", self.rpc.PutRequest(key=key, value=value))

    def get(self, client, key):
        answer = client.call("etcdserverpb.KV/Range", self.rpc.RangeRequest(key=key), self.rpc.RangeResponse)
        return answer.kvs[0].value if answer.kvs else None


@pytest.fixture
def side(build, directory):
    return NativeSide(build, directory)


def test_curve_subscriber_of_a_member_without_keys_is_refused(side):
    """The same server without keys: who subscribes with CURVE gets nowhere, and both sides say why."""
    server = side.server
    server.kill()
    server.extra = server.extra[:2]
    server.start()
    connect_until_logged(lambda: side.knock("alice", side.publish_port), server,
                         "refused a connection with CURVE: no CURVE key is configured for this port")
    wait_log(server, "refused a connection with CURVE: no CURVE key is configured for this port", address="127.0.0.1")
    Cluster.wait("the failure is counted", lambda: server.metric("quoral_native_handshakes_failed_total") >= 1)


def plain_changes(side, client):
    """For programs without a client they come through CURVE, too."""
    subscriber = Subscriber(side.publish_port, side.keys.pair("alice"), side.server_key, b"Wplain*")
    subscriber.socket.rcvtimeo = ALLOWED_S * 1000
    first = subscriber.socket.recv_multipart()
    side.put(client, b"plain", b"value")
    while len(frames := subscriber.socket.recv_multipart()) == len(first):
        pass
    if frames[4:] != [b"put", b"plain", b"value"]:
        support.fail("not a plain change: %s" % frames)
    subscriber.socket.close()


NATIVE_REFUSED = 'quoral_curve_connections_total{domain="native",result="refused"}'


@pytest.mark.smoke
def test_only_clients_with_an_allowed_key_are_served(side):
    keys, server = side.keys, side.server
    keys.make("stranger", allow=False)
    for port in (side.request_port, side.publish_port):
        Client(None, port=port, kind=side.kind(port)).refused_without_curve()
        side.knock("stranger", port).refused(zmq.EVENT_HANDSHAKE_FAILED_AUTH, 400)
    if server.metric(NATIVE_REFUSED) < 2:
        support.fail("refused clients are not counted")
    Cluster.wait("failed handshakes are counted",
                 lambda: server.metric("quoral_native_handshakes_failed_total") >= 2, ALLOWED_S)
    mixed = Client(None, (keys.public("alice"), keys.pair("stranger")[1]), side.server_key, side.request_port)
    wait_log(server, "refused a connection whose public key does not match its secret key", address="127.0.0.1")
    mixed.close()
    alice = side.client("alice")
    alice.hello()
    plain_changes(side, alice)


def test_only_the_revoked_client_is_disconnected(side):
    keys, server = side.keys, side.server
    alice, bob = side.client("alice"), side.client("bob")
    alice.hello()
    bob.hello()
    subscriber = Subscriber(side.publish_port, keys.pair("alice"), side.server_key, b"Ea")
    wait_metric(server, "quoral_native_registrations", 1)
    side.put(alice, b"a1", b"before")
    side.put(bob, b"b1", b"before")
    if b"before" not in subscriber.next_value():
        support.fail("another event than that of the put")
    bobs = side.knock("bob", side.publish_port)
    bobs.let_in()
    disconnections = [monitor(one.socket, zmq.EVENT_DISCONNECTED) for one in (alice, subscriber)]
    with bob.losing_connection():
        keys.revoke("bob")
    bobs.event(zmq.EVENT_DISCONNECTED)
    bobs.refused(zmq.EVENT_HANDSHAKE_FAILED_AUTH, 400)
    bob.patience_s, bob.socket.sndtimeo = 0.5, 500
    try:
        side.put(bob, b"b1", b"after")
        support.fail("who has a revoked key still writes")
    except (native_client.Lost, AssertionError, zmq.Again):
        pass
    side.put(alice, b"a1", b"after")
    assert b"after" in subscriber.next_value()
    assert not any(events.poll(0) for events in disconnections)
    if side.get(alice, b"b1") != b"before":
        support.fail("who has a revoked key has written")
    keys.allow("bob")
    Cluster.wait("the key is back", lambda: server.metric('quoral_curve_allowed_keys{domain="native"}') == 2)
    bob.close(bye=False)
    bob = side.client("bob")
    bob.hello()
    side.put(bob, b"b1", b"again")
    wait_metric(server, "quoral_native_clients", 2)  # no old sessions are left
    code, _ = server.terminate()
    if code != 0:
        support.fail("the server ended with %d" % code)


# ---- libquoral ----

class LibraryClient:
    """A client of libquoral.so."""

    def __init__(self, path, side, name=None, timeout_ms=500):
        self.library = ctypes.CDLL(path)
        self.library.quoral_client_new.restype = ctypes.c_void_p
        self.library.quoral_put.restype = ctypes.c_void_p
        self.library.quoral_put.argtypes = [ctypes.c_void_p, Bytes, Bytes, ctypes.c_void_p]
        self.library.quoral_result_text.restype = ctypes.c_char_p
        self.text = ""
        options = ClientOptions(endpoints=b"tcp://127.0.0.1:%d" % side.request_port, timeout_ms=timeout_ms)
        if name:
            options.server_key = side.server_key
            options.public_key, options.secret_key = side.keys.pair(name)
        self.handle = ctypes.c_void_p(self.library.quoral_client_new(ctypes.byref(options), None))
        if not self.handle:
            support.fail("libquoral takes no such options")
        resources.defer(self.close)

    def put(self):
        """Whether it was done."""
        result = ctypes.c_void_p(self.library.quoral_put(self.handle, Bytes(b"k", 1), Bytes(b"v", 1), None))
        done = self.library.quoral_result_code(result) == 0
        self.text = self.library.quoral_result_text(result).decode()
        self.library.quoral_result_destroy(ctypes.byref(result))
        return done

    def is_refused(self, why):
        """Not served, and told why. That takes a handshake, for which a busy machine may need longer than for the put."""
        return not self.put() and why in self.text

    def close(self):
        self.library.quoral_client_destroy(ctypes.byref(self.handle))


def test_libquoral_reports_why_it_is_refused(build, side):
    """The C library under CURVE: refused, let in once its key is there, refused again; each time it says why."""
    side.keys.make("carol", allow=False)
    alice = LibraryClient(build.library, side, "alice", timeout_ms=ALLOWED_S * 1000)
    carol, plain = LibraryClient(build.library, side, "carol"), LibraryClient(build.library, side)
    if not alice.put():
        support.fail("an allowed key is not served: " + alice.text)
    Cluster.wait("another key is refused", lambda: carol.is_refused("refuses this client's key"), ALLOWED_S)
    Cluster.wait("who has none is refused", lambda: plain.is_refused("CURVE handshake failed"), ALLOWED_S)
    side.keys.allow("carol")
    Cluster.wait("the new key is served", carol.put, ALLOWED_S)
    side.keys.revoke("carol")
    Cluster.wait("the revoked key is refused", lambda: carol.is_refused("refuses this client's key"), ALLOWED_S)
    if side.server.metric('quoral_curve_revoked_keys_total{domain="native"}') != 1:
        support.fail("a revoked key is not counted")
    assert alice.put(), alice.text


# ---- quoralctl service ----

class ServiceCtl:
    """`quoralctl service` as the holder of a key, by flags or by the environment."""

    def __init__(self, build, side):
        self.ctl, self.side = build.ctl, side

    def paths(self, name, server="server"):
        own = self.side.keys.own
        return {"endpoints": "tcp://127.0.0.1:%d" % self.side.request_port,
                "curve-secret-key": os.path.join(own, name + "_secret"), "curve-server-key": os.path.join(own, server)}

    def command(self, arguments, paths):
        return [self.ctl, "service", arguments[0]] + ["--native-%s=%s" % p for p in paths.items()] + list(arguments[1:])

    def run(self, paths, arguments, environment):
        return subprocess.run(self.command(arguments, paths), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                              env=dict(os.environ, **environment), check=False, timeout=120)

    def refuse(self, paths, error, *arguments):
        """Nobody lets it in, and it says why. That takes a handshake: a busy machine may need longer for it than the
        first time that the command has."""
        for seconds in (0.3, 2, 10, 60):
            done = self.run(paths, (arguments[0], "--command-timeout=%gs" % seconds) + arguments[1:], {})
            if done.returncode != 1 or error in done.stderr:
                break
        if done.returncode != 1 or error not in done.stderr:
            support.fail("service %s ended with %d and said: %s" % (" ".join(arguments), done.returncode, done.stderr))

    def output(self, paths, *arguments, code=0, error="", **environment):
        """What it prints; fails unless it ends with that code and says that."""
        done = self.run(paths, (arguments[0], "--command-timeout=%ds" % ALLOWED_S) + arguments[1:], environment)
        if done.returncode != code or error not in done.stderr or (not error and done.stderr):
            support.fail("service %s ended with %d and said: %s" % (" ".join(arguments), done.returncode, done.stderr))
        return done.stdout

    def start(self, paths, *arguments):
        """One that goes on; its output and what it says of errors come together."""
        command = ["sh", "-c", 'exec "$@" 2>&1', "sh"] + self.command(arguments, paths)
        return Program(*command)


def test_quoralctl_reports_invalid_key_files(build, side):
    """What is wrong with a file is said at once, whatever the command."""
    ctl, own = ServiceCtl(build, side), side.keys.own
    with open(os.path.join(own, "alice_secret"), encoding="ascii") as f:
        mixed = f.read().replace(side.keys.public("alice").decode(), side.keys.public("bob").decode())
    with open(os.path.join(own, "mixed_secret"), "w", encoding="ascii") as f:
        f.write(mixed)
    os.chmod(os.path.join(own, "mixed_secret"), 0o600)
    alice = ctl.paths("alice")
    cases = [
        (dict(alice, **{"curve-secret-key": os.path.join(own, "alice")}), "the file contains no secret key"),
        (dict(alice, **{"curve-server-key": os.path.join(own, "server_secret")}),
         "the file contains a secret key, but only a public key is expected"),
        (dict(alice, **{"curve-server-key": "/nowhere"}), "--native-curve-server-key: /nowhere: No such file"),
        (ctl.paths("mixed"), "the CURVE public key does not belong to the secret key"),
    ]
    for paths, text in cases:
        for arguments in (["list"], ["watch", "web"], ["drain", "web", "one"], ["deregister", "web", "one"],
                          ["register", "--name=web", "--addr=a"], ["run", "--name=web", "--addr=a", "--", "true"]):
            ctl.output(paths, *arguments, code=128, error=text)
    os.chmod(os.path.join(own, "bob_secret"), 0o644)
    ctl.output(ctl.paths("bob"), "list", error="is accessible to other users")
    os.chmod(os.path.join(own, "bob_secret"), 0o600)


def test_quoralctl_service_commands_under_curve(build, side):
    """Every command of `quoralctl service` under CURVE; who is refused is told why, also by what goes on for ever."""
    ctl = ServiceCtl(build, side)
    alice, carol = ctl.paths("alice"), ctl.paths("carol")
    side.keys.make("carol", allow=False)
    plain = {"endpoints": alice["endpoints"]}
    refused = "the server refuses this client's key"
    for arguments in (["list"], ["list", "web"], ["drain", "web", "one"], ["deregister", "web", "one"]):
        ctl.refuse(carol, refused, *arguments)
    ctl.refuse(plain, "CURVE handshake failed", "list")
    ctl.refuse(ctl.paths("alice", server="bob"), "CURVE handshake failed", "list")
    watch = ctl.start(alice, "watch", "web")
    watch.expect("^fresh at")
    late = ctl.start(carol, "register", "--name=web", "--addr=tcp://w:2", "--instance=late", "--ttl=600")
    late.expect("^not connected: .*" + refused)
    one = ctl.start(alice, "run", "--name=web", "--addr=tcp://w:1", "--instance=one", "--drain=0s",
                    "--", "sleep", "600")
    watch.expect("^added one")
    side.keys.allow("carol")
    watch.expect("^added late")
    variables = {"QUORALCTL_NATIVE_" + name.upper().replace("-", "_"): path for name, path in alice.items()}
    if ctl.output({}, "list", "web", **variables).split()[0] != "late":
        support.fail("the environment does not count")
    ctl.output(alice, "deregister", "web", "late")
    watch.expect("^removed late")
    ctl.output(alice, "drain", "web", "one")
    watch.expect("^removed one")
    one.wait()


def test_invalid_key_files_are_skipped(build, directory):
    """What is no certificate is named once, skipped, and harms nobody. Without the directory the keys stay."""
    cluster, keys = curve_cluster(build, directory)
    cluster.start()
    leader = cluster.leader()
    bad = os.path.join(keys.allowed, "bad-")
    with open(os.path.join(keys.own, "m1"), "rb") as f:
        good = f.read()
    keys.write("bad-empty", b"")
    keys.write("bad-garbage", os.urandom(5000))
    keys.write("bad-huge", b"#" * 100000)
    keys.write("bad-short", good.replace(b"public-key = \"", b"public-key = \"x"))
    keys.write("twice", good)
    keys.allow("m2_secret")
    os.mkfifo(bad + "fifo")
    os.mkdir(bad + "directory")
    os.symlink("nowhere", bad + "link")
    for member in cluster.members:
        wait_metric(member, SKIPPED, 9)
        wait_metric(member, ALLOWED_KEYS, 3)
        wait_log(member, "skipped a certificate file", file="twice", error="the file contains the same key as m1")
        wait_log(member, "skipped a certificate file", file="m2_secret",
                 error="the file contains a secret key; only public keys belong in this directory")
        wait_log(member, "skipped a certificate file", file="bad-empty", error="the file is empty")
    # The first of two with one key goes: the second counts, and nobody is revoked.
    keys.revoke("m1")
    for member in cluster.members:
        wait_metric(member, SKIPPED, 8)
        wait_metric(member, ALLOWED_KEYS, 3)
    put(cluster, leader, 5)
    os.rename(keys.allowed, keys.allowed + "-away")
    for member in cluster.members:
        wait_log(member, "cannot read the allowed keys: the previously loaded keys remain in effect")
    put(cluster, leader, 5)
    Client(leader, keys.pair("m2"), keys.public(leader.label)).let_in()
    # The members have scanned the directory several times by now.
    for member in cluster.members:
        if len(log_lines(member, "skipped a certificate file")) != 9:
            support.fail("each file should be named once:\n" + member.tail(30))
    os.rename(keys.allowed + "-away", keys.allowed)
    if any(m.metric(REVOKED) for m in cluster.members):
        support.fail("a key was revoked")
    follower = others(cluster, leader)[0]
    follower.kill()
    put(cluster, leader, 5)
    follower.start()  # with all the bad files there
    caught_up(cluster, follower, leader)


def test_invalid_keys_are_reported_at_startup(build, directory):
    """What is wrong with the keys of a member is said at its start."""
    keys = Keys(build.ctl, directory)
    keys.make("a")
    keys.make("b")
    own = os.path.join(keys.own, "a_secret")
    with open(own) as f:
        mixed = f.read().replace(keys.public("a").decode(), keys.public("b").decode())
    with open(os.path.join(keys.own, "mixed"), "w") as f:
        f.write(mixed)
    cases = [
        (["--peer-curve-secret-key=" + own],
         "--peer-curve-secret-key and --peer-curve-allowed-keys must be given together"),
        (["--peer-curve-allowed-keys=" + keys.allowed],
         "--peer-curve-secret-key and --peer-curve-allowed-keys must be given together"),
        (["--peer-curve-secret-key=/nowhere", "--peer-curve-allowed-keys=" + keys.allowed], "No such file"),
        (["--peer-curve-secret-key=" + own, "--peer-curve-allowed-keys=/nowhere"], "No such file"),
        (["--peer-curve-secret-key=" + os.path.join(keys.own, "a"), "--peer-curve-allowed-keys=" + keys.allowed],
         "the file contains no secret key"),
        (["--peer-curve-secret-key=" + os.path.join(keys.own, "mixed"), "--peer-curve-allowed-keys=" + keys.allowed],
         "the public key does not match the secret key"),
    ]
    for flags, text in cases:
        server = support.Server(build.server, os.path.join(directory, "data"), flags)
        server.start(wait=False)
        code = server.process.wait(ALLOWED_S)
        log = server.log_since_start().decode()
        if code != 1 or text not in log:
            support.fail("%s ended with %d and said:\n%s" % (flags, code, log))
    again = subprocess.run([build.ctl, "keygen", os.path.join(keys.own, "a")], capture_output=True, text=True)
    if again.returncode != 1 or not re.search("File exists", again.stderr):
        support.fail("keygen overwrites a key: " + again.stderr)
