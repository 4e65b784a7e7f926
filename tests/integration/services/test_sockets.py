"""libquoral's followed sockets and workers (docs/guides/services.md), with real sockets on both sides."""

import itertools
import json
import os
import pathlib
import re
import signal
import socket
import subprocess

import pytest
import zmq
from zmq.utils.monitor import recv_monitor_message

from harness import manual, netns, resources, support
from harness.client import rpc
from harness.program import Program
from harness.support import wait_until
from services.test_pool import Caller
from services.test_recipes import Reader
from services.world import LONG_TTL_S, World

LOOPBACK = "bind=tcp://127.0.0.1:*"
# A drain that waits for this window fails the test, so every drain has to end because subscribers confirm it.
LONG_DRAIN = "drain_ms=600000"
CHECKS = 4  # CLIENT_FOLLOWER_CHECKS
_names = itertools.count()


class Service(World):
    """A service with a new name, and the programs around it."""

    def __init__(self, build, members):
        super().__init__(build, members)
        self.name = "sockets-%d" % next(_names)
        self.prefix = "/services/%s/" % self.name
        self.context = zmq.Context()
        self.context.linger = 0
        self.context.rcvtimeo = self.context.sndtimeo = support.PATIENCE_S * 1000
        resources.defer(self.context.destroy)

    def peer(self, role, kind, *settings):
        return self.run(self.test_program("socket_peer"), self.members.native, role, str(int(kind)), self.name,
                        *settings)

    def follower(self, kind, *settings):
        """Starts the service's only follower, and waits until draining instances would wait for it."""
        program = self.peer("follow", kind, *settings)
        wait_until("the follower has announced itself", lambda: self.keys("/subscribers/%s/" % self.name))
        return program

    def worker(self, role, kind, *settings):
        program = self.peer(role, kind, *settings, LOOPBACK, LONG_DRAIN, "ttl_s=%d" % LONG_TTL_S)
        program.instance = program.expect(r"^state registered (\S+)$")[1]
        (program.key,) = self.keys(self.prefix + program.instance)
        program.address = json.loads(program.key.value)["address"]
        return program

    def register(self, instance, address):
        self.put(self.prefix + instance, json.dumps({"address": address}))

    def expire(self, worker):
        self.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=worker.key.lease))


@pytest.fixture(scope="module")
def members(new_cluster):
    return new_cluster(size=1, zeromq=True)


@pytest.fixture
def service(build, members):
    return Service(build, members)


def received(*programs):
    return [int(number) for program in programs for number in re.findall(r"^got (\d+)\n", program.read(), re.M)]


def expect_new(program, pattern):
    program.seen = len(program.read())
    return program.expect(pattern)


def read_until(connection, word):
    seen = b""
    while word not in seen:
        seen += connection.recv(4096) or pytest.fail("the connection was closed")


def terminate(worker):
    worker.signal(signal.SIGTERM)
    assert worker.wait() == 0


def test_push_loses_nothing_in_a_rolling_restart_of_slow_workers(build, new_cluster, scale):
    """The workers are the bottleneck, so each drain finds full queues. CURVE and authentication are on throughout."""
    service = Service(build, new_cluster(size=1, secured=["/services/", "/subscribers/"]))
    public, secret = (key.decode() for key in zmq.curve_keypair())
    pusher = service.follower(zmq.PUSH, "server_key=" + public, "size=200000", "hwm=10", "linger_ms=60000")
    pusher.expect("^timed out: %s has no usable instance$" % service.name)
    workers = []
    for _ in range(scale(3, hunt=20)):
        workers.append(service.worker("work", zmq.PULL, "secret_key=" + secret, "hwm=2", "delay_ms=20"))
        for _ in range(15):
            workers[-1].expect("^got ")
        if len(workers) > 1:
            terminate(workers[-2])
    assert pusher.end() == 0
    sent = int(pusher.expect(r"^sent (\d+)$")[1])
    workers[-1].expect("^got %d$" % (sent - 1))
    assert sorted(received(*workers)) == list(range(sent))


