#!/usr/bin/env python3
"""Runs flake8 on the Python files, and mypy on those that are not tests. Files listed in older.txt are skipped."""
import subprocess
import sys

from files import ROOT, newer_files


def is_python(name: str) -> bool:
    """Scripts have no suffix, so their first line decides."""
    with open(ROOT / name, "rb") as file:
        first = file.readline(100)
    return name.endswith(".py") or (first.startswith(b"#!") and b"python" in first)


def main() -> int:
    files = [name for name in newer_files("") if is_python(name)]
    # mypy checks the whole source if any of it has changed, because a new signature affects the callers.
    source = [name for name in newer_files("", only_changed=False)
              if not name.startswith("tests/") and name != "conftest.py" and is_python(name)]
    failures = 0
    if files:
        failures |= subprocess.run(["flake8", "--max-line-length", "120", *files], cwd=ROOT, check=False).returncode
    if set(source) & set(files):
        # Both directories have a worker.py, and one run of mypy takes each module name only once.
        for skipped in ("docker/example/", "client/python/examples/"):
            command = ["mypy", "--strict", "--scripts-are-modules", "--cache-dir", "/dev/null",
                       *(name for name in source if not name.startswith(skipped))]
            failures |= subprocess.run(command, cwd=ROOT, check=False).returncode
    print(f"{len(files)} files, {len(set(source) & set(files))} of them with types")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
