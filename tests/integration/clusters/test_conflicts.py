"""Operators' accidents leave one cluster serving, and the remedies of the recovery guide end in a healthy one.

The simulator runs the same accidents with partitions.
"""

import fcntl
import os
import shutil
import signal
import subprocess
import urllib.error
import urllib.request

import grpc
import pytest

from harness import membership, support
from harness.client import Client, Ctl
from harness.cluster import BRISK

FORCE = "--force-new-cluster"
RECORDED = "recorded the conflict in the data directory"
IGNORED = "this member ignores --force-new-cluster"
RIVAL = "belongs to a second cluster"
NAMES = ["m0", "m1", "m2"]
BOTH_KINDS = pytest.mark.parametrize("join", [True, pytest.param(False, marks=pytest.mark.hunt)])


def served(call):
    """Repeats an idempotent call while the member reports that it is unavailable, as in an election."""
    def attempt():
        try:
            return [call()]
        except grpc.RpcError as error:
            assert error.code() == grpc.StatusCode.UNAVAILABLE
            return None
    return support.wait_until("the member serves", attempt)[0]


def all_read(members, holder):
    for client in map(Client, members):
        assert served(lambda: client.range("lock").kvs[0].value) == holder


def take_lock(members, holder):
    served(lambda: Client(members[0]).put("lock", holder))
    all_read(members, holder)


def is_unready(member, reason):
    def explains():
        try:
            urllib.request.urlopen(member.url + "/readyz", timeout=support.PATIENCE_S).close()
        except urllib.error.HTTPError as error:
            return reason in error.read().decode()
        except urllib.error.URLError:  # it is not listening yet
            pass
        return False

    support.wait_until("/readyz gives the reason", explains)


def is_out_of_service(member, reason):
    member.wait_for_log("this member is in conflict")
    is_unready(member, reason)
    with pytest.raises(grpc.RpcError) as refused:
        Client(member).range("lock", serializable=True)
    assert refused.value.code() == grpc.StatusCode.UNAVAILABLE


def overview_shows(build, member, text, is_shown=True):
    ctl = Ctl(build.ctl, member)
    support.wait_until("the overview is up to date",
                       lambda: (text in ctl.run("endpoint", "overview").stdout) == is_shown, interval=0.3)


def copy_of(cluster, original, join, *flags):
    """A machine with the stopped original's disk and flags, at another address."""
    copy = cluster.new_server("copy")
    usual = cluster.joining_flags(copy) if join else cluster.flags(copy, cluster.founders, "new")
    copy.extra += usual + ["--name=" + original.label, "--initial-advertise-peer-urls=" + copy.peer_url, *flags]
    shutil.copytree(original.data_dir, copy.data_dir)
    return copy


def move_aside(cluster, *members):
    for member in members:
        membership.disconnect(cluster, member)
        member.stop()
        os.rename(member.data_dir, "%s.aside%d" % (member.data_dir, member.starts))


def start(*members):
    for member in members:
        member.start(wait=False)
    for member in members:
        member.wait_ready(support.PATIENCE_S)


def bring_back(original, majority):
    original.start()
    take_lock([*majority, original], b"alice")
    for member in majority:
        support.wait_until("the original answers", lambda: member.log_entries("TCP streaming connection")[-1]["msg"]
                           .startswith("established"))


def test_a_member_does_not_wait_for_its_disk_to_record_a_conflict(new_cluster):
    """The thread that finds the conflict also runs the replicator."""
    cluster = new_cluster(join=True, timing=BRISK)
    *majority, original = cluster.members
    take_lock(cluster.members, b"free")
    membership.kill(cluster, original)
    copy = copy_of(cluster, original, True)
    bring_back(original, majority)
    note = os.open(os.path.join(copy.data_dir, "member", "CONFLICT.tmp"), os.O_RDONLY | os.O_CREAT)
    try:
        fcntl.fcntl(note, fcntl.F_SETSIG, signal.SIGURG)  # the default, SIGIO, would end this process
        fcntl.fcntl(note, fcntl.F_SETLEASE, fcntl.F_RDLCK)  # the member's open() blocks while this lease exists
        is_out_of_service(copy.start(wait=False), "a copy of this member's data directory")
        assert not copy.log_entries(RECORDED)
    finally:
        os.close(note)
    copy.wait_for_log(RECORDED)


@BOTH_KINDS
def test_copies_of_a_member_disturb_nobody(new_cluster, build, join):
    cluster = new_cluster(join=join, timing=BRISK if join else None)
    *majority, original = cluster.members
    take_lock(cluster.members, b"free")
    membership.kill(cluster, original)
    copy = copy_of(cluster, original, join, FORCE).start(wait=False)
    membership.ends(copy, "its cluster is still running", code=1)

    bring_back(original, majority)
    copy.extra.remove(FORCE)
    copy.start(wait=False).wait_for_log(RECORDED)
    is_out_of_service(copy, "a copy of this member's data directory")
    overview_shows(build, majority[0], "m2 at " + copy.peer_url)
    membership.kill(cluster, original)  # the copy does not take over even now
    take_lock(majority, b"bob")
    all_read([original.start()], b"bob")
    assert {m.peerURLs[0] for m in cluster.list(original, False)} == {m.peer_url for m in cluster.members}
    if join:
        move_aside(cluster, copy)
        copy.extra.append("--name=copy")
        all_read([copy.start()], b"bob")
        overview_shows(build, majority[0], "m2 at ", is_shown=False)


