"""The stored data directory and snapshot of every released version open in this one, with nothing lost.

The expected contents were recorded from the released server (tests/released/make-sample).
"""

import os

import pytest

from harness import contents, released, stores, support

LEVEL_SNAPSHOT_FILES = 3


def open_twice(new_member, sample):
    """The second start finds whatever the first one has migrated."""
    member = new_member(data_dir=sample.data_dir, zeromq=True)
    contents.verify(member, sample.expected)
    assert member.terminate()[0] == 0
    contents.verify_writable(contents.verify(member.start(), sample.expected), sample.revision)


@pytest.mark.smoke
@pytest.mark.parametrize("name", released.SAMPLES)
def test_data_directory_opens_after_a_crash(new_member, directory, name):
    open_twice(new_member, released.sample(name, directory, "killed"))


@pytest.mark.parametrize("name", released.levels_in_ci(released.SAMPLES))
def test_data_directory_opens_after_a_clean_shutdown(new_member, directory, name):
    open_twice(new_member, released.sample(name, directory, "stopped"))


@pytest.mark.parametrize("name", released.levels_in_ci(
    [name for name, (_, level) in released.SAMPLES.items() if level >= LEVEL_SNAPSHOT_FILES]))
def test_snapshot_file_is_restored(build, new_member, directory, name):
    sample = released.sample(name, directory)
    restored = os.path.join(directory, "restored")
    stores.run(build.utl, "snapshot", "restore", sample.snapshot, "--data-dir", restored, *stores.IDENTITY)
    # The file has etcd's format, which has no place for the details of changes.
    expected = {name: value for name, value in sample.expected.items() if name != "details"}
    if expected["level"] >= contents.LEVEL_JOIN:  # a restore derives the IDs from its flags, but --join does not
        del expected["members"]
    client = contents.verify(new_member(data_dir=restored), expected, has_checkpoints=False)
    contents.verify_writable(client, sample.revision)


def test_data_directory_from_before_join_adopts_it(new_member, directory):
    sample = released.sample("0.9.0", directory)
    member = new_member(data_dir=sample.data_dir, start=False)
    member.extra += ["--join=default=" + member.peer_url, "--allow-open-join"]
    member.start()
    support.wait_until("the cluster uses --join", lambda: member.metric("quoral_voters_target") == 1)
    member.kill()
    contents.verify(member.start(), {name: value for name, value in sample.expected.items() if name != "members"})
    assert not os.path.exists(os.path.join(sample.data_dir, "set-aside"))
