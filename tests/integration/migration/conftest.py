"""An etcd and an empty Quoral member. The hunt repeats the tests with etcd 3.4, 3.5 and 3.6."""

from typing import Any

import pytest

from harness import support
from migration.runs import ONE_MEMBER, Move, NewServer


@pytest.fixture(params=["reference", *(pytest.param(old, marks=pytest.mark.hunt) for old in ("3.4", "3.5", "3.6"))])
def etcd_program(request: pytest.FixtureRequest) -> str:
    if request.param == "reference":
        return support.reference()[1]
    return support.debian_etcd() if request.param == "3.4" else support.older_etcd(request.param)


@pytest.fixture
def move(build: Any, new_member: NewServer, etcd_program: str) -> Move:
    etcd = new_member(*ONE_MEMBER, "--max-txn-ops=10000", binary=etcd_program, start=False).start(wait=False)
    member = new_member("--initial-cluster-token=new")
    etcd.wait_ready(support.PATIENCE_S)
    return Move(build.ctl, etcd, member)
