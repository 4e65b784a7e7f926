"""`--secret --allow-password-login`: clients without a certificate log in, and get only health checks until then."""

import base64
import http.client
import importlib
import json
import pathlib
import re
import socket
import ssl
import subprocess
import sys
import time
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import grpc
import pytest

from harness import resources, support
from harness.client import Client, Ctl, rpc
from harness.cluster import BRISK
from harness.program import Program
from harness.secret_cluster import CredentialCalls, SecretCluster
from services.world import with_stderr

auth = importlib.import_module("etcd.auth_pb2")
names = importlib.import_module("etcd.auth_names_pb2")
FLAG = "--allow-password-login"
NO_LOGIN, BAD_TOKEN = "etcdserver: user name is empty", "etcdserver: invalid auth token"
HEALTH_PAGES = {"/health", "/livez", "/livez/", "/readyz", "/readyz/"}
EVICTED = "too many clients have connected without logging in"
ETCD3 = """import etcd3, os, sys
client = etcd3.client("localhost", int(sys.argv[1]), ca_cert=sys.argv[2], user="alice", password="a", timeout=60)
events, cancel = client.watch("/app/py")
client.put("/app/py", "v", lease=client.lease(60))
print(next(events).value.decode(), client.status().leader is not None, flush=True)
os._exit(0)  # its watch thread cannot be stopped
"""


class Passwords:
    """A cluster whose user `alice` may use /app/, and connections to it that have only the CA."""

    def __init__(self, cluster: SecretCluster) -> None:
        self.cluster, self.member = cluster, cluster.members[0]
        self.root = CredentialCalls(self.member.target, cluster.credentials("root"))
        resources.defer(self.root.close)
        self.ca = cluster.keys + "/root/ca.crt"
        cluster.administer("credentials", "export", cluster.credentials("root"), cluster.keys + "/root")
        self.tls = ssl.create_default_context(cafile=self.ca)
        cluster.administer("role", "add", "app")
        cluster.administer("role", "grant-permission", "app", "readwrite", "/app/", "--prefix")
        self.add_user("alice")

    def add_user(self, name: str) -> None:
        self.cluster.administer("user", "add", name + ":a")
        self.cluster.administer("user", "grant-role", name, "app")

    def administer(self, method: str, request: Any) -> None:
        self.root.unary("etcdserverpb.Auth/" + method)(request.SerializeToString(), wait_for_ready=True)

    def change_password(self, name: str) -> None:
        self.administer("UserChangePassword", names.AuthUserChangePasswordRequest(name=name, password="b"))

    def delete_user(self, name: str) -> None:
        self.cluster.administer("user", "delete", name)

    def client(self, user: str = "", member: support.Server | None = None) -> Client:
        member = member or self.member
        calls = support.Calls(member.target)
        tls = grpc.ssl_channel_credentials(pathlib.Path(self.ca).read_bytes())
        calls.connect = lambda: grpc.secure_channel(calls.target, tls, calls.OPTIONS)
        client = Client(member, calls)
        client.token = log_in(client, user, "a") if user else None
        return client

    def ctl(self, program: str, user: str = "alice:a") -> Ctl:
        return Ctl(program, *self.cluster.members, flags=["--cacert=" + self.ca, "--user=" + user])

    def connect(self) -> http.client.HTTPSConnection:
        connection = http.client.HTTPSConnection(self.member.target, timeout=support.PATIENCE_S, context=self.tls)
        resources.defer(connection.close)
        return connection

    def request(self, path: str, body: object = None, **headers: str) -> tuple[int, str]:
        connection = self.connect()
        connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body), headers)
        response = connection.getresponse()
        text = response.read().decode()
        connection.close()
        return response.status, text


def log_in(client: Client, name: str, password: str) -> str:
    return str(client.call("Auth/Authenticate", names.AuthenticateRequest(name=name, password=password)).token)


def refusal(function: Any, *arguments: Any, **keywords: Any) -> str:
    with pytest.raises(grpc.RpcError) as error:
        function(*arguments, **keywords)
    return str(error.value.details())


def watch(client: Client) -> Iterator[Any]:
    create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"/app/k")).SerializeToString()
    call = client.calls.stream("etcdserverpb.Watch/Watch")(iter([create]), metadata=[("token", client.token)],
                                                           timeout=support.PATIENCE_S)
    return map(rpc.WatchResponse.FromString, call)


