"""The ./dev bench rows in which one member's disk is slow or stalled (docs/BENCHMARKS.md).

That member's data is on a loop device, and a control group limits its writes. Both need root.
"""

import contextlib
import os
import queue
import shutil
import tempfile
import threading
import time

import grpc
import pytest

from bench_fanout import Broken
from bench_workloads import workload_cluster
from harness import cluster, disks, resources

SLOW_IOPS = 20
PUT_RATE = 50
STALL_S, LEASE_TTL_S, KEEPALIVE_INTERVAL_S = 10, 5, 0.5
ROW = "slow disk of %s: puts through %s"
ROLES, WAYS = ("a follower", "the leader"), ("the others", "that member")
ROWS = [ROW % (role, way) for role in ROLES for way in WAYS]
STALL = "slow disk: a lease during a stall of %d s" % STALL_S

OWN_GOALS = {**{(ROW % (role, WAYS[0]), "p50"): ("<=", 10) for role in ROLES}, (STALL, "leases lost"): ("<=", 0)}


class SlowDisk:
    """A file system of its own for one member, whose writes can be limited."""

    def __init__(self, bench):
        directory = tempfile.mkdtemp(prefix="slow-disk-", dir=bench.scratch)
        resources.defer(shutil.rmtree, directory, ignore_errors=True)
        self.disk = disks.Disk(directory, "ext4")
        self.disk.mount()
        self.throttle = disks.Throttle(disks.device_of(self.disk.image))

    def place(self, server, name):
        server.data_dir = os.path.join(self.disk.mount_point, name)
        server.in_child.append(self.throttle.join)

    @contextlib.contextmanager
    def limited(self, **limit):
        self.throttle.limit(**limit)
        try:
            yield
        finally:
            self.throttle.limit()


def measure_puts(bench, disk):
    with workload_cluster(bench, "slow disk", prepare=lambda members: disk.place(members.members[-1], "m")) as members:
        *others, slow = members.members
        for role, leader in zip(ROLES, (others[0], slow)):
            for way, through in zip(WAYS, (others, [slow])):
                if not bench.wanted(ROW % (role, way)):
                    continue
                for member in members.members:  # a linearizable read waits until the member has caught up
                    members.call(member, "KV/Range", members.rpc.RangeRequest(key=b"k"))
                members.lead(leader)
                with disk.limited(iops=SLOW_IOPS):
                    got = members.run_load("put", "--keys", 1000, "--rate", PUT_RATE, "--inflight", 512,
                                           "--connections", 2, through=through)
                if members.leader() is not leader:
                    raise Broken("the leader has changed")
                bench.record(ROW % (role, way), p50=got["p50_us"] / 1e3, p99=got["p99_us"] / 1e3)


def measure_stall(bench, disk):
    """A single member's disk accepts no writes for twice the TTL of a lease, while a client keeps renewing it."""
    members = cluster.Cluster(bench.binaries[bench.system], os.path.dirname(disk.disk.image), size=1, timing=[])
    member, rpc = members.members[0], members.rpc
    disk.place(member, "single")
    members.start()
    written = threading.Event()

    def put(key, lease=0):
        members.call(member, "KV/Put", rpc.PutRequest(key=key, lease=lease))

    def put_during_stall():
        with contextlib.suppress(grpc.RpcError):  # it times out, but first makes the member wait for its disk
            put(b"other")
            written.set()

    members.call(member, "Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=1, TTL=LEASE_TTL_S))
    put(b"leased", lease=1)
    keepalives = queue.Queue()
    stream = members.channels[member.target].stream("etcdserverpb.Lease/LeaseKeepAlive")(iter(keepalives.get, None))
    writer = threading.Thread(target=put_during_stall)

    def renew_for(seconds):
        for _ in range(int(seconds / KEEPALIVE_INTERVAL_S)):
            keepalives.put(rpc.LeaseKeepAliveRequest(ID=1).SerializeToString())
            time.sleep(KEEPALIVE_INTERVAL_S)

    with disk.limited(bps=1):
        writer.start()
        renew_for(STALL_S)
        if written.is_set():
            raise Broken("the disk did not stall")
    renew_for(1)
    writer.join()
    put(b"other")  # any expiry that was proposed during the stall precedes this write
    found = rpc.RangeResponse.FromString(members.call(member, "KV/Range", rpc.RangeRequest(key=b"leased"))).count
    keepalives.put(None)
    stream.cancel()
    bench.record(STALL, **{"leases lost": 1 - found})


def run(bench):
    if not bench.wanted(*ROWS, STALL):
        return
    with resources.scope():
        try:
            disk = SlowDisk(bench)
        except pytest.skip.Exception as reason:
            print("    %-8s slow disk: skipped: %s" % (bench.system, reason), flush=True)
            return
        if bench.wanted(*ROWS):
            measure_puts(bench, disk)
        if bench.wanted(STALL):
            try:
                measure_stall(bench, disk)
            except Broken as error:
                bench.broken(STALL, error)
