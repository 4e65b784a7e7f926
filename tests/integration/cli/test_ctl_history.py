"""quoralctl log and undo on a running server: what keys have gone through, and one revision put back.

    ctl_history.py --server build/release/quorald --ctl build/release/quoralctl
"""

import base64
import json
import re
import shutil
import subprocess
import threading
import time

from harness import support

RPC, _ = support.load_messages()
GAP_S = 1.3  # between changes that --since tells apart


class Cluster:
    """A server, asked through gRPC, and quoralctl."""

    def __init__(self, options, directory):
        self.ctl_path = options.ctl
        self.server = support.Server(options.server, directory + "/data", ["--bcrypt-cost=4"]).start()
        self.calls = support.Calls(self.server.target)

    def ask(self, method, request, answer):
        return answer.FromString(self.calls.unary("etcdserverpb." + method)(request.SerializeToString(), timeout=30))

    def put(self, key, value):
        return self.ask("KV/Put", RPC.PutRequest(key=key, value=value), RPC.PutResponse).header.revision

    def txn(self, *operations):
        """(key, value) puts, (key,) deletes."""
        txn = RPC.TxnRequest()
        for key, *value in operations:
            if value:
                txn.success.add().request_put.CopyFrom(RPC.PutRequest(key=key, value=value[0]))
            else:
                txn.success.add().request_delete_range.key = key
        return self.ask("KV/Txn", txn, RPC.TxnResponse).header.revision

    def keys(self):
        answer = self.ask("KV/Range", RPC.RangeRequest(key=b"\0", range_end=b"\0"), RPC.RangeResponse)
        return {kv.key: kv.value for kv in answer.kvs}

    def ctl(self, *words, code=0, text=""):
        done = subprocess.run([self.ctl_path, "--endpoints", self.server.target, *words],
                              capture_output=True, text=True, check=False, timeout=60, input=text)
        if done.returncode != code:
            support.fail("%s ended with %d:\n%s%s" % (words, done.returncode, done.stdout[-500:], done.stderr))
        return done.stdout if code == 0 else done.stderr


def expect(found, wanted):
    if found != wanted:
        support.fail("found  %r\nwanted %r" % (found, wanted))


