"""A member finds its memory limit, follows it when it changes, and accepts only the users and roles that fit."""

import json
import os
import pathlib
import resource
import subprocess
from typing import Iterable

import grpc
import pytest

from conditions.tight_memory import GroupedServer
from harness import native_client, resources, support
from harness.client import Client, prefix_end, rpc
from harness.cluster import CALM
from storage.common import LimitedServer

from etcd import auth_pb2 as auth  # harness.client has generated it

MIB = 1 << 20


@pytest.fixture(autouse=True)
def without_sanitizers(build) -> None:
    if build.sanitizers:
        pytest.skip("a sanitizer needs more memory than the limits allow")


def send_all(member: support.Server, method: str, requests: Iterable) -> set[str]:
    """Sends the requests at once, and returns their errors."""
    calls = support.Calls(member.target)
    resources.defer(calls.close)
    call = calls.unary("etcdserverpb.Auth/" + method)
    futures = [call.future(request.SerializeToString(), timeout=support.PATIENCE_S) for request in requests]
    return {future.details() for future in futures if future.exception()}


def grant(role: str, prefix: bytes) -> auth.AuthRoleGrantPermissionRequest:
    permission = {"permType": auth.AuthPermission.READWRITE, "key": prefix, "range_end": prefix_end(prefix)}
    return auth.AuthRoleGrantPermissionRequest(name=role, perm=permission)


def enable_authentication_and_restart(member: support.Server) -> None:
    assert not send_all(member, "UserAdd", [auth.AuthUserAddRequest(name="root", password="secret")])
    assert not send_all(member, "UserGrantRole", [auth.AuthRequest(name="root", second="root")])
    assert not send_all(member, "AuthEnable", [auth.AuthRequest()])
    member.kill()
    member.start()
    client = Client(member)
    login = auth.AuthRequest(name="root", second="secret").SerializeToString()
    response = client.calls.unary("etcdserverpb.Auth/Authenticate")(login, wait_for_ready=True)
    client.token = auth.AuthenticateResponse.FromString(response).token
    client.put("key")


def test_many_users_can_share_a_large_role(new_cluster) -> None:
    member = new_cluster("--bcrypt-cost=4", size=1, timing=CALM, make=LimitedServer).leader()
    names = ["app%d" % number for number in range(1100)]
    assert not send_all(member, "RoleAdd", (auth.AuthRequest(name=name) for name in ["common", *names]))
    assert not send_all(member, "RoleGrantPermission", (grant("common", b"/%d/" % number) for number in range(1100)))
    users = (auth.AuthUserAddRequest(name=name, options={"no_password": True}) for name in names)
    assert not send_all(member, "UserAdd", users)
    grants = (auth.AuthRequest(name=name, second=role) for name in names for role in (name, "common"))
    assert not send_all(member, "UserGrantRole", grants)
    enable_authentication_and_restart(member)
    assert member.metric("quoral_memory_used_bytes") < 64 * MIB


def test_roles_that_do_not_fit_are_refused_until_one_is_deleted(new_cluster) -> None:
    member = new_cluster("--bcrypt-cost=4", size=1, timing=CALM, make=LimitedServer).leader()
    roles = [auth.AuthRequest(name="%08000d" % number) for number in range(1200)]
    errors = [send_all(member, "RoleAdd", roles[first:first + 50]) for first in range(0, len(roles), 50)]
    # About 1,030 fit. A role counts twice from when it is applied until it is answered, so the batch that comes within
    # 50 of the limit may be told to retry.
    assert errors[:19] == [set()] * 19
    assert errors[19] <= {"etcdserver: too many requests"}
    assert ["users and roles exceed the memory budget" in error for error in errors[-1]] == [True]
    assert not send_all(member, "RoleDelete", roles[:2])
    assert not send_all(member, "RoleAdd", roles[:1])
    enable_authentication_and_restart(member)


def test_unread_lists_do_not_exhaust_the_memory(new_cluster) -> None:
    member = new_cluster(size=1, timing=CALM, make=LimitedServer, zeromq=True).leader()
    for first in range(0, 500, 50):
        roles = (auth.AuthRequest(name="%08000d" % number) for number in range(first, first + 50))
        assert not send_all(member, "RoleAdd", roles)
    sessions = [native_client.Client(member.native) for _ in range(10)]
    for session in sessions:
        session.hello()
    for session in sessions * 20:
        session.begin("etcdserverpb.Auth/RoleList", b"")
    support.wait_until("some are refused", lambda: member.metric("quoral_memory_refusals_total") > 0)
    Client(member).put("key")


def is_accepted(client: Client, size: int) -> bool:
    try:
        client.put("key", bytes(size))
    except grpc.RpcError as error:
        assert error.code() == grpc.StatusCode.RESOURCE_EXHAUSTED
        return False
    return True


