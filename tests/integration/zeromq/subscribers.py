"""Runs the subscribers of the guide and of client/examples/follow, and compares their output with the store.

Every program takes PREFIX ENDPOINT... and prints "state TOPIC", "put KEY VALUE", "delete KEY" and "revision N".
"""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import zlib

import grpc

from harness import manual, native_client, resources, released, support
from harness.client import rpc
from harness.secret_cluster import CredentialCalls, SecretCluster
from zeromq.store import Store

EXAMPLES = pathlib.Path(support.ROOT, "client", "examples", "follow")
PROGRAMS = pathlib.Path(support.HERE, "programs")
PREFIX = b"/config/"
PROGRESS = "--native-progress-interval=100ms"
SHORT_S, NEVER_S = 2, 3600  # timeouts in place of the programs' own
STARTS_OVER = "subscribing again"

# Without a filter, on one member. It also checks that the member leaves no gap, which a filter's timeout would repair.
UNFILTERED = {"unfiltered": """
import json, sys
from follow import handle, subscribe
subscriber, at = subscribe(sys.argv[1], sys.argv[2:]), "0"
while True:
    topic, _, body = subscriber.recv().partition(b"*")
    for message in json.loads(body):
        low, high, new = link = message["link"]
        assert message["kind"] == "state" or low <= at <= high or link == ["0"] * 3, (at, message["kind"], link)
        handle(topic, message)
        at = at if new == "0" else new
""", "unfiltered-w": """
import sys
from follow_frames import handle, subscribe
subscriber, at = subscribe(sys.argv[1], sys.argv[2:]), b"0"
while True:
    topic, kind, revision, link, *changes = subscriber.recv_multipart()
    low, high, new = link.split()
    assert kind == b"state" or low <= at <= high or link == b"0 0 0", (at, kind, link, changes[:1])
    handle(topic, kind, revision, changes)
    at = at if new == b"0" else new
"""}


def start_without_history(new_cluster):
    """Returns a serving member that has no history ID, and a stopped one whose start makes the cluster choose one.

    This version's leader chooses it at once, but that of 0.24.0 waits until it has heard from every founder.
    """
    *majority, member, last = new_cluster(zeromq=True, size=5, start=False).members
    for old in majority:
        old.binary = released.version("0.24.0", "quorald").server
        old.start(wait=old is majority[-1])
    return member.start(), last


def wait_for_history(member, curve=None):
    """A new cluster serves before it has a history ID, and sends its subscribers another state once it has one. A test
    that counts states calls this before it subscribes. WELCOME comes from the thread that sends the states."""
    native, client = support.load_native(), native_client.Client(member.native, curve=curve)
    support.wait_until("the member knows its history", lambda: native.Welcome.FromString(client.hello()).history_id)
    client.close(bye=False)


def guide_source():
    """The guide's program, with the credentials of its next section, and the examples' output in place of its own."""
    sections = dict(manual.sections(pathlib.Path(support.ROOT, "docs", "guides", "subscribe.md")))
    source, curve = (next(text for _, language, text in sections[heading] if language == "python")
                     for heading in ("Use a SUB socket", "Subscribe with authentication"))
    curve = curve.replace('"reader.creds"', "path")
    for pattern, text in (
            (r"zmq\.Context\(.*\)\n", "\\g<0>import os\nfrom follow import handle\n"
             "if path := os.environ.get('QUORAL_CREDENTIALS'): exec(%s)\n" % repr(curve).replace("\\", "\\\\")),
            (r"argv\[1:\]", "argv[2:]"),
            (r"(?s)(in receive\(subscriber\):\n).*flush=True\)",
             r"\1            handle(topic, message)")):
        source, count = re.subn(pattern, text, source)
        assert count == 1, pattern
    return source


def with_timeout(source, seconds):
    source, count = re.subn(r"(?i)(timeout(?:_s)? = )10\b", r"\g<1>%d" % seconds, source)
    assert count == 1
    return source


