"""Read replicas serve real clients and count toward no quorum (docs/guides/cluster.md#read-replicas)."""

import importlib.util
import json
import os
import queue
import signal
import subprocess
import sys

import grpc
import pytest
import zmq

from harness import native_cache, native_client, resources, support
from harness.client import Client, Ctl, rpc
from harness.cluster import BRISK
from harness.support import wait_until
from web.gateway import fetch, post

native = support.load_native()
shares_cluster = pytest.mark.xdist_group("replicas")


def http_status(member, path):
    return fetch(member, path)[0]


@pytest.fixture(scope="module")
def shared(new_cluster):
    """Three voters and one replica, which serves DNS."""
    cluster = new_cluster("--bcrypt-cost=4", join=True, zeromq=True)
    cluster.dns_port, = support.free_ports(1)
    cluster.replica = cluster.add("r0", "--replica", "--listen-dns=127.0.0.1:%d" % cluster.dns_port)
    return cluster


# ---- clients ----

@shares_cluster
def test_a_replica_is_ready_and_shows_its_role(build, shared):
    replica = shared.replica
    assert [http_status(replica, path) for path in ("/readyz", "/livez", "/health")] == [200] * 3
    assert (shared.voters(), shared.replicas()) == (["m0", "m1", "m2"], ["r0"])
    assert Client(replica).status().isLearner
    assert [replica.metric("quoral_" + name) for name in ("is_replica", "voters", "voters_target")] == [1, 3, 3]
    assert shared.members[0].metric("quoral_is_replica") == 0
    # A replica is ready once it has reached the leader. A follower may connect to it later.
    ctl = Ctl(build.ctl, shared.members[0])
    wait_until("the overview shows the replica",
               lambda: ["r0", "replica"] in [line.split()[:2] for line in ctl("endpoint", "overview").splitlines()])


@shares_cluster
def test_a_read_on_a_replica_sees_every_acknowledged_write(shared):
    writer, reader = Client(shared.leader()), Client(shared.replica)
    for i in range(50):
        writer.put("fresh", str(i))
        assert reader.get("fresh") == b"%d" % i


@shares_cluster
def test_etcdctl_works_on_a_replica(build, shared, directory):
    etcdctl = Ctl(support.reference()[2], shared.replica)
    lease = etcdctl("lease", "grant", "600").split()[1]
    etcdctl("put", "leased", "value", "--lease=" + lease)
    assert "keepalived with TTL(600)" in etcdctl("lease", "keep-alive", "--once", lease)
    assert "leased" in etcdctl("lease", "timetolive", "--keys", lease)
    assert etcdctl("lock", "mutex", "echo", "locked") == "locked\n"
    etcdctl("snapshot", "save", directory + "/backup.db")
    assert etcdctl("member", "list") == Ctl(build.ctl, shared.replica)("member", "list")


@pytest.mark.hunt
@pytest.mark.parametrize("part", ["kv", "txn", "watch", "lease", "lock"])
def test_python3_etcd3_works_on_a_replica(new_cluster, part):
    if not importlib.util.find_spec("etcd3"):
        support.missing("python3-etcd3 is not installed")
    replica = new_cluster(join=True, size=1).add("r0", "--replica")
    program = os.path.join(support.HERE, "programs", "etcd3_client.py")
    subprocess.run([sys.executable, "-I", program, str(replica.client_port), part], check=True)


@shares_cluster
def test_zeromq_clients_work_on_a_replica(shared):
    session = native_cache.Session(shared.replica.native)
    cache = native_cache.Cache(session, shared.replica.publish, b"/cached/")
    session.unary("etcdserverpb.KV/Put", rpc.PutRequest(key=b"/cached/a", value=b"1"))
    wait_until("the cache has the key", lambda: cache.receive(0.05) or cache.shown == {b"/cached/a": b"1"})
    counts = native.VotersResponse.FromString(session.unary("quoral.Native/Voters", native.VotersRequest()))
    assert (counts.target, counts.voters, counts.replicas, counts.candidates) == (3, 3, 1, 0)


