"""Measures how CPU time grows with size. Each case runs at two sizes, each time on a new secured member.

The cases are the functions grow_NAME(trial, size) in the growth_*.py files of this folder.
"""

import argparse
import fnmatch
import importlib
import logging
import pathlib
import resource
import statistics
import sys
from typing import Callable

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parent / "integration"), str(HERE.parents[1] / "client" / "python" / "src")]
from harness import resources  # noqa: E402
from harness.fixtures import Build  # noqa: E402
from trial import Trial  # noqa: E402

FACTOR = 10
TOLERANCE = 2.5  # for caches and logarithms

Case = Callable[[Trial, int], None]


def find_cases() -> dict[str, Case]:
    modules = [importlib.import_module(path.stem) for path in sorted(HERE.glob("growth_*.py"))]
    return {name.removeprefix("grow_"): function for module in modules
            for name, function in vars(module).items() if name.startswith("grow_")}


def measure(build: Build, case: Case, size: int) -> dict[tuple[str, bool], float]:
    with resources.scope():
        trial = Trial(build)
        case(trial, size)
        return trial.seconds


def report(build: Build, name: str, case: Case, rounds: int) -> None:
    assert case.__defaults__ and case.__doc__
    sizes = case.__defaults__[0], FACTOR * case.__defaults__[0]
    print(f"{name}: {sizes[0]:,} and {sizes[1]:,} {case.__doc__}", flush=True)
    results = [[measure(build, case, size) for size in sizes] for _ in range(rounds)]
    for label, is_single in results[0][0]:
        small, large = (statistics.median(result[i][label, is_single] for result in results) for i in range(2))
        ratio, work = large / max(small, 1e-9), 1 if is_single else FACTOR
        note = "  GROWS FASTER THAN ITS WORK" if ratio > TOLERANCE * work else ""
        print(f"  {small * 1e3:10.3f} {large * 1e3:10.3f} ms {ratio:6.1f} times, for {work:2} times the work",
              label + note, sep="  ", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="./dev bench growth", description=__doc__.splitlines()[0])
    parser.add_argument("pattern", nargs="?", default="*", help="the cases to run (default: all)")
    parser.add_argument("--rounds", default=1, type=int, help="print the medians of this many rounds (default: 1)")
    parser.add_argument("--build", default=HERE.parents[1] / "build" / "release", type=pathlib.Path)
    options = parser.parse_args()
    cases = find_cases()
    names = fnmatch.filter(cases, options.pattern)
    if not names:
        parser.error("no case matches; choose from " + ", ".join(cases))
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))  # for the pools
    logging.disable(logging.WARNING)  # one case causes an outage
    for name in names:
        report(Build(str(options.build.resolve()), None), name, cases[name], options.rounds)


if __name__ == "__main__":
    main()
