"""Beside a careless client, no request of a modest client fails, and the careless one is only slowed down.

The floods are larger than the members' queues and read budgets. tests/bench/bench_noisy.py measures the latencies.
"""

import concurrent.futures
import os

import pytest

from harness import protocols, resources
from harness.client import prefix_end, rpc

VALUE = os.urandom(1 << 20)
LISTED_KEYS = 10
LIST = rpc.RangeRequest(key=b"app/list/", range_end=prefix_end("app/list/"))
PUT = rpc.PutRequest(key=b"app/flood", value=VALUE)
PUT_AND_LIST = rpc.TxnRequest(success=[rpc.RequestOp(request_put=rpc.PutRequest(key=b"app/txn")),
                                       rpc.RequestOp(request_range=LIST)])
CALM = ["--heartbeat-interval=500", "--election-timeout=5000"]  # a failover would fail requests for a good reason

pytestmark = pytest.mark.xdist_group("noisy")


def connect(protocol, members, member, user):
    client = protocols.CLIENTS[protocol](member, members.credentials(user) if hasattr(members, "credentials") else None)
    resources.defer(client.close)
    return client


@pytest.fixture(scope="module", params=["secured", pytest.param("open", marks=pytest.mark.hunt)])
def members(request, new_cluster):
    """Clients take turns by user in the secured cluster, and by connection in the open one."""
    members = new_cluster(zeromq=True, secured=["app/"] if request.param == "secured" else None, timing=CALM)
    client = connect("gRPC", members, members.leader(), "app")
    for i in range(LISTED_KEYS):
        client.call("KV/Put", rpc.PutRequest(key=b"app/list/%d" % i, value=VALUE))
    return members


def flood_beside_modest_client(members, member, protocol, method, request, count):
    """Sends `count` requests at once, and returns the sizes of their responses.

    The flood uses two clients, because the ZeroMQ client limits its own open requests to 64 MiB.
    """
    modest, *careless = (connect(protocol, members, member, user) for user in ("root", "app", "app"))
    with concurrent.futures.ThreadPoolExecutor(count) as threads:
        flood = [threads.submit(lambda i: len(careless[i % 2].call(method, request)), i) for i in range(count)]
        while True:
            value = os.urandom(8)
            modest.call("KV/Put", rpc.PutRequest(key=b"modest", value=value))
            response = modest.parse(modest.call("KV/Range", rpc.RangeRequest(key=b"modest")), rpc.RangeResponse)
            assert response.kvs[0].value == value
            if not concurrent.futures.wait(flood, timeout=0.01).not_done:
                return [call.result() for call in flood]


@pytest.fixture(params=["follower", pytest.param("leader", marks=pytest.mark.hunt)])
def entry(request, members):
    """The member that both clients use."""
    leader = members.leader()
    return leader if request.param == "leader" else next(m for m in members.members if m is not leader)


def each_protocol(*in_ci):
    """CI floods each protocol once with large requests and once with large responses. The hunt runs all pairs."""
    return pytest.mark.parametrize("protocol", [pytest.param(name, marks=[] if name in in_ci else [pytest.mark.hunt])
                                                for name in protocols.CLIENTS])


@each_protocol(*protocols.CLIENTS)
def test_a_flood_of_large_puts(members, entry, protocol):
    flood_beside_modest_client(members, entry, protocol, "KV/Put", PUT, 100)


@each_protocol("gRPC", "ZeroMQ")
def test_a_flood_of_lists(members, entry, protocol):
    sizes = flood_beside_modest_client(members, entry, protocol, "KV/Range", LIST, 32)
    assert min(sizes) > LISTED_KEYS * len(VALUE)


@each_protocol("JSON")
def test_lists_in_writing_transactions(members, entry, protocol):
    sizes = flood_beside_modest_client(members, entry, protocol, "KV/Txn", PUT_AND_LIST, 4)
    assert min(sizes) > LISTED_KEYS * len(VALUE)
    client = connect(protocol, members, entry, "app")
    response = client.parse(client.call("KV/Txn", PUT_AND_LIST), rpc.TxnResponse)
    assert [kv.value for kv in response.responses[1].response_range.kvs] == [VALUE] * LISTED_KEYS
