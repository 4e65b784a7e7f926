"""An operator follows docs/guides/upgrading.md on a secured cluster, while an application keeps running.

The old version creates the cluster, its secret and its credentials. Each write is one transaction that adds a key and
changes the configuration, so the added keys record what every subscriber must have seen, even after a compaction.
"""

import bisect
import concurrent.futures
import contextlib
import http.client
import itertools
import json
import os
import re
import signal
import subprocess
import sys
import threading
import time
import urllib.parse

import grpc
import pytest

from clusters.application import CONFIG, INSTANCES, QUEUE, ROLES, Application, Process
from harness import manual, program, released, resources, support
from harness.client import prefix_end, rpc
from harness.machines import Machine, MachineCluster, Site
from harness.support import wait_until
from services.world import LONG_TTL_S, with_stderr

pytestmark = [pytest.mark.hunt, pytest.mark.long]
MIB = 1 << 20
BALLAST_KEYS = 24  # of 1 MiB each, so that a snapshot fills the sender's window several times
KEPT_ENTRIES = 500
FLAGS = ["--quota-backend-bytes=%d" % (48 * MIB), "--snapshot-catchup-entries=%d" % KEPT_ENTRIES]
NEW_FLAGS = ["--compact-when-full", "--allow-password-login"]
TTL_S = 3
# It answers with its port and the request's body.
HTTP_SERVER = """
import http.server, sys

class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.wfile.write(b"HTTP/1.0 200 OK\\r\\n\\r\\n%s %s" % (sys.argv[1].encode(), body))

http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
"""


class MixedApplication(Application):
    """Every API of both versions has every role. Each version has its own credentials file, in `files`."""

    def __init__(self, cluster, old, new):
        self.old, self.new, self.files, self.is_loaded = old, new, {}, False
        super().__init__(cluster, None)

    def add_processes(self, rng):
        old_program = str(self.cluster.site.new_path("application"))
        subprocess.run(["cc", "-I", self.old.source + "/client", support.HERE + "/programs/application.c",
                        self.old.library, "-Wl,-rpath," + os.path.dirname(self.old.library), "-o", old_program],
                       check=True)
        python = [sys.executable, program.python_program("application")]
        for age, c_program, source in (("old", old_program, self.old.source),
                                       ("new", self.new.test_program("application"), support.ROOT)):
            self.files[age] = self.new_credentials()
            for api, command in ("c", [c_program]), ("threads", [*python, "threads"]), ("aio", [*python, "asyncio"]):
                self.processes.append(Process(self.cluster, age + "-" + api, command, ROLES,
                                              QUORAL_CREDENTIALS=self.files[age],
                                              PYTHONPATH=source + "/client/python/src"))

    def running(self, role=None):
        """Under load, a cache never stands still for a comparison with the store."""
        return [] if role == "config" and self.is_loaded else super().running(role)

    def leased_keys(self):
        """A lock's waiter that reconnects may queue again, but its key and its lease stay the same."""
        return ([(kv.key, kv.lease, kv.create_revision) for kv in self.stored(INSTANCES)],
                [(kv.key, kv.lease) for kv in self.stored(QUEUE)])


def changes_between(history, after, last):
    """A slow run has more writes, so scanning the history for each message would take minutes."""
    return history[bisect.bisect(history, (after + 1,)):bisect.bisect(history, (last + 1,))]


