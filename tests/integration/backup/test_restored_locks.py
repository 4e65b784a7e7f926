"""Locks, leases, registrations and shards of running clients, when the server ends none of them in a restore.

Also tests how a wait for a lock ends. Every TTL is longer than a test, so nothing here is the result of an expiry.
"""

import asyncio
import ctypes
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

from backup import lock_clients
from backup.lock_clients import HELD, LOST, TTL_S, WAITING
from backup.test_quorald_restore import run
from cli.processes import with_errors
from harness import resources, stores
from harness.client import Ctl
from harness.cluster import BRISK
from harness.support import wait_until
from services.world import World

INVALID_ARGUMENT, DEADLINE_EXCEEDED, PERMISSION_DENIED, UNAUTHENTICATED = 3, 4, 7, 16
LEASE_ALIVE, LEASE_LOST = 1, 3
KINDS = (lock_clients.C, lock_clients.Python)


class Site:
    """A secured cluster, and clients that may use the keys under /app/."""

    def __init__(self, build, quoral, cluster, directory):
        self.build, self.quoral, self.cluster, self.directory = build, quoral, cluster, directory
        self.member = cluster.members[0]
        self.world = World(build, cluster)
        self.credentials = cluster.create("app", "--readwrite=/app/")
        self.root = Ctl(build.ctl, self.member, flags=["--credentials=" + cluster.credentials("root")])

    def connect(self, kind):
        client = kind(self.build, self.quoral, self.member.native, self.credentials)
        resources.defer(client.close)
        return client

    def queue(self, name):
        return sorted(self.world.keys(name + "/"), key=lambda kv: kv.create_revision)

    def enqueue(self, client, name):
        length = len(self.queue(name))
        lock = client.lock(name)
        wait_until("the lock is requested", lambda: len(self.queue(name)) > length)
        return lock

    def save(self, way):
        if way == "recovery":
            self.member.terminate()
            shutil.copytree(self.member.data_dir, self.directory + "/old")
            self.member.start()
        else:
            self.root("snapshot", "save", self.directory + "/backup.db")

    def stop(self):
        self.cluster.disconnect()
        for member in self.cluster.members:
            member.kill()

    def restore(self, way):
        if way == "recovery":
            self.cluster.wipe(self.member)
            shutil.copytree(self.directory + "/old", self.member.data_dir)
            self.member.extra.append("--force-new-cluster")
        else:
            run(self.member, "restore", self.directory + "/backup.db", "--keep-revision")
        self.member.start()


@pytest.fixture
def site(build, quoral, new_cluster, directory):
    return Site(build, quoral, new_cluster(size=1, secret=True, join=True, timing=BRISK), directory)


class Contest:
    """Three clients of one kind. The first holds a lock in the backup, and the second holds it afterwards."""

    def __init__(self, site, kind):
        self.site, self.name = site, "/app/" + kind.__name__
        self.clients = [site.connect(kind) for _ in range(3)]
        self.locks = [site.enqueue(client, self.name) for client in self.clients]
        self.saved_lease, self.saved_state = self.clients[0].lease()

    def states(self):
        return [client.state(lock) for client, lock in zip(self.clients, self.locks)]

    def hand_over(self):
        """The first holder does not notice that it has lost the lock, as if it were suspended."""
        self.site.root("del", self.site.queue(self.name)[0].key.decode())
        wait_until("the second client takes over", lambda: self.states() == [HELD, HELD, WAITING])
        self.later_state = self.clients[0].lease()[1]
        self.writes = [client.guarded_write(lock) for client, lock in zip(self.clients[:2], self.locks)]

    def check_restored(self):
        wait_until("the waiter holds the lock", lambda: self.states() == [LOST, LOST, HELD])
        assert len(self.site.queue(self.name)) == 1
        assert [client.guarded_write(lock)() for client, lock in zip(self.clients, self.locks)] == [False, False, True]
        wait_until("the leases are renewed",
                   lambda: (self.saved_state(), self.later_state()) == (LEASE_ALIVE, LEASE_LOST))


