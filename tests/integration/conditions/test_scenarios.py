"""The main client scenarios under each condition and each pair of conditions. CI runs the cheaper ones.

secured       TLS, CURVE and authentication, as in docs/guides/tls.md
slow_link     20 Mbit/s between clients and members, with 100 KB values
tight_memory  256 MiB per member, which holds 300 MB in 100 KB values
restarts      a rolling restart; every client must complete a step while each member is down

To run one: pytest conditions -k "test_watch and slow_link". After a scenario, the test checks that its conditions were
in effect. Requests may fail only under `restarts`, and only with the errors that clients.py lists.
"""

import functools
import importlib
import itertools
import json
import os
import subprocess
import time

import pytest

from conditions.clients import Follower, PlainSubscriber, Writer, interruptible, run_tool
from conditions.console import Console
from conditions.deployment import ARCHIVE, CONDITIONS, RESTARTS, SECURED, SLOW_LINK, TIGHT_MEMORY, Deployment
from conditions.workload import Interrupted, Runner, Workload
from harness import resources, support

LONG_TTL = 600  # does not run out during a test
PAGE_KEYS = 100


def under_conditions(in_ci=(SECURED, RESTARTS), browser=False):
    """Runs a scenario under each condition and each pair."""
    def case(*conditions):
        marks = [] if len(conditions) == 1 and conditions[0] in in_ci else [pytest.mark.hunt]
        if SLOW_LINK in conditions:
            marks.append(pytest.mark.isolated)
        if conditions == (TIGHT_MEMORY,):
            marks.append(pytest.mark.xdist_group(TIGHT_MEMORY))
        if conditions == (SECURED,) and not browser:
            marks.append(pytest.mark.smoke)
        return pytest.param(frozenset(conditions), id="-".join(conditions), marks=marks)

    return pytest.mark.parametrize(
        "conditions", [case(*each) for size in (1, 2) for each in itertools.combinations(CONDITIONS, size)])


@pytest.fixture(scope="module")
def shared_deployment(build, new_cluster):
    """Filling the members takes longer than most scenarios, so those under tight_memory alone share a cluster."""
    @functools.cache
    def get():
        with resources.outer_scope():
            return Deployment(build, new_cluster, frozenset([TIGHT_MEMORY])).start()

    return get


@pytest.fixture
def deployment(request, build, new_cluster, shared_deployment, conditions):
    if TIGHT_MEMORY in conditions and build.sanitizers:
        pytest.skip("a sanitizer needs more memory than the limit allows")
    if conditions == {TIGHT_MEMORY}:
        return shared_deployment()
    if SLOW_LINK in conditions:
        request.getfixturevalue("network")
    return Deployment(build, new_cluster, conditions).start()


@pytest.fixture
def runner(deployment):
    return Runner(deployment.members, RESTARTS in deployment.conditions)


@pytest.fixture
def quoral(monkeypatch):
    monkeypatch.syspath_prepend(os.path.join(support.ROOT, "client", "python", "src"))
    return importlib.import_module("quoral")


@pytest.fixture
def connect(quoral, deployment):
    """connect() returns a new client of the Python package."""
    def new(target=deployment):
        client = quoral.Client(target.cluster.native, support.PATIENCE_S, credentials=target.credentials())
        resources.defer(client.close)
        return client

    return new


@pytest.fixture
def new_writer(quoral, deployment, connect):
    return lambda prefix: Writer(quoral, connect(), deployment, prefix)


@pytest.fixture(scope="session")
def reference_etcdctl():
    return support.reference()[2]


@pytest.fixture
def etcdctl(deployment, reference_etcdctl):
    return deployment.etcdctl(reference_etcdctl)


def assert_values(deployment, quoral, client, keys):
    """Reads the keys, a page of them at a time."""
    for first in range(0, len(keys), PAGE_KEYS):
        page = keys[first:first + PAGE_KEYS]
        for key, future in [(key, client.begin(quoral.get(key))) for key in page]:
            assert future.result().value == deployment.value(key), key


