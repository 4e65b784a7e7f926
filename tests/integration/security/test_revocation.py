"""With --secret, a client is known by its key on every port, and loses access when that is revoked or expires."""

import http.client
import pathlib
import ssl

import pytest
import zmq
from zmq.utils import z85

from harness import stores, support
from harness.client import rpc
from harness.cluster import BRISK
from harness.native_client import DONE, Client, Refused, new_socket
from harness.secret_cluster import read_credentials

native = support.load_native()
INVALID_ARGUMENT, UNAUTHENTICATED = 3, 16
NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")
PAGES = ("/", "/console/session", "/metrics", "/version", "/debug/vars", "/v3/targets", "/v3/services",
         "/v3/services/metrics", "/v3/events?prefix=/app/")


class Holder:
    """Connects to one member with one credentials file."""

    def __init__(self, member, path):
        self.member, self.pem = member, pathlib.Path(path + ".pem")
        self.fields = read_credentials(path)
        self.pem.write_text(self.fields["certificate"] + self.fields["key"], encoding="utf-8")
        self.keys = [self.fields["curve_%s_key" % name].encode() for name in ("public", "secret", "server")]
        self.session = Client(member.native, curve=(self.keys[:2], self.keys[2]))
        self.session.hello()

    def connect(self, target=None):
        context = ssl.create_default_context(cadata=self.fields["ca"])
        context.load_cert_chain(self.pem)
        return http.client.HTTPSConnection(target or self.member.target, context=context, timeout=support.PATIENCE_S)

    def subscribe(self):
        socket = new_socket(zmq.SUB)
        socket.curve_publickey, socket.curve_secretkey, socket.curve_serverkey = self.keys
        socket.rcvtimeo = int(support.PATIENCE_S * 1000)
        socket.subscribe(b"W/app/*")
        socket.connect(self.member.publish)
        assert len(socket.recv_multipart()) > 2
        return socket

    def watch(self):
        request = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"/app/k"))
        call = self.session.begin("etcdserverpb.Watch/Watch", request.SerializeToString(), end=False)
        assert self.session.next_message(call).command != DONE
        return call

    def put(self, value=b"v"):
        self.session.call("etcdserverpb.KV/Put", rpc.PutRequest(key=b"/app/k", value=value))

    def callers(self, service="resize", digest=b""):
        request = native.CallersRequest(service=service, digest=digest)
        return self.session.call("quoral.Native/Callers", request, native.CallersResponse)


def status(connection, path, method="GET"):
    connection.request(method, path, b"{}" if method == "POST" else None)
    response = connection.getresponse()
    response.read()
    return response.status


def notice_of(subscriber):
    """Returns the text of the next notice. No change may arrive before it."""
    while len(frames := subscriber.recv_multipart()) != 2:
        assert b"put" not in frames
    return frames[1]


@pytest.fixture
def single(new_cluster):
    return new_cluster(size=1, secret=True)


def test_revocation_ends_open_connections_on_another_member(new_cluster):
    cluster = new_cluster(secret=True, timing=BRISK, start=False)
    cluster.members.pop()  # a majority is enough to secure a cluster
    leader = cluster.start().leader()
    follower = next(member for member in cluster.members if member is not leader)
    root = Holder(follower, cluster.credentials("root"))
    app = Holder(follower, cluster.create("app", "--readwrite=/app/"))
    watch, others_watch, subscriber = app.watch(), root.watch(), app.subscribe()
    pages, stream = app.connect(), app.connect()
    assert status(pages, "/metrics") == status(pages, "/v3/maintenance/status", "POST") == 200
    stream.request("GET", PAGES[-1])
    events = stream.getresponse()
    assert events.status == 200

    cluster.administer("credentials", "revoke", "app")
    assert app.session.next_message(watch).argument == UNAUTHENTICATED
    root.put(b"private")
    assert b"private" in root.session.next_message(others_watch).body
    assert b"revoked" in notice_of(subscriber)
    assert b"revoked" in events.read()
    with pytest.raises(Refused, match="revoked"):
        app.put()
    assert pages.sock.recv(1) == b""
    pages.close()  # the next request reconnects
    assert {path: status(pages, path) for path in PAGES} == dict.fromkeys(PAGES, 401)
    assert status(pages, "/v3/maintenance/status", "POST") == 401
    assert status(pages, "/livez") == 200

    leader.kill()
    root = Holder(follower, cluster.credentials("root"))  # without a quorum
    assert b"private" in root.session.call("etcdserverpb.KV/Range", rpc.RangeRequest(key=b"/app/k", serializable=True))


def test_revocation_reaches_every_gateway_and_a_metrics_url_with_tls(new_cluster):
    plain, secure = ("127.0.0.1:%d" % port for port in support.free_ports(2))
    cluster = new_cluster("--gateways=3", "--listen-metrics-urls=http://%s,https://%s" % (plain, secure), size=1,
                          secret=True)
    app = Holder(cluster.members[0], cluster.create("app", "--read=/app/"))
    connections = [app.connect() for _ in range(6)] + [app.connect(secure)]
    assert {status(connection, "/metrics") for connection in connections} == {200}
    connections += [app.connect() for _ in range(6)]  # JSON clients are spread over the gateways
    assert {status(connection, "/v3/maintenance/status", "POST") for connection in connections[7:]} == {200}
    cluster.administer("credentials", "revoke", "app")
    for connection in connections:
        assert connection.sock.recv(1) == b""
        connection.close()  # the next request reconnects
        assert status(connection, "/metrics") == 401
    assert status(http.client.HTTPConnection(plain), "/metrics") == 200


