"""A disk that is full before an alarm can refuse writes (quotas.py has those): the server stops with a clear message, and
with space again nothing acknowledged is lost.

    disk_full.py --server build/release/quorald [--rounds 3 --room 80]

The data directory is on a small tmpfs, together with a file of ballast that leaves little room. Each round writes until
the server ends, checks its last words, frees the ballast, starts again and compares everything that was acknowledged.
Then the log alone (--wal-dir) is on a file system that holds one segment and a part of the next: writes go on until that
segment is full. And the store alone is on one without a free inode: its flushes cannot begin, the server says so and goes
on, and no segment of the log may be deleted for them. Finally a member starts on a disk that a partial snapshot
has filled. Needs root.
"""

import os
import shutil
import subprocess
import sys
import time

from harness import support
from harness.load import Ledger, Load

PATIENCE_S = 180  # a busy machine writes slowly
LARGE = (4000, 16000)  # bytes of a value
SEGMENT = 16 << 20  # of the log
WARNING = "no room on the disk for the next segment"
PUT_OFF = b"the store could not begin a flush"
FIRST, SECOND = "0000000000000001.wal", "0000000000000002.wal"
WORDS = ("no space left on device", "disk full", "disk is full", "enospc")


def last_words(server):
    """The log's fatal lines, or any line that speaks of the disk."""
    text = server.log_since_start().decode("utf-8", "replace")
    return [line for line in text.splitlines() if any(w in line.lower() for w in WORDS)]


def one_round(server, ledger, number, patience, ballast):
    load = Load(server.client_port, "f%d" % number, number, value_bytes=LARGE).start()
    ended = server.ends_within(patience)
    load.stop()
    load.join()
    if not ended:
        support.fail("round %d: the server still runs after %d acknowledged writes and %d refused ones; it must stop "
                     "when its disk is full:\n%s" % (number, load.acked(), sum(w.refused for w in load.writers),
                                                      server.tail()))
    code = server.process.returncode
    server.process = None
    words = last_words(server)
    if code == 0 or not words:
        support.fail("round %d: ended with %d and without naming the full disk:\n%s" % (number, code, server.tail()))
    # Still full: it must say so again, or start; in no case may it damage anything.
    server.start(wait=False)
    end = time.monotonic() + 5
    while server.alive() and time.monotonic() < end and not any(r in server.log_since_start() for r in support.READY):
        time.sleep(0.02)
    server.stop()
    os.unlink(ballast)
    server.start(timeout=60)
    ledger.check(server.target, load)
    return load.acked(), code, words[-1]


def segment_alone(directory, binary):
    """A log whose disk has room for one segment only. Returns what was compared."""
    mount_point = os.path.join(directory, "wal")
    os.mkdir(mount_point)
    size = SEGMENT + (SEGMENT >> 2)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=%d" % size, "tmpfs", mount_point], check=True)
    server = support.Server(binary, os.path.join(directory, "data"), extra=["--wal-dir=" + mount_point + "/log"])
    server.log_path = os.path.join(directory, "wal.log")
    ledger = Ledger()
    try:
        server.start()
        load = Load(server.client_port, "w", 1, value_bytes=LARGE).start()
        ended = server.ends_within(PATIENCE_S)
        load.stop()
        load.join()
        if not ended:
            support.fail("the server still runs when its log's disk is full:\n%s" % server.tail())
        log = server.log_since_start().decode("utf-8", "replace")
        code = server.process.returncode
        server.process = None
        if code == 0 or "filling the next log segment" not in log or WARNING not in log:
            support.fail("ended with %d, without a warning first or without naming the segment:\n%s" % (
                code, server.tail()))
        # The warning comes in the second half of the segment; all of the rest was used.
        with open(os.path.join(mount_point, "log", "0000000000000001.wal"), "rb") as f:
            used = len(f.read().rstrip(b"\0"))
        if used < SEGMENT - SEGMENT // 8:
            support.fail("ended with %d bytes of its segment unused" % (SEGMENT - used))
        server.start(timeout=60)  # what is there can be read and is the ledger's
        ledger.check(server.target, load)
        print("the log alone: %d writes acknowledged, %d bytes of the segment unused" % (load.acked(), SEGMENT - used))
        return ledger.checked
    finally:
        server.stop()
        subprocess.run(["umount", mount_point], check=False)


def write_some(server, ledger, name, count, **kind):
    load = Load(server.client_port, name, count, **kind).start()
    end = time.monotonic() + PATIENCE_S
    while load.acked() < count and load.running() and time.monotonic() < end:
        time.sleep(0.005)
    load.stop()
    load.join()
    if load.acked() < count:
        support.fail("only %d of %d writes are acknowledged:\n%s" % (load.acked(), count, server.tail()))
    ledger.check(server.target, load)


def write_until(server, ledger, name, what, is_so, **kind):
    """The server asks for a flush with the next write after a second."""
    end = time.monotonic() + PATIENCE_S
    number = 0
    while not is_so():
        if time.monotonic() > end:
            support.fail("%s: not within %d s:\n%s" % (what, PATIENCE_S, server.tail()))
        write_some(server, ledger, "%s%d" % (name, number), 5, writers=1, inflight=1, **kind)
        number += 1
        time.sleep(0.1)


def take_all_inodes(mount_point):
    """Returns the directory that holds them."""
    directory = os.path.join(mount_point, "taken")
    os.mkdir(directory)
    for number in range(os.statvfs(mount_point).f_ffree):
        open(os.path.join(directory, str(number)), "x").close()
    return directory


