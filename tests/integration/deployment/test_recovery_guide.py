"""Follows docs/guides/recovery.md on a secured cluster."""

import json
import re

import pytest

from deployment.guide_machine import start_cluster
from deployment.guide_steps import steps
from harness import support

pytestmark = pytest.mark.hunt


@pytest.fixture
def machines(network, build, directory):
    started = start_cluster(network, build.programs, directory)
    started[0].ctl("put /app/kept 1")
    return started


def recover(survivor, *others):
    """Returns the procedure's final check."""
    compare, stop, force, reset, start, check = steps("recovery.md", "Recover from quorum loss")
    assert re.fullmatch(r'"RaftIndex" : \d+\n', survivor.follow(compare))
    survivor.follow(stop)
    assert "is now the only member of its cluster" in survivor.follow(force)
    for step in reset, start:
        for machine in others:
            machine.follow(step)
    return check.healthy()


def strand_a_write(survivor, *others):
    """Leaves only the survivor running, without the last write."""
    survivor.stop()
    others[-1].ctl("get /app/kept")  # waits for a leader
    others[-1].ctl("put /app/stranded 2")
    others[-1].ctl("get /app/stranded")
    for machine in reversed(others):
        machine.stop()
    survivor.start().expect("found no leader")


def discard(*losers):
    """Returns the directory with the last one's old data."""
    reset, start, check = steps("recovery.md", "Resolve a conflict")
    outputs = [machine.follow(reset) for machine in losers]
    assert all("Moved the previous data to" in output and "is empty" in output for output in outputs)
    for machine in losers:
        machine.follow(start)
    losers[0].check(check.healthy())
    return re.search(r"before-\w+", outputs[-1])[0]


def values(machine):
    return machine.ctl("get --prefix /app/ --print-value-only").split()


def test_a_lost_quorum_is_restarted_or_recovered(machines):
    strand_a_write(*machines)
    machines[0].check(*steps("recovery.md", "Find the problem"))
    start, check = steps("recovery.md", "A member has no leader")
    for machine in machines[1:]:
        machine.follow(start)
    machines[0].follow(check.healthy())
    for machine in machines[1:]:
        machine.stop()
    machines[2].check(recover(*machines))
    assert values(machines[2]) == ["1", "2"]


def test_quorum_loss_and_a_returning_member_end_in_one_cluster(machines):
    survivor, wiped, late = machines
    strand_a_write(*machines)
    recover(survivor, wiped)
    survivor.ctl("put /app/later 3")
    late.start().expect("this member is in conflict and does not serve")
    aside = discard(late)
    assert values(late) == ["1", "3"]
    salvage, compare = steps("recovery.md", "Retrieve discarded writes")
    late.follow(salvage.replace("before-TIME", aside))
    assert "/app/stranded" in late.follow(compare)


def test_an_unused_survivor_is_discarded_when_the_majority_returns(machines):
    survivor, *others = machines
    strand_a_write(*machines)
    recover(survivor)
    for machine in others:
        machine.start()
    survivor.member.expect("this member is in conflict and does not serve")
    discard(survivor)
    assert values(survivor) == ["1", "2"]


def test_the_member_in_conflict_is_kept(machines):
    survivor, wiped, late = machines
    strand_a_write(*machines)
    recover(survivor, wiped)
    survivor.ctl("put /app/later 3")
    late.start().expect("this member is in conflict and does not serve")
    _, stop, force, reset, start, check = steps("recovery.md", "Recover from quorum loss")
    for machine in survivor, wiped:
        machine.follow(reset)
    late.follow(stop)
    late.run("quoralutl clear-conflict")
    assert "is now the only member of its cluster" in late.follow(force)
    for machine in survivor, wiped:
        machine.follow(start)
    late.check(check.healthy())
    assert values(survivor) == ["1", "2"]


def test_one_of_two_serving_clusters_is_discarded(machines):
    survivor, *others = machines
    strand_a_write(*machines)
    recover(survivor)
    survivor.ctl("put /app/later 3")
    for member in [machine.start() for machine in others]:
        member.expect("ready to serve")
    assert (values(survivor), values(others[0])) == (["1", "3"], ["1", "2"])
    discard(*others)
    assert values(others[0]) == ["1", "3"]


def test_the_corrupt_alarm_is_cleared_and_a_member_is_salvaged(machines):
    correct, *others = machines
    alarm = {"action": "ACTIVATE", "alarm": "CORRUPT", "memberID": "0"}
    correct.run("quoralctl credentials export ../root.creds pem; cd pem; curl -fsS --noproxy '*' --cacert ca.crt "
                "--cert client.crt --key client.key https://10.0.0.1:2379/v3/maintenance/alarm -d '%s'"
                % json.dumps(alarm))
    assert "corrupt cluster" in correct.ctl("put /app/refused 2 || true")
    save, move, replace, disarm, check = steps("recovery.md", "Repair a diverged member")
    for machine in machines:
        machine.follow(save)
    for leader in others[0], correct:  # the second time, the command certainly runs on a follower
        correct.follow(move.replace("NAME", leader.name))
    for machine in others:
        machine.follow(replace)
        support.wait_until("the member votes", machine.has_three_voters, interval=0.2)
    correct.follow(disarm)
    correct.check(check.healthy())
    correct.ctl("put /app/later 3")
    assert "TOTAL KEYS" in [correct.follow(step) for step in steps("../reference/quoralutl.md", "salvage")][-1]
    assert json.loads(correct.run("quoralutl snapshot status saved.db -w json"))["totalKey"] == 2
