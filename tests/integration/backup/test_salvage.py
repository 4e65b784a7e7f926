"""quoralutl verify and salvage on the data directories of real members. tests/unit/test_salvage.c has seeded damage.

    salvage.py --server build/release/quorald --programs build/release [--part backup|history|released] [--all-versions]
"""

import glob
import hashlib
import os
import random
import shutil
import subprocess

from harness import released
from harness import support
from harness.cluster import Cluster

rpc, _ = support.load_messages()
ODD_KEY = b'odd\n"\x1b[2J\xff'
IDENTITY = ["--name=default", "--initial-advertise-peer-urls=http://localhost:2380",
            "--initial-cluster=default=http://localhost:2380"]


class Member:
    def __init__(self, binary, data_dir, extra=()):
        self.server = support.Server(binary, data_dir, extra=extra).start()
        self.calls = support.Calls(self.server.target)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.calls.close()
        self.server.stop()

    def call(self, method, request, answer=rpc.ResponseHeader):
        reply = self.calls.unary("etcdserverpb." + method)(request.SerializeToString(), timeout=60, wait_for_ready=True)
        return reply if answer is rpc.ResponseHeader else answer.FromString(reply)

    def put(self, key, value, **more):
        return self.call("KV/Put", rpc.PutRequest(key=key, value=value, **more), rpc.PutResponse).header.revision

    def keys(self, revision=0):
        request = rpc.RangeRequest(key=b"\0", range_end=b"\0", revision=revision)
        return list(self.call("KV/Range", request, rpc.RangeResponse).kvs)

    def compact(self, revision):
        self.call("KV/Compact", rpc.CompactionRequest(revision=revision, physical=True))

    def snapshot(self):
        stream = self.calls.server_stream("etcdserverpb.Maintenance/Snapshot")(b"", timeout=60)
        return b"".join(rpc.SnapshotResponse.FromString(part).blob for part in stream)

    def wait_for_level(self):
        """Users and the record log need a feature level, which a new cluster gets a moment after it is ready."""
        Cluster.wait("the feature level to rise", lambda: b"feature level has risen" in self.server.log_since_start())

    def fill(self):
        """Returns the compacted revision."""
        self.call("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=7, TTL=1000))
        revisions = [self.put(b"key/%d" % (i % 30), b"%d" % i, lease=7 * (i % 5 == 0)) for i in range(100)]
        self.call("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"key/2", range_end=b"key/3"))
        self.compact(revisions[50])
        self.put(b"last", b"")
        return revisions[50]

    def fill_segment(self):
        """Writes until the first segment of the write-ahead log is deleted, so the store has flushed what it held."""
        value = random.Random(1).randbytes(1 << 20)
        first = os.path.join(self.server.data_dir, "member/wal/0000000000000001.wal")
        for _ in range(18):
            self.put(b"filler", value)
        Cluster.wait("the first segment to be deleted", lambda: self.put(b"filler", b"") and not os.path.exists(first))


def expect(condition, what):
    if not condition:
        support.fail(what)


def utl(options, code, *arguments):
    done = subprocess.run([os.path.join(options.programs, "quoralutl"), *arguments], stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, check=False)
    expect(done.returncode == code, "quoralutl %s exits with %d:\n%s" % (arguments, done.returncode, done.stdout))
    return done.stdout


def read(path):
    with open(path, "rb") as file:
        return file.read()


def fingerprint(directory):
    """Names, contents and modification times of all files and directories."""
    return {path: (os.stat(path).st_mtime_ns, os.path.isfile(path) and hashlib.md5(read(path)).digest())
            for path in glob.glob(directory + "/**", recursive=True)}


def flip(data_dir, text):
    for path in glob.glob(data_dir + "/member/store/*/records-*"):
        at = read(path).find(text)
        if at >= 0:
            with open(path, "r+b") as file:
                file.seek(at)
                file.write(bytes([text[0] ^ 1]))
            return
    support.fail("the record log does not have %r" % text)


def restored(options, snapshot):
    utl(options, 0, "snapshot", "restore", snapshot, "--data-dir", snapshot + ".data", *IDENTITY)
    return Member(options.server, snapshot + ".data")


def part_backup(options, directory):
    """Without damage, salvage writes the same bytes as snapshot save; also with --wal-dir, users, and after kill -9."""
    data, wal, out = (os.path.join(directory, name) for name in ("members/data", "members/wal", "backup.db"))
    os.mkdir(directory + "/members")
    with Member(options.server, data, ["--wal-dir=" + wal, "--snapshot-count=40"]) as member:
        member.wait_for_level()
        member.fill()
        for command in (["role", "add", "reader"], ["user", "add", "ada:secret"]):
            subprocess.run([os.path.join(options.programs, "quoralctl"), "--endpoints", member.server.url, *command],
                           stdout=subprocess.DEVNULL, check=True)
        saved = member.snapshot()
        for command in (["verify", data], ["salvage", data, out]):
            text = utl(options, 1, *command, "--wal-dir", wal, "--timeout=1ms")
            expect("stop the member first" in text and not glob.glob(out + "*"), text)
    before = fingerprint(directory + "/members")
    expect("No damage found" in utl(options, 0, "verify", data, "--wal-dir", wal), "no verdict")
    expect("--wal-dir" in utl(options, 2, "verify", data), "no hint at --wal-dir")
    os.makedirs(out + ".salvaging/store")  # as a killed process leaves it
    with open(out + ".salvaging/store/CURRENT", "w") as file:
        file.write("garbage")
    utl(options, 0, "salvage", data, out, "--wal-dir", wal)
    expect(read(out) == saved, "the salvaged file differs from the member's snapshot")
    expect(glob.glob(out + "*") == [out], "the scratch directory is left")
    expect(fingerprint(directory + "/members") == before, "the member's files have changed")
    expect("not the data directory" in utl(options, 1, "verify", directory), "any directory is accepted")
    return "an offline backup equals snapshot save"


def part_history(options, directory):
    """One flipped bit in an overwritten value: salvage saves every key, and a running member compacts it away."""
    data, stopped, out = (os.path.join(directory, name) for name in ("data", "stopped", "salvaged.db"))
    flags = ["--snapshot-count=10"]
    with Member(options.server, data, flags) as member:
        member.wait_for_level()
        member.fill()
        old = member.put(ODD_KEY, b"the old value")
        member.put(ODD_KEY, b"the new value")
        member.fill_segment()
        keys = member.keys()
    shutil.copytree(data, stopped)
    flip(stopped, b"the old value")
    line = r'earlier value of "odd\n\"\x1b[2J\xff" (revision %d)' % old
    expect("damaged: " + line in utl(options, 2, "verify", stopped), "verify does not name the key")
    expect("lost: " + line in utl(options, 2, "salvage", stopped, out), "salvage does not name the key")
    with restored(options, out) as member:
        expect(member.keys() == keys, "the restored member has other keys")

    with Member(options.server, data, flags) as member:
        flip(data, b"the old value")
        member.compact(member.put(b"after", b""))
        member.snapshot()
        member.call("Maintenance/Defragment", rpc.DefragmentRequest())
        keys = member.keys()
        member.server.terminate()
    utl(options, 0, "verify", data)
    with Member(options.server, data, flags) as member:
        expect(member.keys() == keys, "the restarted member has other keys")
    return "a damaged old value is salvaged, and compacted away"


def part_released(options, directory):
    """Directories of released versions, with a part of the data in the store alone."""
    versions = released.chosen(options)
    for version in versions:
        data = os.path.join(directory, version.name)
        with Member(version.server, data, ["--snapshot-count=10"]) as member:
            compacted = member.fill()
            member.fill_segment()
            member.put(b"key/0", b"only in the log")
            keys, old_keys = member.keys(), member.keys(compacted)
        utl(options, 0, "verify", data)
        utl(options, 0, "salvage", data, data + ".db")
        with restored(options, data + ".db") as member:
            expect(member.keys() == keys and member.keys(compacted) == old_keys, version.name + ": other keys")
    return "salvaged " + ", ".join(version.name for version in versions)


PARTS = {"backup": part_backup, "history": part_history, "released": part_released}


def main():
    parser = support.arguments(__doc__)
    parser.add_argument("--programs", required=True, help="the directory with quoralutl and quoralctl")
    parser.add_argument("--part", action="append", choices=PARTS)
    released.add_choice(parser)
    options = support.parse(parser)
    for name in options.part or PARTS:
        directory = support.scratch("salvage", in_memory=True)
        try:
            print("ok:", PARTS[name](options, directory), flush=True)
        finally:
            shutil.rmtree(directory)


if __name__ == "__main__":
    main()