def table(path: str, pattern: str) -> list[Any]:
    return re.findall(pattern, pathlib.Path(support.ROOT, "actors/gateway", path).read_text(encoding="utf-8"))


@pytest.fixture(scope="module")
def single(new_cluster: Any) -> Passwords:
    return Passwords(new_cluster(FLAG, "--bcrypt-cost=4", "--enable-pprof", "--gateways=2", size=1, secret=True))


# ---- without a login ----

def test_the_flag_requires_a_secret(build: Any, directory: str) -> None:
    done = subprocess.run([build.server, FLAG], cwd=directory, capture_output=True, text=True, check=False)
    assert done.returncode == 1 and FLAG + " requires --secret" in done.stderr


def test_without_the_flag_the_log_names_it(new_cluster: Any) -> None:
    closed = Passwords(new_cluster("--bcrypt-cost=4", size=1, secret=True))
    with pytest.raises(OSError):
        closed.request("/health")
    closed.member.wait_for_log("rejected connection", lambda entry: FLAG in entry.get("remedy", ""))


def test_the_peer_port_still_requires_a_certificate(single: Passwords) -> None:
    with single.tls.wrap_socket(socket.create_connection(("127.0.0.1", single.member.peer_port), support.PATIENCE_S),
                                server_hostname="member.quoral") as connection:
        with pytest.raises(ssl.SSLError, match="certificate required"):
            connection.recv(1)


@pytest.mark.asan
def test_every_method_needs_a_login(single: Passwords) -> None:
    methods = table("api/methods.h", r'X\(\w+, "([\w.]+)", "(\w+)"')
    assert len(methods) == len(table("api/methods.h", r"\n +X\([A-Z]"))
    client = single.client()
    client.calls.unary("grpc.health.v1.Health/Check")(b"", wait_for_ready=True)
    for service, name in methods:
        if service != "grpc.health.v1.Health" and name != "Authenticate":
            call = client.calls.server_stream(service + "/" + name)(b"", timeout=support.PATIENCE_S)
            assert refusal(next, call) == NO_LOGIN, name
    client.token = "wrong.1"
    assert refusal(client.status) == BAD_TOKEN
    refused = next(watch(client))
    assert refused.canceled and BAD_TOKEN in refused.cancel_reason and refused.header.ByteSize() == 0


@pytest.mark.asan
def test_every_page_needs_a_login(single: Passwords) -> None:
    pages = set(table("web/pages.c", r'add(?:_json)?\(self, "([^"]+)"'))
    assert pages > HEALTH_PAGES | {"/", "/metrics", "/debug/", "/v3/events"}
    wrong = "Basic " + base64.b64encode(b"nobody:a").decode()
    calls = {"/v3/" + call for call in table("web/json_methods.c", r'(?:ETCD|ROW)\("([^"]+)"')}
    for page in pages - calls:
        for headers in {}, {"Authorization": "wrong.1"}, {"Authorization": wrong}:
            assert (single.request(page, **headers)[0] == 401) == (page not in HEALTH_PAGES), (page, headers)
    for call in (calls | {"/v3beta/maintenance/status"}) - {"/v3/auth/authenticate"}:
        assert NO_LOGIN in single.request(call, {})[1], call


def test_a_websocket_needs_a_login(single: Passwords) -> None:
    connection = single.connect()
    connection.connect()
    request = b'{"create_request":{"key":"AA=="}}'
    connection.sock.sendall(b"GET /v3/watch HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\n"
                            b"Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
                            b"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n")
    received = connection.sock.recv(4096)
    assert received.startswith(b"HTTP/1.1 101")
    connection.sock.sendall(bytes([0x81, 0x80 | len(request), 0, 0, 0, 0]) + request)
    assert NO_LOGIN.encode() in connection.sock.recv(4096)


