"""Follows docs/guides/migrating.md#migrate-in-compose, in a read-only container."""

import pathlib
from typing import Any

import pytest
import yaml

from deployment import docker_engine
from harness import support
from harness.program import Program
from migration.site import PASSWORD, blocks
from services.world import with_stderr

pytestmark = pytest.mark.xdist_group("docker")


def test_quoral_takes_over_the_service_of_etcd(build: Any, compose: list[str], directory: str) -> None:
    file = pathlib.Path(directory, "compose.yaml")
    project = docker_engine.Project(compose, str(file))
    docker_engine.image_of_programs(project.name, build.programs)
    addition, start, protect, switch, finish = blocks("Migrate in Compose")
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

    def type_line(line: str) -> Program:
        """The reader types the password if a command asks for it."""
        program = Program(*with_stderr(*compose, "-f", str(file), "-p", project.name, "exec", "-T", *line.split()[3:]))
        program.say((PASSWORD + "\n") * 2)
        return program

    def bring_up(line: str) -> None:
        file.write_text(yaml.safe_dump(content), "utf-8")
        project.say(*line.split()[2:])
        support.wait_until("Quoral is healthy", lambda: project.health(line.split()[-1]) == "healthy", interval=1)

    file.write_text(yaml.safe_dump(content), "utf-8")
    project.say("up", "-d", "app")
    app = project.container("app")
    as_app("put", "before", "copied")
    as_app("user", "add", "root:" + PASSWORD)
    as_app("auth", "enable")
    bring_up(start)
    type_line(switch).expect("^  quoralctl user add root && quoralctl auth enable$")
    for line in protect.splitlines():
        assert type_line(line).wait() == 0
    type_line(switch).expect("^Switched at revision")
    services["etcd"] = services.pop("quoral")
    replace, confirm = finish.splitlines()
    bring_up(replace)
    type_line(confirm).expect("^The migration is complete")
    assert as_app("--user=root:" + PASSWORD, "put", "after", "written") == "OK"
    assert "copied" in as_app("--user=root:" + PASSWORD, "get", "before")