@shares_cluster
def test_services_work_on_a_replica(shared):
    support.need_programs("dig")
    client = Client(shared.replica)
    lease = client.grant(600)
    instance = json.dumps({"address": "10.1.2.3:80", "follows": ["/config/"]})
    revision = client.put("/services/web/one", instance, lease=lease)
    dig = ["dig", "@127.0.0.1", "-p", str(shared.dns_port), "+time=20", "+short", "web.service.quoral"]
    wait_until("DNS has the instance", lambda: subprocess.check_output(dig, text=True) == "10.1.2.3\n")
    client.call("Native/Report", native.ReportRequest(lease=lease, revision=revision))
    instances = post(shared.replica, "quoral/applied", {"service": "web"})["instances"]
    assert [(each["name"], int(each["revision"])) for each in instances] == [("one", revision)]


# ---- the leader's load ----

def subscribe(client, member, count):
    """Returns SUB sockets that are known to receive the changes of the key `fanout`."""
    sockets = [native_client.new_socket(zmq.SUB) for _ in range(count)]
    for socket in sockets:
        socket.subscribe(b"M" + native_cache.subscription(b"fanout") + b"\0\2")
        socket.subscribe(native_cache.subscription(b"fanout"))
        socket.connect(member.publish)
    waiting = list(sockets)

    def all_receive():
        client.put("fanout", "ready?")
        waiting[:] = [socket for socket in waiting if not any(frames[0][:1] == b"E" for frames in drain(socket))]
        return not waiting

    wait_until("all subscribers receive events", all_receive)
    return sockets


def drain(socket):
    messages = []
    while socket.poll(0):
        messages.append(socket.recv_multipart())
    return messages


def receive_value(socket, value):
    while True:
        assert socket.poll(support.PATIENCE_S * 1000)
        if value in socket.recv_multipart()[-1]:
            return


@shares_cluster
def test_many_subscribers_on_a_replica_cost_the_leader_one_follower(shared, scale):
    """Both members get each write before the next one is made, so neither saves messages by batching."""
    leader = shared.leader()
    follower = next(member for member in shared.members[:3] if member is not leader)
    client = Client(leader)
    sockets = subscribe(client, follower, 1) + subscribe(client, shared.replica, scale(100, hunt=400))
    ids = [shared.id_of(follower), shared.id_of(shared.replica)]

    def traffic():
        return [leader.metric('etcd_network_peer_sent_bytes_total{To="%x"}' % each)
                + leader.metric('etcd_network_peer_received_bytes_total{From="%x"}' % each) for each in ids]

    before = traffic()
    for i in range(30):
        value = b"<value %d>" % i
        client.put("fanout", value)
        for socket in sockets:
            receive_value(socket, value)
    with_follower, with_replica = (after - first for first, after in zip(before, traffic()))
    print("bytes exchanged with the follower: %d, with the replica: %d" % (with_follower, with_replica))
    # The margin is for acknowledgements, which a member may combine. One message per subscriber would exceed it.
    assert 0 < with_replica < 1.5 * with_follower


# ---- member voters ----

@shares_cluster
def test_member_voters_shows_and_sets_the_target(build, shared):
    ctl = Ctl(build.ctl, shared.replica)
    assert ctl("member", "voters") == "3 voters (target 3), 1 replica\n"
    even = ctl.run("member", "voters", "4")
    assert even.stdout == "3 voters (target 4), 1 replica\nWaiting for 1 more member to join without --replica.\n"
    assert even.stderr == "Warning: 4 voters tolerate no more failures than 3; use an odd number\n"
    assert "The cluster has 3 of 4 voters." in ctl("endpoint", "overview")
    for flags, code in (["--cluster", "--all-voters=false"], 0), (["--all-voters"], 1):
        health = ctl.run("endpoint", "health", *flags)
        assert health.returncode == code and health.stderr.count("Warning: the cluster has 3 of 4 voters.") == 1
    assert post(shared.replica, "quoral/voters", {"target": 3})["target"] == 3
    assert "of 4 voters" not in ctl("endpoint", "overview")
    for flag, lines in ("--cluster", 4), ("--all-voters", 3):
        health = ctl.run("endpoint", "health", flag)
        assert (health.returncode, health.stderr, health.stdout.count("is healthy")) == (0, "", lines)
    assert json.loads(ctl("member", "voters", "3", "-w", "json")) == {
        "target": 3, "voters": 3, "replicas": 1, "candidates": 0}


