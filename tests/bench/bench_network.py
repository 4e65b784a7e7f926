"""The ./dev bench rows with a delay between three members (docs/BENCHMARKS.md). They need root.

Each row's name begins with the round trip. Clients have no delay, so one round trip is the floor for a put or a get.
Latencies are divided by the round trip that a ping measures.
"""

import contextlib
import http.client
import json
import os
import shutil
import tempfile
import time
from collections.abc import Iterator

from google.protobuf import json_format

from bench_fanout import Broken
from harness import cluster, netns, resources, support
from harness.delayed_network import DelayedNetwork

NEAR_MS, LONG_MS, FAR_MS, LOSS = 20, 100, 300, 0.01
GETS_PER_S, PUTS_PER_S = 1000, 200
STORE_BYTES, QUICK_STORE_BYTES, STORE_VALUE_BYTES = 100_000_000, 20_000_000, 10_000
CATCH_UP_S_MAX = 300

PUT = f"network {NEAR_MS} ms: put @1"
FORWARDED = f"network {NEAR_MS} ms: put through a follower @1"
WATCH = f"network {NEAR_MS} ms: {PUTS_PER_S} puts/s to a watcher on a follower"
GETS = f"network {NEAR_MS} ms: get @256"
PACED_GETS = {role: f"network {LONG_MS} ms: {GETS_PER_S} gets/s from {role}" for role in ("leader", "follower")}
STEADY = f"network {NEAR_MS} ms: {PUTS_PER_S} puts/s"
LOSSY = f"network {NEAR_MS} ms with {LOSS:.0%} loss: {PUTS_PER_S} puts/s"
FAR = f"network {NEAR_MS} ms with a follower at {FAR_MS} ms: {PUTS_PER_S} puts/s"
CATCH_UP = f"network {LONG_MS} ms: a new member catches up"
ROWS = [PUT, FORWARDED, WATCH, GETS, *PACED_GETS.values(), STEADY, LOSSY, FAR, CATCH_UP]

GOALS = {(GETS, "rate"): (">=", 1.9), (CATCH_UP, "s"): ("<=", 1 / 1.5)}
OWN_GOALS = {
    (WATCH, "round trips"): ("<=", 1.55),
    **{(row, "round trips"): ("<=", 1.1) for row in (PUT, *PACED_GETS.values(), STEADY, LOSSY, FAR)},
    **{(row, "elections"): ("<=", 0) for row in (LOSSY, FAR, CATCH_UP)},
}


def post(member: support.Server, path: str, **request: object) -> dict | None:
    """Returns the response of the JSON API, or None if the request fails."""
    with contextlib.closing(http.client.HTTPConnection(member.target, timeout=support.PATIENCE_S)) as connection:
        try:
            connection.request("POST", "/v3/" + path, json.dumps(request))
            response = connection.getresponse()
            return json.load(response) if response.status == 200 else None
        except (OSError, http.client.HTTPException):
            return None


class DistantCluster(cluster.Cluster):
    """Three members with default timeouts, and a node for a fourth. It uses the JSON API, because the threads that gRPC
    has started for earlier rows are in another network namespace."""

    def __init__(self, binary: str, directory: str) -> None:
        before = netns.here()
        resources.defer(os.close, before)
        resources.defer(support.system_call, "setns", before, netns.CLONE_NEWNET)
        hub = netns.Network()
        self.free_nodes = [hub.add_node() for _ in range(4)]
        for node in self.free_nodes:
            resources.defer(os.close, node.namespace)
        self.network = DelayedNetwork(self.free_nodes)
        resources.defer(self.network.close)
        super().__init__(binary, directory, timing=[])

    def new_server(self, name: str) -> support.Server:
        return netns.PlacedServer(self.free_nodes.pop(0), self.binary, os.path.join(self.directory, name), name)

    def ask(self, member: support.Server, path: str, **request: object) -> dict:
        return self.wait(f"{member.label} accepts {path}", lambda: post(member, path, **request), interval=0.1)

    def status(self, member: support.Server):
        response = self.ask(member, "maintenance/status")
        return json_format.ParseDict(response, self.rpc.StatusResponse(), ignore_unknown_fields=True)

    def follower(self) -> support.Server:
        leader = self.leader()
        return next(member for member in self.members if member is not leader)


@contextlib.contextmanager
def counting_elections(bench, members: DistantCluster, row: str) -> Iterator[None]:
    """Records the number of new terms, also if an election has made the load fail."""
    term = members.status(members.leader()).raftTerm
    try:
        yield
    except Broken as error:
        bench.broken(row, error)
    bench.record(row, elections=members.status(members.leader()).raftTerm - term)


