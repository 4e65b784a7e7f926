"""Bad clients of a server with TLS, beside good ones: some say nothing, some stop in the middle of their greeting, some
send it byte by byte, some finish the handshake and go silent. The good ones are served, those that were there before
and those that come; the bad ones are sent away in their time, and nothing of them stays.

    tls_bad_clients.py --server build/release/quorald [--clients 6000]"""

import os
import resource
import select
import shutil
import socket
import ssl
import statistics
import time

from harness import support
from harness.certificates import Authority
from security.test_tls import CHECKS, LOCAL, Callers, TlsServer, check, curl, pair_flags, read

GREETING = bytes.fromhex("16030100c8010000c40303") + b"x" * 100  # half of what its first bytes announce
LATER_S = 60  # the server gives them 10 s; the machine may be busy
SLOW_STEP_S = 0.5


class BadClients:
    """They connect when this is made."""

    def __init__(self, port, count, authority):
        self.waiting = {}  # file descriptor -> socket
        self.slow = []
        context = ssl.create_default_context(cafile=authority.cert)
        for i in range(count):
            client = socket.create_connection(("127.0.0.1", port))
            kind = i % 5
            if kind == 4:
                client = context.wrap_socket(client, server_hostname="localhost")
            elif kind == 3:
                self.slow.append(client)
            else:
                client.sendall((b"", GREETING[:1], GREETING)[kind])
            client.setblocking(False)
            self.waiting[client.fileno()] = client
        self.sent, self.next_step = 0, time.monotonic()

    def step(self):
        """The slow ones say one byte more."""
        if time.monotonic() < self.next_step or self.sent == len(GREETING):
            return
        for client in self.slow:
            try:
                client.send(GREETING[self.sent:self.sent + 1])
            except OSError:
                pass  # it is sent away
        self.sent += 1
        self.next_step = time.monotonic() + SLOW_STEP_S

    def look(self):
        """Forgets those that the server has closed; none of them may have got an answer."""
        poll = select.poll()
        for descriptor in self.waiting:
            poll.register(descriptor, select.POLLIN)
        for descriptor, _ in poll.poll(0):
            client = self.waiting[descriptor]
            try:
                answer = client.recv(100)
            except (ssl.SSLWantReadError, BlockingIOError):
                continue
            except OSError:
                answer = b""  # reset, or closed in the middle
            check(answer == b"", "a bad client is answered: %r" % answer)
            del self.waiting[descriptor]
            client.close()


def measure(ctl_calls, request, seconds):
    """Latencies of puts, in ms; two at least, which quantiles need."""
    times = []
    end = time.monotonic() + seconds
    while time.monotonic() < end or len(times) < 2:
        begin = time.monotonic()
        ctl_calls(request, timeout=LATER_S)
        times.append((time.monotonic() - begin) * 1000)
    return times


def connections(server, authority):
    text = curl("https://%s/metrics" % server.target, "--cacert", authority.cert)[1]
    lines = [line for line in text.splitlines() if line.startswith("quoral_client_connections ")]
    check(len(lines) == 1, "no number of connections in the metrics")
    return int(lines[0].split()[1])


def run(options, directory):
    import grpc  # pylint: disable=import-outside-toplevel

    authority = Authority(directory, "ca")
    server = TlsServer(options.server, directory + "/data", pair_flags(authority.issue("server", LOCAL))).start()
    rpc, _ = support.load_messages()
    request = rpc.PutRequest(key=b"k", value=b"v").SerializeToString()
    roots = read(authority.cert)
    with grpc.secure_channel(server.target, grpc.ssl_channel_credentials(roots)) as channel:
        put = channel.unary_unary("/etcdserverpb.KV/Put")
        put(request, timeout=LATER_S)
        alone = measure(put, request, 1)
        before = connections(server, authority)
        begin = time.monotonic()
        bad = BadClients(server.client_port, options.clients, authority)
        callers = Callers(server, lambda: (roots,), 2)
        beside = []
        while bad.waiting:
            bad.step()
            beside += measure(put, request, 0.2)
            bad.look()
            check(time.monotonic() < begin + LATER_S + options.clients / 100,
                  "%d bad clients are still there" % len(bad.waiting))
        callers.end()
        check(not callers.failures, "good clients fail: %s" % callers.failures[:1])
        end = time.monotonic() + LATER_S
        while connections(server, authority) > before:
            check(time.monotonic() < end, "some connections stay")
    server.stop()
    quantiles = [statistics.quantiles(times, n=100)[98] for times in (alone, beside)]
    support.count("TLS: %d bad clients sent away; %d checks; p99 of a put %.1f ms alone, %.1f ms beside them and %d "
                  "handshakes" % (options.clients, CHECKS[0], quantiles[0], quantiles[1], callers.calls))


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--clients", type=int, default=300)
    options = support.parse(parser)
    if not shutil.which("openssl") or not shutil.which("curl"):
        support.skip("openssl or curl is not installed")
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    directory = support.scratch("tls-bad")
    run(options, directory)
    shutil.rmtree(directory)


if __name__ == "__main__":
    os.environ.setdefault("PYTHONUNBUFFERED", "1")
    main()
