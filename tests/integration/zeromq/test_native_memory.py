"""ZeroMQ clients that want more than a member's memory budget, open and secured."""

import signal
import struct

import pytest
import zmq

from harness import native_client as nc
from harness import zmtp
from harness.client import rpc
from harness.support import PATIENCE_S
from zeromq.native_member import KV, memory, put
from zeromq.test_slow_clients import MB, Member

BUDGET = 128 << 20


@pytest.fixture
def member(build, setup):
    if build.sanitizers:
        pytest.skip("sanitizers replace the allocator, which measures the memory")
    return Member(build, setup.member("--memory-budget-bytes=%d" % BUDGET, "--election-timeout=10000"))


def wait_for_io_thread():
    """Returns once this process's libzmq has encoded the messages sent so far. It handles commands in order."""
    with zmq.Context.instance().socket(zmq.PUSH) as sender, zmq.Context.instance().socket(zmq.PULL) as receiver:
        receiver.bind("tcp://127.0.0.1:*")
        sender.connect(receiver.last_endpoint.decode())
        sender.send(b"")
        assert receiver.poll(PATIENCE_S * 1000)


def check_memory(member):
    assert memory(member.server) < BUDGET


@pytest.mark.ci_only("secured")
def test_stalled_watchers_leave_memory_for_a_reading_one_and_catch_up(member):
    create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k")).SerializeToString()
    clients = [member.session(rcvhwm=1, rcvbuf=65536) for _ in range(30)]
    calls = [client.begin("etcdserverpb.Watch/Watch", create, end=False) for client in clients]

    def receive(i):
        response = rpc.WatchResponse.FromString(clients[i].next_message(calls[i]).body)
        clients[i].send(nc.PONG)
        return [event.kv.version for event in response.events]

    assert not any(receive(i) for i in range(len(clients)))
    versions = list(range(1, 61))
    for version in versions:
        put(clients[0], b"k", bytes(MB // 4))
        assert receive(0) == [version]
    check_memory(member)
    late = []
    while len(late) < len(versions):
        late += receive(1)
    assert late == versions


def test_a_stalled_subscriber_costs_a_reading_one_no_event(member):
    stalled = member.socket(zmq.SUB, member.server.publish, rcvhwm=1, subscribe=b"E/")
    reading = member.socket(zmq.SUB, member.server.publish, subscribe=b"E/small")
    stalled.subscribe(b"ME/\0")
    reading.subscribe(b"ME/small\0")
    assert stalled.poll(PATIENCE_S * 1000) and reading.poll(PATIENCE_S * 1000)
    client = member.session()
    for i in range(45):  # 144 MB of events in all
        for _ in range(10):
            member.put([(b"/k%d" % number, bytes(16000)) for number in range(20)])
        put(client, b"/small", b"value %d." % i)
        while True:
            assert reading.poll(PATIENCE_S * 1000)
            if b"value %d." % i in reading.recv_multipart()[-1]:
                break
        check_memory(member)


def test_a_frame_is_not_allocated_until_it_has_memory(setup, member):
    """The connections stall after the size of a frame, as on a slow link."""
    client = member.session()
    connections = [zmtp.Connection(member.server.native, b"DEALER", setup.keys).handshake() for _ in range(100)]
    for connection in connections:
        connection.write(struct.pack(">BQ", zmtp.LONG, 2 * MB))
    for _ in range(5):
        put(client, b"light", bytes(20000))
    assert member.server.metric("quoral_memory_used_bytes") < BUDGET * 5 / 8
    call = client.begin(KV + "Put", rpc.PutRequest(key=b"k", value=bytes(MB)).SerializeToString())
    for connection in connections:
        connection.close()
    client.finish(call)


@pytest.mark.parametrize("budget_mib, flags, size_mb", [
    pytest.param(128, ["--max-response-bytes=%d" % (20 * MB)], 18, marks=pytest.mark.ci_only("secured")),
    pytest.param(512, ["--max-response-bytes=%d" % (100 * MB)], 90, marks=pytest.mark.hunt),
    pytest.param(512, [], 230, marks=pytest.mark.hunt)])
def test_whole_responses_may_use_the_free_memory(build, setup, budget_mib, flags, size_mb):
    if build.sanitizers:
        pytest.skip("the sizes are for the C library's allocator")
    if setup.is_secured and not flags:
        size_mb //= 2  # the member needs memory for the encrypted copy too
    server = setup.member("--memory-budget-bytes=%d" % (budget_mib << 20), "--election-timeout=10000", *flags)
    client = Member(build, server).session()
    keys = {"key": b"k", "range_end": b"l"}
    for i in range(size_mb):
        put(client, b"k%d" % i, bytes(MB))
    assert len(client.call(KV + "Range", rpc.RangeRequest(**keys))) > size_mb * MB
    if flags:
        header = client.call(KV + "DeleteRange", rpc.DeleteRangeRequest(**keys), rpc.DeleteRangeResponse).header
        create = rpc.WatchRequest(create_request={**keys, "prev_kv": True, "start_revision": header.revision})
        call = client.begin("etcdserverpb.Watch/Watch", create.SerializeToString(), end=False)
        client.next_message(call)
        assert len(rpc.WatchResponse.FromString(client.next_message(call).body).events) == size_mb


@pytest.mark.hunt
def test_a_connection_that_sends_more_than_the_budget_is_paused(member):
    request = rpc.PutRequest(key=b"k", value=bytes(60000)).SerializeToString()
    client = member.session(sndhwm=0)
    for call in [client.begin(KV + "Put", request) for _ in range(2500)]:
        client.finish(call)


@pytest.mark.hunt
def test_large_requests_of_many_connections_wait_and_all_succeed(member):
    request = rpc.PutRequest(key=b"k", value=bytes(MB)).SerializeToString()
    clients = [member.session() for _ in range(150)]
    # libzmq's one I/O thread starts every frame before it finishes any, and the member closes senders that stall.
    member.server.pause()
    try:
        calls = [client.begin(KV + "Put", request) for client in clients]
        wait_for_io_thread()
    finally:
        member.server.process.send_signal(signal.SIGCONT)
    for client, call in zip(clients, calls):
        client.finish(call)
        check_memory(member)
