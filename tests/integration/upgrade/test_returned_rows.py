"""This version repairs stores of the first release in which deleted keys have reappeared.

With that release, LevelDB could bring a deleted row back when it merged tables. Here put_row does it on purpose,
with the stores and rows from write_deleted_rows in tests/released/make-sample.
"""

import os

from harness import cluster_samples, released, stores
from harness.client import Client, rpc
from harness.cluster import CALM
from harness.support import wait_until

SAMPLE = released.OLDEST + "-deleted-rows"


def resurrect(build, member, row):
    store = os.path.join(member.data_dir, "member", "store", "1")
    stores.run(build.test_program("put_row"), store, *row)


def wait_for_keys(member, expected):
    client = Client(member)

    def keys():
        response = client.range("", prefix=True, serializable=True)
        assert response.count == len(response.kvs)
        return {pair.key.decode() for pair in response.kvs}

    wait_until("%s has exactly %s" % (member.label, sorted(expected)), lambda: keys() == expected)


def test_single_member_deletes_provably_stale_keys_and_reports_the_rest(build, new_member, directory):
    member = new_member(data_dir=directory + "/single", start=False)
    for row in released.extract(SAMPLE, directory)["single"]:
        resurrect(build, member, row)

    for _ in range(2):
        wait_for_keys(member.start(), {"old", "new", "last", "unknown"})
        member.wait_for_log('no other member can verify them","keys":')
        member.terminate()
    Client(member.start()).delete("unknown")  # as the manual advises
    wait_for_keys(member, {"old", "new", "last"})


def test_other_members_resolve_a_key_that_one_member_cannot(build, network, directory):
    row, = released.extract(SAMPLE, directory)["cluster"]
    cluster = cluster_samples.new_cluster(False, build.server, directory, CALM)
    keys = {"a", "z", "new", "last"}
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
