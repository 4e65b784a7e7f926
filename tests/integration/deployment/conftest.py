"""Fixtures for the tests that install the Debian packages or run Compose."""

import glob
import os

import pytest

from deployment import docker_engine
from harness import manual, support


@pytest.fixture(scope="session")
def packages():
    """The paths of freshly built packages. QUORAL_PACKAGES names a directory with packages to test instead."""
    docker_engine.need_engine("the Debian packages")
    directory = os.environ.get("QUORAL_PACKAGES")
    if not directory:
        directory = os.path.join(support.ROOT, "build", "package")
        docker_engine.run(os.path.join(support.ROOT, "dev"), "package", timeout=docker_engine.BUILD_S)
    return [path for path in glob.glob(os.path.join(directory, "*.deb")) if "-dbgsym_" not in path]


@pytest.fixture(params=[pytest.param(name, marks=pytest.mark.hunt) for name in ("current", "v1")])
def compose(request, monkeypatch):
    """The command of each generation of Compose. quoral-compose finds the same one."""
    installed = docker_engine.usable_compose("Compose")
    if request.param == "installed":
        return installed
    if request.param == "v1":
        if ["docker-compose"] not in docker_engine.composes():
            support.missing("docker-compose is not installed")
        config = support.scratch("docker")
        os.mkdir(config + "/cli-plugins")
        manual.save(config + "/cli-plugins/docker-compose", "#!/bin/sh\nexit 1\n")  # hides an installed plugin
        monkeypatch.setenv("DOCKER_CONFIG", config)
        return ["docker-compose"]
    code, output = docker_engine.run(os.path.join(support.ROOT, "tests", "compose", "build"), check=False,
                                     timeout=docker_engine.BUILD_S)
    if code == 77:
        support.missing(output.strip())
    assert code == 0, output
    monkeypatch.setenv("DOCKER_CONFIG", output.splitlines()[-1])
    return ["docker", "compose"]
