#!/usr/bin/env python3
"""Finds the test files that nothing runs, because they have the wrong name, folder or language."""
import re
import sys

from files import ROOT, source_files

# A file is a test if its path or its content looks like one.
TEST_PATH = re.compile(r"(^|/)(test[_-]|fuzz_)[^/]*$(?<!\.h)|[_.](test|spec)\.\w+$|\.bats$|^tests/scenarios/files/")
TEST_CONTENT = {
    ".c": rb"^TEST\(|^int LLVMFuzzerTestOneInput\(.*\)$",
    ".py": rb"^(async )?def test_|^class .*Test.*:\n(?:(?: .*)?\n)*? +(async )?def test_",
    ".go": rb"^func Test\w*\(\w+ \*testing\.",
    ".js": rb"\bnode:test\b",
}
# The files that CMake's globs and pytest find.
DISCOVERED = re.compile(r"tests/(unit/(\w+/)*test_\w+\.c|python/test_\w+\.py|integration/(\w+/)*test_\w+\.py"
                        r"|fuzz/fuzz_\w+\.c|scenarios/files/\w+\.txt)")
# The start of a path -> the file that must name each such test.
RUNNERS = {
    "tests/unit/client/native/libquoral_": "tests/unit/CMakeLists.txt",
    "packaging/monitoring/": "tests/integration/web/test_monitoring.py",
}
NOT_TESTS = {"tests/support/core_test.c", "tests/support/core_test.h", "tests/support/test_main.c"}


def is_test(name: str) -> bool:
    path = ROOT / name
    content = TEST_CONTENT.get(path.suffix)
    return bool(TEST_PATH.search(name) or (content and re.search(content, path.read_bytes(), re.M)))


def is_run(name: str) -> bool:
    mention = re.compile(r"^[^#\n]*\b%s\b" % re.escape((ROOT / name).stem), re.M)
    return bool(DISCOVERED.fullmatch(name)) or any(
        name.startswith(start) and mention.search((ROOT / runner).read_text("utf-8"))
        for start, runner in RUNNERS.items())


def main() -> int:
    orphans = [name for name in source_files("", only_changed=False)
               if name not in NOT_TESTS and "__pycache__" not in name and is_test(name) and not is_run(name)]
    for name in orphans:
        print(f"{name}: nothing runs this test; rename or move it, or list its runner in tests/tidy/orphans.py")
    return 1 if orphans else 0


if __name__ == "__main__":
    sys.exit(main())
