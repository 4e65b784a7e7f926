"""The released versions (tests/released), for tests that hold the new one against them."""

import os
import subprocess

from harness import support


class Version:
    """One of them, built, with its sources. Its own tests lie there, too: they say what it promised."""

    def __init__(self, name, directory):
        self.name = name
        self.source = os.path.join(directory, "source")
        self.programs = os.path.join(directory, "build")
        self.server = os.path.join(self.programs, "quorald")
        self.ctl = os.path.join(self.programs, "quoralctl")
        self.has_upkeep = name not in ("d9e30b3", "0.2.0")  # quotas, compaction, comparing stores
        self.has_users = name not in ("d9e30b3", "0.2.0", "0.3.0", "0.4.0")


def versions(whole=False):
    """All, the oldest first; whole: with all programs of each, not the server alone of those between the oldest and
    the newest. The test is skipped where the history is missing that they are built from."""
    command = [os.path.join(support.ROOT, "tests", "released", "build")] + (["--all"] if whole else [])
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, check=False)
    if done.returncode == support.SKIPPED:
        support.skip(done.stderr.strip())
    if done.returncode != 0:
        support.fail(done.stderr)
    return [Version(*line.split("=", 1)) for line in done.stdout.splitlines()]


def add_choice(parser):
    parser.add_argument("--all-versions", action="store_true", help="not only the oldest and the newest")


def chosen(options):
    """For tests that take a minute for each version."""
    found = versions(options.all_versions)
    return found if options.all_versions else [found[0], found[-1]]
