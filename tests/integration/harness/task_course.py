"""A scenario for the demo programs in client/examples/task_*.c. test_task_discovery.py runs it with processes, and
test_compose_discovery.py with containers.

A world starts and stops the programs. Names are instance names. It provides:

    dispatcher_log()            the dispatcher's output so far
    worker_log(name)            a worker's output so far
    scale(n)                    starts or stops workers until there are n; they may not have registered yet
    kill(name)                  SIGKILL
    hang(name), resume(name)    stops and continues the worker
    terminate(name)             SIGTERM
    drain(name)                 `quoralctl service drain`
    ended(name)                 waits for the worker to exit, and returns its exit code and output
    kill_members(), start_members()
    ctl(arguments)              the output of `quoralctl`
    reporters()                 the output of each reporter
    kill_reporter()             SIGKILL to one of them
    end_dispatcher()            SIGTERM; waits for it, and returns its exit code
    start_dispatcher(rate, timeout_ms)
"""

import base64
import collections
import json
import re

from harness import support
from harness.support import wait_until as until

SERVICE = "tasks"
STEP_S = support.PATIENCE_S
POLL_S = 0.2  # for conditions that start a program
TENANTS = 16  # of task_reports.c
OVERLOAD_RATE, OVERLOAD_TIMEOUT_MS = 1200, 1000  # at least twice what three workers can do

REPORT = re.compile(r"^made (\d+), done (\d+), invalid (\d+), shed (\d+), lost (\d+)$", re.M)
Report = collections.namedtuple("Report", "made done invalid shed lost")


class Course:
    def __init__(self, world):
        self.world = world

    def report(self):
        return Report(*map(int, (REPORT.findall(self.world.dispatcher_log()) or [[0] * 5])[-1]))

    def done(self):
        """The number of answered tasks in the dispatcher's last report."""
        report = self.report()
        if report.shed or report.lost:
            support.fail("the dispatcher lost tasks:\n" + self.world.dispatcher_log()[-2000:])
        return report.done

    def progress(self):
        goal = self.done() + 100
        until("%d tasks are done" % goal, lambda: self.done() >= goal, STEP_S)

    def wait_for_workers(self, count):
        """Waits until this many workers are registered and each has answered a task. Returns their names."""
        prefix = "/services/%s/" % SERVICE

        def registered():
            keys = self.world.ctl("get", "--prefix", "--keys-only", prefix).split()
            return len(keys) == count and [key[len(prefix):] for key in keys]

        names = until("%d workers are registered" % count, registered, STEP_S, POLL_S)
        until("every worker has answered", lambda: all("first task" in self.world.worker_log(n) for n in names), STEP_S)
        return names

    def run(self):
        self.world.scale(4)
        self.wait_for_workers(4)
        self.world.scale(6)
        hung, killed, stopped, drained = self.wait_for_workers(6)[:4]
        self.failures(hung, killed)
        self.world.terminate(stopped)
        self.world.drain(drained)
        for name in (stopped, drained):
            code, output = self.world.ended(name)
            if code != 0 or not re.search(r"^worker: \d+ done$", output, re.M):
                support.fail("%s exited with %d after its drain:\n%s" % (name, code, output[-500:]))
        self.without_members()
        self.world.scale(2)
        self.wait_for_workers(2)
        self.recurring_tasks()
        self.end()
        self.overload()

    def failures(self, hung, killed):
        """Both workers take tasks that they do not answer. One recovers, and the other never does."""
        self.world.hang(hung)
        self.world.hang(killed)
        self.progress()
        self.world.kill(killed)
        self.wait_for_workers(4)
        self.world.resume(hung)
        self.wait_for_workers(5)

    def without_members(self):
        """Tasks continue while the whole cluster is down."""
        self.world.kill_members()
        self.progress()
        self.progress()  # the first report may count tasks from before the outage
        self.world.start_members()
        self.wait_for_workers(3)

    def reports(self):
        """How many each tenant has got. Each is one more than the one before, whoever has written it."""
        answer = json.loads(self.world.ctl("get", "--prefix", "/reports/", "-w", "json"))
        kvs = answer.get("kvs", [])
        counts = {kv["key"]: int(base64.b64decode(kv["value"])) for kv in kvs}
        if counts != {kv["key"]: kv["version"] for kv in kvs}:
            support.fail("two workers have written for one tenant: %s" % kvs)
        return counts

    def recurring_tasks(self):
        """They follow a change of the configuration, and go on when a worker dies."""
        until("each tenant has a report", lambda: len(self.reports()) == TENANTS, STEP_S, POLL_S)
        self.world.ctl("put", "/config/reports/period_ms", "100", "--applied-by=reports", "--timeout=%ds" % STEP_S)
        until("all say that they keep to it",
              lambda: all("every 100 ms" in log for log in self.world.reporters()), STEP_S, POLL_S)
        self.world.kill_reporter()
        before = self.reports()
        until("each tenant has another report", lambda: all(
            count > before[tenant] for tenant, count in self.reports().items()), STEP_S, POLL_S)

    def end(self):
        """The dispatcher has checked the answer to every task."""
        self.progress()
        code = self.world.end_dispatcher()
        log = self.world.dispatcher_log()
        made = self.report().made
        if code != 0 or self.report() != (made, made - made // 50, made // 50, 0, 0):
            support.fail("the dispatcher exited with %d:\n%s" % (code, log[-2000:]))
        support.count("%d tasks, none lost" % self.done())

    def overload(self):
        self.world.scale(3)
        self.world.start_dispatcher(OVERLOAD_RATE, OVERLOAD_TIMEOUT_MS)
        victim = self.wait_for_workers(3)[0]
        until("the dispatcher sheds tasks", lambda: self.report().shed, STEP_S)
        self.keeps_succeeding()
        self.world.kill(victim)
        self.keeps_succeeding()

    def keeps_succeeding(self):
        """Nine in ten of the tasks that start must finish in time. Unlike a rate, that holds on a slow machine too."""
        before = self.report()

        def progress():
            since = Report(*(now - then for now, then in zip(self.report(), before)))
            return since.done >= max(300, 9 * since.lost) and since.invalid and since.shed and since

        support.count("under overload: %s" % (until("tasks succeed under overload", progress, STEP_S),))
