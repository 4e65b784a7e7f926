"""No gaps: caches of libquoral on overlapping prefixes equal the store, whatever fails.

Three members; programs that hold caches (gap_caches.c) and compare them with Range at their revision, at every progress
mark; load up to 10,000 changes per second (gap_load.c), compacted every second; and a relay through which all
publications go and which loses some of them, the last of revisions and of prefixes above all (gap_relay.c). Meanwhile
members are killed and started again, stopped and continued, the programs with the caches as well, and caches are made
to move to members that lag behind.

The planted bugs of bugs/README.md are searched for in the same way.
"""

import collections
import json
import random
import signal
import time
import types

import grpc
import pytest

from harness import cluster
from harness import relay
from harness import support
from harness.native_cluster import NativeCluster
from harness.program import Program, python_program
from harness.secured_cluster import SecuredCluster
from zeromq import planted_bugs

PROBES = 5
HUNT_S = 500  # for a planted bug: chance shows it, the slowest after 15 s on average
PROGRESS_MS = 500
PEER_DELAY_S = 0.3  # of a member that lags: below the election timeout
POLL_S = 0.05
FAULTS = ("kill", "pause", "lag_by_pause", "lag_by_link", "stop_client")
# What the relay and the load say when it happens. Chance decides when that is, so a run goes on until all of it has.
ACCIDENTS = ("any", "last_of_revision", "last_of_prefix", "marks", "silences", "met_behind", "compactions")
HOPELESS_S = 5 * support.PATIENCE_S
# One machine has all of them: an election is to be the work of a fault.
TIMING = ["--heartbeat-interval=100", "--election-timeout=1000"]


class GapCluster(NativeCluster):
    """Members whose publications are had from a relay; the last one is also reached by the others through one."""

    def new_server(self, name):
        server = super().new_server(name)
        server.relayed, = support.free_ports(1)
        server.extra += ["--advertise-publish-urls=tcp://127.0.0.1:%d" % server.relayed,
                         "--native-progress-interval=%dms" % PROGRESS_MS]
        return server

    def server_class(self, name):
        return relay.RelayedServer if name == "m2" else support.Server

    def call(self, member, method, request, timeout=cluster.STEP_S):
        """Members come and go; what is asked here may be asked again, over a new connection."""
        end = time.monotonic() + timeout
        while True:
            try:
                return super().call(member, method, request, timeout)
            except grpc.RpcError as e:
                self.channels.pop(member.target).close()
                if time.monotonic() > end:
                    support.fail("%s: %s" % (member.label, e))
                time.sleep(POLL_S)

    def leader_beside(self, other):
        """A leader that is not this one. A transfer may fail, or somebody else be elected: then another try."""
        found = []

        def led_by_another():
            found[:] = [self.leader()]
            if found[0] is other:
                to = [m for m in self.members if m is not other][0]
                request = self.rpc.MoveLeaderRequest(targetID=self.id_of(to))
                try:
                    super(GapCluster, self).call(other, "Maintenance/MoveLeader", request)
                except grpc.RpcError:
                    pass
            return found[0] is not other

        self.wait("somebody else leads", led_by_another)
        return found[0]

    @property
    def routes(self):
        return ["tcp://127.0.0.1:%d=%s" % (m.relayed, m.publish) for m in self.members]


class SecuredGapCluster(GapCluster, SecuredCluster):
    """The same with TLS, CURVE and authentication."""


