"""A member logs why it refuses a client that speaks ZMTP 2.0, as JeroMQ 0.3 does."""

import contextlib
import socket

import pytest

from harness.support import PATIENCE_S

SIGNATURE = b"\xff" + bytes(7) + b"\x01\x7f"
REASON = "refused a connection that speaks ZMTP 2.0"


def refuse(url, *parts):
    """Sends each part after some of the member's greeting has arrived, and reads until the connection ends."""
    with socket.create_connection(("127.0.0.1", int(url.rpartition(":")[2])), PATIENCE_S) as link:
        with contextlib.suppress(ConnectionError):
            for part in parts:
                link.sendall(part)
                link.recv(11)
            while link.recv(100):
                pass


@pytest.mark.asan
@pytest.mark.parametrize("secret, port", [(True, "native"), (True, "publish"), (False, "publish")])
def test_a_refusal_is_logged_once(new_cluster, secret, port):
    """The request port of an open member accepts ZMTP 2.0 (test_native_strangers.py)."""
    member, = new_cluster(size=1, zeromq=True, secret=secret).members
    url = getattr(member, port)
    refuse(url, SIGNATURE, b"\x01\x02\0\0")
    member.wait_for_log(REASON)
    for _ in range(5):
        refuse(url, SIGNATURE + b"\x01\x02\0\0")
    refuse(url, (SIGNATURE + b"\x03\x01PLAIN").ljust(64, b"\0"))
    member.wait_for_log("refused a connection with")  # about the mechanism, and logged after all the others
    assert len(member.log_entries(REASON)) == 1
