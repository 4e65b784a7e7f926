"""The scenarios of test_compose.py with an image that docker/Dockerfile compiles from source. Every failure happens to
the leader and to a follower."""

import pytest

from deployment import docker_engine
from deployment import test_compose as compose

pytestmark = [pytest.mark.hunt, pytest.mark.long, pytest.mark.xdist_group("docker")]


@pytest.fixture(scope="module")
def containers():
    project = docker_engine.project_of("compose.yaml")
    project.build()
    return compose.up(project)


def test_image_runs_a_single_member(containers):
    compose.check_single(containers.project.name)


def test_containers_are_locked_down(containers):
    compose.check_image(containers.project)


@pytest.mark.parametrize("role", ["leader", "follower"])
@pytest.mark.parametrize("kind", compose.UNDO)
def test_cluster_survives_failure(containers, kind, role):
    compose.trouble(containers, kind, role)


def test_member_with_lost_volume_is_replaced(containers):
    compose.replace(containers)
