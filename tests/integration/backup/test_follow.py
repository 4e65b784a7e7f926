"""quoralctl backup follow, and the commands that read its directory."""

import datetime
import itertools
import json
import shutil
import signal
import subprocess
import time
from pathlib import Path

import pytest

from harness import released, stores, support
from harness.client import Client, rpc
from harness.program import Program
from harness.secret_cluster import CredentialCalls

# Files in the test's directory make it fail, or hang on full snapshots.
UPLOAD = """test ! -e {0}/fail
while test -e {0}/hang -a "${{NAME##*.}}" = db; do sleep 0.05; done
install -D "$FILE" {0}/part$$/file; mkdir -p "$(dirname "{0}/{1}/$NAME")"; mv {0}/part$$/file "{0}/{1}/$NAME"
"""


def files(folder):
    return sorted(folder.glob("history-*/chain-*/0*"))


def now():
    """Returns a value for --at that is after all earlier writes, and before all later ones."""
    at = time.time() + 0.02
    support.wait_until("the moment has passed", lambda: time.time() > at + 0.02)
    return datetime.datetime.fromtimestamp(at, datetime.timezone.utc).isoformat(timespec="milliseconds")


class World:
    """A secured member, its follower, and a directory that stands in for the bucket."""

    def __init__(self, build, cluster, directory):
        self.build, self.cluster, self.top = build, cluster, Path(directory)
        self.member = cluster.members[0]
        self.client = Client(self.member, CredentialCalls(self.member.target, cluster.credentials("root")))
        self.local, self.bucket = self.top / "local", self.top / "bucket"
        self.follower = None
        self.numbers = itertools.count()
        support.wait_until("the cluster has a history", lambda: self.overview().get("history"))

    def follow(self, *flags, **environment):
        endpoints = ",".join(member.url for member in self.cluster.members)
        self.follower = Program("sh", "-c", 'exec "$@" 2>&1', "follower", self.build.ctl, "backup", "follow",
                                str(self.local), "--interval=100ms", "--endpoints=" + endpoints,
                                "--upload=" + UPLOAD.format(self.top, self.bucket.name), *flags,
                                **(self.cluster.environment() | environment))
        return self.follower

    def stop(self):
        self.follower.signal(signal.SIGTERM)
        assert self.follower.wait() == 0

    def ctl(self, *words, code=0):
        actual, text = self.cluster.ctl(*words)
        assert actual == code, text
        return text

    def overview(self):
        return json.loads(self.ctl("endpoint", "overview", "-wjson"))["members"][0]

    def copied_ms(self):
        members = json.loads(self.ctl("endpoint", "overview", "-wjson"))["members"]
        return max(member.get("copied_ms", 0) for member in members)

    def copy(self, key, value, to=None, **fields):
        """Puts a key, and waits for its file. Returns the revision."""
        revision = self.client.put(key, value, **fields)
        support.wait_until("revision %d is copied" % revision,
                           lambda: any("-%d-" % revision in file.name for file in files(to or self.bucket)))
        return revision

    def select(self, at):
        listing = "".join("%s\n" % path.relative_to(self.bucket) for path in self.bucket.rglob("*"))
        return subprocess.run([self.build.utl, "backup", "select", "--at", at], input=listing, text=True,
                              capture_output=True, check=False)

    def download(self, at):
        """Returns a new directory with the files that `backup select` chooses."""
        folder = self.top / ("download%d" % next(self.numbers))
        for name in self.select(at).stdout.split():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(self.bucket / name, folder / name)
        return folder

    def list(self, *flags, code=0, source=None):
        done = stores.run(self.build.utl, "backup", "list", str(source or self.bucket), *flags, code=code)
        return done.stdout + done.stderr

    def restored(self, *flags, source=None):
        return Client(stores.quorald_from(self.build, str(source or self.bucket), str(self.top),
                                          "restored%d" % next(self.numbers), "--disable-auth", *flags))

    def log(self, *flags):
        return self.ctl("log", "--prefix=", *flags).splitlines()


@pytest.fixture(name="world")
def world_fixture(build, new_cluster, directory):
    return World(build, new_cluster(secret=True, size=1, join=True), directory)


