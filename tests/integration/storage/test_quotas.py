"""A store at its quota, or on a full disk, refuses writes, loses nothing, and takes them again by itself.

    quotas.py --server build/release/quorald --hasty build/release/tests/integration/quorald_hasty [--rounds 50]

quorald_hasty differs in two numbers: its default quota is small, and its alarms end after two seconds with room.

cycles    three members under load, filled up to the quota and emptied, again and again
upgrade   data of a released version, larger than the default quota, goes on taking writes
disk      a member on a small file system; needs root
"""

import os
import re
import shutil
import subprocess
import time

import grpc

from harness import released
from harness import support
from harness.cluster import Cluster
from harness.load import Ledger, Load

RPC, _ = support.load_messages()
LARGE = (2000, 6000)  # bytes of a value
DEFAULT_QUOTA = 8 << 20  # of quorald_hasty
FILL_S = 120
CALM_S = 30  # two seconds, and what a busy machine adds
NO_SPACE = "etcdserver: mvcc: database space exceeded"


class Loads:
    """One load on each member, as Ledger wants to see them."""

    def __init__(self, servers, name, seed):
        self.loads = [Load(s.client_port, "%s%d" % (name, i), seed * 10 + i, writers=1, inflight=16, value_bytes=LARGE)
                      for i, s in enumerate(servers)]
        self.writers = [w for load in self.loads for w in load.writers]

    def run_until_refused(self, servers):
        """Each writer ends when it has been refused often enough."""
        for load in self.loads:
            load.start()
        end = time.monotonic() + FILL_S
        while any(load.running() for load in self.loads):
            if time.monotonic() > end:
                support.fail("the quota is not reached after %d s" % FILL_S)
            time.sleep(0.02)
        for writer, server in zip(self.writers, servers):
            if writer.error or not writer.refused:
                support.fail("%s ended a writer: %s\n%s" % (server.label, writer.error, server.tail()))


def put_error(calls, key=b"probe"):
    """None if the write is taken; else what its client is told."""
    try:
        calls.unary("etcdserverpb.KV/Put")(RPC.PutRequest(key=key, value=b"v").SerializeToString(), timeout=10)
        return None
    except grpc.RpcError as error:
        return error.details()


def status(calls):
    return RPC.StatusResponse.FromString(calls.unary("etcdserverpb.Maintenance/Status")(b"", timeout=10))


def hash_of(calls):
    answer = RPC.HashKVResponse.FromString(calls.unary("etcdserverpb.Maintenance/HashKV")(b"", timeout=30))
    return answer.hash_revision, answer.hash


def take_writes_again(servers, ledger):
    """Without anybody's help. The probes are revisions of their own: the ledger learns of them."""
    for server in servers:
        calls = support.Calls(server.target)
        Cluster.wait("%s takes writes again" % server.label, lambda: put_error(calls) is None, CALM_S)
        answer = RPC.DeleteRangeResponse.FromString(
            calls.unary("etcdserverpb.KV/DeleteRange")(RPC.DeleteRangeRequest(key=b"probe").SerializeToString()))
        ledger.base = answer.header.revision
        calls.close()


def one_cycle(servers, ledger, number):
    loads = Loads(servers, "r%d." % number, number)
    loads.run_until_refused(servers)
    calls = [support.Calls(s.target) for s in servers]
    for c in calls:
        if put_error(c) != NO_SPACE:
            support.fail("a write after the alarm: %s instead of %s" % (put_error(c), NO_SPACE))
    errors = list(status(calls[0]).errors)
    if not any("alarm:NOSPACE" in e for e in errors):
        support.fail("status does not name the alarm: %s" % errors)
    ledger.check(servers[number % len(servers)].target, loads)  # reads go on
    ledger.tidy(servers[number % len(servers)].target)  # so do deletions and compactions
    take_writes_again(servers, ledger)
    Cluster.wait("all members are equal", lambda: len({hash_of(c) for c in calls}) == 1)
    for c in calls:
        c.close()


def cycles(options, directory):
    cluster = Cluster(options.hasty, directory)
    for member in cluster.members:
        member.extra.append("--quota-backend-bytes=%d" % (options.megabytes << 20))
    ledger = Ledger()
    try:
        cluster.start()
        cluster.leader()
        for member in cluster.members:
            Cluster.wait("quotas are in force", lambda: status_has_quota(member, options.megabytes << 20))
        for number in range(options.rounds):
            one_cycle(cluster.members, ledger, number)
        support.count("the quota reached and left %d times, %d acknowledged writes found" % (
            options.rounds, ledger.checked))
    finally:
        cluster.stop()


