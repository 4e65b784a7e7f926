"""A follower that is too far behind gets the leader's store: while it runs, with watches open on it; and while it is killed
again and again in the middle of it. Afterwards all stores are equal.
"""

import os
import random
import signal
import time

import pytest

from harness import membership, support
from harness.client import rpc
from harness.cluster import CALM
from harness.cluster_load import Member
from harness.load import Worker

CATCHUP = 20  # entries that the leader keeps for followers
KEYS = 40
FLAGS = ["--snapshot-catchup-entries=%d" % CATCHUP, "--snapshot-count=200"]


class Watch(Worker):
    """Everything that happens, as one member tells it."""

    def __init__(self, member):
        super().__init__()
        self.events = []
        self.ended = None
        self.calls = support.Calls(member.target)
        create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"\0", range_end=b"\0", prev_kv=True))
        self.stream = self.calls.stream("etcdserverpb.Watch/Watch")(iter([create.SerializeToString()]))
        assert rpc.WatchResponse.FromString(next(self.stream)).created
        self.start()

    def interrupt(self):
        self.calls.close()

    def run(self):
        try:
            for data in self.stream:
                answer = rpc.WatchResponse.FromString(data)
                if answer.canceled:
                    self.ended = "cancelled, compacted at %d" % answer.compact_revision
                    return
                for event in answer.events:
                    self.events.append((event.kv.mod_revision, event.kv.key, event.kv.value, event.prev_kv.mod_revision))
        except Exception as error:  # pylint: disable=broad-except
            self.ended = str(error)


class Writer:
    """Puts through the leader, and what a watch must tell of them."""

    def __init__(self, leader, retries=True):
        """A retried put can be applied twice, and `expected` then lacks its first event."""
        self.retries = retries
        self.leader = Member(leader.label, leader.client_port)
        self.expected = []
        self.last = {}

    def put(self, count, size):
        for _ in range(count):
            key = b"key%d" % random.randrange(KEYS)
            value = os.urandom(size)
            request = rpc.PutRequest(key=key, value=value)
            revision = (self.leader.ask("KV/Put", request, rpc.PutResponse).header.revision if self.retries
                        else self.leader.put(key, value))
            self.expected.append((revision, key, value, self.last.get(key, 0)))
            self.last[key] = revision


def roles(cluster):
    leader = cluster.leader()
    return leader, next(m for m in cluster.members if m is not leader)


def revision(cluster, member):
    return cluster.status(member).header.revision


def caught_up(cluster, follower, leader):
    cluster.wait("%s has caught up" % follower.label, lambda: revision(cluster, follower) == revision(cluster, leader))


def hash_of(cluster, member):
    answer = rpc.HashKVResponse.FromString(cluster.call(member, "Maintenance/HashKV", rpc.HashKVRequest()))
    return answer.hash, answer.hash_revision, answer.compact_revision


def check_equal(cluster):
    """Without a revision HashKV answers for what a member has applied: any of them may be behind the last write."""
    membership.synchronize(cluster)
    assert len({hash_of(cluster, member) for member in cluster.members}) == 1


def generations(member):
    return [n for n in os.listdir(os.path.join(member.data_dir, "member", "store")) if n.isdigit()]


def installed(member):
    member.await_queued_log()
    with open(member.log_path, "rb") as log:
        return log.read().count(b"installs a snapshot")


@pytest.mark.smoke
def test_watch_misses_nothing_while_its_member_installs_a_snapshot(new_cluster, scale):
    """The follower stops for a while and finds that the leader's log begins behind it."""
    cluster = new_cluster(*FLAGS, timing=CALM)
    leader, follower = roles(cluster)
    watch = Watch(follower)
    writer = Writer(leader, retries=False)

    def fall_behind_and_catch_up():
        follower.pause()
        writer.put(CATCHUP * 10, 2000)
        follower.process.send_signal(signal.SIGCONT)
        writer.put(30, 20)
        caught_up(cluster, follower, leader)
        cluster.wait("the watch has told of everything",
                     lambda: watch.ended or len(watch.events) >= len(writer.expected))
        assert not watch.ended
        assert watch.events == writer.expected
        return installed(follower)

    for snapshots in range(scale(2, hunt=10)):
        cluster.wait("another snapshot is installed", lambda: fall_behind_and_catch_up() > snapshots)
    check_equal(cluster)
    cluster.wait("old generations are gone", lambda: len(generations(follower)) == 1)


def test_member_is_killed_while_it_installs_a_snapshot(new_cluster, scale):
    """kill -9 at any time while it receives and installs: what it comes back with is whole."""
    cluster = new_cluster(*FLAGS, timing=[])  # a failed transfer is retried after an election timeout
    leader, follower = roles(cluster)
    writer = Writer(leader)

    for _ in range(scale(3, hunt=10)):
        membership.kill(cluster, follower)
        # The leader may still be keeping its log for the follower, after the previous snapshot. A new leader is not.
        leader = next(m for m in cluster.members if m not in (leader, follower))
        cluster.lead(leader)
        writer.put(CATCHUP * 10, 5000)
        kills = 0
        for latest_s in (0.003, 0.01, 0.03, 0.1):
            if not membership.starts_receiving_snapshot(cluster, follower, writer.expected[-1][0]):
                break
            time.sleep(random.uniform(0, latest_s))
            assert follower.kill() == -signal.SIGKILL
            kills += 1
        assert kills > 0, "no snapshot was needed: the test shows nothing"
        membership.disconnect(cluster, follower)
        follower.stop()
        follower.start()
        check_equal(cluster)
    cluster.wait("old generations are gone", lambda: len(generations(follower)) == 1)


def test_lag_beyond_the_leaders_memory_is_served_from_its_wal(new_cluster):
    cluster = new_cluster("--memory-budget-bytes=%d" % (128 << 20), timing=CALM)
    leader, follower = roles(cluster)
    check_equal(cluster)
    membership.kill(cluster, follower)
    Writer(leader).put(40, 500000)
    membership.disconnect(cluster, follower)
    follower.start()
    check_equal(cluster)
    assert not installed(follower)
