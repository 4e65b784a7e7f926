"""Runs the commands of cluster.md, membership.md and tls.md in docs/guides as printed.

The machines of the membership guide are addresses on the sandbox's loopback interface.
"""

import dataclasses
import filecmp
import glob
import os
import pathlib
import re
import shutil

import pytest

from deployment.guide_steps import Step, steps
from harness import manual, netns, support


def code_blocks(page, heading):
    """The code blocks of one section of a guide."""
    blocks = dict(manual.sections(os.path.join(support.ROOT, "docs", "guides", page)))[heading]
    return [code for _, _, code in blocks]


@pytest.fixture
def reader(build):
    manual.enter_sandbox("10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4")
    return manual.Newcomer(build.programs)


def start_member(reader, code):
    """Runs a block whose last command starts a member, and whose other commands set variables."""
    *assignments, command = manual.commands(code)
    for assignment in assignments:
        reader.run("export " + assignment)
    return reader.start(command)


def join_command():
    """The command line at the top of the cluster guide."""
    page = pathlib.Path(support.ROOT, "docs", "guides", "cluster.md").read_text("utf-8")
    return manual.blocks(page)[0][2].replace("10.0.0.", netns.PREFIX)


def on_new_machine(network, name, command):
    """Wraps a command, to run with its own network namespace, host name, and working directory with the secret."""
    support.need_programs("nsenter", "hostname")
    node = network.add_node()
    os.mkdir(node.address)
    shutil.copy("cluster.secret", node.address)
    return ("nsenter --net=/proc/%d/fd/%d unshare --uts --wd=%s sh -c 'hostname %s; exec %s'"
            % (os.getpid(), node.namespace, os.path.abspath(node.address), name, command.strip()))


def voters(reader):
    """The peer URL of each voter, by name."""
    rows = [line.split(", ") for line in reader.run("quoralctl member list").splitlines()]
    return {row[2]: row[3] for row in rows if row[-1] == "false"}


def start_cluster(reader, network, names):
    """Returns each machine's command."""
    reader.run(code_blocks("production.md", "Start the cluster")[0].replace("10.0.0.", netns.PREFIX))
    commands = [on_new_machine(network, name, join_command()) for name in names]
    for member in [reader.start(command) for command in commands]:
        member.expect(manual.SERVING)
    assert reader.run("export QUORAL_CREDENTIALS=$PWD/root.creds; quoralctl put greeting hello") == "OK\n"
    return commands


def test_every_machine_runs_the_same_command(network, build, directory):
    os.chdir(directory)
    reader = manual.Newcomer(build.programs)
    start_cluster(reader, network, "abcde")
    reader.run(code_blocks("cluster.md", "Change the number of voters")[0].replace("/etc/quoral/", ""))
    support.wait_until("all five members vote", lambda: set(voters(reader)) == set("abcde"), interval=0.3)


@pytest.mark.hunt
def test_machine_is_replaced_at_another_address(network, build, directory):
    """The new machine starts with the edited --join list before the others have it, and root.creds is lost."""
    os.chdir(directory)
    reader = manual.Newcomer(build.programs)
    old, new = netns.PREFIX + "1", netns.PREFIX + "4"
    lost, *others = start_cluster(reader, network, "abc")
    reader.stop(lost)
    reader.start(on_new_machine(network, "a", join_command().replace(old, new))).expect(manual.SERVING)
    support.wait_until("the new machine votes", lambda: new in voters(reader).get("a", ""), interval=0.3)
    for command in others:
        reader.stop(command)
        reader.start(command.replace(old, new)).expect(manual.SERVING)
    assert reader.run("quoralctl --endpoints %s:2379 get greeting" % new) == "greeting\nhello\n"
    _, check = manual.commands(code_blocks("upgrading.md", "Perform a rolling upgrade")[0])
    assert new in reader.run(check)  # although root.creds still has the old address
    hint = "if a member's address has changed"
    impatient = "! ETCDCTL_COMMAND_TIMEOUT=1s quoralctl 2>&1 "
    for command in ("endpoint health", "endpoint status", "defrag"):
        assert hint in reader.run(impatient + command)
    assert hint not in reader.run(impatient + "endpoint health --endpoints %s:2379" % old)
    assert hint not in reader.run("! quoralctl get greeting --rev 999999 2>&1")
    reader.run("rm root.creds; quoralctl --credentials cluster.secret credentials create root")
    assert new in reader.run("quoralctl endpoint health")


