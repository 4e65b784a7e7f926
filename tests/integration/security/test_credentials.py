"""One directory from `quoralutl certificates` authenticates one user over TLS and CURVE, in every client."""

import os
import pathlib
import shutil
import subprocess

import pytest

from harness import support
from harness.program import Program, python_program
from harness.support import wait_until


class AdjacentPorts(support.Server):
    """A member that also reserves its default ZeroMQ ports, so that no other test listens on them."""

    def __init__(self, *arguments, **keywords):
        super().__init__(*arguments, **keywords)
        self.client_port = support.free_port_row(4)[0]


@pytest.fixture
def secured(new_cluster):
    return new_cluster(size=1, secured=["/services/a/"], make=AdjacentPorts)


@pytest.mark.smoke
def test_certificate_and_curve_key_have_the_same_permissions(secured):
    assert secured.ctl("put", "/services/a/note", "1", user="app") == (0, "OK\n")
    assert "permission denied" in secured.ctl("put", "/services/b/note", "1", user="app")[1]
    secured.administer("del", "/services/a/note")
    assert secured.ctl("service", "list", "a", user="app")[0] == 0
    assert "permission denied" in secured.ctl("service", "list", "b", user="app")[1]
    for name in "ab":
        secured.administer("put", "/services/%s/w1" % name, '{"address":"x"}')
    code, printed = secured.ctl("service", "list", "--health", user="app")
    assert code == 0 and [line.split()[:2] for line in printed.splitlines()[1:]] == [["a", "healthy"]]


def test_clients_need_only_the_environment_variable(build, secured):
    environment = secured.environment()
    holders = [Program(program, secured.native, "a", name, "1", "600", **environment) for name, program in (
        ("c", build.test_program("service_holder")), ("py", python_program("service_holder")))]
    watch = Program(build.ctl, "service", "watch", "a", "--endpoints=" + secured.members[0].url,
                    "--command-timeout=%ds" % support.PATIENCE_S, **environment)
    wait_until("both instances are registered", lambda: all(name in watch.read() for name in ("c-0", "py-0")))
    watch.process.terminate()
    assert [watch.wait()] + [holder.end() for holder in holders] == [0, 0, 0]


def test_credentials_option_of_the_python_client(secured, quoral):
    with quoral.Client(secured.native, support.PATIENCE_S, credentials=secured.credentials("app")) as client:
        client.get("/services/a/x")
    with pytest.raises(quoral.Error, match="m0/native-server: no such file"):
        quoral.Client(secured.native, credentials=secured.credentials("m0")).close()
    with pytest.raises(quoral.Error, match="not both"):
        quoral.Client(secured.native, credentials=secured.credentials("app"), server_key="x").close()


def test_missing_file_in_the_directory_is_named(build, secured):
    assert "m0/client.crt: No such file" in secured.ctl("get", "a", user="m0")[1]
    done = subprocess.run([build.test_program("gap_load"), secured.native, "1", "1"], stdin=subprocess.DEVNULL,
                          env=dict(os.environ, **secured.environment("m0")), capture_output=True, text=True,
                          check=False)
    assert "m0/native-server: No such file" in done.stderr


def test_running_member_picks_up_added_and_revoked_clients(secured):
    def list_service():
        return secured.ctl("service", "list", "a", "--command-timeout=1s", user="late")

    secured.issue("--clients=late")
    wait_until("the new key connects, but has no user yet", lambda: "permission denied" in list_service()[1])
    secured.administer("user", "add", "late", "--no-password")
    secured.administer("user", "grant-role", "late", "app")
    wait_until("the new client can list its service", lambda: list_service()[0] == 0)
    keys = pathlib.Path(secured.credentials("native-clients.keys"))
    keys.write_bytes(b"".join(line for line in keys.read_bytes().splitlines(True) if not line.endswith(b" late\n")))
    secured.issue("--clients=root")
    wait_until("the revoked key is refused", lambda: "refuses this client's key" in list_service()[1])


def issue(build, path, clients):
    return subprocess.run([build.utl, "certificates", "m", "--dir", path, "--clients", clients], capture_output=True,
                          text=True, check=True).stderr


def test_every_certificate_is_kept_for_revocation(build, tmp_path):
    issued = []
    for lost in ".issued", None, "app", "app":  # earlier releases wrote no .issued
        issue(build, tmp_path, "app")
        issued.append((tmp_path / "app/client.crt").read_bytes())
        if lost:
            shutil.rmtree(tmp_path / lost)
    assert sorted(path.read_bytes() for path in tmp_path.glob(".issued/app/*.crt")) == sorted(issued)


def test_revoked_curve_key_does_not_return_unnoticed(build, tmp_path):
    keys, copy = tmp_path / "native-clients.keys", tmp_path / "m/native-clients.keys"
    assert issue(build, tmp_path, "root,app") + issue(build, tmp_path, "root,app") == ""
    *others, line = keys.read_text().splitlines(True)
    copy.write_text("".join(others))
    printed = issue(build, tmp_path, "root")
    assert "adding the key of app, " + line[:40] in printed and printed.count("Warning") == 1
    keys.write_text("".join(others))
    printed = issue(build, tmp_path, "root,app")
    assert "replacing" in printed and "adding the key of app" in printed and "Warning" not in printed
    *kept, new = copy.read_text().splitlines(True)
    assert kept == others and new != line
    assert all(new[:40] in (tmp_path / "app" / name).read_text() for name in ("native", "native_secret"))


def test_closed_zeromq_ports_are_explained(secured):
    member = secured.members[0]
    member.kill()
    member.extra = [a for a in member.extra if not a.startswith(("--native-", "--listen-native", "--listen-publish"))]
    for name in support.NATIVE_OFF:
        del os.environ[name]
    member.start().wait_for_log("the ZeroMQ publish port is closed: clients use TLS")
    wait_until("quoralctl gives the reason", lambda: "only if it has CURVE keys" in secured.ctl(
        "service", "list", "a", "--command-timeout=1s", user="app")[1])
