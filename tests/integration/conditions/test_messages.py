"""What users are told when authentication or TLS is not set up as a command needs it."""

import os
import pathlib
import re
import subprocess
import sys

import pytest

from harness import support
from harness.certificates import Authority
from harness.client import Client, Ctl

pytestmark = pytest.mark.xdist_group("secured_messages")

REFUSAL = "cannot announce this subscriber under /subscribers/resize/"
DISCOVER = "import quoral, signal, sys; quoral.Client(sys.argv[1]).discover('resize', announce=True); signal.pause()"
SERVE = """
import quoral, sys, zmq
worker = quoral.Client(sys.argv[1]).bind(zmq.Context().socket(zmq.PUB), "python", bind="tcp://127.0.0.1:*", drain=3600)
if worker.service.wait(timeout=3600):
    print("registered", file=sys.stderr, flush=True)
sys.stdin.read()
"""


@pytest.fixture(scope="module")
def secured(new_cluster):
    return new_cluster(secured=["/services/"], size=1)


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


@pytest.mark.parametrize("kind", ["quoralctl", "python"])
def test_a_drain_that_cannot_read_the_subscribers_is_logged(build, secured, directory, kind):
    run = [build.ctl, "service", "run", "--name", kind, "--addr=a:1", "--drain=1h", "--native-endpoints",
           secured.native, "--", "cat"]
    command = {"quoralctl": run, "python": [sys.executable, "-B", "-c", SERVE, secured.native]}[kind]
    os.environ.update(secured.environment(), PYTHONPATH=os.path.join(support.ROOT, "client", "python", "src"))
    path = pathlib.Path(directory, "stderr")
    with path.open("ab") as output:
        worker = support.spawn(command, stdin=subprocess.PIPE, stderr=output)
    with worker.stdin:
        support.wait_until("it has registered", lambda: "registered" in path.read_text().lower())
        worker.terminate()
        reason = "cannot read /subscribers/%s/, so its drain takes the whole window: .*permission denied" % kind
        support.wait_until("the reason is logged", lambda: re.search(reason, path.read_text()))
        worker.kill()


def list_without_certificate(build, cluster, *flags):
    return subprocess.run([build.ctl, "service", "list", "resize", "--cacert=" + cluster.credentials("ca.crt"), *flags],
                          capture_output=True, text=True, check=False)


def test_a_service_command_ends_with_the_tls_failure(build, secured):
    done = list_without_certificate(build, secured, "--endpoints=" + secured.members[0].url)
    assert done.returncode == 2 and "tls: certificate required" in done.stderr
    assert done.stderr.splitlines()[-1].startswith("Error: the TLS handshake with the members failed")


def test_service_commands_stay_away_from_the_local_cluster_if_the_named_one_fails(network, build, new_cluster,
                                                                                  new_member):
    other = new_cluster(secured=["/services/"], size=1)
    local = Client(new_member("--listen-native-urls=tcp://127.0.0.1:2381"))
    local.put("/services/resize/a", '{"address": "tcp://w:1"}')
    os.environ["ETCDCTL_ENDPOINTS"] = other.members[0].url
    done = list_without_certificate(build, other)
    assert done.returncode == 2
    assert done.stderr.splitlines()[-1].startswith("Error: the TLS handshake with the members failed")
    other.members[0].kill()
    deregister = [build.ctl, "service", "deregister", "resize", "a"]
    assert subprocess.run([*deregister, "--command-timeout=1s"], check=False).returncode == 2
    assert local.range("/services/resize/a").kvs
    os.environ["QUORAL_NATIVE_ENDPOINTS"] = "127.0.0.1:2381"
    subprocess.run([*deregister, "--command-timeout=%ds" % support.PATIENCE_S], check=True)
    assert not local.range("/services/resize/a").kvs


def run_ctl(build, *words):
    return subprocess.run([build.ctl, *words], capture_output=True, text=True, check=False).stderr


@pytest.fixture(scope="module")
def foreign(build, tmp_path_factory):
    """The credentials of a client of another cluster."""
    directory = tmp_path_factory.mktemp("foreign")
    subprocess.run([build.utl, "certificates", "--dir=%s" % directory, "m=127.0.0.1", "--clients=app"], check=True,
                   stdout=subprocess.DEVNULL)
    return str(directory / "app")


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_a_curve_port_is_not_a_client_port(build, secured, scheme):
    printed = run_ctl(build, "get", "a", "--endpoints=" + secured.native.replace("tcp", scheme),
                      "--command-timeout=2s")
    assert "that requires CURVE keys; use the client port" in printed


def test_a_tls_port_is_not_a_zeromq_port(build, secured):
    printed = run_ctl(build, "service", "list", "--native-endpoints=" + secured.members[0].target)
    assert "if it is a client port, pass it with --endpoints" in printed


def test_curve_keys_of_another_cluster(build, secured, foreign, quoral):
    printed = run_ctl(build, "service", "list", "--native-endpoints=" + secured.native, "--credentials=" + foreign,
                      "--command-timeout=2s")
    assert "credentials belong to this cluster" in printed and "without an answer" not in printed
    with quoral.Client(secured.native, 1, credentials=foreign) as client:
        with pytest.raises(quoral.Error, match="CURVE handshake failed: .*credentials belong to this cluster"):
            client.get("a")


def test_certificates_of_another_cluster(build, secured, foreign):
    printed = run_ctl(build, "get", "a", "--endpoints=" + secured.members[0].url, "--credentials=" + foreign)
    assert 'signed by a different CA with the same name, "Quoral authority" (check that' in printed


def test_a_long_tls_error_is_complete(build, new_member, directory):
    names = ["member-%d.quoral.example.svc.cluster.local" % i for i in range(20)]
    authority = Authority(directory, "ca")
    pair = authority.issue("m", ",".join("DNS:" + name for name in names))
    member = new_member("--cert-file=" + pair.cert, "--key-file=" + pair.key, "--peer-auto-tls", start=False)
    member.url_scheme = "https"
    member.start(wait=False).wait_for_log("serving client traffic")
    printed = run_ctl(build, "get", "a", "--endpoints=https://localhost:%d" % member.client_port,
                      "--cacert=" + authority.cert)
    assert names[-1] in printed and ", not localhost (use an endpoint" in printed


def test_python_explains_a_missing_login_in_a_note(build, new_member, quoral):
    member = new_member(zeromq=True)
    for words in (("user", "add", "root", "--no-password"), ("auth", "enable")):
        assert Ctl(build.ctl, member).run(*words).returncode == 0
    with quoral.Client(member.native, support.PATIENCE_S) as client, pytest.raises(quoral.Error) as raised:
        client.get("a")
    assert str(raised.value) == raised.value.text == "etcdserver: user name is empty"
    assert "call login()" in raised.value.__notes__[0]
