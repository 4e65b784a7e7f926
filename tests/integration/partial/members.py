"""A secured cluster with default timeouts, whose members each have their own network namespace.

tests/bench/bench_sick_member.py uses this folder too. It also runs etcd, and cannot use Python's gRPC library, whose
threads stay in the namespace in which they were started.
"""

import base64
import contextlib
import http.client
import json
import os
import pathlib
import shutil
import subprocess

from harness import certificates, disks, netns, resources, support

PEER_PORT, METRICS_PORT = 2380, 2390
BEHIND, CAUGHT_UP = "this member is behind", "this member has caught up"


class Member(support.Server):
    url_scheme = "https"

    def __init__(self, binary, directory, name, node):
        self.directory = directory / name
        self.directory.mkdir()
        super().__init__(binary, str(self.directory / "data"), label=name)
        self.node, self.host, self.client_port, self.peer_port = node, node.address, 2379, PEER_PORT
        self.public_host = self.host  # what --join and the clients use
        self.disk, self.wrapper, self.proxy_url = None, [], None

    def use_own_disk(self):
        self.disk = disks.Disk(str(self.directory), "ext4")
        self.disk.mount()
        resources.defer(self.stop)  # before the disk is unmounted
        self.data_dir = os.path.join(self.disk.mount_point, "data")

    def command(self):
        return ["nsenter", "--net=/proc/%d/fd/%d" % (os.getpid(), self.node.namespace), *self.wrapper, self.binary,
                "--name=" + self.label, "--data-dir=" + self.data_dir,
                "--listen-metrics-urls=http://%s:%d" % (self.host, METRICS_PORT), *self.extra]

    def environment(self):
        return {name: value for name, value in os.environ.items() if name not in support.NATIVE_OFF}

    @property
    def public_url(self):
        return self.proxy_url or "https://%s:%d" % (self.public_host, self.client_port)

    def page(self, path):
        """Returns the HTTP status and the text."""
        connection = http.client.HTTPConnection(self.host, METRICS_PORT, timeout=support.PATIENCE_S)
        with contextlib.closing(connection):
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()

    def metric(self, name):
        value, = (line.split()[1] for line in self.page("/metrics")[1].splitlines() if line.startswith(name + " "))
        return float(value)

    def is_ready(self):
        assert self.alive(), self.tail()
        try:
            return self.page("/readyz?exclude=not_slow")[0] == 200
        except OSError:
            return False

    def is_behind(self):
        return self.metric("quoral_server_is_behind") == 1


class Members:
    """Quoral with --secret and --join. `programs` is the directory of quoralctl and quoralutl."""

    def __init__(self, network, binary, programs, size=3):
        self.network, self.binary, self.programs = network, binary, programs
        self.directory = pathlib.Path(support.scratch("partial", in_memory=True))
        self.tls, self.credentials = self.directory / "tls", self.directory / "root.creds"
        self.quoralctl = os.path.join(programs, "quoralctl")
        self.all = []
        self.founders = [self.add() for _ in range(size)]
        for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
            resources.defer(os.environ.__setitem__, name, os.environ.pop(name))

    def add(self, *flags):
        """Call it before start()."""
        node = self.network.add_node()
        resources.defer(os.close, node.namespace)
        self.all.append(Member(self.binary, self.directory, "m%d" % len(self.network.nodes), node))
        self.all[-1].extra += flags
        return self.all[-1]

    def configure(self):
        hosts = ",".join(member.public_host for member in self.founders)
        netns.Node.run_here(os.path.join(self.programs, "quoralutl"), "init", "--dir=%s" % self.directory, hosts)
        netns.Node.run_here(os.path.join(self.programs, "quoralctl"), "credentials", "export", str(self.credentials),
                            str(self.tls))
        for member in self.all:
            member.extra += ["--secret=%s/cluster.secret" % self.directory, "--join=" + hosts]

    def start(self):
        self.configure()
        for member in self.all:
            member.start(wait=False)
        return self

    def wait_ready(self):
        for member in self.all:
            support.wait_until(member.label + " is ready", member.is_ready, interval=0.1)
        return self

    def others(self, member):
        return [other for other in self.all if other is not member]

    def in_role(self, role):
        """Returns the "leader" or a "follower"."""
        leader = support.wait_until("there is a leader", interval=0.1, condition=lambda: next(
            (member for member in self.all if member.metric("etcd_server_is_leader")), None))
        return leader if role == "leader" else self.others(leader)[0]

    def ctl_command(self, endpoints, *words):
        return [self.quoralctl, "--endpoints=" + ",".join(member.public_url for member in endpoints),
                "--cacert=%s/ca.crt" % self.tls, "--cert=%s/client.crt" % self.tls, "--key=%s/client.key" % self.tls,
                *words]

    def ctl(self, member, *words):
        return subprocess.run(self.ctl_command([member], *words), capture_output=True, text=True, check=False)

    def insist(self, member, *words):
        """Repeats a command until the member serves it, and returns the response."""
        def response():
            done = self.ctl(member, "--write-out=json", *words)
            print(done.stderr, end="")
            return done.returncode == 0 and json.loads(done.stdout)

        return support.wait_until("%s serves %s" % (member.label, " ".join(words)), response, interval=0.2)

    def registrations(self, member):
        """Maps each worker's name to the revision that registered it."""
        kvs = self.insist(member, "get", "--prefix", "/services/worker/").get("kvs", [])
        return {base64.b64decode(kv["key"]).decode().rpartition("/")[2]: kv["create_revision"] for kv in kvs}


class EtcdMembers(Members):
    """etcd, with certificates for clients and peers."""

    def configure(self):
        self.tls.mkdir()
        authority = certificates.Authority(str(self.tls), "ca")
        pair = authority.issue("client", "DNS:localhost," + ",".join("IP:" + member.host for member in self.all))
        shutil.copy(authority.cert, self.tls / "ca.crt")
        shutil.copy(pair.cert, self.tls / "client.crt")
        peers = ",".join("%s=%s" % (member.label, member.peer_url) for member in self.all)
        for member in self.all:
            member.extra += ["--listen-client-urls=" + member.url, "--advertise-client-urls=" + member.url,
                             "--listen-peer-urls=" + member.peer_url, "--initial-cluster=" + peers,
                             "--initial-advertise-peer-urls=" + member.peer_url]
            for start in ("--", "--peer-"):
                member.extra += [start + "cert-file=" + pair.cert, start + "key-file=" + pair.key,
                                 start + "trusted-ca-file=" + authority.cert, start + "client-cert-auth"]
