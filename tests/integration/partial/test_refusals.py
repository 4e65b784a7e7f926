"""What etcd's clients see when a member that is behind or cut off turns requests away.

clientv3 repeats even a write after this error, so a member must never send it for a request that it may have proposed.
"""

import random
import time

import grpc
import pytest

from harness import cluster_history, support
from harness.client import Client, rpc
from harness.secret_cluster import CredentialCalls
from partial import faults
from partial.clients import KEY, attempts

REFUSAL = (grpc.StatusCode.UNAVAILABLE, "there is no connection available")
NEVER_SENT = (grpc.StatusCode.DEADLINE_EXCEEDED, "context deadline exceeded")
TIMED_OUT = (grpc.StatusCode.UNAVAILABLE, "etcdserver: request timed out")


def grpc_client(members, member):
    return Client(member, CredentialCalls(member.target, members.credentials))


def error_as_clientv3(client, method, request, timeout=support.PATIENCE_S):
    return error_of(client.calls.unary("etcdserverpb." + method), request.SerializeToString(), timeout=timeout,
                    metadata=[("client-api-version", "3.7.1")])


def error_of(call, *arguments, **keywords):
    try:
        call(*arguments, **keywords)
    except grpc.RpcError as error:
        return error.code(), error.details()
    return None


def wait_for_put(what, client, holds):
    since = time.monotonic()
    return support.wait_until(what, lambda: next(filter(holds, client.records("put", since)), None), interval=0.2)


def read_history(quoral, members):
    """Returns the revision and the value of each write to KEY."""
    with quoral.Client(credentials=members.credentials, timeout=support.PATIENCE_S) as client:
        last, history = client.get(KEY).mod_revision, []
        with client.watch(KEY, revision=1) as watch:
            while not history or history[-1][0] < last:
                change = watch.next()
                history.append((change.revision, change.kv.value))
        return history


def check_linearizable(history, puts, gets):
    key, revisions, writes = KEY.encode(), {value: revision for revision, value in history}, {}
    assert len(revisions) == len(history), "a write was applied twice"
    for put in puts:
        value, sent, refused, _ = attempts(put)
        if put.revision:
            assert revisions.get(value) == put.revision, "an acknowledged write is missing"
        if value in revisions:
            assert refused < sent, "a write that was turned away was applied"
            writes[revisions[value]] = (put.began, put.ended if put.revision else cluster_history.NEVER)
    reads = []
    for get in gets:
        value, _, revision = get.detail.partition(" ")
        kvs = {key: (value.encode(), int(revision))} if value else {}
        reads.append(cluster_history.Read(get.began, get.ended, get.revision, True, key, kvs, "any member"))
    events = [(revision, [(cluster_history.kv.Event.PUT, key, value)]) for revision, value in history]
    assert cluster_history.check_order(events, writes, reads) is None


def test_clientv3_stays_linearizable_while_members_get_sick_and_recover(new_clients, quoral, scale):
    clients = new_clients()
    members = clients.members
    faults.own_disks(members)
    members.start().wait_ready()
    rotating = clients.add_requests(rate=scale(30, hunt=100))
    pinned = {member: clients.add_requests(rate=5, endpoints=[member]) for member in members.all}
    # A follower whose disk hangs still forwards writes, so those that it holds when it gets sick have been applied.
    steps = [(faults.HUNG_DISK, "follower"), (faults.CANNOT_DIAL, "leader")]
    steps += [(random.choice([faults.HUNG_DISK, faults.CANNOT_DIAL, faults.PARTITION]),
               random.choice(["leader", "follower"]))
              for _ in range(scale(0, hunt=12))]
    for fault, role in steps:
        victim = members.in_role(role)
        wait_for_put("the victim accepts a write", pinned[victim], lambda put: put.revision)
        with fault.inject(clients, victim):
            wait_for_put("a write that was turned away succeeds elsewhere", rotating,
                         lambda put: put.revision and attempts(put).refused)
        members.wait_ready()
    wait_for_put("the last victim accepts a write", pinned[victim], lambda put: put.revision)

    puts, gets = ([record for client in clients.all for record in client.records(kind)] for kind in ("put", "get"))
    check_linearizable(read_history(quoral, members), puts, gets)
    support.count("%d puts, %d of them turned away at least once, and %d gets" % (
        len(puts), sum(attempts(put).refused > 0 for put in puts), len(gets)))


