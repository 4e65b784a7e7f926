"""Runs the commands of cluster.md, membership.md and curve.md in docs/guides as printed.

The machines of the membership guide are addresses on the sandbox's loopback interface.
"""

import os
import subprocess

import pytest

from harness import manual, netns, support


def code_blocks(page, heading):
    """The code blocks of one section of a guide."""
    blocks = dict(manual.sections(os.path.join(support.ROOT, "docs", "guides", page)))[heading]
    return [code for _, _, code in blocks]


@pytest.fixture
def reader(build):
    manual.enter_sandbox("10.0.0.1", "10.0.0.2", "10.0.0.3")
    return manual.Newcomer(build.programs)


def start_member(reader, code):
    """Runs a block whose last command starts a member, and whose other commands set variables."""
    *assignments, command = manual.commands(code)
    for assignment in assignments:
        reader.run("export " + assignment)
    return reader.start(command)


def test_every_machine_runs_the_same_command(network, build, directory):
    """Each machine has its own network namespace, host name and working directory."""
    def blocks(heading):
        return [code.replace("10.0.0.", netns.PREFIX) for code in code_blocks("cluster.md", heading)]

    def start_machine(name):
        node = network.add_node()
        os.mkdir(os.path.join(directory, name))
        reader.run("cp cluster.secret " + os.path.join(directory, name))
        return reader.start("nsenter --net=/proc/%d/fd/%d unshare --uts --wd=%s/%s sh -c 'hostname %s; exec %s'"
                            % (os.getpid(), node.namespace, directory, name, name, start.strip()))

    support.need_programs("nsenter", "hostname")
    reader = manual.Newcomer(build.programs)
    init, start, put, output = blocks("Start three members")
    os.chdir(directory)
    reader.run(init)
    for member in [start_machine(name) for name in "abcde"]:
        member.expect(manual.SERVING)
    assert reader.run(put) == output
    reader.run(*blocks("Add a member"))

    def voters():
        rows = [line.split(", ") for line in reader.run("quoralctl member list").splitlines()]
        return sorted(row[2] for row in rows if row[-1] == "false")

    support.wait_until("all five members vote", lambda: voters() == list("abcde"), interval=0.3)


@manual.sandboxed
def test_members_start_on_separate_machines(reader):
    """Starts a single member that listens on the network, and then a cluster of three."""
    single, put, output = code_blocks("membership.md", "Start a single member")
    start_member(reader, single).expect(manual.SERVING)
    assert reader.run(put) == output
    reader.stop(*manual.commands(single))

    first, member_list, output = code_blocks("membership.md", "Start three members")
    members = [start_member(reader, first.replace("name=m1 ip=10.0.0.1", "name=m%d ip=10.0.0.%d" % (i, i)))
               for i in (1, 2, 3)]
    for member in members:
        member.expect(manual.SERVING)
    support.wait_until("the member list is the printed one", lambda: reader.run(member_list) == output)
    reader.run("quoralctl --endpoints 10.0.0.1:2379 put greeting hello")
    assert reader.run("quoralctl --endpoints 10.0.0.3:2379 get greeting") == "greeting\nhello\n"


@manual.sandboxed
def test_curve_guide_protects_the_zeromq_ports(reader):
    keygen, member, client = code_blocks("curve.md", "Protect the ZeroMQ ports")
    for command in manual.commands(keygen):
        reader.run(command)
    start_member(reader, member).expect(manual.SERVING)
    assert reader.run(client) == ""
    without_keys = client.split(" --")[0] + " --command-timeout=1s"
    assert subprocess.run(without_keys.split(), env=reader.environment, check=False).returncode != 0
