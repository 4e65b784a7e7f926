"""A pool loses a worker that is frozen or partitioned, but not one that is slow or has no heartbeats.

Each test runs the C pool and the Python pool at the same time, because it must wait for their heartbeat timeout.
"""

import os
import signal
import socket
import subprocess
import sys

import pytest
import zmq

from conditions.slow_link import SlowLink
from harness import support
from harness.netns import Node
from harness.program import PYTHON_PROGRAMS, Program
from harness.support import wait_until
from services.pool_programs import Launcher, Service
from services.world import World

LOST = "failed 14 1 quoral: outcome unknown: "
OLD_VERSION = "it speaks ZMTP 2.0"
# A silent worker is lost after at most one and a half timeouts.
QUICK_TIMEOUT_MS, QUICK_JOB_MS = 2000, 3500
DEFAULT_TIMEOUT_MS = 3000
LARGE = "#12000000"


@pytest.fixture(scope="module")
def launcher(build, new_cluster):
    return Launcher(World(build, new_cluster(size=1, zeromq=True)))


@pytest.fixture(scope="session")
def go_worker():
    support.need_go()
    source, program = os.path.join(support.HERE, "programs", "go"), os.path.join(support.scratch("go"), "worker")
    if subprocess.run(["go", "mod", "download"], cwd=source, check=False).returncode != 0:
        support.missing("Go cannot download go-zeromq/zmq4")
    subprocess.run(["go", "build", "-trimpath", "-buildvcs=false", "-o", program, "."], cwd=source, check=True)
    return program


def raw_worker(version):
    return sys.executable, os.path.join(PYTHON_PROGRAMS, "raw_worker.py"), version


class Pair:
    """A caller, and a worker of its own that prints its address."""

    def __init__(self, launcher, kind, command, **options):
        service, self.worker = Service(launcher, kind, None), Program(*command)
        self.address = self.worker.expect(r"^address (.*)\n")[1]
        service.register(self.address)
        self.caller = service.caller(**options)

    def output(self):
        return self.worker.read().splitlines()[1:]


def port_of(address):
    return int(address.rpartition(":")[2])


def new_pairs(launcher, command, **options):
    return [Pair(launcher, kind, command, **options) for kind in ("c", "python")]


def run_everywhere(pairs, job):
    for pair in pairs:
        pair.caller.send(job, idempotent=True)
    assert [pair.caller.receive() for pair in pairs] == [["ok " + job]] * len(pairs)


def assert_lost_after(pairs, fault):
    """The requests have no timeout and the workers no lease, so only the connection can show the fault."""
    for pair in pairs:
        pair.caller.send("sleep-3600000")
    for pair in pairs:
        pair.worker.expect("^started sleep-3600000\n")
        fault(pair)
    for pair in pairs:
        assert pair.caller.receive()[0].startswith(LOST)


def freeze(pair):
    pair.worker.signal(signal.SIGSTOP)


def partition(address):
    Node.run_here("iptables", "-A", "INPUT", "-p", "tcp", "--dport", str(port_of(address)), "-j", "DROP")


def check_long_job(pairs, job):
    run_everywhere(pairs, job)
    assert [pair.output() for pair in pairs] == [["started " + job]] * len(pairs)
    assert_lost_after(pairs, freeze)


@pytest.mark.asan
def test_a_worker_without_heartbeats_finishes_a_long_job_and_is_lost_when_frozen(launcher):
    pairs = new_pairs(launcher, raw_worker("3.0"), heartbeat_timeout_ms=QUICK_TIMEOUT_MS)
    check_long_job(pairs, "sleep-%d" % QUICK_JOB_MS)


def test_a_frame_may_take_longer_than_the_heartbeat_timeout(launcher):
    job = "trickle-%d" % QUICK_JOB_MS
    pairs = new_pairs(launcher, raw_worker("3.1"), heartbeat_timeout_ms=QUICK_TIMEOUT_MS)
    run_everywhere(pairs, job)
    assert [pair.output() for pair in pairs] == [["started " + job]] * 2


