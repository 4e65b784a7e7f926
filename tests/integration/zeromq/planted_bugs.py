"""The variants of gap_caches with a planted bug: bugs/README.md."""

import os
import pathlib
import re

from harness import support

PATCHES = pathlib.Path(support.HERE, "bugs")
NAMES = sorted(path.stem for path in PATCHES.glob("*.patch"))


def program(build, name):
    path = os.path.join(build.programs, "tests", "integration", "bugs", "gap_bug_" + name)
    if not os.path.isdir(os.path.dirname(path)):
        support.skip("the build has no planted bugs (QUORAL_PLANTED_BUGS)")
    return path


def difference(name):
    """A regular expression for the line with which gap_caches must report the bug."""
    rule = re.search("^Rule: (.*)$", (PATCHES / (name + ".patch")).read_text(encoding="utf-8"), re.M)[1]
    return "DIFFERENT: .*(?:%s)" % rule
