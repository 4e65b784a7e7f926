"""A restored member/ that is copied over an older one is refused with the cause and a remedy, and is left unchanged."""

import os
import random
import shutil
from pathlib import Path

import pytest

from harness import stores, support
from harness.client import Client, Ctl
from harness.support import wait_until

CAUSE = "a restored member was copied over an older one"
JOIN = ["--join=default=http://localhost:2380", "--allow-open-join",
        "--initial-advertise-peer-urls=http://localhost:2380"]


def save_and_stop(build, member):
    Client(member).put("key", "saved")
    Ctl(build.ctl, member)("snapshot", "save", member.data_dir + ".db")
    Client(member).put("key", "later")
    member.terminate()


def restore_over(build, member, *flags):
    restored = support.scratch("restored", in_memory=True)
    stores.run(build.utl, "snapshot", "restore", member.data_dir + ".db", "--data-dir", restored, *flags)
    shutil.copytree(restored, member.data_dir, dirs_exist_ok=True)


def files(member):
    return {path: path.stat().st_mtime_ns for path in Path(member.data_dir).rglob("*")
            if path.is_file() and path.name != "LOCK"}


def refusal(member):
    member.start(wait=False)
    wait_until("the member exits or serves", lambda: not member.alive() or support.READY[0] in member.log_since_start())
    assert member.kill() == 1
    return member.log_fatal()[-1]


def assert_refused(member, leftover):
    before, flags = files(member), member.extra
    for member.extra in (flags + JOIN, flags + ["--force-new-cluster"] * (leftover != "SHORT_LOG"), flags):
        error = refusal(member)
        assert CAUSE in error and leftover in error and "restore again" in error
        assert "replaced" not in error and "salvage" not in error
    assert files(member) == before


def follow_remedy(build, member, *flags):
    shutil.rmtree(member.data_dir)
    restore_over(build, member, *flags)
    assert Client(member.start()).get("key") == b"saved"


def test_older_end_marker(build, member):
    save_and_stop(build, member)
    for token in ("etcd-cluster", "another"):
        restore_over(build, member, "--initial-cluster-token", token)
        assert_refused(member, "end marker")
    assert CAUSE in stores.run(build.utl, "verify", member.data_dir, code=2).stdout
    follow_remedy(build, member)


def test_older_segments_and_record_list(build, member, client, ctl):
    """The list covers fewer frames than the restore writes, so the record log's own checks accept it."""
    value = random.Random(1).randbytes(1 << 20)
    client.put("key", value)
    client.compact(client.put("key"), physical=True)
    ctl("defrag", "--command-timeout=%ds" % support.PATIENCE_S)
    for i in range(17):
        client.put("large%d" % i, value)
    save_and_stop(build, member)
    restore_over(build, member)
    assert_refused(member, "segments")

    wal = Path(member.data_dir, "member", "wal")
    (wal / ("%016x.wal" % 2)).rename(wal / ("%016x.wal" % 9))  # as if the segments between had been purged
    assert_refused(member, "segments")

    shutil.rmtree(wal)
    restore_over(build, member)
    assert_refused(member, "files of the older store")


@pytest.mark.parametrize("marker", ["SHORT_LOG", "SETTING_ASIDE"])
def test_older_damage_marker(build, member, marker):
    save_and_stop(build, member)
    shutil.rmtree(member.data_dir)
    restore_over(build, member)
    Path(member.data_dir, "member", marker).touch()
    assert_refused(member, marker)


def test_older_log_in_wal_dir(build, new_member, directory):
    wal = os.path.join(directory, "wal")
    member = new_member("--wal-dir=" + wal)
    for _ in ("a founder's log", "the log of an earlier restore, which seems to continue the store"):
        save_and_stop(build, member)
        restore_over(build, member)
        assert_refused(member, "older write-ahead log")
        shutil.rmtree(member.data_dir)
        restore_over(build, member)
        assert_refused(member, "older write-ahead log")
        shutil.rmtree(wal)
        os.makedirs(wal + "/lost+found")  # like a mount point, which can only be emptied
        follow_remedy(build, member, "--wal-dir", wal)


def test_files_that_are_never_read_do_not_prevent_a_start(build, member):
    save_and_stop(build, member)
    member.start().terminate()
    root = Path(member.data_dir, "member")
    shutil.copytree(root / "store/1", root / "store/2")
    shutil.rmtree(root / "wal")
    restore_over(build, member)
    assert Client(member.start()).get("key") == b"saved"


@pytest.mark.parametrize("is_zeroed", [False, True])
def test_damage_after_the_first_start_is_still_reported_as_damage(build, member, is_zeroed):
    save_and_stop(build, member)
    follow_remedy(build, member)
    member.terminate()
    segment = Path(member.data_dir, "member", "wal", "%016x.wal" % 1)
    data = bytearray(segment.read_bytes())
    batch_mark = bytes.fromhex("D9A7C3B5")
    restored_bytes = data.index(batch_mark, data.index(batch_mark) + 1) - 44  # the mark's offset in its batch
    data[restored_bytes] ^= 1  # only what the restore wrote remains readable
    segment.write_bytes(data[:restored_bytes].ljust(len(data), b"\0") if is_zeroed else data)
    error = refusal(member)
    assert ("ends at offset" if is_zeroed else "is corrupt") in error and CAUSE not in error
    assert CAUSE not in stores.run(build.utl, "verify", member.data_dir, code=2).stdout


@pytest.mark.parametrize("has_wal_dir", [False, True])
def test_an_interrupted_first_start_with_force_new_cluster_can_be_repeated(build, member, directory, has_wal_dir):
    save_and_stop(build, member)
    shutil.rmtree(member.data_dir)
    restore_over(build, member, "--initial-cluster=default=http://localhost:2380,other=http://localhost:2381")
    member.extra = member.extra + ["--force-new-cluster"]
    root = Path(member.data_dir, "member")
    if has_wal_dir:
        member.extra.append("--wal-dir=%s" % shutil.copytree(root / "wal", Path(directory, "wal")))
    lock = root / "store/1/LOCK"
    lock.unlink()
    lock.mkdir()  # startup now fails after it has written to the WAL, when LevelDB opens the store
    assert "LOCK" in refusal(member) and b"forced a new cluster" in member.log_since_start()
    lock.rmdir()
    (root / "store/1/MANIFEST-000009").touch()  # as after a crash before LevelDB has updated CURRENT
    member.start(wait=False)
    wait_until("the member exits or serves", lambda: not member.alive() or support.READY[0] in member.log_since_start())
    assert CAUSE.encode() not in member.log_since_start()
    assert Client(member).get("key") == b"saved"
