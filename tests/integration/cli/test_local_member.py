"""What quoralctl learns from a member on its own machine: the current endpoints, and why the member waits."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from harness import support
from harness.cluster import BRISK
from harness.program import Program

GONE = "192.0.2.1,192.0.2.2,192.0.2.3"
GUESS = "address has changed"
WAITS = " is waiting to form or join a cluster: "
PATIENT = ["--%s-timeout=%ds" % (kind, support.PATIENCE_S) for kind in ("command", "dial")]


def run(*command, **keywords):
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=support.PATIENCE_S, **keywords)


@pytest.fixture(name="founders")
def founders_fixture(network, directory, new_member):
    """founders(*flags) creates three members that listen only at 10.0.0.1 to 10.0.0.3, on the default ports."""
    os.chdir(directory)
    hosts = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
    network.add_addresses(*(host + "/32" for host in hosts))

    def create(*flags):
        join = "--join=" + ",".join("m%d=%s" % pair for pair in enumerate(hosts))
        members = [new_member(join, "--name=m%d" % i, *BRISK, *flags, start=False) for i in range(3)]
        for member, host in zip(members, hosts):
            member.host, member.client_port, member.peer_port = host, 2379, 2380
            member.url_scheme = "https" if "--secret=cluster.secret" in flags else "http"
            member.extra.append("--listen-native-urls=tcp://%s:2381" % host)
        return members

    return create


def test_the_secret_reaches_the_local_member_after_its_addresses_are_gone(founders, build):
    def ctl(*words):
        done = run(build.ctl, "--credentials=cluster.secret", *PATIENT, *words)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def failure(*command):
        done = run(*command, "--command-timeout=100ms", "get", "k")
        assert done.returncode != 0
        return done.stderr

    run(build.utl, "init", GONE)
    run(build.utl, "init", GONE, "--dir=other")
    members = [member.start(wait=False) for member in founders("--secret=cluster.secret")]
    for member in members:
        member.wait_ready(support.PATIENCE_S)
    support.wait_until("all members have URLs", lambda: ctl("member", "list").count(":2379") == 3)
    statuses = json.loads(ctl("endpoint", "status", "-w", "json"))
    assert sorted(status["Endpoint"] for status in statuses) == [member.url for member in members]
    assert statuses[0]["Endpoint"] == members[0].url
    assert ctl("endpoint", "health", "-w", "json").count('"health":true') == 3
    assert ctl("service", "list") == ""
    for _ in range(5):
        header = json.loads(ctl("member", "list", "--consistency=s", "-w", "json"))["header"]
        assert header["member_id"] == statuses[0]["Status"]["header"]["member_id"]

    # Other credentials, explicit endpoints and other machines use no local member.
    assert "192.0.2.1" in failure(build.ctl, "--credentials=root.creds")
    assert "192.0.2.1" in failure(build.ctl, "--credentials=other/cluster.secret")
    assert "192.0.2.9" in failure(build.ctl, "--credentials=cluster.secret", "--endpoints=192.0.2.9:2379")
    assert "192.0.2.9" in failure("env", "QUORAL_ENDPOINTS=192.0.2.9:2379", build.ctl, "--credentials=cluster.secret")
    assert "192.0.2.1" in failure("unshare", "-n", build.ctl, "--credentials=cluster.secret")

    # A command that began at the local member still fails over.
    ctl("put", "k", "before")
    watch = Program(build.ctl, "--credentials=cluster.secret", *PATIENT, "watch", "k", "--rev=1")
    watch.expect("before")
    members[0].terminate()
    ctl("put", "k", "after")
    watch.expect("after")

    # It also works without a quorum, when it is needed most.
    members[1].terminate()
    assert ctl("get", "k", "--consistency=s") == "k\nafter\n"


@pytest.mark.parametrize("security",
                         ["--secret=cluster.secret", pytest.param("--allow-open-join", marks=pytest.mark.hunt)])
def test_quoralctl_prints_why_members_wait(founders, build, security):
    def warnings(*words, prefix=()):
        done = run(*prefix, build.ctl, target, "--command-timeout=100ms", *words)
        assert done.returncode != 0
        return done.stderr

    run(build.utl, "init", "10.0.0.1,10.0.0.2,10.0.0.3")
    target = "--endpoints=10.0.0.1:2379" if security == "--allow-open-join" else "--credentials=root.creds"
    first, second, last = founders(security)
    for member in first, second:
        member.start(wait=False)
    for member in first, second:
        member.wait_for_log("waiting to form or join a cluster")
    reason = first.wait_for_log("waiting to form", lambda entry: "10.0.0.2" not in entry["reason"])["reason"]
    assert "10.0.0.3" in reason
    support.wait_until("quoralctl prints the reason", lambda: "m0" + WAITS + reason in warnings("get", "k"))
    for command in "endpoint health", "endpoint overview", "service list":
        text = warnings(*command.split())
        assert text.count("m0" + WAITS + reason) == 1 and "m1" + WAITS in text and GUESS not in text

    last.start(wait=False)
    for member in first, second, last:
        member.wait_ready(support.PATIENCE_S)
    assert "quoral-waiting" not in Path("/proc/thread-self/net/unix").read_text(encoding="utf-8")


@pytest.mark.hunt
def test_other_users_do_not_learn_why_a_member_waits(founders, build):
    run(build.utl, "init", "10.0.0.1,10.0.0.2,10.0.0.3")
    founders("--secret=cluster.secret")[0].start(wait=False)
    command = ("--command-timeout=100ms", "get", "k")
    support.wait_until("root gets the reason", lambda: WAITS in run(build.ctl, *command).stderr)
    with open(build.ctl, "rb") as program, open("root.creds", "rb") as credentials:
        os.fchmod(credentials.fileno(), 0o644)
        fds = program.fileno(), credentials.fileno()  # the directories above these files may be private
        text = run("/proc/self/fd/%d" % fds[0], "--credentials=/proc/self/fd/%d" % fds[1], *command, pass_fds=fds,
                   user=65534).stderr
    assert WAITS not in text and "waits to form or join a cluster" in text