class Load:
    """One writer for each member, and a W subscriber that is connected to all members."""

    def __init__(self, cluster, credentials):
        self.cluster, self.acknowledged, self.numbers = cluster, {}, itertools.count()
        self.is_stopping, self.threads = threading.Event(), []
        endpoints = ["tcp://%s:2382" % machine.host for machine in cluster.machines]
        self.states = cluster.site.new_path("follow.out")
        with open(self.states, "wb") as output, open(cluster.site.new_path("follow.log"), "wb") as log:
            support.spawn([sys.executable, support.HERE + "/programs/follow_frames.py", CONFIG, *endpoints],
                          stdout=output, stderr=log, env=dict(os.environ, QUORAL_CREDENTIALS=credentials))

    def write(self, machine):
        number = b"%d" % next(self.numbers)
        puts = [{"request_put": {"key": key, "value": number}} for key in (b"/log/" + number, CONFIG + number[-1:])]
        try:
            self.acknowledged[number] = machine.client.call("KV/Txn", rpc.TxnRequest(success=puts), 3).header.revision
        except (grpc.RpcError, ValueError):  # ValueError means that the member was shut down
            pass

    def start(self):
        def run(machine):
            while not self.is_stopping.wait(0.02):
                self.write(machine)

        pool = concurrent.futures.ThreadPoolExecutor(4)
        resources.defer(self.stop)
        self.threads = [pool.submit(run, machine) for machine in self.cluster.machines]

    def stop(self):
        self.is_stopping.set()
        for thread in self.threads:
            thread.result()

    def progress(self, count=30):
        """Waits in steps, so that a stall fails, but a large count demands no particular throughput."""
        first = len(self.acknowledged)
        for goal in *range(first + 30, first + count, 30), first + count:
            wait_until("%d writes are acknowledged" % goal, lambda goal=goal: len(self.acknowledged) >= goal)

    def history(self, machine):
        """Checks that the member has all acknowledged writes, and returns each change as (revision, key, value)."""
        acknowledged = dict(self.acknowledged)
        kvs = machine.insist("KV/Range", rpc.RangeRequest(key=b"/log/", range_end=b"/log0")).kvs
        assert not acknowledged.items() - {(kv.value, kv.mod_revision) for kv in kvs}, "%r has lost writes" % machine
        assert all(kv.version == 1 for kv in kvs), "%r has applied a write twice" % machine
        return sorted((kv.mod_revision, CONFIG + kv.value[-1:], kv.value) for kv in kvs)

    def wait_for_state(self, revision):
        """The W subscriber needs a new member. It is silent while there is none."""
        wait_until("the W subscriber has revision %d" % revision, interval=0.2, condition=lambda: any(
            int(seen) >= revision for seen in re.findall(rb"^revision (\d+)$", self.states.read_bytes(), re.M)))

    def check_states(self, history):
        """Each W message is the state at its revision, or has all changes since the previous message."""
        at = 0
        for body, revision in re.findall(rb"(.*?)^revision (\d+)\n", self.states.read_bytes(), re.M | re.S):
            assert int(revision) >= at
            lines, begin, at = body.splitlines(), at, int(revision)
            if body.startswith(b"state "):
                changes = sorted({key: value for number, key, value in history if number <= at}.items())
                del lines[0]
            else:
                changes = [(key, value) for _, key, value in changes_between(history, begin, at)]
            assert lines == [b"put %s %s" % change for change in changes], "at revision %d" % at


class Follower:
    """`quoralctl backup follow`, with a directory that stands in for the bucket."""

    def __init__(self, cluster):
        self.cluster, self.process = cluster, None
        self.local, self.bucket, self.credentials = map(cluster.site.new_path, ("copies", "bucket", "backup.creds"))
        cluster.administer("credentials", "create", "backup", "--output=%s" % self.credentials)
        cluster.administer("user", "grant-role", "backup", "root")
        self.start()
        wait_until("the first snapshot is uploaded", lambda: list(self.bucket.glob("*/*/*.db")), interval=0.2)

    def start(self):
        upload = 'install -D "$FILE" {0}.$$; mkdir -p "{0}/${{NAME%/*}}"; mv {0}.$$ "{0}/$NAME"'.format(self.bucket)
        self.process = program.Program(
            self.cluster.site.build.ctl, "backup", "follow", str(self.local), "--interval=1s", "--upload=" + upload,
            "--endpoints=" + ",".join(machine.url for machine in self.cluster.machines),
            QUORAL_CREDENTIALS=str(self.credentials))

    def catch_up_and_stop(self):
        def has_caught_up():
            done = self.cluster.machines[0].ctl("endpoint", "overview", "-wjson",
                                                "--command-timeout=%ds" % support.PATIENCE_S)
            members = json.loads(done.stdout)["members"]
            return any(member.get("copied_ms", 0) > now_ms for member in members)

        now_ms = time.time() * 1000
        wait_until("all earlier writes are uploaded", has_caught_up, interval=0.5)
        self.process.signal(signal.SIGTERM)
        assert self.process.wait() == 0

    def restore(self, *flags):
        """Returns a new machine that serves the bucket's contents."""
        machine, = MachineCluster(self.cluster.site, "restored", 1, self.cluster.keys).machines
        machine.run("restore", str(self.bucket), *flags)
        return machine.start()


