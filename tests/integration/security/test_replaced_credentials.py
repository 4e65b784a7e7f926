"""Running programs move to a replaced credentials file, and lose nothing."""

import calendar
import concurrent.futures
import json
import os
import pathlib
import shutil
import signal
import sys
import threading
import time

import pytest

from harness import support
from harness.program import Program, python_program
from harness.secret_cluster import read_credentials
from harness.support import PATIENCE_S, wait_until
from services.pool_programs import Launcher, Service
from services.test_pool_scenarios import scenario
from services.test_secured_workers import SecuredService
from services.world import World, with_stderr

KEEPING = "keeping the current credential: "


@pytest.fixture(scope="module")
def world(build, new_cluster):
    return World(build, new_cluster(size=1, secret=True))


@pytest.fixture
def service(world, request):
    return SecuredService(Launcher(world), *request.param)


def rotate(cluster, user):
    """Revokes the old credential at once, so programs may be refused before they have read the file."""
    old = json.loads(cluster.ctl("credentials", "list", user, "-w", "json")[1])["id"]
    cluster.create(user, "--replace")
    cluster.administer("credentials", "revoke", user, old)


def registrations(world, *prefixes):
    return [(kv.key, kv.create_revision, kv.lease) for prefix in prefixes for kv in world.keys(prefix)]


def start_ctl(world, user, *words):
    return Program(*with_stderr(world.build.ctl, "--command-timeout=%ds" % PATIENCE_S, *words),
                   **world.members.environment(user))


def start_application(world, api, user, *roles):
    command = [world.build.test_program("application")] if api == "c" else [
        sys.executable, python_program("application"), api]
    return Program(*with_stderr(*command, user, *roles), **world.members.environment(user))


# ---- the libraries ----

@scenario(only_c_in_ci=True, also_in_ci=[("python", "asyncio")])
def test_workers_and_pools_lose_no_request(service):
    worker, caller = service.secured_worker(concurrency=2), service.caller()
    caller.send("hold")
    worker.wait_for_start("hold")
    before = registrations(service.world, worker.key)
    for user in (service.server, service.client):
        rotate(service.members, user)
        assert service.dial(worker.registration(), None)[1] == 400  # which makes the worker refresh its list
        assert caller.request("caller") == "ok " + service.client
    worker.release()
    assert caller.receive() == ["ok hold"]
    assert registrations(service.world, worker.key) == before
    service.revoke(service.server)
    assert worker.program.wait() != 0 and "needs a valid credential with --serve" in worker.program.read()


@scenario(workers=["c"], only_c_in_ci=True, also_in_ci=[("python", "c")])
def test_client_waits_for_a_usable_file_and_needs_no_refusal(service, directory):
    """The files are laid out as in a Kubernetes volume. The new one is another user's, which the worker reports."""
    volume, newcomer = pathlib.Path(directory), service.user("--call")
    for name, user in (("first", service.client), ("second", newcomer)):
        (volume / name).mkdir()
        shutil.copy(service.members.credentials(user), volume / name / "app.creds")
    (volume / "data").symlink_to("first")
    (volume / "app.creds").symlink_to("data/app.creds")
    worker = service.secured_worker(concurrency=2)
    caller = Service.caller(service, credentials=os.path.relpath(volume / "app.creds"), log=1)
    caller.program.say("chdir %s\n" % (volume / "first"))
    caller.send("hold")
    worker.wait_for_start("hold")

    first = volume / "first" / "app.creds"
    for damage, reason in ((lambda: os.truncate(first, 500), "cut off"), (first.unlink, "No such file")):
        damage()
        caller.program.expect(KEEPING + ".*" + reason)
        assert caller.request("caller") == "ok " + service.client

    (volume / "next").symlink_to("second")
    (volume / "next").replace(volume / "data")
    caller.program.expect("has a new credential of the user " + newcomer)
    wait_until("the pool has moved", lambda: caller.request("caller") == "ok " + newcomer, interval=0.1)
    worker.release()
    assert caller.receive() == ["ok hold"]
    assert caller.program.read().count("No such file") == 1


