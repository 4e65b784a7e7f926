"""quoralctl restore on a running server: keys come back as they were, in one revision, or nothing happens.

    restore.py --server build/release/quorald --ctl build/release/quoralctl
"""

import json
import random
import shutil
import subprocess

from harness import support

RPC, _ = support.load_messages()
KEYS = 20000


class Cluster:
    """A server, asked through gRPC, and quoralctl."""

    def __init__(self, options, directory):
        self.ctl_path = options.ctl
        self.server = support.Server(options.server, directory + "/data").start()
        self.calls = support.Calls(self.server.target)

    def ask(self, method, request, answer):
        return answer.FromString(self.calls.unary("etcdserverpb." + method)(request.SerializeToString(), timeout=30))

    def change(self, changes):
        """Keys with their values and leases; None deletes."""
        changes = list(changes.items())
        for at in range(0, len(changes), 100):
            txn = RPC.TxnRequest()
            for key, value in changes[at:at + 100]:
                if value is None:
                    txn.success.add().request_delete_range.key = key
                else:
                    txn.success.add().request_put.CopyFrom(RPC.PutRequest(key=key, value=value[0], lease=value[1]))
            revision = self.ask("KV/Txn", txn, RPC.TxnResponse).header.revision
        return revision

    def keys(self):
        answer = self.ask("KV/Range", RPC.RangeRequest(key=b"\0", range_end=b"\0"), RPC.RangeResponse)
        return answer.header.revision, {kv.key: (kv.value, kv.lease) for kv in answer.kvs}

    def command(self, *flags):
        return [self.ctl_path, "--endpoints", self.server.target, "restore", *flags]

    def restore(self, *flags, code=0):
        done = subprocess.run(self.command(*flags), capture_output=True, text=True, check=False, timeout=120)
        if done.returncode != code:
            support.fail("restore %s ended with %d:\n%s%s" % (flags, done.returncode, done.stdout[-500:], done.stderr))
        return done.stdout, done.stderr


def expect(is_so, what):
    if not is_so:
        support.fail(what)


