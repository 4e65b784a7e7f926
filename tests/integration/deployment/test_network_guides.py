"""Runs the commands of docs/guides/cluster.md and docs/guides/curve.md as printed.

The machines of the cluster guide are addresses on the sandbox's loopback interface.
"""

import os
import subprocess

import pytest

from harness import manual, support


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


@manual.sandboxed
def test_members_start_on_separate_machines(reader):
    """Starts a single member that listens on the network, and then a cluster of three."""
    single, put, output = code_blocks("cluster.md", "Start a single member")
    start_member(reader, single).expect(manual.SERVING)
    assert reader.run(put) == output
    reader.stop(*manual.commands(single))

    first, member_list, output = code_blocks("cluster.md", "Start three members")
    members = [start_member(reader, first.replace("name=m1 ip=10.0.0.1", "name=m%d ip=10.0.0.%d" % (i, i)))
               for i in (1, 2, 3)]
    for member in members:
        member.expect(manual.SERVING)
    support.wait_until("the member list is the printed one", lambda: reader.run(member_list) == output)
    reader.run("ETCDCTL_ENDPOINTS=10.0.0.1:2379 quoralctl put greeting hello")
    assert reader.run("ETCDCTL_ENDPOINTS=10.0.0.3:2379 quoralctl get greeting") == "greeting\nhello\n"


@manual.sandboxed
def test_curve_guide_protects_the_zeromq_ports(reader):
    keygen, member, client = code_blocks("curve.md", "Protect the ZeroMQ ports")
    for command in manual.commands(keygen):
        reader.run(command)
    start_member(reader, member).expect(manual.SERVING)
    assert reader.run(client) == ""
    without_keys = client.split(" --")[0] + " --command-timeout=1s"
    assert subprocess.run(without_keys.split(), env=reader.environment, check=False).returncode != 0
