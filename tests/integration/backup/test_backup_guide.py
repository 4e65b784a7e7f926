"""Follows docs/guides/backup.md on a secured cluster. The test stands in for systemctl."""

import json
import os
import pathlib
import re
import signal
import subprocess

import pytest

from deployment.guide_machine import reconfigure, start_cluster
from deployment.guide_steps import steps
from harness import manual, netns, support
from harness.cluster import TIMING
from harness.machines import MachineCluster, Site

OLD_DATA = "Moved the previous data to /var/lib/quoral/cluster/before-"


class Machine:
    """Has its own network namespace and configuration file."""

    def __init__(self, reader, node, name, founders):
        self.reader, self.name = reader, name
        self.enter = "nsenter --net=/proc/%d/fd/%d" % (os.getpid(), node.namespace)
        flags = ["--name=" + name, "--data-dir=" + name, "--join=" + founders, "--secret=cluster.secret", *TIMING]
        settings = "".join(flag[2:].replace("=", ": ") + "\n" for flag in flags)
        pathlib.Path(name + ".yaml").write_text(settings, encoding="utf-8")
        self.member = reader.start(self.here("quorald"))

    def here(self, command):
        return "%s %s --config-file=%s.yaml" % (self.enter, command, self.name)

    def stop(self):
        self.reader.stop(self.here("quorald"))


@pytest.mark.hunt
def test_changes_are_undone_and_a_secured_cluster_is_restored(network, build, directory):
    def put(text):
        return str(json.loads(first.ctl("put -w json /app/color " + text))["header"]["revision"])

    def value():
        return first.ctl("get /app/color --print-value-only").strip()

    first, *others = machines = start_cluster(network, build.programs, directory)
    first.ctl("credentials create app --readwrite /app/")
    saved = put("blue")
    save, status = steps("backup.md", "Take a snapshot")
    first.follow(save)
    assert re.search(r"│ +%s │ +1 │.* 3\.6\.0 │" % saved, first.follow(status))  # revision, keys and version
    schedule, check = steps("backup.md", "Schedule backups")
    reconfigure(machines, schedule.code)
    first.check(check)
    first.check(steps("monitoring.md", "Check the cluster's status")[0])

    mistake = put("red")
    log, undo, check = steps("backup.md", "Undo changes")
    assert mistake in [line.split()[1] for line in first.follow(log).splitlines()]
    first.follow(undo.replace("REVISION", mistake))
    assert first.follow(check) == "/app/color\nblue\n"
    put("red")
    for step in steps("backup.md", "Restore a prefix"):
        first.follow(step.replace("REVISION", saved))
    assert value() == "blue"
    put("red")
    for step in steps("backup.md", "Restore a prefix"):
        first.run(step.replace("--rev=REVISION", "--from=backup.db").code)
    assert value() == "blue"

    put("green")
    rehearse, cron = steps("backup.md", "Rehearse a restore")
    first.follow(rehearse)
    assert not first.run(cron.code.split(" root ")[1])
    assert value() == "green"
    stop, restore, reset, start, check = steps("backup.md", "Restore a cluster from a backup")
    for machine in machines:
        machine.follow(stop)
    output = first.follow(restore)
    assert OLD_DATA in output and "(keys: 1, leases: 0, " in output
    assert re.findall(r'^  "(\w+)" \w+$', output, re.M) == ["app", "root"], "the valid credentials are listed"
    for machine in others:
        output = machine.follow(reset)
        assert OLD_DATA in output and "is empty" in output
    for machine in machines:
        machine.follow(start)
    first.check(check.healthy())
    assert value() == "blue"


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
    added.stop()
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
    serving.stop()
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
