"""What a member does to help with rotating credentials and choosing their permissions."""

import contextlib
import json
import pathlib
import re
import subprocess
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from harness import stores, support
from harness.client import rpc
from harness.cluster import BRISK
from harness.native_client import Refused
from harness.program import Program
from harness.secret_cluster import SecretCluster
from harness.support import wait_until
from security.test_revocation import Holder, native, status
from services.world import with_stderr

Start = Callable[..., pathlib.Path]


@pytest.fixture(scope="module")
def single(build: Any) -> SecretCluster:
    cluster = SecretCluster(build.server, support.scratch("cluster", in_memory=True), size=1)
    cluster.start().leader()
    return cluster


@pytest.fixture
def etcdctl(single: SecretCluster, directory: str) -> Iterator[Start]:
    """etcdctl(*words) starts clientv3 with the files in `directory`/live, and returns the path of its output."""
    started: list[subprocess.Popen[bytes]] = []

    def start(*words: str) -> pathlib.Path:
        output = pathlib.Path(directory, "%d.out" % len(started))
        files = ["--%s=%s/live/%s" % (flag, directory, name)
                 for flag, name in (("cacert", "ca.crt"), ("cert", "client.crt"), ("key", "client.key"))]
        with output.open("wb") as file:
            started.append(support.spawn([support.reference()[2], "--endpoints=" + single.members[0].url, *files,
                                          "--dial-timeout=%ds" % support.PATIENCE_S, *words], stdout=file, stderr=file))
        return output

    yield start
    for process in started:
        process.kill()
        process.wait()


def export(build: Any, path: str, directory: str) -> None:
    stores.run(build.ctl, "credentials", "export", path, directory + "/live")


def listed(cluster: SecretCluster, user: str) -> list[dict[str, Any]]:
    return [json.loads(line) for line in cluster.ctl("credentials", "list", user, "-w", "json")[1].splitlines()]


def expect_put(cluster: SecretCluster, output: pathlib.Path, key: str, value: str) -> None:
    cluster.administer("put", key, value)
    wait_until("the watch reports " + value, lambda: value in output.read_text())


@pytest.mark.parametrize("ending", ["revoked", pytest.param("expired", marks=pytest.mark.hunt),
                                    pytest.param("deleted", marks=pytest.mark.hunt)])
def test_clientv3_with_renewed_files_keeps_its_watch_and_lease(build: Any, single: SecretCluster, directory: str,
                                                               etcdctl: Start, ending: str) -> None:
    key = "/app/" + ending
    export(build, single.create(ending, "--readwrite=/app/", "--expires=" + ("20s" if ending == "expired" else "1h")),
           directory)
    watch = etcdctl("watch", "--rev=1", key)
    expect_put(single, watch, key, "before")
    renewals = etcdctl("lease", "keep-alive", single.ctl("lease", "grant", "12")[1].split()[1])
    wait_until("the lease is renewed", lambda: "keepalived" in renewals.read_text())
    export(build, single.create(ending + "-next", "--readwrite=/app/"), directory)
    if ending != "expired":
        single.administer(*(("user", "delete") if ending == "deleted" else ("credentials", "revoke")), ending)
    wait_until("both clients have moved", lambda: listed(single, ending + "-next")[0]["connections"] == 2, interval=0.2)
    count = renewals.read_text().count("keepalived")
    expect_put(single, watch, key, "after")
    wait_until("the lease is renewed again", lambda: renewals.read_text().count("keepalived") > count)
    assert watch.read_text().count("before") == 1


@pytest.mark.parametrize("ending", ["revoked", pytest.param("expired", marks=pytest.mark.hunt)])
def test_clientv3_without_new_files_learns_why(build: Any, single: SecretCluster, directory: str, etcdctl: Start,
                                               ending: str) -> None:
    user = "stale-" + ending
    export(build, single.create(user, "--read=/app/", "--expires=" + ("20s" if ending == "expired" else "1h")),
           directory)
    watch = etcdctl("watch", "--rev=1", "/app/" + user)
    expect_put(single, watch, "/app/" + user, "before")
    if ending == "revoked":
        single.administer("credentials", "revoke", user)
    wait_until("the watch fails", lambda: re.search("Unauthenticated.*" + ending, watch.read_text()))