def measure_latency(bench, row: str, round_trip_ms: float, mode: str, *arguments: object) -> None:
    if bench.wanted(row):
        got = bench.run_load(mode, *arguments)
        p50_ms = got["p50_us"] / 1e3
        bench.record(row, p50=p50_ms, p99=got["p99_us"] / 1e3, **{"round trips": p50_ms / round_trip_ms})


def measure_requests(bench, members: DistantCluster) -> None:
    bench.server, follower = members.leader(), members.follower()
    members.network.configure(NEAR_MS)
    ping_ms = members.network.ping_ms()
    bench.run_load("put", "--requests", 10, "--inflight", 1)  # warms up, and creates the key for the gets
    measure_latency(bench, PUT, ping_ms, "put", "--inflight", 1)
    measure_latency(bench, FORWARDED, ping_ms, "put", "--inflight", 1, "--endpoint", follower.target)
    measure_latency(bench, WATCH, ping_ms, "fanout", "--watchers", 1, "--streams", 1, "--connections", 1,
                    "--rate", PUTS_PER_S, "--inflight", PUTS_PER_S, "--watch-at", follower.target)
    bench.requests_row(GETS, "get", 256)
    members.network.configure(LONG_MS)
    ping_ms = members.network.ping_ms()
    for role, member in (("leader", bench.server), ("follower", follower)):
        measure_latency(bench, PACED_GETS[role], ping_ms, "get", "--rate", GETS_PER_S, "--inflight", GETS_PER_S,
                        "--endpoint", member.target)


def measure_steady_puts(bench, members: DistantCluster) -> None:
    members.network.configure(NEAR_MS)
    ping_ms = members.network.ping_ms()
    for row in filter(bench.wanted, (STEADY, LOSSY, FAR)):
        bench.server = members.leader()
        fault = {STEADY: {}, LOSSY: {"loss": LOSS}, FAR: {"far": {members.follower().host: FAR_MS}}}[row]
        with counting_elections(bench, members, row):
            members.network.configure(NEAR_MS, **fault)
            measure_latency(bench, row, ping_ms, "put", "--rate", PUTS_PER_S, "--inflight", PUTS_PER_S)


def has_revision(member: support.Server, revision: int) -> bool:
    """Reads the metrics, because etcd's learner can have the data long before it serves clients."""
    if not member.alive():
        raise Broken("the new member has exited:\n" + member.tail())
    try:
        return member.metric("etcd_debugging_mvcc_current_revision") >= revision
    except (OSError, AssertionError):  # it does not listen yet, or has not opened its store
        return False


def measure_catch_up(bench, members: DistantCluster) -> None:
    """From the start of an empty learner until it has the last revision. The values cannot be compressed."""
    members.network.configure(0)
    bench.server = leader = members.leader()
    keys = (QUICK_STORE_BYTES if bench.options.quick else STORE_BYTES) // STORE_VALUE_BYTES
    bench.run_load("fill", "--keys", keys, "--value-bytes", STORE_VALUE_BYTES, seconds=300)
    bench.wait_until_idle()
    revision = members.status(leader).header.revision
    learner = members.new_server("m3")
    learner.metrics_url = "http://%s:%d" % (learner.host, *support.free_ports(1))
    learner.extra += [*members.flags(learner, f"{members.founders},m3={learner.peer_url}", "existing"),
                      "--listen-metrics-urls=" + learner.metrics_url]
    members.network.configure(LONG_MS)
    members.ask(leader, "cluster/member/add", peerURLs=[learner.peer_url], isLearner=True)
    for member in members.members:  # the learner may ask any of them for the list of members
        members.ask(member, "kv/range", key="AA==")
    with counting_elections(bench, members, CATCH_UP):
        began = time.monotonic()
        learner.start(wait=False)
        while not has_revision(learner, revision):
            if time.monotonic() > began + CATCH_UP_S_MAX:
                raise Broken(f"the new member has not caught up after {CATCH_UP_S_MAX} s")
            time.sleep(0.05)
        bench.record(CATCH_UP, s=time.monotonic() - began)


def run(bench) -> None:
    if not bench.wanted(*ROWS):
        return
    if reason := netns.why_not() or (not os.path.exists("/dev/net/tun") and "/dev/net/tun is missing"):
        print("    %-8s network: skipped: %s" % (bench.column, reason), flush=True)
        return
    with resources.scope():
        directory = tempfile.mkdtemp(prefix="network-", dir=bench.scratch)
        resources.defer(shutil.rmtree, directory, ignore_errors=True)
        members = DistantCluster(bench.binaries[bench.system], directory).start()
        bench.pids = [member.process.pid for member in members.members]
        resources.defer(setattr, bench, "pids", None)
        measure_requests(bench, members)
        measure_steady_puts(bench, members)
        if bench.wanted(CATCH_UP):
            measure_catch_up(bench, members)