@under_conditions(in_ci=(SECURED,))
def test_kv(deployment, runner, quoral, connect, new_writer, etcdctl):
    """Acknowledged writes are readable at once and never lost, and concurrent transactions are atomic."""
    writer = new_writer("/app/kv/python/")
    written_by_etcdctl, increments = {}, []

    def put_with_etcdctl(number):
        key = "/app/kv/etcdctl/%d" % number
        value = deployment.value(key).decode()
        written_by_etcdctl[key] = json.loads(run_tool(etcdctl, "put", key, "-wjson", stdin=value))["header"]["revision"]
        assert run_tool(etcdctl, "get", key, "--print-value-only") == value + "\n"

    def increment(client, _number):
        with interruptible(quoral):
            counter = client.get("/app/kv/counter")
            count = int(counter.value) + 1
            if client.txn([quoral.key(counter.key).modified == counter.mod_revision],
                          [quoral.put(counter.key, str(count)), quoral.put("/app/kv/count/%d" % count, "")]).succeeded:
                increments.append(count)

    writer.client.put("/app/kv/counter", "0")
    runner.run(writer.workload(), Workload(put_with_etcdctl, 3),
               *(Workload(functools.partial(increment, connect()), 20, "increment") for _ in range(2)))

    stored = writer.assert_stored()
    assert written_by_etcdctl.items() <= deployment.revisions("/app/kv/etcdctl/").items()
    assert_values(deployment, quoral, writer.client, [*stored, *written_by_etcdctl])
    counter = writer.client.get("/app/kv/counter")
    assert len(set(increments)) == len(increments) and max(increments) <= int(counter.value) == counter.version - 1
    assert len(deployment.revisions("/app/kv/count/")) == int(counter.value)
    assert_archive_is_readable(deployment, writer.client, etcdctl)
    deployment.assert_members_agree()
    deployment.assert_conditions_held(runner)


def assert_archive_is_readable(deployment, client, etcdctl):
    """A range is streamed, so it can be read even if it does not fit into a member's memory."""
    keys = deployment.archive_keys()
    lines = etcdctl("get", "--prefix", ARCHIVE, "--command-timeout=10m").split()  # up to 300 MB
    assert lines[::2] == keys
    assert [key for key, value in zip(keys, lines[1::2]) if value.encode() != deployment.value(key)] == []
    found = client.get_all(ARCHIVE, timeout=600)
    assert [kv.key.decode() for kv in found if kv.value == deployment.value(kv.key.decode())] == keys


@under_conditions(in_ci=(SECURED, RESTARTS, SLOW_LINK))
def test_watch(deployment, runner, new_writer, etcdctl):
    """Watchers get each event once and in order, both live and from the history."""
    def parse_events(output):
        for kind, key, value in zip(output, output, output):
            key = key.decode().strip()
            yield key if kind == b"PUT\n" and value[:-1] == deployment.value(key) else (kind, key, value[:80])

    def watch(tool, prefix):
        return Follower(tool, "watch", "--prefix", prefix, "--rev=1", parse=parse_events)

    writer = new_writer("/app/watch/")
    history = watch(etcdctl, ARCHIVE)
    watchers = [watch(etcdctl, writer.prefix), watch(deployment.quoralctl(), writer.prefix)]

    def put_and_await_event(number):
        key = writer.put(number)
        runner.wait("the watchers see " + key, lambda: all(key in watcher.seen() for watcher in watchers))

    # Under `restarts`, the second writer makes changes while the watchers reconnect.
    runner.run(Workload(put_and_await_event, 5), Workload(lambda number: writer.put("more/%d" % number), 5, "put"))

    put_and_await_event("last")
    stored = list(writer.assert_stored())
    for watcher in watchers:
        assert watcher.seen() == stored
    archive = list(deployment.revisions(ARCHIVE))
    for _ in range(len(archive)):
        count = len(history.seen())
        runner.wait("the history arrives", lambda: len(history.seen()) >= min(count + 1, len(archive)))
    assert history.seen() == archive
    deployment.assert_conditions_held(runner)


