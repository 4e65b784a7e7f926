"""Checks of authentication during a rolling upgrade: users cannot be added while any member lacks support for them, and
all members enforce them afterwards."""

import grpc

from harness import support
from harness.client import rpc

from etcd import auth_pb2 as auth  # harness.client has generated it

FLAGS = ["--bcrypt-cost=4"]
WORD = "before"  # the prefix of the keys that World.agreement.exchange() writes before the upgrade
NOT_CAPABLE = (grpc.StatusCode.FAILED_PRECONDITION, "etcdserver: not capable")
ANONYMOUS = (grpc.StatusCode.INVALID_ARGUMENT, "etcdserver: user name is empty")
DENIED = (grpc.StatusCode.PERMISSION_DENIED, "etcdserver: permission denied")
WRONG_PASSWORD = (grpc.StatusCode.INVALID_ARGUMENT, "etcdserver: authentication failed, invalid user ID or password")

PERMISSION = auth.AuthPermission(permType=auth.AuthPermission.READWRITE, key=b"before-", range_end=b"before.")
CHANGES = [
    ("UserAdd", auth.AuthUserAddRequest(name="root", password="secret")),
    ("UserAdd", auth.AuthUserAddRequest(name="alice", password="word")),
    ("UserAdd", auth.AuthUserAddRequest(name="eve", password="word")),
    ("RoleAdd", auth.AuthRequest(name="app")),
    ("RoleGrantPermission", auth.AuthRoleGrantPermissionRequest(name="app", perm=PERMISSION)),
    ("UserGrantRole", auth.AuthRequest(name="root", second="root")),
    ("UserGrantRole", auth.AuthRequest(name="alice", second="app")),
    ("AuthEnable", auth.AuthRequest()),
]


def call(member, method, request, response=auth.AuthResponse, token=None):
    return member.call(method, request, response, timeout=support.PATIENCE_S, token=token)


def refusal(function, *arguments):
    """The status code and message with which a call fails, or None."""
    try:
        function(*arguments)
    except grpc.RpcError as error:
        return error.code(), error.details()
    return None


def log_in(member, name, password="word"):
    request = auth.AuthRequest(name=name, second=password)
    return call(member, "Auth/Authenticate", request, auth.AuthenticateResponse).token


def read(member, token):
    request = rpc.RangeRequest(key=PERMISSION.key, range_end=PERMISSION.range_end)
    return {pair.key: pair.value for pair in call(member, "KV/Range", request, rpc.RangeResponse, token).kvs}


def write(member, key, value, token):
    call(member, "KV/Put", rpc.PutRequest(key=key, value=value), rpc.PutResponse, token)


def check_mixed(ctl, members):
    """These members are upgraded, and another one is not. `ctl` talks to one of them."""
    done = ctl.run("auth", "enable")
    assert done.returncode == 1 and "upgrade all members first" in done.stderr and NOT_CAPABLE[1] in done.stderr
    for member in members:
        for method, request in CHANGES:
            assert refusal(call, member, "Auth/" + method, request) == NOT_CAPABLE, method
        status = member.ask("Auth/AuthStatus", auth.AuthRequest(), auth.AuthStatusResponse)
        assert not status.enabled and status.authRevision == 1
        for method in "UserList", "RoleList":
            assert not member.ask("Auth/" + method, auth.AuthRequest(), auth.AuthResponse).names


def check_refusals(member, key):
    assert refusal(log_in, member, "alice", "guess") == WRONG_PASSWORD
    for token, expected in (None, ANONYMOUS), (log_in(member, "eve"), DENIED):
        assert refusal(read, member, token) == expected
        assert refusal(write, member, key, b"lost", token) == expected


def check_all(members):
    """All members are upgraded. Adds users, enables authentication, and disables it again."""
    for method, request in CHANGES:
        call(members[0], "Auth/" + method, request)
    keys = {member: ("%s-%s" % (WORD, member.name)).encode() for member in members}
    expected = {key: b"through " + member.name.encode() for member, key in keys.items()}
    for member, key in keys.items():
        alice = log_in(member, "alice")
        check_refusals(member, key)
        write(member, key, b"by alice", alice)
        expected[key] = b"by alice"
        assert read(member, alice) == expected
        assert refusal(write, member, b"elsewhere", b"lost", alice) == DENIED
    call(members[0], "Auth/AuthDisable", auth.AuthRequest(), token=log_in(members[0], "root", "secret"))
    for member in members:
        assert read(member, None) == expected
