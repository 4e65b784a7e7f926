"""With --feature-gates=LeaseCheckpoint=true, a lease's remaining TTL survives leader changes, restarts and backups.

The races between checkpoints and keepalives are covered by tests/unit/actors/lease/test_lease_checkpoints.c and the
simulator.
"""

import os
import time

from harness import contents, released, stores
from harness.client import Client, rpc
from harness.support import PATIENCE_S, wait_until

GATES = "--feature-gates=LeaseCheckpoint=true,LeaseCheckpointPersist=true"
TTL_S = 600


def time_to_live(member, lease):
    answer = Client(member).call("Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=lease))
    assert answer.grantedTTL == TTL_S
    return answer.TTL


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
    renewed_at = time.monotonic()
    answers = Client(restored).calls.stream("etcdserverpb.Lease/LeaseKeepAlive")(
        iter([rpc.LeaseKeepAliveRequest(ID=lease).SerializeToString()]), timeout=PATIENCE_S)
    assert rpc.LeaseKeepAliveResponse.FromString(next(answers)).TTL == TTL_S
    restored.kill()
    assert time_to_live(restored.start(), lease) > TTL_S - 1 - (time.monotonic() - renewed_at)


def test_leases_in_a_store_of_format_7_get_checkpoints(new_member, directory):
    sample = released.sample("0.7.1", directory)
    member = new_member(GATES, data_dir=sample.data_dir, zeromq=True)
    wait_for_checkpoints(member, 1)
    member.terminate()
    contents.verify(member.start(), sample.expected)
