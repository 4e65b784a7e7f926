"""One run of a case of growth.py: a secured member, its clients, and the CPU time of each step."""

import collections
import contextlib
import itertools
import json
import os
import resource
import subprocess
import time
from typing import Any, Callable, Iterable, Iterator

import quoral
from harness import resources, support
from harness.client import Client, rpc
from harness.fixtures import Build
from harness.secret_cluster import CredentialCalls, SecretCluster

Clock = Callable[[], float]
IN_FLIGHT = 100
TXN_OPS = 100
TIMEOUT_S = 600


def clock_of(pid: int) -> Clock:
    """The CPU time of all threads of a process, as with clock_getcpuclockid(3). /proc has only hundredths."""
    return lambda: time.clock_gettime(~pid << 3 | 2)


def exited_children() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def wait_until_idle(clock: Clock) -> None:
    before = -1.0
    while (now := clock()) - before > 0.002:
        before = now
        time.sleep(0.2)


def address(number: int, port: int) -> str:
    return f"tcp://127.1.{number // 250}.{number % 250 + 1}:{port}"


def instance(number: int, port: int = 80) -> str:
    return json.dumps({"address": address(number, port), "metadata": {"zone": "abc"[number % 3]}})


class Trial:
    def __init__(self, build: Build) -> None:
        self.build = build
        self.directory = support.scratch("growth", in_memory=True)
        self.cluster = SecretCluster(build.server, self.directory, size=1, timing=[])
        self.member = self.cluster.members[0]
        self.dns_port = support.free_ports(1)[0]
        self.member.extra += [f"--listen-dns=127.0.0.1:{self.dns_port}", "--dns-without-login"]
        self.cluster.start().leader()
        self.credentials = self.cluster.credentials("root")
        self.client = Client(self.member, CredentialCalls(self.member.target, self.credentials))
        self.client.put("warm-up")
        self.clocks = {"member": clock_of(self.member.process.pid), "quoralctl": exited_children,
                       "Python": time.process_time}
        self.seconds: dict[tuple[str, bool], float] = {}  # by label, and whether it is that of one operation

    @contextlib.contextmanager
    def step(self, label: str, *clocks: str, operations: int = 0) -> Iterator[None]:
        """Measures the member, or these clocks. `operations` is given if it does not depend on the size."""
        before = {name: self.clocks[name]() for name in clocks or ["member"]}
        yield
        for name, seconds in before.items():
            self.seconds[f"{label} ({name})", operations > 0] = (self.clocks[name]() - seconds) / (operations or 1)

    def begin(self, method: str, request: Any) -> Any:
        """Returns the future of a gRPC call."""
        call = self.client.calls.unary(request.DESCRIPTOR.file.package + "." + method)
        return call.future(request.SerializeToString(), timeout=TIMEOUT_S)

    def call_all(self, method: str, requests: Iterable[Any], in_flight: int = IN_FLIGHT) -> None:
        futures: collections.deque[Any] = collections.deque()
        for request in requests:
            futures.append(self.begin(method, request))
            if len(futures) == in_flight:
                futures.popleft().result()
        for future in futures:
            future.result()

    def fill(self, pairs: Iterable[tuple[str, str]]) -> None:
        puts = (rpc.RequestOp(request_put={"key": key.encode(), "value": value.encode()}) for key, value in pairs)
        batches = iter(lambda: list(itertools.islice(puts, TXN_OPS)), [])
        self.call_all("KV/Txn", (rpc.TxnRequest(success=batch) for batch in batches), in_flight=10)

    def ctl_options(self) -> dict[str, Any]:
        environment = {"QUORAL_ENDPOINTS": self.member.url, "QUORAL_NATIVE_ENDPOINTS": self.member.native,
                       "QUORAL_COMMAND_TIMEOUT": f"{TIMEOUT_S}s", **self.cluster.environment()}
        return {"env": {**os.environ, **environment}, "cwd": self.directory, "stdout": subprocess.DEVNULL}

    def ctl(self, words: str) -> None:
        done = subprocess.run([self.build.ctl, *words.split()], stderr=subprocess.PIPE, text=True, **self.ctl_options())
        assert done.returncode == 0, f"quoralctl {words}: {done.stderr}"

    def start_ctl(self, clock: str, words: str) -> None:
        """Starts quoralctl in the background, and adds its clock."""
        process = support.spawn([self.build.ctl, *words.split()], stderr=subprocess.DEVNULL, **self.ctl_options())
        self.clocks[clock] = clock_of(process.pid)

    def write(self, name: str, text: str) -> None:
        with open(os.path.join(self.directory, name), "w", encoding="utf-8") as file:
            file.write(text)

    def python_client(self) -> quoral.Client:
        client = quoral.Client(self.member.native, TIMEOUT_S, credentials=self.credentials)
        resources.defer(client.close)
        return client
