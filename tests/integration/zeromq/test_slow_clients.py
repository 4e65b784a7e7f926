"""Slow links, and slow, paused and vanishing ZeroMQ clients, each open and secured."""

import signal
import subprocess
import time

import pytest
import zmq

from harness import native_client as nc
from harness import support
from harness.client import rpc
from harness.program import Program, python_program
from harness.support import PATIENCE_S, wait_until

MB = 1000000
PART_BYTES = 65536
TXN_KEYS = 100


def run(command):
    return subprocess.run(command.split(), check=True, stdout=subprocess.PIPE, text=True).stdout


class Member:
    """A single member and its clients."""

    def __init__(self, build, server):
        self.build, self.server = build, server

    @staticmethod
    def socket(kind, url, **options):
        socket = nc.new_socket(kind)
        for option, value in options.items():
            setattr(socket, option, value)
        socket.connect(url)
        return socket

    def session(self, **options):
        client = nc.Client(self.server.native, **options)
        client.hello()
        return client

    def put(self, items):
        client = self.session()
        for first in range(0, len(items), TXN_KEYS):
            puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value))
                    for key, value in items[first:first + TXN_KEYS]]
            client.finish(client.begin("etcdserverpb.KV/Txn", rpc.TxnRequest(success=puts).SerializeToString()))
        client.close()

    def program(self, language, *arguments):
        path = python_program("slow_client") if language == "python" else self.build.test_program("slow_client")
        return Program(path, self.server.native, *map(str, arguments))

    def connections(self, *endpoints):
        """How many connections the member has open, by default on both ZeroMQ ports."""
        ports = ["sport = :" + url.rpartition(":")[2] for url in endpoints or (self.server.native, self.server.publish)]
        return len(run("ss -Htn state established ( %s )" % " or ".join(ports)).splitlines())


@pytest.fixture
def member(build, setup):
    support.need_programs("ss")
    # The election timeout also sets the request timeout (25 s) and the lowest TTL (15 s).
    server = setup.member("--max-request-bytes=%d" % (12 * MB), "--election-timeout=10000")
    yield Member(build, server)
    assert server.alive()


