"""History ends by itself, and its room comes back.

    space.py --server build/release/quorald [--part compaction|room|defragment]

compaction: three members compact by time, under load. Nothing younger than the retention goes, and another leader or a
restart of all does not begin the period anew. room: the directory shrinks after a compaction without another write, and
the metric says so. defragment: etcdctl's defrag, of one member and of all.
"""

import os
import re
import shutil
import subprocess
import threading
import time
import urllib.request

from harness import support
from harness.cluster import Cluster

PERIOD_S = 10
MB = 1000000


class Writer(threading.Thread):
    """A put every now and then through whoever takes it; knows when each revision was asked for."""

    def __init__(self, cluster, asked=None):
        super().__init__(daemon=True)
        self.cluster = cluster
        self.asked = asked or {}
        self.stopped = threading.Event()
        self.start()

    def end(self):
        self.stopped.set()
        self.join()

    def run(self):
        rpc = self.cluster.rpc
        turn = 0
        while not self.stopped.wait(0.05):
            turn += 1
            member = self.cluster.members[turn % len(self.cluster.members)]
            asked = time.monotonic()
            try:
                answer = self.cluster.call(member, "KV/Put", rpc.PutRequest(key=b"key%d" % (turn % 10), value=b"v"), 5)
            except Exception:  # pylint: disable=broad-except
                continue  # it was stopped, or has no leader
            self.asked[rpc.PutResponse.FromString(answer).header.revision] = asked


def compacted(cluster, member):
    answer = cluster.call(member, "Maintenance/HashKV", cluster.rpc.HashKVRequest())
    return cluster.rpc.HashKVResponse.FromString(answer).compact_revision


def wait_for_next(cluster, writer, seconds, what):
    """The next compaction has to come by then. Returns when it was seen."""
    member = cluster.leader()
    before = compacted(cluster, member)
    found = []

    def there():
        found[:] = [compacted(cluster, member)]
        return found[0] > before

    cluster.wait("there is a compaction %s" % what, there, seconds)
    now = time.monotonic()
    age = now - writer.asked.get(found[0], 0)
    if age < PERIOD_S:
        support.fail("revision %d is compacted after %.1f s" % (found[0], age))
    return now


def test_compaction(options, directory):
    cluster = Cluster(options.server, directory)
    for member in cluster.members:
        member.extra.append("--auto-compaction-retention=%ds" % PERIOD_S)
    writer = None
    try:
        cluster.start()
        writer = Writer(cluster)
        wait_for_next(cluster, writer, 4 * PERIOD_S, "at all")
        time.sleep(PERIOD_S / 2)
        cluster.lead(next(m for m in cluster.members if m is not cluster.leader()))
        wait_for_next(cluster, writer, 0.9 * PERIOD_S, "soon after another leader")
        time.sleep(PERIOD_S / 3)
        writer.end()
        for member in cluster.members:
            cluster.channels.pop(member.target).close()
            member.kill()
        cluster.start()
        writer = Writer(cluster, writer.asked)
        wait_for_next(cluster, writer, 0.9 * PERIOD_S, "soon after a restart of all")
        support.count("%d revisions, compacted by time" % len(writer.asked))
    finally:
        if writer:
            writer.end()
        cluster.stop()


# ---- room ----


def bytes_of(path):
    total = 0
    for root, _, names in os.walk(path):
        for name in names:
            try:
                total += os.stat(os.path.join(root, name)).st_blocks * 512
            except FileNotFoundError:
                pass  # the server has just removed it
    return total


def metric(server, name):
    with urllib.request.urlopen(server.url + "/metrics", timeout=30) as page:
        text = page.read().decode()
    found = re.search("^%s (.*)$" % name, text, re.MULTILINE)
    return float(found.group(1)) if found else None


def fill(cluster, member, values):
    """The same few keys again and again; returns the last revision."""
    rpc = cluster.rpc
    answer = b""
    for i in range(values):
        answer = cluster.call(member, "KV/Put", rpc.PutRequest(key=b"key%d" % (i % 5), value=os.urandom(100000)))
    return rpc.PutResponse.FromString(answer).header.revision


def test_room(options, directory):
    cluster = Cluster(options.server, directory, size=1).start()
    try:
        member = cluster.members[0]
        store = os.path.join(member.data_dir, "member", "store")
        revision = fill(cluster, member, 300)
        if bytes_of(store) < 25 * MB:
            support.fail("history takes no room: %d bytes" % bytes_of(store))
        cluster.call(member, "KV/Compact", cluster.rpc.CompactionRequest(revision=revision))
        cluster.wait("the directory shrinks", lambda: bytes_of(store) < 3 * MB, 60)
        cluster.wait("the metric says so", lambda: metric(member, "etcd_mvcc_db_total_size_in_bytes") < 3 * MB)
    finally:
        cluster.stop()


# ---- on request ----


def test_defragment(options, directory):
    _, _, ctl = support.reference()
    cluster = Cluster(options.server, directory).start()
    try:
        member = cluster.members[0]
        answer = cluster.call(member, "Maintenance/Defragment", cluster.rpc.DefragmentRequest())
        if answer != b"":
            support.fail("etcd answers without a header, not %r" % answer)
        fill(cluster, cluster.leader(), 20)
        for flags, count in (([], 1), (["--cluster"], 3)):
            run = subprocess.run([ctl, "--command-timeout=60s", "--endpoints", member.target, "defrag"] + flags,
                                 check=False, timeout=300, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
            if run.returncode != 0 or run.stdout.count("Finished defragmenting etcd member") != count:
                support.fail("etcdctl defrag %s: %d\n%s" % (flags, run.returncode, run.stdout))
        times = metric(member, "etcd_disk_backend_defrag_duration_seconds_count")
        if times != 3 or metric(member, "etcd_disk_defrag_inflight") != 0:
            support.fail("the metrics tell of %s times" % times)
    finally:
        cluster.stop()


PARTS = {"compaction": test_compaction, "room": test_room, "defragment": test_defragment}


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--part", action="append", choices=list(PARTS))
    options = support.parse(parser)
    for part in options.part or PARTS:
        directory = support.scratch("space")
        try:
            PARTS[part](options, directory)
        finally:
            shutil.rmtree(directory)
        print("passed: " + part, flush=True)


if __name__ == "__main__":
    main()
