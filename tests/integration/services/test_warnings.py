"""The libraries warn once of what only looks safe, and a healthy program gets no warning."""

import json
import re
import signal
import uuid
from typing import Any

import pytest

from harness.client import rpc
from harness.program import Program
from harness.support import wait_until
from services.world import World

both = pytest.mark.parametrize("world", ["c", "python"], indirect=True)


@pytest.fixture(scope="module")
def members(new_cluster: Any) -> Any:
    return new_cluster(size=1, secret=True)


@pytest.fixture
def world(build: Any, members: Any, request: Any) -> World:
    return World(build, members, python=getattr(request, "param", "c") == "python")


def start(world: World, case: str, name: str = "", **environment: str) -> tuple[Program, str]:
    name = name or uuid.uuid4().hex
    program = world.run(world.test_program("warned_client"), case, name, QUORAL_NATIVE_ENDPOINTS=world.members.native,
                        **environment)
    program.expect("^started$")
    return program, name


def warnings(program: Program, *expected: str) -> list[str]:
    """Waits for the expected lines, ends the program, and returns its log without the routine lines."""
    for pattern in expected:
        program.seen = 0
        program.expect(pattern)
    assert program.end() == 0
    return re.findall("^log (?!connected|.* has the address)(.*)", program.text, re.M)


@both
def test_losses_are_logged_but_releases_are_not(world: World) -> None:
    assert not warnings(start(world, "own")[0])
    program, name = start(world, "own")
    lease = re.findall(r"^lease (\w+)", program.text, re.M)[0]
    for number in int(lease, 16), world.keys(name)[0].lease:
        world.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=number))
    successor, _ = start(world, "own", name)
    assert len(warnings(program, f"lease {lease} is lost", f"lock {name} is lost", f"a of {name} is taken")) == 3
    assert not warnings(successor)


def test_a_stall_is_logged_as_the_cause_of_losses(world: World) -> None:
    stalled = []
    for python in False, True:  # both libraries share the wait for the TTL
        world.python = python
        program, name = start(world, "own")
        lease = re.findall(r"^lease (\w+)", program.text, re.M)[0]
        world.call("KV/Put", rpc.PutRequest(key=name.encode(), lease=int(lease, 16)))
        program.signal(signal.SIGSTOP)
        stalled.append((program, name, lease))
    for program, name, lease in stalled:
        wait_until("the leases expire", lambda: not world.keys(name) and not world.keys(f"/services/{name}/"))
        program.signal(signal.SIGCONT)
        cause = " has expired because this process was stalled .* raise the TTL of 6 s$"
        lines = warnings(program, f"lease {lease}{cause}", f"lock {name}{cause}", f"instance a of {name}{cause}",
                         f"lease {lease} is lost", f"lock {name} is lost")
        assert sum("has expired" in line for line in lines) == 3 and "silence" not in program.text


def test_libquoral_logs_a_key_outside_the_cache(world: World) -> None:
    assert len(warnings(start(world, "cache")[0], "the key .rate. is outside the cache of ./config/.")) == 1


@both
@pytest.mark.parametrize("case, secure", [("null", "true"), ("null", "invalid"), ("curve", "true"), ("plain", "true")])
def test_an_own_socket_is_open_without_a_mechanism(world: World, case: str, secure: str) -> None:
    program, name = start(world, case, QUORAL_SECURE_WORKERS=secure)
    assert json.loads(world.keys("/services/" + name)[0].value).get("open", False) == (case == "null")
    expected = ["accepts any caller"] if (case, secure) == ("null", "true") else []
    assert len(warnings(program, *expected)) == len(expected)


@pytest.mark.parametrize("secure", ["true", "false"])
def test_service_run_says_that_an_address_is_not_secured(world: World, secure: str) -> None:
    program = world.service("run", "--name=run", "--addr=a:1", "--", "true", QUORAL_SECURE_WORKERS=secure)
    assert program.end() == 0 and program.text.count("does not apply to --addr") == (secure == "true")


def test_a_replaced_signal_handler_is_logged(world: World) -> None:
    early, ignored, late = (start(world, case)[0] for case in ("early-czmq", "ignored", "late-czmq"))
    assert len(warnings(late, "signal handler was replaced.*zsys_init")) == 1
    assert not warnings(early) and not warnings(ignored)