@pytest.mark.asan
def test_a_silent_secured_worker_gets_more_time_only_for_a_large_request(launcher):
    """The pools with small requests have the longer heartbeat timeout, and still give up first."""
    server, own = ([key.decode() for key in zmq.curve_keypair()] for _ in range(2))
    service = Service(launcher, None, "c")
    worker, small, large = service.worker(secret_key=server[1]), [], []
    for service.caller_kind in ("c", "python"):
        for callers, timeout_ms in ((small, DEFAULT_TIMEOUT_MS + 500), (large, QUICK_TIMEOUT_MS)):
            callers.append(service.caller(server_key=server[0], public_key=own[0], secret_key=own[1],
                                          heartbeat_timeout_ms=timeout_ms))
    for caller in small + large:
        caller.reach(worker)
    worker.program.signal(signal.SIGSTOP)
    for caller in small + large:
        caller.send("small" if caller in small else "large #30000000")
    assert all(caller.receive()[0].startswith(LOST) for caller in small)
    worker.program.signal(signal.SIGCONT)
    assert [caller.receive() for caller in large] == [["ok large|#30000000"]] * 2


@pytest.mark.hunt
def test_every_kind_of_caller_logs_a_ready_worker_that_it_has_never_reached(build, new_cluster):
    cluster = new_cluster(size=1, zeromq=True, secret=True)
    service, credentials = Service(Launcher(World(build, cluster)), None, "c"), cluster.credentials("root")
    crashed, programs = service.worker(credentials=credentials, secure=1), []
    for service.caller_kind in ("c", "python"):
        caller = service.caller(credentials=credentials, log=1)
        caller.reach(crashed)
        programs.append(caller.program)
    crashed.program.signal(signal.SIGKILL)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address = "tcp://127.0.0.1:%d" % closed.getsockname()[1]
        service.register(address)
        empty = Service(service.launcher, None, None)
        empty.register(address)
        for words in (["call", empty.name, "x", "--command-timeout=1h"],
                      ["run", "--upstream", empty.name + "=ipc://@" + empty.name + str(os.getpid()), "--", "cat"]):
            programs.append(Program("sh", "-c", 'exec "$@" 2>&1', "sh", *service.world.ctl.command, "service", *words,
                                    **cluster.environment()))
        for program in programs:
            program.expect("for 30 s to reach the ready worker at '?%s.*QUORAL_WORKER_ADDRESS" % address)
    assert [program.read().count("QUORAL_WORKER_ADDRESS") for program in programs] == [1] * 4


@pytest.mark.asan
def test_a_zmtp_2_worker_is_refused_with_the_reason(launcher):
    for pair in new_pairs(launcher, raw_worker("2.0"), log=1):
        pair.caller.program.expect("cannot use the worker at %s: %s" % (pair.address, OLD_VERSION))
        wait_until("the pool has tried again", lambda: pair.output().count("closed") >= 3)
        result = pair.caller.request("hello", timeout_ms=50)
        assert result.startswith("failed 4 0 ") and OLD_VERSION in result
        assert pair.caller.program.read().count("cannot use the worker") == 1


@pytest.mark.hunt
@pytest.mark.parametrize("kind", ["REP", "ROUTER"])
def test_a_go_worker_finishes_a_five_second_job_and_is_lost_when_frozen(launcher, go_worker, kind):
    check_long_job(new_pairs(launcher, (go_worker, kind), heartbeat_timeout_ms=DEFAULT_TIMEOUT_MS), "sleep-5000")


@pytest.mark.hunt
def test_a_go_worker_may_stop_reading_during_a_long_job(launcher, go_worker):
    """The library queues ten requests. The others fill the TCP window."""
    pairs = new_pairs(launcher, (go_worker, "REP"), heartbeat_timeout_ms=DEFAULT_TIMEOUT_MS)
    for pair in pairs:
        pair.caller.send("sleep-8000", *["queued #4000000"] * 15)
    for pair in pairs:
        assert pair.caller.receive(16) == ["ok sleep-8000"] + ["ok queued|#4000000"] * 15


