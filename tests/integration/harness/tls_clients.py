"""Well-behaved and misbehaving TLS clients of one member."""

import pathlib
import select
import socket
import ssl
import threading
import time

import grpc

from harness import resources, support
from harness.client import rpc

PUT = rpc.PutRequest(key=b"k", value=b"v").SerializeToString()
HALF_A_HELLO = bytes.fromhex("16030100c8010000c40303") + b"x" * 100  # its header announces twice as many bytes
TRICKLE_INTERVAL_S = 0.5


def read(path):
    return pathlib.Path(path).read_bytes()


def connect(server, roots, key=None, certificate=None):
    """Returns a gRPC channel with a connection of its own. The arguments are PEM texts."""
    return grpc.secure_channel(server.target, grpc.ssl_channel_credentials(roots, key, certificate),
                               options=support.Calls.OPTIONS)


def put(channel):
    channel.unary_unary("/etcdserverpb.KV/Put")(PUT, timeout=support.PATIENCE_S)


class Callers:
    """Threads that write continuously, each request on a new connection. `credentials` is passed to connect(), and
    may be replaced at any time."""

    def __init__(self, server, credentials, count):
        self.server, self.credentials = server, credentials
        self.calls, self.failures, self.is_over = 0, [], False
        self.threads = [threading.Thread(target=self.run) for _ in range(count)]
        for thread in self.threads:
            thread.start()
        resources.defer(self.stop)

    def run(self):
        while not self.is_over:
            with connect(self.server, *self.credentials) as channel:
                try:
                    put(channel)
                except grpc.RpcError as error:
                    self.failures.append(str(error))
            self.calls += 1

    def wait(self, count):
        """Waits for that many more requests."""
        goal = self.calls + count
        support.wait_until("clients make %d more requests" % count, lambda: self.calls >= goal, interval=0.005)

    def stop(self):
        self.is_over = True
        for thread in self.threads:
            thread.join()


class BadClients:
    """Five kinds of connections: they send nothing, send one byte, send half a ClientHello, send it byte by byte, or
    complete the handshake and then send nothing."""

    def __init__(self, server, count, authority):
        self.open = {}  # file descriptor -> socket
        self.trickling = []
        resources.defer(self.close)
        context = ssl.create_default_context(cafile=authority.cert)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # Python 3.13 would require a keyUsage extension in the CA
        for i in range(count):
            client = socket.create_connection((server.host, server.client_port))
            kind = i % 5
            if kind == 4:
                client = context.wrap_socket(client, server_hostname="localhost")
            elif kind == 3:
                self.trickling.append(client)
            else:
                client.sendall((b"", HALF_A_HELLO[:1], HALF_A_HELLO)[kind])
            client.setblocking(False)
            self.open[client.fileno()] = client
        self.sent, self.next_byte_at = 0, time.monotonic()

    def trickle(self):
        if time.monotonic() < self.next_byte_at or self.sent == len(HALF_A_HELLO):
            return
        for client in self.trickling:
            try:
                client.send(HALF_A_HELLO[self.sent:self.sent + 1])
            except OSError:
                pass  # the server has closed it
        self.sent += 1
        self.next_byte_at = time.monotonic() + TRICKLE_INTERVAL_S

    def step(self):
        """Continues to misbehave, and returns how many connections the server has not closed yet."""
        self.trickle()
        poll = select.poll()
        for descriptor in self.open:
            poll.register(descriptor, select.POLLIN)
        for descriptor, _ in poll.poll(0):
            try:
                response = self.open[descriptor].recv(100)
            except (ssl.SSLWantReadError, BlockingIOError):
                continue
            except OSError:
                response = b""  # reset, or closed without a TLS alert
            assert response == b"", "a bad client has received a response"
            self.open.pop(descriptor).close()
        return len(self.open)

    def close(self):
        while self.open:
            self.open.popitem()[1].close()
