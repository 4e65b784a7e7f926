"""Keys that were deleted and have come back in a store of the first version are put right by this one.

    returned_rows.py --server build/release/quorald --programs build/release [--part alone|cluster]

LevelDB gives such rows back when it merges tables; here put_row does, into stores that the first version has written.
"""

import os
import shutil
import subprocess
import sys
import time

from harness import released
from harness import support
from harness.cluster import Cluster
from backup.test_quoralutl import tables

FLUSH_S = 1.1  # the first version flushes its store at most once a second, and only with a write
FLAGS = ["--snapshot-count=1"]
WAIT_S = 60

rpc, _ = support.load_messages()


class Member:
    """A server of either version, and calls to it."""

    def __init__(self, server):
        self.server = server
        self.calls = None

    def call(self, method, request, answer):
        if not self.calls:
            self.calls = support.Calls(self.server.target)
        call = self.calls.unary("etcdserverpb." + method)
        return answer.FromString(call(request.SerializeToString(), timeout=WAIT_S))

    def put(self, key, lease=0):
        self.call("KV/Put", rpc.PutRequest(key=key, value=b"v", lease=lease), rpc.PutResponse)

    def delete(self, key):
        self.call("KV/DeleteRange", rpc.DeleteRangeRequest(key=key), rpc.DeleteRangeResponse)

    def row(self, key):
        """The stored row of a live key: its place in the revision, and the message without the key."""
        kv = self.call("KV/Range", rpc.RangeRequest(key=key), rpc.RangeResponse).kvs[0]
        kv.key = b""
        return b"K" + key, b"\0" + kv.SerializeToString()

    def keys(self):
        request = rpc.RangeRequest(key=b"\0", range_end=b"\0", serializable=True)
        answer = self.call("KV/Range", request, rpc.RangeResponse)
        if answer.count != len(answer.kvs):
            support.fail("%d keys, but the count says %d" % (len(answer.kvs), answer.count))
        return {kv.key for kv in answer.kvs}

    def compact(self):
        revision = self.call("KV/Range", rpc.RangeRequest(key=b"x"), rpc.RangeResponse).header.revision
        self.call("KV/Compact", rpc.CompactionRequest(revision=revision, physical=True), rpc.CompactionResponse)

    def hash(self):
        return self.call("Maintenance/HashKV", rpc.HashKVRequest(), rpc.HashKVResponse).hash

    def flush(self, servers):
        """Everything so far is in tables after this, at all of them. The first new table may be of a flush that began
        earlier."""
        for _ in range(2):
            before = [tables(server.data_dir) for server in servers]
            end = time.monotonic() + WAIT_S
            while any(tables(server.data_dir) <= old for server, old in zip(servers, before)):
                if time.monotonic() > end:
                    support.fail("a store is not flushed")
                time.sleep(FLUSH_S)
                self.put(b"last")

    def give_back(self, programs, row):
        store = os.path.join(self.server.data_dir, "member", "store", "1")
        subprocess.run([os.path.join(programs, "tests/integration/put_row"), store] + [part.hex() for part in row],
                       check=True)

    def stop(self):
        if self.calls:
            self.calls.close()
        self.calls = None
        self.server.terminate(WAIT_S)

    def expect(self, keys):
        end = time.monotonic() + WAIT_S
        while self.keys() != keys:
            if time.monotonic() > end:
                support.fail("%s has %s, not %s:\n%s" % (
                    self.server.label, sorted(self.keys()), sorted(keys), self.server.tail()))
            time.sleep(0.02)


def part_alone(options, version, directory):
    """What history or a lease proves is deleted again; what nothing proves is named, and stays."""
    member = Member(support.Server(version.server, directory + "/alone", extra=FLAGS))
    member.server.start()
    member.call("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=7, TTL=1000), rpc.LeaseGrantResponse)
    for key in (b"old", b"unknown", b"proven"):
        member.put(key)
    member.put(b"leased", lease=7)
    rows = [member.row(key) for key in (b"unknown", b"leased", b"proven")]
    member.delete(b"unknown")
    member.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=7), rpc.LeaseRevokeResponse)
    member.put(b"new")
    member.compact()
    member.delete(b"proven")
    member.flush([member.server])
    member.stop()
    for row in rows:
        member.give_back(options.programs, row)
    member.server.binary = options.server
    for _ in range(2):
        member.server.start()
        member.expect({b"old", b"new", b"last", b"unknown"})
        if b'no other member knows","keys":' not in member.server.log_since_start():
            support.fail("a key that may be a returned one is not named:\n" + member.server.tail(40))
        member.stop()
    member.server.start()
    member.delete(b"unknown")  # as the documentation says
    member.expect({b"old", b"new", b"last"})
    member.stop()
    return "2 of 3 keys deleted again, 1 named"


def part_cluster(options, version, directory):
    """What one member cannot know the others do: a lock that one of them still has can be taken."""
    cluster = Cluster(version.server, directory)
    for server in cluster.members:
        server.extra += FLAGS
    cluster.start()
    members = [Member(server) for server in cluster.members]
    for key in (b"a", b"lock", b"z"):
        members[0].put(key)
    row = members[0].row(b"lock")
    members[0].delete(b"lock")
    members[0].put(b"new")
    members[0].compact()
    members[0].flush(cluster.members)
    keys = {b"a", b"z", b"new", b"last"}
    for member in members:
        member.expect(keys)
        member.stop()
    members[2].give_back(options.programs, row)
    for server in cluster.members:
        server.binary = options.server
    cluster.start()
    for member in members:
        member.expect(keys)
    take = rpc.TxnRequest()
    free = take.compare.add(key=b"lock", target=rpc.Compare.CREATE)
    free.create_revision = 0
    take.success.add().request_put.CopyFrom(rpc.PutRequest(key=b"lock", value=b"new owner"))
    if not members[2].call("KV/Txn", take, rpc.TxnResponse).succeeded:
        support.fail("the lock is not free")
    for member in members:
        member.expect(keys | {b"lock"})
    if len({member.hash() for member in members}) != 1:
        support.fail("the members' data differs")
    for member in members:
        member.stop()
    return "a lock is free at all members"


PARTS = {"alone": part_alone, "cluster": part_cluster}


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--programs", required=True, help="where this project is built")
    parser.add_argument("--part", choices=sorted(PARTS), action="append")
    options = support.parse(parser)
    version = released.versions()[0]
    for part in options.part or PARTS:
        begin = time.monotonic()
        directory = support.scratch("returned", in_memory=True)
        text = PARTS[part](options, version, directory)
        shutil.rmtree(directory)
        support.count("deleted rows that came back, %s: %s" % (part, text))
        print("%s: %.0f s" % (part, time.monotonic() - begin), flush=True)


if __name__ == "__main__":
    sys.exit(main())
