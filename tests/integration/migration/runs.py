"""Runs of `quoralctl migrate` between servers on loopback ports, and a proxy that stops a run at a chosen step."""

import concurrent.futures
import os
import queue
import threading
from typing import Any, Callable, Optional

import grpc

from harness import resources, support
from harness.client import Client, Ctl
from harness.program import Program

rpc, _ = support.load_messages()
native = support.load_native()
NewServer = Callable[..., Any]
ONE_MEMBER = ("--heartbeat-interval=10", "--election-timeout=100", "--bcrypt-cost=4")


class Run(Program):
    """`text` has both stdout and stderr."""

    def __init__(self, program: str, source: str, destination: str, *flags: str, **environment: str) -> None:
        has_timeout = any(flag.startswith("--command-timeout") for flag in flags)
        timeout = [] if has_timeout else ["--command-timeout=%ds" % support.PATIENCE_S]
        super().__init__("sh", "-c", 'exec "$@" 2>&1', "sh", program, "migrate", "--from=" + source,
                         "--endpoints=" + destination, *timeout, *flags, **environment)
        self.name = "quoralctl migrate"
        self.again = lambda *more: Run(program, source, destination, *flags, *more, **environment)

    def kill(self) -> None:
        self.process.kill()
        self.wait()

    def fails(self, *texts: str) -> None:
        assert self.wait() == 1, self.text
        for text in texts:
            assert text in self.text

    def sees_etcd_stop(self) -> None:
        """Skips the wait for etcd's open connections, with a second run that confirms the stop."""
        self.expect("^etcd accepts no connections")
        self.kill()
        self.again("--etcd-is-stopped").completes()

    def needs_confirmation(self) -> None:
        self.expect("cannot tell .* run this command again with --etcd-is-stopped")
        self.kill()
        assert "etcd accepts no connections" not in self.text
        self.again("--etcd-is-stopped").completes()

    def completes(self) -> None:
        assert self.wait() == 0, self.text
        assert self.text.endswith("The migration is complete. Keep etcd disabled.\n")


class TlsServer(support.Server):
    """Serves clients over TLS, and peers without."""

    @property
    def url(self) -> str:
        return "https://" + self.target

    def wait_ready(self, timeout: float) -> None:
        """With TLS, etcd 3.4 logs none of the lines in support.READY."""
        support.wait_until(self.label + " is ready", lambda: self.log_entries("serving client traffic"), timeout)


class Gate:
    """Forwards calls to a Quoral member, and holds the first Migrate request that matches, or its response."""

    def __init__(self, member: support.Server, matches: Callable[[Any], bool], holds_response: bool = False) -> None:
        self.calls, self.holds_response = member.calls(), holds_response
        self.matches: Optional[Callable[[Any], bool]] = matches
        self.is_reached = threading.Event()
        self.verdict: "queue.Queue[bool]" = queue.Queue()
        self.url = "127.0.0.1:%d" % support.free_ports(1)[0]
        server = grpc.server(concurrent.futures.ThreadPoolExecutor(4), [self], options=support.Calls.OPTIONS)
        server.add_insecure_port(self.url)
        server.start()
        resources.defer(self.calls.close)
        resources.defer(server.stop, None)
        resources.defer(self.drop)

    def service(self, details: Any) -> Any:
        def forward(request: bytes, context: Any) -> bytes:
            is_held = (self.matches and details.method == "/quoral.Native/Migrate" and
                       self.matches(native.MigrateRequest.FromString(request)))
            if is_held and not self.holds_response:
                self.hold(context)
            token = [item for item in context.invocation_metadata() if item.key == "token"]
            try:
                response = self.calls.unary(details.method[1:])(request, timeout=support.PATIENCE_S, metadata=token)
            except grpc.RpcError as error:
                context.abort(error.code(), error.details())
            if is_held and self.holds_response:
                self.hold(context)
            return response

        return grpc.unary_unary_rpc_method_handler(forward)

    def hold(self, context: Any) -> None:
        self.matches = None
        self.is_reached.set()
        if not self.verdict.get():
            context.abort(grpc.StatusCode.UNAVAILABLE, "dropped by the test")

    def wait(self, run: Run) -> None:
        support.wait_until("the step is reached", lambda: self.is_reached.is_set() or run.process.poll() is not None)
        assert self.is_reached.is_set(), run.read()

    def release(self) -> None:
        self.verdict.put(True)

    def drop(self) -> None:
        self.verdict.put(False)


