"""Rolling upgrades and rollbacks of three members of a released version, under load.

A write may fail only at the member that is being restarted, or when the leader changes. World checks the rest: nothing
acknowledged is lost, all members agree, and the history is linearizable.
"""

import collections
import contextlib
import os
import random
import re
import shutil
import time
import types
import urllib.request

import pytest

from harness import cluster_load, membership, released, support
from harness.client import Ctl
from harness.fault_world import World
from harness.support import PATIENCE_S, wait_until

WRITES = 15  # through each member, between two steps
TIMING = ["--heartbeat-interval=100", "--election-timeout=3000"]
REFUSED = re.compile(rb'"refused a message from a peer".*'
                     rb'the sender only supports feature level \d+, but the cluster is at level \d+')

# A span of time, the member that was restarted in it (or None), and whether the leader changed.
Phase = collections.namedtuple("Phase", "begin end member new_leader")


class Upgrade:
    """Switches the versions of members, and records what may have disturbed the writes at which time."""

    def __init__(self, world, traffic, old, new, flags=()):
        self.world, self.traffic, self.old, self.new = world, traffic, old, new
        self.flags = list(flags)  # only for upgraded members
        self.phases = []
        self.begin = time.monotonic()
        self.term = world.term(world.leader())
        self.progress()

    def end_phase(self, member=None):
        now, term = time.monotonic(), self.world.term(self.world.leader())
        self.phases.append(Phase(self.begin, now, member, term != self.term))
        self.begin, self.term = now, term

    def progress(self):
        self.traffic.progress(self.traffic.by_member, WRITES)
        self.end_phase()

    def use(self, server, binary):
        server.binary = binary
        server.extra = [flag for flag in server.extra if flag not in self.flags]
        server.extra += self.flags if binary == self.new else []

    def restart(self, server, binary):
        self.use(server, binary)
        self.world.restart(server)
        self.end_phase(self.world.members[server])
        self.progress()

    def switch(self, server, binary, backup=False):
        """Replaces the server's program. A rollback follows a crash, since that may be the reason for it."""
        if binary == self.old:
            self.world.kill(server)
        else:
            server.terminate()
        if backup:
            shutil.copytree(server.data_dir, server.data_dir + ".old")
        self.traffic.progress(self.world.of(self.world.servers(server)), WRITES)
        self.restart(server, binary)

    def lead(self, server):
        if self.world.leader() is not server:
            self.world.lead(server)
            self.end_phase()
            self.progress()

    def check_failed_writes(self):
        """Each failed write began during a disturbance, or just before one."""
        self.end_phase()
        for member, writer in self.traffic.by_member.items():
            for began in writer.began.values():
                at = next((i for i, phase in enumerate(self.phases) if began < phase.end), len(self.phases) - 1)
                assert any(phase.new_leader or phase.member is member for phase in self.phases[at:at + 2]), \
                    "a write through %s failed for no reason in %s" % (member.name, self.phases[at])


def levels(server):
    """The feature level that the process supports, and the one that the cluster uses."""
    with urllib.request.urlopen(server.url + "/metrics", timeout=PATIENCE_S) as page:
        found = dict(re.findall(r'^quoral_feature_level{of="(\w+)"} (\d+)$', page.read().decode(), re.M))
    return int(found["process"]), int(found["cluster"])


def wait_for_level(world):
    for server in world.servers():
        wait_until("%s uses the new feature level" % server.label, lambda: len(set(levels(server))) == 1, interval=0.1)


@pytest.fixture(params=released.LIVE)
def version(request):
    return released.version(request.param)


@pytest.fixture
def new_world(version, seed, monkeypatch):
    """new_world(*flags) is a context with three members of the released version."""
    # A writer that gives up on a slow member would look like a failed write.
    monkeypatch.setattr(cluster_load, "SILENCE_S", PATIENCE_S)

    def new(*flags):
        options = types.SimpleNamespace(server=version.server, rng=random.Random(seed))
        return World(options, support.scratch("upgrade", in_memory=True), extra=[*TIMING, *flags])

    return new


@contextlib.contextmanager
def verified_load(world, version, build, flags=()):
    with world.traffic() as traffic:
        upgrade = Upgrade(world, traffic, version.server, build.server, flags)
        yield upgrade
    upgrade.check_failed_writes()
    world.verify(traffic)


def check_old_version_is_refused(upgrade, server):
    """After the feature level has risen, the old program exits at the first log entry that it does not understand. With
    a backup of its old data, the other members refuse it and log why, unless a heartbeat first tells it that its data
    is outdated, and it exits. The others continue to serve."""
    others = upgrade.world.servers(server)
    server.terminate()
    upgrade.use(server, upgrade.old)
    server.start(wait=False)
    assert server.ends_within(PATIENCE_S)
    assert any("run a newer version" in line for line in server.log_fatal())
    server.stop()

    os.rename(server.data_dir, server.data_dir + ".new")
    os.rename(server.data_dir + ".old", server.data_dir)
    server.start(wait=False)
    wait_until("the old member is refused or exits",
               lambda: any(REFUSED.search(other.log_since_start()) for other in others) or
               b"its data directory is an old copy" in server.log_since_start())
    upgrade.traffic.progress(upgrade.world.of(others), WRITES)
    assert not upgrade.world.members[server].serves()
    server.stop()

    shutil.rmtree(server.data_dir)
    os.rename(server.data_dir + ".new", server.data_dir)
    upgrade.restart(server, upgrade.new)


