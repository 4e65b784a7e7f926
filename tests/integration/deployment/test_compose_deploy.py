"""Runs `quoral-compose deploy` in the project of docs/guides/containers.md, beside callers that never retry."""

import os
import pathlib
import shutil
import signal
import subprocess

import pytest

from deployment import docker_engine
from deployment.docker_engine import docker, run
from deployment.test_compose_guide import blocks, check_output, commands
from deployment.test_compose_project import EXAMPLE, MEMBERS, OwnProject, ctl, until
from harness import resources, support

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("docker")]

DEPLOY, = commands("Deploy a new version")
SCALE, = commands("Scale a program")

# The job "hold" runs until the test releases it.
JOB = """
import os, pathlib, time

def handle(job):
    if job == b"hold":
        print("holding", flush=True)
        while not os.path.exists("/tmp/release"):
            time.sleep(0.1)
    time.sleep(0.05)
    return pathlib.Path("version.py").read_bytes()
"""
WORKER = JOB + """
import quoral

with quoral.Client() as client:
    client.serve("resize", handle, concurrency=4)
"""
HTTP_WORKER = JOB + """
import http.server

class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        reply = handle(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response_only(200)
        self.send_header("Content-Length", len(reply))
        self.end_headers()
        self.wfile.write(reply)

http.server.ThreadingHTTPServer(("127.0.0.1", 8080), Handler).serve_forever()
"""
CALLER = """
import os, threading, quoral

def call():
    while True:
        try:
            os.write(1, b"reply %s\\n" % workers.request("job", timeout=60))
        except quoral.Error as error:
            print("failed:", error)

with quoral.Client(timeout=60) as client, client.pool("resize") as workers:
    threading.Thread(target=call, daemon=True).start()
    call()
"""
HANGING = "import time; print('still loading'); time.sleep(3600)"


class Deployment(OwnProject):
    def write(self, name, text):
        pathlib.Path(self.directory, name).write_text(text, "utf-8")

    def start(self, workers):
        self.type("docker compose up -d caller worker")
        self.type(SCALE.replace("=3", "=%d" % workers))
        self.wait_for_reply(0)
        until("all are ready", lambda: ctl(self.container("quoral1"), "service", "list", "resize").count(" ready w")
              == workers)
        self.history = self.spawn("docker exec %s quoralctl service watch resize" % self.container("quoral1"))
        until("the watch has started", lambda: "fresh" in self.history.log.read_text("utf-8"))

    def spawn(self, command):
        """Starts a command in its own process group, as a shell does."""
        log = pathlib.Path(support.scratch("command"), "log")
        with log.open("wb") as file:
            process = subprocess.Popen(["env", "--default-signal=INT", *command.split()], cwd=self.directory,
                                       env=self.environment, stdout=file, stderr=file, start_new_session=True)
        process.log = log
        resources.defer(process.wait)
        resources.defer(process.kill)
        return process

    def deploy_until(self, text):
        process = self.spawn(DEPLOY)
        until("it prints " + text, lambda: process.poll() is not None or text in process.log.read_text("utf-8"))
        assert process.poll() is None, process.log.read_text("utf-8")
        return process

    def wait_for_reply(self, version):
        caller = self.container("caller")
        until("version %d replies" % version,
              lambda: "reply %d" % version in docker("logs", "--tail=5", caller).splitlines())

    def deploy(self, version, workers):
        old = self.containers("worker")
        self.write("version.py", str(version))
        output = self.type(DEPLOY)
        check_output("Deploy a new version", output)
        assert "no instance in Quoral" not in output and "was killed" not in output, output
        new = self.containers("worker")
        assert len(new) == workers and not set(new) & set(old), output
        assert not list(pathlib.Path(self.directory).glob(".quoral-deploy*"))
        self.wait_for_reply(version)

    def expect_failure(self, command, *texts):
        def workers():
            return docker("inspect", "-f", "{{.Id}} {{.State.Status}} {{.State.StartedAt}}", *self.containers("worker"))

        before = workers()
        output = self.type("! " + command)
        assert all(text in output for text in texts) and workers() == before, output

    def check_calls(self):
        """A patient caller would outwait a time without a ready worker, so this looks for those too."""
        lines = docker("logs", self.container("caller")).splitlines()
        assert not [line for line in lines if "failed:" in line or "Traceback" in line]
        states = {}
        for words in map(str.split, self.history.log.read_text("utf-8").splitlines()):
            if words[0] in ("added", "changed", "removed"):
                states[words[1]] = words[3]
                assert "ready" in states.values(), self.history.log.read_text("utf-8")
        assert states
        print("%d calls to %d instances" % (len(lines), len(states)))


