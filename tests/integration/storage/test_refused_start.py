"""Every kind of file in a data directory is damaged in turn: a flipped bit, a truncation, a removal. The member must
either serve all acknowledged data, or refuse to start with the directory unchanged, or stop at the read that meets the
damage and serve everything once the damage is undone. Starts that are refused for other reasons change nothing either.

    refused_start.py --server build/release/quorald --utl build/release/quoralutl --put-row PROGRAM [--rounds N]
"""

import glob
import os
import random
import shutil
import struct
import subprocess
import time
import zlib

from harness import support

rpc, _ = support.load_messages()
FLAGS = ["--snapshot-count=10", "--snapshot-catchup-entries=1"]
LAST_VALUE = b"the last write"
LOCKS = ("member/LOCK", "wal/LOCK")  # they hold the process id


def call(server, method, request):
    calls = support.Calls(server.target)
    try:
        return calls.unary("etcdserverpb." + method)(request.SerializeToString(), timeout=support.PATIENCE_S)
    except calls.grpc.RpcError:
        return None
    finally:
        calls.close()


def read_all(server):
    """None if the request fails."""
    answer = call(server, "KV/Range", rpc.RangeRequest(key=b"\0", range_end=b"\0"))
    return answer and [kv.SerializeToString() for kv in rpc.RangeResponse.FromString(answer).kvs]


def put(server, key, value):
    return rpc.PutResponse.FromString(call(server, "KV/Put", rpc.PutRequest(key=key, value=value))).header.revision


def read(path):
    with open(path, "rb") as f:
        return f.read()


def write(path, data):
    with open(path, "wb") as f:
        f.write(data)


def contents(directory):
    """Every name below the directory, with a checksum for files."""
    paths = glob.glob(directory + "/**", recursive=True)
    return {os.path.relpath(path, directory): os.path.isfile(path) and zlib.crc32(read(path))
            for path in paths if not path.endswith(LOCKS)}


def starts(server):
    """False if it exits instead of becoming ready."""
    server.start(wait=False)
    end = time.monotonic() + support.PATIENCE_S
    while not any(ready in server.log_since_start() for ready in support.READY):
        if server.ends_within(0.002):
            return False
        if time.monotonic() > end:
            support.fail("the member neither starts nor exits:\n%s" % server.tail())
    return True


def fill(server):
    """Leaves a WAL whose first segment is gone, so that the store is needed, several tables, a reclaimed and a growing
    file of the record log, and writes that are not flushed. Returns the data."""
    member = server.data_dir + "/member/"
    server.start()
    for i in range(18):
        put(server, b"large", os.urandom(1 << 20))
        put(server, b"small/%d" % i, os.urandom(100))
    call(server, "KV/Compact", rpc.CompactionRequest(revision=put(server, b"large", b"gone"), physical=True))
    call(server, "Maintenance/Defragment", rpc.DefragmentRequest())
    tables = set(glob.glob(member + "store/1/*.ldb"))
    end = time.monotonic() + support.PATIENCE_S
    i = 0
    while os.path.exists(member + "wal/%016x.wal" % 1) or set(glob.glob(member + "store/1/*.ldb")) <= tables:
        if time.monotonic() > end:
            support.fail("no flush, or the first segment stays:\n%s" % server.tail())
        i += 1
        put(server, b"later/%d" % (i % 50), os.urandom(100))
    put(server, b"last", LAST_VALUE)
    return read_all(server)


class Bench:
    """Keeps a pristine copy of a stopped member's directory, and judges starts on changed versions of it."""

    def __init__(self, server, data):
        self.server, self.data, self.dir = server, data, server.data_dir
        self.pristine = self.dir + ".pristine"
        self.outcomes = {"served": 0, "refused": 0, "stopped": 0}
        shutil.rmtree(self.pristine, ignore_errors=True)
        shutil.copytree(self.dir, self.pristine)

    def reset(self):
        self.server.stop()
        shutil.rmtree(self.dir)
        shutil.copytree(self.pristine, self.dir)

    def expect_unchanged(self, what, before):
        after = contents(self.dir)
        changed = sorted(name for name in {*before, *after} if before.get(name) != after.get(name))
        if changed:
            support.fail("%s: refused, but these have changed: %s\n%s" % (what, changed, self.server.tail()))

    def expect_exit(self, what):
        if not self.server.ends_within(support.PATIENCE_S):
            support.fail("%s: a read fails, but the member keeps running:\n%s" % (what, self.server.tail()))
        code, self.server.process = self.server.process.returncode, None
        if code != 1 or not self.server.log_fatal():
            support.fail("%s: exit status %d, or no fatal message:\n%s" % (what, code, self.server.tail()))

    def expect_refusal(self, what, text):
        before = contents(self.dir)
        if starts(self.server):
            support.fail("%s: the member starts" % what)
        self.expect_exit(what)
        if text not in " ".join(self.server.log_fatal()):
            support.fail("%s: the error does not say '%s':\n%s" % (what, text, self.server.tail()))
        self.expect_unchanged(what, before)
        self.outcomes["refused"] += 1
        self.reset()

    def try_damage(self, what, name, damaged):
        """damaged: the new contents of the file, None to remove it."""
        path = os.path.join(self.dir, name)
        intact = read(path)
        if damaged is None:
            os.unlink(path)
        else:
            write(path, damaged)
        before = contents(self.dir)
        found = read_all(self.server) if starts(self.server) else None
        outcome = "served"
        if found is None:
            self.expect_exit(what)
            # Tables and finished record files are read on demand, so a flipped bit is found after the start.
            is_read_later = damaged and len(damaged) == len(intact) and (".ldb" in name or "records-" in name)
            outcome = "stopped" if is_read_later and contents(self.dir) != before else "refused"
            if outcome == "refused":
                self.expect_unchanged(what, before)
            write(path, intact)
        if outcome == "stopped":
            found = read_all(self.server.start())
        self.outcomes[outcome] += 1
        if outcome != "refused":
            if found != self.data:
                support.fail("%s: %s, and data is missing or wrong:\n%s" % (what, outcome, self.server.tail()))
            self.reset()


