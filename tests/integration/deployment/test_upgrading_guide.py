"""Runs the steps of docs/guides/upgrading.md on a secured cluster. upgrade/ adds load and older versions."""

import re

import pytest

from deployment.guide_machine import reconfigure, start_cluster
from deployment.guide_steps import steps
from harness import released, support


@pytest.fixture(scope="session")
def previous():
    return released.version(released.NEWEST)


@pytest.mark.hunt
def test_a_cluster_is_upgraded_and_rolled_back(previous, network, build, directory):
    hold, held = steps("upgrading.md", "Keep a rollback possible")
    health, _, versions, hashes = steps("upgrading.md", "Perform a rolling upgrade")
    machines = start_cluster(network, build.programs, directory, settings=hold.code, server=previous.server)
    last = machines[-1]
    last.ctl("put /app/color blue")
    reconfigure([last], "max-feature-level:")
    for machine in machines:
        if machine is last:
            machines[0].check(held)
        machine.check(health.healthy())
        machine.server = build.server
        machine.restart()
    machines[0].check(held)
    support.wait_until("all members are upgraded", lambda: previous.name not in last.run(versions.code), interval=0.3)

    def all_hashes():
        found = re.findall(r"^https://\S+, (\d+), \d+$", last.run(hashes.code, may_fail=True), re.M)
        return found if len(found) == 3 else None

    assert len(set(support.wait_until("all members have the revision", all_hashes, interval=0.3))) == 1

    health, versions = steps("upgrading.md", "Roll back")
    for machine in machines:
        machine.follow(health.healthy())
        machine.configure("max-feature-level:")
        machine.server = previous.server
        machine.restart()
    assert last.check(versions.healthy()).count(previous.name) == 3
    assert last.ctl("get /app/color --print-value-only") == "blue\n"
