"""quoralutl compared with the reference's etcdutl on files written by etcd, and offline defragmentation."""

import fcntl
import os
import random
import signal
import struct
import subprocess
from pathlib import Path

import pytest

from harness import stores, support
from harness.client import rpc
from harness.stores import History
from harness.support import wait_until

FORMATS = ("simple", "json", "fields", "table")
PAGE = 4096


class Tools:
    """Runs both programs on copies of a file, because the reference's hashkv modifies it."""

    def __init__(self, build, directory):
        self.ours = os.path.join(build.programs, "etcdutl")  # quoralutl under the name that the reference prints
        self.theirs = support.reference_etcdutl()
        self.copy = Path(directory, "file")

    def run(self, program, content, *arguments):
        """Returns (exit code, stdout, stderr)."""
        self.copy.write_bytes(content)
        done = subprocess.run([program, *arguments, self.copy], capture_output=True, check=False)
        return done.returncode, done.stdout, done.stderr.decode("utf-8", "replace")

    def compare(self, content, *arguments):
        theirs = self.run(self.theirs, content, *arguments)
        assert self.run(self.ours, content, *arguments) == theirs, arguments
        support.check(self.copy.read_bytes() == content, "%s has modified the file" % " ".join(arguments))

    def compare_all(self, path, revisions, formats=FORMATS):
        content = Path(path).read_bytes()
        for output in formats:
            self.compare(content, "snapshot", "status", "-w", output)
            self.compare(content, "hashkv", "--write-out=" + output)
        for revision in revisions:
            self.compare(content, "hashkv", "--rev", str(revision))


@pytest.fixture
def tools(build, directory):
    return Tools(build, directory)


@pytest.fixture
def etcd(directory):
    return stores.start_etcd(directory)


def database(data_dir):
    return os.path.join(data_dir, "member", "snap", "db")


# ---- intact files ----


def test_empty_snapshot(tools, etcd, directory):
    tools.compare_all(stores.save(etcd, directory + "/empty.db"), [1, 2])


def test_snapshots_of_a_random_history(tools, etcd, directory, seed, scale):
    history = History(etcd, seed)
    for turn in range(scale(2, hunt=4)):
        history.write(250)
        if turn % 2:
            history.compact()
        revisions = {history.compacted - 1, history.compacted, history.revision, history.revision + 1}
        revisions.update(history.random.randrange(1, history.revision) for _ in range(4))
        tools.compare_all(stores.save(etcd, directory + "/backup.db"), sorted(r for r in revisions if r > 0))


def test_database_of_a_stopped_etcd(tools, etcd, seed):
    history = History(etcd, seed).fill(250, 1)
    etcd.terminate()
    tools.compare_all(database(etcd.data_dir), [history.compacted, history.revision], ["json"])


def test_database_with_a_bumped_revision(tools, etcd, directory, seed):
    """It has a row without a value, and a pending compaction."""
    history = History(etcd, seed).fill(250, 1)
    stores.run(tools.theirs, "snapshot", "restore", stores.save(etcd, directory + "/backup.db"),
               "--data-dir", directory + "/bumped", "--bump-revision", "1000", "--mark-compacted")
    tools.compare_all(database(directory + "/bumped"), [history.revision, history.revision + 1000], ["json"])


# ---- damaged files ----


@pytest.fixture
def content(etcd, directory, seed):
    """A database: a snapshot without its trailing hash."""
    History(etcd, seed).write(300)
    return Path(stores.save(etcd, directory + "/whole.db")).read_bytes()[:-32]


def meta_checksum(meta):
    total = 0xcbf29ce484222325
    for byte in meta:
        total = (total ^ byte) * 0x100000001b3 % (1 << 64)
    return total


def with_freelist(content, free_ids, free_pages):
    """Appends free pages and a freelist. etcd writes no freelist, and without one etcdutl stops at the first error."""
    pages = len(content) // PAGE
    content = bytearray(content[:pages * PAGE] + bytes(free_pages * PAGE))
    ids = struct.pack("<%dQ" % len(free_ids), *free_ids)
    header = struct.pack("<QHHI", pages + free_pages, 0x10, len(free_ids), 0)
    content += (header + ids).ljust(PAGE, b"\0")
    for at in (16, PAGE + 16):
        struct.pack_into("<QQ", content, at + 32, pages + free_pages, pages + free_pages + 1)
        struct.pack_into("<Q", content, at + 56, meta_checksum(content[at:at + 56]))
    return bytes(content)


def leaves(content):
    """Offsets of leaf pages with several rows."""
    for at in range(2 * PAGE, len(content) - PAGE, PAGE):
        number, flags, rows, _ = struct.unpack_from("<QHHI", content, at)
        if number == at // PAGE and flags == 2 and rows > 2:
            yield at


def keys_exchanged(content, at):
    """Swaps two rows of a leaf."""
    content = bytearray(content)
    for offset in (0, 4, 8, 12):  # flags, position, sizes
        first, second = at + 16 + offset, at + 32 + offset
        content[first:first + 4], content[second:second + 4] = content[second:second + 4], content[first:first + 4]
    for element, moved in ((at + 16, 16), (at + 32, -16)):  # positions are relative to the element
        position, = struct.unpack_from("<I", content, element + 4)
        struct.pack_into("<I", content, element + 4, position + moved)
    return bytes(content)


