"""The released versions (tests/released): their programs, and stored samples of their data.

Samples need no git history and no compiler, and exist for every version. The programs of the versions in LIVE are built
from the git history on first use; without it, the test is skipped. Nothing is built at import, so tests are
parametrized by name:

    @pytest.mark.parametrize("name", released.SAMPLES)   with released.sample(name, directory)
    @pytest.mark.parametrize("name", released.LIVE)      with released.version(name)
"""

import functools
import json
import lzma
import os
import subprocess

import pytest

from harness import contents, public_api, support

HOME = os.path.join(support.ROOT, "tests", "released")

with open(os.path.join(HOME, "versions"), encoding="utf-8") as _file:
    _ROWS = [line.split() for line in _file if not line.startswith("#")]
COMMITS = {name: commit for name, commit, _ in _ROWS}
LEVELS = {name: int(level) for name, _, level in _ROWS}  # feature levels
NAMES = list(LEVELS)  # oldest first
# Sample name -> (version, feature level). Only clusters with lease checkpoints write format 8, and only clusters that
# use --join write format 9, so these formats have their own samples.
SAMPLES = {name: (name, level) for name, level in LEVELS.items()}
SAMPLES["0.8.0-checkpoints"] = ("0.8.0", contents.LEVEL_CHECKPOINTS)
SAMPLES["0.10.0-join"] = ("0.10.0", contents.LEVEL_JOIN)
OLDEST, NEWEST = NAMES[0], NAMES[-1]
# Tests run the programs of two versions: the oldest whose members may be mixed with this version's, and the newest.
OLDEST_LIVE = "0.24.0"
LIVE = list(dict.fromkeys([OLDEST_LIVE, NEWEST]))


def is_since(name, first):
    return NAMES.index(name) >= NAMES.index(first)


def levels_in_ci(names):
    """Returns samples as test parameters, of which CI runs the last one of each feature level."""
    last = {SAMPLES[name][1]: name for name in names}.values()
    return [pytest.param(name, marks=[] if name in last else [pytest.mark.hunt]) for name in names]


class Version:
    """A built version and its sources."""

    def __init__(self, name, directory):
        self.name = name
        self.level = LEVELS[name]
        self.source = os.path.join(directory, "source")
        self.programs = os.path.join(directory, "build")
        self.server = os.path.join(self.programs, "quorald")
        self.ctl = os.path.join(self.programs, "quoralctl")
        self.utl = os.path.join(self.programs, "quoralutl")
        self.library = os.path.join(self.programs, "client", "native", "libquoral.so")


@functools.cache
def build(name, *targets):
    """Builds any version if necessary. With CMake targets, only those are built: "quoral" is libquoral.so."""
    done = subprocess.run([os.path.join(HOME, "build"), name, *targets], capture_output=True, text=True, check=False)
    if done.returncode == support.SKIPPED:
        support.missing(done.stderr.strip())
    assert done.returncode == 0, done.stderr
    return Version(*done.stdout.strip().split("=", 1))


def version(name, *targets):
    """Builds a version for a test."""
    assert name in LIVE, "tests use only the stored samples of " + name
    return build(name, *targets)


def unpack(name, directory, *paths):
    """Extracts a version's sources, or only these paths, from the git history."""
    support.need_programs("git")
    git = ["git", "-C", support.ROOT]
    if subprocess.run([*git, "cat-file", "-e", COMMITS[name]], check=False).returncode != 0:
        support.missing("the git history does not have " + name)
    archive = subprocess.check_output([*git, "archive", COMMITS[name], *paths])
    subprocess.run(["tar", "-x", "--no-same-owner", "-C", directory], input=archive, check=True)


def link(source, program, include, library):
    """Compiles a C file with the headers in `include`, and links it with the shared `library`."""
    flags = public_api.run("pkg-config", "--cflags", "--libs", "libczmq", "libzmq", "jansson").split()
    public_api.run("cc", "-D_GNU_SOURCE", "-I", str(include), str(source), "-o", str(program), "-Wl,--as-needed",
                   library, "-Wl,-rpath," + os.path.dirname(library), "-pthread", *flags)


class Sample:
    """The data directory of a single member, as a released server left it; see contents.write_sample.

    Start it with the default identity of support.Server. contents.verify(member, sample.expected) checks everything.
    `snapshot` is the path of a snapshot file with the same contents, or None.
    """

    def __init__(self, name, directory, state):
        self.name = name
        self.data_dir = os.path.join(directory, state)
        self.expected = extract(name, directory)[state]
        self.revision, self.compacted = self.expected["revision"], self.expected["compacted"]
        snapshot = os.path.join(directory, "snapshot.db")
        self.snapshot = snapshot if state == "killed" and os.path.exists(snapshot) else None

    def keys(self, revision=None):
        """All KeyValue messages, in key order, at the latest revision or at `self.compacted`."""
        return contents.key_values(self.expected["keys"][str(revision or self.revision)])


def sample_archive(name):
    return os.path.join(HOME, "samples", name + ".tar.xz")


def extract(name, directory):
    """Unpacks any sample into `directory`, and returns its expected.json."""
    with lzma.open(sample_archive(name)) as archive:  # a minimal system has no xz program
        subprocess.run(["tar", "-x", "--no-same-owner", "-C", directory], input=archive.read(), check=True)
    with open(os.path.join(directory, "expected.json"), encoding="utf-8") as file:
        return json.load(file)


def sample(name, directory, state="killed"):
    """Unpacks a version's sample under `directory`.

    "killed" has older data only in the store and the newest only in the write-ahead log; authentication is disabled.
    "stopped" was shut down cleanly, with authentication enabled if the version supports it.
    """
    directory = os.path.join(directory, "sample-%s-%s" % (name, state))
    os.makedirs(directory)
    return Sample(name, directory, state)
