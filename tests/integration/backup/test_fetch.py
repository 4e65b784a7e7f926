"""quoralutl backup fetch and backup rehearse. A local directory is rclone's remote."""

import os
import pathlib
import re
import shutil
import signal
import subprocess
import time

import pytest

from backup.test_follow import files, now, world_fixture  # noqa: F401
from harness import stores, support
from harness.program import Program


@pytest.fixture(autouse=True)
def environment(directory, monkeypatch):
    support.need_programs("rclone")
    monkeypatch.chdir(directory)
    monkeypatch.setenv("RCLONE_CONFIG", "/dev/null")
    os.mkdir("temporary")


def fetch(world, *flags, code=0, remote="bucket", into="down:load"):
    done = stores.run(world.build.utl, "backup", "fetch", remote, into, *flags, code=code)
    return done.stdout + done.stderr


def rehearse(world, path, *flags, code=0):
    done = stores.run("env", "TMPDIR=temporary", world.build.utl, "backup", "rehearse", str(path), *flags, code=code)
    assert not os.listdir("temporary") and bool(done.stderr) == bool(code)
    return done.stdout + done.stderr


def scheduled_name(member: str, hours_ago: int) -> str:
    return time.strftime(member + "-%Y%m%dT%H%M%SZ.db", time.gmtime(time.time() - hours_ago * 3600))


def damage(file):
    content = bytearray(file.read_bytes())
    content[-40] ^= 1
    file.write_bytes(content)


def test_a_download_is_extended_repaired_and_rehearsed(world):
    world.follow().expect("uploaded")
    first, *_, last = [world.copy(key, "v") for key in "abcd"]
    world.stop()
    assert "revision %d," % first in fetch(world, "--at=%d" % first)
    assert "keys: 1)" in rehearse(world, "down:load", "--at=%d" % first)
    assert "is missing" in rehearse(world, "down:load", code=1)
    fetched = files(world.top / "down:load")
    assert not any(file.stat().st_mode & 0o077 for file in fetched)
    damage(fetched[0])
    os.mkdir("down:load/.partial")  # a common name for rsync's --partial-dir
    assert "Downloading 3 of" in fetch(world) and os.path.exists("down:load/.partial")
    assert re.search(r"\(revision: %d, age: \w+s, keys: 4\)" % last, rehearse(world, "down:load"))
    assert "the passphrase" in fetch(world, remote="temporary", code=1)
    assert "cannot list" in fetch(world, remote="missing", code=1)
    assert "omit --age-identity" in fetch(world, "--age-identity=/dev/null", code=1)
    for file in files(world.bucket):
        file.rename("%s.age" % file)
    assert "with --age-identity" in fetch(world, code=1)


def test_a_history_is_chosen_only_if_no_other_can_be_meant(world):
    moments = []
    for _ in range(2):
        world.follow().expect("uploaded")
        moments.append((world.copy("k", "1"), now(), world.copy("k", "2")))
        world.stop()
        shutil.rmtree(world.local)
    histories = re.findall(r"--history (\S+)", fetch(world, code=1))
    for history, (revision, at, last) in zip(histories, moments, strict=True):
        assert "revision %d," % revision in fetch(world, "--at", at, into=history)
        assert "revision %d," % last in fetch(world, "--history", history, into=history)
    assert "revision %d," % moments[-1][-1] in fetch(world, "--history=newest", into="newest")
    assert "outside all" in fetch(world, "--at=2100-01-01T00:00:00Z", code=1)
    assert "another history" in fetch(world, "--history", histories[0], into=histories[1], code=1)
    assert histories[1] in rehearse(world, "bucket")


@pytest.mark.parametrize("remote", ["bucket", pytest.param("safe:", marks=pytest.mark.hunt)])
def test_another_chain_replaces_a_damaged_one(world, monkeypatch, remote):
    world.follow().expect("uploaded")
    world.stop()
    (world.top / "hang").touch()  # both chains grow until the new snapshot is uploaded
    world.follow().expect("started")
    shared = world.copy("k", "shared")
    (world.top / "hang").unlink()
    support.wait_until("both chains have it", lambda: len(list(world.bucket.glob("*/*/*-%d-*" % shared))) == 2)
    world.stop()
    stored = world.bucket
    if remote == "safe:":  # rclone itself detects damage, and delivers no file
        stored = world.top / "encrypted"
        monkeypatch.setenv("RCLONE_CONFIG", "rclone.conf")
        stores.run("rclone", "config", "create", "safe", "crypt", "remote=encrypted", "password=p",
                   "filename_encryption=off")
        stores.run("rclone", "copy", "bucket", remote)
    best, = {name.rpartition("/")[0] for name in world.select(str(shared)).stdout.split()}
    copies = sorted(stored.glob("*/*/*-%d-*" % shared), key=lambda file: best not in str(file))
    damage(copies[0])
    output = fetch(world, "--at=%d" % shared, remote=remote)
    assert "trying" in output and "revision %d," % shared in output
    assert "keys: 1)" in rehearse(world, "down:load", "--at=%d" % shared)
    damage(copies[1])
    usable = re.search(r"last usable time before it is --at (\S+)", fetch(world, remote=remote, into="other", code=1))
    rehearse(world, "other", code=1)
    assert "revision %d," % (shared - 1) in fetch(world, "--at", usable[1], remote=remote, into="other")


