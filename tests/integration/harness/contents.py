"""Writes a data directory with every kind of data, and describes what a server reports about its data.

A description is plain JSON, so that it can be stored and compared with what another version, or a server for another
architecture, reports about the same directory.
"""

import glob
import os
import random
import shutil
import threading

import grpc

from harness import native_client, support
from harness.client import Client, rpc

from etcd import auth_pb2 as auth, kv_pb2  # harness.client has generated them

LEVEL_DETAILS = 2
LEVEL_ETCD_HASH = 3  # from this feature level on, HashKV returns the same sum in every version
LEVEL_USERS = 4
LEVEL_CHECKPOINTS = 7
LEVEL_JOIN = 8
LEVEL_COMPRESSION = 9
CHECKPOINT_AGE_S = 30  # how much of its TTL a lease has used up in a sample with checkpoints
PASSWORDS = {"root": "secret", "alice": "word"}
LEASE_TTL_S = 1000000
# These keys, and no others, are attached to this lease.
LEASE, LEASED_KEYS = 12, {b"leased/11/0", b"leased/12/0"}


# ---- describing ----


def text(data):
    return data.decode("latin-1")


def row(pair):
    return [text(pair.key), text(pair.value), pair.create_revision, pair.mod_revision, pair.version, pair.lease]


def key_values(rows):
    """Converts a description's rows back to KeyValue messages."""
    return [kv_pb2.KeyValue(key=key.encode("latin-1"), value=value.encode("latin-1"), create_revision=created,
                            mod_revision=modified, version=version, lease=lease)
            for key, value, created, modified, version, lease in rows]


def call_auth(client, method, request=None, response=auth.AuthResponse):
    return response.FromString(client.calls.unary("etcdserverpb.Auth/" + method)(
        (request or auth.AuthRequest()).SerializeToString(), timeout=support.PATIENCE_S, wait_for_ready=True,
        metadata=[("token", client.token)] if client.token else None))


def log_in(client, name):
    request = auth.AuthRequest(name=name, second=PASSWORDS[name])
    client.token = None
    client.token = call_auth(client, "Authenticate", request, auth.AuthenticateResponse).token


def refusal(function, *arguments, **keywords):
    """The status code and message with which a call fails, or None."""
    try:
        function(*arguments, **keywords)
    except grpc.RpcError as error:
        return [error.code().name, error.details()]
    return None


def history(client, first, last):
    """The events from revision `first` to `last`, as a watch delivers them."""
    create = rpc.WatchCreateRequest(key=b"\0", range_end=b"\0", start_revision=first)
    done = threading.Event()

    def requests():
        yield rpc.WatchRequest(create_request=create).SerializeToString()
        done.wait()

    stream = client.calls.stream("etcdserverpb.Watch/Watch")(
        requests(), timeout=support.PATIENCE_S, metadata=[("token", client.token)] if client.token else None)
    events = []
    try:
        while not events or events[-1].kv.mod_revision < last:
            response = rpc.WatchResponse.FromString(next(stream))
            assert not response.canceled, response
            events += response.events
    finally:
        done.set()
        stream.cancel()
    return [[event.type, *row(event.kv)] for event in events if event.kv.mod_revision <= last]


