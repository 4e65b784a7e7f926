"""Random requests to the JSON gateways of the reference etcd and of the server under test: status, header fields and
every value of the answers must be the same, and in the same order.

    json_differential.py --server build/release/quorald [--seed 1 --ops 4000]
"""

import base64
import http.client
import json
import random
import re
import shutil
import socket
import sys
import time

import wsproto
from wsproto import events

from harness import support
from api.json_paths import ALIASES, PATHS, STREAMS
from api.json_random import Writer

HEADERS = ("Content-Type", "WWW-Authenticate", "Access-Control-Allow-Origin")
# Without changes that nobody has meant: a member that does not exist, a lease that ends soon.
CALM = ("cluster/member/add", "cluster/member/update", "lease/grant", "maintenance/defragment",
        "maintenance/transfer-leadership")
# What each server has for itself, or may be a little older.
OWN = {"raft_term", "raftTerm", "raftIndex", "raftAppliedIndex", "dbSize", "dbSizeInUse", "dbSizeQuota", "token",
       "storageVersion"}
DAMAGED = re.compile(r"invalid character|unexpected EOF|unexpected end of JSON|invalid JSON|invalid UTF-8|"
                     r"too many values|^proto: syntax error|exceeded max depth|invalid escape|cannot unmarshal")
USERS = [None, "root", "ada", "eve", "nobody"]


class Side:
    """One server's gateway."""

    def __init__(self, binary, directory, label):
        self.server = support.Server(binary, directory + "/" + label, ["--bcrypt-cost=4"], label).start()
        self.connection = self.connect()
        self.tokens = {"nobody": "no.token"}

    def connect(self):
        return http.client.HTTPConnection(self.server.host, self.server.client_port, timeout=support.PATIENCE_S)

    def ask(self, path, text, user=None, method="POST", fields=()):
        headers = dict(fields)
        if self.tokens.get(user):
            headers["Authorization"] = self.tokens[user]
        self.connection.request(method, path, text.encode(), headers)
        answer = self.connection.getresponse()
        return answer.status, {name: answer.headers.get(name) for name in HEADERS}, answer.read().decode()

    def lines(self, path, text, enough):
        """What a stream says until it has said enough."""
        connection = self.connect()
        connection.request("POST", path, text.encode())
        answer = connection.getresponse()
        said = []
        while not enough(said):
            line = answer.readline()
            if not line:
                break
            said.append(line.decode())
        connection.close()
        return answer.status, answer.headers.get("Content-Type"), said

    def messages(self, path, texts, enough):
        """The same over a WebSocket: its first answer, and the messages."""
        client = wsproto.WSConnection(wsproto.ConnectionType.CLIENT)
        said, parts = [], []
        address = (self.server.host, self.server.client_port)
        with socket.create_connection(address, timeout=support.PATIENCE_S) as connection:
            connection.sendall(client.send(events.Request(host=self.server.target, target=path)))
            while not enough(said):
                data = connection.recv(65536)
                client.receive_data(data or None)
                for event in client.events():
                    if isinstance(event, events.AcceptConnection):
                        for text in texts:
                            connection.sendall(client.send(events.TextMessage(data=text)))
                    elif isinstance(event, events.TextMessage):
                        parts.append(event.data)
                        if event.message_finished:
                            said.append("".join(parts))
                            parts = []
                    elif isinstance(event, events.RejectConnection):
                        return event.status_code, said
                if not data:
                    break
        return 101, said

    def stop(self):
        self.connection.close()
        self.server.stop()


