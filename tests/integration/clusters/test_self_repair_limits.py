"""Cases in which a member with --join must not replace itself, and the manual recoveries that apply then."""

import os
import shutil
import signal
import struct

import pytest

from clusters import repair
from clusters.repair import IMPATIENT, contents, paths, set_aside
from harness import membership, stores, support
from harness.client import Client, Ctl, rpc
from harness.cluster import BRISK
from harness.cluster_load import Member
from harness.support import wait_until
from storage.common import expect_fatal_exit

hunt = pytest.mark.hunt
WAITING = "waiting to form or join a cluster"
REPLACING = "trying to replace"


@pytest.fixture
def cluster(new_cluster):
    made = new_cluster(join=True, timing=BRISK)
    for server in made.members:
        port = Member(server.label, server.client_port)
        port.ask("KV/Put", rpc.PutRequest(key=b"kept", value=b"v" * 1000), rpc.PutResponse)
        server.wait_for_log("feature level has risen")
    return made


def expect_refusal(server, *texts):
    before = contents(server.data_dir)
    expect_fatal_exit(server.start(wait=False), *texts)
    assert contents(server.data_dir) == before


def expect_waiting(server, reason):
    server.wait_for_log(WAITING, lambda entry: reason in entry["reason"])
    assert server.alive() and not paths(server, "wal/*.wal")


def test_without_a_majority_the_member_exits_and_changes_nothing(cluster):
    _, down, server = cluster.members
    down.kill()
    server.terminate()
    repair.corrupt_log(server)
    server.extra += IMPATIENT
    expect_refusal(server, ".wal", "could not be replaced", "quoralutl salvage")


def test_other_startup_failures_are_not_damage(build, cluster):
    """The other members are healthy, so any attempt at a replacement would succeed."""
    _, other, server = cluster.members
    server.terminate()
    flags = server.extra

    def expect_no_attempt(text, *more_flags):
        server.extra = flags + list(more_flags)
        expect_refusal(server, text)
        assert not server.log_entries(REPLACING)

    expect_no_attempt("in use by another process", "--data-dir=" + other.data_dir)
    expect_no_attempt("its disk is not mounted", "--wal-dir=" + server.data_dir + ".unmounted")

    current, = paths(server, "store/CURRENT")
    os.rename(current, current + ".saved")
    os.mkdir(current)
    expect_no_attempt("cannot read")
    os.rmdir(current)
    os.rename(current + ".saved", current)

    segment, = paths(server, "wal/*.wal")
    repair.overwrite(segment, 8, b"\2")  # the format version (docs/internals/data_directory.md#write-ahead-log)
    expect_no_attempt("a format that this version does not support")
    repair.overwrite(segment, 8, b"\1")

    head = struct.pack("<5Q", 5, 2, 2, 0, 999)
    stores.run(build.test_program("put_row"), paths(server, "store/1")[0], b"Mhead".hex(), head.hex())
    expect_no_attempt("feature level 999")

    repair.corrupt_current(server)
    expect_no_attempt("belongs to another member", "--name=m1")


@hunt
def test_sigbus_outside_the_data_directory_is_not_damage(cluster):
    server = cluster.members[2]
    server.process.send_signal(signal.SIGBUS)
    membership.ends(server, "SIGBUS", code=-signal.SIGBUS)
    assert not server.log_entries(REPLACING)


@hunt
def test_data_of_another_cluster_is_not_set_aside(new_cluster, cluster):
    other = new_cluster(join=True, timing=BRISK)
    stranger = other.members[2]
    other.stop()
    repair.corrupt_current(stranger)
    server = cluster.members[2]
    former_id = cluster.id_of(server)
    cluster.wipe(server)
    shutil.copytree(stranger.data_dir, server.data_dir)
    server.extra += ["--heartbeat-interval=20", "--election-timeout=200"]  # long enough for a replacement
    expect_refusal(server, "could not be replaced")
    assert former_id in [member.ID for member in cluster.list(cluster.leader())]


