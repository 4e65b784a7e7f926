"""A row of one member's store is changed while the cluster is under load. The member is found to have diverged, and is
resynchronized from a snapshot.

Once the member has refused a read, it never returns the wrong value again. No acknowledged write is lost. Afterwards
the stores are equal, and the bad one is kept together with the name of the key.
"""

import itertools
import json
import os
import signal
import time

import grpc
import pytest

from harness import membership, resources, stores, support
from harness.client import Client, rpc
from harness.cluster_load import Member
from harness.load import Worker
from harness.support import wait_until

KEY, GOOD, BAD = b"ch\nanged", b"good", b"damaged"
VALUE = b"v" * 100
TIMING = ["--heartbeat-interval=100", "--election-timeout=1000"]
PERIODIC_CHECK = "--corrupt-check-time=1s"


def connect(server):
    return Member(server.label, server.client_port)


class Writer(Worker):
    """Puts new keys through each of the servers in turn."""

    def __init__(self, servers):
        super().__init__()
        self.members = [connect(server) for server in servers]
        self.acknowledged = set()
        self.start()

    def run(self):
        for number, member in enumerate(itertools.cycle(self.members)):
            if self.stop:
                return
            key = b"load%d" % number
            if member.tries("KV/Put", rpc.PutRequest(key=key, value=VALUE), rpc.PutResponse):
                self.acknowledged.add(key)
            time.sleep(0.02)


class Reader(Worker):
    """Keeps reading the damaged key, and counts the wrong values that come after the first refusal."""

    def __init__(self, server, must_be_right):
        super().__init__()
        self.calls = support.Calls(server.target)
        resources.defer(self.calls.close)
        self.must_be_right = must_be_right
        self.wrong = 0
        self.start()

    def run(self):
        request = rpc.RangeRequest(key=KEY, serializable=True).SerializeToString()
        while not self.stop:
            try:
                answer = rpc.RangeResponse.FromString(self.calls.unary("etcdserverpb.KV/Range")(request, timeout=5))
                self.wrong += self.must_be_right and [kv.value for kv in answer.kvs] != [GOOD]
            except grpc.RpcError as error:
                self.must_be_right |= "unhealthy cluster" in error.details()
            time.sleep(0.005)


class Damaged:
    """A cluster under load. `target` is a stopped member whose store has a wrong value for KEY."""

    def __init__(self, build, cluster):
        self.build, self.cluster = build, cluster
        leader = cluster.leader()
        revision = connect(leader).ask("KV/Put", rpc.PutRequest(key=KEY, value=GOOD), rpc.PutResponse).header.revision
        leader.wait_for_log("feature level has risen")
        self.target = next(member for member in cluster.members if member is not leader)
        self.store = os.path.join(self.target.data_dir, "member", "store")
        self.writer = Writer([member for member in cluster.members if member is not self.target])
        self.wait_until_flushed(revision)  # otherwise a start would apply the put again and undo the damage
        membership.kill(cluster, self.target)
        kv = rpc.RangeResponse().kvs.add(create_revision=2, mod_revision=2, version=1, value=BAD)
        self.put_row(b"K" + KEY, b"\0" + kv.SerializeToString())

    def wait_until_flushed(self, revision):
        """The first new table may belong to a flush that began earlier."""
        wait_until("the target has the key", lambda: self.cluster.status(self.target).header.revision >= revision)
        for _ in range(2):
            before = stores.tables(self.store)
            wait_until("the target is flushed", lambda: stores.tables(self.store) - before)

    def put_row(self, key, value):
        with open(os.path.join(self.store, "CURRENT"), encoding="ascii") as current:
            generation = os.path.join(self.store, current.read().strip())
        stores.run(self.build.test_program("put_row"), generation, key.hex(), value.hex())

    def is_repaired(self):
        return os.path.isdir(os.path.join(self.store, "1.kept"))

    def expect_repair(self, reader, repairs=(1,)):
        wait_until("the target has another store", self.is_repaired)
        self.target.wait_ready(support.PATIENCE_S)
        member = connect(self.target)
        wait_until("the target serves again", member.serves)
        assert member.get(KEY) == GOOD
        wait_until("the metric counts the repair", lambda: self.target.metric("quoral_repairs_total") in repairs)
        self.writer.abort()
        reader.abort()
        assert reader.wrong == 0

        answer = member.ask("KV/Range", rpc.RangeRequest(key=b"load", range_end=b"loae"), rpc.RangeResponse)
        assert self.writer.acknowledged <= {kv.key for kv in answer.kvs if kv.value == VALUE}
        revision = answer.header.revision
        for server in self.cluster.members:
            client = Client(server)
            wait_until(server.label + " has caught up", lambda: client.status().header.revision >= revision)
        assert len({connect(server).hash(revision) for server in self.cluster.members}) == 1

        with open(os.path.join(self.store, "1.kept", "differing-keys.jsonl"), encoding="utf-8") as lines:
            listed = [json.loads(line) for line in lines]
        assert (listed[0]["key"].encode(), listed[-1]["differing-keys"]) == (KEY, 1)