def store_without_inodes(directory, binary):
    """Returns what was compared. What a server that believes its flushes does: it deletes the first segment, and is refused
    its next start, because the log begins behind the store.

    The inodes are taken before the first flush, so LevelDB has no table. One flush can leave two, and reads then make
    LevelDB merge them at an unpredictable time, which stops the member if there is no inode."""
    mount_point = os.path.join(directory, "store")
    os.mkdir(mount_point)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=400m,nr_inodes=200", "tmpfs", mount_point], check=True)
    logs = os.path.join(directory, "segments")
    server = support.Server(binary, os.path.join(mount_point, "data"),
                            extra=["--wal-dir=" + logs, "--snapshot-count=1000"])
    server.log_path = os.path.join(directory, "store.log")
    store = os.path.join(mount_point, "data", "member", "store", "1")
    ledger = Ledger()
    try:
        server.start()
        write_until(server, ledger, "j", "a file of the record log",
                    lambda: any(n.startswith("records-") for n in os.listdir(store)), value_bytes=LARGE)
        taken = take_all_inodes(mount_point)
        write_some(server, ledger, "k", 1800, value_bytes=LARGE)
        write_until(server, ledger, "l", "a second segment", lambda: os.path.exists(os.path.join(logs, SECOND)))
        write_until(server, ledger, "p", "a flush is put off", lambda: PUT_OFF in server.log_since_start())
        end = time.monotonic() + 3  # it tries more than once
        write_until(server, ledger, "m", "three seconds", lambda: time.monotonic() > end)
        server.kill()
        said = server.log_since_start().count(PUT_OFF)
        shutil.rmtree(taken)
        server.start(timeout=60)
        if said != 1:
            support.fail("said %d times that a flush could not begin" % said)
        write_some(server, ledger, "n", 1000)
        write_until(server, ledger, "o", "the first segment goes",
                    lambda: not os.path.exists(os.path.join(logs, FIRST)))
        print("the store without inodes: %d writes acknowledged" % ledger.checked)
        return ledger.checked
    finally:
        server.stop()
        subprocess.run(["umount", mount_point], check=False)


def start_frees_space(directory, binary):
    """A crash has left a partial snapshot that fills the disk. The start removes it, but verifies the store first, and
    there is no usable $TMPDIR for that, as in a container with a read-only root. Returns what was compared."""
    mount_point = os.path.join(directory, "leftover")
    os.mkdir(mount_point)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200m", "tmpfs", mount_point], check=True)
    server = support.Server(binary, os.path.join(mount_point, "data"))
    server.log_path = os.path.join(directory, "leftover.log")
    environment = dict(server.environment(), TMPDIR=os.path.join(directory, "missing"))
    server.environment = lambda: environment
    partial = os.path.join(mount_point, "data", "member", "store", "2")
    ledger = Ledger()
    try:
        server.start()
        for free_blocks in (0, 1):  # one block is enough to create the scratch directory, but not to open it
            write_some(server, ledger, "s%d" % free_blocks, 5, writers=1, inflight=1)
            server.kill()
            os.mkdir(partial)
            stat = os.statvfs(mount_point)
            with open(os.path.join(partial, "000005.ldb"), "wb") as f:
                os.posix_fallocate(f.fileno(), 0, (stat.f_bavail - free_blocks) * stat.f_frsize)
            server.start(timeout=60)
        write_some(server, ledger, "t", 5, writers=1, inflight=1)
        return ledger.checked
    finally:
        server.stop()
        subprocess.run(["umount", mount_point], check=False)


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--megabytes", type=int, default=800, help="size of the file system")
    parser.add_argument("--room", type=int, default=80, help="megabytes that each round may fill")
    parser.add_argument("--patience", type=float, default=PATIENCE_S, help="seconds a round may write")
    options = support.parse(parser)
    if os.geteuid() != 0:
        support.skip("a file system of its own needs root (mount)")
    options.server = support.unwatched(options.server)
    directory = support.scratch("full")
    mount_point = os.path.join(directory, "disk")
    os.mkdir(mount_point)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=%dm" % options.megabytes, "tmpfs", mount_point], check=True)
    server = support.Server(options.server, os.path.join(mount_point, "data"), extra=["--snapshot-count=1000"])
    server.log_path = os.path.join(directory, "log")
    ballast = os.path.join(mount_point, "ballast")
    checked = 0
    try:
        for number in range(options.rounds):
            # A directory of its own for each round: what earlier ones left would be the first to fill the disk.
            shutil.rmtree(os.path.join(mount_point, "data"), ignore_errors=True)
            ledger = Ledger()
            server.start()
            stat = os.statvfs(mount_point)
            size = stat.f_bavail * stat.f_frsize - (options.room << 20)
            if size <= 0:
                support.fail("round %d: less than %d MiB left before it began" % (number, options.room))
            with open(ballast, "wb") as f:
                os.posix_fallocate(f.fileno(), 0, size)
            acked, code, words = one_round(server, ledger, number, options.patience, ballast)
            print("round %d: %d writes acknowledged, then exit code %d: %s" % (number, acked, code, words[:300]),
                  flush=True)
            if acked < 100:
                support.fail("round %d hardly wrote anything: no test of a disk that fills up" % number)
            checked += ledger.checked
            server.stop()
        checked += segment_alone(directory, options.server)
        checked += store_without_inodes(directory, options.server)
        checked += start_frees_space(directory, options.server)
    finally:
        server.stop()
        subprocess.run(["umount", mount_point], check=False)
    shutil.rmtree(directory)
    support.count("full disk: %d times, all %d acknowledged writes there afterwards" % (options.rounds + 3, checked))
    sys.exit(0)


if __name__ == "__main__":
    main()
