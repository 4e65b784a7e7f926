"""Members that were restored from different snapshots detect it without any flag, and never serve the minority's data.

In each case two members are restored alike and the third one differently. The odd member starts first, together with
one of the others, so that it takes part in the first quorum. A read is sent to it at once, and must return the
majority's data, or an error. The third member breaks the tie, and the odd one is resynchronized.
"""

import grpc
import pytest

from harness import stores, support
from harness.client import Client, rpc
from harness.support import wait_until

MISMATCH = "were restored from different snapshots"
EVERYTHING = rpc.RangeRequest(serializable=True, **stores.EVERYTHING)


def bump(by):
    return ["--bump-revision=%d" % by, "--mark-compacted"]


# The snapshot and the restore options of the majority, and those of the odd member.
CASES = {
    "older": (["more"], ["first"]),
    "newer": (["first"], ["more"]),
    "lease": (["lease"], ["first"]),
    "compacted": (["compacted"], ["more"]),
    "bumped": (["more"] + bump(1000), ["first"] + bump(1000)),
    "options": (["more"] + bump(1000), ["more"] + bump(2000)),
    "revision": (["more"], ["more", "--revision=5"]),
}
ALWAYS = ("bumped", "lease")


@pytest.fixture
def snapshots(client, ctl, directory):
    """Four snapshots of one server, each after a further change."""
    changes = {
        "first": lambda: [client.put("key%d" % i) for i in range(3)],
        "lease": lambda: client.grant(5000, ID=7),
        "more": lambda: [client.put("key%d" % i) for i in range(2, 6)],
        "compacted": lambda: client.compact(6, physical=True),
    }
    paths = {name: "%s/%s.db" % (directory, name) for name in changes}
    for name, change in changes.items():
        change()
        ctl("snapshot", "save", paths[name])
    return paths


def data_of(response):
    return response.header.revision, list(response.kvs)


def state_of(member):
    client = Client(member)
    return (data_of(client.call("KV/Range", EVERYTHING)),
            list(client.call("Lease/LeaseLeases", rpc.LeaseLeasesRequest()).leases),
            client.call("Maintenance/HashKV", rpc.HashKVRequest()).compact_revision)


@pytest.mark.parametrize("case", [pytest.param(c, marks=[pytest.mark.hunt] * (c not in ALWAYS)) for c in CASES])
def test_odd_member_is_resynchronized(build, new_cluster, snapshots, case):
    cluster = new_cluster(start=False)
    odd, first, last = cluster.members
    for member in cluster.members:
        name, *flags = CASES[case][member is odd]
        stores.run(build.utl, "snapshot", "restore", snapshots[name], "--data-dir", member.data_dir, *flags,
                   *stores.identity(member))
    odd.start(wait=False)
    early_read = Client(odd).calls.unary("etcdserverpb.KV/Range").future(EVERYTHING.SerializeToString(),
                                                                         wait_for_ready=True)
    first.start(wait=False)
    for member in (odd, first):
        member.wait_for_log(MISMATCH)
    # A Status call would wait until the member is ready.
    wait_until("the two elect a leader", lambda: odd.metric("etcd_server_has_leader"))
    for member in (odd, first):
        assert support.READY[0] not in member.log_since_start(), "it serves although no majority agrees with it"
    last.start(wait=False)
    for member in cluster.members:
        member.wait_ready(support.PATIENCE_S)

    states = [state_of(member) for member in cluster.members]
    assert states == [states[1]] * 3
    try:
        assert data_of(rpc.RangeResponse.FromString(early_read.result(support.PATIENCE_S))) == states[1][0]
    except grpc.RpcError:
        pass  # clients fail over to another member
    assert [member for member in cluster.members if member.log_entries("installs a snapshot")] == [odd]

    # The check is not repeated: after a restart the member serves reads without a quorum, as any other does.
    Client(first).put("later")
    first.terminate()
    cluster.stop()
    Client(first.start(wait=False)).call("KV/Range", EVERYTHING)
