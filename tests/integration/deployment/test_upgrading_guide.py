"""Runs the steps of docs/guides/upgrading.md on a secured cluster. upgrade/ adds load and older versions."""

import pytest

from deployment.guide_machine import reconfigure, start_cluster
from deployment.guide_steps import steps
from harness import released


@pytest.fixture(scope="session")
def previous():
    return released.version(released.NEWEST)


@pytest.mark.hunt
def test_a_cluster_is_upgraded_and_rolled_back(previous, network, build, directory):
    hold, held = steps("upgrading.md", "Keep a rollback possible")
    health, versions, hashes = steps("upgrading.md", "Perform a rolling upgrade")
    machines = start_cluster(network, build.programs, directory, settings=hold.code, server=previous.server)
    last = machines[-1]
    last.ctl("put /app/color blue")
    reconfigure([last], "max-feature-level:")
    for machine in machines:
        if machine is last:
            machines[0].check(held)
        machine.check(health)
        machine.server = build.server
        machine.restart()
    reconfigure(machines[:2], "max-feature-level:")
    assert previous.name not in last.check(versions)
    assert len({line.split(", ")[1] for line in last.check(hashes).splitlines()}) == 1

    health, versions = steps("upgrading.md", "Roll back")
    for machine in machines:
        machine.follow(health)
        machine.server = previous.server
        machine.restart()
    assert last.check(versions).count(previous.name) == 3
    assert last.ctl("get /app/color --print-value-only") == "blue\n"