def canonical(value, sort):
    """Objects as lists of pairs: their order counts."""
    if isinstance(value, list) and value and isinstance(value[0], tuple):
        found = []
        for name, inner in value:
            if name == "TTL" and isinstance(inner, str):
                inner = str(int(inner) // 100)
            found.append((name, "own" if name in OWN else canonical(inner, sort and name == "kvs")))
        return found
    if isinstance(value, list):
        items = [canonical(v, sort) for v in value]
        return sorted(items, key=repr) if sort else items
    return value


def plain_error(text):
    """Go's words for what is wrong with a text are not part of the API; what they are about is."""
    text = text.replace("\u00a0", " ")
    text = re.sub(r"\(line \d+:\d+\): ", "", text)
    text = re.sub(r", (its )?oneof .*", "", text)
    return "damaged" if DAMAGED.search(text) else text


def answer_of(found, sort):
    status, headers, body = found
    try:
        value = json.loads(body, object_pairs_hook=lambda pairs: pairs or [("", "")])
    except ValueError:
        return status, headers, body
    value = canonical(value, sort)
    if status != 200 and isinstance(value, list):
        value = [(n, plain_error(v) if n == "message" else v) for n, v in value]
    if headers["WWW-Authenticate"]:
        headers["WWW-Authenticate"] = plain_error(headers["WWW-Authenticate"])
    return status, headers, value


class Test:
    """Both sides get the same."""

    def __init__(self, sides, seed):
        self.sides, self.seed = sides, seed
        self.rng = random.Random(seed)
        self.writer = Writer(self.rng)
        self.ops, self.fine, self.errors = 0, 0, {}

    def compare(self, what, found):
        self.ops += 1
        if found[0] != found[1]:
            support.fail("seed %d, operation %d: %.1000s\nreference: %.3000s\nserver:    %.3000s" % (
                self.seed, self.ops, what, found[0], found[1]))
        return found[0]

    def ask(self, path, text, user=None, method="POST", fields=()):
        raw = [side.ask(path, text, user, method, fields) for side in self.sides]
        status, _, value = self.compare("%s %s by %s: %s" % (method, path, user, text),
                                        [answer_of(one, "sort" in text.lower()) for one in raw])
        self.fine += status == 200
        if status != 200:
            self.errors[repr(value)[:90]] = self.errors.get(repr(value)[:90], 0) + 1
        return status, [one[2] for one in raw]

    def request(self):
        path = self.rng.choices(list(PATHS), [12 if p.startswith("kv/") else 0.3 if p in CALM else 1 for p in PATHS])[0]
        if path in STREAMS or path.startswith(("lock", "election", "maintenance/hash")) or path == "auth/enable":
            path = "kv/range"
        text = self.writer.message(PATHS[path][1].DESCRIPTOR)
        if path == "cluster/member/add" and '"x"' not in text:
            text = '{"peerURLs":["x"]}'  # a real one would take the quorum away
        if self.rng.random() < 0.2 and path not in CALM:
            text = self.writer.damaged(text)
        path = self.rng.choice([path] + [old for old, new in ALIASES.items() if new == path])
        return "/%s/%s" % (self.rng.choice(["v3", "v3", "v3beta"]), path), text

    def login(self):
        for user in ("root", "ada", "eve"):
            text = json.dumps({"name": user, "password": "pw"})
            _, bodies = self.ask("/v3/auth/authenticate", text)
            for side, body in zip(self.sides, bodies):
                side.tokens[user] = json.loads(body).get("token")

    def random_part(self, ops, users):
        end = self.ops + ops
        while self.ops < end:
            path, text = self.request()
            user = self.rng.choice(users)
            if users != [None] and (path.endswith("member/add") or ("/auth/" in path and self.rng.random() < 0.9)):
                path = "/v3/kv/range"  # etcd looks at URLs before it looks at rights
            if user == "nobody" and "/auth/" in path:
                user = None  # etcd wants a good token or none, even where none is needed
            status, _ = self.ask(path, text, user)
            if status == 401 and user in ("root", "ada", "eve"):
                self.login()

    # ---- what is not random ----

    def paths(self):
        for path in ["/v3/nothing", "/v3/", "/v3/kv/range/", "/v3/kv", "/v3/kv/rangestream", "/v3beta/x"]:
            self.ask(path, "{}")
        for method in ["GET", "PUT", "DELETE", "PATCH", "HEAD", "OPTIONS"]:
            self.ask("/v3/kv/range", "", method=method)
            self.ask("/v3/watch", "", method=method)
        self.ask("/v3/maintenance/hashkv", "{}")  # later etcd answers with sums that it has kept
        self.ask("/v3/kv/range", '{"key":"YQ=="}', fields={"Content-Type": "text/plain"})
        self.ask("/v3/kv/range", '{"key":"YQ=="}', fields={"Grpc-Timeout": "5S"})
        self.ask("/v3/kv/range", '{"key":"YQ=="}', fields={"Grpc-Timeout": "x"})
        self.ask("/v3/kv/range", '{"key":"YQ=="}', fields={"Grpc-Metadata-hasleader": "true"})
        self.ask("/v3/kv/put", json.dumps({"key": "YQ==", "value": base64.b64encode(b"x" * 1600000).decode()}))
        self.ask("/v3/kv/put", json.dumps({"key": "YQ==", "value": base64.b64encode(b"x" * 2200000).decode()}))

    def stream(self, path, text, enough, take):
        found = []
        for side in self.sides:
            status, kind, lines = side.lines("/v3/" + path, text, enough)
            values = [json.loads(line, object_pairs_hook=list) for line in lines]
            found.append((status, kind, take([canonical(v, False) for v in values])))
        self.compare("%s: %s" % (path, text), found)

    def sockets(self):
        """Streams over WebSockets. A call that is none gets no answer from etcd before the client has closed."""
        for path, texts, count in [
                ("watch", ['{"create_request":{"key":"YQ==","watch_id":7}}', '{"create_request":{"key":"Yg=="}}'], 2),
                ("lease/keepalive", ['{"ID":"77"}', '{"ID":', '78}'], 2), ("nothing", ["{}"], 1)]:
            found = []
            for side in self.sides:
                status, said = side.messages("/v3/" + path, texts, lambda said, count=count: len(said) == count)
                found.append((status, [canonical(json.loads(one, object_pairs_hook=list), False) for one in said]))
            self.compare("WebSocket for %s: %s" % (path, texts), found)

    def watches(self):
        """History up to a last key. How it is cut into answers is not compared."""
        def events(lines):
            said = [dict(line).get("result", line) for line in lines]
            return [e for one in said for e in dict(one).get("events", [])], [k for k, _ in said[0]]
        self.ask("/v3/kv/put", '{"key":"emVuaXRo","value":"ZW5k"}')
        for _ in range(12):
            create = {"key": "YQ==", "range_end": "ew==", "start_revision": self.first,
                      "prev_kv": self.rng.random() < 0.5, "filters": self.rng.choice([[], ["NODELETE"]])}
            self.stream("watch", json.dumps({"create_request": create}),
                        lambda lines: lines and "ZW5k" in lines[-1], events)
        bad = {"key": "Yg==", "range_end": "YQ=="}
        self.stream("watch", json.dumps({"create_request": bad}), len, lambda lines: lines)

    def others(self):
        """Leases, locks and elections, one after the other."""
        one = lambda lines: lines  # noqa: E731
        self.ask("/v3/lease/grant", '{"ID":"77","TTL":"10000"}')
        self.stream("lease/keepalive", '{"ID":"77"} {"ID":78}', lambda lines: len(lines) == 2, one)
        self.ask("/v3/lock/lock", '{"name":"bG9jaw==","lease":77}')
        self.ask("/v3/lock/unlock", '{"key":"bG9jay80ZA=="}')
        self.ask("/v3/lock/lock", '{"name":"bG9jaw==","lease":79}')
        self.ask("/v3/election/leader", '{"name":"ZWxlY3Rpb24="}')
        _, bodies = self.ask("/v3/election/campaign", '{"name":"ZWxlY3Rpb24=","lease":77,"value":"dg=="}')
        self.stream("election/observe", '{"name":"ZWxlY3Rpb24="}', len, one)
        leader = json.loads(bodies[0])["leader"]
        self.ask("/v3/election/leader", '{"name":"ZWxlY3Rpb24="}')
        self.ask("/v3/election/proclaim", json.dumps({"leader": leader, "value": "dw=="}))
        self.ask("/v3/election/resign", json.dumps({"leader": leader}))
        self.ask("/v3/election/resign", "{}")
        self.stream("maintenance/snapshot", "{}", len, lambda lines: [name for name, _ in dict(lines[0])["result"]])

    def users(self):
        permission = {"permType": "READWRITE", "key": "YQ==", "range_end": "Yg=="}
        for path, value in [("user/add", {"name": "root", "password": "pw"}),
                            ("user/add", {"name": "ada", "password": "pw"}),
                            ("user/add", {"name": "eve", "password": "pw"}),
                            ("role/add", {"name": "r1"}),
                            ("role/grant", {"name": "r1", "perm": permission}),
                            ("user/grant", {"user": "root", "role": "root"}),
                            ("user/grant", {"user": "ada", "role": "r1"}),
                            ("enable", {}), ("status", {}),
                            ("authenticate", {"name": "ada", "password": "wrong"})]:
            self.ask("/v3/auth/" + path, json.dumps(value))
        self.login()

    def run(self, ops):
        self.paths()
        self.random_part(ops * 2 // 3, [None])
        _, bodies = self.ask("/v3/kv/put", '{"key":"YQ==","value":"Yg=="}')
        self.first = json.loads(bodies[0])["header"]["revision"]
        self.random_part(100, [None])
        self.others()
        self.sockets()
        self.watches()
        self.users()
        self.random_part(ops // 3, USERS)


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--ops", type=int, default=4000)
    options = support.parse(parser)
    _, etcd, _ = support.reference()
    directory = support.scratch("json", in_memory=True)
    begin = time.monotonic()
    sides = []
    try:
        sides.append(Side(etcd, directory, "reference"))
        sides.append(Side(options.server, directory, "server"))
        test = Test(sides, options.seed)
        test.run(options.ops)
    finally:
        for side in sides:
            side.stop()
    shutil.rmtree(directory)
    support.count("JSON gateways: %d requests, %d served, %d kinds of errors, %.0f s: no differences" % (
        test.ops, test.fine, len(test.errors), time.monotonic() - begin))
    if test.fine < test.ops / 4 or len(test.errors) < 20:
        support.fail("too few requests were served, or refused, to show anything: %s" % test.errors)


if __name__ == "__main__":
    sys.exit(main())
