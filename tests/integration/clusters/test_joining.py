"""What clients get from a member that is still joining, and from a membership change that is not committed."""

import http.client
import json
import os
import re
import subprocess

import grpc
import pytest
import zmq

from harness import membership, native_client, relay, resources, support
from harness.client import rpc
from harness.cluster import CALM
from harness.membership import NOT_STRICT, initial_cluster, kill, put

KEYS = 60
ALL_KEYS = rpc.RangeRequest(key=b"k", range_end=b"l", serializable=True, count_only=True)
SERVING, NOT_SERVING = b"\x08\x01", b"\x08\x02"
FAST = ["--heartbeat-interval=50", "--election-timeout=500"]


def request(member, path, body=None):
    """Sends an HTTP request, and returns the connection without waiting for the response."""
    connection = http.client.HTTPConnection(member.target, timeout=support.PATIENCE_S)
    resources.defer(connection.close)
    connection.request("POST" if body else "GET", path, json.dumps(body) if body else None)
    return connection


def status_of(member, path):
    return request(member, path).getresponse().status


def connect(member):
    calls = support.Calls(member.target)
    resources.defer(calls.close)
    return calls


def health(calls):
    return calls.unary("grpc.health.v1.Health/Check")(b"", timeout=support.PATIENCE_S, wait_for_ready=True)


def add_unreachable(cluster, learner):
    """Adds and starts a member that cannot catch up until a relay is started in front of it."""
    new = relay.RelayedServer(cluster.binary, os.path.join(cluster.directory, "new"), "new").enable_zeromq()
    membership.change(cluster, "MemberAdd", rpc.MemberAddRequest(peerURLs=[new.peer_url], isLearner=learner))
    new.extra += cluster.flags(new, initial_cluster(cluster.members + [new]), "existing")
    new.start(wait=False).wait_for_log("initialized a member to join an existing cluster")
    return new


def fill(cluster):
    return [put(cluster, cluster.members[0], b"k%d" % i, b"v" * 100000) for i in range(KEYS)][-1]


def test_a_joining_voter_holds_requests_on_every_port(new_cluster):
    """The leader has no quorum until the relay starts. With the longest election timeout, it does not step down."""
    cluster = new_cluster(NOT_STRICT, size=1, timing=["--heartbeat-interval=200", "--election-timeout=50000"])
    revision = fill(cluster)
    new = add_unreachable(cluster, learner=False)
    calls = connect(new)
    assert health(calls) == NOT_SERVING
    count = calls.unary("etcdserverpb.KV/Range").future(ALL_KEYS.SerializeToString())
    write = calls.unary("etcdserverpb.KV/Compact").future(rpc.CompactionRequest(revision=2).SerializeToString())
    watch = request(new, "/v3/watch", {"create_request": {"key": "aw==", "range_end": "bA=="}})
    events = request(new, "/v3/events?prefix=k&rev=now")
    native = native_client.Client(new.native)
    native.send(native_client.HELLO, 1, argument=native_client.PATIENT_MS)
    native_count = native.begin("etcdserverpb.KV/Range", ALL_KEYS.SerializeToString())
    feed, cache = (native_client.new_socket(zmq.SUB) for _ in range(2))
    for subscriber, subscriptions in (feed, [b"Wnone*"]), (cache, [b"Ek", b"MEk\0"]):
        subscriber.rcvtimeo = int(support.PATIENCE_S * 1000)
        for subscription in subscriptions:
            subscriber.subscribe(subscription)
        subscriber.connect(new.publish)
    support.wait_until("the subscription has arrived", lambda: new.metric("quoral_native_registrations") == 1)
    for path in ("/livez", "/health?serializable=true", "/version", "/metrics"):
        assert status_of(new, path) == 200, path
    for path in ("/readyz", "/readyz?exclude=linearizable_read", "/health"):
        assert status_of(new, path) == 503, path
    assert not count.done() and not write.done() and not native.socket.poll(0)

    relay.Process([new])
    assert rpc.RangeResponse.FromString(count.result(support.PATIENCE_S)).count == KEYS
    assert rpc.CompactionResponse.FromString(write.result(support.PATIENCE_S)).header.revision == revision
    assert int(json.loads(watch.getresponse().readline())["result"]["header"]["revision"]) == revision
    assert next(line for line in events.getresponse() if line.startswith(b"id:")) == b"id: %d\n" % revision
    assert native.receive(support.PATIENCE_S).command == native_client.WELCOME
    assert rpc.RangeResponse.FromString(native.finish(native_count)).count == KEYS
    assert feed.recv_multipart()[:3] == [b"Wnone*", b"state", b"%d" % revision]
    _, progress = cache.recv_multipart()
    assert progress[16:32] == 2 * revision.to_bytes(8, "big"), "a position without changes"
    assert native.finish(native.begin("grpc.health.v1.Health/Check", b"")) == SERVING
    assert status_of(new, "/readyz") == 200


