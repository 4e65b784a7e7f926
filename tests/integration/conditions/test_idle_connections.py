"""TLS connections take memory after they have been admitted. Thousands of them must not kill a small member."""

import contextlib
import resource
import socket
import ssl
import time

import pytest

from conditions import careless, tight_memory
from harness import resources, support
from harness.cluster import CALM

pytestmark = pytest.mark.hunt
LIMIT_BYTES = 128 << 20
RECORD_BYTES = 16384
BATCH = 32


class Connection:
    """Encrypts in memory, so that it can send a part of a TLS record, as a slow link does."""

    def __init__(self, member, context):
        host, port = member.target.split(":")
        self.socket = socket.create_connection((host, int(port)), timeout=support.PATIENCE_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        resources.defer(self.socket.close)
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.incoming, self.outgoing, server_hostname=host)
        self.complete(self.tls.do_handshake)

    def complete(self, operation):
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                result = operation()
                self.socket.sendall(self.outgoing.read())
                return result
            self.socket.sendall(self.outgoing.read())
            received = self.socket.recv(RECORD_BYTES)
            self.incoming.write(received) if received else self.incoming.write_eof()

    def request_version(self):
        self.tls.write(b"GET /version HTTP/1.1\r\nHost: member\r\n\r\n")
        self.socket.sendall(self.outgoing.read())

    def read_version(self):
        assert self.complete(self.tls.read).startswith(b"HTTP/1.1 200")
        self.used_at = time.monotonic()

    def get_version(self):
        self.request_version()
        self.read_version()

    def begin_upload(self, sent_bytes):
        self.tls.write(b"POST /v3/kv/put HTTP/1.1\r\nHost: member\r\nContent-Length: 99999\r\n\r\n".ljust(RECORD_BYTES))
        self.socket.sendall(self.outgoing.read()[:sent_bytes])


def keep_open(connections):
    """The member closes a connection after 120 s without a request, and a busy machine may take longer to open all."""
    if connections[0].used_at > time.monotonic() - 45:
        return
    # With one request at a time, a round can take so long that the next one is already due.
    for first in range(0, len(connections), BATCH):
        for connection in connections[first:first + BATCH]:
            connection.request_version()
        for connection in connections[first:first + BATCH]:
            connection.read_version()


@pytest.fixture
def crowded(build, new_cluster):
    """Returns a member whose idle connections take more than half of its memory, a TLS context, and the connections."""
    if build.sanitizers:
        pytest.skip("a sanitizer needs more memory than the limit allows")
    files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files[1], files[1]))
    resources.defer(resource.setrlimit, resource.RLIMIT_NOFILE, files)
    cluster = new_cluster("--gateways=4", secret=True, size=1, timing=CALM, make=tight_memory.GroupedServer)
    member, root = cluster.members[0], cluster.credentials("root")
    context, connections = careless.tls_context(root), []
    while member.anonymous_bytes() < LIMIT_BYTES * 5 // 8:
        assert len(connections) < 9000, "the connections take too little memory for this test"
        connections.append(Connection(member, context))
        connections[-1].get_version()
        keep_open(connections)
    print(len(connections), "connections")
    member.resize(LIMIT_BYTES)
    yield member, context, connections
    assert member.alive(), "the member was killed"


def test_idle_connections_stay_open_and_can_be_used(crowded):
    for connection in crowded[2]:
        connection.get_version()


@pytest.mark.parametrize("sent_bytes", [5, RECORD_BYTES], ids=["header", "most"])
def test_idle_connections_that_begin_uploads_do_not_kill_a_member(crowded, sent_bytes):
    member, context, connections = crowded
    for connection in connections:
        connection.begin_upload(sent_bytes)
    support.wait_until("some are closed", lambda: member.log_entries("low on memory") or not member.alive())


def test_connections_that_send_nothing_do_not_kill_a_member(crowded):
    """The member closes them after 5 s anyway, so they fill its memory only if this machine opens them quickly."""
    member, context, connections = crowded
    for _ in range(len(connections)):
        keep_open(connections)
        with contextlib.suppress(OSError):
            Connection(member, context)
    for connection in connections:
        connection.get_version()
