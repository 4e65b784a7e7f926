"""The ./dev bench rows in which a modest client runs beside a careless one (docs/BENCHMARKS.md).

Both clients use the same protocol and member, so they share one gateway. etcd is measured over gRPC only.
"""

import collections
import contextlib
import json
import os
import re
import shutil
import subprocess
import threading
import time

import grpc

from bench_fanout import Broken
from harness import cluster, native_cluster, protocols
from harness.client import prefix_end, rpc

LARGE_KEYS, LARGE_BYTES = 40000, 2000
SMALL_KEYS = 500000
PERIOD_S = 0.01  # of the modest client's requests
LEASE_TTL_S = 2
JSON_STREAMS = 250  # the most that one HTTP/2 connection may have
FLAGS = ["--quota-backend-bytes=%d" % (32 << 30)]

Load = collections.namedtuple("Load", "method request inflight response_bytes_min")
LIST = rpc.RangeRequest(key=b"large/", range_end=prefix_end("large/"))
PUT_AND_LIST = rpc.TxnRequest(success=[rpc.RequestOp(request_put=rpc.PutRequest(key=b"careless/txn", value=b"v")),
                                       rpc.RequestOp(request_range=LIST)])
NOTHING, DELETE = "nothing", "one delete of 500,000 keys"
LOADS = {
    NOTHING: None,
    "16 lists of 80 MB": Load("KV/Range", LIST, 16, LARGE_KEYS * LARGE_BYTES),
    "4 transactions with a list": Load("KV/Txn", PUT_AND_LIST, 4, LARGE_KEYS * LARGE_BYTES),
    DELETE: Load("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"bench/", range_end=prefix_end("bench/")), 1, 1),
    "4,000 puts of 4 KB": Load("KV/Put", rpc.PutRequest(key=b"careless/####", value=os.urandom(4000)), 4000, 1),
    "64 puts of 1 MiB": Load("KV/Put", rpc.PutRequest(key=b"careless/####", value=os.urandom(1 << 20)), 64, 1),
}
# The name of each setup: its protocol, and the number of members. With three, the clients use a follower.
SETUPS = {"gRPC": ("gRPC", 1), "JSON": ("JSON", 1), "ZeroMQ": ("ZeroMQ", 1), "follower": ("gRPC", 3)}
ROW = "noisy, %s: %s"

PUT_P99, GET_P99, KEEPALIVE = "put p99 ms", "get p99 ms", "slowest keepalive ms"
FAILED, EXPIRED, MEMORY = "failed requests", "expired leases", "peak RssAnon MiB"
CARELESS_FAILED, CARELESS_RATE, KEPT = "careless: failed requests", "careless: /s", "careless: rate to its rate alone"
GOALS = {(ROW % (setup, name), measure): goal for setup in SETUPS for name in LOADS for measure, goal in {
    **dict.fromkeys((PUT_P99, GET_P99), ("<=", 500 if name == DELETE else 50)),
    **dict.fromkeys((FAILED, EXPIRED, CARELESS_FAILED), ("<=", 0)), MEMORY: ("<=", 256), KEPT: (">=", 0.8)}.items()}


def p99_ms(seconds):
    return 1e3 * sorted(seconds)[int(len(seconds) * 0.99)]


class ModestClient:
    """Inside a `with` block, sends a put and a get every 10 ms, and keeps a lease alive over gRPC."""

    def __init__(self, protocol, member, memory_mib):
        self.client, self.leases = protocols.CLIENTS[protocol](member), protocols.GrpcClient(member)
        self.memory_mib, self.peak_mib = memory_mib, 0
        self.seconds = {"KV/Put": [], "KV/Range": [], "keepalive": []}
        self.errors, self.expired = [], 0
        self.stopping = threading.Event()
        self.threads = [threading.Thread(target=target) for target in (self.send_requests, self.keep_lease)]

    def __enter__(self):
        self.client.call("KV/Range", rpc.RangeRequest(key=b"modest"))  # connects
        self.lease = rpc.LeaseGrantResponse.FromString(
            self.leases.call("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=LEASE_TTL_S))).ID
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        self.client.close()
        self.leases.close()

    def send_requests(self):
        requests = {"KV/Put": rpc.PutRequest(key=b"modest", value=b"v"), "KV/Range": rpc.RangeRequest(key=b"modest")}
        while not self.stopping.wait(PERIOD_S):
            for method, request in requests.items():
                start = time.monotonic()
                try:
                    self.client.call(method, request)
                except Exception as error:  # each protocol has its own exceptions
                    self.errors.append(error)
                self.seconds[method].append(time.monotonic() - start)

    def keep_lease(self):
        keep_alive = self.leases.channel.stream_stream("/etcdserverpb.Lease/LeaseKeepAlive")
        request = rpc.LeaseKeepAliveRequest(ID=self.lease).SerializeToString()
        while not self.expired and not self.stopping.wait(5 * PERIOD_S):
            self.peak_mib = max(self.peak_mib, self.memory_mib())
            start = time.monotonic()
            try:
                response, = keep_alive(iter([request]), timeout=protocols.TIMEOUT_S)
                self.expired += rpc.LeaseKeepAliveResponse.FromString(response).TTL <= 0
            except grpc.RpcError as error:
                self.errors.append(error)
            self.seconds["keepalive"].append(time.monotonic() - start)

    def results(self):
        return {PUT_P99: p99_ms(self.seconds["KV/Put"]), GET_P99: p99_ms(self.seconds["KV/Range"]),
                KEEPALIVE: 1e3 * max(self.seconds["keepalive"]), FAILED: len(self.errors), EXPIRED: self.expired,
                MEMORY: self.peak_mib}


class NoisyRows:
    """The rows of this file. `bench` is the bench.Bench that records them."""

    def __init__(self, bench):
        self.bench = bench

    def run(self):
        for setup, (protocol, size) in SETUPS.items():
            names = [name for name in LOADS if self.bench.wanted(ROW % (setup, name))]
            if names and (self.bench.system == "quorald" or protocol == "gRPC"):
                with self.filled_members(size) as members:
                    for name in names:
                        self.row(ROW % (setup, name), name, protocol, members)

    @contextlib.contextmanager
    def filled_members(self, size):
        """Starts and fills the members, and makes the one that the clients use the benchmark's server."""
        bench = self.bench
        directory = os.path.join(bench.scratch, "noisy")
        os.makedirs(directory)
        kind = native_cluster.NativeCluster if bench.system == "quorald" else cluster.Cluster
        members = kind(bench.binaries[bench.system], directory, size=size, timing=[], extra=FLAGS)
        try:
            leader = bench.server = members.start().leader()
            bench.pids = [member.process.pid for member in members.members]
            bench.run_load("fill", "--keys", SMALL_KEYS, "--value-bytes", 16, "--inflight", 512, seconds=900)
            for first in range(0, LARGE_KEYS, 100):
                puts = [rpc.PutRequest(key=b"large/%06d" % i, value=os.urandom(LARGE_BYTES))
                        for i in range(first, first + 100)]
                members.call(leader, "KV/Txn", rpc.TxnRequest(success=[rpc.RequestOp(request_put=p) for p in puts]))
            bench.server = next((member for member in members.members if member is not leader), leader)
            yield members.members
        finally:
            bench.server = bench.pids = None
            members.stop()
            shutil.rmtree(directory, ignore_errors=True)

    def row(self, row, name, protocol, members):
        bench, load, careless = self.bench, LOADS[name], {}
        flood = self.flood_json if protocol == "JSON" else self.flood

        def memory_mib():
            return max(bench.memory_mib(member.process.pid)["RssAnon MiB"] for member in members)

        try:
            bench.wait_until_idle(bench.options.settle)
            alone = flood(protocol, load, bench.options.seconds) if load and name != DELETE else None
            bench.wait_until_idle(bench.options.settle)
            with ModestClient(protocol, bench.server, memory_mib) as modest:
                if load:
                    rate, failed = flood(protocol, load, bench.options.seconds if alone else 0)
                    careless = {CARELESS_FAILED: failed, CARELESS_RATE: rate}
                else:
                    time.sleep(bench.options.seconds)
        except Broken as error:
            bench.broken(row, error)
            return
        if alone and alone[0]:
            careless[KEPT] = careless[CARELESS_RATE] / alone[0]
        if modest.errors:
            print("    the modest client's first error: %s" % " ".join(str(modest.errors[0]).split())[:200])
        bench.record(row, **modest.results(), **careless)

    def request_file(self, body):
        path = os.path.join(self.bench.scratch, "careless-request")
        with open(path, "wb") as file:
            file.write(body)
        return path

    def flood(self, protocol, load, seconds):
        """Returns the successful requests per second and the number of failed ones. 0 seconds means one request."""
        server = self.bench.server
        ended = subprocess.run(
            [os.path.join(os.path.dirname(self.bench.load), "flood_load"), protocol.lower(),
             server.target if protocol == "gRPC" else server.native, "etcdserverpb." + load.method,
             self.request_file(load.request.SerializeToString()), str(load.inflight), str(load.response_bytes_min),
             str(seconds)], stdout=subprocess.PIPE, text=True, check=False)
        if ended.returncode != 0:
            raise Broken("flood_load ended with %d" % ended.returncode)
        got = json.loads(ended.stdout)
        return got["succeeded"] / got["seconds"], got["failed"]

    def flood_json(self, _, load, seconds):
        """Like flood(). h2load abandons its open requests at the end, so large responses count by bytes received."""
        streams = min(load.inflight, JSON_STREAMS)
        path = protocols.JSON_PATHS[load.method]
        out = subprocess.run(
            ["h2load", *(("-D", str(seconds)) if seconds else ("-n", "1")), "-c", str(load.inflight // streams),
             "-m", str(streams), "-d", self.request_file(protocols.to_json(load.request)),
             "-H", "content-type: application/json", self.bench.server.url + path],
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False).stdout
        got = re.search(r"([0-9.]+) req/s.*requests: .* (\d+) failed.*\((\d+)\) data", out, re.DOTALL)
        if not got:
            raise Broken("h2load: " + out.strip()[-300:])
        if load.response_bytes_min == 1:
            return float(got[1]), int(got[2])
        with contextlib.closing(protocols.JsonClient(self.bench.server)) as client:
            return int(got[3]) / len(client.call(load.method, load.request)) / seconds, int(got[2])