def check_no_earlier_holder_can_write(site, way, restore):
    contests = [Contest(site, kind) for kind in KINDS]
    site.save(way)
    for contest in contests:
        contest.hand_over()
    site.stop()
    wait_until("the clients notice", lambda: not any(c.is_connected() for each in contests for c in each.clients))
    with ThreadPoolExecutor(4) as threads:
        queued = [threads.submit(write) for contest in contests for write in contest.writes]
        restore()
        assert [write.result() for write in queued] == [False] * 4
    for contest in contests:
        contest.check_restored()


@pytest.mark.parametrize("way", ["keep-revision", pytest.param("recovery", marks=pytest.mark.hunt)])
def test_no_earlier_holder_can_write_after_a_restore(site, way):
    check_no_earlier_holder_can_write(site, way, lambda: site.restore(way))


@pytest.mark.hunt
def test_no_earlier_holder_can_write_if_the_cluster_id_stays(build, quoral, new_cluster, directory):
    cluster = new_cluster(secret=True, timing=BRISK)

    def restore():
        for member in cluster.members:
            cluster.wipe(member)
            stores.run(build.utl, "snapshot", "restore", directory + "/backup.db", "--data-dir=" + member.data_dir,
                       "--name=" + member.label, "--initial-cluster=" + cluster.founders,
                       "--initial-advertise-peer-urls=" + member.peer_url)
        cluster.start()

    check_no_earlier_holder_can_write(Site(build, quoral, cluster, directory), "snapshot", restore)


@pytest.mark.hunt
def test_a_waiter_outlives_the_empty_cluster_before_a_restore(site):
    holders = [site.connect(kind) for kind in KINDS]
    locks = [site.enqueue(holder, "/app/%d" % i) for i, holder in enumerate(holders)]
    site.save("keep-revision")
    site.stop()
    site.cluster.wipe(site.member)
    site.member.start()
    wait_until("the locks are lost", lambda: all(holder.state(lock) == LOST for holder, lock in zip(holders, locks)))
    for i, holder in enumerate(holders):
        code, text = holder.acquire("/app/other%d" % i, 2)
        assert code == DEADLINE_EXCEEDED, text
    with ThreadPoolExecutor(2) as threads:
        waits = [threads.submit(holder.acquire, "/app/%d" % i, 120) for i, holder in enumerate(holders)]
        site.stop()
        site.restore("keep-revision")
        assert [wait.result()[0] for wait in waits] == [0, 0]
    site.root("credentials", "revoke", "app")
    assert [holder.acquire("/app/revoked", None)[0] for holder in holders] == [UNAUTHENTICATED] * 2


@pytest.mark.hunt
def test_instances_and_shards_start_again_with_new_leases(site, directory):
    python = site.quoral.Client(site.member.native, credentials=site.cluster.credentials("root"))
    resources.defer(python.close)
    python.service("work", "p:1", instance="python", ttl=TTL_S)
    runner = site.world.service(
        "run", "--name=work", "--addr=c:1", "--instance=c", "--ttl=%d" % TTL_S, "--shards=2", "--", "sh", "-c",
        'while :; do echo owns $(cat "$QUORAL_SHARDS"); sleep 0.1; done', TMPDIR=directory)

    def leases():
        found = [kv.lease for prefix in ("/services/", "/shards/") for kv in site.world.keys(prefix) if kv.lease]
        return set(found) if len(found) == 5 else None  # two instances, and one member with two shards

    old = wait_until("all keys exist", leases)
    site.save("keep-revision")
    site.stop()
    site.restore("keep-revision")
    wait_until("all keys have new leases", lambda: not (leases() or old) & old)
    tokens = {kv.key[-1:].decode(): kv.create_revision for kv in site.world.keys("/shards/work/")}
    runner.expect(r"^owns 0 %(0)d 1 %(1)d$" % tokens)
    for lease in old:
        site.world.wait_for_revocation(lease)


def test_instances_stay_listed_while_they_replace_their_leases(site):
    python = site.quoral.Client(site.member.native, credentials=site.cluster.credentials("root"))
    resources.defer(python.close)
    python.service("work", "p:1", instance="python", ttl=TTL_S)
    site.world.service("run", "--name=work", "--addr=c:1", "--instance=c", "--ttl=%d" % TTL_S, "--", "sleep", "1d")
    wait_until("both are registered", lambda: site.world.names("/services/work/") == {"c", "python"})
    before = site.world.keys("/services/")
    site.save("keep-revision")
    site.stop()
    site.restore("keep-revision")
    for kv in before:
        site.world.wait_for_revocation(kv.lease)
    assert [kv.create_revision for kv in site.world.keys("/services/")] == [kv.create_revision for kv in before]


