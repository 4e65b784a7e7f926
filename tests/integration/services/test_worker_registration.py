"""What a worker registers, and when it leaves, in all languages (docs/guides/services.md)."""

import os
import re
import secrets
import time

import pytest
import zmq

from harness import netns, support
from harness.name_server import NameServer
from harness.support import wait_until
from services.pool_programs import Launcher, Service, plain_caller
from services.test_pool_scenarios import HANDLER_ERROR, RELEASED, SOCKET, scenario
from services.world import World

LANGUAGES = ("c", "python")
WINDOW_S, IDLE_S = 10, 5


@pytest.fixture(scope="module")
def launcher(build, new_cluster):
    return Launcher(World(build, new_cluster(size=1, zeromq=True)))


@pytest.fixture
def service(launcher, request):
    return Service(launcher, *request.param)


def writes(worker):
    return worker.world.keys(worker.key)[0].version


def ip(*commands):
    for words in commands:
        netns.Node.run_here("ip", *words.split())


def one_of_each(launcher, **options):
    """Returns a worker and its caller for each language. Only heartbeats end a connection to a lost address."""
    services = [Service(launcher, kind, kind) for kind in LANGUAGES]
    calling = {"credentials": options.get("credentials", ""), "heartbeat_timeout_ms": 3000, "attempts": 100}
    return [(one.worker(**options), one.caller(**calling)) for one in services]


def wait_for_host(pairs, host):
    for worker, caller in pairs:
        wait_until("the worker registers " + host, lambda: worker.address().startswith("tcp://%s:" % host))
        assert caller.request("hello", idempotent=True) == "ok hello"


def break_worker(worker, caller):
    for _ in range(4):
        assert caller.request("raise").startswith("failed 2 1")
    wait_until("the worker is failing", lambda: worker.registration().get("failing"))


@scenario(callers=["c"])
def test_only_repeated_unexpected_failures_are_registered(service):
    worker, caller = service.worker(), service.caller()
    for job in ["fail"] * 5 + ["raise", "raise", "raise", "hello"] * 3:
        caller.request(job)
    healthy = worker.registration()
    assert not {"failing", "open"} & set(healthy)
    break_worker(worker, caller)
    assert (worker.registration(), writes(worker)) == ({**healthy, "failing": True}, 2)


@pytest.mark.hunt
@scenario(callers=RELEASED[1::2], workers=LANGUAGES)
def test_released_pools_use_a_failing_worker_and_it_recovers(service):
    worker, caller = service.worker(), service.caller()
    break_worker(worker, caller)
    assert service.caller().request("fail") == HANDLER_ERROR
    wait_until("the worker has recovered", lambda: "failing" not in worker.registration())


@pytest.mark.parametrize("secret", [True, pytest.param(False, marks=pytest.mark.hunt)])
def test_address_comes_from_the_session_and_follows_it(network, build, new_cluster, directory, secret):
    node = network.add_node()
    cluster = new_cluster(size=1, join=True, zeromq=True, secret=secret,
                          make=lambda *arguments, label: netns.PlacedServer(node, *arguments, label))
    ip("link add name other type bridge", "address add 10.74.0.1/24 dev other", "link set other up",
       "route add default dev other")
    names, launcher = NameServer(directory, host="127.0.0.1"), Launcher(World(build, cluster))
    names.addresses["hangs.test"] = None
    options = {"bind": "default", "credentials": cluster.credentials("root") if secret else "",
               "endpoints": "hangs.test:2381," + cluster.native.replace(node.address, "member.test")}
    pairs = one_of_each(launcher, **options)
    fixed = [Service(launcher, kind, kind).worker(QUORAL_WORKER_ADDRESS="tcp://10.74.0.1:*", **options)
             for kind in LANGUAGES]
    wait_until("all workers listen", lambda: len(netns.Node.run_here("ss", "-Hltn").splitlines()) == 4)
    names.addresses["member.test"] = node.address
    wait_for_host(pairs, netns.HUB)
    assert [writes(worker) for worker, _ in pairs] == [1, 1]  # the guess was never registered

    ip("address del %s/24 dev hub" % netns.HUB, "address add 10.73.0.200/24 dev hub")
    cluster.channels.clear()
    wait_for_host(pairs, "10.73.0.200")
    assert all(worker.address().startswith("tcp://10.74.0.1:") and writes(worker) == 1 for worker in fixed)


@pytest.mark.asan
def test_address_follows_the_network_while_the_session_is_on_loopback(network, build, new_cluster):
    ip("link add name wifi type bridge", "link set wifi up", "address add 10.74.0.1/24 dev wifi",
       "route add default dev wifi")
    pairs = one_of_each(Launcher(World(build, new_cluster(size=1, zeromq=True))), bind="tcp://*:*")
    wait_for_host(pairs, "10.74.0.1")
    ip("address flush dev wifi")
    wait_for_host(pairs, "127.0.0.1")
    ip("address add 10.75.0.1/24 dev wifi", "route add default dev wifi")
    wait_for_host(pairs, "10.75.0.1")


