"""A cluster of three members under any combination of the four conditions."""

import concurrent.futures
import hashlib
import os
import random
import socket
import subprocess

import pytest

from conditions import tight_memory
from conditions.slow_link import SlowLink
from harness import cluster, support
from harness.client import Client, Ctl, rpc
from harness.contents import auth, call_auth
from harness.secured_cluster import RootCalls

SECURED, SLOW_LINK, TIGHT_MEMORY, RESTARTS = CONDITIONS = ("secured", "slow_link", "tight_memory", "restarts")

PREFIXES = ["/app/", "/services/resize/", "/subscribers/resize/"]  # that the user `app` may access
ARCHIVE = "/app/archive/"  # keys that exist before a scenario begins
BALLAST = "/ballast/"  # keys that only fill the store
LARGE_VALUE_BYTES = 100000
OVERSIZED_COUNT = 3000  # so many large values do not fit into a member's memory
NOISE = random.Random(0).randbytes(LARGE_VALUE_BYTES // 2).hex().encode()


class Member(support.Server):
    """Scenarios connect to `client_url`. The test's own checks use `url`, which a slow link does not limit."""

    def __init__(self, binary, data_dir, label, conditions):
        self.memory = tight_memory.new_limit() if TIGHT_MEMORY in conditions else None
        super().__init__(binary, data_dir, label=label)
        self.public_port = support.free_ports(1)[0] if SLOW_LINK in conditions else self.client_port

    @property
    def client_url(self):
        return "%s://%s:%d" % (self.url_scheme, self.host, self.public_port)

    @property
    def zeromq_ports(self):
        return [int(endpoint.rpartition(":")[2]) for endpoint in (self.native, self.publish)]

    def command(self):
        urls = "--listen-client-urls=" + ",".join(sorted({self.url, self.client_url}))
        return (self.memory.wrapper if self.memory else []) + super().command() + [urls]


def zmtp_mechanism(port):
    """The security mechanism in a ZeroMQ port's greeting."""
    with socket.create_connection(("127.0.0.1", port), support.PATIENCE_S) as connection:
        connection.sendall(b"\xff" + bytes(8) + b"\x7f\x03")
        with connection.makefile("rb") as greeting:
            return greeting.read(32)[12:].rstrip(b"\0")


class Deployment:
    def __init__(self, build, new_cluster, conditions, link=None, join=False):
        """Creates the members without starting them. `link` is an existing SlowLink to use."""
        self.build, self.new_cluster, self.conditions = build, new_cluster, conditions
        self.value_bytes = LARGE_VALUE_BYTES if {SLOW_LINK, TIGHT_MEMORY} & conditions else 200
        self.archive_count = OVERSIZED_COUNT if TIGHT_MEMORY in conditions and SLOW_LINK not in conditions else 30
        self.cluster = new_cluster(
            "--bcrypt-cost=4",
            # A cgroup cannot reclaim files that are in memory.
            directory=support.scratch("conditions", in_memory=TIGHT_MEMORY not in conditions),
            timing=cluster.TIMING if RESTARTS in conditions else cluster.CALM,
            make=lambda binary, data_dir, label: Member(binary, data_dir, label, conditions),
            zeromq=True, secured=PREFIXES if SECURED in conditions else None, start=False, join=join)
        self.members = self.cluster.members
        self.root_password = None  # set while a scenario uses passwords
        self.link = link or (SlowLink() if SLOW_LINK in conditions else None)
        for member in self.members if self.link else ():
            for port in [member.public_port, *member.zeromq_ports]:
                self.link.limit(port)

    def start(self):
        leader = self.cluster.start().leader()
        keys = self.archive_keys()
        if TIGHT_MEMORY in self.conditions:
            keys += [BALLAST + str(number) for number in range(OVERSIZED_COUNT - len(keys))]
        admin = self.admin(leader)
        with concurrent.futures.ThreadPoolExecutor(16) as pool:
            list(pool.map(lambda key: admin.put(key, self.value(key)), keys))
        return self

    def restore(self, backup):
        """Returns a new cluster under the same conditions, restored as docs/guides/production.md describes."""
        restored = Deployment(self.build, self.new_cluster, self.conditions, self.link)
        peers = ",".join("%s=%s" % (member.label, member.peer_url) for member in restored.members)
        for member in restored.members:
            subprocess.run([self.build.utl, "snapshot", "restore", backup, "--data-dir", member.data_dir,
                            "--name", member.label, "--initial-advertise-peer-urls", member.peer_url,
                            "--initial-cluster", peers, "--bump-revision", "1000000000", "--mark-compacted"],
                           check=True)
        cluster.Cluster.start(restored.cluster).leader()  # the users come from the backup
        return restored

    # ---- data ----

    def value(self, key):
        """The value that the scenarios write to this key. It is printable, and different for each key."""
        digest = hashlib.sha256(key.encode()).hexdigest().encode()
        return digest + NOISE[:self.value_bytes - len(digest)]

    def archive_keys(self):
        return [ARCHIVE + "%04d" % number for number in range(self.archive_count)]

    def admin(self, member=None):
        """A gRPC client for the test's own checks. It may access all keys, and bypasses a slow link."""
        member = member or self.members[0]
        is_secured = SECURED in self.conditions
        client = Client(member, RootCalls(member.target, self.credentials("root")) if is_secured else None)
        if self.root_password:
            login = auth.AuthRequest(name="root", second=self.root_password)
            client.token = call_auth(client, "Authenticate", login, auth.AuthenticateResponse).token
        return client

    def revisions(self, prefix, member=None, **fields):
        """Maps the keys under a prefix to the revisions that last changed them, oldest first."""
        kvs = self.admin(member).range(prefix, prefix=True, keys_only=True, **fields).kvs
        return {kv.key.decode(): kv.mod_revision for kv in sorted(kvs, key=lambda kv: kv.mod_revision)}

    # ---- what clients need ----

    def credentials(self, user="app"):
        return self.cluster.credentials(user) if SECURED in self.conditions else ""

    def tool(self, program, flags, members):
        tool = Ctl(program, flags=flags)
        tool.command[1] = "--endpoints=" + ",".join(member.client_url for member in members or self.members)
        return tool

    def quoralctl(self, *members, user="app", timeout_s=support.PATIENCE_S):
        flags = ["--credentials=" + self.credentials(user)] if SECURED in self.conditions else []
        return self.tool(self.build.ctl, flags + ["--command-timeout=%ds" % timeout_s], members)

    def etcdctl(self, program):
        directory = self.credentials()
        files = {"cacert": "ca.crt", "cert": "client.crt", "key": "client.key"} if directory else {}
        return self.tool(program, ["--%s=%s" % (flag, os.path.join(directory, files[flag])) for flag in files], ())

    # ---- checks after a scenario ----

    def assert_members_agree(self):
        revision = self.admin().range("/app/", count_only=True).header.revision
        hashes = set()
        for member in self.members:
            admin = self.admin(member)
            admin.range("/app/")  # linearizable, so the member has reached the revision
            hashes.add(admin.call("Maintenance/HashKV", rpc.HashKVRequest(revision=revision)).hash)
        assert len(hashes) == 1

    def assert_secured(self):
        for member in self.members:
            assert [zmtp_mechanism(port) for port in member.zeromq_ports] == [b"CURVE"] * 2
            assert member.peer_url.startswith("https://")
        assert "permission denied" in self.quoralctl().run("get", "/forbidden").stderr
        ca = "--cacert=" + os.path.join(self.credentials(), "ca.crt")
        anonymous = self.tool(self.build.ctl, [ca], self.members[:1]).run("get", "/app/")
        assert anonymous.returncode != 0 and "certificate required" in anonymous.stderr

    def assert_memory_is_tight(self):
        for member in self.members:
            member.memory.assert_applies_to(member.process.pid)
            assert member.wait_for_log("from the memory limit")["memory-bytes"] == tight_memory.LIMIT_BYTES
            assert self.admin(member).status().dbSize > tight_memory.LIMIT_BYTES

    def assert_conditions_held(self, runner):
        for member in self.members:
            if not member.alive():
                pytest.fail("%s exited with %d" % (member.label, member.process.returncode))
        if SECURED in self.conditions:
            self.assert_secured()
        if SLOW_LINK in self.conditions:
            self.link.assert_was_saturated()
        if TIGHT_MEMORY in self.conditions:
            self.assert_memory_is_tight()
        if RESTARTS in self.conditions:
            assert runner.outages_served == self.members
            assert [member.starts for member in self.members] == [2] * len(self.members)
