"""Random changes of users and roles, and what these users then may do, on the reference etcd and the server under test.

All answers are compared: errors, lists of users and roles, permissions, keys and revisions.
"""

import http.client
import json
import pathlib
import random

import grpc
import pytest
from google.protobuf import json_format

from api import json_paths
from api.diff_canon import rpc
from api.diff_pair import start_both
from harness import resources, support

from etcd import auth_pb2 as auth  # pylint: disable=import-error,wrong-import-order  # diff_canon has made it

USERS = ["root", "ada", "eve", "bob", "no such"]
ROLES = ["root", "r1", "r2", "r3", "none"]
KEYS = [b"a", b"a\0", b"ab", b"b", b"ba", b"c", b"\xff"]
ENDS = [b"", b"", b"\0", b"a\0", b"ab", b"b", b"c", b"c\0", b"\xff\xff"]
LEASES = [1, 2]
PASSWORD = "pw"
AGAIN = ("etcdserver: revision of auth store is old", "etcdserver: invalid auth token")


class Side:
    """One server, and the tokens of its users."""

    def __init__(self, server):
        self.calls = support.Calls(server.target)
        resources.defer(self.calls.close)
        self.tokens = {}

    def call(self, method, request, user=None, token=None):
        """(code, text, answer without what differs between servers)."""
        token = token or self.tokens.get(user)
        try:
            data = self.calls.unary("etcdserverpb." + method)(
                request.SerializeToString(), timeout=support.PATIENCE_S, metadata=[("token", token)] if token else [])
        except grpc.RpcError as error:
            return error.code().name, error.details(), None
        return "OK", "", data

    def login(self, user):
        code, text, data = self.call("Auth/Authenticate", auth.AuthRequest(name=user, second=PASSWORD),
                                     token="")
        self.tokens[user] = auth.AuthenticateResponse.FromString(data).token if data else None
        return code, text


class JsonSide(Side):
    """The same calls through the JSON gateway."""

    CODES = {code.value[0]: code.name for code in grpc.StatusCode}
    PATHS = {found[0]: (path, found[1], found[2]) for path, found in json_paths.PATHS.items()}

    def __init__(self, server):
        super().__init__(server)
        self.connection = http.client.HTTPConnection(server.host, server.client_port, timeout=support.PATIENCE_S)
        resources.defer(self.connection.close)

    def call(self, method, request, user=None, token=None):
        token = token or self.tokens.get(user)
        path, kind, answer = self.PATHS["etcdserverpb." + method]
        text = json_format.MessageToJson(kind.FromString(request.SerializeToString()))
        self.connection.request("POST", "/v3/" + path, text, {"Authorization": "Bearer " + token} if token else {})
        response = self.connection.getresponse()
        body = response.read()
        if response.status != 200:
            error = json.loads(body)
            return self.CODES[error["code"]], error["message"], None
        return "OK", "", json_format.Parse(body, answer()).SerializeToString()


