"""The old majority never undoes a forced recovery, and a drill never stops production. The simulator has more cases."""

import random
import shutil
import signal

import pytest

from clusters.application import Application, native_endpoints
from harness import membership, netns, released, support
from harness.client import rpc
from harness.machines import CONFLICT_TIMEOUTS, FORCE, MachineCluster
from harness.program import Program, python_program

IN_CONFLICT = "this member is in conflict"


@pytest.fixture(autouse=True)
def open_zeromq_ports(monkeypatch):
    for name in support.NATIVE_OFF:
        monkeypatch.delenv(name, raising=False)


def found(cluster):
    cluster.start().check()
    support.wait_until("the cluster has a history ID", lambda: any(
        membership.log_has(machine, "starting the cluster's history") for machine in cluster.machines))
    return cluster.check()


def copy_of(cluster, original, *flags):
    """A machine with the stopped original's name and disk, at another address."""
    copy = cluster.add(original.label)
    cluster.machines.remove(copy)
    copy.extra = list(flags)
    shutil.copytree(original.data_dir, copy.data_dir)
    return copy


def heal(*machines):
    for machine in machines:
        machine.node.heal()


def recover(cluster, survivor, old):
    """The old machines lose power, and the survivor has all their writes."""
    survivor.keys()
    for machine in cluster.machines:
        machine.power_off()
    netns.cut([survivor.node], [machine.node for machine in old])
    force(cluster, survivor)


def force(cluster, survivor):
    if survivor.binary == cluster.site.build.server:
        survivor.run("recover")
    else:
        survivor.extra.append(FORCE)
    cluster.wait_for_write(survivor.start())
    survivor.extra.clear()


def start_clients(cluster):
    """Starts a C and a Python client, which know all machines."""
    paths = {"c": cluster.site.build.test_program("learning_client"), "python": python_program("learning_client")}
    clients = [Program(path, ",".join(native_endpoints(cluster)), name,
                       QUORAL_CREDENTIALS=str(cluster.keys / "root.creds")) for name, path in paths.items()]
    for client in clients:
        client.expect("^ready")
    return clients


def count(machine, prefix):
    return machine.insist("KV/Range", rpc.RangeRequest(key=prefix, range_end=prefix + b"\xff")).count


