"""What a restored or recovered cluster does for clients that kept running."""

import subprocess

import pytest

from backup import lock_clients
from backup.test_quorald_restore import run
from harness import native_client, resources, support
from harness.client import Ctl
from harness.cluster import BRISK
from harness.secret_cluster import SecretCluster, read_credentials
from harness.support import wait_until
from zeromq.subscribers import start_without_history


def test_a_restore_ends_locks_unless_it_keeps_the_revision(build, directory):
    """The guards are those of any etcd client: each compares only the create revision of its own key."""
    cluster = SecretCluster(build.server, directory, 1, BRISK, join=True).start()
    member, backup = cluster.members[0], directory + "/backup.db"
    root = Ctl(build.ctl, member, flags=["--credentials=" + cluster.credentials("root")])

    def queue():
        return root("get", "--prefix", "invoices/", "--keys-only", "--sort-by=CREATE").split()

    def admits(key):
        return root("txn", stdin='create("%s") > "0"\n\n\n\n' % key).startswith("SUCCESS")

    candidates = [support.spawn([*root.command, "lock", "invoices", "--ttl=600"], stdout=subprocess.DEVNULL)
                  for _ in range(2)]
    wait_until("both candidates are in the queue", lambda: len(queue()) == 2)
    first, second = queue()
    lease = root("lease", "grant", "600").split()[1]
    root("put", "session", "data", "--lease=" + lease)
    job = ("lock", "--cron", "--cron-window=1h", "report", "--", "echo", "ran")
    assert root(*job) == "ran\n"
    root("snapshot", "save", backup)
    for candidate in candidates:
        candidate.kill()

    def restore(*flags):
        cluster.stop()
        run(member, "reset")
        printed = run(member, "restore", backup, *flags)
        cluster.start()
        assert root("get", "session", "--print-value-only") == "data\n"
        return printed

    assert "(holders and waiters: 3)" in restore()
    assert not admits(first) and not admits(second)
    assert root("lease", "list").split("\n")[1:] == [lease, ""]
    root("lock", "invoices", "true")
    assert root(*job) == "ran\n"

    assert "holders" not in restore("--keep-revision")
    assert admits(first) and admits(second)
    assert root(*job) == ""


def test_welcome_names_a_new_history_from_the_first_moment_of_a_forced_recovery(build, directory):
    cluster = SecretCluster(build.server, directory, 3, BRISK, join=True).start()
    keys = {name: str(key).encode() for name, key in read_credentials(cluster.credentials("root")).items()}
    curve = (keys["curve_public_key"], keys["curve_secret_key"]), keys["curve_server_key"]

    def greeting(member):
        welcome = support.load_native().Welcome.FromString(native_client.Client(member.native, curve=curve).hello())
        return welcome.cluster_id, welcome.history_id, welcome.is_unavailable

    wait_until("every member knows the history", lambda: all(greeting(member)[1] for member in cluster.members))
    before, = {greeting(member)[:2] for member in cluster.members}
    survivor = cluster.leader()
    cluster.stop()
    assert greeting(survivor.start(wait=False)) == (*before, True)  # a restart is no change
    survivor.kill()
    survivor.extra.append("--force-new-cluster")
    first = greeting(survivor.start(wait=False))
    assert first[0] == before[0] and first[1] not in (0, before[1])
    cluster.administer("put", "key", "value")
    assert greeting(survivor) == (*first[:2], False)


def test_welcome_is_repeated_on_request_when_the_history_begins(new_cluster):
    member, last = start_without_history(new_cluster)
    native = support.load_native()
    plain, asking = (native_client.Client(member.native, heartbeat_ms=1000) for _ in range(2))
    welcome = asking.hello(body=native.Hello(awaits_history=True).SerializeToString())
    assert native.Welcome.FromString(welcome).history_id == 0
    plain.hello()
    last.start(wait=False)

    def repeated():
        assert plain.receive(0.01) is None
        return asking.receive(0.01)

    again = wait_until("WELCOME is repeated", repeated)
    assert again.command == native_client.WELCOME and native.Welcome.FromString(again.body).history_id != 0
    assert repeated() is None


@pytest.mark.hunt
def test_locks_survive_a_machine_that_has_missed_the_restore(build, quoral, new_cluster, directory):
    cluster = new_cluster(secret=True, join=True, timing=BRISK)
    first, second, stale = cluster.members
    root = Ctl(build.ctl, first, flags=["--credentials=" + cluster.credentials("root")])
    root("snapshot", "save", directory + "/backup.db")
    cluster.stop()
    run(first, "restore", directory + "/backup.db")
    run(second, "reset")
    first.start(wait=False)
    second.start()
    clients = [kind(build, quoral, second.native + "," + stale.native, cluster.credentials("root"))
               for kind in (lock_clients.C, lock_clients.Python)]
    locks = {client: client.lock(type(client).__name__) for client in clients}
    for client, lock in locks.items():
        resources.defer(client.close)
        wait_until("the lock is held", lambda: client.state(lock) == lock_clients.HELD)
    stale.start(wait=False).wait_for_log("cluster ID mismatch")
    first.kill()
    second.kill()
    assert all(client.acquire("other", 1)[0] for client in clients)  # they try every endpoint meanwhile
    first.start(wait=False)
    second.start()
    assert [client.guarded_write(lock)() for client, lock in locks.items()] == [True, True]
