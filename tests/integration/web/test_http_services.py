"""/v3/services on a real member (docs/reference/http.md). The unit test of services_report has the details."""

import base64
import json

from harness import support
from web.gateway import fetch, grant, post, put, to64


def register(member, key, lease=0, **fields):
    return put(member, key, json.dumps({"address": "tcp://10.0.0.7:5555", **fields}), lease)


def services(member, query="", token=None):
    status, _, text = fetch(member, "/v3/services?" + query, headers=token and {"Authorization": token})
    return status, json.loads(text)


def health(member, token=None):
    status, answer = services(member, token=token)
    return status == 200 and [(each["name"], each["health"], each["layouts"]) for each in answer["services"]]


def log_in(member, name, prefixes):
    post(member, "auth/role/add", {"name": name})
    for prefix in prefixes:
        permission = {"permType": "READ", "key": to64(prefix), "range_end": to64(prefix[:-1] + "0")}
        post(member, "auth/role/grant", {"name": name, "perm": permission})
    post(member, "auth/user/add", {"name": name, "password": "secret"})
    post(member, "auth/user/grant", {"user": name, "role": name})
    return lambda: post(member, "auth/authenticate", {"name": name, "password": "secret"})["token"]


def test_first_request_finds_lost_services_and_users_see_only_their_own(new_member):
    member = new_member()
    lease = grant(member, 600)
    registered = register(member, "/services/lost/w1", lease)
    post(member, "lease/revoke", {"ID": lease})
    register(member, "/services/mixed/own")
    put(member, "/service-layouts/apps/", "go-zero")
    put(member, "apps/mixed/17", "10.0.0.8:80")
    put(member, "apps/gone/18", "10.0.0.9:80", lease := grant(member, 600))
    post(member, "lease/revoke", {"ID": lease})

    everything = [("gone", "down", ["go-zero"]), ("lost", "down", ["quoral"]),
                  ("mixed", "healthy", ["quoral", "go-zero"])]
    assert health(member) == everything
    lost = services(member, "name=lost")[1]
    assert [(each["event"], each["revision"]) for each in lost["changes"]] == [
        ("left", registered + 1), ("registered", registered)]
    assert lost["time_ms"] >= lost["changes"][0]["time_ms"] >= lost["changes"][1]["time_ms"] > 0
    assert services(member, "limit=1001") == (400, {"code": 3, "message": "limit must be a number from 0 to 1000"})

    root = log_in(member, "root", [])
    alice = log_in(member, "alice", ["/services/mixed/", "apps/"])
    bob = log_in(member, "bob", ["apps/mixed/", "/service-layouts/"])
    post(member, "auth/enable", {})
    root, alice, bob = root(), alice(), bob()
    assert services(member)[0] == services(member, token="wrong")[0] == 401
    assert health(member, root) == everything
    assert health(member, alice) == [("mixed", "healthy", ["quoral"])]
    assert services(member, "name=lost", alice) == services(member, "name=never", alice)
    assert services(member, "name=lost", alice)[0] == 404
    mixed = services(member, "name=mixed", bob)[1]
    assert [each["key"] for each in mixed["instances"]] == ["apps/mixed/17"] and "own" not in json.dumps(mixed)

    post(member, "kv/deleterange", {"key": to64("/service-layouts/apps/")}, root)
    support.wait_until("the mapping's services are gone", lambda: health(member, root) == [
        ("lost", "down", ["quoral"]), ("mixed", "healthy", ["quoral"])])


def test_metrics_tell_a_dead_service_from_a_drained_one_and_need_permission(new_member):
    def scrape(user=None):
        login = user and {"Authorization": "Basic " + base64.b64encode(user + b":secret").decode()}
        status, _, text = fetch(member, "/v3/services/metrics", headers=login)
        return text if status == 200 else status

    member = new_member("--bcrypt-cost=4")
    member.wait_for_log("feature level has risen")
    assert "quoral_services_omitted 0" in scrape()
    register(member, "/services/retired/w1", lease := grant(member, 600), state="draining")
    post(member, "lease/revoke", {"ID": lease})
    put(member, "/service-layouts/apps/", "go-zero")
    put(member, "apps/foreign/17", "10.0.0.8:80")
    for name in "ab":
        register(member, "/services/resize/" + name, lease := grant(member, 600))
        post(member, "lease/revoke", {"ID": lease})
    support.wait_until("the metrics are up to date", lambda: {
        'quoral_service_down{service="resize"} 1', 'quoral_service_down{service="retired"} 0',
        'quoral_service_instances{service="foreign",state="ready"} 1'} <= set(scrape().splitlines()))

    for user, prefixes in (("root", []), ("alice", ["/services/resize/"]), ("prometheus", ["/services/"])):
        log_in(member, user, prefixes)
    post(member, "auth/enable", {})
    assert (scrape(), scrape(b"alice")) == (401, 403)
    assert "resize" in scrape(b"prometheus") and "foreign" not in scrape(b"prometheus")
    assert "resize" not in fetch(member, "/metrics")[2]


def test_member_without_a_leader_answers_from_its_own_data(new_member):
    member = new_member()
    register(member, "/services/resize/w1")
    post(member, "cluster/member/add", {"peerURLs": ["http://127.0.0.1:1"]})  # it never starts, so the quorum is lost
    support.wait_until("there is no leader", lambda: "leader" not in post(member, "maintenance/status", {}))
    assert health(member) == [("resize", "healthy", ["quoral"])]
