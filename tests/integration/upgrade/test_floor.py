"""Feature level 12 is the floor: every cluster reaches it, and members below it are refused.

Version 0.24.0 with a lower hold reports that level to the other members, as an older version does.
"""

import os

import pytest

from harness import membership, released
from harness.client import Ctl
from harness.cluster import BRISK
from harness.support import wait_until

LEVEL = 'quoral_feature_level{of="cluster"}'
HOLD = "--max-feature-level=8"
REFUSAL = ("runs a version before 0.24.0, or has a max-feature-level below 12: either upgrade all members to 0.24.0 "
           "first and remove that setting, or stop all members and start them with this version")


@pytest.fixture(scope="module")
def old():
    return released.version(released.OLDEST_LIVE, "quorald").server


def wait_for_level(members, level):
    wait_until("the level is %d" % level, lambda: all(member.metric(LEVEL) == level for member in members))


def test_two_of_three_founders_have_users_and_a_quota(build, new_cluster):
    cluster = new_cluster("--quota-backend-bytes=1048576", start=False)
    first, second, last = cluster.members
    first.start(wait=False)
    ctl = Ctl(build.ctl, second.start())
    assert "created" in ctl("user", "add", "alice", "--no-password")
    wait_for_level([first, second], 12)
    wait_until("the quota is enforced",
               lambda: "database space exceeded" in ctl.run("put", os.urandom(8).hex(), os.urandom(50000).hex()).stderr)
    assert Ctl(build.ctl, last.start())("user", "list") == "alice\n"
    wait_until("the level rises further", lambda: last.metric(LEVEL) > 12)


def test_an_upgraded_member_refuses_an_older_cluster_and_can_roll_back(build, new_cluster, old):
    cluster = new_cluster(HOLD, binary=old, join=True, timing=BRISK)
    first, second, last = cluster.members
    wait_for_level(cluster.members, 8)
    membership.put(cluster, first, b"before")
    last.terminate()
    last.binary = build.server
    membership.ends(last.start(wait=False), "must be at least 12, the level of 0.24.0: remove it")
    last.extra.remove(HOLD)
    last.start(wait=False)
    last.wait_for_log("refused a message from a peer", lambda entry: REFUSAL in entry["error"])
    membership.put(cluster, second, b"during")
    last.terminate()
    last.binary = old
    last.extra.append(HOLD)
    assert Ctl(build.ctl, last.start())("get", "", "--prefix", "--keys-only").split() == ["before", "during"]
    assert last.metric(LEVEL) == 8


@pytest.mark.parametrize("join", [True, False])
def test_a_new_member_does_not_join_an_older_cluster(build, new_cluster, old, join):
    cluster = new_cluster(HOLD, binary=old, join=join, size=1)
    ctl, new = Ctl(build.ctl, cluster.members[0]), cluster.new_server("new")
    if not join:
        ctl("member", "add", "new", "--learner", "--peer-urls=" + new.peer_url)
    members = ctl("member", "list")
    both = cluster.founders + ",new=" + new.peer_url
    new.extra += cluster.joining_flags(new) if join else cluster.flags(new, both, "existing")
    new.extra.remove(HOLD)
    new.binary = build.server
    new.start(wait=False)
    wait_until("it says why", lambda: REFUSAL.encode() in new.log_since_start())
    assert ctl("member", "list") == members
