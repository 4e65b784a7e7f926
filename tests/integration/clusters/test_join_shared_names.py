"""Names in --join that resolve to several addresses: those of two clusters, or those of one."""

from collections.abc import Callable

import pytest

from clusters.test_join import Pod, has_log, waits_for
from harness import membership, netns, support
from harness.cluster import Cluster
from harness.fixtures import Build
from harness.name_server import NameServer

SEVERAL = "resolves to several hosts"
NAMES = ["q1", "q2", "q3"]
STALE = netns.PREFIX + "200"


class Container(Pod):
    def command(self) -> list[str]:
        return [self.binary, "--name=" + self.label, "--data-dir=" + self.data_dir, "--allow-open-join", *self.extra]


New = Callable[..., Container]


@pytest.fixture
def new(network: netns.Network, build: Build) -> New:
    """Create all containers before any starts: a new port can change the bridge's MAC address, which stalls DNS."""

    def create(name: str, *flags: str, join: str = ",".join(NAMES)) -> Container:
        container = Container(network.add_node(), build.server, support.scratch(name, in_memory=True), name)
        container.extra = [*container.extra, "--join=" + join, *flags]
        return container

    return create


@pytest.fixture
def dns(network: netns.Network, directory: str) -> NameServer:
    network.add_node()  # the network is created with its first node
    return NameServer(directory)


@pytest.fixture
def first(new: New, dns: NameServer, new_cluster: Callable[..., Cluster]) -> Cluster:
    """A cluster that has its names to itself, and has not started."""
    cluster = new_cluster(size=0, start=False)
    cluster.members = [new(name) for name in NAMES]
    dns.addresses = {member.label: member.host for member in cluster.members}
    return cluster


def start(*members: Container) -> None:
    for member in members:
        member.start(wait=False)
    for member in members:
        member.wait_ready(support.PATIENCE_S)


def test_a_second_project_gets_neither_a_seat_nor_the_data(first: Cluster, new: New, dns: NameServer) -> None:
    second, replica = [new(name) for name in NAMES], new("replica", "--replica")
    start(*first.members)
    ids = {member.ID for member in first.list(first.leader())}
    for member in second:
        dns.addresses[member.label] += " " + member.host
        member.start(wait=False)
    for member in second:
        waits_for(member, SEVERAL)

    # The namesake of a stopped member has its name to itself.
    stopped, namesake = first.members[0], second[0]
    membership.kill(first, stopped)
    dns.addresses["q1"] = namesake.host
    replica.start(wait=False)
    for member in namesake, replica:
        waits_for(member, "q2 in --join " + SEVERAL)
    dns.addresses["q1"] = stopped.host + " " + namesake.host
    stopped.start()
    assert {member.ID for member in first.list(first.leader(), linearizable=False)} == ids
    assert not any(has_log(member) for member in [*second, replica])

    for member in second:
        member.kill()
    dns.addresses = {member.label: member.host for member in first.members}
    replica.wait_ready(support.PATIENCE_S)


def test_a_namesake_that_hangs_is_not_replaced(first: Cluster, new: New, dns: NameServer) -> None:
    namesake = new("q1")
    start(*first.members)
    first.members[0].pause()
    dns.addresses["q1"] += " " + namesake.host
    waits_for(namesake.start(wait=False), "q1 in --join " + SEVERAL)
    assert not has_log(namesake)
    first.members[0].kill()


def test_an_empty_member_leaves_the_cluster_that_its_names_have_left(first: Cluster, new: New, dns: NameServer) -> None:
    """Docker answers from a second network only while the first has no container of that name."""
    second = [new(name) for name in NAMES]
    start(*first.members)
    dns.addresses["q1"] = second[0].host
    waits_for(second[0].start(wait=False), "'cluster %x " % first.status(first.leader()).header.cluster_id)
    dns.addresses = {member.label: member.host for member in second}
    waits_for(second[0], "has heard from a member of cluster")
    assert not has_log(second[0])


def test_hosts_with_several_addresses_found_join_and_replace(first: Cluster, new: New, dns: NameServer,
                                                             network: netns.Network) -> None:
    unlisted = new("added"), new("replica", "--replica", join="all")
    for i, (member, node) in enumerate(zip(first.members, network.nodes[1:])):
        others = ["%s%d" % (netns.PREFIX, 100 + i), "fd00::%d" % (i + 1)]
        node.run("ip", "address", "add", others[0] + "/24", "dev", "eth0")
        node.run("ip", "address", "add", others[1] + "/64", "dev", "eth0", "nodad")
        dns.addresses[member.label] = " ".join([member.host, *others])
    start(*first.members)
    first.wipe(first.members[0])
    dns.addresses["q1"] += " " + STALE
    start(first.members[0])
    first.wait_for_voters(*NAMES)

    dns.addresses["all"] = " ".join(member.host for member in first.members)
    start(*unlisted)
    assert first.replicas() == ["added", "replica"]


def test_a_host_name_may_also_resolve_to_loopback(new: New, dns: NameServer) -> None:
    """Debian writes such a line into /etc/hosts."""
    founder = new("q1", join="q1")
    dns.addresses["q1"] = "127.0.1.1 " + founder.host
    start(founder)
