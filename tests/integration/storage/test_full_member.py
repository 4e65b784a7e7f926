"""A full disk is one member's problem while a majority of the voters is running and has space. Needs root."""

import itertools
import os
import re
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Optional

import grpc
import pytest

from harness import disks, support
from harness.client import Client, Ctl, rpc
from harness.cluster import Cluster
from harness.disks import MIB
from harness.support import Server, wait_until

pytestmark = pytest.mark.isolated

NO_SPACE = "etcdserver: mvcc: database space exceeded"
DISK_BYTES = 400 * MIB
RESERVE = DISK_BYTES // 4
SNAPSHOT = "installs a snapshot"


class Scene:
    """Three members on small disks, of which `b` leads."""

    def __init__(self, cluster: Cluster, directory: str, is_shared: bool = False) -> None:
        self.cluster = cluster
        self.a, self.b, self.c = cluster.members
        for member in cluster.members:
            if member is self.a or not is_shared:
                os.mkdir(os.path.join(directory, member.label))
                mount_point = disks.tmpfs(os.path.join(directory, member.label), DISK_BYTES)
            member.data_dir = os.path.join(mount_point, member.label)
        cluster.start().lead(self.b)
        self.put(self.b, "first")
        self.put(self.b, "second")  # the WAL records a commit only with the next entry
        self.wait_until_current(self.a)
        self.wait_until_current(self.c)

    def put(self, member: Server, key: str, size: int = 1) -> None:
        self.cluster.call(member, "KV/Put", rpc.PutRequest(key=key.encode(), value=os.urandom(size)))

    def put_error(self, member: Server, key: str = "probe", size: int = 1) -> Optional[str]:
        try:
            self.put(member, key, size)
            return None
        except grpc.RpcError as error:
            return str(error.details())

    def write(self, member: Server, count: int) -> None:
        for i in range(count):
            self.put(member, "data/%d" % i, MIB)

    def write_as_snapshot(self, member: Server, count: int) -> None:
        """Gives the member data without a WAL, whose space it could free."""
        member.terminate()
        self.write(self.b, count)
        member.start()
        member.wait_for_log(SNAPSHOT)
        self.wait_until_current(member)

    def write_until_refused(self, member: Server) -> None:
        errors = (self.put_error(member, "data/%d" % i, MIB) for i in range(DISK_BYTES // MIB))
        assert next(filter(None, errors)) == NO_SPACE

    def delete_and_compact(self, member: Server) -> None:
        self.cluster.call(member, "KV/DeleteRange", rpc.DeleteRangeRequest(key=b"data/", range_end=b"data0"))
        self.cluster.call(member, "KV/Compact", rpc.CompactionRequest(revision=self.revision(member)))

    def revision(self, member: Server) -> int:
        return int(self.cluster.status(member).header.revision)

    def wait_until_current(self, member: Server) -> None:
        revision = self.revision(self.cluster.leader())
        wait_until("%s catches up" % member.label, lambda: self.revision(member) >= revision)

    def wait_for_alarm(self, member: Server) -> None:
        wait_until("the alarm is raised", lambda: any("NOSPACE" in e for e in self.cluster.status(member).errors))
        assert self.put_error(member) == NO_SPACE

    def ctl(self, *members: Server) -> Ctl:
        return Ctl(os.path.join(self.cluster.programs, "quoralctl"), *members,
                   flags=["--credentials=" + self.cluster.credentials("root")])

    def advice(self) -> str:
        return str(self.ctl(self.b).run("endpoint", "overview").stdout)

    def needed_mib(self) -> int:
        found = re.search(r"because its disk is full. Free (\d+) MiB", self.advice())
        return int(found[1]) if found else 0

    def wait_until_writable(self, member: Server) -> None:
        wait_until("writes are accepted", lambda: self.put_error(member) is None, interval=0.1)


NewScene = Callable[..., Scene]


@pytest.fixture
def new_scene(new_cluster: Callable[..., Cluster], directory: str) -> NewScene:
    def new(*flags: str, secret: bool = True, is_shared: bool = False) -> Scene:
        return Scene(new_cluster(*flags, secret=secret, join=True, start=False), directory, is_shared)

    return new


def fill(member: Server, leave: int) -> str:
    return str(disks.add_ballast(os.path.dirname(member.data_dir), leave))


def pause(member: Server, leave: int) -> str:
    ballast = fill(member, leave)
    member.wait_for_log("paused replication")
    return ballast


def test_a_full_leader_hands_over_keeps_its_reserve_and_catches_up_from_a_snapshot(new_scene: NewScene) -> None:
    scene = new_scene("--compact-when-full", "--snapshot-catchup-entries=5")
    full = scene.b
    ballast = pause(full, RESERVE)
    wait_until("another member leads", lambda: scene.cluster.leader() is not full)
    scene.cluster.lead(scene.a)
    scene.write(scene.a, 20)
    assert disks.free_bytes(full.data_dir) > RESERVE - MIB
    assert not scene.a.log_entries("an alarm has been raised")
    scene.cluster.lead(scene.c)  # it has kept no log for the full member
    os.unlink(ballast)
    scene.wait_until_current(full)
    full.wait_for_log(SNAPSHOT)
    scene.wait_until_writable(full)


@pytest.mark.hunt
def test_retained_history_is_compacted_for_a_majority_of_the_disks_but_not_for_one(new_scene: NewScene) -> None:
    scene = new_scene("--compact-when-full", "--auto-compaction-retention=24h")
    oldest = rpc.RangeRequest(key=b"first", revision=2)
    for member in scene.b, scene.c:
        disks.run("mount", "-o", "remount,size=%d" % (3 * DISK_BYTES), os.path.dirname(member.data_dir))
    for _ in range(100):  # the store must be as large as the reserve
        scene.put(scene.b, "status", MIB)
    ballasts: list[str] = []

    def fill_until(what: str, condition: Callable[[], object], leave: int, *members: Server) -> None:
        """A member frees space by deleting its log, so the disks are filled repeatedly."""
        def holds() -> object:
            for member in members:
                ballasts.append(disks.add_ballast(os.path.dirname(member.data_dir), leave, str(len(ballasts))))
            return condition()

        wait_until(what, holds, interval=0.5)

    fill_until("the member warns", lambda: "this member will pause" in scene.advice(), RESERVE * 3 // 2, scene.a)
    fill_until("the member pauses", lambda: scene.a.log_entries("paused replication"), RESERVE, scene.a)
    assert scene.cluster.call(scene.b, "KV/Range", oldest)
    while ballasts:
        os.unlink(ballasts.pop())
    scene.wait_until_writable(scene.a)
    fill_until("the member compacts", lambda: scene.a.log_entries("compacting the oldest history"),
               RESERVE * 3 // 2, scene.a, scene.c)


def test_the_handover_of_a_full_leader_fails_no_forwarded_write(new_scene: NewScene) -> None:
    scene = new_scene()
    done = threading.Event()

    def write(member: Server) -> None:
        while not done.wait(0.005):
            scene.put(member, "key")

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, member) for member in (scene.a, scene.c)]
        try:
            pause(scene.b, RESERVE)
        finally:
            done.set()
    assert [writer.exception() for writer in writers] == [None, None]


def test_a_pause_of_all_members_raises_no_alarm_for_a_full_one(new_scene: NewScene) -> None:
    scene = new_scene()
    pause(scene.a, RESERVE)
    for member in (scene.b, scene.a, scene.c):
        member.process.send_signal(signal.SIGSTOP)
    time.sleep(4.5)  # the fault: more than two election timeouts
    for member in (scene.a, scene.b):
        member.process.send_signal(signal.SIGCONT)
    scene.cluster.call(scene.b, "KV/Range", rpc.RangeRequest(key=b"first"))  # the full member answers first
    scene.c.process.send_signal(signal.SIGCONT)
    scene.write(scene.b, 3)
    assert not scene.a.log_entries("resumed replication")
    assert not scene.b.log_entries("an alarm has been raised")


def test_a_full_member_restarts_and_reports_itself(new_scene: NewScene, build) -> None:
    scene = new_scene(secret=False)
    full = scene.a
    ballast = pause(full, MIB)
    scene.write(scene.b, 2)
    full.terminate()
    scene.put(scene.b, "while it is stopped")
    full.start()
    wait_until("the overview names it", lambda: "m0: it is behind, because its disk is full"
               in Ctl(build.ctl, scene.b).run("endpoint", "overview").stdout)
    assert (full.metric("quoral_disk_full"), full.metric("quoral_disk_available_bytes")) == (1, 0)
    assert scene.b.metric("quoral_disk_available_bytes") > 0
    assert Ctl(build.ctl, *scene.cluster.members)("put", "key", "value") == "OK\n"
    os.unlink(ballast)
    scene.wait_until_current(full)


def test_a_leader_starts_although_its_only_follower_has_no_space_for_the_log(new_scene: NewScene) -> None:
    scene = new_scene()
    scene.a.terminate()
    scene.write(scene.b, 50)
    scene.c.kill()
    scene.b.kill()
    ballast = fill(scene.a, 2 * MIB)
    scene.a.start(wait=False)
    scene.b.start()
    assert scene.put_error(scene.b)
    os.unlink(ballast)
    scene.wait_until_writable(scene.b)


@pytest.mark.parametrize("leave", [0, pytest.param(RESERVE, marks=pytest.mark.hunt)])
def test_a_full_member_elects_a_leader_and_commits_deletes_while_another_is_down(
        new_scene: NewScene, leave: int) -> None:
    scene = new_scene("--compact-when-full")
    ballast = pause(scene.a, leave)
    scene.write(scene.c, 3)
    scene.b.kill()
    scene.wait_for_alarm(scene.c)
    scene.delete_and_compact(scene.c)
    scene.b.start()
    scene.wait_until_writable(scene.c)
    os.unlink(ballast)
    scene.wait_until_current(scene.a)


@pytest.mark.hunt
def test_the_alarm_of_a_stopped_member_clears_when_a_majority_has_space(new_scene: NewScene) -> None:
    scene = new_scene()
    scene.c.terminate()
    fill(scene.a, RESERVE - MIB)
    scene.wait_for_alarm(scene.b)
    scene.a.terminate()
    scene.c.start()
    scene.wait_until_writable(scene.b)


@pytest.mark.parametrize("gap", [pytest.param(10 * MIB, marks=pytest.mark.hunt), 120 * MIB])
def test_deleting_and_compacting_frees_disks_that_have_filled_in_turn(new_scene: NewScene, gap: int) -> None:
    scene = new_scene()
    fill(scene.a, RESERVE + 100 * MIB)
    fill(scene.c, RESERVE + 100 * MIB + gap)
    scene.write_until_refused(scene.b)
    scene.a.wait_for_log("paused replication")
    scene.delete_and_compact(scene.b)
    for member in (scene.b, scene.c, scene.a):
        scene.wait_until_writable(member)


def test_a_compaction_frees_a_member_that_could_only_log_it(new_scene: NewScene) -> None:
    scene = new_scene("--snapshot-catchup-entries=5")
    scene.write_as_snapshot(scene.a, 78)  # too little to resume, unless it also shortens its WAL
    pause(scene.a, RESERVE - 36 * MIB)
    time.sleep(4.5)  # the fault: a pause of more than two election timeouts, after which it finishes no writes
    scene.write(scene.b, 24)  # this fits into its WAL, but not into its store as well
    scene.c.kill()
    scene.wait_for_alarm(scene.b)
    assert disks.free_bytes(scene.a.data_dir) < RESERVE // 2
    scene.delete_and_compact(scene.b)
    scene.wait_until_current(scene.a)
    scene.wait_until_writable(scene.a)


def test_a_member_finishes_logging_although_its_wal_allocates_segments_early(new_scene: NewScene) -> None:
    scene = new_scene()
    ballast = pause(scene.a, RESERVE)
    scene.write(scene.b, 72)  # its current WAL segment and four more hold 75 of these values
    scene.c.kill()
    scene.wait_for_alarm(scene.b)
    assert disks.free_bytes(scene.a.data_dir) >= RESERVE // 4
    scene.delete_and_compact(scene.b)
    os.unlink(ballast)
    scene.wait_until_writable(scene.a)


@pytest.mark.hunt
def test_a_member_that_raises_the_alarm_right_after_pausing_keeps_its_reserve(new_scene: NewScene) -> None:
    # A member tries to finish its own writes for two election timeouts, and its alarm is such a write.
    scene = new_scene("--snapshot-catchup-entries=5", "--election-timeout=15000")
    scene.write_as_snapshot(scene.a, 90)
    pause(scene.a, RESERVE - 13 * MIB)
    scene.write(scene.b, 40)
    names = map(str, itertools.count())

    def count_alarms() -> int:
        disks.add_ballast(os.path.dirname(scene.c.data_dir), RESERVE // 2, next(names))  # also what its WAL has freed
        return sum("NOSPACE" in error for error in scene.cluster.status(scene.b).errors)

    wait_until("both have raised the alarm", lambda: count_alarms() == 2, interval=0.2)
    time.sleep(5)  # the operator's reaction time
    scene.delete_and_compact(scene.b)
    scene.wait_until_current(scene.a)


def test_deleting_and_compacting_frees_a_shared_disk(new_scene: NewScene) -> None:
    scene = new_scene(is_shared=True)
    scene.write_until_refused(scene.b)
    scene.delete_and_compact(scene.b)
    for member in scene.cluster.members:
        scene.wait_until_writable(member)


@pytest.mark.hunt
def test_all_members_serve_reads_when_another_program_fills_a_shared_disk(new_scene: NewScene) -> None:
    scene = new_scene(is_shared=True)
    ballast = fill(scene.a, 0)
    for member in scene.cluster.members:
        scene.wait_for_alarm(member)
        scene.cluster.call(member, "KV/Range", rpc.RangeRequest(key=b"first"))
    os.unlink(ballast)
    scene.wait_until_writable(scene.a)


def test_a_frozen_member_gives_no_client_old_data(new_cluster, directory: str, quoral) -> None:
    support.need_programs("dig")
    cluster = new_cluster(secret=True, join=True, start=False)
    port = support.free_ports(1)[0]
    cluster.members[0].extra += ["--listen-dns=127.0.0.1:%d" % port, "--dns-without-login"]
    scene = Scene(cluster, directory)
    frozen, snapshot = scene.a, os.path.join(directory, "snapshot.db")

    def dig() -> str:
        return subprocess.run(["dig", "@127.0.0.1", "-p", str(port), "web.service.quoral"], capture_output=True,
                              text=True, check=False).stdout

    cluster.administer("put", "/services/web/a", '{"address":"http://127.0.0.51:80"}')
    wait_until("DNS lists the instance", lambda: "127.0.0.51" in dig())
    pause(frozen, RESERVE)
    scene.ctl(scene.b)("del", "/services/web/a")
    assert "its disk is full: use another member" in scene.ctl(frozen).run("snapshot", "save", snapshot).stderr
    assert not os.path.exists(snapshot)
    wait_until("DNS fails", lambda: "SERVFAIL" in dig())
    for _ in range(5):  # clients start at a random member
        assert "DELETE" in scene.ctl(frozen, scene.b)("log", "--prefix", "/services/")
    with quoral.Client([frozen.native, scene.b.native], credentials=cluster.credentials("root")) as client:
        assert client.get("/services/web/a", serializable=True, timeout=support.PATIENCE_S) is None

    scene.b.kill()
    scene.c.kill()
    wait_until("the last copy can be saved", lambda: not scene.ctl(frozen).run("snapshot", "save", snapshot).returncode)


@pytest.mark.hunt
def test_a_client_that_waits_for_a_lock_leaves_a_frozen_member_and_keeps_its_position(new_scene: NewScene) -> None:
    scene = new_scene(secret=False)
    client = Client(scene.b)

    def lock(member: Server, lease: int) -> grpc.Future:
        request = b"\x0a\x01l\x10" + bytes([lease])  # the name "l", and the lease
        return scene.cluster.channels[member.target].unary("v3lockpb.Lock/Lock").future(request, support.PATIENCE_S)

    for lease in (1, 2):
        client.grant(600, ID=lease)
    lock(scene.b, 1).result()
    waiter = lock(scene.a, 2)
    wait_until("it is queued", lambda: Client(scene.a).range("l/2").count)
    position = client.range("l/2").kvs[0].create_revision
    pause(scene.a, RESERVE)
    client.delete("l/1")
    assert waiter.details() == "etcdserver: no leader"
    lock(scene.b, 2).result()
    assert client.range("l/2").kvs[0].create_revision == position


def test_no_membership_change_makes_writes_depend_on_a_frozen_member(new_scene: NewScene) -> None:
    scene = new_scene()
    pause(scene.a, RESERVE)
    ctl = scene.ctl(scene.b)
    learner, voter = ("--peer-urls=https://127.0.0.1:%d" % port for port in support.free_ports(2))
    wait_until("the members count as connected",
               lambda: not ctl.run("member", "add", "learner", "--learner", learner).returncode, interval=0.5)
    assert "unhealthy cluster" in ctl.run("member", "add", "voter", voter).stderr
    assert "unhealthy cluster" in ctl.run("member", "remove", "%x" % scene.cluster.id_of(scene.c)).stderr
    ctl("member", "remove", "%x" % scene.cluster.id_of(scene.a))
    scene.put(scene.b, "key")


def test_a_member_stays_full_until_it_has_the_space_that_the_overview_asks_for(new_scene: NewScene) -> None:
    scene = new_scene("--snapshot-catchup-entries=5")
    ballast = pause(scene.a, RESERVE)
    scene.write(scene.b, 80)
    scene.cluster.lead(scene.c)  # it has kept no log for the full member

    def free(mib: int) -> None:
        os.truncate(ballast, os.path.getsize(ballast) - mib * MIB)

    wait_until("it asks for the size of the store", lambda: 105 <= scene.needed_mib() < 120, interval=0.2)
    free(25)
    wait_until("it asks for less", lambda: 0 < scene.needed_mib() < 95, interval=0.2)
    for leader in (scene.b, scene.c) * 3:  # a new leader may hear the other voter first
        scene.cluster.lead(leader)
        scene.put(leader, "key")
    assert not scene.a.log_entries("resumed replication")
    assert "reset" not in scene.advice()
    free(wait_until("it asks again", scene.needed_mib) + 2)  # the leader measures its store only once a second
    scene.wait_until_writable(scene.a)


def test_the_advice_works_after_a_compaction_that_cannot_reach_the_full_member(new_scene: NewScene) -> None:
    scene = new_scene("--snapshot-catchup-entries=5")
    full = scene.a
    scene.write_as_snapshot(full, 90)
    pause(full, RESERVE - 10 * MIB)
    for _ in range(25):  # more than it can fetch with its reserve
        scene.put(scene.b, "data/1", MIB)
    scene.cluster.call(scene.b, "KV/DeleteRange", rpc.DeleteRangeRequest(key=b"data/1", range_end=b"data/6"))
    scene.cluster.call(scene.b, "KV/Compact", rpc.CompactionRequest(revision=scene.revision(scene.b)))
    wait_until("the overview advises a reset", lambda: "run `quorald reset`, delete" in scene.advice(), interval=0.2)
    wait_until("it stops advising a compaction", lambda: "m0: live data" not in scene.advice(), interval=0.2)
    full.terminate()
    printed = subprocess.check_output([full.binary, "reset", "--data-dir=" + full.data_dir], text=True)
    shutil.rmtree(re.findall(r"previous data to (\S+)\. Delete", printed)[0])
    full.start()
    scene.cluster.wait_for_voters("m0", "m1", "m2")
    scene.wait_until_writable(full)


def test_an_emptied_member_reports_that_the_snapshot_does_not_fit(new_scene: NewScene) -> None:
    scene = new_scene("--snapshot-catchup-entries=5")
    scene.cluster.wipe(scene.a)
    scene.write(scene.b, 80)
    ballast = fill(scene.a, RESERVE + 30 * MIB)
    scene.a.start(wait=False)
    scene.a.wait_for_log("not enough disk space")
    wait_until("the overview asks for space", scene.needed_mib, interval=0.2)
    scene.put(scene.b, "key")
    assert not scene.b.log_entries("an alarm has been raised")
    os.unlink(ballast)
    scene.a.wait_ready(support.PATIENCE_S)
    scene.cluster.disconnect()
    scene.cluster.wait_for_voters("m0", "m1", "m2")
