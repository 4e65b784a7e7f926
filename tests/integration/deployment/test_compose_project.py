"""Runs the Compose file of docs/guides/containers.md in an empty directory, and that guide's three hosts."""

import http.client
import os
import pathlib
import random
import re
import shutil
import uuid

import pytest

from deployment import docker_engine
from deployment.docker_engine import docker, run
from deployment.test_compose_folder import HEALTHY_S, PAGE
from deployment.test_compose_guide import (CHECK, REPLACE_SECRET, RESTORE_SECRET, SAVE_SECRET, check_health,
                                           check_output, check_second_file, commands, write_second_file)
from deployment.test_readme import steps
from harness import support

pytestmark = pytest.mark.xdist_group("docker")

EXAMPLE = pathlib.Path(docker_engine.DOCKER_DIR, "example")
MEMBERS = docker_engine.Project.SERVICES
PROGRAMS = ["worker", "caller", "subscriber"]
# The standalone cluster has services with the first two names.
UNRELATED = ["replica", "backup", "stopped"]
UNRELATED_SERVICE = """  %s:
    image: debian:bookworm-slim
    command: sleep infinity
    stop_signal: SIGKILL
    depends_on: [quoral1]
    volumes: [/data]
"""


def guide_file(language="yaml"):
    return next(code for _, _, found, code in steps(PAGE) if found == language)


def until(what, condition):
    support.wait_until(what, condition, HEALTHY_S, interval=1)


def ctl(container, *words):
    return run("docker", "exec", container, "quoralctl", "--command-timeout=30s", *words, check=False)[1]


def wait_for_members(container, names):
    until("the members are %s, and all vote" % names, lambda: sorted(re.findall(
        r"(?m)^\w+, \w+, ([^,]*),.* (\w+)$", ctl(container, "member", "list"))) == [(name, "false") for name in names])


class OwnProject(docker_engine.Project):
    def __init__(self, build, compose, directory):
        super().__init__(compose, os.path.join(directory, "compose.yaml"))
        self.directory = directory
        self.environment["COMPOSE_PROJECT_NAME"] = self.name
        docker_engine.ensure_base_image()
        docker_engine.image_of_programs(self.name, build.programs)
        del self.environment["QUORAL_IMAGE"]
        pathlib.Path(directory, ".env").write_text("QUORAL_IMAGE=%s\n" % self.name, "utf-8")
        shutil.copytree(EXAMPLE, directory, dirs_exist_ok=True, ignore=shutil.ignore_patterns(".env"))
        shutil.copy(EXAMPLE.parent / "quoral-compose", directory)
        self.add_second_file()
        # This tag outlives the test, so that the next one finds Python in the build cache.
        docker_engine.build_image("quoral-example", "--build-arg=QUORAL_IMAGE=" + self.name, directory)

    def add_second_file(self):
        write_second_file(self.directory + "/prod.yaml", [*MEMBERS, "worker"])
        self.type(*commands("Use several Compose files"))

    def say(self, *arguments):
        return run(*self.compose, *arguments, cwd=self.directory, env=self.environment)[1]

    def edit(self, old, new):
        file = pathlib.Path(self.file)
        assert old in file.read_text("utf-8")
        file.write_text(file.read_text("utf-8").replace(old, new), "utf-8")

    def type(self, command):
        command = re.sub(r"compose (exec|run --rm) (?!-T)", r"compose \1 -T ", command)  # there is no terminal
        command = command.replace("docker compose", " ".join(self.compose))
        output = run("bash", "-ec", command, cwd=self.directory, env=self.environment)[1]
        return check_second_file(self.name, command, output)

    def follow(self, heading):
        output = ""
        for command in commands(heading):
            output += self.type(command.replace("quoral:VERSION", self.name + ":newer"))
        check_output(heading, output.replace(self.name + ":newer", "quoral:VERSION"))

    def check_cluster(self):
        wait_for_members(self.container("quoral1"), MEMBERS)
        check_health(self.type(CHECK))

    def add_unrelated_services(self):
        self.edit("services:\n", "services:\n" + "".join(UNRELATED_SERVICE % name for name in UNRELATED))
        self.type("docker compose up -d --no-deps %s && docker compose stop stopped" % " ".join(UNRELATED))

    def processes(self, services):
        """Changes if one of these services is started, stopped or recreated."""
        return docker("inspect", "-f", "{{.Id}} {{.State.Status}} {{.State.StartedAt}}", *map(self.container, services))

    def images(self):
        return {self.inspect(member)["Config"]["Image"] for member in MEMBERS}

    def files(self):
        return [docker("exec", self.container(name), "sha256sum", "/credentials/quoral.creds") for name in PROGRAMS]

    def read_as_subscriber(self, key):
        return run("docker", "exec", self.container("subscriber"), "python3", "-c",
                   "import quoral; quoral.Client(timeout=60).get(%r); print('allowed')" % key, check=False)[1]

    def check_programs(self):
        member, caller, subscriber = map(self.container, ["quoral1", "caller", "subscriber"])
        key = "/config/" + uuid.uuid4().hex
        until("the change arrives", lambda: ctl(member, "put", key, "v") and key in docker("logs", subscriber))
        until("a secured worker is registered", lambda: "curve_key" in ctl(member, "get", "--prefix", "/services/"))
        done = docker("logs", caller).count("finished job")
        until("the caller gets replies", lambda: docker("logs", caller).count("finished job") > done)


