"""Founders behind 1:1 NAT advertise the public addresses in --join, although no interface has them."""

import os
import shutil
import subprocess

import pytest

from backup.test_quorald_restore import run
from clusters.test_join import REGISTERED
from harness import netns, support
from harness.cluster import BRISK
from harness.secret_cluster import read_credentials

PUBLIC = ["198.51.100.%d" % i for i in (1, 2, 3)]


class Machine(support.Server):
    def __init__(self, node, binary, directory, name, flags):
        super().__init__(binary, os.path.join(directory, name), extra=BRISK + flags, label=name)
        self.node = node
        self.in_child.append(node.enter)

    def command(self):
        return [self.binary, "--name=" + self.label, "--data-dir=" + self.data_dir] + self.extra


class Clouds:
    """Three machines that reach each other only by their public addresses. The test's own namespace is the router."""

    def __init__(self, network, build, directory, is_secured=True, has_hairpin=True):
        self.build, self.directory = build, directory
        self.scheme = "https" if is_secured else "http"
        flags, self.ctl_flags = ["--allow-open-join"], ["--endpoints=http://%s:2379" % PUBLIC[0]]
        if is_secured:
            subprocess.run([build.utl, "init", "--dir=" + directory, ",".join(PUBLIC)], check=True,
                           stdout=subprocess.DEVNULL)
            flags = ["--secret=%s/cluster.secret" % directory]
            self.ctl_flags = ["--credentials=%s/root.creds" % directory]
        nodes = [network.add_node() for _ in PUBLIC]
        route(nodes)
        for node, public in zip(nodes, PUBLIC):
            translate(public, node)
            node.refuse(*(other for other in nodes if other is not node))
            if not has_hairpin:
                node.run("iptables", "-w", "-A", "OUTPUT", "-d", public, "-j", "DROP")
        self.members = [Machine(node, build.server, directory, "m%d" % i, flags + ["--join=" + ",".join(PUBLIC)])
                        for i, node in enumerate(nodes)]

    def ctl(self, *words):
        patience = ["--%s-timeout=%ds" % (kind, support.PATIENCE_S) for kind in ("dial", "command")]
        return subprocess.run([self.build.ctl, *self.ctl_flags, *patience, *words], check=True, text=True,
                              stdout=subprocess.PIPE).stdout

    def listed(self):
        """Returns each member's name, peer URLs, client URLs, and whether it is a replica."""
        return sorted(line.split(", ")[2:] for line in self.ctl("member", "list", "--consistency=s").splitlines())

    def wait_for_public_voters(self):
        wanted = [["m%d" % i, "%s://%s:2380" % (self.scheme, public), "%s://%s:2379" % (self.scheme, public), "false"]
                  for i, public in enumerate(PUBLIC)]
        support.wait_until("all members vote at their public addresses", lambda: self.listed() == wanted, interval=0.1)


def route(nodes):
    with open("/proc/sys/net/ipv4/ip_forward", "w", encoding="ascii") as file:
        file.write("1")
    netns.Node.run_here("ip", "route", "add", "198.51.100.0/24", "dev", "hub")
    netns.Node.run_here("iptables", "-w", "-t", "nat", "-A", "POSTROUTING", "-m", "conntrack", "--ctstate", "DNAT",
                        "-j", "MASQUERADE")
    for i, node in enumerate(nodes):
        netns.Node.run_here("ip", "link", "set", "node%d" % i, "type", "bridge_slave", "hairpin", "on")
        node.run("ip", "route", "add", "default", "via", netns.HUB)


def translate(public, node, *condition):
    for chain in "PREROUTING", "OUTPUT":
        netns.Node.run_here("iptables", "-w", "-t", "nat", "-A", chain, "-d", public, *condition, "-j", "DNAT",
                            "--to-destination", node.address)


def start(*members):
    for member in members:
        member.start(wait=False)
    for member in members:
        member.wait_ready(support.PATIENCE_S)


def stop(*members):
    for member in members:
        member.kill()


def test_founders_advertise_their_public_addresses_and_keep_them_after_a_restart(network, build, directory):
    clouds = Clouds(network, build, directory)
    start(*clouds.members)
    stop(clouds.members[0])
    clouds.members[0].start().wait_for_log(REGISTERED)
    clouds.wait_for_public_voters()
    clouds.ctl("credentials", "create", "app", "--read=/app/", "--output=%s/app.creds" % directory)
    fields = read_credentials(directory + "/app.creds")
    assert all(public in str(fields["endpoints"]) for public in PUBLIC) and netns.PREFIX not in str(fields)


@pytest.mark.hunt
@pytest.mark.parametrize("has_hairpin", [True, False], ids=["hairpin", "no_hairpin"])
@pytest.mark.parametrize("is_secured", [True, False], ids=["secret", "open"])
def test_public_addresses_survive_a_wipe_damage_and_a_restore(network, build, directory, is_secured, has_hairpin):
    clouds = Clouds(network, build, directory, is_secured, has_hairpin)
    first, second, third = members = clouds.members
    start(*members)
    clouds.ctl("put", "saved", "1")

    stop(second)
    shutil.rmtree(second.data_dir)
    start(second)
    clouds.wait_for_public_voters()

    stop(third)
    shutil.rmtree(third.data_dir + "/member/wal")
    start(third)
    assert os.path.isdir(third.data_dir + "/set-aside")
    clouds.wait_for_public_voters()

    stop(*members)
    start(*members)
    clouds.wait_for_public_voters()

    clouds.ctl("snapshot", "save", directory + "/backup.db")
    stop(*members)
    run(first, "restore", directory + "/backup.db")
    run(second, "reset")
    run(third, "reset")
    start(first, second)
    start(third)  # the cluster has no member at its address
    clouds.wait_for_public_voters()
    assert clouds.ctl("get", "saved") == "saved\n1\n"


@pytest.mark.hunt
def test_a_new_member_does_not_take_the_address_of_a_load_balancer(network, build, directory):
    """The first connection to the balancer leads back to the new member, and the second one to the founder."""
    nodes = [network.add_node() for _ in range(2)]
    route(nodes)
    translate(PUBLIC[0], nodes[1], "-m", "statistic", "--mode", "nth", "--every", "2", "--packet", "0")
    translate(PUBLIC[0], nodes[0])
    founder, late = (Machine(node, build.server, directory, name, ["--allow-open-join", "--join=" + nodes[0].address])
                     for node, name in zip(nodes, ("founder", "late")))
    late.extra.append("--join=" + PUBLIC[0])
    start(founder)
    start(late)
    found = late.log_entries("found this member's addresses")[-1]
    assert (found["initial-advertise-peer-urls"], found["founder"]) == ("http://%s:2380" % nodes[1].address, False)
