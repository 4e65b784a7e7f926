"""Reads that the applier leaves to the gateway, through a follower with authentication, across restarts."""

import os

import grpc
import pytest

from harness import protocols, resources
from harness.client import prefix_end, rpc

VALUE = os.urandom(1 << 20)
CALM = ["--heartbeat-interval=500", "--election-timeout=5000"]  # a failover would fail requests for a good reason


def put_and_list(prefix):
    listed = rpc.RangeRequest(key=prefix.encode(), range_end=prefix_end(prefix))
    return rpc.TxnRequest(success=[rpc.RequestOp(request_put=rpc.PutRequest(key=b"app/txn")),
                                   rpc.RequestOp(request_range=listed)])


@pytest.mark.hunt
def test_a_restarted_follower_replays_them_with_the_same_decisions(new_cluster):
    """Nobody waits for the responses during the replay, but a forbidden read must still refuse its transaction."""
    members = new_cluster(secured=["app/"], timing=CALM)
    leader = members.leader()
    follower = next(m for m in members.members if m is not leader)

    def connect():
        client = protocols.GrpcClient(follower, members.credentials("app"))
        resources.defer(client.close)
        return client

    client = connect()
    for turn, stop in enumerate([follower.kill, follower.stop], 1):
        client.call("KV/Put", rpc.PutRequest(key=b"app/list/%d" % turn, value=VALUE))
        with pytest.raises(grpc.RpcError, match="permission denied"):
            client.call("KV/Txn", put_and_list("a"))
        client.call("KV/Txn", put_and_list("app/list/"))
        stop()
        follower.start()
        client = connect()
        response = rpc.TxnResponse.FromString(client.call("KV/Txn", put_and_list("app/list/")))
        assert [kv.value for kv in response.responses[1].response_range.kvs] == [VALUE] * turn
        put = rpc.PutRequest(key=b"app/list/1", ignore_value=True, prev_kv=True)
        assert rpc.PutResponse.FromString(client.call("KV/Put", put)).prev_kv.value == VALUE
        written = rpc.RangeResponse.FromString(client.call("KV/Range", rpc.RangeRequest(key=b"app/txn")))
        assert written.kvs[0].version == 2 * turn