@pytest.mark.smoke
def test_keys_leases_and_users_are_restored_to_a_moment(world):
    kept, ended = world.client.grant(1000), world.client.grant(2000)
    world.follow().expect("uploaded")
    world.ctl("user", "add", "early:secret")
    first = world.copy("/a", "1", lease=ended)
    world.copy("/large", b"\1\2\3" * 400000, lease=kept)
    world.stop()

    world.client.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=ended))
    cut = world.client.put("/a", "2", lease=world.client.grant(3000))
    world.ctl("user", "delete", "early")
    world.client.put("/a", "3")
    (world.top / "hang").touch()
    world.follow().expect("continuing")
    last = world.copy("/b", "4")
    times = {int(line.split()[1]): line.split()[0] for line in world.log()}
    for revision, at, ttls, has_user in ((first, first, [1000, 2000], True), (last, "latest", [1000, 3000], False),
                                         (cut, times[cut], [1000, 2000, 3000], True)):
        copy = world.restored("--at=%s" % at)
        assert copy.range("", prefix=True).kvs == world.client.range("", prefix=True, revision=revision).kvs
        assert sorted(lease[1] for lease in stores.leases(copy)) == ttls
        users = stores.run(world.build.ctl, "--endpoints=" + copy.calls.target, "user", "list").stdout
        assert ("early" in users) == has_user
    assert "it ends at %d" % last in world.list("--at=%d" % (last + 1), code=1)
    assert "does not cover" in world.list("--at=2020-01-01T00:00:00Z", code=1)
    assert "the backup ends at" in world.list("--at=2999-01-01T00:00:00Z", code=1)
    assert "the backup ends at" in world.log("--from=%s" % world.bucket, "--since=1ms")[0]


def test_a_download_has_only_what_its_moment_needs(world):
    assert "the passphrase" in world.select("latest").stderr
    moments = {}
    for _ in range(3):
        world.follow().expect("uploaded .*db")
        for value in "123":
            revision = world.copy("k", value)
            moments[now()] = moments[str(revision)] = revision
        world.stop()
    world.follow().expect("uploaded .*db")
    world.stop()
    for at, revision in moments.items():
        download = world.download(at)
        assert "revision %d," % revision in world.list("--at", at, source=download)
        newest = files(download)[-1]
        assert newest.name == files(world.bucket)[-1].name
        assert len({file.parent for file in files(download) if file != newest}) <= 2
    assert len(files(world.download(str(min(moments.values()))))) == 3
    assert len(files(world.download("latest"))) == 1


def test_a_download_of_an_earlier_moment_does_not_pass_for_the_whole_backup(world):
    world.follow().expect("uploaded")
    first, *_, last = [world.copy("k", value) for value in "1234"]
    download = world.download(str(first))
    assert "is missing" in world.list("--at=latest", source=download, code=1)
    copy = world.restored("--at=%d" % first, "--bump-revision=1", "--mark-compacted", source=download)
    assert copy.get("k") == b"1" and copy.range("k").header.revision > last


def test_a_compacted_change_is_found_and_reverted_alone(world):
    source = "--from=%s" % world.bucket
    good = world.client.put("/app/a", "good")
    world.client.put("/app/gone", "wanted")
    world.follow().expect("uploaded")
    bad = world.copy("/app/a", "bad")
    deleted = world.client.delete("/app/gone").header.revision
    last = world.copy("/app/b", "later")
    history = world.log()
    world.client.compact(last, physical=True)
    assert world.log(source, "--since=72h") == history
    assert "has changed since" in world.ctl("undo", source, str(good), code=1)
    world.ctl("undo", source, str(bad))
    world.ctl("undo", source, str(deleted))
    assert [kv.value for kv in world.client.range("/app/", prefix=True).kvs] == [b"good", b"later", b"wanted"]
    assert "has changed since" in world.ctl("undo", source, str(deleted), code=1)
    world.ctl("restore", "--prefix=/app/", source, "--rev=%d" % bad)
    assert [kv.value for kv in world.client.range("/app/", prefix=True).kvs] == [b"bad", b"wanted"]
    world.copy("/app/c", "")
    assert len(list(world.bucket.glob("*/*"))) == 1  # the compaction did not pass the follower


def test_a_missing_or_damaged_file_names_the_last_usable_time(world):
    world.follow().expect("uploaded")
    revisions = [world.copy("k", str(number)) for number in range(3)]
    world.stop()
    victim = files(world.bucket)[2]
    content = victim.read_bytes()
    for damaged in content[:-1], b"", content[:50] + bytes([content[50] ^ 1]) + content[51:], None:
        victim.unlink()
        if damaged is not None:
            victim.write_bytes(damaged)
        error = stores.run(world.build.server, "restore", str(world.bucket), "--data-dir=%s/new" % world.top, code=1)
        usable = error.stderr.split()[-1]
        assert "/00002-" in error.stderr and not (world.top / "new").exists()
        assert "to %s," % usable in world.list(code=1)
        assert "revision %d," % revisions[0] in world.list("--at", usable)
    stores.run(world.build.server, "restore", "--at", usable, str(world.bucket), "--data-dir=%s/new" % world.top)

    files(world.local)[2].write_bytes(b"")
    world.follow().expect("starting a new chain")
    assert "revision %d," % world.copy("k", "again") in world.list("--at=latest")


