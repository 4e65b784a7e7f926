"""The three-member clusters of peers.py, on loopback ports. They stop with the current scope of harness.resources."""

import abc
import argparse
import json
import os
import pathlib
import re
import socket
import statistics
import subprocess
import tempfile
from typing import Any, Optional

from bench import memory_mib, version_of
from bench_fanout import Broken
from harness import resources, support
from harness.certificates import Authority
from harness.native_cluster import NativeCluster
from harness.program import Program
from harness.secret_cluster import SecretCluster, curve_keys

RELEASE = os.path.join(support.ROOT, "build", "release")
PROGRAMS = os.path.join(support.ROOT, "build", "peers")
WORKERS = 2
JOB_TIMEOUT_S = 120  # beyond the time that a job measures

Job = dict[str, Any]  # the fields are in peer_load/main.go
Figures = dict[str, float]


def output_of(command: list[str], seconds: float, environment: Optional[dict[str, str]] = None) -> str:
    try:
        ended = subprocess.run(support.dying_with_parent(command), capture_output=True, text=True, check=False,
                               timeout=JOB_TIMEOUT_S + 3 * seconds, env=environment)
    except subprocess.TimeoutExpired as error:
        raise Broken("the load generator timed out") from error
    if ended.returncode != 0:
        raise Broken(ended.stderr.strip()[:600] or "the load generator exited with %d" % ended.returncode)
    return ended.stdout


class System(abc.ABC):
    """A running cluster."""

    name: str
    version: str
    members: list[Any]  # of support.Server

    def __init__(self, options: argparse.Namespace) -> None:
        directory = tempfile.TemporaryDirectory(prefix="peers-", dir=os.path.abspath(options.dir))
        resources.defer(directory.cleanup)
        self.directory = directory.name
        self.defaults: Job = {"System": self.name, "Keys": options.keys, "Subscribers": options.subscribers,
                              "Seconds": options.seconds}

    @abc.abstractmethod
    def leader(self) -> Any:
        """Returns None until all members serve."""

    def wait_ready(self) -> None:
        """Starts the members that do not run, and moves the leader to the front."""
        for member in self.members:
            if not member.alive():
                member.stop()
                member.start(wait=False)
        leader = support.wait_until(self.name + " has a leader", self.leader, JOB_TIMEOUT_S, interval=0.2)
        self.members.sort(key=lambda member: member is not leader)

    def command(self, job: Job) -> list[str]:
        members = [{"Name": member.label, "Address": member.target, "Publish": getattr(member, "publish", ""),
                    "Pid": member.process.pid} for member in self.members]
        return [os.path.join(PROGRAMS, "peer_load"), json.dumps({**self.defaults, "Members": members, **job})]

    def run(self, job: Job) -> Figures:
        if job["Work"] == "memory":
            return {"MiB": statistics.mean(memory_mib(member.process.pid)["RssAnon MiB"] for member in self.members)}
        return dict(json.loads(output_of(self.command(job), (self.defaults | job)["Seconds"])))


class ReleaseToolsCluster(SecretCluster):
    def init(self) -> None:
        self.programs = RELEASE  # a baseline may have no tools beside it
        super().init()


class Quoral(System):
    name = "quoral"

    def __init__(self, options: argparse.Namespace, is_secured: bool, binary: str) -> None:
        super().__init__(options)
        make = ReleaseToolsCluster if is_secured else NativeCluster
        self.cluster = make(binary, self.directory, timing=[], join=True).start()
        self.members, self.version = list(self.cluster.members), version_of(binary)
        self.environment = os.environ | self.cluster.environment("app")
        if is_secured:
            prefixes = ("--readwrite=/%s/" % space for space in ("data", "live", "lossy"))
            credentials = self.cluster.create("app", *prefixes, "--serve=echo", "--call=echo")
            tls = os.path.join(self.directory, "tls")
            self.cluster.administer("credentials", "export", credentials, tls)
            pair, server_key = curve_keys(credentials)
            self.defaults.update(CA=tls + "/ca.crt", Cert=tls + "/client.crt", Key=tls + "/client.key",
                                 Curve=[key.decode() for key in (server_key, *pair)])

    def leader(self) -> Any:
        for member in self.members:
            member.wait_ready(support.PATIENCE_S)
        return self.cluster.leader()

    def count_workers(self) -> int:
        rpc = self.cluster.rpc
        request = rpc.RangeRequest(key=b"/services/echo/", range_end=b"/services/echo0")
        found = rpc.RangeResponse.FromString(self.cluster.call(self.members[0], "KV/Range", request))
        return sum(b'"address"' in kv.value for kv in found.kvs)

    def run(self, job: Job) -> Figures:
        if job["Work"] != "call":
            return super().run(job)
        load, seconds = os.path.join(RELEASE, "tests", "bench", "pool_load"), self.defaults["Seconds"]
        for _ in range(WORKERS - self.count_workers()):  # they stay, because stopping them would take a drain
            support.spawn([load, "serve", self.cluster.native], env=self.environment)
        support.wait_until("the workers are registered", lambda: self.count_workers() == WORKERS)
        command = [load, "pool", self.cluster.native, str(job["InFlight"]), "256", str(seconds)]
        return {"rate": float(output_of(command, seconds, self.environment).split()[0])}