class SmallDeployment(Deployment):
    """Uses BusyBox for both programs, because installing Python in an image takes too long for CI."""

    def __init__(self, build, compose, directory):
        docker_engine.Project.__init__(self, compose, shutil.copy(EXAMPLE / "compose.yaml", directory))
        self.directory = directory
        self.environment["COMPOSE_PROJECT_NAME"] = self.name
        docker_engine.image_of_programs(self.name, build.programs)
        shutil.copy(EXAMPLE.parent / "quoral-compose", directory)
        self.add_second_file()
        self.write("Dockerfile", "FROM scratch\nCOPY --from=%s / /\n"
                   "ENV QUORAL_CREDENTIALS=/credentials/quoral.creds\nCOPY version.py caller.sh /\n" % self.name)
        self.write("version.py", "0")
        self.write("caller.sh", 'while sleep 0.2; do reply=$(busybox wget -qO- "$QUORAL_URL/resize/version.py") &&\n'
                   'echo "reply $reply" || echo failed:; done')
        self.edit("python3 caller.py", "quoralctl service run --command-timeout 60s -- sh caller.sh")
        self.edit("python3 worker.py", "quoralctl service run --name resize --proxy http://127.0.0.1:8080 -- "
                  "busybox httpd -f -p 127.0.0.1:8080")


@pytest.fixture
def project(request, build, compose, directory):
    made = Deployment(build, compose, directory)
    made.write("version.py", "0")
    made.write("caller.py", CALLER)
    made.write("worker.py", WORKER)
    if getattr(request, "param", None) == "proxy":
        made.write("worker.py", HTTP_WORKER)
        line, = blocks("Programs in other languages", "dockerfile")
        made.write("Dockerfile", (EXAMPLE / "Dockerfile").read_text("utf-8").replace("WORKDIR", line + "WORKDIR"))
        made.edit("python3 worker.py", "quoralctl service run --name resize --proxy http://127.0.0.1:8080 -- "
                  "python3 worker.py")
    return made


@pytest.mark.parametrize("compose", ["installed"], indirect=True)
def test_deploy_replaces_a_worker_unless_the_new_one_exits(build, compose, directory):
    project = SmallDeployment(build, compose, directory)
    project.start(1)
    project.deploy(1, 1)
    project.edit("busybox httpd", "busybox misspelled")
    project.write("version.py", "2")
    project.expect_failure(DEPLOY, "has exited", "applet not found")
    worker = project.inspect("worker")
    assert docker("image", "inspect", "-f", "{{.Id}}", worker["Config"]["Image"]) == worker["Image"]
    assert not docker("images", "-q", project.name + "*-before-deploy")
    project.check_calls()


def test_deploy_keeps_a_worker_that_works_if_the_jobs_of_the_new_one_fail(build, compose, directory):
    def workers():
        return ctl(project.container("quoral1"), "service", "list", "resize")

    project = SmallDeployment(build, compose, directory)
    project.start(1)
    project.write("answer", "while read -r line && [ ${#line} -gt 1 ]; do :; done\n"
                  "printf 'HTTP/1.1 500 Error\\r\\nContent-Length: 0\\r\\nConnection: close\\r\\n\\r\\n'\n")
    project.type("echo COPY answer / >>Dockerfile")
    project.edit("httpd -f -p 127.0.0.1:8080", "nc -ll -p 8080 -e sh /answer")
    project.edit("stop_grace_period:", "environment: {QUORAL_ALLOW_OPEN_PROGRAM: 'true'}\n    stop_grace_period:")
    project.expect_failure(DEPLOY, "the jobs of", "nothing was deployed")

    project.type("docker compose up -d --build --no-deps worker")
    until("the old worker fails too", lambda: "failing=true" in workers())
    assert "deployed worker" in project.type(DEPLOY)


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("workers", [1, 3])
@pytest.mark.parametrize("project", ["python", "proxy"], indirect=True)
def test_twenty_deployments_fail_no_call(project, workers):
    project.start(workers)
    others = project.processes([*MEMBERS, "caller"])
    for version in range(1, 21):
        project.deploy(version, workers)
    assert project.processes([*MEMBERS, "caller"]) == others
    project.check_calls()


