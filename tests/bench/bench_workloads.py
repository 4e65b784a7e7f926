"""The cluster that the ./dev bench rows of real workloads share (docs/BENCHMARKS.md).

It has three members, which require TLS and certificates from clients and peers, as a Kubernetes control plane does.
"""

import contextlib
import json
import os
import shutil
import subprocess
import threading

import grpc

from bench_fanout import Broken
from harness import cluster, resources, support
from harness.certificates import Authority
from harness.tls_server import LOCAL, pair_flags, peer_flags

COMPACTION_INTERVAL_S = 3  # the Kubernetes API server's is 5 minutes, which is longer than any row
QUOTA_BYTES = 8 << 30


def separate_http_flag():
    """etcd recommends this flag. Without it, gRPC over TLS goes through Go's much slower HTTP/2 server."""
    return "--listen-client-http-urls=https://127.0.0.1:%d" % support.free_ports(1)[0]


class TlsCalls(support.Calls):
    """gRPC calls with a client certificate."""

    def __init__(self, target, ca, pair):
        def read(path):
            with open(path, "rb") as file:
                return file.read()

        super().__init__(target)
        self.tls = grpc.ssl_channel_credentials(read(ca), read(pair.key), read(pair.cert))

    def connect(self):
        return grpc.secure_channel(self.target, self.tls, self.OPTIONS)


class Compactor(threading.Thread):
    """Compacts as the Kubernetes API server does: at each interval, to the revision of one interval earlier."""

    def __init__(self, members, interval_s):
        super().__init__(daemon=True)
        self.members, self.interval_s = members, interval_s
        self.stopping = threading.Event()
        self.compactions = 0
        self.error = None

    def run(self):
        members = self.members
        compacted = 0
        try:
            previous = members.revision()
            while not self.stopping.wait(self.interval_s):
                current = members.revision()
                if previous > compacted:
                    members.call(members.members[0], "KV/Compact", members.rpc.CompactionRequest(revision=previous))
                    compacted = previous
                    self.compactions += 1
                previous = current
        except grpc.RpcError as error:
            self.error = error

    def stop(self):
        self.stopping.set()
        self.join()


class WorkloadCluster(cluster.Cluster):
    """Three members of the system that `bench` is measuring, with default timeouts."""

    def __init__(self, bench, directory, extra, size=3):
        self.bench = bench
        self.authority = Authority(directory, "ca")
        self.member_pair = self.authority.issue("member", LOCAL)
        self.client_pair = self.authority.issue("client")
        self.compactor = None
        flags = [*pair_flags(self.member_pair), "--trusted-ca-file=" + self.authority.cert, "--client-cert-auth",
                 *peer_flags(self.member_pair, self.authority.cert), "--peer-client-cert-auth",
                 "--quota-backend-bytes=%d" % QUOTA_BYTES, *extra]
        super().__init__(bench.binaries[bench.system], directory, size, timing=[], extra=flags)

    def new_server(self, name):
        server = super().new_server(name)
        server.url_scheme = "https"
        server.extra.append(separate_http_flag())
        return server

    def call(self, member, method, request, timeout=cluster.STEP_S):
        if member.target not in self.channels:
            self.channels[member.target] = TlsCalls(member.target, self.authority.cert, self.client_pair)
        return super().call(member, method, request, timeout)

    def revision(self):
        response = self.call(self.members[0], "KV/Range", self.rpc.RangeRequest(key=b"compact_rev_key"))
        return self.rpc.RangeResponse.FromString(response).header.revision

    def load_flags(self, through=None):
        """The flags with which tests/bench/load spreads its connections over these members, by default all three."""
        return ["--endpoint", ",".join(member.target for member in through or self.members),
                "--cacert", self.authority.cert, "--cert", self.client_pair.cert, "--key", self.client_pair.key]

    def run_load(self, mode, *arguments, through=None, seconds=None):
        """Runs tests/bench/load and returns its result. Raises Broken if the load or a compaction has failed."""
        command = [self.bench.load, "--mode", mode, *self.load_flags(through),
                   "--seconds", "%g" % (seconds or self.bench.options.seconds), *map(str, arguments)]
        ended = subprocess.run(command, capture_output=True, text=True, check=False)
        if ended.returncode != 0:
            raise Broken(ended.stderr.strip() or "load exited with %d" % ended.returncode)
        self.check_compactor()
        return json.loads(ended.stdout)

    def check_compactor(self):
        if self.compactor and self.compactor.error:
            raise Broken("compaction failed: %s" % self.compactor.error.details())


@contextlib.contextmanager
def workload_cluster(bench, name, extra=(), prepare=None, compaction_interval_s=COMPACTION_INTERVAL_S):
    """Yields a running WorkloadCluster that is being compacted, and deletes it afterward.

    `extra` has more flags for the members. `prepare` is called with the cluster before it starts. Inside the block,
    bench.row() counts the CPU time of all three members. A Broken that leaves the block is recorded under `name`.
    """
    directory = os.path.join(bench.scratch, "%s-%s" % (bench.system, name.replace(" ", "-")))
    os.makedirs(directory)
    with resources.scope():
        resources.defer(shutil.rmtree, directory, ignore_errors=True)
        members = WorkloadCluster(bench, directory, extra)
        if prepare:
            prepare(members)
        resources.defer(members.stop)
        members.start().leader()
        bench.pids = [member.process.pid for member in members.members]
        resources.defer(setattr, bench, "pids", None)
        members.compactor = Compactor(members, compaction_interval_s)
        members.compactor.start()
        resources.defer(members.compactor.stop)
        try:
            yield members
            members.check_compactor()
        except Broken as error:
            bench.broken(name, error)
