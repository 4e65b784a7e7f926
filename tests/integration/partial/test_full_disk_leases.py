"""A member that withholds its data because its disk is full renews no leases. Clients that know another keep theirs."""

import base64
import contextlib
import importlib.util
import pathlib
import signal
import subprocess
import time
from collections.abc import Callable, Iterator

import pytest

from harness import netns, program, support
from harness.support import wait_until
from partial import faults
from partial.clients import Clients, Recorded
from partial.members import Member

pytestmark = pytest.mark.hunt

TTL_S, PATRONI_TTL_S = 10, 30
POLL_S = 0.5


class Scene:
    """A secured cluster on small disks."""

    def __init__(self, clients: Clients, role: str) -> None:
        self.clients, self.members = clients, clients.members
        clients.ttl_s = TTL_S
        faults.FULL_DISK.prepare(self.members)
        self.victim = self.members.start().wait_ready().in_role(role)
        self.others = self.members.others(self.victim)
        self.healthy = self.others[0]

    def ctl(self, name: str, endpoints: list[Member], *words: str) -> tuple[subprocess.Popen[bytes], pathlib.Path]:
        """Starts quoralctl, and returns it with the file of its output."""
        path = self.members.directory / (name + ".out")
        with open(path, "wb") as output:
            return support.spawn(self.members.ctl_command(endpoints, *words), stdin=subprocess.DEVNULL,
                                 stdout=output), path

    def run_as(self, credentials: pathlib.Path, endpoints: list[Member], *words: str) -> subprocess.Popen[bytes]:
        return support.spawn([self.members.quoralctl, "--credentials=%s" % credentials,
                              "--endpoints=" + ",".join(member.public_url for member in endpoints), *words],
                             stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)

    def grant(self, ttl_s: int) -> str:
        return "%x" % self.members.insist(self.healthy, "lease", "grant", str(ttl_s))["ID"]

    def exists(self, lease: str) -> bool:
        return bool(self.members.insist(self.healthy, "lease", "timetolive", lease)["ttl"] >= 0)

    def leased_keys(self, member: Member) -> set[tuple[str, int]]:
        """Returns each such key with its create revision, which changes if its owner has lost it and put it again."""
        kvs = self.members.insist(member, "get", "--prefix", "/").get("kvs", [])
        return {(base64.b64decode(kv["key"]).decode(), kv["create_revision"]) for kv in kvs if kv.get("lease")}

    def wait_for_keys(self, count: int) -> set[tuple[str, int]]:
        wait_until("%d keys have a lease" % count, lambda: len(self.leased_keys(self.victim)) == count, interval=POLL_S)
        return self.leased_keys(self.victim)

    @contextlib.contextmanager
    def only_victim_accepts_clients(self) -> Iterator[None]:
        for other in self.others:
            other.node.run("iptables", "-w", "-A", netns.CHAIN, "-s", netns.HUB, "-p", "tcp", "-j", "REJECT",
                           "--reject-with", "tcp-reset")
        yield
        for other in self.others:
            other.node.heal()

    @contextlib.contextmanager
    def victim_withholds_data(self) -> Iterator[None]:
        def refuses_snapshot() -> bool:
            done = self.members.ctl(self.victim, "snapshot", "save", str(self.members.directory / "snapshot.db"))
            return "its disk is full" in done.stderr

        with faults.FULL_DISK.inject(self.clients, self.victim):
            wait_until("the victim withholds its data from all clients", refuses_snapshot, interval=POLL_S)
            yield

    def outlast(self, ttl_s: int) -> None:
        """Returns when every lease with this TTL has expired, unless it has been renewed since the call."""
        unrenewed = self.grant(ttl_s + 1)
        wait_until("a lease without renewals expires", lambda: not self.exists(unrenewed), support.PATIENCE_S + ttl_s,
                   POLL_S)