@under_conditions()
def test_lease(deployment, runner, quoral, new_writer, etcdctl):
    """A renewed lease keeps its keys until it is revoked. An abandoned lease expires, but never early."""
    writer, admin = new_writer("/app/lease/kept/"), deployment.admin()
    states = []
    lease = writer.client.lease(LONG_TTL, on_state=states.append)
    lease_id = lease.wait()

    def attach_key(number):
        writer.put(number, lease=lease)

    def renew(_number):
        assert "TTL(%d)" % LONG_TTL in run_tool(etcdctl, "lease", "keep-alive", "--once", "%x" % lease_id)

    expiries = []
    writer.client.prefix("/app/lease/abandoned/", on_change=lambda change: change.kv or expiries.append(
        (change.revision, time.monotonic()))).wait()
    # One transaction attaches the keys. If the machine is so slow that the lease expires first, a longer one is used.
    abandoned = ["/app/lease/abandoned/%d" % number for number in range(5)]
    for ttl in (2 ** power for power in itertools.count()):
        granted_at = time.monotonic()
        short = admin.grant(ttl)
        try:
            writer.client.txn([], [quoral.put(key, deployment.value(key), short) for key in abandoned])
            break
        except quoral.Error as error:
            assert error.code.name == "NOT_FOUND"

    runner.run(Workload(attach_key, 30), Workload(renew, 2))

    stored = writer.assert_stored()
    listed = etcdctl("lease", "timetolive", "--keys", "%x" % lease_id, "-wjson")
    assert len(json.loads(listed)["keys"]) == len(stored)
    assert states == [quoral.LeaseState.ALIVE]
    runner.wait("the abandoned lease expires", lambda: len(expiries) == len(abandoned))
    assert len({revision for revision, _ in expiries}) == 1
    assert expiries[0][1] - granted_at >= ttl
    lease.close()
    runner.wait("the revoked lease's keys are gone", lambda: not writer.client.get(next(iter(stored))))
    assert deployment.revisions("/app/lease/") == {}
    deployment.assert_conditions_held(runner)


@under_conditions()
def test_lock(deployment, runner, quoral, connect, etcdctl, directory):
    """Three kinds of client compete for one lock and never hold it together. Another lock is held throughout."""
    journal = os.path.join(directory, "journal")  # each holder appends a line when it enters and when it leaves
    script = 'echo "enter $$ $QUORAL_LOCK_TOKEN" >> "$0"; sleep 0.02; echo "leave $$ $QUORAL_LOCK_TOKEN" >> "$0"'
    client, entries = connect(), []

    def lock_with(tool, _number):
        # etcdctl keeps its lease if unlocking fails, so the others may have to wait for this TTL.
        run_tool(tool, "lock", "/app/lock/contended", "--ttl=20", "--", "sh", "-c", script, journal)

    def lock_with_python(number):
        key = "/app/lock/ledger/%d" % number
        with client.lock("/app/lock/contended", ttl=LONG_TTL) as lock, open(journal, "ab", buffering=0) as file:
            token = lock.token
            file.write(b"enter python %d\n" % token)
            try:
                with interruptible(quoral):
                    writes = [quoral.put("%s/%d" % (key, part), deployment.value(key)) for part in range(5)]
                    assert client.txn([lock.guard], writes).succeeded
                entries.append(key + "/0")
            finally:
                file.write(b"leave python %d\n" % token)

    holder_states, waiter_states = [], []
    holder = connect().lock("/app/lock/held", ttl=LONG_TTL, on_state=holder_states.append)
    assert holder.wait(timeout=support.PATIENCE_S)
    waiter = connect().lock("/app/lock/held", ttl=LONG_TTL, on_state=waiter_states.append)

    runner.run(Workload(lock_with_python, 6),
               Workload(functools.partial(lock_with, etcdctl), 3, "etcdctl lock"),
               Workload(functools.partial(lock_with, deployment.quoralctl()), 6, "quoralctl lock"))

    with open(journal, encoding="utf-8") as file:
        lines = [line.split() for line in file]
    enters, leaves = lines[::2], lines[1::2]
    assert len(enters) >= 15 and {words[0] for words in enters} == {"enter"}
    assert leaves == [["leave", *words[1:]] for words in enters]
    tokens = [int(words[2]) for words in enters if len(words) == 3]  # etcdctl passes none
    assert tokens == sorted(set(tokens))
    assert set(entries) <= set(deployment.revisions("/app/lock/ledger/"))

    assert (holder_states, waiter_states) == ([quoral.LockState.HELD], [])
    token, guard = holder.token, holder.guard
    holder.close()
    assert waiter.wait(timeout=support.PATIENCE_S) and waiter.token > token
    assert not client.txn([guard], [quoral.put("/app/lock/stale", "")]).succeeded
    deployment.assert_conditions_held(runner)


