"""`quorald recover` on one survivor ends a quorum loss and all locks, and uses no revision again."""

import itertools
import json
import os
import pathlib
import re
import shutil
import subprocess

import grpc
import pytest

from backup.test_quorald_restore import run
from harness import disks, membership, released, stores, support
from harness.client import Client, Ctl, rpc
from harness.cluster import BRISK
from harness.program import Program
from harness.secret_cluster import read_credentials
from security.test_curve import curve_cluster

LOCK_LEASE, SHARED_LEASE, DATA_LEASE = 0xa, 0xb, 0xc
KEYS = {b"lock/a": LOCK_LEASE, b"instance": SHARED_LEASE, b"other/a": DATA_LEASE, b"plain/0": 0,
        b"lock/b": SHARED_LEASE}


def take_locks(cluster):
    leader = cluster.leader()
    for lease in (LOCK_LEASE, SHARED_LEASE, DATA_LEASE):
        assert cluster.call(leader, "Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=lease, TTL=3600))
    for key, lease in KEYS.items():
        assert cluster.call(leader, "KV/Put", rpc.PutRequest(key=key, lease=lease))
    return leader


def check_only_locks_have_ended(cluster, member):
    def read():
        try:
            return cluster.call(member, "KV/Range", rpc.RangeRequest(key=b"a", range_end=b"z"))
        except grpc.RpcError:
            return None

    kvs = rpc.RangeResponse.FromString(support.wait_until("the member serves", read)).kvs
    assert [kv.key for kv in kvs] == [b"instance", b"other/a", b"plain/0"]
    answer = rpc.LeaseLeasesResponse.FromString(cluster.call(member, "Lease/LeaseLeases", rpc.LeaseLeasesRequest()))
    assert {lease.ID for lease in answer.leases} == {SHARED_LEASE, DATA_LEASE}


def log_of(member):
    return [path.read_bytes() for path in sorted(pathlib.Path(member.data_dir).glob("member/wal/*.wal"))]


def snapshots_in(directory):
    return sorted(str(path) for path in pathlib.Path(directory).glob("history*"))


def test_recovery_ends_locks_once_and_only_while_all_members_are_stopped(new_cluster):
    cluster = new_cluster(secret=True, join=True, timing=BRISK)
    survivor = take_locks(cluster)
    others = [member for member in cluster.members if member is not survivor]
    assert "stop the member first" in run(survivor, "recover", code=1)
    membership.kill(cluster, survivor)  # its log does not yet say that the last lock is committed
    before = log_of(survivor)
    assert "is running at" in run(survivor, "recover", code=1)
    assert log_of(survivor) == before

    membership.kill(cluster, *others)
    assert "holders and waiters: 2)" in run(survivor, "recover")
    assert "holders" not in run(survivor, "recover")
    assert len(snapshots_in(survivor.data_dir)) == 1
    survivor.start()
    assert "is running at" in run(others[0], "recover", code=1)
    for member in others:
        run(member, "reset")
        assert "is empty" in run(member, "recover", code=1)
        member.start()
    cluster.wait_for_voters("m0", "m1", "m2")
    for member in cluster.members:
        check_only_locks_have_ended(cluster, member)
    revisions = {cluster.status(member).header.revision for member in cluster.members}
    assert len(revisions) == 1 and min(revisions) > 1 << 32

    membership.kill(cluster, *cluster.members)
    run(others[0], "recover")  # its store has come from a snapshot
    check_only_locks_have_ended(cluster, others[0].start())
    assert cluster.status(others[0]).header.revision > min(revisions)


def test_no_revision_is_used_again_and_the_snapshot_undoes_a_mistake(member, ctl, directory):
    def put(value):
        return json.loads(ctl("put", "/app/key", value, "-w", "json"))["header"]["revision"]

    good = put("good")
    put("mistake")
    member.terminate()
    copy = shutil.copytree(member.data_dir, directory + "/copy")
    member.start()
    for _ in range(2):  # the second survivor lacks the first recovery too
        seen = put("lost")
        member.kill()
        shutil.rmtree(member.data_dir)
        shutil.copytree(copy, member.data_dir)
        snapshot = re.search(r"Saved the history to (\S+)\. ", run(member, "recover"))[1]
        member.start()
        assert put("new") > seen + 1
        assert "compacted" in ctl.run("watch", "/app/key", "--rev=%d" % (seen + 1)).stderr
    assert snapshots_in(member.data_dir) == [snapshot] and os.stat(snapshot).st_mode & 0o077 == 0
    assert ctl("log", "--prefix", "/app/", "--from", snapshot).count("PUT") == 2
    ctl("restore", "--prefix=/app/", "--from=" + snapshot, "--rev=%d" % good)
    assert ctl("get", "/app/key", "--print-value-only") == "good\n"


def test_a_revision_beyond_the_clock_is_raised_too(build, member, ctl, directory):
    ctl("snapshot", "save", directory + "/backup.db")
    member.kill()
    shutil.rmtree(member.data_dir)
    stores.run(build.utl, "snapshot", "restore", directory + "/backup.db", "--data-dir=" + member.data_dir,
               "--bump-revision=%d" % 10**16, "--mark-compacted")
    assert "Raised the revision to %d " % (10**16 + 1 + 10**9) in run(member, "recover")


@pytest.mark.isolated
@pytest.mark.parametrize("way", ["elsewhere", pytest.param("none", marks=pytest.mark.hunt)])
def test_the_history_stays_until_it_is_saved_or_given_up(build, directory, way):
    mount_point = disks.tmpfs(directory, 400 * disks.MIB)
    member = disks.server_on(mount_point, directory, build.server, []).start()
    for _ in range(3):
        Client(member).put("key", os.urandom(disks.MIB))
    member.kill()
    disks.add_ballast(mount_point, 101 * disks.MIB)  # a quarter of the disk is its reserve
    assert re.search(r"needs \d MiB more disk space.*--snapshot-dir", run(member, "recover", code=1))
    assert "`quorald recover` was interrupted" in run(member, code=1)
    assert "cannot write" in run(member, "recover", "--snapshot-dir", directory + "/missing", code=1)
    run(member, "recover", "--snapshot-dir=" + directory if way == "elsewhere" else "--no-snapshot")
    assert not snapshots_in(member.data_dir)
    ctl = Ctl(build.ctl, member.start())
    assert [ctl("log", "key", "--from", path).count("PUT") for path in snapshots_in(directory)] == (
        [3] if way == "elsewhere" else [])
    assert len(Client(member).range("key").kvs[0].value) == disks.MIB


@pytest.mark.hunt
@pytest.mark.parametrize("credentials", ["secret", "curve"])
def test_recovery_refuses_while_members_reject_its_credentials(new_cluster, build, directory, credentials):
    if credentials == "secret":
        cluster = new_cluster(secret=True, join=True, timing=BRISK)
        subprocess.run([build.utl, "init", "--dir=" + directory], check=True)
        wrong = [*cluster.members[0].extra, "--secret=%s/cluster.secret" % directory]
    else:
        cluster, _ = curve_cluster(build, directory)
        cluster.start().leader()
        wrong = cluster.members[0].plain
    member = cluster.members[0]
    membership.kill(cluster, member)
    member.extra = wrong
    before = log_of(member)
    assert "a member may be running at" in run(member, "recover", code=1)
    assert log_of(member) == before


@pytest.mark.hunt
def test_renewed_credentials_keep_the_members_that_have_yet_to_rejoin(new_cluster):
    cluster = new_cluster(secret=True, join=True, timing=BRISK)
    before = read_credentials(cluster.create("app"))
    membership.kill(cluster, *cluster.members)
    run(cluster.members[0], "recover")
    cluster.members[0].start()
    after = read_credentials(cluster.create("app", "--replace", "--command-timeout=5s"))
    for name in "endpoints", "native_endpoints":
        assert after[name] == before[name] and len(after[name]) == 3


def test_waiting_candidates_of_etcds_client_do_not_all_win(member, ctl):
    elect = [*Ctl(support.reference()[2], member).command, "elect", "election"]
    Program(*elect, "leader").expect("leader")
    waiters = [Program("sh", "-c", 'exec "$@" 2>&1', "elect", *elect, "waiter") for _ in range(2)]
    support.wait_until("the candidates wait", lambda: len(waiters) == json.loads(
        ctl("endpoint", "overview", "-wjson"))["members"][0].get("watchers", 0))
    member.kill()
    run(member, "recover")
    member.start()
    for waiter in waiters:
        assert waiter.expect("^waiter$|compacted").group() == "compacted"


def test_recovery_refuses_a_conflict_a_leftover_flag_and_a_missing_directory(member):
    member.terminate()
    assert "remove --force-new-cluster" in run(member, "recover", "--force-new-cluster", code=1)
    for flags in ["--snapshot-dir"], ["--snapshot-dir=.", "--no-snapshot"]:
        assert "--snapshot-dir requires a directory" in run(member, "recover", *flags, code=1)
    pathlib.Path(member.data_dir, "member/CONFLICT").write_text("rival", encoding="ascii")
    assert "clear-conflict" in run(member, "recover", code=1)
    shutil.rmtree(member.data_dir)
    assert "does not exist" in run(member, "recover", code=1)


@pytest.mark.hunt
def test_a_read_replica_can_be_the_survivor_while_empty_founders_wait(new_cluster):
    cluster = new_cluster(secret=True, join=True, timing=BRISK)
    founders = list(cluster.members)
    take_locks(cluster)
    replica = cluster.add("replica", "--replica")
    membership.kill(cluster, *founders)
    for member in founders:
        run(member, "reset")
        member.start(wait=False)
    membership.kill(cluster, replica)
    run(replica, "recover")
    replica.start()
    for member in founders:
        check_only_locks_have_ended(cluster, member)


@pytest.mark.hunt
def test_the_deletions_may_fill_more_than_a_log_segment(new_cluster):
    cluster = new_cluster(size=1, timing=BRISK)
    member = take_locks(cluster)
    for number in range(200):
        cluster.call(member, "KV/Put", rpc.PutRequest(key=b"lock%100000d/a" % number, lease=LOCK_LEASE))
    membership.kill(cluster, member)
    assert "holders and waiters: 202)" in run(member, "recover")
    check_only_locks_have_ended(cluster, member.start())


@pytest.mark.hunt
def test_an_older_version_continues_after_the_recovery(new_cluster):
    old = released.version(released.NEWEST)
    hold = "--max-feature-level=%d" % old.level
    cluster = new_cluster(hold, secret=True, join=True, timing=BRISK)
    survivor = take_locks(cluster)
    membership.kill(cluster, *cluster.members)
    for member in cluster.members:
        run(member, "recover" if member is survivor else "reset")
        member.binary = old.server
    cluster.start()
    for member in cluster.members:
        check_only_locks_have_ended(cluster, member)


@pytest.mark.hunt
@pytest.mark.long
@pytest.mark.parametrize("call", ["fsync", "fdatasync"])
def test_a_recovery_that_is_killed_at_any_sync_can_be_repeated(build, new_cluster, directory, call):
    support.need_programs("strace")
    cluster = new_cluster(timing=BRISK)
    survivor = take_locks(cluster)
    membership.kill(cluster, *cluster.members)
    original = shutil.copytree(survivor.data_dir, directory + "/original")
    for count in itertools.count(1):
        done = subprocess.run(["strace", "-e", "trace=" + call, "-e", "inject=%s:signal=KILL:when=%d" % (call, count),
                               *survivor.command(), "recover"], capture_output=True, text=True, check=False)
        if "killed by SIGKILL" not in done.stderr:
            assert "only member" in done.stdout and count > 2, done.stderr
            break
        if pathlib.Path(survivor.data_dir, "member/RECOVERING").exists():
            assert "`quorald recover` was interrupted" in run(survivor, code=1)
        run(survivor, "recover")
        snapshot, = snapshots_in(survivor.data_dir)
        assert Ctl(build.ctl, survivor)("log", "--prefix", "", "--from", snapshot).count("PUT") == len(KEYS)
        check_only_locks_have_ended(cluster, survivor.start())
        cluster.wipe(survivor)
        shutil.copytree(original, survivor.data_dir)


@pytest.mark.hunt
def test_members_advise_a_reset_instead_of_a_recovery_during_a_restore(new_cluster, build, directory):
    cluster = new_cluster(secret=True, join=True, timing=BRISK)
    restored, empty, forgotten = cluster.members
    subprocess.run([build.ctl, "--credentials=" + cluster.secret, "--endpoints=" + restored.url, "snapshot", "save",
                    directory + "/backup.db"], check=True)
    membership.kill(cluster, *cluster.members)
    run(restored, "restore", directory + "/backup.db")
    run(empty, "reset")
    for member in forgotten, restored, empty:
        member.start(wait=False)
        member.wait_for_log("found no leader" if member is forgotten else "waiting to form")
    for member in empty, forgotten:
        member.wait_for_log(forgotten.peer_url + " still has the previous data")
