"""The rows of ./dev bench for the JSON gateway: one key, as in the rows over gRPC, by programs that speak HTTP/1.1.

wrk makes the load, since h2load takes longer for such a request than quorald does for the answer: on two cores its
rows would tell how fast h2load is.
"""

import base64
import json
import os
import re
import subprocess

from bench_fanout import Broken

NAME = "JSON: "
ROWS = {NAME + "%s one key @%d" % (what, n): (path, n)
        for n in (1, 256) for what, path in (("put", "put"), ("get", "range"))}
GOALS = {
    (NAME + "put one key @256", "rate"): (">=", 5.0),
    (NAME + "put one key @256", "cpu"): ("<=", 1 / 5),
    (NAME + "get one key @256", "rate"): (">=", 5.0),
    (NAME + "get one key @256", "cpu"): ("<=", 1 / 8),
}
THREADS = 2  # one would be as busy as quorald's
REQUEST = """wrk.method = "POST"
wrk.headers["Content-Type"] = "application/json"
wrk.body = %s
"""


class JsonRows:
    """The group of rows; `bench` is bench.Bench, whose recording it uses."""

    def __init__(self, bench):
        self.bench = bench

    def script(self, path):
        """The file with the request, as wrk wants it."""
        request = {"key": base64.b64encode(b"bench/one").decode()}
        if path == "put":
            request["value"] = base64.b64encode(os.urandom(self.bench.options.value_bytes)).decode()
        name = os.path.join(self.bench.scratch, "json-%s.lua" % path)
        with open(name, "w", encoding="utf-8") as file:
            file.write(REQUEST % json.dumps(json.dumps(request)))
        return name

    def run(self):
        bench = self.bench
        if not bench.wanted(*ROWS):
            return
        bench.start(bench.system, "json")
        self.load("put", 1, 1)
        for row, (path, connections) in ROWS.items():
            bench.row(row, lambda path=path, connections=connections: self.load(path, connections,
                                                                                bench.options.seconds))
        bench.drop()

    def load(self, path, connections, seconds):
        """(requests, values); every status counts."""
        out = subprocess.run(
            ["wrk", "-t", str(min(THREADS, connections)), "-c", str(connections), "-d", "%ds" % seconds,
             "-s", self.script(path), "%s/v3/kv/%s" % (self.bench.server.url, path)],
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False).stdout
        rate = re.search(r"Requests/sec: +([0-9.]+)", out)
        requests = re.search(r"(\d+) requests in", out)
        mean = re.search(r"Latency +([0-9.]+)(us|ms|s) ", out)
        is_fine = "Non-2xx" not in out and "Socket errors" not in out
        if not rate or not requests or not mean or not is_fine or int(requests[1]) == 0:
            raise Broken("wrk: " + out.strip()[-300:])
        mean_ms = float(mean[1]) * {"us": 1e-3, "ms": 1, "s": 1e3}[mean[2]]
        return int(requests[1]), {"rate": float(rate[1]), "mean ms": mean_ms}
