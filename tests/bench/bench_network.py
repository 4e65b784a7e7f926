"""The ./dev bench rows with a delay between three members (docs/BENCHMARKS.md). They need root.

Each row's name begins with the round trip. Clients have no delay, so one round trip is the floor for a put or a get.
Latencies are divided by the round trip that a ping measures.
"""

import contextlib
import http.client
import json
import os
import pathlib
import shutil
import ssl
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence

from google.protobuf import json_format

from bench_fanout import Broken
from harness import cluster, netns, resources, support
from harness.certificates import Authority, Pair
from harness.delayed_network import DelayedNetwork
from harness.secret_cluster import read_credentials
from harness.tls_server import pair_flags, peer_flags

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
SECURED_CATCH_UP = f"network {LONG_MS} ms: a new secured member catches up"
ROWS = [PUT, FORWARDED, WATCH, GETS, *PACED_GETS.values(), STEADY, LOSSY, FAR, CATCH_UP]

GOALS = {(GETS, "rate"): (">=", 1.9), (CATCH_UP, "s"): ("<=", 1 / 1.5), (SECURED_CATCH_UP, "s"): ("<=", 1 / 1.3)}
OWN_GOALS = {
    (WATCH, "round trips"): ("<=", 1.55),
    **{(row, "round trips"): ("<=", 1.1) for row in (PUT, *PACED_GETS.values(), STEADY, LOSSY, FAR)},
    **{(row, "elections"): ("<=", 0) for row in (LOSSY, FAR, CATCH_UP, SECURED_CATCH_UP)},
}


def post(connection: http.client.HTTPConnection, path: str, **request: object) -> dict | None:
    """Returns the response of the JSON API, or None if the request fails."""
    with contextlib.closing(connection):
        try:
            connection.request("POST", "/v3/" + path, json.dumps(request))
            response = connection.getresponse()
            return json.load(response) if response.status == 200 else None
        except (OSError, http.client.HTTPException):
            return None


class DistantCluster(cluster.Cluster):
    """Three members with default timeouts, and a node for a fourth. It uses the JSON API, because the threads that gRPC
    has started for earlier rows are in another network namespace."""

    load_flags: Sequence[str] = ()
    joins = False
    server_type = netns.PlacedServer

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
        super().__init__(binary, directory, timing=[], join=self.joins)

    def new_server(self, name: str) -> support.Server:
        return self.server_type(self.free_nodes.pop(0), self.binary, os.path.join(self.directory, name), name)

    def connect(self, member: support.Server) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(member.target, timeout=support.PATIENCE_S)

    def ask(self, member: support.Server, path: str, **request: object) -> dict:
        return self.wait(f"{member.label} accepts {path}", lambda: post(self.connect(member), path, **request),
                         interval=0.1)

    def status(self, member: support.Server):
        response = self.ask(member, "maintenance/status")
        return json_format.ParseDict(response, self.rpc.StatusResponse(), ignore_unknown_fields=True)

    def follower(self) -> support.Server:
        leader = self.leader()
        return next(member for member in self.members if member is not leader)

    def add_learner(self, learner: support.Server) -> None:
        """Does what an operator must do before starting the learner."""
        if self.joins:
            learner.extra += self.joining_flags(learner)
            return
        learner.extra += self.flags(learner, f"{self.founders},{learner.label}={learner.peer_url}", "existing")
        self.ask(self.leader(), "cluster/member/add", peerURLs=[learner.peer_url], isLearner=True)
        for member in self.members:  # the learner may ask any of them for the list of members
            self.ask(member, "kv/range", key="AA==")


class TlsCluster(DistantCluster):
    """Requires certificates from clients and peers. `ca` and `pair` are the client's."""

    def __init__(self, binary: str, directory: str, ca: str, pair: Pair) -> None:
        self.load_flags = ["--cacert", ca, "--cert", pair.cert, "--key", pair.key]
        self.tls = ssl.create_default_context(cafile=ca)
        self.tls.load_cert_chain(*pair)
        super().__init__(binary, directory)

    def security_flags(self, server: support.Server) -> list[str]:
        raise NotImplementedError

    def new_server(self, name: str) -> support.Server:
        server = super().new_server(name)
        server.url_scheme = "https"
        server.extra += self.security_flags(server)
        return server

    def connect(self, member: support.Server) -> http.client.HTTPConnection:
        return http.client.HTTPSConnection(member.target, timeout=support.PATIENCE_S, context=self.tls)


