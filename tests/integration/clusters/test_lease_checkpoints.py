"""A lease's remaining TTL survives leader changes and restarts, and with LeaseCheckpoint=true also backups.

The races between checkpoints and keepalives are covered by tests/unit/actors/lease/test_lease_checkpoints.c and the
simulator.
"""

import os
import time

import pytest

from backup.test_quorald_restore import run
from harness import contents, released, stores
from harness.client import Client, rpc
from harness.support import PATIENCE_S, wait_until

GATES = "--feature-gates=LeaseCheckpoint=true,LeaseCheckpointPersist=true"
GATE_OFF = "--feature-gates=LeaseCheckpoint=false"
TTL_S = 600


def time_to_live(member, lease):
    answer = Client(member).call("Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=lease))
    assert answer.grantedTTL == TTL_S
    return answer.TTL


def renew(member, lease):
    answers = Client(member).calls.stream("etcdserverpb.Lease/LeaseKeepAlive")(
        iter([rpc.LeaseKeepAliveRequest(ID=lease).SerializeToString()]), timeout=PATIENCE_S)
    return rpc.LeaseKeepAliveResponse.FromString(next(answers)).TTL


def assert_full_ttl(start, lease):
    started_at = time.monotonic()
    assert time_to_live(start(), lease) > TTL_S - 1 - (time.monotonic() - started_at)


def wait_for_checkpoints(member, count):
    wait_until("leases are checkpointed", lambda: member.metric("quoral_lease_checkpoints_total") >= count)


def test_remaining_ttl_survives_a_leader_change_and_a_round_trip_through_etcd(build, new_cluster, directory):
    cluster = new_cluster(GATES)
    first = cluster.leader()
    second = next(member for member in cluster.members if member is not first)
    lease = Client(first).grant(TTL_S)
    wait_for_checkpoints(second, 3)  # each is at least a second lower than the one before
    cluster.lead(second)
    assert 0 < time_to_live(second, lease) < TTL_S  # a new leader adds its election timeout, here 2 s

    etcd = stores.etcd_from(stores.save(second, os.path.join(directory, "ours.db")), directory)
    assert 0 < time_to_live(etcd, lease) < TTL_S - 1
    restored = stores.quorald_from(build, stores.save(etcd, os.path.join(directory, "etcd.db")), directory, "restored")
    assert 0 < time_to_live(restored, lease) < TTL_S - 1

    # This member has no gate, so it records nothing new. Its keepalive must still clear the checkpoint for good.
    assert renew(restored, lease) == TTL_S
    restored.kill()
    assert_full_ttl(restored.start, lease)


def test_leases_in_a_store_of_format_7_get_checkpoints(new_member, directory):
    sample = released.sample("0.7.1", directory)
    member = new_member(GATES, data_dir=sample.data_dir, zeromq=True)
    wait_for_checkpoints(member, 1)
    member.terminate()
    contents.verify(member.start(), sample.expected)


@pytest.mark.parametrize("event, flags", [("snapshot", []), ("recover", []), ("force", []), ("nospace", []),
                                          ("recover", [GATE_OFF]), ("force", [GATE_OFF])])
def test_without_the_gate_no_outdated_checkpoint_survives(new_member, directory, event, flags):
    member = new_member(*flags, data_dir=released.sample("0.8.0-checkpoints", directory).data_dir)
    assert contents.lease_age(Client(member)) >= contents.CHECKPOINT_AGE_S
    started_at = time.monotonic()
    if event == "snapshot":
        member = stores.etcd_from(stores.save(member, os.path.join(directory, "ours.db")), directory)
    else:
        if event == "nospace":
            Client(member).call("Maintenance/Alarm", rpc.AlarmRequest(action="ACTIVATE", memberID=1, alarm="NOSPACE"))
            assert renew(member, contents.LEASE) > 0
        member.terminate()
        if event == "recover":
            run(member, "recover")
        elif event == "force":
            member.extra.append("--force-new-cluster")
        member.start()
    assert contents.lease_age(Client(member)) <= time.monotonic() - started_at + 1


@pytest.mark.parametrize("program, flags", [("quoralutl", []), ("quorald", []), ("quorald", [GATE_OFF]),
                                            ("quorald", [GATES])])
def test_the_checkpoints_of_an_older_member_are_restored_only_on_request(build, new_member, directory, program, flags):
    snapshot = released.sample("0.21.0", directory).snapshot
    started_at = time.monotonic()
    if program == "quoralutl":
        member = stores.quorald_from(build, snapshot, directory, "restored")
    else:
        member = new_member(*flags, start=False)
        run(member, "restore", snapshot)
        member.start()
    age_s = contents.lease_age(Client(member))
    if GATES in flags:
        assert age_s >= contents.CHECKPOINT_AGE_S
    else:
        assert age_s <= time.monotonic() - started_at + 1


@pytest.mark.hunt
def test_default_checkpoints_stay_out_of_etcd_and_survive_a_rollback(new_cluster, new_member, directory):
    old = released.version(released.NEWEST)
    disabled = new_member(GATE_OFF)
    Client(disabled).grant(TTL_S)
    cluster = new_cluster("--max-feature-level=%d" % old.level, join=True)
    granted_at = time.monotonic()
    idle, renewed = (Client(cluster.leader()).grant(TTL_S) for _ in range(2))
    first = cluster.members[0]
    wait_until("both are checkpointed", lambda: first.metric("quoral_lease_checkpoints_total") >= 2, 300, 1)
    snapshot = stores.save(first, os.path.join(directory, "ours.db"))
    assert_full_ttl(lambda: stores.etcd_from(snapshot, directory), idle)

    for member in cluster.members:
        member.terminate()
        member.binary = old.server
        member.start()
        cluster.disconnect()
        cluster.lead(member)
        assert TTL_S - 1 - (time.monotonic() - granted_at) < time_to_live(member, idle) < TTL_S - 60
        if member is first:  # the old version clears a checkpoint that the new one has recorded
            renewed_at = time.monotonic()
            assert renew(member, renewed) == TTL_S
        assert time_to_live(member, renewed) > TTL_S - 1 - (time.monotonic() - renewed_at)
    assert disabled.metric("quoral_lease_checkpoints_total") == 0
