"""The native protocol against a running server, spoken by a client on pyzmq that shares no code with the server."""

import os
import signal
import struct
import time

import pytest
import zmq
from etcd import election_pb2, lock_pb2

from harness import native_client as nc
from harness import resources, support
from harness.client import rpc
from harness.support import PATIENCE_S, check, equal, wait_until
from zeromq.native_member import KV, get, memory, put, survives_with_heartbeats


def refused(action, code, text, what):
    try:
        action()
    except nc.Refused as error:
        equal((error.code, error.text), (code, text), what)
        return
    support.fail("%s is not refused" % what)


def lost(client, call, code, what):
    """The answer is an ERROR with this code."""
    try:
        client.next_message(call)
    except nc.Lost:
        equal(client.errors[-1].argument, code, what)
        return client.errors[-1]
    return support.fail("%s: no error" % what)


@pytest.mark.smoke
@pytest.mark.asan
@pytest.mark.tsan(tcp=True)
def test_unary_calls(native):
    """Everything with one answer, the same store as over gRPC, many at a time."""
    client = native.client()
    answer = put(client, b"a", b"1")
    equal(answer.header.revision, 2, "revision of a put")
    equal(put(client, b"a", b"2", prev_kv=True).prev_kv.value, b"1", "prev_kv")
    found = get(client, b"a")
    equal([(e.key, e.value, e.version) for e in found.kvs], [(b"a", b"2", 2)], "get")
    grpc = native.server.calls()
    resources.defer(grpc.close)
    over_grpc = rpc.RangeResponse.FromString(
        grpc.unary(KV + "Range")(rpc.RangeRequest(key=b"a").SerializeToString(), timeout=PATIENCE_S))
    equal(over_grpc.kvs[0], found.kvs[0], "the same key over gRPC")
    equal(over_grpc.header, found.header, "and the same header")
    grpc.unary(KV + "Put")(rpc.PutRequest(key=b"g", value=b"grpc").SerializeToString(), timeout=PATIENCE_S)
    equal(get(client, b"g").kvs[0].value, b"grpc", "a key written over gRPC")
    equal(get(client, b"g", serializable=True).kvs[0].value, b"grpc", "and read serializably")
    txn = rpc.TxnRequest(
        compare=[rpc.Compare(key=b"a", target=rpc.Compare.VALUE, result=rpc.Compare.EQUAL, value=b"2")],
        success=[rpc.RequestOp(request_put=rpc.PutRequest(key=b"t", value=b"1"))],
        failure=[rpc.RequestOp(request_range=rpc.RangeRequest(key=b"a"))])
    equal(client.call(KV + "Txn", txn, rpc.TxnResponse).succeeded, True, "txn")
    txn.compare[0].value = b"other"
    answer = client.call(KV + "Txn", txn, rpc.TxnResponse)
    equal((answer.succeeded, answer.responses[0].response_range.kvs[0].value), (False, b"2"), "txn, the other way")
    equal(client.call(KV + "DeleteRange", rpc.DeleteRangeRequest(key=b"a"), rpc.DeleteRangeResponse).deleted, 1, "delete")
    equal(get(client, b"a").kvs[:], [], "get of nothing")
    lease = client.call("etcdserverpb.Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=600), rpc.LeaseGrantResponse)
    put(client, b"leased", b"x", lease=lease.ID)
    left = client.call("etcdserverpb.Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=lease.ID, keys=True),
                       rpc.LeaseTimeToLiveResponse)
    check(500 <= left.TTL <= 600 and list(left.keys) == [b"leased"], "time to live: %r" % left)
    client.call("etcdserverpb.Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease.ID))
    equal(get(client, b"leased").kvs[:], [], "a key of a revoked lease")
    members = client.call("etcdserverpb.Cluster/MemberList", rpc.MemberListRequest(), rpc.MemberListResponse)
    equal([m.ID for m in members.members], [found.header.member_id], "members")
    status = client.call("etcdserverpb.Maintenance/Status", rpc.StatusRequest(), rpc.StatusResponse)
    equal(status.leader, found.header.member_id, "status")
    hashed = client.call("etcdserverpb.Maintenance/HashKV", rpc.HashKVRequest(), rpc.HashKVResponse)
    equal(hashed.hash, rpc.HashKVResponse.FromString(grpc.unary("etcdserverpb.Maintenance/HashKV")(
        rpc.HashKVRequest().SerializeToString(), timeout=PATIENCE_S)).hash, "hash")
    client.call(KV + "Compact", rpc.CompactionRequest(revision=4, physical=True))
    refused(lambda: get(client, b"a", revision=3), 11, "etcdserver: mvcc: required revision has been compacted",
            "a compacted revision")
    refused(lambda: put(client, b"", b""), 3, "etcdserver: key is not provided", "a put without a key")
    refused(lambda: client.call("etcdserverpb.KV/Patch", rpc.PutRequest()), 12,
            "unknown method Patch for service etcdserverpb.KV", "an unknown method")
    refused(lambda: client.finish(client.begin(KV + "Put", b"\xff")), 13,
            "grpc: error unmarshalling request: proto: cannot parse invalid wire-format data", "bytes that are no request")
    refused(lambda: put(client, b"k", bytes(1600000)), 3, "etcdserver: request is too large", "a large put")
    refused(lambda: put(client, b"k", bytes(2200000)), 8,
            "grpc: received message larger than max (2200008 vs. 2097152)", "a larger one")
    client.close()


@pytest.mark.ci_only("secured")
def test_pipelined_puts_keep_their_order_and_a_large_range_yields(native, scale):
    client, puts = native.client(), scale(10000, hunt=30000)
    calls, revisions = [], []
    for i in range(puts):
        calls.append(client.begin(KV + "Put", rpc.PutRequest(key=b"p/%05d" % i, value=b"v" * 100).SerializeToString()))
        if i >= 1000:
            revisions.append(rpc.PutResponse.FromString(client.finish(calls[i - 1000])).header.revision)
    revisions += [rpc.PutResponse.FromString(client.finish(c)).header.revision for c in calls[-1000:]]
    equal(revisions, list(range(revisions[0], revisions[0] + puts)), "revisions of puts, in the order they were sent")
    wait_until("a small range overtakes a large one", lambda: small_range_is_first(client, puts))


@pytest.mark.ci_only("secured")
def test_call_id_in_use_is_refused(native):
    client = native.client()
    # One id after the other may be used again; one in use may not.
    call = client.begin("etcdserverpb.Watch/Watch", watch_request(key=b"p/in use"), end=False)
    client.next_message(call)
    client.send(nc.CALL, call, nc.END_FLAG, frames=[b"etcdserverpb.KV/Range", b""])
    equal(lost(client, call, 7, "an id in use").call, call, "the id that the error names")
    put(client, b"p/in use", b"1")
    equal(events(client, call, 1), [(0, b"p/in use", b"1")], "its call goes on")
    client.send(nc.CANCEL, call)
    refused(lambda: client.finish(call), 1, "context canceled", "a cancelled stream")


@pytest.mark.ci_only("secured")
def test_open_calls_are_limited(native):
    client = native.client()
    put(client, b"p/00000", b"")
    leases = [client.begin("etcdserverpb.Lease/LeaseKeepAlive", end=False) for _ in range(4096)]
    refused(lambda: get(client, b"p/00000"), 8, "quoral: too many calls are open", "a call too many")
    for call in leases:
        client.send(nc.CANCEL, call)
    for call in leases:
        refused(lambda: client.finish(call), 1, "context canceled", "a cancelled call")  # pylint: disable=cell-var-from-loop
    equal(get(client, b"p/00000").count, 1, "a call after that")
    client.close()


def small_range_is_first(client, puts):
    """A large range reads in slices; what comes behind it is answered meanwhile, unless it comes when all is read."""
    large = client.begin(KV + "Range", rpc.RangeRequest(key=b"p/", range_end=b"p0").SerializeToString())
    small = client.begin(KV + "Range", rpc.RangeRequest(key=b"p/00000").SerializeToString())
    first = client.next_message()
    client.waiting[first.call].append(first)
    equal(len(rpc.RangeResponse.FromString(client.finish(large)).kvs), puts, "the large range")
    equal(rpc.RangeResponse.FromString(client.finish(small)).count, 1, "the small range")
    return first.call == small


def events(client, call, count):
    """So many events of a watch, as (type, key, value)."""
    found = []
    while len(found) < count:
        answer = rpc.WatchResponse.FromString(client.next_message(call).body)
        found += [(e.type, e.kv.key, e.kv.value) for e in answer.events]
    return found


def watch_request(**more):
    return rpc.WatchRequest(create_request=rpc.WatchCreateRequest(**more)).SerializeToString()


@pytest.mark.smoke
@pytest.mark.asan
@pytest.mark.tsan(tcp=True)
def test_watch_and_keepalive_streams(native):
    """Watches and keepalives, with several on a call and several calls."""
    client = native.client()
    call = client.begin("etcdserverpb.Watch/Watch", watch_request(key=b"w/", range_end=b"w0"), end=False)
    created = rpc.WatchResponse.FromString(client.next_message(call).body)
    check(created.created and created.watch_id == 0, "created: %r" % created)
    client.send(nc.DATA, call, frames=[watch_request(key=b"w/1", prev_kv=True)])
    equal(rpc.WatchResponse.FromString(client.next_message(call).body).watch_id, 1, "the second watch")
    put(client, b"w/1", b"x")
    put(client, b"w/2", b"y")
    put(client, b"elsewhere", b"z")
    equal(sorted(events(client, call, 3)), [(0, b"w/1", b"x"), (0, b"w/1", b"x"), (0, b"w/2", b"y")], "events")
    revision = put(client, b"w/1", b"2").header.revision
    got = {}
    while len(got) < 2:
        answer = rpc.WatchResponse.FromString(client.next_message(call).body)
        got[answer.watch_id] = answer.events[0].prev_kv.value
    equal(got, {0: b"", 1: b"x"}, "previous values")
    client.send(nc.DATA, call, frames=[rpc.WatchRequest(progress_request=rpc.WatchProgressRequest()).SerializeToString()])
    equal(rpc.WatchResponse.FromString(client.next_message(call).body).header.revision, revision, "progress")
    again = client.begin("etcdserverpb.Watch/Watch", watch_request(key=b"w/", range_end=b"w0", start_revision=revision),
                         end=False)
    equal(events(client, again, 1), [(0, b"w/1", b"2")], "a watch from the past")
    client.send(nc.DATA, call, frames=[rpc.WatchRequest(cancel_request=rpc.WatchCancelRequest(watch_id=0)).SerializeToString()])
    check(rpc.WatchResponse.FromString(client.next_message(call).body).canceled, "cancelled watch")
    client.send(nc.CANCEL, again)
    refused(lambda: client.finish(again), 1, "context canceled", "a cancelled stream")
    native.until_metric("etcd_debugging_mvcc_watcher_total", 1)
    lease = client.call("etcdserverpb.Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=600), rpc.LeaseGrantResponse).ID
    keep = client.begin("etcdserverpb.Lease/LeaseKeepAlive", rpc.LeaseKeepAliveRequest(ID=lease).SerializeToString(), end=False)
    for _ in range(3):
        equal(rpc.LeaseKeepAliveResponse.FromString(client.next_message(keep).body).TTL, 600, "keepalive")
        client.send(nc.DATA, keep, frames=[rpc.LeaseKeepAliveRequest(ID=lease).SerializeToString()])
    client.next_message(keep)
    client.send(nc.END, keep)
    equal(client.finish(keep), None, "the end of a keepalive stream")
    client.close()
    native.until_metric("quoral_native_clients", 0)
    native.until_metric("etcd_debugging_mvcc_watcher_total", 0)


@pytest.mark.asan
@pytest.mark.tsan(tcp=True)
def test_malformed_messages_are_answered(native):
    """Nonsense is answered, counted, and does no harm."""
    native.until_metric("quoral_native_clients", 0)
    before = native.metric("quoral_native_malformed_total")
    raw = nc.new_socket(zmq.DEALER)
    raw.connect(native.endpoint)
    good = struct.Struct(">2sBBB3sQIQ")
    wrong = [
        ([b""], 1), ([b"", b"", b""], 1), ([b"hello"], 1), ([bytes(28)], 1), ([b"QL" + bytes(25)], 1),
        ([good.pack(b"QL", 2, 1, 0, bytes(3), 1, 0, 0)], 2), ([good.pack(b"QL", 1, 99, 0, bytes(3), 1, 0, 0)], 3),
        ([good.pack(b"QL", 1, nc.DONE, 0, bytes(3), 1, 0, 0)], 3), ([good.pack(b"QL", 1, 1, 1, bytes(3), 1, 0, 0)], 4),
        ([good.pack(b"QL", 1, 1, 0, b"\0\0\1", 1, 0, 0)], 4), ([good.pack(b"QL", 1, 2, 0, bytes(3), 1, 0, 0)], 5),
        ([good.pack(b"QL", 1, 2, 0, bytes(3), 1, 0, 0), b"a/b", b"", b""], 5),
        ([good.pack(b"QL", 1, 2, 0, bytes(3), 1, 0, 0), b"a b"], 6), ([good.pack(b"QL", 1, 2, 0, bytes(3), 0, 0, 0), b"a/b"], 7),
        ([good.pack(b"QL", 1, 1, 0, bytes(3), 1, 0, 0), b"\x0a\xff"], 8),
        ([good.pack(b"QL", 1, 2, 1, bytes(3), 1, 0, 0), b"etcdserverpb.KV/Put", b""], 9),
        ([good.pack(b"QL", 1, 6, 0, bytes(3), 0, 0, 0)], 9), ([b"x"] * 1000, 1),
    ]
    for frames, code in wrong:
        raw.send_multipart(frames)
        check(raw.poll(60000), "no answer to %r" % frames[:3])
        message = nc.Message(raw.recv_multipart())
        equal((message.command, message.argument), (nc.ERROR, code), "the answer to %r" % frames[:3])
    equal(native.metric("quoral_native_malformed_total") - before, len(wrong), "malformed messages counted")
    equal(native.metric("quoral_native_clients"), 0, "clients")
    raw.close()
    client = native.client()
    client.socket.send_multipart([b"garbage"])
    lost(client, None, 1, "garbage in a session")
    put(client, b"e", b"1")  # goes on
    client.send(nc.PING, octets=10**12)
    lost(client, None, 10, "octets that were never sent")
    call = client.begin(KV + "Range", rpc.RangeRequest(key=b"e").SerializeToString())
    lost(client, call, 9, "a call after that")
    client.hello()
    equal(get(client, b"e").count, 1, "and after HELLO")
    call = client.begin("etcdserverpb.Watch/Watch", watch_request(key=b"e"), end=False)
    client.next_message(call)
    client.hello()
    native.until_metric("etcd_debugging_mvcc_watcher_total", 0)  # HELLO again ends what was open
    # A frame above the largest closes the connection; ZeroMQ makes a new one, with another routing id.
    with client.losing_connection():
        client.socket.send_multipart([bytes(8 << 20)])
    call = client.begin(KV + "Range", rpc.RangeRequest(key=b"e").SerializeToString())
    lost(client, call, 9, "a call on a new connection")
    client.hello()
    equal(get(client, b"e").count, 1, "and after HELLO")
    client.close()


@pytest.mark.ci_only("secured")
def test_vanished_clients_leave_nothing_behind(native):
    for _ in range(20):
        client = native.client()
        calls = [client.begin("etcdserverpb.Watch/Watch", watch_request(key=b"x%d" % i), end=False) for i in range(5)]
        for call in calls:
            client.next_message(call)
        client.begin("etcdserverpb.Lease/LeaseKeepAlive", end=False)
        client.close(bye=False)
    expect_no_sessions(native)


def expect_no_sessions(native):
    for name in ("quoral_native_clients", "quoral_native_calls", "etcd_debugging_mvcc_watcher_total",
                 "etcd_debugging_mvcc_watch_stream_total"):
        native.until_metric(name, 0)


@pytest.mark.ci_only("secured")
def test_silent_client_loses_its_session(native):
    silent = None

    def watches(interval_ms):
        nonlocal silent
        silent = native.client(heartbeat_ms=interval_ms)
        return silent.next_message(silent.begin("etcdserverpb.Watch/Watch", watch_request(key=b"x"), end=False))

    assert survives_with_heartbeats(watches)
    expect_no_sessions(native)
    silent.send(nc.PONG)
    silent.socket.rcvtimeo = PATIENCE_S * 1000
    while (message := nc.Message(silent.socket.recv_multipart())).command == nc.PING:
        pass
    equal((message.command, message.argument), (nc.ERROR, 9), "the answer to who was given up")
    silent.heartbeat_ms = nc.PATIENT_MS
    silent.hello()
    equal(get(silent, b"none").count, 0, "and after HELLO")


@pytest.mark.ci_only("secured")
def test_idle_client_that_answers_pings_stays(native):
    def idles(interval_ms):
        client = native.client(heartbeat_ms=interval_ms)
        return client.receive(6 * interval_ms / 1000) is None and get(client, b"none").count == 0

    assert survives_with_heartbeats(idles)


@pytest.mark.ci_only("secured")
def test_paused_server_keeps_its_sessions(native):
    """A server that was stopped for long has heard nobody, which is not their fault."""
    def outlasts_pause(interval_ms):
        client = native.client(heartbeat_ms=interval_ms)
        native.server.pause()
        time.sleep(5 * interval_ms / 1000)
        native.server.process.send_signal(signal.SIGCONT)
        return get(client, b"none").count == 0

    assert survives_with_heartbeats(outlasts_pause)


@pytest.mark.ci_only("secured")
def test_locks_and_elections(native):
    """A call that waits, and one that shows who leads; a client that vanishes leaves the line."""
    holder, second, third = native.client(), native.client(), native.client()
    for lease in (71, 72, 73):
        holder.call("etcdserverpb.Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=600, ID=lease))
    request = lock_pb2.LockRequest(name=b"native", lease=71)
    equal(holder.call("v3lockpb.Lock/Lock", request, lock_pb2.LockResponse).key, b"native/47", "the holder's key")
    second.begin("v3lockpb.Lock/Lock", lock_pb2.LockRequest(name=b"native", lease=72).SerializeToString())
    line = {"key": b"native/", "range_end": b"native0"}
    await_count(holder, line, 2)
    waits = third.begin("v3lockpb.Lock/Lock", lock_pb2.LockRequest(name=b"native", lease=73).SerializeToString())
    await_count(holder, line, 3)
    second.close(bye=False)
    await_count(holder, line, 2)
    check(third.receive(0.2) is None, "two hold a lock")
    holder.call("v3lockpb.Lock/Unlock", lock_pb2.UnlockRequest(key=b"native/47"))
    equal(lock_pb2.LockResponse.FromString(third.finish(waits)).key, b"native/49", "the next holder's key")
    request = election_pb2.LeaderRequest(name=b"native")
    leader = holder.begin("v3electionpb.Election/Observe", request.SerializeToString())
    told = election_pb2.LeaderResponse.FromString(holder.next_message(leader).body)
    equal(told.kv.key, b"native/49", "the first of the line")
    for client in (holder, third):
        client.close()
    native.until_metric("quoral_native_clients", 0)


def await_count(client, line, count):
    wait_until("there are %d keys" % count, lambda: get(client, count_only=True, **line).count == count)


@pytest.mark.ci_only("open")
def test_flow_control_window(native):
    """A client that does not acknowledge, or does not read, is held up, and costs a bounded amount."""
    helper = native.client()
    value = os.urandom(1 << 20)
    for i in range(8):
        put(helper, b"big/%d" % i, value)
    window = 16 << 20
    client = native.client(acknowledge=False)
    ask = rpc.RangeRequest(key=b"big/", range_end=b"big0").SerializeToString()
    calls = [client.begin(KV + "Range", ask, timeout_ms=600000) for _ in range(60)]
    answered = set()
    while True:
        message = client.receive(60 if len(answered) < 2 else 0.5)  # two fill the window
        if message is None:
            break
        equal(message.argument, 0, "an answer's code")
        answered.add(message.call)
    check(2 <= len(answered) < 20, "%d answers of 8 MiB without an acknowledgement" % len(answered))
    wait_until("requests wait", lambda: native.metric("quoral_native_requests_waiting") >= 40)
    equal(get(helper, b"big/0").count, 1, "another client meanwhile")
    client.acknowledge = True
    client.send(nc.PING)
    while len(answered) < len(calls):
        message = client.receive(60)
        check(message is not None, "%d of %d answers" % (len(answered), len(calls)))
        equal(message.argument, 0, "an answer's code")
        answered.add(message.call)
        client.send(nc.PING)
    native.until_metric("quoral_native_requests_waiting", 0)
    client.close()
    native.until_metric("quoral_native_clients", 1)
    # Many bodies that wait: bounded, too.
    client = native.client(acknowledge=False)
    for _ in range(4):
        client.begin(KV + "Range", ask)
    wait_until("the window is full", lambda: native.metric("quoral_native_unacknowledged_bytes") >= window)
    received = native.metric("quoral_native_messages_received_total")
    calls = [client.begin(KV + "Put", rpc.PutRequest(key=b"w", value=value).SerializeToString()) for _ in range(40)]
    wait_until("all puts have arrived", lambda: native.metric("quoral_native_messages_received_total") >= received + 40)
    codes = {}
    while len(codes) < len(calls):
        message = client.receive(60 if client.acknowledge else 0.5)
        if message is None:
            check(not client.acknowledge, "only %d answers" % len(codes))
            equal(codes, {}, "answers beyond the window")
            client.acknowledge = True
            client.send(nc.PING)
            continue
        if message.call in calls:
            codes[message.call] = message.argument
        client.send(nc.PING)  # acknowledges the large answers, too
    waited = list(codes[call] for call in calls).index(8)
    check(waited == 32, "%d puts of 1 MiB waited" % waited)
    equal({codes[call] for call in calls[waited:]}, {8}, "puts without room to wait")
    before = memory(native.server)
    client.close(bye=False)
    # A watch whose client reads nothing at all.
    client = native.client()
    call = client.begin("etcdserverpb.Watch/Watch", watch_request(key=b"w"), end=False)
    client.next_message(call)
    for _ in range(80):
        put(helper, b"w", value)
    grown = memory(native.server) - before
    check(grown < 100 << 20, "%d MiB more for a watch that is not read" % (grown >> 20))
    seen = 0
    while seen < 80:
        seen += len(rpc.WatchResponse.FromString(client.next_message(call).body).events)
        client.send(nc.PING)
    equal(seen, 80, "events, all of them in the end")
    check(native.metric("quoral_native_unacknowledged_bytes") < 2 * window, "unacknowledged octets")
    client.close()
    helper.close()


@pytest.mark.asan
@pytest.mark.ci_only("secured")
def test_a_stopping_member_notifies_a_client_that_asks_for_it(native):
    client, messages = native.client(), support.load_native()
    welcome = client.hello(body=messages.Hello(leaves_on_stop=True).SerializeToString())
    assert not messages.Welcome.FromString(welcome).is_stopping
    assert native.server.terminate()[0] == 0  # although the client does not leave
    assert messages.Welcome.FromString(client.receive(PATIENCE_S).body).is_stopping


@pytest.mark.tsan(tcp=True)
@pytest.mark.ci_only("secured")
def test_sessions_end_with_the_server(native):
    """Sessions end with the server; the data does not."""
    client = native.client()
    put(client, b"r", b"1")
    call = client.begin("etcdserverpb.Watch/Watch", watch_request(key=b"r"), end=False)
    client.next_message(call)
    with client.losing_connection():
        equal(native.server.terminate()[0], 0, "exit code")  # it does not wait for the open stream
        refused(lambda: client.finish(call), 14, "etcdserver: server stopped", "a stream of a server that stops")
    native.server.start()
    call = client.begin(KV + "Range", rpc.RangeRequest(key=b"r").SerializeToString())
    lost(client, call, 9, "a call to a new process")
    client.hello()
    equal(get(client, b"r").kvs[0].value, b"1", "the data")
    with client.losing_connection():
        native.server.kill()
    native.server.start()
    client.hello()
    equal(get(client, b"r").kvs[0].value, b"1", "the data after kill -9")
    client.close()


def varint(number):
    out = b""
    while number > 127:
        out += bytes([0x80 | number & 127])
        number >>= 7
    return out + bytes([number])


def test_socket_files(new_member, directory):
    path, publish_path = directory + "/native.sock", directory + "/publish.sock"
    server = new_member("--listen-native-urls=ipc://" + path, "--listen-publish-urls=ipc://" + publish_path)
    client = nc.Client("ipc://" + path)
    welcome = client.hello()
    check(b"\x50" not in welcome[-2:], "a publish port that is not there: %r" % welcome)
    subscriber = nc.new_socket(zmq.SUB)
    for topic in (b"E", b"ME\0\2"):
        subscriber.subscribe(topic)
    subscriber.connect("ipc://" + publish_path)
    check(subscriber.poll(60000) and subscriber.recv_multipart()[0] == b"ME\0\2", "no mark over a socket file")
    put(client, b"a", b"1")
    while (topic := subscriber.recv_multipart()[0]) == b"ME\0\2":
        check(subscriber.poll(60000), "no event over a socket file")
    equal(topic, b"Ea\0\1", "the event's topic")
    subscriber.close()
    client.close()
    server.terminate()
    server.start()  # the socket files of before are in nobody's way


def test_default_ports_follow_the_client_port(new_member):
    # Derived from the client port; taken by somebody else: a warning, and no more.
    for name in support.NATIVE_OFF:
        os.environ.pop(name, None)
    derived = new_member(start=False)
    derived.client_port = support.free_port_row(4)[0]  # the derived ones are free, too
    derived.start()
    client = nc.Client("tcp://127.0.0.1:%d" % (derived.client_port + 2))
    welcome = client.hello()
    check(welcome.endswith(b"\x50" + varint(derived.client_port + 3)), "publish port: %r" % welcome)
    other = new_member(start=False)
    other.client_port = support.free_port_row(4)[0]  # the derived ones are free, too
    listener = nc.new_socket(zmq.PUB)
    listener.bind("tcp://127.0.0.1:%d" % (other.client_port + 2))
    other.start()
    check(b"ZeroMQ clients are not served there" in other.log_since_start(), "no warning: " + other.tail())
    other.stop()
    other.extra = ["--listen-native-urls=tcp://127.0.0.1:%d" % (other.client_port + 2)]
    other.start(wait=False)
    equal(other.process.wait(60), 1, "exit code when a given address is taken")
    other.process = None
    check(b"cannot listen on tcp://127.0.0.1:" in other.log_since_start(), "no reason: " + other.tail())
