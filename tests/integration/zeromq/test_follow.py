"""Plain changes, for programs that have a ZeroMQ binding and nothing else.

frames: what a subscriber gets, octet by octet. python, go, node: the programs of docs/follow.md, and those of
client/examples/follow, which follow a cluster whose members are killed, while they are stopped and miss what happens.

    follow.py --server build/release/quorald --part frames --part python
"""

import base64
import http.server
import json
import os
import queue
import re
import shutil
import signal
import subprocess
import sys
import threading
import urllib.request

import zmq

from harness import support
from harness.cluster import Cluster
from zeromq.test_native_events import Store
from harness.program import Program

PAGE = os.path.join(support.ROOT, "docs", "follow.md")
EXAMPLES = os.path.join(support.ROOT, "client", "examples", "follow")
STAND_IN = os.path.join(support.HERE, "node", "zeromq")
PREFIX = b"/config/"
MARKS_MS = 200


class Member(support.Server):
    """With the ports that everybody expects: the publish port is the client port + 3."""

    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        self.client_port, self.peer_port, _, self.publish_port = support.free_port_row(4)
        self.extra += ["--listen-publish-urls=tcp://127.0.0.1:%d" % self.publish_port,
                       "--native-progress-interval=%dms" % MARKS_MS]


class Members(Cluster):
    def server_class(self, _name):
        return Member


# ---- frames ----


class Subscriber:
    """Its messages: all of them, or only those with changes."""

    def __init__(self, member, subscription):
        self.subscription = subscription
        self.socket = zmq.Context.instance().socket(zmq.SUB)
        self.socket.linger = 0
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


def changes_come_as_frames(member, store):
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
    assert subscriber.next() == 2 * [text(both)]  # a mark
    narrow = Subscriber(member, b"K/a/\0%2A%25*")
    narrow.next()
    store.put(b"/a/\0*", b"")
    last = store.put(b"/a/\0*%", b"")
    assert narrow.change() == [text(both), text(last), b"put", b"/a/\0*%", b""]


def what_is_too_large_shows_as_missing(member, store):
    subscriber = Subscriber(member, b"Klarge*")
    before = subscriber.next()[1]
    large = store.put(b"large", bytes(20000))
    while (frames := subscriber.next())[0] == before:
        assert len(frames) == 2, frames
    assert frames == 2 * [text(large)], frames


def who_subscribes_to_nothing_is_told_so(member, _store):
    assert Subscriber(member, b"K/a/").next() == [b"a subscription is K, the beginning of the keys, and a * at the end"]


def users_end_it(member, _store):
    subscriber = Subscriber(member, b"K/a/*")
    subscriber.next()
    for path, body in (("user/add", {"name": "root", "password": "secret"}),
                       ("user/grant", {"user": "root", "role": "root"}), ("enable", {})):
        urllib.request.urlopen("%s/v3/auth/%s" % (member.url, path), json.dumps(body).encode()).close()
    while len(frames := subscriber.next()) > 1:
        pass
    assert len(frames) == 1 and b"--native-curve-secret-key" in frames[0], frames


def part_frames(options, directory):
    member = Member(options.server, os.path.join(directory, "one")).start()
    store = Store(member.target)
    try:
        for case in (changes_come_as_frames, what_is_too_large_shows_as_missing, who_subscribes_to_nothing_is_told_so,
                     users_end_it):
            case(member, store)
    finally:
        member.stop()


# ---- programs ----


def printed(language, member):
    """The programs in that language on the page, with the ports of a member."""
    with open(PAGE, encoding="utf-8") as file:
        programs = re.findall(r"```%s\n(.*?)```" % language, file.read(), re.S)
    assert programs, language
    return [program.replace("127.0.0.1:2382", "127.0.0.1:%d" % member.publish_port)
            .replace("127.0.0.1:2379", member.target) for program in programs]


# Each returns commands: for the page's programs, and for the example.


def python_programs(directory, page):
    for i, program in enumerate(page):
        with open("%s/%d.py" % (directory, i), "w", encoding="utf-8") as file:
            file.write(program)
    return ([[sys.executable, "%s/%d.py" % (directory, i)] for i in range(len(page))],
            [sys.executable, os.path.join(EXAMPLES, "follow.py")])


def go_programs(directory, page):
    if not shutil.which("go"):
        support.skip("go is not installed")
    shutil.copytree(EXAMPLES, directory, dirs_exist_ok=True)
    if subprocess.run(["go", "mod", "download"], cwd=directory, check=False).returncode != 0:
        support.skip("go has no module for ZeroMQ")
    commands = []
    for name, program in [*enumerate(page), ("follow", None)]:
        if program:
            with open("%s/follow.go" % directory, "w", encoding="utf-8") as file:
                file.write(program)
        else:
            shutil.copy(os.path.join(EXAMPLES, "follow.go"), directory)
        commands.append(["%s/%s" % (directory, name)])
        subprocess.run(["go", "build", "-o", *commands[-1]], cwd=directory, check=True)
    return commands[:-1], commands[-1]


def node_programs(directory, page):
    """Without the package there is a SUB socket of the test's own in its place."""
    if not shutil.which("node"):
        support.skip("node is not installed")
    modules = os.path.join(directory, "node_modules")
    os.makedirs(modules)
    found = subprocess.run(["node", "-p", "require.resolve('zeromq/package.json')"], stdout=subprocess.PIPE,
                           stderr=subprocess.DEVNULL, text=True, check=False).stdout.strip()
    os.symlink(os.path.dirname(found) if found else STAND_IN, os.path.join(modules, "zeromq"))
    for i, program in enumerate(page):
        with open("%s/%d.mjs" % (directory, i), "w", encoding="utf-8") as file:
            file.write(program)
    shutil.copy(os.path.join(EXAMPLES, "follow.mjs"), directory)
    return [["node", "%s/%d.mjs" % (directory, i)] for i in range(len(page))], ["node", directory + "/follow.mjs"]


