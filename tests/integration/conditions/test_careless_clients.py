"""Careless clients (careless.py) cannot kill a member with 256 MiB, stall it, or cost a modest client its lease.

QUORAL_CARELESS_SECONDS overrides the duration. With pytest's -s, the test prints each client and the members' memory.
"""

import collections
import contextlib
import itertools
import os
import pathlib
import random
import re
import select
import subprocess
import sys
import threading
import time
import types
import urllib.request

import grpc
import pytest

from conditions import careless
from conditions.deployment import RESTARTS, SECURED, TIGHT_MEMORY, Deployment, Member
from harness import native_client, support
from harness.client import Client, rpc
from harness.cluster import CALM
from harness.secret_cluster import CredentialCalls
from harness.secured_cluster import RootCalls

CLIENTS = 6  # at a time
CLIENT_BYTES = 1536 << 20  # a client that has buffered more of its responses is ended
STORE_BYTES = 800 << 20  # a larger store is emptied, or its quota would soon refuse all writes
LEASE_TTL_S = 20
BACKLOG_CPU_S = 10
# A long run fills the store to several times the memory. The applier's CPU time then includes paging, and deleting the
# store once can take most of BACKLOG_CPU_S.
PAGING_BACKLOG_CPU_S = 60


def allocated_bytes(process):
    found = re.search(r"RssAnon:\s*(\d+)", pathlib.Path("/proc/%d/status" % process.pid).read_text())
    return int(found[1]) << 10 if found else 0


def outcome_of(error):
    return "refused" if re.search("too many requests|memory", error.details()) else error.code().name


@contextlib.contextmanager
def repeating(action, clients, pause_s):
    """Calls action(client) in a thread, with each client in turn. Yields the counts of its outcomes."""
    stop, outcomes = threading.Event(), collections.Counter()

    def run():
        for client in itertools.takewhile(lambda _: not stop.wait(pause_s), itertools.cycle(clients)):
            try:
                action(client)
                outcomes["ok"] += 1
            except grpc.RpcError as error:
                outcomes[outcome_of(error)] += 1

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield outcomes
    finally:
        stop.set()
        thread.join()
        print(action.__name__, dict(outcomes))


@contextlib.contextmanager
def holding_lease(clients):
    """Keeps the lease of /app/leased alive through each client in turn, and checks that no keepalive is refused.

    Like clientv3, it waits up to the TTL for each keepalive. A member drops a call that is cancelled while queued, so
    with a short deadline, the lease would expire whenever a busy machine delayed every call by that much.
    """
    lease, futures, latencies_s = clients[0].grant(LEASE_TTL_S), [], []
    clients[0].put("/app/leased", lease=lease)

    def send_keepalive(client):
        began = time.monotonic()
        futures.append(client.calls.unary("etcdserverpb.Lease/LeaseKeepAlive").future(
            rpc.LeaseKeepAliveRequest(ID=lease).SerializeToString(), timeout=LEASE_TTL_S, wait_for_ready=True))
        futures[-1].add_done_callback(lambda _: latencies_s.append(time.monotonic() - began))

    try:
        with repeating(send_keepalive, clients, 0.5):
            yield
    finally:  # the report matters most when the lease has expired
        outcomes = collections.Counter(outcome_of(future) if future.exception() else "ok" for future in futures)
        print("keepalives", dict(outcomes), "by whole seconds of latency:",
              dict(collections.Counter(map(int, sorted(latencies_s)))))
    assert outcomes["ok"] and not outcomes["refused"]


def clean_up(admin):
    status = admin.call("Maintenance/Status", rpc.StatusRequest(), timeout=2)
    if status.dbSizeInUse > STORE_BYTES:
        admin.call("KV/Range", rpc.RangeRequest(key=b"/app/leased"), timeout=10)  # waits for a delete that timed out
        deleted = admin.call("KV/DeleteRange", rpc.DeleteRangeRequest(**careless.ALL), timeout=10)
        admin.call("KV/Compact", rpc.CompactionRequest(revision=deleted.header.revision), timeout=10)


