"""Snapshots of Quoral, saved by a client or on a schedule: the reference's etcdutl restores them into a real etcd."""

import contextlib
import json
import os
import random
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness import released, resources, stores, support
from harness.client import Client, Ctl, rpc
from harness.stores import Both, History
from harness.support import wait_until

AT_A_TIME = 4  # LIMIT_EXPORTS
REFUSED = 5  # the exit code of a client beyond that limit


def status_of(path):
    return json.loads(stores.run(support.reference_etcdutl(), "snapshot", "status", path, "-w", "json").stdout)


def assert_etcd_gets_the_history(build, server, history, directory):
    path = os.path.join(directory, "quoral.db")
    Ctl(build.ctl, server)("snapshot", "save", path)
    status = status_of(path)
    assert (status["revision"], status["version"]) == (history.revision, "3.6.0")
    etcd = stores.etcd_from(path, directory)
    both = Both(etcd, server)
    both.ranges(history.readable)
    both.hashes(history.readable)
    both.leases()
    for revision in [history.compacted + 1] + history.random.sample(history.readable[1:], 10):
        both.events(revision, history.revision)
    assert Client(etcd).put("next") == history.revision + 1


def test_quoralctl_saves_the_same_file_as_etcdctl(build, member, directory, seed):
    History(member, seed).fill(200, 1)
    path = Path(directory, "quoral.db")
    support.reference_etcdutl()  # older versions of etcdctl print something else
    printed = Ctl(support.reference()[2], member)("snapshot", "save", str(path))
    content = path.read_bytes()
    ctl = Ctl(build.ctl, member)
    assert ctl("snapshot", "save", str(path)) == printed
    piped = subprocess.run([*ctl.command, "snapshot", "save", "-"], capture_output=True, check=True)
    assert not piped.stderr
    support.check(path.read_bytes() == content == piped.stdout, "snapshots of one revision differ")


def test_only_a_regular_file_is_replaced(ctl, directory):
    old, link, output, pipe = (Path(directory, name) for name in ("old.db", "link", "output", "pipe"))
    old.write_text("earlier")
    link.symlink_to(old)
    output.symlink_to("/proc/self/fd/1")
    os.mkfifo(pipe)
    for path in link, output, pipe:
        done = ctl.run("snapshot", "save", str(path))
        assert done.returncode != 0 and "is not a regular file" in done.stderr
    assert link.is_symlink() and output.is_symlink() and pipe.is_fifo() and old.read_text() == "earlier"
    ctl("snapshot", "save", str(old))
    assert old.read_bytes() != b"earlier"


def test_member_without_a_leader_is_saved_with_a_warning(build, new_cluster, directory):
    cluster, path = new_cluster(size=2), os.path.join(directory, "quoral.db")
    survivor, lost = cluster.members
    lost.kill()
    wait_until("the quorum is lost", lambda: not cluster.status(survivor).leader)
    done = Ctl(build.ctl, survivor).run("snapshot", "save", path)
    assert (done.returncode, done.stdout) == (0, "Snapshot saved at %s\nServer version 3.7.0\n" % path)
    assert done.stderr == "Warning: %s: has no leader, so the snapshot may lack recent writes\n" % survivor.url
    stores.run(build.utl, "snapshot", "status", path)


def test_etcd_gets_revisions_events_hashes_and_leases(build, member, directory, seed, scale):
    history = History(member, seed).fill(scale(600, hunt=3000), 4)
    assert_etcd_gets_the_history(build, member, history, directory)


def test_snapshot_includes_data_in_the_oldest_format(build, new_member, directory, seed, scale):
    """What the first released version wrote is stored in different rows, and stays there after an upgrade."""
    sample = released.sample(released.OLDEST, directory)
    server = new_member(data_dir=sample.data_dir)
    server.wait_for_log("feature level has risen")
    history = History(server, seed)
    history.compacted = sample.compacted
    for i in range(150):  # these sort before and after the old keys, most of which are never written again
        history.put_named(b"%s/%d" % (history.random.choice((b"a", b"z")),
                                      history.random.randrange(500) if i % 10 else 0))
    assert_etcd_gets_the_history(build, server, history.fill(0, 0), support.scratch("uncompacted"))
    history.fill(scale(240, hunt=1500), 2)
    assert_etcd_gets_the_history(build, server, history, directory)


