"""The leader's rules for members with --join, in the cases that need several real processes at once."""

import os
import shutil
import socket

import pytest

from harness import membership, released, stores, support
from harness.client import Client, Ctl
from harness.cluster import BRISK
from web.gateway import fetch


def test_an_only_founder_gets_no_more_voters_until_its_join_is_longer(build, new_cluster):
    cluster = new_cluster(join=True, size=1, timing=BRISK)
    other = cluster.add("other")
    ctl = Ctl(build.ctl, other)
    for words in ("voters", "3"), ("promote", "%x" % cluster.id_of(other)):
        done = ctl.run("member", *words)
        assert done.returncode == 1 and "list all future voters in the leader's --join" in done.stderr
    assert ctl("member", "voters", "1") == "1 voter (target 1), 1 replica\n"
    Ctl(build.ctl, cluster.allow_growth().members[0])("member", "voters", "2")
    cluster.wait_for_voters("m0", "other")


def test_a_voter_at_a_new_address_restores_the_quorum(build, new_cluster):
    cluster = new_cluster(join=True, size=1, timing=BRISK).allow_growth()
    founder, mover = cluster.members[0], cluster.add("mover")
    Ctl(build.ctl, founder)("member", "voters", "2")
    cluster.wait_for_voters("m0", "mover")
    membership.synchronize(cluster)
    membership.kill(cluster, founder, mover)
    mover.peer_port, = support.free_ports(1)
    founder.start(wait=False)
    mover.start()

    def listed_urls():
        return {m.name: list(m.peerURLs) for m in cluster.list(cluster.leader(), linearizable=False)}

    cluster.wait("the new address is listed", lambda: listed_urls()["mover"] == [mover.peer_url])
    membership.put(cluster, founder, b"k")


@pytest.mark.hunt
def test_open_joining_admits_nobody_while_authentication_is_enabled(build, new_cluster):
    cluster = new_cluster("--bcrypt-cost=4", join=True, size=1, timing=BRISK)
    founder = cluster.members[0]
    ctl = Ctl(build.ctl, founder)
    ctl("user", "add", "root:secret")
    ctl("auth", "enable")
    late = cluster.add("late", wait=False)
    membership.ends(late, "authentication is enabled, so --allow-open-join admits no new members")

    membership.kill(cluster, founder)  # A new leader knows nothing of authentication at first.
    late.start(wait=False)
    founder.start()
    membership.ends(late, "authentication is enabled, so --allow-open-join admits no new members")

    ctl("--user=root:secret", "auth", "disable")
    late.start()
    assert cluster.replicas() == ["late"]


@pytest.mark.hunt
def test_a_leader_that_loses_its_seat_hands_over_first(build, new_cluster):
    cluster = new_cluster(join=True, size=1, timing=BRISK).allow_growth()
    founder, other = cluster.members[0], cluster.add("a")
    cluster.add("b")
    ctl = Ctl(build.ctl, founder)
    ctl("member", "voters", "3")
    cluster.wait_for_voters("a", "b", "m0")
    cluster.lead(other)
    ctl("member", "voters", "1")
    cluster.wait_for_voters("m0")
    assert membership.log_has(other, "transferring leadership")
    membership.put(cluster, other, b"k")


@pytest.mark.hunt
def test_a_second_process_with_the_same_name_replaces_the_first_only_once_that_is_silent(new_cluster):
    cluster = new_cluster(join=True, size=1, timing=BRISK)
    first = cluster.add("first")
    second = cluster.add("second", "--name=first", wait=False)
    second.wait_for_log("has the same name")
    membership.kill(cluster, first)
    second.wait_ready(support.PATIENCE_S)
    assert [list(m.peerURLs) for m in cluster.list(second) if m.name == "first"] == [[second.peer_url]]
    first.start(wait=False)
    membership.ends(first, "start it with an empty data directory and --join")


@pytest.mark.hunt
def test_a_successor_is_ready_only_once_it_votes(build, new_cluster):
    cluster = new_cluster(join=True, size=2, timing=BRISK)
    cluster.add("other")
    Ctl(build.ctl, cluster.members[0])("member", "voters", "3")
    cluster.wait_for_voters("m0", "m1", "other")
    for member, crashes in zip(cluster.members, (False, True, False)):
        membership.disconnect(cluster, member)
        cluster.wipe(member)
        member.start()
        if crashes:
            membership.kill(cluster, member)
            member.start()
        support.wait_until("the successor is ready", lambda: fetch(member, "/readyz")[0] == 200)
        assert not cluster.status(member).isLearner


def test_systemd_waits_for_a_member_that_is_catching_up(build, new_cluster, directory):
    cluster = new_cluster(join=True, size=1, timing=BRISK).allow_growth()
    founder = cluster.members[0]
    Ctl(build.ctl, founder)("member", "voters", "3")
    founder.terminate()
    founder.extra.append("--election-timeout=50000")  # a promotion now takes longer than the test may run
    founder.start()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(directory + "/notify")
        manager.settimeout(support.PATIENCE_S)
        os.environ["NOTIFY_SOCKET"] = directory + "/notify"
        cluster.add("other", wait=False)
        del os.environ["NOTIFY_SOCKET"]
        states = (state for state in iter(lambda: manager.recv(4096), None) if not state.startswith(b"STATUS="))
        assert [next(states), next(states)] == [b"EXTEND_TIMEOUT_USEC=60000000"] * 2


@pytest.mark.hunt
def test_a_restored_cluster_refuses_a_replica_with_the_earlier_data(build, new_cluster, directory):
    cluster = new_cluster(size=1, timing=BRISK, start=False)
    founder, backup = cluster.members[0], os.path.join(directory, "backup.db")
    identity = stores.identity(founder)
    founder.start().terminate()
    founder.extra += cluster.join_flags()
    founder.start()
    replica = cluster.add("r0", "--replica")
    cluster_id = cluster.status(founder).header.cluster_id
    Ctl(build.ctl, founder)("snapshot", "save", backup)
    membership.put(cluster, replica, b"after the backup")

    membership.kill(cluster, founder)
    shutil.rmtree(founder.data_dir)
    stores.run(build.utl, "snapshot", "restore", backup, "--data-dir", founder.data_dir, *identity)
    assert cluster.status(founder.start()).header.cluster_id == cluster_id
    replica.wait_for_log("the cluster has no record of this member")
    assert cluster.replicas() == []
    assert fetch(replica, "/readyz")[0] == 503

    cluster.wipe(replica)
    assert Client(replica.start()).range("after the backup").count == 0


@pytest.mark.hunt
def test_a_snapshot_of_a_managed_cluster_suits_etcd_and_earlier_versions(build, new_cluster, directory):
    cluster = new_cluster(join=True, size=1, timing=BRISK)
    replica = cluster.add("r0", "--replica")
    Client(replica).put("k", "saved")
    cluster.wait("the cluster uses --join", lambda: replica.metric("quoral_voters_target"))
    backup = stores.save(replica, os.path.join(directory, "backup.db"))
    assert Client(stores.etcd_from(backup, directory)).get("k") == b"saved"

    old = released.version(released.OLDEST_LIVE)
    assert Client(stores.quorald_from(old, backup, directory, "restored")).get("k") == b"saved"
