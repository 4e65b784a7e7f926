"""Times that docs/reference/protocol.md and docs/reference/libquoral.md state."""

import os
import signal
import statistics
import time

from harness import native_client, support
from harness.client import rpc
from harness.program import Program

ROUNDS = 5


def new_member(build):
    return support.Server(build.server, support.scratch("timing", in_memory=True) + "/data").enable_zeromq().start()


def measure_zeromq_shutdown(build):
    """Time from SIGTERM to the exit of a member while a ZeroMQ client holds a watch open."""
    watch = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k")).SerializeToString()
    seconds = []
    for _ in range(ROUNDS):
        member = new_member(build)
        client = native_client.Client(member.native)
        client.hello()
        client.next_message(client.begin("etcdserverpb.Watch/Watch", watch, end=False))
        seconds.append(member.terminate()[1])
    return {"shutdown, ms": 1000 * statistics.median(seconds)}


def measure_libquoral_drain(build):
    """Time that a drain with a window of 5 s takes when the only subscriber announces itself."""
    member, example = new_member(build), os.path.join(build.programs, "client", "examples", "example_")
    discover = Program(example + "discover", member.native, "resize")
    discover.expect("^fresh at")
    seconds = []
    for _ in range(ROUNDS):
        worker = Program(example + "worker", member.native, "resize", "tcp://w:1")
        discover.expect("^added")
        begin = time.monotonic()
        worker.signal(signal.SIGTERM)
        worker.wait()
        seconds.append(time.monotonic() - begin)
    return {"drain, ms": 1000 * statistics.median(seconds)}