class World:
    """All processes of a run, and what happens to them."""

    def __init__(self, options, directory):
        self.options = options
        self.rng = random.Random(options.seed)
        self.faults = collections.Counter()
        if options.secured:
            self.cluster = SecuredGapCluster(options.build.server, directory, timing=TIMING, prefixes=["g/", "x"])
        else:
            self.cluster = GapCluster(options.build.server, directory, timing=TIMING)
        self.members = self.cluster.members
        self.peers = relay.Process(self.members[2:])
        self.probes = []

    def program(self, name, *arguments, user="app", **variables):
        path = self.options.build.test_program(name)
        return Program(path, *(str(a) for a in arguments), **self.cluster.environment(user), **variables)

    def start(self):
        options = self.options
        self.cluster.start().leader()
        keys = {"GAP_RELAY_MEMBER": self.cluster.credentials("m0")} if options.secured else {}
        self.relay = self.program("gap_relay", options.seed, *self.cluster.routes, **keys)
        self.relay.expect("^ready$")
        each = -(-options.caches // PROBES)
        for first in range(0, options.caches, each):
            self.probes.append(self.program(options.caches_program, self.cluster.native, first,
                                            min(each, options.caches - first)))
        self.load = self.program("gap_load", self.cluster.native, options.rate, options.seed, user="root")  # compacts
        self.relay.say("lose\n")
        self.relay.expect("^losing$")

    # ---- what happens: generators that yield the seconds until they go on ----

    def kill(self):
        """One member, now and then all of them."""
        victims = self.members if self.rng.random() < 0.2 else [self.rng.choice(self.members)]
        for member in victims:
            member.kill()
        yield self.rng.uniform(0, 1.5)
        yield from self.start_again(victims)

    def start_again(self, victims):
        for member in victims:
            member.start(wait=False)
        yield 0.1
        for member in victims:
            member.wait_ready(support.PATIENCE_S)

    def pause(self):
        member = self.rng.choice(self.members)
        member.process.send_signal(signal.SIGSTOP)
        yield self.rng.uniform(0.5, 3)
        member.process.send_signal(signal.SIGCONT)

    def lag_by_pause(self):
        """A member goes on after a pause, and another one's caches come to it before it has caught up."""
        late, left = self.rng.sample(self.members, 2)
        late.process.send_signal(signal.SIGSTOP)
        yield self.rng.uniform(1.5, 3)
        left.kill()
        late.process.send_signal(signal.SIGCONT)
        yield self.rng.uniform(1, 2)
        yield from self.start_again([left])

    def lag_by_link(self):
        """What a member is told by the others comes late, for a while, and one of these loses its caches."""
        leader = self.cluster.leader_beside(self.members[2])
        left = [m for m in self.members[:2] if m is not leader][0]
        self.peers.delay(PEER_DELAY_S)
        yield 1
        left.kill()
        yield from self.until_behind(4)
        yield from self.start_again([left])
        self.peers.delay(0)

    def until_behind(self, seconds):
        """Until somebody has subscribed to a member that was behind."""
        before = self.happened()["met_behind"]
        end = time.monotonic() + seconds
        while self.happened()["met_behind"] == before and time.monotonic() < end:
            yield POLL_S

    def members_fail(self):
        """Each kind in turn, in an order by chance."""
        kinds = [self.kill, self.pause, self.lag_by_pause, self.lag_by_link]
        while True:
            for kind in self.rng.sample(kinds, len(kinds)):
                yield from kind()
                self.faults[kind.__name__] += 1
                yield self.rng.uniform(0.3, 1.5)

    def clients_fail(self):
        while True:
            yield self.rng.uniform(0.2, 1)
            probe = self.rng.choice(self.probes)
            probe.signal(signal.SIGSTOP)
            yield self.rng.uniform(0.3, 5)
            probe.signal(signal.SIGCONT)
            self.faults["stop_client"] += 1

    def happened(self):
        return self.faults + collections.Counter(self.relay.read().splitlines() + self.load.read().splitlines())

    def missing(self):
        happened = self.happened()
        return [name for name in FAULTS + ACCIDENTS if not happened[name]]

    def run(self, seconds):
        """Both at the same time, for so long at least, and until everything has happened once."""
        begin = time.monotonic()
        stories = [[begin, story] for story in (self.members_fail(), self.clients_fail())]
        while time.monotonic() < begin + seconds or self.missing():
            if time.monotonic() > begin + seconds + HOPELESS_S:
                support.fail("this never happens: " + ", ".join(self.missing()))
            self.watch_probes()
            for entry in stories:
                if time.monotonic() >= entry[0]:
                    entry[0] = time.monotonic() + next(entry[1])
            time.sleep(POLL_S)

    def watch_probes(self):
        for probe in self.probes:
            if probe.process.poll() is not None:
                raise Different("%s ended with %d:\n%s" % (probe.name, probe.process.returncode, probe.read()))

    def heal(self):
        """Nothing is lost any more, everybody is there and runs."""
        for probe in self.probes:
            probe.signal(signal.SIGCONT)
        self.peers.delay(0)
        for member in self.members:
            if member.process is None:
                member.start()
            member.process.send_signal(signal.SIGCONT)
            member.wait_ready(support.PATIENCE_S)
        self.relay.say("pass\n")
        self.relay.expect("^passing$")

    # ---- the end ----

    def settle(self):
        """All caches at the newest revision; returns what everybody has counted."""
        load = finish(self.load)
        leader = self.cluster.leader()
        answer = self.cluster.call(leader, "KV/Range", self.cluster.rpc.RangeRequest(key=b"x"))
        revision = self.cluster.rpc.RangeResponse.FromString(answer).header.revision
        for probe in self.probes:
            probe.say("settle %d\n" % revision)
        caches = collections.Counter()
        least = []
        for probe in self.probes:
            found = finish(probe)
            least.append(found.pop("least"))
            caches.update(found)
        caches["least"] = min(least)
        return load, caches, finish(self.relay)


class Different(Exception):
    """A cache has not held what it promises."""


def finish(program):
    """The object of its last line."""
    code = program.end(120)
    if code != 0:
        raise Different("%s ended with %d:\n%s" % (program.name, code, program.text))
    return json.loads(program.text.strip().splitlines()[-1])


# ---- the test ----

def check_noticed(options, found):
    """It is worth nothing if the caches have not met the faults, or were compared only at the end."""
    least = {"told": 1, "repairs": 1, "snapshots": options.caches, "least": 1, "compared": options.caches + 1}
    missing = {name: (found[name], wanted) for name, wanted in least.items() if found[name] < wanted}
    if missing:
        support.fail("the caches have done too little, (is, wanted): %s; %s" % (missing, dict(found)))


def report(options, found):
    found = dict(found, caches=options.caches)
    support.count("{caches} caches compared {compared} times with Range, each at least {least} times; {marks_seen} "
                  "marks; {late} too late: compacted; {changes} changes, up to {peak} per second, told {told} times: "
                  "no difference".format(**found))
    support.count("lost {any} events, {last_of_revision} last of a revision, {last_of_prefix} last of a prefix, "
                  "{marks} marks, {silences} silences; {repairs} holes repaired, {snapshots} snapshots, {unanswered} "
                  "questions without an answer".format(**found))
    support.count("killed {kill}, paused {pause}, late after a pause {lag_by_pause}, late by its link {lag_by_link}, "
                  "clients stopped {stop_client}; {connections} connections, {met_behind} to a member that was behind, "
                  "by up to {lag_ms} ms; {compactions} compactions".format(**found))


def new_world(build, seed, caches, rate, caches_program="gap_caches", secured=False):
    """`rate` is the highest number of changes per second."""
    options = types.SimpleNamespace(build=build, seed=seed, caches=caches, rate=rate, caches_program=caches_program,
                                    secured=secured)
    return World(options, support.scratch("gaps", in_memory=True))


def expect_no_gaps(world, seconds):
    """The run lasts until every kind of fault has happened, and for at least `seconds`."""
    options = world.options
    world.start()
    world.run(seconds)
    world.heal()
    load, caches, losses = world.settle()
    found = collections.Counter(world.faults)
    found.update(load)
    found.update(losses)
    found.update({"marks_seen": caches.pop("marks"), "told": caches.pop("changes")})
    found.update(caches)
    check_noticed(options, found)
    report(options, found)


@pytest.mark.hunt
@pytest.mark.long
@pytest.mark.asan
def test_libquoral_caches_equal_the_store(build, seed, scale):
    world = new_world(build, seed, scale(40, hunt=100, sanitizer=15), scale(2000, hunt=10000, sanitizer=1000))
    expect_no_gaps(world, scale(0, hunt=60))


@pytest.mark.long
def test_python_caches_equal_the_store(build, seed):
    expect_no_gaps(new_world(build, seed, 10, 300, python_program("gap_caches")), 0)


@pytest.mark.long
def test_caches_equal_the_store_with_tls_curve_and_authentication(build, seed, scale):
    expect_no_gaps(new_world(build, seed, 10, scale(1000, hunt=10000), secured=True), scale(0, hunt=20))


@pytest.mark.hunt
@pytest.mark.parametrize("bug", planted_bugs.NAMES)
def test_random_faults_find_the_planted_bug(build, seed, bug):
    world = new_world(build, seed, 40, 10000, planted_bugs.program(build, bug))
    with pytest.raises(Different, match=planted_bugs.difference(bug)):
        world.start()
        world.run(HUNT_S)