@pytest.mark.hunt
def test_name_that_resolves_late_may_have_only_an_ipv6_address(network, build, new_cluster, directory):
    if not os.path.exists("/proc/net/if_inet6"):
        support.skip("the kernel has no IPv6")
    ip("address add fd00::1/64 dev lo nodad")
    cluster, names = new_cluster(size=1, zeromq=True, start=False), NameServer(directory, host="127.0.0.1")
    cluster.members[0].extra.append("--listen-native-urls=%s,tcp://[fd00::1]:2381" % cluster.native)
    cluster.start().leader()
    pairs = one_of_each(Launcher(World(build, cluster)), bind="default", endpoints="member.test:2381")
    wait_until("both workers listen", lambda: len(re.findall(r"\*:\d", netns.Node.run_here("ss", "-Hltn"))) == 2)
    names.addresses["member.test"] = "fd00::1"
    wait_for_host(pairs, "[fd00::1]")


@scenario(callers=SOCKET)
def test_addresses_come_from_the_environment_unless_the_program_has_chosen(service):
    port = support.free_ports(1)[0]
    variables = {"QUORAL_WORKER_BIND": "tcp://127.0.0.1:%d" % port, "QUORAL_WORKER_ADDRESS": "tcp://localhost:*"}
    assert service.worker(bind="default", **variables).address() == "tcp://localhost:%d" % port
    assert service.worker(bind="tcp://127.0.0.2:*", **variables).address().startswith("tcp://127.0.0.2:")


@scenario(callers=SOCKET, only_c_in_ci=True)
def test_invalid_variables_are_explained(service):
    for name, value, text in (("QUORAL_WORKER_BIND", "5555", "must be tcp://HOST:PORT"),
                              ("QUORAL_WORKER_BIND", "tcp://127.0.0.1:70000", "must be tcp://HOST:PORT"),
                              ("QUORAL_WORKER_ADDRESS", "tcp://localhost", "must be tcp://HOST:PORT"),
                              ("QUORAL_WORKER_ADDRESS", "tcp://localhost:5555", "binds a random one"),
                              ("QUORAL_SECURE_WORKERS", "yes", "must be true or false")):
        program = service.worker(bind="default", **{name: value}).program
        assert program.wait() != 0 and re.search(name + ".*" + text, program.read())


@pytest.mark.parametrize("kinds, is_ipc", [
    (LANGUAGES, False), pytest.param((*LANGUAGES, "asyncio"), True, marks=pytest.mark.hunt)])
def test_only_an_unused_worker_with_the_default_window_leaves_early(launcher, kinds, is_ipc):
    def start(kind, drain):
        options = {"bind": "ipc://@" + secrets.token_hex(8), "concurrency": 2} if is_ipc else {}
        return Service(launcher, kind, kind).worker(drain=drain, **options)

    unused, connected, busy, chosen = ([start(kind, drain) for kind in kinds]
                                       for drain in ("default", "default", "default", WINDOW_S))
    workers = unused + connected + busy + chosen
    for worker in workers:
        socket, job = plain_caller(zmq.REQ, worker), "hold" if worker in busy else "hello"
        socket.send_string(job)
        worker.wait_for_start(job)
        if worker not in connected:
            socket.close(0)
    began, left_s = time.monotonic(), {}
    for worker in workers:
        worker.terminate()

    def all_have_left():
        for worker in workers:
            if worker not in left_s and not worker.registration():
                left_s[worker] = time.monotonic() - began
        return len(left_s) == len(workers) - len(busy)

    wait_until("all workers without a job have deregistered", all_have_left, interval=0.2)
    assert all(worker.registration()["state"] == "draining" for worker in busy)
    for worker in workers:  # a slow machine only adds time, so the log shows who has left early
        worker.release()
        assert worker in busy or left_s[worker] >= (IDLE_S if worker in unused else WINDOW_S)
        assert worker.program.wait() == 0
        assert ("ends its drain early" in worker.program.read()) == (worker in unused)


@scenario(callers=SOCKET)
def test_a_draining_worker_leaves_its_name_to_its_successor(service):
    """With its long TTL, the old worker has not noticed the successor when its drain begins."""
    old = service.worker(drain=1)
    socket = plain_caller(zmq.REQ, old)
    socket.send_string("hold")
    old.wait_for_start("hold")
    address = old.address()
    service.worker(instance=old.instance)
    wait_until("the successor has the name", lambda: old.address() != address)
    taken = service.world.keys(old.key)
    old.terminate()
    old.release()
    assert socket.recv_string() == "hold"
    assert old.program.wait() == 0
    assert service.world.keys(old.key) == taken
