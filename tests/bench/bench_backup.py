"""The ./dev bench rows for `quoralctl backup follow`, on three secured members with 1 GB and 100,000 leases.

Both sizes scale with --keys. Runs with and without the follower alternate on one cluster. The follower shares the
members' cores and disk, which it would not do in production, so the rows also report the members' own CPU time. Its
upload is a hard link: add the time of a real upload to the seconds of writes lost.
"""

import contextlib
import datetime
import json
import math
import os
import pathlib
import shutil
import signal
import statistics
import tempfile
import time

from bench_fanout import Broken
from bench_secured import USER, QuoralCluster
from harness import resources, support

PUTS = {False: "backup: put @256 alone", True: "backup: put @256 followed"}
COST, IDLE, LOST = "backup: cost of following", "backup: idle cluster", "backup: writes lost"
OWN_GOALS = {(COST, "% of put rate"): ("<=", 5), (IDLE, "files"): ("<=", 0), (LOST, "max s"): ("<=", 10)}
INTERVAL_S = 5  # the follower's default
ORDER = (False, True, True, False) * 3  # cancels a steady drift, as the store grows


class Follower:
    def __init__(self, members):
        self.members = members
        self.bucket = pathlib.Path(members.directory, "bucket")
        self.bucket.mkdir()
        self.process = support.spawn(
            [os.path.join(members.programs, "quoralctl"), "backup", "follow", "backups",
             "--credentials=" + members.credentials("root"), '--upload=ln -f "$FILE" bucket',
             "--endpoints=" + ",".join(member.url for member in members.members)], cwd=members.directory)

    @contextlib.contextmanager
    def running(self):
        """Lets the follower catch up, then suspends it between two copies. A restart would take a full snapshot."""
        self.process.send_signal(signal.SIGCONT)
        self.wait_for_copy(time.time())
        yield
        self.wait_for_copy(time.time())
        self.process.send_signal(signal.SIGSTOP)

    def wait_for_copy(self, moment):
        def is_copied():
            if self.process.poll() is not None:
                raise Broken("the follower exited with %d" % self.process.returncode)
            members = json.loads(self.members.ctl("endpoint", "overview", "-wjson")[1])["members"]
            return any(member.get("copied_ms", 0) > moment * 1000 for member in members)

        support.wait_until("the backup is current", is_copied, 900, interval=0.3)

    def uploads(self):
        """Returns (time of the upload, time up to which it has all writes) for each file."""
        return [(file.stat().st_ctime,
                 datetime.datetime.strptime(file.stem.split("-")[2], "%Y%m%dT%H%M%S.%f%z").timestamp())
                for file in sorted(self.bucket.iterdir())]

    def worst_loss(self, began, ended):
        """The seconds of writes that losing every machine would have cost, at the worst moment of a load."""
        uploads = self.uploads()
        next_arrivals = [arrival for arrival, _ in uploads[1:]] + [ended]
        return max(min(arrival, ended) - max(covered, began) for arrival, (_, covered) in zip(next_arrivals, uploads))


def measure_puts(bench, row, flags):
    """Measures whole intervals, after one that fills the first increment. Returns the rate and the members' CPU."""
    flags = [*flags, "--keys", bench.options.keys, "--inflight", 256, "--connections", 16]
    bench.run_load("put", *flags, seconds=INTERVAL_S)
    before = bench.cpu_seconds()
    got = bench.run_load("put", *flags, seconds=math.ceil(bench.options.seconds / INTERVAL_S) * INTERVAL_S)
    cpu = (bench.cpu_seconds() - before) / got["requests"] * 100000
    bench.record(row, rate=got["per_second"], p99=got["p99_us"] / 1e3, cpu=cpu)
    return got["per_second"], cpu


def compare(bench, follower, flags):
    results, losses = {False: [], True: []}, []
    for is_followed in ORDER:
        with follower.running() if is_followed else contextlib.nullcontext():
            bench.wait_until_idle(10)
            bench.server = follower.members.leader()
            began = time.time()
            results[is_followed].append(measure_puts(bench, PUTS[is_followed], flags))
            if is_followed:
                losses.append(follower.worst_loss(began, time.time()))
    rate, cpu = (statistics.median(followed) / statistics.median(alone)
                 for followed, alone in zip(zip(*results[True]), zip(*results[False])))
    bench.record(COST, **{"% of put rate": 100 * (1 - rate), "% more member CPU": 100 * (cpu - 1)})
    bench.record(LOST, **{"max s": max(losses)})


def run(bench):
    if bench.column != "quorald" or not bench.wanted(*PUTS.values(), COST, IDLE, LOST):
        return
    with resources.scope():
        directory = os.path.abspath(tempfile.mkdtemp(prefix="backup-", dir=bench.scratch))
        resources.defer(shutil.rmtree, directory, ignore_errors=True)
        members = QuoralCluster(bench, directory)
        bench.server = members.start().leader()
        bench.pids = [member.process.pid for member in members.members]
        resources.defer(setattr, bench, "pids", None)
        ca, pair = members.add_user()
        members.administer("role", "grant-permission", USER, "readwrite", "/services/", "--prefix")
        flags = ["--cacert", ca, "--cert", pair.cert, "--key", pair.key]
        bench.run_load("register", *flags, "--keys", bench.options.keys // 10, "--ttl", 3600, "--inflight", 256,
                       seconds=900)
        bench.preload(*flags, "--keys", bench.options.keys, "--value-bytes", 1000)
        follower = Follower(members)
        with follower.running():
            files = len(follower.uploads())
            follower.wait_for_copy(time.time())
            bench.record(IDLE, files=len(follower.uploads()) - files)
        compare(bench, follower, flags)
