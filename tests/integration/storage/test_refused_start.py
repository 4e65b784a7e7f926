"""Every kind of file in a data directory is damaged in turn: a flipped bit, a truncation, a removal. The member must
either serve all acknowledged data, or refuse to start with the directory unchanged, or stop at the read that meets the
damage and serve everything once the damage is undone. Starts that are refused for other reasons change nothing either.
"""

import glob
import os
import pathlib
import random
import shutil
import struct
import subprocess
import zlib

import grpc
import pytest

from harness import stores, support
from harness.client import Client, rpc
from storage.common import expect_fatal_exit, starts

pytestmark = pytest.mark.xdist_group("refused_start")

FLAGS = ["--snapshot-count=10", "--snapshot-catchup-entries=1"]
LAST_VALUE = b"the last write"
LOCKS = ("member/LOCK", "wal/LOCK")  # they hold the process id


def read_all(server):
    """All keys and values, or None if the request fails."""
    calls = support.Calls(server.target)
    try:
        answer = calls.unary("etcdserverpb.KV/Range")(rpc.RangeRequest(**stores.EVERYTHING).SerializeToString(),
                                                      timeout=support.PATIENCE_S)
        return [kv.SerializeToString() for kv in rpc.RangeResponse.FromString(answer).kvs]
    except grpc.RpcError:
        return None
    finally:
        calls.close()


def read(path):
    return pathlib.Path(path).read_bytes()


def write(path, data):
    pathlib.Path(path).write_bytes(data)


def contents(directory):
    """Every name under the directory, with a checksum for files."""
    paths = glob.glob(directory + "/**", recursive=True)
    return {os.path.relpath(path, directory): os.path.isfile(path) and zlib.crc32(read(path))
            for path in paths if not path.endswith(LOCKS)}


def manifest_records(data):
    """The offsets of the records in a MANIFEST of less than one block."""
    at = 0
    while at < len(data):
        yield at
        at += 7 + struct.unpack_from("<H", data, at + 4)[0]


def flipped(data, at, bit):
    return data[:at] + bytes([data[at] ^ 1 << bit]) + data[at + 1:]


class Original:
    """A stopped member's directory. The first WAL segment is gone, so the store is needed. The store has several
    tables, and a reclaimed and a growing file of the record log. The last writes are not flushed."""

    def __init__(self, server, is_killed):
        self.directory, self.is_killed = server.data_dir, is_killed
        client, store = Client(server), server.data_dir + "/member/store/1"
        for i in range(18):
            client.put("large", os.urandom(1 << 20))
            client.put("small/%d" % i, os.urandom(100))
        client.compact(client.put("large", "gone"), physical=True)
        client.call("Maintenance/Defragment", rpc.DefragmentRequest())
        tables = stores.tables(store)

        def is_flushed():
            client.put("later/%d" % random.randrange(50), os.urandom(100))
            return stores.tables(store) - tables and not os.path.exists(server.data_dir + "/member/wal/%016x.wal" % 1)

        support.wait_until("the store is flushed and the first segment is deleted", is_flushed)
        client.put("last", LAST_VALUE)
        self.data = read_all(server)
        (server.kill if is_killed else server.terminate)()


class Copy:
    """A member on a copy of the original, which a test damages."""

    def __init__(self, new_member, original):
        self.original = original
        self.server = new_member(*FLAGS, start=False)
        self.directory = self.server.data_dir
        self.store = self.directory + "/member/store"
        self.reset()

    def reset(self):
        self.server.stop()
        shutil.rmtree(self.directory, ignore_errors=True)
        shutil.copytree(self.original.directory, self.directory)

    def expect_refusal(self, text):
        before = contents(self.directory)
        assert not starts(self.server)
        expect_fatal_exit(self.server, text)
        assert contents(self.directory) == before

    def try_damage(self, what, name, damaged):
        """`damaged` is the new content of the file, or None to remove it."""
        print("%s: %s" % (name, what))
        path = os.path.join(self.directory, name)
        intact = read(path)
        if damaged is None:
            os.unlink(path)
        else:
            write(path, damaged)
        before = contents(self.directory)
        found = read_all(self.server) if starts(self.server) else None
        if found is None:
            expect_fatal_exit(self.server)
            after = contents(self.directory)
            write(path, intact)
            if after == before:
                return
            # Tables and finished record files are read on demand, so a flipped bit is found after the start.
            is_read_later = damaged and len(damaged) == len(intact) and (".ldb" in name or "records-" in name)
            assert is_read_later, "the start was refused, but the directory has changed"
            found = read_all(self.server.start())
        assert found == self.original.data
        self.reset()


@pytest.fixture(scope="module")
def killed(new_member):
    return Original(new_member(*FLAGS), is_killed=True)