@pytest.fixture
def project(build, compose, directory):
    started = OwnProject(build, compose, directory)
    started.type("docker compose up -d")
    started.check_programs()
    return started


@pytest.mark.smoke
def test_example_is_what_the_guides_show():
    assert (EXAMPLE / "compose.yaml").read_text("utf-8") == guide_file()
    assert (EXAMPLE / "Dockerfile").read_text("utf-8") == guide_file("dockerfile")
    blocks = [code for *_, code in steps(os.path.join(os.path.dirname(PAGE), "services.md"))]
    for name in ("worker.py", "caller.py"):
        assert (EXAMPLE / name).read_text("utf-8") in blocks


@pytest.mark.long
def test_project_survives_an_edit_lost_volumes_and_a_reboot(project):
    assert docker("exec", project.container("worker"), "id", "-u") == "1000"
    project.edit("python3 worker.py\n", "python3 worker.py\n    environment: {LOG_LEVEL: debug}\n")
    files = project.files()
    project.edit(" --read /flags/", " --reed /flags/")
    project.type("! docker compose up -d")
    assert "line 3: unknown flag" in project.type("docker compose logs credentials")
    project.edit(" --reed /flags/", " --read /other/")
    assert re.search("subscriber: revoke read +/flags/", project.type("docker compose run --rm credentials --dry-run"))
    project.type("docker compose up -d")
    assert "permission denied" in project.read_as_subscriber("/flags/a")
    assert "allowed\n" in project.read_as_subscriber("/other/a")
    assert project.files() == files

    lost = random.choice(MEMBERS)
    docker("rm", "-f", "-v", *map(project.container, [lost, "worker", "credentials"]))
    docker("volume", "rm", project.name + "_" + lost, project.name + "_worker")
    project.type("docker compose up -d")
    wait_for_members(project.container(lost), MEMBERS)
    project.check_programs()
    assert [new == old for new, old in zip(project.files(), files)] == [False, True, True]

    order = random.sample([*MEMBERS, *PROGRAMS, "credentials"], 7)
    print("lost", lost, "and starting in the order", order)
    docker("stop", "-t", "0", *map(project.container, order))
    for service in order:
        docker("start", project.container(service))
    project.check_programs()
    assert docker("wait", project.container("credentials")) == "0"
    assert docker("logs", project.container("credentials")).endswith("No changes")


