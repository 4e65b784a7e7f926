"""`quoralctl migrate` warns about what the switch would break, and asks before it switches."""

import os
import subprocess
from typing import Any, Optional

import pytest

from harness import resources, support
from harness.certificates import Authority
from harness.client import Ctl
from migration.runs import ONE_MEMBER, Move, NewServer, Run, TlsServer, accepts_writes, enable_authentication

ONLY_REFERENCE = pytest.mark.parametrize("etcd_program", ["reference"], indirect=True)


def warnings(run: Run) -> str:
    run.expect("^Taking a snapshot")
    run.kill()
    return "\n".join(line for line in run.text.splitlines() if line.startswith("Warning") and "waiting for" not in line)


def test_equal_settings_cause_no_warning(move: Move) -> None:
    assert not warnings(move.run())


def test_the_warnings_about_authentication_match_what_etcd_does(move: Move) -> None:
    move.old.put("key")
    etcd = Ctl(move.program, move.etcd)
    enable_authentication(etcd)
    compacts = etcd.run("--user=app:word", "compact", "2").returncode == 0
    run = move.run("--switch", "--from-user=root:old")
    run.expect("^Switched at revision")
    printed = run.text.partition("Stopping writes")[0]
    assert ("lets any client compact" in printed) == compacts
    assert ("can disable its authentication" in printed) == (etcd.run("user", "list").returncode == 0)


@pytest.mark.hunt
@pytest.mark.parametrize("etcd_program", ["3.4", "3.5"], indirect=True)
@pytest.mark.parametrize("has_tls", [False, True])
@pytest.mark.parametrize("has_v2", [False, True])
def test_the_v2_api_is_noticed(build: Any, new_member: NewServer, etcd_program: str, directory: str, has_tls: bool,
                               has_v2: bool) -> None:
    authority = Authority(directory, "ca")
    server = authority.issue("server", "IP:127.0.0.1")
    tls = ["--cert-file=" + server.cert, "--key-file=" + server.key] if has_tls else []
    etcd = new_member(*ONE_MEMBER, "--enable-v2=%s" % has_v2, *tls, binary=etcd_program,
                      kind=TlsServer if has_tls else support.Server)
    run = Run(build.ctl, etcd.url, new_member().url, "--from-cacert=" + authority.cert)
    assert ("v2 keys are not copied" in warnings(run)) == has_v2


@pytest.mark.parametrize("etcd_requires", [False, True])
def test_each_difference_in_tls_is_noticed(build: Any, new_member: NewServer, etcd_program: str, directory: str,
                                           etcd_requires: bool) -> None:
    same, other = Authority(directory, "same"), Authority(directory, "other")
    files = {ca: ca.issue(name, "IP:127.0.0.1") for ca, name in ((same, "first"), (other, "second"))}

    def start(ca: Authority, requires: bool, binary: str, prefix: str) -> tuple[str, list[str]]:
        clients = ["--trusted-ca-file=" + ca.cert, "--client-cert-auth"] if requires else []
        server = new_member(*ONE_MEMBER, "--cert-file=" + files[ca].cert, "--key-file=" + files[ca].key, *clients,
                            binary=binary, kind=TlsServer)
        return server.url, [prefix + "cacert=" + ca.cert, prefix + "cert=" + files[ca].cert,
                            prefix + "key=" + files[ca].key]

    etcd, etcd_flags = start(same, etcd_requires, etcd_program, "--from-")

    def compare(ca: Authority, requires: bool) -> str:
        member, flags = start(ca, requires, build.server, "--")
        return warnings(Run(build.ctl, etcd, member, *etcd_flags, *flags))

    assert not compare(same, etcd_requires)
    assert "unknown authority" in compare(other, etcd_requires)
    expected = "but Quoral does not" if etcd_requires else "refuses clients without a certificate"
    assert expected in compare(same, not etcd_requires)
    assert "TLS settings cannot connect" in warnings(Run(build.ctl, etcd, new_member().url, *etcd_flags))


@ONLY_REFERENCE
@pytest.mark.parametrize("answer", ["y", "n", "", pytest.param(None, marks=pytest.mark.hunt)])
def test_the_switch_asks_at_a_terminal_but_does_not_block_a_script(move: Move, answer: Optional[str]) -> None:
    enable_authentication(Ctl(move.program, move.member))
    keyboard, terminal = os.openpty()
    resources.defer(os.close, keyboard)
    process = support.spawn([move.program, "migrate", "--from=" + move.etcd.url, "--endpoints=" + move.member.url,
                             "--user=root:old", "--switch", "--command-timeout=%ds" % support.PATIENCE_S],
                            stdin=terminal, stdout=subprocess.PIPE, stderr=terminal)
    os.close(terminal)
    printed = b""
    while b"[y/n]" not in printed:
        printed += os.read(keyboard, 4096)
        assert b"Stopping writes" not in printed
    assert b"Quoral has authentication enabled, but etcd does not" in printed
    if answer is not None:
        os.write(keyboard, answer.encode() + b"\n")
    switches = answer in ("y", None)
    assert process.stdout.readline().startswith(b"Switched") == switches
    assert accepts_writes(move.old) != switches
    assert switches or process.wait() == 1
