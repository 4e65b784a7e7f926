"""Habits of etcd's gRPC server that Erlang's eetcd depends on. Each is checked against etcd too."""

import re
import struct
import subprocess

import pytest

from harness import support
from harness.client import rpc
from harness.support import PATIENCE_S

LEASE = 7


def call(server, method, requests):
    """Returns the lengths of the DATA frames, and the grpc-* fields. Uses nghttp, because libraries hide frames."""
    messages = [request.SerializeToString() for request in requests]
    body = b"".join(struct.pack(">BI", 0, len(message)) + message for message in messages)
    command = ["nghttp", "-nv", "-d-", "-Hcontent-type: application/grpc", "-Hte: trailers",
               server.url + "/etcdserverpb." + method]
    output = subprocess.run(command, input=body, stdout=subprocess.PIPE, timeout=PATIENCE_S, check=True).stdout.decode()
    return (re.findall(r"recv DATA frame <length=(\d+)", output),
            re.findall(r"recv \(stream_id=\d+\) (grpc-\S+): (.*)", output))


@pytest.mark.parametrize("is_etcd", [False, True], ids=["quoral", "etcd"])
def test_each_message_has_its_own_frame_and_each_status_a_message(new_member, is_etcd):
    support.need_programs("nghttp")
    if is_etcd:
        support.need_current_reference()
    server = new_member(binary=support.reference()[1] if is_etcd else None)
    success = [("grpc-status", "0"), ("grpc-message", "")]
    frames, status = call(server, "Lease/LeaseGrant", [rpc.LeaseGrantRequest(ID=LEASE, TTL=600)])
    assert (len(frames), status) == (1, success)
    for count in (0, 50):  # without a message, the response is trailers-only
        frames, status = call(server, "Lease/LeaseKeepAlive", [rpc.LeaseKeepAliveRequest(ID=LEASE)] * count)
        assert (len(frames), status) == (count, success)
        assert len(set(frames)) <= 1
