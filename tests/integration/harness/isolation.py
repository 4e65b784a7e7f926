"""Pytest plugin: runs tests marked `isolated`, and those that use the network fixture, in a child pytest process.

Entering a namespace cannot be undone for the threads that gRPC has started meanwhile, and some client libraries cannot
be imported twice or side by side. Forking is no alternative, because gRPC does not survive a fork.
"""

import json
import os
import subprocess
import sys
import tempfile

import pytest

from harness import support

# Set in the child process: the file that receives its reports, one JSON object per line.
REPORTS = "QUORAL_TEST_REPORTS"
_reports_path = os.environ.pop(REPORTS, None)


class ChildFailed(Exception):
    pass


class IsolatedTest(pytest.Item):
    """Stands in for a test in the parent process."""

    def __init__(self, *, test, **keywords):
        super().__init__(**keywords)
        self.test = test
        self.add_marker(pytest.mark.timeout(0))  # the child applies the timeout

    def command(self):
        option = self.config.option
        # The marker's arguments are a command that the child runs under, such as unshare.
        marker = self.test.get_closest_marker("isolated")
        words = [*(marker.args if marker else ()), sys.executable, "-m", "pytest", "-qq", "--no-summary",
                 "%s::%s" % (self.path, self.name), "--build=" + option.build, "--seed=%d" % option.seed,
                 "--capture=" + option.capture, "--tb=" + option.tbstyle]
        words += ["--server=" + option.server] if option.server else []
        words += ["--timeout=%g" % option.timeout] if option.timeout is not None else []
        return words + ["--" + name for name in ("hunt", "keep") if getattr(option, name)]

    def runtest(self):
        # The child gets a descriptor, because it may mount something over the temporary directory.
        with tempfile.TemporaryFile("w+") as file:
            done = subprocess.run(support.dying_with_parent(self.command()), pass_fds=[file.fileno()], check=False,
                                  env={**os.environ, REPORTS: "/proc/self/fd/%d" % file.fileno()})
            reports = [json.loads(line) for line in file]
        for title, text in dict(section for report in reports for section in report["sections"]).items():
            print("---- %s\n%s" % (title, text))
        failures = [report["text"] for report in reports if report["outcome"] == "failed"]
        if failures or done.returncode != 0 or not reports:
            raise ChildFailed("\n".join(failures) or "the child pytest process exited with %d" % done.returncode)
        for report in reports:
            if report["outcome"] == "skipped":
                pytest.skip(report["text"])

    def repr_failure(self, excinfo, style=None):
        return str(excinfo.value) if excinfo.errisinstance(ChildFailed) else super().repr_failure(excinfo, style)

    def reportinfo(self):
        return self.test.reportinfo()


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    if _reports_path:
        return
    for index, item in enumerate(items):
        is_isolated = item.get_closest_marker("isolated") or "network" in item.fixturenames
        if is_isolated and not item.get_closest_marker("skip"):
            items[index] = IsolatedTest.from_parent(item.parent, name=item.name, nodeid=item.nodeid, test=item)


def pytest_runtest_logreport(report):
    if _reports_path:
        text = report.longrepr[2].removeprefix("Skipped: ") if report.skipped else report.longreprtext
        with open(_reports_path, "a", encoding="utf-8") as file:
            print(json.dumps({"outcome": report.outcome, "text": text, "sections": report.sections}), file=file)
