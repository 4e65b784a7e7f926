"""quoralctl top in a pipe and on a terminal. tests/unit/cli/test_top_text.c covers the layout."""

import base64
import fcntl
import json
import os
import re
import signal
import struct
import subprocess
import termios

import pytest

from harness import resources, support
from harness.client import Ctl
from harness.program import Program
from harness.support import wait_until

HOSTILE = b"/app/\x1b]0;title\x07 \xff"
ESCAPED = r"/app/\x1b]0;title\x07\x20\xff"
LEAVE, HOME = "\x1b[?1049l", "\x1b[H"


class Terminal:
    """Runs a command on a pseudo-terminal, in its own process group so that SIGTSTP stops it."""

    def __init__(self, *command):
        self.master, self.slave = os.openpty()
        resources.defer(os.close, self.master)
        resources.defer(os.close, self.slave)
        os.set_blocking(self.master, False)
        self.modes = termios.tcgetattr(self.slave)
        self.output = ""
        self.set_size(80, 24)
        self.process = support.spawn(command, stdin=self.slave, stdout=self.slave, stderr=self.slave,
                                     process_group=0, env=dict(os.environ, TERM="xterm", LC_ALL="C"))

    def set_size(self, columns, lines):
        fcntl.ioctl(self.master, termios.TIOCSWINSZ, struct.pack("4H", lines, columns, 0, 0))

    def read(self):
        try:
            while True:
                self.output += os.read(self.master, 1 << 16).decode()
        except BlockingIOError:
            return self.output

    def screen(self):
        """The last frame, without escape sequences."""
        return re.sub(r"\x1b\[[\d?]*\w|\r", "", self.read().rpartition(HOME)[2])

    def see(self, text):
        wait_until("the terminal shows " + text, lambda: text in self.screen())

    def type(self, keys):
        os.write(self.master, keys.encode())

    def is_restored(self):
        return self.read().rfind(LEAVE) > self.output.rfind(HOME) and termios.tcgetattr(self.slave) == self.modes

    def wait(self):
        wait_until("the command exits", lambda: (self.read(), self.process.poll())[1] is not None)
        return self.process.returncode


def enable_users(ctl):
    for user in ("root", "app"):
        ctl("user", "add", user + ":secret")
    ctl("user", "grant-role", "root", "root")
    ctl("auth", "enable")


@pytest.mark.smoke
def test_a_pipe_gets_one_report(client, ctl):
    def report(*flags):
        client.put(HOSTILE, b"x" * 1000)  # old load leaves the window
        client.put("/app/small")
        return ctl("top", "--sort=written", "--limit=1", *flags)

    wait_until("the text names the key", lambda: re.search(r"^KEY .*\n%s +\d+%% " % re.escape(ESCAPED), report(), re.M))
    assert re.fullmatch(r"[ -~\n]+", report())
    wait_until("JSON names the key", lambda: [(base64.b64decode(key["name"]), key["load"]["written_bytes"] >= 1000)
                                              for key in json.loads(report("-w", "json"))["keys"]] == [(HOSTILE, True)])


def test_reports_repeat_through_a_restart(member, ctl):
    top = Program("sh", "-c", 'exec "$@" 2>&1', "sh", *ctl.command, "top", "-w", "json", "--interval=100ms")
    top.expect(r'^\{"window_ms".*\}$')
    member.kill()
    top.expect("connection refused")
    member.start()
    top.expect(r'^\{"window_ms".*\}$')


@pytest.mark.parametrize("flags, code, error", [
    ("-w table", 4, "must be one of json, simple"), ("--sort=size", 4, "time, requests, read, written or events"),
    ("--limit=0", 128, "between 1 and 50"), ("--limit=51", 128, "between 1 and 50"),
    ("--interval=0s", 128, "at least 100ms"), ("--once --interval=1s", 128, "together"), ("x", 128, "no arguments")])
def test_bad_flags_are_refused(build, directory, flags, code, error):
    done = subprocess.run([build.ctl, "--endpoints=unix://%s/none" % directory, "top", *flags.split()],
                          capture_output=True, text=True, check=False)
    assert done.returncode == code and error in done.stderr and not done.stdout


def test_etcd_has_no_top(build, new_member, etcd):
    done = Ctl(build.ctl, new_member(binary=etcd)).run("top")
    assert done.returncode == 1 and "top needs a Quoral server" in done.stderr


