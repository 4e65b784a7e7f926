"""Follows "Replace a machine" in docs/guides/cluster.md, for a secured cluster that has grown from one machine.

A machine is a network namespace with a host name and a directory, which stands for /etc/quoral. The test plays the
parts of apt-get, scp and systemctl, which test_production.py runs for real.
"""

import json
import os
import pathlib
import re
import shutil

import pytest

from harness import manual, netns, support
from harness.cluster import BRISK

GUIDE = os.path.join(support.ROOT, "docs", "guides", "cluster.md")


def blocks(heading):
    return [code.replace("10.0.0.", netns.PREFIX) for _, _, code in dict(manual.sections(GUIDE))[heading]]


class Machine:
    def __init__(self, reader, network, name):
        self.reader, self.node = reader, network.add_node()
        self.etc = pathlib.Path(self.node.address).absolute()
        self.etc.mkdir()
        self.enter = "nsenter --net=/proc/%d/fd/%d " % (os.getpid(), self.node.namespace)
        script = "hostname %s; exec quorald --config-file quorald.yaml" % name
        self.service = self.enter + "unshare --uts --wd=%s sh -c '%s'" % (self.etc, script)

    def copy_files(self, source):
        for name in ("cluster.secret", "quorald.yaml"):
            shutil.copy(source / name, self.etc)
        return self

    def restart(self):
        if self.service in self.reader.running:
            self.reader.stop(self.service)
        self.reader.start(self.service).expect(manual.SERVING)

    def shell(self, command):
        """Returns the command line that runs `command` on this machine."""
        return self.enter + "bash <<'END'\n%s\nEND" % command.strip().replace("/etc/quoral", str(self.etc))

    def type(self, command):
        copied = re.fullmatch(r"scp root@(.*):/etc/quoral/\{cluster.secret,quorald.yaml\} /etc/quoral/", command)
        if copied:
            self.copy_files(pathlib.Path(copied[1]))
        elif command == "systemctl restart quorald":
            self.restart()
        elif not command.startswith("apt-get install "):
            self.reader.run(self.shell(command))

    def ctl(self, words):
        return self.reader.run("quoralctl --credentials root.creds --endpoints %s:2379 %s" % (self.node.address, words))

    def histories(self):
        members = json.loads(self.ctl("endpoint overview -w json"))["members"]
        return {member["history"] for member in members} - {""}

    def has_three_voters(self):
        return len(re.findall(r"^db\d +(leader|follower) ", self.ctl("endpoint overview"), re.M)) == 3


@pytest.fixture
def survivors(network, build, directory):
    """db2 and db3, whose `join` names only db1, which is lost."""
    support.need_programs("nsenter", "hostname")
    os.chdir(directory)
    reader = manual.Newcomer(build.programs)
    reader.run("quoralutl init %s1" % netns.PREFIX)
    timing = "".join("%s: %s\n" % tuple(flag[2:].split("=")) for flag in BRISK)
    pathlib.Path("quorald.yaml").write_text("join: %s1\nsecret: cluster.secret\ndata-dir: data\n%s"
                                            % (netns.PREFIX, timing), encoding="utf-8")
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
    steps, check = blocks("Replace a machine")
    for command in manual.commands(steps):
        new.type(command)
    assert ", db2, " in reader.run(new.shell(check))
    support.wait_until("the new member votes", new.has_three_voters, interval=0.2)

    printed, = blocks("Keep `join` up to date")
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
    steps, check = blocks("Replace a machine")
    mistaken = steps.replace("join: {0}2,{0}3,".format(netns.PREFIX), "join: ")
    for command in manual.commands(mistaken):
        new.type(command)
    assert new.ctl("get greeting") == ""
    assert reader.run("! " + new.shell(check)) == ""
    support.wait_until("the histories differ", lambda: len(new.histories() | survivors[0].histories()) == 2)

    reader.stop(new.service)
    new.type("cd /etc/quoral && quorald reset --name db1 --config-file quorald.yaml")
    for command in manual.commands(steps):
        new.type(command)
    reader.run(new.shell(check))
    assert new.ctl("get greeting") == "greeting\nhello\n"
