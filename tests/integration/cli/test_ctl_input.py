"""quoralctl bounds what it reads from standard input, and reports read errors."""

import os
import pathlib
import select
import subprocess
from typing import Any

import pytest

from harness import resources, support
from harness.client import Ctl

pytestmark = pytest.mark.xdist_group("ctl_input")
MIB = 1 << 20
TOO_LARGE = "does not fit in a request of 2097152 bytes; to allow more, raise --max-request-bytes"
LONG_PASSWORD = "the password's line is longer than 65536 bytes"


@pytest.fixture(scope="module")
def ctl(build: Any, new_member: Any) -> Ctl:
    return Ctl(build.ctl, new_member("--max-request-bytes=4MiB"))


def shell(ctl: Ctl, script: str) -> "subprocess.CompletedProcess[str]":
    """Runs a script in which "$@" is quoralctl."""
    return subprocess.run(["sh", "-c", script, "sh", *ctl.command], capture_output=True, text=True, check=False,
                          timeout=support.PATIENCE_S)


@pytest.mark.parametrize("script, error", [
    ('"$@" put k </dev/zero', "the value " + TOO_LARGE),
    ('"$@" txn </dev/zero', "the transaction " + TOO_LARGE),
    ("""yes 'mod("a key of some length") > "0"' | "$@" txn""", "the transaction " + TOO_LARGE),
    ("""(echo; yes "put k $(printf %0100d 0)") | "$@" txn""", "the transaction " + TOO_LARGE),
    ('"$@" watch -i </dev/zero', "the line " + TOO_LARGE),
    ('"$@" user add u --interactive=false </dev/zero', LONG_PASSWORD),
    ('"$@" user add u </dev/zero', LONG_PASSWORD),
    ('"$@" --user=u get k </dev/zero', LONG_PASSWORD),
])
def test_endless_input_is_refused(ctl: Ctl, script: str, error: str) -> None:
    done = shell(ctl, "ulimit -t 30; " + script)
    assert done.returncode > 0 and error in done.stderr and done.stderr.count("Error") == 1


@pytest.mark.parametrize("command", ["put k", "txn", "watch -i", "user add u --interactive=false",
                                     "user passwd u --interactive=false", "user passwd u", "--user=u get k"])
def test_a_read_error_is_reported(ctl: Ctl, command: str) -> None:
    done = shell(ctl, '"$@" %s </' % command)
    assert done.returncode == 3 and done.stderr.endswith(": Is a directory\n") and not done.stdout


def test_a_raised_limit_allows_large_values(ctl: Ctl, monkeypatch: Any) -> None:
    value = "v" * (3 * MIB)
    assert TOO_LARGE in ctl.run("put", "large", stdin=value).stderr
    assert ctl("--max-request-bytes=4MiB", "put", "large", stdin=value) == "OK\n"
    monkeypatch.setenv("QUORALCTL_MAX_REQUEST_BYTES", "4MiB")
    assert ctl("put", "large", stdin=value + "2") == "OK\n"
    assert ctl("txn", stdin='\nput large %s3\n\n\n' % value) == "SUCCESS\n\nOK\n"
    assert ctl("get", "large", "--print-value-only") == value + "3\n"
    ctl("import", "-", "--under=/imported/", stdin='{"large": "%s"}' % value)


def test_escapes_do_not_count_toward_the_size_of_a_transaction(ctl: Ctl) -> None:
    text = '\nput escaped "%s"\n\n\n' % ("\\u0001" * 900)
    assert ctl("--max-request-bytes=1000", "txn", stdin=text) == "SUCCESS\n\nOK\n"


def test_put_reads_a_non_blocking_pipe_to_its_end(ctl: Ctl) -> None:
    def has_read_all() -> bool:
        is_empty = not select.select([reader], [], [], 0)[0]
        state = pathlib.Path("/proc/%d/stat" % put.pid).read_text(encoding="ascii").rsplit(") ", 1)[1][0]
        return is_empty and state in "SZ"  # it sleeps or has exited
    reader, writer = os.pipe()
    resources.defer(lambda: os.close(reader))
    os.set_blocking(reader, False)
    with subprocess.Popen([*ctl.command, "put", "piped"], stdin=reader, stdout=subprocess.DEVNULL) as put:
        with open(writer, "wb", buffering=0) as pipe:
            pipe.write(b"first")
            support.wait_until("quoralctl has emptied the pipe", has_read_all)
            pipe.write(b" second")
    assert put.returncode == 0 and ctl("get", "piped", "--print-value-only") == "first second\n"
