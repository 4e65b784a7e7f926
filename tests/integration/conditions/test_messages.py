"""What users are told when authentication or TLS is not set up as a command needs it."""

import os
import subprocess
import sys

import pytest

from harness import support
from harness.client import Client, Ctl
from harness.contents import auth, call_auth

pytestmark = pytest.mark.xdist_group("secured_messages")

REFUSAL = "cannot announce this subscriber under /subscribers/resize/"
DISCOVER = "import quoral, signal, sys; quoral.Client(sys.argv[1]).discover('resize', announce=True); signal.pause()"


@pytest.fixture(scope="module")
def secured(new_cluster):
    return new_cluster(secured=["/services/"], size=1)


def test_users_can_be_added_as_soon_as_a_new_cluster_is_ready(build, new_cluster):
    """The feature level that users need rises only after the last member has started."""
    cluster = new_cluster(start=False)
    first, second, last = cluster.members
    first.start(wait=False)
    second.start()
    early = Ctl(build.ctl, second).run("role", "add", "early")
    assert "not capable" in early.stderr and "every member must have started once" in early.stderr
    last.start()
    call_auth(Client(last), "RoleAdd", auth.AuthRequest(name="app"))


def test_the_server_ignores_the_credentials_variable_of_clients(new_member):
    os.environ.update(QUORAL_CREDENTIALS="/certificates/app", QUORAL_UNKNOWN="1")
    warnings = new_member().log_entries("unrecognized environment variable")
    names = [warning["environment-variable"] for warning in warnings]
    assert "QUORAL_UNKNOWN" in names and "QUORAL_CREDENTIALS" not in names


@pytest.mark.parametrize("kind", ["quoralctl", "python"])
def test_a_refused_announcement_is_logged(build, secured, directory, kind):
    watch = [build.ctl, "service", "watch", "resize", "--announce", "--native-endpoints", secured.native]
    command = {"quoralctl": watch,
               "python": [sys.executable, "-B", "-c", DISCOVER, secured.native]}[kind]
    os.environ.update(secured.environment(), PYTHONPATH=os.path.join(support.ROOT, "client", "python", "src"))
    with open(os.path.join(directory, "stderr"), "ab") as output, open(output.name, encoding="utf-8") as log:
        support.spawn(command, stderr=output)
        line = support.wait_until("the refusal is logged", lambda: [line for line in log if REFUSAL in line])[0]
    assert "permission denied" in line


def list_without_certificate(build, cluster, *flags):
    return subprocess.run([build.ctl, "service", "list", "resize", "--cacert=" + cluster.credentials("ca.crt"), *flags],
                          capture_output=True, text=True, check=False)


def test_a_service_command_ends_with_the_tls_failure(build, secured):
    done = list_without_certificate(build, secured, "--endpoints=" + secured.members[0].url)
    assert done.returncode == 2 and "tls: certificate required" in done.stderr
    assert done.stderr.splitlines()[-1].startswith("Error: the TLS handshake with the members failed")


def test_endpoints_from_the_environment_fall_back_after_a_tls_failure(network, build, new_cluster, new_member):
    """The variable may be meant for another cluster, so the default ZeroMQ port is still tried."""
    other = new_cluster(secured=["/services/"], size=1)
    os.environ["ETCDCTL_ENDPOINTS"] = other.members[0].url
    done = list_without_certificate(build, other)
    assert done.returncode != 0 and "only a fallback, because the TLS handshake with the members failed" in done.stderr
    new_member("--listen-native-urls=tcp://127.0.0.1:2381")
    assert list_without_certificate(build, other, "--command-timeout=%ds" % support.PATIENCE_S).returncode == 0
