"""Measures the times that the manual states, such as failover and expiry. Tests never assert them.

Runs the functions measure_NAME(build) in the timing_*.py files of this folder. Each returns {label: median}.
"""

import argparse
import fnmatch
import importlib
import pathlib
import signal
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "integration"))
from harness import resources  # noqa: E402
from harness.fixtures import Build  # noqa: E402


def measurements():
    modules = [importlib.import_module(path.stem) for path in sorted(HERE.glob("timing_*.py"))]
    return {name.removeprefix("measure_"): function for module in modules
            for name, function in vars(module).items() if name.startswith("measure_")}


def main():
    parser = argparse.ArgumentParser(prog="./dev bench timings", description=__doc__.splitlines()[0])
    parser.add_argument("pattern", nargs="?", default="*", help="the measurements to run (default: all)")
    parser.add_argument("--build", default=HERE.parents[1] / "build" / "release", type=pathlib.Path)
    options = parser.parse_args()
    # A shell ignores SIGINT in background jobs, and the measured programs would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    available = measurements()
    names = fnmatch.filter(available, options.pattern)
    if not names:
        parser.error("no measurement matches; choose from " + ", ".join(available))
    build = Build(str(options.build.resolve()), None)
    for name in names:
        print("%s: %s" % (name, available[name].__doc__.splitlines()[0]), flush=True)
        with resources.scope():
            for label, value in available[name](build).items():
                print("  %12.6g  %s" % (value, label), flush=True)


if __name__ == "__main__":
    main()
