"""quoralutl beside the reference's etcdutl, on files that a real etcd has written.

    quoralutl.py --server build/release/quorald --programs build/release [--seed N] [--part files|damage|logs|defrag]

files: snapshots and databases of a random history give the same output in every format, and are not changed. damage:
files that were flipped, cut or mixed up get the same errors, or a clear one where etcdutl crashes. logs: is the log of
a data directory ahead of its database? defrag: of a member that is stopped.
"""

import fcntl
import hashlib
import os
import random
import shutil
import signal
import struct
import subprocess

from harness import support
from harness.cluster import Cluster

FORMATS = ("simple", "json", "fields", "table")
PAGE = 4096


class Tools:
    """Both programs, on copies of a file: hashkv of the reference changes it."""

    def __init__(self, options, directory):
        self.ours = os.path.join(options.programs, "etcdutl")
        self.theirs = support.reference_etcdutl()
        self.copy = os.path.join(directory, "file")
        self.compared = 0

    def run(self, program, path, arguments):
        """(exit code, stdout, last lines of stderr)"""
        shutil.copyfile(path, self.copy)
        command = [program] + [self.copy if a == "FILE" else a for a in arguments]
        run = subprocess.run(command, check=False, timeout=60, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        return run.returncode, run.stdout, run.stderr.decode("utf-8", "replace")

    def check_unchanged(self, path, arguments):
        if digest(self.copy) != digest(path):
            support.fail("%s has changed the file" % " ".join(arguments))

    def compare(self, path, arguments):
        """The same in all respects."""
        theirs = self.run(self.theirs, path, arguments)
        ours = self.run(self.ours, path, arguments)
        self.check_unchanged(path, arguments)
        if ours != theirs:
            support.fail("%s of %s\netcdutl:   %s\nquoralutl: %s" % (" ".join(arguments), path, theirs, ours))
        self.compared += 1


def digest(path):
    with open(path, "rb") as file:
        return hashlib.sha256(file.read()).digest()


# ---- a history ----


class History:
    """Random writes into a server."""

    def __init__(self, server, seed):
        self.rpc, _ = support.load_messages()
        self.connect(server)
        self.random = random.Random(seed)
        self.revision = 1
        self.compacted = 0
        self.leases = []

    def connect(self, server):
        self.calls = support.Calls(server.target)

    def call(self, method, request):
        return self.calls.unary("etcdserverpb." + method)(request.SerializeToString(), timeout=30)

    def key(self):
        return b"key/%d" % self.random.randrange(40)

    def put(self):
        sizes = (0, 10, 100, 6000)
        return self.rpc.PutRequest(key=self.key(), value=self.random.randbytes(self.random.choice(sizes)),
                                   lease=self.random.choice(self.leases + [0, 0, 0]))

    def put_named(self, key):
        request = self.rpc.PutRequest(key=key, value=self.random.randbytes(100))
        self.revision = self.rpc.PutResponse.FromString(self.call("KV/Put", request)).header.revision

    def txn(self):
        keys = self.random.sample(range(40), 5)
        request = self.rpc.TxnRequest()
        for key in keys[:3]:
            request.success.add().request_put.CopyFrom(self.rpc.PutRequest(key=b"key/%d" % key, value=b"t"))
        for key in keys[3:]:
            request.success.add().request_delete_range.key = b"key/%d" % key
        return request

    def step(self):
        kind = self.random.randrange(100)
        if kind < 70:
            answer = self.rpc.PutResponse.FromString(self.call("KV/Put", self.put()))
        elif kind < 85:
            request = self.rpc.DeleteRangeRequest(key=self.key())
            answer = self.rpc.DeleteRangeResponse.FromString(self.call("KV/DeleteRange", request))
        elif kind < 97:
            answer = self.rpc.TxnResponse.FromString(self.call("KV/Txn", self.txn()))
        else:
            answer = self.rpc.LeaseGrantResponse.FromString(
                self.call("Lease/LeaseGrant", self.rpc.LeaseGrantRequest(TTL=9000)))
            self.leases.append(answer.ID)
        self.revision = max(self.revision, answer.header.revision)

    def write(self, steps):
        for _ in range(steps):
            self.step()

    def compact(self):
        self.compacted = self.random.randrange(self.compacted + 1, self.revision + 1)
        self.call("KV/Compact", self.rpc.CompactionRequest(revision=self.compacted, physical=True))


def start_etcd(directory, name="etcd"):
    _, etcd, _ = support.reference()
    return support.Server(etcd, os.path.join(directory, name)).start()


def save(server, path):
    _, _, etcdctl = support.reference()
    subprocess.run([etcdctl, "--endpoints", server.target, "snapshot", "save", path], check=True, timeout=60,
                   stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    return path


def database(server):
    return os.path.join(server.data_dir, "member", "snap", "db")


def restore_bumped(tools, snapshot, directory):
    """Its database has a row without a value, and a compaction that is still to be done."""
    data_dir = os.path.join(directory, "bumped")
    subprocess.run([tools.theirs, "snapshot", "restore", snapshot, "--data-dir", data_dir, "--bump-revision", "1000",
                    "--mark-compacted"], check=True, timeout=60, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    return os.path.join(data_dir, "member", "snap", "db")


# ---- files ----


def compare_all(tools, path, revisions):
    for output in FORMATS:
        tools.compare(path, ["snapshot", "status", "FILE", "-w", output])
        tools.compare(path, ["hashkv", "FILE", "--write-out=" + output])
    for revision in revisions:
        tools.compare(path, ["hashkv", "--rev", str(revision), "FILE"])


def test_files(options, directory):
    tools = Tools(options, directory)
    server = start_etcd(directory)
    try:
        compare_all(tools, save(server, os.path.join(directory, "empty.db")), [1, 2])
        history = History(server, options.seed)
        snapshot = ""
        for turn in range(4):
            history.write(250)
            if turn % 2:
                history.compact()
            snapshot = save(server, os.path.join(directory, "%d.db" % turn))
            revisions = {history.compacted - 1, history.compacted, history.revision, history.revision + 1}
            revisions.update(history.random.randrange(1, history.revision) for _ in range(4))
            compare_all(tools, snapshot, sorted(r for r in revisions if r > 0))
        server.terminate()
        compare_all(tools, database(server), [history.compacted, history.revision])
        compare_all(tools, restore_bumped(tools, snapshot, directory), [history.revision, history.revision + 1000])
        support.count("%d outputs of etcdutl, each the same from quoralutl" % tools.compared)
    finally:
        server.stop()


# ---- damage ----


def meta_checksum(meta):
    total = 0xcbf29ce484222325
    for byte in meta:
        total = (total ^ byte) * 0x100000001b3 % (1 << 64)
    return total


def with_freelist(content, free_ids, free_pages):
    """The same database with free pages behind it, and a list of them: etcd has none, and then its tool tells of the
    first error alone."""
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
    """Two rows of a leaf change places."""
    content = bytearray(content)
    for offset in (0, 4, 8, 12):  # flags, position, sizes
        first, second = at + 16 + offset, at + 32 + offset
        content[first:first + 4], content[second:second + 4] = content[second:second + 4], content[first:first + 4]
    for element, moved in ((at + 16, 16), (at + 32, -16)):  # positions count from the element itself
        position, = struct.unpack_from("<I", content, element + 4)
        struct.pack_into("<I", content, element + 4, position + moved)
    return bytes(content)


def exact_cases(content):
    """Files about which etcdutl says all that is wrong."""
    pages = len(content) // PAGE
    yield "foreign", b"hello"
    yield "zeros", bytes(3 * PAGE)
    yield "free pages", with_freelist(content, [pages, pages + 1], 2)
    yield "freed twice", with_freelist(content, [pages, pages, pages + 1], 3)
    yield "lost pages", with_freelist(content, [], 3)
    for at in list(leaves(content))[:5]:
        yield "a free leaf", with_freelist(content, [at // PAGE], 0)
        yield "rows in a wrong order", with_freelist(keys_exchanged(content, at), [], 0)


def check_refusal(tools, path, what):
    """Where etcdutl may crash, or tells of one error alone: ours has a clear one, and ends by itself."""
    for arguments in (["snapshot", "status", "FILE"], ["hashkv", "FILE"]):
        code, output, error = tools.run(tools.ours, path, arguments)
        if code not in (0, 1) or (code == 1) != error.startswith("Error: ") or (code == 1 and output):
            support.fail("%s, %s: exit code %d, %r, %r" % (what, " ".join(arguments), code, output, error))


def handles(process, number):
    """Does the process have a handler for this signal by now?"""
    with open("/proc/%d/status" % process.pid, encoding="ascii") as status:
        caught = next(line.split()[1] for line in status if line.startswith("SigCgt:"))
    return int(caught, 16) >> (number - 1) & 1


def check_bus_error(options, path):
    """A disk that does not give a page: the kernel sends this signal. The program waits for a lock meanwhile."""
    with open(path, "r+b") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        process = subprocess.Popen([os.path.join(options.programs, "quoralutl"), "hashkv", path, "--timeout=0"],
                                   stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        Cluster.wait("the program has begun", lambda: handles(process, signal.SIGBUS), 30)
        process.send_signal(signal.SIGBUS)
        _, error = process.communicate(timeout=30)
    if process.returncode != 1 or b"Error: a file cannot be read" not in error:
        support.fail("after SIGBUS: %d, %r" % (process.returncode, error))


def test_damage(options, directory):
    tools = Tools(options, directory)
    path = os.path.join(directory, "damaged")
    chance = random.Random(options.seed)
    server = start_etcd(directory)
    try:
        History(server, options.seed).write(300)
        with open(save(server, os.path.join(directory, "whole")), "rb") as file:
            content = file.read()[:-32]
    finally:
        server.stop()
    for what, damaged in exact_cases(content):
        with open(path, "wb") as file:
            file.write(damaged)
        tools.compare(path, ["snapshot", "status", "FILE"])
    for turn in range(300):
        damaged = bytearray(content)
        for _ in range(1 + turn % 3):  # where pages have their headers and elements
            page = chance.randrange(len(content) // PAGE) * PAGE
            damaged[page + chance.randrange(200)] ^= 1 << chance.randrange(8)
        with open(path, "wb") as file:
            file.write(damaged[:chance.randrange(len(damaged))] if turn % 10 == 0 else damaged)
        check_refusal(tools, path, "damage %d" % turn)
    check_bus_error(options, path)
    support.count("%d damaged files with etcdutl's errors, 300 with clear ones" % tools.compared)


# ---- logs ----


def compare_log(options, server, expected):
    program = os.path.join(options.programs, "tests", "integration", "etcd_log")
    run = subprocess.run([program, server.data_dir], check=False, timeout=60, stdout=subprocess.PIPE,
                         stderr=subprocess.STDOUT, text=True)
    if run.returncode != 0 or not run.stdout.startswith(expected):
        support.fail("the log should be %s, not %s" % (expected, run.stdout))


def test_logs(options, directory):
    server = support.Server(support.reference()[1], os.path.join(directory, "etcd"),
                            extra=["--backend-batch-interval=1h", "--snapshot-count=100"]).start()
    try:
        history = History(server, options.seed)
        history.write(500)
        server.terminate()
        compare_log(options, server, "equal")
        server.start()
        history.connect(server)
        history.write(50)
        server.kill()
        compare_log(options, server, "ahead")
        server.start()
        history.connect(server)
        history.call("KV/Range", history.rpc.RangeRequest(key=b"a"))  # waits until what the log has is applied
        server.terminate()
        compare_log(options, server, "equal")
    finally:
        server.stop()


# ---- defrag ----


def bytes_of(path):
    return sum(os.path.getsize(os.path.join(root, name)) for root, _, names in os.walk(path) for name in names)


def defragment(options, data_dir, *flags):
    run = subprocess.run([os.path.join(options.programs, "quoralutl"), "defrag", "--data-dir", data_dir, *flags],
                         check=False, timeout=60, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    return run.returncode, run.stderr


def tables(store):
    return {name for _, _, names in os.walk(store) for name in names if name.endswith(".ldb")}


def delete_some(history, store):
    """Forty values, of which a third is deleted: too few for a member to give their room back by itself. Returns when
    that is in tables, as nothing else is found without the log. A flush follows each compaction; the first new table
    may be of one that began earlier."""
    rpc = history.rpc
    for i in range(40):
        history.call("KV/Put", rpc.PutRequest(key=b"key/%02d" % i, value=os.urandom(100000)))
    deleted = history.call("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"key/00", range_end=b"key/13"))
    revision = rpc.DeleteRangeResponse.FromString(deleted).header.revision
    for _ in range(2):
        before = tables(store)
        history.call("KV/Compact", rpc.CompactionRequest(revision=revision, physical=True))
        Cluster.wait("a flush follows a compaction", lambda old=before: not tables(store) <= old)
        for _ in range(2):
            history.put_named(b"key/39")
        revision = history.revision


def all_keys(server, history):
    answer = support.Calls(server.target).unary("etcdserverpb.KV/Range")(
        history.rpc.RangeRequest(key=b"\0", range_end=b"\0").SerializeToString(), timeout=30)
    return history.rpc.RangeResponse.FromString(answer).kvs


def test_defrag(options, directory):
    server = support.Server(options.server, os.path.join(directory, "member")).start()
    store = os.path.join(server.data_dir, "member", "store")
    try:
        history = History(server, options.seed)
        delete_some(history, store)
        before = all_keys(server, history)
        code, error = defragment(options, server.data_dir, "--timeout=100ms")
        if code != 1 or "in use by another process" not in error:
            support.fail("defrag of a running member: %d, %s" % (code, error))
        server.kill()
        size = bytes_of(store)
        code, error = defragment(options, server.data_dir)
        if code != 0 or size - bytes_of(store) < 1000000:
            support.fail("defrag: %d, %s; %d bytes, then %d" % (code, error, size, bytes_of(store)))
        server.start()
        after = all_keys(server, history)
        if len(before) != 27 or before != after:
            support.fail("there are other keys after defrag")
    finally:
        server.stop()


PARTS = {"files": test_files, "damage": test_damage, "logs": test_logs, "defrag": test_defrag}


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--programs", required=True, help="the build directory")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--part", action="append", choices=list(PARTS))
    options = support.parse(parser)
    for part in options.part or PARTS:
        directory = support.scratch("quoralutl")
        try:
            PARTS[part](options, directory)
        finally:
            shutil.rmtree(directory)
        print("passed: " + part, flush=True)


if __name__ == "__main__":
    main()
