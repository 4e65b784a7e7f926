"""The subscribers of the README, the guide and the examples: failover, permissions, proxies and new histories."""

import pathlib
import re
import sys
import threading

import pytest
import zmq

from harness import resources, support
from harness.client import Client, Ctl
from harness.cluster import CALM
from harness.native_client import new_socket
from harness.program import Program
from zeromq.subscribers import (NEVER_S, PREFIX, PROGRESS, SHORT_S, STARTS_OVER, Record, Subscriber, command_for,
                                node_package, wait_for_history)

# The tests of one program run in turn, so that Go compiles the shared packages only once.
NAMES = [pytest.param(name, marks=[pytest.mark.xdist_group("follow-" + name)] + [pytest.mark.hunt] * (name == "go"))
         for name in ("guide", "py", "c", "go", "mjs")]


def readme_subscriber(member):
    page = pathlib.Path(support.ROOT, "README.md").read_text("utf-8")
    source = re.search(r"```python\n(import json, zmq.*?)```", page, re.S)[1]
    source = "import sys; sys.stderr = sys.stdout\n" + source
    return Program(sys.executable, "-uc", source.replace("tcp://127.0.0.1:2382", member.publish))


def enable_authentication(ctl):
    for words in ("user add root:pw", "user grant-role root root", "auth enable"):
        ctl(*words.split())


def test_readme_subscriber_gets_a_large_value_and_a_state_after_a_restart(member, client):
    wait_for_history(member)
    client.put("/config/db", "1")
    program = readme_subscriber(member)
    assert program.expect(r"^.*\n")[0] == "state {'/config/db': '1'}\n"
    client.put("/config/db", "x" * 100000)
    program.expect(r"^changes .*'x{100000}'}\n")
    client.put("/config/db", "2")
    program.expect(r"^changes .*\n")
    member.kill()
    member.start()
    assert program.expect(r"^.*\n")[0] == "state {'/config/db': '2'}\n"


def test_readme_subscriber_prints_a_refusal(member, ctl):
    program = readme_subscriber(member)
    program.expect("^state ")
    enable_authentication(ctl)
    program.expect("^authentication.*--native-curve-secret-key")
    assert program.process.wait(support.PATIENCE_S) == 1


@pytest.mark.parametrize("name", [*NAMES, pytest.param("w", marks=pytest.mark.hunt)])
def test_failover_needs_no_timeout(new_cluster, name):
    cluster = new_cluster(PROGRESS, zeromq=True, timing=CALM)
    record = Record(cluster)
    subscriber = Subscriber(name, command_for(name, NEVER_S), record, [member.publish for member in cluster.members])
    subscriber.catch_up()
    for victim in [member for member in cluster.members if member is not cluster.leader()]:
        record.reachable = [cluster.leader()]
        record.write((PREFIX + b"empty", None), (PREFIX + b"text", "\u00fc %d".encode() % record.revision))
        victim.kill()
        record.write((PREFIX + b"empty", b""))
        subscriber.catch_up()
        victim.start()
    record.touch()
    subscriber.catch_up()


@pytest.mark.parametrize("name", NAMES[1:])
def test_a_prefix_may_contain_a_star_and_a_percent_sign(member, client, name):
    wait_for_history(member)
    for key in ("/a*%", "/a*%25", "/b"):
        client.put(key, "v")
    program = Program(*command_for(name, NEVER_S), "/a*%25", member.publish)
    program.expect("^revision 4\n")
    assert program.text == "state J/a%2A%2525\nput /a*%25 v\nrevision 4\n"


@pytest.mark.hunt
@pytest.mark.parametrize("name", NAMES[1:])
def test_every_parser_accepts_unusual_text_and_bytes(member, client, name):
    text = '\ufeff\ufffe\uffff\U0010ffff\x7f"*\\ud800\\u0000'
    shown = {text.encode(): text, b"\0": "data:;base64,AA==", b"\xed\xa0\x80": "data:;base64,7aCA",
             b"data:;base64,": "data:;base64,ZGF0YTo7YmFzZTY0LA=="}
    wait_for_history(member)
    program = Program(*command_for(name, NEVER_S), "/", member.publish)
    program.expect("^revision")
    for value, expected in shown.items():
        client.put("/k", value)
        assert program.expect("^put /k (.*)\n")[1] == expected


@pytest.mark.parametrize("name", NAMES)
def test_permission_is_granted_and_revoked(new_cluster, name):
    if name == "mjs" and not node_package():
        support.skip("the stand-in for Node's zeromq package has no CURVE")
    cluster = new_cluster(PROGRESS, size=1, secret=True, join=True)
    record = Record(cluster)
    record.touch()
    subscriber = Subscriber(name, command_for(name, NEVER_S), record, [cluster.members[0].publish],
                            QUORAL_CREDENTIALS=cluster.create("reader", "--read", "/config/part/"))
    subscriber.expect_error("permission denied")
    for _ in range(2):
        cluster.administer("role", "grant-permission", "reader", "read", "/config/", "--prefix")
        subscriber.catch_up()
        before, refusals = subscriber.revision, subscriber.errors.read_text().count("\n")
        cluster.administer("role", "revoke-permission", "reader", "/config/", "--prefix")
        record.touch()
        support.wait_until("it is refused", lambda n=refusals: subscriber.errors.read_text().count("\n") > n)
        assert not subscriber.check() and subscriber.revision == before
    cluster.administer("role", "grant-permission", "reader", "read", "/config/", "--prefix")
    subscriber.catch_up()
    refusals = subscriber.errors.read_text().count("\n")
    cluster.administer("credentials", "revoke", "reader")
    record.touch()
    support.wait_until("it is refused", lambda: subscriber.errors.read_text().count("\n") > refusals)
    assert not subscriber.check()


