"""Users of a cluster whose members are upgraded: nobody gets any while a member does not know them, and all members
keep to them afterwards."""

import os
import subprocess

import grpc

from harness import support
from harness.cluster_load import rpc

from etcd import auth_pb2 as auth  # pylint: disable=import-error,wrong-import-order  # cluster_load has made it

WORD = "before"  # of the keys that are written before the upgrade, by World.agreement.exchange()
NOT_READY = (grpc.StatusCode.FAILED_PRECONDITION, "etcdserver: not capable")
NOBODY = (grpc.StatusCode.INVALID_ARGUMENT, "etcdserver: user name is empty")
DENIED = (grpc.StatusCode.PERMISSION_DENIED, "etcdserver: permission denied")
WRONG = (grpc.StatusCode.INVALID_ARGUMENT, "etcdserver: authentication failed, invalid user ID or password")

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


def refusal(call, *arguments):
    """What a call is refused with, or None."""
    try:
        call(*arguments)
        return None
    except grpc.RpcError as error:
        return error.code(), error.details()


def change(member, method, request, token=None):
    member.call("Auth/" + method, request, auth.AuthResponse, token=token)


def log_in(member, name, password="word"):
    request = auth.AuthRequest(name=name, second=password)
    return member.call("Auth/Authenticate", request, auth.AuthenticateResponse).token


def read(member, token):
    """What was written before the upgrade, and since then."""
    request = rpc.RangeRequest(key=PERMISSION.key, range_end=PERMISSION.range_end)
    return {pair.key: pair.value for pair in member.call("KV/Range", request, rpc.RangeResponse, token=token).kvs}


def write(member, key, value, token):
    member.call("KV/Put", rpc.PutRequest(key=key, value=value), rpc.PutResponse, token=token)


def check_advice(server, member):
    """quoralctl says why, and what to do. It is built beside the server."""
    command = [os.path.join(os.path.dirname(server), "quoralctl"), "--endpoints", member.target, "auth", "enable"]
    said = subprocess.run(command, check=False, timeout=60, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    if said.returncode != 1 or "upgrade all of them first" not in said.stderr or NOT_READY[1] not in said.stderr:
        support.fail("quoralctl ends with %d: %s" % (said.returncode, said.stderr))


def check_mixed(server, members):
    """These are of this version, and another member is not."""
    check_advice(server, members[0])
    for member in members:
        for method, request in CHANGES:
            found = refusal(change, member, method, request)
            if found != NOT_READY:
                support.fail("%s of %s, while a member does not know users: %s" % (method, member.name, found))
        status = member.call("Auth/AuthStatus", auth.AuthRequest(), auth.AuthStatusResponse)
        names = [list(member.call("Auth/" + method, auth.AuthRequest(), auth.AuthResponse).names)
                 for method in ("UserList", "RoleList")]
        if status.enabled or status.authRevision != 1 or names != [[], []]:
            support.fail("%s has users that a member does not know: %s, %s" % (member.name, status, names))


def check_refusals(member, key):
    eve = log_in(member, "eve")
    found = [refusal(log_in, member, "alice", "guess")]
    for token in None, eve:
        found += [refusal(read, member, token), refusal(write, member, key, b"lost", token)]
    if found != [WRONG, NOBODY, NOBODY, DENIED, DENIED]:
        support.fail("%s refuses others with %s" % (member.name, found))


def check_all(members):
    """All members are of this version now. In the end there are users, but everybody may do everything again."""
    for method, request in CHANGES:
        change(members[0], method, request)
    keys = {member: ("%s-%s" % (WORD, member.name)).encode() for member in members}
    expected = {key: b"through " + member.name.encode() for member, key in keys.items()}
    for member, key in keys.items():
        alice = log_in(member, "alice")
        check_refusals(member, key)
        write(member, key, b"by alice", alice)
        expected[key] = b"by alice"
        found = read(member, alice)
        if found != expected:
            support.fail("alice reads %s through %s, and not %s" % (found, member.name, expected))
        denied = refusal(write, member, b"elsewhere", b"lost", alice)
        if denied != DENIED:
            support.fail("%s lets alice write elsewhere: %s" % (member.name, denied))
    change(members[0], "AuthDisable", auth.AuthRequest(), log_in(members[0], "root", "secret"))
    for member in members:
        if read(member, None) != expected:
            support.fail("%s has lost what was written" % member.name)
