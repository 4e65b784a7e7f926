"""A single member and its ZeroMQ clients, for the tests of the request protocol."""

import re

from harness import native_client, support
from harness.client import rpc

KV = "etcdserverpb.KV/"


class Native:
    """Wraps a member that has ZeroMQ ports."""

    def __init__(self, server):
        self.server, self.endpoint, self.metric = server, server.native, server.metric

    def client(self, **more):
        client = native_client.Client(self.endpoint, **more)
        client.hello()
        return client

    def until_metric(self, name, value):
        support.wait_until("%s is %d" % (name, value), lambda: self.metric(name) == value)


def memory(server):
    """The server's anonymous resident memory, in bytes."""
    with open("/proc/%d/status" % server.process.pid, encoding="utf-8") as status:
        return int(re.search(r"RssAnon:\s+(\d+)", status.read())[1]) * 1024


def put(client, key, value, **more):
    return client.call(KV + "Put", rpc.PutRequest(key=key, value=value, **more), rpc.PutResponse)


def get(client, key, **more):
    return client.call(KV + "Range", rpc.RangeRequest(key=key, **more), rpc.RangeResponse)


def survives_with_heartbeats(attempt):
    """Whether attempt(interval_ms) keeps its connection. A busy machine can miss a short interval, so longer ones
    follow. A server that handles heartbeats incorrectly fails with all of them."""
    for interval_ms in (200, 1000, 4000, 15000):
        try:
            if attempt(interval_ms):
                return True
        except native_client.Lost:
            pass
    return False