def test_a_learner_that_restarts_while_joining_waits_for_its_snapshot(new_cluster):
    cluster = new_cluster(NOT_STRICT, "--snapshot-catchup-entries=5", "--snapshot-count=10", size=1, timing=CALM)
    fill(cluster)
    new = add_unreachable(cluster, learner=True)
    calls = connect(new)
    assert health(calls) == NOT_SERVING
    new.kill()
    new.start(wait=False)
    assert health(calls) == NOT_SERVING
    count = calls.unary("etcdserverpb.KV/Range").future(ALL_KEYS.SerializeToString())
    leases = calls.unary("etcdserverpb.Lease/LeaseLeases").future(b"")
    with pytest.raises(grpc.RpcError) as error:
        calls.unary("etcdserverpb.KV/Range")(ALL_KEYS.SerializeToString(), timeout=0.1)
    assert error.value.code() == grpc.StatusCode.DEADLINE_EXCEEDED

    relay.Process([new])
    assert rpc.RangeResponse.FromString(count.result(support.PATIENCE_S)).count == KEYS
    assert leases.exception(support.PATIENCE_S).details() == "etcdserver: rpc not supported for learner"
    assert membership.log_has(new, "a snapshot is being received")


def test_quoralctl_skips_a_joining_member(new_cluster):
    cluster = new_cluster(NOT_STRICT, size=1, timing=CALM)
    ready = cluster.members[0]
    put(cluster, ready, b"k")
    new = add_unreachable(cluster, learner=True)
    assert health(connect(new)) == NOT_SERVING

    def ctl(members, *words):
        """Gives up before the member's request timeout (25 s), after which a held call would fail over anyway."""
        command = [os.path.join(os.path.dirname(cluster.binary), "quoralctl"), *words,
                   "--command-timeout=20s", "--endpoints=" + ",".join(m.url for m in members)]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout

    for members in ([new, ready], [ready, new]):
        for consistency in ("--consistency=s", "--consistency=l"):
            assert ctl(members, "get", "k", consistency) == "k\nv\n"
            assert ready.url in ctl(members, "member", "list", consistency)
    assert ctl([new, new], "endpoint", "overview").startswith("NAME"), "served even if all endpoints are joining"


def test_a_member_that_has_just_joined_serves_reads_after_a_restart_without_quorum(new_cluster):
    """The member's published attributes are its last log entry, so the log does not show that they are committed."""
    cluster = new_cluster(NOT_STRICT, size=1, timing=CALM)
    put(cluster, cluster.members[0], b"k")
    new = membership.join(cluster, "new")
    kill(cluster, *cluster.members)
    new.start(wait=False)
    assert rpc.RangeResponse.FromString(cluster.call(new, "KV/Range", ALL_KEYS)).count == 1


def test_the_advice_finishes_an_addition_that_cost_the_quorum(new_cluster):
    cluster = new_cluster(NOT_STRICT, timing=FAST)
    leader = cluster.leader()
    stopped = next(m for m in cluster.members if m is not leader)
    kill(cluster, stopped)
    new = cluster.new_server("NAME")
    with pytest.raises(grpc.RpcError) as error:
        cluster.call(cluster.leader(), "Cluster/MemberAdd", rpc.MemberAddRequest(peerURLs=[new.peer_url]))
    text = error.value.details()
    assert error.value.code() == grpc.StatusCode.UNAVAILABLE
    assert text.startswith("etcdserver: request timed out") and "may already be in effect" in text

    new.extra += FAST + re.findall(r"--\S+", text)
    new.start()
    member_id = int(re.search(r"'member remove (\w+)'", text)[1], 16)
    assert cluster.id_of(new) == member_id
