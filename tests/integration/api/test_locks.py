"""Many clients compete for one lock on three members, while holders die and the leader changes.

Each client has a lease and requests the lock from one member. If that member fails, the client retries on another with
the same lease. The holder writes its fencing token to the protected store, which rejects stale tokens. The holder then
either unlocks or simulates a crash: its lease is revoked, and it makes one more, stale write. The test checks mutual
exclusion, that tokens increase, and that every stale write is rejected.
"""

import queue
import random
import signal

import grpc
import pytest

from harness import resources, support
from harness.cluster import CALM
from harness.support import PATIENCE_S, wait_until

rpc, _ = support.load_messages()
from etcd import election_pb2, lock_pb2  # noqa: E402  pylint: disable=import-error,wrong-import-position

TTL_S = 36000
NAME = b"the/lock"
PROTECTED = b"protected"
ELECTION = "v3electionpb.Election/"
RETRIED = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.UNKNOWN)  # after a change of leader

pytestmark = pytest.mark.asan


class Client:
    """A client that acquires the lock once."""

    def __init__(self, world, number):
        self.world, self.number = world, number
        self.lease = 1000 + number
        self.member = world.members[number % len(world.members)]
        self.call = None
        self.first_start = self.member.starts  # None once the client has had to retry
        self.token = 0

    def ask(self):
        calls = self.world.calls(self.member)
        request = lock_pb2.LockRequest(name=NAME, lease=self.lease).SerializeToString()
        self.call = calls.unary("v3lockpb.Lock/Lock").future(request)
        self.call.add_done_callback(lambda call: self.world.done.put((self, call)))

    def ask_another(self):
        """Retries the lock request on a running member."""
        alive = [m for m in self.world.members if m.alive() and m is not self.member]
        self.member = random.choice(alive)
        self.first_start = None
        self.ask()

    def give_up(self):
        """Stops waiting for the lock. Returns whether the client was still waiting."""
        if not self.call.cancel():
            return False
        if self.first_start != self.member.starts:
            # The client's key comes from an earlier call, and the cancelled call may not have reached any member.
            self.world.revoke(self.lease)
        key = rpc.RangeRequest(key=b"%s/%x" % (NAME, self.lease))
        wait_until("the key of a client that gave up is deleted",
                   lambda: not self.world.kv("KV/Range", key, rpc.RangeResponse).count)
        return True


