"""What one member has acknowledged works at once on the next (docs/concepts/guarantees.md#the-next-member).

The leader makes a change, and a follower that has not received it yet gets a call that depends on it. A member waits
only for WAIT_S, so a stale answer is wrong if it comes sooner. A later one proves nothing, and the case starts over.
"""

import contextlib
import os
import pathlib
import signal
import time
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import zmq.auth

from api.diff_canon import rpc
from api.next_member import CALLERS, HOLD_S, WAIT_S, Caller, GrpcCaller, JsonCaller, Lagging, Refused, ZeromqCaller
from harness import native_client, resources, support
from harness.client import prefix_end
from harness.cluster import CALM
from harness.relay import RelayedServer
from harness.secret_cluster import curve_keys

DENIED = "etcdserver: permission denied"
FUTURE = "etcdserver: mvcc: required revision is a future revision"
FLAGS = ("--bcrypt-cost=4", "--auth-token-ttl=36000", "--strict-reconfig-check=false")
PASSWORD = "secret"


class Data:
    """One case's prefix, lease and key. The key leads an election, so that every service has something to work on."""

    def __init__(self) -> None:
        self.name = uuid.uuid4().hex
        self.prefix = b"/data/" + self.name.encode()
        self.permission = {"permType": "READWRITE", "key": self.prefix, "range_end": prefix_end(self.prefix)}
        self.value = os.urandom(16)

    def grant(self, root: Caller) -> None:
        self.lease = root("lease/grant", TTL=3600).ID
        self.key = b"%s/%x" % (self.prefix, self.lease)

    def put(self, root: Caller) -> None:
        self.revision = root("kv/put", key=self.key, value=self.value, lease=self.lease).header.revision
        self.leader = {"name": self.prefix, "key": self.key, "rev": self.revision, "lease": self.lease}
        self.at_revision = {"key": self.key, "revision": self.revision, "serializable": True}

    def create(self, root: Caller) -> None:
        self.grant(root)
        self.put(root)


# ---- dependent calls: each returns a false value, or raises Refused, if the member has missed the change ----

Call = Callable[[Caller, Data], Any]


def refusal(caller: Caller, path: str, **fields: Any) -> str:
    """Returns the text of the error, which is empty if the call succeeds."""
    try:
        response = caller(path, **fields)
    except Refused as error:
        return str(error)
    return response.cancel_reason if path == "watch" else ""


def watch(caller: Caller, data: Data) -> bool:
    request = rpc.WatchRequest(create_request={"key": data.key, "start_revision": data.revision})
    with contextlib.closing(caller.responses("watch", request)) as responses:
        response = next(each for each in responses if each.canceled or each.events)
    if response.canceled:
        raise Refused(response.cancel_reason)
    return response.events[0].kv.value == data.value


def snapshot(caller: Caller, data: Data) -> bool:
    return data.value in b"".join(part.blob for part in caller.all("maintenance/snapshot"))


def is_listed(caller: Caller, data: Data) -> bool:
    return data.lease in [lease.ID for lease in caller("lease/leases").leases]


def txn_get(caller: Caller, data: Data, *more: dict) -> Any:
    return caller("kv/txn", success=[{"request_range": data.at_revision}, *more]).responses[0].response_range.kvs


def login(caller: Caller, name: str, password: str = PASSWORD) -> bool:
    caller.token = caller("auth/authenticate", name=name, password=password).token
    return True