def test_pull_receives_everything_from_workers_that_drain(service):
    puller = service.follower(zmq.PULL)
    expected = []
    for first in (0, 1000000):
        worker = service.worker("work", zmq.PUSH, "first=%d" % first, "delay_ms=2")
        puller.expect("^got %d$" % first)
        terminate(worker)
        expected += range(first, first + int(worker.expect(r"^sent (\d+)$")[1]))
        # CZMQ's handler would have stopped the worker's loop, so it gets the signal only at the end.
        worker.expect("^interrupted before 0$")
        wait_until("the last message has arrived", lambda: received(puller)[-1] == expected[-1])
    assert received(puller) == expected
    (announcement,) = service.keys("/subscribers/%s/" % service.name)
    assert puller.end() == 0
    service.wait_for_revocation(announcement.lease)  # a follower that has exited must not delay drains


@pytest.mark.parametrize("kind, settings", [(zmq.PULL, ["hwm=1", "delay_ms=1"]), (zmq.SUB, [])], ids=["pull", "sub"])
def test_unread_messages_outlive_their_instance(service, kind, settings):
    sender = service.context.socket(zmq.XPUB if kind == zmq.SUB else zmq.PUSH)
    sender.bind("tcp://127.0.0.1:*")
    closed = sender.get_monitor_socket(zmq.EVENT_DISCONNECTED)
    receiver = service.follower(kind, "paused=1", *settings)
    service.register("sender", sender.last_endpoint.decode())
    if kind == zmq.SUB:
        assert sender.recv() == b"\1"
    for number in range(200):
        sender.send_multipart([b"%d" % number, b"x" * 1000])
    receiver.seen = len(receiver.read())
    service.ctl("del", service.prefix + "sender")
    for _ in range(CHECKS + 3):
        receiver.expect("^updated$")
    receiver.say("read\n")
    recv_monitor_message(closed)
    assert receiver.end() == 0
    assert received(receiver) == list(range(200))


def test_push_follows_filter_and_zone_through_a_kill_and_a_cluster_restart(build, new_cluster):
    service = Service(build, new_cluster(size=1, zeromq=True))
    other_version = service.worker("work", zmq.PULL, "version=1", "zone=a")
    near = service.worker("work", zmq.PULL, "version=2", "zone=a")
    far = service.worker("work", zmq.PULL, "version=2", "zone=b")
    pusher = service.follower(zmq.PUSH, "version=2", "zone=a", "delay_ms=5")
    near.expect("^got ")
    (member,) = service.members.members
    member.stop()
    expect_new(near, "^got ")
    member.start()
    assert not received(far)
    near.signal(signal.SIGKILL)
    service.expire(near)
    far.expect("^got ")
    service.put(service.prefix + "bad", json.dumps({"address": "udp://\n", "metadata": {"version": "2", "zone": "b"}}))
    pusher.expect(r'^log cannot connect to an instance of \S+ at "udp://\?": it does not start with tcp:// or ipc://$')
    service.put(service.prefix + "bad", json.dumps({"address": other_version.address, "curve_key": "0" * 40,
                                                    "metadata": {"version": "2", "zone": "b"}}))
    pusher.expect("it is a secured worker; use a pool$")
    expect_new(far, "^got ")
    assert not received(other_version)


def test_serve_answers_everything_that_it_has_received(service):
    public, secret = zmq.curve_keypair()
    worker = service.worker("serve", zmq.REP, "secret_key=" + secret.decode())
    caller = service.context.socket(zmq.DEALER)
    caller.curve_serverkey = public
    caller.curve_publickey, caller.curve_secretkey = zmq.curve_keypair()
    caller.connect(worker.address)
    caller.send(b"no envelope")
    requests = [[b"hold"], [b""], *([b"%d" % i, b"", b"third"] for i in range(50))]
    for request in [*requests, [b"large"]]:
        caller.send_multipart([b"", *request])
    worker.expect("^holding$")
    worker.signal(signal.SIGTERM)
    worker.expect("^state draining")  # although the handler is busy
    worker.signal(signal.SIGINT)
    worker.expect("^state gone")
    worker.say("continue\n")
    assert worker.wait() == 0
    assert [caller.recv_multipart()[1:] for _ in requests] == requests
    assert caller.recv_multipart()[1:] == [b"large", bytes(16 << 20)]


