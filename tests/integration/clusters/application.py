"""The application of test_application.py: its processes (programs/application.c), and what must hold for them."""

import os
import pathlib
import signal
import subprocess
import sys

import pytest

from harness import program, released, resources, support
from harness.client import prefix_end, rpc

CONFIG, QUEUE, RUNS, INSTANCES = b"/app/config/", b"/app/scheduler/", b"/app/runs/", b"/services/jobs/"
ROLES = ["config", "scheduler", "worker", "caller"]
# A pool avoids a failed worker for up to 30 s, and that may begin after an election and a TTL.
PATIENCE_S = 2 * support.PATIENCE_S


def native_endpoints(cluster):
    return {"tcp://%s:2381" % machine.host for machine in cluster.machines}


class Process:
    """A program on a machine of its own. Each start has a new `name`, so that no leftover can pass for it."""

    def __init__(self, cluster, label, command, roles, **environment):
        self.cluster, self.label, self.command, self.roles = cluster, label, command, roles
        self.environment, self.node = environment, cluster.site.new_node()
        self.log_path, self.output_path = (cluster.site.new_path(label + suffix) for suffix in (".log", ".out"))
        self.process, self.name, self.starts, self.configured, self.read_bytes = None, label, 0, set(), 0
        self.reports = {}  # the words of the last line, by its topic
        self.replies = set()  # the workers that have replied
        self.pushed = {}  # the configuration that results from the reported changes
        resources.add_server(self)

    def __repr__(self):
        return self.name

    def start(self):
        self.starts += 1
        self.name, self.configured = "%s.%d" % (self.label, self.starts), native_endpoints(self.cluster)
        self.read_bytes, self.pushed = 0, {}
        with open(self.output_path, "wb") as output, open(self.log_path, "ab") as log:
            self.process = support.spawn(
                ["nsenter", "--net=/proc/%d/fd/%d" % (os.getpid(), self.node.namespace), *self.command, self.name,
                 *self.roles], stdin=subprocess.DEVNULL, stdout=output, stderr=log,
                env=dict(os.environ, QUORAL_NATIVE_ENDPOINTS=",".join(self.configured), **self.environment))

    def check_running(self):
        assert self.process.poll() is None, "%r has exited with %d:\n%s" % (
            self, self.process.returncode, self.log_path.read_text(encoding="utf-8")[-2000:])

    def kill(self):
        self.check_running()
        self.process.kill()
        self.process.wait()
        self.process = None

    def pause(self):
        self.process.send_signal(signal.SIGSTOP)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def read(self):
        with open(self.output_path, "rb") as output:
            output.seek(self.read_bytes)
            lines = output.read().split(b"\n")[:-1]
        for line in lines:
            self.read_bytes += len(line) + 1
            topic, *words = line.decode().split()
            self.reports[topic] = words
            if topic == "reply":
                self.replies.update(words)
            elif topic == "change":
                key, is_put, _ = words[0].partition("=")
                self.pushed[key] = words[0] if is_put else None

    def forget_reports(self):
        self.read()
        self.reports, self.replies = {}, set()


class Runs:
    """The scheduler's guarded writes in the order of their execution, including those that a restore has discarded."""

    def __init__(self):
        self.keys = set()
        self.terms = []  # (process name, its count of locks, token), for each series of writes under one lock
        self.token = 0  # the next term's token must be higher

    def add(self, kvs):
        for kv in sorted((kv for kv in kvs if kv.key not in self.keys), key=lambda kv: kv.create_revision):
            self.keys.add(kv.key)
            name, count, token = kv.value.decode().split()
            term = (name, int(count), int(token))
            if [term] != self.terms[-1:]:
                assert term not in self.terms, "guarded writes overlap: %s wrote again at revision %d, after %s" % (
                    term, kv.create_revision, self.terms[self.terms.index(term) + 1:])
                assert int(token) > self.token, "the token of %s is not above that of %s" % (term, self.terms[-1])
                self.terms.append(term)
                self.token = int(token)


