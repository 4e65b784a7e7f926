"""Fills stores with random histories, saves and restores snapshots, and compares what two servers hold."""

import contextlib
import os
import random
import subprocess

from harness import support
from harness.client import Client, rpc

EVERYTHING = {"key": b"\0", "range_end": b"\0"}
# The flags of `snapshot restore` that match the identity of a support.Server.
IDENTITY = ["--name=default", "--initial-cluster=default=http://localhost:2380",
            "--initial-advertise-peer-urls=http://localhost:2380"]
# A single etcd waits for up to one election timeout before it elects itself.
QUICK_START = ["--heartbeat-interval=50", "--election-timeout=250"]


class History:
    """Writes random puts, deletes, transactions and leases to a server."""

    def __init__(self, server, seed):
        self.connect(server)
        self.random = random.Random(seed)
        self.revision = 1
        self.compacted = 0
        self.leases = []

    def connect(self, server):
        self.client = Client(server)

    def key(self):
        return b"key/%d" % self.random.randrange(40)

    def put_named(self, key):
        self.revision = self.client.put(key, self.random.randbytes(100))

    def txn(self):
        keys = self.random.sample(range(40), 5)
        request = rpc.TxnRequest()
        for key in keys[:3]:
            request.success.add().request_put.CopyFrom(rpc.PutRequest(key=b"key/%d" % key, value=b"t"))
        for key in keys[3:]:
            request.success.add().request_delete_range.key = b"key/%d" % key
        return request

    def step(self):
        kind = self.random.randrange(100)
        if kind < 70:
            self.revision = self.client.put(self.key(), self.random.randbytes(self.random.choice((0, 10, 100, 6000))),
                                            lease=self.random.choice(self.leases + [0, 0, 0]))
        elif kind < 85:
            self.revision = self.client.delete(self.key()).header.revision
        elif kind < 97:
            self.revision = self.client.call("KV/Txn", self.txn()).header.revision
        else:
            self.leases.append(self.client.grant(9000))

    def write(self, steps):
        for _ in range(steps):
            self.step()

    def compact(self):
        self.compacted = self.random.randrange(self.compacted + 1, self.revision + 1)
        self.client.compact(self.compacted, physical=True)

    def fill(self, steps, compactions):
        """Writes with compactions in between. Afterwards at least one lease exists, and the last write is a put."""
        for _ in range(compactions):
            self.write(steps // (compactions + 1))
            self.compact()
        self.write(steps // (compactions + 1))
        self.revision = self.client.put("last", lease=self.client.grant(9000))
        return self

    @property
    def readable(self):
        """The revisions that have not been compacted away."""
        return range(max(self.compacted, 1), self.revision + 1)


def tables(store):
    """The names of the LevelDB tables under a directory."""
    return {name for _, _, names in os.walk(store) for name in names if name.endswith(".ldb")}


def run(*command, code=0):
    """Runs a program that must exit with `code`. Returns the CompletedProcess, with text in stdout and stderr."""
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace",
                          check=False)
    assert done.returncode == code, "%s:\n%s%s" % (" ".join(command), done.stdout, done.stderr)
    return done


def wait_for_storage_version(server):
    """A new etcd serves before it has set the version of its storage, and until then reports an older one."""
    def is_set():
        status = rpc.StatusResponse.FromString(
            calls.unary("etcdserverpb.Maintenance/Status")(b"", timeout=support.PATIENCE_S))
        return status.version.startswith(("3.4", "3.5")) or status.storageVersion.startswith("3.7")

    with contextlib.closing(support.Calls(server.target)) as calls:
        support.wait_until("the storage version is set", is_set)


def start_etcd(directory, name="etcd", flags=()):
    """Starts the reference etcd."""
    return support.Server(support.reference()[1], os.path.join(directory, name), [*QUICK_START, *flags], name).start()


def save(server, path):
    """Saves a snapshot with the reference's etcdctl, and returns its path."""
    run(support.reference()[2], "--endpoints", server.target, "--dial-timeout=%ds" % support.PATIENCE_S,
        "snapshot", "save", path)
    return path


def etcd_from(snapshot, directory, name="restored-etcd"):
    """Starts the reference etcd on a snapshot that its own etcdutl has restored."""
    run(support.reference_etcdutl(), "snapshot", "restore", snapshot, "--data-dir", os.path.join(directory, name))
    return start_etcd(directory, name)


def quorald_from(build, source, directory, name, *flags):
    """Starts the server under test on what quoralutl has restored from a snapshot or from a data directory of etcd."""
    server = support.Server(build.server, os.path.join(directory, name), label=name)
    run(build.utl, "snapshot", "restore", source, "--data-dir", server.data_dir, *IDENTITY, *flags)
    return server.start()


def identity(member):
    """The flags of `snapshot restore` that match a member of a Cluster."""
    return [flag for flag in member.extra if flag.startswith(tuple(own.split("=")[0] + "=" for own in IDENTITY))]


def events(client, first, last):
    """The serialized events of these revisions, or ("canceled", compacted revision) if the watch is refused."""
    create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(start_revision=first, prev_kv=True, **EVERYTHING))
    stream = client.calls.stream("etcdserverpb.Watch/Watch")(
        iter([create.SerializeToString()]), timeout=support.PATIENCE_S, wait_for_ready=True)
    seen = []
    try:
        for answer in map(rpc.WatchResponse.FromString, stream):
            if answer.canceled:
                return "canceled", answer.compact_revision
            seen += [event.SerializeToString() for event in answer.events]
            if answer.events and answer.events[-1].kv.mod_revision >= last:
                break
        return seen
    finally:
        stream.cancel()


def leases(client):
    """The id, granted TTL and keys of each lease."""
    ids = sorted(lease.ID for lease in client.call("Lease/LeaseLeases", rpc.LeaseLeasesRequest()).leases)
    found = [client.call("Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=each, keys=True)) for each in ids]
    return [(lease.ID, lease.grantedTTL, sorted(lease.keys)) for lease in found]


class Both:
    """Asserts that two servers give the same responses."""

    def __init__(self, first, second):
        self.clients = [Client(first), Client(second)]

    def ask(self, method, request):
        answers = [client.call(method, request) for client in self.clients]
        for answer in answers:
            answer.ClearField("header")
        if answers[0] != answers[1]:
            support.fail("the responses to %s differ: %s" % (method, request))

    def ranges(self, revisions):
        for revision in revisions:
            self.ask("KV/Range", rpc.RangeRequest(revision=revision, **EVERYTHING))

    def hashes(self, revisions):
        for revision in revisions:
            self.ask("Maintenance/HashKV", rpc.HashKVRequest(revision=revision))

    def leases(self):
        first, second = map(leases, self.clients)
        assert first and first == second

    def events(self, first, last):
        seen = [events(client, first, last) for client in self.clients]
        if seen[0] != seen[1]:
            support.fail("the events from revision %d differ" % first)
