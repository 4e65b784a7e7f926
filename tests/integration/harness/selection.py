"""Pytest plugin: the command-line options, and the order and selection of tests."""

import os
import random
import signal

import pytest

from harness import support


def pytest_addoption(parser):
    group = parser.getgroup("quoral")
    group.addoption("--build", default=os.path.join(support.ROOT, "build", "release"), type=os.path.abspath,
                    metavar="DIR", help="the build under test (default: build/release)")
    group.addoption("--server", type=os.path.abspath, metavar="PROGRAM",
                    help="a server to test instead of the build's quorald, such as etcd")
    group.addoption("--seed", type=int, default=1, help="the seed of randomized tests (default: 1)")
    group.addoption("--hunt", action="store_true", help="use large counts, and include the tests marked hunt")
    group.addoption("--keep", action="store_true", help="keep data directories and logs")


def pytest_configure(config):
    support.keep_scratch = config.getoption("keep")
    # A shell ignores SIGINT in background jobs, and the programs under test would inherit that.
    if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    # nohup ignores SIGHUP. Programs do not inherit a handler, and this one still lets the tests survive a hangup.
    if signal.getsignal(signal.SIGHUP) == signal.SIG_IGN:
        signal.signal(signal.SIGHUP, lambda *_: None)


@pytest.hookimpl(hookwrapper=True)
def pytest_make_collect_report(collector):
    """Pytest would silently pass over a test file or class in which it finds no test."""
    report = (yield).get_result()
    is_file_or_class = isinstance(collector, (pytest.Module, pytest.Class)) and collector.path.name != "__init__.py"
    if is_file_or_class and report.passed and not report.result:
        report.outcome, report.longrepr = "failed", collector.nodeid + " runs no test"


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    for item in items:
        if item.path.parent.name == "deployment":
            item.add_marker("deployment")
        if "scale" in item.fixturenames:
            item.add_marker("scaled")
        in_ci = item.get_closest_marker("ci_only")
        if in_ci and item.callspec.params["setup"] not in in_ci.args:
            item.add_marker("hunt")
        if item.get_closest_marker("hunt") and not config.getoption("hunt"):
            item.add_marker(pytest.mark.skip(reason="runs only with --hunt"))
        if config.getoption("hunt") and not item.get_closest_marker("timeout"):
            item.add_marker(pytest.mark.timeout(3600))
    items.sort(key=lambda item: item.get_closest_marker("long") is None)


def pytest_runtest_setup(item):
    random.seed(item.config.getoption("seed"))
