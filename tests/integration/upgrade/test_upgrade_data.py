"""The data directory of each released version opens whole in this one, after a clean stop and after kill -9 under load.

    upgrade_data.py --server build/release/quorald [--part stopped|killed]

What a server says of its data is a picture: keys now and as of earlier revisions, what is hashed, the history that
watchers get, leases, the compaction, members. The new server's picture must be the old one's.
"""

import random
import shutil
import sys
import time

import grpc

from harness import released
from harness import support
from harness.cluster import Cluster
from harness.load import Ledger, Load

START_S = 120  # the first start of a new version may have to rewrite the store
WRITES = 2000
VALUE_BYTES = (20, 1000)
FLUSHES = ["--snapshot-count=500"]  # parts of the data are in tables, others in the log alone
FIRST_STARTS = 4  # killed in the middle, before one is let through

rpc, _ = support.load_messages()


class Member:
    """The only member of a cluster; its data outlives the version."""

    def __init__(self, version, directory):
        self.server = support.Server(version.server, directory + "/data", extra=FLUSHES)
        self.server.start()
        self.calls = support.Calls(self.server.target)

    def call(self, method, request, answer):
        return answer.FromString(self.calls.unary("etcdserverpb." + method)(request.SerializeToString(), timeout=60))

    def refusal(self, method, request):
        try:
            self.call(method, request, rpc.ResponseHeader)
        except grpc.RpcError as error:
            return error.code().name, error.details()
        return None

    def put(self, key, value, **more):
        return self.call("KV/Put", rpc.PutRequest(key=key, value=value, **more), rpc.PutResponse).header.revision

    def range(self, revision=0):
        request = rpc.RangeRequest(key=b"\0", range_end=b"\0", revision=revision)
        return self.call("KV/Range", request, rpc.RangeResponse)

    def go_on_with(self, binary):
        """The process has ended; the other program takes its data."""
        self.calls.close()
        self.server.binary = binary
        self.server.start(timeout=START_S)
        self.calls = support.Calls(self.server.target)