@manual.sandboxed
def test_members_start_on_separate_machines(reader):
    """Starts a single member that listens on the network, and then a cluster of three."""
    single, = code_blocks("membership.md", "Start a single member")
    start_member(reader, single).expect(manual.SERVING)
    assert reader.run("quoralctl --endpoints 10.0.0.1:2379 put greeting hello") == "OK\n"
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
def test_tls_guide_protects_the_zeromq_ports(reader):
    keygen, member, client = code_blocks("tls.md", "Protect the ZeroMQ ports")
    for command in manual.commands(keygen):
        reader.run(command)
    start_member(reader, member).expect(manual.SERVING)
    assert reader.run(client) == "connected\n"
    reader.run("! ETCDCTL_COMMAND_TIMEOUT=1s " + client.split(" --")[0])


class StaticCluster:
    """The three members of the membership guide."""

    def __init__(self, reader):
        self.reader, self.members = reader, {}
        self.command, self.listing = steps("membership.md", "Start three members")
        self.start(self.command.code)
        self.check(self.listing)

    @staticmethod
    def for_member(number, code):
        return code.replace("name=m1 ip=10.0.0.1", "name=m%d ip=10.0.0.%d" % (number, number))

    def start(self, code, numbers=(1, 2, 3)):
        for number in numbers:
            self.members[number] = start_member(self.reader, self.for_member(number, code))
        for number in numbers:
            self.members[number].expect(manual.SERVING)

    def stop(self, numbers=(1, 2, 3)):
        for number in numbers:
            self.members[number].process.terminate()
            self.members[number].wait()

    def roll(self, code):
        for number in 1, 2, 3:
            self.stop([number])
            self.start(code, [number])

    def attempt(self, code):
        return self.reader.run(code.strip() + " || true")

    def check(self, step):
        return step.check(self.attempt)

    def check_members(self, step, listing):
        return self.check(dataclasses.replace(step, output=listing))

    def check_health(self, step):
        return self.check(step.healthy(*("http://10.0.0.%d:2379" % number for number in (1, 2, 3))))

    def change(self, step):
        """Repeats a membership change while the cluster is not ready for it, and returns the member's ID."""
        return support.wait_until(step.code, lambda: re.search(r"^Member +(\w+) ", self.attempt(step.code), re.M),
                                  interval=0.3)[1]


@pytest.mark.hunt
@manual.sandboxed
def test_a_static_cluster_is_resized_restored_and_switched_to_join(reader):
    cluster = StaticCluster(reader)
    add, start, promote, check = steps("membership.md", "Add a member")
    added = cluster.change(add)
    cluster.start(start.code, [4])
    cluster.change(promote.replace("ID", added))
    fourth = added + ", started, m4, http://10.0.0.4:2380, http://10.0.0.4:2379, false\n"
    cluster.check_members(check, cluster.listing.output + fourth)
    remove, check = steps("membership.md", "Remove or move a member")
    assert cluster.change(remove) == added
    cluster.check_members(check, cluster.listing.output)

    reader.run("quoralctl put greeting hello && quoralctl snapshot save backup.db")
    cluster.stop()
    os.rename("data", "aside")
    restore, check = steps("membership.md", "Restore without `--join`")
    outputs = [reader.run(cluster.for_member(number, restore.code)) for number in (1, 2, 3)]
    assert len({re.search(r"restore ID\W+\w+", output)[0] for output in outputs}) == 1
    cluster.start(cluster.command.code)
    cluster.check_health(check)

    cluster.roll(re.sub("--initial-cluster .*", "--join 10.0.0.1,10.0.0.2,10.0.0.3 --allow-open-join",
                        cluster.command.code))
    cluster.check(*steps("membership.md", "Switch to `--join`"))
    assert reader.run("quoralctl get greeting") == "greeting\nhello\n"


