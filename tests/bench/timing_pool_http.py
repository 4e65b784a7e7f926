"""The cost of `service run --forward` in docs/BENCHMARKS.md: `./dev bench timings pool_http`."""

import os
import pathlib
import re
import statistics
import subprocess

from harness import resources, support
from harness.native_cluster import NativeCluster
from harness.secret_cluster import SecretCluster
from services.world import World
from timing_pool_targets import HERE, ROUNDS, languages

IN_FLIGHT, BYTES = 32, 256


def compare(world, server, script):
    address = "127.0.0.1:%d" % support.free_ports(1)[0]
    worker = world.service("run", "--name=echo", "--forward=http://" + address, "--", server, address,
                           QUORAL_WORKER_BIND="tcp://127.0.0.1:*")
    worker.expect(" registered$")
    pool, direct = [], []
    for _ in range(ROUNDS):
        caller = world.run(*languages(world.build)["C"], "pool", world.members.native, str(IN_FLIGHT), str(BYTES), "1")
        pool.append(float(caller.expect(r"^(\d+) ")[1]))
        caller = world.run("wrk", "-t1", "-c%d" % IN_FLIGHT, "-d1s", "-s", script, "http://" + address)
        direct.append(float(caller.expect(r"^Requests/sec: +(\S+)\n")[1]))
    status = pathlib.Path("/proc/%d/status" % worker.process.pid).read_text("utf-8")
    return {"pool, requests/s": statistics.median(pool), "direct HTTP, requests/s": statistics.median(direct),
            "ratio (goal: at least 0.33)": statistics.median(ours / theirs for ours, theirs in zip(pool, direct)),
            "RssAnon of quoralctl, MiB (goal: below 10)": int(re.search(r"RssAnon:\s+(\d+)", status)[1]) / 1024}


def measure_pool_http(build):
    """an echo handler in Go, called by a C pool through quoralctl, and by wrk directly"""
    support.need_programs("go", "wrk")
    server, rows = os.path.join(support.scratch("echo"), "echo"), {}
    subprocess.run(["go", "build", "-o", server, os.path.join(HERE, "http_echo", "main.go")], check=True)
    pathlib.Path(server + ".lua").write_text('wrk.method = "POST"\nwrk.body = "%s"\n' % ("x" * BYTES), "utf-8")
    for case, cluster in (("secured", SecretCluster), ("open", NativeCluster)):
        with resources.scope():
            world = World(build, cluster(build.server, support.scratch("timing", in_memory=True), size=1).start())
            rows.update((case + ": " + name, value) for name, value in compare(world, server, server + ".lua").items())
    return rows
