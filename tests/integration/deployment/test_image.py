"""The image by itself, as docs/reference/image.md runs it."""

import pathlib
import re

import pytest

from deployment import docker_engine
from deployment.docker_engine import answers, docker, run
from harness import support

pytestmark = [pytest.mark.hunt, pytest.mark.xdist_group("docker")]


def test_the_image_serves_its_network_only_on_request(build):
    docker_engine.need_engine("the image")
    name = docker_engine.new_project()
    label = "--label=com.docker.compose.project=" + name
    docker_engine.image_of_programs(name, build.programs)
    docker("network", "create", "--internal", label, name)
    code, said = run("docker", "run", "--rm", "--network=none", name, check=False)
    assert code == 1 and "QUORAL_SECRET" in said and "QUORAL_ALLOW_OPEN_MEMBER=true" in said

    page = pathlib.Path(support.ROOT, "docs/reference/image.md").read_text("utf-8")
    for kind, command in zip(["secured", "open"], re.findall(r"(?ms)^```sh\n(.*?)^```", page)[:2], strict=True):
        host = name + "-" + kind
        for volume in host, host + "-secret":
            docker("volume", "create", label, volume)
        command = command.replace("-p 127.0.0.1:2379:2379", "%s --name=%s --network=%s" % (label, host, name))
        run("sh", "-ec", re.sub(r" quoral$", " " + name, command.replace("-v quoral", "-v " + host)))
        support.wait_until("the member is ready", lambda h=host: answers("docker", "exec", h, "quorald", "--health"))
        assert docker("exec", host, "quoralctl", "put", "a", "1", "--command-timeout=60s") == "OK"
        patience = "--command-timeout=" + ("60s" if kind == "open" else "1s")
        for words in ["get", "a"], ["service", "list"]:
            assert answers("docker", "run", "--rm", "--network", name, name, "quoralctl", "--endpoints", host + ":2379",
                           patience, *words) == (kind == "open")
