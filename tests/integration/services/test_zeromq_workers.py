"""Unchanged ZeroMQ servers under `quoralctl service run --proxy`, called by a pool on a secured member."""

import concurrent.futures
import contextlib
import json
import math
import os
import pathlib
import re
import signal
import socket
import sys
import time

import pytest
import zmq

from harness import support
from harness.setups import Setup
from harness.support import wait_until
from services.world import LONG_TTL_S, World

REJECTED = 4  # a status of the pool protocol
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


def start(world, kind, *flags, name="jobs", address=None, setup="", until=" registered$", source=SERVER, **environment):
    address = address or free_address()
    worker = world.service("run", "--name=" + name, "--proxy=" + address, "--ttl=%d" % LONG_TTL_S, "--drain=0s",
                           *flags, "--", sys.executable, "-uc", source, kind, address, setup,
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
    assert pathlib.Path("/proc/net/tcp").read_text("ascii").count(time_wait) < 150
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


# It logs how each connection ends, and each PONG to the PINGs that it sends on its first one.
WATCHFUL_SERVER = r"""
import itertools, os, socket, sys, threading

def serve(peer, number):
    stream = peer.makefile("rb")
    try:
        peer.sendall((b"\xff" + bytes(8) + b"\x7f\3\1NULL").ljust(64, b"\0"))
        end = "closed" if stream.read(64) else "bare"
        peer.sendall(b"\4\x1c\5READY\13Socket-Type\0\0\0\6ROUTER")
        pings = 100 if number == 0 else 0
        while head := stream.read(2):
            body = stream.read(head[1])
            if not head[0] & 4:
                peer.sendall(head + body)
            elif pings:
                pings -= 1
                peer.sendall(b"\4\7\4PING\0\0")
            elif number == 0:
                os.write(1, b"all PINGs were answered\n")
    except OSError:
        end = "reset"
    os.write(1, b"connection %d: %s\n" % (number, end.encode()))

listener = socket.create_server(("127.0.0.1", int(sys.argv[2].split(":")[2])))
for number in itertools.count():
    threading.Thread(target=serve, args=(listener.accept()[0], number)).start()
"""


def test_the_probe_stays_connected_and_no_connection_is_reset(world, pool):
    # Like a server that waits for its connections when it stops, it needs more than SIGTERM.
    worker = start(world, "ROUTER", source="import signal; signal.signal(15, signal.SIG_IGN)" + WATCHFUL_SERVER)
    wait_until("the probe answers", lambda: "all PINGs were answered" in worker.read())
    for _ in range(3):
        assert pool.request(b"job") == b"job"
        worker.expect("^connection [1-9]")
    assert "connection 0" not in worker.read()
    worker.signal(signal.SIGTERM)
    worker.expect("^connection 0: closed")
    assert set(re.findall(r"^connection \d+: (.*)\n", worker.read(), re.M)) == {"closed"}


def test_no_connection_closes_while_the_program_gets_its_signal(world):
    """pyzmq overlooks a signal that comes together with another event, until the next request."""
    source = "import signal; signal.signal(15, signal.SIG_IGN)" + WATCHFUL_SERVER
    worker = start(world, "ROUTER", "--drain=1ms", source=source)
    began = time.monotonic()
    worker.signal(signal.SIGTERM)
    worker.expect("^connection 0: closed")
    assert time.monotonic() - began >= 1  # a slow machine only adds to this


def test_a_program_that_closes_its_port_but_keeps_the_probe_becomes_unready(world, pool):
    closing = "threading.Thread(target=lambda: input() or listener.shutdown(socket.SHUT_RD) or input()).start()\n"
    worker = start(world, "ROUTER", source=WATCHFUL_SERVER.replace("for number in", closing + "for number in"))
    worker.say("\n")
    worker.expect("^OSError")  # from accept
    waiting = pool.submit(b"[b'other']")
    worker.expect("waiting for the program to listen")
    start(world, "REP")
    assert waiting.result() == b"other"


@pytest.mark.parametrize("kind", ["REP", "ROUTER"])
def test_a_program_that_closes_its_socket_is_unready_until_it_binds_again(world, pool, kind):
    rebind = "server.close(0); input(); server = zmq.Context().socket(getattr(zmq, kind)); server.bind(address)"
    worker = start(world, kind, source=SERVER.replace("threading.Event().wait()", "").replace(
        "server.bind(address)", "server.bind(address); input(); " + rebind))
    worker.say("\n")
    worker.expect("waiting for the program to listen")
    worker.say("\n")
    assert pool.request(b"[b'again']") == b"again"


def test_a_router_that_ignores_a_request_while_others_wait_is_logged(world, pool, quoral):
    """After a slow job, the pool's window is 1, so the worker does not see the request that waits."""
    unwanted = start(world, "ROUTER", name="unwanted")
    worker = start(world, "ROUTER")
    assert pool.request(b"threading.Event().wait(0.1) or [b'slow']") == b"slow"
    with quoral.Client(world.members.native, support.PATIENCE_S) as client:
        other = client.pool("unwanted", secure=True)
        futures = [other.submit(b"print('ignored')", timeout=3600)]
        unwanted.expect("ignored")
        futures += [pool.submit(b"None", timeout=3600) for _ in range(2)]
        worker.expect("ROUTER socket has not answered a request for 10 s, while others wait.*raise --concurrency")
        assert "has not answered" not in unwanted.read()
        for future in futures:
            future.cancel()  # closing would wait for it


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
    assert "if it ignores some requests" in worker.read()
    assert pool.request(b"[b'next']", 50) == b"next"  # a REP's job would block it for 60 s


@pytest.mark.hunt
def test_a_canceled_job_without_a_deadline_does_not_hold_a_router_forever(world, pool):
    worker = start(world, "ROUTER")
    ignored = pool.submit(b"print('ignored')", math.inf)
    worker.expect("^ignored")
    assert ignored.cancel()
    assert pool.request(b"[b'next']", math.inf) == b"next"
    worker.expect("did not reply in time")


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
        worker.expect(" leaving$")
        worker.say("finished\n")
        assert slow.result() == b"finished" and worker.wait() == 128 + signal.SIGTERM
    worker = start(world, "REP")
    with pytest.raises(quoral.Error, match="was lost"):
        pool.request(b"os._exit(3)")
    assert worker.wait() == 3


@pytest.mark.parametrize("is_cluster_paused", [False, True])
def test_a_worker_hands_back_requests_for_a_while_after_its_program_has_exited(world, is_cluster_paused):
    """A pool sends until it has learned of the deregistration. This one never does."""
    worker, member = start(world, "REP", QUORAL_SECURE_WORKERS="false"), world.members.members[0]
    address = json.loads(world.keys("/services/jobs/")[0].value)["address"]
    request = [b"QRP1\0\0\0\x10\0\0\0\1\xff\xff\xff\xff\4jobs", b"", b"[b'%d' % os.getpid()]"]
    with zmq.Context() as context, context.socket(zmq.DEALER) as pool, contextlib.ExitStack() as stack:
        pool.linger, pool.rcvtimeo = 0, int(support.PATIENCE_S * 1000)
        pool.connect(address)
        pool.send_multipart(request)
        program = int(pool.recv_multipart()[2])
        events = stack.enter_context(pool.get_monitor_socket(zmq.EVENT_DISCONNECTED))
        if is_cluster_paused:
            member.pause()
            stack.callback(member.process.send_signal, signal.SIGCONT)
        killed = time.monotonic()
        os.kill(program, signal.SIGKILL)
        worker.expect(" (leaving|gone)$")
        pool.send_multipart(request)
        assert events.poll(pool.rcvtimeo) and time.monotonic() - killed >= 0.2
        # On a busy machine, this request can be too late.
        assert not pool.poll(0) or pool.recv_multipart()[0][4] == REJECTED
    assert worker.wait() == 128 + signal.SIGKILL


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