@under_conditions(in_ci=(SECURED, RESTARTS, SLOW_LINK))
def test_subscriber(deployment, runner, connect, new_writer):
    """A watch cache and a plain SUB socket always equal the store."""
    writer, client = new_writer("/app/subscriber/"), connect()
    changes, sizes = [], []
    archive = connect().prefix(ARCHIVE)
    cache = client.prefix(
        writer.prefix, on_change=lambda change: changes.append((change.key.decode(), change.revision)),
        on_revision=lambda revision: sizes.append((revision, len(changes)))).wait()
    plain = PlainSubscriber(deployment, writer.prefix + "small/")
    runner.wait("the subscription is confirmed", plain.revision)

    def put_and_await_change(number):
        revision = writer.acknowledged[writer.put("small/%d" % number, b"small")]
        runner.wait("both subscribers reach revision %d" % revision,
                    lambda: min(cache.revision, plain.revision()) >= revision)

    runner.run(Workload(put_and_await_change, 10), Workload(writer.put, 20))

    put_and_await_change(0)
    stored = writer.assert_stored()
    values = {key: b"small" if "/small/" in key else deployment.value(key) for key in stored}
    runner.wait("the callbacks have returned", lambda: sizes[-1][0] >= max(stored.values()))
    assert changes == list(stored.items())
    for revision, size in list(sizes):
        assert size == sum(changed <= revision for changed in stored.values())
    assert [key for key in stored if cache[key] != values[key]] == [] and len(cache) == len(stored)

    for revision, keys in list(plain.states):
        assert keys == {key: b"small" for key, changed in stored.items() if "/small/" in key and changed <= revision}

    archive.wait(timeout=10 * support.PATIENCE_S)
    assert [key.decode() for key, value in archive.items()
            if value == deployment.value(key.decode())] == deployment.archive_keys()
    deployment.assert_conditions_held(runner)


def without_rewrites(events):
    """An instance repeats a put whose outcome is unknown, which discoveries report as a change to the same state."""
    states, kept = {}, []
    for name, kind, state in events:
        if kind != "changed" or states.get(name) != state:
            kept.append((name, kind, state))
        states[name] = state
    return kept


@under_conditions()
def test_service(deployment, runner, quoral, connect, new_writer):
    """An instance that keeps running is never removed, and discoveries see the whole life of the others."""
    def parse_events(output):
        for event in map(json.loads, output):
            if "instance" in event:
                yield event["instance"], event["event"], event.get("reason") or event["state"]

    writer, events = new_writer("/app/service/"), []  # its transfers share a connection with the instances
    discovery = connect().discover("resize", announce=True, on_event=lambda event: events.append(
        (event.instance.name, event.kind, event.reason.value or event.instance.state))).wait()
    watcher = Follower(deployment.quoralctl(), "service", "watch", "resize", "-wjson", parse=parse_events)
    steady = support.spawn([*deployment.quoralctl().command, "service", "register", "--name=resize",
                            "--instance=steady", "--addr=tcp://127.0.0.1:1", "--ttl=%d" % LONG_TTL])
    expected = []

    def await_event(*event):
        expected.append(event)
        runner.wait("both discoveries see %s" % (event,), lambda: event in events and event in watcher.seen())

    def register_and_drain(number):
        name = "worker-%d" % number
        service = writer.client.service("resize", "tcp://127.0.0.1:2", instance=name, ttl=LONG_TTL)
        await_event(name, "added", "ready")
        service.drain(window=LONG_TTL)  # returns as soon as the announced discovery has seen the drain
        await_event(name, "changed", "draining")
        await_event(name, "removed", "drained")
        service.close()

    await_event("steady", "added", "ready")
    runner.run(Workload(register_and_drain, 2), writer.workload())

    for seen in events, watcher.seen():
        assert (without_rewrites(seen) if runner.restarts else seen) == expected
    assert discovery.choose().name == "steady" and steady.poll() is None
    assert deployment.quoralctl()("service", "list", "resize").split()[:3] == ["steady", "tcp://127.0.0.1:1", "ready"]
    writer.assert_stored()
    deployment.assert_conditions_held(runner)


