"""Discovery at work, with processes: three members, workers that register themselves, and a dispatcher
that spreads tasks over them; workers come, go, hang and die, the whole cluster is restarted. The same with containers:
test_compose_discovery.py.
"""

import os
import signal

import pytest

from harness.client import Ctl
from harness.program import Program
from harness.task_course import SERVICE, Course

RATE = 50  # two workers must keep up, and a round trip can take tens of milliseconds on a busy machine
TIMEOUT_MS = 50000  # tasks queue up if the machine cannot keep to that rate, and none may expire
WORK_MS = 5


class Processes:
    """The world of task_course.py."""

    def __init__(self, build, cluster):
        self.quoralctl = build.ctl
        self.example = os.path.join(build.programs, "client/examples/example_")
        self.members = cluster
        self.workers = {}
        self.start_dispatcher(RATE, TIMEOUT_MS)
        self.writers = [Program(self.example + "task_reports", self.members.native, "reports", "r%d" % i)
                        for i in range(3)]

    def start_dispatcher(self, *numbers):
        self.dispatcher = Program(self.example + "task_dispatcher", self.members.native, SERVICE, *map(str, numbers))

    def dispatcher_log(self):
        return self.dispatcher.read()

    def worker_log(self, name):
        return self.workers[name].read()

    def scale(self, count):
        alive = [name for name, worker in self.workers.items() if worker.process.poll() is None]
        for name in alive[count:]:
            self.terminate(name)
            self.workers[name].wait()
        for _ in range(count - len(alive)):
            name = "w%d" % (len(self.workers) + 1)
            self.workers[name] = Program(self.example + "task_worker", self.members.native, SERVICE, name,
                                         "tcp://127.0.0.1:*", str(WORK_MS))

    def kill(self, name):
        self.workers[name].process.kill()

    def hang(self, name):
        self.workers[name].signal(signal.SIGSTOP)

    def resume(self, name):
        self.workers[name].signal(signal.SIGCONT)

    def terminate(self, name):
        self.workers[name].signal(signal.SIGTERM)

    def drain(self, name):
        self.ctl("service", "drain", SERVICE, name)

    def ended(self, name):
        return self.workers[name].wait(), self.workers[name].text

    def kill_members(self):
        for member in self.members.members:
            member.kill()

    def start_members(self):
        for member in self.members.members:
            member.start(wait=False)

    def ctl(self, *arguments):
        return Ctl(self.quoralctl, *self.members.members)(*arguments)

    def reporters(self):
        return [writer.read() for writer in self.writers]

    def kill_reporter(self):
        self.writers[0].process.kill()

    def end_dispatcher(self):
        self.dispatcher.signal(signal.SIGTERM)
        return self.dispatcher.wait()


@pytest.mark.long
def test_no_task_is_lost_while_workers_come_and_go(build, cluster):
    Course(Processes(build, cluster)).run()
