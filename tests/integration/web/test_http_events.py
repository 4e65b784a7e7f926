"""/v3/events: clients that do nothing but follow have the right map at each of their ids, while they lose their
connections, read slowly or come too late, members are killed and the history is compacted.

    http_events.py --server build/release/quorald --writes 3000
"""

import base64
import json
import random
import re
import shutil
import socket
import subprocess
import threading
import time
import urllib.request

from harness import support
from harness.cluster import Cluster

rpc, _ = support.load_messages()

PREFIX = b"/e/"
KEYS = 40
FOLLOWERS = 6
END_S = support.PATIENCE_S
CHECKS = [0]


def check(condition, text):
    CHECKS[0] += 1
    if not condition:
        support.fail(text)


class Stream:
    """What EventSource does with one connection: events as (id, data), where data is None if only the id came."""

    def __init__(self, target, query, last_id="", receive_bytes=None, token=""):
        host, port = target.rsplit(":", 1)
        self.socket = socket.socket()
        if receive_bytes:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_bytes)
        self.socket.settimeout(END_S)
        self.socket.connect((host, int(port)))
        head = "GET /v3/events?%s HTTP/1.0\r\n" % query
        head += "Last-Event-ID: %s\r\n" % last_id if last_id else ""
        head += "Authorization: %s\r\n" % token if token else ""
        self.socket.sendall(head.encode() + b"\r\n")
        self.file = self.socket.makefile("rb")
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
                return  # half an event is none
            if name == "id":
                self.id = value
            elif name == "data":
                data.append(value)
            elif line == b"\n":
                yield self.id, json.loads("\n".join(data)) if data else None
                data = []

    def close(self):
        self.file.close()
        self.socket.close()


def text_of(change, name):
    return change[name].encode() if name in change else base64.b64decode(change[name + "_base64"])


def apply(state, said):
    """All that a client has to do."""
    if said.get("reset"):
        state.clear()
    for change in said["changes"]:
        if change["type"] == "delete":
            state.pop(text_of(change, "key"), None)
        else:
            state[text_of(change, "key")] = text_of(change, "value")


class Writer:
    """Changes keys through one member, and knows the map at each revision."""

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
            return
        # Now and then a revision that comes in pieces; and bytes that are no text.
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
    """Comes and goes, and only follows."""

    def __init__(self, cluster, writer, seed, goes_away):
        super().__init__(daemon=True)
        self.cluster, self.writer, self.goes_away = cluster, writer, goes_away
        self.random = random.Random(seed)
        self.state, self.id = {}, ""
        self.seen = []  # (revision, hash of the map)
        self.resets, self.connections, self.pieces = {}, 0, 0
        self.last = None  # the last revision there will be

    def is_done(self):
        return self.last is not None and self.id == str(self.last)

    def follow(self, stream, events):
        for self.id, said in stream:
            if said:
                apply(self.state, said)
                self.pieces += said.get("more", False)
                if said.get("reset"):
                    self.resets[said["reset"]] = self.resets.get(said["reset"], 0) + 1
                if not said.get("more"):
                    check(self.id == str(said["revision"]), "%s has the id %s" % (said["revision"], self.id))
                    self.seen.append((said["revision"], hash(frozenset(self.state.items()))))
            events -= 1
            if self.is_done() or events <= 0:
                return

    def fall_behind(self):
        behind = self.writer.revision + 400
        while self.writer.revision < behind and self.last is None:
            time.sleep(0.01)

    def run(self):
        while not self.is_done():
            if self.goes_away and self.connections == 1:
                self.fall_behind()  # its history is compacted meanwhile
            member = self.random.choice([m for m in self.cluster.members if m.alive()])
            is_slow = self.random.random() < 0.2
            try:
                stream = Stream(member.target, "prefix=/e/", self.id, 4096 if is_slow else None)
            except (OSError, IndexError, ValueError):
                continue  # it is being killed
            self.connections += 1
            if is_slow:
                self.fall_behind()
            try:
                self.follow(stream, self.random.randrange(1, 400) if self.last is None else 10 ** 9)
            except OSError:
                pass
            self.id = stream.id
            stream.close()


