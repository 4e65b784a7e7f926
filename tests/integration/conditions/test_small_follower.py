"""A member with 256 MiB follows a much larger leader through a flood of large puts, and catches up while it lasts."""

import concurrent.futures
import contextlib
import os
import signal
import threading
import time

import pytest

from conditions.deployment import TIGHT_MEMORY, Member
from conditions.slow_link import SlowLink
from harness import support
from harness.client import Client, rpc
from harness.cluster import CALM

pytestmark = [pytest.mark.hunt, pytest.mark.timeout(1200)]

WAIT_S = 300
WRITERS = 24
FLOOD_PUTS = 4000  # at most, which bounds the disk space
VALUE = os.urandom(1000000)
LINK_BYTES_PER_S = 10000000
SLOWING = "slowing writes until a member has caught up"


@contextlib.contextmanager
def flooding(leader, pause_s=0):
    stop, client = threading.Event(), Client(leader)

    def write(number):
        while not stop.wait(pause_s):
            assert client.put("flood/%d" % number, VALUE) < FLOOD_PUTS

    with concurrent.futures.ThreadPoolExecutor(WRITERS) as threads:
        writers = [threads.submit(write, number) for number in range(WRITERS)]
        try:
            yield
        finally:
            stop.set()
        for writer in writers:
            writer.result()


@pytest.fixture
def start(build, new_cluster):
    """Returns a function that starts a cluster, and returns it, its leader and its small member."""
    if build.sanitizers:
        pytest.skip("a sanitizer needs more memory than the limit allows")

    def run(role, timing=CALM):
        name = "m2" if role == "voter" else "replica"
        cluster = new_cluster(
            "--memory-budget-bytes=%d" % (12 << 30), "--quota-backend-bytes=%d" % (16 << 30), timing=timing,
            join=True, directory=support.scratch("small"),
            make=lambda binary, path, label: Member(binary, path, label, {TIGHT_MEMORY} if label == name else ()))
        if role == "replica":
            cluster.add(name, "--replica")
        cluster.lead(cluster.members[0])
        return cluster, cluster.members[0], cluster.members[-1]

    return run


def revision(member):
    assert member.alive(), member.tail()
    return int(member.metric("etcd_debugging_mvcc_current_revision"))


def wait_for_puts(member, count):
    goal = revision(member) + count
    support.wait_until("more puts are applied", lambda: revision(member) >= goal, WAIT_S, 0.2)


def assert_equal(leader, small):
    last = revision(leader)
    support.wait_until("the small member has caught up", lambda: revision(small) >= last, WAIT_S, 0.2)
    request = rpc.HashKVRequest(revision=last)
    assert len({Client(member).call("Maintenance/HashKV", request).hash for member in (leader, small)}) == 1
    small.memory.assert_applies_to(small.process.pid)


@pytest.mark.parametrize("role", ["voter", "replica"])
def test_it_survives_a_flood_and_a_pause(start, role):
    _, leader, small = start(role)
    with flooding(leader):
        wait_for_puts(small, 150)
        small.pause()
        wait_for_puts(leader, 300)
        small.process.send_signal(signal.SIGCONT)
        wait_for_puts(small, 400)
    assert_equal(leader, small)
    assert role == "voter" or not leader.log_entries(SLOWING)


@pytest.mark.usefixtures("network")
def test_a_replacement_behind_a_slow_link_is_promoted_during_a_flood(start):
    link = SlowLink(rate_mbit=LINK_BYTES_PER_S * 8 // 1000000)
    cluster, leader, small = start("voter", timing=["--heartbeat-interval=100", "--election-timeout=2000"])
    link.limit(small.peer_port)
    cluster.wipe(small)
    # At most 24 MB/s, beside the link's 10. A first snapshot slows no writes, so at full speed, the backlog would
    # depend on the machine, and could take longer than WAIT_S to cross the link.
    with flooding(leader, pause_s=1):
        wait_for_puts(leader, 20)
        began, first = time.monotonic(), revision(leader)
        small.start(wait=False)
        support.wait_until("it has joined", cluster.replicas, WAIT_S, 0.2)
        support.wait_until("it is promoted", lambda: not cluster.replicas(), WAIT_S, 0.2)
        written = (revision(leader) - first - WRITERS) * len(VALUE)  # each writer's last put may be in flight
        capacity = (time.monotonic() - began) * LINK_BYTES_PER_S
    assert leader.log_entries(SLOWING) or written <= capacity, "the flood exceeded the link, but was not slowed"
    assert_equal(leader, small)
