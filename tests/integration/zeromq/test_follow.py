"""The plain change messages, which let a program watch keys with only a ZeroMQ binding.

These tests check the frames, the README's subscriber, and the examples in client/examples/follow.
"""

import base64
import http.server
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import threading
import urllib.request

import pytest
import zmq

from harness import resources, support
from harness.cluster import CALM
from harness.native_client import new_socket
from harness.program import Program
from zeromq.store import Store

EXAMPLES = os.path.join(support.ROOT, "client", "examples", "follow")
STAND_IN = os.path.join(support.HERE, "programs", "node", "zeromq")
PREFIX = b"/config/"
MARKS_MS = 200


class Member(support.Server):
    """A member with the default port layout: the publish port is the client port + 3."""

    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        self.client_port, self.peer_port, _, self.publish_port = support.free_port_row(4)
        self.extra += ["--listen-publish-urls=tcp://127.0.0.1:%d" % self.publish_port,
                       "--native-progress-interval=%dms" % MARKS_MS]


@pytest.fixture
def member(new_member):
    return new_member(kind=Member)


@pytest.fixture
def store(member):
    return Store(member)


# ---- frames ----


class Subscriber:
    """A subscriber that returns either all messages or only those that contain changes."""

    def __init__(self, member, subscription):
        self.subscription = subscription
        self.socket = new_socket(zmq.SUB)
        self.socket.rcvtimeo = support.PATIENCE_S * 1000
        self.socket.connect("tcp://127.0.0.1:%d" % member.publish_port)
        self.socket.subscribe(subscription)

    def next(self):
        topic, *frames = self.socket.recv_multipart()
        assert topic == self.subscription, topic
        return frames

    def change(self):
        while len(frames := self.next()) < 3:
            pass
        return frames


def text(revision):
    return b"%d" % revision


@pytest.mark.smoke
def test_changes_arrive_as_frames(member, store):
    first = store.put(b"/a/x", b"before")
    subscriber, everything = Subscriber(member, b"K/a/*"), Subscriber(member, b"K*")
    assert subscriber.next() == everything.next() == 2 * [text(first)]
    put = store.put(b"/a/\0*%\xff", b"\0")
    store.put(b"/b", b"for others")
    both = store.txn((b"/a/x", None), (b"/a/empty", b""), (b"/c", b"for others"))
    assert subscriber.change() == [text(first), text(put), b"put", b"/a/\0*%\xff", b"\0"]
    assert subscriber.change() == [text(put), text(both), b"delete", b"/a/x", b"", b"put", b"/a/empty", b""]
    assert everything.change()[2:] == [b"put", b"/a/\0*%\xff", b"\0"]
    assert everything.change()[2:] == [b"put", b"/b", b"for others"]
    assert len(everything.change()) == 2 + 3 * 3
    assert subscriber.next() == 2 * [text(both)]  # a progress notification
    narrow = Subscriber(member, b"K/a/\0%2A%25*")
    narrow.next()
    store.put(b"/a/\0*", b"")
    last = store.put(b"/a/\0*%", b"")
    assert narrow.change() == [text(both), text(last), b"put", b"/a/\0*%", b""]


def test_large_value_shows_as_a_gap(member, store):
    subscriber = Subscriber(member, b"Klarge*")
    before = subscriber.next()[1]
    large = store.put(b"large", bytes(20000))
    while (frames := subscriber.next())[0] == before:
        assert len(frames) == 2, frames
    assert frames == 2 * [text(large)], frames


def test_malformed_subscription_gets_a_hint(member):
    assert Subscriber(member, b"K/a/").next() == [b"a subscription must consist of K, a key prefix and a final *"]


def test_enabling_authentication_ends_the_subscription(member):
    subscriber = Subscriber(member, b"K/a/*")
    subscriber.next()
    for path, body in (("user/add", {"name": "root", "password": "secret"}),
                       ("user/grant", {"user": "root", "role": "root"}), ("enable", {})):
        urllib.request.urlopen("%s/v3/auth/%s" % (member.url, path), json.dumps(body).encode()).close()
    while len(frames := subscriber.next()) > 1:
        pass
    assert len(frames) == 1 and b"--native-curve-secret-key" in frames[0], frames


# ---- programs ----


def python_command(directory, source):
    (directory / "follow.py").write_text(source, encoding="utf-8")
    return [sys.executable, str(directory / "follow.py")]


def c_command(directory, source):
    """Builds the program with the command in its first comment."""
    support.need_programs("cc", "pkg-config")
    (directory / "follow.c").write_text(source, encoding="utf-8")
    subprocess.run(re.search(r"cc follow\.c .*", source)[0], shell=True, cwd=directory, check=True)
    return [str(directory / "follow")]


def go_command(directory, source):
    support.need_programs("go")
    shutil.copytree(EXAMPLES, directory, dirs_exist_ok=True)
    if subprocess.run(["go", "mod", "download"], cwd=directory, check=False).returncode != 0:
        support.skip("Go cannot download the module for ZeroMQ")
    (directory / "follow.go").write_text(source, encoding="utf-8")
    # With -trimpath, Go reuses the standard library that it compiled for the reference etcd.
    subprocess.run(["go", "build", "-trimpath", "-o", "follow", "follow.go"], cwd=directory, check=True,
                   env={**os.environ, "CGO_CFLAGS": "-O0"})
    return [str(directory / "follow")]