def status_has_quota(member, wanted):
    calls = support.Calls(member.target)
    quota = status(calls).dbSizeQuota
    calls.close()
    return quota == wanted


def fill_to(calls, megabytes):
    for i in range(megabytes):
        calls.unary("etcdserverpb.KV/Put")(
            RPC.PutRequest(key=b"big/%d" % i, value=os.urandom(1 << 20)).SerializeToString(), timeout=30)


def has_risen(server):
    """At the first start of the new version."""
    with open(server.log_path, "rb") as log:
        return re.search(rb'feature level has risen","from":[01],"to":[2-9]', log.read()) is not None


def upgrade(options, directory):
    """Without the flag there is no quota, however the cluster goes on; with the flag there is. Data of 0.3.0 and later
    have the default quota from their beginning."""
    for version in released.versions():
        if version.has_upkeep:
            continue
        server = support.Server(version.server, os.path.join(directory, version.name), label=version.name)
        calls = None
        try:
            server.start()
            calls = support.Calls(server.target)
            fill_to(calls, (DEFAULT_QUOTA >> 20) + 4)
            for binary, flags, quota, error in [(options.hasty, [], -1, None), (options.hasty, [], -1, None),
                                                (options.hasty, ["--quota-backend-bytes=1000000"], 1000000, NO_SPACE)]:
                calls.close()
                server.terminate()
                server.binary, server.extra = binary, flags
                server.start(timeout=60)
                calls = support.Calls(server.target)
                Cluster.wait("the level with alarms", lambda: has_risen(server))
                got = put_error(calls)
                if got != error or status(calls).dbSizeQuota != quota:
                    support.fail("data of %s with %s: a write is answered with %s, the quota is %d" % (
                        version.name, flags, got, status(calls).dbSizeQuota))
        finally:
            if calls:
                calls.close()
            server.stop()
    new = support.Server(options.hasty, os.path.join(directory, "new")).start()
    try:
        if not status_has_quota(new, DEFAULT_QUOTA):
            support.fail("a new data directory has no default quota")
    finally:
        new.stop()
    support.count("data of released versions larger than the default quota takes writes")


def disk(options, directory):
    """The member stays, refuses writes while its disk is as good as full, and takes them when there is room."""
    support.own_mounts()
    mount_point = os.path.join(directory, "small")
    os.mkdir(mount_point)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=400m", "tmpfs", mount_point], check=True)
    server = support.Server(options.hasty, os.path.join(mount_point, "data"), extra=["--quota-backend-bytes=-1"])
    server.log_path = os.path.join(directory, "disk.log")
    ballast = os.path.join(mount_point, "ballast")
    ledger = Ledger()
    try:
        server.start()
        for number in range(options.rounds):
            stat = os.statvfs(mount_point)
            with open(ballast, "wb") as f:
                os.posix_fallocate(f.fileno(), 0, max(stat.f_bavail * stat.f_frsize - (140 << 20), 4096))
            loads = Loads([server], "d%d." % number, number)
            loads.run_until_refused([server])
            # Not in the status: what the server itself gives back may end the alarm before anybody looks.
            Cluster.wait("the alarm says why", lambda: server.log_since_start().count(b"a disk is full") > number)
            ledger.check(server.target, loads)
            ledger.tidy(server.target)
            os.unlink(ballast)
            take_writes_again([server], ledger)
        if server.log_fatal():
            support.fail("a full disk was more than an alarm: %s" % server.log_fatal())
        support.count("a disk full %d times, %d acknowledged writes found" % (options.rounds, ledger.checked))
    finally:
        server.stop()
        subprocess.run(["umount", mount_point], check=False)


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--hasty", required=True, help="quorald_hasty")
    parser.add_argument("--rounds", type=int, default=4)
    parser.add_argument("--megabytes", type=int, default=8, help="the quota of cycles")
    parser.add_argument("--part", action="append", choices=["cycles", "upgrade", "disk"])
    options = support.parse(parser)
    options.hasty = os.path.abspath(options.hasty)
    for part in options.part or ["cycles", "upgrade", "disk"]:
        if part == "disk" and os.geteuid() != 0:
            print("disk: a file system of its own needs root", flush=True)
            continue
        directory = support.scratch("quotas", in_memory=True)
        try:
            {"cycles": cycles, "upgrade": upgrade, "disk": disk}[part](options, directory)
        finally:
            shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    main()