@pytest.mark.parametrize("messages", [b"\1\0\0\1x" * 1100, b"\0\1x"], ids=["flood", "no-envelope"])
def test_serve_survives_a_caller_that_leaves_while_it_is_busy(service, messages):
    """The caller speaks raw ZMTP. In libzmq 4.3.4, it would abort a bounded queue, or make REP drop the next reply."""
    worker = service.worker("serve", zmq.REP)
    caller = service.context.socket(zmq.REQ)
    caller.connect(worker.address)
    caller.send(b"hold")
    worker.expect("^holding$")
    host, port = worker.address[len("tcp://"):].split(":")
    greeting = b"\xff" + bytes(8) + b"\x7f\3\1NULL" + bytes(48) + b"\4\x1c\5READY\x0bSocket-Type\0\0\0\6DEALER"
    with socket.create_connection((host, int(port)), support.PATIENCE_S) as leaving:
        leaving.sendall(greeting)
        read_until(leaving, b"READY")
        leaving.sendall(messages + b"\4\7\4PING\0\0")
        read_until(leaving, b"PONG")  # a full queue would not answer
        leaving.shutdown(socket.SHUT_WR)
        while leaving.recv(4096):
            pass
    worker.say("continue\n")
    assert caller.recv() == b"hold"
    for request in (b"1", b"2", b"3"):  # the first can overtake the other caller's message
        caller.send(request)
        assert caller.recv() == request


@pytest.mark.asan
def test_a_handler_error_replaces_the_reply_and_is_logged_for_a_plain_caller(service):
    worker = service.worker("serve", zmq.REP, "drain_ms=1")
    caller = service.context.socket(zmq.DEALER)
    caller.connect(worker.address)
    caller.send_multipart([b"", b"fail"])
    worker.expect(r"^log the handler of \S+ failed, so its plain caller gets no reply: as requested$")
    name = bytes([len(service.name)]) + service.name.encode()
    caller.send_multipart([b"QRP1\0\0\0\2abcd\xff\xff\xff\xff" + name, b"", b"fail"])
    header, *rest = caller.recv_multipart()
    assert (header[:6], header[8:], rest) == (b"QRP1\2\2", b"abcd", [b"", b"as requested"])  # FAILED and UNKNOWN
    terminate(worker)


def test_serve_exits_although_a_plain_caller_never_stops(service):
    worker = service.worker("serve", zmq.REP, "drain_ms=1", "concurrency=2")
    caller = service.context.socket(zmq.DEALER)
    caller.connect(worker.address)
    for _ in range(2):
        caller.send_multipart([b"", b"hold"])
        worker.expect("^holding$")
    worker.signal(signal.SIGTERM)
    wait_until("the worker gives up",
               lambda: caller.send_multipart([b"", b"x"]) or "stops with unread messages" in worker.read())
    worker.say("\n\n")
    assert worker.wait() == 0
    assert [caller.recv_multipart() for _ in range(2)] == [[b"", b"hold"]] * 2


def test_a_worker_probes_idle_connections(service):
    """The kernel closes the connection to a vanished host once its keepalive probes fail."""
    port = int(service.worker("serve", zmq.REP).address.rsplit(":", 1)[1])

    def has_keepalive_timer():
        rows = [line.split() for line in pathlib.Path("/proc/net/tcp").read_text(encoding="ascii").splitlines()]
        timers = [row[5].split(":") for row in rows if row[1].endswith(":%04X" % port)]
        return any(kind == "02" and int(ticks, 16) <= 10 * os.sysconf("SC_CLK_TCK") for kind, ticks in timers)

    with socket.create_connection(("127.0.0.1", port)):
        wait_until("the connection has a keepalive timer", has_keepalive_timer)


