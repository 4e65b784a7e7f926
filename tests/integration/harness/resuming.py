"""Pytest plugin: with --passed, an interrupted or failed run continues with the tests that have not passed yet."""

import pathlib

import pytest


def pytest_addoption(parser):
    parser.getgroup("quoral").addoption("--passed", metavar="FILE", type=pathlib.Path,
                                        help="skip the tests listed in this file, and add those that pass")


def pytest_configure(config):
    if config.getoption("passed"):
        config.pluginmanager.register(PassedTests(config.getoption("passed").resolve()))


class PassedTests:
    def __init__(self, path):
        self.path = path
        self.outcomes = {}  # of the running test, by phase

    @pytest.hookimpl(hookwrapper=True)
    def pytest_collection_modifyitems(self, items):
        yield  # other plugins replace items and change their IDs
        passed = set(self.path.read_text(encoding="utf-8").splitlines()) if self.path.exists() else set()
        for item in items:
            if item.nodeid in passed:
                item.add_marker(pytest.mark.skip(reason="passed earlier in this round"))

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)  # resumes last, after reporting.py has added the members' logs
    def pytest_runtest_makereport(self, item, call):
        report = (yield).get_result()
        self.outcomes[call.when] = report.passed
        if report.failed:  # pytest prints failures only at the end, which an interrupted run does not reach
            sections = "".join("---- %s\n%s\n" % section for section in report.sections)
            with self.path.with_name("failures.log").open("a", encoding="utf-8") as file:
                file.write("FAILED %s\n%s\n%s" % (item.nodeid, report.longreprtext, sections))
        if call.when == "teardown":  # this is where a member's crash is found
            if self.outcomes == {"setup": True, "call": True, "teardown": True}:
                with self.path.open("a", encoding="utf-8") as file:
                    file.write(item.nodeid + "\n")
            self.outcomes.clear()
