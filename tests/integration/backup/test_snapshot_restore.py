"""quoralutl snapshot restore: from snapshots and data directories of etcd, and from Quoral's own snapshots."""

import os
import random
import shutil
import subprocess
import time
from pathlib import Path

import pytest

from harness import stores, support
from harness.client import Client, Ctl, rpc
from harness.cluster import CALM
from harness.stores import Both, History, quorald_from


@pytest.fixture
def etcd(directory):
    return stores.start_etcd(directory)


def snapshot_of(server, directory):
    return stores.save(server, os.path.join(directory, "backup.db"))


def refusal(build, source, directory, *flags):
    """Returns the error of a restore that must fail and leave nothing behind."""
    before = sorted(os.listdir(directory))
    done = stores.run(build.utl, "snapshot", "restore", source, "--data-dir", directory + "/none", *flags, code=1)
    assert sorted(os.listdir(directory)) == before
    return done.stderr


def assert_same_history(first, second, history):
    both = Both(first, second)
    both.ranges(history.readable)
    # etcd returns a cached, older hash for the compacted revision itself until it is restarted.
    both.hashes(history.random.sample(history.readable[1:], 20) + [history.revision])
    both.leases()
    for revision in [history.compacted + 1] + history.random.sample(history.readable[1:], 10):
        both.events(revision, history.revision)
    assert Client(second).put("next") == history.revision + 1


def test_snapshot_of_etcd_keeps_revisions_events_hashes_and_leases(build, etcd, directory, seed, scale):
    history = History(etcd, seed).fill(scale(1000, hunt=10000), 4)
    assert_same_history(etcd, quorald_from(build, snapshot_of(etcd, directory), directory, "restored"), history)


@pytest.mark.smoke
def test_own_snapshot_keeps_revisions_events_hashes_and_leases(build, member, ctl, directory, seed, scale):
    history = History(member, seed).fill(scale(300, hunt=2000), 2)
    ctl("snapshot", "save", directory + "/backup.db")
    assert_same_history(member, quorald_from(build, directory + "/backup.db", directory, "restored"), history)


def test_restore_to_an_earlier_revision(build, etcd, directory, seed):
    history = History(etcd, seed).fill(300, 1)
    snapshot = snapshot_of(etcd, directory)
    middle = (history.compacted + history.revision) // 2
    restored = quorald_from(build, snapshot, directory, "earlier", "--revision", str(middle))
    Both(etcd, restored).ranges(range(history.compacted, middle + 1))
    assert Client(restored).put("next") == middle + 1


def test_unavailable_revisions_are_refused(build, etcd, directory):
    client = Client(etcd)
    revisions = [client.put("key") for _ in range(4)]
    client.compact(revisions[2], physical=True)
    snapshot = snapshot_of(etcd, directory)
    assert "compacted" in refusal(build, snapshot, directory, "--revision", str(revisions[1]))
    assert "future" in refusal(build, snapshot, directory, "--revision", str(revisions[-1] + 1))


def test_bumped_revision_cancels_older_watches(build, etcd, directory, seed):
    history = History(etcd, seed).fill(300, 1)
    restored = quorald_from(build, snapshot_of(etcd, directory), directory, "bumped", "--bump-revision=1000000",
                            "--mark-compacted")
    bumped = history.revision + 1000000
    Both(etcd, restored).ranges([0])
    client = Client(restored)
    for revision in (history.revision + 1, bumped - 1):
        assert stores.events(client, revision, bumped) == ("canceled", bumped)
    assert client.put("next") == bumped + 1
    assert len(stores.events(client, bumped + 1, bumped + 1)) == 1


def test_damaged_snapshots_are_refused(build, etcd, directory, seed):
    History(etcd, seed).fill(100, 1)
    path = Path(snapshot_of(etcd, directory))
    content = path.read_bytes()

    def error_for(damaged, *flags):
        path.write_bytes(damaged)
        return refusal(build, str(path), directory, *flags)

    rng = random.Random(seed)
    for _ in range(10):
        flipped = bytearray(content)
        flipped[rng.randrange(len(flipped))] ^= 1 << rng.randrange(8)
        assert "expected sha256" in error_for(flipped)
    assert "snapshot missing hash but --skip-hash-check=false" in error_for(content[:-32])
    assert "is truncated after" in error_for(content[:8192], "--skip-hash-check")
    assert "invalid database" in error_for(b"some text", "--skip-hash-check")
    assert "invalid database" in error_for(b"", "--skip-hash-check")