def test_clients_with_one_endpoint_get_an_error_and_keep_local_reads(new_clients):
    clients = new_clients()
    members = clients.members
    faults.own_disks(members)
    victim = members.start().wait_ready().in_role("follower")
    python = grpc_client(members, victim)
    python.put("key", "old")
    clientv3 = clients.add_requests(rate=2, endpoints=[victim])
    with faults.HUNG_DISK.inject(clients, victim):
        support.wait_until("the victim turns a write away", lambda: REFUSAL == error_as_clientv3(
            python, "KV/Put", rpc.PutRequest(key=b"probe"), timeout=1))
        assert error_as_clientv3(python, "KV/Put", rpc.PutRequest(key=b"key", value=b"refused")) == REFUSAL
        assert error_as_clientv3(python, "KV/Range", rpc.RangeRequest(key=b"key")) == REFUSAL
        assert error_of(python.get, "key") == TIMED_OUT  # Patroni, for example, fails over only after a timeout
        assert python.get("key", serializable=True) == b"old"
        status = python.status()
        assert status.leader and not status.errors
        assert len(python.call("Cluster/MemberList", rpc.MemberListRequest()).members) == 3
        # clientv3 retries until its deadline, or 100 times.
        put = wait_for_put("clientv3 gives up", clientv3, lambda put: attempts(put).refused > 1)
        assert not put.revision
        assert REFUSAL[1] in put.detail or "deadline exceeded" in put.detail
        support.count("clientv3 gave up after %.1f s: %s" % (put.ended - put.began, attempts(put)))
    members.wait_ready()
    wait_for_put("clientv3 writes again", clientv3, lambda put: put.revision)
    assert python.get("key") == b"old"


def test_a_member_that_is_cut_off_sends_clients_to_the_others(new_clients, quoral):
    clients = new_clients()
    members = clients.members
    victim = members.start().wait_ready().in_role("follower")
    python = grpc_client(members, victim)
    rotating = clients.add_requests()
    with quoral.Client("tcp://%s:2381" % victim.host, credentials=members.credentials,
                       timeout=support.PATIENCE_S) as library:
        library.put("key", "old")
        support.wait_until("the library has learned the other members", lambda: len(library.endpoints) == 3)
        with faults.PARTITION.inject(clients, victim):
            wait_for_put("a write that was turned away succeeds elsewhere", rotating,
                         lambda put: put.revision and attempts(put).refused)
            library.put("key", "new")
            assert python.get("key", serializable=True) == b"old"
            error = members.ctl(victim, "--command-timeout=1s", "put", "key", "late").stderr
            assert "deadline exceeded" in error and "is behind" not in error
            assert error_of(python.call, "KV/Put", rpc.PutRequest(key=b"other"), timeout=1) not in (None, REFUSAL)


@pytest.mark.hunt
@pytest.mark.parametrize("role, was_behind", [("leader", False), ("follower", False), ("follower", True)])
def test_a_member_without_a_quorum_holds_calls_for_the_request_timeout(new_clients, role, was_behind):
    clients = new_clients()
    members = clients.members
    survivor = members.start().wait_ready().in_role(role)
    python = grpc_client(members, survivor)
    python.put("key", "old")
    if was_behind:
        with faults.CANNOT_DIAL.inject(clients, survivor):
            support.wait_until("the member turns a write away", lambda: REFUSAL == error_as_clientv3(
                python, "KV/Put", rpc.PutRequest(key=b"probe")))
            for member in members.others(survivor):
                member.kill()
    for member in members.others(survivor):
        member.stop()
    support.wait_until("the member has no leader", lambda: not python.status().leader)
    support.wait_until("a write times out", lambda: TIMED_OUT[1] in error_of(python.put, "key")[1])
    # The member has held that write for its request timeout, which is longer than it takes to turn requests away.
    assert error_as_clientv3(python, "KV/Put", rpc.PutRequest(key=b"key")) == NEVER_SENT
    assert error_as_clientv3(python, "KV/Range", rpc.RangeRequest(key=b"key")) == TIMED_OUT
    assert python.get("key", serializable=True) == b"old"
    assert list(python.status().errors) == ["etcdserver: no leader"]