ON_KEYS: dict[str, Call] = {
    "get": lambda c, d: c("kv/range", key=d.key).kvs,
    "serializable get": lambda c, d: c("kv/range", **d.at_revision).kvs,
    "range stream": lambda c, d: c("rangestream", **d.at_revision).range_response.kvs,
    "serializable txn": txn_get,
    "writing txn": lambda c, d: txn_get(c, d, {"request_put": {"key": d.key}}),
    "put": lambda c, d: c("kv/put", key=d.key, ignore_value=True, lease=d.lease),
    "delete": lambda c, d: c("kv/deleterange", key=d.key).deleted,
    "watch": watch,
    "lease keys": lambda c, d: c("lease/timetolive", ID=d.lease, keys=True).keys,
    "revoke": lambda c, d: c("lease/revoke", ID=d.lease),
    "lock": lambda c, d: c("lock/lock", name=d.prefix, lease=d.lease).key == d.key,
    "unlock": lambda c, d: c("lock/unlock", key=d.key),
    "campaign": lambda c, d: c("election/campaign", name=d.prefix, lease=d.lease).leader.rev == d.revision,
    "proclaim": lambda c, d: c("election/proclaim", leader=d.leader),
    "leader": lambda c, d: c("election/leader", name=d.prefix).kv.value == d.value,
    "observe": lambda c, d: c("election/observe", name=d.prefix).kv.value == d.value,
    "resign": lambda c, d: c("election/resign", leader=d.leader),
}
ON_STORE: dict[str, Call] = {
    "snapshot": snapshot,
    "hashkv": lambda c, d: c("maintenance/hashkv", revision=d.revision),
    "compact": lambda c, d: c("kv/compaction", revision=d.revision),
}
CALLS: dict[str, Call] = ON_KEYS | ON_STORE | {
    "grant": lambda c, d: c("lease/grant", TTL=3600),
    "keepalive": lambda c, d: c("lease/keepalive", ID=d.lease).TTL > 0,
    "time to live": lambda c, d: c("lease/timetolive", ID=d.lease).TTL > 0,
    "leases": is_listed,
    "lease is not listed": lambda c, d: not is_listed(c, d),
    "lease has expired": lambda c, d: c("lease/timetolive", ID=d.lease).TTL == -1,
    "lease has no keys": lambda c, d: not c("lease/timetolive", ID=d.lease, keys=True).keys,
    "lease id is free": lambda c, d: c("lease/grant", ID=d.lease, TTL=3600),
    "key is gone": lambda c, d: not c("kv/range", key=d.key).kvs,
    "history is gone": lambda c, d: "compacted" in refusal(c, "kv/range", key=d.key, revision=d.revision),
    "role get": lambda c, d: c("auth/role/get", role=d.name).perm,
    "role add": lambda c, d: c("auth/role/add", name=d.name),
    "user get": lambda c, d: c("auth/user/get", name=d.name),
    "user add": lambda c, d: c("auth/user/add", name=d.name, password=PASSWORD),
    "user list": lambda c, d: c("auth/user/list").users,
    "grant role": lambda c, d: c("auth/user/grant", user=d.name, role="app"),
    "login": lambda c, d: login(c, d.name),
    "login as app": lambda c, d: login(c, "app") and c("kv/put", key=d.key),
    "status": lambda c, d: c("maintenance/status"),
    "hash": lambda c, d: c("maintenance/hash"),
    "no alarms": lambda c, d: not c("maintenance/alarm").alarms,
    "member list": lambda c, d: c("cluster/member/list").members,
    "member is listed": lambda c, d: d.member in [m.ID for m in c("cluster/member/list", linearizable=True).members],
    "member update": lambda c, d: c("cluster/member/update", ID=d.member, peerURLs=[d.peer_url]),
    "member remove": lambda c, d: c("cluster/member/remove", ID=d.member),
}
# One call for each place that checks a permission.
CHECKED = ["get", "serializable get", "writing txn", "put", "watch", "lease keys", "lock"]


# ---- changes: each prepares its case, and then makes the change while the follower is held ----

Change = Callable[[Lagging, Caller, Data], None]


def put(site: Lagging, caller: Caller, data: Data) -> None:
    data.grant(site.root)
    with site.holding(caller):
        data.put(site.root)


def delete(site: Lagging, caller: Caller, data: Data) -> None:
    data.create(site.root)
    with site.holding(caller):
        site.root("kv/deleterange", key=data.key)


def compact(site: Lagging, caller: Caller, data: Data) -> None:
    data.create(site.root)
    revision = site.root("kv/put", key=data.key).header.revision
    with site.holding(caller):
        site.root("kv/compaction", revision=revision)


def grant_lease(site: Lagging, caller: Caller, data: Data) -> None:
    with site.holding(caller):
        data.create(site.root)


def revoke_lease(site: Lagging, caller: Caller, data: Data) -> None:
    data.create(site.root)
    with site.holding(caller):
        site.root("lease/revoke", ID=data.lease)


