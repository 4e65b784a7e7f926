"""Members that come and go for good."""

import shutil

import grpc
import pytest

from harness import membership
from harness.cluster_load import ANSWER_S, until
from harness.fault_world import START_S, World


class Change:
    """Changes of a world's members. Each is tried until the list of members shows it: the leader may change meanwhile,
    and etcd refuses while its members have not known each other for long enough."""

    def __init__(self, world):
        self.world = world
        self.rpc = world.cluster.rpc

    def listed(self, through):
        try:
            return {m.ID: m for m in self.world.members[through].list()}
        except grpc.RpcError as e:
            self.refusal = e.details()
            return None

    def until_listed(self, what, through, call, request, answer, condition):
        """Calls through a member until its list fulfils the condition."""
        self.refusal = None

        def is_listed():
            members = self.listed(through)
            if members is not None and condition(members):
                return members
            try:
                self.world.members[through].call("Cluster/" + call, request, answer, timeout=ANSWER_S)
            except grpc.RpcError as e:
                self.refusal = e.details()
            return None

        try:
            return until(what, is_listed, interval=0.05)
        finally:
            print("%s: the last refusal was: %s" % (what, self.refusal))

    def add(self, through, server, learner=False):
        """Starts the server as a new member; a learner is promoted when it has caught up."""
        request = self.rpc.MemberAddRequest(peerURLs=[server.peer_url], isLearner=learner)
        members = self.until_listed("adding " + server.label, through, "MemberAdd", request, self.rpc.MemberAddResponse,
                                    lambda ms: any(server.peer_url in m.peerURLs for m in ms.values()))
        initial = ",".join("%s=%s" % (m.name or server.label, url) for m in members.values() for url in m.peerURLs)
        server.extra += self.world.cluster.flags(server, initial, "existing")
        if server not in self.world.cluster.members:
            self.world.cluster.members.append(server)
        server.start(timeout=START_S)
        new = next(m.ID for m in members.values() if server.peer_url in m.peerURLs)
        if learner:
            self.until_listed("promoting " + server.label, through, "MemberPromote",
                              self.rpc.MemberPromoteRequest(ID=new), self.rpc.MemberPromoteResponse,
                              lambda ms: not ms[new].isLearner)
        self.world.welcome(server, joined=True)
        until("%s serves" % server.label, self.world.members[server].serves)

    def remove(self, through, number, label):
        self.until_listed("removing " + label, through, "MemberRemove", self.rpc.MemberRemoveRequest(ID=number),
                          self.rpc.MemberRemoveResponse, lambda ms: number not in ms)

    def remove_running(self, through, server):
        """The process of a removed member ends by itself."""
        self.remove(through, self.world.members[server].status().header.member_id, server.label)
        membership.ends(server, membership.REMOVED)
        self.world.farewell(server)


def flags(options):
    """The strict check delays each change by five seconds."""
    return [] if options.is_hunt else [membership.NOT_STRICT]


def test_member_is_replaced(options, directory):
    """A member's disk is lost: removed, added anew with another id, and it gets everything from the others."""
    with World(options, directory, extra=flags(options)) as world:
        change = Change(world)
        for number in range(2 * options.rounds):
            with world.traffic() as traffic:
                traffic.progress(traffic.by_member)
                victim = world.leader() if number % 2 else world.follower()
                through = next(s for s in world.servers(victim))
                old = world.members[victim].status().header.member_id
                world.kill(victim)
                shutil.rmtree(victim.data_dir)
                change.remove(through, old, victim.label)
                world.farewell(victim)
                traffic.progress(world.of(world.servers()))
                change.add(through, victim, learner=number % 2 == 1)
                traffic.progress(world.of(world.servers(victim)))
            with world.traffic() as after:
                after.progress(after.by_member)
            world.verify(after, traffic)


@pytest.mark.long
def test_cluster_grows_and_shrinks(options, directory):
    """From one member to three and five, as voters and as learners, and back to one; leaders leave, too."""
    with World(options, directory, size=1, extra=flags(options)) as world:
        change = Change(world)
        for _ in range(options.rounds):
            for number in range(1, 5):
                with world.traffic() as traffic:
                    traffic.progress(traffic.by_member, 10)
                    server = world.cluster.new_server("m%d.%d" % (number, world.loads))
                    change.add(world.leader(), server, learner=number % 2 == 1)
                    traffic.progress(traffic.by_member, 10)
                world.verify(traffic)
            with world.traffic() as traffic:
                traffic.progress(traffic.by_member)
            world.verify(traffic)
            for number in range(4):
                with world.traffic() as traffic:
                    traffic.progress(traffic.by_member, 10)
                    victim = world.follower() if number % 2 else world.leader()
                    through = next(s for s in world.servers(victim))
                    change.remove_running(through, victim)
                    traffic.progress(world.of(world.servers()))
                world.verify(traffic)