def cpu_s(process, name):
    """Returns the most for any thread whose name contains `name`. The store's short-lived threads inherit theirs."""
    ticks = []
    for path in pathlib.Path("/proc/%d/task" % process.pid).iterdir():
        with contextlib.suppress(OSError):
            fields = (path / "stat").read_text().split()
            ticks += [int(fields[13]) + int(fields[14])] if name in fields[1] else []
    return max(ticks, default=0) / os.sysconf("SC_CLK_TCK")


class Backlogs:
    """Measures the work that a committed entry waits for in the applier's CPU time, which other load inflates less."""

    def __init__(self):
        self.awaited = {}  # process -> an index, and the CPU time when it was first awaited
        self.longest_s = 0

    def measure(self, member_and_admin):
        member, admin = member_and_admin
        process = member.process
        if process not in self.awaited and not has_rejoined(member, admin):
            return
        with contextlib.suppress(OSError):  # the member is being restarted
            before_s = cpu_s(process, "applier")
            status = admin.call("Maintenance/Status", rpc.StatusRequest(), timeout=2)
            index, since_s = self.awaited.get(process, (0, 0))
            if status.raftAppliedIndex < index:
                self.longest_s = max(self.longest_s, before_s - since_s)
            else:  # raftIndex comes from the applier, so it also stands still during a stall
                self.awaited[process] = max(status.raftIndex, status.raftAppliedIndex + 1), cpu_s(process, "applier")

    def assert_short(self, bound_s=BACKLOG_CPU_S):
        print("the longest backlog took %.1f s of CPU time" % self.longest_s)
        assert any(since_s for _, since_s in self.awaited.values()), "no applier was measured"
        assert self.longest_s < bound_s, "an applier has stalled"


