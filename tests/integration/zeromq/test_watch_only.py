"""Clients that only watch need no pub/sub port, and leave a member that cannot serve them."""

import itertools
import re

import pytest

from harness import netns, support
from harness.cluster import BRISK
from harness.program import Program, python_program
from zeromq.store import Store

PREFIX, VALUE = "/services/web/", '{"address": "192.0.2.1:80"}'
NO_PUBLISHER = "--advertise-publish-urls=ipc:///nonexistent/events"


class Watchers:
    """libquoral, through quoralctl, and the Python package. Both are configured with only `members`."""

    def __init__(self, build, *members, **environment):
        endpoints = ",".join(member.native for member in members)
        self.programs = [
            Program(build.ctl, "--native-endpoints=" + endpoints, "service", "watch", "web", **environment),
            Program(python_program("service_watcher"), endpoints, **environment)]
        self.expect("^fresh")

    def expect(self, pattern):
        for program in self.programs:
            program.expect(pattern)

    def expect_history(self, *changes):
        self.expect("^" + changes[-1])
        for program in self.programs:
            assert re.findall(r"^(?:added|removed) \w+", program.text, re.M) == list(changes)


def placed(network):
    return lambda *arguments, label: netns.PlacedServer(network.add_node(), *arguments, label)


def test_reachable_publish_socket_is_used(build, new_member):
    member = new_member(zeromq=True, start=False)
    member.extra.append("--advertise-publish-urls=" + member.publish.replace(member.host, "localhost"))
    watchers, store, numbers = Watchers(build, member.start()), Store(member), itertools.count()

    def change_needs_no_request():
        name, before = "n%d" % next(numbers), member.metric("quoral_native_gap_repairs_total")
        store.put(PREFIX + name, VALUE)
        watchers.expect("^added " + name)
        return member.metric("quoral_native_gap_repairs_total") == before

    support.wait_until("a change arrives by pub/sub", change_needs_no_request)


def test_publish_address_leads_to_an_unrelated_server_with_the_same_ids(build, new_member):
    other = new_member("--native-progress-interval=100ms", zeromq=True)

    class Twin(support.Server):
        peer_url = other.peer_url  # the IDs are derived from it

    member = new_member("--advertise-publish-urls=" + other.publish.replace(other.host, "localhost"),
                        zeromq=True, kind=Twin)
    store, other_store = Store(member), Store(other)
    assert store.range("x").header.cluster_id == other_store.range("x").header.cluster_id
    watchers = Watchers(build, member)
    support.wait_until("a client has subscribed", lambda: other.metric("quoral_native_registrations") > 0)
    for name in "ab":
        other_store.put(PREFIX + "foreign_" + name, VALUE)
        store.put(PREFIX + name, VALUE)
    watchers.expect_history("added a", "added b")


def test_request_port_is_enough_with_curve_authentication_and_a_restart(build, new_cluster):
    cluster = new_cluster(NO_PUBLISHER, size=1, secured=[PREFIX])
    member, = cluster.members
    watchers = Watchers(build, member, **cluster.environment())
    cluster.administer("put", PREFIX + "a", VALUE)
    watchers.expect_history("added a")
    member.kill()
    member.start()
    cluster.administer("del", PREFIX + "a")
    watchers.expect_history("added a", "removed a")


@pytest.mark.parametrize("case", ["follower", pytest.param("replica", marks=pytest.mark.hunt),
                                  pytest.param("leader", marks=pytest.mark.hunt),
                                  pytest.param("no_publisher", marks=pytest.mark.hunt)])
def test_watchers_leave_a_partitioned_member_without_a_gap(network, build, new_cluster, case):
    cluster = new_cluster("--native-progress-interval=300ms", *([NO_PUBLISHER] if case == "no_publisher" else []),
                          join=True, zeromq=True, timing=BRISK, make=placed(network))
    leader = cluster.leader()
    first = (cluster.add("replica", "--replica") if case == "replica"
             else next(member for member in cluster.members if (member is leader) == (case == "leader")))
    others = [member for member in cluster.members if member is not first]
    watchers = Watchers(build, first)
    grpc_watch = Program(build.ctl, "--endpoints=" + ",".join(member.url for member in [first, *others]),
                         "watch", "--prefix", "--rev=1", PREFIX)
    store = Store(others[0])
    store.put(PREFIX + "a", VALUE)
    watchers.expect_history("added a")
    grpc_watch.expect("web/a")

    netns.cut([first.node], [member.node for member in others])
    support.wait_until("the majority has a leader",
                       lambda: cluster.status(others[0]).leader not in (0, cluster.id_of(first)))
    store.put(PREFIX + "b", VALUE)
    store.delete(PREFIX + "b")
    watchers.expect_history("added a", "added b", "removed b")
    grpc_watch.expect("^DELETE")


@pytest.mark.hunt
@pytest.mark.parametrize("flags", [[], [NO_PUBLISHER]], ids=["publisher", "no_publisher"])
def test_watchers_are_stale_while_no_member_has_a_leader(build, new_cluster, flags):
    cluster = new_cluster(*flags, size=2, secured=[PREFIX])
    watchers = Watchers(build, cluster.members[0], **cluster.environment())
    cluster.members[1].kill()
    watchers.expect("^stale")
    cluster.members[1].start()
    watchers.expect("^fresh")


@pytest.mark.hunt
def test_watchers_leave_a_member_in_conflict_and_drop_its_data(network, build, new_cluster):
    """A partitioned member restarts with --force-new-cluster, and yields to the majority when the partition heals."""
    cluster = new_cluster(join=True, zeromq=True, timing=BRISK, make=placed(network))
    *majority, forced = cluster.members
    Store(forced).put(PREFIX + "stray", VALUE)  # before the fork: a recovery that clients have written to never yields
    forced.terminate()
    netns.cut([forced.node], [member.node for member in majority])
    Store(cluster.leader()).delete(PREFIX + "stray")
    Store(cluster.leader()).put(PREFIX + "kept", VALUE)
    forced.extra.append("--force-new-cluster")
    forced.start()
    for member in majority:  # so that the watchers start on the forced member
        port = member.native.rpartition(":")[2]
        member.node.run("iptables", "-w", "-A", netns.CHAIN, "-p", "tcp", "--dport", port, "-j", "DROP")
    watchers = Watchers(build, *cluster.members)
    for member in cluster.members:
        member.node.heal()
    forced.wait_for_log("this member is in conflict")
    watchers.expect_history("added stray", "added kept", "removed stray")
