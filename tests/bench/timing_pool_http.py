"""The cost of `service run --proxy` and `--forward` in docs/BENCHMARKS.md: `./dev bench timings pool_http`."""

import itertools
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
FORMS = {"--proxy": "pool-http", "--forward": "pool"}  # the mode of pool_load
SCRIPT = """wrk.method = "POST"
wrk.path = "/echo"
wrk.headers["Content-Type"] = "text/plain"
wrk.headers["Accept"] = "*/*"
wrk.body = "%s"
""" % ("x" * BYTES)


def compare(world, server, script, flag):
    mode = FORMS[flag]
    address = "127.0.0.1:%d" % support.free_ports(1)[0]
    worker = world.service("run", "--name=echo", flag + "=http://" + address, "--", server, address,
                           QUORAL_WORKER_BIND="tcp://127.0.0.1:*")
    worker.expect(" registered$")
    pool, direct = [], []
    for _ in range(ROUNDS):
        caller = world.run(*languages(world.build)["C"], mode, world.members.native, str(IN_FLIGHT), str(BYTES), "1")
        pool.append(float(caller.expect(r"^(\d+) ")[1]))
        caller = world.run("wrk", "-t1", "-c%d" % IN_FLIGHT, "-d1s", "-s", script, "http://" + address)
        direct.append(float(caller.expect(r"^Requests/sec: +(\S+)\n")[1]))
    status = pathlib.Path("/proc/%d/status" % worker.process.pid).read_text("utf-8")
    return {"pool, requests/s": statistics.median(pool), "direct HTTP, requests/s": statistics.median(direct),
            "ratio": statistics.median(a / b for a, b in zip(pool, direct)),
            "RssAnon of quoralctl, MiB (goal: below 10)": int(re.search(r"RssAnon:\s+(\d+)", status)[1]) / 1024}


def measure_pool_http(build):
    """an echo handler in Go, called by a C pool through quoralctl, and by wrk directly"""
    support.need_programs("go", "wrk")
    server, rows = os.path.join(support.scratch("echo"), "echo"), {}
    subprocess.run(["go", "build", "-o", server, os.path.join(HERE, "http_echo", "main.go")], check=True)
    pathlib.Path(server + ".lua").write_text(SCRIPT, "utf-8")
    for flag, (case, cluster) in itertools.product(FORMS, (("secured", SecretCluster), ("open", NativeCluster))):
        with resources.scope():
            world = World(build, cluster(build.server, support.scratch("timing", in_memory=True), size=1).start())
            rows.update(("%s, %s: %s" % (flag, case, name), value)
                        for name, value in compare(world, server, server + ".lua", flag).items())
    return rows
