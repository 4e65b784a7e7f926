"""How clusters begin, lose members and go on: first members agree on ids, a wiped member is refused, another token is another
cluster, who joins has to fit, members come and go until none of the first is left, and one member goes on alone with all
that was acknowledged.
"""

import hashlib
import shutil

import pytest

from harness import support
from harness.client import rpc
from harness.cluster import CALM
from harness.membership import (NOT_STRICT, REMOVED, change, ends, initial_cluster, join, kill, log_has, put, remove,
                                synchronize)

# A removed member may only find out when it stands for election.
IMPATIENT = ["--heartbeat-interval=100", "--election-timeout=500"]


def count(cluster, member):
    answer = cluster.call(member, "KV/Range", rpc.RangeRequest(key=b"\0", range_end=b"\0", count_only=True))
    return rpc.RangeResponse.FromString(answer).count


def first_bytes(data):
    return int.from_bytes(hashlib.sha1(data).digest()[:8], "big")


def test_ids_follow_from_urls_and_token_and_survive_other_flags(new_cluster):
    cluster = new_cluster(timing=CALM)
    ids = {m.label: first_bytes((m.peer_url + "etcd-cluster").encode()) for m in cluster.members}
    whole = first_bytes(b"".join(i.to_bytes(8, "big") for i in sorted(ids.values())))
    for member in cluster.members:
        header = cluster.status(member).header
        assert (header.member_id, header.cluster_id) == (ids[member.label], whole)
        listed = {m.name: (m.ID, list(m.peerURLs)) for m in cluster.list(member)}
        assert listed == {m.label: (ids[m.label], [m.peer_url]) for m in cluster.members}
    for i, member in enumerate(cluster.members):
        put(cluster, member, b"k%d" % i)
    assert count(cluster, cluster.members[2]) == 3
    # What the data says wins over the flags.
    restarted = cluster.members[1]
    kill(cluster, restarted)
    restarted.extra += ["--initial-cluster=m1=http://127.0.0.1:1", "--initial-advertise-peer-urls=http://127.0.0.1:1",
                        "--initial-cluster-token=other"]
    assert cluster.id_of(restarted.start()) == ids["m1"]


def test_wiped_member_is_refused(new_cluster):
    cluster = new_cluster(timing=CALM)
    wiped = next(m for m in cluster.members if m is not cluster.leader())
    wiped_id = cluster.id_of(wiped)
    synchronize(cluster)  # so that each knows that all have started
    kill(cluster, wiped)
    shutil.rmtree(wiped.data_dir)
    for state in ("new", "existing"):
        wiped.extra.append("--initial-cluster-state=" + state)
        wiped.start(wait=False)
        ends(wiped, "member %x has already been bootstrapped; start it with the data directory that it had" % wiped_id,
             code=1)
        assert len(wiped.log_fatal()) == 1


def test_another_token_makes_another_cluster(new_cluster, directory):
    cluster = new_cluster(size=2)
    first, second = cluster.members
    other = cluster.new_server("m1")
    other.data_dir, other.log_path = directory + "/other", directory + "/other.log"
    other.peer_port = second.peer_port
    other.extra = second.extra + ["--initial-cluster-token=other"]
    kill(cluster, second)
    other.start(wait=False)
    first.wait_for_log("cluster ID mismatch")
    assert not any(r in other.log_since_start() for r in support.READY)
    other.kill()
    second.start()
    cluster.leader()


def test_joining_member_must_match_the_cluster(new_cluster):
    cluster = new_cluster(size=2, timing=CALM)
    first, second = cluster.members
    dead = "http://127.0.0.1:%d" % support.free_ports(1)[0]
    joiners = [cluster.new_server("n%d" % i) for i in range(3)]
    listed = ",".join("%s=%s" % (m.name, m.peerURLs[0]) for m in cluster.list(first))
    synchronize(cluster)
    cases = [
        ("m0=%s" % dead, "cannot fetch cluster info from peer urls: could not retrieve cluster information from the "
                         "given URLs (%s: Connection refused)" % dead),
        (initial_cluster([first, second]),
         "member count is unequal; the cluster's members are %s; none of them has this member's peer URLs: add "
         "this member first, with `member add n1 --peer-urls=%s`" % (listed, joiners[1].peer_url)),
        (initial_cluster([first]), "unmatched member while checking PeerURLs")]
    for own, (initial, _) in zip(joiners, cases):  # at once, since each keeps asking for five seconds
        own.extra = cluster.flags(own, initial + "," + initial_cluster([own]), "existing")
        own.start(wait=False)
    for own, (_, error) in zip(joiners, cases):
        ends(own, error, code=1)