def test_an_expired_certificate_gets_only_an_error(build: Any, single: SecretCluster) -> None:
    path = single.create("brief", "--readwrite=/app/", "--expires=1s")
    wait_until("it has expired", lambda: listed(single, "brief")[0]["expired"], interval=0.2)
    connection = Holder(single.members[0], path).connect()
    assert status(connection, "/metrics") == status(connection, "/v3/maintenance/status", "POST") == 401
    assert "credential has expired" in single.ctl("service", "list", "--health", user="brief")[1]
    renewer = Program(*with_stderr(build.ctl, "lease", "keep-alive", "1"), **single.environment("brief"))
    renewer.expect("cannot renew the lease: .*credential has expired")
    wanted = {"user": "brief", "credential": listed(single, "brief")[0]["id"]}
    single.members[0].wait_for_log("refused a call", lambda line: wanted.items() <= line.items())


def test_the_overview_and_the_list_show_a_credential_that_needs_renewal(single: SecretCluster) -> None:
    single.administer("credentials", "create", "due", "--output=" + single.credentials("unused"), "--expires=1s")
    app = Holder(single.members[0], single.create("due", "--expires=1s"))

    def is_reported() -> bool:
        with contextlib.closing(app.connect()) as connection:  # the member closes it after a while
            status(connection, "/version")
            return ([row["renewal_due"] for row in listed(single, "due")] == [False, True] and
                    "; due for renewal\n" in single.ctl("credentials", "list", "due", "--usage")[1] and
                    "a credential that its clients use" in single.ctl("endpoint", "overview")[1])

    wait_until("it is reported", is_reported, interval=0.2)


@pytest.mark.hunt
def test_a_connection_that_began_with_an_invalid_key_is_closed_later(single: SecretCluster) -> None:
    app = Holder(single.members[0], single.create("late", "--read=/app/"))
    single.administer("credentials", "revoke", "late")
    connection = app.connect()
    assert status(connection, "/metrics") == status(connection, "/metrics") == 401
    connection.sock.settimeout(30)  # less than the timeout for idle connections
    assert connection.sock.recv(1) == b""


def test_list_shows_the_usage_on_all_members_and_ports(new_cluster: Any) -> None:
    cluster = new_cluster("--gateways=2", secret=True, timing=BRISK)
    path = cluster.create("app", "--readwrite=/app/")
    cluster.administer("credentials", "create", "app", "--output=" + cluster.credentials("spare"))
    plain = cluster.ctl("credentials", "list", "app")
    holders = [Holder(member, path) for member in cluster.members]
    for holder in holders:
        holder.put()  # the member knows the key
    others = [holders[1].subscribe(), holders[2].connect(), holders[2].connect()]
    for connection in others[1:]:  # on the second gateway, the last request moves its connection back
        assert status(connection, "/v3/maintenance/status", "POST") == status(connection, "/version") == 200

    def wait_for(count: int) -> None:
        wait_until("%d connections" % count, lambda: listed(cluster, "app")[0]["connections"] == count, interval=0.2)

    wait_for(6)  # gateways report separately, so the sum may still change while a connection moves
    wait_until("the text agrees", interval=0.2, condition=lambda: re.fullmatch(
        r"app .*\): in use, 6 connections\napp .*\): no use seen\n",
        cluster.ctl("credentials", "list", "app", "--usage")[1]))
    assert cluster.ctl("credentials", "list", "app") == plain
    for connection in others + [holder.session.socket for holder in holders]:
        connection.close()
    wait_for(0)
    used, spare = listed(cluster, "app")
    assert "last_used" in used and "last_used" not in spare and "missing_members" not in used

    lost = next(member for member in cluster.members if member is not cluster.leader())
    lost.kill()
    cluster.members.remove(lost)
    wait_until("the member is missed", lambda: "missing_members" in listed(cluster, "app")[1], interval=0.2)
    output = cluster.ctl("credentials", "list", "app", "--usage")[1]
    assert "does not include member " + lost.label in output and "no use seen, but not all members reported" in output


