"""quoralctl backup follow with a destination that changes or stalls, wrong commands and a full disk."""

import os
import shutil
from pathlib import Path

import pytest

from backup import continuous_guide as guide
from backup.test_follow import UPLOAD, World, files, world_fixture  # noqa: F401
from backup.test_follow_faults import shifted_clock
from deployment.guide_steps import steps
from harness import disks, manual, stores, support
from harness.program import Program
from harness.support import wait_until

NO_COPY_MS = 1000


def checking(world: World, command: str = 'test -e "bucket/$NAME"') -> str:
    """Returns the flag for a check that runs in the test's directory, and counts its runs."""
    (world.top / "checks").touch()
    return "--check=cd %s; echo >>checks; %s" % (world.top, command)


def wait_for_checks(world: World, count: int) -> None:
    checks = world.top / "checks"
    goal = checks.stat().st_size + count
    wait_until("more checks have run", lambda: checks.stat().st_size >= goal)


def wait_for_report(world: World) -> None:
    now_ms = world.overview()["now_ms"]
    wait_until("the copy is current", lambda: world.copied_ms() > now_ms)


def test_a_new_destination_gets_the_chain_again_and_a_new_one(world: World) -> None:
    follower = world.follow(checking(world))
    follower.expect("found")
    first = world.copy("k", "1")
    wait_for_report(world)
    assert world.overview()["copy_check"] == "verified" and "unverified" not in world.ctl("endpoint", "overview")
    world.bucket.rename(world.top / "previous")
    follower.expect("uploading it again")
    follower.expect("started")
    last = world.copy("k", "2")
    wait_until("all files are uploaded", lambda: len(files(world.bucket)) == len(files(world.local)))
    wait_for_report(world)
    assert world.list().count("files:") == 2
    for revision in first, last:
        assert "revision %d," % revision in world.list("--at=%d" % revision)


def test_uploads_to_a_wrong_name_do_not_count_and_are_repeated_once(world: World) -> None:
    check = checking(world, 'test ! -e offline || exit 2; test -e "bucket/$NAME"')
    follower = world.follow(check, """--upload=install -D "$FILE" '%s/$NAME'""" % world.bucket)
    follower.expect("still lacks")
    wait_for_checks(world, 3)
    wait_until("nothing counts as copied", lambda: world.copied_ms() == NO_COPY_MS)
    assert follower.read().count(" uploaded ") == 2
    (world.top / "offline").touch()
    follower.expect("cannot check")
    wait_for_checks(world, 1)
    assert world.copied_ms() == NO_COPY_MS and not world.overview()["copy_check"]
    assert "--check needs --upload" in world.ctl("backup", "follow", str(world.local), "--check=true", code=128)


@pytest.mark.parametrize("command, warning", [
    ("exit 2", "exit status 2"), ("true", "also succeeds"),
    pytest.param("sleep 1000", "timed out", marks=[pytest.mark.hunt, pytest.mark.long])])
def test_a_broken_check_does_not_affect_uploads(world: World, command: str, warning: str) -> None:
    follower = world.follow(checking(world, command))
    follower.expect("uploaded")
    world.copy("k", "v")
    wait_for_report(world)
    follower.expect(warning + ".*uploads continue unverified", seconds=180)
    assert world.overview()["copy_check"] == "unverified" and "It is unverified" in world.ctl("endpoint", "overview")
    world.stop()
    assert follower.text.count(" uploaded ") == 1 and "found" not in follower.text


@pytest.mark.hunt
def test_an_unreliable_check_causes_three_repeats(world: World) -> None:
    follower = world.follow(checking(world, 'test ! -e wrong -a -e "bucket/$NAME"'))
    for _ in range(5):
        wait_for_report(world)
        wait_for_checks(world, 4)
        (world.top / "wrong").touch()
        wait_until("nothing counts as copied", lambda: world.copied_ms() == NO_COPY_MS)
        (world.top / "wrong").unlink()
    assert follower.read().count("uploading it again") == 3


@pytest.mark.hunt
def test_only_the_default_upload_command_gets_the_default_check(s3: str, network: object, world: World) -> None:
    os.chdir(world.top)
    url = Program(s3, guide.BUCKET, "127.0.0.1:0").expect("(http.*)\n")[1]
    Path("backup.creds").touch()
    stores.run("sh", "-ec", guide.blocks("Prepare", url, ".")[1])
    config = "etc/quoral-backup/rclone.conf"
    upload = "--upload=" + guide.blocks("Run without systemd")[0].split("'")[1]
    follower = world.follow(upload, "--interval=1s", RCLONE_CONFIG=config)
    follower.expect("found")
    for change in "password=another", "remote=%s" % world.bucket:
        stores.run("rclone", "--config", config, "config", "update", "safe", change)
        follower.expect("uploading it again")
        follower.expect("found %s " % follower.expect(r"started (\S+)")[1])
    Path(config).write_text("[other]\ntype = local\n", encoding="utf-8")
    follower.expect("cannot check the destination: exit status 2")
    world.stop()
    follower = world.follow(upload.replace("safe:", "other:bucket/"), RCLONE_CONFIG=config)
    follower.expect("uploaded")
    world.copy("k", "v")
    world.stop()
    assert "Warning" not in follower.text


