"""Monitoring shows that leases do not expire after `quoralctl migrate --switch` has died."""

import re

import pytest

from harness import support
from harness.client import Ctl
from migration.runs import Move

METRIC = "quoral_migration_leases_frozen"


@pytest.mark.hunt
@pytest.mark.parametrize("etcd_program", ["reference"], indirect=True)
def test_the_logged_command_lets_leases_expire(move: Move) -> None:
    move.switch().kill()
    move.etcd.kill()
    move.new.put("worker", "dead", lease=move.new.grant(2))
    move.member.kill()
    move.member.start()
    support.wait_until("the metric is set", lambda: move.member.metric(METRIC) == 1)
    support.wait_until("the member warns", lambda: move.member.log_entries("leases do not expire"),
                       seconds=60 + support.PATIENCE_S)
    assert move.new.get("worker") == b"dead"

    command = re.findall("`quoralctl (.*?)`", move.member.log_entries("leases do not expire")[0]["remedy"])[-1]
    Ctl(move.program, move.member)(*command.replace("ETCD", move.etcd.url).split())
    support.wait_until("the lease expires", lambda: move.new.get("worker") is None)
    support.wait_until("the metric is cleared", lambda: move.member.metric(METRIC) == 0)