class Everyday:
    """Both versions' HTTP workers, HTTP callers and expiring keys. Every caller must reach every worker."""

    def __init__(self, cluster, old, new):
        self.cluster, self.old, self.credentials = cluster, old, str(cluster.site.new_path("web.creds"))
        cluster.administer("credentials", "create", "web", "--serve=web", "--call=web", "--readwrite=/ttl/",
                           "--output=" + self.credentials)
        self.answered, self.expired, self.is_stopping = set(), set(), threading.Event()
        self.workers, self.ports, self.urls = {}, {}, []
        for version in old, new:
            self.start_worker(version)
            caller = self.start(version, "service", "run", "--", "sh", "-c", "echo $QUORAL_URL/web; exec cat")
            self.urls.append(caller.expect(r"^(http://\S+)\n")[1])
        upstream = "http://127.0.0.1:%d" % support.free_ports(1)[0]
        self.start(new, "service", "run", "--upstream=web=" + upstream,
                   "--", "sh", "-c", "echo started; exec cat").expect("^started$")
        self.urls.append(upstream + "/")
        pool = concurrent.futures.ThreadPoolExecutor(len(self.urls) + 2)
        self.threads = [*(pool.submit(self.call, url) for url in self.urls),
                        *(pool.submit(self.expire_keys, version) for version in (old, new))]
        resources.defer(self.is_stopping.set)

    def start(self, version, *words):
        return program.Program(*with_stderr(version.ctl, "--command-timeout=%ds" % support.PATIENCE_S, *words),
                               QUORAL_CREDENTIALS=self.credentials)

    def start_worker(self, version):
        port = support.free_ports(1)[0]
        target = "--%s=http://127.0.0.1:%d" % ("forward" if version is self.old else "proxy", port)
        worker = self.start(version, "service", "run", "--name=web", target, "--ttl=%d" % LONG_TTL_S, "--drain=1h",
                            "--", sys.executable, "-c", HTTP_SERVER, str(port))
        worker.expect(" registered$")
        self.workers[version], self.ports[version] = worker, port

    def replace_worker(self, version):
        previous = self.workers[version]
        self.start_worker(version)
        previous.signal(signal.SIGTERM)
        assert previous.wait() == 128 + signal.SIGTERM, previous.text

    def call(self, url):
        """These requests are not idempotent, so no retry hides a failure."""
        parts = urllib.parse.urlsplit(url)
        while not self.is_stopping.wait(0.02):
            with contextlib.closing(http.client.HTTPConnection(parts.netloc)) as connection:
                connection.request("POST", parts.path, b"job")
                response = connection.getresponse()
                port, _, body = response.read().partition(b" ")
            assert (response.status, body) == (200, b"job"), (url, port, body)
            self.answered.add((url, int(port)))

    def expire_keys(self, version):
        """Each key must expire, but not early. A put may fail, because its member may be stopping."""
        def run(*words):
            return subprocess.run([version.ctl, "--credentials=" + self.credentials, *words], capture_output=True,
                                  check=False)

        def is_gone():
            done = run("get", key)
            return done.returncode == 0 and not done.stdout

        while not self.is_stopping.wait(0.1):
            key, written_at = "/ttl/" + os.urandom(8).hex(), time.monotonic()
            if run("put", key, "token", "--ttl=%d" % TTL_S).returncode == 0:
                wait_until(key + " expires", is_gone, interval=0.3)
                assert time.monotonic() - written_at >= TTL_S, key + " has expired early"
                self.expired.add(version)

    def check(self):
        """Only what happens from now on counts."""
        def has_progressed():
            for thread in filter(concurrent.futures.Future.done, self.threads):
                thread.result()
            return len(self.expired) == 2 and pairs <= self.answered

        pairs = set(itertools.product(self.urls, self.ports.values()))
        self.answered, self.expired = set(), set()
        wait_until("every caller has reached both workers, and both versions' keys have expired", has_progressed)

    def stop(self):
        self.is_stopping.set()
        for thread in self.threads:
            thread.result()


def guide_blocks(command):
    """The guide's shell blocks that contain this command, wherever they are on the page."""
    found = [code for _, blocks in manual.sections(support.ROOT + "/docs/guides/upgrading.md")
             for _, language, code in blocks if language == "sh" and command in code]
    assert found, "the guide has no block with `%s`" % command
    return found


