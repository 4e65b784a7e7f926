"""Neither history nor wrong clocks stop a cluster that nobody looks after."""

import json
import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Callable

import grpc
import pytest

from harness import disks
from harness.client import Client, Ctl, rpc
from harness.cluster import CALM, Cluster
from harness.support import PATIENCE_S, Server, wait_until
from services.world import LONG_TTL_S, POLL_S, World

QUOTA = "--quota-backend-bytes=8MiB"
YEAR_S = 365 * 86400
NewCluster = Callable[..., Cluster]


def compacted(client: Client) -> int:
    return client.call("Maintenance/HashKV", rpc.HashKVRequest()).compact_revision


def all_report(ctl: Ctl, text: str) -> bool:
    members = json.loads(ctl("endpoint", "overview", "-w", "json"))["members"]
    return all(any(text in problem["what"] for problem in member.get("problems", [])) for member in members)


def test_every_member_warns_before_history_fills_the_store(build, new_cluster: NewCluster) -> None:
    cluster = new_cluster(QUOTA, timing=CALM)
    client = Client(cluster.leader())
    for _ in range(70):
        client.put("status", os.urandom(100000))
    for member in cluster.members:
        member.wait_for_log("history is filling the store")
    wait_until("all report it", lambda: all_report(Ctl(build.ctl, cluster.members[0]), "history is filling"))
    assert compacted(client) <= 0


def test_a_packaged_cluster_compacts_under_fast_writers_but_not_for_live_data(build, new_cluster: NewCluster) -> None:
    os.environ["QUORAL_PACKAGED"] = "true"
    cluster = new_cluster(QUOTA, timing=CALM, join=True)
    client = Client(cluster.leader())

    def rewrite(member: Server) -> None:
        writer, value = Client(member), os.urandom(1000000)
        for _ in range(20):
            writer.put(member.label, value)

    with ThreadPoolExecutor() as pool:
        list(pool.map(rewrite, cluster.members))
    wait_until("the store is below its quota", lambda: client.status().dbSizeInUse < 0.9 * (8 << 20))
    assert not client.status().errors

    for i in range(6):
        try:
            client.put("live%d" % i, os.urandom(1000000))
        except grpc.RpcError as error:
            assert "database space exceeded" in error.details()
    wait_until("the alarm is raised", lambda: any("NOSPACE" in error for error in client.status().errors))
    wait_until("all report it", lambda: all_report(Ctl(build.ctl, cluster.members[0]), "live data is filling"))


def test_a_follower_with_less_space_than_its_leader_compacts(new_cluster: NewCluster) -> None:
    cluster = new_cluster("--compact-when-full", timing=CALM, secret=True, start=False)
    leader, follower = cluster.members[:2]
    follower.extra.append(QUOTA)
    cluster.start().lead(leader)
    for _ in range(10):
        cluster.call(leader, "KV/Put", rpc.PutRequest(key=b"status", value=os.urandom(1000000)))
    wait_until("the store is below its quota", lambda: cluster.status(follower).dbSizeInUse < 0.9 * (8 << 20))
    assert not cluster.status(follower).errors


@pytest.mark.hunt
@pytest.mark.isolated
def test_history_does_not_fill_a_disk_that_is_smaller_than_the_quota(build, directory: str) -> None:
    mount_point = disks.tmpfs(directory, 600 * disks.MIB)
    client = Client(disks.server_on(mount_point, directory, build.server, ["--compact-when-full"]).start())
    value = os.urandom(300000)
    for _ in range(4000):
        client.put("status", value)
    assert compacted(client) > 0


@pytest.mark.isolated
@pytest.mark.parametrize("is_leader", [pytest.param(True, marks=pytest.mark.hunt), False])
def test_fast_writers_wait_for_a_member_with_a_small_disk(
        new_cluster: NewCluster, directory: str, is_leader: bool) -> None:
    """These writes use up the space that a compaction leaves before the next flush, which comes once a second."""
    cluster = new_cluster("--compact-when-full", secret=True, join=True, start=False)
    small = cluster.members[0]
    small.data_dir = os.path.join(disks.tmpfs(directory, 256 * disks.MIB), small.label)
    leader = small if is_leader else cluster.members[1]
    cluster.start().lead(leader)

    def rewrite(key: bytes) -> None:
        request = rpc.PutRequest(key=key, value=os.urandom(1000000))
        for _ in range(100):
            cluster.call(leader, "KV/Put", request)

    with ThreadPoolExecutor() as pool:
        list(pool.map(rewrite, [b"a", b"b", b"c", b"d"]))
    revision = cluster.status(leader).header.revision
    wait_until("the small member has every write", lambda: cluster.status(small).header.revision == revision)


