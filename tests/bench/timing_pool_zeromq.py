"""The cost of `service run --upstream` and `--proxy` for ZeroMQ programs: `./dev bench timings pool_zeromq`."""

import pathlib
import re
import statistics
import subprocess

from harness import resources, support
from harness.secret_cluster import SecretCluster
from services.world import World
from timing_pool_targets import ROUNDS, SCALE, languages

BYTES = 256


def compare(world, server, upstream):
    (load,) = languages(world.build)["C"]
    worker = world.service("run", "--name=echo", "--proxy=" + server, "--", load, "rep", server,
                           QUORAL_WORKER_BIND="tcp://127.0.0.1:*")
    worker.expect(" registered$")
    caller = world.service("run", "--upstream=echo=" + upstream, "--", "cat")
    support.wait_until("the caller has started", lambda: world.keys("/subscribers/"))

    def rate(address, in_flight):
        output = subprocess.check_output([load, "dealer", address, str(in_flight), str(BYTES), str(SCALE)])
        return float(output.split()[0])

    rate(upstream, 1)  # the pool connects
    rounds = []
    for _ in range(ROUNDS):
        direct_ms, bridged_ms = 1000 / rate(server, 1), 1000 / rate(upstream, 1)
        rounds.append((direct_ms, bridged_ms, bridged_ms - direct_ms, rate(server, 32), rate(upstream, 32)))
    labels = ("a direct call, mean ms", "a bridged call, mean ms", "added ms (goal: below 0.5)",
              "direct with 32 in flight, requests/s", "bridged with 32 in flight, requests/s")
    rows = dict(zip(labels, map(statistics.median, zip(*rounds))))
    for flag, program in (("--upstream", caller), ("--proxy", worker)):
        status = pathlib.Path("/proc/%d/status" % program.process.pid).read_text("utf-8")
        for field, note in (("RssAnon", "goal: below 10"), ("VmRSS", "with shared code")):
            rows["%s of %s, MiB (%s)" % (field, flag, note)] = int(re.search(field + r":\s+(\d+)", status)[1]) / 1024
    return rows


def measure_pool_zeromq(build):
    """an echo server (REP) and its client in C, directly and through both bridges on a secured cluster"""
    rows = {}
    for kind in ("tcp", "ipc"):
        with resources.scope():
            folder = support.scratch("timing", in_memory=True)
            world = World(build, SecretCluster(build.server, folder, size=1).start())
            form = "tcp://127.0.0.1:%d" if kind == "tcp" else "ipc://" + folder + "/%d"
            addresses = (form % port for port in support.free_ports(2))
            rows.update((kind + ": " + name, value) for name, value in compare(world, *addresses).items())
    return rows
