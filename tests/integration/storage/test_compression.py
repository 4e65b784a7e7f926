"""The store compresses large values, which clients and etcd must not notice."""

import os

from harness import stores
from harness.client import Client, rpc
from harness.contents import LEVEL_COMPRESSION

KEYS = 20
VALUE_BYTES = 20000


def write(client, rounds):
    """Writes compressible values, and returns the number of bytes by which the store has grown."""
    before = client.status().dbSizeInUse
    for i in range(rounds * KEYS):
        client.put("key/%02d" % (i % KEYS), (b"write %d, " % i * VALUE_BYTES)[:VALUE_BYTES])
    return client.status().dbSizeInUse - before


def test_data_above_the_quota_fits_when_compressed_and_survives_a_crash_and_a_restore(build, new_member, directory):
    quota = 1 << 20
    rounds = 5
    member = new_member("--quota-backend-bytes=%d" % quota)
    member.wait_for_log("feature level has risen", lambda entry: entry["to"] >= LEVEL_COMPRESSION)
    assert write(Client(member), rounds) < quota < rounds * KEYS * VALUE_BYTES
    member.kill()

    backup = stores.save(member.start(), os.path.join(directory, "backup.db"))
    restored = stores.quorald_from(build, backup, directory, "restored")
    assert Client(restored).status().dbSizeInUse < quota < os.path.getsize(backup)
    etcd = stores.etcd_from(backup, directory)
    last = Client(member).status().header.revision
    for server in member, restored:
        both = stores.Both(server, etcd)
        both.ranges([last, last - KEYS])
        both.hashes([last])
        both.events(last - 2 * KEYS, last)
        both.ask("KV/Range", rpc.RangeRequest(sort_target=rpc.RangeRequest.VALUE, sort_order=rpc.RangeRequest.DESCEND,
                                              limit=5, **stores.EVERYTHING))