@pytest.mark.parametrize("voters", [3, pytest.param(1, marks=pytest.mark.hunt)])
def test_old_machines_that_boot_before_their_uplink_yield(site, voters):
    cluster = MachineCluster(site, "a", voters, site.new_secret())
    if voters == 1:
        cluster.add("standby")
    *old, survivor = found(cluster).machines
    lease = old[0].insist("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=5)).ID
    old[0].call("KV/Put", rpc.PutRequest(key=b"/leased", lease=lease))
    recover(cluster, survivor, old)
    survivor.power_off()
    cluster.start()
    support.wait_until("the lease expires, which is no client write", lambda: count(old[0], b"/leased") == 0,
                       interval=0.2)
    heal(*cluster.machines)
    for machine in old:
        membership.ends(machine, membership.REMOVED)
    cluster.check_data([survivor])


@pytest.mark.parametrize("majority_version, survivor_version", [(None, None), *(
    pytest.param(*versions, marks=pytest.mark.hunt)
    for name in released.LIVE for versions in [(name, None), (None, name)])])
def test_healthy_majority_keeps_writes_from_before_a_mistaken_recovery(site, majority_version, survivor_version):
    cluster = MachineCluster(site, "a", 3, site.new_secret())
    *majority, survivor = cluster.machines
    for machine, version in zip(cluster.machines, [majority_version, majority_version, survivor_version]):
        machine.binary = released.version(version).server if version else machine.binary
    found(cluster)
    survivor.shut_down()
    netns.cut([survivor.node], [machine.node for machine in majority])
    revision = majority[0].insist("KV/Put", rpc.PutRequest(key=b"/order")).header.revision
    majority[0].insist("KV/Compact", rpc.CompactionRequest(revision=revision, physical=True))
    force(cluster, survivor)
    heal(*cluster.machines)

    def check():
        for machine in majority:
            machine.wait_for_report_of(survivor)
        cluster.write_for(CONFLICT_TIMEOUTS, [])
        assert all(count(machine, b"/order") == 1 for machine in majority)

    check()
    cluster.shut_down()
    for machine in majority:
        machine.binary = site.build.server
    cluster.start()
    check()
    survivor.wait_for_report_of(*majority)
    cluster.check_data([survivor])
    health = majority[0].ctl("endpoint", "health", "--all-voters", "--command-timeout=%ds" % support.PATIENCE_S)
    assert health.returncode == 1 and "lists different voters" in health.stdout


@pytest.mark.hunt
def test_both_sides_keep_their_writes_and_their_clients(site):
    cluster = found(MachineCluster(site, "a", 3, site.new_secret()))
    *old, survivor = cluster.machines
    recover(cluster, survivor, old)
    clients = start_clients(cluster)
    for client in clients:  # until the two sides have met, nothing keeps a client from failing over
        client.signal(signal.SIGSTOP)
    cluster.start()
    old[0].put(b"/later")
    heal(*cluster.machines)
    survivor.wait_for_report_of(*old)
    for machine in old:
        machine.wait_for_report_of(survivor)
    for client in clients:
        client.signal(signal.SIGCONT)

    survivor.shut_down()
    cluster.write_for(CONFLICT_TIMEOUTS, [])
    cluster.check_data([survivor.start()])
    for machine in old:
        machine.shut_down()
    cluster.start().write_for(CONFLICT_TIMEOUTS, [survivor])
    survivor.put(b"/app/after")
    for client in clients:
        client.expect(r"^change \d+ /app/after\n")
        assert "restored or replaced" not in client.read()
    assert all(count(machine, b"/later") == 1 for machine in old)

    for machine in old:
        machine.shut_down()
        machine.run("reset")
    cluster.start().check(allow_conflicts=True)


@pytest.mark.hunt
def test_old_machine_keeps_a_write_at_the_end_of_its_log(site):
    """Only a later entry would record the commit. One machine returns alone, so that no election can provide it."""
    cluster = found(MachineCluster(site, "a", 3, site.new_secret()))
    *old, survivor = cluster.machines
    recover(cluster, survivor, old)
    cluster.start()
    old[0].keys()
    old[1].keys()
    old[0].put(b"/later")
    for machine in old:
        machine.power_off()
    heal(*cluster.machines)
    survivor.wait_for_report_of(old[0].start())
    cluster.write_for(CONFLICT_TIMEOUTS, [survivor])
    cluster.start()
    assert count(old[0], b"/later") == 1


@pytest.mark.hunt
@pytest.mark.parametrize("earlier", ["old machines", "recovery"])
def test_recovery_outlasts_the_previous_version(site, earlier):
    """Either the old machines run the last release, or the survivor did while clients wrote to it."""
    cluster = MachineCluster(site, "a", 3, site.new_secret())
    *old, survivor = cluster.machines
    for machine in old if earlier == "old machines" else [survivor]:
        machine.binary = released.version(released.NEWEST).server
    recover(found(cluster), survivor, old)
    survivor.shut_down()
    survivor.binary = site.build.server
    cluster.start()
    old[0].keys()
    heal(*cluster.machines)
    survivor.wait_for_report_of(*old)
    cluster.write_for(CONFLICT_TIMEOUTS, [])
    cluster.check_data([survivor])


@pytest.mark.hunt
def test_drill_does_not_stop_an_idle_cluster_that_restarts(site):
    cluster = found(MachineCluster(site, "a", 3, site.new_secret()))
    *majority, original = cluster.machines
    cluster.shut_down()
    drill = copy_of(cluster, original, FORCE)
    drill.start().put(b"drill")
    for machine in majority:
        machine.start()
    for machine in majority:
        machine.wait_for_report_of(drill)
    cluster.write_for(CONFLICT_TIMEOUTS, [])
    clients = start_clients(cluster)
    for machine in majority:  # the clients must be able to reconnect, too
        machine.shut_down()
        machine.start().wait_for_report_of(drill)
    majority[0].put(b"/app/after")
    for client in clients:
        client.expect(r"^change \d+ /app/after\n")
    cluster.start().check(allow_conflicts=True)
    drill.wait_for_log(IN_CONFLICT)


@pytest.mark.hunt
@pytest.mark.long
def test_application_outlasts_a_drill_and_a_power_loss(site):
    cluster = found(MachineCluster(site, "a", 3, site.new_secret()))
    survivor, *old = cluster.machines
    application = Application(cluster, random.Random(1)).start()
    application.check()
    clients = [process.node for process in application.processes]

    old[0].shut_down()
    drill = copy_of(cluster, old[0])
    netns.cut([drill.node], [machine.node for machine in cluster.start().machines])
    drill.run("recover")
    drill.start().put(b"drill")
    heal(drill, *cluster.machines)
    drill.wait_for_log(IN_CONFLICT)
    cluster.check(allow_conflicts=True)
    application.check()
    drill.power_off()

    recover(cluster, survivor, old)
    netns.cut(clients, [machine.node for machine in old])
    application.check()
    cluster.start()
    old[0].keys()
    heal(*cluster.machines, *application.processes)
    survivor.wait_for_report_of(*old)
    for machine in old:  # they exit only if the survivor has the application's last write
        machine.stop()
        machine.run("reset")
    cluster.start().check(allow_conflicts=True)
    application.check()
