"""What `quoralctl service` reports about a service that cannot take work."""

import json
import os
import re
import subprocess

import pytest

from harness.client import Ctl
from harness.support import wait_until
from services.world import World
from web.gateway import grant, post, put, to64


@pytest.fixture
def world(build, new_cluster):
    return World(build, new_cluster("--native-progress-interval=100ms", zeromq=True, size=1))


def test_list_warns_or_fails_without_a_ready_instance(world):
    def listed(*flags):
        done = world.ctl.run("service", "list", "web", *flags)
        return done.returncode, done.stderr

    assert listed() == (0, "Warning: service web has no instances\n")
    for fields, expected in (
            ('"state":"Draining"', (1, "Error: service web has no ready instance\n")),
            ('"weight":0', (1, "Error: service web has no ready instance with a weight above 0\n")),
            ('"state":"up"', (1, 'Warning: skipping the instance "/services/web/a": state must be ready, unready or '
                                 "draining\nError: service web has no instances\n")),
            ('"failing":true', (1, "Error: service web has only failing workers to send requests to\n")),
            ('"weight":"3","state":"Ready"', (0, ""))):
        world.put("/services/web/a", '{"address":"x",%s}' % fields)
        assert listed("--check") == expected
    world.put("/services/web/0", '{"address":"y","failing":true}')
    assert listed("--check") == (0, "")
    world.put("/services/web/a", '{"address":"x","weight":0}')
    assert listed("--check")[0] == 1 and listed() == (0, "")
    assert world.ctl.run("service", "list", "--check").returncode == 128


def test_watch_reports_a_skipped_instance_once(world):
    watch = world.service("watch", "web")
    for name in "abc":
        world.put("/services/web/a", "{}")
        world.put("/services/web/" + name, "{}")
        assert watch.expect(r'skipping the instance "/services/web/(.)": address.*')[1] == name


def on_terminal(*command: str) -> str:
    """Returns the output of a command that prints less than a terminal buffers."""
    reader, writer = os.openpty()
    with open(reader, "rb", buffering=0) as screen:
        with open(writer, "wb", buffering=0) as terminal:
            subprocess.run(command, stdout=terminal, stderr=terminal, check=True)
            terminal.write(b"\0")
            text = b""
            while not text.endswith(b"\0"):
                text += screen.read(4096)
    return text[:-1].decode().replace("\r\n", "\n")


def test_health_shows_failing_and_open_workers_and_shared_addresses(world):
    world.members.members[0].wait_for_log("feature level has risen")
    world.put("/services/api/a1", '{"address":"x"}')
    world.put("/services/mail/m1", '{"address":"x","open":true}')
    world.put("/services/mail/m2", '{"address":"x"}')
    world.put("/services/web/w1", '{"address":"x","failing":true}')
    done = world.ctl.run("service", "list", "--health")
    assert [re.split("  +", line) for line in re.sub(r" \w+ ago", "", done.stdout).splitlines()] == [
        ["NAME", "HEALTH", "READY", "OTHER INSTANCES", "LAST CHANGE"],
        ["web", "degraded", "1/1", "-", "w1 registered"],
        ["api", "healthy", "1/1", "-", "a1 registered"],
        ["mail", "healthy", "2/2", "-", "m2 registered"]]
    assert re.findall("^Warning: (.*)\nHint: ", done.stderr, re.M) == [
        "service web: failing: w1", "service mail: shared address: m1 and 1 more", "service mail: open: m1"]
    assert done.returncode == 0
    assert world.ctl("service", "list", "web") == "w1 x ready weight=1 failing=true\n"
    assert json.loads(world.ctl("service", "list", "web", "-w", "json"))[0]["failing"] is True


def test_people_see_health_and_lost_services_and_scripts_see_names(world):
    member = world.members.members[0]
    assert world.ctl("service", "list", "--health") == on_terminal(*world.ctl.command, "service", "list") == ""
    member.wait_for_log("feature level has risen")
    world.put("/services/api/a1", '{"address":"x"}')
    world.put("/services/mail/m1", '{"address":"x"}')
    world.put("/services/mail/m2", '{"address":"y","state":"unready"}')
    lost = world.service("register", "--name=web", "--instance=w1", "--addr=x", "--ttl=2")
    lost.expect("^w1 registered$")
    lost.process.kill()
    wait_until("its key has expired", lambda: not world.keys("/services/web/"))
    wait_until("the member has noticed", lambda: "expired" in world.ctl("service", "list", "--health"))

    for table in world.ctl("service", "list", "--health"), on_terminal(*world.ctl.command, "service", "list"):
        assert re.sub(r" \w+ ago", " ago", table) == (
            "NAME  HEALTH    READY  OTHER INSTANCES  LAST CHANGE\n"
            "web   down      0/0    1 expired        w1 expired ago\n"
            "mail  degraded  1/2    1 unready        m2 registered ago\n"
            "api   healthy   1/1    -                a1 registered ago\n")
    rows = json.loads(world.ctl("service", "list", "--health", "-w", "json"))
    assert [(row["name"], row["health"]) for row in rows] == [("web", "down"), ("mail", "degraded"), ("api", "healthy")]

    assert world.ctl("service", "list") == "api\nmail\n"
    assert on_terminal(*world.ctl.command, "service", "list", "--health=false") == "api\nmail\n"
    assert on_terminal(*world.ctl.command, "service", "list", "-w", "json") == '["api","mail"]\n'
    only_zeromq = world.build.ctl, "service", "list", "--native-endpoints=" + world.members.native
    assert on_terminal(*only_zeromq) == "api\nmail\n"
    assert "needs --endpoints" in subprocess.run([*only_zeromq, "--health"], capture_output=True, text=True,
                                                 check=False).stderr
    assert world.ctl.run("service", "list", "web", "--health").returncode == 128


def test_health_is_read_in_pages_and_with_a_password(build, new_member):
    member = new_member("--bcrypt-cost=4")
    lease = grant(member, 600)
    for batch in range(10):
        post(member, "kv/txn", {"success": [
            {"request_put": {"key": to64("/services/s%d-%d/w" % (batch, i)), "value": to64('{"address":"x"}'),
                             "lease": lease}} for i in range(110)]})
    put(member, "/services/typo/\x1b", "{}")
    ctl = Ctl(build.ctl, member)
    for words in "user add root:secret", "user grant-role root root", "auth enable":
        ctl(*words.split())
    assert "user name is empty" in ctl.run("service", "list", "--health").stderr
    done = ctl.run("service", "list", "--health", "--user=root:secret")
    assert done.returncode == 0 and done.stdout.count(" healthy ") == 1100
    assert done.stderr.startswith("Warning: skipping the instance ") and "\x1b" not in done.stderr + done.stdout