def test_the_terminal_is_fitted_and_restored(member, client, ctl):
    client.put(HOSTILE)
    for ending in ("q", signal.SIGINT, signal.SIGTERM):
        terminal = Terminal(*ctl.command, "top", "--interval=1h")
        terminal.see("EVENTS/S")
        if ending == "q":
            terminal.type("s")
            terminal.see("by requests")
            terminal.set_size(40, 9)
            terminal.process.send_signal(signal.SIGWINCH)
            wait_until("the frame shrinks", lambda: "REQ/S" in terminal.screen() and "EVENTS" not in terminal.screen())
            lines = terminal.screen().split("\n")
            assert len(lines) <= 9 and max(map(len, lines)) <= 40

            terminal.process.send_signal(signal.SIGTSTP)
            wait_until("it stops", lambda: "T" in support.thread_states(terminal.process.pid))
            wait_until("the terminal is restored", terminal.is_restored)
            terminal.process.send_signal(signal.SIGCONT)
            wait_until("it draws again", lambda: terminal.read().rfind(HOME) > terminal.output.rfind(LEAVE))
            terminal.type("q")
        else:
            terminal.process.send_signal(ending)
        assert terminal.wait() == (0 if ending == "q" else -ending)
        wait_until("the terminal is restored", terminal.is_restored)
        assert "\x07" not in terminal.output


def test_the_live_view_needs_root_and_survives_a_restart(build, new_member):
    member = new_member("--bcrypt-cost=4")
    ctl = Ctl(build.ctl, member)
    enable_users(ctl)
    done = ctl.run("--user=app:secret", "top")
    assert done.returncode == 1 and "requires the root role" in done.stderr
    assert "pass --user" in ctl.run("top").stderr

    ctl("--user=root:secret", "user", "grant-role", "app", "root")
    terminal = Terminal(*ctl.command, "--user=app:secret", "top", "--interval=100ms")
    terminal.see("1 of 1 member")
    member.kill()
    terminal.see("connection refused")
    member.start()  # the old token is invalid now
    wait_until("a new key is shown", lambda: ctl("--user=root:secret", "put", "/after/restart", "x") and
               "/after/" in terminal.screen() and "refused" not in terminal.screen(), interval=0.2)

    ctl("--user=root:secret", "user", "revoke-role", "app", "root")
    assert terminal.wait() == 1
    wait_until("the error follows the screen", lambda: "permission denied" in terminal.read().rpartition(LEAVE)[2])
    assert terminal.is_restored()


def test_a_warning_shows_and_q_works_while_the_member_hangs(member, ctl):
    terminal = Terminal(*ctl.command, "--command-timeout=1h", "--keepalive-time=1h", "top", "--interval=100ms")
    terminal.see("1 of 1 member")
    member.pause()
    wait_until("a request is waiting", lambda: has_unread_request(member))
    terminal.see("Out of date")
    terminal.type("q")
    assert terminal.wait() == 0
    member.process.send_signal(signal.SIGCONT)


def has_unread_request(member):
    port = ":%04X" % int(member.url.rpartition(":")[2])
    with open("/proc/net/tcp", encoding="ascii") as sockets:
        rows = [line.split() for line in sockets]
    return any(row[1].endswith(port) and not row[4].endswith(":00000000") for row in rows[1:])


def test_memory_of_every_member(build, new_cluster):
    cluster = new_cluster(start=False)
    budgets = {"m0": 900000000, "m1": 140000000, "m2": 800000000}
    for member in cluster.members:
        member.extra.append("--memory-budget-bytes=%d" % budgets[member.label])
    first = cluster.start().members[0]
    ctl = Ctl(build.ctl, first)
    wait_until("JSON has all budgets", lambda: budgets == {
        member["name"]: member.get("memory", {}).get("budget")
        for member in json.loads(ctl("top", "-w", "json"))["members"]})
    wait_until("the text shows the fullest member",
               lambda: re.search(r"^Memory of m1: [\d.]+MB of 140MB; [a-z]+ \d", ctl("top"), re.M))
    assert 1 << 20 < first.metric("quoral_memory_used_bytes") < first.metric("quoral_memory_budget_bytes") == 900000000