class Crowd:
    """Keeps careless clients running, and fails as soon as a member has died."""

    def __init__(self, deployment, seed, lifetimes_s):
        self.deployment, self.lifetimes_s = deployment, lifetimes_s
        self.chance, self.seeds = random.Random(seed), itertools.count(seed * 3000)
        self.running = {}  # process -> when it is ended, and its lifetime until it has begun to send
        self.reports = collections.Counter()
        self.began, self.peak_bytes = time.monotonic(), 0

    def say(self, text):
        memory = [allocated_bytes(member.process) >> 20 for member in self.deployment.members]
        print("%5.0f s, %s MiB: %s" % (time.monotonic() - self.began, memory, text), flush=True)

    def start_client(self):
        seed = next(self.seeds)
        # Most clients use the same member, so that their demands add up.
        members, credentials = self.deployment.members, self.deployment.credentials()
        member = members[(seed // 30 + self.chance.choice((0, 0, 0, 0, 1, 2))) % len(members)]
        self.say("%d at %s: %s" % (seed, member.label, careless.Habits.of(seed, os.path.isfile(credentials))))
        process = support.spawn([sys.executable, "-m", "conditions.careless", str(seed), member.target, member.native,
                                 member.publish, credentials],
                                cwd=pathlib.Path(__file__).parents[1], stdout=subprocess.PIPE, text=True)
        self.running[process] = time.monotonic() + support.PATIENCE_S / 2, self.chance.choice(self.lifetimes_s)

    def end_client(self, process):
        assert process.poll() is None, "a careless client has failed"
        process.kill()
        self.reports.update(set(process.communicate()[0].split()))
        del self.running[process]

    def assert_members_live(self):
        for member in self.deployment.members:
            assert member.alive(), "%s exited with %d:\n%s" % (member.label, member.process.returncode, member.tail())
            self.peak_bytes = max(self.peak_bytes, allocated_bytes(member.process))

    def run(self, total_s, until):
        """Runs until `total_s` after the beginning, and further until the condition holds."""
        end = max(self.began + total_s, time.monotonic())
        while time.monotonic() < end or not until():
            assert time.monotonic() < end + 10 * support.PATIENCE_S, "the cluster makes no progress"
            for process, (ends_at, lifetime_s) in list(self.running.items()):
                if lifetime_s and select.select([process.stdout], [], [], 0)[0]:
                    self.running[process] = time.monotonic() + lifetime_s, None
                elif time.monotonic() > ends_at or allocated_bytes(process) > CLIENT_BYTES:
                    self.end_client(process)
            if len(self.running) < CLIENTS:
                self.start_client()
            time.sleep(0.05)
            self.assert_members_live()

    def stop(self):
        for process in list(self.running):
            self.end_client(process)
        self.say("the peak was %d MiB; clients: %s" % (self.peak_bytes >> 20, dict(self.reports)))


def has_rejoined(member, admin):
    """A member is ready once it has applied its own registration, and so everything before its start."""
    try:
        return member.log_entries("ready to serve") and \
            not admin.call("Maintenance/Status", rpc.StatusRequest(), timeout=5).isLearner
    except grpc.RpcError:
        return False


def when_available(call, *arguments):
    """A request times out while its member is still working on the floods' requests, or on their expired leases."""
    def attempt():
        try:
            return [call(*arguments)]
        except grpc.RpcError as error:
            assert error.code() == grpc.StatusCode.UNAVAILABLE, error
            return None

    return support.wait_until("the member responds", attempt, 10 * support.PATIENCE_S)[0]


def assert_hashes_agree(admins):
    revision = when_available(admins[0].put, "/app/last")  # later than any compaction
    hashes = set()
    for admin in admins:
        assert when_available(admin.get, "/app/last")  # linearizable, so the member has reached the revision
        response = admin.call("Maintenance/HashKV", rpc.HashKVRequest(revision=revision), 10 * support.PATIENCE_S)
        hashes.add((response.compact_revision, response.hash))
    assert len(hashes) == 1


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("security", ["open", pytest.param(SECURED, marks=pytest.mark.hunt)])
def test_no_member_is_killed(build, new_cluster, seed, scale, security):
    if build.sanitizers:
        pytest.skip("a sanitizer needs more memory than the limit allows")
    seconds = float(os.environ.get("QUORAL_CARELESS_SECONDS", scale(18, hunt=900)))
    deployment = Deployment(build, new_cluster, {TIGHT_MEMORY, RESTARTS, security}, join=True)
    cluster, members = deployment.cluster, deployment.members
    for member in members:
        member.extra += ["--gateways=4", "--quota-backend-bytes=%d" % (4 << 30)]
    cluster.start()
    admins = [deployment.admin(member) for member in members]
    # The modest client has the same user as the careless ones.
    modest = [Client(member, RootCalls(member.target, deployment.credentials()) if security == SECURED else None)
              for member in members]

    def put(client):
        client.call("KV/Put", rpc.PutRequest(key=b"/app/modest"), timeout=5)

    crowd = Crowd(deployment, seed, lifetimes_s=scale((3, 4, 6), hunt=(3, 6, 12, 40)))
    restarts = max(2, int(seconds // 180))
    backlogs = Backlogs()
    with holding_lease(modest), repeating(backlogs.measure, zip(members, admins), 0.2):
        with repeating(put, modest, 0.2) as puts, repeating(clean_up, admins, 3):
            crowd.run(seconds / (restarts + 1), until=lambda: crowd.reports["answered"] >= 2)
            for number in range(restarts):
                member, is_replaced = crowd.chance.choice(members), number == restarts // 2
                crowd.say("%s %s" % ("replacing" if is_replaced else "restarting", member.label))
                cluster.wipe(member) if is_replaced else member.kill()
                member.start(wait=False)
                crowd.run(seconds * (number + 2) / (restarts + 1),
                          until=lambda: has_rejoined(member, admins[members.index(member)]))
            crowd.stop()
        assert all(when_available(admin.get, "/app/leased") for admin in admins), "the lease has expired"

    assert puts["ok"] and not puts["refused"]
    # All stores must open again in the same memory. The restart also drops the requests that are still queued.
    crowd.assert_members_live()
    for member in members:
        member.kill()
    for member in members:
        member.start(wait=False)
    for member in members:
        member.wait_ready(10 * support.PATIENCE_S)
    assert_hashes_agree(admins)
    backlogs.assert_short(scale(BACKLOG_CPU_S, hunt=PAGING_BACKLOG_CPU_S))
    crowd.assert_members_live()
    for member in members:
        assert member.wait_for_log("set the memory budget")["memory-budget-bytes"] == 256 << 20


def fill(admin: Client, kind: str, count: int, key_bytes: int = 30) -> None:
    """Sends requests of one kind, some at a time, so that the crowd meets a large store on any machine."""
    requests = careless.Requests(careless.Habits(kind, "grpc", 1, 100, key_bytes, 10, False, True), seed=-1)
    began, errors = time.monotonic(), collections.Counter()
    for _ in range(count // 100):
        batch = [requests.next() for _ in range(100)]
        futures = [admin.calls.unary(careless.full_name(method)).future(request.SerializeToString())
                   for method, request in batch]
        errors.update(future.details() for future in futures if future.exception())
    print("%d requests for %s took %.0f s: %s" % (count, kind, time.monotonic() - began, dict(errors)))
    assert errors.total() < count / 2


def test_a_member_does_not_compile_the_rights_after_each_change(new_cluster) -> None:
    """A gateway that did so fell behind a series of changes, and delayed keepalives until leases expired."""
    cluster = new_cluster("--gateways=2", secret=True, size=1, timing=CALM)
    member = cluster.members[0]
    admin = Client(member, CredentialCalls(member.target, cluster.credentials("root")))
    for role in careless.SHARED_ROLES:
        cluster.administer("role", "add", role)

    def cpu_of_changes_s(prefix: str) -> float:
        before_s = cpu_s(member.process, "applier") + cpu_s(member.process, "gateway")
        for number in range(300):
            admin.call("Auth/RoleAdd", careless.auth.AuthRequest(name="%s%d" % (prefix, number)))
        return cpu_s(member.process, "applier") + cpu_s(member.process, "gateway") - before_s

    few_users_s = cpu_of_changes_s("early")
    fill(admin, "users", 12000)
    assert cpu_of_changes_s("late") < 5 * few_users_s + 0.2


@pytest.mark.hunt
@pytest.mark.timeout(3600)
def test_a_careless_root_does_not_kill_a_member(build, new_cluster, seed) -> None:
    if build.sanitizers:
        pytest.skip("a sanitizer needs more memory than the limit allows")
    cluster = new_cluster("--gateways=4", "--quota-backend-bytes=%d" % (4 << 30), secret=True, size=1, timing=CALM,
                          directory=support.scratch("conditions"),
                          make=lambda binary, data_dir, label: Member(binary, data_dir, label, {TIGHT_MEMORY}))
    member, root = cluster.members[0], cluster.credentials("root")
    admin, tls = Client(member, CredentialCalls(member.target, root)), careless.tls_context(root)
    for role in careless.SHARED_ROLES:
        cluster.administer("role", "add", role)
    for arguments in ("users", 18000), ("credentials", 3000), ("services", 30000), ("permissions", 500, 2000):
        fill(admin, *arguments)

    def list_services(url: str) -> None:
        """Keeps the directory of services in the member's memory."""
        with contextlib.suppress(OSError), urllib.request.urlopen(url + "/v3/services", timeout=5, context=tls):
            pass

    crowd = Crowd(types.SimpleNamespace(members=[member], credentials=lambda: root), seed, lifetimes_s=(3, 6, 12))
    backlogs = Backlogs()
    with holding_lease([admin]), repeating(backlogs.measure, [(member, admin)], 0.2):
        with repeating(list_services, [member.url], 2), repeating(clean_up, [admin], 3):
            crowd.run(float(os.environ.get("QUORAL_CARELESS_SECONDS", 300)),
                      until=lambda: crowd.reports["answered"] >= len(careless.ROOT_KINDS))
            crowd.stop()
        assert when_available(admin.get, "/app/leased"), "the lease has expired"
    member.kill()
    member.start(10 * support.PATIENCE_S)
    when_available(admin.put, "/app/last")
    for listing in "user", "role", "credentials":
        print(listing, len(cluster.ctl(listing, "list")[1].splitlines()))
    backlogs.assert_short()
    crowd.assert_members_live()


@pytest.mark.hunt
def test_empty_deletes_among_deleted_keys_do_not_stall_the_applier(build, new_cluster):
    if build.sanitizers:
        pytest.skip("a sanitizer inflates CPU time")
    member = new_cluster("--max-txn-ops=10000", size=1, timing=CALM).leader()
    admin, backlogs = Client(member), Backlogs()
    for first in range(0, 200000, 10000):
        puts = [{"request_put": {"key": b"k%07d" % (number * 7919 % 200000)}} for number in range(first, first + 10000)]
        when_available(admin.call, "KV/Txn", rpc.TxnRequest(success=puts))
    when_available(admin.delete, "k", True)
    deletes = [{"request_put": {"key": b"a"}}] + [{"request_delete_range": {"key": b"j", "range_end": b"k"}}] * 3000
    backlogs.measure((member, admin))
    with repeating(backlogs.measure, [(member, admin)], 0.2):
        with contextlib.suppress(grpc.RpcError):  # it is applied even if it times out
            admin.call("KV/Txn", rpc.TxnRequest(success=deletes))
        assert when_available(admin.get, "a") is not None
    backlogs.assert_short()


@pytest.mark.hunt
def test_ranges_that_skip_long_keys_do_not_kill_a_member(build, new_cluster):
    """The ranges are admitted while they are small. Then all of them reach keys that are newer than their revision."""
    if build.sanitizers:
        pytest.skip("a sanitizer needs more memory than the limit allows")
    member = Deployment(build, new_cluster, {TIGHT_MEMORY}).cluster.start().leader()
    admin = Client(member)
    for first in range(0, 30000, 100):
        puts = [{"request_put": {"key": b"k%05d" % number}} for number in range(first, first + 100)]
        revision = admin.call("KV/Txn", rpc.TxnRequest(success=puts)).header.revision
    when_available(admin.put, "k15000" + "x" * 1000000)
    request = rpc.RangeRequest(key=b"k", range_end=b"l", revision=revision, limit=1,
                               sort_order=rpc.RangeRequest.DESCEND)
    channels = [support.Calls(member.target) for _ in range(30)]
    futures = [calls.unary("etcdserverpb.KV/Range").future(request.SerializeToString()) for calls in channels * 10]
    codes = {future.code() for future in futures}
    assert member.alive()
    assert codes - {grpc.StatusCode.RESOURCE_EXHAUSTED} == {grpc.StatusCode.OK}
    assert admin.call("KV/Range", request).kvs[0].key == b"k29999"


@pytest.mark.parametrize("fields", [
    pytest.param({"limit": 8000}, id="unread"),
    pytest.param({"min_mod_revision": 1 << 40}, id="filtered", marks=pytest.mark.hunt),
    pytest.param({"count_only": True}, id="counted", marks=pytest.mark.hunt)])
def test_transactions_that_list_beside_long_keys_do_not_kill_a_member(build, new_cluster, fields):
    """The long key is outside the range, but it is next in the history, so every read of an old revision copies it."""
    if build.sanitizers:
        pytest.skip("a sanitizer needs more memory than the limit allows")
    member = Deployment(build, new_cluster, {TIGHT_MEMORY}).cluster.start().leader()
    admin = Client(member)
    for first in range(0, 30000, 100):
        puts = [{"request_put": {"key": b"k%030d" % number}} for number in range(first, first + 100)]
        revision = when_available(admin.call, "KV/Txn", rpc.TxnRequest(success=puts)).header.revision
    when_available(admin.put, b"z" * 1000000)
    when_available(admin.call, "KV/DeleteRange", rpc.DeleteRangeRequest(key=b"z" * 1000000))
    listing = rpc.RangeRequest(key=b"k", range_end=b"l", revision=revision, **fields)
    txn = rpc.TxnRequest(success=[{"request_put": {"key": b"a"}}, {"request_range": listing}])
    clients = [native_client.Client(member.native) for _ in range(300)]
    for client in clients:
        client.hello()
    calls = [client.begin("etcdserverpb.KV/Txn", txn.SerializeToString(), end=True) for client in clients]
    # The member interleaves the transactions, so even the first response waits for much of the work of all 300.
    for client in clients:
        support.wait_until("a response has begun", lambda: not member.alive() or client.socket.poll(0),
                           seconds=10 * support.PATIENCE_S)
    assert member.alive()
    answered = 0
    for client, call in zip(clients, calls):
        try:
            body = client.finish(call, 10 * support.PATIENCE_S)
        except native_client.Refused as refusal:  # how many the member ends depends on the machine
            assert re.search("too many requests|memory|timed out", refusal.text), refusal
            continue
        listed = rpc.TxnResponse.FromString(body).responses[1].response_range
        assert listed.count == 30000
        assert [kv.key for kv in listed.kvs] == [b"k%030d" % number for number in range(listing.limit)]
        answered += 1
    assert answered > 0 and member.alive()
