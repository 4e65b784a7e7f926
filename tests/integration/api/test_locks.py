"""One lock, three members, many clients that wait for it at once, while holders die and members change.

    locks.py --server build/release/quorald [--clients 200]

Every client has a lease and asks one member for the lock; when that member goes, it asks another one with the same
lease. One that gets the lock writes its fencing token into the store that the lock protects, which refuses tokens that
are not the newest. Then it unlocks, or it dies: its lease ends, and it writes once more, late. Never may two hold the
lock, tokens must grow, and the store must refuse each late write.
"""

import os
import queue
import random
import shutil
import signal
import sys
import time

import grpc

from harness import support
from harness.cluster import Cluster

rpc, _ = support.load_messages()
from etcd import election_pb2, lock_pb2  # noqa: E402  pylint: disable=import-error,wrong-import-position

TTL_S = 600
PATIENCE_S = 60
NAME = b"the/lock"
PROTECTED = b"protected"
ELECTION = "v3electionpb.Election/"


class Client:
    """One that wants the lock once."""

    def __init__(self, world, number):
        self.world, self.number = world, number
        self.lease = 1000 + number
        self.member = world.members[number % len(world.members)]
        self.call = None
        self.token = 0

    def ask(self):
        calls = self.world.calls(self.member)
        request = lock_pb2.LockRequest(name=NAME, lease=self.lease).SerializeToString()
        self.call = calls.unary("v3lockpb.Lock/Lock").future(request)
        self.call.add_done_callback(lambda call: self.world.done.put((self, call)))

    def ask_another(self):
        """Of the members that run."""
        alive = [m for m in self.world.members if m.alive() and m is not self.member]
        self.member = random.choice(alive)
        self.ask()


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
        return self.channels[key]

    def kv(self, method, request, response):
        """At any member that answers; what is sent here may be done twice."""
        end = time.monotonic() + PATIENCE_S
        while True:
            for member in self.members:
                if not member.alive():
                    continue
                try:
                    data = self.calls(member).unary("etcdserverpb." + method)(request.SerializeToString(), timeout=5)
                    return response.FromString(data)
                except grpc.RpcError as e:
                    if time.monotonic() > end:
                        support.fail("%s: %s" % (method, e.details()))
            time.sleep(0.05)

    def write_protected(self, token):
        """The store that the lock protects takes nothing from those with an older token than it has seen."""
        newest = rpc.Compare(result=rpc.Compare.LESS, target=rpc.Compare.VALUE, key=PROTECTED,
                             value=b"%020d" % (token + 1))
        write = rpc.RequestOp(request_put=rpc.PutRequest(key=PROTECTED, value=b"%020d" % token))
        return self.kv("KV/Txn", rpc.TxnRequest(compare=[newest], success=[write]), rpc.TxnResponse).succeeded

    def held(self, client, key):
        """This client has been told that it holds the lock: is it the only one, and is it later than all before?"""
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
        """By hand, or by the end of the lease: the client is dead and does not know."""
        if random.random() < 0.5:
            self.kv("KV/DeleteRange", rpc.DeleteRangeRequest(key=key), rpc.DeleteRangeResponse)
            self.counts["unlocked"] += 1
            return None
        try:
            self.kv("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=client.lease), rpc.LeaseRevokeResponse)
        except grpc.RpcError:
            pass
        self.counts["died"] += 1
        return client


def shake(world, number):
    """The leader goes, in turn by an order, by a signal, and by kill -9."""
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


def take_turns(world, clients, shake_every):
    """Serves the clients that get the lock, one after the other."""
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
            if call.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.UNKNOWN):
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
        if held % shake_every == 0:
            shake(world, held // shake_every)
        if held % 10 == 0:
            tired = random.choice([c for c in waiting if c is not client] or [None])
            if tired is not None and tired.call.cancel():
                world.counts["gave up"] += 1
        waiting.discard(client)
        if not world.done.empty():
            check_nobody_else(world, client)
        late = world.release(client, key)
    return held


def check_nobody_else(world, client):
    """What has ended meanwhile must not be another holder."""
    seen = []
    while not world.done.empty():
        other, call = world.done.get()
        if call is other.call and not call.cancelled() and call.exception() is None:
            support.fail("clients %d and %d hold the lock" % (client.number, other.number))
        seen.append((other, call))
    for item in seen:
        world.done.put(item)


def outlive(world):
    """One that waits does not notice that its member has had no leader for longer than any request may take. One
    that has asked for a leader is told, and keeps its place."""
    leader = world.cluster.leader()
    others = [m for m in world.members if m is not leader]
    calls = world.calls(leader).unary("v3lockpb.Lock/Lock")
    for lease in (1, 2, 5, 6):
        world.kv("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=TTL_S, ID=lease), rpc.LeaseGrantResponse)
    held = lock_pb2.LockResponse.FromString(calls(lock_pb2.LockRequest(name=b"long", lease=1).SerializeToString()))
    waits = calls.future(lock_pb2.LockRequest(name=b"long", lease=2).SerializeToString())
    line = rpc.RangeRequest(key=b"long/", range_end=b"long0", count_only=True)

    def join(lease, count, **more):
        call = calls.future(lock_pb2.LockRequest(name=b"long", lease=lease).SerializeToString(), **more)
        Cluster.wait("%d are in the line" % count, lambda: world.kv("KV/Range", line, rpc.RangeResponse).count == count)
        return call

    Cluster.wait("two are in the line", lambda: world.kv("KV/Range", line, rpc.RangeResponse).count == 2)
    wants_leader = join(5, 3, metadata=(("hasleader", "true"),))
    last = join(6, 4)
    for member in others:
        member.pause()
    try:
        world.calls(leader).unary("etcdserverpb.KV/Range")(line.SerializeToString())
        support.fail("the member reads without the others")
    except grpc.RpcError as e:
        if e.code() != grpc.StatusCode.UNAVAILABLE:
            support.fail("a read without the others: %s" % e)
    for member in others:
        member.process.send_signal(signal.SIGCONT)
    world.cluster.leader()
    if waits.done():
        support.fail("the call that waits has ended: %s" % waits.exception())
    world.kv("KV/DeleteRange", rpc.DeleteRangeRequest(key=held.key), rpc.DeleteRangeResponse)
    if lock_pb2.LockResponse.FromString(waits.result(timeout=PATIENCE_S)).key != b"long/2":
        support.fail("the wrong one holds the lock")
    told = wants_leader.exception(timeout=PATIENCE_S)
    if (told.code(), told.details()) != (grpc.StatusCode.UNAVAILABLE, "etcdserver: no leader"):
        support.fail("one that wants a leader is told %s" % told)
    world.kv("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"long/2"), rpc.DeleteRangeResponse)
    again = calls(lock_pb2.LockRequest(name=b"long", lease=5).SerializeToString(), timeout=PATIENCE_S)
    if lock_pb2.LockResponse.FromString(again).key != b"long/5" or last.done():
        support.fail("one that was sent away has lost its place")
    last.cancel()


def observe_slowly(world):
    """An observer that does not read is left out of what it would not take, and then sees the present value."""
    values = 40
    calls = world.calls(world.cluster.leader())
    world.kv("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=TTL_S, ID=3), rpc.LeaseGrantResponse)
    leader = election_pb2.CampaignResponse.FromString(calls.unary(ELECTION + "Campaign")(
        election_pb2.CampaignRequest(name=b"slow", lease=3, value=b"0").SerializeToString())).leader
    stream = calls.server_stream(ELECTION + "Observe")(
        election_pb2.LeaderRequest(name=b"slow").SerializeToString(), timeout=PATIENCE_S)
    seen = []

    def read():
        seen.append(int(election_pb2.LeaderResponse.FromString(next(stream)).kv.value.split()[0]))

    read()
    for i in range(1, values + 1):
        calls.unary(ELECTION + "Proclaim")(election_pb2.ProclaimRequest(
            leader=leader, value=b"%d " % i + b"x" * 10 ** 6).SerializeToString())
    while seen[-1] != values:
        read()
    if seen != sorted(set(seen)) or len(seen) > values / 2:
        support.fail("a slow observer sees %s" % seen)
    stream.cancel()


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--clients", type=int, default=200)
    parser.add_argument("--shakes", type=int, default=6, help="how often the leader changes")
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(10 ** 6))
    options = support.parse(parser)
    random.seed(options.seed)
    print("seed %d" % options.seed, flush=True)
    directory = support.scratch("locks", in_memory=True)
    cluster = Cluster(options.server, os.path.join(directory))
    try:
        cluster.start()
        world = World(cluster)
        world.kv("KV/Put", rpc.PutRequest(key=PROTECTED, value=b"%020d" % 0), rpc.PutResponse)
        clients = [Client(world, i) for i in range(options.clients)]
        for client in clients:
            world.kv("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=TTL_S, ID=client.lease), rpc.LeaseGrantResponse)
        begin = time.monotonic()
        for client in clients:
            client.ask()
        held = take_turns(world, clients, max(1, options.clients // (options.shakes + 1)))
        seconds = time.monotonic() - begin
        # The last one that gave up may have been the last in the line: nobody has waited for its key to go.
        line = rpc.RangeRequest(key=NAME + b"/", range_end=NAME + b"0")
        Cluster.wait("no key is left behind", lambda: not world.kv("KV/Range", line, rpc.RangeResponse).count)
        outlive(world)
        observe_slowly(world)
        support.count("locks: %d of %d clients held the lock one after the other in %.0f s; %s" % (
            held, options.clients, seconds,
            ", ".join("%s %d" % item for item in world.counts.items())))
    finally:
        cluster.stop()
        shutil.rmtree(directory)


if __name__ == "__main__":
    sys.exit(main())
