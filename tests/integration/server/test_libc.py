"""The libc functions that quorald replaces, its startup checks of libzmq, and thread placement (actors/runtime/libc).

programs/libc_spy.c counts a member's system calls, and can make libzmq bypass quorald's definitions.
"""

import collections
import os
import pathlib
import re
import socket
import struct
import subprocess
import tempfile

import pytest

from harness import resources, support
from harness.client import Client, rpc
from harness.cluster import CALM
from harness.support import wait_until

SWITCHED_OFF = "a speed-up is switched off"
Counts = collections.namedtuple("Counts", "getpids masks wakeups rechecks")


def spy_on(build, server, **variables):
    """Preloads libc_spy.c into the server from its next start on."""
    command = server.command
    settings = ["%s=%s" % pair for pair in dict(variables, LD_PRELOAD=build.test_program("liblibc_spy.so")).items()]
    server.command = lambda: ["env", *settings, *command()]


def read_counts(path):
    return Counts(*struct.unpack("4Q", path.read_bytes()))


def switched_off(server):
    return [entry["speed-up"] for entry in server.log_entries(SWITCHED_OFF)]


def private_listeners(server):
    """The abstract names of the server's listeners for the TLS relay."""
    inodes = set()
    for fd in pathlib.Path("/proc/%d/fd" % server.process.pid).iterdir():
        try:
            inodes.add(os.readlink(fd))
        except FileNotFoundError:
            pass
    rows = re.findall(r" 00010000 0001 01 +(\d+) @(quoral-private-\w+)", pathlib.Path("/proc/net/unix").read_text())
    return ["\0" + name for inode, name in rows if "socket:[%s]" % inode in inodes]


def check_other_process_is_refused(server, data=b""):
    names = private_listeners(server)
    assert len(names) >= 5  # one for incoming connections, and two for each other member
    for name in names:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(support.PATIENCE_S)
            try:
                connection.connect(name)
                connection.sendall(data)
                assert connection.recv(1) == b"", "libzmq sent its greeting"
            except ConnectionError:  # the member has just closed this listener
                pass


@pytest.mark.parametrize("flags", [(), ("--disable-speedups",)], ids=["speedups", "disabled"])
def test_secured_cluster_with_and_without_speedups(build, new_cluster, directory, flags):
    cluster = new_cluster(*flags, secured=["/app/"], timing=CALM, start=False)
    files = {member: pathlib.Path(directory, member.label) for member in cluster.members}
    for member, path in files.items():
        path.write_bytes(bytes(32))
        spy_on(build, member, SPY_COUNTS=path)
    leader = cluster.start().leader()
    follower = next(member for member in cluster.members if member is not leader)
    check_other_process_is_refused(leader)

    def put(member, value):
        cluster.call(member, "KV/Put", cluster.rpc.PutRequest(key=b"/app/k", value=value))

    before = read_counts(files[leader])
    for number in range(50):
        put(leader, b"%d" % number)
    after = read_counts(files[leader])
    during = Counts(*(new - old for new, old in zip(after, before)))
    assert switched_off(leader) == (["all"] if flags else [])
    assert (during.getpids > 0) == bool(flags), during
    assert (during.rechecks > during.wakeups / 3) == bool(flags), during
    assert (after.masks == 0) == bool(flags), after

    follower.terminate()
    put(leader, b"while down")
    follower.start()
    revision = cluster.status(leader).header.revision
    watch = support.spawn([build.ctl, "--credentials=" + cluster.credentials("app"), "--endpoints=" + follower.url,
                           "watch", "/app/k", "--rev=%d" % revision], stdout=subprocess.PIPE, text=True)
    put(follower, b"restarted")
    assert [watch.stdout.readline().strip() for _ in range(6)][2::3] == ["while down", "restarted"]


@pytest.mark.parametrize("peer_id", ["caller", "thread"])
def test_peer_tls_on_a_kernel_that_reports_wrong_process_ids(build, new_cluster, peer_id):
    cluster = new_cluster(secured=["/app/"], timing=CALM, start=False)
    for member in cluster.members:
        spy_on(build, member, SPY_PEER_ID=peer_id)
    leader = cluster.start().leader()
    assert not leader.log_entries("cannot check that")
    for data in (b"", bytes(16)):  # no token, and a wrong one
        check_other_process_is_refused(leader, data)
    follower = next(member for member in cluster.members if member is not leader)
    follower.terminate()
    follower.start()
    cluster.call(leader, "KV/Put", cluster.rpc.PutRequest(key=b"/app/k", value=b"v"))
    revision = cluster.status(leader).header.revision
    wait_until("the follower has caught up", lambda: cluster.status(follower).header.revision >= revision)


