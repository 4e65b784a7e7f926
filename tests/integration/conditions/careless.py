"""A careless but valid client, whose behavior follows from a seed. It runs until it is killed.

    python3 -m conditions.careless SEED GRPC_TARGET REQUEST_ENDPOINT PUBLISH_ENDPOINT [CREDENTIALS]

CREDENTIALS is a client's directory of certificates, or root's credentials file. With the latter, the client also
creates thousands of users, roles, credentials and services.

It prints "sent" once its first requests are on their way, and "answered" when one has succeeded.
"""

import contextlib
import functools
import http.client
import itertools
import json
import os
import queue
import random
import resource
import signal
import ssl
import sys
import tempfile
import threading
from typing import Iterator, NamedTuple

import grpc
import zmq
import zmq.auth
from google.protobuf import json_format

from harness import native_cache, native_client, support
from harness.client import prefix_end, rpc
from harness.secret_cluster import CredentialCalls, curve_keys, read_credentials
from harness.secured_cluster import RootCalls

from etcd import auth_pb2 as auth  # harness.client has generated it

native = support.load_native()
PREFIX = b"/app/careless/"
ALL = {"key": PREFIX, "range_end": prefix_end(PREFIX)}
REQUEST_BYTES = 1400000  # just below the default of --max-request-bytes
UNSENT_BYTES = 400 << 20  # bounds this program's own memory, and is more than a member has
ROUTES = {"KV/Put": "kv/put", "KV/Range": "kv/range", "KV/Txn": "kv/txn", "KV/DeleteRange": "kv/deleterange",
          "Lease/LeaseGrant": "lease/grant", "Watch/Watch": "watch", "Auth/UserAdd": "auth/user/add",
          "Auth/UserGrantRole": "auth/user/grant", "Auth/UserList": "auth/user/list", "Auth/RoleAdd": "auth/role/add",
          "Auth/RoleGrantPermission": "auth/role/grant", "Auth/RoleGet": "auth/role/get",
          "Auth/RoleList": "auth/role/list", "Auth/RoleDelete": "auth/role/delete"}
KINDS = ("long_keys", "large_values", "sorted_ranges", "watchers", "nested_transactions", "small_puts", "comparisons",
         "deletes", "leases", "ranges")
ROOT_KINDS = ("users", "permissions", "credentials", "services", "listings", "small_puts", "large_values", "ranges")
SHARED_ROLES = ("common", "team")
PROTOCOLS = ("grpc", "json", "zeromq")


