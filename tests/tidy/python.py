#!/usr/bin/env python3
"""The usual linter on Python files, and the usual type checker on those that are no tests.

usage: python.py SOURCE_DIR
Files older than these checks (older.txt) are left alone.
"""
import pathlib
import subprocess
import sys


def new_files(root: pathlib.Path) -> list[str]:
    listed = subprocess.run(["git", "-C", str(root), "ls-files", "*.py"], capture_output=True, text=True, check=False)
    names = listed.stdout.split()
    if listed.returncode != 0:  # no checkout
        names = [str(path.relative_to(root)) for folder in ("client", "docker", "tests") for path in
                 (root / folder).rglob("*.py")]
    older = set((root / "tests/tidy/older.txt").read_text(encoding="utf-8").split())
    return sorted(set(names) - older)


def main() -> int:
    root = pathlib.Path(sys.argv[1])
    files = new_files(root)
    source = [name for name in files if not name.startswith("tests/")]
    failures = subprocess.run(["flake8", "--max-line-length", "120", *files], cwd=root, check=False).returncode
    if source:
        command = ["mypy", "--strict", "--cache-dir", "/dev/null", *source]
        failures |= subprocess.run(command, cwd=root, check=False).returncode
    print(f"{len(files)} files, {len(source)} of them with types")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
