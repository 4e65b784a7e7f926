"""The comparison of libquoral's pool with a bare DEALER."""

import os
import statistics
import subprocess

from harness import resources, support
from harness.native_cluster import NativeCluster
from harness.program import Program

ROUNDS = int(os.environ.get("ROUNDS", 9))
SECONDS = 0.5
# For each number of workers: requests in flight, bytes per request, and whether the caller waits in zmq_poll.
CASES = {4: [(1, 256, False), (64, 256, False), (64, 256, True), (16, 100_000, False)],
         20: [(20, 256, False), (320, 256, False)]}


def compare(load, targets, pids, in_flight, size, polls):
    """Runs both callers back to back in each round, in alternating order. Returns the medians."""
    rounds = []
    for number in range(ROUNDS):
        results = {}
        for caller in sorted(targets, reverse=number % 2 == 1):
            command = [load, caller + "-poll" * polls, targets[caller], str(in_flight), str(size), str(SECONDS)]
            results[caller] = [float(word) for word in subprocess.check_output(command + pids).split()]
        (rate, cpu, workers_cpu), (bare_rate, bare_cpu, bare_workers_cpu) = results["pool"], results["dealer"]
        all_cpu = (cpu + workers_cpu) / (bare_cpu + bare_workers_cpu)
        rounds.append((bare_rate, rate / bare_rate, cpu / bare_cpu, all_cpu))
    labels = ("DEALER, requests/s", "ratio of rates", "ratio of the callers' CPU time", "ratio of all CPU time")
    return zip(labels, map(statistics.median, zip(*rounds)))


def measure_pool(build):
    """the throughput of a pool and of a bare DEALER, with the same workers"""
    load = os.path.join(build.programs, "tests", "bench", "pool_load")
    medians = {}
    for count, cases in CASES.items():
        with resources.scope():
            members = NativeCluster(build.server, support.scratch("timing", in_memory=True), size=1).start()
            workers = [Program(load, "worker", members.native) for _ in range(count)]
            for worker in workers:
                worker.expect("^tcp://")
            targets = {"pool": members.native, "dealer": ",".join(worker.read().strip() for worker in workers)}
            pids = [str(worker.process.pid) for worker in workers]
            for in_flight, size, polls in cases:
                case = "%d workers, %d in flight, %d bytes%s" % (count, in_flight, size, ", zmq_poll" * polls)
                for label, value in compare(load, targets, pids, in_flight, size, polls):
                    medians["%s: %s" % (case, label)] = value
    return medians