def transfer(member, language, rate_mbit, upload_mb, others_mb, ttl_s, heartbeat_ms):
    """Over a slow link, a client uploads a value, then reads and caches it together with other data. Everything must
    arrive intact and in parts, and its service must stay registered. Returns how often the snapshot timed out."""
    for i in range(others_mb):
        member.put([(b"/big/%d" % i, (bytes(range(251)) * 4000)[:MB])])
    run("ip link set lo mtu 1500")
    run("tc qdisc add dev lo root tbf rate %dmbit burst 32k latency 50ms" % rate_mbit)
    program = member.program(language, "transfer", upload_mb * MB, others_mb + 1, ttl_s, heartbeat_ms)
    for step in ("put", "read", r"cached after (\d+) timeouts"):
        line = program.expect(step, 5 * PATIENCE_S)
    assert program.end() == 0
    # For each 64 KiB of the value: a PONG during the upload, and a PART in each of the two downloads.
    assert member.server.metric("quoral_native_messages_sent_total") >= 3 * (upload_mb * MB // PART_BYTES)
    return int(line[1])


@pytest.mark.parametrize("language", ["c", "python"])
@pytest.mark.ci_only("secured")
def test_large_values_cross_a_slow_link_in_parts(network, member, language):
    """No heartbeat or lease can expire here. test_native_parts.c and test_parts.py cover those in virtual time."""
    transfer(member, language, rate_mbit=20, upload_mb=2, others_mb=0, ttl_s=600, heartbeat_ms=nc.PATIENT_MS)


@pytest.mark.hunt
@pytest.mark.long
@pytest.mark.parametrize("language", ["c", "python"])
def test_long_transfers_do_not_starve_heartbeats_or_leases(network, member, language):
    """Each transfer takes at least 16 s, which outlasts three heartbeats, the TTL and a snapshot's timeout. The link is
    slow and the timers are long, so that a busy machine cannot make them expire."""
    assert transfer(member, language, rate_mbit=5, upload_mb=10, others_mb=1, ttl_s=15, heartbeat_ms=5000) == 0


@pytest.mark.ci_only("secured")
def test_a_plain_dealer_that_floods_is_slowed_and_gets_every_response(member):
    client = member.session()
    keys = [b"flood/%d" % (i % 3) for i in range(60)]
    puts = [client.begin("etcdserverpb.KV/Put", rpc.PutRequest(key=key, value=bytes(MB)).SerializeToString())
            for key in keys]
    for call in puts:
        client.finish(call)
    request = rpc.RangeRequest(key=b"flood/", range_end=b"flood0").SerializeToString()
    for i, call in enumerate([client.begin("etcdserverpb.KV/Range", request) for _ in range(12)]):
        assert [len(kv.value) for kv in rpc.RangeResponse.FromString(client.finish(call)).kvs] == [MB] * 3
        if i % 2:  # about once per quarter of the window
            client.send(nc.PING)


@pytest.mark.ci_only("secured")
def test_blocked_and_paused_clients_catch_up_after_a_restart(member):
    """The member restarts while the receive queues of blocked and paused clients are full. All of them catch up."""
    revisions = 60
    keys = revisions * TXN_KEYS  # more than the libraries queue
    blocked = [member.program(language, "block", revisions, keys) for language in ("c", "python")]
    paused = [member.program(language, "block", revisions, keys) for language in ("c", "python")]
    subscriber = member.socket(zmq.SUB, member.server.publish, rcvhwm=10, subscribe=b"W/config/*")
    if not subscriber.poll(PATIENCE_S * 1000):
        support.fail("the subscriber gets no state")
    for program in blocked + paused:
        program.expect("ready")
    for program in paused:
        program.signal(signal.SIGSTOP)
    member.put([(b"/config/%d" % i, b"x") for i in range(keys)])
    for program in blocked:
        program.expect("blocked")
    assert member.server.kill() == -signal.SIGKILL
    member.server.start()
    # With ZMTP heartbeats, one PING would now provoke the reset and the next one would abort the client. Nothing below
    # depends on this time: on a busy machine the test can miss that abort, but it cannot fail a correct client.
    time.sleep(2.5)
    for program in paused:
        program.signal(signal.SIGCONT)
    for program in blocked + paused:
        program.say("\n")
        if program.wait() != 0:
            support.fail("%s has exited with %d" % (program.name, program.process.returncode))
    member.put([(b"/config/last", b"x")])
    last = b"%d" % (revisions + 2)
    wait_until("the subscriber is up to date",
               lambda: any(subscriber.recv_multipart()[2] == last for _ in range(1000) if subscriber.poll(0)))
    subscriber.close()
    wait_until("all connections are closed", lambda: member.connections() == 0)


@pytest.mark.ci_only("secured")
def test_member_survives_resets_during_batches(member, scale):
    """Clients with ZMTP heartbeats send a batch and reset their connections without reading the responses."""
    body = rpc.PutRequest(key=b"a", value=b"b").SerializeToString()
    for _ in range(scale(2, hunt=20)):
        clients = [member.session(heartbeat_ivl=1, heartbeat_timeout=600000, sndhwm=0, rcvhwm=0) for _ in range(4)]
        member.server.process.send_signal(signal.SIGSTOP)  # so that each batch arrives at once, with PINGs inside
        for _ in range(1500):
            for client in clients:
                client.begin("etcdserverpb.KV/Put", body)
        for client in clients:
            client.close(bye=False)
        member.server.process.send_signal(signal.SIGCONT)
        wait_until("the connections are closed", lambda: member.connections() == 0)
    member.put([(b"a", b"c")])


@pytest.mark.ci_only("secured")
def test_reused_routing_id_inherits_no_session(member):
    """A client that takes over the routing id of a closed connection gets none of that session's responses."""
    victim = member.session(routing_id=b"victim")
    create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"secret"))
    victim.next_message(victim.begin("etcdserverpb.Watch/Watch", create.SerializeToString(), end=False))
    victim.close(bye=False)
    wait_until("the connection is closed", lambda: member.connections() == 0)
    successor = member.socket(zmq.DEALER, member.server.native, routing_id=b"victim", immediate=1)
    successor.poll(PATIENCE_S * 1000, zmq.POLLOUT)
    member.put([(b"other", b"")])
    member.put([(b"secret", b"the value")])
    member.put([(b"other", b"")])
    successor.send(nc.HEADER.pack(b"QL", 1, nc.HELLO, 0, 1, 0, 0))
    while successor.poll(PATIENCE_S * 1000):
        message = nc.Message(successor.recv_multipart())
        if message.command == nc.WELCOME:
            return
        if message.command != nc.ERROR:
            support.fail("the successor has received %r" % message.body)
    support.fail("the successor is not welcomed")


@pytest.mark.hunt
@pytest.mark.long
def test_connections_of_a_vanished_host_are_closed(network, member):
    """TCP gives up after 15 s on the request port, and after 60 s on the publish port."""
    support.need_programs("iptables")
    member.session()
    assert member.socket(zmq.SUB, member.server.publish, subscribe=b"W*").poll(PATIENCE_S * 1000)
    run("iptables -w -A INPUT -j DROP")
    wait_until("the request connection is closed", lambda: member.connections(member.server.native) == 0, interval=0.5)
    assert member.connections() == 1
    wait_until("the subscriber's connection is closed", lambda: member.connections() == 0, 60 + PATIENCE_S, 0.5)