def test_a_discovery_announces_no_revision_of_the_old_history(site):
    """The user in the backup may not read the instances, so the discovery cannot reload."""
    site.root("role", "grant-permission", "app", "readwrite", "/subscribers/work/", "--prefix")
    site.save("keep-revision")
    site.root("role", "grant-permission", "app", "read", "/services/work/", "--prefix")
    site.root("put", "lost", "write")
    client = site.connect(lock_clients.C)
    discovery = client.new("discovery", "new", client.client, b"work", None)
    revision = wait_until("it has loaded", lambda: client.call("discovery_revision", ctypes.c_int64, discovery))
    client.call("discovery_announce", None, discovery, ctypes.c_int64(revision))

    def announced():
        return int(wait_until("it is announced", lambda: site.world.keys("/subscribers/work/"))[0].value)

    assert announced() == revision
    site.stop()
    site.restore("keep-revision")
    assert announced() == 0


@pytest.mark.parametrize("command, message", [
    ("-- sh -c", "^Warning: a restore has given the lock to an earlier holder"),
    pytest.param("", "^Error: session expired", marks=pytest.mark.hunt)], ids=["command", "no_command"])
def test_quoralctl_notices_that_a_restore_has_brought_back_an_earlier_holder(build, site, command, message):
    ctl = [*Ctl(build.ctl, site.member).command, "--credentials=" + site.credentials]
    lease = site.root("lease", "grant", str(TTL_S)).split()[1]
    site.root("put", "/app/lock/" + lease, "", "--lease=" + lease)
    script = ["echo /app/lock/held; exec sleep infinity"] if command else []
    holder = with_errors(*ctl, "lock", "/app/lock", "--ttl=%d" % TTL_S, *command.split(), *script)
    wait_until("it waits", lambda: len(site.queue("/app/lock")) == 2)
    site.save("keep-revision")
    site.root("lease", "revoke", lease)
    holder.expect("^/app/lock/")
    site.stop()
    site.restore("keep-revision")
    holder.expect(message)
    assert holder.wait() != 0
    assert len(site.queue("/app/lock")) == 1


@pytest.mark.hunt
def test_an_election_observer_outlives_the_empty_cluster_before_a_restore(build, site):
    site.root("put", "/app/leader/1", "before")
    site.save("keep-revision")
    observer = with_errors(*Ctl(build.ctl, site.member).command, "--credentials=" + site.credentials, "elect", "-l",
                           "/app/leader")
    observer.expect("^before$")
    site.stop()
    site.cluster.wipe(site.member)
    site.member.start()
    observer.expect("^Warning: .*unknown or revoked")
    site.stop()
    site.restore("keep-revision")
    site.root("put", "/app/leader/1", "after")
    observer.expect("^after$")
    site.root("credentials", "revoke", "app")
    assert observer.wait() != 0


def test_a_wait_for_a_lock_ends_with_a_refusal_or_a_timeout(site, quoral):
    holder = site.connect(lock_clients.Python)
    site.enqueue(holder, "/app/taken")
    for client in map(site.connect, KINDS):
        code, text = client.acquire("forbidden", None)
        assert code == PERMISSION_DENIED and "lock forbidden is refused: etcdserver: permission denied" in text
        for size in (1600000, 2200000):  # above the limits of requests and of messages
            code, text = client.acquire("/app/large", None, bytes(size))
            assert code == INVALID_ARGUMENT and "large" in text
        code, text = client.acquire("/app/taken", 0.2)
        assert code == DEADLINE_EXCEEDED and "waiting for lock /app/taken" in text
        assert client.acquire("/app/" + type(client).__name__, None)[0] == 0

    async def error_of(name, **options):
        async with quoral.aio.Client(site.member.native, credentials=site.credentials) as client:
            with pytest.raises(quoral.Error) as raised:
                async with client.lock(name, **options):
                    pass
        return raised.value.code

    assert holder.acquire("/app/free", 0)[0] == INVALID_ARGUMENT
    assert asyncio.run(error_of("forbidden")) == PERMISSION_DENIED
    assert asyncio.run(error_of("/app/taken", timeout=0.2)) == DEADLINE_EXCEEDED