class Proxy:
    """An XSUB/XPUB proxy. It drops the next message that has the key `drops`."""

    def __init__(self, member, is_verbose):
        self.endpoint = "tcp://127.0.0.1:%d" % support.free_ports(1)[0]
        self.upstream, self.downstream = new_socket(zmq.XSUB), new_socket(zmq.XPUB)
        self.downstream.xpub_verbose = is_verbose
        self.upstream.connect(member.publish)
        self.downstream.bind(self.endpoint)
        self.drops, self.ends = None, threading.Event()
        thread = threading.Thread(target=self.run)
        thread.start()
        resources.defer(thread.join)
        resources.defer(self.ends.set)

    def run(self):
        while not self.ends.is_set():
            for socket in zmq.select([self.upstream, self.downstream], [], [], 0.05)[0]:
                frames = socket.recv_multipart()
                if self.drops and (self.drops in frames or b'["%s",' % self.drops in frames[0]):
                    self.drops = None
                else:
                    (self.downstream if socket is self.upstream else self.upstream).send_multipart(frames)


@pytest.fixture
def record(new_cluster):
    cluster = new_cluster(PROGRESS, size=1, zeromq=True)
    wait_for_history(cluster.members[0])
    record = Record(cluster)
    record.touch()
    return record


def write_parts(record):
    """A revision of five parts."""
    record.write(*((PREFIX + b"%d" % i, b"%d" % record.revision + b"v" * 60000) for i in range(5)))


@pytest.mark.parametrize("name", [*NAMES, "w"])
def test_another_history_that_passes_the_revision_is_ignored(build, record, new_member, name):
    """As from a recreated cluster. No timeout can hide a mistake here by starting over."""
    other = new_member(PROGRESS, zeromq=True, start=False)
    for _ in range(3):
        record.touch()
    endpoints = [record.cluster.members[0].publish, other.publish]
    subscriber = Subscriber(name, command_for(name, NEVER_S), record, endpoints)
    subscriber.catch_up()
    other.start()
    client = Client(other)
    support.wait_until("it has connected", lambda: other.metric("quoral_native_subscribers") > 0)
    for _ in range(10):
        client.put("/config/other", "v")
    enable_authentication(Ctl(build.ctl, other))
    subscriber.expect_error("--native-curve-secret-key")  # it has read all that the other member sent
    record.touch()
    subscriber.catch_up()


def with_second_subscription(source):
    line = re.search(r".*(\.subscribe|SetSubscribe|set_subscribe)\((subscriber, )?", source)[0]
    return source.replace(line, line + '"J/flags/*"' + ")" * line.count("(") + ";\n" + line)


@pytest.mark.parametrize("name", NAMES)
def test_a_second_subscription_loses_no_keys(member, client, name):
    wait_for_history(member)
    client.put("/config/k", "old"), client.put("/flags/k", "old")
    program = Program(*command_for(name, NEVER_S, with_second_subscription), "/config/", member.publish)
    program.expect("^revision"), program.expect("^revision")
    client.put("/config/k", "new"), client.put("/flags/k", "new")
    program.expect("^revision"), program.expect("^revision")
    for prefix in ("/config/", "/flags/"):
        assert [line for line in program.read().splitlines() if prefix in line] == [
            "state J%s" % prefix, "put %sk old" % prefix, "put %sk new" % prefix]


@pytest.mark.parametrize("key", [b"2", *(pytest.param(key, marks=pytest.mark.hunt) for key in (b"0", b"4"))])
@pytest.mark.parametrize("name", ["guide", pytest.param("w", marks=pytest.mark.hunt)])
def test_a_part_that_a_proxy_drops_is_detected(record, name, key):
    write_parts(record)
    proxy, command = Proxy(record.cluster.members[0], is_verbose=True), command_for(name, SHORT_S)
    proxy.drops = PREFIX + key  # of the state
    first = Subscriber("first", command, record, [proxy.endpoint])
    first.catch_up()
    assert proxy.drops is None
    second = Subscriber("second", command, record, [proxy.endpoint])
    second.catch_up()
    proxy.drops = PREFIX + key  # of a revision
    write_parts(record)
    record.touch()
    for subscriber in (first, second):
        subscriber.catch_up()
    assert proxy.drops is None


def test_a_subscription_that_a_proxy_swallows_is_detected(record):
    proxy = Proxy(record.cluster.members[0], is_verbose=False)
    first = Subscriber("first", command_for("guide", NEVER_S), record, [proxy.endpoint])
    first.catch_up()
    second = Subscriber("second", command_for("guide", SHORT_S), record, [proxy.endpoint])
    support.wait_until("the second gives up", lambda: record.touch() or STARTS_OVER in second.errors.read_text(),
                       interval=0.1)
    first.catch_up()
    assert second.output.read() == b""
