"""The ./dev bench rows for the CPU time of each of quorald's threads, with one and with four gateways, over TLS.

A thread cannot use more than one core, so the busiest one bounds the rate on a larger machine. That estimate assumes
that batches stay as large as they are here, and that the disk, the network and the memory keep up.
"""

import collections
import json
import os
import re
import struct
import subprocess

from bench_fanout import Broken
from harness import support
from harness.certificates import Authority
from harness.tls_server import LOCAL, TlsServer, client_flags, pair_flags

CORES, DEFAULT_GATEWAYS = 16, 8  # of the machine that the estimate is for
KEYS, KEYS_PER_TXN = 1000, 125
WORK = {"put": ("Put", 16), "get": ("Range", 16), "range 1000": ("Range", 1)}  # the method, and calls per connection
GATEWAYS = (1, 4)
ESTIMATE = "estimate /s on %d cores" % CORES


def row_name(work, gateways):
    return "threads: %s, %d gateway%s" % (work, gateways, "s" * (gateways > 1))


def thread_times_us(pid):
    """The CPU time by thread name. Threads that share a name are added up."""
    times = collections.Counter()
    for task in os.scandir("/proc/%d/task" % pid):
        try:
            with open(task.path + "/comm", encoding="ascii") as name, \
                    open(task.path + "/schedstat", encoding="ascii") as stat:
                times[name.read().strip()] += int(stat.read().split()[0]) / 1000
        except (FileNotFoundError, ProcessLookupError):  # the thread has ended
            pass
    return times


def ceiling(per_request_us, gateways):
    """Requests per second if each thread had a core. Several gateways stand for the default number on that machine."""
    in_gateways = sum(us for name, us in per_request_us.items() if name.startswith("grpc_gateway"))
    others = [us for name, us in per_request_us.items() if not name.startswith("grpc_gateway")]
    busiest = max(in_gateways / (DEFAULT_GATEWAYS if gateways > 1 else 1), *others)
    return 1e6 / max(busiest, sum(per_request_us.values()) / CORES)


class ThreadRows:
    """`bench` is the bench.Bench that records the rows. They do not exist for etcd."""

    def __init__(self, bench):
        self.bench = bench
        self.authority = None
        self.bodies = {"put": bench.bodies["Put"], "get": bench.bodies["Range"],
                       "range 1000": os.path.join(bench.scratch, "Range1000")}

    def run(self):
        bench = self.bench
        if bench.system != "quorald" or not bench.wanted(*(row_name(work, n) for work in WORK for n in GATEWAYS)):
            return
        directory = os.path.join(bench.scratch, "threads-certificates")
        os.makedirs(directory, exist_ok=True)
        self.authority = Authority(directory, "ca")
        flags = pair_flags(self.authority.issue("server", LOCAL))
        with open(self.bodies["range 1000"], "wb") as body:
            message = b"\x0a\x05list/\x12\x05list0"
            body.write(b"\0" + struct.pack(">I", len(message)) + message)
        for gateways in GATEWAYS:
            bench.server = TlsServer(bench.binaries["quorald"], os.path.join(bench.scratch, "threads"),
                                     flags + ["--gateways=%d" % gateways])
            bench.server.start()
            self.fill()
            for work in ("get", "range 1000", "put"):
                bench.row(row_name(work, gateways), lambda: self.measure(work, gateways))
            bench.drop()

    def ctl(self, *words, stdin=""):
        command = [os.path.join(support.ROOT, "build", "release", "quoralctl"), "--endpoints", self.bench.server.url]
        return subprocess.run([*command, *client_flags(self.authority), *words], input=stdin, stdout=subprocess.PIPE,
                              text=True, check=True).stdout

    def fill(self):
        value = "v" * self.bench.options.value_bytes
        self.ctl("put", "bench/one", value)
        for first in range(0, KEYS, KEYS_PER_TXN):
            puts = "".join("put list/%04d %s\n" % (key, value) for key in range(first, first + KEYS_PER_TXN))
            self.ctl("txn", "--interactive=false", stdin="\n" + puts + "\n\n")

    def revision(self):
        return json.loads(self.ctl("get", "bench/one", "-w", "json"))["header"]["revision"]

    def measure(self, work, gateways):
        bench = self.bench
        method, calls = WORK[work]
        revision, before = self.revision(), thread_times_us(bench.pid)
        out = subprocess.run(["h2load", "--npn-list=h2", "-D", "%d" % bench.options.seconds, "-c", "16", "-m",
                              str(calls), "-d", self.bodies[work], "-H", "content-type: application/grpc", "-H",
                              "te: trailers", bench.server.url + "/etcdserverpb.KV/" + method],
                             stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False).stdout
        used = thread_times_us(bench.pid) - before
        counts = re.search(r"(\d+) succeeded, 0 failed, 0 errored.*\((\d+)\) data", out, re.S)
        if not counts or counts[1] == "0":
            raise Broken("h2load: " + out.strip()[-300:])
        requests, data_bytes = int(counts[1]), int(counts[2])
        # h2load does not see gRPC's status, so the revision and the size of the responses must show the work.
        values_per_response = {"put": 0, "get": 1, "range 1000": KEYS}[work]
        if data_bytes < requests * values_per_response * bench.options.value_bytes or \
                (work == "put" and self.revision() < revision + requests):
            raise Broken("requests have failed")
        per_request = {name: us / requests for name, us in used.most_common()}
        shown = {name + " us": us for name, us in per_request.items() if us >= sum(per_request.values()) / 100}
        return requests, {"rate": requests / int(bench.options.seconds), **shown,
                          ESTIMATE: ceiling(per_request, gateways)}
