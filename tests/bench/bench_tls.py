"""The ./dev bench rows for TLS clients, on quorald and then on the reference etcd: the same workloads as without TLS,
the memory per idle connection, and the handshake rate.

Certificates use P-256. Every connection performs a full handshake with X25519 key exchange.
"""

import json
import os
import subprocess
import time

from harness import support
from bench_fanout import Broken
from bench_workloads import separate_http_flag
from harness.certificates import Authority
from harness.tls_server import LOCAL, TlsServer, client_flags, pair_flags

NAME = "TLS: "
IDLE = NAME + "memory of an idle connection"
NEW = NAME + "new connections"
CERTIFIED = NEW + ", with a certificate"
IDLE_FEW, IDLE_COUNT = 50, 1000
INFLIGHT = 16  # concurrent handshakes

GOALS = {  # as without TLS
    (NAME + "put one key @256", "rate"): (">=", 3.5),
    (NAME + "put one key @256", "cpu"): ("<=", 1 / 4),
    (NAME + "get one key @256", "rate"): (">=", 4.0),
    (NAME + "get one key @256", "cpu"): ("<=", 1 / 6),
}


class TlsRows:
    """The TLS rows. `bench` is the bench.Bench that records them and generates the load."""

    LOAD = [NAME + "%s one key @%d" % (what, n) for n in (1, 64, 256) for what in ("put", "get")]

    def __init__(self, bench):
        self.bench = bench
        self.program = os.path.join(support.ROOT, "build", "release", "tests", "bench", "tls_load")
        self.authority = self.server_pair = self.client_pair = None

    def run(self):
        bench = self.bench
        if not bench.wanted(*self.LOAD, IDLE, NEW, CERTIFIED):
            return
        directory = os.path.join(bench.scratch, bench.system + "-certificates")
        os.makedirs(directory, exist_ok=True)
        self.authority = Authority(directory, "ca")
        self.server_pair = self.authority.issue("server", LOCAL)
        self.client_pair = self.authority.issue("client")
        if bench.wanted(IDLE):
            self.start("tls-idle")
            self.idle()
            bench.drop()
        if bench.wanted(*self.LOAD, NEW):
            self.start("tls")
            self.one_key()
            bench.row(NEW, self.connect)
            bench.drop()
        if bench.wanted(CERTIFIED):
            self.start("tls-certified", "--client-cert-auth", "--trusted-ca-file=" + self.authority.cert)
            bench.row(CERTIFIED, lambda: self.connect(*self.client_pair))
            bench.drop()

    def start(self, name, *extra):
        bench = self.bench
        bench.server = TlsServer(bench.binaries[bench.system], os.path.join(bench.scratch, bench.system + "-" + name),
                                 [*pair_flags(self.server_pair), separate_http_flag(), *extra])
        bench.server.start()

    def one_key(self):
        bench = self.bench
        for inflight in (1, 64, 256):
            bench.h2load_row(NAME + "put one key @%d" % inflight, "Put", inflight)
            bench.check_one_key(NAME + "put one key @%d" % inflight, flags=client_flags(self.authority))
            bench.h2load_row(NAME + "get one key @%d" % inflight, "Range", inflight)

    # ---- connections ----

    def command(self, mode, count, seconds, *pair):
        return [self.program, mode, str(self.bench.server.client_port), str(count), "%g" % seconds,
                self.authority.cert, *pair]

    def connect(self, *pair):
        ended = subprocess.run(self.command("shake", INFLIGHT, self.bench.options.seconds, *pair),
                               stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, check=False)
        if ended.returncode != 0:
            raise Broken(ended.stderr.strip())
        got = json.loads(ended.stdout)
        return got["requests"], {"rate": got["per_second"], "p50": got["p50_us"] / 1e3, "p99": got["p99_us"] / 1e3}

    def hold(self, count):
        """Opens `count` idle connections, and returns the server's memory use with them."""
        bench = self.bench
        with subprocess.Popen(self.command("hold", count, 0), stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                              text=True) as holder:
            if holder.stdout.readline() != "standing\n":
                raise Broken("tls_load has ended")
            time.sleep(bench.options.settle)
            memory = bench.memory_mib(bench.pid)
            holder.stdin.close()
        return memory["RssAnon MiB"] * 1024

    def idle(self):
        """Measures memory per idle connection. The baseline has a few connections, which excludes one-time costs."""
        try:
            few = self.hold(IDLE_FEW)
            self.bench.record(IDLE, KiB=(self.hold(IDLE_FEW + IDLE_COUNT) - few) / IDLE_COUNT)
        except Broken as error:
            self.bench.broken(IDLE, error)
