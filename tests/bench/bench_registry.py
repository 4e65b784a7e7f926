"""The ./dev bench rows for a service registry (docs/BENCHMARKS.md)."""

from bench_fanout import Broken
from bench_workloads import workload_cluster

INSTANCES, EXPIRING = 100000, 20000
QUICK_DIVISOR = 10
CLIENTS = ["--connections", 12, "--inflight", 504]
REGISTER, KEEPALIVE, LIST, EXPIRE = (
    "registry: " + name for name in ("registrations", "keepalives", "lists of 1,000 instances", "mass expiry"))

GOALS = {(REGISTER, "rate"): (">=", 3.0), (KEEPALIVE, "rate"): (">=", 3.0), (LIST, "rate"): (">=", 3.0)}
OWN_GOALS = {(EXPIRE, "late, p99 s"): ("<=", 1.0)}


def summary(got):
    return got["requests"], {"rate": got["per_second"], "p50": got["p50_us"] / 1e3, "p99": got["p99_us"] / 1e3}


def expire(members, count, registrations_per_s):
    """The load generator fails if a lease expires early. The puts are those of another client meanwhile."""
    ttl_s = 3 + int(2 * count / registrations_per_s)  # no lease may expire before all are registered
    got = members.run_load("expire", "--keys", count, "--ttl", ttl_s, *CLIENTS, seconds=120)
    if got["events"] != count:
        raise Broken("%d of %d leases expired" % (got["events"], count))
    return {**{"late, %s s" % part: got["event_%s_us" % part] / 1e6 for part in ("p50", "p99", "max")},
            "put p99 ms": got["p99_us"] / 1e3}


def run(bench):
    if not bench.wanted(REGISTER, KEEPALIVE, LIST, EXPIRE):
        return
    divisor = QUICK_DIVISOR if bench.options.quick else 1
    keys = ["--keys", INSTANCES // divisor]
    with workload_cluster(bench, "registry") as members:
        before = bench.cpu_seconds()
        count, registered = summary(members.run_load("register", *keys, *CLIENTS, seconds=300))
        if bench.wanted(REGISTER):
            bench.record(REGISTER, **registered, cpu=(bench.cpu_seconds() - before) / count * 100000)
        bench.row(KEEPALIVE, lambda: summary(members.run_load("keepalive", *keys, *CLIENTS)))
        bench.row(LIST, lambda: summary(members.run_load("discover", *keys, "--connections", 6, "--inflight", 18)))
        if bench.wanted(EXPIRE):
            bench.record(EXPIRE, **expire(members, EXPIRING // divisor, registered["rate"]))
