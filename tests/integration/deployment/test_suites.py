"""Tests how ./dev resumes the hunt, treats missing prerequisites and empty tests, and selects the files to lint."""

import os
import re
import shutil
import subprocess
import sys

import pytest

from harness import support

# Replaces the work of each part. A file fail-PART or interrupt-PART decides its outcome.
FAKE_PARTS = """
hunt_parts=(a b c)
git() { echo "commit-$(ls | grep -c ^fixed)"; }
need() { :; }
need_docker_tools() { :; }
build_older_etcds() { :; }
need_debian_etcd() { :; }
need_reference() { mkdir -p build; }
hunt_part() {
    echo "$1 $2" >>calls
    [[ ! -e interrupt-$1 ]] || kill -KILL $$
    [[ ! -e fail-$1 ]] || { echo "the cause"; return 1; }
}
"""
TESTS = """
import os, pytest

@pytest.fixture
def crashing():
    yield
    assert os.path.exists("fixed")

def test_passes(): pass
def test_fails(): assert os.path.exists("fixed")
def test_fails_in_teardown(crashing): pass
"""
REPORTING = """
import pytest

@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport():
    (yield).get_result().sections.append(("member", "its log"))
"""


def copy(root, *names):
    for name in names:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(os.path.join(support.ROOT, name), root / name)


def run(root, *command, **environment):
    return subprocess.run(command, cwd=root, env=dict(os.environ, **environment), capture_output=True, text=True)


def test_hunt_resumes_its_round_with_the_same_seed(tmp_path):
    copy(tmp_path, "dev", "tests/suites.sh")
    with open(tmp_path / "tests/suites.sh", "a", encoding="utf-8") as file:
        file.write(FAKE_PARTS)
    seeds = set()

    def hunt(*arguments, outcome="pass"):
        (tmp_path / "calls").write_text("")
        (tmp_path / outcome).touch()
        code = run(tmp_path, "./dev", "hunt", *arguments).returncode
        (tmp_path / outcome).unlink()
        words = (tmp_path / "calls").read_text().split()
        seeds.update(words[1::2])
        return code, "".join(words[::2])

    assert hunt("unknown") == (2, "")
    assert hunt("b") == (0, "b")
    assert hunt(outcome="interrupt-c") == (-9, "ac")
    assert hunt(outcome="fail-c") == (1, "c")
    assert hunt(outcome="fixed") == (0, "c")
    assert re.findall(r"(?m)^ok +(\w+) +\d+ s  commit-(\d)", (tmp_path / "build/logs/hunt/summary").read_text()) == [
        ("b", "0"), ("a", "0"), ("c", "1")]
    assert hunt("soak") == (0, "soak")
    assert len(seeds) == 1
    assert "the cause" in (tmp_path / "build/logs/hunt/failures.log").read_text()
    assert hunt(outcome="fail-a") == (1, "abc")  # a new round


def test_pytest_resumes_with_the_tests_that_have_not_passed(tmp_path):
    (tmp_path / "area").mkdir()  # its plugin is loaded after harness.resuming
    (tmp_path / "area/conftest.py").write_text(REPORTING)
    (tmp_path / "area/test_three.py").write_text(TESTS)
    command = sys.executable, "-m", "pytest", "-p", "harness.resuming", "--passed=passed"
    assert "1 failed, 2 passed, 1 error" in run(tmp_path, *command, PYTHONPATH=support.HERE).stdout
    failures = (tmp_path / "failures.log").read_text()
    assert failures.count("FAILED area/test_three.py::test_fails") == failures.count("---- member\nits log") == 2
    (tmp_path / "fixed").touch()
    assert "2 passed, 1 skipped" in run(tmp_path, *command, PYTHONPATH=support.HERE).stdout


@pytest.mark.parametrize("work", ["return 77", "ctest", sys.executable + " -m pytest test_it.py"],
                         ids=["script", "ctest", "pytest"])
def test_a_missing_prerequisite_fails_only_in_ci(tmp_path, work):
    copy(tmp_path, "dev", "tests/suites.sh")
    with open(tmp_path / "tests/suites.sh", "a", encoding="utf-8") as file:
        file.write("work() { %s; }\ncmd_test() { begin_suite test; step work work; end_suite; }\n" % work)
    (tmp_path / "CTestTestfile.cmake").write_text(
        'add_test(it sh -c "exit 77")\nset_tests_properties(it PROPERTIES SKIP_RETURN_CODE 77)\n')
    (tmp_path / "test_it.py").write_text("from harness import support\ndef test_it(): support.need_programs('-')\n")
    local, in_ci = (run(tmp_path, "./dev", "test", CI=value, PYTHONPATH=support.HERE) for value in ("", "true"))
    assert local.returncode == 0 and "skipped" in local.stdout
    assert in_ci.returncode == 1 and "CI=true requires every prerequisite" in in_ci.stdout


