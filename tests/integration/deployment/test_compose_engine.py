"""The README, a deployment and an upgrade on a private, current engine with the containerd image store and Buildx."""

import os
import pathlib
import re
import shutil

import pytest

from deployment import docker_engine
from deployment.docker_engine import BUILD_S, DOCKER_DIR, answers, docker, run
from deployment.test_compose_project import MEMBERS, OwnProject, ctl, guide_file, wait_for_members
from deployment.test_readme import COMPOSE, README, steps
from harness import resources, support
from harness.program import Program

pytestmark = [pytest.mark.hunt, pytest.mark.long, pytest.mark.xdist_group("docker")]

ENGINE = os.path.join(support.ROOT, "tests", "compose", "engine")


def use_private_engine():
    support.need_root("a private Docker engine")
    code, output = run(ENGINE, check=False, timeout=BUILD_S)
    if code == 77:
        support.missing(output.strip())
    assert code == 0, output
    state = support.scratch("engine")
    engine = Program(ENGINE, state).process
    resources.defer(engine.wait)
    resources.defer(engine.stdin.close)
    patch = pytest.MonkeyPatch()
    resources.defer(patch.undo)
    patch.setenv("DOCKER_HOST", "unix://%s/socket" % state)
    patch.setenv("DOCKER_CONFIG", output.splitlines()[-1])
    support.wait_until("the engine answers", lambda: answers("docker", "version"), interval=0.5)
    assert "io.containerd.snapshotter" in docker("info")


def test_readme_builds_the_image_without_asking_a_registry(build, directory):
    """The stage that compiles is replaced by its result. test_compose_dockerfile.py tests that stage."""
    def type_block(code):
        return run("bash", "-ec", code.replace(" exec ", " exec -T "), cwd=directory)[1]

    docker_engine.need_engine("a current engine")
    use_private_engine()
    run(DOCKER_DIR + "/image-root", directory + "/image", build.programs)
    os.mkdir(directory + "/docker")
    for name in "compose.yaml", "compose.secure.yaml":
        shutil.copy(os.path.join(DOCKER_DIR, name), directory + "/docker")
    stages = pathlib.Path(DOCKER_DIR, "Dockerfile").read_text("utf-8")
    pathlib.Path(directory, "docker/Dockerfile").write_text(
        "FROM scratch AS build\nCOPY image /image\n" + stages[stages.index("FROM scratch"):], "utf-8")
    start, repair, shown, *_ = (code for heading, _, _, code in steps(README) if heading == COMPOSE)
    assert start.startswith("docker build")
    assert "Pulling" not in type_block(start)
    wait_for_members("docker-quoral1-1", MEMBERS)
    assert shown in type_block(repair)
    # Nothing listens in the engine's own network, so the error shows the request.
    assert "127.0.0.1:5000/v2/quoral" in type_block(
        "! QUORAL_IMAGE=127.0.0.1:5000/quoral docker compose -f docker/compose.secure.yaml up -d --no-build")
    type_block("docker compose -f docker/compose.secure.yaml down -t 0")


def test_project_is_deployed_upgraded_after_a_rebuild_and_rolled_back(build, directory):
    # The private engine cannot download packages, so its base image already has them.
    docker_engine.need_engine("a current engine")
    docker_engine.ensure_base_image()
    base, archive = docker_engine.new_project() + "-base", support.scratch("base") + "/image.tar"
    install = re.search(r"(?s)RUN .*?apt-get clean\n", guide_file("dockerfile"))[0]  # usually in the build cache
    docker_engine.extend_image(base, "debian:bookworm-slim", install + "RUN ln -sf true /usr/bin/apt-get\n")
    docker("save", "-o", archive, base)
    use_private_engine()
    docker("load", "-i", archive)
    docker("tag", base, "debian:bookworm-slim")
    project = OwnProject(build, ["docker", "compose"], directory)
    project.type("sed -i 's/timeout=2/timeout=60/' caller.py; docker compose up -d")
    project.check_programs()
    project.type("docker compose exec quoral1 quoralctl put kept hello")

    caller = project.container("caller")
    before = len(docker("logs", caller))
    project.type("sed -i 's/f\"worker/f\"new worker/' worker.py; ./quoral-compose deploy worker")
    project.check_programs()
    calls = docker("logs", caller)[before:].strip().splitlines()
    assert all("finished job" in call for call in calls) and calls[-1].startswith("new worker"), calls

    running = project.inspect("quoral1")["Image"]
    for tag in "latest", "newer":
        docker_engine.extend_image(project.name + ":" + tag, project.name, "LABEL quoral.test=%s\n" % tag)
    is_gone = not answers("docker", "image", "inspect", running)
    print(output := project.type("./quoral-compose upgrade %s:newer" % project.name))
    assert ("no longer has the previous image" in output, ":previous" in output) == (is_gone, not is_gone)
    assert project.images() == {project.name + ":newer"}
    project.type("./quoral-compose upgrade " + project.name)
    assert project.images() == {project.name}
    assert "hello" in ctl(project.container("quoral3"), "get", "kept")
    project.check_programs()
