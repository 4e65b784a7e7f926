"""A cluster in service: what followers and learners answer, who leads, who leaves; on every member the same keys."""

import time
import urllib.error
import urllib.request

import grpc
import pytest

from harness import support
from harness.client import rpc
from harness.cluster import CALM
from harness.membership import NOT_STRICT, REMOVED, disconnect, ends, initial_cluster, join, kill, put, synchronize

NOT_FOR_LEARNERS = "etcdserver: rpc not supported for learner"


def followers_of(cluster):
    leader = cluster.leader()
    return [m for m in cluster.members if m is not leader]


def error_of(cluster, member, method, request):
    """Its text; the call must fail."""
    try:
        cluster.call(member, method, request)
    except grpc.RpcError as e:
        return e.details()
    return "no error"


def get(cluster, member, key, serializable=False):
    answer = cluster.call(member, "KV/Range", cluster.rpc.RangeRequest(key=key, serializable=serializable))
    return [kv.value for kv in cluster.rpc.RangeResponse.FromString(answer).kvs]


def page(member, path):
    """(status, body) of an HTTP page."""
    try:
        with urllib.request.urlopen(member.url + path, timeout=support.PATIENCE_S) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as e:
        return e.code, e.read().decode()


def same_keys(cluster):
    """The same hash everywhere, at a revision that all have."""
    put(cluster, cluster.members[0], b"last")
    revision = min(cluster.status(m).header.revision for m in cluster.members)
    request = cluster.rpc.HashKVRequest(revision=revision)
    answers = [cluster.rpc.HashKVResponse.FromString(cluster.call(m, "Maintenance/HashKV", request))
               for m in cluster.members]
    assert len({(a.hash, a.hash_revision) for a in answers}) == 1


def test_requests_through_a_follower_do_not_wait_for_heartbeats(new_cluster):
    """With a heartbeat every ten seconds, they would take minutes. The third member only shortens the first election."""
    cluster = new_cluster("--heartbeat-interval=10000", "--election-timeout=50000", start=False)
    leader, follower, third = cluster.members
    third.extra += CALM
    cluster.start()
    if cluster.leader() is not leader:
        cluster.call(cluster.leader(), "Maintenance/MoveLeader", rpc.MoveLeaderRequest(targetID=cluster.id_of(leader)))
    kill(cluster, third)
    cluster.agree_on(leader)
    end = time.monotonic() + support.PATIENCE_S
    for i in range(20):
        put(cluster, follower, b"key", b"%d" % i)
        assert get(cluster, follower, b"key") == [b"%d" % i]
        assert time.monotonic() < end


def test_losing_the_leader_costs_a_followers_clients_only_retryable_errors(new_cluster):
    cluster = new_cluster(timing=CALM)
    leader = cluster.leader()
    follower = followers_of(cluster)[0]
    kill(cluster, leader)

    def is_put(value):
        try:
            return put(cluster, follower, b"after", value)
        except grpc.RpcError as e:
            assert e.code() == grpc.StatusCode.UNAVAILABLE and "not leader" not in e.details()
            return False

    for i in range(5):
        support.wait_until("a put succeeds without the old leader", lambda: is_put(b"%d" % i))
    assert get(cluster, follower, b"after") == [b"4"]
    leader.start()
    same_keys(cluster)


def refusals(cluster, learner):
    requests = {
        "KV/Range": rpc.RangeRequest(key=b"a"), "KV/Put": rpc.PutRequest(key=b"a"), "KV/Txn": rpc.TxnRequest(),
        "KV/DeleteRange": rpc.DeleteRangeRequest(key=b"a"), "KV/Compact": rpc.CompactionRequest(revision=1),
        "Lease/LeaseGrant": rpc.LeaseGrantRequest(TTL=10), "Lease/LeaseLeases": rpc.LeaseLeasesRequest(),
        "Cluster/MemberList": rpc.MemberListRequest(), "Maintenance/Alarm": rpc.AlarmRequest(),
        "Maintenance/HashKV": rpc.HashKVRequest(), "Maintenance/MoveLeader": rpc.MoveLeaderRequest(targetID=1),
    }
    for method, request in requests.items():
        assert error_of(cluster, learner, method, request) == NOT_FOR_LEARNERS, method