def step(name: str) -> Callable[[Any], bool]:
    return lambda request: request.step == native.MigrationStep.Value(name)


def accepts_writes(client: Client) -> bool:
    """Deletes a key that does not exist, so that the revision stays."""
    try:
        client.delete("no such key")
    except grpc.RpcError as error:
        assert "corrupt cluster" in error.details() or "still copying etcd" in error.details()
        return False
    return True


def alarms(client: Client) -> list:
    return list(client.call("Maintenance/Alarm", rpc.AlarmRequest()).alarms)


def disarm(client: Client) -> None:
    for alarm in alarms(client):
        client.call("Maintenance/Alarm", rpc.AlarmRequest(action="DEACTIVATE", memberID=alarm.memberID,
                                                          alarm=alarm.alarm))


def put_many(client: Client, prefix: str, count: int, per_revision: int = 100) -> None:
    for first in range(0, count, per_revision):
        client.call("KV/Txn", rpc.TxnRequest(success=[
            rpc.RequestOp(request_put=rpc.PutRequest(key=b"%s%07d" % (prefix.encode(), i), value=b"v"))
            for i in range(first, min(count, first + per_revision))]))


def write_history(client: Client, prefix: str) -> int:
    """Writes every kind of change, and returns the last revision."""
    kept, revoked = client.grant(600), client.grant(500)
    client.grant(700)
    put_many(client, prefix + "/many/", 30, per_revision=10)
    client.put(prefix + "/kept", lease=kept)
    client.put(prefix + "/revoked", lease=revoked)
    client.put(prefix + "/many/0000001", b"")
    client.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=revoked))
    client.delete(prefix + "/many/000001", prefix=True)
    return client.put(prefix + "/large", os.urandom(1_572_000))


def enable_authentication(ctl: Ctl, password: str = "old") -> None:
    for words in ("user add root:" + password, "role add root", "user grant-role root root", "user add app:word",
                  "user add gone:word", "role add app", "role grant-permission app readwrite --prefix /app/",
                  "user grant-role app app", "auth enable"):
        ctl(*words.split())


def contents(client: Client) -> dict:
    """Everything that must be equal on both sides after the switch."""
    keys = client.range("", prefix=True)
    hashed = client.call("Maintenance/HashKV", rpc.HashKVRequest())
    leases = [lease.ID for lease in client.call("Lease/LeaseLeases", rpc.LeaseLeasesRequest()).leases]
    return {"revision": keys.header.revision, "keys": list(keys.kvs), "hash": hashed.hash,
            "compacted": hashed.compact_revision,
            "leases": {i: client.call("Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=i)).grantedTTL
                       for i in leases}}


class Move:
    """A single etcd and a single Quoral member, with a client of each: `old` and `new`."""

    def __init__(self, program: str, etcd: support.Server, member: support.Server) -> None:
        self.program, self.etcd, self.member = program, etcd, member
        self.old, self.new = Client(etcd), Client(member)

    def protect(self) -> None:
        """Enables authentication on both sides. Quoral gets only the user root, as in the guide."""
        enable_authentication(Ctl(self.program, self.etcd))
        for words in "user add root:old", "auth enable":
            Ctl(self.program, self.member)(*words.split())

    def run(self, *flags: str, **environment: str) -> Run:
        return Run(self.program, self.etcd.url, self.member.url, *flags, **environment)

    def run_until(self, matches: Callable[[Any], bool], *flags: str, holds_response: bool = False) -> tuple[Run, Gate]:
        gate = Gate(self.member, matches, holds_response)
        run = Run(self.program, self.etcd.url, gate.url, *flags)
        gate.wait(run)
        return run, gate

    def copy(self, *flags: str) -> Run:
        """Copies etcd, and kills the command when it has caught up."""
        run = self.run(*flags)
        run.expect("^The copy has caught up")
        run.kill()
        return run

    def switch(self, *flags: str) -> Run:
        run = self.run("--switch", *flags)
        self.check_switched(run)
        return run

    def check_switched(self, run: Run) -> None:
        run.expect("^Switched at revision", seconds=600)  # it first hashes a snapshot, which may have a million keys
        assert contents(self.new) == contents(self.old)
        assert (accepts_writes(self.old), accepts_writes(self.new)) == (False, True)

    def check_etcd_is_open(self) -> None:
        assert (accepts_writes(self.old), accepts_writes(self.new), alarms(self.old)) == (True, False, [])

    def state(self) -> Any:
        return self.new.call("Native/Migrate", native.MigrateRequest())
