"""The three members of docker/Procfile, started by foreman and by `./dev cluster`.

The lines of the Procfile are what users paste, so they are tested as they are, with their ports, in a sandbox.
"""

import os
import re
import shutil
import signal
import socket
import subprocess

import pytest

from harness import manual, resources, support
from harness.cluster_load import Agreement, ClusterLoad, Member, rpc
from harness.support import wait_until as until

PROCFILE = os.path.join(support.ROOT, "docker", "Procfile")
NAMES = {"etcd1": "infra1", "etcd2": "infra2", "etcd3": "infra3"}
PORTS = {"infra1": 12379, "infra2": 22379, "infra3": 32379}
ALL_PORTS = [12379, 12380, 22379, 22380, 32379, 32380]
DATA = os.path.join(manual.SCRATCH, "data")

# What the documentation promises, character by character; its two sisters differ in the numbers.
LINE = ("etcd1: quorald --name infra1 --listen-client-urls http://127.0.0.1:12379 --advertise-client-urls "
        "http://127.0.0.1:12379 --listen-peer-urls http://127.0.0.1:12380 --initial-advertise-peer-urls "
        "http://127.0.0.1:12380 --initial-cluster-token etcd-cluster-1 --initial-cluster "
        "infra1=http://127.0.0.1:12380,infra2=http://127.0.0.1:22380,infra3=http://127.0.0.1:32380 "
        "--initial-cluster-state new --enable-pprof --logger=zap --log-outputs=stderr")


@pytest.mark.smoke
def test_procfile_has_the_documented_lines():
    sisters = [LINE]
    for n in (2, 3):
        head, tail = LINE.split(" --initial-cluster ")
        head = head.replace("etcd1", "etcd%d" % n).replace("infra1", "infra%d" % n).replace(":1", ":%d" % n)
        sisters.append(head + " --initial-cluster " + tail)
    with open(PROCFILE, encoding="utf-8") as f:
        if f.read().splitlines() != sisters:
            support.fail("docker/Procfile is not what users were told")


def refused(port):
    with socket.socket() as s:
        return s.connect_ex(("127.0.0.1", port)) != 0


class Runner:
    """A program that runs the Procfile: its processes, its output, the members' ports."""

    def __init__(self, *command):
        self.command, self.label = command, command[0]
        self.log_path = os.path.join(manual.SCRATCH, "runner.log")
        self.process = None
        resources.add_server(self)

    def start(self, three):
        """Waits until these members serve."""
        with open(self.log_path, "ab") as log:
            self.log_from = log.tell()
            self.process = support.spawn(self.command, stdout=log, stderr=log, stdin=subprocess.DEVNULL,
                                         start_new_session=True)
        for member in three:
            until("%s serves" % member.name, lambda m=member: self.process.poll() is not None or m.serves())
        assert self.process.poll() is None
        return self

    def output(self):
        with open(self.log_path, "rb") as log:
            log.seek(self.log_from)
            return log.read().decode("utf-8", "replace")

    def end(self, signal_number, everybody=False):
        """What a user does: Ctrl-C goes to everybody in the terminal, other signals to the runner. All members end."""
        if everybody:
            os.killpg(self.process.pid, signal_number)
        else:
            self.process.send_signal(signal_number)
        code = self.process.wait(support.PATIENCE_S)
        self.process = None
        until("nobody listens", lambda: all(refused(p) for p in ALL_PORTS))
        return code


@pytest.fixture
def three(build):
    """The members, not started yet. The sandbox ends whatever a test leaves running."""
    manual.enter_sandbox()
    os.symlink(build.server, "quorald")
    os.environ.update(PATH=manual.SCRATCH + ":" + os.environ["PATH"])
    return [Member(name, port) for name, port in PORTS.items()]


@pytest.fixture
def runner(three):
    """What `./dev cluster` runs after it has built the programs; test_readme.py runs it through ./dev."""
    os.environ["QUORAL_CLUSTER_DIR"] = DATA
    expect(say("restart", "infra1"), 1, "the cluster is not running")
    return Runner(os.path.join(support.ROOT, "docker", "cluster")).start(three)


def check_listed(all_members):
    for member in all_members:
        until("%s lists three started members" % member.name,
              lambda m=member: sorted(x.name for x in m.list()) == sorted(PORTS))


@manual.sandboxed
def test_foreman_runs_the_procfile(three):
    support.need_programs("foreman")
    foreman = Runner("foreman", "start", "-f", PROCFILE, "-d", manual.SCRATCH).start(three)
    agreement = Agreement(three)
    check_listed(three)
    with ClusterLoad(three, "f", 1) as load:
        load.progress(three)
    agreement.check(load)
    foreman.end(signal.SIGTERM)
    for name in PORTS:
        assert os.path.isdir(name + ".etcd")
    # Again: the members know each other, and everything is there.
    foreman.start(three)
    agreement.compare()
    agreement.exchange("again")
    with ClusterLoad(three, "g", 2) as load:
        load.progress(three)
    agreement.check(load)
    foreman.end(signal.SIGINT, everybody=True)