def test_a_third_signal_stops_a_worker_whose_handler_is_stuck(service):
    worker = service.worker("serve", zmq.REP)
    caller = service.context.socket(zmq.REQ)
    caller.connect(worker.address)
    caller.send(b"hold")
    for line in ("^holding$", "^state draining", "^state gone"):
        worker.expect(line)
        worker.signal(signal.SIGTERM)
    assert worker.wait() == -signal.SIGTERM


def test_worker_exits_although_a_caller_never_stops(service):
    worker = service.worker("work", zmq.PULL, "drain_ms=100", "delay_ms=5")
    sender = service.context.socket(zmq.PUSH)
    sender.sndhwm = 0
    sender.connect(worker.address)
    for _ in range(20000):
        sender.send_multipart([b"0", b""])
    worker.expect("^got ")
    terminate(worker)
    assert "stops with unread messages" in worker.read()
    worker.expect("^interrupted after 1$")


def test_no_signals_leaves_the_default_action(service):
    worker = service.worker("serve", zmq.REP, "no_signals=1")
    worker.signal(signal.SIGTERM)
    assert worker.wait() == -signal.SIGTERM


@pytest.mark.parametrize("arguments, message", [
    (("follow", zmq.DEALER), "use a pool"),
    (("follow", zmq.PUB), "only SUB, PULL and PUSH"),
    (("follow", zmq.SUB, "immediate=1"), "ZMQ_IMMEDIATE"),
    (("work", zmq.REQ, LOOPBACK), "must be REP, ROUTER"),
    (("serve", zmq.REP, "bind=inproc://a"), "bind does not start with"),
    (("serve", zmq.REP, "bind=tcp://127.0.0.1"), "cannot bind tcp://127.0.0.1: Invalid argument"),
    (("serve", zmq.REP, "bind=tcp://no..name:*"), "such as 127.0.0.1, not a host name"),
    (("serve", zmq.REP, LOOPBACK, "address=tcp://0.0.0.0:*"), "names no host"),
    (("serve", zmq.REP, LOOPBACK, "secret_key=short"), "40 characters"),
    (("serve", zmq.REP, LOOPBACK, "ttl_s=-1"), "ttl_s is -1"),
    (("serve", zmq.REP, LOOPBACK, "concurrency=1025"), "concurrency must be at most 1024"),
    (("work", zmq.REP, LOOPBACK, "concurrency=2"), "options of quoral_serve only"),
    (("work", zmq.REP, LOOPBACK, "secure=1"), "options of quoral_serve only"),
])
def test_invalid_arguments_are_explained(service, arguments, message):
    program = service.peer(*arguments)
    program.expect("^error .*" + re.escape(message))
    assert program.wait() == 1


def test_worker_finds_an_address_that_others_can_reach(network, build, directory):
    """The address is found without an answer from the cluster, so no member runs."""
    def address(endpoints, *settings):
        worker = Program(build.test_program("socket_peer"), endpoints, "serve", "0", "x", *settings)
        found = worker.expect(r"^log instance \S+ of x has the address (\S+)$")[1]
        with zmq.Context() as context, context.socket(zmq.REQ) as caller:
            caller.linger, caller.ipv6, caller.rcvtimeo = 0, "[" in found, support.PATIENCE_S * 1000
            caller.connect(found)
            caller.send(b"hello")
            assert caller.recv() == b"hello"
        return re.sub(r":\d+$", "", found)

    def ip(words):
        netns.Node.run_here("ip", *words.split())

    os.chdir(directory)
    assert address("127.0.0.1:2381") == "tcp://127.0.0.1"
    assert address("127.0.0.1:2381", "bind=ipc://socket") == "ipc://%s/socket" % os.getcwd()
    network.add_node()
    ip("link add name other type bridge")
    ip("address add 10.74.0.1/24 dev other")
    ip("link set other up")
    ip("route add default dev other metric 20")
    ip("route add default dev hub metric 10")
    assert address("ipc://member,127.0.0.1:2381") == "tcp://127.0.0.1"
    assert address("ipc://member,127.0.0.1:2381", "bind=tcp://*:*") == "tcp://" + netns.HUB
    own_socket = Program(build.test_program("socket_peer"), "127.0.0.1:2381", "work", "%d" % zmq.REP, "x")
    own_socket.expect("has the address tcp://%s:" % netns.HUB)
    assert address("127.0.0.1:2381,10.74.0.1:2381") == "tcp://10.74.0.1"
    assert address("10.74.0.1:2381", LOOPBACK) == "tcp://127.0.0.1"
    assert address("10.74.0.1:2381", "address=tcp://localhost:*") == "tcp://localhost"
    if os.path.exists("/proc/net/if_inet6"):
        ip("address add fd00::1/64 dev lo nodad")
        assert address("[fd00::1]:2381") == "tcp://[fd00::1]"
        assert address("[fd00::1]:2381", "bind=tcp://0.0.0.0:*") == "tcp://" + netns.HUB


