"""The ./dev bench rows for Kubernetes objects: pods of 20 KB that are created, updated, watched and listed in pages
(docs/BENCHMARKS.md). tests/bench/load_objects.c generates the load and checks the responses and events.
"""

from bench_workloads import workload_cluster

NAME = "objects"
CREATE, UPDATE, LIST = (NAME + ": " + what for what in ("create", "update", "list"))
PODS, QUICK_PODS = 10000, 2000
API_SERVERS = 3  # each has one connection to a member, and one watch
WRITERS = 48
UPDATES_DURING_LISTS = 200  # per second, so that all pages but the first are read from the history

GOALS = {(row, "rate"): (">=", 1.5) for row in (CREATE, UPDATE, LIST)}


class ObjectRows:
    """The group of rows. `bench` is the bench.Bench that records them."""

    def __init__(self, bench):
        self.bench = bench

    def run(self):
        bench = self.bench
        if not bench.wanted(CREATE, UPDATE, LIST):
            return
        with workload_cluster(bench, NAME) as members:
            if bench.wanted(CREATE):
                bench.row(CREATE, lambda: self.write(members, "pods-create", seconds=300))
            else:
                self.write(members, "pods-create", seconds=300)
            bench.row(UPDATE, lambda: self.write(members, "pods-update"))
            bench.row(LIST, lambda: self.list(members))

    def load(self, members, mode, *arguments, seconds=None):
        pods = QUICK_PODS if self.bench.options.quick else PODS
        return members.run_load(mode, "--keys", pods, "--connections", API_SERVERS, "--watchers", API_SERVERS,
                                *arguments, seconds=seconds)

    def write(self, members, mode, seconds=None):
        got = self.load(members, mode, "--inflight", WRITERS, seconds=seconds)
        return got["requests"], {"rate": got["per_second"], "p99": got["put_p99_us"] / 1e3,
                                 "event p99 ms": got["p99_us"] / 1e3}

    def list(self, members):
        """The rate counts pods, and p99 is the latency of a page."""
        got = self.load(members, "pods-list", "--inflight", API_SERVERS, "--rate", UPDATES_DURING_LISTS)
        return got["requests"], {"rate": got["per_second"], "p99": got["p99_us"] / 1e3,
                                 "update p99 ms": got["put_p99_us"] / 1e3}