@pytest.mark.long
def test_running_programs_get_new_files_after_a_restore_and_a_new_secret(project):
    project.add_unrelated_services()
    project.type("docker compose exec quoral1 quoralctl credentials revoke caller")
    until("the first member is healthy", lambda: project.health("quoral1") == "healthy")
    project.follow("Take a backup")
    project.type("docker compose run --rm credentials && docker compose exec quoral1 quoralctl put lost 1")
    files = project.files()
    started = project.inspect("caller")["State"]["StartedAt"]
    others = project.processes(UNRELATED + PROGRAMS)
    project.follow("Restore a backup")
    project.check_cluster()
    assert ctl(project.container("quoral3"), "get", "lost") == ""
    project.check_programs()
    assert project.processes(UNRELATED + PROGRAMS) == others
    assert "Traceback" not in docker("logs", project.container("subscriber"))
    assert [new == old for new, old in zip(project.files(), files)] == [True, False, True]

    project.say("stop", *MEMBERS)
    for command in REPLACE_SECRET[1:]:  # without `down`, the programs keep running
        project.type(command)
    project.check_programs()
    assert not set(project.files()) & set(files)
    assert project.inspect("caller")["State"]["StartedAt"] == started
    wait_for_members(project.container("quoral1"), MEMBERS)


@pytest.mark.long
def test_project_recovers_from_quorum_loss(project):
    project.add_unrelated_services()
    others = project.processes(UNRELATED)
    project.type("docker compose exec quoral1 quoralctl put kept hello")
    assert "has a quorum" in project.type("! ./quoral-compose recover quoral1")
    project.check_programs()
    files = project.files()
    for lost in MEMBERS[1:]:
        docker("rm", "-f", "-v", project.container(lost))
        docker("volume", "rm", project.name + "_" + lost)
    project.say("up", "-d", *MEMBERS)
    until("the log has the remedy", lambda: "quorald recover" in docker("logs", project.container("quoral2")))
    project.follow("Recover from quorum loss")
    project.check_cluster()
    assert project.processes(UNRELATED) == others
    wait_for_members(project.container("quoral3"), MEMBERS)
    assert "hello" in ctl(project.container("quoral3"), "get", "kept")
    project.check_programs()
    assert project.files() == files


@pytest.mark.long
def test_project_is_upgraded_moved_and_uninstalled(project):
    project.add_unrelated_services()
    others = project.processes(UNRELATED + PROGRAMS)
    docker_engine.extend_image(project.name + ":newer", project.name, "LABEL quoral.test=newer\n")
    project.follow("Upgrade the members")
    assert project.images() == {project.name + ":newer"}
    assert project.processes(UNRELATED + PROGRAMS) == others
    members = project.processes(MEMBERS)
    project.type("docker compose up -d --build")
    assert project.processes(MEMBERS) == members
    project.check_programs()
    until("a member has made a scheduled backup", lambda: ".db" in project.type("./quoral-compose backups"))

    project.type(SAVE_SECRET)
    others, files = project.processes(UNRELATED), project.files()
    for command in commands("Uninstall"):
        project.type(command.replace("PROJECT", project.name))
    assert sorted(docker("volume", "ls", "-q", "--filter=name=%s_" % project.name).split()) == [
        project.name + "_" + name for name in sorted(PROGRAMS)]
    for command in RESTORE_SECRET, "./quoral-compose restore before-upgrade.db":
        project.type(command)
    project.check_programs()
    assert (project.processes(UNRELATED), project.files()) == (others, files)


