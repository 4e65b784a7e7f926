"""docker/compose.discovery.yaml with the real engine: what test_task_discovery.py does to processes, done to containers.

The images are made of the programs under test. Where no engine answers, the test is skipped and says so.
"""

import json

import pytest

from deployment import docker_engine
from deployment.docker_engine import docker
from harness.program import Program
from harness.task_course import SERVICE, Course

pytestmark = [pytest.mark.hunt, pytest.mark.long, pytest.mark.xdist_group("docker")]

STOP_S = 20
NAME_LEN = 12  # of a container's id, as its host name


class Containers:
    """The world of task_course.py. The name of a worker is its container's host name."""

    def __init__(self, project):
        self.project = project
        self.members = [project.container(service) for service in project.SERVICES]
        self.follow_dispatcher()
        self.outputs = {}  # of workers: their containers may be removed

    def follow_dispatcher(self):
        self.dispatcher = self.project.container("dispatcher")
        self.dispatcher_output = Program("docker", "logs", "-f", self.dispatcher)

    def start_dispatcher(self, rate, timeout_ms):
        self.project.say("up", "-d", "--no-deps", "dispatcher", RATE=str(rate), TIMEOUT_MS=str(timeout_ms))
        self.follow_dispatcher()

    def dispatcher_log(self):
        return self.dispatcher_output.read()

    def worker_log(self, name):
        return self.outputs[name].read()

    def scale(self, count):
        self.project.say("up", "-d", "--no-build", "--no-recreate", "--scale", "worker=%d" % count)
        for container in self.project.containers("worker"):
            name = container[:NAME_LEN]
            if name not in self.outputs:
                self.outputs[name] = Program("docker", "logs", "-f", name)

    def kill(self, name):
        docker("kill", name)

    def hang(self, name):
        docker("kill", "--signal=STOP", name)

    def resume(self, name):
        docker("kill", "--signal=CONT", name)

    def terminate(self, name):
        docker("stop", "-t", str(STOP_S), name)

    def ctl(self, *arguments):
        return docker("exec", self.members[0], "quoralctl", *arguments)

    def reporters(self):
        return [docker("logs", name) for name in self.project.containers("reporter")]

    def kill_reporter(self):
        docker("kill", self.project.containers("reporter")[0])

    def drain(self, name):
        self.ctl("service", "drain", SERVICE, name)

    def ended(self, name):
        return int(docker("wait", name)), docker("logs", name)

    def kill_members(self):
        docker("kill", *self.members)

    def start_members(self):
        docker("start", *self.members)

    def end_dispatcher(self):
        docker("stop", "-t", str(STOP_S), self.dispatcher)
        code = int(docker("wait", self.dispatcher))
        self.dispatcher_output.wait()
        return code


def test_no_task_is_lost_while_containers_come_and_go(build, compose):
    project = docker_engine.project_of("compose.discovery.yaml", compose)
    docker_engine.image_of_programs(project.name, build.programs)
    docker_engine.image_of_programs(project.name + docker_engine.TASKS, build.programs, "tasks")
    project.say("up", "-d", "--no-build")
    containers = Containers(project)
    Course(containers).run()

    workers = containers.ctl("get", "--prefix", "/services/tasks/", "--print-value-only").splitlines()
    assert workers and all("curve_key" in json.loads(worker) for worker in workers)
    for service in ("worker", "dispatcher", "reporter"):
        mounts = docker("inspect", "-f", "{{range .Mounts}}{{.Name}} {{end}}", project.containers(service)[0])
        assert mounts == "%s_demo-%s" % (project.name, service)
        assert containers.ctl("credentials", "list").count(service) == 1, "a later `up` created more credentials"