@pytest.mark.parametrize("role", ["follower", "leader"])
def test_clients_that_know_another_member_keep_their_leases(new_clients: Callable[[], Clients], role: str) -> None:
    scene = Scene(new_clients(), role)
    endpoints, ttl = [scene.victim, *scene.others], "--ttl=%d" % TTL_S
    lease = scene.grant(TTL_S)
    with scene.only_victim_accepts_clients():
        keeper, _ = scene.ctl("keep-alive", endpoints, "lease", "keep-alive", lease)
        holder, held = scene.ctl("holder", endpoints, "lock", ttl, "/lock")
        wait_until("quoralctl holds the lock", held.read_text)
        _, acquired = scene.ctl("waiter", endpoints[:2], "lock", ttl, "/lock")
        scene.run_as(scene.members.credentials, endpoints, "service", "run", "--name=web", "--addr=web:80", ttl, "--",
                     "sleep", "infinity")
        scene.clients.add_libraries(scene.victim)
        scene.wait_for_keys(5)
    scene.clients.add_streams(scene.victim)  # it needs all members while it starts
    scene.clients.wait_until_current(scene.healthy)
    keys = scene.wait_for_keys(6)
    with scene.victim_withholds_data():
        scene.outlast(TTL_S)
        assert scene.leased_keys(scene.healthy) == keys
        assert scene.exists(lease)
        assert (keeper.poll(), holder.poll()) == (None, None)
        holder.send_signal(signal.SIGINT)
        wait_until("the waiter gets the lock", acquired.read_text)


def test_patroni_keeps_its_leader_key(new_clients: Callable[[], Clients]) -> None:
    if not importlib.util.find_spec("patroni"):
        support.missing("patroni is not installed")
    scene = Scene(new_clients(), "follower")
    targets = ",".join(member.target for member in [scene.victim, *scene.others])
    _, renewer = (Recorded(kind, [], [program.python_program("etcd_writer"), kind, targets, scene.members.tls, kind])
                  for kind in ("Patroni", "Patroni-renewals"))
    keys = scene.wait_for_keys(3)  # both leader keys, and the member key of the first
    with scene.victim_withholds_data():
        since = time.monotonic()
        scene.outlast(PATRONI_TTL_S)
        assert scene.leased_keys(scene.healthy) == keys
        # Each one times out on the victim after a third of retry_timeout, and then succeeds on the next member.
        renewals = renewer.records("put", since)
        assert renewals
        assert all(renewal.revision and renewal.ended - renewal.began > 3 for renewal in renewals), renewals


def test_a_waiter_with_one_address_loses_its_lease_and_blocks_nobody(new_clients: Callable[[], Clients]) -> None:
    scene = Scene(new_clients(), "follower")
    lock = ["lock", "--ttl=%d" % TTL_S, "/lock"]
    holder, _ = scene.ctl("holder", [scene.healthy], *lock)
    scene.wait_for_keys(1)
    waiter, _ = scene.ctl("waiter", [scene.victim], *lock)
    scene.wait_for_keys(2)
    with scene.victim_withholds_data():
        holder.send_signal(signal.SIGINT)
        _, acquired = scene.ctl("third", [scene.healthy], *lock)
        wait_until("a third program gets the lock", acquired.read_text)
        assert waiter.wait(support.PATIENCE_S) != 0


def test_a_deleted_user_loses_its_lease(new_clients: Callable[[], Clients]) -> None:
    scene = Scene(new_clients(), "follower")
    credentials = scene.members.directory / "app.creds"
    assert scene.run_as(scene.members.credentials, [scene.healthy], "credentials", "create", "app",
                        "--readwrite=/app/", "--output=%s" % credentials).wait() == 0
    scene.run_as(credentials, [scene.victim], "lock", "--ttl=%d" % TTL_S, "/app/lock")
    scene.wait_for_keys(1)
    with scene.victim_withholds_data():
        scene.members.ctl(scene.healthy, "user", "delete", "app").check_returncode()
        wait_until("its key expires", lambda: not scene.leased_keys(scene.healthy), interval=POLL_S)
