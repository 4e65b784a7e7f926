"""Pytest plugin: shows the members' logs when a test fails, and records the time that each test takes."""

import os

import pytest

from harness import resources

LOGS_SHOWN = 8
LINES_SHOWN = 40

_times = {}  # node id -> [wall-clock seconds, CPU seconds]


def pytest_addoption(parser):
    parser.getgroup("quoral").addoption("--times", metavar="FILE", help="write each test's wall-clock and CPU time")


def cpu_seconds():
    """Returns the CPU time of this process and of the children that it has waited for."""
    return sum(os.times()[:4])


def log_tail(path):
    with open(path, "rb") as log:
        log.seek(max(0, os.fstat(log.fileno()).st_size - 1000 * LINES_SHOWN))
        return b"\n".join(log.read().splitlines()[-LINES_SHOWN:]).decode("utf-8", "replace")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    item.cpu_at_start = cpu_seconds()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    report = (yield).get_result()
    if report.failed:
        started = {server.log_path: server for server in resources.servers() if os.path.exists(server.log_path)}
        for path, server in list(started.items())[-LOGS_SHOWN:]:
            report.sections.append(("log of %s (%s)" % (server.label, path), log_tail(path)))
    if call.when == "teardown":
        report.cpu_seconds = cpu_seconds() - getattr(item, "cpu_at_start", cpu_seconds())


def pytest_runtest_logreport(report):
    times = _times.setdefault(report.nodeid, [0.0, 0.0])
    times[0] += report.duration
    times[1] += getattr(report, "cpu_seconds", 0.0)


def pytest_terminal_summary(config):
    if config.getoption("times") and not hasattr(config, "workerinput"):
        rows = sorted(_times.items(), key=lambda row: -row[1][0])
        rows.append(("total", [sum(times[i] for times in _times.values()) for i in (0, 1)]))
        with open(config.getoption("times"), "w", encoding="utf-8") as file:
            print("  wall s    CPU s", file=file)
            for name, (wall, cpu) in rows:
                print("%8.1f %8.1f  %s" % (wall, cpu, name), file=file)
