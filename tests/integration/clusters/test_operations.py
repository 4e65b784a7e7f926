"""Legitimate operations that resemble accidents neither split a cluster, nor stop it, nor lose a write."""

import os
import signal
import subprocess
import time

import pytest

from clusters.test_conflicts import all_read, overview_shows, start, take_lock
from harness import membership, netns, support
from harness.client import Ctl, rpc
from harness.machines import CONFLICT_LINE, CONFLICT_TIMEOUTS, MachineCluster

pytestmark = pytest.mark.hunt
STATIC_TIMEOUT_S = 2  # the election timeout of new_cluster


def found_a_second_cluster(site, address, first, key=None):
    """Grows a cluster from one machine to three voters, and replaces its only founder with an empty machine. That
    machine founds a cluster, and gets `key` written to it, before the majority can reach it."""
    cluster = MachineCluster(site, "a", 1, site.new_secret(), uses_dns=address == "new in DNS").start().grow(3)
    old, *majority = cluster.machines
    cluster.retire(old)
    founder = cluster.add(old.label, old.node if address == "same" else None)
    founder.join = [cluster.join_entry(founder)]
    if first == "founder":
        for machine in majority:
            machine.shut_down()
    else:
        netns.cut([founder.node], [machine.node for machine in majority])
    assert founder.start().keys() == set()
    if key:
        founder.put(key)
    if first == "founder":
        cluster.write_for(CONFLICT_TIMEOUTS, [])  # longer uptime must not count
    for machine in cluster.machines:
        machine.node.heal()
    for machine in majority:
        is_edited, machine.join = machine.join != founder.join, founder.join
        if is_edited and machine.alive():
            machine.shut_down()
            machine.start().keys()
    return cluster.start(), majority, founder


@pytest.mark.parametrize("first", ["majority", "founder"])
@pytest.mark.parametrize("address", ["same", "new in DNS", "new in --join"])
def test_founder_of_an_empty_cluster_rejoins_the_majority(site, address, first):
    cluster, _, founder = found_a_second_cluster(site, address, first)
    # A write through the founder would keep it from rejoining, so this only reads.
    support.wait_until("the founder has the cluster's data", founder.keys, interval=0.2)
    cluster.check(allow_conflicts=True)


@pytest.mark.parametrize("first", ["majority", "founder"])
@pytest.mark.parametrize("address", ["same", "new in DNS", "new in --join"])
def test_founder_with_a_write_and_the_majority_keep_their_data_and_report_each_other(site, address, first):
    cluster, majority, founder = found_a_second_cluster(site, address, first, b"only here")
    majority[0].wait_for_report_of(founder)
    founder.wait_for_report_of(*majority)
    cluster.write_for(CONFLICT_TIMEOUTS, majority)
    cluster.check_data(majority)
    assert founder.keys() == {b"only here"}

    founder.shut_down()  # a new process may refuse clients, but only while the other cluster serves
    founder.start()
    cluster.write_for(CONFLICT_TIMEOUTS, majority)
    cluster.check_data(majority)
    for machine in majority:
        machine.shut_down()
    assert founder.keys() == {b"only here"}

    founder.shut_down()  # the remedy
    founder.run("reset")
    cluster.set_founders(cluster.machines)
    cluster.start().check(allow_conflicts=True)


@pytest.mark.parametrize("trust", ["one secret", "open"])
def test_address_passes_between_clusters_with_the_same_names(site, trust):
    keys = site.new_secret() if trust == "one secret" else None
    production = MachineCluster(site, "production", 3, keys, uses_dns=True).start()
    replica = production.add("db4").start()
    production.check()
    staging = MachineCluster(site, "staging", 3, keys, uses_dns=True).start().check()
    replica.shut_down()
    production.retire(replica)  # it stays in the member list for ten minutes
    staging.add("db4", replica.node).start()
    staging.check()
    staging.write_for(CONFLICT_TIMEOUTS)
    production.check()
    staging.check()


