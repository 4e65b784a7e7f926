"""Clients that make any etcd call over gRPC, JSON or ZeroMQ, and a cluster with a follower that can be held behind."""

import contextlib
import json
import time
from collections.abc import Iterator
from typing import Any

import grpc
from google.protobuf import json_format

from api import json_paths
from api.diff_canon import rpc
from harness import native_client, protocols, relay, resources, support

WAIT_S = 0.25  # LIMIT_RECHECK_US: after this time, a member may answer from its own copy
HOLD_S = 0.02
NOT_IN_JSON = {"rangestream": ("etcdserverpb.KV/RangeStream", rpc.RangeRequest, rpc.RangeStreamResponse)}
METHODS = json_paths.PATHS | NOT_IN_JSON
ENDLESS = ("watch", "lease/keepalive", "election/observe")


class Refused(Exception):
    """A call has failed with this text."""


class Caller:
    """One connection, which retries nothing. A method is named by its JSON path."""

    token = ""

    def responses(self, path: str, request: Any) -> Iterator[Any]:
        raise NotImplementedError

    def all(self, path: str, **fields: Any) -> list[Any]:
        """Of an endless stream, it returns only the first response."""
        with contextlib.closing(self.responses(path, METHODS[path][1](**fields))) as responses:
            return [next(responses)] if path in ENDLESS else list(responses)

    def __call__(self, path: str, **fields: Any) -> Any:
        return self.all(path, **fields)[0]


class GrpcCaller(Caller):
    def __init__(self, member: support.Server, tls: str | None = None, _curve: Any = None) -> None:
        self.channel = protocols.GrpcClient(member, tls).channel
        resources.defer(self.channel.close)

    def responses(self, path: str, request: Any) -> Iterator[Any]:
        method, _, response = METHODS[path]
        call = self.channel.unary_stream("/" + method)(request.SerializeToString(), timeout=support.PATIENCE_S,
                                                       metadata=[("token", self.token)] if self.token else [])
        try:
            yield from map(response.FromString, call)
        except grpc.RpcError as error:
            raise Refused(error.details()) from None
        finally:
            call.cancel()


class JsonCaller(Caller):
    def __init__(self, member: support.Server, tls: str | None = None, _curve: Any = None) -> None:
        self.connection = protocols.JsonClient(member, tls).connection()
        resources.defer(self.connection.close)

    def responses(self, path: str, request: Any) -> Iterator[Any]:
        self.connection.request("POST", "/v3/" + path, protocols.to_json(request),
                                {"Authorization": self.token} if self.token else {})
        response = self.connection.getresponse()
        try:
            for body in map(json.loads, response if path in ENDLESS else response.read().splitlines()):
                if response.status != 200 or "error" in body:
                    raise Refused(body.get("message") or body["error"]["message"])
                yield json_format.ParseDict(body.get("result", body), METHODS[path][2]())
        finally:
            if path in ENDLESS:
                self.connection.close()


class ZeromqCaller(Caller):
    """It ignores `token`, because a login belongs to its session."""

    def __init__(self, member: support.Server, _tls: str | None = None, curve: Any = None) -> None:
        self.session = native_client.Client(member.native, curve=curve)
        self.session.hello()

    def responses(self, path: str, request: Any) -> Iterator[Any]:
        method, _, response = METHODS[path]
        call = self.session.begin(method, request.SerializeToString())
        try:
            while (message := self.session.next_message(call)).command != native_client.DONE:
                yield response.FromString(message.body)
            if message.argument:
                raise Refused(message.body.decode())
            yield response.FromString(message.body or b"")
        finally:
            if path in ENDLESS:
                self.session.send(native_client.CANCEL, call)


CALLERS = {"grpc": GrpcCaller, "json": JsonCaller, "zeromq": ZeromqCaller}


class Lagging:
    """Starts a cluster of RelayedServers. `root` is for a Caller of the leader."""

    root: Caller

    def __init__(self, cluster: Any) -> None:
        relays = {member: relay.Process([member]) for member in cluster.members}
        self.cluster, self.leader = cluster, cluster.start().leader()
        self.follower = next(member for member in cluster.members if member is not self.leader)
        self.relay = relays[self.follower]
        self.began = 0.0

    @contextlib.contextmanager
    def holding(self, caller: Caller) -> Iterator[None]:
        """The follower has applied all earlier changes, and receives those of the block late."""
        # A gateway reads its clock once per turn. After a call of its own, that time is later than `began`.
        self.began = time.monotonic()
        caller("auth/status")  # linearizable, and open to everyone
        self.relay.delay(HOLD_S)
        yield
        self.relay.delay(0)

    def may_have_given_up(self) -> bool:
        return time.monotonic() - self.began >= WAIT_S