def check_followers(cluster, writes, seed):
    leader = cluster.leader()
    writer = Writer(cluster, leader, seed)
    followers = [Follower(cluster, writer, seed + i, i % 3 == 0) for i in range(FOLLOWERS)]
    others = [m for m in cluster.members if m is not leader]
    for follower in followers:
        follower.start()
    for i in range(writes):
        writer.write()
        if i % 300 == 299:
            cluster.call(leader, "KV/Compact", rpc.CompactionRequest(revision=writer.revision - 1))
        if i % 1000 == 500:
            for member in others:  # the one that was killed before may still be on its way
                member.wait_ready(END_S)
            others[0].kill()
        if i % 1000 == 800:
            others[0].start(wait=False)
            others.reverse()
    for follower in followers:
        follower.last = writer.revision
    end = time.monotonic() + END_S
    for follower in followers:
        follower.join(max(0, end - time.monotonic()))
        check(not follower.is_alive(), "a follower is at %s, not at %d" % (follower.id, writer.revision))
        check(follower.state == writer.state, "a follower ends with another map")
        for revision, content in follower.seen:
            check(writer.maps.get(revision) in (content, None), "a follower has another map at %d" % revision)
    resets = sum(f.resets.get("compacted", 0) for f in followers)
    check(resets > 0, "nobody came too late")
    check(sum(f.pieces for f in followers) > 0, "no revision came in pieces")
    support.count("%d events to %d followers in %d connections, %d times with the state after a compaction" % (
        sum(len(f.seen) for f in followers), FOLLOWERS, sum(f.connections for f in followers), resets))


def check_docs(member):
    """The commands of docs/http.md run as printed."""
    with open(support.ROOT + "/docs/http.md", encoding="utf-8") as f:
        commands = [c for c in re.findall(r"```sh\n(.*?)```", f.read(), re.S) if "/v3/events" in c]
    check(len(commands) >= 2, "docs/http.md has %d commands for events" % len(commands))
    for command in commands:
        run = subprocess.Popen(["sh", "-c", command.replace("127.0.0.1:2379", member.target)],
                               stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        line = run.stdout.readline()
        while b"/services/api" not in line:
            check(line, "%s says nothing of the key" % command)
            line = run.stdout.readline()
        run.stdout.close()  # the next event ends the pipe
        run.terminate()
        run.wait()


def post(member, path, request, token=""):
    """A call by the JSON gateway."""
    asked = urllib.request.Request(member.url + "/v3/" + path, json.dumps(request).encode(), {"Authorization": token})
    with urllib.request.urlopen(asked, timeout=END_S) as answer:
        return json.load(answer)


def check_rights(member):
    """A stream has its user's rights, and ends with them."""
    keys = {"key": base64.b64encode(PREFIX).decode(), "range_end": base64.b64encode(b"/e0").decode()}
    for path, request in (
            ("user/add", {"name": "root", "password": "r"}), ("user/grant", {"user": "root", "role": "root"}),
            ("role/add", {"name": "reader"}), ("role/grant", {"name": "reader", "perm": dict(keys, permType="READ")}),
            ("user/add", {"name": "ann", "password": "a"}), ("user/grant", {"user": "ann", "role": "reader"}),
            ("enable", {})):
        post(member, "auth/" + path, request)
    root, ann = (post(member, "auth/authenticate", {"name": name, "password": name[0]})["token"]
                 for name in ("root", "ann"))
    check(Stream(member.target, "prefix=/e/").status == 401, "a stream without a token")
    check(Stream(member.target, "prefix=/e/", token="x.1").status == 401, "a stream with a wrong token")
    check(Stream(member.target, "prefix=/f/", token=ann).status == 403, "a stream of keys without a right")
    stream = Stream(member.target, "prefix=/e/", token="Bearer " + ann)
    check(stream.status == 200, "a stream with a right to the keys: %d" % stream.status)
    check(next(iter(stream))[1]["reset"] == "start", "it begins with the state")
    post(member, "auth/role/revoke", dict(keys, role="reader"), root)
    check(b": etcdserver: permission denied\n" in list(stream.file), "a stream whose user has lost the right")


def main():
    parser = support.arguments(__doc__)
    parser.add_argument("--writes", type=int, default=3000)
    parser.add_argument("--seed", type=int, default=random.randrange(10 ** 6))
    options = support.parse(parser)
    print("seed %d" % options.seed)
    directory = support.scratch("http-events", in_memory=True)
    cluster = Cluster(options.server, directory)
    try:
        cluster.start()
        check_followers(cluster, options.writes, options.seed)
        leader = cluster.leader()
        cluster.call(leader, "KV/Put", rpc.PutRequest(key=b"/services/api/1", value=b"up"))
        check_docs(leader)
        check_rights(leader)
    finally:
        cluster.stop()
    shutil.rmtree(directory)
    support.count("%d checks of /v3/events" % CHECKS[0])


if __name__ == "__main__":
    main()
