"""Accidents leave one cluster serving although some members run 0.16, which knows no history IDs.

Either the stray process is old and the majority is new, or the reverse. Both keep the cluster at the old feature level.
"""

import shutil

import pytest

from harness import membership, netns, released, support
from harness.client import rpc
from harness.machines import CONFLICT_TIMEOUTS, FORCE, MachineCluster

pytestmark = pytest.mark.hunt
VERSION = "0.16.1"
IN_CONFLICT = "this member is in conflict"


@pytest.fixture(params=["old stray", "old majority"])
def cluster(request, site):
    """Three founders, of which the last has the stray's version."""
    old = released.version(VERSION).server
    cluster = MachineCluster(site, "a", 3, site.new_secret())
    for machine in cluster.machines[2:] if request.param == "old stray" else cluster.machines[:2]:
        machine.binary = old
    return cluster.start().check()


def copy_of(cluster, original, *flags):
    """A machine with the stopped original's name, version and disk, at another address."""
    copy = cluster.add(original.label)
    cluster.machines.remove(copy)
    copy.binary, copy.extra = original.binary, list(flags)
    shutil.copytree(original.data_dir, copy.data_dir)
    return copy


def yields(stray, cluster, majority):
    """The stray stops serving and stays out of service, while the majority keeps serving and reports it."""
    stray.wait_for_log(IN_CONFLICT)
    majority[0].wait_for_report_of(stray)
    cluster.write_for(CONFLICT_TIMEOUTS, majority)
    assert stray.call("KV/Range", rpc.RangeRequest(key=b"k", serializable=True)) is None
    cluster.check_data(majority)
    assert not any(membership.log_has(machine, IN_CONFLICT) for machine in majority)


def rejoins(stray, cluster):
    stray.shut_down()
    stray.run("reset")
    cluster.start().check(allow_conflicts=True)


def test_drill_next_to_the_cluster_does_not_start(cluster):
    original = cluster.machines[2]
    original.shut_down()
    membership.ends(copy_of(cluster, original, FORCE).start(), "its cluster is still running", code=1)
    cluster.start().check()


def test_drill_behind_a_partition_yields_when_it_meets_the_cluster(cluster):
    original = cluster.machines[2]
    original.shut_down()
    copy = copy_of(cluster, original, FORCE)
    netns.cut([copy.node], [machine.node for machine in cluster.machines])
    cluster.start().check()
    copy.start().put(b"drill")
    for machine in [copy, *cluster.machines]:
        machine.node.heal()
    yields(copy, cluster, cluster.machines)


def test_old_majority_that_returns_after_a_recovery_never_serves(cluster):
    *others, survivor = cluster.machines
    cluster.shut_down()
    survivor.extra.append(FORCE)
    cluster.wait_for_write(survivor.start())
    for machine in others:
        machine.start()
    for machine in others:
        membership.ends(machine, membership.REMOVED)
        assert not membership.log_has(machine, "ready to serve")
    cluster.check_data([survivor])


def test_forgotten_force_flag_is_harmless(cluster):
    *others, survivor = cluster.machines
    if survivor.binary == cluster.site.build.server:  # alone, it would raise the level and lock the others out
        survivor.extra.append("--max-feature-level=%d" % released.LEVELS[VERSION])
    cluster.shut_down()
    survivor.extra.append(FORCE)
    survivor.start().keys()
    for machine in others:
        machine.run("reset")
    cluster.start().check()
    survivor.power_off()
    cluster.check_data(others)
    cluster.start().check()
    assert membership.log_has(survivor, "this member ignores " + FORCE)


def test_founder_that_is_restored_alone_does_not_serve(cluster):
    *majority, restored = cluster.machines
    path, _ = cluster.back_up()
    restored.shut_down()
    shutil.rmtree(restored.data_dir)
    cluster.check_data(majority)
    restored.node.run(restored.binary.removesuffix("quorald") + "quoralutl", "snapshot", "restore", path,
                      "--data-dir=" + restored.data_dir, "--name=" + restored.label,
                      "--initial-advertise-peer-urls=" + restored.peer_url,
                      "--initial-cluster=%s=%s" % (restored.label, restored.peer_url))
    yields(restored.start(), cluster, majority)
    assert not membership.log_has(restored, "ready to serve")
    rejoins(restored, cluster)


def test_member_with_writes_that_a_rolled_back_disk_has_lost_does_not_serve(cluster):
    rolled_back, behind, stray = cluster.machines
    rolled_back.shut_down()
    shutil.copytree(rolled_back.data_dir, rolled_back.data_dir + ".old")
    rolled_back.start().keys()
    behind.shut_down()
    for _ in range(10):  # later entries record that the earlier ones are committed
        stray.put(b"lost")
    for machine in (stray, rolled_back):
        machine.shut_down()
    shutil.rmtree(rolled_back.data_dir)
    shutil.move(rolled_back.data_dir + ".old", rolled_back.data_dir)
    majority = [rolled_back.start(), behind.start()]
    cluster.check_data(majority)
    yields(stray.start(), cluster, majority)
    rejoins(stray, cluster)


def test_clone_does_not_take_the_place_of_its_original(cluster):
    original = cluster.machines[2]
    original.shut_down()
    clone = copy_of(cluster, original)
    cluster.start().check()
    for machine in cluster.machines[:2]:
        support.wait_until("the original answers", lambda: machine.log_entries("TCP streaming connection")[-1]["msg"]
                           .startswith("established"))
    yields(clone.start(), cluster, cluster.machines)
    cluster.check(allow_conflicts=True)


def test_replica_that_returns_to_empty_founders_keeps_its_data(cluster):
    founders = list(cluster.machines)
    replica = cluster.add("replica")
    replica.binary, founders[2].binary = founders[2].binary, founders[0].binary
    cluster.start().check()
    cluster.shut_down()
    for machine in founders:
        shutil.rmtree(machine.data_dir)
        machine.start()
    assert founders[0].keys() == set()
    replica.start().wait_for_log(IN_CONFLICT)
    founders[0].wait_for_report_of(replica)

    cluster.shut_down()
    for machine in founders:  # the remedy, after the upgrade is finished
        machine.binary = cluster.site.build.server
    cluster.force(replica)
    cluster.check(allow_conflicts=True)
