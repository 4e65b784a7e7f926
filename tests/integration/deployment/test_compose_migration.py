"""Follows docs/guides/migrating.md#migrate-in-compose, in a read-only container."""

import pathlib
from typing import Any

import pytest
import yaml

from deployment import docker_engine
from harness import support
from harness.program import Program
from migration.site import blocks

pytestmark = pytest.mark.xdist_group("docker")


def test_quoral_takes_over_the_service_of_etcd(build: Any, compose: list[str], directory: str) -> None:
    file = pathlib.Path(directory, "compose.yaml")
    project = docker_engine.Project(compose, str(file))
    docker_engine.image_of_programs(project.name, build.programs)
    addition, switch, finish = blocks("Migrate in Compose")
    content = yaml.safe_load(addition.replace("image: quoral", "image: " + project.name))
    services = content["services"]
    services["etcd"] = {
        "image": project.name, "healthcheck": {"disable": True},
        # The second mount hides this image's volume, which etcd's image lacks, and which Compose would reuse.
        "volumes": [support.reference()[1] + ":/etcd:ro", directory + ":/var/lib/quoral:ro"],
        "entrypoint": "/etcd --data-dir /tmp/etcd --listen-client-urls http://0.0.0.0:2379 "
                      "--advertise-client-urls http://etcd:2379"}
    services["app"] = {"image": project.name, "command": "sleep 1h", "depends_on": ["etcd"]}

    def as_app(*words: str) -> str:
        return docker_engine.docker("exec", app, "etcdctl", "--endpoints=etcd:2379", "--command-timeout=60s", *words)

    def type_block(block: str) -> Program:
        up, migrate = (line.split()[2:] for line in block.splitlines())
        file.write_text(yaml.safe_dump(content), "utf-8")
        project.say(*up)
        support.wait_until("Quoral is healthy", lambda: project.health(up[-1]) == "healthy", interval=1)
        return Program(*compose, "-f", str(file), "-p", project.name, migrate[0], "-T", *migrate[1:])

    file.write_text(yaml.safe_dump(content), "utf-8")
    project.say("up", "-d", "app")
    app = project.container("app")
    as_app("put", "before", "copied")
    type_block(switch).expect("^Switched at revision")
    services["etcd"] = services.pop("quoral")
    type_block(finish).expect("^The migration is complete")
    assert as_app("put", "after", "written") == "OK"
    assert "copied" in as_app("get", "before")