@pytest.mark.parametrize("version", ["--http1.1", "--http2"])
def test_oversized_headers_are_not_taken_for_a_missing_login(single: Passwords, version: str) -> None:
    def post(*headers: str) -> str:
        return subprocess.check_output(
            ["curl", "-sS", version, "--cacert", single.ca, "-w%{http_code}", "-H", "Authorization: " + token,
             *("-H" + header for header in headers), "-d", '{"key": "L2FwcC9r"}',
             "https://localhost:%d/v3/kv/range" % single.member.client_port], text=True, timeout=support.PATIENCE_S)
    token = single.client("alice").token
    assert post("X: " + "y" * 15000).endswith("200")
    for headers in ["X: " + "y" * 17000], ["X%d: y" % i for i in range(65)]:
        assert post(*headers).endswith("the limits are 64 fields and 16 KiB\n431")
    if version == "--http1.1":
        assert post("Malformed : y").endswith("400")


def test_simultaneous_logins_succeed(new_cluster: Any) -> None:
    """The slow check of an unknown user goes first, so that the others queue up before their password is cached."""
    passwords = Passwords(new_cluster(FLAG, "--bcrypt-cost=11", size=1, secret=True))
    names_in_order = ["unknown"] + ["alice"] * 30
    connections = [passwords.connect() for _ in names_in_order]
    for connection in connections:  # the member soon closes a new connection that sends nothing
        connection.request("GET", "/livez")
        connection.getresponse().read()
    for connection, name in zip(connections, names_in_order):
        connection.request("POST", "/v3/auth/authenticate", json.dumps({"name": name, "password": "a"}))
    assert {connection.getresponse().status for connection in connections[1:]} == {200}


def test_users_without_a_password_look_like_unknown_ones(single: Passwords) -> None:
    single.cluster.create("keyed")
    single.cluster.administer("user", "add", "none", "--no-password")
    single.administer("UserAdd", auth.AuthUserAddRequest(name="empty"))
    client = single.client()
    unknown = refusal(log_in, client, "unknown", "a")
    for name in "root", "keyed", "none", "empty":
        assert {refusal(log_in, client, name, password) for password in ("", "a")} == {unknown}
    assert refusal(log_in, client, "n" * (1 << 20), "a") == unknown


# ---- clients ----

def test_command_line_clients(single: Passwords, build: Any, etcdctl: str) -> None:
    for program in build.ctl, etcdctl:
        ctl = single.ctl(program)
        assert ctl("put", "/app/k", "v") == "OK\n"
        assert ctl("put", "/app/large", stdin="v" * (1 << 20)) == "OK\n"
        assert "permission denied" in ctl.run("put", "/other", "v").stderr
        assert ctl("lock", "/app/lock", "echo", "held") == "held\n"
        for command in "endpoint health --cluster", "endpoint status", "member list":
            ctl(*command.split())
        assert "invalid user ID or password" in single.ctl(program, "alice:b").run("get", "/app/k").stderr


def test_python_etcd3(single: Passwords) -> None:
    done = subprocess.run([sys.executable, "-c", ETCD3, str(single.member.client_port), single.ca], text=True,
                          capture_output=True, check=False, timeout=support.PATIENCE_S)
    assert done.stdout == "v True\n", done.stderr


def test_a_proxy_password_does_not_hide_the_certificate(single: Passwords) -> None:
    keys = single.cluster.keys + "/root/"
    curl = ["curl", "-sS", "--cacert", single.ca, "--cert", keys + "client.crt", "--key", keys + "client.key",
            "--user", "team:word", "https://localhost:%d/console/session" % single.member.client_port]
    for version in "--http1.1", "--http2":
        assert json.loads(subprocess.check_output([*curl, version], timeout=support.PATIENCE_S))["user"] == "root"


def test_http_clients(single: Passwords) -> None:
    token = json.loads(single.request("/v3/auth/authenticate", {"name": "alice", "password": "a"})[1])["token"]
    for path in "/v3/kv/put", "/v3/lock/unlock":
        assert single.request(path, {"key": base64.b64encode(b"/app/k").decode()}, Authorization=token)[0] == 200
    assert [single.request(page, Authorization=token)[0] for page in ("/version", "/metrics", "/debug/vars")] == [
        200, 200, 403]
    single.cluster.administer("role", "grant-permission", "app", "read", "/services/", "--prefix")
    assert single.request("/v3/targets", Authorization="Basic " + base64.b64encode(b"alice:a").decode())[0] == 200
    for page in "/v3/targets", "/v3/services/metrics", "/metrics":
        assert single.request(page, Authorization="Basic !")[0] in (400, 401)