def disarm(site: Lagging, caller: Caller, data: Data) -> None:
    data.create(site.root)
    alarm = {"alarm": "NOSPACE", "memberID": site.cluster.id_of(site.leader)}
    site.root("maintenance/alarm", action="ACTIVATE", **alarm)
    with site.holding(caller):
        site.root("maintenance/alarm", action="DEACTIVATE", **alarm)


def add_member(site: Lagging, caller: Caller, data: Data) -> None:
    for member in site.root("cluster/member/list", linearizable=True).members:
        if member.isLearner:
            site.root("cluster/member/remove", ID=member.ID)
    data.peer_url = "https://127.0.0.1:%d" % support.free_ports(1)[0]
    with site.holding(caller):
        data.member = site.root("cluster/member/add", peerURLs=[data.peer_url], isLearner=True).member.ID


def grant_permission(site: Lagging, caller: Caller, data: Data) -> None:
    data.create(site.root)
    with site.holding(caller):
        site.root("auth/role/grant", name="app", perm=data.permission)


def grant_role(site: Lagging, caller: Caller, data: Data) -> None:
    data.create(site.root)
    site.root("auth/role/add", name=data.name)
    site.root("auth/role/grant", name=data.name, perm=data.permission)
    with site.holding(caller):
        site.root("auth/user/grant", user="app", role=data.name)


def grant_root(site: Lagging, caller: Caller, data: Data) -> None:
    data.create(site.root)
    refusal(site.root, "auth/user/revoke", name="admin", role="root")  # the first case has nothing to revoke
    with site.holding(caller):
        site.root("auth/user/grant", user="admin", role="root")


def add_user(site: Lagging, caller: Caller, data: Data) -> None:
    with site.holding(caller):
        site.root("auth/user/add", name=data.name, password=PASSWORD)


def change_password(site: Lagging, caller: Caller, data: Data) -> None:
    site.root("auth/user/add", name=data.name, password="old")
    with site.holding(caller):
        site.root("auth/user/changepw", name=data.name, password=PASSWORD)


def add_certificate_user(site: Lagging, caller: Caller, data: Data) -> None:
    data.create(site.root)
    turn_on(site)
    site.root("auth/user/delete", name="app")
    with site.holding(caller):
        site.root("auth/user/add", name="app", options={"no_password": True})
        site.root("auth/user/grant", user="app", role="app")


def turn_on(site: Lagging) -> None:
    site.root("auth/enable")
    if site.leader.url_scheme == "http":
        login(site.root, "root")


def enable(site: Lagging, caller: Caller, data: Data) -> None:
    data.create(site.root)
    site.root("auth/disable")
    with site.holding(caller):
        turn_on(site)


def enable_and_log_in(site: Lagging, caller: Caller, data: Data) -> None:
    data.create(site.root)
    site.root("auth/disable")
    with site.holding(caller):
        turn_on(site)
        site.relay.delay(2 * HOLD_S)  # so that the follower applies the two changes separately
        caller.token = site.root("auth/authenticate", name="app", password=PASSWORD).token


def log_in(site: Lagging, caller: Caller, data: Data) -> None:
    data.create(site.root)
    turn_on(site)
    with site.holding(caller):
        caller.token = site.root("auth/authenticate", name="app", password=PASSWORD).token


def disable(site: Lagging, caller: Caller, data: Data) -> None:
    data.create(site.root)
    turn_on(site)
    with site.holding(caller):
        site.root("auth/disable")


def check(site: Lagging, caller: Caller, cases: dict[Change, list[str]]) -> None:
    """Runs each change with each of its calls, and reports all wrong answers together."""
    def verdict(change: Change, call: Call) -> str | None:
        data = Data()
        change(site, caller, data)
        try:
            result = "right" if call(caller, data) else "a stale answer"
        except Refused as error:
            result = "refused: %s" % error
        return None if result != "right" and site.may_have_given_up() else result

    wrong = []
    for change, names in cases.items():
        for name in (name for name in names if name != "range stream" or not isinstance(caller, JsonCaller)):
            case = "%s, then %s" % (change.__name__, name)
            if (result := support.wait_until(case, lambda: verdict(change, CALLS[name]))) != "right":
                wrong.append("%s: %s" % (case, result))
    support.check(not wrong, "\n".join(wrong))


