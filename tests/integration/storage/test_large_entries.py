"""Members with 256 MiB each apply very large deletes as one revision, with or without watchers, and keep running."""

import concurrent.futures
import itertools
import os
import queue
import subprocess

import pytest

from harness import membership, resources, support
from harness.client import Ctl, rpc
from harness.cluster import CALM
from harness.support import wait_until
from storage.common import LimitedServer

SLACK_MIB = 24  # extra memory that a member may retain after a delete, for LevelDB's write buffer
FIRST, END = b"/k/", b"/k0"
LEASE = 7
APPLY_S = 10 * support.PATIENCE_S
FLAGS = ["--max-txn-ops=2000", "--quota-backend-bytes=-1"]


def allocated_mib(member):
    with open("/proc/%d/status" % member.process.pid, encoding="ascii") as status:
        return next(int(line.split()[1]) >> 10 for line in status if line.startswith("RssAnon:"))


def key_at(number):
    return FIRST + b"%013d" % number


def fill(cluster, member, keys, value_bytes, lease):
    """Returns the revision after the last key."""
    if lease:
        cluster.call(member, "Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=lease, TTL=3600))
    value = os.urandom(value_bytes)
    # Concatenated messages merge, and copying one is much faster than building it.
    one = rpc.TxnRequest(success=[{"request_put": {"key": key_at(0), "value": value, "lease": lease}}])
    before, after = one.SerializeToString().split(key_at(0), 1)
    step = min(2000, 1000000 // value_bytes)
    for first in range(0, keys, step):
        txn = b"".join(before + key_at(number) + after for number in range(first, min(keys, first + step)))
        answer = cluster.call(member, "KV/Txn", rpc.TxnRequest.FromString(txn))
    return rpc.TxnResponse.FromString(answer).header.revision


def state_of(cluster, member):
    """The member's revision, and how many of the keys it has at that revision."""
    request = rpc.RangeRequest(key=FIRST, range_end=END, count_only=True, serializable=True)
    answer = rpc.RangeResponse.FromString(cluster.call(member, "KV/Range", request))
    return answer.header.revision, answer.count


def in_background(function, *arguments, cancel):
    """Returns a future. `cancel` must make the function return, in case the test fails early."""
    pool = concurrent.futures.ThreadPoolExecutor(1)
    resources.defer(pool.shutdown)
    resources.defer(cancel)
    return pool.submit(function, *arguments)


class Watcher:
    """Reads one revision's events, or the cancellation."""

    def __init__(self, member, **create):
        calls, requests = support.Calls(member.target), queue.Queue()
        resources.defer(requests.put, None)
        requests.put(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(**create)).SerializeToString())
        stream = calls.stream("etcdserverpb.Watch/Watch")(iter(requests.get, None))
        assert rpc.WatchResponse.FromString(next(stream)).created
        self.result = in_background(self.read, stream, cancel=calls.close)

    @staticmethod
    def read(stream):
        events, previous_bytes, revisions = 0, 0, set()
        for response in map(rpc.WatchResponse.FromString, stream):
            for event in response.events:
                previous_bytes += len(event.prev_kv.value)
                revisions.add(event.kv.mod_revision)
            events += len(response.events)
            if not response.fragment:
                return events, previous_bytes, revisions, response.cancel_reason
        raise AssertionError("the stream ended after %d events" % events)

    def expect(self, events, previous_bytes, revision):
        assert self.result.result(APPLY_S) == (events, previous_bytes, {revision}, "")

    def expect_canceled(self, revision):
        events, _, _, reason = self.result.result(APPLY_S)
        assert events == 0 and "revision %d are larger than --max-response-bytes" % revision in reason


def start_removal(build, member, lease, prev_kv):
    """Returns the process. Copying a response of 2 GB here would hold Python's interpreter lock for so long that the
    member could reset the watches for not reading."""
    words = ["lease", "revoke", "%x" % lease] if lease else ["del", FIRST, END, "--prev-kv=%s" % prev_kv]
    ctl = Ctl(build.ctl, member, flags=["--command-timeout=%ds" % APPLY_S, "--keepalive-timeout=%ds" % APPLY_S])
    return support.spawn([*ctl.command, *words], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)


def check_large_delete(build, cluster, keys, value_bytes, lease, watching):
    leader = cluster.leader()
    watched = cluster.members[-1]
    revision = fill(cluster, leader, keys, value_bytes, lease)
    before, after = (revision, keys), (revision + 1, 0)
    for member in cluster.members:
        wait_until("%s has all keys" % member.label, lambda: state_of(cluster, member) == before)
    memory_before = [allocated_mib(member) for member in cluster.members]
    unrelated = Watcher(watched, key=b"/elsewhere", prev_kv=True) if watching != "nothing" else None
    if watching == "range":
        whole = Watcher(watched, key=FIRST, range_end=END, prev_kv=True)
        fragments = Watcher(watched, key=FIRST, range_end=END, prev_kv=True, fragment=True)
        one = Watcher(watched, key=key_at(keys // 2), prev_kv=True)

    removal = start_removal(build, leader, lease, prev_kv=watching == "range")

    def is_applied(member):
        assert member.alive()
        state = state_of(cluster, member)
        assert state in (before, after), member.label + " shows part of the revision"
        return state == after

    wait_until("the keys are deleted", lambda: all([is_applied(m) for m in cluster.members]), APPLY_S, interval=0.05)
    _, error = removal.communicate()
    # Like etcdctl, quoralctl repeats a revocation that has timed out, and the repetition finds no lease.
    assert removal.returncode == 0 or "request timed out" in error or "requested lease not found" in error, error

    if watching == "range":
        whole.expect_canceled(revision + 1)
        fragments.expect(keys, keys * value_bytes, revision + 1)
        one.expect(1, value_bytes, revision + 1)
    membership.put(cluster, leader, b"/elsewhere")
    if unrelated:
        unrelated.expect(1, 0, revision + 2)
    for member, was in zip(cluster.members, memory_before):
        wait_until("%s is back at %d MiB" % (member.label, was), lambda: allocated_mib(member) <= was + SLACK_MIB)

    membership.kill(cluster, *cluster.members)
    cluster.start()
    for member in cluster.members:
        wait_until("%s has replayed the delete" % member.label,
                   lambda: state_of(cluster, member) == (revision + 2, 0), APPLY_S)


@pytest.fixture
def limited_cluster(new_cluster, directory):
    return lambda size: new_cluster(*FLAGS, directory=directory, size=size, timing=CALM, make=LimitedServer)


@pytest.mark.long
@pytest.mark.hunt
def test_deleting_300_mb_of_watched_values(build, limited_cluster):
    check_large_delete(build, limited_cluster(1), 3000, 100000, 0, "range")


@pytest.mark.long
def test_revoking_a_lease_with_300000_watched_keys(build, limited_cluster):
    check_large_delete(build, limited_cluster(1), 300000, 32, LEASE, "range")


@pytest.mark.hunt
@pytest.mark.long
def test_three_members_delete_2_gb_or_a_million_keys(build, limited_cluster, seed):
    """The nine cases are expensive, so the seed chooses one."""
    sizes = [(20000, 100000, 0), (1000000, 32, 0), (1000000, 32, LEASE)]
    cases = list(itertools.product(sizes, ["nothing", "unrelated", "range"]))
    size, watching = cases[seed % len(cases)]
    print("keys, value bytes, lease: %s; watching: %s" % (size, watching))
    check_large_delete(build, limited_cluster(3), *size, watching)