class World:
    def __init__(self, cluster):
        self.cluster = cluster
        self.members = cluster.members
        self.done = queue.Queue()
        self.channels = {}
        self.counts = {"unlocked": 0, "died": 0, "gave up": 0, "asked again": 0, "late writes refused": 0}
        self.last_token = 0

    def calls(self, member):
        key = (member.label, member.starts)
        if key not in self.channels:
            self.channels[key] = support.Calls(member.target)
            resources.defer(self.channels[key].close)
        return self.channels[key]

    def kv(self, method, request, response, when_repeated=None):
        """Tries the members in turn, so a request may be applied twice; `when_repeated` is its error then."""
        answers = []

        def is_answered():
            for member in self.members:
                try:
                    answers.append(self.calls(member).unary("etcdserverpb." + method)(
                        request.SerializeToString(), timeout=PATIENCE_S))
                    return True
                except grpc.RpcError as error:
                    if error.details() == when_repeated:
                        return True
                    assert error.code() in RETRIED, error
            return False

        wait_until("a member answers " + method, is_answered)
        return response.FromString(b"".join(answers))

    def grant(self, lease):
        self.kv("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=TTL_S, ID=lease), rpc.LeaseGrantResponse,
                "etcdserver: lease already exists")

    def revoke(self, lease):
        self.kv("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease), rpc.LeaseRevokeResponse,
                "etcdserver: requested lease not found")

    def wait_for_keys(self, name, count):
        keys = rpc.RangeRequest(key=name + b"/", range_end=name + b"0", count_only=True)
        wait_until("the lock has %d keys" % count, lambda: self.kv("KV/Range", keys, rpc.RangeResponse).count == count)

    def write_protected(self, token):
        """Writes to the protected store, which rejects a token older than the newest one that it has seen."""
        newest = rpc.Compare(result=rpc.Compare.LESS, target=rpc.Compare.VALUE, key=PROTECTED,
                             value=b"%020d" % (token + 1))
        write = rpc.RequestOp(request_put=rpc.PutRequest(key=PROTECTED, value=b"%020d" % token))
        return self.kv("KV/Txn", rpc.TxnRequest(compare=[newest], success=[write]), rpc.TxnResponse).succeeded

    def held(self, client, key):
        """Checks that a client that was granted the lock is the only holder, and has the highest token so far."""
        line = self.kv("KV/Range", rpc.RangeRequest(key=NAME + b"/", range_end=NAME + b"0", limit=1,
                                                    sort_order=rpc.RangeRequest.ASCEND,
                                                    sort_target=rpc.RangeRequest.CREATE), rpc.RangeResponse)
        if not line.kvs or line.kvs[0].key != key or line.kvs[0].lease != client.lease:
            support.fail("client %d holds %r, and the first is %s" % (client.number, key, line.kvs))
        client.token = line.kvs[0].create_revision
        if client.token <= self.last_token:
            support.fail("token %d after %d" % (client.token, self.last_token))
        self.last_token = client.token
        if not self.write_protected(client.token):
            support.fail("the holder's token %d is refused" % client.token)

    def release(self, client, key):
        """Releases the lock, either explicitly or by revoking the lease, as if the holder had crashed."""
        if random.random() < 0.5:
            self.kv("KV/DeleteRange", rpc.DeleteRangeRequest(key=key), rpc.DeleteRangeResponse)
            self.counts["unlocked"] += 1
            return None
        self.revoke(client.lease)
        self.counts["died"] += 1
        return client


def replace_leader(world, number):
    """Replaces the leader. Cycles through a leadership transfer, SIGTERM and SIGKILL."""
    leader = world.cluster.leader()
    if number % 3 == 0:
        world.cluster.lead(random.choice([m for m in world.members if m is not leader]))
        return
    if number % 3 == 1:
        leader.terminate()
    else:
        leader.kill()
    world.cluster.leader()
    leader.start()


