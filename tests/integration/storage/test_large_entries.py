"""Members with 256 MiB each apply very large deletes as one revision, whoever watches, and keep running.

    large_entries.py --server build/release/quorald [--full]

With --full, three members delete 2 GB of values, a million keys, and a lease with a million keys: each with no watcher,
with an unrelated watcher, and with watchers on the range.
"""

import os
import queue
import resource
import shutil
import threading

import grpc

from harness import support
from harness.cluster import CALM, Cluster

rpc, _ = support.load_messages()
MEMORY_BYTES = 256 << 20
KEPT_MIB = 24  # that a member may use after a delete beyond what it used before: LevelDB's write buffer
FIRST, END = b"/k/", b"/k0"
LEASE = 7
TOO_LARGE = "quoral: the write was applied, but its response is larger than --max-response-bytes"


def limit_memory():
    resource.setrlimit(resource.RLIMIT_STACK, (1 << 20,) * 2)  # the stacks of threads count in full
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES,) * 2)


def allocated_mib(member):
    with open("/proc/%d/status" % member.process.pid) as status:
        return next(int(line.split()[1]) >> 10 for line in status if line.startswith("RssAnon:"))


def check(holds, text):
    if not holds:
        support.fail(text)


def key_at(number):
    return FIRST + b"%013d" % number