@pytest.mark.parametrize("api", ["c", *(pytest.param(api, marks=pytest.mark.hunt) for api in ("threads", "asyncio"))])
def test_cache_and_lock_continue(world, api):
    user = "holder-" + api
    world.members.create(user, "--readwrite=/app/")
    program = start_application(world, api, user, "config", "scheduler")
    wait_until("it leads", lambda: world.keys("/app/runs/%s/" % user))
    rotate(world.members, user)
    world.put("/app/config/" + user, "new")
    program.expect("^change /app/config/%s=new" % user)
    runs = len(world.keys("/app/runs/%s/" % user))
    wait_until("it still leads", lambda: len(world.keys("/app/runs/%s/" % user)) > runs)
    assert len({kv.value for kv in world.keys("/app/runs/%s/" % user)}) == 1  # with the same lock
    program.signal(signal.SIGKILL)
    world.members.administer("del", "/app/", "--prefix")


def test_writes_are_applied_once_and_watched_in_order(world, quoral):
    path, is_over = world.members.create("writer", "--readwrite=/count/"), threading.Event()

    def write(key):
        count = 0
        while not is_over.is_set():
            client.put(key, "v")
            count += 1
        return count

    with quoral.Client(credentials=path, timeout=PATIENCE_S) as client, client.watch("/count/0") as watch:
        with concurrent.futures.ThreadPoolExecutor() as threads:
            counts = threads.map(write, ["/count/%d" % i for i in range(3)])
            try:
                for _ in range(3):
                    rotate(world.members, "writer")
            finally:
                is_over.set()
        counts = list(counts)
        assert [kv.version for kv in world.keys("/count/")] == counts
        assert [next(watch).kv.version for _ in range(counts[0])] == list(range(1, counts[0] + 1))


# ---- quoralctl ----

def test_commands_continue(world):
    cluster = world.members
    cluster.create("script", "--readwrite=/script/", "--serve=web")
    lease = cluster.ctl("lease", "grant", "6")[1].split()[1]
    commands = [start_ctl(world, "script", *words.split()) for words in (
        "lease keep-alive " + lease, "watch /script/key --rev=1", "lock /script/lock --ttl=120",
        "elect /script/vote a", "elect -l /script/vote",
        "service register --name=web --addr=a:1 --ttl=120 --drain=1ms")]
    renewer, watcher, holder, leader, observer, instance = commands
    world.put("/script/key", "before")
    for program, line in ((watcher, "before"), (holder, "/script/lock/"), (leader, "^a$"), (observer, "^a$")):
        program.expect(line)
    waiter = start_ctl(world, "script", "lock", "/script/lock", "--ttl=120")
    wait_until("all have their keys", lambda: len(registrations(world, "/script/lock/", "/services/web/")) == 3)
    before = registrations(world, "/script/vote/", "/services/web/")

    rotate(cluster, "script")
    renewer.seen = len(renewer.read())
    world.put("/script/key", "after")
    watcher.expect("after")
    renewer.expect("keepalived")
    assert watcher.read().count("before") == 1 and registrations(world, "/script/vote/", "/services/web/") == before
    for program in (holder, leader, instance):
        program.signal(signal.SIGINT)
    assert holder.wait() == leader.wait() == 0
    waiter.expect("/script/lock/")
    wait_until("the instance has deregistered", lambda: not world.keys("/services/web/"))
    start_ctl(world, "script", "elect", "/script/vote", "b")
    observer.expect("^b$")

    cluster.administer("credentials", "revoke", "script")
    assert watcher.wait() != 0 and "revoked" in watcher.read()


def test_an_election_observer_says_why_it_was_refused(world):
    world.members.create("outsider", "--read=/outside/")
    observer = start_ctl(world, "outsider", "elect", "-l", "/script/vote")
    assert observer.wait() != 0
    assert observer.read().splitlines() == ["Warning: etcdserver: permission denied", "Error: elect: observer lost"]


def test_command_waits_for_a_usable_file_and_needs_no_refusal(world):
    cluster = world.members
    path = cluster.create("early", "--read=/early*")
    watcher = start_ctl(world, "early", "watch", "/early", "--rev=1")
    world.put("/early", "one")
    watcher.expect("one")
    os.truncate(path, 500)
    watcher.expect(KEEPING + ".*cut off")
    world.put("/early", "two")
    watcher.expect("two")
    shutil.copy(cluster.create("nobody"), path)
    watcher.expect("permission denied")


