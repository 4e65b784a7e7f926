"""The ./dev bench rows for Kubernetes node heartbeats (docs/BENCHMARKS.md)."""

from bench_fanout import Broken
from bench_workloads import workload_cluster

NODES, QUICK_NODES = 130000, 13000
VALUE_BYTES = 512  # about the size of a node's Lease object
WATCHERS = 3
# 130,000 nodes send 13,000 heartbeats per second. The lower rate is one that etcd sustains on two cores.
FULL_RATE, LOW_RATE = 13000, 2000
MAXIMUM = "heartbeats: maximum"
ROWS = {MAXIMUM: 0, **{"heartbeats: {:,}/s".format(rate): rate for rate in (FULL_RATE, LOW_RATE)}}

GOALS = {(MAXIMUM, "cpu"): ("<=", 1 / 4)}
OWN_GOALS = {(MAXIMUM, "rate"): (">=", FULL_RATE)}


def send(members, nodes, *arguments, seconds=None):
    got = members.run_load("heartbeat", "--keys", nodes, "--value-bytes", VALUE_BYTES, "--watchers", WATCHERS,
                           "--connections", 6, "--inflight", 512, *arguments, seconds=seconds)
    if got["events"] != WATCHERS * got["requests"]:
        raise Broken("%d events for %d heartbeats" % (got["events"], got["requests"]))
    return got


def run(bench):
    if not bench.wanted(*ROWS):
        return
    nodes = QUICK_NODES if bench.options.quick else NODES
    with workload_cluster(bench, "heartbeats") as members:
        if send(members, nodes, "--requests", nodes, seconds=300)["requests"] != nodes:
            raise Broken("not all nodes were created in time")

        def measure(rate):
            got = send(members, nodes, "--rate", rate, seconds=2 * bench.options.seconds)  # several compactions
            return got["requests"], {"rate": got["per_second"], "p50": got["p50_us"] / 1e3, "p99": got["p99_us"] / 1e3,
                                     "event p99 ms": got["event_p99_us"] / 1e3}

        for row, rate in ROWS.items():
            bench.row(row, lambda rate=rate: measure(rate))
