"""Compares subscribers on pyzmq, CZMQ and go-zeromq/zmq4 with the store, through faults in a seeded order.

Whenever a subscriber prints a revision, its keys must equal the store's at that revision. It may skip changes only with
a state, and never goes back. `--hunt --seed N` repeats a run.
"""

import itertools
import os
import random
import signal
import subprocess

import pytest

from harness import netns, support
from harness.client import Ctl
from harness.cluster import BRISK
from harness.secret_cluster import curve_keys
from zeromq.subscribers import PREFIX, PROGRESS, SHORT_S, Record, Subscriber, command_for, wait_for_history

LARGEST_VALUE_BYTES = 1500000


class Run:
    def __init__(self, build, cluster, commands, seed, environment):
        self.build, self.cluster, self.members = build, cluster, cluster.members
        self.random, self.serial = random.Random(seed), itertools.count()
        self.record = Record(cluster)
        self.large_revision()
        everyone = [member.publish for member in self.members]
        self.subscribers = [Subscriber(name, command, self.record, endpoints, **environment)
                            for name, command in commands.items()
                            for endpoints in [[self.random.choice(everyone)]] + [everyone] * ("unfiltered" not in name)]
        self.catch_up()

    def catch_up(self):
        self.record.touch()
        for subscriber in self.subscribers:
            subscriber.catch_up()

    def value(self, size):
        return b"%d." % next(self.serial) + self.random.randbytes(size // 2).hex().encode()

    def traffic(self):
        for _ in range(self.random.randint(3, 8)):
            keys = self.random.sample([PREFIX + b"%d" % i for i in range(8)] + [b"/config", b"/config0"],
                                      self.random.randint(1, 3))
            self.record.write(*((key, self.value(self.random.choice((0, 100, 20000)))
                                 if self.random.random() < 0.7 else None) for key in keys))

    def start(self, members):
        for member in members:
            member.start(wait=False)
        for member in members:
            member.wait_ready(support.PATIENCE_S)
        self.record.reachable = list(self.members)

    def without_one(self):
        victim = self.random.choice(self.members)
        self.record.reachable.remove(victim)
        return victim

    def maybe_compact(self):
        if self.random.random() < 0.5:
            self.record.compact()

    def signal_subscribers(self, number):
        for subscriber in self.subscribers:
            subscriber.process.send_signal(number)

    def unfiltered_states(self):
        """The others may also get a state because of their timeout."""
        return sum(subscriber.states for subscriber in self.subscribers if subscriber.name.startswith("unfiltered"))

    # ---- faults ----

    def large_value(self):
        self.record.write((PREFIX + b"large", self.value(LARGEST_VALUE_BYTES)))
        self.record.write((PREFIX + b"large", self.value(self.random.randint(60000, 70000))))

    def large_revision(self):
        """It has several parts, and so has every later state."""
        self.record.write(*((PREFIX + b"many/%d" % i, self.value(self.random.randint(0, 8000))) for i in range(100)))

    def kill(self):
        self.large_revision()  # its parts may still be on their way
        victim = self.without_one()
        victim.kill()
        self.traffic()
        self.maybe_compact()
        self.start([victim])

    def kill_all(self):
        self.large_revision()
        for member in self.members:
            member.kill()
        self.start(self.members)

    def partition(self):
        victim = self.without_one()
        netns.cut([victim.node], [member.node for member in self.record.reachable])
        if self.random.random() < 0.5:  # also from the subscribers
            victim.node.run("iptables", "-w", "-A", netns.CHAIN, "-s", netns.HUB, "-j", "DROP")
        self.traffic()
        self.maybe_compact()
        for member in self.members:
            member.node.heal()
        self.record.reachable = list(self.members)

    def slow_reading(self, compacts=False):
        """The subscribers stop for more data than the kernel and the member queue for them."""
        for member in self.members:
            wait_for_history(member, *map(curve_keys, self.cluster.environment().values()))
        self.catch_up()
        states = self.unfiltered_states()
        self.signal_subscribers(signal.SIGSTOP)
        for _ in range(6):
            self.large_value()
        self.traffic()
        if compacts:
            self.record.compact()
        self.signal_subscribers(signal.SIGCONT)
        self.catch_up()
        assert compacts or self.unfiltered_states() == states, "a state has replaced changes that the member still had"

    def compaction(self):
        self.slow_reading(compacts=True)

    def new_history(self, prepare):
        """If it is near, the new history passes the old one's revision, so that revisions alone do not reveal it."""
        reached = self.record.revision
        self.signal_subscribers(signal.SIGSTOP)
        self.record.touch()  # the subscribers find messages of both histories
        for member in self.members:
            member.kill()
        for member in self.members:
            prepare(member)
        self.start(self.members)
        self.record.begin_history()
        while 0 <= reached - self.record.revision < 1000:
            self.record.touch()
        self.signal_subscribers(signal.SIGCONT)

    def restore(self):
        backup = os.path.join(support.scratch("backup"), "backup.db")
        credentials = ["--credentials=" + path for path in self.cluster.environment().values()]
        Ctl(self.build.ctl, self.cluster.leader(), flags=credentials)("snapshot", "save", backup)
        self.traffic()
        self.catch_up()
        founder, flags = self.random.choice(self.members), self.random.choice(([], ["--keep-revision"]))
        self.new_history(lambda member: subprocess.run(
            member.command() + (["restore", backup, *flags] if member is founder else ["reset"]),
            env=member.environment(), preexec_fn=member.prepare_child, check=True, capture_output=True))

    def recreate(self):
        self.new_history(self.cluster.wipe)


FAULTS = [Run.large_value, Run.kill, Run.kill_all, Run.partition, Run.slow_reading, Run.compaction, Run.restore,
          Run.recreate]
FAILOVERS = [Run.kill, Run.kill_all, Run.partition]  # CI leaves them to sim --programs


@pytest.fixture
def commands(names):
    """Go downloads its modules, so list this before `network`."""
    return {name: command_for(name, SHORT_S) for name in names}


@pytest.mark.long
@pytest.mark.parametrize("names, secret, faults", [
    pytest.param(["guide", "unfiltered", "c", "w", "unfiltered-w"], False,
                 [fault for fault in FAULTS if fault not in FAILOVERS], id="short"),
    pytest.param(["guide", "unfiltered", "c", "w", "unfiltered-w"], True, FAULTS * 4, id="secured",
                 marks=pytest.mark.hunt),
    pytest.param(["guide", "unfiltered", "c", "go-zeromq", "unfiltered-w"], False, FAULTS * 4, id="open",
                 marks=pytest.mark.hunt),
    pytest.param(["py", "go", "mjs"], False, FAULTS, id="examples", marks=pytest.mark.hunt)])
def test_subscribers_equal_the_store(commands, network, build, new_cluster, seed, secret, faults):
    cluster = new_cluster(PROGRESS, join=True, zeromq=True, secret=secret, timing=BRISK,
                          make=lambda binary, data_dir, label: netns.PlacedServer(
                              network.add_node(), binary, data_dir, label))
    run = Run(build, cluster, commands, seed, cluster.environment())
    for fault in run.random.sample(faults, len(faults)):
        print("seed %d, revision %d: %s" % (seed, run.record.revision, fault.__name__), flush=True)
        run.traffic()
        fault(run)
        if run.random.random() < 0.7:  # otherwise the next fault finds them behind
            run.catch_up()
    run.catch_up()
