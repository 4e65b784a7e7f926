"""Follows docs/guides/cluster.md to replace, restart, add and remove the machines of a secured cluster."""

import dataclasses

import pytest

from deployment.guide_machine import Machine, reconfigure, start_cluster
from deployment.guide_steps import steps
from harness import netns, support

pytestmark = pytest.mark.hunt

ADD_OR_REPLACE = "Add or replace a machine"


@pytest.fixture
def grown(network, build, directory):
    machines = start_cluster(network, build.programs, directory, founders=1)
    first = machines[0]
    first.ctl("put greeting hello")
    edit, voters, check = steps("cluster.md", "Grow from one machine")
    assert "--join has only one founder" in first.run(voters.code, may_fail=True)
    for machine in machines:
        machine.follow(edit)
    first.follow(voters)
    support.wait_until("all three vote", first.has_three_voters, interval=0.2)
    first.check(check.healthy())
    return machines


@pytest.fixture
def survivors(grown):
    """db2 and db3, whose `join` names only db1, which is lost. Versions before 0.25.0 let a cluster grow like that."""
    first, *others = grown
    reconfigure(others, "join: " + first.node.address)
    assert 'Set "join: {0}1,{0}2,{0}3"'.format(netns.PREFIX) in others[0].ctl("member voters 3")
    first.stop()
    return others


def test_the_emptied_first_machine_of_a_grown_cluster_waits_for_the_others(grown):
    first, *others = grown
    for machine in grown:
        machine.stop()
    first.run("rm -r /var/lib/quoral/cluster")
    first.start().expect("waiting to form or join a cluster")
    for machine in others:
        machine.start()
    first.member.expect("ready to serve")
    assert first.ctl("get greeting") == "greeting\nhello\n"


def with_warning(overview):
    """The step with the table of a healthy cluster, followed by the guide's warning about `join`."""
    warning, = steps("cluster.md", "Keep `join` up to date")
    return dataclasses.replace(overview, output=overview.healthy().output + warning.output.replace("…\n", ""))


def test_the_only_founder_is_replaced_at_a_new_address(network, survivors):
    new = Machine(survivors[0].reader, network, "db1")
    *replacement, check = steps("cluster.md", ADD_OR_REPLACE)
    for step in replacement:
        new.follow(step)
    new.check(with_warning(check))

    warning, = steps("cluster.md", "Keep `join` up to date")
    setting = new.check(warning).split('"')[1]
    assert setting in warning.output
    all_voters, restart, health = steps("cluster.md", "Restart a member")
    for machine in survivors:
        machine.configure(setting)
        machine.follow(all_voters)
        machine.follow(restart)
        machine.check(health.healthy())
    new.check(warning.healthy())
    assert new.ctl("get greeting") == "greeting\nhello\n"


def test_the_check_fails_if_the_new_machine_has_founded_a_cluster(network, survivors):
    """The reader puts only the new machine into `join`."""
    new = Machine(survivors[0].reader, network, "db1")
    install, edit, start, check = steps("cluster.md", ADD_OR_REPLACE)
    for step in install, edit.replace("10.0.0.2,10.0.0.3,", ""), start:
        new.follow(step)
    assert new.ctl("get greeting") == ""
    assert not with_warning(check).shows(new.run(check.code))
    support.wait_until("the histories differ", lambda: len(new.histories() | survivors[0].histories()) == 2)

    new.stop()
    new.run("quorald reset")
    new.follow(edit)
    new.follow(start)
    new.check(with_warning(check))
    assert new.ctl("get greeting") == "greeting\nhello\n"


def test_two_voters_are_added_and_removed(network, build, directory):
    first, *_ = start_cluster(network, build.programs, directory)
    added = [Machine(first.reader, network, name) for name in ("db4", "db5")]
    install, _, start, check = steps("cluster.md", ADD_OR_REPLACE)
    for machine in added:
        machine.follow(install)
        machine.follow(start)
    voters, = steps("cluster.md", "Change the number of voters")
    first.follow(voters)
    added[-1].check(check.healthy("db1", "db2", "db3", "db4", "db5"))

    first.follow(voters.replace("5", "3"))
    remove, check = steps("cluster.md", "Remove a member")
    for machine in added:
        first.follow(remove.replace("NAME", machine.name))
    first.check(check.healthy())

    added[0].member.wait()
    added[0].stop()
    first.run("quoralctl member add db4 --learner --peer-urls=https://10.0.0.4:2380")
    added[0].run("quorald reset")
    added[0].restart()
