"""`quoralctl lock --stop-when-lost`: what the command has started ends before the lock is free, the command ends with
the lock's key, and nothing waits for a terminal.

    lock_bound.py --server build/release/quorald --ctl build/release/quoralctl
"""

import os
import pty
import shutil
import signal
import subprocess

from harness import support
from harness.program import Program

# The shell in front ends with the first signal; its child when the file is gone.
SLOW_TO_END = """(trap 'echo told' TERM; echo started; while [ -e "$0" ]; do sleep 0.05; done; echo finished); :"""


class Ctl:
    def __init__(self, path, server):
        self.words = [path, "--endpoints=" + server.target]

    def output(self, *arguments):
        return subprocess.run([*self.words, *arguments], stdout=subprocess.PIPE, text=True, check=True,
                              timeout=support.PATIENCE_S).stdout

    def bound(self, name, ttl_s, *script):
        return [*self.words, "lock", "--ttl=%d" % ttl_s, "--stop-when-lost", name, "--", "sh", "-c", *script]


def with_errors(command):
    return Program("sh", "-c", 'exec "$@" 2>&1', "sh", *command)


def children_are_waited_for(ctl, directory):
    gate = os.path.join(directory, "gate")
    with open(gate, "wb"):
        pass
    holder = with_errors(ctl.bound("children", 60, SLOW_TO_END, gate))
    holder.expect("^started$")
    holder.signal(signal.SIGTERM)
    holder.expect("^told$")
    try:
        holder.process.wait(1)
        support.fail("the lock is given up while a child of the command works:\n" + holder.read())
    except subprocess.TimeoutExpired:
        pass
    if not ctl.output("get", "--prefix", "children/"):
        support.fail("the lock's key is gone while a child of the command works")
    os.remove(gate)
    holder.expect("^finished$")
    holder.wait()
    if ctl.output("get", "--prefix", "children/"):
        support.fail("the lock is not given up after all have ended")


def ends_with_its_key(ctl, server):
    """Also if its first process has ended well, and its token has ended with its member's process."""
    for words in ("user add root:secret", "user grant-role root root", "auth enable"):
        ctl.output(*words.split())
    ctl.words.append("--user=root:secret")
    holder = with_errors(ctl.bound("deleted", 20, "echo $ETCD_LOCK_KEY; sleep infinity &"))
    key = holder.expect("^(deleted/.*)\n").group(1)
    server.kill()
    server.start()
    ctl.output("del", key)
    holder.expect("^Warning: the lock's key is gone, so the command was ended$")
    if holder.wait() == 0:
        support.fail("a command that was ended counts as a success")


def is_refused_the_terminal(ctl, script):
    ours, theirs = pty.openpty()
    command = ["setsid", "--ctty", "--wait", *ctl.bound("terminal", 60, script)]
    done = subprocess.run(command, stdin=theirs, stderr=subprocess.PIPE, text=True, timeout=support.PATIENCE_S,
                          check=False)
    os.close(ours)
    os.close(theirs)
    if done.returncode == 0 or "cannot use the terminal" not in done.stderr:
        support.fail("a command that reads from the terminal ends with %d: %s" % (done.returncode, done.stderr))
    if ctl.output("get", "--prefix", "terminal/"):
        support.fail("the lock is not given up")


def main():
    parser = support.arguments(__doc__.split("\n\n")[0])
    parser.add_argument("--ctl", required=True)
    options = support.parse(parser)
    directory = support.scratch("lock-bound", in_memory=True)
    server = support.Server(options.server, os.path.join(directory, "member"))
    try:
        ctl = Ctl(os.path.abspath(options.ctl), server.start())
        children_are_waited_for(ctl, directory)
        for script in ("read password </dev/tty", "(sleep 0.3; trap '' TERM; read password </dev/tty) &"):
            is_refused_the_terminal(ctl, script)
        ends_with_its_key(ctl, server)
    finally:
        server.stop()
        shutil.rmtree(directory)
    print("ok")


if __name__ == "__main__":
    main()