@under_conditions()
def test_backup(deployment, runner, quoral, build, connect, new_writer, directory):
    """A backup that is taken during writes restores to exactly the data of its revision."""
    writer = new_writer("/app/backup/")
    backup = os.path.join(directory, "backup.db")
    acknowledged_before = []

    def save(number):
        member = deployment.members[number % len(deployment.members)]
        if not member.alive():
            raise Interrupted(member.label + " is down")
        tool = deployment.quoralctl(member, user="root", timeout_s=10 * support.PATIENCE_S)
        with interruptible(quoral):
            revision = writer.client.get_all(writer.prefix, count_only=True).revision
        if runner.restarts:
            tool.command.append("--dial-timeout=2s")  # the member may stop before the tool connects
        run_tool(tool, "get", "/app/")  # linearizable, so the member has reached that revision
        run_tool(tool, "snapshot", "save", backup)
        acknowledged_before.append(revision)

    writer.put("first")
    runner.run(Workload(save, 1), Workload(lambda number: writer.put(number, b"small"), 100, "put"))

    deployment.assert_conditions_held(runner)
    assert os.listdir(directory) == ["backup.db"]  # an interrupted backup leaves no file
    writer.assert_stored()
    status = json.loads(subprocess.check_output([build.utl, "snapshot", "status", backup, "-wjson"]))
    assert status["revision"] >= acknowledged_before[-1]

    restored = deployment.restore(backup)
    for member in restored.members:
        assert restored.revisions("", member) == deployment.revisions("", revision=status["revision"])
    client = connect(restored)
    assert_values(deployment, quoral, client, [*deployment.archive_keys(), writer.prefix + "first"])
    assert {kv.value for kv in client.get_all(writer.prefix) if not kv.key.endswith(b"first")} <= {b"small"}
    assert client.put("/app/after", "restore").revision > 1000000000
    if SECURED in deployment.conditions:
        restored.assert_secured()


@under_conditions(in_ci=(SECURED,), browser=True)
def test_console_login(network, deployment, runner, new_writer):
    """A user logs in to the console, reads and edits keys, and cannot read the keys of others.

    The test has its own network, because Chromium aborts its requests whenever Docker adds or removes an interface.
    """
    console = Console(deployment)
    writer = new_writer("/app/console/load/")
    if SECURED not in deployment.conditions:
        console.enable_passwords()
        writer.client.login("app", console.PASSWORD)
    edits = itertools.count()

    def visit(member):
        key, text = deployment.archive_keys()[0], "edit %d" % next(edits)
        console.open(member, key, deployment.value(key)[:64].decode())
        assert console.page.fetch("/v3/kv/range", {"key": "L2ZvcmJpZGRlbg=="})[0] == 403  # /forbidden
        console.edit(member, "/app/console/note", text)
        assert deployment.admin(member).get("/app/console/note") == text.encode()

    writer.client.put("/app/console/note", "not edited")
    runner.run(writer.workload(), visit=visit)

    assert console.page.errors() == []
    writer.assert_stored()
    deployment.assert_conditions_held(runner)