# ---- the startup checks ----

@pytest.mark.smoke
@pytest.mark.asan
@pytest.mark.tsan
def test_installed_libzmq_passes_the_checks(member):
    """A sanitizer's interceptors must not hide libzmq's calls from quorald's definitions."""
    assert not member.log_entries("cannot check that")
    assert switched_off(member) == []


@pytest.mark.parametrize("function", ["getpid", "poll"])
def test_speedup_that_libzmq_bypasses_is_switched_off(build, new_member, function):
    member = new_member(start=False)
    spy_on(build, member, SPY_BYPASS=function)
    client = Client(member.start())
    client.put("k", "v")
    assert client.get("k") == b"v"
    assert switched_off(member) == [function + " cache"]


def test_requirement_that_libzmq_bypasses_stops_the_start(build, new_cluster):
    member = new_cluster(size=1, secured=[], start=False).members[0]
    spy_on(build, member, SPY_BYPASS="accept4")
    assert member.start(wait=False).process.wait(support.PATIENCE_S) == 1
    [text] = member.log_fatal()
    assert "is not supported" in text and "write-ahead log" in text
    assert not os.path.exists(member.data_dir)


# ---- thread placement ----

@pytest.fixture
def cores():
    allowed = sorted(os.sched_getaffinity(0))
    if len(allowed) < 2:
        pytest.skip("needs two cores")
    return allowed


def check_threads_follow(member, allowed):
    """Waits until no thread is outside `allowed` and those that are never pinned have all of it, then defragments.

    A defragmentation starts new threads."""
    client = Client(member)

    def have_followed():
        client.put("k")  # an idle member does not run at all
        for task in pathlib.Path("/proc/%d/task" % member.process.pid).iterdir():
            try:
                name, mask = (task / "comm").read_text().strip(), os.sched_getaffinity(int(task.name))
            except (FileNotFoundError, ProcessLookupError):
                continue
            may_be_pinned = name not in ("quorald", "keeper", "backup", "upkeep", "ZMQbg/Reaper")
            if mask != set(allowed) and not (may_be_pinned and len(mask) == 1 and mask < set(allowed)):
                return False
        return True

    wait_until("all threads run on %s" % allowed, have_followed)
    client.call("Maintenance/Defragment", rpc.DefragmentRequest())
    assert have_followed()


def test_threads_follow_taskset(member, cores):
    for allowed in (cores[:1], cores[1:], cores):
        os.sched_setaffinity(member.process.pid, allowed)  # like `taskset -p`: only the main thread
        check_threads_follow(member, allowed)


def new_cpuset():
    """Creates a cgroup below this process's own, and returns its directory."""
    lines = pathlib.Path("/proc/self/cgroup").read_text().splitlines()
    paths = {controllers: path.lstrip("/") for _, controllers, path in (line.split(":", 2) for line in lines)}
    parent = pathlib.Path("/sys/fs/cgroup", *(("cpuset", paths["cpuset"]) if "cpuset" in paths else (paths[""],)))
    try:
        path = pathlib.Path(tempfile.mkdtemp(prefix="quoral-", dir=parent))
        resources.defer(path.rmdir)
        (path / "cpuset.mems").write_text((parent / "cpuset.mems").read_text())
    except OSError as error:
        pytest.skip("cannot create a cpuset: %s" % error)
    return path


def test_threads_follow_the_cpuset(new_member, cores):
    cpuset = new_cpuset()
    (cpuset / "cpuset.cpus").write_text(",".join(map(str, cores[:2])))
    member = new_member(start=False)
    command = member.command
    member.command = lambda: ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(cpuset / "cgroup.procs"), *command()]
    member.start()
    for allowed in (cores[:1], cores[-1:], cores):
        (cpuset / "cpuset.cpus").write_text(",".join(map(str, allowed)))
        check_threads_follow(member, allowed)
