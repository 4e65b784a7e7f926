"""Unchanged ZeroMQ servers under `quoralctl service run --proxy`, called by a pool on a secured member."""

import concurrent.futures
import contextlib
import math
import os
import pathlib
import re
import signal
import socket
import sys

import pytest

from harness import support
from harness.setups import Setup
from harness.support import wait_until
from services.world import LONG_TTL_S, World

# A request's first frame is an expression, whose value is the list of the reply's frames, or None.
SERVER = """
import os, sys, threading, zmq
kind, address, setup = sys.argv[1:]
server, kept = zmq.Context().socket(getattr(zmq, kind)), []
exec(setup)
server.bind(address)
while kind in ("REP", "ROUTER"):
    envelope = [server.recv(), server.recv()] if kind == "ROUTER" else []
    job, *rest = server.recv_multipart()
    reply = eval(job)
    if reply is not None:
        server.send_multipart(envelope + reply)
threading.Event().wait()
"""


@pytest.fixture
def world(build, new_member, new_cluster):
    return World(build, Setup(True, new_member, new_cluster).cluster(size=1))


@pytest.fixture
def pool(world, quoral):
    with quoral.Client(world.members.native, support.PATIENCE_S) as client:
        yield client.pool("jobs", secure=True)


def free_address():
    return "tcp://127.0.0.1:%d" % support.free_ports(1)[0]


def start(world, kind, *flags, address=None, setup="", until=" registered$", source=SERVER, **environment):
    address = address or free_address()
    worker = world.service("run", "--name=jobs", "--proxy=" + address, "--ttl=%d" % LONG_TTL_S, "--drain=0s", *flags,
                           "--", sys.executable, "-uc", source, kind, address, setup,
                           QUORAL_WORKER_BIND="tcp://127.0.0.1:*", **environment)
    worker.expect(until)
    return worker


@pytest.mark.parametrize("kind, scheme", [("REP", "tcp"), ("ROUTER", "ipc")])
def test_frames_pass_unchanged_within_the_limits(world, pool, quoral, kind, scheme):
    worker = start(world, kind, address="ipc://%s/s" % support.scratch("ipc") if scheme == "ipc" else None)
    for frames in [b""], [b"", os.urandom(3 << 20), b"", b"a"], [b"a"] * 1000:
        assert pool.request([b"rest", *frames]) == frames
    for job in b"[b''] * 1025", b"[b'a', bytes(64 << 20)]":
        with pytest.raises(quoral.Error, match="larger than 64 MiB, or has more than 1024 frames"):
            pool.request(job)
    with pytest.raises(quoral.Error, match="--proxy"):
        pool.http("GET", "/a")
    assert pool.request(b"[b'alive']") == b"alive"
    assert "Warning" not in worker.read() and worker.read().count("--concurrency") == (kind == "ROUTER")


def test_a_router_gets_a_new_connection_for_each_request(world, pool, quoral):
    address = free_address()
    start(world, "ROUTER", address=address)
    repeat_reply = b"kept and server.send_multipart(kept[-1] + [b'again']) or kept.append(envelope) or envelope[:1]"
    names = {pool.request(repeat_reply) for _ in range(200)}
    assert len(names) == 200 and all(re.fullmatch(b"[!-~]{8}", name) for name in names)
    time_wait = "0100007F:%04X 06 " % int(address.split(":")[2])
    assert pathlib.Path("/proc/net/tcp").read_text("ascii").count(time_wait) < 150  # readiness checks add one a second
    with pytest.raises(quoral.Error, match="delimiter"):
        pool.request(b"server.send_multipart([envelope[0], b'bare'])")


def test_a_router_can_have_several_requests(world, pool):
    worker = start(world, "ROUTER", "--concurrency=3")
    job = b"kept.append(envelope + rest) or len(kept) == 3 and any(map(server.send_multipart, kept[::-1])) or None"
    tags = [b"a", b"b", b"c"]
    with concurrent.futures.ThreadPoolExecutor(3) as threads:
        assert list(threads.map(lambda tag: pool.request([job, tag])[0], tags)) == tags
    assert "--concurrency" not in worker.read()


# Unlike libzmq, it waits for the client's READY. It replies after a PONG, with the request's number on its connection.
STRICT_REP = r"""
import contextlib, itertools, socketserver, sys

class Handler(socketserver.StreamRequestHandler):
    def frame(self):
        return self.rfile.read(self.rfile.read(2)[1])

    def handle(self):
        with contextlib.suppress(IndexError, OSError):
            self.wfile.write((b"\xff" + bytes(8) + b"\x7f\3\1NULL").ljust(64, b"\0"))
            self.rfile.read(64)
            assert b"REQ" in self.frame()
            self.wfile.write(b"\4\x19\5READY\13Socket-Type\0\0\0\3REP")
            for number in itertools.count(1):
                assert [self.frame(), self.frame()] == [b"", b"job"]
                self.wfile.write(b"\1\0\4\10\4PING\0\0a")
                assert self.frame() == b"\4PONGa"
                self.wfile.write(bytes([0, 1, number]))

socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(("127.0.0.1", int(sys.argv[2].split(":")[2])), Handler).serve_forever()
"""


