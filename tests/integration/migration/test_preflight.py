"""`quoralctl migrate` refuses an unprotected copy, warns about what the switch would break, and asks before it."""

import os
import re
import subprocess
from typing import Any, Optional

import pytest

from harness import released, resources, support
from harness.certificates import Authority
from harness.client import Ctl
from migration.runs import ONE_MEMBER, Move, NewServer, Run, TlsServer, accepts_writes, enable_authentication, step

ONLY_REFERENCE = pytest.mark.parametrize("etcd_program", ["reference"], indirect=True)


def warnings(run: Run) -> str:
    run.expect("^Taking a snapshot")
    run.kill()
    return "\n".join(line for line in run.text.splitlines() if line.startswith("Warning") and "waiting for" not in line)


def test_equal_settings_cause_no_warning(move: Move) -> None:
    assert not warnings(move.run())


def type_remedy(move: Move, run: Run) -> str:
    """Runs the command with which a run has refused, and returns it."""
    run.fails("etcd requires a login, but Quoral does not")
    command = re.findall(r"^  (quoralctl .*)", run.text, re.M)[0]
    subprocess.run(["sh", "-c", command], input="old\nold\n", text=True, check=True,
                   env=dict(os.environ, PATH=os.path.dirname(move.program) + ":" + os.environ["PATH"],
                            QUORALCTL_COMMAND_TIMEOUT="%ds" % support.PATIENCE_S))
    return command


def test_a_protected_etcd_is_not_copied_to_an_open_cluster(move: Move) -> None:
    move.old.put("key", "private")
    enable_authentication(Ctl(move.program, move.etcd))
    before = move.state()
    move.run("--from-user=root:old", "--switch").fails("etcd requires a login", "This run has not changed etcd")
    run = move.run("--from-user=root:old")
    run.wait()
    assert (move.state().phase, move.state().header.revision) == (before.phase, 1)
    type_remedy(move, run)
    move.copy("--from-user=root:old")
    get = ("get", "key", "--consistency=s", "--print-value-only")
    assert "user name is empty" in Ctl(move.program, move.member).run(*get).stderr
    assert Ctl(move.program, move.member)("--user=root:old", *get) == "private\n"


@ONLY_REFERENCE
def test_a_used_cluster_is_not_told_to_enable_authentication(move: Move) -> None:
    enable_authentication(Ctl(move.program, move.etcd))
    move.new.put("key")
    move.run("--from-user=root:old").fails("already been written to")


@ONLY_REFERENCE
def test_authentication_that_etcd_enables_during_a_run_is_noticed(move: Move) -> None:
    run, gate = move.run_until(step("START"), "--from-user=root:old")
    enable_authentication(Ctl(move.program, move.etcd))
    gate.release()
    run.fails("etcd requires a login, but Quoral does not")


@ONLY_REFERENCE
def test_an_open_copy_of_an_older_release_reopens_etcd_and_resumes_once_it_is_protected(move: Move) -> None:
    enable_authentication(Ctl(move.program, move.etcd))
    older = Move(released.version("0.24.0").ctl, move.etcd, move.member)
    run, gate = older.run_until(step("SWITCH"), "--from-user=root:old", "--switch")
    run.kill()
    gate.drop()
    assert "user add" not in type_remedy(move, move.run("--from-user=root:old"))
    Ctl(move.program, move.etcd)("--user=root:old", "put", "key", "value")
    move.run("--from-user=root:old", "--switch").expect("^Switched at revision")


def test_the_warnings_about_authentication_match_what_etcd_does(move: Move) -> None:
    move.old.put("key")
    etcd = Ctl(move.program, move.etcd)
    move.protect()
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
    plain = new_member()
    if not etcd_requires:
        assert "refuses clients without a certificate" in compare(same, True)
        assert "TLS settings cannot connect" in warnings(Run(build.ctl, etcd, plain.url, *etcd_flags))
        return
    for member, flags in start(same, False, build.server, "--"), (plain.url, []):
        Run(build.ctl, etcd, member, *etcd_flags, *flags).fails("etcd requires a client certificate, but Quoral at",
                                                                "--client-cert-auth")
    enable_authentication(Ctl(build.ctl, plain))
    assert "but Quoral does not" in warnings(Run(build.ctl, etcd, plain.url, *etcd_flags, "--user=root:old"))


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
