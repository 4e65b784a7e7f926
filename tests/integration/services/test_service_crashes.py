"""What `quoralctl service run` logs and records when its program ends, and the health that follows from it."""

import json
import os
import re
import signal
import socket
import sys

import pytest

from harness.support import wait_until
from services.world import LONG_TTL_S, POLL_S, World

# Runs a line of its input. An argument is a ZeroMQ address to serve at.
PROGRAM = """import os, signal, sys
if sys.argv[1:]:
    import zmq
    server = zmq.Context().socket(zmq.REP)
    server.bind(sys.argv[1])
os.write(1, b"started\\n")
exec(input())"""


@pytest.fixture(scope="module")
def world(build, new_cluster):
    world = World(build, new_cluster(size=1, secret=True))
    world.members.members[0].wait_for_log("feature level has risen")
    return world


def start(world, name, *flags, proxy=None):
    """Returns a registered runner that may only serve this service."""
    credentials = world.members.credentials(name)
    if not os.path.exists(credentials):
        world.members.create(name, "--serve", name)
    runner = world.run("env", "QUORAL_CREDENTIALS=" + credentials, "sh", "-c", 'exec "$@" 2>&1', "sh", world.build.ctl,
                       "service", "run", "--native-endpoints=" + world.members.native, "--name=" + name, "--instance=w",
                       "--ttl=%d" % LONG_TTL_S, "--drain=0s", "--proxy=" + proxy if proxy else "--addr=a", *flags, "--",
                       sys.executable, "-c", PROGRAM, *filter(None, [proxy]))
    runner.expect("^started$")
    wait_until("it is registered", lambda: "w registered\n" in runner.read())
    return runner


def health(world, *flags):
    code, output = world.members.ctl("service", "list", "--health", *flags)
    assert code == 0, output
    return output


def row_after_the_registration(world, name):
    """Waits until the member's list has the newest instance, and with it everything earlier."""
    (key,) = world.keys("/services/%s/" % name)

    def row():
        rows = [row for row in json.loads(health(world, "-w", "json")) if row["name"] == name]
        return rows if rows and rows[0]["last_change"]["revision"] >= key.mod_revision else None

    return wait_until("the member lists the instance", row, interval=POLL_S)[0]


def test_three_failures_degrade_a_service_also_after_a_restart_of_the_member(world, directory):
    proxy = "ipc://%s/program" % directory
    failures = ("os._exit(3)", 3, None), ("os._exit(1)", 1, proxy), ("os.kill(os.getpid(), 9)", 137, proxy)
    for line, code, address in failures:
        runner = start(world, "crashes", proxy=address)
        assert row_after_the_registration(world, "crashes")["health"] == "healthy"
        runner.say(line + "\n")
        assert runner.wait() == code
        assert re.findall(".*killed.*", runner.text) == ["w: the program was killed by SIGKILL"] * (code == 137)
    runner = start(world, "crashes")
    row = row_after_the_registration(world, "crashes")
    assert (row["health"], row["ready"]) == ("degraded", 1)
    assert row["crash_loop"]["health_error"] == "program failed: killed by SIGKILL"
    assert re.search("Warning: service crashes: crash loop: w left .*program failed: killed by SIGKILL", health(world))
    world.members.members[0].terminate()
    world.members.members[0].start()
    assert row_after_the_registration(world, "crashes")["crash_loop"] == row["crash_loop"]


def last_value(world, name):
    """The value with which the instance's key was removed."""
    wait_until("the key is removed", lambda: not world.keys("/services/%s/" % name))
    revision = json.loads(world.members.ctl("get", "a", "-w", "json")[1])["header"]["revision"]
    code, output = world.members.ctl("get", "/services/%s/w" % name, "--print-value-only", "--rev=%d" % (revision - 1))
    assert code == 0, output
    return json.loads(output)


ON_SIGTERM = "signal.signal(15, lambda *_: %s); os.write(1, b'set\\n'); input()"


@pytest.mark.parametrize("name, line, number, code, logged", [
    ("recycled", "os._exit(0)", None, 0, None),
    ("stopped", "os.kill(os.getpid(), 15)", None, 143, "SIGTERM"),
    ("deployed", "os.write(1, b'set\\n'); input()", signal.SIGTERM, 143, None),
    ("reloaded", "os.write(1, b'set\\n'); input()", signal.SIGUSR1, 138, None),
    ("unclean", ON_SIGTERM % "os._exit(1)", signal.SIGTERM, 1, None),
    ("overdue", ON_SIGTERM % "os.kill(os.getpid(), 9)", signal.SIGTERM, 137, "SIGKILL")])
def test_requested_end_is_not_recorded_as_a_failure(world, name, line, number, code, logged):
    runner = start(world, name)
    runner.say(line + "\n")
    if number:
        wait_until("the program is prepared", lambda: "set\n" in runner.read())
        runner.signal(number)
    assert runner.wait() == code
    assert re.findall(r"killed by (\w+)", runner.text) == ([logged] if logged else [])
    assert "Warning" not in runner.text
    assert "health_error" not in last_value(world, name)


def test_death_by_the_shards_signal_is_not_recorded_as_a_failure(world):
    runner = start(world, "sharded", "--shards=1", "--shards-signal=ALRM")
    runner.say("signal.signal(14, lambda *_: signal.signal(14, signal.SIG_DFL) and signal.raise_signal(14)); "
               "__import__('threading').Event().wait()\n")
    assert runner.wait() == 128 + signal.SIGALRM
    assert "killed" not in runner.text

    def removal():
        changes = [row["last_change"] for row in json.loads(health(world, "-w", "json")) if row["name"] == "sharded"]
        return [change for change in changes if change["event"] == "left"]

    assert "health_error" not in wait_until("the member lists the removal", removal, interval=POLL_S)[0]


def test_failure_of_a_paused_instance_is_recorded(world):
    runner = start(world, "paused", "--ttl=6")
    world.members.administer("service", "pause", "paused", "w")
    runner.say("os._exit(2)\n")
    assert runner.wait() == 2
    assert last_value(world, "paused")["health_error"] == "program failed: exit status 2"


def test_runner_exits_although_the_cluster_does_not_answer(world):
    runner = start(world, "alone")
    member = world.members.members[0]
    member.pause()
    try:
        runner.say("os._exit(3)\n")
        assert runner.wait() == 3
    finally:
        member.process.send_signal(signal.SIGCONT)


def test_a_flag_that_takes_a_list_may_be_repeated(world):
    start(world, "twice", "--metadata=a=1", "--metadata=b=2")
    assert json.loads(world.keys("/services/twice/")[0].value)["metadata"] == {"a": "1", "b": "2"}


@pytest.mark.parametrize("host, code", [("127.0.0.1", 1), ("127.0.0.2", 7)])
def test_worker_that_takes_the_port_of_its_program_explains_it(world, host, code):
    with socket.socket() as reserved:  # a listener can share it, but no other test is given the port
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        port = reserved.getsockname()[1]
        runner = world.service("run", "--name=port", "--proxy=tcp://127.0.0.1:%d" % port, "--", "sh", "-c", "exit 7",
                               QUORAL_WORKER_BIND="tcp://%s:%d" % (host, port))
        assert runner.wait() == code
    assert ("takes the program's address" in runner.text) == (code == 1)