def test_member_voters_explains_what_it_cannot_do(ctl):
    for words in (["0"], ["65"], ["three"], ["3", "5"]):
        done = ctl.run("member", "voters", *words)
        assert (done.returncode, done.stderr) == (128, "Error: member voters takes one number between 1 and 64\n")
    for words in ([], ["3"]):
        done = ctl.run("member", "voters", *words)
        assert done.returncode == 1 and "this cluster does not use --join" in done.stderr


def test_member_voters_says_that_it_needs_quoral(build, new_member):
    done = Ctl(build.ctl, new_member(binary=support.reference()[1])).run("member", "voters")
    assert done.returncode == 1 and "needs a Quoral server" in done.stderr


def test_users_log_in_on_a_replica_and_only_root_sets_the_voters(build, new_cluster):
    replica = new_cluster("--bcrypt-cost=4", join=True, size=1, timing=BRISK).add("r0", "--replica")
    ctl = Ctl(build.ctl, replica)
    ctl("user", "add", "root:secret")
    ctl("user", "add", "app:secret")
    ctl("auth", "enable")
    assert "permission denied" in ctl.run("--user=app:secret", "member", "voters", "3").stderr
    assert ctl("--user=root:secret", "member", "voters") == "1 voter (target 1), 1 replica\n"


# ---- failures and changes of role ----

def test_a_leader_and_replicas_are_no_quorum(new_cluster):
    """They are three of the five members."""
    cluster = new_cluster(join=True, timing=BRISK)
    replicas = [cluster.add(name, "--replica") for name in ("r0", "r1")]
    client = Client(replicas[0])
    wait_until("the replica is ready", lambda: http_status(replicas[0], "/readyz") == 200)
    leader = cluster.leader()
    for voter in cluster.members[:3]:
        if voter is not leader:
            voter.kill()
    for method, request in (("KV/Range", rpc.RangeRequest(key=b"k")), ("KV/Put", rpc.PutRequest(key=b"k"))):
        with pytest.raises(grpc.RpcError):
            client.call(method, request, timeout=1)
    wait_until("the replica has no leader", lambda: replicas[0].metric("etcd_server_has_leader") == 0)
    assert (http_status(replicas[0], "/health"), http_status(replicas[0], "/livez")) == (503, 200)
    assert client.get("k", serializable=True) is None


@pytest.mark.hunt
def test_promotion_and_demotion_disturb_no_client(build, new_cluster):
    cluster = new_cluster(join=True, size=1).allow_growth()
    member = cluster.add("r0")
    cluster.add("r1")
    client, requests = Client(member), queue.Queue()
    resources.defer(requests.put, None)
    requests.put(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k")).SerializeToString())
    watch = client.calls.stream("etcdserverpb.Watch/Watch")(iter(requests.get, None), wait_for_ready=True)
    assert rpc.WatchResponse.FromString(next(watch)).created

    def serves_with(voters):
        revision = client.put("k")
        assert client.range("k").kvs[0].mod_revision == revision
        assert [event.kv.mod_revision for event in rpc.WatchResponse.FromString(next(watch)).events] == [revision]
        assert http_status(member, "/readyz") == 200
        return member.metric("quoral_voters") == voters

    ctl = Ctl(build.ctl, member)
    assert "The leader will promote 2 replicas once caught up." in ctl("member", "voters", "3")
    wait_until("both replicas vote", lambda: serves_with(3))
    ctl("member", "voters", "1")
    wait_until("both are replicas again", lambda: serves_with(1))
    assert cluster.replicas() == ["r0", "r1"]


@pytest.mark.hunt
def test_an_expired_replica_is_unready_until_it_has_rejoined(build, new_cluster):
    cluster = new_cluster(join=True, size=1, timing=["--heartbeat-interval=10", "--election-timeout=50"])
    leader, replica = cluster.members[0], cluster.add("r0", "--replica")
    client = Client(leader)
    replica.pause()
    client.put("k", "missed")
    wait_until("the replica has expired", lambda: len(cluster.list(leader)) == 1, seconds=120, interval=0.5)
    leader.pause()
    replica.process.send_signal(signal.SIGCONT)
    assert http_status(replica, "/readyz") == 503
    leader.process.send_signal(signal.SIGCONT)
    wait_until("the replica is ready", lambda: http_status(replica, "/readyz") == 200)
    assert Client(replica).get("k", serializable=True) == b"missed"
    wait_until("its client URL is listed again", lambda: replica.url in Ctl(build.ctl, leader)("member", "list"))