@pytest.mark.parametrize("serves_tls", [False, pytest.param(True, marks=pytest.mark.hunt)])
def test_grpc_proxy(single: Passwords, etcdctl: str, directory: str, serves_tls: bool) -> None:
    address = "127.0.0.1:%d" % support.free_ports(1)[0]
    proxy = Program(support.reference()[1], "grpc-proxy", "start", "--endpoints=" + single.member.url,
                    "--listen-addr=" + address, "--data-dir=" + directory, *["--auto-tls"] * serves_tls,
                    SSL_CERT_FILE=single.ca)  # its --cacert works only with a client certificate
    tls = ["--insecure-transport=false", "--insecure-skip-tls-verify"] * serves_tls
    anonymous = Ctl(etcdctl, SimpleNamespace(url=address), flags=tls)
    assert anonymous("--user=alice:a", "put", "/app/proxied", "v") == "OK\n", proxy.read()
    watcher = Program(*anonymous.command, "--user=alice:a", "watch", "/app/proxied", "--rev=1")
    support.wait_until("the watcher gets the event", lambda: "PUT" in watcher.read())
    assert NO_LOGIN in anonymous.run("get", "/app/proxied").stderr


# ---- the end of a login ----

def test_a_token_from_etcd_is_refused_and_a_new_login_works(single: Passwords) -> None:
    client = single.client()
    client.token = "etcdetcdetcdetcd.999999999"
    assert refusal(client.put, "/app/k") == BAD_TOKEN
    assert BAD_TOKEN in next(watch(client)).cancel_reason
    client.token = log_in(client, "alice", "a")
    client.put("/app/k")


def test_pages_keep_a_token_valid_on_a_machine_with_a_long_uptime(new_cluster: Any, monkeypatch: Any) -> None:
    wrapper = "unshare --time --monotonic=8640000"
    if subprocess.run([*wrapper.split(), "true"], capture_output=True, check=False).returncode:
        support.skip("needs a time namespace")
    monkeypatch.setenv("QUORAL_WRAP", wrapper)
    passwords = Passwords(new_cluster(FLAG, "--bcrypt-cost=4", "--gateways=1", size=1, secret=True))
    client = passwords.client("alice")
    for page in "/version", "/metrics", "/v3/services", "/v3/targets", "/console/session", "/missing":
        assert passwords.request(page, Authorization=client.token)[0] != 401
        client.put("/app/k")


def test_pages_refuse_an_expired_token(new_cluster: Any) -> None:
    passwords = Passwords(new_cluster(FLAG, "--bcrypt-cost=4", "--gateways=1", "--auth-token-ttl=1", size=1,
                                      secret=True))
    token = passwords.client("alice").token
    time.sleep(1)  # polling would renew the token
    assert passwords.request("/metrics", Authorization=token)[0] == 401


@pytest.mark.parametrize("tokens", ["simple", "jwt"])
def test_access_ends_on_every_member(new_cluster: Any, directory: str, tokens: str) -> None:
    key = pathlib.Path(directory, "key")
    key.write_text("k" * 32, encoding="ascii")
    options = ",sign-method=HS256,priv-key=%s" % key if tokens == "jwt" else ""
    three = Passwords(new_cluster(FLAG, "--bcrypt-cost=4", "--auth-token=" + tokens + options, secret=True))
    for name, end_login in ("bob", three.change_password), ("carol", three.delete_user):
        three.add_user(name)
        client = three.client(member=three.cluster.members[1])
        client.token = log_in(three.client(), name, "a")
        client.put("/app/k", b"v" * (1 << 20))
        events = watch(client)
        assert not next(events).canceled
        end_login(name)
        assert "the login has ended" in refusal(list, events)
        assert "invalid user ID or password" in refusal(log_in, client, name, "a")
        assert refusal(client.grant, 60) in (BAD_TOKEN, "etcdserver: revision of auth store is old")


def test_clientv3_logs_in_again_after_restarts_until_its_password_changes(new_cluster: Any, etcdctl: str) -> None:
    three = Passwords(new_cluster(FLAG, "--bcrypt-cost=4", secret=True, timing=BRISK))
    ctl = three.ctl(etcdctl)
    watcher = Program(*ctl.command, "watch", "/app/k", "--rev=1")
    ctl("put", "/app/k", "before")
    support.wait_until("the watcher gets the first event", lambda: "before" in watcher.read())
    for member in three.cluster.members:
        member.kill()
    three.cluster.start().leader()
    ctl("put", "/app/k", "after")
    support.wait_until("the watcher gets the second event", lambda: "after" in watcher.read())
    three.change_password("alice")
    assert watcher.wait() != 0