def build_go(directory, package):
    support.need_go()
    if subprocess.run(["go", "mod", "download"], cwd=directory, check=False).returncode != 0:
        support.missing("Go cannot download the module for ZeroMQ")
    # With -trimpath, Go reuses the standard library that it compiled for the reference etcd.
    subprocess.run(["go", "build", "-trimpath", "-buildvcs=false", "-o", "program", package], cwd=directory, check=True,
                   env={**os.environ, "CGO_CFLAGS": "-O0"})
    return [str(directory / "program")]


def command_for(name, timeout_s, edit=str):
    """Builds a subscriber: guide, unfiltered, or an example (py, c, go, mjs), which use J, or else w, unfiltered-w or
    go-zeromq, which use W. `edit` changes its source."""
    directory = pathlib.Path(support.scratch("subscriber"))
    if name == "w":
        source = (PROGRAMS / "follow_frames.py").read_text("utf-8")
        return [sys.executable, "-c", with_timeout(edit(source), timeout_s)]
    if name in ("guide", *UNFILTERED):
        shutil.copy(PROGRAMS / "follow_frames.py", directory)
        shutil.copy(EXAMPLES / "follow.py", directory)
        source = with_timeout(edit(guide_source()), timeout_s) if name == "guide" else UNFILTERED[name]
        (directory / "subscriber.py").write_text(source, "utf-8")
        return [sys.executable, str(directory / "subscriber.py")]
    origin, file = (PROGRAMS / "go", "subscriber/main.go") if name == "go-zeromq" else (EXAMPLES, "follow." + name)
    shutil.copytree(origin, directory, dirs_exist_ok=True)
    source = with_timeout(edit((origin / file).read_text("utf-8")), timeout_s)
    (directory / file).write_text(source, "utf-8")
    if name == "py":
        return [sys.executable, str(directory / file)]
    if name == "c":
        support.need_programs("cc", "pkg-config")
        subprocess.run(re.search(r"cc follow\.c .*", source)[0], shell=True, cwd=directory, check=True)
        return [str(directory / "follow")]
    if name == "mjs":  # if the package zeromq is not installed, a minimal SUB socket stands in for it
        support.need_programs("node")
        (directory / "node_modules").mkdir()
        (directory / "node_modules" / "zeromq").symlink_to(node_package() or PROGRAMS / "node" / "zeromq")
        return ["node", str(directory / file)]
    return build_go(directory, file)


def node_package():
    support.need_programs("node")
    return os.path.dirname(subprocess.run(["node", "-p", "require.resolve('zeromq/package.json')"],
                                          capture_output=True, text=True, check=False).stdout.strip())


class Record:
    """Writes to a cluster, and reads back the keys at every revision. `histories` has a map for each history, from the
    revision to {key: checksum of the value}. Every put must have a new value, so that it shows in that map."""

    def __init__(self, cluster):
        self.cluster, self.histories, self.stores = cluster, [], {}
        self.reachable = list(cluster.members)
        self.checksums = {}  # by key and revision of the last write
        self.begin_history()

    def on_store(self, action):
        """Repeats the action while it fails because of an election."""
        def attempt():
            member = self.reachable[0]
            if member not in self.stores:
                is_secured = isinstance(self.cluster, SecretCluster)
                self.stores[member] = Store(
                    member, CredentialCalls(member.target, self.cluster.credentials("root")) if is_secured else None)
            try:
                return [action(self.stores[member])]
            except grpc.RpcError as error:
                if error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
                    raise
                return None

        return support.wait_until("the cluster answers", attempt, 3 * support.PATIENCE_S)[0]

    def begin_history(self):
        self.histories.append({})
        self.checksums.clear()
        self.update()

    def read(self, store, revision):
        kvs = store.range(PREFIX, prefix=True, revision=revision, keys_only=True).kvs
        if any((kv.key, kv.mod_revision) not in self.checksums for kv in kvs):
            since = max(self.histories[-1], default=-1) + 1
            for kv in store.range(PREFIX, prefix=True, revision=revision, min_mod_revision=since).kvs:
                self.checksums[kv.key, kv.mod_revision] = zlib.crc32(kv.value)
        return {kv.key: self.checksums[kv.key, kv.mod_revision] for kv in kvs}

    def update(self):
        history = self.histories[-1]
        self.revision = self.on_store(lambda store: store.range(b"none").header.revision)
        for revision in range(max(history, default=self.revision - 1) + 1, self.revision + 1):
            history[revision] = self.on_store(lambda store, at=revision: self.read(store, at))

    def write(self, *changes):
        """Puts (key, value) and deletes (key, None) in one revision. The comparison makes it safe to repeat."""
        request = rpc.TxnRequest()
        request.compare.add(key=b"/writer", target=rpc.Compare.MOD, result=rpc.Compare.LESS,
                            mod_revision=self.revision + 1)
        for key, value in (*changes, (b"/writer", b"")):
            if value is None:
                request.success.add().request_delete_range.key = key
            else:
                request.success.add().request_put.CopyFrom(rpc.PutRequest(key=key, value=value))
        self.on_store(lambda store: store.call("KV/Txn", request))
        self.update()

    def touch(self):
        self.write((PREFIX + b"clock", b"%d-%d" % (len(self.histories), self.revision)))

    def compact(self):
        def compact(store):
            try:
                store.compact(self.revision, physical=True)
            except grpc.RpcError as error:
                if error.code() != grpc.StatusCode.OUT_OF_RANGE:  # already compacted
                    raise

        self.on_store(compact)


