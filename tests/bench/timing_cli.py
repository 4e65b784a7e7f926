"""How quickly `quoralctl lock` stops a command that ignores SIGTERM (docs/reference/quoralctl.md)."""

import os
import signal
import statistics
import time

from harness import support
from harness.client import Ctl
from harness.program import Program

TTL_S = 3
RUNS = 3


def measure_stop_when_lost(build):
    """Time until a command under a lock with a TTL of 3 s is killed."""
    server = support.Server(build.server, os.path.join(support.scratch("lock", in_memory=True), "data")).start()
    faults = {"after the server hangs, s": lambda holder: server.pause(),
              "after quoralctl is killed, s": lambda holder: holder.process.kill()}
    results = {}
    for label, fault in faults.items():
        times = []
        for _ in range(RUNS):
            holder = Program(*Ctl(build.ctl, server).command, "lock", "--ttl=%d" % TTL_S,
                             "lock%d" % time.monotonic_ns(), "--", "sh", "-c",
                             "trap '' TERM; echo $$; exec sleep infinity")
            pid = int(holder.expect(r"^(\d+)\n")[1])
            fault(holder)
            begin = time.monotonic()
            support.wait_until("the command is killed", lambda: not support.thread_states(pid) - {"Z"}, interval=0.002)
            times.append(time.monotonic() - begin)
            server.process.send_signal(signal.SIGCONT)
            holder.wait()
        results[label] = statistics.median(times)
    return results
