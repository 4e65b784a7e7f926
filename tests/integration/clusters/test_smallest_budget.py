"""The smallest member's memory budget limits writes even if all members restart and that one stays down."""

import pathlib

import grpc
import pytest

from harness import support
from harness.client import Client


def test_the_smallest_budget_survives_a_restart(new_cluster):
    cluster = new_cluster("--memory-budget-bytes=%d" % (1 << 30), "--max-request-bytes=%d" % (8 << 20), start=False)
    *large, small = cluster.members
    small.extra.append("--memory-budget-bytes=%d" % (128 << 20))
    cluster.start()
    notes = [pathlib.Path(member.data_dir, "member", "SMALLEST_BUDGET") for member in large]
    cluster.wait("the budget is saved", lambda: all(note.exists() for note in notes))
    for member in cluster.members:
        member.kill()
    for member in large:
        member.start(wait=False)
    for member in large:
        member.wait_ready(support.PATIENCE_S)
        with pytest.raises(grpc.RpcError) as refused:
            Client(member).put("key", bytes(5 << 20))
        assert refused.value.code() == grpc.StatusCode.RESOURCE_EXHAUSTED

    small.extra.pop()
    small.start()
    cluster.wait("the limit is lifted", lambda: not any(note.exists() for note in notes))
