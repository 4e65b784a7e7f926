#!/usr/bin/python3
"""Measures Quoral beside NATS and ZooKeeper, for the ratios in docs/BENCHMARKS.md. README.md explains the method.

Run it with ./dev bench peers. Single results go to standard error. It exits with 1 if a measurement has failed.
"""

import argparse
import collections
import fnmatch
import functools
import os
import resource
import signal
import statistics
import sys
import time
from typing import Callable, NamedTuple

from bench import IDLE_CORES, IDLE_WINDOW_S, ROOT, cpu_seconds  # this also makes the harness importable
from bench_fanout import Broken
from chart import number
from harness import resources
from peer_clusters import RELEASE, Figures, Job, Nats, Quoral, System, ZooKeeper

QUORAL, BASELINE, NATS_SYNC, NATS, ZOOKEEPER = "Quoral", "Baseline", "NATS with syncs", "NATS", "ZooKeeper"
PEERS: dict[str, Callable[[argparse.Namespace, bool], System]] = {
    NATS_SYNC: functools.partial(Nats, sync_interval="always"), NATS: Nats, ZOOKEEPER: ZooKeeper}
GUARANTEES = {  # of Quoral, and then in the order of PEERS
    "An acknowledged put is on a majority's disks": ("yes", "yes", "no", "yes"),
    "A get from the leader is linearizable": ("yes", "no", "no", "no"),
    "A subscriber's event includes the value": ("yes", "yes", "yes", "no"),
}
# The lengths of the jobs that let the JVM compile ZooKeeper, as multiples of --seconds.
WARM_UP: list[tuple[Job, int]] = [({"Work": "put", "InFlight": 256}, 12), ({"Work": "get", "InFlight": 256}, 3),
                                  ({"Work": "fan-out", "Subscribers": 30}, 2)]
IDLE_WINDOWS_MAX = 10
# A subscriber's latency depends on its follower, and in NATS also on the random member that hosts its consumer. Each
# round therefore has this many shorter runs, which alternate between the followers.
NOTIFY_RUNS = 4


class Row(NamedTuple):
    title: str
    figure: str  # a higher "rate" is better, and a lower value of any other figure
    job: Job
    peers: tuple[str, ...] = tuple(PEERS)
    feed: str = "J"
    peer_job: Job = {}


def all_rows(options: argparse.Namespace) -> dict[bool, list[Row]]:
    """Returns the rows by whether their clusters are secured."""
    crowd, loads = f"{options.subscribers:,} subscribers", f"A new subscriber loads {options.keys:,} keys"
    fan_out, readers = {"Work": "fan-out"}, (NATS, ZOOKEEPER)
    stale_gets = {"Work": "get", "InFlight": 256, "Stale": True}
    return {True: [
        Row("Memory of a member, MiB", "MiB", {"Work": "memory"}, readers),
        Row("Puts/s, 1 in flight", "rate", {"Work": "put", "InFlight": 1}),
        Row("Puts/s, 256 in flight", "rate", {"Work": "put", "InFlight": 256}),
        Row("Gets/s from the leader", "rate", {"Work": "get", "InFlight": 256}, readers),
        Row("Gets/s that may be stale", "rate", stale_gets, readers),
        Row("From a put to a subscriber on a follower, ms", "ms", {"Work": "notify"}),
        Row(f"From a put to the last of {crowd}, ms", "ms", fan_out, readers),
        Row(f"Deliveries/s to {crowd}", "rate", fan_out, readers),
        Row("Deliveries/s with `W`", "rate", fan_out, readers, feed="W"),
        Row("Deliveries/s if NATS may lose changes", "rate", fan_out, (NATS,), peer_job={"Lossy": True}),
        Row(loads + ", s", "s", {"Work": "load"}, readers),
        Row(loads + " with `W`, s", "s", {"Work": "load"}, readers, feed="W"),
        Row("Calls/s to two workers, 1 in flight", "rate", {"Work": "call", "InFlight": 1}, (NATS,)),
        Row("Calls/s to two workers, 32 in flight", "rate", {"Work": "call", "InFlight": 32}, (NATS,)),
    ], False: [
        Row("Unencrypted: puts/s, 256 in flight", "rate", {"Work": "put", "InFlight": 256}),
        Row("Unencrypted: gets/s that may be stale", "rate", stale_gets, readers),
        Row("Unencrypted: from a put to a `W` subscriber on a follower, ms", "ms", {"Work": "notify"}, feed="W"),
        Row("Unencrypted: failover after `kill -9` of the leader, s", "s", {"Work": "failover"}, readers),
    ]}


