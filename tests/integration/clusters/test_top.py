"""Native/Top: any member reports the load of the whole cluster, and says which members it lacks."""

import http.client
import os

import grpc
import pytest
import zmq

from harness import protocols, resources, support
from harness.client import Client, prefix_end, rpc
from harness.secret_cluster import read_credentials
from harness.support import wait_until

native = support.load_native()
VALUE = os.urandom(100_000)


def top(member, **fields):
    return Client(member).call("Native/Top", native.TopRequest(**fields))


def by_name(entries):
    return {entry.name.decode(): entry for entry in entries}


def missing(response):
    return {member.name: member.missing for member in response.members if member.missing}


def leader_by(entries, measure):
    return max(entries, key=lambda entry: getattr(entry.load, measure), default=native.TopEntry())


def prefix_by(entry, measure):
    return next((cause for cause in entry.causes if cause.measure == measure), entry).prefix


def connect(protocol, member, credentials=None):
    client = protocols.CLIENTS[protocol](member, credentials)
    resources.defer(client.close)
    return client


def wait_for_top(what, ask, load, holds):
    """Repeats the load until a response holds, because a slow machine could miss the window. Returns that response."""
    found = []

    def attempt():
        load()
        found[:] = [ask()]
        return holds(found[0])

    wait_until(what, attempt, interval=0.2)
    return found[0]


def test_each_measure_names_its_client(cluster):
    first, second, third = cluster.members
    writer, reader, poller = connect("gRPC", first), connect("ZeroMQ", second), connect("JSON", third)
    subscriber = zmq.Context.instance().socket(zmq.SUB)
    resources.defer(lambda: subscriber.close(0))
    subscriber.connect(third.publish)
    subscriber.subscribe(b"Wlogs/*")

    def load():
        writer.call("KV/Put", rpc.PutRequest(key=b"blobs/x", value=VALUE))
        writer.call("KV/Put", rpc.PutRequest(key=b"logs/x"))
        for _ in range(2):
            reader.call("KV/Range", rpc.RangeRequest(key=b"blobs/", range_end=prefix_end("blobs/")))
        for _ in range(10):
            poller.call("KV/Range", rpc.RangeRequest(key=b"config/flag"))

    measures = ("written_bytes", "read_bytes", "requests", "watch_events")

    def leaders(response):
        return [leader_by(response.clients, measure) for measure in measures]

    def is_complete(response):
        return (list(map(prefix_by, leaders(response), measures)) == [b"blobs/", b"blobs/", b"config/", b"logs/"]
                and len({entry.name for entry in leaders(response)}) == 4 and not missing(response)
                and leaders(response)[2].name == b"127.0.0.1:%d" % poller.connection().sock.getsockname()[1]
                and leader_by(response.keys, "requests").name == b"config/flag"
                and any(entry.name == b"blobs/" and entry.load.time_us for entry in response.prefixes)
                and [size.prefix for size in response.largest_prefixes[:1]] == [b"blobs/"])

    response = wait_for_top("each measure has its client", lambda: top(first), load, is_complete)
    assert list(by_name(response.hosts)) == ["127.0.0.1"] and not response.users
    assert leaders(response)[3].load.time_us > 0
    assert sum(member.total.requests for member in response.members) == response.total.requests
    assert [member.name for member in top(second, only_this_member=True).members] == [second.label]

    second.kill()
    third.kill()
    wait_until("the last member knows no leader", lambda: Client(first).status().leader == 0)
    wait_until("the others are missing",
               lambda: missing(top(first)) == {m.label: "it cannot be reached" for m in (second, third)})
    with pytest.raises(grpc.RpcError, match="limit must be at most 50"):
        top(first, limit=51)


def test_a_program_that_reconnects_for_each_request_shows_as_its_host(member):
    def load():
        for _ in range(10):
            connection = http.client.HTTPConnection(member.target, timeout=support.PATIENCE_S,
                                                    source_address=("127.0.0.2", 0))
            connection.request("POST", "/v3/kv/range", '{"key": "am9icy8x"}')  # jobs/1
            assert connection.getresponse().status == 200
            connection.close()

    def is_named(response):
        host = leader_by(response.hosts, "requests")
        return (host.name, host.prefix, host.client) == (b"127.0.0.2", b"jobs/", "")

    wait_for_top("the host shows", lambda: top(member), load, is_named)


def test_users_are_named_and_only_root_may_ask(new_cluster):
    members = new_cluster(zeromq=True, secured=["app/"], size=2)
    member = members.members[0]
    app, root = (connect("ZeroMQ", member, members.credentials(user)).client for user in ("app", "root"))
    with pytest.raises(Exception, match="permission denied"):
        app.call("quoral.Native/Top", b"")

    def is_named(response):
        user = leader_by(response.users, "written_bytes")
        return ((user.name, user.prefix) == (b"app", b"app/") and user.client.startswith("127.0.0.1:")
                and (b"app/x", "app") in [(key.name, key.user) for key in response.keys] and not missing(response))

    wait_for_top(
        "the user shows", lambda: native.TopResponse.FromString(root.call("quoral.Native/Top", b"")),
        lambda: app.call("etcdserverpb.KV/Put", rpc.PutRequest(key=b"app/x", value=VALUE).SerializeToString()),
        is_named)


@pytest.mark.parametrize("topic", ["Japp/*", "Eapp/"])
def test_events_are_charged_to_the_subscribers_user(new_cluster, topic):
    members = new_cluster(secret=True, size=1)
    members.create("app", "--read=app/")
    member = members.members[0]
    root = connect("ZeroMQ", member, members.credentials("root")).client
    subscriber, fields = zmq.Context.instance().socket(zmq.SUB), read_credentials(members.credentials("app"))
    resources.defer(subscriber.close, 0)
    for key in "server", "public", "secret":
        setattr(subscriber, "curve_%skey" % key, fields["curve_%s_key" % key].encode())
    subscriber.connect(member.publish)
    subscriber.subscribe(topic)
    response = wait_for_top(
        "the events show", lambda: native.TopResponse.FromString(root.call("quoral.Native/Top", b"")),
        lambda: root.call("etcdserverpb.KV/Put", rpc.PutRequest(key=b"app/x", value=b"1").SerializeToString()),
        lambda response: leader_by(response.clients, "watch_events").load.watch_events)
    assert [user.name for user in response.users if user.load.watch_events] == [b"app"]


@pytest.mark.parametrize("protocol", ["gRPC", "ZeroMQ"])
def test_handshakes_are_charged_to_their_user(new_cluster, protocol):
    members = new_cluster(zeromq=True, secured=["app/"], size=1)
    member = members.members[0]
    root = connect("ZeroMQ", member, members.credentials("root")).client

    def reconnect():
        for _ in range(5):
            client = protocols.CLIENTS[protocol](member, members.credentials("app"))
            client.call("KV/Range", rpc.RangeRequest(key=b"app/x"))
            client.close()

    response = wait_for_top(
        "the user shows", lambda: native.TopResponse.FromString(root.call("quoral.Native/Top", b"")), reconnect,
        lambda response: "app" in by_name(response.users))
    load = by_name(response.users)["app"].load
    assert load.time_us >= 1000 * load.requests > 0