def test_a_connection_to_a_rep_is_reused_and_answers_pings(world, pool):
    start(world, "REP", source=STRICT_REP)
    wait_until("a connection is reused", lambda: pool.request(b"job") < pool.request(b"job"))


def make_overdue(worker, pool, quoral, job):
    def has_started():  # on a busy machine, the deadline can pass first
        with contextlib.suppress(quoral.Error):
            pool.request(b"print('started') or " + job, 0.3)
        return "started" in worker.read()

    wait_until("the job starts", has_started)
    worker.expect("did not reply in time.*--command-timeout.*--concurrency")


def test_an_overdue_job_of_a_router_frees_its_slot_despite_pings(world, pool, quoral):
    worker = start(world, "ROUTER", setup="server.heartbeat_ivl = 20; server.heartbeat_timeout = 600000")
    make_overdue(worker, pool, quoral, b"None")
    assert pool.request(b"[b'next']", 50) == b"next"  # a REP's job would block it for 60 s


@pytest.mark.hunt
def test_a_job_without_a_deadline_does_not_hold_a_router_forever(world, pool, quoral):
    start(world, "ROUTER")
    with pytest.raises(quoral.Error, match="did not reply in time"):
        pool.request(b"None", math.inf)
    assert pool.request(b"[b'next']") == b"next"


def test_an_overdue_job_of_a_rep_keeps_the_only_slot(world, pool, quoral):
    worker = start(world, "REP")
    make_overdue(worker, pool, quoral, b"[input().encode()]")
    with pytest.raises(quoral.Error):
        pool.request(b"print('queued') or [b'']", 0.5)
    worker.say("late\n")
    assert pool.request(b"[b'next']") == b"next"
    assert "queued" not in worker.read()


def test_a_job_outlasts_the_drain_and_a_crash_loses_the_worker(world, pool, quoral):
    worker = start(world, "REP")
    with concurrent.futures.ThreadPoolExecutor() as threads:
        slow = threads.submit(pool.request, b"print('busy') or [input().encode()]")
        worker.expect("busy")
        worker.signal(signal.SIGTERM)
        worker.expect(" gone$")
        worker.say("finished\n")
        assert slow.result() == b"finished" and worker.wait() == 128 + signal.SIGTERM
    worker = start(world, "REP")
    with pytest.raises(quoral.Error, match="was lost"):
        pool.request(b"os._exit(3)")
    assert worker.wait() == 3


def test_a_request_that_a_frozen_program_never_got_goes_to_another_worker(world, pool):
    start(world, "ROUTER")
    frozen = int(pool.request(b"[b'%d' % os.getpid()]"))
    with concurrent.futures.ThreadPoolExecutor() as threads, contextlib.ExitStack() as stack:
        os.kill(frozen, signal.SIGSTOP)
        stack.callback(os.kill, frozen, signal.SIGCONT)
        wait_until("the program has stopped", lambda: support.thread_states(frozen) == {"T"})
        waiting = threads.submit(pool.request, b"[kind.encode()]")
        start(world, "REP")
        assert waiting.result() == b"REP"


def test_another_type_or_mechanism_ends_the_command(world):
    for kind, setup, name in [("DEALER", "", "DEALER"), ("PULL", "", "PULL"), ("PUB", "", "PUB"),
                              ("REP", "server.plain_server = True", "PLAIN"),
                              ("REP", "server.curve_server = True", "CURVE")]:
        worker = start(world, kind, setup=setup, until="^Error: --proxy cannot use the program: .* %s, " % name)
        assert worker.wait() == 1 and " registered" not in worker.read()


def test_an_address_must_be_local_and_unused(world):
    start(world, "REP", address=free_address().replace("127.0.0.1", "*"), until="^Error: --proxy: .*loopback")
    folder = support.scratch("ipc")
    pathlib.Path(folder, "file").touch()
    start(world, "REP", address="ipc://%s/file" % folder, until="^Error: .*not a socket")
    with socket.socket(socket.AF_UNIX) as other:
        other.bind(folder + "/s")
        other.listen()
        start(world, "REP", address="ipc://%s/s" % folder, until="^Error: .*already listens")
    worker = start(world, "REP", address="ipc://%s/s" % folder, setup="input()", until="waiting for the program")
    start(world, "REP", address="ipc://%s/./s" % folder, until="^Error: .*uses that path")
    worker.say("\n")
    worker.expect(" registered$")


def test_a_secured_worker_warns_if_its_program_listens_on_all_interfaces(world):
    # This server runs its requests, so it is tied to the loopback device.
    everywhere = "server.bindtodevice = b'lo'; address = address.replace('127.0.0.1', '*')"
    for host in ["0.0.0.0"] + ["[::]"] * socket.has_dualstack_ipv6():
        address = free_address()
        worker = start(world, "REP", address=address, setup=everywhere + "; server.ipv6 = %d" % (host == "[::]"))
        assert worker.read().count("Warning: the program listens on %s:%s," % (host, address.split(":")[2])) == 1
    assert "listens on" not in start(world, "REP", setup=everywhere, QUORAL_SECURE_WORKERS="false").read()
