"""The shards of a service, while its instances are killed, stopped past their leases, drained and restarted.

Each worker (programs/shard_worker.c) writes to its shards with their fencing tokens, and reads who wrote before it. It
exits with an error if two workers write to one shard with valid tokens, or if a valid token is refused.
"""

import collections
import json
import os
import signal

import pytest

from harness import support
from harness.support import wait_until
from services.world import LONG_TTL_S, World

SHARDS = 24
SHORT_TTL_S = 4
BALANCE_S = 120  # rebalancing may pause for half a minute between two moves
OWNERS, WRITES = "/shards/work/", "/done/work/"


class Workers:
    """Instances with an even number use libquoral. The others run under `service run`, and use its files."""

    def __init__(self, world, program="shard_worker"):
        self.world, self.program = world, world.test_program(program)
        self.running = {}
        self.directory = support.scratch("shards", in_memory=True)  # a killed runner leaves its files behind

    def start(self, name, ttl=LONG_TTL_S, **environment):
        command = [self.program, self.world.members.native, "work", name]
        if int(name[1:]) % 2:
            self.running[name] = self.world.service(
                "run", "--name=work", "--addr=" + name, "--instance=" + name, "--ttl=%d" % ttl, "--drain=100ms",
                "--shards=%d" % SHARDS, "--shards-release=10m", "--", *command, TMPDIR=self.directory, **environment)
        else:
            self.running[name] = self.world.run(*command, str(SHARDS), str(ttl), **environment)
        return self.running[name]

    def signal(self, number, *names):
        for name in names:
            self.running[name].signal(number)

    def owners(self):
        """The owner and the token of each shard. Fails if a worker has found an error."""
        for name, worker in self.running.items():
            assert worker.process.poll() in (None, 0, -signal.SIGKILL), "%s has failed:\n%s" % (name, worker.read())
        return {kv.key[len(OWNERS):]: (json.loads(kv.value)["instance"], kv.create_revision)
                for kv in self.world.keys(OWNERS) if kv.key[len(OWNERS):].isdigit()}

    def counts(self):
        return collections.Counter(name for name, _ in self.owners().values())

    def wait_for_work(self, names):
        """Waits until these instances own all shards, and each shard was last written by its current owner."""
        def is_worked_on():
            owners = self.owners()
            written = {kv.key[len(WRITES):]: kv.value.decode() for kv in self.world.keys(WRITES)}
            return len(owners) == SHARDS and all(name in names and written.get(shard) == "%d %s" % (token, name)
                                                 for shard, (name, token) in owners.items())

        wait_until("%s work on all shards" % ", ".join(names), is_worked_on, interval=0.1)

    def wait_for_balance(self):
        even = dict.fromkeys(self.running, SHARDS // len(self.running))
        wait_until("the shards are balanced", lambda: self.counts() == even, BALANCE_S, interval=0.1)
        self.wait_for_work(self.running)

    def drain(self, name):
        """Returns how many of the worker's writes were refused."""
        worker = self.running[name]
        worker.signal(signal.SIGTERM)
        assert worker.wait() == 0, worker.text
        return int(worker.expect(r"^written \d+ refused (\d+)$")[1])


@pytest.fixture
def world(build, new_cluster):
    return World(build, new_cluster(zeromq=True, size=1))


@pytest.mark.smoke
def test_instances_share_the_shards_evenly(world):
    workers = Workers(world)
    for name in ("i0", "i1"):
        workers.start(name)
    workers.wait_for_balance()
    listed = world.service_json("shards", "work")
    assert [shard["shard"] for shard in listed] == list(range(SHARDS))
    assert all(shard["since_ms"] > 0 for shard in listed)
    assert {b"%d" % shard["shard"]: (shard["instance"], shard["token"]) for shard in listed} == workers.owners()
    assert [workers.drain(name) for name in workers.running] == [0, 0]
    assert world.names(OWNERS) == {"count"}


def test_instance_with_another_shard_count_gets_none(world):
    workers = Workers(world)
    workers.start("i0")
    workers.wait_for_work(["i0"])
    other = world.service("run", "--name=work", "--addr=other", "--shards=%d" % (SHARDS + 1), "sleep", "1000",
                          TMPDIR=workers.directory)
    other.expect("^work has %d shards, not %d: this instance gets no shards" % (SHARDS, SHARDS + 1))


def test_invalid_shard_flags_are_rejected(world):
    for flag, message in (("--shards=10001", "--shards must be between 1 and 10000"),
                          ("--shards-release=0s", "release must be between 1ms"),
                          ("--shards-signal=KILL", "that a program can catch")):
        runner = world.service("run", "--name=work", "--addr=other", "--shards=2", flag, "true")
        assert runner.wait() != 0 and message in runner.text


def drain_while_holding(workers, name):
    """Drains a worker that does not release its shards. Returns it, and the number of shards that it still owns."""
    worker = workers.start(name, HOLD_SHARDS="1")
    workers.wait_for_work([name])
    worker.signal(signal.SIGTERM)
    # The library deletes the keys of released shards before it announces its new weight.
    wait_until("the worker has announced that it wants no shards",
               lambda: [kv.value for kv in workers.world.keys(OWNERS + "instances/" + name)] in ([b"0"], []))
    return worker, workers.counts()[name]


@pytest.mark.parametrize("name", ["i0", "i1"], ids=["libquoral", "service-run"])
def test_shards_stay_with_a_draining_instance_until_it_releases_them(world, name):
    worker, owned = drain_while_holding(Workers(world), name)
    assert owned == SHARDS
    pid = worker.process.pid
    if name == "i1":
        with open("/proc/%d/task/%d/children" % (pid, pid), encoding="ascii") as children:
            pid = int(children.read().split()[0])
    os.kill(pid, signal.SIGUSR1)
    assert worker.wait() == 0
    worker.expect(r"^written \d+ refused 0$")
    assert world.names(OWNERS) == {"count"}


def test_planted_early_release_is_detected(build, world):
    """The check above fails with tests/unit/bugs/released_early.patch."""
    if not os.path.isdir(os.path.join(build.programs, "tests", "integration", "bugs")):
        support.skip("this build has no planted bugs")
    worker, owned = drain_while_holding(Workers(world, "bugs/shards_bug_worker"), "i0")
    assert owned < SHARDS
    worker.expect("^late with token")


def fail_most_instances(workers):
    """Two are killed, two are stopped past their leases, and two drain. Then all of them return."""
    late = workers.running["i3"]  # only its runner is stopped, so the program keeps using its old tokens
    late.seen = len(late.read())
    workers.signal(signal.SIGKILL, "i0", "i1")
    workers.signal(signal.SIGSTOP, "i2", "i3")
    assert [workers.drain(name) for name in ("i4", "i5")] == [0, 0], "shards were taken before they were released"
    workers.wait_for_work(["i6", "i7"])
    for name, ttl in (("i0", SHORT_TTL_S), ("i1", SHORT_TTL_S), ("i4", LONG_TTL_S), ("i5", LONG_TTL_S)):
        workers.start(name, ttl)
    late.expect("^late with token")
    workers.signal(signal.SIGCONT, "i2", "i3")


@pytest.mark.long
def test_every_shard_has_one_writer_while_instances_fail(build, cluster, scale):
    workers = Workers(World(build, cluster))
    for i in range(8):
        workers.start("i%d" % i, SHORT_TTL_S if i < 4 else LONG_TTL_S)
    workers.wait_for_balance()
    for _ in range(scale(1, hunt=4)):
        fail_most_instances(workers)
        workers.wait_for_balance()
    for name in workers.running:
        workers.drain(name)
    assert workers.world.names(OWNERS) == {"count"}
