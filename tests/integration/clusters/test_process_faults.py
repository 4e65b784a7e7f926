"""Members that are killed, stopped, asked to end and restarted, and members that are far away."""

import signal
import time

import pytest

from harness import membership, relay
from harness.cluster import CALM
from harness.cluster_load import until
from harness.fault_world import ELECTION_S, World, pause

DELAY_S = 0.1


@pytest.mark.smoke
@pytest.mark.asan
@pytest.mark.tsan(tcp=True)
def test_leader_is_killed(options, directory, scale):
    with World(options, directory) as world:
        with world.traffic(probes=True) as traffic:
            for _ in range(scale(2, hunt=10, sanitizer=1)):
                traffic.progress(traffic.by_member, 10)
                leader = world.leader()
                world.kill(leader)
                traffic.probed(world.of(world.servers(leader)), time.monotonic())
                world.restart(leader)
            traffic.progress(traffic.by_member)
        world.verify(traffic)


def test_follower_is_killed(options, directory):
    with World(options, directory) as world:
        with world.traffic(probes=True) as traffic:
            for _ in range(2 * options.rounds):
                traffic.progress(traffic.by_member, 10)
                follower = world.follower()
                world.kill(follower)
                traffic.progress(world.of(world.servers(follower)))
                world.restart(follower)
        world.verify(traffic)


def test_all_members_are_killed(options, directory):
    with World(options, directory) as world:
        with world.traffic() as traffic:
            for _ in range(2 * options.rounds):
                traffic.progress(traffic.by_member, 10)
                world.kill(*world.servers())
                world.restart(*world.servers())
            traffic.progress(traffic.by_member)
        world.verify(traffic)


def test_members_are_paused(options, directory):
    """SIGSTOP and SIGCONT: of the leader, for longer than it may lead unheard and for less; of a follower."""
    with World(options, directory) as world:
        with world.traffic() as traffic:
            for _ in range(options.rounds):
                for is_leader, seconds in ((True, 2.5), (True, 0.5), (False, 1.5), (True, 1.1)):
                    traffic.progress(traffic.by_member, 10)
                    victim = world.leader() if is_leader else world.follower()
                    world.freeze(victim)
                    pause(seconds * ELECTION_S)
                    if seconds > 2:
                        traffic.progress(world.of(world.servers(victim)))
                    victim.process.send_signal(signal.SIGCONT)
                    traffic.progress(traffic.by_member)
        world.verify(traffic)


def test_leader_hands_over_on_sigterm(options, directory):
    """The election timeout is long, so that no other election can add a term."""
    with World(options, directory, extra=CALM) as world:
        with world.traffic(probes=True) as traffic:
            for _ in range(3 * options.rounds):
                traffic.progress(traffic.by_member, 10)
                leader = world.leader()
                term = world.term(leader)
                assert leader.terminate()[0] == 0
                handover, = leader.log_entries("transferring leadership")
                assert not membership.log_has(leader, "leadership transfer timed out")
                status = world.members[world.leader(world.servers(leader))].status()
                assert (status.header.member_id, status.raftTerm) == (int(handover["target"], 16), term + 1)
                world.restart(leader)
        world.verify(traffic)


def test_rolling_restart(options, directory):
    with World(options, directory) as world:
        with world.traffic(probes=True) as traffic:
            for _ in range(options.rounds):
                for server in world.servers():
                    traffic.progress(traffic.by_member, 10)
                    server.terminate()
                    world.restart(server)
        world.verify(traffic)


def test_links_are_delayed(options, directory):
    """100 ms more in each direction between members, suddenly there and suddenly gone; the leader is killed meanwhile."""

    def make(name):
        return relay.RelayedServer(options.server, directory + "/" + name, name)

    world = World(options, directory, make=make)
    between = relay.Process(world.cluster.members)
    with world:
        with world.traffic() as traffic:
            for _ in range(options.rounds):
                traffic.progress(traffic.by_member, 10)
                between.delay(DELAY_S)
                moment = time.monotonic()
                traffic.progress(traffic.by_member, 20)
                until("a delayed write is acknowledged", lambda: any(w.first_after(moment) for w in traffic.writers))
                assert traffic.quickest(moment) >= 2 * DELAY_S, "a write was faster than the way to a quorum and back"
                leader = world.leader()
                world.kill(leader)
                traffic.progress(world.of(world.servers(leader)), 10)
                world.restart(leader)
                traffic.progress(traffic.by_member, 10)
                between.delay(0)
                traffic.progress(traffic.by_member)
        world.verify(traffic)
