"""--leader-priority and slow members, with real processes. The unit tests cover the timing on virtual time."""

import json
import os
import urllib.error
import urllib.request

import grpc
import pytest

from harness import membership, netns, support
from harness.client import Ctl
from harness.cluster import BRISK
from harness.fault_world import pause

SLOW = 'quoral_slow{stage="sync"}'
TRANSFERS = "quoral_leader_priority_transfers_total"
MARK_S = 15  # 30 election timeouts of BRISK
NO_TRANSFER_S = 8  # longer than the 10 election timeouts after which a transfer begins


def cluster_with(new_cluster, *priorities, **options):
    cluster = new_cluster(timing=BRISK, start=False, **options)
    for member, priority in zip(cluster.members, priorities):
        member.extra.append("--leader-priority=%d" % priority)
    return cluster


def probe(member, path):
    """Returns the body of the health check, whether it passes or fails."""
    try:
        with urllib.request.urlopen(member.url + path, timeout=support.PATIENCE_S) as response:
            return response.read().decode()
    except urllib.error.HTTPError as error:
        return error.read().decode()


def write(cluster, member, key=b"key"):
    """Returns whether the write succeeded. With a short election timeout, a busy machine can cause an election."""
    try:
        return membership.put(cluster, member, key)
    except grpc.RpcError:
        return False


@pytest.mark.hunt
def test_leadership_follows_priorities_until_it_is_moved_manually(new_cluster):
    cluster = cluster_with(new_cluster, 0, 1, 2)
    tie_breaker, ordinary, preferred = cluster.members
    for member in (tie_breaker, ordinary):
        member.start(wait=False)
    ordinary.wait_ready(support.PATIENCE_S)
    tie_breaker.wait_ready(support.PATIENCE_S)
    cluster.agree_on(ordinary)
    preferred.start()
    cluster.agree_on(preferred)
    assert [m.metric("quoral_leader_priority") for m in cluster.members] == [0, 1, 2]

    def is_postponed():
        cluster.lead(tie_breaker)  # does nothing unless an election has ended the manual choice
        return tie_breaker.log_entries("the leadership was moved here manually")

    cluster.wait("the tie-breaker postpones its transfer", is_postponed, interval=0.2)


def test_a_tie_breaker_with_the_only_complete_log_is_elected_and_hands_over(new_cluster):
    cluster = cluster_with(new_cluster, 0, 1, 1).start()
    tie_breaker, lagging, failing = cluster.members
    membership.kill(cluster, lagging)
    cluster.wait("a write succeeds", lambda: write(cluster, failing, b"only here"))
    membership.kill(cluster, failing)
    # The restart rules out that the tie-breaker is still leading, or that old messages help the lagging member.
    membership.kill(cluster, tie_breaker)
    tie_breaker.start(wait=False)
    lagging.start()
    tie_breaker.wait_ready(support.PATIENCE_S)
    cluster.agree_on(lagging)
    assert tie_breaker.log_entries("became leader")
    assert (tie_breaker.metric("quoral_leader_priority"), lagging.metric("quoral_leader_priority")) == (0, 1)


@pytest.mark.hunt
def test_a_preferred_member_leads_only_once_it_reaches_all_voters(network, new_cluster):
    def place(binary, data_dir, label):
        return netns.PlacedServer(network.add_node(), binary, data_dir, label)

    cluster = cluster_with(new_cluster, 1, 1, 2, make=place)
    *others, preferred = cluster.members
    for member in others:
        member.start(wait=False)
    for member in others:
        member.wait_ready(support.PATIENCE_S)
    follower = others[others[0] is cluster.leader()]
    netns.cut([follower.node], [preferred.node])
    preferred.start()
    pause(NO_TRANSFER_S)
    assert [member.metric(TRANSFERS) for member in others] == [0, 0]
    follower.node.heal()
    preferred.node.heal()
    cluster.agree_on(preferred)


@pytest.mark.hunt
def test_a_preferred_member_leads_only_while_it_has_a_seat(build, new_cluster):
    cluster = cluster_with(new_cluster, 0, 2, 1, join=True).start()
    founders = list(cluster.members)
    preferred = cluster.add("preferred", "--leader-priority=9")
    cluster.add("other")
    cluster.agree_on(founders[1])
    ctl = Ctl(build.ctl, founders[0])
    ctl("member", "voters", "5")
    cluster.agree_on(preferred)
    ctl("member", "voters", "3")
    cluster.wait_for_voters("m0", "m1", "m2")
    cluster.agree_on(founders[1])
    transfers = founders[1].metric(TRANSFERS)
    pause(NO_TRANSFER_S)
    assert founders[1].metric(TRANSFERS) == transfers


@pytest.fixture
def slow_cluster(build, new_cluster):
    """A cluster whose last member is marked as slow, and the file that keeps its disk slow."""
    cluster = cluster_with(new_cluster, 1, 1, 0)
    switch = cluster.members[2].data_dir + ".slow"
    for member in cluster.members[:2]:
        member.start(wait=False)
    os.environ.update(LD_PRELOAD=build.test_program("libslow_sync.so"), SLOW_SYNC_FILE=switch)
    cluster.members[2].start(wait=False)
    del os.environ["LD_PRELOAD"]
    for member in cluster.members:
        member.wait_ready(support.PATIENCE_S)
    open(switch, "w").close()

    def is_unready():
        write(cluster, cluster.members[0])
        return "[-]not_slow failed" in probe(cluster.members[2], "/readyz/not_slow")

    cluster.wait("the slow member is not ready", is_unready, seconds=MARK_S + support.PATIENCE_S, interval=0.2)
    return cluster, switch


@pytest.mark.hunt
def test_a_slow_member_is_reported_and_is_unready_only_while_a_majority_is_ready(build, slow_cluster):
    cluster, _ = slow_cluster
    first, second, slow = cluster.members
    assert [m.metric(SLOW) for m in cluster.members] == [0, 0, 1]
    entry, = slow.log_entries("persistently slower")
    assert entry["typical-apply-ms"] < 1000  # A trickle of writes must not look like a slow applier.
    assert "not_slow" not in probe(slow, "/readyz?verbose&exclude=not_slow")
    members = json.loads(Ctl(build.ctl, slow)("endpoint", "overview", "-w", "json"))["members"]
    assert [m["name"] for m in members if "syncs its log much more slowly" in str(m.get("problems"))] == [slow.label]

    membership.kill(cluster, second if cluster.leader() is first else first)
    cluster.wait("the slow member passes the check", lambda: probe(slow, "/readyz/not_slow") == "ok\n")
    assert slow.metric(SLOW) == 1


@pytest.mark.hunt
def test_a_slow_member_recovers_in_an_idle_cluster(slow_cluster):
    cluster, switch = slow_cluster
    slow = cluster.members[2]
    os.remove(switch)
    cluster.wait("the mark is removed", lambda: slow.metric(SLOW) == 0, seconds=2 * MARK_S + support.PATIENCE_S,
                 interval=0.2)
    cluster.wait("the member is ready", lambda: probe(slow, "/readyz") == "ok\n")
