"""Members with 256 MiB refuse the writes that they could not apply or open again, and can always be cleaned up."""

import concurrent.futures
import os

import grpc
import pytest

from harness import membership, released, resources, support
from harness.client import rpc
from harness.cluster import CALM
from harness.support import wait_until
from storage.common import LimitedServer

from etcd import auth_pb2 as auth  # harness.client has generated it

FULL = "keys above 8 KiB exceed the memory budget"
TOO_LARGE = "the request is too large for the memory budget"
BUSY = "too many requests"
ALL = {"key": b"k", "range_end": b"l"}


def long_key():
    return b"k" + os.urandom(500000).hex().encode()


def error_of(cluster, member, method, request):
    """Returns an empty string if the call succeeds."""
    try:
        cluster.call(member, method, request)
    except grpc.RpcError as error:
        return error.details()
    return ""


def put(cluster, member, key, value=b"v"):
    return error_of(cluster, member, "KV/Put", rpc.PutRequest(key=key, value=value))


def count(cluster, member):
    request = rpc.RangeRequest(count_only=True, serializable=True, **ALL)
    return rpc.RangeResponse.FromString(cluster.call(member, "KV/Range", request, 10 * support.PATIENCE_S)).count


def clean_up(cluster, member):
    """Deleting many long keys may outlast the request timeout."""
    def applied_revision():
        status = cluster.call(member, "Maintenance/Status", rpc.StatusRequest(), 10 * support.PATIENCE_S)
        return rpc.StatusResponse.FromString(status).header.revision

    before = applied_revision()
    error = error_of(cluster, member, "KV/DeleteRange", rpc.DeleteRangeRequest(**ALL))
    assert not error or "timed out" in error
    # Counting the keys costs as much as deleting them, and would take turns with the deletion. Even a status request
    # is expensive in such a store, so frequent polls would take much of the member's CPU time.
    wait_until("a revision is applied", lambda: applied_revision() > before, 30 * support.PATIENCE_S, 5)
    wait_until("the keys are deleted", lambda: count(cluster, member) == 0, 10 * support.PATIENCE_S)
    # A compaction keeps the changes of its own revision.
    revision = rpc.PutResponse.FromString(cluster.call(member, "KV/Put", rpc.PutRequest(key=b"a"))).header.revision
    cluster.call(member, "KV/Compact", rpc.CompactionRequest(revision=revision))
    wait_until("long keys are accepted", lambda: not put(cluster, member, long_key()), 10 * support.PATIENCE_S, 0.5)


def test_long_keys_from_concurrent_writers_are_refused_until_some_are_compacted(new_cluster, directory):
    cluster = new_cluster(directory=directory, size=3, timing=CALM, make=LimitedServer)
    cluster.leader()

    def fill(member):
        def is_full():
            error = put(cluster, member, long_key())
            assert not error or BUSY in error or FULL in error
            return FULL in error
        wait_until("long keys are refused", is_full, interval=0.1)

    with concurrent.futures.ThreadPoolExecutor(9) as pool:
        list(pool.map(fill, 3 * cluster.members))
    membership.kill(cluster, *cluster.members)
    cluster.start()
    leader = cluster.leader()
    assert not put(cluster, leader, b"s" * 8192)
    assert 4 <= count(cluster, leader) <= 6
    fill(leader)
    nested = {"request_txn": {"failure": [{"request_put": {"key": long_key()}}]}}
    wait_until("a transaction is refused",
               lambda: FULL in error_of(cluster, leader, "KV/Txn", rpc.TxnRequest(success=[nested])))
    clean_up(cluster, leader)


def test_concurrent_comparisons_of_long_keys_all_succeed(new_cluster, directory):
    cluster = new_cluster(directory=directory, size=1, timing=CALM, make=LimitedServer)
    member = cluster.leader()
    for _ in range(4):
        assert not put(cluster, member, long_key())
    assert "etcdserver: request is too large" in put(cluster, member, b"k" * 1600000)
    calls = support.Calls(member.target)
    resources.defer(calls.close)
    request = rpc.TxnRequest(compare=[{"target": "VERSION", "version": 1, **ALL}]).SerializeToString()
    txn = calls.unary("etcdserverpb.KV/Txn")
    for future in [txn.future(request, timeout=10 * support.PATIENCE_S) for _ in range(300)]:
        assert rpc.TxnResponse.FromString(future.result()).succeeded


def test_long_role_names_are_refused_until_one_is_deleted(new_cluster, directory):
    cluster = new_cluster(directory=directory, size=1, timing=CALM, make=LimitedServer)
    member = cluster.leader()

    def change(method, name):
        return error_of(cluster, member, "Auth/" + method, auth.AuthRequest(name=name))

    first, second = "a" * 1000000, "b" * 1000000
    assert not change("RoleAdd", first)
    assert "names and permissions above 8 KiB" in change("RoleAdd", second)
    assert not change("RoleAdd", "short")
    assert not change("RoleDelete", first)
    assert not change("RoleAdd", second)


def test_the_largest_requests_are_applied_and_larger_ones_are_refused(new_cluster, directory):
    cluster = new_cluster("--max-request-bytes=33554432", directory=directory, size=1, timing=CALM, make=LimitedServer)
    member = cluster.leader()
    assert not put(cluster, member, b"a", bytes(8000000))
    assert TOO_LARGE in put(cluster, member, b"a", bytes(8 << 20))
    calls = support.Calls(member.target)
    resources.defer(calls.close)

    def restore(changes):
        request = support.load_native().RestoreRequest(prefix=b"k", unchanged_since=2, changes=changes)
        calls.unary("quoral.Native/Restore")(request.SerializeToString(), timeout=support.PATIENCE_S)

    values = [{"key": b"k%02d" % number, "value": bytes(1000000)} for number in range(17)]
    with pytest.raises(grpc.RpcError, match=TOO_LARGE):
        restore(values)
    with pytest.raises(grpc.RpcError, match=FULL):
        restore([{"key": key} for key in sorted(long_key() for _ in range(5))])
    restore(values[1:])
    assert count(cluster, member) == 16


@pytest.mark.long
@pytest.mark.hunt
@pytest.mark.parametrize("sample", ["0.13.0-long-keys", "0.13.0-long-prefixes"])
def test_a_store_that_exhausted_version_0_13_is_cleaned_up_in_the_same_memory(new_cluster, directory, sample):
    accepted = released.extract(sample, directory)["keys"]
    cluster = new_cluster(directory=directory, size=1, make=LimitedServer, start=False)
    member, = cluster.members
    member.data_dir, member.extra = directory + "/data", list(CALM)  # the sample has the default identity
    member.start(10 * support.PATIENCE_S)  # it reads hundreds of megabytes of keys
    wait_until("all keys are there", lambda: count(cluster, member) >= accepted, 10 * support.PATIENCE_S)
    clean_up(cluster, member)
