"""Scheduled backups without a quorum, after an empty start, and on a network share that hangs."""

import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from harness import resources, stores, support
from harness.client import Client
from harness.support import wait_until

COMPLETED, FAILED = "scheduled backup completed", "scheduled backup failed"


def flags(backups):
    return "--backup-dir=%s" % backups, "--backup-interval=1s", "--backup-keep=1"


def await_backups(member, count):
    count += len(member.log_entries(COMPLETED))
    wait_until("more backups are made", lambda: len(member.log_entries(COMPLETED)) >= count)


def child_of(member):
    return int(Path("/proc/{0}/task/{0}/children".format(member.process.pid)).read_text())


def test_an_empty_start_keeps_the_last_backup_of_the_lost_data(new_member, directory):
    member = new_member(*flags(directory))
    revision = Client(member).put("key", "precious")
    member.wait_for_log(COMPLETED, lambda entry: entry["revision"] == revision)
    member.terminate()
    shutil.rmtree(member.data_dir)
    Client(member.start()).put("key", "new")
    await_backups(member, 2)
    member.terminate()
    assert [b"precious" in file.read_bytes() for file in sorted(Path(directory).glob("*.db"))] == [True, False]


@pytest.mark.hunt
def test_a_stale_member_makes_no_backup_until_it_has_caught_up(new_cluster, directory):
    cluster = new_cluster(join=True)
    stale, *others = cluster.members
    cluster.lead(others[0])
    Client(stale).put("key", "old")
    stale.terminate()
    revision = Client(others[0]).put("key", "new")
    for member in others:
        member.kill()
    stale.extra += flags(directory)
    stale.start(wait=False)
    stale.wait_for_log("cannot reach a quorum, so its data may be stale")
    assert not os.listdir(directory)
    others[0].start()
    stale.wait_for_log(COMPLETED)
    assert stale.log_entries(COMPLETED)[0]["revision"] == revision


def test_a_killed_backup_process_is_reported(new_member, directory):
    member = new_member(*flags(directory))
    os.kill(child_of(member), signal.SIGKILL)
    Client(member).put("key", "value")
    member.wait_for_log("the quoral-backup process is not running")
    assert member.terminate()[0] == 0


def mount_share(directory):
    """Mounts directory/remote with rclone's default settings. Returns the mount point and rclone's process."""
    support.need_root("mounting")
    support.need_programs("rclone", "fusermount")
    if not os.path.exists("/dev/fuse"):
        support.skip("FUSE is not available")
    support.own_mounts()
    remote, share = Path(directory, "remote"), Path(directory, "share")
    remote.mkdir()
    share.mkdir()
    resources.defer(lambda: subprocess.run(["umount", "--lazy", share], check=False))
    rclone = support.spawn(["rclone", "--config=/dev/null", "mount", remote, share])
    wait_until("the share is mounted", share.is_mount)
    return share, rclone


def hang_during_a_backup(member, rclone):
    """An open file is the worst case, because even a killed process waits until the share has closed it."""
    def hangs():
        rclone.send_signal(signal.SIGSTOP)
        wait_until("rclone has stopped", lambda: support.thread_states(rclone.pid) == {"T"})
        files = subprocess.run(["find", "/proc/%d/fd" % child_of(member), "-lname", "*.part"],
                               capture_output=True, check=False).stdout
        if not files:
            rclone.send_signal(signal.SIGCONT)
        return files

    wait_until("the share hangs with an open file", hangs)


@pytest.mark.isolated
@pytest.mark.parametrize("ending", ["terminate", pytest.param("kill", marks=pytest.mark.hunt)])
def test_a_hung_share_is_reported_and_blocks_neither_stop_nor_start(build, new_member, directory, ending):
    share, rclone = mount_share(directory)
    member = new_member(*flags(share))
    for number in range(10):
        Client(member).put("key%d" % number, "v" * 1000000)
    await_backups(member, 1)
    assert not member.log_entries("verification failed")
    hang_during_a_backup(member, rclone)
    getattr(member, ending)()

    client = Client(member.start())
    revision = client.put("meanwhile")
    member.wait_for_log(FAILED, lambda entry: "the directory does not respond" in entry["error"])
    assert member.metric("quoral_backup_result") == 0
    assert "backup failed" in " ".join(client.status().errors)

    rclone.send_signal(signal.SIGCONT)
    member.wait_for_log(COMPLETED, lambda entry: entry["revision"] == revision)
    assert member.terminate()[0] == 0
    stores.run(build.utl, "snapshot", "restore", str(max(Path(directory, "remote").glob("*.db"))),
               "--data-dir", directory + "/restored")
