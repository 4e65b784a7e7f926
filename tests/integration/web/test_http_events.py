"""/v3/events: a client that only applies events has the correct map at every event id, even when it loses its
connection, reads slowly or falls behind, and while members are killed and the history is compacted."""

import base64
import contextlib
import json
import os
import random
import re
import signal
import socket
import subprocess
import threading

import pytest

from harness import resources, support
from harness.cluster import CALM
from web.gateway import post

rpc, _ = support.load_messages()

PREFIX = b"/e/"
KEYS = 40
FOLLOWERS = 6


class Stream:
    """Parses one connection as EventSource does. Events are (id, data); data is None if only an id was sent."""

    def __init__(self, target, query, last_id="", receive_bytes=None, token=""):
        host, port = target.rsplit(":", 1)
        self.socket = socket.socket()
        resources.defer(self.socket.close)
        if receive_bytes:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_bytes)
        self.socket.settimeout(support.PATIENCE_S)
        self.socket.connect((host, int(port)))
        head = "GET /v3/events?%s HTTP/1.0\r\n" % query
        head += "Last-Event-ID: %s\r\n" % last_id if last_id else ""
        head += "Authorization: %s\r\n" % token if token else ""
        self.socket.sendall(head.encode() + b"\r\n")
        self.file = self.socket.makefile("rb")
        resources.defer(self.file.close)
        self.status = int(self.file.readline().split()[1])
        while self.file.readline().strip():
            pass
        self.id = last_id

    def __iter__(self):
        data = []
        for line in self.file:
            name, _, value = line.rstrip(b"\n").decode().partition(":")
            value = value[1:] if value.startswith(" ") else value
            if not line.endswith(b"\n"):
                return  # discard an incomplete event
            if name == "id":
                self.id = value
            elif name == "data":
                data.append(value)
            elif line == b"\n":
                yield self.id, json.loads("\n".join(data)) if data else None
                data = []

    def speed_up(self):
        """A receive window below the segment size makes Linux send only one segment per probe, five times a second."""
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 17)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_WINDOW_CLAMP, 65535)

    def close(self):
        self.file.close()
        self.socket.close()


def text_of(change, name):
    return change[name].encode() if name in change else base64.b64decode(change[name + "_base64"])


def apply(state, payload):
    """Applies an event to the map. A client needs no other logic."""
    if payload.get("reset"):
        state.clear()
    for change in payload["changes"]:
        if change["type"] == "delete":
            state.pop(text_of(change, "key"), None)
        else:
            state[text_of(change, "key")] = text_of(change, "value")


class Writer:
    """Changes keys through one member, and records the map at each revision."""

    def __init__(self, cluster, member, seed):
        self.cluster, self.member = cluster, member
        self.random = random.Random(seed)
        self.state, self.maps = {}, {}
        self.revision = 0

    def write(self):
        if self.random.random() < 0.2:
            key = b"%s%d" % (PREFIX, self.random.randrange(KEYS))
            answer = rpc.DeleteRangeResponse.FromString(
                self.cluster.call(self.member, "KV/DeleteRange", rpc.DeleteRangeRequest(key=key)))
            self.state.pop(key, None)
            self.note(answer.header.revision)
        else:
            self.put()

    def put(self):
        # Occasionally writes a revision large enough to be split into several events, and values that are not text.
        many = 40 if self.revision % 100 == 50 else self.random.randrange(1, 4)
        size = 15000 if many == 40 else self.random.randrange(60)
        txn = rpc.TxnRequest()
        for number in self.random.sample(range(KEYS), many):
            key = b"%s%d" % (PREFIX, number)
            value = self.random.choice((b"\xff", b"v")) + b"%d" % self.random.randrange(10 ** 9) + b"x" * size
            txn.success.add().request_put.CopyFrom(rpc.PutRequest(key=key, value=value))
            self.state[key] = value
        answer = rpc.TxnResponse.FromString(self.cluster.call(self.member, "KV/Txn", txn))
        self.note(answer.header.revision)

    def note(self, revision):
        self.revision = revision
        self.maps[revision] = hash(frozenset(self.state.items()))


class Follower(threading.Thread):
    """A client that repeatedly connects, applies events and disconnects."""

    def __init__(self, cluster, writer, seed, goes_away):
        super().__init__(daemon=True)
        self.cluster, self.writer, self.goes_away = cluster, writer, goes_away
        self.random = random.Random(seed)
        self.state, self.id = {}, ""
        self.seen = []  # (revision, hash of the map)
        self.resets, self.connections, self.pieces = {}, 0, 0
        self.last = None  # the final revision, once it is known
        self.stopped = threading.Event()
        self.stream = None
        resources.defer(self.stop)

    def stop(self):
        def has_stopped():
            with contextlib.suppress(OSError, AttributeError):
                self.stream.socket.shutdown(socket.SHUT_RDWR)
            return not self.is_alive()

        self.stopped.set()
        support.wait_until("a follower stops", has_stopped)

    def is_done(self):
        return self.stopped.is_set() or self.id == str(self.last)

    def follow(self, stream, events):
        for self.id, payload in stream:
            if payload:
                apply(self.state, payload)
                self.pieces += payload.get("more", False)
                if payload.get("reset"):
                    self.resets[payload["reset"]] = self.resets.get(payload["reset"], 0) + 1
                if not payload.get("more"):
                    assert self.id == str(payload["revision"])
                    self.seen.append((payload["revision"], hash(frozenset(self.state.items()))))
            events -= 1
            if self.is_done() or events <= 0:
                return

    def fall_behind(self):
        behind = self.writer.revision + 400
        while self.writer.revision < behind and self.last is None and not self.stopped.is_set():
            self.stopped.wait(0.02)

    def run(self):
        while not self.is_done():
            if self.goes_away and self.connections == 1:
                self.fall_behind()  # its history is compacted meanwhile
            member = self.random.choice([m for m in self.cluster.members if m.alive()])
            is_slow = self.random.random() < 0.2
            try:
                stream = self.stream = Stream(member.target, "prefix=/e/", self.id, 4096 if is_slow else None)
            except (OSError, IndexError, ValueError):
                self.stopped.wait(0.02)  # the member is being killed, or is starting
                continue
            self.connections += 1
            if is_slow:
                self.fall_behind()
                stream.speed_up()
            try:
                self.follow(stream, self.random.randrange(1, 400) if self.last is None else 10 ** 9)
            except OSError:
                pass
            self.id = stream.id
            stream.close()


