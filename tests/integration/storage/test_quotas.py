"""A store at its quota, or on a full disk, refuses writes, loses nothing, and accepts writes again automatically.

quorald_hasty differs from quorald in two constants: its default quota is small, and its alarms clear after two seconds
with enough space.
"""

import os
import re
import types

import grpc
import pytest

from harness import disks, membership, released, resources
from harness.client import Client, Ctl, rpc
from harness.cluster import CALM
from harness.disks import MIB
from harness.load import Ledger, Load
from harness.support import wait_until

LARGE = (2000, 6000)  # bytes of a value
DEFAULT_QUOTA = 8 * MIB  # of quorald_hasty
NO_SPACE = "etcdserver: mvcc: database space exceeded"
WITHOUT_QUOTAS = [name for name, level in released.LEVELS.items() if level < 2]


@pytest.fixture
def hasty(build):
    return build.test_program("quorald_hasty")


def write_until_refused(servers, number):
    """Runs one writer per server until it has been refused 100 times. Returns the writers in the form of a Load."""
    loads = [Load(server.client_port, "r%d.%d" % (number, i), number * 10 + i, writers=1, inflight=16,
                  value_bytes=LARGE).start() for i, server in enumerate(servers)]
    wait_until("writes are refused", lambda: not any(load.running() for load in loads))
    writers = [load.writers[0] for load in loads]
    assert all(writer.refused and not writer.error for writer in writers)
    return types.SimpleNamespace(writers=writers)


def put_error(client):
    """The text of the error that a small put gets, or None."""
    try:
        client.put("probe")
        return None
    except grpc.RpcError as error:
        return error.details()


def hash_of(client):
    answer = client.call("Maintenance/HashKV", rpc.HashKVRequest())
    return answer.hash_revision, answer.hash


def wait_until_writable(clients, ledger):
    """The probes create revisions, which the ledger has to skip."""
    for client in clients:
        wait_until("writes are accepted again", lambda: put_error(client) is None, interval=0.05)
        ledger.base = client.delete("probe").header.revision


@pytest.mark.smoke
def test_cluster_refuses_writes_at_its_quota_until_data_is_deleted(new_cluster, hasty, scale):
    quota = 4 * MIB
    servers = new_cluster("--quota-backend-bytes=%d" % quota, binary=hasty, timing=CALM).members
    clients = [Client(server) for server in servers]
    for client in clients:
        wait_until("the quota takes effect", lambda: client.status().dbSizeQuota == quota)
    ledger = Ledger()
    for number in range(scale(2, hunt=15)):
        written = write_until_refused(servers, number)
        for client in clients:
            wait_until("the status has the alarm", lambda: any("alarm:NOSPACE" in e for e in client.status().errors))
            assert put_error(client) == NO_SPACE
        target = servers[number % len(servers)].target
        ledger.check(target, written)  # reads still work
        ledger.tidy(target)  # and so do deletes and compactions
        wait_until_writable(clients, ledger)
        wait_until("all members have the same hash", lambda: len({hash_of(client) for client in clients}) == 1)


def wait_until_missing(ctl, member):
    """Until the asked member notices the loss, it may answer with a cached report."""
    row = re.compile(r"^%s +missing$" % member.label, re.M)
    wait_until("%s is missing" % member.label, lambda: row.search(ctl.run("endpoint", "overview").stdout))


@pytest.mark.asan
def test_overview_shows_the_alarm_of_a_member_that_is_down(new_cluster, build):
    cluster = new_cluster("--quota-backend-bytes=%d" % MIB, timing=CALM)
    leader = cluster.leader()
    full = next(member for member in cluster.members if member is not leader)
    wait_until("the quota takes effect", lambda: Client(full).status().dbSizeQuota == MIB)
    with pytest.raises(grpc.RpcError, match=NO_SPACE):
        Client(full).put("large", bytes(MIB))
    ctl = Ctl(build.ctl, leader)

    def alarms():
        return [line for line in ctl.run("endpoint", "overview").stdout.splitlines() if ": alarm " in line]

    wait_until("the alarm has its reason", lambda: any("NOSPACE: the quota" in line for line in alarms()))
    full.kill()
    wait_until_missing(ctl, full)
    [line] = alarms()
    assert line.startswith(full.label + ": alarm NOSPACE: the quota") and "while its member is down" in line
    assert put_error(Client(leader)) == NO_SPACE
    ctl("alarm", "disarm")
    assert (put_error(Client(leader)), alarms()) == (None, [])


