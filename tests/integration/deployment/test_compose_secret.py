"""`quoral-compose secret`, on a member that only generates its secret and exits."""

import os
import pathlib
import select
import shutil
import socket

import pytest

from deployment import docker_engine

pytestmark = pytest.mark.xdist_group("docker")

PROJECT = """services:
  quoral1:
    image: %s
    entrypoint: quoral-secure-entrypoint
    command: --version
    restart: on-failure
    network_mode: none
    environment: {QUORAL_SECRET: /var/lib/quoral-secret/cluster.secret}
    volumes: ["data:/var/lib/quoral", "secret:/var/lib/quoral-secret"]
    logging:
      driver: syslog
      options: {syslog-address: "udp://127.0.0.1:%d"}
volumes:
  data:
  secret:
"""


def test_the_secret_is_neither_logged_nor_changed_silently(build, compose, directory):
    def run(*command):
        return docker_engine.run(*command, cwd=directory, env=os.environ | {"COMPOSE_PROJECT_NAME": name})[1]

    name, once = docker_engine.new_project(), [*compose, "run", "--rm", "-T", "quoral1"]
    docker_engine.image_of_programs(name, build.programs)
    shutil.copy(docker_engine.DOCKER_DIR + "/quoral-compose", directory)
    with socket.socket(type=socket.SOCK_DGRAM) as syslog:
        syslog.bind(("127.0.0.1", 0))
        pathlib.Path(directory, "compose.yaml").write_text(PROJECT % (name, syslog.getsockname()[1]), "utf-8")
        run(*once)
        run("./quoral-compose", "secret", "save")
        log = b""
        while select.select([syslog], [], [], 0)[0]:
            log += syslog.recv(1 << 16)
        assert log and max(pathlib.Path(directory, "cluster.secret").read_bytes().split(), key=len) not in log
        assert not docker_engine.docker("ps", "-q", "--filter=label=com.docker.compose.project=" + name)

        assert "another secret" not in run("./quoral-compose", "secret", "restore")
        run(*once, "sh", "-c", "rm $QUORAL_SECRET")
        run(build.utl, "init", "--dir=other")
        assert "quoral1 last ran with another secret" in run(
            "./quoral-compose", "secret", "restore", "other/cluster.secret")
