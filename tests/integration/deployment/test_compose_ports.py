"""The pub/sub addresses in the Compose files, which must also work after a rollback of the image."""

import contextlib
import pathlib
import re
import socket

import pytest

from deployment import docker_engine
from harness import native_client, released, support


@pytest.mark.parametrize("file", ["compose.yaml", "compose.native.yaml"])
@pytest.mark.parametrize("is_released", [False, True])
def test_members_advertise_the_port_that_is_mapped_to_the_host(network, new_member, directory, file, is_released):
    text = pathlib.Path(docker_engine.DOCKER_DIR, file).read_text("utf-8")
    (before, after), = set(re.findall(r"QUORAL_LISTEN_PUBLISH_URLS: (\S*)\$\{.*\}(\S*)", text))
    for port in (32382, 2382):
        native = "ipc://%s/%d" % (directory, port)  # ZeroMQ's threads may be in another network namespace
        member = new_member("--listen-native-urls=" + native,
                            "--listen-publish-urls=%s%d%s" % (before, port, after),
                            binary=released.version(released.NEWEST).server if is_released else None)
        with contextlib.closing(native_client.Client(native)) as client:
            assert support.load_native().Welcome.FromString(client.hello()).publish_port == port
        socket.create_connection(("127.0.0.1", 2382), support.PATIENCE_S).close()
        member.stop()