def leases(client):
    found = {}
    for lease in client.call("Lease/LeaseLeases", rpc.LeaseLeasesRequest()).leases:
        state = client.call("Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=lease.ID, keys=True))
        assert 0 < state.TTL <= state.grantedTTL + 10  # a new leader adds an election timeout
        found[str(lease.ID)] = [state.grantedTTL, sorted(map(text, state.keys))]
    return found


def lease_age(client):
    """How many seconds of its TTL the lease LEASE has used up."""
    state = client.call("Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=LEASE))
    return state.grantedTTL - state.TTL


def users(client):
    status = call_auth(client, "AuthStatus", response=auth.AuthStatusResponse)

    def permissions(role):
        granted = call_auth(client, "RoleGet", auth.AuthRequest(name=role), auth.AuthRoleGetResponse).perm
        return [[each.permType, text(each.key), text(each.range_end)] for each in granted]

    return {"enabled": status.enabled, "revision": status.authRevision,
            "users": {name: list(call_auth(client, "UserGet", auth.AuthRequest(name=name)).names)
                      for name in call_auth(client, "UserList").names},
            "roles": {name: permissions(name) for name in call_auth(client, "RoleList").names}}


def details(member, compacted):
    """When each change was made, by whom, and why a key was deleted. Only the ZeroMQ protocol reports these."""
    native = support.load_native()
    session = native_client.Client(member.native)
    try:
        session.hello()
        request = native.EventsRequest(subscription=b"E", after=native.Position(revision=compacted + 1))
        call = session.begin("quoral.Native/Events", request.SerializeToString())
        pages = []
        while not pages or pages[-1].more:
            message = session.next_message(call)
            assert message.command == native_client.REPLY or message.argument == 0, message.body
            pages.append(native.EventsResponse.FromString(message.body))
    finally:
        session.close(bye=False)
    return [[each.position.revision, each.details.time_ms, each.details.user, each.details.removal]
            for page in pages for each in page.events]


def describe(client, level, compacted, revision=None):
    """What the server reports up to `revision` (default: now). `level` is the feature level of the version that wrote
    the data, and `compacted` the revision of its last compaction."""
    revision = revision or client.range("x").header.revision
    found = {"level": level, "compacted": compacted, "revision": revision, "keys": {}, "hashes": {}}
    for at in compacted, (compacted + revision) // 2, revision:
        found["keys"][str(at)] = [row(pair) for pair in client.range("", prefix=True, revision=at).kvs]
        hashed = client.call("Maintenance/HashKV", rpc.HashKVRequest(revision=at))
        found["hashes"][str(at)] = [hashed.hash_revision, hashed.compact_revision,
                                    hashed.hash if level >= LEVEL_ETCD_HASH else None]
    found["history"] = history(client, compacted + 1, revision)
    found["leases"] = leases(client)
    found["read before the compaction"] = refusal(client.range, "large", revision=compacted - 1)
    found["repeated compaction"] = refusal(client.compact, compacted)
    listed = client.call("Cluster/MemberList", rpc.MemberListRequest())
    found["members"] = [listed.header.cluster_id, listed.header.member_id,
                        [[each.ID, each.name, list(each.peerURLs), list(each.clientURLs), each.isLearner]
                         for each in listed.members]]
    if level >= LEVEL_USERS:
        found["auth"] = users(client)
    return found


def verify(member, expected, has_checkpoints=True):
    """Asserts that a running member reports what `expected` describes, and returns a client that may do everything.
    The details of changes are compared only if the member has ZeroMQ ports."""
    client = Client(member)
    if expected.get("auth", {}).get("enabled"):
        assert refusal(client.get, "key/000") == ["INVALID_ARGUMENT", "etcdserver: user name is empty"]
        log_in(client, "alice")
        assert client.get("key/000") is not None
        assert refusal(client.get, "large") == ["PERMISSION_DENIED", "etcdserver: permission denied"]
        log_in(client, "root")
    found = describe(client, expected["level"], expected["compacted"], expected["revision"])
    if "details" in expected:
        found["details"] = details(member, expected["compacted"]) if hasattr(member, "native") else expected["details"]
    for name, value in expected.items():
        assert found[name] == value, name
    # write_sample enables checkpoints. Without its checkpoint, the lease would start with its full TTL.
    if has_checkpoints and expected["level"] >= LEVEL_CHECKPOINTS:
        assert lease_age(client) >= CHECKPOINT_AGE_S
    return client


def verify_writable(client, revision):
    """Asserts that revisions continue after `revision`, and that revoking an old lease deletes its keys."""
    assert client.put("next") == revision + 1
    before = {pair.key for pair in client.range("", prefix=True, keys_only=True).kvs}
    client.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=LEASE))
    assert before - {pair.key for pair in client.range("", prefix=True, keys_only=True).kvs} == LEASED_KEYS


# ---- writing ----


def add_users(client):
    for name, password in PASSWORDS.items():
        call_auth(client, "UserAdd", auth.AuthUserAddRequest(name=name, password=password))
    call_auth(client, "RoleAdd", auth.AuthRequest(name="app"))
    permission = auth.AuthPermission(permType=auth.AuthPermission.READWRITE, key=b"key/", range_end=b"key0")
    call_auth(client, "RoleGrantPermission", auth.AuthRoleGrantPermissionRequest(name="app", perm=permission))
    for name, role in ("root", "root"), ("alice", "app"):
        call_auth(client, "UserGrantRole", auth.AuthRequest(name=name, second=role))


def write_changes(client, has_users, rng, tag):
    """Makes one change of each kind. `tag` is a number that makes the keys and the lease distinct."""
    for i in range(20):
        client.put("key/%03d" % rng.randrange(100), b"%d:%d:" % (tag, i) + rng.randbytes(i))
    client.grant(LEASE_TTL_S, ID=100 + tag)
    client.put("revoked/%d" % tag, lease=100 + tag)
    client.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=100 + tag))
    client.grant(LEASE_TTL_S + tag, ID=200 + tag)
    client.put("kept/%d" % tag, lease=200 + tag)
    client.put("compressible", b"%d: text " % tag * 600)
    txn = rpc.TxnRequest()
    for i in range(20):
        txn.success.add(request_put=rpc.PutRequest(key=b"txn/%d" % i, value=b"%d:%d" % (tag, i)))
    txn.success.add(request_delete_range=rpc.DeleteRangeRequest(key=b"key/0%d" % tag, range_end=b"key/0%d5" % tag))
    client.call("KV/Txn", txn)
    if has_users:
        call_auth(client, "AuthEnable")
        log_in(client, "alice")
        client.put("key/by-alice", str(tag))
        log_in(client, "root")
        call_auth(client, "AuthDisable")
        client.token = None


