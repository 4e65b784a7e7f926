"""History is compacted automatically, and its disk space is reclaimed."""

import os
import time

import pytest

from harness import membership, support
from harness.client import Client, Ctl, rpc
from harness.cluster import CALM
from harness.support import wait_until

MB = 1000000
ONE_HOUR = "--auto-compaction-retention=1h"


def compacted(client):
    return client.call("Maintenance/HashKV", rpc.HashKVRequest()).compact_revision


@pytest.mark.smoke
def test_periodic_compaction_keeps_what_is_younger_than_the_retention(new_cluster):
    retention_s = 1
    cluster = new_cluster("--auto-compaction-retention=%ds" % retention_s, timing=CALM)
    clients = [Client(member) for member in cluster.members]
    sent, compactions = {}, set()  # revision -> when its put was sent; compacted revisions

    def has_compacted_twice():
        client, now = clients[len(sent) % len(clients)], time.monotonic()
        sent[client.put("key%d" % (len(sent) % 10))] = now
        revision = compacted(client)
        if revision in sent:
            assert time.monotonic() - sent[revision] >= retention_s
            compactions.add(revision)
        return len(compactions) >= 2

    wait_until("there have been two compactions", has_compacted_twice, interval=0.05)


@pytest.fixture
def old_history(build, new_cluster):
    """A stopped cluster whose history is three hours old, and the last revision of that history."""
    os.environ["LD_PRELOAD"] = build.test_program("libpast_clock.so")
    cluster = new_cluster(timing=CALM)
    del os.environ["LD_PRELOAD"]
    for member in cluster.members:
        member.wait_for_log("feature level has risen")  # earlier revisions have no time
    revisions = [membership.put(cluster, cluster.members[0], b"old") for _ in range(5)]
    for member in cluster.members:
        assert Client(member).range("old").header.revision == revisions[-1]
    for member in cluster.members:
        member.terminate()
    return cluster, revisions[-1]


def test_retention_period_continues_after_a_restart(old_history):
    """If the period began again, the first compaction would come after an hour."""
    cluster, last_old = old_history
    for member in cluster.members:
        member.extra.append(ONE_HOUR)
    client = Client(cluster.start().leader())
    wait_until("the old history is compacted", lambda: compacted(client) == last_old)


def test_retention_period_continues_with_a_new_leader(old_history):
    """Only the leader's retention counts, and at first the leader has none."""
    cluster, last_old = old_history
    leader = cluster.start().leader()
    successor = next(member for member in cluster.members if member is not leader)
    membership.kill(cluster, successor)
    successor.extra.append(ONE_HOUR)
    client = Client(successor.start())
    client.put("new")
    assert compacted(client) < last_old
    cluster.lead(successor)
    wait_until("the old history is compacted", lambda: compacted(client) == last_old)


def allocated_bytes(path):
    total = 0
    for root, _, names in os.walk(path):
        for name in names:
            try:
                total += os.stat(os.path.join(root, name)).st_blocks * 512
            except FileNotFoundError:
                pass  # the server has just removed it
    return total


def overwrite(client, count):
    """Writes large values to the same few keys. Returns the last revision."""
    return [client.put("key%d" % (i % 5), os.urandom(100000)) for i in range(count)][-1]


@pytest.mark.smoke
def test_directory_shrinks_after_a_compaction_without_further_writes(member, client):
    store = os.path.join(member.data_dir, "member", "store")
    revision = overwrite(client, 300)
    assert allocated_bytes(store) >= 25 * MB
    client.compact(revision)
    wait_until("the directory shrinks", lambda: allocated_bytes(store) < 3 * MB)
    wait_until("the metric shrinks", lambda: member.metric("etcd_mvcc_db_total_size_in_bytes") < 3 * MB)


@pytest.mark.smoke
def test_etcdctl_defragments_one_member_or_all(new_cluster):
    cluster = new_cluster(timing=CALM)
    member = cluster.members[0]
    assert cluster.call(member, "Maintenance/Defragment", rpc.DefragmentRequest()) == b"", "etcd sends no header"
    overwrite(Client(member), 20)
    version, _, program = support.reference()
    etcdctl = Ctl(program, member)
    one, every = [], ["--cluster"]
    if version.startswith("3.4"):  # docs/reference/compatibility.md gives this message and its remedy
        assert "RST_STREAM with error code: PROTOCOL_ERROR" in etcdctl.run("defrag", "--cluster").stderr
        etcdctl.command.remove("--endpoints=" + member.url)
        one, every = ["--endpoints=" + member.target], ["--endpoints=" + each.target for each in cluster.members]
    assert etcdctl("defrag", *one).count("Finished defragmenting etcd member") == 1
    assert etcdctl("defrag", *every).count("Finished defragmenting etcd member") == 3
    assert member.metric("etcd_disk_backend_defrag_duration_seconds_count") == 3
    assert member.metric("etcd_disk_defrag_inflight") == 0