@pytest.mark.smoke
def test_stream_starts_with_the_state_follows_and_resumes(member, client):
    def next_event(stream):
        return next((event_id, payload) for event_id, payload in stream if payload)

    state = {}
    client.put("/e/a", "1")
    stream = Stream(member.target, "prefix=/e/")
    _, payload = next_event(stream)
    apply(state, payload)
    assert (payload["reset"], state) == ("start", {b"/e/a": b"1"})
    revision = client.put("/e/b", b"\xff")
    last_id, payload = next_event(stream)
    apply(state, payload)
    assert (last_id, state) == (str(revision), {b"/e/a": b"1", b"/e/b": b"\xff"})

    client.delete("/e/a")
    _, payload = next_event(Stream(member.target, "prefix=/e/", last_id))
    apply(state, payload)
    assert (payload.get("reset"), state) == (None, {b"/e/b": b"\xff"})

    client.put("/e/c", "2")
    client.compact(client.put("/e/c", "3"))
    _, payload = next_event(Stream(member.target, "prefix=/e/", last_id))
    apply(state, payload)
    assert (payload["reset"], state) == ("compacted", {b"/e/b": b"\xff", b"/e/c": b"3"})


def test_followers_have_the_right_map_through_faults(new_cluster, seed, scale):
    cluster = new_cluster(timing=CALM)
    leader = cluster.leader()
    writer = Writer(cluster, leader, seed)
    followers = [Follower(cluster, writer, seed + i, i % 3 == 0) for i in range(FOLLOWERS)]
    others = [m for m in cluster.members if m is not leader]
    for follower in followers:
        follower.start()

    def has_covered_everything():
        return any("compacted" in f.resets for f in followers) and any(f.pieces for f in followers)

    writes, i = scale(900, hunt=4000), 0
    while i < writes or not has_covered_everything():
        assert i < writes + 20000, "no follower came too late, or no revision came in pieces"
        writer.write()
        if i % 300 == 299:
            cluster.call(leader, "KV/Compact", rpc.CompactionRequest(revision=writer.revision - 1))
        if i % 1000 == 500:
            for member in others:  # the previously killed member may still be starting
                member.wait_ready(support.PATIENCE_S)
            others[0].kill()
        if i % 1000 == 800:
            others[0].start(wait=False)
            others.reverse()
        i += 1
    for follower in followers:
        follower.last = writer.revision + 1
    writer.put()
    for follower in followers:
        follower.join(support.PATIENCE_S)
        assert not follower.is_alive(), "a follower is at %s, not at %d" % (follower.id, writer.revision)
        assert follower.state == writer.state
        for revision, content in follower.seen:
            assert writer.maps.get(revision) in (content, None), "a follower has another map at %d" % revision


def test_documented_commands_print_a_key(member, client):
    support.need_programs("curl", "jq")
    client.put("/services/api/1", "up")
    with open(support.ROOT + "/docs/reference/http.md", encoding="utf-8") as f:
        commands = [c for c in re.findall(r"```sh\n(.*?)```", f.read(), re.S) if "/v3/events" in c]
    assert len(commands) >= 2
    for command in commands:
        with subprocess.Popen(["sh", "-c", command.replace("127.0.0.1:2379", member.target)], stdout=subprocess.PIPE,
                              stderr=subprocess.DEVNULL, start_new_session=True) as run:
            try:
                assert any(b"/services/api" in line for line in run.stdout), command
            finally:
                os.killpg(run.pid, signal.SIGKILL)  # the whole pipeline


def test_stream_has_its_users_permissions_and_ends_with_them(new_member):
    member = new_member("--bcrypt-cost=4")
    keys = {"key": base64.b64encode(PREFIX).decode(), "range_end": base64.b64encode(b"/e0").decode()}
    for path, request in (
            ("user/add", {"name": "root", "password": "r"}), ("user/grant", {"user": "root", "role": "root"}),
            ("role/add", {"name": "reader"}), ("role/grant", {"name": "reader", "perm": dict(keys, permType="READ")}),
            ("user/add", {"name": "ann", "password": "a"}), ("user/grant", {"user": "ann", "role": "reader"}),
            ("enable", {})):
        post(member, "auth/" + path, request)
    root, ann = (post(member, "auth/authenticate", {"name": name, "password": name[0]})["token"]
                 for name in ("root", "ann"))
    assert Stream(member.target, "prefix=/e/").status == 401
    assert Stream(member.target, "prefix=/e/", token="x.1").status == 401
    assert Stream(member.target, "prefix=/f/", token=ann).status == 403
    stream = Stream(member.target, "prefix=/e/", token="Bearer " + ann)
    assert stream.status == 200
    assert next(iter(stream))[1]["reset"] == "start"
    post(member, "auth/role/revoke", dict(keys, role="reader"), root)
    assert b": etcdserver: permission denied\n" in list(stream.file)