@pytest.fixture
def damage(build, new_cluster):
    return lambda *flags: Damaged(build, new_cluster("--snapshot-count=20", *flags, timing=TIMING))


@pytest.mark.smoke
def test_periodic_check_repairs_a_follower(damage):
    damaged = damage(PERIODIC_CHECK)
    reader = Reader(damaged.target, must_be_right=False)
    damaged.target.start(wait=False)
    damaged.expect_repair(reader)


def test_diverged_leader_hands_over_and_is_repaired(damage):
    """Only leaders compare the stores, and only the target is configured to."""
    damaged = damage()
    damaged.target.extra.append(PERIODIC_CHECK)
    reader = Reader(damaged.target, must_be_right=False)
    damaged.target.start()

    def has_handed_over():
        if membership.log_has(damaged.target, "transferring leadership"):
            return True
        move = rpc.MoveLeaderRequest(targetID=damaged.cluster.id_of(damaged.target))
        leader = damaged.cluster.leader()
        if leader is not damaged.target:
            members[leader].tries("Maintenance/MoveLeader", move, rpc.MoveLeaderResponse)
        return False

    members = {server: connect(server) for server in damaged.cluster.members}
    wait_until("the target leads, and hands over", has_handed_over, interval=0.1)
    damaged.expect_repair(reader)


@pytest.mark.asan
def test_repair_survives_kills_at_any_time(damage):
    damaged = damage(PERIODIC_CHECK)
    reader = Reader(damaged.target, must_be_right=False)
    for kills in range(20):
        damaged.target.start(wait=False)
        time.sleep(0.3 + 0.13 * kills)
        assert damaged.target.kill() == -signal.SIGKILL
        if damaged.is_repaired():
            break
    damaged.target.start(wait=False)
    damaged.expect_repair(reader, repairs=(0, 1))


def test_initial_check_never_serves_the_wrong_value(damage):
    damaged = damage("--feature-gates=InitialCorruptCheck=true")
    reader = Reader(damaged.target, must_be_right=True)
    damaged.target.start(wait=False)
    damaged.expect_repair(reader)


def test_repair_uses_the_leaders_store_when_the_third_member_is_lost(damage):
    damaged = damage()
    damaged.put_row(b"Mdiffers", b"\1")  # as if divergence had been detected before the member stopped
    leader = damaged.cluster.leader()
    lost = next(member for member in damaged.cluster.members if member not in (leader, damaged.target))
    membership.kill(damaged.cluster, lost)
    reader = Reader(damaged.target, must_be_right=True)
    damaged.target.start(wait=False)
    wait_until("the target has another store", damaged.is_repaired)
    lost.start()
    damaged.expect_repair(reader)
