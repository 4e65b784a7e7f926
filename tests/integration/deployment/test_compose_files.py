"""`quoral-compose` compares the files that Compose would use with those that the containers were started with."""

import os
import pathlib
import re
import shutil

import pytest

from deployment import docker_engine
from deployment.docker_engine import docker, run
from deployment.test_compose_deploy import DEPLOY, SmallDeployment
from deployment.test_compose_guide import commands
from deployment.test_compose_project import MEMBERS, ctl, until

pytestmark = [pytest.mark.hunt, pytest.mark.long, pytest.mark.xdist_group("docker")]

PROD = "prod's \"own\" file.yaml"
BOTH = "compose.yaml:" + PROD
DEFAULT = "compose.yaml:compose.override.yaml"
NEXT_CHECK = "no volume for backups"


class Idle:
    """A project whose only container never starts. It has no volume, so `restore` fails right after the comparison."""

    def __init__(self, compose, directory):
        self.compose, self.name = compose, docker_engine.new_project()
        self.environment = os.environ | {"COMPOSE_PROJECT_NAME": self.name}
        self.path = pathlib.Path(directory, "old", "my app, [v1]")
        self.path.mkdir(parents=True)
        run("tar", "-cf", "empty.tar", "-T", os.devnull, cwd=directory)
        docker("import", "empty.tar", self.name, cwd=directory)
        shutil.copy(docker_engine.DOCKER_DIR + "/quoral-compose", self.path)
        self.write("compose.yaml", "services: {quoral1: {image: %s, command: none, network_mode: none}}" % self.name)
        for name in "compose.override.yaml", "compose.backup.yaml", "../shared.yaml":
            self.write(name, "services: {quoral1: {init: true}}")
        self.write(PROD, "services: {quoral1: {init: true, labels: {stage: '${STAGE:-}'}}}")

    def write(self, name, text):
        (self.path / name).write_text(text + "\n", "utf-8")

    def create(self, *flags, cwd="."):
        run(*self.compose, *flags, "up", "--no-start", "--force-recreate", cwd=self.path / cwd, env=self.environment)

    def move(self):
        self.path = self.path.parent.rename(self.path.parent.with_name("new")) / self.path.name

    def ask(self, *words, cwd=".", **variables):
        return run(self.path / "quoral-compose", *(words or ["restore", "a"]), check=False, cwd=self.path / cwd,
                   env=self.environment | variables)[1]

    def verdict(self, *words, **more):
        """Returns what the script does, and the lists that it prints."""
        print(output := self.ask(*words, **more))
        return ["accepts" if NEXT_CHECK in output else "refuses", *re.findall(r"(?m)^COMPOSE_FILE=(.*)", output)]


@pytest.fixture
def idle(compose, directory):
    return Idle(compose, directory)


def test_other_files_are_refused_until_they_are_listed(idle):
    idle.create("-f", "compose.yaml", "-f", PROD)
    for words in "backups", "restore a", "recover quoral1", "upgrade a", "secret restore", "secret save", "keys":
        assert idle.verdict(*words.split()) == ["refuses", BOTH, DEFAULT]
    assert idle.verdict("-f", "compose.yaml", "--file=" + PROD, "restore", "a") == ["refuses", BOTH]
    assert idle.verdict("deploy", "-f", idle.path.name + "/compose.yaml", cwd="..") == ["refuses", "compose.yaml"]
    assert idle.verdict(COMPOSE_FILE="compose.yaml") == ["refuses", BOTH, "compose.yaml"]
    assert idle.verdict("backups", COMPOSE_FILE="compose.yaml") == ["accepts"]  # the volumes are the same
    assert idle.verdict(COMPOSE_FILE="{0}/compose.yaml:{0}/{1}".format(idle.path.name, PROD), cwd="..") == ["accepts"]
    assert idle.verdict(COMPOSE_FILE="./compose.yaml;compose.backup.yaml;" + PROD,
                        COMPOSE_PATH_SEPARATOR=";") == ["accepts"]
    idle.write(".env", 'export COMPOSE_FILE="%s" # for development\r' % DEFAULT)
    assert idle.verdict() == ["refuses", BOTH, DEFAULT]
    idle.write("other.yaml", "services: {other: {image: none}}")  # `up` would not give quoral1 a new label
    idle.write(".env", "\ufeffA=other\nCOMPOSE_FILE=compose.yaml\nCOMPOSE_FILE=%s:${A}.yaml" % BOTH)
    assert idle.verdict() == ["accepts"]


