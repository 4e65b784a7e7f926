"""Redirects, WebSockets, refused watches and HashKV over HTTP, each compared with the reference etcd."""

import contextlib
import http.client
import json
import socket
import struct

import pytest

from api.diff_pair import start_both
from harness import support
from web.gateway import post, put, to64

pytestmark = pytest.mark.xdist_group("http_like_etcd")

PUBLIC_NAME = "etcd.prod.svc"


@pytest.fixture(scope="module")
def servers(new_member):
    support.need_current_reference()
    return start_both(new_member)


def connect(server):
    return contextlib.closing(http.client.HTTPConnection(server.host, server.client_port, timeout=support.PATIENCE_S))


def redirect(server, method, target):
    with connect(server) as connection:
        connection.request(method, target)
        response = connection.getresponse()
        return response.status, response.headers.get("Location")


def test_unclean_paths_are_redirected(servers):
    targets = ["//v3/kv/put", "///v3//kv///range/", "/v3/./kv/../kv/put?a=%2F&b=//", "/../../version", "//health?",
               "/v3", "/v3?a", "//v3", "/v3/.", "/v3/..", "/v3/kv/put/..", "/v3beta//kv/put", "//v3beta/kv/put",
               "/v3beta", "/v3beta/../version", "//other.example", "//", "/.", "/...", "/v3/%2e%2e/version", "/%2Fv3",
               "/livez//ping", "/metrics/.", "http://other.example//version"]
    for method in ("GET", "POST", "HEAD", "OPTIONS"):
        etcd, quoral = ({target: redirect(server, method, target) for target in targets} for server in servers)
        assert quoral == etcd, method


def open_socket(server, path, **options):
    websocket = support.need_module("websocket")
    connection = socket.create_connection((server.host, server.client_port), timeout=support.PATIENCE_S)
    url = "ws://%s:%d/v3/%s" % (PUBLIC_NAME, server.client_port, path)
    return contextlib.closing(websocket.create_connection(url, socket=connection, **options))


@pytest.mark.parametrize("options", [{}, {"origin": "http://localhost/"}], ids=["own origin", "made-up origin"])
def test_websocket_client_can_watch(servers, options):
    for server in servers:
        with open_socket(server, "watch", **options) as ws:
            ws.send(json.dumps({"create_request": {"key": to64("watched")}}))
            assert json.loads(ws.recv())["result"]["created"]
            put(server, "watched", "value")
            assert json.loads(ws.recv())["result"]["events"][0]["kv"]["value"] == to64("value")


def close_status(server, payload):
    with open_socket(server, "watch") as ws:
        ws.send(payload, opcode=8)
        frame = ws.recv_frame()
        ws.shutdown()
    assert frame.opcode == 8
    return struct.unpack_from("!H", frame.data)[0]


def test_close_frames_carry_a_status(servers):
    payloads = [struct.pack("!H", status) + b"reason" for status in (999, 1000, 1001, 1005, 1011, 1015, 3000, 5000)]
    for server in servers:
        statuses = [close_status(server, payload) for payload in payloads + [b"\x03\xe8\xff"]]
        assert statuses == [1002, 1000, 1001, 1002, 1011, 1002, 3000, 1002, 1002]


def hash_kv(server, revision):
    response = post(server, "maintenance/hashkv", {"revision": revision})
    return response["hash"], response["compact_revision"]


def cancel_reasons(server, requests, token):
    """On a connection that stays open, etcd discards the requests that it has not read when its response begins."""
    headers = {"Connection": "close"} | ({"Authorization": token} if token else {})
    with connect(server) as connection:
        body = "".join(json.dumps({"create_request": request}) for request in requests)
        connection.request("POST", "/v3/watch", body, headers)
        with connection.getresponse() as response:
            return [json.loads(response.readline())["result"].get("cancel_reason") for _ in requests]


def test_refused_watches_have_etcds_reasons(new_member):
    support.need_current_reference()
    key = {"key": to64("b")}
    requests = [dict(key, watch_id=7), dict(key, watch_id=7), dict(key, start_revision=-1),
                dict(key, range_end=to64("a"))]
    results = []
    for server in start_both(new_member, "--bcrypt-cost=4"):
        for user in ("root", "app"):
            post(server, "auth/user/add", {"name": user, "password": "secret"})
        post(server, "auth/user/grant", {"user": "root", "role": "root"})
        post(server, "auth/enable", {})
        tokens = [post(server, "auth/authenticate", {"name": user, "password": "secret"})["token"]
                  for user in ("root", "app")]
        results.append([cancel_reasons(server, requests, token) for token in tokens + ["gone.1", None]])
    assert results[1] == results[0]
    assert results[1][2][0] == "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token"


def test_hash_at_the_compacted_revision_is_that_of_a_restarted_etcd(new_member):
    """Until it restarts, etcd returns the hash that it computed during the compaction."""
    support.need_current_reference()
    etcd, quoral = start_both(new_member)
    for server in (etcd, quoral):
        for value in "1234":
            put(server, "key", value)
        post(server, "kv/compaction", {"revision": 4, "physical": True})
    etcd.stop()
    etcd.start()
    assert [hash_kv(quoral, revision) for revision in (4, 5)] == [hash_kv(etcd, revision) for revision in (4, 5)]
