"""A member keeps serving probes, metrics and keepalives while LevelDB waits for the disk with its mutex locked.

The test creates LevelDB's next log file itself, and takes a file lease on it. LevelDB's open() then waits as it would
on a frozen file system, and the lease shows when it does.
"""

import contextlib
import fcntl
import pathlib
import signal
import urllib.request
from collections.abc import Callable, Iterator
from typing import BinaryIO

import grpc
import pytest

from harness import native_client, support
from harness.client import Client, rpc
from harness.secret_cluster import CredentialCalls, SecretCluster, curve_keys

KEEP_ALIVE = "etcdserverpb.Lease/LeaseKeepAlive"
TTL_S = 600


@contextlib.contextmanager
def stalled(member: support.Server, flush: Callable[[], object]) -> Iterator[None]:
    (store,) = [path.parent for path in pathlib.Path(member.data_dir).glob("member/store/*/CURRENT")]
    last = max(int(path.stem) for path in store.iterdir() if path.stem.isdigit())
    with contextlib.ExitStack() as stack:
        logs = []
        for number in range(last + 1, last + 9):
            path = store / ("%06d.log" % number)
            path.touch(exist_ok=False)
            logs.append(stack.enter_context(path.open("rb")))
            fcntl.fcntl(logs[-1], fcntl.F_SETSIG, signal.SIGURG)  # which is ignored
            fcntl.fcntl(logs[-1], fcntl.F_SETLEASE, fcntl.F_RDLCK)

        def is_awaited(log: BinaryIO) -> bool:
            return fcntl.fcntl(log, fcntl.F_GETLEASE) != fcntl.F_RDLCK

        flush()
        blocked = support.wait_until("LevelDB opens its next log", lambda: next(filter(is_awaited, logs), None))
        yield
        for log in logs:
            if log is not blocked:
                pathlib.Path(log.name).unlink()


def test_gateways_serve_what_needs_no_store(new_cluster: Callable[..., SecretCluster]) -> None:
    metrics_url = "http://127.0.0.1:%d" % support.free_ports(1)[0]
    cluster = new_cluster("--listen-metrics-urls=" + metrics_url, size=1, secret=True)
    member = cluster.members[0]
    member.metrics_url = metrics_url
    credentials = cluster.create("app", "--readwrite=/app/")
    root = CredentialCalls(member.target, cluster.credentials("root"))
    app = Client(member, CredentialCalls(member.target, credentials))
    session = native_client.Client(member.native, curve=curve_keys(credentials))
    session.hello()
    lease = app.grant(TTL_S)
    app.put("/app/k", "v", lease=lease)
    request = rpc.LeaseKeepAliveRequest(ID=lease).SerializeToString()

    def renew() -> None:
        responses = [*app.calls.stream(KEEP_ALIVE)(iter([request]), timeout=support.PATIENCE_S),
                     session.next_message(session.begin(KEEP_ALIVE, request)).body]
        assert [rpc.LeaseKeepAliveResponse.FromString(response).TTL for response in responses] == [TTL_S, TTL_S]

    renew()
    size = "etcd_mvcc_db_total_size_in_bytes"
    assert member.metric(size) > 0
    defragment, defragmenting = root.unary("etcdserverpb.Maintenance/Defragment"), []
    with contextlib.closing(root):
        with stalled(member, lambda: defragmenting.append(defragment.future(b""))):
            read = rpc.RangeRequest(key=b"/app/k", serializable=True)
            with pytest.raises(grpc.RpcError):
                app.call("KV/Range", read, timeout=0.3)
            with pytest.raises(native_client.Refused):
                session.call("etcdserverpb.KV/Range", read, timeout_ms=300)
            with urllib.request.urlopen(metrics_url + "/livez", timeout=support.PATIENCE_S) as page:
                assert page.read() == b"ok\n"
            assert member.metric(size) > 0
            renew()
        defragmenting[0].result(timeout=support.PATIENCE_S)
    assert app.get("/app/k") == b"v"
    assert session.call("etcdserverpb.KV/Range", read, rpc.RangeResponse).kvs[0].value == b"v"
