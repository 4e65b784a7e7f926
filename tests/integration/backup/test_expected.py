"""Members remember that a continuous backup is expected, until `quoralctl backup retire`."""

import fcntl
import json
import os
import signal
import subprocess
import time
from pathlib import Path

import pytest

from backup import continuous_guide as guide
from harness import manual, resources, stores, support
from harness.cluster import BRISK
from harness.program import Program
from harness.secret_cluster import CredentialCalls
from harness.support import wait_until

WARNING = "the continuous backup has no copy"
RETIRED = dict(manual.sections(guide.PAGE))["Retire a backup"][-1][2].strip() + "\n"
METRIC = "quoral_backup_copied_seconds"


def note(member):
    return Path(member.data_dir, "member", "CONTINUOUS_BACKUP")


def block_writers(path):
    """While a file has a lease, opening it for writing hangs, by default for 45 seconds."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CREAT)
    resources.defer(os.close, descriptor)
    fcntl.fcntl(descriptor, fcntl.F_SETSIG, signal.SIGURG)  # SIGIO would end the test
    fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_RDLCK)


class World:
    """A secured cluster with --join. Hasty members expect a follower after two seconds instead of an hour."""

    def __init__(self, build, cluster, is_hasty):
        self.build, self.cluster, self.members = build, cluster, cluster.members
        self.top = Path(cluster.directory)
        for member in self.members if is_hasty else []:
            member.binary = build.test_program("quorald_hasty")

    def start(self):
        self.cluster.start().leader()
        return self

    def ctl(self, *words, code=0):
        actual, text = self.cluster.ctl(*words)
        assert actual == code, text
        return text

    def text(self):
        return self.ctl("endpoint", "overview")

    def values(self, field):
        members = json.loads(self.ctl("endpoint", "overview", "-wjson"))["members"]
        return [member[field] for member in sorted(members, key=lambda member: member["name"])]

    def wait_for(self, field, *values):
        wait_until("%s is %r" % (field, values), lambda: self.values(field) == list(values), interval=0.1)

    def report(self, member=0, age_s=0, **fields):
        calls = CredentialCalls(self.members[member].target, self.cluster.credentials("root"))
        request = support.load_native().BackupCopiedRequest(time_ms=int(time.time() - age_s) * 1000, **fields)
        calls.unary("quoral.Native/BackupCopied")(request.SerializeToString(), timeout=support.PATIENCE_S)
        calls.close()

    def expect_a_backup(self):
        """Only the first member gets reports, and their copy is an hour old."""
        wait_until("all expect a backup", interval=0.1, condition=lambda: self.report(age_s=3600) or all(
            epoch % 2 for epoch in self.values("saved_backup_epoch")))

    def follow(self, version):
        return Program(version.ctl, "backup", "follow", str(self.top / "copies"), "--interval=100ms",
                       "--endpoints=" + ",".join(member.url for member in self.members), **self.cluster.environment())

    def roll(self, members, version):
        for member in members:
            assert member.terminate()[0] == 0
            member.stop()
            member.binary = version.server
            member.start()

    def snapshot(self, name):
        self.ctl("snapshot", "save", str(self.top / name))
        return str(self.top / name)

    def restore(self, backup):
        self.cluster.stop()
        for member in self.members:
            words = ["restore", str(backup)] if member is self.members[0] else ["reset"]
            subprocess.run([member.binary, *words, *member.command()[1:]], env=member.environment(), check=True)
        return self.start()


@pytest.fixture(name="new_world")
def new_world_fixture(build, new_cluster):
    def new(*flags, size=1, is_hasty=False):
        return World(build, new_cluster(*flags, secret=True, join=True, size=size, timing=BRISK, start=False), is_hasty)

    return new


def test_a_stopped_backup_is_reported_until_it_is_retired_while_a_member_is_down(new_world):
    world = new_world(size=3, is_hasty=True).start()
    world.expect_a_backup()
    world.cluster.stop()
    assert WARNING in world.start().text()
    world.members[0].stop()
    assert WARNING in world.text()
    assert world.ctl("backup", "retire").startswith(RETIRED + "m0 has not saved this yet")
    world.cluster.stop()
    world.start().wait_for("backup_epoch", 2, 2, 2)
    wait_until("the warning has ended", lambda: "continuous" not in world.text())


def test_a_trial_is_unverified_without_a_problem_and_leaves_nothing(new_world, build):
    world = new_world().start()
    problems = world.values("problems")
    for is_verified, word in (True, "verified"), (False, "unverified"):
        world.report(is_verified=is_verified)
        assert world.values("copy_check") == [word] and world.values("problems") == problems
        assert ("unverified" in world.text()) != is_verified
    world.roll(world.members, build)
    assert "continuous" not in world.text() and not note(world.members[0]).exists()


def test_a_cluster_that_is_restored_from_a_follower_expects_it(new_world, build, directory):
    world = new_world().start()
    follower = world.follow(build)
    snapshot = wait_until("there is a copy", lambda: sorted(world.top.glob("copies/*/*/0*.db")))[0]
    follower.process.kill()
    rehearsal = new_world().restore(snapshot.parent.parent)
    assert WARNING in rehearsal.text() and world.values("backup_epoch") == [0]
    member = stores.quorald_from(build, rehearsal.snapshot("a.db"), directory, "plain", "--disable-auth")
    wait_until("the alert's metric is set", lambda: member.metric(METRIC) == 1)
    assert stores.run(build.ctl, "--endpoints=" + member.url, "backup", "retire").stdout == RETIRED
    assert member.metric(METRIC) == 0


@pytest.mark.hunt
def test_a_trial_ends_without_a_restart(new_world):
    world = new_world(is_hasty=True).start()
    world.report(age_s=3600)
    wait_until("the trial is forgotten", lambda: "continuous" not in world.text())


@pytest.mark.hunt
def test_it_outlasts_a_damaged_file_and_the_replacement_of_every_member(new_world):
    world = new_world(size=3, is_hasty=True).start()
    world.expect_a_backup()
    for damage in b"", b"\x7e" * 25:
        world.members[1].stop()
        note(world.members[1]).write_bytes(damage)
        world.members[1].start().wait_for_log("CONTINUOUS_BACKUP, which is damaged")
        world.members[1].wait_for_log("expecting a continuous backup")
    for member in world.members:
        world.cluster.wipe(member)
        member.start()
        world.cluster.wait_for_voters("m0", "m1", "m2")
        world.wait_for("saved_backup_epoch", 1, 1, 1)
    assert WARNING in world.text()


@pytest.mark.hunt
def test_a_restore_keeps_the_newer_of_the_snapshots_and_the_members_state(new_world, directory):
    world = new_world("--backup-dir=" + directory, "--backup-interval=1s", "--backup-keep=0", is_hasty=True).start()
    before = world.snapshot("before.db")
    world.expect_a_backup()
    world.ctl("put", "scheduled backups", "start with the first key")
    scheduled = wait_until("there is a scheduled backup", lambda: sorted(Path(directory).glob("*.db")))[0]
    new_world(size=3).restore(scheduled).wait_for("copied_ms", 1000, 1000, 1000)
    assert "continuous" not in new_world().restore(before).text()
    assert WARNING in world.restore(before).text()
    world.ctl("backup", "retire")
    assert "continuous" not in world.restore(scheduled).text()


@pytest.mark.hunt
@pytest.mark.parametrize("obstruct", [block_writers, os.mkdir], ids=["hangs", "fails"])
def test_a_member_serves_and_retire_fails_if_the_file_cannot_be_written(new_member, build, obstruct):
    member = new_member()
    ctl = [build.ctl, "--endpoints=" + member.url]
    temporary = note(member).with_suffix(".tmp")
    obstruct(temporary)
    assert "no member has saved" in stores.run(*ctl, "backup", "retire", code=1).stderr
    stores.run(*ctl, "put", "k", "v")
    if temporary.is_dir():
        assert len(member.log_entries("CONTINUOUS_BACKUP")) == 1
        temporary.rmdir()
        member.wait_for_log("the continuous backup has been retired")


@pytest.mark.hunt
def test_a_wrong_clock_neither_ends_a_trial_nor_warns_nor_hides_a_stop(new_world, build, monkeypatch):
    def shift(seconds):
        (world.top / "next").symlink_to(str(seconds))
        (world.top / "next").rename(world.top / "shift")

    def text():
        return stores.run(build.ctl, "--credentials=" + world.cluster.credentials("root"),
                          "--endpoints=" + world.members[0].url, "endpoint", "overview").stdout

    world = new_world(size=3).start()
    shift(0)
    with monkeypatch.context() as patch:
        patch.setenv("LD_PRELOAD", build.test_program("libpast_clock.so"))
        patch.setenv("ASAN_OPTIONS", "verify_asan_link_order=0", prepend=":")
        patch.setenv("CLOCK_SHIFT", str(world.top / "shift"))
        world.roll(world.members[:1], build)
    for hours in range(20):
        shift(hours * 3600)
        world.report(age_s=-hours * 3600)
    shift(0)
    assert WARNING in text() and world.values("backup_epoch") == [0, 0, 0]
    shift(7200)
    world.report(member=1)
    wait_until("the other member's copy counts", lambda: WARNING not in text())
