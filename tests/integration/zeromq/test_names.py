"""The libraries, quoralctl and the example subscribers, when DNS is slow, hangs or changes, or a peer vanishes."""

import json
import subprocess
import sys
from socket import create_server

import pytest
import zmq

from harness import netns, resources, support
from harness.client import Client
from harness.name_server import NameServer
from harness.program import Program, python_program
from harness.support import wait_until
from zeromq.subscribers import NEVER_S, command_for
from zeromq.test_subscribe import readme_subscriber

FOLLOWER = """
import sys, quoral, zmq
socket = zmq.Context().socket(zmq.SUB)
socket.subscribe("")
with quoral.Client(sys.argv[1]) as client:
    client.connect(socket, "news")
    while True:
        print("got", socket.recv_multipart()[0].decode(), flush=True)
"""


@pytest.fixture
def dns(network, directory):
    server = NameServer(directory, "127.0.0.1")
    server.addresses = {"good.q": "127.0.0.1", "hangs.q": None}
    return server


def named(url, *names):
    return ",".join(url.replace("127.0.0.1", name) for name in names)


def start_clients(build, endpoints):
    programs = [Program(path, endpoints, name) for name, path in (
        ("c", build.test_program("learning_client")), ("python", python_program("learning_client")))]
    for program in programs:
        program.expect("^ready")
    return programs


def wait_for_subscribers(member, count):
    wait_until("the subscribers have connected", lambda: member.metric("quoral_native_subscribers") == count)


def register(member, instance, address):
    Client(member).put("/services/news/" + instance, json.dumps({"address": address}))


def new_server(kind, address):
    socket = zmq.Context().socket(kind)  # a new context has its thread in the current network namespace
    resources.defer(socket.context.destroy, 0)
    socket.rcvtimeo = support.PATIENCE_S * 1000
    socket.bind(address)
    return socket


def start_followers(build, member):
    return [Program(build.test_program("socket_peer"), member.native, "follow", str(int(zmq.SUB)), "news"),
            Program(sys.executable, "-c", FOLLOWER, member.native, PYTHONPATH=support.ROOT + "/client/python/src")]


def publish_until_received(publisher, text, followers):
    def is_received():
        publisher.send_multipart([text.encode(), b""])
        return all("got " + text in follower.read() for follower in followers)

    wait_until("the followers get " + text, is_received, interval=0.05)


@pytest.mark.ci_only("secured")
def test_clients_connect_despite_slow_and_hanging_names_and_keep_the_last_answer(dns, setup, build):
    member = setup.member()
    dns.delay_s = 1.5  # longer than the dial timeout
    programs = start_clients(build, named(member.native, "hangs.q", "good.q"))
    dns.addresses["good.q"] = None
    member.kill()
    member.start()
    wait_for_subscribers(member, 2)
    for program in programs:
        program.say("put\n")
        program.expect("^put ok")
        assert program.end() == 0


@pytest.mark.ci_only("secured")
def test_clients_try_every_address_and_follow_a_name_that_moves(dns, setup, build):
    member = setup.member()
    programs = start_clients(build, named(member.native, "good.q"))
    member.kill()
    dns.addresses["good.q"] = "127.0.0.2 ::1"
    command = member.command
    member.command = lambda: [word.replace("tcp://127.0.0.1", "tcp://[::1]") for word in command()]
    member.start()
    wait_for_subscribers(member, 2)
    for program in programs:
        program.say("put\n")
        program.expect("^put ok")


def listen_everywhere(member):
    """Restarts the member with its ZeroMQ ports on every IPv4 address."""
    member.kill()
    command = member.command
    member.command = lambda: [word.replace("tcp://127.0.0.1", "tcp://0.0.0.0") for word in command()]
    return member.start()


def connected_hosts(url):
    lines = subprocess.check_output(["ss", "-Htn", "state", "established", "dport", url.rpartition(":")[2]], text=True)
    return {line.split()[3].split(":")[-2].rstrip("]") for line in lines.splitlines()}


@pytest.mark.ci_only("secured")
@pytest.mark.parametrize("language", ["c", "python"])
def test_clients_spread_over_the_addresses_of_a_name_on_its_first_network(dns, setup, build, language):
    member, firsts = listen_everywhere(setup.member()), set()
    subprocess.run(["ip", "address", "add", "127.1.0.1/16", "dev", "lo"], check=True)
    hosts = ["127.0.0.%d" % i for i in range(2, 8)]
    dns.addresses["good.q"] = " ".join(hosts + ["127.1.0.%d" % i for i in range(2, 22)])
    path = build.test_program("learning_client") if language == "c" else python_program("learning_client")

    def address_in_use():
        wait_for_subscribers(member, 1)
        host, = connected_hosts(member.native)
        assert connected_hosts(member.publish) == {host}, "events must come from the same member"
        assert host in hosts
        return host

    for _ in range(20):
        program = Program(path, named(member.native, "good.q"), language)
        program.expect("^ready")
        firsts.add(address_in_use())
        assert program.end() == 0
        if len(firsts) > 1:
            return
        wait_for_subscribers(member, 0)
    pytest.fail("all clients chose %s" % firsts)


