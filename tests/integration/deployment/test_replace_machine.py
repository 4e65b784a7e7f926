"""Follows "Replace a machine" in docs/guides/cluster.md, for a secured cluster that has grown from one machine."""

import os
import pathlib

import pytest

from deployment.guide_machine import Machine, blocks, prepare_files
from harness import manual, netns, support


@pytest.fixture
def survivors(network, build, directory):
    """db2 and db3, whose `join` names only db1, which is lost."""
    os.chdir(directory)
    reader = manual.Newcomer(build.programs)
    prepare_files(reader, netns.PREFIX + "1")
    first, *others = (Machine(reader, network, "db%d" % i).copy_files(pathlib.Path()) for i in (1, 2, 3))
    for machine in (first, *others):
        machine.restart()
    first.ctl("put greeting hello")
    assert 'Set "join: {0}1,{0}2,{0}3"'.format(netns.PREFIX) in first.ctl("member voters 3")
    support.wait_until("all three vote", others[0].has_three_voters, interval=0.2)
    reader.stop(first.service)
    return others


@pytest.mark.hunt
def test_the_only_founder_is_replaced_at_a_new_address(network, survivors):
    reader = survivors[0].reader
    new = Machine(reader, network, "db1")
    steps, check = blocks("cluster.md", "Replace a machine")
    new.follow(steps)
    assert ", db2, " in reader.run(new.shell(check))
    support.wait_until("the new member votes", new.has_three_voters, interval=0.2)

    printed, = blocks("cluster.md", "Keep `join` up to date")
    support.wait_until("the overview has the guide's line",
                       lambda: printed.split(": ", 1)[1] in new.ctl("endpoint overview"), interval=0.2)
    for machine in survivors:
        machine.type("sed -i 's/^join:.*/%s/' /etc/quoral/quorald.yaml" % printed.split('"')[1])
        machine.restart()
    support.wait_until("all three vote", new.has_three_voters, interval=0.2)
    support.wait_until("the warning ends", lambda: "--join" not in new.ctl("endpoint overview"), interval=0.2)
    assert new.ctl("get greeting") == "greeting\nhello\n"


@pytest.mark.hunt
def test_the_check_fails_if_the_new_machine_has_founded_a_cluster(network, survivors):
    """The reader puts only the new machine into `join`."""
    reader = survivors[0].reader
    new = Machine(reader, network, "db1")
    steps, check = blocks("cluster.md", "Replace a machine")
    mistaken = steps.replace("join: {0}2,{0}3,".format(netns.PREFIX), "join: ")
    new.follow(mistaken)
    assert new.ctl("get greeting") == ""
    assert reader.run("! " + new.shell(check)) == ""
    support.wait_until("the histories differ", lambda: len(new.histories() | survivors[0].histories()) == 2)

    reader.stop(new.service)
    new.type("quorald reset")
    new.follow(steps)
    reader.run(new.shell(check))
    assert new.ctl("get greeting") == "greeting\nhello\n"