def test_single_voter_exits_and_can_compact_damaged_history(new_cluster):
    cluster = new_cluster(size=1, join=True, timing=BRISK)
    server, = cluster.members
    server.wait_for_log("feature level has risen")
    revision, read = repair.corrupt_history(repair.Loaded(cluster), server)
    assert read() is None
    expect_fatal_exit(server, "is damaged", "the only voter")
    assert not os.path.exists(set_aside(server))
    client = Client(server.start())
    client.compact(revision + 1, physical=True)
    client.call("Maintenance/HashKV", rpc.HashKVRequest())
    assert len(client.get("history")) == 7


@hunt
def test_member_with_damaged_history_runs_again_if_the_quorum_needs_it(cluster):
    _, down, server = cluster.members
    down.kill()
    port = Member(server.label, server.client_port)
    wait_until("two members serve", port.serves)
    former_id = cluster.id_of(server)
    _, read = repair.corrupt_history(repair.Loaded(cluster), server)
    assert read() is None
    expect_fatal_exit(server, "could not be replaced")
    server.start()
    assert len(port.get(b"history")) == 7 and port.status().header.member_id == former_id


@hunt
def test_member_with_data_set_aside_never_founds_a_cluster(cluster):
    for server in cluster.members:
        cluster.wipe(server)
    os.makedirs(set_aside(cluster.members[0]))
    for server in cluster.members:
        server.start(wait=False)
    for server in cluster.members:
        expect_waiting(server, "set aside")
    cluster.stop()
    os.rmdir(set_aside(cluster.members[0]))
    cluster.start().leader()


@hunt
def test_removed_member_rejoins_only_after_member_add(cluster):
    server = cluster.members[2]
    membership.remove(cluster, server)
    membership.ends(server.start(wait=False), membership.REMOVED)
    repair.corrupt_current(server)
    expect_refusal(server, "removed")
    cluster.wipe(server)
    expect_fatal_exit(server.start(wait=False), "member add --learner")
    assert cluster.voters() == ["m0", "m1"] and not cluster.replicas()
    membership.change(cluster, "MemberAdd", rpc.MemberAddRequest(peerURLs=[server.peer_url], isLearner=True))
    assert Client(server.start()).get("kept")
    cluster.wait_for_voters("m0", "m1", "m2")


@hunt
def test_lost_quorum_needs_force_new_cluster_and_then_wiped_members_rejoin(build, cluster):
    survivor, *wiped = cluster.members
    membership.synchronize(cluster)
    ids = [member.ID for member in cluster.list(survivor)]
    for server in wiped:
        cluster.wipe(server)
    for server in wiped:
        server.start(wait=False)
    for server in wiped:
        expect_waiting(server, "has lost its quorum")
    # The put takes eight election timeouts to fail. A replacement would need three.
    assert Ctl(build.ctl, survivor, flags=["--command-timeout=4s"]).run("put", "a", "b").returncode
    assert [member.ID for member in cluster.list(survivor, linearizable=False)] == ids
    assert not any(paths(server, "wal/*.wal") for server in wiped)

    survivor.terminate()
    survivor.extra.append("--force-new-cluster")
    survivor.start()
    for server in wiped:
        assert Member(server.label, server.client_port).get(b"kept")
    cluster.wait_for_voters("m0", "m1", "m2")


@hunt
def test_empty_founders_join_a_replica_that_has_forced_a_new_cluster(new_cluster):
    # The founders listen for a number of election timeouts, and a busy machine must not outlast them.
    cluster = new_cluster(join=True)
    founders, replica = list(cluster.members), cluster.add("r0", "--replica")
    Client(replica).put("kept", "value")
    replica.terminate()
    for server in founders:
        cluster.wipe(server)
    replica.extra.append("--force-new-cluster")
    replica.start().wait_for_log("no founder is a member")
    for server in founders:
        server.start(wait=False)
    for server in founders:
        server.wait_ready(support.PATIENCE_S)
        assert Client(server).get("kept") == b"value"
    cluster.wait_for_voters("m0", "m1", "m2")
