"""The ./dev bench rows in which one member of three only half works (docs/BENCHMARKS.md). They need root and Go.

The faults and clients are those of tests/integration/partial. Each row has its own cluster, and a few of them run at
once. A time of WINDOW_S means that the client did not recover while the fault lasted.
"""

import contextlib
import os
import subprocess
import time

import pytest

from harness import netns, resources, support
from partial import faults
from partial.clients import Clients, Subscriber
from partial.members import EtcdMembers, Members

WINDOW_S, GRACE_S = 20, 5
REQUEST_TIMEOUT_S, TTL_S = 5, 10  # the libraries' defaults
PUT_RATE = 20
ROWS_AT_ONCE = 3
PARTITIONED = "sick member: a follower is partitioned"
ROWS = {
    "sick member: a follower's disk hangs": (faults.HUNG_DISK, "follower"),
    "sick member: the leader's disk hangs": (faults.HUNG_DISK, "leader"),
    "sick member: a follower cannot dial": (faults.CANNOT_DIAL, "follower"),
    "sick member: the leader cannot dial": (faults.CANNOT_DIAL, "leader"),
    "sick member: a follower's link is too slow": (faults.SLOW_LINK, "follower"),
    PARTITIONED: (faults.PARTITION, "follower"),
}
FAILED_PUTS = "clientv3: %% of puts that fail after %d s" % GRACE_S
LIMITS = {FAILED_PUTS: 1, "s until progress stops": 5, "clientv3: s of stale watch": 10, "clientv3: workers lost": 0}
LIMITS |= {"libraries: s without writes": 10, "libraries: s of stale cache": 5, "libraries: s of stale watch": 10,
           "libraries: workers lost": 0}
# A partitioned member cannot know that the others serve, so it does not end clientv3's keepalives early.
OWN_GOALS = {(row, measure): ("<=", limit) for row in ROWS for measure, limit in LIMITS.items()
             if row != PARTITIONED or measure != "clientv3: workers lost"}


class Trial:
    """One row's cluster and clients."""

    def __init__(self, bench, network, row):
        self.row, (self.fault, self.role), self.is_quoral = row, ROWS[row], bench.system == "quorald"
        self.members = (Members if self.is_quoral else EtcdMembers)(
            network, bench.binaries[bench.system], os.path.join(support.ROOT, "build", "release"))
        self.fault.prepare(self.members)
        self.members.start()

    def attach(self, go):
        self.victim = self.members.wait_ready().in_role(self.role)
        self.healthy = self.members.others(self.victim)[0]
        self.clients = Clients(self.members, go, TTL_S)
        self.requests = self.clients.add_requests(PUT_RATE)
        self.groups = {"clientv3": [self.clients.add_streams(self.victim)]}
        if self.is_quoral:
            self.groups["libraries"] = self.clients.add_libraries(self.victim)
            self.subscriber = Subscriber(self.members, [self.victim], "/quiet/")
        self.clients.wait_until_current(self.healthy)
        self.registrations = self.members.registrations(self.healthy)

    def inject(self, stack):
        stack.enter_context(self.fault.inject(self.clients, self.victim))
        self.began = time.monotonic()
        self.ended = self.began + WINDOW_S

    def seconds_without_writes(self, client):
        times = [put.ended for put in client.records("put", self.began) if put.revision and put.ended < self.ended]
        return max(after - before for before, after in zip([self.began, *times], [*times, self.ended]))

    def seconds_stale(self, client, kind):
        """The longest time for which the client lacked an acknowledged write without reporting that it was stale."""
        records = client.records(kind, self.began)

        def delay(put):
            noticed = (each.ended for each in records
                       if each.revision >= put.revision or (not each.revision and each.ended >= put.ended))
            return min(next(noticed, self.ended), self.ended) - put.ended

        return max([0, *(delay(put) for put in self.requests.records("put", self.began) if put.revision)])

    def measures(self):
        """Of the C and the Python library, the worse one counts."""
        puts = [put for put in self.requests.records("put", self.began + GRACE_S)
                if put.began < self.ended - REQUEST_TIMEOUT_S]  # later ones may still hang
        values = {FAILED_PUTS: 100 * sum(not put.revision for put in puts) / len(puts)}
        lost = dict(self.registrations.items() - self.members.registrations(self.healthy).items())
        for name, group in self.groups.items():
            for kind in group[0].kinds:
                if kind == "put":
                    values[name + ": s without writes"] = max(map(self.seconds_without_writes, group))
                else:
                    values[name + ": s of stale " + kind] = max(self.seconds_stale(each, kind) for each in group)
            values[name + ": workers lost"] = sum(client.name in lost for client in group)
        if self.is_quoral:
            last = max([self.began, *(each.ended for each in self.subscriber.records("progress")
                                      if each.ended < self.ended)])
            values["s until progress stops"] = last - self.began
        return values


def go_program():
    built = subprocess.run([os.path.join(support.ROOT, "tests", "reference", "frameworks", "build")],
                           stdout=subprocess.PIPE, text=True, check=False)
    if built.returncode == support.SKIPPED:
        support.skip("the clientv3 program cannot be built")
    built.check_returncode()
    return built.stdout.strip()


def private_network():
    """Returns a network that this thread leaves at the end of the resource scope."""
    before = netns.here()
    network = netns.Network()
    resources.defer(os.close, before)
    resources.defer(support.system_call, "setns", before, netns.CLONE_NEWNET)
    return network


def measure(bench, rows):
    go = go_program()
    network = private_network()
    trials = [Trial(bench, network, row) for row in rows]
    for trial in trials:
        trial.attach(go)
    with contextlib.ExitStack() as stack:
        for trial in trials:
            trial.inject(stack)
        time.sleep(WINDOW_S + 0.5)
    for trial in trials:
        bench.record(trial.row, **trial.measures())


def run(bench):
    rows = [row for row in ROWS if bench.wanted(row)]
    for at in range(0, len(rows), ROWS_AT_ONCE):
        try:
            with resources.scope():
                measure(bench, rows[at:at + ROWS_AT_ONCE])
        except pytest.skip.Exception as reason:
            print("    %-8s sick member: skipped: %s" % (bench.column, reason), flush=True)
        except pytest.fail.Exception as error:
            bench.broken("sick member", error)