@pytest.mark.parametrize("join", [True, False])
def test_survivor_of_a_shrunk_cluster_ignores_members_that_were_frozen(new_cluster, build, join):
    cluster = new_cluster(membership.NOT_STRICT, size=5, join=join, secret=join)
    survivor, *others = cluster.members
    frozen = others[2:]
    cluster.lead(survivor)
    membership.put(cluster, survivor, b"k")
    ids = [cluster.id_of(member) for member in others]
    for member in frozen:
        member.pause()
    time.sleep(5.5 * STATIC_TIMEOUT_S)  # the survivor closes its connections to them, so they miss their removal
    for member_id in reversed(ids):
        membership.change(cluster, "MemberRemove", rpc.MemberRemoveRequest(ID=member_id))
    assert survivor.terminate()[0] == 0
    survivor.start(wait=False).wait_for_log("serving peer traffic")
    for member, timeouts in zip(frozen, (0.7, 4)):  # each wakes up believing that it has a leader
        time.sleep(timeouts * STATIC_TIMEOUT_S)
        member.process.send_signal(signal.SIGCONT)
    for member in others:
        membership.ends(member, membership.REMOVED)
    assert not CONFLICT_LINE.findall(survivor.log_since_start().decode())
    assert membership.put(cluster, survivor, b"k") == 3


@pytest.mark.parametrize("running", [3, 2])
def test_first_write_after_a_restore_survives_the_restored_machine(site, running):
    cluster = MachineCluster(site, "a", 3, site.new_secret()).start().check()
    restored, *others = cluster.machines
    cluster.restore(cluster.back_up(), restored)
    for machine in cluster.machines[:running]:
        machine.start()
    cluster.wait_for_write(restored)
    roster = restored.roster()
    cluster.retire(restored)
    voters = [m for m in others if m.label in roster and not roster[m.label].isLearner]
    assert voters, "only the restored member had to store the write"
    cluster.add(restored.label, restored.node)
    if len(voters) == 1:  # one of two voters is lost, and with it the quorum
        for machine in others:
            machine.stop()
        cluster.force(voters[0])
    cluster.start().check()


def test_member_that_missed_a_restore_removes_no_restored_member(new_cluster, build, directory):
    """The restore brings back the first ID of m0, which the absent member remembers as removed."""
    cluster = new_cluster(membership.NOT_STRICT)
    first, second, absent = cluster.members
    first_id = cluster.id_of(first)
    membership.remove(cluster, first)
    os.rename(first.data_dir, first.data_dir + ".removed")
    membership.change(cluster, "MemberAdd", rpc.MemberAddRequest(peerURLs=[first.peer_url]))
    first.extra.append("--initial-cluster-state=existing")
    cluster.members.append(first.start())
    take_lock(cluster.members, b"free")
    Ctl(build.ctl, first)("snapshot", "save", directory + "/backup.db")
    for member in cluster.members:
        assert member.terminate()[0] == 0

    def restore(member):
        os.rename(member.data_dir, member.data_dir + ".before")
        subprocess.run([build.utl, "snapshot", "restore", directory + "/backup.db", "--data-dir", member.data_dir,
                        "--name=" + member.label, "--initial-advertise-peer-urls=" + member.peer_url,
                        "--initial-cluster=" + cluster.founders, "--bump-revision=1000000000", "--mark-compacted"],
                       check=True)

    majority = [first, second]
    for member in majority:
        restore(member)
    start(*majority)
    assert cluster.id_of(first) == first_id
    take_lock(majority, b"alice")

    absent.start(wait=False)
    assert not first.ends_within(CONFLICT_TIMEOUTS * STATIC_TIMEOUT_S), first.tail()
    overview_shows(build, first, "m2 at " + absent.peer_url)
    assert first.terminate()[0] == 0
    first.start()
    all_read(majority, b"alice")

    absent.stop()
    restore(absent)
    all_read([absent.start()], b"alice")


@pytest.mark.parametrize("size", [pytest.param(3, id="founder"), pytest.param(5, id="other voter")])
def test_voter_returns_after_another_machine_has_taken_its_address(site, size):
    cluster = MachineCluster(site, "a", 3, site.new_secret()).start().grow(size)
    voter = cluster.machines[-1]
    member_id, node = voter.roster()[voter.label].ID, voter.node
    voter.power_off()
    voter.move_to(site.new_node())
    newcomer = cluster.add("newcomer", node).start()
    cluster.write_for(CONFLICT_TIMEOUTS, cluster.machines[:2])
    cluster.check_data([newcomer])
    cluster.start().check()
    assert voter.roster()[voter.label].ID == member_id