def test_snapshots_during_writes_hold_exactly_one_revision(client, ctl, directory, scale):
    written, is_over = 0, threading.Event()

    def write():
        """Each transaction puts its number under two keys."""
        nonlocal written
        while not is_over.is_set():
            request = rpc.TxnRequest()
            for key in (b"a", b"b"):
                request.success.add().request_put.CopyFrom(
                    rpc.PutRequest(key=key, value=b"%d " % (written + 1) + bytes(2000)))
            client.call("KV/Txn", request)
            written += 1

    bounds = {}
    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            for i in range(scale(2, hunt=5)):
                wait_until("writes continue", lambda aim=written + 20: written >= aim or writer.done())
                path, before = "%s/%d.db" % (directory, i), written
                ctl("snapshot", "save", path)
                bounds[path] = before, written + 1
        finally:
            is_over.set()
        writer.result()
    for i, (path, (least, most)) in enumerate(bounds.items()):
        etcd = Client(stores.etcd_from(path, directory, "etcd-%d" % i))
        first, second = [int(etcd.get(key).split(b" ")[0]) for key in ("a", "b")]
        assert least <= first == second <= most


@pytest.fixture
def large(client, seed):
    """Fills the member with more than the buffers between it and a client can hold."""
    value = random.Random(seed).randbytes(1 << 20)
    for i in range(60):
        client.put(str(i), value)


def wait_until_saved(ctl, path):
    """The member may take a moment to notice that earlier clients are gone."""
    assert wait_until("a client is admitted again", lambda: (
        done := ctl.run("snapshot", "save", path)).returncode != REFUSED and done).returncode == 0
    status_of(path)


def test_stalled_clients_use_up_the_limit_but_do_not_block_writes(large, client, ctl, directory):
    path = os.path.join(directory, "large.db")
    stalled = [client.calls.server_stream("etcdserverpb.Maintenance/Snapshot")(b"") for _ in range(AT_A_TIME)]
    for stream in stalled:
        resources.defer(stream.cancel)
        next(stream)
    refused = ctl.run("snapshot", "save", path)
    assert refused.returncode == REFUSED and "the maximum number of snapshots" in refused.stderr
    client.put("meanwhile")
    for stream in stalled:
        stream.cancel()
    wait_until_saved(ctl, path)


def kill_during_save(ctl, path, size):
    """Kills quoralctl once it has received `size` bytes. Returns False if it finished first, or was refused."""
    part = Path(path + ".part")
    part.unlink(missing_ok=True)
    process = support.spawn([*ctl.command, "snapshot", "save", path], stdout=subprocess.DEVNULL,
                            stderr=subprocess.DEVNULL)

    def has_received_enough():
        with contextlib.suppress(FileNotFoundError):
            return part.stat().st_size >= size
        return False

    wait_until("the download has begun", lambda: has_received_enough() or process.poll() is not None, interval=0.001)
    process.kill()
    if process.wait() == -signal.SIGKILL and part.exists():
        assert not os.path.exists(path)
        return True
    Path(path).unlink(missing_ok=True)
    return False


def test_killed_clients_leave_no_file_and_free_their_slots(large, ctl, directory, seed, scale):
    path, rng = os.path.join(directory, "large.db"), random.Random(seed)
    for _ in range(scale(AT_A_TIME + 1, hunt=3 * AT_A_TIME)):
        wait_until("a client is killed", lambda: kill_during_save(ctl, path, 1 + rng.randrange(20 << 20)))
    wait_until_saved(ctl, path)


def backups_in(directory):
    return sorted(name for name in os.listdir(directory) if name.endswith(".db"))


@pytest.fixture
def scheduled(new_member, directory):
    """A member that saves a backup every second, and the directory of its backups."""
    backups = os.path.join(directory, "backups")
    os.mkdir(backups)
    return new_member("--backup-dir=" + backups, "--backup-interval=1s", "--backup-keep=2"), backups


@pytest.mark.smoke
def test_scheduled_backups_are_rotated(build, scheduled):
    member, backups = scheduled
    member.wait_for_log("--backup-dir is on the same disk as the data")
    Client(member).put("key", "value")
    seen = set()
    wait_until("four backups were made", lambda: seen.update(backups_in(backups)) or len(seen) >= 4)
    wait_until("only two are kept", lambda: len(backups_in(backups)) == 2)
    member.kill()
    for name in backups_in(backups):
        stores.run(build.utl, "snapshot", "status", os.path.join(backups, name))


def test_failed_backups_are_reported_and_resume(scheduled, directory, seed):
    member, backups = scheduled
    history = History(member, seed)
    history.write(100)
    os.rename(backups, backups + "-gone")
    wait_until("the status reports the failure", lambda: "backup failed" in " ".join(history.client.status().errors))
    revision = history.client.put("meanwhile")
    os.rename(backups + "-gone", backups)
    wait_until("the status reports no error", lambda: not history.client.status().errors)
    older = backups_in(backups)
    wait_until("another backup is made", lambda: backups_in(backups)[-1:] > older[-1:])
    member.kill()
    paths = [os.path.join(backups, name) for name in backups_in(backups)]
    assert [status_of(path)["revision"] for path in paths][-1] == revision
    assert Client(stores.etcd_from(paths[-1], directory)).get("meanwhile")
