"""How long a cluster with the default timers needs to replace its leader. bench_cluster.py measures kill -9."""

import random
import signal
import statistics
import time
import types

from harness import support
from harness.fault_world import World

ROUNDS = 7


def under_load(build, measure):
    """Calls measure(world, traffic, leader) several times. Returns the median of each value in its result."""
    options = types.SimpleNamespace(server=build.server, rng=random.Random(1))
    results = []
    with World(options, support.scratch("timing")) as world, world.traffic(probes=True) as traffic:
        for _ in range(ROUNDS):
            traffic.progress(traffic.by_member, 10)
            results.append(measure(world, traffic, world.leader()))
    return {label: statistics.median(result[label] for result in results) for label in results[0]}


def measure_leader_handover(build):
    """SIGTERM to the leader of three members."""
    def measure(world, traffic, leader):
        begin = time.monotonic()
        _, exit_s = leader.terminate()
        traffic.probed(world.of(world.servers(leader)), time.monotonic())
        gap_s = traffic.longest_gap(None, begin)
        world.restart(leader)
        return {"longest pause of writes, s": gap_s, "until the process has exited, s": exit_s}

    return under_load(build, measure)


def measure_silent_leader(build):
    """The leader of three members stops responding, as in a partition or a power cut."""
    def measure(world, traffic, leader):
        world.freeze(leader)
        begin = time.monotonic()
        resumed = traffic.probed(world.of(world.servers(leader)), begin)
        leader.process.send_signal(signal.SIGCONT)
        return {"until writes resume, s": resumed - begin}

    return under_load(build, measure)