def test_upgrade_with_an_old_leader(build, version, new_world):
    old, new = version.server, build.server
    with new_world() as world, verified_load(world, version, build) as upgrade:
        leader = world.leader()
        first, second = world.servers(leader)
        for server, binary in (first, new), (first, old), (first, new), (second, new):
            upgrade.lead(leader)
            upgrade.switch(server, binary)
        upgrade.switch(leader, new, backup=True)
        wait_for_level(world)
        if levels(leader)[0] > version.level:
            check_old_version_is_refused(upgrade, leader)
        else:  # the same feature level: a rollback remains possible
            upgrade.switch(leader, old)


@pytest.mark.long
def test_upgrade_with_a_new_leader_holds_new_features_back(build, version, new_world):
    """The leader also rolls back, with the data that it wrote as an upgraded member."""
    old, new = version.server, build.server
    with new_world() as world, verified_load(world, version, build) as upgrade:
        first, second, last = world.servers()
        upgrade.switch(first, new)
        for server, binary in (second, new), (second, old), (first, old), (first, new), (second, new):
            upgrade.lead(first)
            upgrade.switch(server, binary)
        upgrade.lead(first)
        assert levels(first)[1] == version.level
        upgrade.switch(last, new)
        wait_for_level(world)


@pytest.mark.hunt
def test_a_held_upgrade_is_rolled_back_and_then_finished(build, version, new_world):
    level, hold = version.level, "--max-feature-level=%d" % version.level
    with new_world() as world, verified_load(world, version, build, [hold]) as upgrade:
        first, second, last = servers = world.servers()

        def release(server):
            server.terminate()
            server.extra.remove(hold)
            world.restart(server)
            upgrade.end_phase(world.members[server])
            upgrade.progress()

        for server in servers:
            upgrade.switch(server, build.server)
        release(first)  # A leader without the flag respects the others' hold.
        upgrade.lead(first)
        wait_until("the level has risen to the limit", lambda: levels(first)[1] == level)
        for server in servers:
            upgrade.switch(server, version.server)
        for server in servers:
            upgrade.switch(server, build.server)
        release(first)
        release(second)
        assert levels(first)[1] == level
        release(last)
        wait_for_level(world)


def test_a_hold_is_shown_and_cannot_lower_the_level(build, new_cluster):
    hold = "--max-feature-level=12"
    member = new_cluster(hold, join=True, size=1).members[0]
    wait_until("the level has risen to the limit", lambda: levels(member)[1] == 12)
    assert "holds the feature level at 12" in Ctl(build.ctl, member)("endpoint", "overview")
    member.terminate()
    member.extra.remove(hold)
    member.start()
    wait_until("the level has risen", lambda: levels(member)[1] > 12)
    member.terminate()
    for level, error in (12, "cannot be lowered"), (11, "must be at least 12"), (1000, "must be between 12 and"):
        member.extra.append("--max-feature-level=%d" % level)
        member.start(wait=False)
        membership.ends(member, error)
        member.extra.pop()
    member.start()


@pytest.mark.parametrize("join", [True, False])
def test_a_member_with_a_lower_hold_does_not_join(build, new_cluster, join):
    cluster = new_cluster(join=join, size=1)
    founder, new = cluster.members[0], cluster.new_server("new")
    wait_until("the level has risen", lambda: levels(founder)[1] > 12)
    if not join:
        Ctl(build.ctl, founder)("member", "add", "new", "--learner", "--peer-urls=" + new.peer_url)
    both = cluster.founders + ",new=" + new.peer_url
    new.extra += cluster.joining_flags(new) if join else cluster.flags(new, both, "existing")
    new.extra.append("--max-feature-level=12")
    membership.ends(new.start(wait=False), "cannot be lowered")
    new.extra.pop()
    new.start()


def test_each_version_installs_snapshots_of_the_other(build, version, new_world):
    """The leader keeps so few log entries that every restarted member needs a snapshot."""
    old, new = version.server, build.server
    with new_world("--snapshot-catchup-entries=10") as world, verified_load(world, version, build) as upgrade:
        a, b, c = world.servers()
        for leader, server, binary in (c, a, new), (a, b, old), (a, b, new), (a, c, new):
            upgrade.lead(leader)
            upgrade.switch(server, binary)
            assert b"installs a snapshot" in server.log_since_start()
        wait_for_level(world)
