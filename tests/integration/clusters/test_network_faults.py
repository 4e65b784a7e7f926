"""The network between members fails; clients reach every member all the time. Each member lives in a namespace of its own
(netns.py)."""

import subprocess
import time

import pytest

from harness import netns
from harness import support
from harness.cluster import CALM
from harness.cluster_load import rpc, until
from harness.fault_world import ELECTION_S, World, pause

STEPS = 12  # of a storm of cuts


class Net:
    """A world whose members have nodes."""

    def __init__(self, network, options, directory, size=3):
        self.world = World(options, directory, size=size, make=lambda name: netns.PlacedServer(
            network.add_node(), options.server, directory + "/" + name, name))

    def cut(self, some, others):
        netns.cut([s.node for s in some], [s.node for s in others])

    def wait_for_loss(self):
        def has_lost(node):
            rules = node.run("iptables", "-w", "-n", "-v", "-x", "-L", netns.CHAIN).splitlines()[2:]
            return any(int(rule.split()[0]) for rule in rules)

        until("a packet is lost", lambda: any(has_lost(s.node) for s in self.world.servers()), interval=0.1)

    def heal(self):
        self.wait_for_loss()
        for server in self.world.servers():
            server.node.heal()


@pytest.mark.long
def test_members_are_partitioned(network, options, directory):
    """The leader alone, a follower alone, everybody alone."""
    net = Net(network, options, directory)
    with net.world as world:
        with world.traffic(probes=True) as traffic:
            for _ in range(options.rounds):
                leader = world.leader()
                others = world.servers(leader)
                net.cut([leader], others)
                traffic.probed(world.of(others), time.monotonic())
                traffic.progress(world.of(others))
                net.heal()
                traffic.progress(traffic.by_member)

                follower = world.follower()
                net.cut([follower], world.servers(follower))
                traffic.progress(world.of(world.servers(follower)))
                pause(2 * ELECTION_S)
                net.heal()
                traffic.progress(traffic.by_member)

                first, second, third = world.servers()
                net.cut([first], [second, third])
                net.cut([second], [third])
                moment = time.monotonic()
                pause(3 * ELECTION_S)
                if any(writer.first_after(moment) for writer in traffic.writers):
                    support.fail("writes are acknowledged while no two members hear each other")
                net.heal()
                traffic.progress(traffic.by_member)
        world.verify(traffic)


def test_follower_that_cannot_reach_the_leader_causes_no_election(network, options, directory):
    """Both hear the third member. Only the follower has a short election timeout, so only it can cause an election."""
    net = Net(network, options, directory)
    leader, third, follower = net.world.cluster.members
    leader.extra += CALM
    third.extra += CALM
    with net.world as world:
        world.lead(leader)
        term = world.term(leader)
        with world.traffic() as traffic:
            traffic.progress(traffic.by_member, 10)
            net.cut([leader], [follower])
            until("the follower has lost the leader", lambda: world.members[follower].status().leader == 0)
            pause(2 * ELECTION_S)
            traffic.progress(world.of([leader, third]))
            net.heal()
            traffic.progress(traffic.by_member)
        assert [world.term(server) for server in world.servers()] == [term] * 3
        world.verify(traffic)


def test_packets_are_lost_in_one_direction(network, options, directory):
    """Packets get lost in one direction: the leader's, those to the leader, and a follower's."""
    net = Net(network, options, directory)
    with net.world as world:
        with world.traffic() as traffic:
            for _ in range(options.rounds):
                for kind in ("from the leader", "to the leader", "from a follower", "to a follower"):
                    victim = world.leader() if "leader" in kind else world.follower()
                    others = world.servers(victim)
                    if kind.startswith("from"):
                        for server in others:
                            server.node.refuse(victim.node)
                    else:
                        victim.node.refuse(*[s.node for s in others])
                    traffic.progress(world.of(others))
                    net.heal()
                    traffic.progress(traffic.by_member)
        world.verify(traffic)


def test_leader_is_killed_on_lossy_links(network, options, directory):
    """Five of a hundred packets between members are lost; the leader is killed meanwhile."""
    net = Net(network, options, directory)
    with net.world as world:
        with world.traffic() as traffic:
            for _ in range(options.rounds):
                for server in world.servers():
                    server.node.refuse(*[s.node for s in world.servers(server)], share=0.05)
                traffic.progress(traffic.by_member, 60)
                leader = world.leader()
                world.kill(leader)
                traffic.progress(world.of(world.servers(leader)))
                world.restart(leader)
                traffic.progress(traffic.by_member)
                net.heal()
                traffic.progress(traffic.by_member)
        world.verify(traffic)


@pytest.mark.hunt
def test_links_fail_and_heal_at_random(network, options, directory):
    """Links are cut one by one and healed in another order, in a cluster of five."""
    net = Net(network, options, directory, size=5)
    rng = options.rng
    with net.world as world:
        with world.traffic() as traffic:
            for _ in range(options.rounds):
                links = [(a, b) for a in world.servers() for b in world.servers() if a is not b]
                broken = rng.sample(links, STEPS)
                for a, b in broken:
                    a.node.refuse(b.node)
                    pause(rng.random() * 0.5)
                nodes = [s.node for s in world.servers()]
                rng.shuffle(nodes)
                net.wait_for_loss()
                for node in nodes:
                    node.heal()
                    pause(rng.random() * 0.5)
                traffic.progress(traffic.by_member)
        world.verify(traffic)


def test_lock_passes_between_clients_while_a_member_is_partitioned(build, network, options, directory):
    """A follower is cut off, and the lock goes on from one `quoralctl lock` to the next: none stays at that member."""
    net = Net(network, options, directory)
    count = 7  # each connects to all members, and uses them in turn
    gate = directory + "/gate"
    script = "while [ ! -e %s ]; do sleep 0.1; done; echo $ETCD_LOCK_REV" % gate
    with net.world as world:
        # No lease expires while the test waits: each client has to release the lock itself.
        lock = [build.ctl, "--endpoints", ",".join(server.target for server in world.servers()),
                "--dial-timeout=%ds" % support.PATIENCE_S, "lock", "--ttl=300", "x", "--", "sh", "-c", script]
        clients = [support.spawn(lock, stdout=subprocess.PIPE) for _ in range(count)]
        member = world.members[world.leader()]
        keys = rpc.RangeRequest(key=b"x/", range_end=b"x0")
        until("all clients are in the queue", lambda: member.ask("KV/Range", keys, rpc.RangeResponse).count == count)
        follower = world.follower()
        net.cut([follower], world.servers(follower))
        pause(2 * ELECTION_S)
        with open(gate, "w", encoding="ascii"):
            pass
        tokens = [client.communicate(timeout=support.PATIENCE_S)[0] for client in clients]
        if len(set(tokens)) != count or b"" in tokens:
            support.fail("holders of a lock have the tokens %s" % tokens)
        net.heal()