@pytest.mark.smoke
def test_learner_answers_next_to_nothing_until_it_is_promoted(new_cluster):
    cluster = new_cluster(NOT_STRICT, timing=CALM)
    put(cluster, cluster.members[0], b"a", b"1")
    new = cluster.new_server("m3")
    answer = rpc.MemberAddResponse.FromString(cluster.call(
        followers_of(cluster)[0], "Cluster/MemberAdd", rpc.MemberAddRequest(peerURLs=[new.peer_url], isLearner=True)))
    assert answer.member.isLearner and len(answer.members) == 4
    promote = rpc.MemberPromoteRequest(ID=answer.member.ID)
    synchronize(cluster)
    assert "in sync with leader" in error_of(cluster, cluster.members[0], "Cluster/MemberPromote", promote)
    new.extra = cluster.flags(new, initial_cluster(cluster.members + [new]), "existing")
    new.start()
    refusals(cluster, new)
    assert get(cluster, new, b"a", serializable=True) == [b"1"]
    status = cluster.status(new)
    assert status.isLearner and status.leader == cluster.id_of(cluster.leader())
    assert page(new, "/health") == (200, '{"health":"true","reason":""}')
    code, text = page(new, "/readyz?verbose")
    assert code == 503 and "[-]non_learner failed: not supported for learner" in text
    assert "[+]linearizable_read ok" in text
    assert "\netcd_server_is_learner 1\n" in page(new, "/metrics")[1]
    cluster.call(followers_of(cluster)[1], "Cluster/MemberPromote", promote)
    cluster.wait("the leader counts the promotion",
                 lambda: "\netcd_server_learner_promote_successes 1\n" in page(cluster.leader(), "/metrics")[1])
    cluster.members.append(new)
    cluster.wait("the promoted member knows", lambda: not cluster.status(new).isLearner)
    put(cluster, new, b"a", b"2")
    assert page(new, "/readyz")[0] == 200
    same_keys(cluster)


@pytest.mark.smoke
def test_leadership_moves_to_each_member(new_cluster):
    cluster = new_cluster(timing=CALM)
    for member in cluster.members * 2:
        leader = cluster.leader()
        move = rpc.MoveLeaderRequest(targetID=cluster.id_of(member))
        for other in followers_of(cluster):
            assert error_of(cluster, other, "Maintenance/MoveLeader", move) == "etcdserver: not leader"
        term = cluster.status(leader).raftTerm
        assert cluster.call(leader, "Maintenance/MoveLeader", move) == b"", "the answer has no field"
        cluster.agree_on(member)
        assert cluster.status(member).raftTerm == term + (member is not leader)
        put(cluster, leader, b"moved")
    nobody = rpc.MoveLeaderRequest(targetID=1)
    assert error_of(cluster, cluster.leader(), "Maintenance/MoveLeader", nobody) == "etcdserver: bad leader transferee"
    same_keys(cluster)


def leave(cluster, member):
    """Removes a member by asking itself."""
    request = rpc.MemberRemoveRequest(ID=cluster.id_of(member))
    left = rpc.MemberRemoveResponse.FromString(cluster.call(member, "Cluster/MemberRemove", request)).members
    disconnect(cluster, member)
    cluster.members.remove(member)
    assert {m.ID for m in left} == {cluster.id_of(m) for m in cluster.members}
    ends(member, REMOVED, code=0)
    cluster.leader()


def test_member_answers_its_own_removal_before_it_exits(new_cluster):
    """A leader, a follower, one of two."""
    cluster = new_cluster(NOT_STRICT, timing=CALM)
    put(cluster, cluster.members[0], b"a")
    leave(cluster, cluster.leader())
    join(cluster, "n0")
    leave(cluster, followers_of(cluster)[0])
    leave(cluster, cluster.leader())
    assert get(cluster, cluster.members[0], b"a") == [b"v"]


def test_stopped_member_is_removed_at_once(new_cluster):
    """Also while the cluster is young and by the strict check."""
    cluster = new_cluster(timing=CALM)
    gone = cluster.leader()
    request = rpc.MemberRemoveRequest(ID=cluster.id_of(gone))
    cluster.members.remove(gone)
    gone.terminate()
    put(cluster, cluster.members[0], b"a")  # a round trip, so that the member has seen the connection close
    answer = cluster.call(cluster.members[0], "Cluster/MemberRemove", request)
    assert len(rpc.MemberRemoveResponse.FromString(answer).members) == 2