def test_broken_build_list_or_program_fails_no_call(project):
    project.start(2)
    dockerfile = (EXAMPLE / "Dockerfile").read_text("utf-8")
    project.write("Dockerfile", dockerfile + "COPY missing /\n")
    project.expect_failure(DEPLOY, "the build failed")
    project.write("Dockerfile", dockerfile)
    project.edit("--read /flags/", "--reed /flags/")
    project.expect_failure(DEPLOY, "line 3: unknown flag", "cannot apply the list")
    project.edit("--reed /flags/", "--read /flags/")
    project.edit("python3 worker.py", "misspelled worker.py")
    project.expect_failure(DEPLOY, "cannot start the new containers")
    project.edit("misspelled worker.py", "python3 worker.py")
    project.write("worker.py", "import misspelled")
    project.expect_failure(DEPLOY, "has exited", "ModuleNotFoundError")
    project.write("worker.py", HANGING)
    project.expect_failure("QUORAL_DEPLOY_SECONDS=1 " + DEPLOY, "has not registered", "serves resize")

    project.edit("--serve resize", "--serve resize --read /new/")
    project.write("worker.py", WORKER.replace("client.serve", "client.get('/new/key'); client.serve"))
    project.deploy(1, 2)
    assert docker("start", "--attach", project.container("credentials")).endswith("No changes")
    project.check_calls()


def test_list_takes_no_permission_from_a_running_program(build, compose, directory):
    project = SmallDeployment(build, compose, directory)
    project.edit("    user: root", "    command: --name shop\n    user: root")
    project.start(1)
    project.edit("--serve resize", "--serve resiz")
    project.expect_failure(DEPLOY, "worker: revoke", "would remove")
    project.edit("--serve resiz", "--call resize")
    project.expect_failure(DEPLOY, "worker: change to read", "would remove")
    project.edit("worker --call resize", "worker --serve resize --call resize")
    project.deploy(1, 1)
    project.check_calls()


def test_changed_network_shared_image_profile_shell_and_failing_health_check(build, compose, directory):
    project = SmallDeployment(build, compose, directory)
    project.edit("services:\n", "networks: {back: {internal: false}}\nservices:\n")
    project.edit("    stop_grace_period:", "    networks: [default, back]\n    stop_grace_period:")
    project.edit("    user: root", "    logging: {driver: none}\n    user: root")
    project.edit("  caller:\n    <<: *program", "  caller:\n    <<: *program\n    image: %s-shared" % project.name)
    project.edit("  worker:\n    <<: *program", "  worker:\n    image: %s-shared:latest\n    pull_policy: never\n"
                 "    profiles: [jobs]\n    volumes_from: []\n"
                 "    entrypoint: [sh, -c, '\"$$@\"; true', sh]\n    restart: unless-stopped\n"
                 "    depends_on: {credentials: {condition: service_completed_successfully}}\n"
                 "    healthcheck: {test: test -e /version.py, interval: 2s}" % project.name)
    project.say("build", "caller")
    project.start(1)
    project.edit("internal: false", "internal: true")
    project.expect_failure(DEPLOY, "has changed")
    project.edit("internal: true", "internal: false")
    project.deploy(1, 1)
    project.edit("test -e /version.py", "test -e /missing")
    project.expect_failure("QUORAL_DEPLOY_SECONDS=5 " + DEPLOY, "has not passed")
    project.check_calls()