@pytest.mark.hunt
def test_a_partitioned_worker_without_heartbeats_is_lost(network, build, new_cluster):
    launcher = Launcher(World(build, new_cluster(size=1, zeromq=True)))
    pairs = new_pairs(launcher, raw_worker("3.0"), heartbeat_timeout_ms=DEFAULT_TIMEOUT_MS)
    assert_lost_after(pairs, lambda pair: partition(pair.address))


@pytest.mark.hunt
@pytest.mark.parametrize("is_secured", [True, False])
def test_a_slow_link_loses_no_worker_but_a_partition_does(network, build, new_cluster, is_secured):
    """The request and the reply each take about five seconds, and twice that while both pools share the link."""
    cluster = new_cluster(size=1, zeromq=True, secret=is_secured)
    launcher, link = Launcher(World(build, cluster)), SlowLink()
    options = {"credentials": cluster.credentials("root"), "secure": 1} if is_secured else {}
    started = []
    for kinds in (("c", "python"), ("python", "c")):
        service = Service(launcher, *kinds)
        worker = service.worker(**options)
        link.limit(port_of(worker.address()))
        started.append((service.caller(heartbeat_timeout_ms=DEFAULT_TIMEOUT_MS, **options), worker))
    for caller, _ in started:
        caller.send("large " + LARGE)
    for caller, worker in started:
        assert caller.receive() == ["ok large|" + LARGE]
        assert worker.started() == ["large"]
    link.assert_was_saturated()
    for caller, worker in started:
        caller.send("hold")
        worker.wait_for_start("hold")
        partition(worker.address())
    assert all(caller.receive()[0].startswith(LOST) for caller, _ in started)


@pytest.mark.hunt
def test_a_worker_delivers_its_last_reply_over_a_slow_link_after_the_drain_window(network, build, new_cluster):
    """The replies share the link, so they outlast both the window and the socket's linger time."""
    cluster = new_cluster(size=1, zeromq=True, secret=True)
    launcher, link = Launcher(World(build, cluster)), SlowLink()
    options = {"credentials": cluster.credentials("root"), "secure": 1}
    started = []
    for kinds in (("c", "python"), ("python", "c"), ("c", "asyncio")):
        service = Service(launcher, *kinds)
        worker = service.worker(drain=1, **options)
        started.append((service.caller(heartbeat_timeout_ms=5 * DEFAULT_TIMEOUT_MS, **options), worker))
    for caller, _ in started:
        caller.send("hold " + LARGE)
    for _, worker in started:
        worker.wait_for_start("hold")
        link.limit(port_of(worker.address()))
        worker.terminate()
    for _, worker in started:
        wait_until("the worker drains", lambda: worker.registration()["state"] == "draining")
        worker.release()
    assert [caller.receive() for caller, _ in started] == [["ok hold|" + LARGE]] * len(started)
    assert [worker.program.wait() for _, worker in started] == [0] * len(started)


@pytest.mark.hunt
def test_a_frozen_caller_does_not_keep_a_drained_worker_running(launcher):
    started = []
    for kind in ("c", "python"):
        service = Service(launcher, "c", kind)
        worker, caller = service.worker(drain=1), service.caller()
        caller.send("hold " + LARGE)
        worker.wait_for_start("hold")
        caller.program.signal(signal.SIGSTOP)
        worker.terminate()
        worker.release()
        started.append(worker)
    assert [worker.program.wait() for worker in started] == [0, 0]


@pytest.mark.hunt
def test_a_go_worker_moves_large_frames_over_a_slow_link(go_worker, network, build, new_cluster):
    launcher, link = Launcher(World(build, new_cluster(size=1, zeromq=True))), SlowLink()
    pairs = new_pairs(launcher, (go_worker, "REP"), heartbeat_timeout_ms=DEFAULT_TIMEOUT_MS)
    for pair in pairs:
        link.limit(port_of(pair.address))
        pair.caller.send("large " + LARGE)
    assert [pair.caller.receive() for pair in pairs] == [["ok large|" + LARGE]] * 2
    link.assert_was_saturated()