def test_data_directory_is_restored_only_after_a_clean_stop(build, directory, seed):
    # Without periodic commits, the last writes before the kill are only in the write-ahead log.
    etcd = stores.start_etcd(directory, flags=["--backend-batch-interval=1h"])
    history = History(etcd, seed).fill(200, 1)
    assert "is in use" in refusal(build, etcd.data_dir, directory, "--timeout=100ms")
    etcd.terminate()
    restored = quorald_from(build, etcd.data_dir, directory, "restored")
    history.connect(etcd.start())
    Both(etcd, restored).ranges(history.readable)
    history.write(20)
    etcd.kill()
    assert "Start that etcd again" in refusal(build, etcd.data_dir, directory)


def test_users_move_from_etcd_and_back(build, directory):
    etcdctl = support.reference()[2]
    first = stores.start_etcd(directory, flags=["--bcrypt-cost=4"])
    for line in ("user add root:secret", "user add reader:word", "role add reads", "user grant-role reader reads",
                 "role grant-permission reads --prefix=true read /app/", "put /app/a b", "auth enable"):
        Ctl(etcdctl, first)(*line.split())

    def as_root(server, *words):
        return Ctl(etcdctl, server, flags=["--user=root:secret"])(*words)

    as_root(first, "snapshot", "save", directory + "/there.db")
    second = quorald_from(build, directory + "/there.db", directory, "quorald")
    as_root(second, "snapshot", "save", directory + "/back.db")
    third = stores.etcd_from(directory + "/back.db", directory)
    for question in ("user list", "user get reader", "role get reads", "get /app/a"):
        assert len({as_root(server, *question.split()) for server in (first, second, third)}) == 1, question


def test_killed_restore_is_complete_or_can_be_repeated(build, etcd, directory, seed, scale):
    history = History(etcd, seed).fill(scale(600, hunt=3000), 0)
    data_dir = os.path.join(directory, "killed")
    restore = [build.utl, "snapshot", "restore", snapshot_of(etcd, directory), "--data-dir", data_dir, *stores.IDENTITY]
    begin = time.monotonic()
    stores.run(*restore)
    took = time.monotonic() - begin  # only spreads the kills over the run; every outcome must be valid
    turns = scale(6, hunt=20)
    for turn in range(turns):
        shutil.rmtree(data_dir)
        process = support.spawn(restore, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        time.sleep(took * (turn + 1) / (turns - 1))
        process.kill()
        process.wait()
        if not os.path.exists(os.path.join(data_dir, "member")):
            stores.run(*restore)
        restored = support.Server(build.server, data_dir).start()
        Both(etcd, restored).ranges([history.revision, history.revision // 2])
        restored.stop()


def test_restored_members_form_a_cluster_that_others_can_join(build, etcd, new_cluster, directory, seed):
    history = History(etcd, seed).fill(200, 1)
    snapshot = snapshot_of(etcd, directory)
    # With the strict check, a member could join only after five seconds.
    cluster = new_cluster("--strict-reconfig-check=false", timing=CALM, start=False)
    for member in cluster.members:
        stores.run(build.utl, "snapshot", "restore", snapshot, "--data-dir", member.data_dir, *stores.identity(member))
    for member in cluster.start().members:
        Both(etcd, member).ranges(history.readable)

    newest = cluster.new_server("m3")
    cluster.call(cluster.leader(), "Cluster/MemberAdd", rpc.MemberAddRequest(peerURLs=[newest.peer_url]))
    cluster.members.append(newest)
    newest.extra += cluster.flags(newest, ",".join("%s=%s" % (m.label, m.peer_url) for m in cluster.members),
                                  "existing")
    newest.start()
    Client(cluster.members[0]).put("all")
    Both(etcd, newest).ranges(history.readable)
    Both(cluster.members[0], newest).hashes([0])
