"""A row of one member's store is changed behind its back, under load. The others find it out, and it mends itself.

    repair.py --server build/release/quorald --programs build/release [--part check|leader|killed|start|alone]

Once the member has said that it cannot be read, nothing wrong is read from it any more. Writes go on all the time, and
none that was acknowledged is lost. Afterwards the stores are equal, and the bad one is kept with the name of the key.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import threading
import time
import urllib.request

from harness import support
from harness.cluster import Cluster
from backup.test_quoralutl import tables

KEY, GOOD, BAD = b"ch\nanged", b"good", b"damaged"
TIMING = ["--heartbeat-interval=100", "--election-timeout=1000"]
REPAIR_S = 60

rpc, _ = support.load_messages()


def get(calls, key, serializable=True):
    """The value; None = there is no such key."""
    request = rpc.RangeRequest(key=key, serializable=serializable).SerializeToString()
    answer = rpc.RangeResponse.FromString(calls.unary("etcdserverpb.KV/Range")(request, timeout=60))
    return answer.kvs[0].value if answer.kvs else None


class Load(threading.Thread):
    """Puts to members that are not touched, from one to the next when one does not answer."""

    def __init__(self, members):
        super().__init__(daemon=True)
        self.calls = [support.Calls(m.target) for m in members]
        self.acknowledged, self.longest_s = [], 0.0
        self.ends = False
        self.start()

    def run(self):
        last = time.monotonic()
        number = 0
        while not self.ends:
            number += 1
            key = b"load%d" % number
            request = rpc.PutRequest(key=key, value=b"v" * 100).SerializeToString()
            try:
                self.calls[number % len(self.calls)].unary("etcdserverpb.KV/Put")(request, timeout=5)
            except Exception:  # pylint: disable=broad-except
                continue
            self.acknowledged.append(key)
            self.longest_s = max(self.longest_s, time.monotonic() - last)
            last = time.monotonic()

    def finish(self):
        self.ends = True
        self.join()


class Reader(threading.Thread):
    """Reads the key from the member that is damaged, as long as that takes."""

    def __init__(self, member, must_be_right):
        super().__init__(daemon=True)
        self.member = member
        self.was_refused = must_be_right
        self.wrong, self.wrong_later, self.right, self.refusals = 0, 0, 0, 0
        self.ends = False
        self.start()

    def run(self):
        calls = support.Calls(self.member.target)
        while not self.ends:
            try:
                value = get(calls, KEY)
                self.right += value == GOOD
                self.wrong += value != GOOD
                self.wrong_later += value != GOOD and self.was_refused
            except Exception as error:  # pylint: disable=broad-except
                if "unhealthy cluster" in str(error):
                    self.refusals += 1
                    self.was_refused = True
            time.sleep(0.002)

    def finish(self):
        self.ends = True
        self.join()


def store_of(member):
    return os.path.join(member.data_dir, "member", "store")


def put_row(options, member, key, value):
    with open(os.path.join(store_of(member), "CURRENT"), encoding="ascii") as current:
        store = os.path.join(store_of(member), current.read().strip())
    program = os.path.join(options.programs, "tests/integration/put_row")
    subprocess.run([program, store, key.hex(), value.hex()], check=True)


def damage(options, member):
    """The row that leads to the key's value, with another value in it."""
    kv = rpc.RangeResponse().kvs.add(create_revision=2, mod_revision=2, version=1, value=BAD)
    put_row(options, member, b"K" + KEY, b"\0" + kv.SerializeToString())


def wait_until_flushed(cluster, member):
    """All that it has applied so far. The first new table may be of a flush that began earlier."""
    revision = cluster.status(cluster.members[0]).header.revision
    cluster.wait("%s has the key" % member.label, lambda: cluster.status(member).header.revision >= revision)
    for _ in range(2):
        before = tables(store_of(member))
        cluster.wait("%s is flushed" % member.label, lambda old=before: not tables(store_of(member)) <= old)


def begin(options, directory, flags):
    cluster = Cluster(options.server, directory, timing=TIMING)
    for member in cluster.members:
        member.extra += flags + ["--snapshot-count=20"]
    cluster.start()
    cluster.call(cluster.members[0], "KV/Put", rpc.PutRequest(key=KEY, value=GOOD))
    leader = cluster.leader()
    cluster.wait("the feature level has risen", lambda: b"feature level has risen" in leader.log_since_start())
    target = next(m for m in cluster.members if m is not leader)
    load = Load([m for m in cluster.members if m is not target])
    wait_until_flushed(cluster, target)  # else a start applies the put again, over the damage
    cluster.channels.pop(target.target).close()
    target.stop()
    damage(options, target)
    return cluster, target, load


def is_mended(member):
    return os.path.isdir(os.path.join(store_of(member), "1.kept"))