def test_interrupted_deployment_ends_with_the_original_number(project):
    project.start(2)
    project.write("worker.py", HANGING)
    for number, containers in (signal.SIGINT, 2), (signal.SIGKILL, 4), (signal.SIGINT, 4):
        process = project.deploy_until("waiting until the new containers are ready")
        os.killpg(process.pid, number)
        assert process.wait() != 0
        assert len(project.containers("worker")) == containers, process.log.read_text("utf-8")
    project.write("worker.py", WORKER)
    docker("stop", project.containers("worker")[-1])
    project.deploy(1, 2)
    project.check_calls()


@pytest.mark.parametrize("project", ["python", "proxy"], indirect=True)
def test_running_job_finishes_despite_ctrl_c_and_without_a_grace_period(project):
    project.edit("stop_grace_period:", "# stop_grace_period:")
    project.start(1)
    old = project.container("worker")
    job = project.spawn("docker exec %s quoralctl service call resize hold --command-timeout=10m"
                        % project.container("quoral1"))
    until("the job runs", lambda: "holding" in docker("logs", old))
    project.write("version.py", "1")
    first = project.deploy_until("removing the old containers")
    until("the worker drains", lambda: "draining" in project.history.log.read_text("utf-8"))
    os.killpg(first.pid, signal.SIGINT)
    assert first.wait() == 130
    second = project.deploy_until("waiting for another deployment")
    assert run("timeout", "15", "docker", "wait", old, check=False)[0] == 124  # Docker's default is ten seconds
    docker("exec", "--detach", old, "touch", "/tmp/release")
    assert (job.wait(), job.log.read_text("utf-8")) == (0, "0")
    assert second.wait() == 0, second.log.read_text("utf-8")
    assert project.container("worker") != old
    project.check_calls()


def test_deploy_refuses_what_cannot_run_twice_and_waits_for_unregistered_programs(build, compose, directory):
    refused = {
        "ports: ['8080:80']": "fixed port",
        "ports: ['81', '127.0.0.1:8080:80/udp']": "fixed port",
        "container_name: only": "fixed container name",
        "volumes: ['worker:/a:ro', 'caller:/b']": "--allow-writable",
        "volumes: [{type: bind, source: ., target: /a}]": "--allow-writable",
        "volumes_from: [quoral1]": "--allow-writable",
    }
    services = {"refused%d" % i: text for i, text in enumerate(refused)}
    services["plain"] = "scale: 2, ports: ['127.0.0.1::80'], volumes: ['.:/a:ro', {type: tmpfs, target: /b}]"
    services["checked"] = "healthcheck: {test: 'test -e /version.py', interval: 1s}, volumes: ['subscriber:/a']"
    project = SmallDeployment(build, compose, directory)
    project.edit("services:\n", "services:\n" + "".join(
        "  %s: {build: ., command: sleep 3600, init: true, %s}\n" % pair for pair in services.items()))
    project.start(1)
    others = project.processes([*MEMBERS, "credentials"])
    for service, text in [*zip(services, refused.values()), ("quoral2", "part of the cluster"),
                          ("credentials", "only applies the list"), ("work", "no service work")]:
        project.expect_failure(DEPLOY + " " + service, text)
    assert project.processes([*MEMBERS, "credentials"]) == others

    assert "no instance in Quoral" in project.type("./quoral-compose deploy plain")
    project.type("./quoral-compose deploy --allow-writable checked worker")
    assert project.health("checked") == "healthy" and len(project.containers("plain")) == 2
    checked = project.processes(["checked"])
    project.edit("test -e /version.py", "test -e /missing")
    project.edit("subscriber:/a", "subscriber:/a:ro")
    project.expect_failure(DEPLOY + " checked", "--allow-writable")  # the old container still writes
    project.expect_failure("QUORAL_DEPLOY_SECONDS=1 %s checked --allow-writable" % DEPLOY, "has not passed")
    assert project.processes(["checked"]) == checked
    project.check_calls()
