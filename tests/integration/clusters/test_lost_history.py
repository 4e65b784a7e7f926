"""A rolled-back disk makes a cluster lose committed writes, and the only member that has them returns."""

import os
import shutil
import signal
import subprocess
import urllib.error
import urllib.request

import grpc
import pytest

from harness import support
from harness.client import rpc
from harness.cluster import BRISK
from harness.support import wait_until

hunt = pytest.mark.hunt
LOST = b"alice-5d81c0e7"
DETECTED = "the cluster has lost entries that this member has committed"
SHORT_LOG = "--snapshot-catchup-entries=5"


def attempt(cluster, member, method, request):
    """Returns None if the member refuses the request or does not answer."""
    try:
        return cluster.call(member, method, request, timeout=2)
    except grpc.RpcError:
        cluster.disconnect()  # gRPC would wait for seconds before it connects again
        return None


def put(cluster, member, value, key=b"lock"):
    wait_until("a put succeeds", lambda: attempt(cluster, member, "KV/Put", rpc.PutRequest(key=key, value=value)))


def holder(cluster, member, serializable=False):
    response = attempt(cluster, member, "KV/Range", rpc.RangeRequest(key=b"lock", serializable=serializable))
    return response and rpc.RangeResponse.FromString(response).kvs[0].value


def lose_history(cluster, lost=20, new=2, terms=0, pauses=False):
    """The lost history has `terms` elections. With one, the new history reuses its term."""
    witness = cluster.leader()
    majority = rolled_back, behind = [member for member in cluster.members if member is not witness]
    witness.wait_for_log("feature level has risen")
    put(cluster, behind, b"free")
    rolled_back.kill()
    shutil.copytree(rolled_back.data_dir, rolled_back.data_dir + ".old")
    rolled_back.start()
    behind.kill()
    for term in range(terms):
        cluster.lead(witness if term % 2 else rolled_back)
    put(cluster, witness, LOST)
    for _ in range(lost):
        put(cluster, witness, b"lost", key=b"filler")
    if pauses:
        witness.pause()
    else:
        witness.kill()
    cluster.wipe(rolled_back)
    os.rename(rolled_back.data_dir + ".old", rolled_back.data_dir)
    for member in majority:
        member.start(wait=False)
    for _ in range(new):
        put(cluster, behind, b"bob")
    return witness, majority


def expect_conflict(cluster, witness, majority):
    def has_stopped_serving():
        assert holder(cluster, witness) is None
        return witness.log_entries(DETECTED) and holder(cluster, witness, serializable=True) is None

    wait_until("the member stops serving", has_stopped_serving)
    assert witness.alive()
    for member in majority:
        put(cluster, member, b"serves", key=b"majority")
        assert wait_until("a read succeeds", lambda member=member: holder(cluster, member)) == b"bob"


def readiness(member):
    try:
        with urllib.request.urlopen(member.url + "/readyz", timeout=support.PATIENCE_S):
            return "ready"
    except urllib.error.HTTPError as error:
        return error.read().decode()
    except OSError:
        return "not listening"


def move_aside(member):
    member.stop()
    os.rename(member.data_dir, member.data_dir + ".aside")


def expect_one_cluster(cluster, value):
    wait_until("all members serve", lambda: all(holder(cluster, member) == value for member in cluster.members))
    cluster.wait_for_voters("m0", "m1", "m2")


@pytest.mark.parametrize("secured", [None, pytest.param([], marks=hunt)], ids=["plain", "secured"])
def test_member_stops_serving_and_rejoins_without_its_data(new_cluster, secured):
    cluster = new_cluster(join=True, timing=BRISK, secured=secured)
    witness, majority = lose_history(cluster, terms=1)
    expect_conflict(cluster, witness.start(wait=False), majority)
    move_aside(witness)
    witness.start(wait=False)
    expect_one_cluster(cluster, b"bob")


@hunt
def test_conflict_survives_a_restart_and_a_forced_cluster_recovers_the_writes(build, new_cluster):
    cluster = new_cluster(join=True, timing=BRISK)
    witness, majority = lose_history(cluster)
    expect_conflict(cluster, witness.start(wait=False), majority)
    for member in majority:
        move_aside(member)
    witness.terminate()
    witness.start(wait=False)
    wait_until("/readyz explains the conflict", lambda: "the cluster has lost" in readiness(witness))
    assert holder(cluster, witness, serializable=True) is None

    witness.terminate()
    subprocess.run([build.utl, "clear-conflict", witness.data_dir], check=True)
    witness.extra.append("--force-new-cluster")
    witness.start()
    for member in majority:
        member.start(wait=False)
    expect_one_cluster(cluster, LOST)
    wait_until("all members are ready", lambda: all(readiness(member) == "ready" for member in cluster.members))


@hunt
@pytest.mark.parametrize("lost, new, terms, pauses", [(3, 60, 0, False), (3, 60, 1, False), (60, 2, 4, False),
                                                      (3, 60, 4, True)])
def test_conflict_is_found_although_the_logs_do_not_overlap(new_cluster, lost, new, terms, pauses):
    cluster = new_cluster(SHORT_LOG)
    witness, majority = lose_history(cluster, lost, new, terms, pauses)
    if pauses:
        witness.process.send_signal(signal.SIGCONT)
    else:
        witness.start(wait=False)
    expect_conflict(cluster, witness, majority)
