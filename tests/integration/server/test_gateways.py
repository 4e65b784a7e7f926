"""Several gateways behind one client port: how connections are spread, and what holds across them."""

import http.client
import json
import os
import queue
import subprocess
import time
import urllib.request

import grpc
import pytest

from harness import support
from harness.client import Client, rpc
from server.mixed_load import MixedLoad

pytestmark = [pytest.mark.asan, pytest.mark.tsan]


@pytest.fixture
def member(new_member):
    return new_member("--gateways=4", "--enable-pprof", "--auth-token-ttl=2", "--bcrypt-cost=4")


@pytest.fixture
def clients(member):
    return connect_to_each_gateway(member)


def connect_to_each_gateway(member):
    connected = [Client(member) for _ in range(4)]
    for client in connected:
        client.status()
    return connected


def get_page(member, path):
    connection = http.client.HTTPConnection(member.target, timeout=support.PATIENCE_S)
    connection.request("GET", path)
    text = connection.getresponse().read().decode()
    connection.close()
    return text


def messages_by_gateway(member):
    actors = get_page(member, "/debug/actors").split("\n\n")[0]
    return [int(line.split()[2]) for line in actors.splitlines() if line.startswith("grpc_gateway")]


def threads(member):
    tasks = "/proc/%d/task" % member.process.pid
    return [open(os.path.join(tasks, task, "comm"), encoding="ascii").read().strip() for task in os.listdir(tasks)]


def check_one_gateway_each(member, clients, puts):
    for index, client in enumerate(clients):
        before = messages_by_gateway(member)
        for _ in range(puts):
            client.put("k")
        woken = [after - earlier >= puts for earlier, after in zip(before, messages_by_gateway(member))]
        assert woken == [gateway == index for gateway in range(4)]


@pytest.mark.smoke
def test_each_connection_gets_its_own_gateway_and_the_metrics_add_up(member, clients):
    puts = 50
    check_one_gateway_each(member, clients, puts)
    assert member.metric('grpc_server_started_total{grpc_method="Put",grpc_service="etcdserverpb.KV",'
                         'grpc_type="unary"}') == 4 * puts
    assert member.terminate()[0] == 0


@pytest.mark.scaled
def test_watches_leases_locks_logins_and_compactions_run_together(new_member, pytestconfig):
    """The member has no ZeroMQ port and no peer, so ThreadSanitizer needs no suppression for libzmq."""
    member = new_member("--gateways=4", "--enable-pprof", "--bcrypt-cost=4")
    clients = connect_to_each_gateway(member)
    # The scale fixture ignores --hunt in a sanitizer build.
    MixedLoad(clients, rounds=1000 if pytestconfig.getoption("hunt") else 40).run()
    check_one_gateway_each(member, clients, puts=50)
    assert member.terminate()[0] == 0


def test_a_write_through_one_gateway_is_in_the_past_for_all_others(clients):
    for step in range(100):
        writer, reader = clients[step % 4], clients[(step + 1 + step % 3) % 4]
        requests = queue.SimpleQueue()
        responses = reader.calls.stream("etcdserverpb.Watch/Watch")(iter(requests.get, None))
        revision = writer.put("k", str(step))
        requests.put(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k")).SerializeToString())
        assert rpc.WatchResponse.FromString(next(responses)).header.revision == revision
        later = writer.put("k", "later")
        assert reader.get("k", serializable=True) == b"later"
        assert [event.kv.mod_revision for event in rpc.WatchResponse.FromString(next(responses)).events] == [later]
        requests.put(None)
        responses.cancel()
        lease = writer.grant(60)
        assert reader.call("Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=lease)).TTL > 0


@pytest.mark.hunt
def test_a_token_that_one_gateway_keeps_alive_is_valid_at_the_others(member, ctl, clients):
    ctl("user", "add", "root:secret")
    ctl("user", "grant-role", "root", "root")
    ctl("auth", "enable")
    login = urllib.request.urlopen(member.url + "/v3/auth/authenticate", b'{"name": "root", "password": "secret"}')
    token = json.load(login)["token"]
    for client in clients:
        client.token = token
    end = time.monotonic() + 2.5  # longer than the token's TTL
    while time.monotonic() < end:
        clients[0].get("k")
    for client in clients:
        client.get("k")


def test_the_limit_on_snapshots_is_the_members(clients):
    for number in range(24):  # more than the clients' flow control lets through
        clients[0].put("k%d" % number, bytes(1 << 20))

    def save(client):
        stream = client.calls.server_stream("etcdserverpb.Maintenance/Snapshot")(b"")
        next(stream)
        return stream

    streams = [save(client) for client in clients]
    with pytest.raises(grpc.RpcError, match="maximum number of snapshots"):
        save(clients[0])
    for stream in streams:
        stream.cancel()


def test_json_connections_use_the_first_gateways_directory(member, clients):
    clients[0].put("/services/web/a", '{"address": "10.0.0.1:80"}')
    for _ in range(4):
        connection = http.client.HTTPConnection(member.target, timeout=support.PATIENCE_S)
        for method, path, body in [("POST", "/v3/kv/range", '{"key": "aw=="}'), ("GET", "/v3/targets", None)] * 2:
            connection.request(method, path, body)
            response = connection.getresponse()
            assert response.status == 200 and (body or b"10.0.0.1:80" in response.read())
            response.read()
        connection.close()
    watchers = "etcd_debugging_mvcc_watcher_total"
    support.wait_until("the directory is watched", lambda: member.metric(watchers) >= 2)
    assert member.metric(watchers) == 2  # the services and the setting, once


def test_the_default_follows_the_cores_and_the_flag_is_bounded(build, new_member, directory):
    support.gateways.clear()
    member = new_member(start=False)
    member.in_child.append(lambda: os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[:2]))
    assert [name for name in threads(member.start()) if name.startswith("grpc_gateway")] == ["grpc_gateway"]
    assert sum(name.startswith("grpc_gateway") for name in threads(new_member("--gateways=16"))) == 16
    refused = subprocess.run([build.server, "--gateways=17"], cwd=directory, capture_output=True, text=True,
                             check=False)
    assert refused.returncode == 1 and "--gateways must be at most 16" in refused.stderr