class Comparison:
    """Both servers get the same requests by the same users."""

    def __init__(self, sides, seed):
        self.sides, self.seed = sides, seed
        self.rng = random.Random(seed)
        self.ops = 0
        self.allowed = 0
        self.errors = {}

    def differ(self, what, found):
        support.fail("seed %d, operation %d: %s\nreference: %.1500s\nserver:    %.1500s" % (
            self.seed, self.ops, what, found[0], found[1]))

    def ask(self, method, request, answer, user=None):
        """Returns the error's text. answer None: what is answered differs between servers, and only errors count."""
        self.ops += 1
        found = []
        for side in self.sides:
            code, text, data = side.call(method, request, user)
            if data is not None and answer is None:
                data = ""
            elif data is not None:
                message = answer.FromString(data)
                revision = message.header.revision
                message.ClearField("header")
                data = revision, str(message)
            found.append((code, text, data))
        if found[0] != found[1]:
            self.differ("%s by %s: %s" % (method, user, request), found)
        self.errors[found[0][1]] = self.errors.get(found[0][1], 0) + 1
        self.allowed += found[0][0] == "OK"
        return found[0][1]

    def login(self, user):
        found = [side.login(user) for side in self.sides]
        if found[0] != found[1]:
            self.differ("login of " + user, found)

    # ---- what can be asked ----

    def change(self):
        """(method, request, answer): users and roles."""
        user, role = self.rng.choice(USERS), self.rng.choice(ROLES)
        # One interval of a role begins with each key: of more etcd changes the first one alone, and repeats the others.
        key = self.rng.choice(KEYS)
        range_end = ENDS[(3 * ROLES.index(role) + KEYS.index(key)) % len(ENDS)]
        grant = auth.AuthRoleGrantPermissionRequest(name=role)
        grant.perm.permType = self.rng.randrange(3)
        grant.perm.key, grant.perm.range_end = key, range_end
        change = auth.AuthRequest(name=user, second=PASSWORD)
        return self.rng.choices([
            ("UserAdd", auth.AuthUserAddRequest(name=user, password=PASSWORD), auth.AuthResponse),
            ("UserDelete", auth.AuthRequest(name=user), auth.AuthResponse),
            ("UserChangePassword", change, auth.AuthResponse),
            ("UserGrantRole", auth.AuthRequest(name=user, second=role), auth.AuthResponse),
            ("UserRevokeRole", auth.AuthRequest(name=user, second=role), auth.AuthResponse),
            ("RoleAdd", auth.AuthRequest(name=role), auth.AuthResponse),
            ("RoleDelete", auth.AuthRequest(name=role), auth.AuthResponse),
            ("RoleGrantPermission", grant, auth.AuthResponse),
            ("RoleRevokePermission", auth.AuthRoleRevokePermissionRequest(role=role, key=key, range_end=range_end),
             auth.AuthResponse),
        ], [4, 1, 1, 8, 2, 4, 1, 12, 4])[0]

    def look(self):
        """The same, of what only reads them."""
        return self.rng.choice([
            ("UserGet", auth.AuthRequest(name=self.rng.choice(USERS)), auth.AuthResponse),
            ("UserList", auth.AuthRequest(), auth.AuthResponse),
            ("RoleGet", auth.AuthRequest(name=self.rng.choice(ROLES)), auth.AuthRoleGetResponse),
            ("RoleList", auth.AuthRequest(), auth.AuthResponse),
            ("AuthStatus", auth.AuthRequest(), auth.AuthStatusResponse),
        ])

    def put(self):
        return rpc.PutRequest(key=self.rng.choice(KEYS), value=b"v", prev_kv=self.rng.random() < 0.2,
                              lease=self.rng.choice(LEASES + [0] * 8))

    def interval(self):
        """Not one without keys: whether etcd refuses that depends on which permission was granted first."""
        key = self.rng.choice(KEYS)
        return {"key": key, "range_end": self.rng.choice([end for end in ENDS if end in (b"", b"\0") or end > key])}

    def delete(self):
        return rpc.DeleteRangeRequest(prev_kv=self.rng.random() < 0.2, **self.interval())

    def range(self):
        return rpc.RangeRequest(**self.interval())

    def txn(self, depth=0):
        txn = rpc.TxnRequest()
        if self.rng.random() < 0.5:
            compare = txn.compare.add(**self.interval())
            compare.target, compare.version = rpc.Compare.VERSION, 0
        for branch in (txn.success, txn.failure):
            operation = branch.add()
            kind = self.rng.randrange(4 if depth < 2 else 3)
            if kind == 0:
                operation.request_range.CopyFrom(self.range())
            elif kind == 1:
                operation.request_put.CopyFrom(self.put())
            elif kind == 2:
                operation.request_delete_range.CopyFrom(self.delete())
            else:
                operation.request_txn.CopyFrom(self.txn(depth + 1))
        return txn

    def use(self):
        """(method, request, answer): keys and leases."""
        lease = self.rng.choice(LEASES)
        return self.rng.choices([
            ("KV/Put", self.put(), rpc.PutResponse),
            ("KV/DeleteRange", self.delete(), rpc.DeleteRangeResponse),
            ("KV/Range", self.range(), rpc.RangeResponse),
            ("KV/Txn", self.txn(), rpc.TxnResponse),
            ("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=10000, ID=lease), rpc.LeaseGrantResponse),
            ("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease), rpc.LeaseRevokeResponse),
            ("Lease/LeaseLeases", rpc.LeaseLeasesRequest(), rpc.LeaseLeasesResponse),
            ("Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=lease, keys=self.rng.random() < 0.7), None),
            ("KV/Compact", rpc.CompactionRequest(revision=1), rpc.CompactionResponse),
            ("Cluster/MemberList", rpc.MemberListRequest(), None),
            ("Cluster/MemberRemove", rpc.MemberRemoveRequest(ID=1), None),
            ("Maintenance/Status", rpc.StatusRequest(), None),
            ("Maintenance/Alarm", rpc.AlarmRequest(), rpc.AlarmResponse),
            ("Maintenance/Alarm", rpc.AlarmRequest(action=2, alarm=1), rpc.AlarmResponse),
            ("Maintenance/HashKV", rpc.HashKVRequest(), None),
            ("Maintenance/MoveLeader", rpc.MoveLeaderRequest(targetID=1), None),
        ], [8, 3, 8, 8, 2, 1, 1, 2] + 8 * [0.6])[0]

    # ---- the course of things ----

    def as_user(self, method, request, answer, user):
        """As clients do: they log in again when they have to."""
        if self.ask(method, request, answer, user) in AGAIN:
            self.login(user)
            self.ask(method, request, answer, user)

    def enable(self):
        root = auth.AuthUserAddRequest(name="root", password=PASSWORD)
        self.ask("Auth/AuthEnable", auth.AuthRequest(), auth.AuthResponse)
        self.ask("Auth/UserAdd", root, auth.AuthResponse)
        self.ask("Auth/AuthEnable", auth.AuthRequest(), auth.AuthResponse)
        self.ask("Auth/UserGrantRole", auth.AuthRequest(name="root", second="root"),
                 auth.AuthResponse)
        self.ask("Auth/AuthEnable", auth.AuthRequest(), auth.AuthResponse)
        for user in USERS:
            self.login(user)

    def step(self):
        user = self.rng.choice(USERS + [None])
        kind = self.rng.random()
        if kind < 0.25:
            method, request, answer = self.change()
            self.as_user("Auth/" + method, request, answer, "root" if self.rng.random() < 0.9 else user)
        elif kind < 0.35:
            method, request, answer = self.look()
            self.as_user("Auth/" + method, request, answer, user)
        else:
            self.as_user(*self.use(), user)

    def run(self, ops):
        for _ in range(100):  # nobody is asked for a name yet
            method, request, answer = self.change()
            self.ask("Auth/" + method, request, answer)
        self.enable()
        while self.ops < ops:
            self.step()
        self.as_user("Auth/AuthDisable", auth.AuthRequest(), auth.AuthResponse, "root")
        self.as_user("KV/Range", rpc.RangeRequest(key=b"\0", range_end=b"\0"), rpc.RangeResponse, None)


@pytest.mark.parametrize("side, tokens", [(Side, "simple"), (Side, "jwt"), (JsonSide, "simple"),
                                          pytest.param(JsonSide, "jwt", marks=pytest.mark.hunt)],
                         ids=["grpc", "grpc-jwt", "json", "json-jwt"])
def test_random_users_and_roles(new_member, directory, seed, scale, side, tokens):
    support.need_current_reference()
    flags = ["--bcrypt-cost=4", "--auth-token-ttl=36000"]
    if tokens == "jwt":
        key = pathlib.Path(directory, "key")
        key.write_text("a secret that both servers know: 0123456789")
        flags.append("--auth-token=jwt,sign-method=HS256,priv-key=%s,ttl=10h" % key)
    reference, server = start_both(new_member, *flags)
    comparison = Comparison([Side(reference), side(server)], seed)
    ops = scale(1000, hunt=4000) if (side, tokens) == (Side, "simple") else scale(600, hunt=1500)
    comparison.run(ops)
    assert ops / 10 < comparison.allowed < ops * 9 / 10, "too much or too little was allowed to show anything"
    assert len(comparison.errors) >= 10
