"""Differential test of the JSON gateway: random requests go to both the reference etcd and the server under test. The
status, the headers, and all response values and their order must match."""

import base64
import http.client
import json
import random
import re
import socket

import pytest

from api.diff_pair import start_both
from api.json_paths import ALIASES, PATHS, STREAMS
from api.json_random import Writer
from harness import resources, support

HEADERS = ("Content-Type", "WWW-Authenticate", "Access-Control-Allow-Origin")
# Calls whose side effects could disturb the test, such as adding a nonexistent member or granting a short lease.
CALM = ("cluster/member/add", "cluster/member/update", "lease/grant", "maintenance/defragment",
        "maintenance/transfer-leadership", "maintenance/alarm")  # an unknown alarm action crashes etcd
# Fields that are server-specific or may be slightly stale.
OWN = {"raft_term", "raftTerm", "raftIndex", "raftAppliedIndex", "dbSize", "dbSizeInUse", "dbSizeQuota", "token",
       "storageVersion"}
DAMAGED = re.compile(r"invalid character|unexpected EOF|unexpected end of JSON|invalid JSON|invalid UTF-8|"
                     r"too many values|^proto: syntax error|exceeded max depth|invalid escape|cannot unmarshal")
USERS = [None, "root", "ada", "eve", "nobody"]


class Side:
    """One server's gateway."""

    def __init__(self, server):
        self.server = server
        self.connection = self.connect()
        self.tokens = {"nobody": "no.token"}

    def connect(self):
        connection = http.client.HTTPConnection(self.server.host, self.server.client_port, timeout=support.PATIENCE_S)
        resources.defer(connection.close)
        return connection

    def ask(self, path, text, user=None, method="POST", fields=()):
        headers = dict(fields)
        if self.tokens.get(user):
            headers["Authorization"] = self.tokens[user]
        self.connection.request(method, path, text.encode(), headers)
        answer = self.connection.getresponse()
        return answer.status, {name: answer.headers.get(name) for name in HEADERS}, answer.read().decode()

    def lines(self, path, text, enough):
        """Reads lines from a stream until enough(lines) is true. Returns the status, the content type and the lines."""
        connection = self.connect()
        connection.request("POST", path, text.encode())
        answer = connection.getresponse()
        received = []
        while not enough(received):
            line = answer.readline()
            if not line:
                break
            received.append(line.decode())
        connection.close()
        return answer.status, answer.headers.get("Content-Type"), received

    def messages(self, path, texts, enough):
        """Like lines(), but over a WebSocket. Returns the status of the upgrade response and the messages."""
        wsproto, events = support.need_module("wsproto"), support.need_module("wsproto.events")
        client = wsproto.WSConnection(wsproto.ConnectionType.CLIENT)
        received, parts = [], []
        address = (self.server.host, self.server.client_port)
        with socket.create_connection(address, timeout=support.PATIENCE_S) as connection:
            connection.sendall(client.send(events.Request(host=self.server.target, target=path)))
            while not enough(received):
                data = connection.recv(65536)
                client.receive_data(data or None)
                for event in client.events():
                    if isinstance(event, events.AcceptConnection):
                        for text in texts:
                            connection.sendall(client.send(events.TextMessage(data=text)))
                    elif isinstance(event, events.TextMessage):
                        parts.append(event.data)
                        if event.message_finished:
                            received.append("".join(parts))
                            parts = []
                    elif isinstance(event, events.RejectConnection):
                        return event.status_code, received
                if not data:
                    break
        return 101, received


def canonical(value, sort):
    """Returns a comparable form of a JSON value. Objects are lists of pairs, so that field order is compared too."""
    if isinstance(value, list) and value and isinstance(value[0], tuple):
        found = []
        granted = int(dict(value).get("grantedTTL", 0))
        for name, inner in value:
            if name == "TTL" and granted and isinstance(inner, str) and 0 <= granted - int(inner) < 3600:
                inner = "remaining"
            if name == "version":
                inner = support.without_patch_release(inner)
            found.append((name, "own" if name in OWN else canonical(inner, sort and name == "kvs")))
        return found
    if isinstance(value, list):
        items = [canonical(v, sort) for v in value]
        return sorted(items, key=repr) if sort else items
    return value