@pytest.mark.hunt
def test_the_guide_encrypts_with_age_and_reverts_a_change(s3: str, network: object, world: World) -> None:
    support.need_programs("age")
    os.chdir(world.top)
    shell = manual.Newcomer(world.build.programs)
    shell.environment.update(world.cluster.environment(), QUORAL_ENDPOINTS=world.member.url)
    url = Program(s3, guide.BUCKET, "127.0.0.1:0").expect("(http.*)\n")[1]
    assert "Total objects: 0" in [shell.run(block) for block in guide.blocks("Prepare", url, ".")][-1]
    shutil.copy("etc/quoral-backup/rclone.conf", ".")
    settings, download = guide.blocks("Encrypt with age")
    upload, check = settings.replace("RECIPIENT", shell.run("age-keygen -o key.txt").split()[-1]).split("'")[1::2]
    world.local = Path("var/lib/quoral-backup")
    world.client.put("/app/color", "blue")
    follower = world.follow("--upload=" + upload, "--check=" + check, "--interval=1s", RCLONE_CONFIG="rclone.conf")
    follower.expect("found")
    bad = world.client.put("/app/color", "red")
    wait_for_report(world)
    world.stop()
    assert "revision %d," % bad in shell.run(download)
    world.client.compact(bad, physical=True)
    log, = guide.blocks("Revert an old change", root=".")
    _, undo, get = (step.code for step in steps("backup.md", "Undo changes"))
    output = shell.run("\n".join([log, undo.replace("REVISION", '--from "$from" %d' % bad), get]))
    assert " %d " % bad in output and output.split()[-2:] == ["/app/color", "blue"]


@pytest.mark.hunt
@pytest.mark.long
def test_a_stalled_upload_is_repeated_early_but_a_slow_link_is_learned(world: World) -> None:
    delay = world.top / "delay"
    delay.write_text("0")
    follower = world.follow("--upload=sleep $(cat %s)\n%s" % (delay, UPLOAD.format(world.top, "bucket")))
    follower.expect("uploaded")
    delay.write_text("50")
    world.client.put("k", "stalled")
    follower.expect("timed out")
    delay.write_text("12")
    follower.expect("uploaded", seconds=180)
    world.copy("k", "slow")
    assert "timed out" not in follower.read()[follower.seen:]


def three_chains_on_a_small_disk(world: World) -> list[Path]:
    world.local = Path(disks.tmpfs(str(world.top), 4 * disks.MIB))
    for number in range(3):
        world.follow().expect("uploaded")
        world.copy("k", str(number))
        world.copy("other", str(number))
        wait_until("all files are uploaded", lambda: len(files(world.bucket)) == len(files(world.local)))
        world.stop()
    fill_disk(world)
    return sorted(world.local.glob("*/chain-*"))


def fill_disk(world: World) -> None:
    with open(world.local / "ballast", "ab") as ballast:
        ballast.write(bytes(disks.free_bytes(world.local)))


def test_a_full_disk_is_pruned_by_age(world: World) -> None:
    chains = three_chains_on_a_small_disk(world)
    world.follow("--keep=1h", **shifted_clock(world.build, world.top / "clock", 7200)).expect("no space left")
    world.copy("k", "again")
    assert not chains[0].exists()


def test_a_full_disk_loses_only_verified_chains_and_never_the_newest(world: World) -> None:
    chains = three_chains_on_a_small_disk(world)
    world.client.put("large", os.urandom(disks.MIB))  # more than the deleted chains make room for
    world.follow(checking(world, "true")).expect("no space left")
    wait_for_checks(world, 6)
    world.stop()
    assert all(chain.exists() for chain in chains)

    lost = files(world.bucket)[1]  # neither the first nor the last of its chain
    lost.unlink()
    world.follow(checking(world))
    wait_until("the older chains are deleted", lambda: not chains[0].exists() and not chains[1].exists())
    wait_for_checks(world, 2)
    assert chains[2].exists() and lost.exists()


@pytest.mark.hunt
def test_the_default_check_finds_a_hole_in_a_long_chain_before_it_is_deleted(world: World) -> None:
    support.need_programs("rclone")
    world.local = Path(disks.tmpfs(str(world.top), 4 * disks.MIB))
    for count in 120, 1:
        world.follow("--interval=10ms").expect("uploaded .*db")
        for number in range(count):
            world.copy("k", str(number))
        world.stop()
    fill_disk(world)
    lost, chain = files(world.bucket)[5], min(world.local.glob("*/chain-*"))
    lost.unlink()
    config = world.top / "rclone.conf"
    config.write_text("[safe]\ntype = alias\nremote = %s\n" % world.bucket)
    upload = "--upload=" + guide.blocks("Run without systemd")[0].split("'")[1]
    world.follow(upload, RCLONE_CONFIG=str(config)).expect("lacks %s;" % chain)
    wait_until("the chain is deleted", lambda: not chain.exists(), seconds=600)
    assert lost.exists()