class PeerServer(support.Server):
    """A member of NATS or ZooKeeper, which gets none of etcd's flags."""

    def command(self) -> list[str]:
        return [self.binary, *self.extra]


class Peer(System):
    """A secured peer has mutual TLS, with one certificate for all members and clients."""

    def __init__(self, options: argparse.Namespace, is_secured: bool, binary: str) -> None:
        super().__init__(options)
        self.members = [PeerServer(binary, os.path.join(self.directory, label), label=label) for label in "123"]
        if is_secured:
            authority = Authority(self.directory, "ca")
            pair = authority.issue("app", "DNS:localhost,IP:127.0.0.1")
            self.defaults.update(CA=authority.cert, Cert=pair.cert, Key=pair.key)

    def write(self, name: str, text: str) -> str:
        path = pathlib.Path(self.directory, name)
        path.parent.mkdir(exist_ok=True)
        path.write_text(text, encoding="utf-8")
        return str(path)


class Nats(Peer):
    name = "nats"

    def __init__(self, options: argparse.Namespace, is_secured: bool, **jetstream: str) -> None:
        super().__init__(options, is_secured, os.path.join(PROGRAMS, "nats-server"))
        self.version = version_of(self.members[0].binary)
        tls: dict[str, Any] = {}
        if is_secured:
            tls["tls"] = {"ca_file": self.defaults["CA"], "cert_file": self.defaults["Cert"],
                          "key_file": self.defaults["Key"], "verify": True, "timeout": 30}
        routes = ["nats://%s:%d" % (member.host, member.peer_port) for member in self.members]
        for member, route in zip(self.members, routes):
            settings = {"server_name": member.label, "listen": member.target, **tls,
                        "jetstream": {"store_dir": member.data_dir, **jetstream},
                        "cluster": {"name": "bench", "listen": route.removeprefix("nats://"), "routes": routes, **tls}}
            member.extra = ["-c", self.write(member.label + ".conf", json.dumps(settings, indent=1))]

    def leader(self) -> Any:
        found = self.run({"Work": "leader"})
        return self.members[int(found["leader"])] if found else None

    def run(self, job: Job) -> Figures:
        with resources.scope():
            for _ in range(WORKERS if job["Work"] == "call" else 0):
                Program(*self.command({"Work": "serve"})).expect("^ready")
            return super().run(job)


class ZooKeeper(Peer):
    """Debian's libzookeeper-java, with the timeouts of ZooKeeper's sample configuration and the heap of its script."""

    name = "zookeeper"
    JARS = ("zookeeper", "slf4j-simple", "netty-codec", "netty-resolver", "netty-transport-native-unix-common")

    def __init__(self, options: argparse.Namespace, is_secured: bool) -> None:
        super().__init__(options, is_secured, "java")
        common = ["tickTime=2000", "initLimit=10", "syncLimit=5", "maxClientCnxns=0", "admin.enableServer=false"]
        common += ["server.%s=%s:%d:%d" % (member.label, member.host, member.peer_port, *support.free_ports(1))
                   for member in self.members]
        if is_secured:
            pair = "".join(pathlib.Path(self.defaults[part]).read_text(encoding="ascii") for part in ("Key", "Cert"))
            stores = ("keyStore.location=" + self.write("pair.pem", pair), "trustStore.location=" + self.defaults["CA"])
            common += ["sslQuorum=true", "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
                       *(side + store for side in ("ssl.", "ssl.quorum.") for store in stores)]
        for member in self.members:
            member.plain_port = support.free_ports(1)[0] if is_secured else member.client_port
            own = ["dataDir=" + member.data_dir, "clientPortAddress=" + member.host, f"clientPort={member.plain_port}"]
            if is_secured:
                own += ["secureClientPortAddress=" + member.host, f"secureClientPort={member.client_port}"]
            self.write(member.label + "/myid", member.label)
            member.extra = ["-Xmx1000m", "-XX:-UsePerfData", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
                            "-cp", ":".join("/usr/share/java/%s.jar" % jar for jar in self.JARS),
                            "org.apache.zookeeper.server.quorum.QuorumPeerMain",
                            self.write(member.label + ".cfg", "\n".join(common + own))]

    def mode_of(self, member: Any) -> Optional[str]:
        try:
            with socket.create_connection((member.host, member.plain_port), timeout=2) as connection:
                connection.sendall(b"srvr")
                found = re.search(r"version: ([\d.]+).*Mode: (\w+)", connection.makefile().read(), re.S)
        except OSError:
            return None
        if not found:
            return None
        self.version = found[1]
        return found[2]

    def leader(self) -> Any:
        modes = {self.mode_of(member): member for member in self.members}
        return None if None in modes else modes.get("leader")
