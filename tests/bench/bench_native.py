"""The ./dev bench rows that compare quorald's interfaces: gRPC, the ZeroMQ protocol over DEALER sockets, and libquoral.

All interfaces use the same single member. They are measured back to back for each row, so that machine load affects
them equally. The CURVE rows need a separate server.
"""

import json
import os
import subprocess
import tempfile

from harness import support
from bench_fanout import Broken

ROW = "%s one key @%d, %s"
GRPC, DEALER, LIBRARY = "gRPC", "native", "libquoral"
CURVE = "CURVE "
INFLIGHT = (1, 64, 256)
CONNECTIONS = 4  # DEALER sockets; only one is used when one call is in flight
KEYS = 1         # as in the h2load rows

# Ratios to gRPC. A libzmq client is woken twice per response, and h2load only once.
RATE, CPU = "rate to gRPC's", "CPU to gRPC's"
GOALS = {(ROW % (what, n, way), measure): goal
         for what in ("put", "get") for n in INFLIGHT for way in (DEALER, LIBRARY)
         for measure, goal in ((RATE, (">=", 1.0 if n > 1 else 0.8)), (CPU, ("<=", 1.0)))}


class NativeRows:
    """The interface comparison rows. `bench` is the bench.Bench that records them and runs h2load."""

    def __init__(self, bench):
        self.bench = bench
        self.endpoint = None
        self.credentials = ""

    def run(self):
        if self.bench.system != "quorald":
            return
        self.credentials = ""  # with --baseline, this runs twice
        if self.wanted(GRPC, DEALER, LIBRARY):
            self.rows("ways", [])
        if self.wanted(CURVE + DEALER, CURVE + LIBRARY):
            keys = os.path.join(tempfile.mkdtemp(dir=self.bench.scratch), "curve-certificates")
            subprocess.run([os.path.join(os.path.dirname(self.bench.binaries["quorald"]), "quoralutl"), "certificates",
                            "member", "--clients=bench", "--dir=" + keys], check=True, stdout=subprocess.DEVNULL)
            self.credentials = os.path.join(keys, "bench")
            self.rows("curve", ["--native-curve-secret-key=%s/member/native_secret" % keys,
                                "--native-curve-allowed-keys=%s/member/native-clients.keys" % keys])

    def wanted(self, *ways):
        return self.bench.wanted(*(ROW % (what, n, way) for what in ("put", "get") for n in INFLIGHT for way in ways))

    def rows(self, name, flags):
        port, = support.free_ports(1)
        self.endpoint = "tcp://127.0.0.1:%d" % port
        self.bench.start("quorald", name, ["--listen-native-urls=" + self.endpoint, *flags])
        for inflight in INFLIGHT:
            for what, method in (("put", "Put"), ("get", "Range")):
                self.ways(what, method, inflight)
        self.bench.drop()

    def ways(self, what, method, inflight):
        """Measures each interface. gRPC's rate sets the others' request count, so that all runs take about as long."""
        seconds = self.bench.options.seconds
        grpc = self.measure(lambda: self.bench.h2load(method, inflight, seconds)[:2])
        self.bench.record(ROW % (what, inflight, GRPC), **grpc)
        requests = max(1000, int(grpc["rate"] * seconds))
        connections = 1 if inflight == 1 else CONNECTIONS
        for way, program, arguments in (
                (DEALER, "native_load", (what, self.endpoint, inflight, requests, connections, KEYS)),
                (LIBRARY, "client_load", (what, "callbacks", self.endpoint, inflight, requests, KEYS))):
            row = ROW % (what, inflight, CURVE + way if self.credentials else way)
            if not self.bench.wanted(row):
                continue
            try:
                got = self.measure(lambda: self.load(program, arguments))  # pylint: disable=cell-var-from-loop
            except Broken as error:
                self.bench.broken(row, error)
                continue
            ratios = {RATE: got["rate"] / grpc["rate"], CPU: got["cpu"] / grpc["cpu"]}
            self.bench.record(row, **got, **ratios)

    def measure(self, action):
        before = self.bench.cpu_seconds()
        requests, rate = action()
        return {"rate": rate, "cpu": (self.bench.cpu_seconds() - before) / requests * 100000}

    def load(self, program, arguments):
        """Runs a load generator, and returns the number of completed requests and the rate per second."""
        path = os.path.join(os.path.dirname(self.bench.load), program)
        ended = subprocess.run([path] + [str(a) for a in arguments], stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                               text=True, check=False, env=dict(os.environ, QUORAL_CREDENTIALS=self.credentials))
        if ended.returncode != 0:
            raise Broken(ended.stderr.strip() or "%s ended with %d" % (program, ended.returncode))
        got = json.loads(ended.stdout)
        return got["requests"], got["per_second"]
