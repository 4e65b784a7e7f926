"""Which starts lock --cron skips, by what an earlier run has stored. test_cron_rule.c covers the clock minute."""

import datetime
import signal

import pytest

from cli.processes import with_errors

JOB = ("lock", "--cron", "--cron-window=1h", "--ttl=600", "job", "--", "echo", "ran")


def started(minutes_ago):
    start = datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(minutes=minutes_ago)
    return start.strftime("cron-start=%Y-%m-%dT%H:%M:%S.000Z")


@pytest.mark.parametrize("key, value, code, output", [
    ("job/a.cron", 61, 0, "ran\n"), ("job/a.cron", 30, 0, ""), ("job/a", 30, 0, ""), ("job/a", 61, 75, ""),
    # What 0.24.0 stores, which is only its --value.
    ("job/a.cron", "", 0, ""), ("job/a.cron", "1000", 0, ""), ("job/a", "host", 0, "")])
def test_only_a_recent_start_is_a_reason_to_skip(client, ctl, key, value, code, output):
    """The key's lease outlasts the window, as after a restart."""
    client.grant(9000, ID=0xa)
    client.put(key, value if isinstance(value, str) else "host " + started(value), lease=0xa)
    done = ctl.run(*JOB)
    assert (done.returncode, done.stdout) == (code, output)
    assert ("an earlier run still holds the lock" in done.stderr) if code else not done.stderr
    assert bool(client.range(key).kvs) != bool(output)


def test_one_of_several_hosts_replaces_an_old_marker(client, ctl):
    client.grant(9000, ID=0xa)
    client.put("job/a.cron", started(61), lease=0xa)
    hosts = [with_errors(*ctl.command, *JOB) for _ in range(4)]
    assert sorted((host.wait(), host.text) for host in hosts) == [(0, "")] * 3 + [(0, "ran\n")]


def test_a_run_stores_its_start_after_the_value(client, ctl):
    before = started(0)
    job = with_errors(*ctl.command, *JOB[:4], "--value=me", "job", "--", "sh", "-c", "echo started; exec cat")
    job.expect("^started$")
    (value,) = {kv.value.decode() for kv in client.range("job/", prefix=True).kvs}
    assert value.startswith("me ") and before[:-5] <= value[3:-5] <= started(0)[:-5]
    job.signal(signal.SIGTERM)
    assert job.wait() == 128 + signal.SIGTERM