def prepare(cluster, rng):
    """Returns what is right: (revision, keys) as they shall be again."""
    for lease in (1, 2):
        cluster.ask("Lease/LeaseGrant", RPC.LeaseGrantRequest(TTL=1000, ID=lease), RPC.LeaseGrantResponse)
    cluster.change({b"/a/%05d" % i: (rng.randbytes(40), 0) for i in range(KEYS)})
    cluster.change({b"/a/lives": (b"1", 1), b"/a/ended": (b"2", 2), b"/a/again": (b"2", 2), b"/b": (b"before", 0)})
    revision, keys = cluster.keys()
    cluster.ask("Lease/LeaseRevoke", RPC.LeaseRevokeRequest(ID=2), RPC.LeaseRevokeResponse)
    changes = {b"/a/%05d" % rng.randrange(KEYS): (rng.randbytes(40), 0) for _ in range(KEYS // 2)}
    changes.update({b"/a/%05d" % rng.randrange(KEYS): None for _ in range(KEYS // 4)})
    changes.update({b"/a/new \"%d\"\n" % i: (b"", 0) for i in range(100)})
    changes.update({b"/a/lives": None, b"/a/again": (b"3", 0), b"/b": (b"after", 0)})
    cluster.change(changes)
    del keys[b"/a/ended"]
    keys[b"/a/again"] = (b"3", 0)
    keys[b"/b"] = (b"after", 0)
    return revision, keys


def restore_beside_a_write(cluster, flags):
    """Returns its error. It shows more than the pipe holds, so it cannot write before all of that has been read."""
    with subprocess.Popen(cluster.command(*flags), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                          pipesize=4096) as process:
        process.stdout.readline()  # it has begun to read the keys
        cluster.change({b"/a/busy": (b"", 0)})
        _, error = process.communicate(timeout=120)
    expect(process.returncode == 1, "a restore beside a write ended with %d: %s" % (process.returncode, error))
    return error


def run(cluster, rng):
    revision, wanted = prepare(cluster, rng)
    before = cluster.keys()
    flags = ["--prefix=/a/", "--rev=%d" % revision]
    shown, _ = cluster.restore(*flags, "--dry-run")
    expect(cluster.keys() == before, "--dry-run has changed something")
    lines = shown.splitlines()
    expect('DELETE "/a/new \\"7\\"\\n"' in lines and 'PUT "/a/lives"' in lines, "not shown:\n" + shown[-500:])
    expect("2 left out: their leases have ended" in lines[-1], lines[-1])

    error = restore_beside_a_write(cluster, flags)
    expect("somebody has changed keys under the prefix meanwhile" in error, error)
    cluster.change({b"/a/busy": None})
    expect(cluster.keys()[1] == before[1], "a restore that was refused has changed something")

    now = cluster.keys()[0]
    said, _ = cluster.restore(*flags)
    after, keys = cluster.keys()
    expect(after == now + 1 and said.endswith("restored in revision %d\n" % after), "revision %d after %d, said %s" % (
        after, now, said[-200:]))
    expect(keys == wanted, "%d keys differ" % len([k for k in keys.keys() | wanted.keys()
                                                   if keys.get(k) != wanted.get(k)]))
    said, _ = cluster.restore(*flags)
    expect(said.startswith("0 to put back, 0 to delete") and cluster.keys()[0] == after, said)

    cluster.ask("KV/Compact", RPC.CompactionRequest(revision=after), RPC.CompactionResponse)
    _, error = cluster.restore(*flags, code=1)
    expect("required revision has been compacted" in error, error)


def run_from_backup(cluster, directory, rng):
    """One that etcd's tools have made; without the history and the other keys that are in it."""
    _, etcd, etcdctl = support.reference()
    server = support.Server(etcd, directory + "/etcd").start()
    other = Cluster.__new__(Cluster)
    other.calls = support.Calls(server.target)
    try:
        other.change({b"/a/%05d" % i: (rng.randbytes(40), 0) for i in range(500)})
        other.change({b"/a/%05d" % (i * 3): None for i in range(100)})
        other.change({b"/a/%05d" % (i * 7): (b"twice", 0) for i in range(50)})
        other.change({b"/b": (b"elsewhere", 0)})
        wanted = {key: value for key, value in other.keys()[1].items() if key != b"/b"}
        subprocess.run([etcdctl, "--endpoints", server.target, "snapshot", "save", directory + "/backup.db"],
                       check=True, capture_output=True)
    finally:
        other.calls.close()
        server.stop()
    cluster.restore("--prefix=/a/", "--from=%s/backup.db" % directory)
    keys = cluster.keys()[1]
    expect(keys.pop(b"/b") == (b"after", 0) and keys == wanted, "%d keys, %d in the backup" % (len(keys), len(wanted)))
    with open(directory + "/backup.db", "r+b") as file:
        file.seek(10000)
        file.write(b"damage")
    _, error = cluster.restore("--prefix=/a/", "--from=%s/backup.db" % directory, code=1)
    expect("backup.db: " in error and cluster.keys()[1].keys() == keys.keys() | {b"/b"}, error)


def main():
    parser = support.arguments(__doc__)
    parser.add_argument("--ctl", required=True)
    parser.add_argument("--seed", type=int, default=1)
    options = support.parse(parser)
    directory = support.scratch("restore", in_memory=True)
    cluster = Cluster(options, directory)
    try:
        rng = random.Random(options.seed)
        run(cluster, rng)
        run_from_backup(cluster, directory, rng)
        print(json.dumps({"keys": KEYS, "result": "as they were"}))
    finally:
        cluster.calls.close()
        cluster.server.stop()
        shutil.rmtree(directory)


if __name__ == "__main__":
    main()