LANGUAGES = {"python": (python_programs, "python"), "go": (go_programs, "go"), "node": (node_programs, "js")}


def expect_what_the_page_says(program, store):
    program.expect("K/config/|{}")  # the first message, or the map that it leads to
    store.put(b"/config/db", b"10.0.0.5")
    program.expect("/config/db.*10.0.0.5")
    store.delete(b"/config/db")
    program.expect("delete.*/config/db|{}")
    program.process.kill()
    program.process.wait()


def content(store, revision=0):
    """Below the prefix, and at which revision that is."""
    request = store.rpc.RangeRequest(key=PREFIX, range_end=b"/config0", revision=revision)
    answer = store.call("KV/Range", request, store.rpc.RangeResponse)
    return answer.header.revision, {kv.key.decode(): kv.value.decode() for kv in answer.kvs}


def expect_equal(program, store):
    """It comes to the store's content, and all that it shows on the way has been there at that revision."""
    _, last = content(store)
    shown = None
    while shown != last:
        revision, text = program.expect(r"^(\d+) (.*)\n").groups()
        shown = json.loads(text)
        _, expected = content(store, int(revision))
        assert shown == expected, "%s at %s: %s instead of %s" % (program.name, revision, shown, expected)


def follow_through_faults(program, members, stores):
    first, second, _ = members.members
    for i in range(100):
        stores[i % 3].txn((b"/config/a", None), (b"/config/%d" % (i % 5), b"%d" % i), (b"/other", b""))
        stores[i % 2].put(b"/config/a", "\u00fc".encode())
    stores[0].put(b"/config/b", b"")
    expect_equal(program, stores[0])
    first.kill()
    members.leader()
    stores[1].put(b"/config/d", b"while the first member is away")
    expect_equal(program, stores[1])
    program.signal(signal.SIGSTOP)
    second.kill()
    members.members[2].kill()
    for member in members.members:
        member.start(wait=False)
    for member in members.members:
        member.wait_ready(support.PATIENCE_S)
    stores[0].delete(b"/config/b")
    stores[0].compact(stores[0].put(b"/config/c", b"while the program was stopped"))
    program.signal(signal.SIGCONT)
    expect_equal(program, stores[0])
    stores[1].put(b"/config/e", b"and on")
    expect_equal(program, stores[1])
    assert program.process.poll() is None


class Keys(http.server.BaseHTTPRequestHandler):
    """One key at a revision, as a member's JSON gateway has it; or, once for each None, no answer."""
    answers = queue.SimpleQueue()

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        answer = self.answers.get()
        self.send_response(200 if answer else 503)
        self.end_headers()
        if answer:
            kv = {"key": base64.b64encode(b"/config/a").decode(), "value": base64.b64encode(answer[1]).decode()}
            self.wfile.write(json.dumps({"header": {"revision": str(answer[0])}, "kvs": [kv]}).encode())

    def log_message(self, *_args):
        pass


def read_again_after_a_failure(command):
    """The only message that tells that a store has been replaced comes when no member answers."""
    client_port, _, _, publish_port = support.free_port_row(4)
    member = http.server.HTTPServer(("127.0.0.1", client_port), Keys)
    threading.Thread(target=member.serve_forever, daemon=True).start()
    publisher = zmq.Context.instance().socket(zmq.XPUB)
    publisher.bind("tcp://127.0.0.1:%d" % publish_port)
    program = Program(*command, PREFIX.decode(), "127.0.0.1:%d" % client_port)
    for answer in ((15, b"old"), None, (8, b"new")):
        Keys.answers.put(answer)
    publisher.recv()
    publisher.send_multipart([b"K" + PREFIX + b"*!", b"a notice, which must not end the program"])
    for after, revision in ((15, 15), (2 ** 63 - 1, 8), (8, 8)):
        publisher.send_multipart([b"K" + PREFIX + b"*", text(after), text(revision)])
    program.expect("^15 .*old")
    program.expect("^8 .*new")
    program.process.kill()
    program.process.wait()
    publisher.close(0)
    member.shutdown()
    member.server_close()


def part_programs(language, options, directory):
    make, fence = LANGUAGES[language]
    members = Members(options.server, directory)
    programs = os.path.join(directory, "programs")
    os.makedirs(programs)
    page, example = make(programs, printed(fence, members.members[0]))
    members.start()
    stores = [Store(member.target) for member in members.members]
    try:
        for command in page:
            expect_what_the_page_says(Program(*command), stores[0])
        stores[0].put(b"/config/a", b"before it began")
        program = Program(*example, PREFIX.decode(), *(member.target for member in members.members))
        expect_equal(program, stores[0])
        follow_through_faults(program, members, stores)
        program.process.kill()
        read_again_after_a_failure(example)
    finally:
        members.stop()


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--part", action="append", choices=["frames", *LANGUAGES], required=True)
    options = support.parse(parser)
    for part in options.part:
        directory = support.scratch("follow", in_memory=True)
        if part == "frames":
            part_frames(options, directory)
        else:
            part_programs(part, options, directory)
        shutil.rmtree(directory)
    support.count("plain changes: " + ", ".join(options.part))


if __name__ == "__main__":
    main()