def fill(member, rng):
    """Some of everything that is stored, and many writes behind it. Returns the revision of the compaction."""
    for i in range(300):
        member.put(b"key/%03d" % (i % 100), b"%d:" % i + rng.randbytes(i))
    member.put(b"\xff\x00\xfe", b"")
    member.put(b"large", rng.randbytes(1 << 20))
    for number, keys in ((11, 3), (12, 1), (13, 0), (14, 2)):
        member.call("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=number, TTL=1000 * number), rpc.LeaseGrantResponse)
        for i in range(keys):
            member.put(b"leased/%d/%d" % (number, i), b"x", lease=number)
    member.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=14), rpc.LeaseRevokeResponse)
    member.put(b"leased/11/0", b"by another", lease=12)
    member.call("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"key/02", range_end=b"key/04"), rpc.DeleteRangeResponse)
    compacted = member.put(b"key/020", b"again")
    member.call("KV/Compact", rpc.CompactionRequest(revision=compacted, physical=True), rpc.CompactionResponse)
    txn = rpc.TxnRequest()
    for i in range(20):
        txn.success.add().request_put.CopyFrom(rpc.PutRequest(key=b"txn/%d" % i, value=b"%d" % i))
    txn.success.add().request_delete_range.CopyFrom(rpc.DeleteRangeRequest(key=b"key/09", range_end=b"key/1"))
    member.call("KV/Txn", txn, rpc.TxnResponse)
    load = write(member, "old", rng)
    load.stop()
    load.join()
    return compacted


def write(member, name, rng, count=WRITES):
    """A load that has so many acknowledged writes, and still goes on."""
    load = Load(member.server.client_port, name, rng.randrange(2 ** 32), value_bytes=VALUE_BYTES).start()
    Cluster.wait("%d writes" % count, lambda: load.acked() >= count or not load.running(), START_S)
    if load.acked() < count:
        support.fail("only %d writes acknowledged:\n%s" % (load.acked(), member.server.tail()))
    return load


def leases(member):
    found = {}
    for lease in member.call("Lease/LeaseLeases", rpc.LeaseLeasesRequest(), rpc.LeaseLeasesResponse).leases:
        one = member.call("Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=lease.ID, keys=True),
                          rpc.LeaseTimeToLiveResponse)
        if not 0 < one.TTL <= one.grantedTTL:
            support.fail("a lease of %d s has %d left" % (one.grantedTTL, one.TTL))
        found[lease.ID] = one.grantedTTL, sorted(one.keys)
    return found


def picture(member, compacted, revision):
    """All that the server says of its data up to a revision, by name."""
    middle = (compacted + revision) // 2
    history = Ledger()
    history.base = compacted
    events = history.history(member.calls, revision)
    shown = {"leases": leases(member), "history": [e for e in events if e[0] <= revision]}
    for at in (compacted, middle, revision):
        answer = member.range(at)
        shown["keys at %d" % at] = list(answer.kvs)
        answer = member.call("Maintenance/HashKV", rpc.HashKVRequest(revision=at), rpc.HashKVResponse)
        # Not the hash itself: it is another sum from feature level 3 on.
        shown["hashed at %d" % at] = answer.hash_revision, answer.compact_revision
    shown["what is compacted"] = member.refusal("KV/Range", rpc.RangeRequest(key=b"large", revision=compacted - 1))
    shown["compacting it again"] = member.refusal("KV/Compact", rpc.CompactionRequest(revision=compacted))
    members = member.call("Cluster/MemberList", rpc.MemberListRequest(), rpc.MemberListResponse)
    shown["members"] = members.header.cluster_id, members.header.member_id, list(members.members)
    return shown


def check_equal(old, new):
    for name, expected in old.items():
        if new[name] != expected:
            pairs = [(expected, new[name])]
            if isinstance(expected, list) and len(expected) == len(new[name]):
                pairs = [p for p in zip(expected, new[name]) if p[0] != p[1]]
            support.fail("%s: the old version says\n%.2000s\nthe new one\n%.2000s" % ((name,) + pairs[0]))


def ledger_from(member, compacted):
    """What is promised so far, to hold later writes against."""
    answer = member.range()
    ledger = Ledger()
    ledger.base, ledger.compacted = answer.header.revision, compacted
    ledger.state = {kv.key: (kv.value, kv.mod_revision) for kv in answer.kvs}
    return ledger


def check_goes_on(member, revision, rng):
    """The next revision is the next one, leases end with their keys, and writes are taken."""
    ledger = ledger_from(member, 0)
    if ledger.base != revision or member.put(b"next", b"") != revision + 1:
        support.fail("after revision %d the new version is at %d" % (revision, ledger.base))
    member.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=12), rpc.LeaseRevokeResponse)
    gone = {b"leased/11/0", b"leased/12/0"}
    left = ledger_from(member, 0)
    if set(ledger.state) - set(left.state) != gone:
        support.fail("a lease ended and with it %s, not %s" % (set(ledger.state) - set(left.state), gone))
    load = write(member, "new", rng, 100)
    load.stop()
    load.join()
    left.check(member.server.target, load)


def part_stopped(options, version, member, rng):
    """SIGTERM, and the new version starts; twice, as the second start finds what the first has made of it."""
    compacted = fill(member, rng)
    revision = member.range().header.revision
    old = picture(member, compacted, revision)
    for _ in range(2):
        member.server.terminate(START_S)
        member.go_on_with(options.server)
        check_equal(old, picture(member, compacted, revision))
    check_goes_on(member, revision, rng)
    return "%s stopped: %d revisions" % (version.name, revision)


def part_killed(options, version, member, rng):
    """kill -9 of the old version under load, and of the new one's first starts at any time."""
    compacted = fill(member, rng)
    ledger = ledger_from(member, compacted)
    revision = ledger.base
    old = picture(member, compacted, revision)
    load = write(member, "killed", rng)
    member.server.kill()
    load.join()
    member.server.binary = options.server
    for _ in range(FIRST_STARTS):
        member.server.start(wait=False)
        time.sleep(rng.random() * 0.2)
        member.server.kill()
    member.go_on_with(options.server)
    ledger.check(member.server.target, load)
    check_equal(old, picture(member, compacted, revision))
    check_goes_on(member, ledger.base, rng)
    return "%s killed: %d acknowledged writes, %d unanswered ones found whole" % (
        version.name, ledger.checked, ledger.unknown)


PARTS = {"stopped": part_stopped, "killed": part_killed}


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--part", choices=sorted(PARTS), action="append")
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--seed", type=int, default=int(time.time()))
    options = support.parse(parser)
    print("seed %d" % options.seed)
    rng = random.Random(options.seed)
    for version in released.versions():
        for part in list(options.part or PARTS) * options.rounds:
            directory = support.scratch("upgrade", in_memory=True)
            member = Member(version, directory)
            try:
                text = PARTS[part](options, version, member, rng)
            finally:
                member.server.stop()
            shutil.rmtree(directory)
            support.count("data of an older version: " + text)


if __name__ == "__main__":
    sys.exit(main())
