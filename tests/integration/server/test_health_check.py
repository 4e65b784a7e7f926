"""`quorald --health`, the image's health check, works regardless of which clients the member admits."""

import json
import os
import socket
import subprocess

import pytest

from harness import resources, support
from harness.certificates import Authority
from harness.client import Ctl


@pytest.fixture(autouse=True)
def health_socket():
    os.environ["HEALTH_SOCKET"] = "quoral-test-%d" % os.getpid()


class Server(support.Server):
    """A member that is configured by a file, and therefore ignores flags and environment variables."""

    url_scheme = "https"

    def command(self):
        return [self.binary, "--config-file=" + self.extra[0]]


def ask(build):
    """Returns the exit status and the output."""
    done = subprocess.run([build.server, "--health"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          check=False)
    return done.returncode, done.stdout


def wait_until_healthy(build):
    """The check gives up after four seconds, which a busy machine may exceed."""
    def answer():
        status, text = ask(build)
        return "does not respond" not in text and (status, json.loads(text))

    assert support.wait_until("the member answers", answer) == (0, {"health": "true", "reason": ""})


def fill_backlog():
    """Connects to a member that hangs until its backlog is full, as repeated checks do."""
    name = "\0%s-%d" % (os.environ["HEALTH_SOCKET"], os.stat("/proc/self/ns/mnt").st_ino)
    while True:
        connection = socket.socket(socket.AF_UNIX)
        resources.defer(connection.close)
        connection.setblocking(False)
        try:
            connection.connect(name)
        except BlockingIOError:
            return


def write_configuration(server, authority):
    """Requires a client certificate. The member's own certificate is not valid for client authentication."""
    own = authority.issue("member", "IP:127.0.0.1", usage="serverAuth")
    url, peer_url = server.url, "http://127.0.0.1:%d" % server.peer_port
    with open(server.extra[0], "w", encoding="utf-8") as f:
        json.dump({"data-dir": server.data_dir, "listen-client-urls": url, "advertise-client-urls": url,
                   "listen-peer-urls": peer_url,
                   "initial-advertise-peer-urls": peer_url, "initial-cluster": "default=" + peer_url,
                   "listen-native-urls": "none", "listen-publish-urls": "none",
                   "client-transport-security": {"cert-file": own.cert, "key-file": own.key, "client-cert-auth": True,
                                                 "trusted-ca-file": authority.cert}}, f)


def test_check_explains_that_it_needs_the_variable(build):
    del os.environ["HEALTH_SOCKET"]
    status, text = ask(build)
    assert status == 1 and "HEALTH_SOCKET is not set" in text


def test_check_fails_without_a_member(build):
    status, text = ask(build)
    assert status == 1 and "no member is listening" in text


@pytest.mark.smoke
def test_check_needs_no_certificate_and_no_user(build, new_member, directory):
    server = new_member(os.path.join(directory, "quorald.json"), kind=Server, start=False)
    authority = Authority(directory, "ca")
    write_configuration(server, authority)
    server.start()
    wait_until_healthy(build)
    root = authority.issue("root")
    ctl = Ctl(build.ctl, server, flags=["--cacert=" + authority.cert, "--cert=" + root.cert, "--key=" + root.key])
    for line in ("user add root --no-password", "user grant-role root root", "auth enable"):
        ctl(*line.split())
    wait_until_healthy(build)


@pytest.mark.parametrize("is_backlog_full", [False, True], ids=["first_check", "full_backlog"])
def test_check_reports_a_member_that_hangs(build, new_member, is_backlog_full):
    new_member().pause()
    if is_backlog_full:
        fill_backlog()
    status, text = ask(build)
    assert status == 1 and "does not respond" in text