@pytest.mark.ci_only("secured")
def test_a_silent_address_does_not_keep_clients_from_the_others(dns, setup, build):
    member = setup.member()
    dns.addresses["good.q"] = "127.0.0.1 127.0.0.2"
    port = int(member.native.rpartition(":")[2])
    with create_server(("127.0.0.2", port)):
        programs = start_clients(build, named(member.native, "good.q"))
    # The addresses swap their roles, so each client's first choice is silent once.
    member.kill()
    command = member.command
    member.command = lambda: [word.replace("tcp://127.0.0.1", "tcp://127.0.0.2") for word in command()]
    with create_server(("127.0.0.1", port)):
        wait_for_subscribers(member.start(), 2)
        for program in programs:
            program.say("put\n")
            program.expect("^put ok")


def test_quoralctl_does_not_wait_for_a_hanging_name(dns, member, build):
    def ctl(*words):
        return subprocess.run([build.ctl, *words], capture_output=True, text=True, timeout=support.PATIENCE_S)

    both = "--endpoints=" + named(member.url, "hangs.q", "good.q")
    assert ctl(both, "--dial-timeout=1h", "--command-timeout=1h", "put", "k", "v").stdout == "OK\n"
    assert "the name server has not answered yet" in ctl(
        "--endpoints=hangs.q:2379", "--command-timeout=300ms", "get", "k").stderr

    watch = Program(build.ctl, both, "watch", "k", "--rev=1")
    watch.expect("^v$")
    dns.addresses["good.q"] = None
    member.kill()
    Client(member.start()).put("k", "later")
    watch.expect("^later$")


def test_pools_reconnect_while_a_name_hangs(dns, member, build):
    register(member, "a", "tcp://good.q:7000")
    callers = [Program(*command, member.native, "news") for command in (
        [build.test_program("pool_caller")], [sys.executable, python_program("pool_caller")])]
    for _ in range(2):
        worker = new_server(zmq.REP, "tcp://127.0.0.1:7000")
        for caller in callers:
            caller.say("request 3600000 1 hello\n")
            worker.send(worker.recv())
            caller.expect("ok hello")
        dns.addresses["good.q"] = None
        worker.context.destroy(0)


def test_followed_sockets_outlast_a_hanging_name_and_follow_one_that_moves(dns, member, build):
    dns.addresses["stops.q"] = "127.0.0.2"
    for name in dns.addresses:
        register(member, name, "tcp://%s:7000" % name)
    followers = start_followers(build, member)
    for text in ("first", "restarted"):
        publisher = new_server(zmq.PUB, "tcp://127.0.0.2:7000")
        publish_until_received(publisher, text, followers)
        dns.addresses["stops.q"] = None
        publisher.context.destroy(0)
    dns.addresses["good.q"] = "127.0.0.3"
    publish_until_received(new_server(zmq.PUB, "tcp://127.0.0.3:7000"), "moved", followers)


@pytest.mark.parametrize("name", ["guide", *(pytest.param(one, marks=pytest.mark.hunt) for one in ("py", "c", "mjs"))])
def test_a_subscriber_hears_the_other_members_while_a_name_hangs(dns, member, name):
    endpoints = named(member.publish, "hangs.q", "good.q").split(",")
    Program(*command_for(name, NEVER_S), "/config/", *endpoints).expect("^revision")


def test_receivers_reconnect_after_their_peer_has_lost_power(network, build, directory):
    node = network.add_node()
    address = "tcp://%s:7000" % node.address
    member = netns.PlacedServer(node, build.server, directory + "/data", "m").enable_zeromq().start()
    register(member, "a", address)
    with node.entered():
        publisher = new_server(zmq.PUB, address)
    followers = start_followers(build, member)
    publish_until_received(publisher, "before", followers)
    subscribers = [readme_subscriber(member), Program(*command_for("guide", NEVER_S), "/config/", member.publish)]
    for subscriber in subscribers:
        subscriber.expect("state")

    # A new namespace takes over the address, so the old connections disappear without a packet.
    node.run("ip", "link", "delete", "eth0")
    member.kill()
    node.namespace = netns.Node(0).namespace
    node.run_here("ip", "neighbor", "flush", "dev", "hub")
    with node.entered():
        publisher = new_server(zmq.PUB, address)

    Client(member.start()).put("/config/k", "after")
    for subscriber in subscribers:
        subscriber.expect("after")
    publish_until_received(publisher, "after", followers)
