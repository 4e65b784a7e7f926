"""Two servers and one client: each request goes to both, each pair of answers is compared."""

import time

import grpc
from google.protobuf import text_format

from harness import resources, stores, support
from api.diff_canon import METHODS, Canon, clean_text, rpc

SHORT_TTL = 1.5  # seconds: a lease with the smallest TTL there is, 2 s, still lives


class Diverged(AssertionError):
    """The two servers have answered differently."""


class Answer:
    """OK with bytes, or an error with code and text."""

    __slots__ = ("code", "text", "data")

    def __init__(self, code, text, data):
        self.code, self.text, self.data = code, text, data

    @property
    def ok(self):
        return self.code == "OK"


def error_answer(e):
    return Answer(e.code().name, clean_text(e.details()), b"")


def result_of(future):
    try:
        return Answer("OK", "", future.result())
    except grpc.RpcError as e:
        return error_answer(e)


def collect_stream(iterator):
    """A RangeStream's answer as one message. That only the last chunk carries header, more and count is checked
    here, since the sum does not show it."""
    total = rpc.RangeResponse()
    chunks = []
    try:
        for data in iterator:
            chunks.append(rpc.RangeStreamResponse.FromString(data).range_response)
    except grpc.RpcError as e:
        return error_answer(e)
    for i, chunk in enumerate(chunks):
        last = i == len(chunks) - 1
        if chunk.HasField("header") != last or (not last and (chunk.more or chunk.count or not chunk.kvs)):
            return Answer("BAD_STREAM", "chunk %d of %d: %s" % (i, len(chunks), chunk), b"")
        total.MergeFrom(chunk)
    return Answer("OK", "", total.SerializeToString())


def start_both(new_member, *flags):
    """Starts the reference etcd and the server under test with the same flags, and returns them in this order."""
    servers = [new_member(*flags, binary=binary, start=False).start(wait=False)
               for binary in (support.reference()[1], None)]
    for server in servers:
        server.wait_ready(support.PATIENCE_S)
        stores.wait_for_storage_version(server)
    return servers


class Pair:
    """A client of two servers. The first difference between their answers raises Diverged."""

    def __init__(self, server_a, server_b):
        self.targets = (server_a.target, server_b.target)
        self.a, self.b = (support.Calls(target) for target in self.targets)
        self.canon_a, self.canon_b = Canon(), Canon()
        self.ops = 0
        self.lease_ids = {}  # id that a chose -> id that b chose
        resources.defer(self.close)

    def close(self):
        self.a.close()
        self.b.close()

    # ---- reporting ----

    def differ(self, what, request, answer_a, answer_b):
        raise Diverged("operation %d: %s\nrequest: %s\nreference: %s\nserver:    %s" % (
            self.ops, what, show(request), answer_a, answer_b))

    def count(self):
        self.ops += 1

    # ---- calls ----

    def send(self, method, request):
        """Starts the call on both; request is a message or bytes."""
        data_a = request if isinstance(request, bytes) else request.SerializeToString()
        data_b = data_a if isinstance(request, bytes) or not self.lease_ids else self.for_b(request)
        if method.endswith("/RangeStream"):
            return (method, request, self.a.server_stream(method)(data_a), self.b.server_stream(method)(data_b))
        return (method, request, self.a.unary(method).future(data_a), self.b.unary(method).future(data_b))

    def receive(self, sent):
        """Waits for both answers and compares them; returns the reference's as (answer, message or None)."""
        method, request, call_a, call_b = sent
        take = collect_stream if method.endswith("/RangeStream") else result_of
        answer_a, answer_b = take(call_a), take(call_b)
        self.count()
        return answer_a, self.compare(method, request, answer_a, answer_b)

    def call(self, method, request):
        return self.receive(self.send(method, request))

    def call_within(self, end, method, request):
        """As call, but what only time may have made different is no difference: not compared after `end` (monotonic)."""
        _, _, call_a, call_b = self.send(method, request)
        answer_a, answer_b = result_of(call_a), result_of(call_b)
        self.count()
        if time.monotonic() < end:
            self.compare(method, request, answer_a, answer_b)

    def for_b(self, request):
        """The request with server-chosen lease ids as b knows them."""
        copy = type(request)()
        copy.CopyFrom(request)
        self.map_leases(copy)
        return copy.SerializeToString()

    def map_leases(self, m):
        if isinstance(m, rpc.PutRequest):
            m.lease = self.lease_ids.get(m.lease, m.lease)
        elif isinstance(m, (rpc.LeaseGrantRequest, rpc.LeaseRevokeRequest, rpc.LeaseTimeToLiveRequest,
                            rpc.LeaseKeepAliveRequest)):
            m.ID = self.lease_ids.get(m.ID, m.ID)
        elif isinstance(m, rpc.TxnRequest):
            for c in m.compare:
                if c.WhichOneof("target_union") == "lease":
                    c.lease = self.lease_ids.get(c.lease, c.lease)
            for op in list(m.success) + list(m.failure):
                which = op.WhichOneof("request")
                if which in ("request_put", "request_txn"):
                    self.map_leases(getattr(op, which))

    # ---- comparing ----

    def compare(self, method, request, a, b):
        kind, response, canonical = METHODS.get(method, (None, None, None))
        if (a.code, a.text) != (b.code, b.text):
            self.differ(method, request, show_answer(a, response), show_answer(b, response))
        if not a.ok or response is None:
            if a.data != b.data:
                self.differ(method, request, repr(a.data), repr(b.data))
            return None
        original = response.FromString(a.data)
        try:
            message_b = response.FromString(b.data)
        except Exception as e:  # pylint: disable=broad-except
            self.differ(method, request, show(original), "not a message: %s %r" % (e, b.data))
        message_a = response.FromString(a.data)
        if isinstance(request, bytes):
            try:
                request = kind.FromString(request)
            except Exception:  # pylint: disable=broad-except
                request = kind()  # Go took what Python's library does not
        canonical(self.canon_a, request, message_a)
        canonical(self.canon_b, request, message_b)
        if message_a != message_b or \
                message_a.SerializeToString(deterministic=True) != message_b.SerializeToString(deterministic=True):
            self.differ(method, request, show(message_a), show(message_b))
        return original


def show(message):
    if message is None:
        return "-"
    text = repr(message) if isinstance(message, (bytes, str, list)) else \
        text_format.MessageToString(message, as_one_line=True)
    return text if len(text) < 4000 else text[:4000] + " … (%d characters)" % len(text)


def show_answer(answer, response):
    if not answer.ok:
        return "%s %r" % (answer.code, answer.text)
    if response is None:
        return "OK %r" % answer.data
    return "OK " + show(response.FromString(answer.data))
