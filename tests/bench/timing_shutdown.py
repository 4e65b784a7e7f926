"""How long a member takes to stop."""

import os
import statistics

from harness import support
from harness.load import Load


def measure_sigterm(build):
    """Time from SIGTERM to exit, with 128 writes in flight."""
    server = support.Server(build.server, os.path.join(support.scratch("sigterm", in_memory=True), "data"))
    seconds = []
    for number in range(5):
        load = Load(server.start().client_port, "t%d" % number, number).start()
        load.wait_for(500)
        seconds.append(server.terminate()[1])
        load.join()
    return {"SIGTERM to exit (ms)": 1000 * statistics.median(seconds)}