def set_data_limit(member: support.Server, limit: int) -> None:
    resource.prlimit(member.process.pid, resource.RLIMIT_DATA, (limit, resource.RLIM_INFINITY))


def logged_budgets(member: support.Server) -> list[int]:
    return [entry["memory-budget-bytes"] // MIB for entry in member.log_entries('"memory-budget-bytes"')]


@pytest.mark.parametrize("size", [pytest.param(1, marks=pytest.mark.hunt), 3])
def test_the_cluster_follows_a_changed_limit(new_cluster, size: int) -> None:
    cluster = new_cluster("--memory-budget-bytes=1GiB", "--max-request-bytes=%d" % (32 * MIB), size=size, timing=CALM)
    leader = cluster.leader()
    resized = next((member for member in cluster.members if member is not leader), leader)
    client = Client(leader)
    for limit, budget in (512 * MIB, 512 * MIB), (2048 * MIB, 1024 * MIB):
        set_data_limit(resized, limit)
        cluster.wait("the budget changes", lambda: resized.metric("quoral_memory_budget_bytes") == budget)
        cluster.wait("writes follow it", lambda: is_accepted(client, 17 * MIB) == (budget == 1024 * MIB))
    assert logged_budgets(resized) == [1024, 512, 1024]


@pytest.mark.hunt
def test_a_member_survives_a_flood_after_its_cgroup_shrinks(new_cluster) -> None:
    member = new_cluster(directory=support.scratch("resize"), size=1, timing=CALM, make=GroupedServer).leader()
    member.resize(192 * MIB)
    channels = [support.Calls(member.target) for _ in range(40)]
    request = rpc.PutRequest(key=b"key", value=os.urandom(MIB), prev_kv=True).SerializeToString()
    futures = [calls.unary("etcdserverpb.KV/Put").future(request) for calls in channels * 8]
    assert grpc.StatusCode.OK in {future.code() for future in futures}
    member.resize(1024 * MIB)


@pytest.mark.hunt
def test_a_lack_of_descriptors_does_not_hide_the_limit(new_cluster) -> None:
    member = new_cluster(size=1, timing=CALM, make=GroupedServer).leader()
    member.resize(512 * MIB)
    files = resource.prlimit(member.process.pid, resource.RLIMIT_NOFILE)
    taken = set(map(int, os.listdir("/proc/%d/fd" % member.process.pid)))
    resource.prlimit(member.process.pid, resource.RLIMIT_NOFILE, (min(set(range(len(taken) + 1)) - taken), files[1]))
    for limit in 1024 * MIB, 448 * MIB:  # the first would raise the budget if the cgroup seemed to have no limit
        set_data_limit(member, limit)
        reads = thread_reads(member)
        support.wait_until("the member checks twice", lambda: thread_reads(member) > reads + 8)
    resource.prlimit(member.process.pid, resource.RLIMIT_NOFILE, files)
    assert logged_budgets(member)[1:] == [512, 448]


def thread_reads(member: support.Server) -> int:
    """Counts the read calls of the thread that checks the limit. Without descriptors, it makes 1 to 4 per check."""
    tasks = pathlib.Path("/proc/%d/task" % member.process.pid).iterdir()
    task = next(task for task in tasks if (task / "comm").read_text() == "memory-trim\n")
    return int((task / "io").read_text().split("syscr:")[1].split()[0])


class SandboxedServer(support.Server):
    """A member under gVisor, which shares the test's network."""

    def command(self) -> list[str]:
        bundle, arguments = pathlib.Path(support.scratch("bundle")), super().command()
        folders = {os.path.dirname(arguments[0]), os.path.dirname(self.data_dir)}
        (bundle / "config.json").write_text(json.dumps({
            "ociVersion": "1.0.0", "root": {"path": "/", "readonly": True},
            "mounts": [{"destination": path, "source": path, "type": "bind"} for path in folders],
            "process": {"cwd": "/", "user": {"uid": 0, "gid": 0}, "args": arguments}}))
        runsc = ["runsc", "--root", str(bundle / "state"), "--network=host", "--ignore-cgroups"]
        resources.defer(lambda: subprocess.run([*runsc, "delete", "--force", "member"], check=False))
        return [*runsc, "run", "--bundle", str(bundle), "member"]


@pytest.mark.hunt
def test_stored_data_does_not_count_as_memory_under_gvisor(new_cluster) -> None:
    support.need_root("gVisor")
    support.need_programs("runsc")
    member = new_cluster("--memory-budget-bytes=256MiB", directory=support.scratch("gvisor"), size=1, timing=CALM,
                         make=SandboxedServer).leader()
    client, value = Client(member), os.urandom(MIB)
    for number in range(400):
        client.put("key%d" % number, value)
        assert client.get("key%d" % number) == value
    support.wait_until("the idle member uses little", lambda: member.metric("quoral_memory_used_bytes") < 96 * MIB)