@pytest.fixture
def copy(new_member, killed):
    return Copy(new_member, killed)


def damage_every_file(copy, rng):
    original = copy.original
    for name in sorted(contents(original.directory)):
        if os.path.isdir(os.path.join(original.directory, name)):
            continue
        data = read(os.path.join(original.directory, name))
        used = len(data.rstrip(b"\0"))
        if original.is_killed and name.endswith(".wal") and LAST_VALUE in data:
            # After a crash, damage to the last write cannot be told from a write that never completed.
            used = data.index(LAST_VALUE) - 4096
        copy.try_damage("removed", name, None)
        if used > 0:
            at, bit, cut = rng.randrange(used), rng.randrange(8), rng.randrange(used)
            copy.try_damage("bit %d of byte %d flipped" % (bit, at), name, flipped(data, at, bit))
            copy.try_damage("truncated to %d bytes" % cut, name, data[:cut])
        if "MANIFEST" in name:  # LevelDB treats both kinds of damage as the end of the file
            records = list(manifest_records(data))
            for at in (records[2], records[-1]):
                copy.try_damage("wrong length at %d" % at, name, flipped(data, at + 5, 6))
                copy.try_damage("truncated before the record at %d" % at, name, data[:at])
    assert read_all(copy.server.start()) == original.data
    copy.reset()


def test_damage_to_any_file_after_a_crash_is_detected_or_harmless(copy, seed, scale):
    rng = random.Random(seed)
    for _ in range(scale(1, hunt=2)):
        damage_every_file(copy, rng)


@pytest.mark.hunt
def test_damage_to_any_file_after_a_clean_stop_is_detected_or_harmless(new_member, seed):
    damage_every_file(Copy(new_member, Original(new_member(*FLAGS), is_killed=False)), random.Random(seed))


def test_wrong_wal_dir_is_refused(copy):
    copy.server.extra.append("--wal-dir=" + os.path.dirname(copy.directory) + "/elsewhere/wal")
    copy.expect_refusal("--wal-dir is wrong")


def test_missing_store_is_refused(copy):
    copy.server.extra.append("--force-new-cluster")
    shutil.rmtree(copy.store)
    copy.expect_refusal("the log begins after")


def set_head(build, copy, *fields):
    stores.run(build.test_program("put_row"), copy.store + "/1", b"Mhead".hex(), struct.pack("<5Q", *fields).hex())


@pytest.mark.parametrize("head, text", [
    pytest.param((50, 2, 50, 0, 999), "feature level 999", id="later-feature-level"),
    pytest.param((10 ** 9, 2, 50, 0, 2), "the log ends at", id="ahead-of-the-wal"),
    pytest.param((1, 1, 1, 0, 2), "the log begins after", id="behind-the-wal")])
def test_unusable_store_is_refused_before_any_cleanup(build, copy, head, text):
    copy.server.extra.append("--force-new-cluster")
    set_head(build, copy, *head)
    # An accepted start would clean up another generation, a spare segment, and a torn write in the WAL.
    os.makedirs(copy.store + "/7")
    write(copy.store + "/7/000005.ldb", b"part of a snapshot")
    write(copy.directory + "/member/wal/spare.tmp", b"spare")
    newest = max(glob.glob(copy.directory + "/member/wal/*.wal"))
    data = read(newest)
    write(newest, flipped(data, len(data.rstrip(b"\0")) + 100, 0))
    copy.expect_refusal(text)


def test_store_of_another_term_is_refused(build, copy):
    # The oldest segment's header has the index before its first entry (docs/internals/data_directory.md), the lowest
    # that the store may have.
    index, = struct.unpack_from("<Q", read(min(glob.glob(copy.directory + "/member/wal/*.wal"))), 64)
    set_head(build, copy, index, 77, 50, 0, 2)
    copy.expect_refusal("the log has another term there")


def damage_manifest(copy):
    manifest, = glob.glob(copy.store + "/1/MANIFEST-*")
    data = read(manifest)
    write(manifest, flipped(data, list(manifest_records(data))[2] + 5, 6))


@pytest.mark.smoke
def test_damaged_store_that_needs_migration_is_refused(copy):
    os.unlink(copy.store + "/1/sound.log")  # without it, the store is migrated as if version 0.1.0 had written it
    damage_manifest(copy)
    copy.expect_refusal("MANIFEST")


def test_quoralutl_defrag_leaves_a_damaged_store_unchanged(build, copy):
    damage_manifest(copy)
    before = contents(copy.directory)
    done = subprocess.run([build.utl, "defrag", "--data-dir", copy.directory], capture_output=True, check=False)
    assert done.returncode != 0
    assert contents(copy.directory) == before