def fill(cluster, member, keys, value_bytes, lease):
    """Returns the revision after the last key."""
    if lease:
        cluster.call(member, "Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=lease, TTL=3600))
    value = os.urandom(value_bytes)
    step = min(2000, 1000000 // value_bytes)
    for first in range(0, keys, step):
        txn = rpc.TxnRequest()
        for number in range(first, min(keys, first + step)):
            txn.success.add(request_put=rpc.PutRequest(key=key_at(number), value=value, lease=lease))
        answer = cluster.call(member, "KV/Txn", txn)
    return rpc.TxnResponse.FromString(answer).header.revision


def state_of(cluster, member):
    """The member's revision, and how many of the keys it has there."""
    request = rpc.RangeRequest(key=FIRST, range_end=END, count_only=True, serializable=True)
    answer = rpc.RangeResponse.FromString(cluster.call(member, "KV/Range", request))
    return answer.header.revision, answer.count


class Watcher(threading.Thread):
    """Reads one revision's events, or the cancellation."""

    def __init__(self, member, **create):
        super().__init__(daemon=True)
        self.calls = support.Calls(member.target)
        self.requests = queue.Queue()
        self.requests.put(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(**create)).SerializeToString())
        self.stream = self.calls.stream("etcdserverpb.Watch/Watch")(iter(self.requests.get, None))
        check(rpc.WatchResponse.FromString(next(self.stream)).created, "a watch is not created")
        self.events = self.previous_bytes = 0
        self.revisions, self.reason = set(), None
        self.start()

    def run(self):
        for message in self.stream:
            response = rpc.WatchResponse.FromString(message)
            for event in response.events:
                self.previous_bytes += len(event.prev_kv.value)
                self.revisions.add(event.kv.mod_revision)
            self.events += len(response.events)
            if not response.fragment:
                self.reason = response.cancel_reason
                return

    def expect(self, events, previous_bytes, revision):
        self.finish()
        got = (self.events, self.previous_bytes, self.revisions, self.reason)
        check(got == (events, previous_bytes, {revision}, ""), "a watcher has got %s" % (got,))

    def expect_cancelled(self, revision):
        self.finish()
        check(self.events == 0 and "revision %d are larger than --max-response-bytes" % revision in self.reason,
              "a watcher has got %d events and the reason %r" % (self.events, self.reason))

    def finish(self):
        self.join(10 * support.PATIENCE_S)
        check(self.reason is not None, "a watcher still waits after %d events" % self.events)
        self.requests.put(None)
        self.calls.close()


def remove_all(cluster, member, lease, prev_kv):
    """Returns the error's text, or None."""
    try:
        if lease:
            cluster.call(member, "Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease))
        else:
            cluster.call(member, "KV/DeleteRange", rpc.DeleteRangeRequest(key=FIRST, range_end=END, prev_kv=prev_kv))
    except grpc.RpcError as error:
        return error.details()
    return None


def run_case(cluster, keys, value_bytes, lease, watching):
    leader = cluster.leader()
    watched = cluster.members[-1]
    revision = fill(cluster, leader, keys, value_bytes, lease)
    before, after = (revision, keys), (revision + 1, 0)
    for member in cluster.members:
        cluster.wait("%s has all keys" % member.label, lambda: state_of(cluster, member) == before)
    memory_before = [allocated_mib(member) for member in cluster.members]
    unrelated = Watcher(watched, key=b"/elsewhere", prev_kv=True) if watching != "nobody" else None
    if watching == "range":
        whole = Watcher(watched, key=FIRST, range_end=END, prev_kv=True)
        pieces = Watcher(watched, key=FIRST, range_end=END, prev_kv=True, fragment=True)
        one = Watcher(watched, key=key_at(keys // 2), prev_kv=True)

    errors = []
    prev_kv = watching == "range" and not lease
    client = threading.Thread(target=lambda: errors.append(remove_all(cluster, leader, lease, prev_kv)))
    client.start()

    def is_applied(member):
        check(member.alive(), "%s has exited:\n%s" % (member.label, member.tail()))
        state = state_of(cluster, member)
        check(state in (before, after), "%s shows a part of the revision: %s" % (member.label, state))
        return state == after

    cluster.wait("the keys are deleted", lambda: all([is_applied(m) for m in cluster.members]), 600)
    client.join()
    expected = TOO_LARGE if prev_kv else None
    check(errors[0] in (expected, "etcdserver: request timed out"), "the client has got: %s" % errors[0])

    if watching == "range":
        whole.expect_cancelled(revision + 1)
        pieces.expect(keys, keys * value_bytes, revision + 1)
        one.expect(1, value_bytes, revision + 1)
    cluster.call(leader, "KV/Put", rpc.PutRequest(key=b"/elsewhere"))
    if unrelated:
        unrelated.expect(1, 0, revision + 2)
    for member, was in zip(cluster.members, memory_before):
        cluster.wait("%s is back at the %d MiB that it had" % (member.label, was),
                     lambda: allocated_mib(member) <= was + KEPT_MIB)
    support.count("%d values of %d bytes%s deleted, watched: %s; MiB before %s, after %s" % (
        keys, value_bytes, " with a lease" if lease else "", watching, memory_before,
        [allocated_mib(member) for member in cluster.members]))

    for member in cluster.members:
        member.kill()
        cluster.channels.pop(member.target).close()
    cluster.start()
    for member in cluster.members:
        cluster.wait("%s has replayed it" % member.label, lambda: state_of(cluster, member) == (revision + 2, 0), 600)


def main():
    parser = support.arguments(__doc__)
    parser.add_argument("--full", action="store_true")
    options = support.parse(parser)
    if options.full:
        kinds = [(20000, 100000, 0), (1000000, 32, 0), (1000000, 32, LEASE)]
        cases = [kind + (watching,) for kind in kinds for watching in ("nobody", "unrelated", "range")]
    else:
        cases = [(3000, 100000, 0, "range"), (300000, 32, LEASE, "range")]
    for case in cases:
        directory = support.scratch("large-entries")
        cluster = Cluster(options.server, directory, size=3 if options.full else 1,
                          timing=CALM + ["--max-txn-ops=2000", "--quota-backend-bytes=-1"])
        for member in cluster.members:
            member.in_child.append(limit_memory)
        try:
            run_case(cluster.start(), *case)
        finally:
            cluster.stop()
            shutil.rmtree(directory)


if __name__ == "__main__":
    main()