def test_an_interrupted_download_is_refused_until_it_is_resumed(world):
    world.follow().expect("uploaded")
    world.copy("small", "v")
    fetch(world)
    last = world.copy("large", os.urandom(1 << 20))
    slow = Program(world.build.utl, "backup", "fetch", "bucket", "down:load", RCLONE_BWLIMIT="1k")
    support.wait_until("rclone is copying", lambda: files(world.top / "down:load/.quoral-fetch"))
    assert "is using it" in fetch(world, code=1)
    slow.signal(signal.SIGTERM)
    assert slow.wait() == -signal.SIGTERM
    assert "download did not finish" in rehearse(world, "down:load", code=1)
    assert "revision %d," % last in fetch(world)


def test_a_rehearsal_fails_outside_its_limits(world):
    world.ctl("snapshot", "save", "empty.db")
    assert "age: unknown, keys: 0)" in rehearse(world, "empty.db", "--min-keys=0")
    assert "fewer keys" in rehearse(world, "empty.db", code=1)
    assert "age is unknown" in rehearse(world, "empty.db", "--max-age=26h", code=1)
    # A scheduled backup is as old as its name says, even without a recent change.
    for hours, code, text in (25, 0, "age: 25h"), (27, 1, "older than --max-age"), (-27, 1, "in the future"):
        name = scheduled_name("a1", hours)
        assert text in rehearse(world, shutil.copy("empty.db", name), "--max-age=26h", "--min-keys=0", code=code)
    world.client.put("k", "v")
    world.ctl("snapshot", "save", "one.db")
    rehearse(world, "one.db", "--max-age=26h")
    assert "fewer keys" in rehearse(world, "one.db", "--min-keys=2", code=1)
    assert "older than --max-age" in rehearse(world, "one.db", "--max-age=1ns", code=1)
    for flag in "--max-age=0", "--min-keys=-1":
        rehearse(world, "one.db", flag, code=128)


def test_a_rehearsal_limits_the_age_only_of_a_directory(world):
    world.ctl("snapshot", "save", "empty.db")  # without a write, only its name dates it
    old = shutil.copy("empty.db", scheduled_name("a1", 49))
    assert "older than --max-age" in rehearse(world, ".", "--min-keys=0", code=1)
    for arguments in [old], [".", "--max-age=170h"], [".", "--at=1"]:
        assert "age: 49h" in rehearse(world, *arguments, "--min-keys=0")
    shutil.copy(old, scheduled_name("a1", 47))
    assert "age: 47h" in rehearse(world, ".", "--min-keys=0")


def test_a_rehearsal_takes_the_newest_scheduled_backup_and_always_cleans_up(world):
    older, newer = scheduled_name("ff", 25), scheduled_name("aa", 1)
    for name in older, newer:
        world.client.put(name, "v")
        world.ctl("snapshot", "save", str(world.top / name))
    assert "keys: 2)" in rehearse(world, ".")
    os.mkdir("empty")
    assert "empty contains no scheduled or continuous backup" in rehearse(world, "empty", code=1)
    damage(pathlib.Path(newer))
    assert "checksum" in rehearse(world, ".", code=1)

    # A full pipe keeps the rehearsal from finishing before the signal.
    reader, writer = os.pipe2(os.O_NONBLOCK)
    os.write(writer, bytes(1 << 21))
    os.set_blocking(writer, True)
    with subprocess.Popen([world.build.utl, "backup", "rehearse", older], stdout=writer,
                          env=os.environ | {"TMPDIR": "temporary"}) as process, open(reader, "rb"), open(writer, "wb"):
        support.wait_until("the store exists", lambda: list(world.top.glob("temporary/*/member")))
        process.terminate()
        assert process.wait() == -signal.SIGTERM and not os.listdir("temporary")

    # Both outputs are closed, as after a lost SSH connection.
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "wb") as closed:
        done = subprocess.run([world.build.utl, "backup", "rehearse", older], stdout=closed, stderr=closed,
                              env=os.environ | {"TMPDIR": "temporary"}, check=False)
    assert done.returncode != 0 and not os.listdir("temporary")