# ---- setups ----

class WithSecret(Lagging):
    def __init__(self, new_cluster: Callable) -> None:
        super().__init__(new_cluster(*FLAGS, secret=True, timing=CALM, make=RelayedServer, start=False))
        for user in ("root", "app", "admin"):
            path = self.cluster.credentials(user) if user == "root" else self.cluster.create(user, "--readwrite=/own/")
            self.cluster.administer("credentials", "export", path, path + ".tls")
        self.root = GrpcCaller(self.leader, self.cluster.credentials("root") + ".tls")
        self.cluster.list(self.follower)  # the follower now knows the credentials

    def connect(self, protocol: str, user: str) -> Any:
        path = self.cluster.credentials(user)
        return CALLERS[protocol](self.follower, path + ".tls", curve_keys(path))


class WithCertificates(Lagging):
    def __init__(self, new_cluster: Callable) -> None:
        super().__init__(new_cluster(*FLAGS, secured=["/data/", "/own/"], timing=CALM, make=RelayedServer, start=False))
        self.root = GrpcCaller(self.leader, self.cluster.credentials("root"))

    def connect(self, protocol: str) -> Any:
        directory = self.cluster.credentials("app")
        own, server = (zmq.auth.load_certificate(directory + name) for name in ("/native_secret", "/native-server"))
        return CALLERS[protocol](self.follower, directory, (own, server[0]))


@pytest.fixture(scope="module")
def secret(new_cluster: Callable) -> WithSecret:
    return WithSecret(new_cluster)


@pytest.fixture(scope="module")
def certificates(new_cluster: Callable) -> WithCertificates:
    return WithCertificates(new_cluster)


@pytest.fixture(scope="module")
def passwords(new_cluster: Callable) -> Lagging:
    site = Lagging(new_cluster(*FLAGS, zeromq=True, timing=CALM, make=RelayedServer, start=False))
    site.root = GrpcCaller(site.leader)
    for name in ("root", "app"):
        site.root("auth/user/add", name=name, password=PASSWORD)
        site.root("auth/role/add", name=name)
        site.root("auth/user/grant", user=name, role=name)
    site.root("auth/role/grant", name="app", perm={"permType": "READWRITE", "key": b"\0", "range_end": b"\0"})
    return site


# ---- tests ----

pytestmark = pytest.mark.xdist_group("next_member")
each_protocol = pytest.mark.parametrize("protocol", CALLERS)
# JSON shares its gateway with gRPC, so CI runs only the common changes over it.
json_in_hunt = pytest.mark.parametrize("protocol", ["grpc", pytest.param("json", marks=pytest.mark.hunt), "zeromq"])


@each_protocol
def test_changes_of_data(secret: WithSecret, protocol: str) -> None:
    check(secret, secret.connect(protocol, "root"), {
        put: [*ON_KEYS, *ON_STORE],
        delete: ["key is gone", "lease has no keys"],
        compact: ["history is gone"],
        grant_lease: ["put", "keepalive", "time to live", "lease keys", "leases", "revoke", "lock"],
        revoke_lease: ["key is gone", "lease is not listed", "lease has expired", "lease id is free"],
        disarm: ["put", "writing txn", "grant", "no alarms"],
        add_member: ["member is listed", "member update", "member remove"],
        add_user: ["user get", "grant role"]})


@each_protocol
def test_new_permissions(secret: WithSecret, protocol: str) -> None:
    check(secret, secret.connect(protocol, "app"), {grant_permission: [*ON_KEYS], grant_role: [*CHECKED, "role get"]})


@json_in_hunt
def test_new_administrator(secret: WithSecret, protocol: str) -> None:
    check(secret, secret.connect(protocol, "admin"),
          {grant_root: [*ON_STORE, "hash", "leases", "role add", "user add", "user list"]})


@json_in_hunt
def test_certificates(certificates: WithCertificates, protocol: str) -> None:
    check(certificates, certificates.connect(protocol), {
        enable: [*CHECKED, "grant", "revoke"], add_certificate_user: [*CHECKED, "grant"], disable: [*ON_STORE]})