def plain_error(text):
    """Normalizes a JSON parse error. Its cause is part of the API, but Go's exact wording is not."""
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


class Comparison:
    """Sends the same requests to both servers and compares the responses."""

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
            text = '{"peerURLs":["x"]}'  # adding a real member would lose the quorum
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
                path = "/v3/kv/range"  # etcd validates URLs before it checks permissions
            if user == "nobody" and "/auth/" in path:
                user = None  # etcd rejects an invalid token even where no token is needed
            status, _ = self.ask(path, text, user)
            if status == 401 and user in ("root", "ada", "eve"):
                self.login()

    def stream(self, path, text, enough, take):
        found = []
        for side in self.sides:
            status, kind, lines = side.lines("/v3/" + path, text, enough)
            values = [json.loads(line, object_pairs_hook=list) for line in lines]
            found.append((status, kind, take([canonical(v, False) for v in values])))
        self.compare("%s: %s" % (path, text), found)


@pytest.fixture
def both(new_member, seed):
    support.need_current_reference()
    servers = start_both(new_member, "--bcrypt-cost=4", "--auth-token-ttl=36000")
    return Comparison([Side(server) for server in servers], seed)


def test_unknown_paths_methods_headers_and_large_bodies(both):
    for path in ["/v3/nothing", "/v3/", "/v3/kv/range/", "/v3/kv", "/v3/kv/rangestream", "/v3beta/x"]:
        both.ask(path, "{}")
    for method in ["GET", "PUT", "DELETE", "PATCH", "HEAD", "OPTIONS"]:
        both.ask("/v3/kv/range", "", method=method)
        both.ask("/v3/watch", "", method=method)
    both.ask("/v3/maintenance/hashkv", "{}")  # later on, etcd would return cached hashes
    both.ask("/v3/kv/range", '{"key":"YQ=="}', fields={"Content-Type": "text/plain"})
    both.ask("/v3/kv/range", '{"key":"YQ=="}', fields={"Grpc-Timeout": "600S"})
    both.ask("/v3/kv/range", '{"key":"YQ=="}', fields={"Grpc-Timeout": "x"})
    both.ask("/v3/kv/range", '{"key":"YQ=="}', fields={"Grpc-Metadata-hasleader": "true"})
    both.ask("/v3/kv/put", json.dumps({"key": "YQ==", "value": base64.b64encode(b"x" * 1600000).decode()}))
    both.ask("/v3/kv/put", json.dumps({"key": "YQ==", "value": base64.b64encode(b"x" * 2200000).decode()}))


@pytest.mark.smoke
def test_leases_locks_elections_and_snapshot(both):
    both.ask("/v3/lease/grant", '{"ID":"77","TTL":"10000"}')
    both.stream("lease/keepalive", '{"ID":"77"} {"ID":78}', lambda lines: len(lines) == 2, list)
    both.ask("/v3/lock/lock", '{"name":"bG9jaw==","lease":77}')
    both.ask("/v3/lock/unlock", '{"key":"bG9jay80ZA=="}')
    both.ask("/v3/lock/lock", '{"name":"bG9jaw==","lease":79}')
    both.ask("/v3/election/leader", '{"name":"ZWxlY3Rpb24="}')
    _, bodies = both.ask("/v3/election/campaign", '{"name":"ZWxlY3Rpb24=","lease":77,"value":"dg=="}')
    both.stream("election/observe", '{"name":"ZWxlY3Rpb24="}', len, list)
    leader = json.loads(bodies[0])["leader"]
    both.ask("/v3/election/leader", '{"name":"ZWxlY3Rpb24="}')
    both.ask("/v3/election/proclaim", json.dumps({"leader": leader, "value": "dw=="}))
    both.ask("/v3/election/resign", json.dumps({"leader": leader}))
    both.ask("/v3/election/resign", "{}")
    # etcd leaves out remaining_bytes if its snapshot fits into one chunk.
    both.ask("/v3/kv/put", json.dumps({"key": "YQ==", "value": base64.b64encode(b"x" * 100000).decode()}))
    both.stream("maintenance/snapshot", "{}", len, lambda lines: [name for name, _ in dict(lines[0])["result"]])


