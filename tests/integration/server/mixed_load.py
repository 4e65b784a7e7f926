"""Watches, leases, locks, logins and compactions, all at once on each of a member's connections.

Most steps begin on one connection and end on the next, so that they use the state that gateways share.
"""

import concurrent.futures
import contextlib
import copy
import queue
import threading

from harness import support
from harness.client import prefix_end, rpc
from harness.contents import add_users, call_auth, log_in, refusal

from etcd import kv_pb2, lock_pb2  # harness.client has generated them

HOUR_S = 3600
VALUE = b"large enough to be compressed " * 200


@contextlib.contextmanager
def stream(client, method, request, response):
    """Sends one request, and provides the responses."""
    requests = queue.SimpleQueue()
    requests.put(request.SerializeToString())
    call = client.calls.stream("etcdserverpb." + method)(iter(requests.get, None), metadata=[("token", client.token)])
    try:
        yield map(response.FromString, call)
    finally:
        requests.put(None)
        call.cancel()


def watch(client, revision):
    create = rpc.WatchCreateRequest(key=b"key/", range_end=prefix_end("key/"), start_revision=revision)
    return stream(client, "Watch/Watch", rpc.WatchRequest(create_request=create), rpc.WatchResponse)


def revoke(client, lease):
    client.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease))


class MixedLoad:
    def __init__(self, clients, rounds):
        self.clients, self.rounds = clients, rounds
        self.events = {client: [] for client in clients}
        self.activities = [self.count_under_a_lock, self.use_a_lease, self.use_a_token, self.defragment]
        # Rounds begin together. Otherwise the fast activities would finish before the slow ones had done much.
        self.next_round = threading.Barrier(len(self.activities) * len(clients) + 1)
        self.compacted = 0

    def count_under_a_lock(self, client, other, number):
        """Two holders at once would lose an increment."""
        lease = client.grant(HOUR_S)
        key = client.call("Lock/Lock", lock_pb2.LockRequest(name=b"key/lock", lease=lease)).key
        other.put("key/counter", str(int(client.get("key/counter")) + 1))
        if number % 2:
            other.call("Lock/Unlock", lock_pb2.UnlockRequest(key=key))
        revoke(other, lease)

    def use_a_lease(self, client, other, number):
        if number < self.rounds / 2:
            client.grant(1)  # expires during a later round
        lease = client.grant(HOUR_S)
        key = "key/leased/%d" % lease
        client.put(key, VALUE, lease=lease)
        request = rpc.LeaseKeepAliveRequest(ID=lease)
        with stream(other, "Lease/LeaseKeepAlive", request, rpc.LeaseKeepAliveResponse) as responses:
            assert next(responses).TTL == HOUR_S
        assert other.get(key) == VALUE
        revoke(other, lease)
        assert client.get(key, serializable=True) is None

    def use_a_token(self, client, other, _number):
        client, other = copy.copy(client), copy.copy(other)  # the same connections, with tokens of their own
        log_in(client, "alice")
        other.token = client.token
        other.put("key/alice", VALUE)
        assert refusal(other.put, "forbidden")[0] == "PERMISSION_DENIED"

    def compact(self, client, other, number):
        """Compacts only what every watcher has received, because a compaction cancels watchers that are behind it."""
        support.wait_until("the watchers advance", lambda: self.watched() > self.compacted, interval=0.002)
        self.compacted = self.watched()
        client.compact(self.compacted, physical=number % 2 == 0)
        with watch(other, self.compacted - 1) as responses:
            assert next(responses).created and next(responses).compact_revision == self.compacted
        assert other.get("key/counter", revision=self.compacted)
        other.put("key/compacted")  # gives the next round something to compact

    def defragment(self, client, _other, number):
        if number % 10 == 5:
            client.call("Maintenance/Defragment", rpc.DefragmentRequest())

    def watched(self):
        return min(events[-1].kv.mod_revision if events else 0 for events in self.events.values())

    def record_events(self, client, revision):
        with watch(client, revision) as responses:
            for response in responses:
                assert not response.canceled
                self.events[client] += response.events
                if any(event.kv.key == b"key/end" for event in response.events):
                    return

    def repeat(self, activity, first):
        for number in range(self.rounds):
            self.next_round.wait(support.PATIENCE_S)
            activity(*(self.clients[(first + number + i) % len(self.clients)] for i in (0, 1)), number)
        if self.next_round.wait(support.PATIENCE_S) == 0:
            self.clients[0].put("key/end")

    def run(self):
        admin = self.clients[0]
        add_users(admin)  # alice may use only key/
        call_auth(admin, "AuthEnable")
        for client in self.clients:
            log_in(client, "root")
        first = admin.put("key/counter", "0")
        jobs = [(self.record_events, client, first) for client in self.clients] + [(self.repeat, self.compact, 0)]
        jobs += [(self.repeat, activity, i) for activity in self.activities for i in range(len(self.clients))]
        with concurrent.futures.ThreadPoolExecutor(len(jobs)) as threads:
            try:
                for job in concurrent.futures.as_completed([threads.submit(*job) for job in jobs]):
                    job.result()
            except BaseException:  # the other threads would wait forever
                self.next_round.abort()
                for client in self.clients:
                    client.calls.close()
                raise
        self.check(admin, first)
        call_auth(admin, "AuthDisable")
        for client in self.clients:
            client.token = None

    def check(self, admin, first):
        stored, events = admin.range("key/", prefix=True), self.events[admin]
        assert all(others == events for others in self.events.values())
        assert [event.kv.mod_revision for event in events] == list(range(first, stored.header.revision + 1))
        counted = [int(event.kv.value) for event in events if event.kv.key == b"key/counter"]
        assert counted == list(range(self.rounds * len(self.clients) + 1))
        latest = {event.kv.key: event for event in events}
        assert [latest[key].kv for key in sorted(latest) if latest[key].type == kv_pb2.Event.PUT] == list(stored.kvs)
        support.wait_until("the short leases expire",
                           lambda: not admin.call("Lease/LeaseLeases", rpc.LeaseLeasesRequest()).leases)