@pytest.mark.isolated
def test_the_log_does_not_fill_a_small_disk_but_live_data_does(build, directory: str) -> None:
    """Only the store compresses values, so it stays too small for a compaction, which would release the log."""
    mount_point = disks.tmpfs(directory, 200 * disks.MIB)
    client = Client(disks.server_on(mount_point, directory, build.server, ["--compact-when-full"]).start())
    for _ in range(4000):
        client.put("status", bytes(60000))
    with pytest.raises(grpc.RpcError, match="database space exceeded"):
        for i in range(200):
            client.put("live%d" % i, os.urandom(1000000))
    wait_until("the alarm gives the reason", lambda: any("a disk was full" in e for e in client.status().errors))


class Clock:
    """The wall clock of the members that start after this object is created."""

    def __init__(self, build, directory: Path) -> None:
        self.link = directory / "shift"
        os.environ.update(LD_PRELOAD=build.test_program("libpast_clock.so"), CLOCK_SHIFT=str(self.link))
        self.shift(0)

    def shift(self, seconds: int) -> None:
        new = self.link.with_suffix(".new")
        new.symlink_to(str(seconds))
        new.replace(self.link)


def logged_times(ctl: Ctl, *flags: str) -> list[float]:
    """Returns how many seconds each change of the key k is ahead of the true time."""
    lines = ctl("log", "k", "-w", "json", *flags).splitlines()
    return [json.loads(line)["time_ms"] / 1000 - time.time() for line in lines]


def put_until(client: Client, ctl: Ctl, shift_s: int) -> int:
    """The leader learns of a step with the followers' next acknowledgements. Returns the last revision."""
    def is_shifted() -> bool:
        client.put("k")
        return abs(logged_times(ctl)[-1] - shift_s) < 3600

    wait_until("writes follow the clocks", is_shifted)
    return client.status().header.revision


@pytest.mark.parametrize("restarts", [False, True])
def test_timestamps_and_compaction_recover_from_clocks_that_were_ahead(
        build, new_cluster: NewCluster, tmp_path: Path, restarts: bool) -> None:
    clock = Clock(build, tmp_path)
    cluster = new_cluster("--auto-compaction-retention=1h", timing=CALM)
    for member in cluster.members:
        member.wait_for_log("feature level has risen")  # earlier revisions have no time
    client, ctl = Client(cluster.leader()), Ctl(build.ctl, cluster.members[0])
    client.put("k")
    clock.shift(YEAR_S)
    put_until(client, ctl, YEAR_S)
    clock.shift(0)
    wait_until("all name the clock", lambda: all_report(ctl, "ahead of this member's clock"))
    if restarts:
        for member in cluster.members:
            member.terminate()
        client = Client(cluster.start().leader())
    last = put_until(client, ctl, 0)
    for member in cluster.members:
        member.wait_for_log("clocks were set back")
    wait_until("the problem is gone", lambda: "clock" not in ctl("endpoint", "overview"))
    assert compacted(client) <= 0

    for member in cluster.members:
        member.terminate()
    clock.shift(3 * 3600)
    client = Client(cluster.start().leader())
    wait_until("the writes from the future are compacted", lambda: compacted(client) == last)


def test_applied_by_succeeds_after_a_compaction_under_clocks_that_were_ahead(
        build, new_cluster: NewCluster, tmp_path: Path) -> None:
    clock = Clock(build, tmp_path)
    cluster = new_cluster(secret=True, join=True, timing=CALM)
    ctl = Ctl(build.ctl, *cluster.members, flags=["--credentials=" + cluster.credentials("root")])

    def is_ahead() -> bool:
        ctl("put", "k", "v")
        return logged_times(ctl)[-1] > 3600

    clock.shift(86400)
    wait_until("writes follow the clocks", is_ahead)
    ctl("compaction", str(json.loads(ctl("put", "k", "v", "-w=json"))["header"]["revision"]))
    clock.shift(0)
    wait_until("writes follow the corrected clocks", lambda: not is_ahead())

    world = World(build, cluster)
    revision = json.loads(ctl("put", "k", "v", "-w=json"))["header"]["revision"]
    world.service("run", "--name=work", "--addr=s:1", "--ttl=%d" % LONG_TTL_S, "--follow=k", "--suspect-for=1s", "--",
                  "sh", "-c", 'echo %d > "$QUORAL_APPLIED"; exec sleep 600' % revision)
    wait_until("the instance has registered", lambda: world.keys("/services/work/"), interval=POLL_S)
    assert "applied by 1 of 1" in ctl("service", "applied", "work", "--rev=%d" % revision, "--timeout=%ds" % PATIENCE_S)
