"""`quorald --check-config` refuses what a start would refuse, and changes nothing."""

import json
import os
import socket
import subprocess

import pytest

from harness import support

TLS = "--listen-client-urls=https://127.0.0.1:2379 --advertise-client-urls=https://127.0.0.1:2379 "
PEER_TLS = "--listen-peer-urls=https://127.0.0.1:2380 --initial-advertise-peer-urls=https://127.0.0.1:2380 "


def run(build, directory, line):
    """Words in capitals are variables. Returns the exit status and the output."""
    variables = dict(word.split("=", 1) for word in line.split() if word.startswith("QUORAL_"))
    done = subprocess.run([build.server, *(word for word in line.split() if not word.startswith("QUORAL_"))],
                          cwd=directory, env=os.environ | variables, capture_output=True, text=True, check=False,
                          timeout=support.PATIENCE_S)
    return done.returncode, done.stderr


def reason(output):
    if not output.startswith("{"):
        return output.splitlines()[0]
    last = json.loads(output.splitlines()[-1])
    return last["msg"] + last.get("error", "")


@pytest.fixture
def directory(build, tmp_path):
    subprocess.run([build.utl, "init"], cwd=tmp_path, check=True, stdout=subprocess.DEVNULL)
    (tmp_path / "good.yaml").write_text("secret: cluster.secret\njoin: [db1.invalid, db2.invalid, db3.invalid]\n")
    (tmp_path / "bad.yaml").write_text("election-timeout: 1\n")
    return tmp_path


@pytest.mark.parametrize("line, error", [
    ("--secrte=cluster.secret", "did you mean --secret"),
    ("QUORAL_ELECTION_TIMEOUT=soon", "QUORAL_ELECTION_TIMEOUT"),
    ("--config-file=bad.yaml", "bad.yaml: line 1"),
    ("--secret=missing", "missing"),
    (TLS + "--cert-file=bad.yaml --key-file=bad.yaml", "bad.yaml"),
    (PEER_TLS + "--peer-cert-file=missing --peer-key-file=missing", "missing"),
    ("--peer-curve-secret-key=missing --peer-curve-allowed-keys=missing", "missing"),
    ("--auth-token=jwt,sign-method=RS256,priv-key=missing", "--auth-token: missing"),
    ("--log-outputs=missing/log", "cannot open the log"),
    ("--log-outputs=.", "cannot open the log"),
    ("--log-outputs=bad.yaml/log --enable-log-rotation", "cannot open the log"),
])
def test_check_fails_as_the_start_does(build, directory, line, error):
    before = set(directory.iterdir())
    code, output = run(build, directory, "--check-config " + line)
    assert code != 0 and error in reason(output), output
    assert set(directory.iterdir()) == before
    real_code, real_output = run(build, directory, line)
    assert (code, reason(output)) == (real_code, reason(real_output))


@pytest.mark.parametrize("line", [
    "--config-file=good.yaml",
    "--secret=cluster.secret --join=db1.invalid --listen-metrics-urls=http://127.0.0.1:{port}",
    TLS + PEER_TLS + "--auto-tls --peer-auto-tls --initial-cluster=default=https://127.0.0.1:2380",
    "--log-outputs=log,stderr",
    "--log-outputs=new/directory/log --enable-log-rotation",
    "reset --data-dir=data",
])
def test_valid_settings_use_no_file_or_port(build, directory, line):
    (directory / "data/member").mkdir(parents=True)
    before = set(directory.rglob("*"))
    with socket.create_server(("127.0.0.1", 0)) as taken:
        code, output = run(build, directory, line.format(port=taken.getsockname()[1]) + " --check-config")
    assert (code, reason(output)) == (0, "the configuration is valid") and "may refuse" not in output, output
    assert set(directory.rglob("*")) == before


def test_settings_that_only_a_new_member_needs_cause_a_warning(build, directory):
    code, output = run(build, directory, "--check-config --name=a --initial-cluster=b=http://127.0.0.1:2380")
    assert code == 0 and "a member without data may refuse to start" in output, output


def test_variable_cannot_turn_a_start_into_a_check(build, directory):
    code, output = run(build, directory, "--check-config QUORAL_CHECK_CONFIG=true")
    assert code == 0 and "cannot set special environment variable" in output, output