class Application:
    """Each API has every role. The seed decides which roles share a process, and therefore a client."""

    def __init__(self, cluster, rng):
        self.cluster, self.runs, self.processes, self.released = cluster, Runs(), [], None
        self.add_processes(rng)

    def new_credentials(self):
        path = str(self.cluster.site.new_path("app.creds"))
        self.cluster.administer("credentials", "create", "app", "--readwrite=/app/", "--serve=jobs", "--call=jobs",
                                "--output=" + path)
        return path

    def add_processes(self, rng):
        cluster, credentials = self.cluster, self.new_credentials()
        python = [sys.executable, program.python_program("application")]
        commands = {"c": [cluster.site.build.test_program("application")], "threads": [*python, "threads"],
                    "asyncio": [*python, "asyncio"]}
        for api, command in commands.items():
            roles, split = rng.sample(ROLES, len(ROLES)), rng.randrange(len(ROLES))
            for group in filter(None, (roles[:split], roles[split:])):
                self.processes.append(
                    Process(cluster, "-".join([api, *group]), command, group, QUORAL_CREDENTIALS=credentials))
        package = pathlib.Path(released.version(released.NEWEST, "quoral").source, "client", "python", "src")
        self.released = Process(cluster, "released", commands["threads"], ["scheduler"],
                                QUORAL_CREDENTIALS=credentials, PYTHONPATH=str(package))
        self.processes.append(self.released)

    def start(self):
        """Starts the processes that are not running."""
        for process in self.processes:
            if not process.process:
                process.start()
        return self

    def running(self, role=None):
        return [each for each in self.processes if each.process and role in (None, *each.roles)]

    def stored(self, prefix, **fields):
        return self.cluster.machines[0].insist(
            "KV/Range", rpc.RangeRequest(key=prefix, range_end=prefix_end(prefix), **fields)).kvs

    def read_runs(self):
        self.runs.add(self.stored(RUNS))

    def wait_for(self, find_problems):
        """Waits until the generator yields nothing. An exit or an overlap of guarded writes fails at once."""
        problems = []

        def is_fine():
            for process in self.running():
                process.check_running()
                process.read()
            self.read_runs()
            problems[:] = find_problems()
            return not problems

        try:
            support.wait_until("the application has recovered", is_fine, PATIENCE_S, interval=0.5)
        except pytest.fail.Exception as failure:
            raise AssertionError("\n".join([str(failure), *problems])) from None

    def wait_for_leader(self, candidates):
        """Returns the candidate that makes the next guarded write."""
        self.read_runs()
        count, by_name = len(self.runs.keys), {process.name: process for process in candidates}

        def problems():
            if len(self.runs.keys) == count or self.runs.terms[-1][0] not in by_name:
                yield "none of %s writes; the last terms are %s" % (candidates, self.runs.terms[-3:])

        self.wait_for(problems)
        return by_name[self.runs.terms[-1][0]]

    def promote(self, process):
        """Evicts the holders that are ahead of this candidate."""
        def problems():
            for head in self.stored(QUEUE, sort_target="CREATE", sort_order="ASCEND", limit=1):
                if head.value.decode() == process.name:
                    return
                self.cluster.machines[0].insist("KV/DeleteRange", rpc.DeleteRangeRequest(key=head.key))
            yield "%r is not the first in the lock's queue" % process

        self.wait_for(problems)
        self.wait_for_leader([process])

    def differences(self):
        """Yields what the store and the processes currently get wrong."""
        def compare(what, got, expected):
            if got is None or sorted(got) != sorted(expected):
                yield "%s: %s instead of %s" % (what, got and sorted(got), sorted(expected))

        config = ["%s=%s@%d" % (kv.key.decode(), kv.value.decode(), kv.mod_revision) for kv in self.stored(CONFIG)]
        for process in self.running("config"):
            yield from compare("the cache of %r" % process, process.reports.get("config"), config)
            yield from compare("the changes of %r" % process, list(filter(None, process.pushed.values())), config)
        workers = [process.name for process in self.running("worker")]
        yield from compare("registered", [kv.key[len(INSTANCES):].decode() for kv in self.stored(INSTANCES)], workers)
        for process in self.running("caller"):
            yield from compare("the instances of %r" % process, process.reports.get("instances"), workers)
            yield from compare("the replies to %r" % process, process.replies & set(workers), workers)
        yield from compare("the lock's queue", [kv.value.decode() for kv in self.stored(QUEUE)],
                           [process.name for process in self.running("scheduler")])
        members = native_endpoints(self.cluster)
        for process in self.running():
            known = "".join(process.reports.get("endpoints", [])).split(",")
            yield from compare("the members that %r knows" % process, members.intersection(known), members)

    def check(self):
        """Only what the processes report from now on counts."""
        for process in self.running():
            process.forget_reports()
        self.wait_for(self.differences)
        if self.running("scheduler"):
            self.wait_for_leader(self.running("scheduler"))