def write_history(client, has_users, rng, large=b"0123456789" * 10000):
    """Writes keys, history, leases and optionally users, compacts, and returns the compacted revision."""
    for i in range(150):
        client.put("key/%03d" % (i % 100), b"%d:" % i + rng.randbytes(i % 16))
    client.put(b"\xff\x00\xfe", b"")
    client.put("large", large)
    for lease, keys in (11, 3), (LEASE, 1), (13, 0):
        client.grant(LEASE_TTL_S + lease, ID=lease)
        for i in range(keys):
            client.put("leased/%d/%d" % (lease, i), lease=lease)
    client.put("leased/11/0", "moved to another lease", lease=LEASE)
    if has_users:
        add_users(client)
    write_changes(client, has_users, rng, 1)
    compacted = client.put("key/010", "created again")
    client.compact(compacted, physical=True)
    write_changes(client, has_users, rng, 2)
    return compacted


def fill(member, level, rng, **keywords):
    """Calls write_history for a new member, once it has reached its feature level."""
    if level > 0:
        member.wait_for_log("feature level has risen", lambda entry: entry["to"] == level)
    return write_history(Client(member), level >= LEVEL_USERS, rng, **keywords)


def drop_first_segment(member):
    """Fills the write-ahead log until its first segment is deleted, so that the data so far is in the store alone."""
    client = Client(member)
    # The put is logged, but never executed.
    filler = rpc.TxnRequest(failure=[rpc.RequestOp(request_put=rpc.PutRequest(key=b"filler", value=bytes(1 << 20)))])
    for _ in range(17):
        client.call("KV/Txn", filler)
    filler.failure[0].request_put.value = b""
    first = os.path.join(member.data_dir, "member", "wal", "%016x.wal" % 1)
    support.wait_until("the first segment is deleted",
                       lambda: client.call("KV/Txn", filler) and not os.path.exists(first), interval=0.1)


def wait_for_checkpoint(member):
    """Waits until the member has recorded that the lease LEASE is clearly older than CHECKPOINT_AGE_S."""
    client = Client(member)
    support.wait_until("the lease has aged", lambda: lease_age(client) > CHECKPOINT_AGE_S + 5, 120, 1)
    before = member.metric("quoral_lease_checkpoints_total")
    support.wait_until("a checkpoint", lambda: member.metric("quoral_lease_checkpoints_total") > before, 120, 1)


def snapshot(client):
    """The bytes of a snapshot file, or None if the server is too old to make one."""
    try:
        parts = client.calls.server_stream("etcdserverpb.Maintenance/Snapshot")(b"", timeout=support.PATIENCE_S)
        return b"".join(rpc.SnapshotResponse.FromString(part).blob for part in parts)
    except grpc.RpcError as error:
        if error.code() != grpc.StatusCode.UNIMPLEMENTED:
            raise
    return None


def write_sample(binary, level, directory):
    """Has this server write the following into `directory`, and returns descriptions of the first two by name.

    killed/      after SIGKILL. The older data is only in the store, the newest only in the write-ahead log.
                 There are users if the version supports them, but authentication is disabled.
    stopped/     the same with more changes and authentication enabled, after a clean shutdown
    snapshot.db  a snapshot of killed/, if the version can make one
    """
    rng = random.Random(1)
    data = os.path.join(support.scratch("sample", in_memory=True), "data")
    member = support.Server(binary, data, extra=["--snapshot-count=10"]).enable_zeromq()
    if level >= LEVEL_USERS:
        member.extra.append("--bcrypt-cost=4")
    if level >= LEVEL_CHECKPOINTS:
        member.extra.append("--feature-gates=LeaseCheckpoint=true")
    if level >= LEVEL_JOIN:  # with the default identity, so that the sample opens like all others
        member.extra += ["--join=default=http://localhost:2380", "--allow-open-join",
                         "--initial-advertise-peer-urls=http://localhost:2380",
                         "--advertise-client-urls=http://localhost:2379"]
    member.start()
    compacted = fill(member, level, rng)
    if level >= LEVEL_CHECKPOINTS:
        wait_for_checkpoint(member)
    drop_first_segment(member)
    member.terminate()

    member.extra.remove("--snapshot-count=10")
    client = Client(member.start())
    tables = set(glob.glob(data + "/member/store/*/*.ldb"))
    write_changes(client, level >= LEVEL_USERS, rng, 3)
    if level >= LEVEL_CHECKPOINTS:
        wait_for_checkpoint(member)  # one that is only in the write-ahead log
    descriptions = {"killed": describe(client, level, compacted)}
    if level >= LEVEL_DETAILS:
        descriptions["killed"]["details"] = details(member, compacted)
    saved = snapshot(client)
    member.kill()
    assert set(glob.glob(data + "/member/store/*/*.ldb")) == tables, "the newest changes have been flushed"
    shutil.copytree(data, os.path.join(directory, "killed"))
    if saved:
        with open(os.path.join(directory, "snapshot.db"), "wb") as file:
            file.write(saved)

    client = Client(member.start())
    write_changes(client, level >= LEVEL_USERS, rng, 4)
    if level >= LEVEL_USERS:
        call_auth(client, "AuthEnable")
        log_in(client, "root")
    descriptions["stopped"] = describe(client, level, compacted)
    member.terminate()
    shutil.copytree(data, os.path.join(directory, "stopped"))
    return descriptions
