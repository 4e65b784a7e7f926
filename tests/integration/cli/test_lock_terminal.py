"""A command under quoralctl lock uses the terminal as if an interactive shell had started it directly."""

import os
import pty
import re
import shlex
import signal
import sys

import pytest

from cli.processes import has_exited
from harness import resources, support
from harness.support import wait_until

ASK = 'echo "asks $$"; read word </dev/tty; echo "got $word"'
# It survives Ctrl-C, and reports the signals that it has received. SIGTERM ends it.
INTERACTIVE = """
import os, signal
numbers = {signal.SIGINT, signal.SIGTERM}
signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
print("asks", os.environ["LOCK_PID"], flush=True)
while (info := signal.sigwaitinfo(numbers)).si_signo == signal.SIGINT:
    print("interrupted by", info.si_pid, flush=True)
print("terminated")
"""


class Terminal:
    """bash with job control on a pseudo-terminal."""

    def __init__(self, ctl):
        self.fd, theirs = pty.openpty()
        resources.defer(os.close, self.fd)
        resources.defer(os.close, theirs)
        os.set_blocking(self.fd, False)
        self.text = ""
        self.lock = shlex.join([*ctl.command, "lock", "--ttl=600"])
        support.spawn(["env", "--default-signal", "setsid", "--ctty", "bash", "--norc", "--noediting", "+o", "history",
                       "-i"], stdin=theirs, stdout=theirs, stderr=theirs, env={**os.environ, "PS1": "ready> "})
        self.expect("ready> ")
        self.run("stty -echo noflsh")
        self.expect("ready> ")

    def type(self, text):
        os.write(self.fd, text.encode())

    def run(self, line):
        self.type(line + "\n")

    def expect(self, pattern):
        def find():
            try:
                self.text += os.read(self.fd, 65536).decode()
            except BlockingIOError:
                pass
            return re.search(pattern, self.text)

        match = wait_until("the terminal shows " + pattern, find)
        print(self.text[:match.end()])
        self.text = self.text[match.end():]
        return match

    def number_after(self, word):
        return int(self.expect(word + r" (\d+)\r")[1])

    def status(self):
        self.expect("ready> ")
        self.run('echo "status $?"')
        return int(self.expect(r"status (\d+)\r\nready> ")[1])


@pytest.fixture
def terminal(ctl):
    support.need_programs("bash", "setsid")
    return Terminal(ctl)


def under_lock(terminal, script, flags=""):
    return "%s %s job -- sh -c %s" % (terminal.lock, flags, shlex.quote(script))


@pytest.mark.parametrize("flags", ["", "--cron", "--stop-when-lost=false"])
def test_command_reads_the_terminal_also_after_ctrl_z(terminal, flags):
    terminal.run(under_lock(terminal, "stty -icanon </dev/tty; stty icanon </dev/tty; " + ASK, flags))
    pid = terminal.number_after("asks")
    terminal.type("\x1a")
    terminal.expect("(?s)Stopped.*ready> ")
    wait_until("the command is suspended", lambda: support.thread_states(pid) == {"T"})
    terminal.run("fg")
    wait_until("the command resumes", lambda: support.thread_states(pid) != {"T"})
    terminal.run("secret")
    terminal.expect("got secret")
    assert terminal.status() == 0


def test_the_rest_of_a_pipeline_keeps_the_terminal(terminal, directory):
    gate = directory + "/gate"
    os.mkfifo(gate)
    terminal.run("%s | { read first; %s; echo >%s; }" % (under_lock(terminal, "echo; cat " + gate + " >&2"), ASK, gate))
    terminal.number_after("asks")
    terminal.run("secret")
    terminal.expect("got secret")
    assert terminal.status() == 0


def test_ctrl_c_ends_the_command_and_its_children_and_frees_the_lock(terminal, client):
    """A shell's background children ignore SIGINT."""
    terminal.run(under_lock(terminal, 'sleep infinity & echo "child $!"; read word </dev/tty'))
    child = terminal.number_after("child")
    terminal.type("\x03")
    assert terminal.status() != 0
    assert has_exited(child) and not client.range("job/", prefix=True).kvs


@pytest.mark.parametrize("flags", ["", "--cron"])
def test_ctrl_c_ends_a_command_that_has_left_the_process_group(terminal, flags):
    terminal.run("%s %s job -- timeout 1d sh -c 'echo \"child $$\"; exec sleep infinity'" % (terminal.lock, flags))
    child = terminal.number_after("child")
    terminal.type("\x03")
    assert terminal.status() != 0
    assert has_exited(child)


@pytest.mark.parametrize("flags", ["", "--cron"])
def test_a_command_that_handles_ctrl_c_gets_it_once_and_keeps_the_lock(terminal, client, directory, flags):
    with open(directory + "/interactive.py", "w", encoding="ascii") as file:
        file.write(INTERACTIVE)
    terminal.run("sh -c 'export LOCK_PID=$$; exec \"$@\"' sh %s %s job -- %s %s" % (
        terminal.lock, flags, sys.executable, file.name))
    quoralctl = terminal.number_after("asks")
    for _ in range(2):
        terminal.type("\x03")
        assert terminal.number_after("interrupted by") == 0  # the kernel
    assert client.range("job/", prefix=True).kvs
    os.kill(quoralctl, signal.SIGTERM)
    assert "interrupted" not in terminal.expect("(?s).*terminated")[0]
    assert terminal.status() == 0


def test_a_suspended_command_does_not_resume_after_its_lock_has_expired(terminal, client):
    for ttl_s in (3, 12, 48):  # a short lease can expire before the command is suspended
        terminal.run(under_lock(terminal, 'trap "" TERM; echo "asks $$"; exec sleep infinity', "--ttl=%d" % ttl_s))
        pid = terminal.expect(r"asks (\d+)\r|ready> ")[1]
        if pid:
            terminal.type("\x1a")
            if "Stopped" in terminal.expect("(?s).*ready> ")[0]:
                break
    wait_until("the command is killed", lambda: has_exited(int(pid)))
    terminal.run("fg")
    assert terminal.status() != 0
