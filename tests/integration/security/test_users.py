"""Authentication with passwords and tokens, across members, protocols and clients."""

import queue
import re
import subprocess

import grpc
import pytest
from etcd import auth_pb2

from harness import native_client, resources, support
from harness.client import Client, Ctl, rpc
from harness.cluster import CALM
from harness.support import wait_until

DENIED = "etcdserver: permission denied"
NO_USER = "etcdserver: user name is empty"
OUTCOME_UNKNOWN = re.compile("leader changed|timed out|deadline exceeded")


@pytest.fixture
def with_users(new_cluster, etcdctl):
    """Starts a cluster with root and alice, who may access from/ and to/. `root(line)` runs etcdctl as root."""
    def start(size):
        cluster = new_cluster("--bcrypt-cost=4", size=size, zeromq=True, timing=CALM)
        for line in ("user add root:secret", "user grant-role root root", "role add app",
                     "role grant-permission app readwrite from/ --prefix",
                     "role grant-permission app readwrite to/ --prefix",
                     "user add alice:word", "user grant-role alice app", "auth enable"):
            Ctl(etcdctl, *cluster.members)(*line.split())
        return cluster, lambda line: Ctl(etcdctl, *cluster.members, flags=["--user=root:secret"])(*line.split())

    return start


def log_in(client, name, password):
    request = auth_pb2.AuthRequest(name=name, second=password).SerializeToString()
    response = client.calls.unary("etcdserverpb.Auth/Authenticate")(request, timeout=support.PATIENCE_S,
                                                                    wait_for_ready=True)
    client.token = auth_pb2.AuthenticateResponse.FromString(response).token
    return client


def read(client, key, token):
    """Returns the value, None if there is none, or the text of the error."""
    client.token = token
    try:
        return client.get(key)
    except grpc.RpcError as error:
        return error.details()


@pytest.mark.smoke
def test_token_is_valid_on_every_member(with_users):
    cluster, _ = with_users(3)
    clients = [Client(member) for member in cluster.members]
    for client in clients:
        token = log_in(client, "alice", "word").token
        assert [read(other, "from/x", token) for other in clients] == [None] * 3
        assert (read(client, "elsewhere", token), read(client, "a", None)) == (DENIED, NO_USER)
    with pytest.raises(grpc.RpcError, match="authentication failed"):
        log_in(clients[0], "alice", "guess")


def test_etcd_client_survives_a_leader_change_and_a_restart(with_users, etcdctl, directory):
    """etcdctl make-mirror logs in again automatically, and its copy is complete."""
    cluster, _ = with_users(3)
    members, count = cluster.members, 150
    root = log_in(Client(members[0]), "root", "secret")
    command = Ctl(etcdctl, *members, flags=["--user=alice:word"]).command + [
        "make-mirror", "--prefix=from/", "--dest-prefix=to/", "--dest-user=alice:word", members[1].target]

    def start_mirror():
        with open(directory + "/errors", "wb") as errors:
            return support.spawn(command, stdout=subprocess.DEVNULL, stderr=errors)

    def has_copied(wanted):
        """make-mirror exits if the outcome of a write is unknown, and then has to be started again."""
        nonlocal mirror
        if mirror.poll() is not None:
            with open(directory + "/errors", encoding="utf-8") as errors:
                assert OUTCOME_UNKNOWN.search(errors.read())
            mirror = start_mirror()
        return {kv.key: kv.value for kv in root.range("to/", prefix=True, serializable=True).kvs} == {
            b"to/%d" % i: b"%d" % i for i in range(wanted)}

    def write(i):
        try:
            return root.put("from/%d" % i, str(i))
        except grpc.RpcError as error:
            assert OUTCOME_UNKNOWN.search(error.details())
            return None

    mirror = start_mirror()
    for i in range(count):
        wait_until("the write succeeds", lambda: write(i))
        if i == 0:
            wait_until("make-mirror has started", lambda: has_copied(1))
        elif i == count // 3:
            transfer_leadership(cluster, root.token)
        elif i == count // 2:
            members[2].kill()
            members[2].start()
    wait_until("the copy is complete", lambda: has_copied(count))
    assert log_in(Client(members[2]), "root", "secret").get("to/%d" % (count - 1)) == b"%d" % (count - 1)


def transfer_leadership(cluster, token):
    clients = {}
    for client in map(Client, cluster.members):
        client.token = token
        clients[client.status().header.member_id] = client
    leader = client.status().leader
    clients[leader].call("Maintenance/MoveLeader", rpc.MoveLeaderRequest(targetID=min(set(clients) - {leader})))


def test_zeromq_session_has_the_permissions_of_its_login(with_users):
    cluster, root = with_users(3)
    root("put from/1 1")
    client = native_client.Client(cluster.members[1].native)
    client.hello()

    def get(key):
        return client.call("etcdserverpb.KV/Range", rpc.RangeRequest(key=key), rpc.RangeResponse).kvs[0].value

    with pytest.raises(native_client.Refused, match=NO_USER):
        get(b"from/1")
    client.call("etcdserverpb.Auth/Authenticate", auth_pb2.AuthRequest(name="alice", second="word"))
    assert get(b"from/1") == b"1"
    with pytest.raises(native_client.Refused, match=DENIED):
        get(b"elsewhere")


def test_service_commands_log_in_with_user(build, with_users):
    cluster, root = with_users(1)
    for line in ("role add resize", "role grant-permission resize readwrite /services/resize/ --prefix",
                 "user add worker:word", "user grant-role worker resize"):
        root(line)
    worker, wrong = (Ctl(build.ctl, *cluster.members, flags=["--user=worker:" + word]) for word in ("word", "wrong"))
    support.spawn(worker.command + ["service", "register", "--name=resize", "--addr=tcp://w1:5555", "--drain=0s"])
    wait_until("the worker is listed", lambda: "tcp://w1:5555" in worker("service", "list", "resize"))
    assert DENIED in worker.run("service", "list", "other").stderr
    assert "authentication failed" in wrong.run("service", "list", "resize").stderr


def test_quoralctl_explains_unclear_errors(build, with_users):
    cluster, _ = with_users(1)
    for user, line, hint in (("alice:", "get from/1", "you are not logged in; pass --user"),
                             ("root:secret", "role grant-permission app read b a", "range must sort after its start"),
                             ("root:secret", "user delete root", "root and its role cannot be removed")):
        done = Ctl(build.ctl, *cluster.members, flags=["--user=" + user]).run(*line.split())
        assert done.returncode != 0 and hint in done.stderr


def test_revoked_permission_takes_effect_on_every_member(with_users):
    """Once the change is acknowledged, reads fail and watches are canceled, until authentication is disabled."""
    cluster, root = with_users(3)
    clients = [Client(member) for member in cluster.members]
    token = log_in(clients[0], "alice", "word").token
    requests = queue.SimpleQueue()
    resources.defer(requests.put, None)
    requests.put(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"from/1")).SerializeToString())
    responses = map(rpc.WatchResponse.FromString, clients[2].calls.stream("etcdserverpb.Watch/Watch")(
        iter(requests.get, None), metadata=[("token", token)], timeout=support.PATIENCE_S))
    assert next(responses).created
    root("role revoke-permission app from/ --prefix")
    assert [read(client, "from/1", token) for client in clients] == [DENIED] * 3
    root("put from/1 secret")
    last = next(responses)
    assert last.canceled and not last.events
    assert last.cancel_reason == "rpc error: code = PermissionDenied desc = " + DENIED
    root("auth disable")
    assert read(clients[0], "from/1", None) == b"secret"
