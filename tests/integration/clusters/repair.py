"""Shared by the tests of members with --join that replace themselves: a cluster under load, and ways to damage data."""

import glob
import os
import pathlib
import shutil
import types
import zlib

from harness import support
from harness.client import rpc
from harness.cluster_load import Agreement, ClusterLoad, Member
from harness.support import wait_until

# Frequent flushes and a short log, so that stores have tables and new members need a snapshot.
FLUSH_OFTEN = ["--snapshot-count=20", "--snapshot-catchup-entries=5"]
# A member that cannot be replaced gives up after 30 election timeouts.
IMPATIENT = ["--heartbeat-interval=10", "--election-timeout=50"]
SET_ASIDE = "damaged data is set aside"


class Loaded:
    """Writes through every member of a cluster. On exit, checks that all of them have every acknowledged write."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.ports = {server: Member(server.label, server.client_port) for server in cluster.members}
        self.load = ClusterLoad(list(self.ports.values()), "w", seed=1)
        self.own_writes = types.SimpleNamespace(acked=[], sent={})  # as in load.Writer

    def __enter__(self):
        self.load.__enter__()
        self.progress()
        return self

    def __exit__(self, kind, *rest):
        self.load.__exit__(kind, *rest)
        if kind is None:
            agreement = Agreement(list(self.ports.values()))
            agreement.writers.append(self.own_writes)
            agreement.check(self.load)

    def put(self, server, key, size):
        """Writes a random value, and another one if an election interrupts that. Returns the revision and the value."""
        def is_written():
            value = os.urandom(size)
            response = self.ports[server].tries("KV/Put", rpc.PutRequest(key=key, value=value), rpc.PutResponse)
            if response is None:
                self.own_writes.sent[value] = [(0, key, value)]
                return None
            self.own_writes.acked.append((response.header.revision, [(0, key, value)]))
            return response.header.revision, value

        return wait_until("a put succeeds", is_written)

    def progress(self, count=20):
        self.load.progress([port for server, port in self.ports.items() if server.alive()], count)

    def id_of(self, server):
        return self.ports[server].status().header.member_id

    def expect_replacement(self, server, former_id):
        """Waits until the server votes under a new ID. The number of members must stay the same throughout."""
        witness = next(port for other, port in self.ports.items() if other is not server and other.alive())

        def is_replaced():
            assert server.alive(), server.tail()
            members = witness.list()
            assert len(members) == len(self.ports)
            return any(m.name == server.label and m.ID != former_id and not m.isLearner for m in members)

        wait_until(server.label + " votes under a new ID", is_replaced, interval=0.1)
        self.progress()


def contents(directory):
    """Maps every path under the directory to a checksum. LOCK files are left out, because they hold a process ID."""
    return {str(path.relative_to(directory)): path.is_file() and zlib.crc32(path.read_bytes())
            for path in pathlib.Path(directory).rglob("*") if path.name != "LOCK"}


def set_aside(server):
    return os.path.join(server.data_dir, "set-aside")


def paths(server, pattern):
    return sorted(glob.glob(os.path.join(server.data_dir, "member", pattern)))


def overwrite(path, offset, data):
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(data)


# ---- damage to a member that was stopped cleanly ----

def corrupt_log(server):
    path = paths(server, "wal/*.wal")[-1]
    overwrite(path, len(pathlib.Path(path).read_bytes().rstrip(b"\0")) - 200, b"\xa5" * 100)


def corrupt_log_header(server):
    """The member can then read neither its own ID nor the cluster's."""
    overwrite(paths(server, "wal/*.wal")[0], 0, b"\xa5" * 8)


def remove_segment(server):
    os.unlink(paths(server, "wal/*.wal")[-1])


def remove_log(server):
    shutil.rmtree(paths(server, "wal")[0])


def remove_generation(server):
    shutil.rmtree(paths(server, "store/[0-9]*")[0])


def corrupt_manifest(server):
    overwrite(paths(server, "store/*/MANIFEST-*")[0], 10, b"\xa5" * 8)


def corrupt_current(server):
    pathlib.Path(paths(server, "store/CURRENT")[0]).write_text("?\n", encoding="ascii")


# ---- damage to a running member ----

def corrupt_history(loaded, server):
    """Damages an earlier value of a key. Returns its revision and a function that reads it, or None if that fails."""
    revision, value = loaded.put(server, b"history", 200)
    loaded.put(server, b"history", 7)

    def find():
        return [(path, at) for path in paths(server, "store/*/records-*")
                if (at := pathlib.Path(path).read_bytes().find(value)) >= 0]

    (path, offset), = wait_until("the value is in the record log", find)
    overwrite(path, offset, bytes(100))
    request = rpc.RangeRequest(key=b"history", revision=revision, serializable=True)
    return revision, lambda: loaded.ports[server].tries("KV/Range", request, rpc.RangeResponse, support.PATIENCE_S)
