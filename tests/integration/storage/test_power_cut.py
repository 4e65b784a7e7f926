"""Power cuts under load: every acknowledged write is there, on ext4, xfs and btrfs.

The data directory is on a loop-mounted image. A cut is: kill -9 under load, discard what was not synced
(harness/disks.py), start again. The next cut goes on from there, so an early loss is seen late too.

The cuts fall, in turn, at a random moment; right after the data directory changed (a table written or deleted: a flush);
while a compaction runs; and one in ten right after a segment of the log was deleted. A cut whose event did not happen
does not count: the test fails. Needs root and loop devices.
"""

import os
import random
import time

import grpc
import pytest

from harness import disks, resources, support
from harness.load import Ledger, Load, rpc

pytestmark = [pytest.mark.isolated, pytest.mark.xdist_group("disks")]

MINIMUM = 1000
SINGLY = 800  # compactions of one revision each take longer than the test waits before a cut
RANDOM, FILES, COMPACTION, PURGE = range(4)


def listing(path):
    return {os.path.join(base, name) for base, _, names in os.walk(path) for name in names}


def wait_for_purge(server):
    """Until a segment of the log disappears."""
    path = os.path.join(server.data_dir, "member", "wal")
    seen = set()

    def is_one_gone():
        now = {name for name in os.listdir(path) if name.endswith(".wal")}
        seen.update(now)
        return seen - now

    support.wait_until("a segment of the log is deleted", is_one_gone, interval=0.001)


def wait_for_change(disk):
    """Until a table or a segment comes or goes."""
    then = listing(disk.mount_point)
    support.wait_until("a file is created or deleted", lambda: listing(disk.mount_point) != then, interval=0.001)


def start_compaction(server, ledger, rng):
    """Compacts at once or in some steps, then revision by revision. Returns a call that has not been answered yet."""
    # Never above the last check: the next one needs the history since then.
    first, last = ledger.compacted + 1, ledger.base
    singly = max(first, last - SINGLY)
    revisions = list(range(first, singly, rng.choice([50, 500, 2 ** 40]))) + list(range(singly, last + 1))
    ledger.compacted = ledger.base  # perhaps; what is below need not be readable any more
    calls = support.Calls(server.target)
    resources.defer(calls.close)
    grpc.channel_ready_future(calls.channel).result(support.PATIENCE_S)
    end = time.monotonic() + rng.random() * 0.02
    for revision in revisions:
        call = calls.unary("etcdserverpb.KV/Compact").future(
            rpc.CompactionRequest(revision=revision, physical=True).SerializeToString())
        try:
            if revision != last:
                call.result(max(0, end - time.monotonic()))
        except grpc.FutureTimeoutError:
            break
    return call


def one_cut(server, disk, ledger, rng, mode, number):
    # Large values fill segments soon.
    load = Load(server.client_port, "c%d" % number, rng.randrange(2 ** 32), inflight=16 if mode == PURGE else 64,
                value_bytes=(10000, 20000) if mode == PURGE else (200, 8000)).start()
    load.wait_for(MINIMUM)
    compaction = None  # grpc cancels a call that nothing refers to
    if mode == RANDOM:
        time.sleep(rng.random() * 0.3)
    elif mode == PURGE:
        wait_for_purge(server)
        time.sleep(rng.choice([0, 0, 0.001, 0.01]))
    elif mode == FILES:
        wait_for_change(disk)
        time.sleep(rng.choice([0, 0, 0.001, 0.005, 0.02]))
    else:
        compaction = start_compaction(server, ledger, rng)
    server.kill()
    load.join()
    if compaction is not None:
        compaction.cancel()
    disk.cut()
    server.start()
    ledger.check(server.target, load)


@pytest.mark.parametrize("kind", [pytest.param(kind, marks=[] if kind == "ext4" else [pytest.mark.hunt])
                                  for kind in disks.FILE_SYSTEMS])
def test_acknowledged_writes_survive_power_cuts(build, seed, scale, kind):
    rng = random.Random("%d %s" % (seed, kind))
    directory = support.scratch("power", in_memory=True)
    disk = disks.Disk(directory, kind)
    disk.mount()
    server = disks.server_on(disk.mount_point, directory, build.server, ["--snapshot-count=1000"]).start()
    ledger = Ledger()
    is_large = False
    for number in range(scale(3, hunt=7)):
        mode = PURGE if number % 10 == 3 else number % 3  # it takes longer than the others
        one_cut(server, disk, ledger, rng, mode, number)
        is_large = is_large or mode == PURGE
        if is_large and (number + 1) % 3 != COMPACTION:  # that needs something to do
            ledger.tidy(server.target)
            is_large = False


@pytest.mark.hunt
@pytest.mark.parametrize("kind", disks.FILE_SYSTEMS)
def test_simulated_cut_discards_only_unsynced_data(kind):
    disk = disks.Disk(support.scratch("power", in_memory=True), kind)
    disk.mount()
    path = os.path.join(disk.mount_point, "file")
    with open(path, "wb", buffering=0) as file:
        file.write(b"synced")
        os.fsync(file.fileno())
        file.seek(0)
        file.write(b"cached")
    disk.cut()
    with open(path, "rb") as file:
        assert file.read() == b"synced"
