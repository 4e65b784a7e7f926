"""This version repairs stores of the first release in which deleted keys have reappeared.

With that release, LevelDB could bring a deleted row back when it merged tables. Here put_row does it on purpose.
"""

import os

from harness import released, stores
from harness.client import Client, rpc
from harness.cluster import CALM
from harness.support import wait_until

FLUSH_OFTEN = "--snapshot-count=1"


def stored_row(client, key):
    """The row of a live key. Its value is the position within the revision, and the message without the key."""
    pair = client.range(key).kvs[0]
    pair.key = b""
    return b"K" + key.encode(), b"\0" + pair.SerializeToString()


def resurrect(build, member, row):
    store = os.path.join(member.data_dir, "member", "store", "1")
    stores.run(build.test_program("put_row"), store, *(part.hex() for part in row))


def flush(client, members):
    """Waits until all earlier writes are in tables. The first new table may come from a flush that began earlier. The
    first release flushes at most once a second, and only on a write."""
    for _ in range(2):
        before = {member: stores.tables(member.data_dir) for member in members}
        wait_until("every store is flushed", lambda: client.put("last") and all(
            stores.tables(member.data_dir) - before[member] for member in members), interval=0.25)


def wait_for_keys(member, expected):
    client = Client(member)

    def keys():
        response = client.range("", prefix=True, serializable=True)
        assert response.count == len(response.kvs)
        return {pair.key.decode() for pair in response.kvs}

    wait_until("%s has exactly %s" % (member.label, sorted(expected)), lambda: keys() == expected)


def test_single_member_deletes_provably_stale_keys_and_reports_the_rest(build, new_member):
    member = new_member(FLUSH_OFTEN, binary=released.version(released.OLDEST).server)
    client = Client(member)
    for key in "old", "unknown", "proven":
        client.put(key)
    client.put("leased", lease=client.grant(1000, ID=7))
    rows = [stored_row(client, key) for key in ("unknown", "leased", "proven")]
    client.delete("unknown")  # the compaction removes the evidence of this deletion
    client.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=7))
    client.compact(client.put("new"), physical=True)
    client.delete("proven")
    flush(client, [member])
    member.terminate()
    for row in rows:
        resurrect(build, member, row)

    member.binary = build.server
    for _ in range(2):
        wait_for_keys(member.start(), {"old", "new", "last", "unknown"})
        member.wait_for_log('no other member can verify them","keys":')
        member.terminate()
    Client(member.start()).delete("unknown")  # as the manual advises
    wait_for_keys(member, {"old", "new", "last"})


def test_other_members_resolve_a_key_that_one_member_cannot(build, new_cluster):
    cluster = new_cluster(FLUSH_OFTEN, binary=released.version(released.OLDEST).server, timing=CALM)
    client = Client(cluster.members[0])
    for key in "a", "lock", "z":
        client.put(key)
    row = stored_row(client, "lock")
    client.delete("lock")
    client.compact(client.put("new"), physical=True)
    flush(client, cluster.members)
    keys = {"a", "z", "new", "last"}
    for member in cluster.members:
        wait_for_keys(member, keys)
    for member in cluster.members:
        member.terminate()
        member.binary = build.server
    damaged = cluster.members[2]
    resurrect(build, damaged, row)

    for member in cluster.start().members:
        wait_for_keys(member, keys)
    take_lock = rpc.TxnRequest(compare=[rpc.Compare(key=b"lock", target=rpc.Compare.CREATE, create_revision=0)],
                               success=[rpc.RequestOp(request_put=rpc.PutRequest(key=b"lock", value=b"new owner"))])
    assert Client(damaged).call("KV/Txn", take_lock).succeeded
    for member in cluster.members:
        wait_for_keys(member, keys | {"lock"})
    assert len({Client(member).call("Maintenance/HashKV", rpc.HashKVRequest()).hash for member in cluster.members}) == 1