def test_the_log_names_what_a_denied_request_needs(single: SecretCluster) -> None:
    member = single.members[0]
    path = single.create("guess", "--readwrite=/app/", "--read=/lost/")
    app = Holder(member, path)
    lease = single.ctl("lease", "grant", "600")[1].split()[1]
    single.administer("put", "/theirs", "v", "--lease=" + lease)

    def expect(method: str, **fields: str) -> None:
        wanted = {name.replace("_", "-"): value for name, value in fields.items()} | {"user": "guess"}
        member.wait_for_log("may not make", lambda line: method in line["method"] and wanted.items() <= line.items())

    attached = {"key": "/theirs", "attached_to_lease": lease.lstrip("0")}
    for words, method, fields in (
            ("put a v", "Put", {"needs": "write", "key": "a"}),
            ("put b v", "Put", {"needs": "write", "key": "b"}),
            ("put c v --prev-kv", "Put", {"needs": "readwrite", "key": "c"}),
            ("put /lost/c v --prev-kv", "Put", {"needs": "write", "key": "/lost/c"}),
            ("del a c", "DeleteRange", {"needs": "write", "key": "a", "range_end": "c"}),
            ("get --prefix /app", "Range", {"needs": "read", "prefix": "/app"}),
            ("watch --prefix /w/", "Watch", {"needs": "read", "prefix": "/w/"}),
            ("user list", "UserList", {"needs": "role root"}),
            ("lease timetolive --keys " + lease, "TimeToLive", {"needs": "read", **attached}),
            ("lease keep-alive --once " + lease, "KeepAlive", {"needs": "write", **attached}),
            ("lease revoke " + lease, "Revoke", {"needs": "write", **attached})):  # only the applier checks this
        assert "permission denied" in single.ctl(*words.split(), user="guess")[1], words
        expect(method, **fields)

    assert "permission denied" in single.ctl("lock", "/locks/j", "--", "true", user="guess")[1]
    member.wait_for_log("may not make", lambda line: line.get("key", "").startswith("/locks/j/") and
                        line["needs"] == "readwrite")
    compare = rpc.TxnRequest(compare=[rpc.Compare(key=b"/app/k"), rpc.Compare(key=b"/t\xff")],
                             success=[rpc.RequestOp(request_put=rpc.PutRequest(key=b"/other"))])
    app.session.call("etcdserverpb.Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=600, ID=1))
    for method, request, fields in (
            ("etcdserverpb.KV/Txn", compare, {"needs": "read", "key": "/t\\xff"}),
            ("v3lockpb.Lock/Lock", b"\x0a\x02/l\x10\x01", {"needs": "readwrite", "key": "/l/1"}),
            ("quoral.Native/Callers", native.CallersRequest(service="s"), {"prefix": "/services/s/"})):
        with pytest.raises(Refused, match="denied"):
            app.session.finish(app.session.begin(method, request if isinstance(request, bytes)
                                                 else request.SerializeToString()))
        expect("", **fields)
    subscriber = app.subscribe()
    subscriber.subscribe(b"W/secret/*")
    expect("subscribe", needs="read", prefix="/secret/")
    request = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"/lost/k"))
    app.session.next_message(app.session.begin("etcdserverpb.Watch/Watch", request.SerializeToString(), end=False))
    single.administer("role", "revoke-permission", "guess", "/lost/", "--prefix")
    expect("Watch", needs="read", key="/lost/k")
    assert status(app.connect(), "/debug/vars") == 403
    expect("/debug/", needs="role root")
