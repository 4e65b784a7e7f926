"""A machine on which a reader follows a guide.

It is a network namespace with a host name and a directory, which stands for its root directory. The test plays the
parts of apt-get, scp and systemctl, which test_production.py runs for real.
"""

import json
import os
import pathlib
import re
import shlex
import shutil

import yaml

from harness import manual, netns, support
from harness.cluster import TIMING

DIRECTORIES = ("/etc/quoral", "/var/lib/quoral", "/var/backups/quoral")


class Machine:
    def __init__(self, reader, network, name):
        support.need_programs("nsenter", "hostname")
        self.reader, self.node, self.name = reader, network.add_node(), name
        self.root = pathlib.Path(self.node.address).absolute()
        for directory in DIRECTORIES:
            os.makedirs(self.localize(directory))
        self.config = self.root / "etc/quoral/quorald.yaml"
        self.server, self.member = "quorald", None
        self.heading, self.exports = "", []

    def localize(self, text):
        """Replaces the guide's paths and addresses with those of the test."""
        text = re.sub("|".join(DIRECTORIES), lambda path: str(self.root) + path[0], text)
        return text.replace("10.0.0.", netns.PREFIX)

    def generalize(self, text):
        return text.replace(str(self.root), "").replace(netns.PREFIX, "10.0.0.")

    def configure(self, settings):
        """Changes these settings in quorald.yaml, and removes those without a value."""
        self.config.touch()
        merged = yaml.safe_load(self.config.read_text("utf-8") + self.localize(settings))
        self.config.write_text(yaml.dump({key: value for key, value in merged.items() if value is not None}), "utf-8")

    def shell(self, script):
        """Returns the command line that runs the script on this machine."""
        lines = ["hostname " + self.name, "export QUORAL_CONFIG_FILE=%s" % self.config, self.localize(script)]
        return shlex.join(["nsenter", "--net=/proc/%d/fd/%d" % (os.getpid(), self.node.namespace), "unshare", "--uts",
                           "--wd=%s" % self.root, "bash", "-eo", "pipefail", "-c", "\n".join(lines)])

    def start(self):
        self.member = self.member or self.reader.start(self.shell("exec " + self.server))
        return self.member

    def stop(self):
        if self.member:
            self.reader.stop(self.member.name)
        self.member = None

    def restart(self):
        self.stop()
        self.start().expect(manual.SERVING)

    def run(self, script, may_fail=False):
        command = self.shell("\n".join([*self.exports, script]))
        self.exports += re.findall("^export .*", script, re.M)
        return self.generalize(self.reader.run(command + (" || true" if may_fail else "")))

    def type(self, command):
        copied = re.fullmatch(r"scp root@(.*):/etc/quoral/\{cluster.secret,quorald.yaml\} /etc/quoral/", command)
        if copied:
            source = self.root.with_name(self.localize(copied[1]))
            shutil.copy(source / "etc/quoral/cluster.secret", self.config.parent)
            self.configure((source / "etc/quoral/quorald.yaml").read_text("utf-8").replace(str(source), ""))
        elif command in ("systemctl start quorald", "systemctl restart quorald"):
            self.restart()
        elif command == "systemctl start --no-block quorald":
            self.start()
        elif command == "systemctl stop quorald":
            self.stop()
        elif not command.startswith("apt-get install "):
            assert not command.startswith(("systemctl", "scp")), "no stand-in for " + command
            return self.run(command)
        return ""

    def turn_to(self, step):
        """Each procedure gets a new shell, because a reader may jump straight to it."""
        if step.heading != self.heading:
            self.heading, self.exports = step.heading, []

    def follow(self, step):
        """Runs a step once. It must succeed, and print any output that the guide shows."""
        self.turn_to(step)
        if re.search(r"\b(systemctl|scp|apt-get) ", step.code):
            output = "".join(self.type(part) for line in manual.commands(step.code) for part in line.split(" && "))
        else:
            output = self.run(step.code)
        assert not step.output or step.shows(output), "%sprinted:\n%s" % (step.code, output)
        return output

    def check(self, step):
        self.turn_to(step)
        return step.check(lambda code: self.run(code, may_fail=True))

    def ctl(self, words):
        return self.reader.run("quoralctl --credentials root.creds --endpoints %s:2379 %s" % (self.node.address, words))

    def histories(self):
        members = json.loads(self.ctl("endpoint overview -w json"))["members"]
        return {member["history"] for member in members} - {""}

    def has_three_voters(self):
        return len(re.findall(r"^db\d +(leader|follower) ", self.ctl("endpoint overview"), re.M)) == 3


def start_cluster(network, programs, directory, size=3, founders=3, settings="", server="quorald"):
    """Starts db1, db2 and so on with a secret, as in the production guide. root.creds is in the directory."""
    os.chdir(directory)
    reader = manual.Newcomer(programs)
    machines = [Machine(reader, network, "db%d" % i) for i in range(1, size + 1)]
    join = ",".join(machine.node.address for machine in machines[:founders])
    reader.run("quoralutl init " + join)
    timing = "".join("%s: %s\n" % tuple(flag[2:].split("=")) for flag in TIMING)
    for machine in machines:
        shutil.copy("cluster.secret", machine.config.parent)
        machine.configure("join: %s\nsecret: /etc/quoral/cluster.secret\ndata-dir: /var/lib/quoral/cluster\n%s%s"
                          % (join, timing, settings))
        machine.server = server
        machine.start()
    for machine in machines:
        machine.member.expect(manual.SERVING)
    return machines


def reconfigure(machines, settings):
    """Applies settings with a rolling restart."""
    for machine in machines:
        machine.configure(settings)
        machine.restart()
