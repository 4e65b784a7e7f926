"""The data of the last version without --join adopts it. That version then refuses the data, and does not harm it."""

import os

import pytest

from harness import contents, released, support
from storage.common import expect_fatal_exit

BEFORE_JOIN = "0.9.0"


@pytest.mark.hunt
@pytest.mark.parametrize("name", [BEFORE_JOIN])
@pytest.mark.parametrize("end", ["terminate", "kill"])
def test_old_directory_adopts_join_and_cannot_be_rolled_back(new_member, directory, name, end):
    old = released.version(name, "quorald").server
    sample = released.sample(name, directory)
    member = new_member("--snapshot-count=1" if end == "terminate" else "--snapshot-count=100000",
                        data_dir=sample.data_dir, zeromq=True)
    new, flags = member.binary, member.extra
    contents.verify(member, sample.expected)
    member.terminate()

    member.extra = joining = flags + ["--join=default=" + member.peer_url, "--allow-open-join"]
    member.start()
    support.wait_until("the cluster uses --join", lambda: member.metric("quoral_voters_target") == 1)
    getattr(member, end)()

    member.binary, member.extra = old, flags
    expect_fatal_exit(member.start(wait=False), "feature level", "run a newer version")
    member.binary, member.extra = new, joining
    assert member.start().metric("etcd_debugging_mvcc_keys_total") == len(sample.keys())
    assert not os.path.exists(os.path.join(sample.data_dir, "set-aside"))