@pytest.mark.hunt
@manual.sandboxed
def test_a_static_cluster_moves_to_tls(reader):
    cluster = StaticCluster(reader)
    reader.run("quoralutl certificates all=10.0.0.1,10.0.0.2,10.0.0.3")  # here, the members share their addresses
    command = cluster.command.code.strip() + (" --peer-cert-file {0}/member.crt --peer-key-file {0}/member.key "
                                              "--peer-trusted-ca-file {0}/ca.crt").format("certificates/all")
    cluster.roll(command.replace("--listen-peer-urls ", "--listen-peer-urls https://$ip:2380,"))
    update, check, plain = steps("tls.md", "Enable TLS on a running cluster")
    for member_id, address in re.findall(r"^(\w+), .* http://(\S+:2380)", cluster.listing.output, re.M):
        reader.run(update.replace("ID", member_id).replace("10.0.0.1:2380", address).code)
    assert "HTTP/0.9" in reader.run("! " + plain.code)
    cluster.roll(re.sub(r"http(://[^:]+:2380)", r"https\1", command))
    assert re.search("Empty reply|reset", reader.run("! " + plain.code))
    cluster.check_members(check, re.sub(r"http(://[^:]+:2380)", r"https\1", cluster.listing.output))


@pytest.mark.hunt
@manual.sandboxed
def test_a_static_cluster_moves_to_curve(reader):
    cluster = StaticCluster(reader)
    reader.run("mkdir peers; for i in 1 2 3; do quoralctl keygen --peer-urls http://10.0.0.$i:2380 m$i; done")
    reader.run("cp m? peers")
    cluster.stop()
    flags = " --peer-curve-secret-key ${name}_secret --peer-curve-allowed-keys peers"
    cluster.start(cluster.command.code.strip() + flags)
    cluster.check_health(Step("", "quoralctl --endpoints 10.0.0.1:2379 endpoint health --cluster"))


@pytest.mark.hunt
@manual.sandboxed
def test_certificates_are_renewed_and_revoked(reader):
    issue, start, *_ = steps("tls.md", "Start an encrypted cluster")
    revoke, unlist, covered, refused, key_refused = steps("tls.md", "Revoke a certificate")
    renew, expiry = steps("tls.md", "Renew certificates")
    reader.run(issue.code + "cp -a certificates/alice lost\n" + issue.code)
    for path in glob.glob("certificates/.issued/alice/*"):  # as if an earlier release had made the renewal
        if filecmp.cmp(path, "certificates/alice/client.crt", shallow=False):
            os.remove(path)
    reader.run(revoke.code + unlist.code)
    assert reader.run("! " + covered.code).count("certificate revoked") == 2
    start = start.replace("> m$i.log 2>&1", "--client-crl-file revoked.pem --peer-crl-file revoked.pem")
    manual.save("start", start.code + "wait")
    reader.start("bash start").expect(manual.SERVING)
    before = reader.run(expiry.code)
    assert before.startswith("notAfter=")
    support.wait_until("the date changes", lambda: reader.run(renew.code) and reader.run(expiry.code) != before,
                       interval=0.5)
    reader.run(refused.replace("alice", "root").code)
    reader.run(key_refused.replace("alice", "root").code)
    for step in refused, refused.replace("certificates/alice", "lost"):
        step.check(lambda code: reader.run("! ETCDCTL_COMMAND_TIMEOUT=5s " + code))
    support.wait_until("the key is refused", lambda: "the server refuses this client's key" in reader.run(
        "! ETCDCTL_COMMAND_TIMEOUT=2s " + key_refused.code))
