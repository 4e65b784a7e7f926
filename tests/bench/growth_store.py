"""The cases of growth.py for the etcd API and the commands that use it."""

import json
import queue
from typing import Any, Iterator

from harness.client import prefix_end, rpc
from etcd import auth_pb2, lock_pb2  # harness.client has generated them
from trial import IN_FLIGHT, TIMEOUT_S, Trial, wait_until_idle

REPEATS = 50


def scattered(count: int) -> Iterator[int]:
    return (i * 7919 % count for i in range(count))


def grant_leases(trial: Trial, count: int) -> None:
    trial.call_all("Lease/LeaseGrant", (rpc.LeaseGrantRequest(ID=i + 1, TTL=TIMEOUT_S) for i in range(count)))


def grow_keys(trial: Trial, size: int = 10000) -> None:
    """keys"""
    with trial.step("write"):
        trial.fill((f"k/{i:08}", "v" * 100) for i in scattered(size))
    with trial.step("read, sorted by value"):
        trial.client.range("k/", prefix=True, sort_target="VALUE", sort_order="DESCEND", keys_only=True)
    with trial.step("export", "member", "quoralctl"):
        trial.ctl("export --prefix k/")
    with trial.step("delete and compact"):
        trial.client.compact(trial.client.delete("k/", prefix=True).header.revision, physical=True)


def grow_leases(trial: Trial, size: int = 2000) -> None:
    """leases"""
    with trial.step("grant and attach"):
        grant_leases(trial, size)
        trial.call_all("KV/Put", (rpc.PutRequest(key=b"l/%d" % i, lease=i + 1) for i in range(size)))
    with trial.step("list"):
        trial.client.call("Lease/LeaseLeases", rpc.LeaseLeasesRequest())
    with trial.step("revoke"):
        trial.call_all("Lease/LeaseRevoke", (rpc.LeaseRevokeRequest(ID=i + 1) for i in range(size)))


def watch_ranges(trial: Trial, shape: str, ranges: list[tuple[bytes, bytes]], keys: list[bytes]) -> None:
    requests: queue.Queue[bytes | None] = queue.Queue()
    responses = trial.client.calls.stream("etcdserverpb.Watch/Watch")(iter(requests.get, None))
    with trial.step("create, " + shape):
        for i, (key, end) in enumerate(ranges, 1):
            requests.put(rpc.WatchRequest(create_request={"key": key, "range_end": end}).SerializeToString())
            for _ in range(0 if i % IN_FLIGHT else IN_FLIGHT):
                next(responses)
    with trial.step("half as many puts, " + shape):
        trial.call_all("KV/Put", (rpc.PutRequest(key=key) for key in keys[::2]))
    with trial.step("close, " + shape):
        responses.cancel()
        requests.put(None)
        wait_until_idle(trial.clocks["member"])


def grow_watchers(trial: Trial, size: int = 1000) -> None:
    """watchers"""
    folders = [b"w/%07d/" % i for i in range(size)]
    watch_ranges(trial, "disjoint", [(folder, prefix_end(folder)) for folder in folders], folders)
    watch_ranges(trial, "nested", [(b"x/%07d" % (size - i), b"x/%07d" % (size + i + 1)) for i in range(size)],
                 [b"x/%07d" % (2 * size + i + 1) for i in range(size)])


def grow_lock_waiters(trial: Trial, size: int = 300) -> None:
    """waiters for one lock"""
    grant_leases(trial, size)
    granted: queue.Queue[int] = queue.Queue()
    calls = []
    with trial.step("queue up"):
        for lease in range(1, size + 1):
            calls.append(trial.begin("Lock/Lock", lock_pb2.LockRequest(name=b"lock", lease=lease)))
            calls[-1].add_done_callback(lambda _, lease=lease: granted.put(lease))
            while lease % IN_FLIGHT == 0 and trial.client.get(f"lock/{lease:x}") is None:
                assert granted.qsize() <= 1, "a waiter has failed"
    assert trial.client.range("lock/", prefix=True, count_only=True).count == size
    with trial.step("one handoff", operations=REPEATS):
        for _ in range(REPEATS):
            lease = granted.get(timeout=TIMEOUT_S)
            calls[lease - 1].result()
            trial.client.delete(f"lock/{lease:x}")


def user_changes(number: int) -> dict[str, Any]:
    user, role, folder = f"u{number}", f"r{number}", b"/u%d/" % number
    permission = {"permType": "READWRITE", "key": folder, "range_end": prefix_end(folder)}
    return {"Auth/UserAdd": auth_pb2.AuthUserAddRequest(name=user, options={"no_password": True}),
            "Auth/RoleAdd": auth_pb2.AuthRequest(name=role),
            "Auth/RoleGrantPermission": auth_pb2.AuthRoleGrantPermissionRequest(name=role, perm=permission),
            "Auth/UserGrantRole": auth_pb2.AuthRequest(name=user, second=role)}


def grow_users(trial: Trial, size: int = 1000) -> None:
    """users, each with a role"""
    with trial.step("add all"):
        for method in user_changes(0):
            trial.call_all(method, (user_changes(i)[method] for i in range(size)))
    with trial.step("one addition or grant", operations=REPEATS * len(user_changes(0))):
        for i in range(REPEATS):
            for method, request in user_changes(size + i).items():
                trial.begin(method, request).result()
    with trial.step("one deletion", operations=2 * REPEATS):
        for i in range(REPEATS):
            trial.begin("Auth/RoleDelete", auth_pb2.AuthRequest(name=f"r{i}")).result()
            trial.begin("Auth/UserDelete", auth_pb2.AuthRequest(name=f"u{i}")).result()


def grow_credentials(trial: Trial, size: int = 50) -> None:
    """programs in one list"""
    trial.write("programs", "".join(f"p{i} --serve s{i} --read /config/ -o p{i}.creds\n" for i in range(size)))
    with trial.step("credentials apply", "member", "quoralctl"):
        trial.ctl("credentials apply programs")


def nested(operations: Iterator[Any]) -> Any:
    return rpc.RequestOp(request_txn=rpc.TxnRequest(success=operations))


def put_or_delete(key: bytes, number: int) -> Any:
    if number % 2:
        return rpc.RequestOp(request_put={"key": key})
    return rpc.RequestOp(request_delete_range={"key": key + b"/", "range_end": key + b"0"})


def grow_transaction(trial: Trial, size: int = 1500) -> None:
    """operations in a nested transaction"""
    side = range(round(size ** (1 / 3)))
    request = rpc.TxnRequest(success=[
        nested(nested(put_or_delete(b"t/%d/%d/%d" % (a, b, c), c) for c in side) for b in side) for a in side])
    with trial.step("apply five times"):
        trial.call_all("KV/Txn", [request] * 5, in_flight=1)


def grow_imports(trial: Trial, size: int = 10000) -> None:
    """keys in a file"""
    trial.write("flat.yaml", "".join(f"/f/{i}: value {i}\n" for i in scattered(size)))
    groups = {f"g{i}": {"a": [1, 2], "b": "x", "c": "y"} for i in range(size // 4)}
    trial.write("nested.json", json.dumps(groups, indent=1))
    trial.write("line.json", json.dumps({f"/j/{i}": "v" for i in range(size)}))
    for words in "flat.yaml", "nested.json --under /n/", "line.json", "flat.yaml --prefix /f/ --delete":
        with trial.step("import " + words, "member", "quoralctl"):
            trial.ctl("import " + words)
    revision = trial.client.range("/j/0").kvs[0].mod_revision
    with trial.step("undo", "member", "quoralctl"):
        trial.ctl(f"undo {revision} --prefix /j/")