def test_streams_over_websockets(both):
    """Unary calls are not compared, because etcd responds to them only after the client has closed."""
    both.ask("/v3/lease/grant", '{"ID":"77","TTL":"10000"}')
    for path, texts, count in [
            ("watch", ['{"create_request":{"key":"YQ==","watch_id":7}}', '{"create_request":{"key":"Yg=="}}'], 2),
            ("lease/keepalive", ['{"ID":"77"}', '{"ID":', '78}'], 2), ("nothing", ["{}"], 1)]:
        found = []
        for side in both.sides:
            status, received = side.messages("/v3/" + path, texts, lambda received, count=count: len(received) == count)
            found.append((status, [canonical(json.loads(one, object_pairs_hook=list), False) for one in received]))
        both.compare("WebSocket for %s: %s" % (path, texts), found)


def compare_watches(both, first):
    """Compares the watched history up to a final key, ignoring how the events are batched into responses."""
    def events(lines):
        received = [dict(line).get("result", line) for line in lines]
        return [e for one in received for e in dict(one).get("events", [])], [k for k, _ in received[0]]
    both.ask("/v3/kv/put", '{"key":"emVuaXRo","value":"ZW5k"}')
    for _ in range(12):
        create = {"key": "YQ==", "range_end": "ew==", "start_revision": first,
                  "prev_kv": both.rng.random() < 0.5, "filters": both.rng.choice([[], ["NODELETE"]])}
        both.stream("watch", json.dumps({"create_request": create}),
                    lambda lines: lines and "ZW5k" in lines[-1], events)
    bad = {"key": "Yg==", "range_end": "YQ=="}
    both.stream("watch", json.dumps({"create_request": bad}), len, lambda lines: lines)


def enable_authentication(both):
    permission = {"permType": "READWRITE", "key": "YQ==", "range_end": "Yg=="}
    for name in "root", "ada", "eve":  # earlier random requests may have added them without a password
        both.ask("/v3/auth/user/delete", json.dumps({"name": name}))
    for path, value in [("user/add", {"name": "root", "password": "pw"}),
                        ("user/add", {"name": "ada", "password": "pw"}),
                        ("user/add", {"name": "eve", "password": "pw"}),
                        ("role/add", {"name": "r1"}),
                        ("role/grant", {"name": "r1", "perm": permission}),
                        ("user/grant", {"user": "root", "role": "root"}),
                        ("user/grant", {"user": "ada", "role": "r1"}),
                        ("enable", {}), ("status", {}),
                        ("authenticate", {"name": "ada", "password": "wrong"})]:
        both.ask("/v3/auth/" + path, json.dumps(value))
    both.login()


def test_random_requests_and_their_history(both, scale):
    both.random_part(scale(1000, hunt=8000), [None])
    _, bodies = both.ask("/v3/kv/put", '{"key":"YQ==","value":"Yg=="}')
    both.random_part(100, [None])
    compare_watches(both, json.loads(bodies[0])["header"]["revision"])
    assert both.fine >= both.ops / 4 and len(both.errors) >= 20, "too few were served, or refused, to show anything"


def test_random_requests_with_authentication(both, scale):
    both.random_part(100, [None])
    enable_authentication(both)
    assert all(side.tokens[user] for side in both.sides for user in ("root", "ada", "eve"))
    both.errors.clear()
    both.random_part(scale(500, hunt=4000), USERS)
    assert any("permission denied" in error for error in both.errors), "no permission was enforced"
