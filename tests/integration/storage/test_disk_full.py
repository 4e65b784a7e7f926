"""A disk that is full before an alarm can refuse writes (test_quotas.py has those): the server stops with a clear
message, and with space again nothing acknowledged is lost. Needs root.
"""

import errno
import itertools
import os
import random
import shutil
import time
import types

import pytest

from harness import disks, support
from harness.disks import MIB
from harness.load import Ledger, Load, write
from storage.common import starts

pytestmark = pytest.mark.isolated

LARGE = (4000, 16000)  # bytes of a value
SEGMENT = 16 << 20  # of the log
WARNING = "not enough disk space for the next write-ahead log segment"
PUT_OFF = b"cannot flush the store: not enough"
FIRST, SECOND = "0000000000000001.wal", "0000000000000002.wal"
WORDS = ("no space left on device", "disk full", "disk is full", "enospc")


@pytest.fixture
def binary(build):
    return support.unwatched(build.server)


def write_until_it_ends(server, name, seed):
    """Returns the load, and the server's log."""
    load = Load(server.client_port, name, seed, inflight=32, value_bytes=LARGE).start()
    assert server.ends_within(3 * support.PATIENCE_S), "it must stop when its disk is full"
    load.join()
    code, server.process = server.process.returncode, None
    assert code != 0
    log = server.log_since_start().decode("utf-8", "replace")
    # Still full: it must say so again, or start; in no case may it damage anything.
    starts(server)
    server.stop()
    return load, log


def test_member_stops_on_a_full_disk_and_loses_nothing(binary, directory, seed, scale):
    """A file of ballast leaves little room."""
    rng = random.Random(seed)
    mount_point = disks.tmpfs(directory, 200 * MIB)
    server = disks.server_on(mount_point, directory, binary, ["--snapshot-count=1000"])
    for number in range(scale(2, hunt=6)):
        # A directory of its own for each round: what earlier ones left would be the first to fill the disk.
        shutil.rmtree(server.data_dir, ignore_errors=True)
        server.start()
        ballast = disks.add_ballast(mount_point, leave=rng.randint(20, scale(50, hunt=80)) * MIB)
        load, log = write_until_it_ends(server, "f%d" % number, number)
        assert any(words in log.lower() for words in WORDS), "ended without naming the full disk"
        assert load.acked() >= 100, "hardly wrote anything: no test of a disk that fills up"
        os.unlink(ballast)
        Ledger().check(server.start().target, load)
        server.stop()


def test_log_uses_its_whole_segment_without_space_for_the_next(binary, directory, new_member):
    """The log alone (--wal-dir) is on a file system that holds one segment and a part of the next."""
    mount_point = disks.tmpfs(directory, SEGMENT + (SEGMENT >> 2))
    server = new_member("--wal-dir=" + mount_point + "/log", binary=binary)
    load, log = write_until_it_ends(server, "w", 1)
    # The size of its batches decides whether the member allocates the segment or fills it with zeros.
    assert "the next log segment in %s/log: No space left on device" % mount_point in log and WARNING in log
    # The warning comes in the second half of the segment; all of the rest was used.
    with open(os.path.join(mount_point, "log", FIRST), "rb") as f:
        assert len(f.read().rstrip(b"\0")) >= SEGMENT - SEGMENT // 8
    # A start appends entries, and what is left of the segment may be too small even for those.
    disks.run("mount", "-o", "remount,size=%d" % (3 * SEGMENT), mount_point)
    Ledger().check(server.start().target, load)


def take_all_inodes(mount_point):
    """Returns the directory that holds them."""
    directory = os.path.join(mount_point, "taken")
    os.mkdir(directory)
    with pytest.raises(OSError) as raised:
        for number in itertools.count():
            open(os.path.join(directory, str(number)), "x").close()
    assert raised.value.errno == errno.ENOSPC
    return directory


def test_log_keeps_its_segments_while_the_store_has_no_inode(binary, directory):
    """Flushes cannot begin; the server says so once and goes on. What a server that believes its flushes does: it deletes
    the first segment, and is refused its next start, because the log begins behind the store.

    The inodes are taken before the first flush, so LevelDB has no table. One flush can leave two, and reads then make
    LevelDB merge them at an unpredictable time, which stops the member if there is no inode. So does a full file of the
    record log (64 MiB), which is why the number of writes is exact."""
    mount_point = disks.tmpfs(directory, 400 * MIB, "nr_inodes=200")
    logs = os.path.join(support.scratch("segments", in_memory=True), "wal")
    server = disks.server_on(mount_point, directory, binary, ["--wal-dir=" + logs, "--snapshot-count=1000"]).start()
    store = os.path.join(server.data_dir, "member", "store", "1")
    written = types.SimpleNamespace(writers=[])

    def write_some(count, **kind):
        written.writers += write(server, "w%d" % len(written.writers), count, **kind).writers

    def write_until(what, is_so, **kind):
        """The server asks for a flush with the next write after a second."""
        support.wait_until(what, lambda: is_so() or write_some(5, **kind), interval=0.1)

    write_until("the record log has a file", lambda: any(n.startswith("records-") for n in os.listdir(store)),
                value_bytes=LARGE)
    taken = take_all_inodes(mount_point)
    write_some(1800, value_bytes=LARGE)
    write_until("there is a second segment", lambda: os.path.exists(os.path.join(logs, SECOND)))
    write_until("a flush is put off", lambda: PUT_OFF in server.log_since_start())
    end = time.monotonic() + 3  # it tries more than once
    write_until("three seconds have passed", lambda: time.monotonic() > end)
    ledger = Ledger()
    ledger.check(server.target, written)
    written.writers.clear()
    server.kill()
    assert server.log_since_start().count(PUT_OFF) == 1
    assert os.path.exists(os.path.join(logs, FIRST))
    shutil.rmtree(taken)
    server.start()
    written.writers += write(server, "restarted", 1000).writers
    write_until("the first segment is deleted", lambda: not os.path.exists(os.path.join(logs, FIRST)))
    ledger.check(server.target, written)


def test_start_removes_a_partial_snapshot_that_fills_the_disk(binary, directory):
    """The start verifies the store first, and there is no usable $TMPDIR for that, as in a container with a read-only
    root."""
    mount_point = disks.tmpfs(directory, 100 * MIB)
    server = disks.server_on(mount_point, directory, binary)
    environment = dict(server.environment(), TMPDIR=os.path.join(directory, "missing"))
    server.environment = lambda: environment
    partial = os.path.join(server.data_dir, "member", "store", "2")
    ledger = Ledger()
    server.start()
    for free_blocks in (0, 1):  # one block is enough to create the scratch directory, but not to open it
        ledger.check(server.target, write(server, "s%d" % free_blocks, 5, inflight=1))
        server.kill()
        os.mkdir(partial)
        disks.add_ballast(partial, leave=free_blocks * os.statvfs(mount_point).f_frsize, name="000005.ldb")
        server.start()
    ledger.check(server.target, write(server, "t", 5, inflight=1))
