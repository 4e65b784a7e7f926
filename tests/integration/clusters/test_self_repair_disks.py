"""A member with --join gives up its seat only if its disks let it start again."""

import os

import pytest

from clusters import repair
from clusters.repair import contents, set_aside
from harness import disks, resources
from harness.cluster import BRISK
from storage.common import expect_fatal_exit

pytestmark = [pytest.mark.hunt, pytest.mark.isolated]


def damaged_member(new_cluster, mount_point):
    """Returns a cluster, a stopped and damaged member with a mount at this place in its data directory, and its ID."""
    disks.need_mounts()
    cluster = new_cluster(join=True, timing=BRISK, start=False)
    server = cluster.members[2]
    path = os.path.join(server.data_dir, mount_point)
    os.makedirs(path)
    disks.run("mount", "-t", "tmpfs", "-o", "size=128m", "tmpfs", path)
    resources.defer(disks.run, "umount", "--lazy", path)
    former_id = cluster.start().id_of(server)
    server.terminate()
    repair.corrupt_current(server)
    return cluster, server, former_id


def expect_no_change(cluster, server, text):
    def state():
        return contents(server.data_dir), [member.ID for member in cluster.list(cluster.leader(), linearizable=False)]

    before = state()
    expect_fatal_exit(server.start(wait=False), text)
    assert state() == before


@pytest.mark.parametrize("mount_point, log", [("", "set-aside/member/wal"), ("member/wal", "member/wal/set-aside")])
def test_data_on_a_mount_is_set_aside(new_cluster, mount_point, log):
    cluster, server, former_id = damaged_member(new_cluster, mount_point)
    assert cluster.id_of(server.start()) != former_id
    assert log + "/0000000000000001.wal" in contents(server.data_dir)


@pytest.mark.parametrize("mount_point", ["member", "member/store"])
def test_store_that_cannot_be_moved_is_not_replaced(new_cluster, mount_point):
    cluster, server, _ = damaged_member(new_cluster, mount_point)
    expect_no_change(cluster, server, "cannot move files")


def test_member_without_space_for_a_log_does_not_apply(new_cluster):
    cluster, server, former_id = damaged_member(new_cluster, "")
    ballast = disks.add_ballast(server.data_dir, leave=1 << 20)
    expect_no_change(cluster, server, "not enough disk space")
    os.unlink(ballast)
    assert cluster.id_of(server.start()) != former_id and os.path.isdir(set_aside(server))


def test_failure_after_the_commit_is_resumed_by_the_next_start(new_cluster):
    cluster, server, former_id = damaged_member(new_cluster, "")
    spare = os.path.join(server.data_dir, "member", "wal", "spare.tmp")
    if os.path.exists(spare):
        os.unlink(spare)
    os.mkdir(spare)  # the new log cannot be created
    expect_fatal_exit(server.start(wait=False), "has replaced this member", "spare.tmp")
    os.rmdir(spare)
    assert cluster.id_of(server.start()) != former_id
