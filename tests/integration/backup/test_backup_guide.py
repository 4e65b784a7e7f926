"""Follows docs/guides/backup.md on a secured cluster. The test stands in for systemctl."""

import json
import os
import pathlib
import signal
import subprocess

import pytest

from harness import manual, netns, support
from harness.cluster import TIMING
from harness.machines import MachineCluster, Site

PAGE = os.path.join(support.ROOT, "docs", "guides", "backup.md")
FOUNDERS = ",".join(netns.PREFIX + number for number in "123")


def blocks(heading):
    found = dict(manual.sections(PAGE))[heading]
    return [code.replace("10.0.0.", netns.PREFIX).replace("/root/", "").replace("/etc/quoral/", "")
            for _, _, code in found]


class Machine:
    """Has its own network namespace and configuration file."""

    def __init__(self, reader, node, name, founders=FOUNDERS):
        self.reader, self.name = reader, name
        self.enter = "nsenter --net=/proc/%d/fd/%d" % (os.getpid(), node.namespace)
        flags = ["--name=" + name, "--data-dir=" + name, "--join=" + founders, "--secret=cluster.secret", *TIMING]
        settings = "".join(flag[2:].replace("=", ": ") + "\n" for flag in flags)
        settings += blocks("Schedule backups")[0].replace("/var/backups/quoral", ".")
        pathlib.Path(name + ".yaml").write_text(settings, encoding="utf-8")
        self.member = reader.start(self.here("quorald"))

    def here(self, command):
        return "%s %s --config-file=%s.yaml" % (self.enter, command, self.name)

    def run(self, block):
        command = block.strip()
        if command == "systemctl stop quorald":
            self.reader.stop(self.here("quorald"))
        elif command == "systemctl start --no-block quorald":
            self.member = self.reader.start(self.here("quorald"))
        else:
            self.reader.run(self.here(command))


@pytest.mark.hunt
def test_changes_are_undone_and_a_secured_cluster_is_restored(network, build, directory):
    def put(text):
        return str(json.loads(reader.run("quoralctl put -w json /app/key " + text))["header"]["revision"])

    def value():
        return reader.run("quoralctl get /app/key --print-value-only").strip()

    def wait_until_ready():
        for machine in machines:
            machine.member.expect(manual.SERVING)

    support.need_programs("nsenter")
    os.chdir(directory)
    reader = manual.Newcomer(build.programs)
    reader.run("quoralutl init %s && export QUORAL_CREDENTIALS=root.creds" % FOUNDERS)
    machines = [Machine(reader, network.add_node(), name) for name in "abc"]
    wait_until_ready()
    saved = put("saved")
    reader.run(*blocks("Take a snapshot"))

    log, *reverts = manual.commands("".join(blocks("Undo changes")))
    for revert in reverts:
        mistake = put("mistake")
        assert mistake in [line.split()[1] for line in reader.run(log).splitlines()]
        reader.run(revert.replace("4711", mistake).replace("4709", saved))
        assert value() == "saved"

    put("later")
    assert reader.run(*blocks("Rehearse a restore")).split()[-2:] == ["/app/key", "saved"]
    assert value() == "later"
    *steps, check = blocks("Restore a cluster from a backup")
    for step, chosen in zip(steps, (machines, machines[:1], machines[1:], machines), strict=True):
        for machine in chosen:
            machine.run(step)
    wait_until_ready()
    check = machines[0].enter + " " + check.strip()
    support.wait_until("all founders vote", lambda: reader.run(check).count(" follower ") == 2, interval=0.3)
    assert value() == "saved"


def test_commands_on_a_spare_machine_do_not_reach_production(network, build, directory):
    def put(machine, credentials):
        return reader.run("%s env QUORAL_CONFIG_FILE=%s.yaml quoralctl "
                          "--credentials=%s put k %s 2>&1 || true"
                          % (machine.enter, machine.name, credentials, machine.name))

    support.need_programs("nsenter")
    os.chdir(directory)
    reader = manual.Newcomer(build.programs)
    reader.run("quoralutl init %s1" % netns.PREFIX)
    Machine(reader, network.add_node(), "first", netns.PREFIX + "1").member.expect(manual.SERVING)
    added = Machine(reader, network.add_node(), "added", netns.PREFIX + "1")
    added.member.expect(manual.SERVING)
    assert put(added, "root.creds").strip() == "OK"
    added.run("systemctl stop quorald")
    assert put(added, "cluster.secret").strip() == "OK"

    serving = Machine(reader, network.add_node(), "serving", netns.PREFIX + "3")
    waiting = Machine(reader, network.add_node(), "waiting", ",".join(netns.PREFIX + number for number in "456"))
    serving.member.expect(manual.SERVING)
    waiting.member.expect("waiting to form")
    for machine, credentials in (serving, "root.creds"), (waiting, "root.creds"), (waiting, "cluster.secret"):
        assert "so nothing was done" in put(machine, credentials)
    assert put(serving, "cluster.secret").strip() == "OK"
    assert reader.run("quoralctl --credentials=root.creds get k").split() == ["k", "added"]
    reader.run("%s quoralctl --credentials=root.creds service list --native-endpoints=%s1:2381"
               % (serving.enter, netns.PREFIX))
    serving.run("systemctl stop quorald")
    assert "which has no member on this machine" in put(serving, "cluster.secret")


@pytest.mark.hunt
def test_commands_work_beside_a_member_that_hangs_or_waits_to_join(network, build, directory):
    def put(machine, credentials):  # a command that uses up its dial timeout fails the test
        return subprocess.run(
            ["nsenter", "--net=/proc/%d/fd/%d" % (os.getpid(), machine.node.namespace), site.build.ctl, "put", "k", "v",
             "--dial-timeout=1h", "--credentials=%s" % (keys / credentials)],
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=support.PATIENCE_S, check=True).stdout

    site = Site(network, build, directory)
    keys = site.new_path("keys")
    cluster = MachineCluster(site, "a", 1, keys)
    subprocess.run([site.build.utl, "init", *cluster.join, "--dir=%s" % keys], check=True)
    added = cluster.add("added")
    cluster.start().check()
    namesake = cluster.add("added").start()
    namesake.wait_for_log("has the same name")
    for credentials in "root.creds", "cluster.secret":
        assert put(namesake, credentials).endswith("is waiting to join\nOK\n")
    namesake.power_off()
    added.process.send_signal(signal.SIGSTOP)
    assert put(added, "root.creds") == "OK\n"
    added.resume()