def test_forgotten_force_flag_is_harmless_and_works_at_the_next_loss_of_quorum(new_cluster, build):
    cluster = new_cluster(join=True, timing=BRISK)
    survivor, *others = cluster.members
    take_lock(cluster.members, b"free")
    membership.kill(cluster, *cluster.members)
    survivor.extra.append(FORCE)
    survivor.start()
    move_aside(cluster, *others)
    start(*others)
    cluster.wait_for_voters(*NAMES)
    membership.synchronize(cluster)

    membership.kill(cluster, survivor)
    take_lock(others, b"alice")
    membership.kill(cluster, *others)  # a power failure, after which the survivor is the first to start
    survivor.start(wait=False).wait_for_log(IGNORED)
    start(*others)
    all_read(cluster.members, b"alice")

    overview_shows(build, others[0], "it runs with " + FORCE)

    def stop_survivor_last():
        survivor.wait_for_log("the cluster has a leader;")
        membership.kill(cluster, *others)
        survivor.wait_for_log("takes effect at the next start")
        membership.kill(cluster, survivor)

    stop_survivor_last()  # for maintenance
    survivor.start(wait=False).wait_for_log("first waits for the others")
    start(*others)
    survivor.wait_for_log(IGNORED)

    stop_survivor_last()  # the others are lost
    survivor.extra += ["--heartbeat-interval=10", "--election-timeout=50"]  # shortens the wait
    all_read([survivor.start()], b"alice")
    assert cluster.voters() == ["m0"]


def test_old_majority_that_returns_after_a_recovery_never_serves(new_cluster):
    cluster = new_cluster()
    survivor, *others = cluster.members
    take_lock(cluster.members, b"free")
    membership.kill(cluster, *cluster.members)
    survivor.extra.append(FORCE)
    take_lock([survivor.start()], b"alice")
    for _ in ("told by the survivor", "remembered"):
        for member in others:
            member.start(wait=False)
        for member in others:
            membership.ends(member, membership.REMOVED)
        if survivor.alive():
            all_read([survivor], b"alice")
            survivor.stop()


@pytest.mark.parametrize("join, keeps", [(True, "cluster"), pytest.param(True, "backup", marks=pytest.mark.hunt),
                                         pytest.param(False, "nothing", marks=pytest.mark.hunt)])
def test_founder_that_is_restored_alone_does_not_serve(new_cluster, build, directory, join, keeps):
    cluster = new_cluster(join=join, timing=BRISK)
    *majority, restored = cluster.members
    take_lock(cluster.members, b"free")
    Ctl(build.ctl, restored)("snapshot", "save", directory + "/backup.db")
    move_aside(cluster, restored)
    take_lock(majority, b"alice")
    subprocess.run([build.utl, "snapshot", "restore", directory + "/backup.db", "--data-dir", restored.data_dir,
                    "--name=m2", "--initial-advertise-peer-urls=" + restored.peer_url,
                    "--initial-cluster=m2=" + restored.peer_url], check=True)
    restored.start(wait=False).wait_for_log("this member is in conflict" if join else RECORDED)
    is_out_of_service(restored, RIVAL)
    overview_shows(build, majority[0], "m2 at " + restored.peer_url)
    all_read(majority, b"alice")

    membership.kill(cluster, *cluster.members)
    restored.start(wait=False)  # no other member reminds it
    if join:
        is_unready(restored, "serves once a majority of its founders")
    else:
        is_out_of_service(restored, RIVAL)
        Ctl(build.ctl, restored)("snapshot", "save", directory + "/rescued.db")
    restored.stop()
    if keeps == "cluster":
        move_aside(cluster, restored)
    elif keeps == "backup":
        move_aside(cluster, *majority)
    if join:
        start(*cluster.members)
        cluster.wait_for_voters(*NAMES)
        all_read(cluster.members, b"alice" if keeps == "cluster" else b"free")


def test_replica_that_returns_to_empty_founders_recovers_the_cluster(new_cluster, build):
    cluster = new_cluster(join=True, timing=BRISK, size=1)
    founder, replica = cluster.members[0], cluster.add("replica", "--replica")
    take_lock(cluster.members, b"alice")
    membership.kill(cluster, replica)
    move_aside(cluster, founder)
    founder.start()
    is_out_of_service(replica.start(wait=False), RIVAL)
    overview_shows(build, founder, "replica at " + replica.peer_url)

    replica.stop()
    move_aside(cluster, founder)
    replica.extra.append(FORCE)
    replica.start()
    founder.start()
    cluster.wait_for_voters("m0")
    all_read(cluster.members, b"alice")


@pytest.mark.hunt
def test_sole_voter_that_returns_yields_to_its_forced_replica(new_cluster):
    cluster = new_cluster(join=True, size=1)
    voter, replica = cluster.members[0], cluster.add("replica")
    take_lock(cluster.members, b"free")
    membership.kill(cluster, voter, replica)
    replica.extra.append(FORCE)
    take_lock([replica.start()], b"alice")
    membership.ends(voter.start(wait=False), membership.REMOVED)
    all_read([replica], b"alice")
