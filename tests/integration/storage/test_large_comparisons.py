"""A member with 256 MiB compares more compressed values than fit in its memory."""

from collections.abc import Callable

import pytest

from harness.client import rpc
from harness.cluster import CALM, Cluster
from storage.common import LimitedServer

KEYS, KEYS_PER_TXN = 5000, 20
VALUE = b"v" * 64000


@pytest.mark.hunt
@pytest.mark.long
def test_comparing_320_mb_of_compressed_values(new_cluster: Callable[..., Cluster], directory: str) -> None:
    cluster = new_cluster(directory=directory, size=1, timing=CALM, make=LimitedServer)
    member = cluster.leader()

    def succeeds(**txn: object) -> bool:
        return bool(rpc.TxnResponse.FromString(cluster.call(member, "KV/Txn", rpc.TxnRequest(**txn))).succeeded)

    def put(number: int, value: bytes) -> dict[str, object]:
        return {"request_put": {"key": b"k%05d" % number, "value": value}}

    for first in range(0, KEYS, KEYS_PER_TXN):
        assert succeeds(success=[put(first + i, VALUE) for i in range(KEYS_PER_TXN)])
    values = {"key": b"k", "range_end": b"l", "target": "VALUE"}
    compare = [{**values, "result": "GREATER", "value": b"a"}, {**values, "result": "EQUAL", "value": VALUE}]
    change_last_byte = [put(KEYS - 1, VALUE[:-1] + b"w")]
    for expected in (True, False):
        assert succeeds(compare=compare) == expected
        assert succeeds(compare=compare, success=change_last_byte) == expected
