"""The random script of test_differential.py on three members. As with clientv3, each call goes to the next member.

The reference stays a single etcd, whose answers do not depend on timing. Where a member may answer from a stale copy,
it gets a linearizable read first. All other calls follow the previous write at once.
"""

import collections
import itertools
import time
from collections.abc import Callable, Iterator
from typing import Any

from api.diff_canon import Canon, rpc
from api.diff_pair import Answer, Diverged, Pair
from api.next_member import WAIT_S
from api.test_differential import run_script
from harness import stores, support
from harness.cluster import CALM, Cluster


def catch_up(calls: support.Calls) -> None:
    calls.unary("etcdserverpb.KV/Range")(rpc.RangeRequest(key=b"a").SerializeToString(), timeout=support.PATIENCE_S)


def may_be_stale(request: Any) -> bool:
    """Damaged requests are bytes, and may decode as serializable reads."""
    if isinstance(request, rpc.TxnRequest):
        return all(op.request_range.serializable for op in (*request.success, *request.failure))
    if isinstance(request, rpc.RangeRequest):
        return request.serializable
    return isinstance(request, (bytes, rpc.LeaseTimeToLiveRequest))


class RoundRobin:
    """Has the methods of support.Calls."""

    def __init__(self, cluster: Cluster) -> None:
        self.members = [member.calls() for member in cluster.members]
        self.turns = itertools.cycle(self.members)
        self.next = next(self.turns)

    def take(self) -> support.Calls:
        calls, self.next = self.next, next(self.turns)
        return calls

    def unary(self, method: str) -> Callable:
        return self.take().unary(method)

    def server_stream(self, method: str) -> Callable:
        return self.take().server_stream(method)

    def stream(self, method: str) -> Callable:
        """A new watch starts at its member's revision, and a keepalive reports that revision."""
        calls = self.take()

        def caught_up(requests: Iterator[bytes]) -> Iterator[bytes]:
            for request in requests:
                catch_up(calls)
                yield request

        return lambda requests: calls.stream(method)(caught_up(requests))

    def close(self) -> None:
        for calls in self.members:
            calls.close()


class ClusterCanon(Canon):
    """Treats the ids of all members as the same."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__()
        self.member_ids = [cluster.id_of(member) for member in cluster.members]

    def header(self, message: Any) -> None:
        if message.header.member_id in self.member_ids:
            message.header.member_id = self.member_ids[0]
        super().header(message)


class ClusterPair(Pair):
    def __init__(self, reference: support.Server, cluster: Cluster) -> None:
        super().__init__(reference, cluster.members[0])
        self.targets = (reference.target, *(member.target for member in cluster.members))
        self.b, self.canon_b = RoundRobin(cluster), ClusterCanon(cluster)
        self.revision = 1
        # A gateway reads its clock once per turn, so a wait can be dated before its call was sent. It cannot be dated
        # before an earlier call that the member had answered. The script has at most 16 calls in flight.
        self.sent_at: collections.deque[float] = collections.deque(maxlen=16 + len(cluster.members))

    def is_best_effort(self, request: Any) -> bool:
        """Whether the member catches up by itself, for at most WAIT_S."""
        if isinstance(request, rpc.RangeRequest):
            return request.serializable and request.revision >= self.revision
        return isinstance(request, rpc.LeaseLeasesRequest) or (
            isinstance(request, rpc.LeaseTimeToLiveRequest) and request.keys)

    def send(self, method: str, request: Any) -> tuple:
        if isinstance(request, (rpc.StatusRequest, rpc.MemberListRequest)):
            # These describe the cluster, which differs. The script rarely makes the read that clientv3's STM does.
            method = "etcdserverpb.KV/Range"
            request = rpc.RangeRequest(key=b"\0", range_end=b"\0", revision=self.revision, serializable=True)
        if isinstance(request, rpc.LeaseGrantRequest):
            request.TTL = max(request.TTL, 3600)  # the minimum TTL depends on the election timeout, which differs
        if may_be_stale(request) and not self.is_best_effort(request):
            catch_up(self.b.next)
        self.sent_at.append(time.monotonic())
        return super().send(method, request)

    def compare(self, method: str, request: Any, a: Answer, b: Answer) -> Any:
        """Leases are listed by expiry, but only the leader knows of renewals."""
        if isinstance(request, rpc.LeaseLeasesRequest):
            for answer, canon in ((a, self.canon_a), (b, self.canon_b)):
                response = rpc.LeaseLeasesResponse.FromString(answer.data)
                response.leases.sort(key=lambda lease: canon.lease_names.get(lease.ID, lease.ID))
                answer.data = response.SerializeToString()
        return super().compare(method, request, a, b)

    def receive(self, sent: tuple) -> tuple:
        try:
            answer, message = super().receive(sent)
        except Diverged:
            if self.is_best_effort(sent[1]) and time.monotonic() - self.sent_at[0] >= WAIT_S:
                return None, None  # the script does not use the answers to reads
            raise
        if message is not None:
            self.revision = max(self.revision, message.header.revision)
        return answer, message


def test_random_script_on_three_members(new_member: Callable, new_cluster: Callable, seed: int,
                                        scale: Callable) -> None:
    reference = new_member(binary=support.reference()[1])
    stores.wait_for_storage_version(reference)
    pair = ClusterPair(reference, new_cluster(timing=CALM))
    events = run_script(pair, seed, scale(1500, hunt=25000), not support.has_current_reference())
    assert events > 0
    support.count("%d operations, %d watch events" % (pair.ops, events))
