"""Runs the clients of a scenario concurrently, optionally during a rolling restart."""

import concurrent.futures
import contextlib
import threading

from harness import support

PAUSE_S = 0.1  # between the additional steps that keep a client busy until the others have finished


class Interrupted(Exception):
    """A request failed in a way that is expected while its member restarts. A write may still have been applied."""


class Stopped(Exception):
    """The scenario has failed elsewhere."""


class Workload:
    """Calls step(number) in a thread of its own until it has succeeded `count` times and the scenario is over."""

    def __init__(self, step, count, name=None):
        self.step, self.count, self.name = step, count, name or step.__name__
        self.started = 0
        self.successes = []  # the numbers of the steps

    def run(self, runner):
        while not runner.failed.is_set():
            if len(self.successes) >= self.count and (not runner.restarts or runner.finished.wait(PAUSE_S)):
                return
            self.started += 1
            try:
                self.step(self.started)
                self.successes.append(self.started)
            except Interrupted:
                if not runner.restarts:
                    raise
                runner.failed.wait(PAUSE_S)


class Runner:
    """Members are restarted by the calling thread, because a member dies with the thread that started it."""

    def __init__(self, members, restarts):
        self.members, self.restarts = members, restarts
        self.finished, self.failed = threading.Event(), threading.Event()
        self.futures = {}
        self.outages_served = []  # the members during whose outage every workload completed a step

    def wait(self, what, condition):
        """support.wait_until for a step; it gives up as soon as the scenario has failed."""
        support.wait_until(what, lambda: self.failed.is_set() or condition(), interval=0.005)
        if self.failed.is_set():
            raise Stopped()

    def raise_failures(self):
        for future in self.futures.values():
            if future.done():
                future.result()

    def await_progress(self, when):
        """Waits until every workload has begun and completed a step."""
        begun = {workload: workload.started for workload in self.futures}
        for workload, number in begun.items():
            support.wait_until(
                "%s succeeds %s" % (workload.name, when),
                lambda: self.raise_failures() or workload.successes[-1:] > [number], seconds=10 * support.PATIENCE_S)

    def restart_members(self, visit):
        for index, member in enumerate(self.members):
            assert member.terminate()[0] == 0
            visit(self.members[(index + 1) % len(self.members)])
            self.await_progress("while %s is down" % member.label)
            self.outages_served.append(member)
            member.start()
        visit(self.members[0])
        self.await_progress("after the restarts")

    @contextlib.contextmanager
    def running(self, workloads):
        self.finished.clear()
        with concurrent.futures.ThreadPoolExecutor(len(workloads)) as pool:
            self.futures = {workload: pool.submit(workload.run, self) for workload in workloads}
            try:
                yield
                self.finished.set()
                concurrent.futures.wait(self.futures.values(), return_when=concurrent.futures.FIRST_EXCEPTION)
                self.raise_failures()
            except BaseException:
                self.failed.set()
                self.finished.set()
                raise

    def run(self, *workloads, visit=lambda member: None):
        """visit(member) is called with a running member: at first, during each outage, and after the last one."""
        with self.running(workloads):
            visit(self.members[0])
            if self.restarts:
                self.await_progress("before the restarts")
                self.restart_members(visit)