@pytest.mark.asan
@pytest.mark.parametrize("kind, remedy", [("NOSPACE", "Only `quoralctl alarm disarm`"), ("CORRUPT", "recovery guide")])
def test_overview_shows_an_alarm_until_it_is_cleared(new_cluster, build, kind, remedy):
    """Starting the member would not clear these alarms, and neither does removing it."""
    cluster = new_cluster(membership.NOT_STRICT, join=True, timing=CALM)
    leader = cluster.leader()
    owner = next(member for member in cluster.members if member is not leader)
    owner_id, ctl = cluster.id_of(owner), Ctl(build.ctl, leader)

    def alarms():
        return [line for line in ctl.run("endpoint", "overview").stdout.splitlines() if ": alarm " in line]

    Client(leader).call("Maintenance/Alarm", rpc.AlarmRequest(action="ACTIVATE", memberID=owner_id, alarm=kind))
    [line] = wait_until("the owner reports its alarm", alarms)
    assert line.startswith("%s: alarm %s. " % (owner.label, kind)) and remedy in line
    membership.kill(cluster, owner)
    wait_until_missing(ctl, owner)
    [line] = alarms()
    assert line.startswith("%s: alarm %s. " % (owner.label, kind)) and remedy in line and "Start" not in line
    ctl("member", "remove", "%x" % owner_id)
    wait_until("the member is gone", lambda: owner.label not in ctl("endpoint", "overview").split())
    assert put_error(Client(leader))
    [line] = alarms()
    assert line.startswith("%s: alarm %s (for member %x, " % (leader.label, kind, owner_id)) and remedy in line
    ctl("alarm", "disarm")
    assert (put_error(Client(leader)), alarms()) == (None, [])


@pytest.mark.smoke
def test_new_data_directory_has_the_default_quota(new_member, hasty):
    client = Client(new_member(binary=hasty))
    wait_until("the default quota takes effect", lambda: client.status().dbSizeQuota == DEFAULT_QUOTA)


@pytest.mark.parametrize("name", WITHOUT_QUOTAS)
def test_data_from_before_quotas_has_a_quota_only_with_the_flag(new_member, hasty, directory, name):
    server = new_member(binary=hasty, data_dir=released.sample(name, directory).data_dir)
    server.wait_for_log("feature level has risen", lambda entry: entry["to"] >= 2)
    client = Client(server)
    for i in range(DEFAULT_QUOTA // MIB + 4):
        client.put("big/%d" % i, os.urandom(MIB))

    for flags, quota, error in [([], -1, None), (["--quota-backend-bytes=1000000"], 1000000, NO_SPACE)]:
        server.terminate()
        server.extra = flags
        client = Client(server.start())
        assert (put_error(client), client.status().dbSizeQuota) == (error, quota)


@pytest.mark.isolated
def test_member_refuses_writes_on_a_full_disk_until_there_is_space(hasty, directory, scale):
    mount_point = disks.tmpfs(directory, 300 * MIB)
    server = disks.server_on(mount_point, directory, hasty, ["--quota-backend-bytes=-1"]).start()
    ledger = Ledger()
    for number in range(scale(2, hunt=6)):
        ballast = disks.add_ballast(mount_point, leave=140 * MIB)
        written = write_until_refused([server], number)
        # The status is no use here: space that the server frees may clear the alarm before the test looks.
        wait_until("the alarm gives the reason", lambda: server.log_since_start().count(b"a disk was full") > number)
        ledger.check(server.target, written)
        ledger.tidy(server.target)
        os.unlink(ballast)
        wait_until_writable([Client(server)], ledger)
    assert not server.log_fatal()


@pytest.mark.isolated
def test_file_system_without_a_size_is_not_full(build, directory):
    disks.need_mounts()
    mount_point = directory + "/ramfs"
    os.mkdir(mount_point)
    disks.run("mount", "-t", "ramfs", "ramfs", mount_point)
    resources.defer(disks.run, "umount", "--lazy", mount_point)
    server = disks.server_on(mount_point, directory, build.server)
    server.data_dir = released.sample(released.OLDEST, mount_point).data_dir  # its migration needs space too
    assert put_error(Client(server.start())) is None


@pytest.mark.isolated
@pytest.mark.parametrize("kind", [pytest.param([], id="referenced"),
                                  pytest.param(["-e"], id="exclusive", marks=pytest.mark.hunt)])
def test_btrfs_quota_counts_as_a_full_disk(hasty, directory, kind):
    disk = disks.Disk(directory, "btrfs")
    disk.mount()
    subvolume = disk.mount_point + "/limited"
    disks.run("btrfs", "quota", "enable", disk.mount_point)
    disks.run("btrfs", "subvolume", "create", subvolume)
    disks.run("btrfs", "qgroup", "limit", *kind, "300M", subvolume)
    disks.run("fallocate", "--length=150M", subvolume + "/ballast")
    server = disks.server_on(subvolume, directory, hasty, ["--quota-backend-bytes=-1"])
    server.command = lambda words=server.command(): ["setpriv", "--bounding-set=-all", *words]  # no capabilities
    written, ledger = write_until_refused([server.start()], 0), Ledger()
    wait_until("the alarm gives the reason", lambda: b"a disk was full" in server.log_since_start())
    assert len(written.writers[0].acked) > 1000
    ledger.check(server.target, written)
    disks.run("btrfs", "qgroup", "limit", *kind, "1G", subvolume)
    wait_until_writable([Client(server)], ledger)
    assert not server.log_fatal()