def test_replace_drops_the_address_of_a_former_member(world):
    cluster = world.members
    current = read_credentials(cluster.create("moved"))
    path = cluster.create("moved", "--replace", "--advertise-endpoints=gone:1," + current["endpoints"][0],
                          "--advertise-native-endpoints=gone:2")
    code, text = cluster.ctl("credentials", "create", "moved", "--replace", "--output=%s" % path)
    assert code == 0 and read_credentials(path)["endpoints"] == current["endpoints"]
    assert "add --advertise-native-endpoints=" + ",".join(current["native_endpoints"]) in text


def test_replace_keeps_what_belongs_to_the_file(world, directory):
    cluster = world.members
    path = cluster.create("kept", "--advertise-endpoints=lb:1", "--advertise-native-endpoints=lb:2", "--replace")
    os.chmod(path, 0o640)
    os.symlink(path, directory + "/link")
    old = read_credentials(path)
    with open(path, encoding="utf-8") as reader:
        cluster.administer("credentials", "create", "kept", "--replace", "--output=%s/link" % directory,
                           "--advertise-native-endpoints=lb:3")
        assert json.load(reader) == old
    new = read_credentials(path)
    assert new["key"] != old["key"] and os.stat(path).st_mode & 0o777 == 0o640
    assert (new["endpoints"], new["native_endpoints"]) == (["lb:1"], ["tcp://lb:3"])

    notes = pathlib.Path(directory, "notes")
    notes.write_text("text", encoding="utf-8")
    before = cluster.ctl("auth", "status")
    for user, output, error in (("other", path, "belongs to the user"), ("root", cluster.secret, "cluster secret"),
                                ("kept", notes, "not a Quoral credentials file"), ("kept", "-", "needs a file")):
        code, text = cluster.ctl("credentials", "create", user, "--replace", "--output=%s" % output)
        assert code != 0 and error in text
    assert cluster.ctl("auth", "status") == before and read_credentials(path) == new


def test_replace_keeps_the_lifetime(world):
    cluster = world.members
    path = pathlib.Path(cluster.create("brief", "--expires=2d"))

    def replace(*flags):
        """Returns the new credential's lifetime in days, and whether the command has warned."""
        cluster.administer("credentials", "revoke", "brief")
        code, text = cluster.ctl("credentials", "create", "brief", "--replace", "--output=%s" % path, *flags)
        assert code == 0, text
        expires = json.loads(cluster.ctl("credentials", "list", "brief", "-w", "json")[1])["expires"]
        left_s = calendar.timegm(time.strptime(expires, "%Y-%m-%dT%H:%M:%SZ")) - time.time()
        return round(left_s / 86400), "does not record its lifetime" in text

    assert [replace(), replace("--expires=5d"), replace()] == [(2, False), (5, False), (5, False)]
    fields = read_credentials(path)
    path.write_text(json.dumps({**fields, "lifetime": "soon"}), encoding="utf-8")
    code, text = cluster.ctl("credentials", "create", "brief", "--replace", "--output=%s" % path)
    assert code != 0 and '"lifetime" must be a duration' in text
    del fields["lifetime"]  # as written before 0.19.0
    path.write_text(json.dumps(fields), encoding="utf-8")
    days, has_warned = replace()
    assert days > 3000 and has_warned


# ---- a new secret ----

@pytest.mark.hunt
def test_file_of_a_new_secret_takes_effect_with_that_secret(build, new_cluster):
    world = World(build, new_cluster(size=1, secret=True))
    cluster, member = world.members, world.members.members[0]
    path = cluster.create("app", "--readwrite=/app/")
    programs = [start_application(world, api, "app", "config") for api in ("c", "threads", "asyncio")]
    programs.append(start_ctl(world, "app", "watch", "/app/config/", "--prefix", "--rev=1"))

    def expect_change(value):
        cluster.administer("put", "/app/config/a", value)
        for program in programs:
            program.expect(value)

    expect_change("first")
    old_keys, new_keys = cluster.keys, support.scratch("keys")
    cluster.keys = new_keys
    cluster.init()
    shutil.copy(cluster.credentials("root"), path)
    cluster.keys = old_keys
    for program in programs:
        program.expect("another cluster secret")
    expect_change("second")
    member.stop()
    member.start()
    expect_change("third")
    member.stop()
    for name in ("cluster.secret", "root.creds"):
        shutil.copy(os.path.join(new_keys, name), old_keys)
    member.start()
    expect_change("fourth")