def manifest_records(data):
    """The offsets of the records in a MANIFEST of less than one block."""
    at = 0
    while at < len(data):
        yield at
        at += 7 + struct.unpack_from("<H", data, at + 4)[0]


def flipped(data, at, bit):
    return data[:at] + bytes([data[at] ^ 1 << bit]) + data[at + 1:]


def damage_every_file(bench, rng, is_killed):
    for name in sorted(contents(bench.pristine)):
        if os.path.isdir(os.path.join(bench.pristine, name)):
            continue
        data = read(os.path.join(bench.pristine, name))
        used = len(data.rstrip(b"\0"))
        if is_killed and name.endswith(".wal") and LAST_VALUE in data:
            # After a crash, damage to the last write cannot be told from a write that never completed.
            used = data.index(LAST_VALUE) - 4096
        bench.try_damage("%s removed" % name, name, None)
        if used > 0:
            at, bit, cut = rng.randrange(used), rng.randrange(8), rng.randrange(used)
            bench.try_damage("%s, bit %d of byte %d flipped" % (name, bit, at), name, flipped(data, at, bit))
            bench.try_damage("%s cut to %d bytes" % (name, cut), name, data[:cut])
        if "MANIFEST" in name:  # LevelDB takes both for the end of the file
            records = list(manifest_records(data))
            for at in (records[2], records[-1]):
                bench.try_damage("%s, wrong length at %d" % (name, at), name, flipped(data, at + 5, 6))
                bench.try_damage("%s cut before the record at %d" % (name, at), name, data[:at])


def add_leftovers(bench):
    """What an accepted start would clean up: another generation, a spare segment, and a torn write in the WAL."""
    os.makedirs(bench.dir + "/member/store/7", exist_ok=True)
    write(bench.dir + "/member/store/7/000005.ldb", b"part of a snapshot")
    write(bench.dir + "/member/wal/spare.tmp", b"spare")
    newest = sorted(glob.glob(bench.dir + "/member/wal/*.wal"))[-1]
    data = read(newest)
    write(newest, flipped(data, len(data.rstrip(b"\0")) + 100, 0))


def wal_base_index(bench):
    """From the header of the oldest segment (docs/wal_format.md)."""
    return struct.unpack_from("<Q", read(min(glob.glob(bench.dir + "/member/wal/*.wal"))), 64)[0]


def other_refusals(bench, options):
    server, store = bench.server, bench.dir + "/member/store"
    server.extra = FLAGS + ["--wal-dir=" + os.path.dirname(bench.dir) + "/elsewhere/wal"]
    bench.expect_refusal("a wrong --wal-dir", "--wal-dir may be wrong")
    server.extra = FLAGS + ["--force-new-cluster"]
    shutil.rmtree(store)
    bench.expect_refusal("no store", "the log begins after")
    for what, head, text in (("a later feature level", (50, 2, 50, 0, 999), "feature level 999"),
                             ("a store ahead of the WAL", (10 ** 9, 2, 50, 0, 2), "the log ends at"),
                             ("a store behind the WAL", (1, 1, 1, 0, 2), "the log begins after")):
        subprocess.run([options.put_row, store + "/1", b"Mhead".hex(), struct.pack("<5Q", *head).hex()], check=True)
        add_leftovers(bench)
        bench.expect_refusal(what, text)
    server.extra = FLAGS

    # The last entry before the oldest segment is the lowest index that the store may have.
    subprocess.run([options.put_row, store + "/1", b"Mhead".hex(),
                    struct.pack("<5Q", wal_base_index(bench), 77, 50, 0, 2).hex()], check=True)
    bench.expect_refusal("a store of another term", "the log has another term there")

    # Without sound.log the store is migrated as if version 0.1.0 had written it.
    os.unlink(store + "/1/sound.log")
    manifest, = glob.glob(store + "/1/MANIFEST-*")
    damaged = flipped(read(manifest), list(manifest_records(read(manifest)))[2] + 5, 6)
    write(manifest, damaged)
    bench.expect_refusal("a damaged store that needs migration", "MANIFEST")

    write(manifest, damaged)
    before = contents(bench.dir)
    if subprocess.run([options.utl, "defrag", "--data-dir", bench.dir], capture_output=True).returncode == 0:
        support.fail("quoralutl defrag accepts a damaged MANIFEST")
    bench.expect_unchanged("quoralutl defrag", before)
    bench.reset()


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--utl", required=True, help="quoralutl")
    parser.add_argument("--put-row", required=True, help="the program built from put_row.c")
    parser.add_argument("--rounds", type=int, default=1, help="even rounds damage a cleanly stopped member")
    parser.add_argument("--seed", type=int, default=1)
    options = support.parse(parser)
    rng = random.Random(options.seed)
    for number in range(1, options.rounds + 1):
        directory = support.scratch("refused", in_memory=True)
        server = support.Server(options.server, directory + "/data", extra=FLAGS)
        try:
            data = fill(server)
            is_killed = number % 2 == 1
            (server.kill if is_killed else server.terminate)()
            bench = Bench(server, data)
            damage_every_file(bench, rng, is_killed)
            other_refusals(bench, options)
            if read_all(server.start()) != data:
                support.fail("the undamaged directory does not have all data")
        finally:
            server.stop()
            shutil.rmtree(directory)
        support.count("round %d: %s" % (number, bench.outcomes))


if __name__ == "__main__":
    main()
