#!/usr/bin/env python3
"""Runs clang-tidy on every C file and header that is not listed in older.txt, or on the named files.

Each header is checked as a file of its own, so it must include what it uses. The build may be one for gcc or clang.
It must be configured, and its generated headers must exist (the target generated_headers).
"""
import argparse
import concurrent.futures
import json
import os
import pathlib
import re
import shlex
import subprocess
import sys

from files import ONLY_CHANGED, ROOT, newer_files

# The path-sensitive analyzer gives up on a function after this many states. Its default is 225,000, with which the
# whole run takes about six times as long.
BOUNDED_NODES = 10000
# Starting clang-tidy costs as much as checking a small file, so one process checks several files.
BATCH_FILES = 12
FINDING = re.compile(r"^(\S+?):\d+:\d+: (?:warning|error|fatal error): ", re.M)


def preprocessor_flags(command: str) -> list[str]:
    flags, words = [], iter(shlex.split(command))
    for word in words:
        if word == "-isystem":
            flags += [word, next(words)]
        elif word.startswith(("-I", "-D", "-std=")):
            flags.append(word)
    return flags


def read_flags(build: pathlib.Path) -> dict[pathlib.Path, list[str]]:
    """Returns the flags of each source file. A file that is compiled several times keeps its first flags."""
    flags: dict[pathlib.Path, list[str]] = {}
    for entry in json.loads((build / "compile_commands.json").read_text(encoding="utf-8")):
        path = pathlib.Path(entry["file"]).resolve()
        if path not in flags:
            flags[path] = preprocessor_flags(entry["command"])
    return flags


def flags_of(path: pathlib.Path, flags: dict[pathlib.Path, list[str]]) -> list[str]:
    """Headers, and sources that this build leaves out, get the flags of the unit tests, which can include anything."""
    return flags.get(path) or flags[ROOT / "tests/unit/actors/runtime/test_runtime.c"] + [f"-I{ROOT}/client"]


def check(names: list[str], flags: list[str], is_bounded: bool, analyzes: bool, older: set[pathlib.Path]) -> str:
    """Returns the findings, or an empty string."""
    bound = ["-Xclang", "-analyzer-config", "-Xclang", f"max-nodes={BOUNDED_NODES}"] if is_bounded else []
    checks = [] if analyzes else ["--checks=-clang-analyzer-*"]
    done = subprocess.run(["clang-tidy", "--quiet", *checks, *names, "--", "-x", "c", "-w", *flags, *bound],
                          cwd=ROOT, capture_output=True, text=True, errors="replace", check=False)
    starts = list(FINDING.finditer(done.stdout))
    if done.returncode != 0 and (not starts or done.returncode < 0):
        return f"{', '.join(names)}: clang-tidy exited with status {done.returncode}\n{done.stdout}{done.stderr}"
    # A path of the analyzer can end in an inline function of an older header.
    ends = [match.start() for match in starts[1:]] + [len(done.stdout)]
    return "".join(done.stdout[match.start():end] for match, end in zip(starts, ends)
                   if (ROOT / match[1]).resolve() not in older or "[clang-diagnostic-error]" in done.stdout)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("files", nargs="*", type=pathlib.Path)
    parser.add_argument("--build", type=pathlib.Path, default=ROOT / "build/release", help="default: build/release")
    parser.add_argument("--full", action="store_true", help="run the analyzer, unbounded except in tests/")
    parser.add_argument("--jobs", type=int, default=len(os.sched_getaffinity(0)))
    options = parser.parse_args()

    names = [os.path.relpath(path.resolve(), ROOT) for path in options.files] or newer_files(".c", ".h")
    older = {ROOT / name for name in (ROOT / "tests/tidy/older.txt").read_text(encoding="utf-8").split()}
    older -= {ROOT / name for name in names}
    flags = read_flags(options.build)

    groups: dict[tuple[tuple[str, ...], bool], list[str]] = {}
    for name in names:
        is_bounded = not options.full or name.startswith("tests/")
        groups.setdefault((tuple(flags_of(ROOT / name, flags)), is_bounded), []).append(name)

    # Even the bounded analyzer takes as long as all other checks, so only the hunt runs it on the whole tree.
    analyzes = bool(options.full or options.files or ONLY_CHANGED)
    failed = False
    with concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
        batches = [pool.submit(check, group[start:start + BATCH_FILES], list(group_flags), is_bounded, analyzes, older)
                   for (group_flags, is_bounded), group in groups.items()
                   for start in range(0, len(group), BATCH_FILES)]
        for batch in batches:
            print(batch.result(), end="", flush=True)
            failed |= bool(batch.result())
    print(f"COUNT: clang-tidy: {len(names)} files, {'some' if failed else 'none'} with findings")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