def look(cluster):
    """The log of keys. Returns its last revision."""
    first = cluster.put(b"/a/x", b"12345")
    cluster.put(b"/ab", b"")
    cluster.put(b"/a/x", b"123")
    last = cluster.txn((b"/a/x",), (b"/a/\n\x1b[2J", b"\xff" * 300))
    lines = cluster.ctl("log", "--prefix", "/a/").splitlines()
    times = [line.split(" ", 1)[0] for line in lines]
    expect([line.split(" ", 1)[1] for line in lines], [
        '%d - - PUT "/a/x" - -> 5' % first, '%d - - PUT "/a/x" 5 -> 3' % (first + 2),
        '%d - - DELETE "/a/x" 3 -> -' % last, '%d - - PUT "/a/\\n\\x1b[2J" - -> 300' % last])
    expect(all(re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z", at) for at in times), True)
    expect(times, sorted(times))
    expect(len(cluster.ctl("log", "/a/x").splitlines()), 3)
    found = [json.loads(line) for line in cluster.ctl("log", "--prefix=/a/", "-w", "json").splitlines()]
    expect(abs(found[0].pop("time_ms") - time.time() * 1000) < 60000, True)
    expect(found[0], {"revision": first, "type": "PUT", "key": base64.b64encode(b"/a/x").decode(), "bytes_after": 5})
    cluster.ctl("log", code=128)
    cluster.ctl("log", "/a/x", "-w", "table", code=4)
    return last


def look_back(cluster, revision):
    """--since, and history whose beginning is compacted."""
    time.sleep(0.2)
    between = time.time()
    time.sleep(GAP_S)
    cluster.put(b"/a/late", b"")
    cluster.put(b"/a/late", b"1")
    took = GAP_S
    while took >= GAP_S:  # quoralctl counts back from when it runs, which may be later
        begin = time.time()
        lines = cluster.ctl("log", "--prefix=", "--since=%dms" % ((begin - between) * 1000)).splitlines()
        took = time.time() - begin
    expect(len(lines), 2)
    expect(len(cluster.ctl("log", "--prefix=", "--since=1h").splitlines()), 7)
    cluster.ask("KV/Compact", RPC.CompactionRequest(revision=revision, physical=True), RPC.CompactionResponse)
    lines = cluster.ctl("log", "--prefix=", "--since=1h").splitlines()
    expect(len(lines), 4)
    expect(lines[0].split(" ", 1)[1], '%d - - DELETE "/a/x" ? -> -' % revision)


def undo(cluster):
    """One revision, whatever else has changed since; nothing at all if it was one of its keys."""
    cluster.txn((b"/u/1", b"one"), (b"/u/2", b"two"))
    before = cluster.keys()
    revision = cluster.txn((b"/u/1", b"1"), (b"/u/2",), (b"/u/3", b"3"))
    after = cluster.keys()
    cluster.put(b"/u/other", b"")
    expect(cluster.ctl("undo", str(revision), "--dry-run"), 'PUT "/u/1"\nPUT "/u/2"\nDELETE "/u/3"\n')
    expect(cluster.keys(), {**after, b"/u/other": b""})
    expect(cluster.ctl("undo", str(revision)).splitlines()[3], "undone in revision %d" % (revision + 2))
    expect(cluster.keys(), {**before, b"/u/other": b""})
    expect(cluster.ctl("undo", str(revision + 2)).splitlines()[3], "undone in revision %d" % (revision + 3))
    expect(cluster.keys(), {**after, b"/u/other": b""})
    error = cluster.ctl("undo", str(revision), code=1)
    expect('revision %d has changed "/u/1" since: nothing was undone' % (revision + 2) in error, True)
    # Gone and back and gone again: it is another key since.
    revision = cluster.txn((b"/u/3",))
    cluster.put(b"/u/3", b"new")
    cluster.txn((b"/u/3",))
    cluster.ctl("undo", str(revision), code=1)
    expect("there is no revision" in cluster.ctl("undo", str(revision + 100), code=1), True)
    expect("has changed no such key" in cluster.ctl("undo", str(revision), "--prefix=/x", code=1), True)
    cluster.ctl("undo", "0", code=128)


def undo_in_a_crowd(cluster):
    """Others write other keys all the time."""
    revision = cluster.txn((b"/c/1", b"1"), (b"/c/9", b"9"))
    is_over = threading.Event()

    def write():
        cluster.put(b"/c/5", b"")
        while not is_over.wait(0.02):
            cluster.put(b"/c/5", b"")

    writer = threading.Thread(target=write)
    writer.start()
    try:
        cluster.ctl("undo", str(revision))
    finally:
        is_over.set()
        writer.join()
    expect([key for key in cluster.keys() if key.startswith(b"/c/")], [b"/c/5"])


def look_who(cluster):
    """Who it was, once there are users; and undo is for those who may change all of it."""
    for line in ("user add root:pw", "user grant-role root root", "user add eve:pw", "role add r",
                 "role grant-permission r readwrite /w/1", "user grant-role eve r", "auth enable"):
        cluster.ctl(*line.split())
    cluster.ctl("--user=eve:pw", "put", "/w/1", "x")
    cluster.ctl("--user=root:pw", "txn", code=0, text='\nput /w/1 y\nput /w/2 y\n\n\n')
    lines = cluster.ctl("--user=eve:pw", "log", "/w/1").splitlines()
    expect([re.sub(r":\d+$", "", " ".join(line.split(" ")[2:4])) for line in lines],
           ["eve 127.0.0.1", "root 127.0.0.1"])
    revision = lines[1].split(" ")[1]
    expect("permission denied" in cluster.ctl("--user=eve:pw", "log", "--prefix=/w/", code=1), True)
    expect("permission denied" in cluster.ctl("--user=eve:pw", "undo", revision, code=1), True)
    cluster.ctl("--user=root:pw", "undo", revision)
    expect(cluster.ctl("--user=root:pw", "get", "--prefix", "/w/"), "/w/1\nx\n")


def main():
    parser = support.arguments(__doc__)
    parser.add_argument("--ctl", required=True)
    options = support.parse(parser)
    directory = support.scratch("ctl-history-", in_memory=True)
    cluster = Cluster(options, directory)
    try:
        look_back(cluster, look(cluster))
        undo(cluster)
        undo_in_a_crowd(cluster)
        look_who(cluster)
    finally:
        cluster.server.stop()
    shutil.rmtree(directory)
    print("ctl_history: ok")


if __name__ == "__main__":
    main()