def take_turns(world, clients, replace_every):
    """Handles each client in turn as it acquires the lock."""
    waiting = set(clients)
    late = None
    held = 0
    while waiting:
        try:
            client, call = world.done.get(timeout=PATIENCE_S)
        except queue.Empty:
            support.fail("%d clients wait, and nobody gets the lock" % len(waiting))
        if client not in waiting or call is not client.call:
            continue
        if call.cancelled():
            waiting.discard(client)
            continue
        if call.exception() is not None:
            if call.code() not in RETRIED:
                support.fail("client %d: %s %r" % (client.number, call.code(), call.details()))
            world.counts["asked again"] += 1
            client.ask_another()
            continue
        key = lock_pb2.LockResponse.FromString(call.result()).key
        world.held(client, key)
        if late is not None:
            if world.write_protected(late.token):
                support.fail("token %d is taken after %d" % (late.token, client.token))
            world.counts["late writes refused"] += 1
        held += 1
        if held % replace_every == 0:
            replace_leader(world, held // replace_every)
        if held % 10 == 0:
            tired = random.choice([c for c in clients if c in waiting and c is not client] or [None])
            if tired is not None and tired.give_up():
                world.counts["gave up"] += 1
        waiting.discard(client)
        if not world.done.empty():
            check_no_other_holder(world, client)
        late = world.release(client, key)
    return held


def check_no_other_holder(world, client):
    """Fails if another client's lock call has succeeded while this client holds the lock."""
    seen = []
    while not world.done.empty():
        other, call = world.done.get()
        if call is other.call and not call.cancelled() and call.exception() is None:
            support.fail("clients %d and %d hold the lock" % (client.number, other.number))
        seen.append((other, call))
    for item in seen:
        world.done.put(item)


def test_one_holder_at_a_time_while_leaders_change(new_cluster, scale):
    world = World(new_cluster(timing=CALM))
    count, shakes = scale((80, 3), hunt=(300, 9), sanitizer=(40, 3))
    world.kv("KV/Put", rpc.PutRequest(key=PROTECTED, value=b"%020d" % 0), rpc.PutResponse)
    clients = [Client(world, i) for i in range(count)]
    for client in clients:
        world.grant(client.lease)
    for client in clients:
        client.ask()
    world.wait_for_keys(NAME, count)
    held = take_turns(world, clients, count // (shakes + 1))
    world.wait_for_keys(NAME, 0)
    assert world.counts["late writes refused"] > 0
    support.count("%d of %d clients held the lock: %s" % (held, count, world.counts))


def test_waiters_keep_their_place_while_there_is_no_leader(new_cluster):
    """A waiter is unaffected when its member has no leader for longer than the request timeout. A waiter that requires
    a leader gets an error, but keeps its place in the queue, unless it does not retry."""
    world = World(new_cluster())
    leader = world.cluster.leader()
    others = [m for m in world.members if m is not leader]
    lock = world.calls(leader).unary("v3lockpb.Lock/Lock")

    def join(lease, count, name=b"long", **more):
        call = lock.future(lock_pb2.LockRequest(name=name, lease=lease).SerializeToString(), **more)
        world.wait_for_keys(name, count)
        return call

    def key_of(call):
        return lock_pb2.LockResponse.FromString(call.result(timeout=PATIENCE_S)).key

    def unlock(key):
        world.kv("KV/DeleteRange", rpc.DeleteRangeRequest(key=key), rpc.DeleteRangeResponse)

    for lease in (1, 2, 5, 6):
        world.grant(lease)
    held = key_of(join(1, 1))
    waits = join(2, 2)
    wants_leader = join(5, 3, metadata=(("hasleader", "true"),))
    last = join(6, 4)
    key_of(join(1, 1, b"other"))
    gives_up = join(2, 2, b"other", metadata=(("hasleader", "true"),))
    for member in others:
        member.pause()
    with pytest.raises(grpc.RpcError) as read:
        world.calls(leader).unary("etcdserverpb.KV/Range")(rpc.RangeRequest(key=b"a").SerializeToString())
    assert read.value.code() == grpc.StatusCode.UNAVAILABLE
    told = wants_leader.exception(timeout=PATIENCE_S)
    assert (told.code(), told.details()) == (grpc.StatusCode.UNAVAILABLE, "etcdserver: no leader")
    for member in others:
        member.process.send_signal(signal.SIGCONT)
    world.cluster.leader()
    assert not waits.done(), waits.exception()
    unlock(held)
    assert key_of(waits) == b"long/2"
    unlock(b"long/2")
    assert key_of(join(5, 2)) == b"long/5"
    assert gives_up.exception().details() == "etcdserver: no leader"
    world.wait_for_keys(b"other", 1)
    assert not last.done()


class FixedWindowCalls(support.Calls):
    """gRPC otherwise enlarges its receive window according to the speed that it measures."""

    OPTIONS = support.Calls.OPTIONS + [("grpc.http2.bdp_probe", 0)]


def test_slow_observer_skips_values_and_sees_the_last(member, client):
    values = 40
    calls = FixedWindowCalls(member.target)
    resources.defer(calls.close)
    campaign = election_pb2.CampaignRequest(name=b"slow", lease=client.grant(TTL_S), value=b"0")
    leader = client.call("Election/Campaign", campaign).leader
    stream = calls.server_stream(ELECTION + "Observe")(election_pb2.LeaderRequest(name=b"slow").SerializeToString())
    seen = []

    def read():
        seen.append(int(election_pb2.LeaderResponse.FromString(next(stream)).kv.value.split()[0]))

    read()
    for i in range(1, values + 1):
        client.call("Election/Proclaim", election_pb2.ProclaimRequest(leader=leader, value=b"%d " % i + b"x" * 10 ** 6))
    while seen[-1] != values:
        read()
    assert seen == sorted(set(seen)) and len(seen) <= values / 2
