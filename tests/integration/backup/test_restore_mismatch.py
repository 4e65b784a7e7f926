"""Members that were restored from different snapshots notice it without any flag, and never serve the minority's data.

    restore_mismatch.py --server build/release/quorald --programs build/release [--case CASE | --all]

In each case two members are restored alike and the third one differently. The odd member starts first, together with
one of the others, so that it takes part in the first quorum. A read is sent to it at once, and must return the
majority's data, or an error. The third member breaks the tie, and the odd one is resynchronized.
"""

import os
import shutil
import subprocess
import sys
import urllib.request

import grpc

from harness import support
from harness.cluster import Cluster

TIMING = ["--heartbeat-interval=100", "--election-timeout=1000"]
MISMATCH = b"were restored from different snapshots"
LEASE = 7

rpc, _ = support.load_messages()
EVERYTHING = rpc.RangeRequest(key=b"\0", range_end=b"\0", serializable=True)


def bump(by):
    return ["--bump-revision=%d" % by, "--mark-compacted"]


# What the majority and the odd member are restored from: a snapshot of make_snapshots, and options.
CASES = {
    "older": (["more"], ["first"]),
    "newer": (["first"], ["more"]),
    "lease": (["lease"], ["first"]),
    "compacted": (["compacted"], ["more"]),
    "bumped": (["more"] + bump(1000), ["first"] + bump(1000)),
    "options": (["more"] + bump(1000), ["more"] + bump(2000)),
    "revision": (["more"], ["more", "--revision=5"]),
}
DEFAULT_CASES = ("bumped", "lease")


def make_snapshots(options, directory):
    """Four snapshots of one server, each after a further change."""
    source = Cluster(options.server, directory, size=1).start()
    server = source.members[0]

    def put(numbers):
        for number in numbers:
            source.call(server, "KV/Put", rpc.PutRequest(key=b"key%d" % number, value=b"value"))

    changes = {
        "first": lambda: put(range(3)),
        "lease": lambda: source.call(server, "Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=LEASE, TTL=5000)),
        "more": lambda: put(range(2, 6)),
        "compacted": lambda: source.call(server, "KV/Compact", rpc.CompactionRequest(revision=6, physical=True)),
    }
    for name, change in changes.items():
        change()
        subprocess.run([os.path.join(options.programs, "quoralctl"), "--endpoints", server.target, "snapshot", "save",
                        os.path.join(directory, name + ".db")], check=True, capture_output=True)
    source.stop()


def restore(options, snapshots, member, source):
    identity = [f for f in member.extra if f.startswith(("--name=", "--initial-cluster=", "--initial-advertise-peer"))]
    subprocess.run([os.path.join(options.programs, "quoralutl"), "snapshot", "restore", "--data-dir", member.data_dir,
                    os.path.join(snapshots, source[0] + ".db")] + source[1:] + identity,
                   check=True, capture_output=True)


def data_of(response):
    parsed = rpc.RangeResponse.FromString(response)
    return parsed.header.revision, list(parsed.kvs)


def state_of(cluster, member):
    leases = rpc.LeaseLeasesResponse.FromString(cluster.call(member, "Lease/LeaseLeases", rpc.LeaseLeasesRequest()))
    hashed = rpc.HashKVResponse.FromString(cluster.call(member, "Maintenance/HashKV", rpc.HashKVRequest()))
    return data_of(cluster.call(member, "KV/Range", EVERYTHING)), list(leases.leases), hashed.compact_revision


def has_leader(member):
    """The Status call would wait until the member serves."""
    with urllib.request.urlopen(member.url + "/metrics", timeout=support.PATIENCE_S) as page:
        return b"\netcd_server_has_leader 1" in page.read()


def run_case(options, snapshots, directory, case):
    cluster = Cluster(options.server, directory, timing=TIMING)
    odd, first, last = cluster.members
    for member in cluster.members:
        restore(options, snapshots, member, CASES[case][member is odd])
    odd.start(wait=False)
    early = support.Calls(odd.target)
    early_read = early.unary("etcdserverpb.KV/Range").future(EVERYTHING.SerializeToString(), wait_for_ready=True)
    first.start(wait=False)
    for member in (odd, first):
        cluster.wait("%s reports the mismatch" % member.label, lambda m=member: MISMATCH in m.log_since_start())
    cluster.wait("the two elect a leader", lambda: has_leader(odd))
    if any(support.READY[0] in member.log_since_start() for member in (odd, first)):
        support.fail("%s: a member serves although no majority agrees with it" % case)
    last.start(wait=False)
    for member in cluster.members:
        member.wait_ready(support.PATIENCE_S)

    states = [state_of(cluster, member) for member in cluster.members]
    if states.count(states[0]) != len(states):
        support.fail("%s: the members differ: %s" % (case, states))
    try:
        if data_of(early_read.result(support.PATIENCE_S)) != states[0][0]:
            support.fail("%s: the odd member has served its own data" % case)
    except grpc.RpcError:
        pass  # clients fail over to another member
    early.close()
    for member in cluster.members:
        if (b"installs a snapshot" in member.log_since_start()) != (member is odd):
            support.fail("%s: the wrong store was replaced:\n%s" % (case, member.tail(40)))

    # The check is not repeated: after a restart the member serves reads without a quorum, as any other does.
    cluster.call(first, "KV/Put", rpc.PutRequest(key=b"later", value=b"value"))
    first.terminate()
    cluster.stop()
    cluster.channels.clear()
    cluster.call(first.start(wait=False), "KV/Range", EVERYTHING)
    cluster.stop()


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--programs", required=True, help="build directory with quoralctl and quoralutl")
    parser.add_argument("--case", choices=sorted(CASES), action="append")
    parser.add_argument("--all", action="store_true", help="run every case")
    options = support.parse(parser)
    cases = list(CASES) if options.all else options.case or DEFAULT_CASES
    snapshots = support.scratch("mismatch", in_memory=True)
    make_snapshots(options, snapshots)
    for case in cases:
        directory = support.scratch("mismatch", in_memory=True)
        run_case(options, snapshots, directory, case)
        shutil.rmtree(directory)
    shutil.rmtree(snapshots)
    support.count("a member restored from other data is found and resynchronized: %s" % ", ".join(cases))
    sys.exit(0)


if __name__ == "__main__":
    main()
