"""A throwaway member for an application's tests (docs/guides/everyday.md)."""

from __future__ import annotations

import contextlib
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import weakref
from typing import Dict, List, Optional, Sequence

from . import _checks
from ._scoped import Scoped, closed_on_error
from .client import Client
from .errors import Code, Error

__all__ = ["Member"]
START_TIMEOUT = 60.0
PORT_ATTEMPTS = 5  # another process can take a free port before the member binds it
# Runs a command. If the tests are killed, standard input ends, and the command and the directory $0 are removed.
WATCHDOG = 'exec 3<&0; (read -r _ <&3; kill -9 $$; sleep 1; rm -rf "$0") & exec "$@"'


class Member(Scoped):
    """Starts an empty cluster of one member on free ports of 127.0.0.1, and returns when it is ready.

    With `permissions`, such as ["--readwrite", "/app/"], the member is secured, and its clients are the user `app` with
    those flags of `quoralctl credentials create`. `quorald` is the server's path. Its default is the environment
    variable QUORALD, or else the program in PATH. A secured member needs quoralctl and quoralutl beside it.

    `endpoint` is the ZeroMQ endpoint, and `url` the one for gRPC and HTTP. `environment` has the variables that point
    the libraries and quoralctl to this member. Closing the member, or the end of the program, deletes its data.
    """

    def __init__(self, *, permissions: Optional[Sequence[str]] = None, quorald: Optional[str] = None):
        name = quorald or os.environ.get("QUORALD") or "quorald"
        program = shutil.which(name)
        if not program:
            raise Error(Code.NOT_FOUND, "quoral: cannot find %s; install the server, or set QUORALD to its path" % name)
        if isinstance(permissions, str):
            raise _checks.refuse('permissions must be a list, such as ["--readwrite", "/app/"]')
        self._program, self._directory = os.path.abspath(program), tempfile.mkdtemp(prefix="quoral-test-")
        self._cleanup = contextlib.ExitStack()
        self._cleanup.callback(shutil.rmtree, self._directory, ignore_errors=True)
        weakref.finalize(self, self.close)  # at exit; the reference keeps the member running until then
        # The settings of a real cluster must not reach the member or its tools.
        self._variables = {name: value for name, value in os.environ.items()
                           if not name.startswith(("QUORAL", "ETCD", "NOTIFY_SOCKET", "HEALTH_SOCKET"))}
        with closed_on_error(self.close):
            if permissions is not None:
                self._run("quoralutl", "init", "127.0.0.1")
            self._start(permissions is not None)
            if permissions is not None:
                self._run("quoralctl", "--endpoints=" + self.url, "--credentials=root.creds", "--command-timeout=1m",
                          "credentials", "create", "app", *permissions)
        self.environment: Dict[str, str] = {
            # These would take precedence, and send a test's quoralctl to a real cluster. Empty means unset.
            **{name: "" for name in os.environ if name.startswith(("QUORALCTL_", "ETCDCTL_"))},
            "QUORAL_ENDPOINTS": self.url, "QUORAL_NATIVE_ENDPOINTS": self.endpoint,
            "QUORAL_CREDENTIALS": "" if permissions is None else os.path.join(self._directory, "app.creds")}

    def _run(self, tool: str, *arguments: str) -> None:
        done = subprocess.run([os.path.join(os.path.dirname(self._program), tool), *arguments], cwd=self._directory,
                              env=self._variables, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        if done.returncode:
            reason = done.stderr.partition("\nUsage:")[0].strip()
            raise Error(Code.FAILED_PRECONDITION, "quoral: %s failed: %s" % (tool, reason))

    def _start(self, is_secured: bool) -> None:
        for attempt in range(PORT_ATTEMPTS):
            client, peer, native, publish = _free_addresses(4)
            self.url, self.endpoint = ("https://" if is_secured else "http://") + client, "tcp://" + native
            log = pathlib.Path(self._directory, "log%d" % attempt)
            command = [self._program, "--data-dir=data%d" % attempt, "--unsafe-no-fsync",
                       "--listen-client-urls=" + self.url, "--advertise-client-urls=" + self.url,
                       "--listen-peer-urls=http://" + peer, "--initial-advertise-peer-urls=http://" + peer,
                       "--initial-cluster=default=http://" + peer, "--listen-native-urls=" + self.endpoint,
                       "--listen-publish-urls=tcp://" + publish, *["--secret=cluster.secret"] * is_secured]
            with log.open("wb") as output:
                process = subprocess.Popen(["/bin/sh", "-c", WATCHDOG, self._directory, *command], cwd=self._directory,
                                           env=self._variables, stdin=subprocess.PIPE, stdout=output, stderr=output,
                                           start_new_session=True)
            self._cleanup.callback(_kill, process)
            end = time.monotonic() + START_TIMEOUT
            while process.poll() is None and time.monotonic() < end:
                if b"ready to serve client requests" in log.read_bytes():  # a request could reach another process
                    return
                time.sleep(0.005)
            text = log.read_text(errors="replace")
            if "already in use" not in text:
                break
        raise Error(Code.UNAVAILABLE, "quoral: the test member did not start. Its log ends with:\n" + text[-2000:])

    def client(self, timeout: float = 5.0) -> Client:
        """Returns a new client of this member, whatever the environment says. It is closed with the member."""
        return self._cleanup.enter_context(
            Client(self.endpoint, timeout, credentials=self.environment["QUORAL_CREDENTIALS"]))

    def close(self) -> None:
        """Stops the member, and deletes its data."""
        self._cleanup.close()


def _free_addresses(count: int) -> List[str]:
    with contextlib.ExitStack() as stack:
        ports = [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]
    return ["127.0.0.1:%d" % port for port in ports]


def _kill(process: subprocess.Popen[bytes]) -> None:
    with process, contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
