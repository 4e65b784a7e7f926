"""quoralutl verify and salvage on the data directories of real members.

tests/unit/cli/utl/test_salvage.c covers random damage.
"""

import glob
import hashlib
import os
import random
from pathlib import Path

import pytest

from harness import released, stores, support
from harness.client import Client, Ctl, rpc
from harness.support import wait_until

ODD_KEY = b'odd\n"\x1b[2J\xff'


def utl(build, code, *arguments):
    """Returns stdout and stderr of a command that must exit with `code`."""
    done = stores.run(build.utl, *arguments, code=code)
    return done.stdout + done.stderr


def keys(server, revision=0):
    return list(Client(server).range("", prefix=True, revision=revision).kvs)


def snapshot(client):
    stream = client.calls.server_stream("etcdserverpb.Maintenance/Snapshot")(b"", timeout=support.PATIENCE_S)
    return b"".join(rpc.SnapshotResponse.FromString(part).blob for part in stream)


def fill(server):
    """Writes keys, a lease, deletions and a compaction. Returns a client."""
    server.wait_for_log("feature level has risen")  # users and the record log need it
    client = Client(server)
    client.grant(9000, ID=7)
    revisions = [client.put("key/%d" % (i % 30), str(i), lease=7 * (i % 5 == 0)) for i in range(100)]
    client.delete("key/2", prefix=True)
    client.compact(revisions[50], physical=True)
    client.put("last", "")
    return client


def fingerprint(*directories):
    """Names, contents and modification times of all files and directories."""
    return {path: (os.stat(path).st_mtime_ns, os.path.isfile(path) and hashlib.md5(Path(path).read_bytes()).digest())
            for directory in directories for path in glob.glob(directory + "/**", recursive=True)}


@pytest.mark.smoke
def test_salvage_of_an_intact_member_equals_its_snapshot(build, new_member, directory):
    """With --wal-dir, with users, and after kill -9."""
    wal, out = os.path.join(directory, "wal"), os.path.join(directory, "backup.db")
    member = new_member("--wal-dir=" + wal, "--snapshot-count=40", "--bcrypt-cost=4")
    data, client = member.data_dir, fill(member)
    for command in ("role add reader", "user add ada:secret"):
        Ctl(build.ctl, member)(*command.split())
    saved = snapshot(client)
    member.kill()
    before = fingerprint(data, wal)
    assert "No damage found" in utl(build, 0, "verify", data, "--wal-dir", wal)
    assert "--wal-dir" in utl(build, 2, "verify", data)
    os.makedirs(out + ".salvaging/store")  # left by a salvage that was killed
    Path(out + ".salvaging/store/CURRENT").write_text("garbage")
    utl(build, 0, "salvage", data, out, "--wal-dir", wal)
    support.check(Path(out).read_bytes() == saved, "the salvaged file differs from the member's snapshot")
    assert glob.glob(out + "*") == [out]
    assert fingerprint(data, wal) == before


def test_running_members_and_other_directories_are_refused(build, member, directory):
    for command in (["verify", member.data_dir], ["salvage", member.data_dir, directory + "/backup.db"]):
        assert "stop the member first" in utl(build, 1, *command, "--timeout=1ms")
    assert not os.listdir(directory)
    assert "not the data directory" in utl(build, 1, "verify", directory)


def flip(data_dir, text):
    """Flips one bit of this text in the record log."""
    for path in glob.glob(data_dir + "/member/store/*/records-*"):
        at = Path(path).read_bytes().find(text)
        if at >= 0:
            with open(path, "r+b") as file:
                file.seek(at)
                file.write(bytes([text[0] ^ 1]))
            return
    support.fail("the record log does not contain %r" % text)


@pytest.fixture
def overwritten(new_member):
    """A killed member with an overwritten value that only its store holds. Returns it, that revision, and its keys."""
    member = new_member("--snapshot-count=10")
    client = fill(member)
    old = client.put(ODD_KEY, "the old value")
    client.put(ODD_KEY, "the new value")
    value = random.Random(1).randbytes(1 << 20)
    for _ in range(18):
        client.put("filler", value)
    first = os.path.join(member.data_dir, "member/wal/0000000000000001.wal")
    wait_until("the first log segment is deleted", lambda: client.put("filler", "") and not os.path.exists(first))
    held = keys(member)
    member.kill()
    return member, old, held


def test_salvage_saves_every_key_despite_a_damaged_old_value(build, overwritten, directory):
    member, old, held = overwritten
    out = os.path.join(directory, "salvaged.db")
    flip(member.data_dir, b"the old value")
    line = r'earlier value of "odd\n\"\x1b[2J\xff" (revision %d)' % old
    assert "damaged: " + line in utl(build, 2, "verify", member.data_dir)
    assert "lost: " + line in utl(build, 2, "salvage", member.data_dir, out)
    assert keys(stores.quorald_from(build, out, directory, "restored")) == held


def test_compaction_removes_a_damaged_old_value(build, overwritten):
    member, _, _ = overwritten
    client = Client(member.start())
    flip(member.data_dir, b"the old value")
    client.compact(client.put("after", ""), physical=True)
    snapshot(client)
    client.call("Maintenance/Defragment", rpc.DefragmentRequest())
    held = keys(member)
    member.terminate()
    utl(build, 0, "verify", member.data_dir)
    assert keys(member.start()) == held


@pytest.mark.parametrize("name", released.levels_in_ci(released.NAMES))
def test_salvage_reads_released_formats(build, directory, name):
    """A sample has older data only in the store, and the newest only in the write-ahead log."""
    sample, out = released.sample(name, directory), os.path.join(directory, "salvaged.db")
    utl(build, 0, "verify", sample.data_dir)
    utl(build, 0, "salvage", sample.data_dir, out)
    restored = stores.quorald_from(build, out, directory, "restored")
    for revision in (sample.revision, sample.compacted):
        assert keys(restored, revision) == list(sample.keys(revision))
    assert Client(restored).status().header.revision == sample.revision
