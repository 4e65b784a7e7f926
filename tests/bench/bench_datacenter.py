"""The ./dev bench rows with the delays of separate machines in one region (docs/BENCHMARKS.md). They need root.

Three secured members keep their data in memory, and emulate_syncs.c delays their syncs. On one real disk, their syncs
would wait for each other. Clients have no delay.
"""

import http.client
import os

from bench_network import SecuredEtcd, SecuredQuoral, running, why_not
from harness import netns, support
from harness.secret_cluster import curve_keys

ROUND_TRIP_MS, SYNC_US, SYNC_JITTER_PERCENT = 1, 2000, 25
PUTS_PER_S = 100  # so that each event arrives before the next put
PUT, FORWARDED, NOTIFIED = ROWS = ["datacenter: " + name for name in (
    "put @1", "put through a follower @1", "put to a subscriber on a follower")]
GOALS = {(row, "p50"): ("<=", 1.0) for row in ROWS}


class SlowSyncServer(netns.PlacedServer):
    def command(self) -> list[str]:
        emulate_syncs = os.path.join(support.ROOT, "build", "release", "tests", "bench", "emulate_syncs")
        return [emulate_syncs, str(SYNC_US), str(SYNC_JITTER_PERCENT), *super().command()]


class Quoral(SecuredQuoral):
    server_type = SlowSyncServer

    def new_server(self, name: str) -> support.Server:
        return super().new_server(name).enable_zeromq()

    def subscriber_flags(self, member: support.Server) -> list[str]:
        (_, secret_key), server_key = curve_keys(self.keys / "root.creds")
        return ["--subscribe", member.publish.removeprefix("tcp://"),
                "--curve-keys", b",".join((secret_key, server_key)).decode()]


class Etcd(SecuredEtcd):
    """Has a separate HTTP port, which gives etcd its faster gRPC server."""

    server_type = SlowSyncServer
    HTTP_PORT = 2381

    def security_flags(self, server: support.Server) -> list[str]:
        return [*super().security_flags(server), f"--listen-client-http-urls=https://{server.host}:{self.HTTP_PORT}"]

    def connect(self, member: support.Server) -> http.client.HTTPConnection:
        return http.client.HTTPSConnection(member.host, self.HTTP_PORT, timeout=support.PATIENCE_S, context=self.tls)

    def subscriber_flags(self, member: support.Server) -> list[str]:
        return ["--watch-at", member.target]


def run(bench) -> None:
    if not bench.wanted(*ROWS):
        return
    if reason := why_not():
        print("    %-8s datacenter: skipped: %s" % (bench.column, reason), flush=True)
        return
    with running(bench, Quoral if bench.system == "quorald" else Etcd, "/dev/shm") as members:
        bench.server, follower = members.leader(), members.follower()
        members.network.configure(ROUND_TRIP_MS)
        flags = ["--inflight", 1, "--connections", 1, *members.load_flags]
        bench.run_load("put", *flags, "--requests", 50)  # warms up
        bench.load_row(PUT, "put", *flags)
        bench.load_row(FORWARDED, "put", *flags, "--endpoint", follower.target)
        bench.load_row(NOTIFIED, "fanout", *flags, "--watchers", 1, "--streams", 1, "--rate", PUTS_PER_S,
                       *members.subscriber_flags(follower))