def test_a_python_unit_file_passes_only_if_it_runs_a_test(tmp_path):
    copy(tmp_path, "tests/python/run.py")
    for method, status in [("test_it(self): pass", 0), ("test_it(self): self.fail()", 1), ("it(self): pass", 1),
                           ("test_it(self): self.skipTest('')", 1)]:
        (tmp_path / "tests/python/test_it.py").write_text(
            "import unittest\nclass It(unittest.TestCase):\n    def " + method)
        assert run(tmp_path, sys.executable, "-B", "tests/python/run.py", "test_it").returncode == status, method


def test_a_pytest_file_that_runs_no_test_fails(tmp_path):
    shutil.copy(os.path.join(support.HERE, "pytest.ini"), tmp_path)
    empty = {"test_class.py": "class TestIt: pass", "test_name.py": "def check_it(): pass",
             "test_rows.py": "import pytest\n@pytest.mark.parametrize('row', [])\ndef test_it(row): pass"}
    for name, text in {**empty, "test_good.py": "def test_it(): pass"}.items():
        (tmp_path / name).write_text(text)
    done = run(tmp_path, sys.executable, "-m", "pytest", "-p", "harness.selection", PYTHONPATH=support.HERE)
    assert done.returncode != 0 and re.findall(r"^ERROR (\w+\.py)", done.stdout, re.M) == list(empty)


def test_a_scenario_without_a_trace_fails(build, tmp_path):
    (tmp_path / "empty.txt").touch()
    done = run(tmp_path, os.path.join(build.programs, "tests/scenarios/scenario"), "empty.txt")
    assert done.returncode == 1 and "runs no test" in done.stderr


def test_a_test_file_that_nothing_runs_is_reported(tmp_path):
    copy(tmp_path, "tests/tidy/orphans.py", "tests/tidy/files.py", "tests/unit/CMakeLists.txt")
    orphans = {"integration/it.py": "def test_it(): pass", "unit/lease.c": "TEST(it)",
               "unit/client/native/libquoral_it.c": "TEST(it)",
               "python/it.py": "class It(TestCase):\n\n    def test_it(self): pass",
               **dict.fromkeys(["python/more/test_it.py", "sim/test_it.c", "unit/fuzz_it.c", "it_test.go", "it.test.js",
                                "test_it.sh", "scenarios/files/it"], "")}
    for name, text in {**orphans, "unit/base/test_it.c": "TEST(it)"}.items():
        (tmp_path / "tests" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "tests" / name).write_text(text)
    done = run(tmp_path, sys.executable, "tests/tidy/orphans.py")
    assert done.returncode == 1 and re.findall(r"^tests/(\S+):", done.stdout, re.M) == sorted(orphans)


def test_the_summary_has_one_line_for_all_tests_that_need_go(tmp_path):
    copy(tmp_path, "dev", "tests/suites.sh")
    with open(tmp_path / "tests/suites.sh", "a", encoding="utf-8") as file:
        file.write("cmd_test() { begin_suite test; step work cat report; end_suite; }\n")
    (tmp_path / "report").write_text("SKIPPED [11] a.py:1: the reference is etcd 3.4; Go 1.27 builds a current one\n"
                                     "SKIPPED [1] b.py:2: needs root\nSKIPPED [2] c.py:3: go is not installed\n")
    go, root = (line.strip() for line in run(tmp_path, "./dev", "test").stdout.splitlines() if "skipped" in line)
    assert go.startswith("13 skipped: to run them, put Go 1.27") and root == "1 skipped: needs root"


def test_check_lints_what_is_not_upstream_yet(tmp_path):
    support.need_programs("git", "clang-format")
    upstream, clone = tmp_path / "upstream", tmp_path / "clone"

    def git(root, *arguments):
        run(root, "git", "-c", "user.name=test", "-c", "user.email=test@localhost", *arguments,
            GIT_CONFIG_GLOBAL=os.devnull).check_returncode()

    copy(upstream, "tests/tidy/files.py", "tests/tidy/format.py")
    for name in "unchanged", "committed", "edited":
        (upstream / (name + ".c")).write_text("int  a;\n")
    for arguments in ["init"], ["add", "."], ["commit", "-m", "all"], ["clone", ".", clone]:
        git(upstream, *arguments)
    for name in "committed", "edited", "new":
        (clone / (name + ".c")).write_text("int  b;\n")
    git(clone, "commit", "-m", "one", "committed.c")

    def findings(changed):
        done = run(clone, "tests/tidy/format.py", QUORAL_LINT_CHANGED=changed)
        assert done.returncode == 1
        return {line.partition(".c:")[0] for line in done.stderr.splitlines() if ".c:" in line}

    assert findings("1") == {"committed", "edited", "new"}
    assert findings("") == {"committed", "edited", "new", "unchanged"}
