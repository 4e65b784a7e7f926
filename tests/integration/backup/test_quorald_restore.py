"""`quorald restore` on one founder and `quorald reset` on the others restore a cluster that uses --join."""

import json
import os
import pathlib
import pwd
import re
import subprocess
import time

import pytest

from harness import membership, support
from harness.client import Ctl
from harness.cluster import BRISK
from harness.secret_cluster import SecretCluster, read_credentials


def run(member, *words, code=0):
    """Runs a command with the member's own flags, and returns its output."""
    done = subprocess.run([*member.command(), *words], env=member.environment(), capture_output=True, text=True,
                          timeout=support.PATIENCE_S, check=False)
    assert done.returncode == code, done.stderr
    return done.stdout + done.stderr


def read(ctl):
    """Returns the revision and the number of keys."""
    answer = json.loads(ctl("get", "", "--prefix", "--consistency=s", "-w", "json"))
    return answer["header"]["revision"], answer.get("count", 0)


def save(ctl, directory):
    """Takes a backup with one key, and then writes another."""
    ctl("put", "saved", "1")
    ctl("snapshot", "save", directory + "/backup.db")
    ctl("put", "later", "2")
    return directory + "/backup.db"


def test_a_restore_waits_until_the_old_cluster_and_a_second_restore_are_gone(new_cluster, build, directory):
    cluster = new_cluster(join=True, timing=BRISK)
    first, second, third = cluster.members
    ctl = Ctl(build.ctl, first)
    backup = save(ctl, directory)
    membership.synchronize(cluster)
    assert "stop the member first" in run(first, "restore", backup, code=1)
    membership.kill(cluster, first)
    run(first, "restore", backup)
    first.start(wait=False).wait_for_log("run `quorald reset` on each")
    assert Ctl(build.ctl, second)("get", "saved", "--consistency=s") == "saved\n1\n"  # it is not in conflict

    membership.kill(cluster, second, third)
    run(second, "restore", backup)
    second.start(wait=False).wait_for_log("were restored; stop one of them")
    second.kill()
    run(second, "reset")
    first.wait_for_log("starts once 2 of the 3 founders")
    second.start()
    first.wait_ready(support.PATIENCE_S)
    assert "compacted" in ctl.run("get", "saved", "--rev=3", "--consistency=s").stderr

    third.start(wait=False).wait_for_log("quorald reset")
    third.kill()
    run(third, "reset")
    third.start()
    cluster.wait_for_voters("m0", "m1", "m2")
    assert read(Ctl(build.ctl, third))[1] == 1

    outsider = cluster.add("outsider", start=False)
    assert "not one of the founders" in run(outsider, "restore", backup, code=1)


@pytest.mark.hunt
def test_a_restore_that_waits_for_founders_says_so_and_expires_no_lease(new_cluster, build, directory):
    cluster = new_cluster(join=True, timing=BRISK)
    first, second, third = cluster.members
    ctl = Ctl(build.ctl, first)
    lease = ctl("lease", "grant", "20").split()[1]
    ctl("put", "leased", "1", "--lease=" + lease)
    backup = save(ctl, directory)
    membership.kill(cluster, *cluster.members)
    run(first, "restore", backup)
    run(second, "reset")
    run(third, "reset")
    second.extra.append("--max-feature-level=12")  # it confirms the restore, but cannot join
    first.start(wait=False)
    membership.ends(second.start(wait=False), "cannot be lowered", code=1)
    overview = support.wait_until("the overview answers", lambda: ctl.run("endpoint", "overview").stdout, interval=0.3)
    assert "have copied the data" in overview and not re.search("no leader|voters|quorum", overview), overview
    time.sleep(21)  # the TTL
    third.start()
    assert ctl("get", "leased") == "leased\n1\n"


def test_a_single_member_keeps_its_old_data_and_never_reuses_a_revision(build, directory):
    member = support.Server(build.server, directory + "/data", ["--wal-dir=%s/wal" % directory]).start()
    ctl = Ctl(build.ctl, member, flags=["--max-recv-bytes=8MiB"])
    backup = save(ctl, directory)
    member.kill()
    damaged = pathlib.Path(directory, "damaged.db")
    damaged.write_bytes(pathlib.Path(backup).read_bytes()[:-32] + bytes(32))
    assert "nothing was changed" in run(member, "restore", str(damaged), code=1)
    assert "requires --join" in run(member, "restore", backup, "--initial-cluster-state=existing", code=1)
    assert os.listdir(member.data_dir) == ["member"]

    run(member, "restore", backup)
    assert "requires --join" in run(member, "--initial-cluster-state=existing", code=1)
    aside = min(os.listdir(member.data_dir))
    old = support.Server(build.server, member.data_dir + "/" + aside, ["--wal-dir=%s/wal/%s" % (directory, aside)])
    assert read(Ctl(build.ctl, old.start())) == (3, 2)
    member.start()
    ctl("put", "after", "3")
    member.kill()
    assert "already restored" in run(member, "restore", backup, code=1)
    member.start()
    seen, count = read(ctl)
    assert count == 2

    def restore_again(*flags):
        member.kill()
        run(member, "reset")
        run(member, "restore", backup, *flags)
        member.start()
        return read(ctl)

    assert restore_again()[0] > seen
    assert restore_again("--keep-revision") == (2, 1)


