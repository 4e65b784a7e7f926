"""A secured `service run` stops a program that other hosts could call directly (docs/reference/http_workers.md)."""

import socket
import sys
from typing import Any

import pytest

from harness import netns, support
from harness.program import Program
from harness.setups import Setup
from services.world import LONG_TTL_S, World

# It listens on each HOST:PORT among its arguments.
HTTP = """
import select, socket, sys
servers = [socket.create_server((host, int(port)), family=socket.AF_INET6 if ":" in host else socket.AF_INET,
                                dualstack_ipv6=host == "::")
           for host, _, port in (word.rpartition(":") for word in reversed(sys.argv[1:]))]
while True:
    select.select(servers, [], [])[0][0].accept()[0].close()
"""
ZEROMQ = """
import sys, zmq
server = zmq.Context().socket(zmq.REP)
server.ipv6 = sys.argv[2] == "ipv6"
server.bind(sys.argv[1])
server.recv()
"""
PROXY = "--proxy=http://127.0.0.1:8000"


@pytest.fixture
def world(network: netns.Network, build: Any, new_member: Any, new_cluster: Any) -> World:
    network.add_node()  # gives this side the address netns.HUB
    return World(build, Setup(True, new_member, new_cluster).cluster(size=1))


def start(world: World, flag: str, source: str, *arguments: str, **environment: str) -> Program:
    """The server is a child of the program, as under `npm start`."""
    return world.service("run", "--name=web", flag, "--ttl=%d" % LONG_TTL_S, "--drain=0s", "--", "sh", "-c",
                         '"$@"; exit', "sh", sys.executable, "-uc", source, *arguments, **environment)


def test_a_program_that_listens_beyond_loopback_is_stopped_before_it_registers(world: World) -> None:
    cases = [("0.0.0.0", PROXY, HTTP, "0.0.0.0:8000"),
             ("0.0.0.0", "--forward=http://localhost:8000", HTTP, "0.0.0.0:8000"),
             (netns.HUB, PROXY, HTTP, "127.0.0.1:8000", netns.HUB + ":8000"),
             ("0.0.0.0", "--proxy=tcp://127.0.0.1:8000", ZEROMQ, "tcp://*:8000", "ipv4")]
    if socket.has_dualstack_ipv6():
        cases += [("[::]", PROXY, HTTP, ":::8000"),
                  ("0.0.0.0", "--proxy=tcp://127.0.0.1:8000", ZEROMQ, "tcp://0.0.0.0:8000", "ipv6")]
    for host, flag, source, *arguments in cases:
        worker = start(world, flag, source, *arguments, QUORAL_ALLOW_OPEN_PROGRAM="false")
        error = worker.expect("^Error: .*\n| registered$")[0]
        assert "listens on %s:8000" % host in error and "QUORAL_ALLOW_OPEN_PROGRAM=true" in error
        assert worker.wait() == 1 and " registered" not in worker.read()
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.1", 8000))


@pytest.mark.hunt
def test_a_program_that_ignores_sigterm_is_killed(world: World) -> None:
    worker = world.service("run", "--name=web", PROXY, "--", "sh", "-c", 'trap "" TERM; exec "$@"', "sh",
                           sys.executable, "-uc", HTTP, "0.0.0.0:8000")
    worker.expect("^Error: the program was stopped", seconds=30 + support.PATIENCE_S)
    assert worker.wait() == 1


def assert_registers(worker: Program) -> None:
    assert worker.expect("^Error: .*\n| registered$")[0] == " registered"
    assert "Warning" not in worker.read()
    worker.process.terminate()
    worker.wait()


def test_an_open_port_can_be_asked_for(world: World) -> None:
    assert_registers(start(world, PROXY, HTTP, "0.0.0.0:8000", QUORAL_ALLOW_OPEN_PROGRAM="true"))
    assert_registers(start(world, PROXY, HTTP, "0.0.0.0:8000", QUORAL_SECURE_WORKERS="false"))


def test_other_ports_and_other_processes_do_not_count(world: World) -> None:
    assert_registers(start(world, PROXY, HTTP, "127.0.0.1:8000", "0.0.0.0:9090"))
    assert_registers(start(world, PROXY, HTTP, "127.0.0.1:8000", QUORAL_WORKER_BIND="tcp://%s:8000" % netns.HUB))
    if socket.has_dualstack_ipv6():
        with socket.create_server(("::", 8001), family=socket.AF_INET6):
            assert_registers(start(world, "--proxy=http://127.0.0.1:8001", HTTP, "127.0.0.1:8001"))


def test_a_program_starts_if_the_kernel_does_not_tell(world: World) -> None:
    hide = 'mount -t tmpfs none /proc/$$/net && exec "$@" 2>&1'
    assert_registers(world.run("unshare", "--mount", "sh", "-c", hide, "sh", world.build.ctl, "service", "run",
                               "--native-endpoints=" + world.members.native, "--name=web", PROXY, "--drain=0s", "--",
                               sys.executable, "-uc", HTTP, "0.0.0.0:8000"))