def test_only_uploaded_copies_count_and_an_idle_cluster_causes_no_file(world):
    (world.top / "fail").touch()
    world.client.grant(1000)
    world.follow().expect("cannot upload")
    world.copy("k", "v", to=world.local)
    support.wait_until("the overview warns", lambda: "has no copy" in world.ctl("endpoint", "overview"))
    assert "another `backup follow`" in world.ctl("backup", "follow", str(world.local), code=1)
    (world.top / "fail").unlink()
    idle_ms = world.overview()["now_ms"]
    support.wait_until("the copy stays current", lambda: world.overview()["copied_ms"] > idle_ms + 1000)
    text = world.ctl("endpoint", "overview")
    assert "The last copy of the continuous backup is" in text and "has no copy" not in text
    assert len(files(world.bucket)) == len(files(world.local)) == 2

    world.stop()
    shutil.rmtree(world.bucket)  # the same command leads to another destination
    world.follow().expect("uploaded")
    world.copy("k", "w")
    assert "files: 2" in world.list()


def test_an_increment_keeps_a_fixed_deadline(world):
    def keep_alive(client):
        return client.call("Lease/LeaseKeepAlive", rpc.LeaseKeepAliveRequest(ID=lease)).TTL

    world.follow().expect("uploaded")
    lease = world.client.grant(1000, fixed_deadline=True)
    world.copy("k", "v", lease=lease)
    support.wait_until("its time runs out", lambda: keep_alive(world.client) < 999)
    assert 0 < keep_alive(world.restored("--at=latest")) < 1000  # a keepalive would give an ordinary lease its TTL


def test_increments_are_uploaded_while_the_next_snapshot_is(world):
    world.follow().expect("uploaded")
    first, = world.local.glob("*/*")
    world.stop()
    (world.top / "hang").touch()
    world.follow("--full-interval=1ms", "--keep=1ms").expect("started")
    assert "revision %d," % world.copy("k", "v") in world.list("--at=latest")
    (world.top / "hang").unlink()
    support.wait_until("the first chain is pruned", lambda: not first.exists())
    world.copy("k", "w")
    world.stop()
    assert world.log("--from=%s" % world.bucket) == world.log()
    files(world.bucket)[0].unlink()
    assert "expired" in world.list()


def test_a_compaction_leaves_a_gap_and_an_empty_start_another_history(world):
    world.follow().expect("uploaded")
    before = world.copy("k", "before")
    world.stop()
    lost = world.client.put("k", "lost")
    world.client.compact(world.client.put("k", "after"), physical=True)
    world.follow().expect("leaves a gap after revision %d" % before)
    world.follower.expect("uploaded")
    world.stop()
    assert "gap: revisions %d to %d" % (lost, lost) in world.list()
    assert "does not have revision" in world.list("--at=%d" % lost, code=1)
    assert "revision %d," % before in world.list("--at=%d" % before)

    world.member.kill()
    shutil.rmtree(world.member.data_dir)
    world.member.start()
    world.follow("--keep=1ms").expect("a new history begins")
    world.follower.expect("uploaded")
    assert "several histories" in world.list("--at=latest", code=1)
    assert "several histories" in world.select("latest").stderr
    assert world.restored(source=min(world.local.glob("history-*"))).get("k") == b"after"


def test_the_copy_of_another_history_does_not_count(world):
    world.follow().expect("uploaded")
    world.copy("k", "v")
    (world.top / "fail").touch()
    world.member.kill()
    shutil.rmtree(world.member.data_dir)
    world.member.start()
    support.wait_until("nothing counts as copied", lambda: world.overview().get("copied_ms") == 1000)


def test_a_key_whose_lease_has_ended_does_not_become_permanent(world):
    lease = world.client.grant(1000)
    world.client.put("/lock/a", lease=lease)
    held = world.client.put("/lock/b", lease=lease)
    world.client.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease))
    world.ctl("snapshot", "save", str(world.top / "backup.db"))
    copy = world.restored("--revision=%d" % held, source=world.top / "backup.db")
    assert copy.range("/lock/", prefix=True, revision=held).count == 2
    support.wait_until("the keys expire", lambda: copy.range("/lock/", prefix=True).count == 0)


@pytest.mark.parametrize("name", released.LIVE)
def test_snapshots_are_exchanged_with_etcd_and_a_release(client, ctl, directory, name):
    old = released.version(name)
    client.put("k", "v")
    Program(*ctl.command, "backup", "follow", directory)
    support.wait_until("the snapshot exists", lambda: files(Path(directory)))
    full = str(files(Path(directory))[0])
    assert Client(stores.etcd_from(full, directory)).get("k") == b"v"
    member = stores.quorald_from(old, full, directory, "old")
    assert Client(member).get("k") == b"v"
    plain = stores.save(member, directory + "/plain.db")
    assert ctl("log", "k", "--from", plain) == '- 2 - - PUT "k" - -> 1\n'
    refused = ctl.run("restore", "--prefix=", "--from", plain, "--at=2027-01-05T14:03:00Z")
    assert "does not record times" in refused.stderr