def test_a_moved_directory_or_a_deleted_file_is_no_difference(idle):
    idle.create("-f", "compose.yaml", "-f", PROD, "-f", "../shared.yaml")
    idle.move()
    listed = "%s:%s/shared.yaml" % (BOTH, idle.path.parent)
    assert idle.verdict() == ["refuses", listed, DEFAULT]
    assert idle.verdict(COMPOSE_FILE=BOTH + ":../shared.yaml") == ["accepts"]
    for name in PROD, "../shared.yaml":
        (idle.path / name).unlink()
    assert idle.verdict() == ["refuses", "compose.yaml", DEFAULT]
    (idle.path / "compose.override.yaml").unlink()
    (idle.path / "compose.yaml").rename(idle.path / "docker-compose.yml")
    assert idle.verdict() == ["accepts"]


def test_default_files_are_recognized_however_they_were_named(idle):
    idle.create()
    assert idle.verdict() == ["accepts"]
    idle.create("-f", idle.path.name + "/compose.yaml", "-f", idle.path / "compose.override.yaml", cwd="..")
    assert idle.verdict() == ["accepts"]
    (idle.path / "other").mkdir()
    idle.create(cwd="other")
    assert idle.verdict() == ["accepts"]
    shutil.copy(idle.path / "compose.yaml", idle.path / "other")
    idle.create("-f", "other/compose.yaml")
    assert idle.verdict() == ["refuses", "other/compose.yaml", DEFAULT]
    shutil.copy(idle.path / "compose.yaml", idle.path / "docker-compose.yml")
    idle.create()
    assert idle.verdict() == ["accepts"]


def test_an_env_file_is_refused_while_it_gives_other_settings(idle):
    idle.write("compose.override.yaml", "services: {quoral1: {labels: {a: '${STAGE:-} ${PASSWORD:-}'}}}")
    idle.write("my prod.env", "# production\nPASSWORD='very secret'\nSTAGE=prod")
    idle.write(".env", "STAGE=dev")
    idle.create("--env-file", "my prod.env")
    idle.move()
    output = idle.ask()
    assert "started with --env-file my prod.env" in output and NEXT_CHECK not in output and "secret" not in output
    idle.write(".env", "STAGE=dev\nPASSWORD=very secret\nexport STAGE=prod # copied")
    assert idle.verdict() == ["accepts"]
    assert "and delete that file" in idle.ask("upgrade", idle.name)
    for name in ".env", "my prod.env":
        (idle.path / name).unlink()
    assert idle.verdict() == ["accepts"]


@pytest.mark.parametrize("compose", ["current"], indirect=True)
def test_env_files_of_the_shell_change_no_setting_and_undo_no_upgrade(idle):
    idle.write("compose.override.yaml", "services: {quoral1: {image: '${QUORAL_IMAGE}'}}")
    idle.write(".env", "QUORAL_IMAGE=" + idle.name)
    idle.write("dev.env", "QUORAL_IMAGE=other")
    idle.write("prod.env", "QUORAL_IMAGE=" + idle.name)
    idle.create()
    assert "started without COMPOSE_ENV_FILES" in idle.ask(COMPOSE_ENV_FILES=".env,dev.env")
    assert idle.verdict(COMPOSE_ENV_FILES=".env,prod.env") == ["accepts"]
    docker("tag", idle.name, idle.name + ":new")
    assert "cannot save QUORAL_IMAGE" in idle.ask("upgrade", idle.name + ":new", COMPOSE_ENV_FILES=".env,prod.env")
    assert "cannot save" not in idle.ask("upgrade", idle.name + ":new", COMPOSE_ENV_FILES="prod.env,.env")
    assert (idle.path / ".env").read_text("utf-8") == "QUORAL_IMAGE=%s\n" % idle.name


def test_settings_are_read_from_the_env_file(idle):
    idle.write(".env", "\ufeffQUORAL_UPGRADE_SECONDS=soon")
    assert "QUORAL_UPGRADE_SECONDS must be" in idle.ask()
    idle.write(".env", "QUORAL_DEPLOY_SECONDS=0")
    assert "QUORAL_DEPLOY_SECONDS must be" in idle.ask("deploy", "a")


