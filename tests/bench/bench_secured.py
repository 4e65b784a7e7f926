"""The ./dev bench rows for a secured cluster: three members with TLS for clients and peers, and with authentication.

The client's certificate identifies a user who may access only the benchmark's prefix. Requests go to the leader unless
the row names a follower, and each picks one of a million keys at random.
"""

import contextlib
import os
import shutil
import subprocess
import tempfile

import grpc

from bench_cluster import part_cores, time_events
from bench_fanout import Broken
from bench_workloads import QUOTA_BYTES, TlsCalls, WorkloadCluster
from harness import resources, support
from harness.certificates import Pair
from harness.client import rpc
from harness.secret_cluster import SecretCluster, curve_keys

USER, PREFIX = "app", "bench/"
PUT, FORWARDED, NOTIFIED, GETS, PUTS = ROWS = ["secured: " + name for name in (
    "put @1", "put through a follower @1", "put to a subscriber on a follower", "get @256", "put @256")]
GOALS = {(PUTS, "rate"): (">=", 4.0), (GETS, "rate"): (">=", 6.0)}


class QuoralCluster(SecretCluster):
    """Uses --join and --secret, as docs/guides/production.md does."""

    def __init__(self, bench, directory, join=True, **keywords):
        super().__init__(bench.binaries["quorald"], directory, timing=[], join=join,
                         extra=["--quota-backend-bytes=%d" % QUOTA_BYTES], **keywords)

    def init(self):
        self.programs = os.path.join(support.ROOT, "build", "release")  # --baseline may have no tools beside it
        super().init()

    def add_user(self):
        """Returns the path of the CA certificate, and the user's Pair."""
        exported = os.path.join(self.directory, USER)
        self.administer("credentials", "export", self.create(USER, "--readwrite", PREFIX), exported)
        return exported + "/ca.crt", Pair(exported + "/client.crt", exported + "/client.key")

    def subscriber_flags(self, member):
        """Returns the load generator's flags for the user's ZeroMQ subscribers on this member."""
        (_, secret_key), server_key = curve_keys(self.credentials(USER))
        return ["--subscribe", member.publish.removeprefix("tcp://"),
                "--curve-keys", b",".join((secret_key, server_key)).decode()]


class EtcdCluster(WorkloadCluster):
    """Authenticates clients by the common name of their certificate, and has a port that serves only gRPC."""

    def __init__(self, bench, directory, size=3):
        super().__init__(bench, directory, extra=[], size=size)
        self.client_pair = self.authority.issue("root")

    def add_user(self):
        """Enables authentication. Returns the path of the CA certificate, and the user's Pair."""
        etcdctl = [support.reference()[2], "--endpoints", self.leader().url, "--cacert", self.authority.cert,
                   "--cert", self.client_pair.cert, "--key", self.client_pair.key]
        commands = [command for name in ("root", USER) for command in (
            f"user add {name} --no-password", f"role add {name}", f"user grant-role {name} {name}")]
        for command in (*commands, f"role grant-permission {USER} readwrite {PREFIX} --prefix", "auth enable"):
            subprocess.run(etcdctl + command.split(), check=True, stdout=subprocess.DEVNULL)
        return self.authority.cert, self.authority.issue(USER)

    @staticmethod
    def subscriber_flags(member):
        return ["--watch-at", member.target]


def check_permissions(member, ca, pair):
    """Raises Broken unless the member denies the user a key outside the prefix."""
    with contextlib.closing(TlsCalls(member.target, ca, pair)) as calls:
        request = rpc.PutRequest(key=b"forbidden").SerializeToString()
        code = calls.unary("etcdserverpb.KV/Put").future(request, timeout=support.PATIENCE_S).code()
    if code != grpc.StatusCode.PERMISSION_DENIED:
        raise Broken("a put outside the user's prefix returned " + code.name)


def run(bench):
    if not bench.wanted(*ROWS):
        return
    with resources.scope():
        directory = tempfile.mkdtemp(prefix="secured-", dir=bench.scratch)
        resources.defer(shutil.rmtree, directory, ignore_errors=True)
        members = (QuoralCluster if bench.system == "quorald" else EtcdCluster)(bench, directory)
        if bench.options.own_cores:
            resources.defer(os.sched_setaffinity, 0, os.sched_getaffinity(0))
            part_cores(members.members)
        bench.server = members.start().leader()
        bench.pids = [member.process.pid for member in members.members]
        resources.defer(setattr, bench, "pids", None)
        ca, pair = members.add_user()
        check_permissions(bench.server, ca, pair)
        tls = ["--cacert", ca, "--cert", pair.cert, "--key", pair.key]
        flags = ["--keys", bench.options.keys, *tls]
        bench.preload(*flags)
        bench.warm_up(*flags)
        bench.server = members.leader()
        follower = next(member for member in members.members if member is not bench.server)
        bench.requests_row(PUT, "put", 1, *flags)
        bench.requests_row(FORWARDED, "put", 1, *flags, "--endpoint", follower.target)
        time_events(bench, NOTIFIED, *tls, *members.subscriber_flags(follower))
        bench.requests_row(GETS, "get", 256, *flags)
        bench.requests_row(PUTS, "put", 256, *flags)  # last, because they leave background work behind