class Operator:
    """Creates the cluster with the site's version, and starts the application and the load."""

    def __init__(self, site, new):
        self.site, self.old, self.new = site, site.build, new
        self.cluster = MachineCluster(site, "a", 3, site.new_secret())
        self.machines, self.ctl = self.cluster.machines, self.cluster.administer
        for machine in self.machines:
            machine.extra = list(FLAGS)
        self.cluster.start().check()
        self.write_ballast(BALLAST_KEYS)
        self.application = MixedApplication(self.cluster, self.old, new)
        self.application.start().check()
        self.leased_keys = self.application.leased_keys()
        self.load = Load(self.cluster, self.application.files["old"])
        self.load.start()
        self.application.is_loaded = True
        self.follower = Follower(self.cluster)
        self.everyday = Everyday(self.cluster, self.old, new)
        self.stages = []  # a revision from each rolling restart

    def read(self, *words):
        done = self.machines[0].ctl("--command-timeout=%ds" % support.PATIENCE_S, *words)
        assert done.returncode == 0, done.stdout
        return done.stdout

    def run_guide(self, command):
        environment = dict(os.environ, PATH=os.path.dirname(self.site.build.ctl) + ":" + os.environ["PATH"],
                           QUORAL_ENDPOINTS=self.machines[0].url, ETCDCTL_COMMAND_TIMEOUT="%ds" % support.PATIENCE_S,
                           QUORAL_CREDENTIALS="%s/root.creds" % self.cluster.keys)
        for block in guide_blocks(command):
            script = re.sub("/root/|/etc/quoral/", "%s/" % self.cluster.keys, block)
            subprocess.run(["sh", "-ec", script], env=environment, check=True)

    def write_ballast(self, count):
        for number in range(count):
            self.machines[0].insist("KV/Put", rpc.PutRequest(key=b"/ballast/%d" % number, value=os.urandom(MIB)))

    def levels(self):
        """The cluster's level according to each member."""
        overview = self.read("endpoint", "overview", "-w", "json")
        return set(map(int, re.findall(r'"cluster_level": ?"?(\d+)', overview)))

    def check(self):
        self.load.progress()
        for process in self.application.processes:
            process.check_running()
        wait_until("all have their first leases", lambda: self.application.leased_keys() == self.leased_keys)
        self.cluster.check_no_conflict()

    def check_all(self):
        """The guide's checks after the last member, and the application's."""
        revision = min(self.load.history(machine)[-1][0] for machine in self.machines)
        hashes = json.loads(self.read("endpoint", "hashkv", "--cluster", "--rev=%d" % revision, "-w", "json"))
        assert len(hashes) == 3 and len({each["HashKV"]["hash"] for each in hashes}) == 1, hashes
        assert not self.read("alarm", "list")
        self.application.check()
        self.everyday.check()
        if self.site.build is self.new:
            self.load.wait_for_state(revision)
        self.check()

    def roll(self, version, *flags, with_snapshot=False):
        """With `with_snapshot`, the first member stays away until it needs a snapshot from the other version."""
        def leads(machine):
            status = machine.insist("Maintenance/Status", rpc.StatusRequest())
            return status.leader == status.header.member_id

        for number, machine in enumerate(sorted(self.machines, key=leads)):
            is_late = with_snapshot and number == 0
            self.ctl("endpoint", "health", "--cluster")
            machine.shut_down()
            self.load.progress(2 * KEPT_ENTRIES if is_late else 30)
            machine.binary, machine.extra = version.server, [*FLAGS, *flags]
            machine.start(wait=True)
            if is_late:
                machine.wait_for_log("installs a snapshot")
            self.check()
        self.site.build = version  # the operator's quoralctl
        # The follower changes its version last, so each version follows the other's members.
        self.stages.append(self.load.history(self.machines[0])[-1][0])
        self.follower.catch_up_and_stop()
        self.follower.start()
        self.everyday.replace_worker(version)
        self.check_all()

    def use_new_features(self):
        """Returns a credentials file that the new version has written."""
        def listed():
            return list(map(json.loads, self.read("credentials", "list", "app", "--usage", "-w", "json").splitlines()))

        wait_until("all members report the hold",
                   lambda: self.read("endpoint", "overview").count("holds the feature level") == 3)
        self.ctl("credentials", "create", "app", "--replace", "--output=" + self.application.files["new"])
        unused = wait_until("the replaced credential is unused", interval=0.5,
                            condition=lambda: [each["id"] for each in listed()[:2] if not each.get("connections")])
        self.ctl("credentials", "revoke", "app", *unused)
        auditor = str(self.site.new_path("auditor.creds"))
        self.ctl("credentials", "create", "auditor", "--read-all", "--expires=720h", "--output=" + auditor)
        self.ctl("credentials", "create", "auditor", "--replace", "--output=" + auditor)
        self.ctl("user", "add", "person:password")
        self.write_ballast(BALLAST_KEYS)
        wait_until("history is compacted", lambda: any(
            machine.log_entries("compacting the oldest history") for machine in self.machines))
        self.check_all()
        return auditor

    def roll_back_too_late(self, machine, stop):
        """With --join, a member that took its data for damaged would set it aside."""
        files = sorted(os.listdir(machine.data_dir))
        stop(machine)
        machine.binary, machine.extra = self.old.server, FLAGS
        assert machine.start().ends_within(support.PATIENCE_S), machine.tail()
        assert any("run a newer version" in line for line in machine.log_fatal()), machine.tail()
        machine.stop()
        machine.binary, machine.extra = self.new.server, FLAGS + NEW_FLAGS
        machine.start(wait=True)
        assert sorted(os.listdir(machine.data_dir)) == files
        self.check_all()

    def check_subscribers(self):
        self.everyday.stop()
        self.load.stop()
        self.application.is_loaded = False
        self.application.check()
        history = self.load.history(self.machines[0])
        expected = ["%s=%s@%d" % (key.decode(), value.decode(), revision) for revision, key, value in history]
        for process in self.application.processes:
            output, log = (path.read_text(encoding="utf-8") for path in (process.output_path, process.log_path))
            assert re.findall("^change (.*)$", output, re.M) == expected, process
            assert " job: " not in log, "a request of the pool of %r has failed" % process
        self.load.wait_for_state(history[-1][0])
        self.load.check_states(history)
        assert len(self.application.runs.terms) == 1, "the lock has changed hands"
        support.count("%d writes, %d of them acknowledged" % (len(history), len(self.load.acknowledged)))

    def check_backup(self):
        """The bucket has one history, with the final state and the state after each rolling restart."""
        def contents(machine):
            return [machine.insist("KV/Range", rpc.RangeRequest(key=prefix, range_end=prefix_end(prefix))).kvs
                    for prefix in (b"/log/", CONFIG, b"/ballast/")]

        self.follower.catch_up_and_stop()
        subprocess.run([self.new.utl, "backup", "list", self.follower.bucket], check=True)
        expected = contents(self.machines[0])
        restored = self.follower.restore()
        assert contents(restored) == expected
        assert restored.ctl("user", "list").stdout == self.read("user", "list")
        restored.stop()
        for revision in self.stages:
            restored = self.follower.restore("--at=%d" % revision)
            assert list(contents(restored)[0]) == [kv for kv in expected[0] if kv.mod_revision <= revision]
            restored.stop()


