"""Shards of a service under load, while instances are killed, stopped past their lease, continued, drained, restarted.

Each worker writes for its shards, with their fencing tokens, and looks who has written before. The test fails if two
write with valid tokens for one shard, if one is refused while it certainly owns the shard, or if nobody works on a
shard for longer than a TTL and a bit.

    shards.py --server build/release/quorald --programs build/release
"""

import json
import os
import shutil
import signal
import subprocess
import sys

from harness import support
from harness.native_cluster import NativeCluster
from services.test_services import World, equal

TTL_S = 5
SLACK_S = 10  # beyond the TTL: to notice, to claim, and for a busy machine
EVEN_S = 60  # the longest pause before balance moves something is half of that
SHARDS = 24
INSTANCES = 8
OWNERS = b"/shards/work/"


class Workers:
    """Every other one is a program that knows nothing of shards but files and a signal, inside `service run`."""

    def __init__(self, world):
        self.world = world
        self.program = world.options.worker or world.test_program("shard_worker")
        self.workers = {}
        for i in range(INSTANCES):
            self.start("i%d" % i)

    def start(self, name):
        arguments = [self.program, self.world.members.native, "work", name]
        if int(name[1:]) % 2:
            self.workers[name] = self.world.service(
                "run", "--name=work", "--addr=" + name, "--instance=" + name, "--ttl=%d" % TTL_S, "--drain=1s",
                "--shards=%d" % SHARDS, "--", *arguments)
        else:
            self.workers[name] = self.world.run(*arguments, str(SHARDS), str(TTL_S))

    def signal(self, number, *names):
        for name in names:
            self.workers[name].signal(number)

    def owned(self):
        """How many shards each instance owns. Who ends by itself has found a mistake, and says which."""
        for name, worker in self.workers.items():
            if worker.process.poll() not in (None, 0, -signal.SIGKILL):
                support.fail("%s has failed:\n%s" % (name, worker.read()))
        counts = {}
        for kv in self.world.keys(OWNERS):
            if kv.key[len(OWNERS):].isdigit():
                name = json.loads(kv.value)["instance"]
                counts[name] = counts.get(name, 0) + 1
        return counts

    def wait_spread(self, names):
        """Until they, and nobody else, own all shards."""
        NativeCluster.wait("all shards are with %s" % ", ".join(names),
                           lambda: sum(self.owned().values()) == SHARDS and set(self.owned()) <= set(names))

    def wait_even(self):
        NativeCluster.wait("each of %d has its part of %d shards" % (INSTANCES, SHARDS),
                           lambda: self.owned() == {name: SHARDS // INSTANCES for name in self.workers}, EVEN_S)

    def end(self, name):
        """In order. Returns how many writes were carried out and refused."""
        self.signal(signal.SIGTERM, name)
        worker = self.workers[name]
        if worker.wait() != 0:
            support.fail("%s has failed:\n%s" % (name, worker.text))
        match = worker.expect(r"^written (\d+) refused (\d+)$")
        return int(match.group(1)), int(match.group(2))


def strike(workers):
    """Everything at once. Of i3 only `service run` is stopped: the program itself goes on with its old tokens."""
    late = workers.workers["i3"]
    late.seen = len(late.read())
    workers.signal(signal.SIGKILL, "i0", "i1")
    workers.signal(signal.SIGSTOP, "i2", "i3")
    for name in ("i4", "i5"):
        refused = workers.end(name)[1]
        if refused:
            support.fail("%s was refused %d times: its shards went before it had let go of them" % (name, refused))
    workers.wait_spread(["i6", "i7"])
    for name in ("i0", "i1", "i4", "i5"):
        workers.start(name)
    late.expect("^late with token")  # it does not know that its shards have gone
    workers.signal(signal.SIGCONT, "i2", "i3")


def check_command(world, workers):
    """What `service shards` shows, and what `service run` says to an instance that wants another number of them."""
    native = "--native-endpoints=" + world.members.native
    shown = subprocess.run([world.ctl, "service", "shards", "work", native, "-w", "json"], check=True,
                           stdout=subprocess.PIPE).stdout
    counts = {}
    for i, shard in enumerate(json.loads(shown)):
        equal((shard["shard"], shard["token"] > 0, shard["since_ms"] > 0), (i, True, True))
        counts[shard["instance"]] = counts.get(shard["instance"], 0) + 1
    equal(counts, workers.owned())
    run = (world.ctl, "service", "run", native, "--name=work", "--addr=other", "--drain=0s")
    other = world.run("sh", "-c", 'exec "$@" 2>&1', "sh", *run, "--shards=%d" % (SHARDS + 1), "sleep", "60")
    other.expect("^work has %d shards, not %d: this instance gets none" % (SHARDS, SHARDS + 1))
    other.signal(signal.SIGTERM)
    for flag, said in (("--shards=10001", "--shards is 1 to 10000"), ("--shards-release=0s", "--shards-release is 1ms"),
                       ("--shards-signal=KILL", "that a program can catch")):
        done = subprocess.run([*run, "--shards=2", flag, "true"], check=False, stderr=subprocess.PIPE, text=True)
        equal((done.returncode != 0, said in done.stderr), (True, True))


def longest_gap(world):
    """How long nobody worked on a shard, at most; in seconds, by the cluster's clock."""
    command = [world.ctl, "--endpoints=" + world.members.members[0].url, "log", "--prefix=/done/work/", "-w", "json"]
    lines = subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout.splitlines()
    last, gaps = {}, {}
    for change in map(json.loads, lines):
        key, now_ms = change["key"], change["time_ms"]
        gaps[key] = max(gaps.get(key, 0), now_ms - last.get(key, now_ms))
        last[key] = now_ms
    equal(len(gaps), SHARDS)
    return max(gaps.values()) / 1000


def main():
    parser = support.arguments(__doc__.split("\n\n", maxsplit=1)[0])
    parser.add_argument("--programs", required=True, help="the build directory")
    parser.add_argument("--worker", help="another program instead of shard_worker")
    parser.add_argument("--rounds", type=int, default=1)
    options = support.parse(parser)
    directory = support.scratch("shards", in_memory=True)
    os.environ["TMPDIR"] = directory  # who is killed leaves its files
    try:
        with World(options, directory) as world:
            workers = Workers(world)
            workers.wait_even()
            check_command(world, workers)
            for _ in range(options.rounds):
                strike(workers)
                workers.wait_even()
            gap = longest_gap(world)
            written = {name: workers.end(name) for name in workers.workers}
            equal([kv.key for kv in world.keys(OWNERS)], [OWNERS + b"count"])
    finally:
        shutil.rmtree(directory, ignore_errors=True)
    if gap > TTL_S + SLACK_S:
        support.fail("nobody worked on a shard for %.1f s" % gap)
    support.count("%d shards of %d instances, 2 killed, 2 stopped past their lease, 2 drained: %d writes, %d late ones "
                  "refused, no shard idle for more than %.1f s" % (
                      SHARDS, INSTANCES, sum(w for w, _ in written.values()), sum(r for _, r in written.values()), gap))
    print("ok")


if __name__ == "__main__":
    sys.exit(main())
