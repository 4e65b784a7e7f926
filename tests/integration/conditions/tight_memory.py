"""Limits the memory of a member: with a cgroup if one can be created, and otherwise with RLIMIT_DATA.

Set QUORAL_TEST_NO_CGROUP=1 to use RLIMIT_DATA in any case.
"""

import contextlib
import os
import pathlib

import pytest

from harness import support
from harness.cgroups import Cgroup

LIMIT_BYTES = 256 << 20


class CgroupLimit(Cgroup):
    """A new memory cgroup. Unlike an rlimit, it also counts the page cache and socket buffers."""

    def __init__(self, limit_bytes=LIMIT_BYTES):
        super().__init__("memory")
        self.limit_bytes = limit_bytes
        limit, swap, swap_bytes = {1: ("memory.limit_in_bytes", "memory.memsw.limit_in_bytes", limit_bytes),
                                   2: ("memory.max", "memory.swap.max", 0)}[self.version]
        (self.path / limit).write_text(str(limit_bytes))
        if (self.path / swap).exists():
            (self.path / swap).write_text(str(swap_bytes))

    def counters(self, name):
        return {key: int(value) for key, value in map(str.split, (self.path / name).read_text().splitlines())}

    def assert_applies_to(self, pid):
        assert str(pid) in (self.path / "cgroup.procs").read_text().split()
        if self.version == 1:
            was_reached = int((self.path / "memory.max_usage_in_bytes").read_text()) > 0.99 * self.limit_bytes
            kills = self.counters("memory.oom_control").get("oom_kill", 0)
        else:
            events = self.counters("memory.events")
            was_reached, kills = events["max"] > 0, events["oom_kill"]
        assert kills == 0
        assert was_reached, "the member and its page cache never reached the limit"


class ResourceLimit:
    wrapper = ["prlimit", "--data=%d" % LIMIT_BYTES, "--"]

    @staticmethod
    def assert_applies_to(pid):
        limits = pathlib.Path("/proc/%d/limits" % pid).read_text().splitlines()
        assert next(line for line in limits if line.startswith("Max data size")).split()[3] == str(LIMIT_BYTES)


def new_limit():
    """Create it before the member, so that it is removed after the member has stopped."""
    if not os.environ.get("QUORAL_TEST_NO_CGROUP"):
        with contextlib.suppress(OSError):
            return CgroupLimit()
    return ResourceLimit()


class GroupedServer(support.Server):
    """A member in a new cgroup with 2 GiB."""

    def __init__(self, *arguments, **keywords) -> None:
        try:
            self.group = CgroupLimit(2 << 30)
        except OSError:
            pytest.skip("cannot create a memory cgroup")
        super().__init__(*arguments, **keywords)

    def command(self) -> list[str]:
        return self.group.wrapper + super().command()

    def resize(self, limit: int) -> None:
        name = {1: "memory.limit_in_bytes", 2: "memory.max"}[self.group.version]
        (self.group.path / name).write_text(str(limit))
        support.wait_until("the budget changes", lambda: self.logged_budgets()[-1] == limit)

    def logged_budgets(self) -> list[int]:
        return [entry["memory-budget-bytes"] for entry in self.log_entries('"memory-budget-bytes"')]

    def anonymous_bytes(self) -> int:
        return self.group.counters("memory.stat")[{1: "rss", 2: "anon"}[self.group.version]]