@pytest.mark.parametrize("release", released.LIVE)
def test_an_application_notices_no_upgrade_and_no_rollback(network, build, monkeypatch, release):
    for name in support.NATIVE_OFF:
        monkeypatch.delenv(name)
    old = released.version(release)
    operator = Operator(Site(network, old, support.scratch("upgrade", in_memory=True)), build)
    held = ["--max-feature-level=%d" % old.level, *NEW_FLAGS]
    operator.roll(build, *held, with_snapshot=True)
    auditor = operator.use_new_features()
    operator.roll(old, with_snapshot=True)
    subprocess.run([old.ctl, "--credentials=" + auditor, "get", CONFIG], check=True)
    operator.roll(build, *held)
    wait_until("all members report the held level", lambda: operator.levels() == {old.level})
    operator.roll(build, *NEW_FLAGS)
    wait_until("the level has risen", lambda: min(operator.levels()) >= released.LEVELS[released.NEWEST])
    if min(operator.levels()) > old.level:
        operator.roll_back_too_late(operator.machines[1], Machine.stop)  # the new level may be only in its log
        operator.roll_back_too_late(operator.machines[2], Machine.shut_down)
    operator.check_subscribers()
    operator.run_guide("endpoint hashkv")  # under load, a member may not have its revision yet
    operator.check_backup()
