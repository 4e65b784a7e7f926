"""Members recover from connections that stall without being closed, in one direction only."""

import asyncio
import threading

import grpc
import pytest

from harness import resources, support
from harness.certificates import Authority
from harness.tls_server import LOCAL, peer_flags
from security.curve_keys import Keys

TIMING = ["--heartbeat-interval=50", "--election-timeout=500"]
ESTABLISHED = "established TCP streaming connection with remote peer"


class Connection:
    def __init__(self, reader, writer):
        self.reader, self.writer = reader, writer
        self.is_passing = asyncio.Event()
        self.is_swallowed = False
        self.is_overtaken = False  # a later connection was accepted while the member still kept this one open


class StallingRelay:
    """A TCP relay in front of one member's peer port."""

    def __init__(self, member):
        self.member = member
        self.connections = []
        self.delay = 0  # a new connection passes data once this many later ones have been accepted
        self.doomed = None  # the index of a future connection whose data is discarded from the first byte
        self.loop = asyncio.new_event_loop()
        self.server = self.loop.run_until_complete(asyncio.start_server(self.serve, "127.0.0.1", member.relay_port))
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self.thread.start()
        resources.defer(self.stop)

    @staticmethod
    async def pump(connection, reader, writer):
        try:
            while data := await reader.read(1 << 16):
                await connection.is_passing.wait()
                if not connection.is_swallowed:
                    writer.write(data)
        except OSError:
            pass
        finally:
            if not connection.is_swallowed:
                writer.close()

    async def serve(self, reader, writer):
        connection = Connection(reader, writer)
        connection.is_swallowed = len(self.connections) == self.doomed
        for earlier in self.connections:
            earlier.is_overtaken |= not earlier.reader.at_eof()
        self.connections.append(connection)
        for earlier in self.connections[:max(0, len(self.connections) - self.delay)]:
            earlier.is_passing.set()
        try:
            onward_reader, onward_writer = await asyncio.open_connection(self.member.host, self.member.peer_port)
            await asyncio.gather(self.pump(connection, reader, onward_writer),
                                 self.pump(connection, onward_reader, writer))
            onward_writer.close()
        except (OSError, asyncio.CancelledError):
            pass
        writer.close()

    def stall(self, delay=0, reset=False):
        """Discards all further data of the existing connections, or closes them, and sets the delay for new ones."""
        async def apply():
            self.delay = delay
            for connection in self.connections:
                connection.is_swallowed = True
                if reset:
                    connection.writer.close()

        asyncio.run_coroutine_threadsafe(apply(), self.loop).result()

    def stop(self):
        async def close():
            self.server.close()
            tasks = asyncio.all_tasks() - {asyncio.current_task()}
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

        asyncio.run_coroutine_threadsafe(close(), self.loop).result()
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join()
        self.loop.close()


@pytest.fixture
def start_pair(build, new_cluster, directory):
    """Returns a function that starts two members and returns them, and the relay in front of the second one."""
    def start(transport):
        scheme = "https" if transport == "tls" else "http"

        class Member(support.Server):
            def __init__(self, binary, data_dir, label):
                super().__init__(binary, data_dir, label=label)
                self.relay_port = support.free_ports(1)[0] if label == "m1" else self.peer_port

            @property
            def listen_peer_url(self):
                return "%s://%s:%d" % (scheme, self.host, self.peer_port)

            @property
            def peer_url(self):
                return "%s://%s:%d" % (scheme, self.host, self.relay_port)

        cluster = new_cluster(size=2, make=Member, timing=TIMING, start=False)
        if transport == "tls":
            authority = Authority(directory, "ca")
            flags = peer_flags(authority.issue("member", LOCAL), authority.cert)
            for member in cluster.members:
                member.extra += flags
        elif transport == "curve":
            keys = Keys(build.ctl, directory)
            for member in cluster.members:
                keys.make(member.label, member.peer_url)
                member.extra += keys.flags(member.label)
        relay = StallingRelay(cluster.members[1])
        cluster.start().members[0].wait_for_log(ESTABLISHED)
        return cluster, relay

    return start


def assert_recovers(cluster, cause_fault):
    """Both members are needed for a write."""
    request = cluster.rpc.PutRequest(key=b"key")
    first = cluster.members[0]
    count = len(first.log_entries(ESTABLISHED))
    cause_fault()
    support.wait_until("the connection is replaced", lambda: len(first.log_entries(ESTABLISHED)) > count)
    support.wait_until("a write succeeds", lambda: succeeds(cluster, first, request))


def succeeds(cluster, member, request):
    try:
        return cluster.call(member, "KV/Put", request)
    except grpc.RpcError:
        return False


@pytest.mark.parametrize("transport", ["tls", pytest.param("plain", marks=pytest.mark.hunt),
                                       pytest.param("curve", marks=pytest.mark.hunt)])
def test_a_connection_that_delivers_nothing_is_replaced(start_pair, transport):
    """The first member still receives from the second, and TCP sees no fault, so no timeout would ever expire."""
    cluster, relay = start_pair(transport)
    assert_recovers(cluster, relay.stall)


@pytest.mark.hunt
@pytest.mark.parametrize("transport", ["tls", "plain", "curve"])
def test_a_slow_handshake_outlives_later_attempts(start_pair, transport):
    """A handshake can only finish if the member starts more attempts without giving up on this one. With TLS, those
    attempts are seconds apart."""
    cluster, relay = start_pair(transport)
    assert_recovers(cluster, lambda: relay.stall(delay=2 if transport == "tls" else 4, reset=True))


@pytest.mark.hunt
def test_a_stuck_bulk_handshake_gets_a_second_attempt(start_pair):
    """The replacement for the consensus connection is followed by one for the bulk connection, which gets stuck."""
    cluster, relay = start_pair("plain")
    relay.doomed = len(relay.connections) + 1
    assert_recovers(cluster, relay.stall)
    support.wait_until("another attempt is made", lambda: relay.connections[relay.doomed].is_overtaken)