class Habits(NamedTuple):
    kind: str
    protocol: str
    connections: int
    depth: int  # unanswered requests per connection
    key_bytes: int
    value_bytes: int
    prev_kv: bool
    reads: bool  # false: it stops reading its responses

    @classmethod
    def of(cls, seed, is_root=False):
        """Any 30 consecutive seeds cover every kind over every protocol that has it."""
        choice = random.Random(seed).choice
        kinds = ROOT_KINDS if is_root else KINDS
        kind, protocol = kinds[seed % len(kinds)], PROTOCOLS[seed % len(PROTOCOLS)]
        protocol = "grpc" if (kind, protocol) == ("credentials", "json") else protocol
        key_bytes = choice({"long_keys": (20000, 100000, 1000000, 1000000),
                            "watchers": (30, 30, 30, 1000000)}.get(kind, (30, 30, 3000)))
        value_bytes = choice({"large_values": (60000, 1000000, REQUEST_BYTES),
                              "nested_transactions": (10, 8000)}.get(kind, (10, 500)))
        size = REQUEST_BYTES if kind == "nested_transactions" else key_bytes + value_bytes
        requests = min(10000, UNSENT_BYTES // size)
        connections = min(choice((1, 8, 60, 400)), requests)
        depth = min(choice((4, 50, 2000)), requests // connections)
        return cls(kind, protocol, connections, depth, key_bytes, value_bytes,
                   choice((False, True)), choice((False, True, True)))


def full_name(method: str) -> str:
    return ("quoral." if method.startswith("Native/") else "etcdserverpb.") + method


def signing_request() -> bytes:
    """Each credential needs a key of its own. Only the hunt installs this package."""
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.serialization import Encoding

    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    return builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256()).public_bytes(Encoding.PEM)


class Requests:
    """Has a method for each of KINDS and ROOT_KINDS, which returns a method name and a request."""

    def __init__(self, habits, seed):
        self.habits, self.chance = habits, random.Random(seed)
        self.noise = self.chance.randbytes(REQUEST_BYTES)
        self.value = self.chance.choice((self.noise, b"compressible" * REQUEST_BYTES))[:habits.value_bytes]
        self.shares_prefix = self.chance.random() < 0.5  # LevelDB cannot shorten keys that differ only at their end
        self.seed, self.accounts = seed, self.account_requests()
        self.accounts_lock = threading.Lock()  # JSON connections have a thread each

    def next(self):
        return getattr(self, self.habits.kind)()

    def key(self, count):
        parts = [b"%07d" % self.chance.randrange(count), self.noise[:self.habits.key_bytes - len(PREFIX) - 7]]
        return PREFIX + b"".join(reversed(parts) if self.shares_prefix else parts)

    def put(self, key):
        return "KV/Put", rpc.PutRequest(key=key, value=self.value, prev_kv=self.habits.prev_kv)

    def small_puts(self):
        return self.put(self.key(1000000))

    long_keys = small_puts

    def large_values(self):
        return self.put(self.key((100 << 20) // len(self.value)))

    def ranges(self, **fields):
        return "KV/Range", rpc.RangeRequest(**ALL, limit=self.chance.choice((0, 0, 1, 500)), **fields,
                                            keys_only=self.chance.random() < 0.3,
                                            serializable=self.chance.random() < 0.5)

    def sorted_ranges(self):
        return self.ranges(sort_order=self.chance.randint(1, 2), sort_target=self.chance.randrange(5))

    def deletes(self):
        start = PREFIX + b"%04d" % self.chance.randrange(1000)
        span = ALL if self.chance.random() < 0.001 else {"key": start, "range_end": prefix_end(start)}
        return "KV/DeleteRange", rpc.DeleteRangeRequest(**span, prev_kv=self.habits.prev_kv)

    def nested_transactions(self):
        operations = []
        for _ in range(self.chance.randint(1, 12)):
            operations += [{"request_put": self.small_puts()[1]} for _ in range(7)]
            if self.chance.random() < 0.1:
                operations.append({"request_range": self.sorted_ranges()[1]})
            transaction = rpc.TxnRequest(success=operations)
            operations = [{"request_txn": transaction}]
        return "KV/Txn", transaction

    def comparisons(self):
        holds = rpc.Compare(**ALL, target=rpc.Compare.VALUE, result=rpc.Compare.NOT_EQUAL, value=b"other")
        writes = [{"request_put": self.small_puts()[1]}] * self.chance.randrange(2)
        return "KV/Txn", rpc.TxnRequest(compare=[holds] * self.chance.choice((1, 1, 100)), success=writes)

    def leases(self):
        return "Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=self.chance.randint(5, 120))

    def watchers(self):
        return "Watch/Watch", rpc.WatchRequest(create_request={
            "key": self.chance.choice((PREFIX, self.key(1000))), "range_end": ALL["range_end"],
            "prev_kv": self.habits.prev_kv, "fragment": self.chance.random() < 0.5,
            "start_revision": self.chance.choice((0, 0, 1))})

    def grant(self, role: str, prefix: bytes) -> tuple:
        permission = auth.AuthPermission(permType=auth.AuthPermission.READWRITE, key=prefix,
                                         range_end=prefix_end(prefix))
        return "Auth/RoleGrantPermission", auth.AuthRoleGrantPermissionRequest(name=role, perm=permission)

    def account_requests(self) -> Iterator[tuple]:
        """Each user gets a role of its own, as `credentials create` gives it, and the shared ones."""
        for number in itertools.count():
            name = "app-%d-%d" % (self.seed, number)
            yield "Auth/UserAdd", auth.AuthUserAddRequest(name=name, options={"no_password": True})
            yield "Auth/RoleAdd", auth.AuthRequest(name=name)
            yield self.grant(name, b"/%s/" % name.encode())
            for role in (name, *SHARED_ROLES):
                yield "Auth/UserGrantRole", auth.AuthRequest(name=name, second=role)

    def users(self) -> tuple:
        with self.accounts_lock:
            return next(self.accounts)

    def permissions(self) -> tuple:
        role = self.chance.choice(SHARED_ROLES)
        if role != "common" and self.chance.random() < 0.01:  # deleting a role rewrites all of its users
            return self.chance.choice(("Auth/RoleDelete", "Auth/RoleAdd", "Auth/RoleAdd")), auth.AuthRequest(name=role)
        return self.grant(role, self.key(1000000) + b"/")

    def credentials(self) -> tuple:
        return "Native/CredentialCreate", native.CredentialCreateRequest(
            user="root", signing_request=signing_request(), curve_key=self.chance.randbytes(32))

    def services(self) -> tuple:
        key = b"/services/s%d/i%d" % (self.chance.randrange(20000), self.chance.randrange(10))
        instance = {"address": "tcp://127.0.0.1:1", "metadata": {"note": "n" * self.habits.value_bytes}}
        return "KV/Put", rpc.PutRequest(key=key, value=json.dumps(instance).encode())

    def listings(self) -> tuple:
        requests = [("Auth/UserList", auth.AuthRequest()), ("Auth/RoleList", auth.AuthRequest()),
                    ("Auth/RoleGet", auth.AuthRequest(name="common"))]
        if self.habits.protocol != "json":
            requests += [("Native/CredentialList", native.CredentialListRequest()),
                         ("Native/Callers", native.CallersRequest(service="s1"))]
        return self.chance.choice(requests)


@functools.cache
def report(word):
    os.write(1, word.encode() + b"\n")


def in_thread(function, *arguments):
    def run():
        # Members restart, and disconnect clients that do not read.
        with contextlib.suppress(OSError, http.client.HTTPException, grpc.RpcError):
            function(*arguments)

    threading.Thread(target=run, daemon=True).start()


def tls_context(credentials_file: str) -> ssl.SSLContext:
    fields = read_credentials(credentials_file)
    context = ssl.create_default_context(cadata=fields["ca"])
    with tempfile.NamedTemporaryFile("w") as pem:
        pem.write(fields["certificate"] + fields["key"])
        pem.flush()
        context.load_cert_chain(pem.name)
    return context


class CarelessClient:
    """Has a method for each of PROTOCOLS."""

    def __init__(self, seed, target, native, publish, credentials=""):
        self.is_root = os.path.isfile(credentials)
        self.habits = Habits.of(int(seed), self.is_root)
        self.requests = Requests(self.habits, int(seed))
        self.target, self.native, self.publish, self.credentials = target, native, publish, credentials
        self.watches = self.habits.kind == "watchers"

    def file(self, name):
        return os.path.join(self.credentials, name)

    def grpc(self):
        secured = CredentialCalls if self.is_root else RootCalls
        channels = [secured(self.target, self.credentials) if self.credentials else support.Calls(self.target)
                    for _ in range(self.habits.connections)]
        finished, running = queue.SimpleQueue(), set()

        def watch(calls):
            creations = (self.requests.next()[1].SerializeToString() for _ in range(self.habits.depth))
            for _ in calls.stream("etcdserverpb.Watch/Watch")(creations):
                report("answered")

        def begin(calls):
            method, request = self.requests.next()
            future = calls.unary(full_name(method)).future(request.SerializeToString(), wait_for_ready=True)
            running.add(future)
            future.add_done_callback(lambda _: finished.put((calls, future)))

        for calls in channels * (1 if self.watches else self.habits.depth):
            in_thread(watch, calls) if self.watches else begin(calls)
        report("sent")
        if not self.habits.reads:  # grpcio reads in the background
            threading.Timer(1, os.kill, (os.getpid(), signal.SIGSTOP)).start()
        while True:
            calls, future = finished.get()
            running.remove(future)
            if not future.exception():
                report("answered")
            begin(calls)

    def json(self):
        tls = tls_context(self.credentials) if self.is_root else None
        if self.credentials and not tls:
            tls = ssl.create_default_context(cafile=self.file("ca.crt"))
            tls.load_cert_chain(self.file("client.crt"), self.file("client.key"))

        def converse():
            host, port = self.target.split(":")
            connection = http.client.HTTPSConnection(host, port, context=tls) if tls else \
                http.client.HTTPConnection(host, port)
            connection.connect()
            for count in itertools.count(1):
                method, request = self.requests.next()
                body = json_format.MessageToJson(request, indent=None).encode()
                connection.send(b"POST /v3/%s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s" % (
                    ROUTES[method].encode(), self.target.encode(), len(body), body))
                report("sent")
                if self.habits.reads:
                    response = http.client.HTTPResponse(connection.sock)
                    response.begin()
                    if response.status == 200:
                        report("answered")
                    while response.read(1 << 18):
                        pass
                elif count == self.habits.depth:
                    threading.Event().wait()

        for _ in range(self.habits.connections):
            in_thread(converse)
        threading.Event().wait()

    def subscriber(self, curve):
        subscriber = native_client.new_socket(zmq.SUB)
        subscriber.rcvhwm = 10
        if curve:
            (subscriber.curve_publickey, subscriber.curve_secretkey), subscriber.curve_serverkey = curve
        subscriber.subscribe(native_cache.subscription(PREFIX, previous=self.habits.prev_kv))
        subscriber.connect(self.publish)
        return subscriber

    def zeromq(self):
        curve = curve_keys(self.credentials) if self.is_root else self.credentials and (
            zmq.auth.load_certificate(self.file("native_secret")),
            zmq.auth.load_certificate(self.file("native-server"))[0])
        clients = [native_client.Client(self.native, curve=curve) for _ in range(self.habits.connections)]
        subscribers = [self.subscriber(curve) for _ in clients if self.watches]
        poller, sessions = zmq.Poller(), {}

        def begin(client):
            method, request = self.requests.next()
            client.begin(full_name(method), request.SerializeToString(), end=not self.watches)

        for client in clients:
            with contextlib.suppress(native_client.Refused, native_client.Lost):
                client.hello()
                sessions[client.socket] = client
        for client in list(sessions.values()) * self.habits.depth:
            begin(client)
            report("sent")
        if not self.habits.reads:
            threading.Event().wait()
        for one in [*sessions, *subscribers]:
            poller.register(one, zmq.POLLIN)
        while True:
            for ready, _ in poller.poll():
                frames, client = ready.recv_multipart(), sessions.get(ready)
                message = client and native_client.Message(frames)
                if message and message.command in (native_client.REPLY, native_client.DONE):
                    client.received += message.size
                    if message.argument == 0:
                        report("answered")
                    begin(client) if message.command == native_client.DONE else client.send(native_client.PONG)


if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    careless = CarelessClient(*sys.argv[1:])
    getattr(careless, careless.habits.protocol)()