def matches(text: str, patterns: str) -> bool:
    return any(fnmatch.fnmatchcase(text.lower(), "*" + pattern + "*") for pattern in patterns.lower().split(","))


class Comparison:
    def __init__(self, options: argparse.Namespace) -> None:
        self.options, self.start = options, time.monotonic()
        self.columns: dict[str, Callable[..., System]] = {QUORAL: functools.partial(Quoral, binary=options.quorald)}
        if options.baseline:
            self.columns[BASELINE] = functools.partial(Quoral, binary=options.baseline)
        else:
            self.columns.update({column: make for column, make in PEERS.items() if matches(column, options.peers)})
        self.systems: dict[str, System] = {}  # those that are running
        self.versions: dict[str, str] = {}
        self.values: dict[tuple[str, str], list[float]] = collections.defaultdict(list)  # by title and column
        self.failed: set[tuple[str, str]] = set()

    def say(self, column: str, text: str) -> None:
        print("%4.0f s  %-16s %s" % (time.monotonic() - self.start, column, text), file=sys.stderr)

    def columns_of(self, row: Row) -> list[str]:
        return [column for column in self.columns if column in row.peers or column not in PEERS]

    def wait_until_idle(self) -> None:
        """Lets all clusters finish their background work, so that none pays for another's."""
        pids = [member.process.pid for system in self.systems.values() for member in system.members if member.alive()]
        for _ in range(IDLE_WINDOWS_MAX):
            before = sum(map(cpu_seconds, pids))
            time.sleep(IDLE_WINDOW_S)
            if sum(map(cpu_seconds, pids)) - before < IDLE_CORES * IDLE_WINDOW_S:
                return

    def start_system(self, column: str, is_secured: bool) -> None:
        self.say(column, "starting")
        system = self.systems[column] = self.columns[column](self.options, is_secured)
        system.wait_ready()
        self.versions[column] = system.version
        system.run({"Work": "fill"})

    def measure(self, system: System, job: Job) -> list[Figures]:
        system.wait_ready()
        self.wait_until_idle()
        if job["Work"] != "notify":
            return [system.run(job)]
        runs = []
        for _ in range(NOTIFY_RUNS):
            system.members.append(system.members.pop(1))
            runs.append(system.run(job | {"Seconds": self.options.seconds / NOTIFY_RUNS}))
        return runs

    def run_round(self, rows: list[Row], turn: int) -> None:
        done: dict[tuple[str, str], list[Figures]] = {}  # rows with the same job share its results
        for row in rows:
            for column in self.columns_of(row)[::-1 if turn % 2 else 1]:
                if (row.title, column) in self.failed:
                    continue
                job = row.job | (row.peer_job if column in PEERS else {"Feed": row.feed})
                try:
                    if (column, str(job)) not in done:
                        done[column, str(job)] = self.measure(self.systems[column], job)
                except Broken as error:
                    self.failed.add((row.title, column))
                    self.say(column, f"{row.title}: BROKEN: {error}")
                    continue
                values = [figures[row.figure] for figures in done[column, str(job)]]
                self.values[row.title, column] += values
                self.say(column, row.title + ": " + "  ".join(map(number, values)))

    def run(self, rows: list[Row], is_secured: bool) -> None:
        """Memory is read before any other load. Failovers come last, because a restarted JVM is slow."""
        memory, failovers = ([row for row in rows if row.job["Work"] == work] for work in ("memory", "failover"))
        with resources.scope():
            resources.defer(self.systems.clear)
            for column in dict.fromkeys(column for row in rows for column in self.columns_of(row)):
                self.start_system(column, is_secured)
            self.run_round(memory, 0)
            for job, length in WARM_UP if ZOOKEEPER in self.systems else ():
                self.systems[ZOOKEEPER].run(job | {"Seconds": length * self.options.seconds})
            for group in ([row for row in rows if row not in memory + failovers], failovers):
                for turn in range(self.options.rounds):
                    self.run_round(group, turn)

    def cell(self, row: Row, column: str) -> str:
        if (row.title, column) in self.failed:
            return "failed"
        if column not in self.columns_of(row):
            return ""
        theirs = statistics.median(self.values[row.title, column])
        if column == QUORAL or (row.title, QUORAL) in self.failed:
            return str(number(theirs))
        ours = statistics.median(self.values[row.title, QUORAL])
        ratio = ours / theirs if row.figure == "rate" else theirs / ours
        return "%s (%.*f)" % (number(theirs), 2 if ratio < 2 else 1 if ratio < 10 else 0, ratio)

    def table(self, rows: list[Row]) -> str:
        columns = [column for column in self.columns if column in self.versions]
        lines = [["", *columns], ["---"] + ["--:"] * len(columns), ["Version", *(self.versions[c] for c in columns)]]
        for title, answers in GUARANTEES.items() if BASELINE not in columns else ():
            lines.append([title, *(answer for column, answer in zip((QUORAL, *PEERS), answers) if column in columns)])
        lines += [[row.title, *(self.cell(row, column) for column in columns)] for row in rows]
        return "\n".join("| " + " | ".join(line) + " |" for line in lines)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", default="", metavar="PATTERN",
                        help="rows whose title contains this shell pattern, or one of several with commas between them")
    others = parser.add_mutually_exclusive_group()
    others.add_argument("--peers", default="", metavar="PATTERN", help="selects the other columns in the same way")
    others.add_argument("--baseline", metavar="FILE", help="compare with this quorald instead of the peers")
    parser.add_argument("--quorald", metavar="FILE", default=os.path.join(RELEASE, "quorald"),
                        help="another program than build/release/quorald")
    parser.add_argument("--rounds", type=int, default=3, help="default %(default)s")
    parser.add_argument("--seconds", type=float, default=1, help="of each measurement (default %(default)s)")
    parser.add_argument("--keys", type=int, default=100000, help="default %(default)s")
    parser.add_argument("--subscribers", type=int, default=1000, help="default %(default)s")
    parser.add_argument("--dir", default=os.path.join(ROOT, "build"), help="where the data goes (default: build/)")
    options = parser.parse_args()
    if min(options.rounds, options.seconds, options.keys, options.subscribers) <= 0:
        parser.error("--rounds, --seconds, --keys and --subscribers must be positive")
    titles = [row.title for rows in all_rows(options).values() for row in rows]
    for flag, patterns, names in (("--only", options.only, titles), ("--peers", options.peers, list(PEERS))):
        if not any(matches(name, patterns) for name in names):
            parser.error("\n  ".join([flag + " matches none of these:", *names]))
    return options


def main() -> int:
    options = parse()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the data is removed
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    comparison, finished = Comparison(options), []
    try:
        for is_secured, rows in all_rows(options).items():
            rows = [row for row in rows if matches(row.title, options.only)]
            comparison.run(rows, is_secured)
            finished += rows
    finally:
        print(comparison.table(finished))
    return 1 if comparison.failed else 0


if __name__ == "__main__":
    sys.exit(main())