@pytest.mark.hunt
def test_expiry_ends_idle_watches_and_subscriptions(single):
    root = Holder(single.members[0], single.credentials("root"))
    app = Holder(root.member, single.create("app", "--read=/app/", "--call=resize", "--expires=20s"))
    watch, subscriber, before = app.watch(), app.subscribe(), root.callers()
    assert b"expired" in app.session.next_message(watch).body
    assert b"expired" in notice_of(subscriber)
    assert len(root.callers(digest=before.digest).callers) == len(before.callers) - 1


def test_names_grant_nothing_and_authentication_stays_enabled(single, directory):
    app = Holder(single.members[0], single.create("app", "--readwrite=/app/"))
    app.put()
    single.administer("user", "delete", "app")
    single.administer("role", "delete", "app")
    pathlib.Path(single.credentials("app")).unlink()
    Holder(app.member, single.create("app", "--readwrite=/app/")).put()
    with pytest.raises(Refused, match="revoked"):
        app.put()

    # This is what a member named root could issue for itself.
    secret, ca = read_credentials(single.secret), pathlib.Path(directory, "ca.pem")
    ca.write_text(secret["ca"] + secret["cluster"]["ca_key"], encoding="utf-8")
    issued = stores.run("openssl", "req", "-x509", *NEW_KEY, "-keyout", "-", "-subj", "/CN=root", "-CA", str(ca),
                        "-addext", "subjectAltName=DNS:member.quoral,DNS:root")
    app.pem.write_text(issued.stdout, encoding="utf-8")
    assert status(app.connect(), "/v3/auth/user/list", "POST") == 401

    assert "cannot be disabled" in single.ctl("auth", "disable")[1]
    with pytest.raises(Refused, match="authentication failed"):
        root = Holder(app.member, single.credentials("root")).session
        root.finish(root.begin("etcdserverpb.Auth/Authenticate", b"\x0a\x04root"))  # with an empty password


def test_callers_and_invalid_requests(single, directory):
    member = single.members[0]
    worker, app = (Holder(member, single.create(*words)) for words in (("w", "--serve=resize"), ("a", "--call=resize")))
    first = worker.callers()
    assert sorted(caller.user for caller in first.callers) == ["a", "root", "root"]
    assert z85.decode(app.keys[0]) in [caller.curve_key for caller in first.callers]
    assert worker.callers(digest=first.digest).is_unchanged
    for holder, service, error in (app, "resize", "denied"), (worker, "resiz", "denied"), (worker, "resize/x", "name"):
        with pytest.raises(Refused, match=error):
            holder.callers(service)
    single.administer("user", "revoke-role", "a", "a")
    assert [caller.user for caller in worker.callers(digest=first.digest).callers] == ["root", "root"]

    root = Holder(member, single.credentials("root")).session
    pem = stores.run("openssl", "req", "-new", *NEW_KEY, "-keyout", directory + "/key", "-subj", "/CN=root").stdout
    valid = {"user": "a", "signing_request": pem, "curve_key": b"k" * 32, "lifetime_s": 2 ** 64 - 1}
    for change in ({"user": ""}, {"user": "u" * 65}, {"curve_key": b"k"}, {"signing_request": ""},
                   {"signing_request": pem[:100]}, {"signing_request": pem * 20}):
        with pytest.raises(Refused) as refusal:
            root.call("quoral.Native/CredentialCreate", native.CredentialCreateRequest(**valid | change))
        assert refusal.value.code == INVALID_ARGUMENT
    with pytest.raises(Refused):
        root.call("quoral.Native/CredentialCreate", native.CredentialCreateRequest(**valid | {"user": "\0é"}))
    created = root.call("quoral.Native/CredentialCreate", native.CredentialCreateRequest(**valid),
                        native.CredentialCreateResponse)
    assert created.credential.user == "a"


@pytest.mark.parametrize("source", ["backup", pytest.param("salvage", marks=pytest.mark.hunt)])
def test_snapshot_files_keep_credentials_and_etcd_opens_them(build, single, directory, source):
    member, snapshot = single.members[0], directory + "/backup.db"
    kept, revoked = (single.create(name, "--readwrite=/app/") for name in ("kept", "revoked"))
    single.administer("credentials", "revoke", "revoked")
    single.administer("user", "add", "ada:password")
    single.administer("user", "grant-role", "ada", "root")
    if source == "backup":
        single.administer("snapshot", "save", snapshot)
    member.terminate()
    if source == "salvage":
        stores.run(build.utl, "salvage", member.data_dir, snapshot)
    assert b"PRIVATE KEY" not in pathlib.Path(snapshot).read_bytes()
    member.data_dir = directory + "/restored"
    stores.run(build.utl, "snapshot", "restore", snapshot, "--data-dir=" + member.data_dir)
    member.start()
    Holder(member, kept).put()
    with pytest.raises(Refused, match="revoked"):
        Holder(member, revoked).put()

    etcd = stores.etcd_from(snapshot, directory)
    listed = stores.run(support.reference()[2], "--endpoints=" + etcd.target, "--user=ada:password",
                        "--dial-timeout=%ds" % support.PATIENCE_S, "user", "list")
    assert listed.stdout.split() == ["ada", "kept", "revoked", "root"]
