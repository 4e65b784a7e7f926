"""quoralctl make-mirror between etcd and the server under test, in each direction, while both run and one is killed.

    mirror.py --server build/release/quorald --ctl build/release/quoralctl
"""

import os
import random
import shutil
import signal
import subprocess
import time

from harness import support
from harness.program import Program

RPC, _ = support.load_messages()
KEYS = 700  # several pages, one of them in the midst of a run


class Store:
    """One server and what its keys are."""

    def __init__(self, binary, directory, label):
        self.server = support.Server(binary, os.path.join(directory, label), label=label).start()
        self.calls = support.Calls(self.server.target)

    def ask(self, method, request, answer):
        data = self.calls.unary("etcdserverpb.KV/" + method)(request.SerializeToString(), timeout=30,
                                                             wait_for_ready=True)
        return answer.FromString(data)

    def put(self, key, value):
        return self.ask("Put", RPC.PutRequest(key=key, value=value), RPC.PutResponse).header.revision

    def delete(self, key):
        return self.ask("DeleteRange", RPC.DeleteRangeRequest(key=key), RPC.DeleteRangeResponse).header.revision

    def txn(self, puts, delete):
        request = RPC.TxnRequest()
        for key, value in puts:
            request.success.add().request_put.CopyFrom(RPC.PutRequest(key=key, value=value))
        request.success.add().request_delete_range.key = delete
        return self.ask("Txn", request, RPC.TxnResponse).header.revision

    def keys(self, prefix):
        request = RPC.RangeRequest(key=prefix, range_end=prefix[:-1] + bytes([prefix[-1] + 1]))
        return {kv.key[len(prefix):]: kv.value for kv in self.ask("Range", request, RPC.RangeResponse).kvs}

    def kill(self):
        self.calls.close()
        self.server.kill()

    def start(self):
        self.server.start()
        self.calls = support.Calls(self.server.target)

    def close(self):
        self.calls.close()
        self.server.stop()


def change(store, rng, count):
    """Some keys again and again, some together, some gone."""
    for _ in range(count):
        name = b"/a/%04d" % rng.randrange(KEYS)
        kind = rng.randrange(4)
        if kind == 0:
            store.delete(name)
        elif kind == 1:
            store.txn([(name + b"/%d" % i, rng.randbytes(30)) for i in range(5)], name)
        else:
            store.put(name, rng.randbytes(rng.randrange(2000)))


def wait_for(store, key, seconds=60):
    end = time.monotonic() + seconds
    while key not in store.keys(b"/x/"):
        if time.monotonic() > end:
            support.fail("the mirror has not come to %s within %d s" % (key, seconds))
        time.sleep(0.05)


def expect_equal(source, destination):
    there, here = source.keys(b"/a/"), destination.keys(b"/x/")
    if there != here:
        support.fail("%d keys at the source, %d at its mirror, which differ in %s" % (
            len(there), len(here), sorted(k for k in there.keys() | here.keys() if there.get(k) != here.get(k))[:5]))


def mirror(ctl, source, destination, *flags):
    return Program("/bin/sh", "-c", 'exec "$0" "$@" 2>&1', ctl, "--endpoints", source.server.target, "make-mirror",
                   "--prefix=/a/", "--dest-prefix=/x/", destination.server.target, *flags)


def interrupt(program):
    program.signal(signal.SIGINT)
    program.wait()


def expect_end(program, *texts):
    code = program.wait()
    if code != 1 or any(text not in program.text for text in texts):
        support.fail("make-mirror ended with %s and said:\n%s" % (code, program.text))


def run(ctl, source, destination, rng):
    for i in range(KEYS):
        source.put(b"/a/%04d" % i, rng.randbytes(100))
    source.put(b"/b", b"not copied")
    destination.put(b"/y", b"stays")
    program = mirror(ctl, source, destination, "--command-timeout=60s")
    change(source, rng, 300)  # while the keys are copied
    for store in (destination, source):
        store.kill()
        store.start()
        change(source, rng, 300)
    source.put(b"/a/mark", b"")
    wait_for(destination, b"mark")
    expect_equal(source, destination)
    interrupt(program)

    # One that stays away ends it, and it can go on from there: deletions are not forgotten.
    program = mirror(ctl, source, destination, "--command-timeout=5s")
    source.put(b"/a/mark 2", b"")
    wait_for(destination, b"mark 2")
    destination.kill()
    source.delete(b"/a/mark")
    expect_end(program, "--rev=")
    revision = program.text.split("--rev=", 1)[1].split()[0]
    destination.start()
    program = mirror(ctl, source, destination, "--rev=" + revision)
    last = source.put(b"/a/mark 3", b"")
    wait_for(destination, b"mark 3")
    expect_equal(source, destination)
    interrupt(program)
    if destination.keys(b"/y") != {b"": b"stays"}:
        support.fail("make-mirror has changed another key")

    source.ask("Compact", RPC.CompactionRequest(revision=last, physical=True), RPC.CompactionResponse)
    expect_end(mirror(ctl, source, destination, "--rev=" + revision),
               "Error: etcdserver: mvcc: required revision has been compacted")


def expect_same_refusals(ctl, etcdctl):
    """What is wrong with the command line, in etcdctl's words."""
    for words in (["make-mirror"], ["make-mirror", "a", "b"]):
        said = [subprocess.run([program, *words], capture_output=True, text=True, check=False)
                for program in (ctl, etcdctl)]
        if said[0].returncode != said[1].returncode or said[0].stderr != said[1].stderr.splitlines(True)[-1]:
            support.fail("%s: %s, etcdctl %s" % (words, said[0], said[1]))


def main():
    parser = support.arguments(__doc__)
    parser.add_argument("--ctl", required=True)
    parser.add_argument("--seed", type=int, default=1)
    options = support.parse(parser)
    _, etcd, etcdctl = support.reference()
    expect_same_refusals(options.ctl, etcdctl)
    for names in ("etcd", "quorald"), ("quorald", "etcd"):
        directory = support.scratch("mirror", in_memory=True)
        stores = [Store({"etcd": etcd, "quorald": options.server}[name], directory, name) for name in names]
        try:
            run(options.ctl, *stores, random.Random(options.seed))
            print("from %s to %s: the same keys" % names)
        finally:
            for store in stores:
                store.close()
            shutil.rmtree(directory)


if __name__ == "__main__":
    main()