class SecuredEtcd(TlsCluster):
    def __init__(self, binary: str, directory: str) -> None:
        self.authority = Authority(directory, "ca")
        super().__init__(binary, directory, self.authority.cert, self.authority.issue("client"))

    def security_flags(self, server: support.Server) -> list[str]:
        ca, pair = self.authority.cert, self.authority.issue(server.label, "IP:" + server.host)
        return [*pair_flags(pair), "--trusted-ca-file=" + ca, "--client-cert-auth",
                *peer_flags(pair, ca), "--peer-client-cert-auth"]


class SecuredQuoral(TlsCluster):
    """Uses --secret and --join. A new member's time therefore includes its admission, which etcd's does not."""

    joins = True

    def __init__(self, binary: str, directory: str) -> None:
        self.keys = keys = pathlib.Path(directory, "keys")
        subprocess.run([os.path.join(support.ROOT, "build", "release", "quoralutl"), "init", f"--dir={keys}"],
                       check=True, stdout=subprocess.DEVNULL)
        root = read_credentials(keys / "root.creds")
        for name in ("ca", "certificate", "key"):
            (keys / name).write_text(root[name])
        super().__init__(binary, directory, f"{keys}/ca", Pair(f"{keys}/certificate", f"{keys}/key"))

    def security_flags(self, server: support.Server) -> list[str]:
        return [f"--secret={self.keys}/cluster.secret"]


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


def measure_catch_up(bench, members: DistantCluster, row: str) -> None:
    """From the start of an empty learner until it has the last revision. The values cannot be compressed."""
    members.network.configure(0)
    bench.server = leader = members.leader()
    keys = (QUICK_STORE_BYTES if bench.options.quick else STORE_BYTES) // STORE_VALUE_BYTES
    bench.run_load("fill", "--keys", keys, "--value-bytes", STORE_VALUE_BYTES, *members.load_flags, seconds=300)
    bench.wait_until_idle()
    revision = members.status(leader).header.revision
    learner = members.new_server("m3")
    learner.metrics_url = "http://%s:%d" % (learner.host, *support.free_ports(1))
    learner.extra.append("--listen-metrics-urls=" + learner.metrics_url)
    members.network.configure(LONG_MS)
    members.add_learner(learner)
    with counting_elections(bench, members, row):
        began = time.monotonic()
        learner.start(wait=False)
        while not has_revision(learner, revision):
            if time.monotonic() > began + CATCH_UP_S_MAX:
                raise Broken(f"the new member has not caught up after {CATCH_UP_S_MAX} s")
            time.sleep(0.05)
        bench.record(row, s=time.monotonic() - began)


@contextlib.contextmanager
def running(bench, kind: type[DistantCluster], parent: str | None = None) -> Iterator[DistantCluster]:
    with resources.scope():
        directory = tempfile.mkdtemp(prefix="network-", dir=parent or bench.scratch)
        resources.defer(shutil.rmtree, directory, ignore_errors=True)
        members = kind(bench.binaries[bench.system], directory).start()
        bench.pids = [member.process.pid for member in members.members]
        resources.defer(setattr, bench, "pids", None)
        yield members


def why_not() -> str | None:
    """Returns the reason why this machine cannot delay packets, if there is one."""
    return netns.why_not() or (None if os.path.exists("/dev/net/tun") else "/dev/net/tun is missing")


def run(bench) -> None:
    if not bench.wanted(*ROWS, SECURED_CATCH_UP):
        return
    if reason := why_not():
        print("    %-8s network: skipped: %s" % (bench.column, reason), flush=True)
        return
    if bench.wanted(*ROWS):
        with running(bench, DistantCluster) as members:
            measure_requests(bench, members)
            measure_steady_puts(bench, members)
            if bench.wanted(CATCH_UP):
                measure_catch_up(bench, members, CATCH_UP)
    if bench.wanted(SECURED_CATCH_UP):
        with running(bench, SecuredQuoral if bench.system == "quorald" else SecuredEtcd) as members:
            measure_catch_up(bench, members, SECURED_CATCH_UP)
