"""quoralctl lock with a command: what happens to the command when the lock is lost."""

import os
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
    return [*ctl.command, "lock", "--ttl=%d" % ttl_s, *flags, name, "--", "sh", "-c", *script]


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
    """The command is stopped even though a restart has invalidated the holder's token."""
    member.wait_for_log("feature level has risen")
    for words in ("user add root:secret", "user grant-role root root", "auth enable"):
        ctl(*words.split())
    ctl.command.append("--user=root:secret")
    holder = with_errors(*bound(ctl, "deleted", 30, "echo $ETCD_LOCK_KEY; exec sleep infinity"))
    key = holder.expect("^(deleted/.*)\n")[1]
    member.kill()
    member.start()
    ctl("del", key)
    holder.expect("^Warning: the lock's key was deleted, so the command was stopped; .*--ttl.*--stop-when-lost=false")
    assert holder.wait() != 0


def kill_later(pid):
    resources.defer(lambda: has_exited(pid) or os.kill(pid, signal.SIGKILL))
    return pid


@pytest.mark.parametrize("flags", [[], ["--cron"]])
def test_background_children_outlive_a_command_that_exits(client, ctl, flags):
    holder = with_errors(*bound(ctl, "left", 600, "sleep 600 & echo started $!", flags=flags))
    child = kill_later(int(started(holder)[0]))
    assert holder.wait() == 0
    assert support.thread_states(child) <= {"R", "S", "D"} and not has_exited(child)
    assert all(kv.key.endswith(b".cron") for kv in client.range("left/", prefix=True).kvs)


def test_orphans_and_other_groups_are_stopped_but_no_daemon_or_sidecar(ctl):
    """Each process reports itself once it is in its group or session."""
    report = "sh -c 'echo %s $$; exec sleep 600'"
    script = "(%s &); timeout 600 %s & setsid %s & setsid -f %s; echo command $$; wait" % tuple(
        report % name for name in ("orphan", "group", "session", "daemon"))
    holder = with_errors("sh", "-c", report % "sidecar" + ' & exec "$@"', "sh", *bound(ctl, "tree", 600, script))
    wait_until("all have started", lambda: holder.read().count("\n") == 6)
    pids = {name: kill_later(int(pid)) for name, pid in map(str.split, holder.text.splitlines())}
    holder.signal(signal.SIGTERM)
    assert holder.wait() != 0
    assert {name for name, pid in pids.items() if not has_exited(pid)} == {"daemon", "sidecar"}


@pytest.mark.parametrize("flags", [[], ["--cron"], ["--stop-when-lost=false"]])
def test_a_loss_just_before_the_command_exits_is_an_error(ctl, flags):
    done = ctl.run("lock", "--ttl=600", *flags, "late", "--", "sh", "-c", '"$@" del $ETCD_LOCK_KEY', "sh", *ctl.command)
    assert done.returncode != 0 and "the lock's key was deleted" in done.stderr


def test_command_is_killed_with_its_watchdog(ctl):
    holder = with_errors(*bound(ctl, "guard", 600, "sleep 600 & echo started $$ $! $PPID; wait"))
    command, child, watchdog = map(int, started(holder))
    os.kill(watchdog, signal.SIGKILL)
    assert holder.wait() == 1 and "lock-guard was killed" in holder.text
    assert has_exited(command) and has_exited(child)


def test_without_proc_a_command_runs_only_if_it_need_not_be_stopped(ctl):
    unshare = ["unshare", "--map-root-user", "--pid", "--fork"]
    if subprocess.run([*unshare, "true"], check=False).returncode != 0:
        support.missing("cannot create a PID namespace")
    for flags, expected in (([], (128, "")), (["--stop-when-lost=false"], (0, "ran\n"))):
        done = subprocess.run([*unshare, *bound(ctl, "blind", 600, "echo ran", flags=flags)], capture_output=True,
                              text=True, check=False)
        assert (done.returncode, done.stdout) == expected


def test_the_default_ttl_is_30_seconds(ctl):
    script = '"$@" lease timetolive ${ETCD_LOCK_KEY##*/}'
    assert "TTL(30s)" in ctl("lock", "default", "--", "sh", "-c", script, "sh", *ctl.command)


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
    kill_later(int(started(holder)[0]))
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


@pytest.mark.parametrize("code, expected", [(0, 1), (3, 3)])
def test_a_command_may_outlive_its_lease_while_quoralctl_stays_idle(client, ctl, directory, code, expected):
    gate = os.path.join(directory, "gate")
    os.mkfifo(gate)
    script = "echo started $ETCD_LOCK_KEY; cat %s; sleep 3; echo finished; exit %d" % (gate, code)
    for ttl_s in TTLS_S:
        holder = with_errors(*bound(ctl, "lost", ttl_s, script, flags=["--stop-when-lost=false"]))
        words = started(holder)
        if words:
            break
    ctl.run("lease", "revoke", words[0].rpartition("/")[2])
    assert not client.call("Lease/LeaseLeases", rpc.LeaseLeasesRequest()).leases
    with open(gate, "wb"):
        pass
    _, status, usage = os.wait4(holder.process.pid, 0)
    holder.process.returncode = os.waitstatus_to_exitcode(status)
    assert holder.process.returncode == expected
    assert "finished\n" in holder.read() and "Error: the lock was lost while the command was running" in holder.text
    assert usage.ru_utime + usage.ru_stime < 0.3  # CPU time: a busy loop would use up to two seconds


@pytest.mark.hunt
def test_an_outage_after_the_command_has_exited_is_no_loss(member, ctl):
    """The last check of the key outlasts the lease."""
    holder = with_errors(*bound(ctl, "late", 15, "kill -STOP %d" % member.process.pid, flags=["--command-timeout=17s"]))
    holder.process.wait(2 * support.PATIENCE_S)
    assert "was lost" not in holder.read()