@pytest.mark.long
def test_project_adds_a_program_and_opens_the_console(build, compose, directory):
    project = OwnProject(build, compose, directory)
    project.type("docker compose up -d credentials")
    assert docker("wait", project.container("credentials")) == "0"
    project.edit("--call resize\n", "--call resize\n        mailer --read /mail/\n")
    project.edit("/credentials/caller\n", "/credentials/caller\n      - mailer:/credentials/mailer\n")
    project.edit("\nvolumes:\n", "\nvolumes:\n  mailer:\n")
    project.follow("Add a program")
    for defaults in "db: {host: first}", "db: {host: second, port: 1}":
        pathlib.Path(directory, "defaults.yaml").write_text(defaults, "utf-8")
        project.type(*commands("Seed the configuration"))
    assert ctl(project.container("quoral1"), "get", "--prefix", "/config/db/", "--print-value-only") == "first\n1\n"
    console, = commands("Open the console")
    name = project.name + "-console"
    project.type(console.replace("--rm", "-d --name " + name).replace(":2390:", "::"))
    until("the link is printed", lambda: "http://" in docker("logs", name))
    path = re.search(r"http://127.0.0.1:2390(/\S+)", docker("logs", name))[1]
    browser = http.client.HTTPConnection(docker("port", name, "2390"), timeout=HEALTHY_S)
    browser.request("POST", path + "v3/auth/user/list", "{}")
    assert b'"subscriber"' in browser.getresponse().read()
    browser.close()


@pytest.mark.hunt
@pytest.mark.long
def test_credentials_service_does_not_wait_after_a_bad_flag_or_a_stop(build):
    docker_engine.need_engine("the credentials service")
    name = docker_engine.new_project()
    docker_engine.image_of_programs(name, build.programs)
    start = ["run", "--label=com.docker.compose.project=" + name, "--network=none", "--user=0",
             "--tmpfs=/credentials/a", "-e", "QUORAL_PROGRAMS=a --read /a/", "-e", "QUORAL_CREDENTIALS=cluster.secret"]
    script = "quoralutl init && exec quoral-credentials "
    assert docker(*start, "--rm", name, "sh", "-c", script + "--dryrun", check=False).count("unknown flag") == 1
    container = docker(*start, "-d", name, "sh", "-c", script + "--dial-timeout=1h --command-timeout=1h")
    until("quoralctl waits for a member", lambda: "--world-readable" in docker("top", container))
    docker("stop", "-t", "60", container)
    assert docker("wait", container) == "143"


@pytest.mark.hunt
@pytest.mark.long
def test_one_container_on_each_of_three_hosts(build, directory):
    """Each host is an address on a private network."""
    docker_engine.need_engine("three hosts")
    support.need_root("changing the owner of the secret")
    name = docker_engine.new_project()
    label = "--label=com.docker.compose.project=" + name
    docker_engine.image_of_programs(name, build.programs)
    docker("network", "create", "--internal", label, name)
    init, install, start, put, save = (
        re.sub(r" quoral (?=quoralutl|--join)", " %s " % name, command)
        .replace("sudo ", "").replace("/etc/quoral", directory + "/etc")
        .replace("--name quoral ", "") for command in commands("Run on three hosts"))
    run("bash", "-ec", init + "\n" + install, cwd=directory)
    refusal = docker("run", "--rm", "--network=none", "-v", directory + "/cluster.secret:/secret", name,
                     "--secret=/secret", check=False)
    assert "chown 2379" in refusal
    hosts = ["host1", "host2", "host3"]
    for host in hosts:
        place = "%s --network %s --network-alias %s --hostname %s" % (label, name, host, host)
        volume = "-v %s:" % docker("volume", "create", label, "%s_%s" % (name, host))
        container = run("bash", "-ec", start.replace("--network host", place).replace("-v quoral:", volume))[1].strip()
    until("a member is healthy", lambda: docker_engine.answers("docker", "exec", container, "quorald", "--health"))
    check_output("Run on three hosts", run(*put.replace("exec quoral", "exec " + container).split())[1])
    run("bash", "-ec", save.replace("exec quoral", "exec " + container), cwd=directory)
    run("bash", "-ec", "! " + save.replace("exec quoral", "exec %s-missing" % name), cwd=directory)
    assert os.path.getsize(directory + "/now.db") > 0
    docker("run", "--rm", "--user=0", "--network", name, "-v", directory + "/root.creds:/root.creds", name,
           "quoralctl", "--credentials=/root.creds", "--command-timeout=60s", "endpoint", "health")
