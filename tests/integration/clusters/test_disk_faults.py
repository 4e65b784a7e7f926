"""One member's disk is full, slow, or loses its power."""

import os
import urllib.request

import pytest

from harness import disks, membership, support
from harness.cluster_load import until
from harness.fault_world import ELECTION_S, World, pause
from harness.load import Load

pytestmark = pytest.mark.isolated

FULL_MEGABYTES = 200
ROOM_BYTES = 4 << 20
SLOW_IOPS = 10
SLOW_SYNC_S, STILL_SYNC_S = 0.064, 1.024  # a sync took at least that long; bounds of buckets of its histogram
BIG_VALUES = (10000, 15000)  # three in a Txn fit into what etcd takes at once from fastgrpc
STATE_WRITES = 500  # with big values: what a snapshot has to carry
SNAPSHOT = ("--snapshot-count=100", "--snapshot-catchup-entries=50")


def placed(options, directory, name, disk):
    """A member whose data is on this disk; its log is not."""
    return disks.server_on(disk, directory, options.server, label=name)


def write_big(world, server, name, limit=None):
    """Starts a load that is part of the world's history."""
    load = Load(server.client_port, "%s%d" % (name, world.loads), world.loads, writers=1, inflight=8,
                value_bytes=BIG_VALUES, limit=limit).start()
    world.observer.add(load)
    world.agreement.writers += load.writers
    return load


# ---- full ----


def fill(world, server, mount_point):
    """Until the member's disk is full and the member has ended for it."""
    ballast = disks.add_ballast(mount_point, leave=ROOM_BYTES)
    load = write_big(world, world.servers(server)[0], "B")
    assert server.ends_within(support.PATIENCE_S), "still runs on its full disk after %d writes" % load.acked()
    load.stop()
    load.join()
    assert server.process.returncode != 0
    membership.ends(server, "o space left")
    return ballast


def test_disk_of_one_member_fills_up(options, directory):
    """The disk of a member fills up too fast for an alarm, the leader's and a follower's: the member ends, the others go
    on."""
    options.server = support.unwatched(options.server)
    mount_point = disks.tmpfs(directory, FULL_MEGABYTES * disks.MIB)

    def make(name):
        return placed(options, directory, name, mount_point if name == "m0" else directory)

    with World(options, directory, make=make, extra=("--snapshot-count=100",)) as world:
        victim = world.servers()[0]
        for number in range(2 * options.rounds):
            world.lead(victim if number % 2 == 0 else world.servers()[1])
            with world.traffic() as traffic:
                traffic.progress(traffic.by_member, 10)
                ballast = fill(world, victim, mount_point)
                traffic.progress(world.of(world.servers(victim)))
                os.unlink(ballast)
                world.restart(victim)
                traffic.progress(traffic.by_member)
            world.verify(traffic)


# ---- slow ----


class Syncs:
    """How long a member's log has waited for its disk so far, from its metrics."""

    NAME = "etcd_disk_wal_fsync_duration_seconds"

    def __init__(self, server):
        with urllib.request.urlopen(server.url + "/metrics", timeout=support.PATIENCE_S) as page:
            lines = [line.split() for line in page.read().decode().splitlines() if line.startswith(self.NAME)]
        self.values = {line[0]: float(line[1]) for line in lines}

    def slower(self, seconds):
        """How many took longer; the bound of a bucket."""
        return self.values[self.NAME + "_count"] - self.values['%s_bucket{le="%g"}' % (self.NAME, seconds)]


@pytest.mark.xdist_group("disks")
def test_disk_of_the_leader_is_slow(options, directory):
    """The leader's disk becomes slow, and then so slow that nothing is written any more: the others go on."""
    disk = disks.Disk(directory, "ext4")
    disk.mount()
    throttle = disks.Throttle(disks.device_of(disk.image))

    def make(name):
        server = placed(options, directory, name, disk.mount_point if name == "m0" else directory)
        if name == "m0":
            server.in_child.append(throttle.join)
        return server

    with World(options, directory, make=make) as world:
        victim = world.servers()[0]
        for _ in range(options.rounds):
            for limit, sync_s in (({"iops": SLOW_IOPS}, SLOW_SYNC_S), ({"bps": 1}, STILL_SYNC_S)):
                world.lead(victim)
                with world.traffic(probes=True) as traffic:
                    traffic.progress(traffic.by_member, 10)
                    before = Syncs(victim).slower(sync_s)
                    throttle.limit(**limit)
                    try:
                        traffic.progress(world.of(world.servers(victim)), 10)  # so a sync has begun
                        pause(2 * ELECTION_S)
                        traffic.progress(world.of(world.servers(victim)))
                    finally:
                        throttle.limit()
                    traffic.progress(traffic.by_member)
                    until("a sync has taken more than %g s" % sync_s, lambda: Syncs(victim).slower(sync_s) > before)
                world.verify(traffic)


# ---- without power ----


class Disks:
    """A disk and a file system for each member."""

    KINDS = ("ext4", "xfs", "btrfs")

    def __init__(self, options, directory):
        self.options, self.directory = options, directory
        self.disks = {}

    def make(self, name):
        disk = disks.Disk(self.directory, self.KINDS[int(name[1:]) % len(self.KINDS)])
        disk.mount()
        server = placed(self.options, self.directory, name, disk.mount_point)
        self.disks[server] = disk
        return server

    def cut(self, world, *servers):
        """All at once, as far as that goes."""
        world.kill(*servers)
        for server in servers:
            self.disks[server].cut()


@pytest.mark.xdist_group("disks")
def test_members_lose_power(options, directory):
    """A member loses its power: a follower, the leader, all three. What was not synced is gone."""
    power = Disks(options, directory)
    with World(options, directory, make=power.make, extra=("--snapshot-count=100",)) as world:
        for _ in range(options.rounds):
            for victims in (lambda: [world.follower()], lambda: [world.leader()], world.servers):
                with world.traffic() as traffic:
                    traffic.progress(traffic.by_member)
                    pause(options.rng.random() * 0.2)
                    servers = victims()
                    power.cut(world, *servers)
                    world.restart(*servers)
                    traffic.progress(traffic.by_member)
                world.verify(traffic)


def enlarge(world, server):
    """More state and more log than the members keep for one that is away. Returns the last revision."""
    load = write_big(world, server, "S", limit=STATE_WRITES)
    load.join()
    assert not load.writers[0].error
    return max(revision for revision, _ in load.writers[0].acked)


@pytest.mark.long
@pytest.mark.xdist_group("disks")
@pytest.mark.hunt
def test_member_loses_power_while_it_receives_a_snapshot(options, directory):
    """A member that was away too long loses its power while it receives a snapshot, at several moments."""
    power = Disks(options, directory)
    with World(options, directory, make=power.make, extra=SNAPSHOT) as world:
        for _ in range(2 * options.rounds):
            victim = world.follower()
            with world.traffic(world.servers(victim)) as traffic:
                world.kill(victim)
                traffic.progress(traffic.by_member, 10)
                revision = enlarge(world, world.leader(world.servers(victim)))
                cuts = 0
                for moment in (0, options.rng.random() * 0.05, options.rng.random() * 0.5):
                    if not membership.starts_receiving_snapshot(world.cluster, victim, revision):
                        break
                    pause(moment)
                    power.cut(world, victim)
                    cuts += 1
                assert cuts > 0, "no snapshot was needed"
                if victim.process is None:
                    victim.start(wait=False)
                until("%s serves" % victim.label, world.members[victim].serves)
            with world.traffic() as after:
                after.progress(after.by_member)
            world.verify(after, traffic)