def test_members_with_another_project_name_are_not_taken_for_an_empty_project(idle):
    del idle.environment["COMPOSE_PROJECT_NAME"]
    idle.create("-p", idle.name)
    for words in ["backups"], ["restore", "a.db"], ["backup", "a.db"], ["secret", "save"], ["deploy", "quoral1"]:
        assert idle.ask(*words).endswith("in .env, such as:\nCOMPOSE_PROJECT_NAME=%s\n" % idle.name)
    assert NEXT_CHECK in idle.ask(COMPOSE_PROJECT_NAME=idle.name + "-rehearsal")
    idle.write(".env", "COMPOSE_PROJECT_NAME=" + idle.name)
    assert idle.verdict() == ["accepts"]


def test_deploy_keeps_the_settings_and_a_restore_shows_its_volumes(build, compose, directory):
    project = SmallDeployment(build, compose, directory)
    project.start(1)
    project.check_cluster()
    project.follow("Take a backup")
    os.remove(directory + "/.env")
    project.expect_failure(DEPLOY, "\nCOMPOSE_FILE=compose.yaml:prod.yaml\nCOMPOSE_FILE=compose.yaml\n")
    pathlib.Path(directory, "dev.yaml").write_text(
        "services: {quoral2: {volumes: ['dev:/var/lib/quoral']}}\nvolumes: {dev: {}}\n", "utf-8")
    project.expect_failure("COMPOSE_FILE=compose.yaml " + DEPLOY, "worker would get the settings of other files")
    project.expect_failure("COMPOSE_FILE=compose.yaml:dev.yaml ./quoral-compose backups", "quoral2 would get the volum")
    project.add_second_file()
    project.say("down", "-t", "0")
    output = project.type(commands("Restore a backup")[-1])
    assert "this uses COMPOSE_FILE=compose.yaml:prod.yaml\n" in output
    for member in MEMBERS:
        assert re.search(r"the volumes of %s:.* %s\b" % (member, project.volume(member)), output), output


def test_restore_and_upgrade_find_services_in_profiles_and_edit_a_linked_env_file(build, compose, directory):
    def wait_until_healthy():
        until("all are healthy", lambda: {project.health(name) for name in [*MEMBERS, "replica"]} == {"healthy"})

    project = SmallDeployment(build, compose, directory)
    project.edit("    user: root", "    profiles: [programs]\n    user: root")
    project.edit("x-program: &program\n", "x-program: &program\n  profiles: [programs]\n")
    project.edit("services:\n", """services:
  replica:
    <<: *member
    profiles: [reads]
    command: --replica
    volumes: [secret:/var/lib/quoral-secret]
  quoral4: {<<: *member, profiles: [spare]}
""")
    if compose != ["docker-compose"]:  # 1.29 loads all profiles
        project.edit("services:\n", "services:\n  broken: {image: none, profiles: [debug], env_file: missing}\n")
    del project.environment["QUORAL_IMAGE"]
    shared = pathlib.Path(directory, ".env").rename(directory + "/shared.env")
    pathlib.Path(directory, ".env").symlink_to(shared)
    lines = "\ufeffexport QUORAL_IMAGE=%s # ours\r\n" + shared.read_text("utf-8")
    shared.write_bytes((lines % project.name).encode())
    project.say("--profile=reads", "--profile=programs", "up", "-d", *MEMBERS, "replica", "credentials")
    wait_until_healthy()
    project.follow("Take a backup")
    ctl(project.container("quoral1"), "put", "lost", "1")
    replica = project.container("replica")
    assert "applying the list" in project.type(commands("Restore a backup")[-1])
    assert project.health("quoral1") == "healthy" and not project.containers("quoral4")
    assert project.container("replica") != replica

    wait_until_healthy()
    newer = project.name + ":newer"
    docker_engine.extend_image(newer, project.name, "LABEL quoral.test=newer\n")
    project.type("./quoral-compose upgrade " + newer)
    assert project.inspect("replica")["Config"]["Image"] == newer
    assert ctl(project.container("replica"), "get", "lost") == ""
    assert shared.read_bytes() == (lines % newer).encode()


def test_deploy_reads_instances_although_the_zeromq_port_is_closed(build, compose, directory):
    """With compose.tls.yaml, a member's quoralctl cannot use that port either."""
    project = SmallDeployment(build, compose, directory)
    project.edit("    QUORAL_JOIN:", "    QUORAL_NATIVE_ENDPOINTS: 127.0.0.1:1\n    QUORAL_JOIN:")
    project.type("docker compose up -d worker")
    member = project.container("quoral1")
    until("the worker is registered", lambda: "/resize/" in ctl(member, "get", "--prefix", "/services/"))
    output = project.type(DEPLOY)
    assert "deployed worker" in output and "no instance in Quoral" not in output, output
