"""quoralctl cannot tell how much of a lease's TTL had passed when the grant's response arrived."""

import subprocess
from concurrent import futures

import grpc

from harness import support
from harness.client import rpc


class LateGrant(grpc.GenericRpcHandler):
    """A server whose lease has expired by the time the client hears of it."""

    def __init__(self):
        self.methods = []

    def service(self, details):
        self.methods.append(details.method.rpartition("/")[2])
        response = {"LeaseGrant": rpc.LeaseGrantResponse(ID=1, TTL=3600),
                    "LeaseKeepAlive": rpc.LeaseKeepAliveResponse(ID=1, TTL=0),
                    "LeaseRevoke": rpc.LeaseRevokeResponse()}.get(self.methods[-1])
        return response and grpc.stream_unary_rpc_method_handler(lambda *_: response.SerializeToString())


def test_a_lock_is_requested_only_after_its_lease_was_renewed(build):
    handler = LateGrant()
    server = grpc.server(futures.ThreadPoolExecutor(2), [handler])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    try:
        result = subprocess.run([build.ctl, "--endpoints=127.0.0.1:%d" % port, "lock", "name", "true"],
                                capture_output=True, text=True, timeout=support.PATIENCE_S)
    finally:
        server.stop(None).wait()
    assert "Lock" not in handler.methods
    assert "session is expired" in result.stderr
