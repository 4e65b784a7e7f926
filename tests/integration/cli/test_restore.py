"""quoralctl restore on a running server: the keys under a prefix are restored in one revision, or not at all."""

import os
import random
import subprocess

import pytest

from harness import stores, support
from harness.client import Client, rpc


def change(client, changes):
    """Applies {key: (value, lease)}. None deletes the key."""
    changes = list(changes.items())
    for at in range(0, len(changes), 100):
        txn = rpc.TxnRequest()
        for key, value in changes[at:at + 100]:
            if value is None:
                txn.success.add().request_delete_range.key = key
            else:
                txn.success.add().request_put.CopyFrom(rpc.PutRequest(key=key, value=value[0], lease=value[1]))
        client.call("KV/Txn", txn)


def state(client):
    """The revision, and {key: (value, lease)}."""
    answer = client.range("", prefix=True)
    return answer.header.revision, {kv.key: (kv.value, kv.lease) for kv in answer.kvs}


def differing(keys, wanted):
    return [key for key in keys.keys() | wanted.keys() if keys.get(key) != wanted.get(key)]


def prepare(client, seed, count):
    """Writes keys and then changes many. Returns the command that restores them, and the keys expected after it."""
    rng = random.Random(seed)
    for lease in (1, 2):
        client.grant(9000, ID=lease)
    change(client, {b"/a/%05d" % i: (rng.randbytes(40), 0) for i in range(count)})
    change(client, {b"/a/lives": (b"1", 1), b"/a/ended": (b"2", 2), b"/a/again": (b"2", 2), b"/b": (b"before", 0)})
    revision, keys = state(client)
    client.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=2))
    changes = {b"/a/%05d" % rng.randrange(count): (rng.randbytes(40), 0) for _ in range(count // 2)}
    changes.update({b"/a/%05d" % rng.randrange(count): None for _ in range(count // 4)})
    changes.update({b'/a/new "%d"\n' % i: (b"", 0) for i in range(100)})
    changes.update({b"/a/lives": None, b"/a/again": (b"3", 0), b"/b": (b"after", 0)})
    change(client, changes)
    del keys[b"/a/ended"]
    return ["restore", "--prefix=/a/", "--rev=%d" % revision], {**keys, b"/a/again": (b"3", 0), b"/b": (b"after", 0)}


@pytest.mark.parametrize("count", [pytest.param(200, marks=pytest.mark.smoke), 20000])
def test_keys_are_restored_in_one_revision(client, ctl, seed, count):
    restore, wanted = prepare(client, seed, count)
    before = client.status().header.revision
    assert ctl(*restore).endswith("restored in revision %d\n" % (before + 1))
    after, keys = state(client)
    assert after == before + 1
    assert not differing(keys, wanted)
    assert ctl(*restore).startswith("0 to restore, 0 to delete")
    assert client.status().header.revision == after


def test_dry_run_only_lists_the_changes(client, ctl, seed):
    restore, _ = prepare(client, seed, 200)
    before = state(client)
    lines = ctl(*restore, "--dry-run").splitlines()
    assert state(client) == before
    assert 'DELETE "/a/new \\"7\\"\\n"' in lines and 'PUT "/a/lives"' in lines
    assert "2 skipped because their leases no longer exist" in lines[-1]


def test_keys_that_have_a_lease_are_left_alone_unless_they_were_permanent(client, ctl):
    for lease in (1, 2):
        client.grant(9000, ID=lease)
    change(client, {b"/a/permanent": (b"old", 0), b"/a/session": (b"old", 1), b"/a/taken": (b"old", 1),
                    b"/a/deleted": (b"old", 1), b"/a/same": (b"old", 1), b"/a/unleased": (b"old", 1)})
    revision, before = state(client)
    live = {b"/a/lock/2": (b"", 2), b"/a/session": (b"new", 1), b"/a/taken": (b"new", 2)}
    change(client, {**live, b"/a/permanent": (b"new", 2), b"/a/deleted": None, b"/a/unleased": (b"new", 0),
                    b"/a/added": (b"new", 0)})
    printed = ctl("restore", "--prefix=/a/", "--rev=%d" % revision)
    assert "3 to restore, 1 to delete, 1 unchanged, 3 left alone because they have a lease\n" in printed
    assert state(client)[1] == {**before, **live}


@pytest.mark.parametrize("key, lease", [(b"/a/busy", 0), (b'/a/new "7"\n', 1)], ids=["new_key", "new_lease"])
def test_concurrent_write_aborts_the_restore(client, ctl, seed, key, lease):
    """The list of changes is larger than the pipe and its buffers, so quoralctl cannot commit until it is read."""
    restore, _ = prepare(client, seed, 5000)
    _, before = state(client)
    process = support.spawn([*ctl.command, *restore], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                            pipesize=4096)
    process.stdout.readline()
    change(client, {key: (b"", lease)})
    _, error = process.communicate(timeout=support.PATIENCE_S)
    assert process.returncode == 1 and "keys under the prefix were modified concurrently" in error
    assert not differing(state(client)[1], {**before, key: (b"", lease)})


def test_compacted_revision_is_refused(client, ctl):
    revision = client.put("/a/key")
    client.compact(client.put("/a/key"))
    done = ctl.run("restore", "--prefix=/a/", "--rev=%d" % revision)
    assert done.returncode == 1 and "required revision has been compacted" in done.stderr


def test_keys_are_restored_from_a_snapshot_of_etcd(client, ctl, seed, directory):
    """Neither the snapshot's history nor its other keys are restored, and a damaged snapshot changes nothing."""
    prepare(client, seed, 1000)
    rng = random.Random(seed)
    server = stores.start_etcd(support.scratch("etcd", in_memory=True))
    etcd = Client(server)
    change(etcd, {b"/a/%05d" % i: (rng.randbytes(40), 0) for i in range(500)})
    change(etcd, {b"/a/%05d" % (i * 3): None for i in range(100)})
    change(etcd, {b"/a/%05d" % (i * 7): (b"twice", 0) for i in range(50)})
    etcd.put("/b", "elsewhere")
    path = stores.save(server, os.path.join(directory, "backup.db"))
    ctl("restore", "--prefix=/a/", "--from=" + path)
    revision, keys = state(client)
    assert not differing(keys, {**state(etcd)[1], b"/b": (b"after", 0)})

    with open(path, "r+b") as file:
        file.seek(10000)
        file.write(b"damage")
    done = ctl.run("restore", "--prefix=/a/", "--from=" + path)
    assert done.returncode == 1 and "backup.db is not an intact snapshot" in done.stderr
    assert client.status().header.revision == revision
