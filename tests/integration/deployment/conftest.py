"""Fixtures for the tests that install the Debian packages."""

import glob
import os

import pytest

from deployment import docker_engine
from harness import support


@pytest.fixture(scope="session")
def packages():
    """The paths of freshly built packages. QUORAL_PACKAGES names a directory with packages to test instead."""
    docker_engine.need_engine("the Debian packages")
    docker_engine.ensure_base_image()
    directory = os.environ.get("QUORAL_PACKAGES")
    if not directory:
        directory = os.path.join(support.ROOT, "build", "package")
        docker_engine.run(os.path.join(support.ROOT, "dev"), "package", timeout=docker_engine.BUILD_S)
    return [path for path in glob.glob(os.path.join(directory, "*.deb")) if "-dbgsym_" not in path]
