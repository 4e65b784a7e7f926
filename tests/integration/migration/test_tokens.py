"""A member that refuses etcd's tokens still accepts a new one of its own cluster that is ahead of its log."""

import signal
from typing import Any

import pytest

from harness import support
from harness.client import Client, Ctl
from migration.runs import NewServer, enable_authentication, rpc
from security.test_password_login import BAD_TOKEN, log_in


@pytest.mark.hunt
def test_a_lagging_member_tells_a_new_token_from_etcds(build: Any, new_cluster: NewServer) -> None:
    cluster = new_cluster("--bcrypt-cost=4")
    leader = cluster.leader()
    follower = next(member for member in cluster.members if member is not leader)
    enable_authentication(Ctl(build.ctl, leader))
    ahead, behind = Client(leader), Client(follower)
    ahead.token = behind.token = log_in(ahead, "root", "old")
    behind.get("key")
    read = behind.calls.unary("etcdserverpb.KV/Range")
    for turn in range(10):
        follower.pause()
        for _ in range(4):
            ahead.put("large", bytes(1_000_000))
        request = rpc.RangeRequest(key=b"key", serializable=turn % 2 == 0).SerializeToString()
        own, foreign = (read.future(request, timeout=support.PATIENCE_S, metadata=[("token", token)])
                        for token in (log_in(ahead, "root", "old"), "etcdetcdetcdetcd.999999"))
        follower.process.send_signal(signal.SIGCONT)
        own.result()
        assert foreign.details() == BAD_TOKEN