def node_command(directory, source):
    """If the package zeromq is not installed, a minimal SUB socket stands in for it."""
    support.need_programs("node")
    found = subprocess.run(["node", "-p", "require.resolve('zeromq/package.json')"], capture_output=True, text=True,
                           check=False).stdout.strip()
    (directory / "node_modules").mkdir()
    (directory / "node_modules" / "zeromq").symlink_to(os.path.dirname(found) if found else STAND_IN)
    (directory / "follow.mjs").write_text(source, encoding="utf-8")
    return ["node", str(directory / "follow.mjs")]


# A language -> the function that builds a program, and the example's file.
LANGUAGES = {"python": (python_command, "follow.py"), "c": (c_command, "follow.c"), "go": (go_command, "follow.go"),
             "js": (node_command, "follow.mjs")}


def command_for(language, source):
    return LANGUAGES[language][0](pathlib.Path(support.scratch("follow")), source)


# The tests of one language run in turn, so that Go compiles the shared packages only once.
GROUPED = [pytest.param(language, marks=[pytest.mark.xdist_group("follow-" + language)] +
                        [pytest.mark.hunt] * (language == "go")) for language in LANGUAGES]


@pytest.fixture(scope="module", params=GROUPED)
def example(request):
    """The command that runs the example in one language."""
    source = pathlib.Path(EXAMPLES, LANGUAGES[request.param][1]).read_text(encoding="utf-8")
    return command_for(request.param, source)


def test_subscriber_in_the_readme_reports_a_large_value(member, store):
    source = re.search(r"```python\n(import zmq.*?)```", pathlib.Path(support.ROOT, "README.md").read_text("utf-8"),
                       re.S)[1]
    program = Program(sys.executable, "-uc", source.replace(":2382", ":%d" % member.publish_port))
    support.wait_until("it has subscribed", lambda: store.put(b"/config/db", b"1") and "/config/db" in program.read())
    assert "gap" not in program.read()
    store.put(b"/config/large", b"x" * 20000)
    program.expect("gap: ")


def test_example_follows_a_cluster_through_failures(new_cluster, example):
    cluster = new_cluster(make=Member, timing=CALM)
    stores = [Store(member) for member in cluster.members]
    history = {}  # revision -> contents; the program may print a revision again after it has been compacted

    def read(store, revision=0):
        response = store.range(PREFIX, prefix=True, revision=revision)
        contents = {kv.key.decode(): kv.value.decode() for kv in response.kvs}
        return history.setdefault(revision or response.header.revision, contents)

    def expect_equal(store):
        """The program reaches the store's contents, and everything that it prints is correct for its revision."""
        last, shown = read(store), None
        while shown != last:
            match = program.expect(r"^(\d+) (.*)\n")
            revision, shown = int(match[1]), json.loads(match[2])
            assert shown == (history[revision] if revision in history else read(store, revision))

    stores[0].put(b"/config/a", b"before it began")
    program = Program(*example, PREFIX.decode(), *(member.target for member in cluster.members))
    expect_equal(stores[0])
    for i in range(100):
        stores[i % 3].txn((b"/config/a", None), (b"/config/%d" % (i % 5), b"%d" % i), (b"/other", b""))
        stores[i % 2].put(b"/config/a", "\u00fc")
    stores[0].put(b"/config/b", b"")
    expect_equal(stores[0])
    cluster.members[0].kill()
    cluster.agree_on(cluster.leader())
    stores[1].put(b"/config/d", b"while the first member is down")
    expect_equal(stores[1])
    program.signal(signal.SIGSTOP)
    for member in cluster.members[1:]:
        member.kill()
    cluster.start().agree_on(cluster.leader())
    stores[0].delete(b"/config/b")
    stores[0].compact(stores[0].put(b"/config/c", b"while the program was stopped"))
    program.signal(signal.SIGCONT)
    expect_equal(stores[0])
    stores[1].put(b"/config/e", b"afterwards")
    expect_equal(stores[1])
    assert program.process.poll() is None


class Keys(http.server.BaseHTTPRequestHandler):
    """Imitates a member's JSON gateway. The server's `answers` are (revision, value), or None for a failure; the last
    one is repeated."""

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        answers = self.server.answers
        answer = answers.pop(0) if len(answers) > 1 else answers[0]
        self.send_response(200 if answer else 503)
        self.end_headers()
        if answer:
            kv = {"key": base64.b64encode(b"/config/a").decode(), "value": base64.b64encode(answer[1]).decode()}
            self.wfile.write(json.dumps({"header": {"revision": str(answer[0])}, "kvs": [kv]}).encode())

    def log_message(self, *_args):
        pass


def test_example_reads_again_after_a_failure(example):
    """The only message which says that the store has been replaced arrives while no member responds."""
    client_port, _, _, publish_port = support.free_port_row(4)
    member = http.server.HTTPServer(("127.0.0.1", client_port), Keys)
    member.answers = [(15, b"old"), None, (8, b"new")]
    resources.defer(member.server_close)
    threading.Thread(target=member.serve_forever, args=(0.05,)).start()
    resources.defer(member.shutdown)
    publisher = new_socket(zmq.XPUB)
    publisher.rcvtimeo = support.PATIENCE_S * 1000
    publisher.bind("tcp://127.0.0.1:%d" % publish_port)
    program = Program(*example, PREFIX.decode(), "127.0.0.1:%d" % client_port)
    publisher.recv()
    publisher.send_multipart([b"K" + PREFIX + b"*!", b"a notice, which must not end the program"])
    for after, revision in ((15, 15), (2 ** 63 - 1, 8), (8, 8)):
        publisher.send_multipart([b"K" + PREFIX + b"*", text(after), text(revision)])
    program.expect("^15 .*old")
    program.expect("^8 .*new")
