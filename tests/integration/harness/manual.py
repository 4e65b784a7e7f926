"""Helpers for tests that follow a page of the manual, running its commands exactly as they are printed.

Such a test is decorated with `sandboxed` and calls enter_sandbox() first. It then has its own process, network and
mount namespaces, so the page's ports are free, and no process or file outlives the test.
"""

import fcntl
import os
import re
import signal
import subprocess
import sys

import pytest

from harness import support
from harness.program import Program

SCRATCH = "/dev/shm"  # a private tmpfs inside the sandbox
SERVING = "ready to serve client requests"
COMMAND_S = 600  # only ends commands that hang; some of them run the compiler

_UNSHARE = "unshare --net --mount --pid --fork --kill-child --mount-proc" + (" --map-root-user" if os.geteuid() else "")
# Where namespaces are not available the test starts without them, and enter_sandbox() skips it.
_WRAPPER = '{0} true 2>/dev/null && exec {0} "$@"; exec "$@"'.format(_UNSHARE)
sandboxed = pytest.mark.isolated("sh", "-c", _WRAPPER, "sh")


def enter_sandbox(*addresses):
    """Sets up the loopback interface with these additional addresses, and changes to an empty SCRATCH."""
    if os.getpid() != 1:
        support.missing("cannot create process, network and mount namespaces")
    support.need_programs("ip")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for address in addresses:
        subprocess.run(["ip", "address", "add", address + "/24", "dev", "lo"], check=True)
    subprocess.run(["mount", "-t", "tmpfs", "sandbox", SCRATCH], check=True)
    os.chdir(SCRATCH)


def put_layer_over(directory):
    """Mounts an overlay, so that changes to the directory are discarded with the sandbox."""
    layer = os.path.join(SCRATCH, directory.strip("/").replace("/", "-"))
    for part in ("/new", "/work"):
        os.makedirs(layer + part)
    options = "userxattr,lowerdir=%s,upperdir=%s/new,workdir=%s/work" % (directory, layer, layer)
    done = subprocess.run(["mount", "-t", "overlay", "sandbox", directory, "-o", options], stderr=subprocess.PIPE,
                          text=True, check=False)
    if done.returncode != 0:
        support.skip("cannot mount an overlay on %s: %s" % (directory, done.stderr.strip()))


def blocks(text):
    """Returns (preceding text, language, code) for each code block. A block in a list loses the list's indentation."""
    pieces = re.split(r"^( *)```(.*)\n((?s:.*?))^ *```\n", text, flags=re.M)
    return [(before, language, re.sub("^" + indent, "", code, flags=re.M))
            for before, indent, language, code in zip(*(pieces[i::4] for i in range(4)))]


def sections(page):
    """Yields (heading, blocks) for each section that contains code."""
    with open(page, encoding="utf-8") as text:
        parts = re.split("^## (.*)\n", text.read(), flags=re.M)[1:]
    for heading, text in zip(parts[0::2], parts[1::2]):
        if found := blocks(text):
            yield heading, found


def commands(text):
    """The commands in a code block, without their comments."""
    lines = text.replace("\\\n", "").splitlines()
    return [re.sub(r"\s+", " ", re.sub(r"\s+# .*", "", line)).strip() for line in lines]


def around_own_timeout(code):
    """Returns the shell code to run before and after a block. The tests set ETCDCTL_COMMAND_TIMEOUT, but quoralctl
    refuses that variable together with its flag."""
    if "--command-timeout" not in code:
        return "", ""
    return "export -n ETCDCTL_COMMAND_TIMEOUT; ", "export ETCDCTL_COMMAND_TIMEOUT; "


def save(name, text):
    """Creates an executable file."""
    with open(name, "x", encoding="utf-8") as file:
        file.write(text)
        os.fchmod(file.fileno(), 0o755)


class Newcomer:
    """A reader who types a page's commands. A variable that one command exports is visible to all later ones."""

    def __init__(self, *path):
        """`path` lists directories that are searched before $PATH."""
        # Debian's Python comes first, because it has the modules.
        search = ":".join([*path, os.path.dirname(sys.executable), os.environ["PATH"]])
        self.environment = dict(os.environ, PATH=search, TMPDIR=SCRATCH, PYTHONUNBUFFERED="1",
                                ETCDCTL_COMMAND_TIMEOUT="%ds" % support.PATIENCE_S)
        for name in support.NATIVE_OFF:
            self.environment.pop(name, None)
            os.environ.pop(name, None)
        self.running = {}

    def run(self, command, typed=""):
        """Runs a command that must succeed, and returns its output."""
        out, keep = os.pipe()
        before, after = around_own_timeout(command)
        script = '%s%s\ncode=$?; %senv -0 >&%d; exit $code' % (before, command, after, keep)
        done = subprocess.run(["bash", "-c", script], input=typed, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True, env=self.environment, pass_fds=[keep], timeout=COMMAND_S, check=False)
        os.close(keep)
        with open(out, encoding="utf-8") as variables:
            self.environment = dict(v.split("=", 1) for v in variables.read().split("\0") if v)
        assert done.returncode == 0, "%s printed:\n%s" % (command, done.stdout)
        return done.stdout

    def start(self, command):
        """Starts a long-running command, as if in another terminal, and returns its Program."""
        program = Program("bash", "-c", "exec 2>&1; exec " + command, **self.environment)
        fcntl.fcntl(program.process.stdout, fcntl.F_SETPIPE_SZ, 1 << 20)  # its output may stay unread for a while
        program.name = command
        self.running[command] = program
        return program

    def stop(self, command):
        """Presses Ctrl-C."""
        program = self.running.pop(command)
        program.signal(signal.SIGINT)
        program.wait()