def test_damage_gets_etcdutls_errors(tools, content):
    """For these files, etcdutl reports every error, so the outputs can be compared."""
    pages = len(content) // PAGE
    cases = {"foreign": b"hello", "zeros": bytes(3 * PAGE),
             "free pages": with_freelist(content, [pages, pages + 1], 2),
             "freed twice": with_freelist(content, [pages, pages, pages + 1], 3),
             "lost pages": with_freelist(content, [], 3)}
    for at in list(leaves(content))[:5]:
        cases["free leaf at %d" % at] = with_freelist(content, [at // PAGE], 0)
        cases["rows out of order at %d" % at] = with_freelist(keys_exchanged(content, at), [], 0)
    for what, damaged in cases.items():
        print(what)
        tools.compare(damaged, "snapshot", "status")


def test_random_damage_gets_a_clear_error(tools, content, seed, scale):
    """etcdutl may crash on these files, so there is nothing to compare with."""
    rng = random.Random(seed)
    for turn in range(scale(20, hunt=300)):
        damaged = bytearray(content)
        for _ in range(1 + turn % 3):  # page headers and elements are in the first bytes
            page = rng.randrange(len(content) // PAGE) * PAGE
            damaged[page + rng.randrange(200)] ^= 1 << rng.randrange(8)
        if turn % 10 == 0:
            del damaged[rng.randrange(len(damaged)):]
        for arguments in (["snapshot", "status"], ["hashkv"]):
            code, output, error = tools.run(tools.ours, damaged, *arguments)
            assert (code, error.startswith("Error: ")) in ((0, False), (1, True)), (turn, arguments, error)
            assert code == 0 or not output, (turn, arguments)


def handles(process, number):
    """Whether the process has installed a handler for the signal."""
    with open("/proc/%d/status" % process.pid, encoding="ascii") as status:
        caught = next(line.split()[1] for line in status if line.startswith("SigCgt:"))
    return int(caught, 16) >> (number - 1) & 1


def test_unreadable_page_gets_a_clear_error(build, content, directory):
    """The kernel sends SIGBUS if a mapped page cannot be read. Here it arrives while quoralutl waits for a lock."""
    with open(directory + "/locked.db", "wb") as file:
        file.write(content)
        file.flush()
        fcntl.flock(file, fcntl.LOCK_EX)
        process = support.spawn([build.utl, "hashkv", file.name, "--timeout=0"], stderr=subprocess.PIPE, text=True)
        wait_until("quoralutl has started", lambda: handles(process, signal.SIGBUS))
        process.send_signal(signal.SIGBUS)
        _, error = process.communicate(timeout=support.PATIENCE_S)
    assert process.returncode == 1 and "Error: cannot read a file to its end" in error


# ---- data directories ----


def test_write_ahead_log_is_compared_with_the_database(build, directory, seed):
    server = stores.start_etcd(directory, flags=["--backend-batch-interval=1h", "--snapshot-count=100"])

    def verdict():
        return stores.run(build.test_program("etcd_log"), server.data_dir).stdout

    history = History(server, seed)
    history.write(250)
    server.terminate()
    assert verdict().startswith("equal")
    history.connect(server.start())
    history.write(20)
    server.kill()
    assert verdict().startswith("ahead")
    history.connect(server.start())
    history.client.get("a")  # waits until the log is applied
    server.terminate()
    assert verdict().startswith("equal")


def bytes_of(path):
    return sum(os.path.getsize(os.path.join(root, name)) for root, _, names in os.walk(path) for name in names)


def delete_a_third(history, store):
    """Deletes too little for the member to reclaim the space automatically. Returns once the deletions are in tables,
    because defrag does not read the log. Each compaction triggers a flush, but the first new table may come from an
    earlier flush."""
    for i in range(40):
        history.client.put(b"key/%02d" % i, history.random.randbytes(100000))
    request = rpc.DeleteRangeRequest(key=b"key/00", range_end=b"key/13")
    revision = history.client.call("KV/DeleteRange", request).header.revision
    for _ in range(2):
        before = stores.tables(store)
        history.client.compact(revision, physical=True)
        wait_until("a flush follows the compaction", lambda: not stores.tables(store) <= before)
        for _ in range(2):
            history.put_named(b"key/39")
        revision = history.revision


@pytest.mark.smoke
def test_defrag_reclaims_space_of_a_stopped_member(build, member, seed):
    store = os.path.join(member.data_dir, "member", "store")
    defrag = [build.utl, "defrag", "--data-dir", member.data_dir]
    history = History(member, seed)
    delete_a_third(history, store)
    before = history.client.range("", prefix=True).kvs
    assert "in use by another process" in stores.run(*defrag, "--timeout=100ms", code=1).stderr
    member.kill()
    size = bytes_of(store)
    stores.run(*defrag)
    assert size - bytes_of(store) >= 1000000
    history.connect(member.start())
    support.check(len(before) == 27 and history.client.range("", prefix=True).kvs == before, "the keys have changed")
