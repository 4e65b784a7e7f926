"""The goals of pools and `serve` in docs/BENCHMARKS.md: `./dev bench timings 'pool_*'`.

Jobs sleep, so that the workers' capacity does not depend on the number of cores. QUICK=1 only shows that the rows run.
"""

import contextlib
import os
import statistics
import subprocess
import sys

from harness import resources, support
from harness.native_cluster import NativeCluster
from harness.program import Program
from services.world import World

HERE = os.path.dirname(os.path.abspath(__file__))
PYTHON = ["env", "PYTHONPATH=" + os.path.join(support.ROOT, "client", "python", "src"), sys.executable,
          os.path.join(HERE, "pool_load.py")]
SCALE, ROUNDS = (0.3, 1) if os.environ.get("QUICK") else (1, int(os.environ.get("ROUNDS", 5)))
CALLERS = 4
SLOW = 100  # as in pool_load.c


def languages(build):
    return {"C": [os.path.join(build.programs, "tests", "bench", "pool_load")], "Python": PYTHON}


@contextlib.contextmanager
def service(build, load, workers, mode="serve"):
    """Starts a member and its workers, and yields the member's endpoint."""
    with resources.scope():
        members = NativeCluster(build.server, support.scratch("timing", in_memory=True), size=1).start()
        for _ in range(workers):
            Program(*load, mode, members.native)
        world = World(build, members)
        support.wait_until("the workers are registered", lambda: len(world.keys("/services/")) == workers)
        yield members.native


def offer(load, endpoint, rate, job_s, timeout_s, seconds, has_slow_jobs=False):
    """Returns the end time and the latency of each quick job that succeeded, in seconds."""
    callers = []
    for i in range(CALLERS):
        slow_at = i * SLOW // CALLERS if has_slow_jobs else -1
        numbers = (rate / CALLERS, job_s * 1e6, timeout_s * 1e3, slow_at, seconds)
        callers.append(Program(*load, "paced", endpoint, *map(str, numbers)))
    for caller in callers:
        caller.expect("^ready")
    for caller in callers:
        caller.say("\n")
    assert not any(caller.wait() for caller in callers)  # the output fits in a pipe
    values = [float(word) for caller in callers for word in caller.text.split()[1:]]
    return list(zip(values[::2], values[1::2]))


def compare(case, goal, in_flight, callers):
    """Runs two echo callers in alternating rounds. Returns their rates, and the first divided by the second."""
    rates = {name: [] for name in callers}
    for number in range(ROUNDS):
        for name in sorted(callers, reverse=number % 2 == 1):
            output = subprocess.check_output([*callers[name], str(in_flight), "256", str(0.5 * SCALE)])
            rates[name].append(float(output.split()[0]))
    rates = {**{name + ", requests/s": values for name, values in rates.items()},
             "ratio (goal: at least %g)" % goal: [ours / theirs for ours, theirs in zip(*rates.values())]}
    return {"%s, %d in flight: %s" % (case, in_flight, name): statistics.median(rates[name]) for name in rates}


def measure_pool_overload(build):
    """successes of four callers under overload, with four workers, jobs of 20 ms and a timeout of 0.5 s"""
    workers, job_s, seconds, rows = 4, 0.02, 8 * SCALE, {}
    capacity = workers / job_s
    for language, load in languages(build).items():
        with service(build, load, workers) as endpoint:
            for factor in (1.25, 3):
                # Only the second half counts, because even a pool that collapses succeeds until its queue is long.
                done = sum(seconds / 2 <= end < seconds
                           for end, _ in offer(load, endpoint, factor * capacity, job_s, 0.5, seconds))
                rows["%s, %g times capacity: %% of capacity (goal: above 90)" % (language, factor)] = (
                    100 * done / (capacity * seconds / 2))
    return rows


def measure_pool_slow_jobs(build):
    """jobs of 10 ms from four callers to eight workers at half load, while every hundredth takes 1 s"""
    workers, job_s, rows = 8, 0.01, {}
    rate = workers / 2 / (job_s * (SLOW - 1 + SLOW) / SLOW)
    for language, load in languages(build).items():
        with service(build, load, workers) as endpoint:
            results = offer(load, endpoint, rate, job_s, 60, 12 * SCALE, has_slow_jobs=True)
        percentiles = statistics.quantiles([latency / job_s for _, latency in results], n=100)
        rows[language + ": quick jobs' median, in job lengths"] = percentiles[49]
        rows[language + ": quick jobs' p99, in job lengths (goal: below 5)"] = percentiles[98]
    return rows


def measure_pool_grpcio(build):
    """the Python pool and grpcio, each with one echo worker that has one handler thread"""
    address, rows = Program(*PYTHON, "grpc-serve").expect(r"^(.+)\n")[1], {}
    with service(build, PYTHON, 1) as endpoint:
        for in_flight, goal in ((1, 1.5), (32, 3)):
            rows.update(compare("Python", goal, in_flight,
                                {"pool": [*PYTHON, "pool", endpoint], "grpcio": [*PYTHON, "grpc", address]}))
    return rows


def compile_load(source, programs):
    path, library = os.path.join(support.scratch("pool"), "pool_load"), os.path.join(programs, "client", "native")
    subprocess.run(["cc", "-O2", "-I", os.path.join(source, "client"), "-o", path, os.path.join(HERE, "pool_load.c"),
                    "-L", library, "-Wl,-rpath," + library, "-lquoral", "-lzmq", "-lm", "-DRELEASED"], check=True)
    return path


def measure_pool_baseline(build):
    """the pools with four echo workers, beside the pools and workers of another version"""
    if "BASELINE" not in os.environ:
        print("  skipped: set BASELINE to a checkout of that version with a release build, or BASELINE_BUILD too")
        return {}
    baseline, rows = os.path.abspath(os.environ["BASELINE"]), {}
    new_c = [compile_load(support.ROOT, build.programs)]
    old_c = [compile_load(baseline, os.environ.get("BASELINE_BUILD", os.path.join(baseline, "build", "release")))]
    old_python = ["env", "PYTHONPATH=" + os.path.join(baseline, "client", "python", "src"), *PYTHON[2:]]
    for case, mode, new, old in (("REP workers", "worker", new_c, old_c), ("quoral_serve", "serve", new_c, old_c),
                                 ("Python", "serve", PYTHON, old_python)):
        with service(build, new, 4, mode) as ours, service(build, old, 4, mode) as theirs:
            for in_flight in (1, 64):
                rows.update(compare(case, 1, in_flight,
                                    {"this version": [*new, "pool", ours], "baseline": [*old, "pool", theirs]}))
    return rows
