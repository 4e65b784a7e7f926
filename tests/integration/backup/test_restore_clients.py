"""What a restored or recovered cluster does for clients that kept running."""

import subprocess

from backup.test_quorald_restore import run
from harness import native_client, support
from harness.client import Ctl
from harness.cluster import BRISK
from harness.secret_cluster import SecretCluster, read_credentials
from harness.support import wait_until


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

    assert "(holders and waiters: 2)" in restore()
    assert not admits(first) and not admits(second)
    assert root("lease", "list").split("\n")[1:] == [lease, ""]
    root("lock", "invoices", "true")

    assert "holders" not in restore("--keep-revision")
    assert admits(first) and admits(second)


def test_welcome_names_a_new_history_from_the_first_moment_of_a_forced_recovery(build, directory):
    cluster = SecretCluster(build.server, directory, 3, BRISK, join=True).start()
    keys = {name: str(key).encode() for name, key in read_credentials(cluster.credentials("root")).items()}
    curve = (keys["curve_public_key"], keys["curve_secret_key"]), keys["curve_server_key"]

    def greeting(member):
        welcome = support.load_native().Welcome.FromString(native_client.Client(member.native, curve=curve).hello())
        return welcome.cluster_id, welcome.history_id

    wait_until("every member knows the history", lambda: all(greeting(member)[1] for member in cluster.members))
    before, = set(map(greeting, cluster.members))
    survivor = cluster.leader()
    cluster.stop()
    assert greeting(survivor.start(wait=False)) == before  # a restart is no change
    survivor.kill()
    survivor.extra.append("--force-new-cluster")
    first = greeting(survivor.start(wait=False))
    assert first[0] == before[0] and first[1] not in (0, before[1])
    cluster.administer("put", "key", "value")
    assert greeting(survivor) == first