def say(*arguments):
    """What a user says in a second terminal; (exit code, output)."""
    done = subprocess.run([os.path.join(support.ROOT, "dev"), "cluster", *arguments], stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    return done.returncode, done.stdout


def expect(got, code, pattern):
    if got[0] != code or not re.search(pattern, got[1]):
        support.fail("expected exit code %d and %r, got %d and:\n%s" % (code, pattern, got[0], got[1]))


@manual.sandboxed
@pytest.mark.smoke
def test_members_are_stopped_and_restarted_under_load(runner, three):
    check_listed(three)
    assert os.stat(DATA).st_mode & 0o777 == 0o700
    agreement = Agreement(three)
    agreement.exchange("first")
    with ClusterLoad(three, "c", 3) as load:
        load.progress(three)
        for process, name in NAMES.items():
            gone = next(m for m in three if m.name == name)
            others = [m for m in three if m is not gone]
            expect(say("stop", name), 0, "^%s stopped$" % name)
            if not refused(gone.port):
                support.fail("%s still listens" % name)
            load.progress(others)
            expect(say("stop", process), 1, "%s is not running$" % process)
            expect(say("restart", process), 0, r"^%s restarted \(process \d+\) and is ready$" % process)
            load.progress(three)
        # A member that runs is stopped first.
        expect(say("restart", "infra2"), 0, "infra2 restarted")
        until("restart has ended the member first", lambda: runner.output().count("infra2 exited with code ") == 2)
        load.progress(three)
    agreement.check(load)
    expect(say("stop", "infra4"), 1, "no member infra4 .*infra1 infra2 infra3")
    expect(say("stop"), 1, "stop needs one member name: infra1 infra2 infra3")
    expect(say(), 1, r"^cluster: already running \(process \d+\)$")
    expect(say("start", "infra1"), 1, "to start one, use: restart infra1$")
    expect(say("help"), 2, "Ctrl-C stops all")
    for name in PORTS:
        if not re.search(r"(?m)^%s \| .*\S" % name, runner.output()):
            support.fail("no log of %s:\n%s" % (name, runner.output()[-2000:]))


@manual.sandboxed
@pytest.mark.usefixtures("runner")
def test_removed_member_is_added_again(three):
    """A removed member comes back as docs/guides/membership.md says, and a restart that is in vain says why."""
    first, back = three[0], three[2]
    url = "http://127.0.0.1:%d" % (back.port + 1)
    wanted = next(m.ID for m in first.list() if m.name == back.name)
    expect(say("stop", back.name), 0, "stopped")
    # Not before the others have been connected for a while.
    until("%s is removed" % back.name, lambda: first.tries(
        "Cluster/MemberRemove", rpc.MemberRemoveRequest(ID=wanted), rpc.MemberRemoveResponse) or len(first.list()) == 2,
        interval=0.2)
    in_vain = "%s exited during startup: .*permanently removed from the cluster%%s.*existing" % back.name
    expect(say("restart", back.name), 1, in_vain % "; to bring it back, add it again")
    shutil.rmtree(os.path.join(DATA, back.name + ".etcd"))
    until("%s is added" % back.name, lambda: first.tries(
        "Cluster/MemberAdd", rpc.MemberAddRequest(peerURLs=[url]), rpc.MemberAddResponse) or len(first.list()) == 3,
        interval=0.2)
    expect(say("restart", back.name), 1, in_vain % " and then added again")
    expect(say("restart", back.name, "--initial-cluster-state=exist"), 1,
           "exited during startup: .*initial-cluster-state")
    expect(say("restart", back.name, "--initial-cluster-state=existing"), 0, "and is ready$")


@manual.sandboxed
@pytest.mark.hunt
def test_cluster_survives_stopping_all_members(runner, three):
    """One by one, while the foreground stays; then with Ctrl-C."""
    agreement = Agreement(three)
    agreement.exchange("first")
    for name in PORTS:
        expect(say("stop", name), 0, "stopped")
    alone = say("restart", "infra1", "--election-timeout=500")
    expect(alone, 0, "found no leader.*http://127.0.0.1:22380: Connection refused")
    expect(alone, 0, "will be ready when the cluster has a leader$")
    expect(say("restart", "infra2"), 0, "infra2 restarted")  # the first election may take any time
    until("two members serve", three[1].serves)
    expect(say("restart", "infra3"), 0, "and is ready$")
    agreement.compare()
    assert runner.end(signal.SIGINT, everybody=True) == 0
    runner.start(three)
    agreement.compare()
    assert three[2].get(b"first-infra1") == b"through infra1"
    assert runner.end(signal.SIGTERM) == 0
