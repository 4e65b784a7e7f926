"""etcd 3.5, 3.6 and 3.7 start from an ordinary snapshot of Quoral, and can be migrated again."""

import os
from typing import Any

import pytest

from harness import stores, support
from harness.client import Client, Ctl
from migration.runs import ONE_MEMBER, Move, NewServer, contents, enable_authentication, write_history


@pytest.mark.hunt
@pytest.mark.parametrize("etcd_program", ["3.5", "3.6", "reference"], indirect=True)
def test_etcd_starts_and_restarts_from_a_snapshot(build: Any, etcd_program: str, new_member: NewServer,
                                                  directory: str) -> None:
    support.need_current_reference()
    member = new_member(*ONE_MEMBER)
    write_history(Client(member), "/app")
    expected = contents(Client(member))
    enable_authentication(Ctl(build.ctl, member))
    printed = Ctl(build.ctl, member)("--user=root:old", "snapshot", "save", directory + "/db")
    assert printed.endswith("Server version 3.7.0\n")

    etcdutl = os.path.join(os.path.dirname(etcd_program), "etcdutl")
    stores.run(etcdutl, "snapshot", "restore", directory + "/db", "--data-dir", directory + "/etcd")
    etcd = new_member(*ONE_MEMBER, binary=etcd_program, data_dir=directory + "/etcd")
    ctl = Ctl(build.ctl, etcd)
    assert "permission denied" in ctl.run("--user=app:word", "get", "/other").stderr
    ctl("--user=root:old", "auth", "disable")
    assert contents(Client(etcd)) == expected
    etcd.terminate()
    etcd.start()
    assert Client(etcd).put("next") == expected["revision"] + 1

    # etcd keeps Quoral's own buckets, which describe the first snapshot and not what etcd has written since.
    write_history(Client(etcd), "/later")
    ctl("snapshot", "save", directory + "/later.db")
    stores.run(build.utl, "snapshot", "restore", directory + "/later.db", "--data-dir", directory + "/quoral")
    assert contents(Client(new_member(data_dir=directory + "/quoral"))) == contents(Client(etcd))
    Move(build.ctl, etcd, new_member("--initial-cluster-token=again")).switch().kill()
