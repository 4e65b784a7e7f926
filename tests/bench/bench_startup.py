"""The ./dev bench rows that start a new secured cluster, with a CPU limit for each member. They need root.

The time ends when all three members have logged that they are ready. Polling them would use up their CPU time.
"""

import shutil
import tempfile
import time

from bench_fanout import Broken
from bench_secured import EtcdCluster, QuoralCluster
from harness import resources
from harness.cgroups import CpuLimit

# etcd always has --initial-cluster. With --join, founders first listen for members of an earlier cluster.
ROWS = {f"new cluster: {cpus} CPUs, {flag}": (cpus, flag == "--join")
        for cpus in (0.25, 0.05) for flag in ("--join", "--initial-cluster")}
GOALS = {(row, "s"): ("<=", 1.0) for row in ROWS}


def measure(bench, row: str, cpus: float, join: bool) -> None:
    directory = tempfile.mkdtemp(prefix="startup-", dir=bench.scratch)
    resources.defer(shutil.rmtree, directory, ignore_errors=True)
    try:
        limits = [CpuLimit(cpus) for _ in range(3)]
    except OSError as error:
        raise Broken(f"cannot create a CPU cgroup, which usually needs root: {error}") from error
    members = QuoralCluster(bench, directory, join=join) if bench.system == "quorald" else EtcdCluster(bench, directory)
    for limit, member in zip(limits, members.members):
        limit.apply_to(member)
    began = time.monotonic()
    members.start()
    seconds = time.monotonic() - began
    bench.pids = [member.process.pid for member in members.members]
    resources.defer(setattr, bench, "pids", None)
    cpu_seconds = bench.cpu_seconds()
    for member in members.members:
        members.call(member, "KV/Put", members.rpc.PutRequest(key=b"ready"))
    bench.record(row, s=seconds, CPU_s=cpu_seconds)


def run(bench) -> None:
    for row in filter(bench.wanted, ROWS):
        with resources.scope():
            measure(bench, row, *ROWS[row])