def test_removed_member_is_told_each_step_of_rejoining(new_cluster):
    cluster = new_cluster(NOT_STRICT, timing=CALM)
    back = cluster.members[2]
    initial = initial_cluster(cluster.members)
    remove(cluster, back)
    assert log_has(back, "to bring it back, add it again with `member add`")
    back.extra += IMPATIENT
    back.start(wait=False)  # with what it knows, or what the others tell it
    ends(back, REMOVED + "; to bring it back")
    shutil.rmtree(back.data_dir)
    back.start(wait=False)
    ends(back, REMOVED + "; to bring it back", code=1)
    change(cluster, "MemberAdd", rpc.MemberAddRequest(peerURLs=[back.peer_url]))
    back.start(wait=False)
    ends(back, REMOVED + " and then added again with a different ID: start it with an empty data directory and "
         "--initial-cluster-state=existing", code=1)
    back.extra += CALM + ["--initial-cluster-state=existing"]
    back.start()
    cluster.members.append(back)
    # One that was never there before: its list makes another cluster than the one that runs.
    new = cluster.new_server("m3")
    change(cluster, "MemberAdd", rpc.MemberAddRequest(peerURLs=[new.peer_url]))
    new.extra = cluster.flags(new, "%s,m3=%s" % (initial, new.peer_url), "new")
    new.start(wait=False)
    ends(new, "this member was added to a running cluster as member ", code=1)
    new.extra.append("--initial-cluster-state=existing")
    new.start()


def test_all_first_members_are_replaced(new_cluster):
    cluster = new_cluster(NOT_STRICT, timing=CALM)
    for i in range(3):
        put(cluster, cluster.members[0], b"before%d" % i)
        leaving = cluster.members[0]
        new = join(cluster, "n%d" % i)
        assert count(cluster, new) == i + 1
        remove(cluster, leaving)
        leaving.extra += IMPATIENT
        leaving.start(wait=False)  # with what it knows, or what the others tell it
        ends(leaving, REMOVED)
        assert len(cluster.list(new)) == 3


def test_single_member_grows_to_three(new_cluster):
    """With the strict check. The one alone has to say yes before the second can be there."""
    cluster = new_cluster(size=1, timing=CALM)
    put(cluster, cluster.members[0], b"first")
    for i in range(2):
        new = join(cluster, "n%d" % i)
        assert count(cluster, new) == i + 1
        put(cluster, new, b"then%d" % i)
    assert [len(cluster.list(m)) for m in cluster.members] == [3, 3, 3]


def test_member_returns_after_all_others_were_replaced(new_cluster):
    """Back again, it meets a leader that its log does not know."""
    cluster = new_cluster(NOT_STRICT, timing=CALM)
    put(cluster, cluster.leader(), b"first")
    away = next(m for m in cluster.members if m is not cluster.leader())
    away_id = cluster.id_of(away)
    kill(cluster, away)
    for i, leaving in enumerate([m for m in cluster.members if m is not away]):
        join(cluster, "n%d" % i, learner=True)  # one of three is away: a fourth voter would have to be there at once
        remove(cluster, leaving)
    put(cluster, cluster.leader(), b"last")
    away.start()
    assert count(cluster, away) == 2
    assert {m.ID for m in cluster.list(away)} == {away_id} | {cluster.id_of(m) for m in cluster.members}


@pytest.mark.smoke
def test_force_new_cluster_keeps_acknowledged_writes_and_removes_the_others(new_cluster):
    cluster = new_cluster(timing=CALM)
    survivor = cluster.leader()  # the one with the longest log: a majority has all that was acknowledged
    for i in range(200):
        put(cluster, survivor, b"key%d" % i)
    kill(cluster, *cluster.members)
    before = None
    for flag in ("--force-new-cluster", "--force-new-cluster", "--force-new-cluster=false"):
        survivor.extra.append(flag)
        survivor.start()
        assert count(cluster, survivor) == 200
        header = cluster.status(survivor).header
        before = before or (header.member_id, header.cluster_id)
        assert (header.member_id, header.cluster_id) == before
        assert [m.name for m in cluster.list(survivor)] == [survivor.label]
        put(cluster, survivor, b"key0", flag.encode())
        kill(cluster, survivor)
    survivor.start()
    for _ in range(2):
        for member in cluster.members:
            if member is not survivor:
                member.extra += IMPATIENT
                member.start(wait=False)
                ends(member, REMOVED)
    survivor.wait_for_log("rejected stream from remote peer because it was removed")
    put(cluster, survivor, b"last")
