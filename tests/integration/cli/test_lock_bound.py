"""quoralctl lock with a command: what happens to the command when the lock is lost, mostly with --stop-when-lost."""

import os
import pty
import signal
import subprocess

import pytest

from cli.processes import has_exited, with_errors
from harness import resources, support
from harness.client import rpc
from harness.support import wait_until

# The outer shell exits at the first signal. Its child runs until the file is removed.
SLOW_TO_EXIT = """(trap 'echo told' TERM; echo started; while [ -e "$0" ]; do sleep 0.05; done; echo finished); :"""
# Reports SIGTERM, but keeps running.
STUBBORN = "trap 'echo told' TERM; echo started $$; while :; do sleep 0.1; done"
# A short lease can expire before its command starts, and a command has only a fifth of the TTL to report SIGTERM. If
# the machine is too slow for that, a test moves on to the next TTL.
TTLS_S = (3, 12, 48)


def bound(ctl, name, ttl_s, *script, flags=()):
    return [*ctl.command, "lock", "--ttl=%d" % ttl_s, "--stop-when-lost", *flags, name, "--", "sh", "-c", *script]


def started(holder):
    """The words that the command printed when it started, or None if the lease expired before that."""
    wait_until("the command starts", lambda: holder.process.poll() is not None or "\n" in holder.read())
    words = holder.read().partition("\n")[0].split()
    return words[1:] if words[:1] == ["started"] else None


def test_lock_is_held_until_all_children_have_exited(client, ctl, directory):
    gate = os.path.join(directory, "gate")
    with open(gate, "wb"):
        pass
    holder = with_errors(*bound(ctl, "children", 60, SLOW_TO_EXIT, gate))
    holder.expect("^started$")
    holder.signal(signal.SIGTERM)
    holder.expect("^told$")
    with pytest.raises(subprocess.TimeoutExpired):
        holder.process.wait(1)
    assert client.range("children/", prefix=True).kvs
    os.remove(gate)
    holder.expect("^finished$")
    holder.wait()
    assert not client.range("children/", prefix=True).kvs


def test_command_is_stopped_when_its_key_is_deleted(member, ctl):
    """The command is stopped even though its first process has exited successfully, and a restart has invalidated the
    holder's token."""
    member.wait_for_log("feature level has risen")
    for words in ("user add root:secret", "user grant-role root root", "auth enable"):
        ctl(*words.split())
    ctl.command.append("--user=root:secret")
    holder = with_errors(*bound(ctl, "deleted", 30, "echo $ETCD_LOCK_KEY; sleep infinity &"))
    key = holder.expect("^(deleted/.*)\n")[1]
    member.kill()
    member.start()
    ctl("del", key)
    holder.expect("^Warning: the lock's key was deleted, so the command was stopped$")
    assert holder.wait() != 0


@pytest.mark.parametrize("script", ["read password </dev/tty", "(sleep 0.3; trap '' TERM; read password </dev/tty) &"],
                         ids=["command", "child_that_ignores_sigterm"])
def test_reading_from_the_terminal_stops_the_command(client, ctl, script):
    ours, theirs = pty.openpty()
    resources.defer(os.close, ours)
    resources.defer(os.close, theirs)
    done = subprocess.run(["setsid", "--ctty", "--wait", *bound(ctl, "terminal", 60, script)], stdin=theirs,
                          stderr=subprocess.PIPE, text=True, timeout=support.PATIENCE_S, check=False)
    assert done.returncode != 0 and "cannot use the terminal" in done.stderr
    assert not client.range("terminal/", prefix=True).kvs


def test_value_is_stored_and_the_command_gets_the_fencing_token(client, ctl):
    script = "echo started $QUORAL_LOCK_TOKEN; exec sleep infinity"
    token, = started(with_errors(*bound(ctl, "strict", 60, script, flags=["--value=me"])))
    assert [(kv.value, kv.create_revision) for kv in client.range("strict/", prefix=True).kvs] == [(b"me", int(token))]


def test_command_is_stopped_when_the_server_does_not_answer(member, ctl):
    for ttl_s in TTLS_S:
        holder = with_errors(*bound(ctl, "silent%d" % ttl_s, ttl_s, STUBBORN))
        words = started(holder)
        if not words:
            continue
        member.pause()
        wait_until("the command is killed", lambda: has_exited(int(words[0])))
        member.process.send_signal(signal.SIGCONT)
        assert holder.wait() != 0
        assert "killed" in holder.text and "could not be renewed" in holder.text and "stalled" not in holder.text
        if "told\n" in holder.text:
            break
    assert "told\n" in holder.text


def test_command_is_stopped_before_the_next_holder_while_quoralctl_is_suspended(client, ctl):
    """Ctrl-Z suspends quoralctl, but does not reach the command."""
    was_told_first = False
    for ttl_s in TTLS_S:
        name = "frozen%d" % ttl_s
        holder = with_errors(*bound(ctl, name, ttl_s, STUBBORN))
        words = started(holder)
        if not words:
            continue
        holder.signal(signal.SIGSTOP)
        wait_until("the lock is free", lambda: not client.range(name + "/", prefix=True).kvs)
        was_told_first = "told\n" in holder.read()
        wait_until("the command is killed", lambda: has_exited(int(words[0])))
        holder.signal(signal.SIGCONT)
        assert holder.wait() != 0
        stalls = holder.text.count("Warning: this process was stalled")
        if was_told_first and stalls:
            break
    assert was_told_first and stalls == 1


def test_command_gets_sigterm_at_once_when_quoralctl_is_killed(ctl):
    holder = with_errors(*bound(ctl, "orphan", 3600, STUBBORN))
    resources.defer(os.killpg, os.getpgid(int(started(holder)[0])), signal.SIGKILL)
    holder.process.kill()
    wait_until("the command gets SIGTERM", lambda: "told\n" in holder.read())


def test_command_is_killed_after_quoralctl_was_killed(ctl):
    for ttl_s in TTLS_S:
        holder = with_errors(*bound(ctl, "orphan%d" % ttl_s, ttl_s, STUBBORN))
        words = started(holder)
        if words:
            break
    holder.process.kill()
    wait_until("the command is killed", lambda: has_exited(int(words[0])))


def test_without_the_flag_a_command_outlives_its_lease_and_quoralctl_stays_idle(client, ctl, directory):
    gate = os.path.join(directory, "gate")
    os.mkfifo(gate)
    script = "echo started $ETCD_LOCK_KEY; cat %s; sleep 3; exit 3" % gate
    for ttl_s in TTLS_S:
        holder = with_errors(*ctl.command, "lock", "--ttl=%d" % ttl_s, "lost", "--", "sh", "-c", script)
        words = started(holder)
        if words:
            break
    ctl.run("lease", "revoke", words[0].rpartition("/")[2])
    assert not client.call("Lease/LeaseLeases", rpc.LeaseLeasesRequest()).leases
    with open(gate, "wb"):
        pass
    _, status, usage = os.wait4(holder.process.pid, 0)
    holder.process.returncode = os.waitstatus_to_exitcode(status)
    assert holder.process.returncode == 3
    assert usage.ru_utime + usage.ru_stime < 0.3  # CPU time: a busy loop would use up to two seconds