def test_quoralctl_reports_that_its_password_has_changed(single: Passwords, build: Any) -> None:
    single.add_user("dave")
    ctl = single.ctl(build.ctl, "dave:a")
    ctl("put", "/app/changed/k", "before")
    commands = [Program(*with_stderr(*ctl.command, *words.split()))
                for words in ("watch /app/changed/k --rev=1", "elect --listen /app/changed")]
    support.wait_until("both print the key", lambda: all("before" in command.read() for command in commands))
    single.change_password("dave")
    for command in commands:
        assert command.wait() != 0 and "not logged in" not in command.read()
        assert "cannot log in again as dave: etcdserver: authentication failed" in command.read()


# ---- clients that never log in ----

class FewDescriptors(support.Server):
    def command(self) -> list[str]:
        return ["prlimit", "--nofile=700", "--", *super().command()]


def is_open(connection: http.client.HTTPSConnection) -> bool:
    connection.auto_open = 0
    try:
        connection.request("GET", "/livez")
        return connection.getresponse().status == 200
    except OSError:
        return False


def test_anonymous_connections_give_way_to_new_clients(new_cluster: Any) -> None:
    small = Passwords(new_cluster(FLAG, "--bcrypt-cost=4", "--gateways=1", size=1, secret=True, make=FewDescriptors))
    client = small.client("alice")
    events = watch(client)
    next(events)
    basic, token = "Basic " + base64.b64encode(b"alice:a").decode(), {"Authorization": client.token}
    small.cluster.administer("role", "grant-permission", "app", "read", "/services/", "--prefix")
    idle = []
    for path, body, headers in (("/v3/auth/authenticate", '{"name":"alice","password":"a"}', {}),
                                ("/v3/targets", None, {"Authorization": basic}),
                                ("/v3/maintenance/status", "{}", token), ("/v3/lease/keepalive", "", token),
                                ("/v3/auth/authenticate", '{"name":"alice","password":"wrong"}', {})):
        idle.append(small.connect())
        idle[-1].request("GET" if body is None else "POST", path, body, headers)
        idle[-1].getresponse().read()
    for _ in range(400):
        connection = small.connect()
        connection.request("GET", "/livez")
        assert connection.getresponse().status == 200
    small.member.wait_for_log(EVICTED)
    assert [is_open(connection) for connection in idle] == [True, True, True, True, False]
    small.client("alice").put("/app/k", "new")
    assert next(events).events[0].kv.value == b"new"
    small.cluster.administer("put", "k", "v")


def test_anonymous_calls_and_uploads_are_bounded(new_cluster: Any) -> None:
    budget = "--memory-budget-bytes=%d" % (128 << 20)
    small = Passwords(new_cluster(FLAG, "--bcrypt-cost=4", budget, "--gateways=1", size=1, secret=True))
    uploads = [small.connect() for _ in range(40)]
    for upload in uploads:
        upload.request("GET", "/livez")
        upload.getresponse().read()
    for upload in uploads:  # with their copies, these would take more than the member's memory
        upload.putrequest("POST", "/v3/kv/put")
        upload.putheader("Content-Length", str(2 << 20))
        upload.endheaders()
    # The member waits for the bodies of the first two that it reads, in any order, and refuses the others.
    assert 401 in (upload.getresponse().status for upload in reversed(uploads[-3:]))
    client = small.client()
    client.token = "expired.1"
    assert refusal(client.put, "/app/k", b"v" * (1 << 20)) == BAD_TOKEN
    client.token = log_in(client, "alice", "a")
    client.put("/app/k", b"v" * (1 << 20))
    assert not small.member.log_entries(EVICTED)
    watch_health = small.client().calls.server_stream("grpc.health.v1.Health/Watch")
    request = rpc.RangeRequest(key=b"s" * 16000).SerializeToString()  # the same field as the name of a service
    calls = [watch_health(request) for _ in range(400)]
    small.member.wait_for_log(EVICTED)
    client.put("/app/k", b"v" * (1 << 20))
    assert refusal(list, calls[0])