def test_root_restores_as_the_owner_of_the_data_directory(build, directory):
    member = support.Server(build.server, directory + "/source").start()
    backup = save(Ctl(build.ctl, member), directory)
    os.chmod(backup, 0o600)
    home = pathlib.Path(directory, "home")
    home.mkdir(0o700)
    try:
        os.chown(home, 2379, 2379)
    except OSError:
        support.missing("needs root")
    (home.parent / "quorald.yaml").write_text("data-dir: new/data\nlog-outputs: [quorald.log]\n")
    subprocess.run([build.server, "restore", backup, "--config-file=../quorald.yaml"], cwd=home, check=True)
    assert {(path.stat().st_uid, path.stat().st_gid) for path in home.rglob("*")} == {(2379, 2379)}

    user = pwd.getpwnam("nobody")
    os.chown(home, user.pw_uid, 0)  # `chown USER DIR` leaves root's group
    subprocess.run([build.server, "restore", backup, "--data-dir=other"], cwd=home, check=True)
    assert (home / "other").stat().st_gid == user.pw_gid


@pytest.mark.hunt
def test_reset_founders_wait_for_a_backup_and_join_it_although_it_has_authentication(new_cluster, build, directory):
    cluster = new_cluster("--bcrypt-cost=4", join=True, timing=BRISK)
    first, _, third = cluster.members
    for words in ("user add root:pw", "user grant-role root root", "auth enable"):
        Ctl(build.ctl, first)(*words.split())
    backup = save(Ctl(build.ctl, first, flags=["--user=root:pw"]), directory)
    cluster.stop()
    for member in cluster.members:
        run(member, "reset")
        member.start(wait=False)
    third.wait_for_log("does not found a new cluster")
    third.kill()
    assert "passwords" in run(third, "restore", backup)
    third.start()
    first.wait_ready(support.PATIENCE_S)
    support.wait_until("all vote", lambda: Ctl(build.ctl, third, flags=["--user=root:pw"])("member", "list").count(
        ", false") == 3, interval=0.5)
    assert read(Ctl(build.ctl, first, flags=["--user=root:pw"]))[1] == 1


@pytest.mark.parametrize("size", [1, pytest.param(3, marks=pytest.mark.hunt)])
def test_a_restore_lists_the_credentials_that_it_makes_valid(build, directory, size):
    cluster = SecretCluster(build.server, directory, size, BRISK, join=True).start()
    backup = directory + "/backup.db"
    root = Ctl(build.ctl, cluster.members[0], flags=["--credentials=" + cluster.credentials("root")])

    def may_read(user):
        ctl = Ctl(build.ctl, cluster.members[0], flags=["--credentials=" + cluster.credentials(user)])
        return ctl.run("get", "/app/key", "--consistency=s").stdout == "/app/key\nvalue\n"

    def restore():
        cluster.stop()
        for member in cluster.members:
            run(member, "reset")
        printed = run(cluster.members[0], "restore", backup)
        cluster.start()
        listed = dict(re.findall(r'^  "(.*)" (.*)$', printed, re.M))
        valid = root("credentials", "list")
        assert all(credential in valid for credential in listed.values())
        return sorted(listed)

    cluster.create("app", "--read=/app/")
    cluster.administer("put", "/app/key", "value")
    Ctl(build.ctl, cluster.leader(), flags=["--credentials=" + cluster.secret])("snapshot", "save", backup)
    keys = read_credentials(cluster.secret)["cluster"]
    for key in keys["curve_secret_key"], keys["ca_key"].splitlines()[1]:
        assert key.encode() not in pathlib.Path(backup).read_bytes()
    cluster.administer("credentials", "revoke", "app")
    cluster.create("later", "--read=/app/")
    for member in cluster.members:  # the old data would keep the revocation
        cluster.wipe(member)
    assert restore() == ["app", "root"]
    assert may_read("app") and not may_read("later")

    os.rename(cluster.keys, cluster.keys + ".old")
    cluster.init()
    assert restore() == ["root"]
    assert may_read("root") and "app" not in root("credentials", "list")

    # The other founders may still be replicas here.
    output = directory + "/new.creds"
    root("credentials", "create", "app", "--output=" + output)
    assert [len(read_credentials(output)[field]) for field in ("endpoints", "native_endpoints")] == [size, size]