@pytest.mark.asan
def test_host_names_work_whichever_addresses_they_have(network, build, new_cluster, directory):
    """A socket binds only the IPv4 address of a name that has both kinds. Names come from a private /etc/hosts."""
    if not os.path.exists("/proc/net/if_inet6"):
        support.skip("the kernel has no IPv6")
    support.own_mounts()
    hosts = "::1 six.test both.test\n127.0.0.1 localhost both.test\n"
    for name, text in ("hosts", hosts), ("nsswitch.conf", "passwd: files\nhosts: files\n"):
        pathlib.Path(directory, name).write_text(text, encoding="ascii")
        subprocess.run(["mount", "--bind", os.path.join(directory, name), "/etc/" + name], check=True)
    service = Service(build, new_cluster(size=1, zeromq=True))
    pusher = service.follower(zmq.PUSH, "delay_ms=5")
    for name in "six", "both":
        service.worker("work", zmq.PULL, "bind=tcp://*:*", "address=tcp://%s.test:*" % name).expect("^got ")

    late = service.worker("work", zmq.PULL, "bind=tcp://[::1]:*", "address=tcp://late.test:*")
    pusher.expect(r'^log cannot connect .* "tcp://late.test:\d+": the host name does not resolve yet$')
    for port in 1, 2:  # one address is removed while it is unresolved, and one is left at the end
        service.register("unknown", "tcp://unknown.test:%d" % port)
        pusher.expect("unknown.test:%d" % port)
    pathlib.Path(directory, "hosts").write_text(hosts + "::1 late.test\n", encoding="ascii")
    late.expect("^got ")
    assert pusher.end() == 0

    service = Service(build, service.members)
    service.worker("serve", zmq.REP, "bind=tcp://*:*", "address=tcp://six.test:*")
    assert Caller(service, service.name).request("x") == "ok x"


@manual.sandboxed
def test_subscribers_follow_publishers_that_come_and_go(build):
    """The programs of the guide as they are printed, and their C versions."""
    support.need_programs("cc", "cmake", "pkg-config")
    manual.enter_sandbox()
    reader = Reader(build)
    reader.prepare("zeromq_programs.md", "Connect your own sockets")
    for source in pathlib.Path(support.ROOT, "client", "examples", "sockets").glob("*.c"):
        text = source.read_text(encoding="utf-8")
        manual.save(source.name, text)
        reader.run(re.search(r" (cc .*)", text)[1])
    subscribers = [reader.start(command) for command in ("python3 subscriber.py", "./subscriber")]
    reader.wait_for_keys("/subscribers/prices/", len(subscribers))
    for command, price in (("python3 publisher.py", "^apples 3$"), ("./publisher", "^pears 4$")):
        publisher = reader.start(command)
        for subscriber in subscribers:
            subscriber.expect(price)
        publisher.signal(signal.SIGTERM)
        assert publisher.wait() == 0
        assert not reader.keys("/services/prices/")
    subscribers[-1].signal(signal.SIGINT)
    assert subscribers[-1].wait() == 0


def test_follower_logs_that_it_has_no_usable_instance(service):
    service.follower(zmq.SUB).expect("^log the socket that follows %s is waiting for a usable instance$" % service.name)