class Subscriber:
    """A running program. Its output goes to files, so that only the test decides when it is slow."""

    def __init__(self, name, command, record, endpoints, **environment):
        self.name, self.record = "%s on %d endpoints" % (name, len(endpoints)), record
        directory = pathlib.Path(support.scratch("output"))
        self.errors = directory / "errors"
        with open(directory / "output", "wb") as output, open(self.errors, "wb") as errors:
            self.process = support.spawn([*command, PREFIX.decode(), *endpoints], stdout=output, stderr=errors,
                                         env={**os.environ, **environment})
        self.output = open(directory / "output", "rb")
        resources.defer(self.output.close)
        self.rest = b""  # an incomplete line
        self.keys, self.changes, self.is_state = {}, [], False
        self.states = 0
        # Its position. A restored store equals the old one at some revision, so several histories may match.
        self.histories, self.revision = [0], 0

    def on_state(self, revision):
        """A state equals the store, and never goes back."""
        first = self.histories[0]
        self.keys, self.states = {}, self.states + 1
        return [number for number in range(first, len(self.record.histories))
                if number > first or revision >= self.revision]

    def on_changes(self, revision):
        """No revision that changed a key is repeated or skipped."""
        assert self.states and self.changes and revision > self.revision, (self.name, self.revision, revision)
        return [number for number in self.histories if all(
            self.record.histories[number].get(between) == self.keys for between in range(self.revision, revision))]

    def on_revision(self, revision):
        candidates = self.on_state(revision) if self.is_state else self.on_changes(revision)
        for key, checksum in self.changes:
            assert self.keys.get(key) != checksum, "%s got %s twice at revision %d" % (self.name, key, revision)
            self.keys[key] = checksum
            if checksum is None:
                del self.keys[key]
        self.histories = [number for number in candidates if self.record.histories[number].get(revision) == self.keys]
        assert self.histories, "%s is wrong after the %s from revision %d to %d" % (
            self.name, "state" if self.is_state else "changes", self.revision, revision)
        self.revision, self.changes, self.is_state = revision, [], False

    def check(self):
        """Checks the new output. Returns whether the program has the store's current keys."""
        assert self.process.poll() is None, "%s has exited:\n%s" % (self.name, self.errors.read_text())
        *lines, self.rest = (self.rest + self.output.read()).split(b"\n")
        for line in lines:
            word, *arguments = line.split(b" ", 2)
            if word == b"state":
                self.changes, self.is_state = [], True
            elif word == b"revision":
                self.on_revision(int(arguments[0]))
            else:
                self.changes.append((arguments[0], zlib.crc32(arguments[1]) if word == b"put" else None))
        last = len(self.record.histories) - 1
        return self.states and last in self.histories and self.keys == self.record.histories[last][self.record.revision]

    def catch_up(self):
        support.wait_until(self.name + " equals the store", self.check, 3 * support.PATIENCE_S)

    def expect_error(self, text):
        support.wait_until("%s prints %r" % (self.name, text), lambda: text in self.errors.read_text())