@json_in_hunt
def test_passwords(passwords: Lagging, protocol: str) -> None:
    with_tokens = [] if protocol == "zeromq" else [*CHECKED, "grant", "keepalive", "time to live"]
    check(passwords, CALLERS[protocol](passwords.follower), {
        disable: [*CHECKED, "grant", "status", "member list", "snapshot"],  # first, while the caller is anonymous
        enable: ["login as app"], add_user: ["login"], change_password: ["login"],
        enable_and_log_in: with_tokens, log_in: with_tokens})


@each_protocol
def test_denied_writes_stay_out_of_the_log(secret: WithSecret, protocol: str) -> None:
    caller, key = secret.connect(protocol, "app"), Data().prefix
    assert refusal(caller, "kv/put", key=key) == DENIED
    assert refusal(caller, "kv/deleterange", key=key) == DENIED
    assert refusal(caller, "kv/txn", success=[{"request_put": {"key": key}}]) == DENIED
    # Members append entries of their own at any time, so the log's length proves nothing.
    allowed = b"/own" + Data().prefix
    caller("kv/put", key=allowed)
    log = b"".join(path.read_bytes() for path in pathlib.Path(secret.follower.data_dir).rglob("*.wal"))
    assert (allowed in log, key in log) == (True, False)


def test_a_refusal_waits_only_until_the_member_has_caught_up(secret: WithSecret) -> None:
    caller = secret.connect("grpc", "app")

    def is_early() -> bool:
        began = time.monotonic()
        assert refusal(caller, "kv/put", key=b"/forbidden") == DENIED
        return time.monotonic() - began < WAIT_S

    support.wait_until("one refusal comes before the wait times out", is_early)


def check_pipeline(site: Lagging, caller: ZeromqCaller, change: Change) -> None:
    """Every third put needs the change. The puts continue while it arrives, so that later ones could overtake."""
    def all_succeed() -> bool:
        data, calls, revisions = Data(), [], []
        change(site, caller, data)
        for key in [data.key, b"/own/a", b"/own/b"] * 20:
            calls.append(caller.session.begin("etcdserverpb.KV/Put", rpc.PutRequest(key=key).SerializeToString()))
            time.sleep(0.0005)
        for call in calls:
            try:
                revisions.append(rpc.PutResponse.FromString(caller.session.finish(call)).header.revision)
            except native_client.Refused as error:
                assert error.text == DENIED and site.may_have_given_up()
        assert revisions == sorted(revisions)
        return len(revisions) == len(calls)

    for _ in range(5):
        support.wait_until("the member catches up in time", all_succeed)


def test_a_session_keeps_its_order_after_a_grant(secret: WithSecret) -> None:
    check_pipeline(secret, secret.connect("zeromq", "app"), grant_permission)


def test_a_session_keeps_its_order_after_auth_enable(certificates: WithCertificates) -> None:
    check_pipeline(certificates, certificates.connect("zeromq"), enable)


def test_refusals_and_snapshots_need_no_quorum(secret: WithSecret, scale: Callable) -> None:
    """While the follower still trusts its leader, each wait times out. Only the hunt waits until it has none."""
    data = Data()
    roots, apps = ([secret.connect(protocol, user) for protocol in CALLERS] for user in ("root", "app"))
    data.create(roots[0])

    def ask(root: Caller, app: Caller) -> None:
        assert refusal(app, "kv/put", key=data.key) == DENIED
        assert refusal(app, "kv/range", **data.at_revision) == DENIED
        assert DENIED in refusal(app, "watch", create_request={"key": data.key})
        assert refusal(root, "kv/range", key=data.key, revision=data.revision + 1, serializable=True) == FUTURE
        assert is_listed(root, data)

    def ask_all() -> None:
        with ThreadPoolExecutor() as pool:
            list(pool.map(ask, roots, apps))
        for root in roots:
            assert snapshot(root, data)

    resources.defer(secret.cluster.lead, secret.leader)
    for member in secret.cluster.members:
        if member is not secret.follower:
            resources.defer(member.process.send_signal, signal.SIGCONT)
            member.pause()
    ask_all()
    if scale(False, hunt=True):
        support.wait_until("the follower has no leader", lambda: not secret.cluster.status(secret.follower).leader)
        ask_all()
