"""`quorald restore` keeps revoked credentials revoked, if the member's previous data knows of that."""

import pathlib
import re
import shutil
from typing import Any, List, NamedTuple

import pytest

from backup.test_quorald_restore import run
from harness import support
from harness.client import Ctl
from harness.cluster import BRISK
from harness.secret_cluster import SecretCluster


class Report(NamedTuple):
    omitted: List[str]
    valid: List[str]
    warns: bool


class Site:
    """A secured cluster with a backup, in which `kept` and `leaked` have credentials."""

    def __init__(self, build: Any, directory: str, size: int = 1, *flags: str) -> None:
        self.build, self.backup = build, directory + "/backup.db"
        self.cluster = SecretCluster(build.server, directory, size, BRISK, join=True, extra=list(flags)).start()
        self.first = self.cluster.members[0]
        self.data = pathlib.Path(self.first.data_dir)
        for user in ("kept", "leaked"):
            self.cluster.create(user, "--read=/app/")
        self.cluster.administer("put", "/app/key", "value")
        self.save(self.backup)

    def ctl(self, member: Any, path: str) -> Ctl:
        return Ctl(self.build.ctl, member, flags=["--credentials=" + path])

    def save(self, path: str) -> None:
        self.ctl(self.cluster.leader(), self.cluster.secret)("snapshot", "save", path)

    def revoke(self, user: str) -> None:
        self.ctl(self.first, self.cluster.secret)("credentials", "revoke", user)

    def restore(self, backup: str = "") -> Report:
        printed = run(self.first, "restore", backup or self.backup)
        omitted, valid = (re.findall(r'^  "(.*)" \w+$', part, re.M) for part in printed.split("Besides the secret"))
        return Report(omitted, valid, "may be valid again" in printed)

    def start(self) -> None:
        for member in self.cluster.members:
            member.start(wait=False)
        for member in self.cluster.members:
            member.wait_ready(support.PATIENCE_S)

    def readers(self, member: Any) -> List[str]:
        return [user for user in ("kept", "leaked", "root")
                if self.ctl(member, self.cluster.credentials(user)).run("get", "/app/key").stdout.endswith("value\n")]


def test_all_members_refuse_a_revoked_credential_and_the_secret_still_works(build: Any, directory: str) -> None:
    site = Site(build, directory, 3)
    site.revoke("leaked")
    site.revoke("root")
    site.cluster.stop()
    assert site.restore() == Report(["leaked", "root"], ["kept"], False)
    for member in site.cluster.members[1:]:
        run(member, "reset")
    site.start()
    for member in site.cluster.members:
        assert site.readers(member) == ["kept"]
    site.ctl(site.first, site.cluster.secret)("credentials", "create", "root", "--replace",
                                              "--output=" + site.cluster.credentials("root"))
    assert site.readers(site.first) == ["kept", "root"]


@pytest.mark.parametrize("has_wal_dir", [False, True])
def test_revocations_outlast_further_restores(build: Any, directory: str, has_wal_dir: bool) -> None:
    site = Site(build, directory, 1, *["--wal-dir=%s/wal" % directory] * has_wal_dir)
    site.cluster.administer("put", "/app/other", "value")
    site.save(directory + "/second.db")
    site.cluster.administer("user", "delete", "leaked")
    site.first.kill()
    assert site.restore(directory + "/second.db") == Report(["leaked"], ["kept", "root"], False)
    # The newest data is now of another history, and could hide further revocations.
    assert site.restore() == Report(["leaked"], ["kept", "root"], True)

    site.start()
    site.revoke("kept")
    site.first.kill()
    for aside in site.data.glob("before-*"):
        shutil.rmtree(aside)
    run(site.first, "reset")
    assert site.restore() == Report(["kept", "leaked"], ["root"], False)


def test_damaged_data_counts_as_far_as_it_is_readable(build: Any, directory: str) -> None:
    def garble(*patterns: str) -> None:
        for pattern in patterns:
            paths = [path for path in site.data.glob(pattern) if path.is_file()]
            assert paths, pattern
            for path in paths:
                path.write_bytes(b"damage" * 1000)

    def interrupt_the_move() -> None:
        (site.data / "before-1/member").mkdir(parents=True)
        (site.data / "member/store").rename(site.data / "before-1/member/store")
        (site.data / "member/RESETTING").write_text("before-1")

    def lose_the_last_flush() -> None:
        shutil.rmtree(site.data / "member/store")
        shutil.copytree(directory + "/older/member/store", site.data / "member/store")

    site = Site(build, directory)
    site.first.stop()
    shutil.copytree(site.data, directory + "/older")
    site.start()
    site.cluster.create("other", "--read=/app/")  # its flush puts off the next one
    site.revoke("leaked")
    # Without its log, a store shows only its last flush. A defragmentation returns after one.
    site.cluster.administer("defrag")
    site.first.stop()
    site.data.rename(directory + "/intact")
    for damage, omitted, warns in [
            (lose_the_last_flush, ["leaked"], False), (interrupt_the_move, ["leaked"], False),
            (lambda: garble("member/store/*/*.ldb"), ["leaked"], False),
            (lambda: garble("member/store/CURRENT"), ["leaked"], False),
            (lambda: garble("member/wal/*"), ["leaked"], True),
            (lambda: garble("member/wal/*", "member/store/*/*"), [], True)]:
        shutil.copytree(directory + "/intact", site.data)
        damage()
        report = site.restore()
        assert (report.omitted, report.warns, "leaked" in report.valid) == (omitted, warns, not omitted)
        shutil.rmtree(site.data)


def test_older_or_unrelated_data_omits_nothing(build: Any, directory: str) -> None:
    site = Site(build, directory)
    site.first.stop()
    shutil.copytree(site.data, directory + "/older")
    site.start()
    site.cluster.create("new", "--read=/app/")
    site.save(directory + "/newer.db")
    site.first.kill()
    everyone = ["kept", "leaked", "new", "root"]
    assert site.restore(directory + "/newer.db") == Report([], everyone, False)

    shutil.rmtree(site.data)
    shutil.copytree(directory + "/older", site.data)
    assert site.restore(directory + "/newer.db") == Report([], everyone, True)

    shutil.rmtree(site.data)
    site.start()  # a new cluster with the same secret, and more changes of users than the backup has
    for number in range(5):
        site.cluster.create("other%d" % number, "--read=/app/")
    site.first.kill()
    assert site.restore(directory + "/newer.db") == Report([], everyone, True)


def test_a_recovered_cluster_continues_the_backup(build: Any, directory: str) -> None:
    site = Site(build, directory)
    site.first.kill()
    run(site.first, "recover")
    site.start()
    site.revoke("leaked")
    site.first.kill()
    assert site.restore() == Report(["leaked"], ["kept", "root"], False)