def repairs_told(member):
    """In its metrics; they count since the start."""
    with urllib.request.urlopen(member.url + "/metrics", timeout=20) as page:
        return int(re.search(rb"^quoral_repairs_total (\d+)", page.read(), re.M)[1])


def finish(cluster, target, load, reader, repairs=(1,)):
    cluster.wait("%s has another store" % target.label, lambda: is_mended(target), REPAIR_S)
    target.wait_ready(REPAIR_S)
    calls = support.Calls(target.target)
    cluster.wait("%s serves again" % target.label, lambda: can_read(calls))
    if repairs_told(target) not in repairs:
        support.fail("%d repairs are counted" % repairs_told(target))
    load.finish()
    reader.finish()
    for key in load.acknowledged:
        if get(calls, key, serializable=False) != b"v" * 100:
            support.fail("an acknowledged write is lost: %r" % key)
    hashes = {hash_of(cluster, m) for m in cluster.members}
    if len(hashes) != 1:
        support.fail("the stores differ: %s" % hashes)
    if reader.wrong_later:
        support.fail("%d wrong reads after the member knew" % reader.wrong_later)
    with open(os.path.join(store_of(target), "1.kept", "differing-keys.jsonl"), encoding="utf-8") as lines:
        listed = [json.loads(line) for line in lines]
    if listed[0]["key"].encode() != KEY or listed[-1]["differing-keys"] != 1:
        support.fail("the list of keys is %s" % listed)
    cluster.stop()
    return "%d writes, the longest wait %.2f s; %d wrong reads before, %d refusals, %d right reads" % (
        len(load.acknowledged), load.longest_s, reader.wrong, reader.refusals, reader.right)


def can_read(calls):
    try:
        return get(calls, KEY, serializable=False) == GOOD
    except Exception:  # pylint: disable=broad-except
        return False


def hash_of(cluster, member):
    revision = cluster.status(cluster.members[0]).header.revision
    cluster.wait("all have applied the last write", lambda: cluster.status(member).header.revision >= revision)
    answer = cluster.call(member, "Maintenance/HashKV", rpc.HashKVRequest(revision=revision))
    return rpc.HashKVResponse.FromString(answer).hash


def part_check(options, directory):
    cluster, target, load = begin(options, directory, ["--corrupt-check-time=2s"])
    reader = Reader(target, False)
    target.start(wait=False)
    return finish(cluster, target, load, reader)


def part_leader(options, directory):
    """It leads when it is found out: leaders compare, and no other one is told to."""
    cluster, target, load = begin(options, directory, [])
    target.extra.append("--corrupt-check-time=1s")
    reader = Reader(target, False)
    target.start()
    cluster.lead(target)
    text = finish(cluster, target, load, reader)
    if b"hands the leadership over" not in target.log_since_start():
        support.fail("it did not lead when it was found out: the test shows nothing")
    return text


def part_killed(options, directory):
    """kill -9 at any time of the repair."""
    cluster, target, load = begin(options, directory, ["--corrupt-check-time=1s"])
    reader = Reader(target, False)
    kills = 0
    while not is_mended(target) and kills < 40:
        target.start(wait=False)
        time.sleep(0.3 + 0.13 * kills)
        target.kill()
        kills += 1
    target.start(wait=False)
    return "%d kills; %s" % (kills, finish(cluster, target, load, reader, (0, 1)))


def part_start(options, directory):
    """It asks the others before it serves, and shows nothing wrong at all."""
    cluster, target, load = begin(options, directory, ["--feature-gates=InitialCorruptCheck=true"])
    reader = Reader(target, True)
    target.start(wait=False)
    return finish(cluster, target, load, reader)


def part_alone(options, directory):
    """The third member is lost while this one is being repaired: only the leader's store is left."""
    cluster, target, load = begin(options, directory, [])
    put_row(options, target, b"Mdiffers", b"\1")  # it has found out before it was stopped
    leader = cluster.leader()
    lost = next(m for m in cluster.members if m not in (leader, target))
    lost.kill()
    reader = Reader(target, True)
    target.start(wait=False)
    cluster.wait("%s has another store" % target.label, lambda: is_mended(target), REPAIR_S)
    lost.start()
    return finish(cluster, target, load, reader)


PARTS = {
    "check": part_check, "leader": part_leader, "killed": part_killed, "start": part_start, "alone": part_alone,
}


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--programs", required=True, help="build directory with put_row")
    parser.add_argument("--part", choices=sorted(PARTS), action="append")
    options = support.parse(parser)
    for part in options.part or PARTS:
        directory = support.scratch("repair")
        text = PARTS[part](options, directory)
        shutil.rmtree(directory)
        support.count("%s: %s" % (part, text))
    sys.exit(0)


if __name__ == "__main__":
    main()
