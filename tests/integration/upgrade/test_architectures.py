"""Servers for two architectures open each other's data directories. tests/systems/arm64 provides the second one."""

import os

import pytest

from harness import contents, released

pytestmark = pytest.mark.hunt


@pytest.fixture
def foreign():
    """A command that runs quorald for another architecture."""
    return os.environ.get("QUORAL_FOREIGN_SERVER") or pytest.skip("tests/systems/arm64 runs this test")


def open_with(new_member, binary, data_dir, expected):
    member = new_member(binary=binary, data_dir=data_dir, zeromq=True)
    contents.verify_writable(contents.verify(member, expected), expected["revision"])
    assert member.terminate()[0] == 0


@pytest.mark.parametrize("direction", ["native-to-foreign", "foreign-to-native"])
def test_contents_and_hashes_are_the_same(build, foreign, new_member, directory, direction):
    writer, reader = (build.server, foreign) if direction == "native-to-foreign" else (foreign, build.server)
    member = new_member(binary=writer)
    level = member.wait_for_log("feature level has risen")["to"]
    member.kill()
    for state, expected in contents.write_sample(writer, level, directory).items():
        open_with(new_member, reader, os.path.join(directory, state), expected)


@pytest.mark.parametrize("name", released.NAMES)
def test_released_samples_open(foreign, new_member, directory, name):
    sample = released.sample(name, directory)
    open_with(new_member, foreign, sample.data_dir, sample.expected)
