"""`--applied-by`: after it has succeeded, no instance works with an older value, and neither does one that returns."""

import json
import re
import signal
import subprocess

import pytest

from harness import support
from harness.support import wait_until
from services.world import LONG_TTL_S, NOT_APPLIED, POLL_S, World

SHORT_TTL_S = 4
PROCESSES, EACH = 3, 10
EVERYBODY = PROCESSES * EACH + 1
APPLIED_BY_ALL = r"revision \d+: applied by (\d+) of \1\n"
# An instance that only reads a key with quoralctl, and reports the revision that it has read.
SHELL = """
while :; do
    value=$("$CTL" get /config/value -w fields) || continue
    echo "$value" | sed -n 's/^"Revision" : //p' > "$QUORAL_APPLIED"
    echo "$value" | sed -n 's/^"Value" : "\\(.*\\)"/shell \\1/p'
    sleep 0.4
done
"""

both_clients = pytest.mark.parametrize("python", [False, True], ids=["c", "python"])


class Service:
    """A service whose instances work with the number in /config/value: a shell script, and one process per TTL."""

    def __init__(self, world, ttls):
        self.world = world
        self.number = 0
        world.put("/config/value", "0")
        self.followers = [world.run(world.test_program("service_follower"), world.members.native, "work", "f%d" % i,
                                    str(EACH), str(ttl)) for i, ttl in enumerate(ttls)]
        self.shell = world.service(
            "run", "--name=work", "--addr=s:1", "--instance=shell", "--ttl=%d" % max(ttls), "--follow=/config/", "--",
            "sh", "-c", SHELL, CTL=world.build.ctl, ETCDCTL_ENDPOINTS=",".join(m.url for m in world.members.members))
        for follower in self.followers:
            self.registrations(follower)
        wait_until("all instances are ready", lambda: self.ready() == EVERYBODY)

    @staticmethod
    def registrations(follower):
        """Waits until each of its instances has registered, and returns the numbers that they worked with then."""
        return [int(follower.expect(r"^registered \S+ (\d+)$")[1]) for _ in range(EACH)]

    def ready(self):
        return sum(json.loads(kv.value)["state"] == "ready" for kv in self.world.keys("/services/work/"))

    def change(self, code=0):
        """Writes the next number. If the change cannot be applied, the wait for it is cut short."""
        self.number += 1
        return ctl(self.world, code, "put", "/config/value", str(self.number), "--applied-by=work",
                   "--timeout=" + ("1s" if code else "%ds" % support.PATIENCE_S))

    def assert_current(self, followers=None):
        for follower in followers or self.followers:
            follower.say("\n")
            assert int(follower.expect(r"^works by (\d+)$")[1]) >= self.number


def ctl(world, code, *arguments, stdin=""):
    done = world.ctl.run(*arguments, stdin=stdin)
    assert done.returncode == code, done
    return done.stdout


@pytest.fixture
def new_service(build, cluster):
    return lambda python=False, ttls=(LONG_TTL_S,) * PROCESSES: Service(World(build, cluster, python), ttls)


@pytest.fixture
def world(build, new_cluster):
    return World(build, new_cluster(zeromq=True, size=1))


@pytest.mark.parametrize("python", [pytest.param(False, id="c", marks=pytest.mark.smoke),
                                    pytest.param(True, id="python")])
def test_writes_wait_for_every_instance(new_service, python):
    service = new_service(python)
    world = service.world
    for _ in range(3):
        assert re.fullmatch(r"revision \d+: applied by %d of %d\n" % (EVERYBODY, EVERYBODY), service.change())
        service.assert_current()
        service.shell.expect("^shell %d$" % service.number)

    service.number += 1
    printed = world.ctl("txn", "--applied-by=work", stdin="\nput /config/value %d\n\n\n" % service.number)
    assert re.fullmatch("SUCCESS\n\nOK\n" + APPLIED_BY_ALL, printed)
    service.assert_current()
    assert re.fullmatch("0\n" + APPLIED_BY_ALL, world.ctl("del", "--prefix", "/config/none", "--applied-by=work"))


@both_clients
def test_unrelated_key_is_not_applied_but_its_revision_is_reached(new_service, python):
    world = new_service(python).world
    printed = ctl(world, NOT_APPLIED, "put", "/other", "x", "--applied-by=work")
    found = re.fullmatch(r"revision (\d+): applied by 0 of %d; f0-0 does not follow the changed keys, .* and %d more\n"
                         % (EVERYBODY, EVERYBODY - 5), printed)
    assert found, printed
    report = world.service_json("applied", "work", "--rev=" + found[1])
    assert report["applied"] and min(one["revision"] for one in report["instances"]) >= int(found[1])


def test_report_without_a_line_break_is_rejected(world):
    """An unterminated report could be the beginning of a larger number."""
    runner = world.service("run", "--name=unfinished", "--addr=s:1", "--follow=/config/", "--",
                           "sh", "-c", 'printf 7 > "$QUORAL_APPLIED"; exec sleep 1000')
    runner.expect('wrote "7" to QUORAL_APPLIED without a newline')


def test_service_without_instances_has_applied_nothing(world):
    """The command must not succeed, because the service's name may be mistyped."""
    assert re.fullmatch(r"revision \d+: written, but service wrok has no instances\n",
                        ctl(world, NOT_APPLIED, "put", "/other", "x", "--applied-by=wrok"))
    assert ctl(world, NOT_APPLIED, "service", "applied", "wrok", "--rev=1") == (
        "revision 1: service wrok has no instances\n")
    world.ctl("put", "/other", "x", "--applied-by=wrok", "--allow-no-instances")


@both_clients
def test_wait_survives_the_loss_of_the_leader(new_service, cluster, python):
    # A paused instance keeps the command waiting. Lost reports are repeated three times per TTL.
    service = new_service(python, ttls=[10] * PROCESSES)
    leader = cluster.leader()
    service.followers[0].signal(signal.SIGSTOP)
    service.number += 1
    endpoints = ",".join(member.url for member in [leader, *cluster.members])
    waiting = support.spawn([service.world.build.ctl, "--endpoints=" + endpoints, "--command-timeout=60s", "put",
                             "/config/value", str(service.number), "--applied-by=work", "--timeout=60s"],
                            stdout=subprocess.PIPE, text=True)
    service.shell.expect("^shell 1$")
    leader.kill()
    cluster.leader()
    service.followers[0].signal(signal.SIGCONT)
    assert re.fullmatch(APPLIED_BY_ALL, waiting.communicate()[0])
    service.assert_current()
    leader.start()
    service.change()
    service.assert_current()


def test_paused_instance_is_named_when_the_wait_times_out(new_service):
    service = new_service()
    service.followers[0].signal(signal.SIGSTOP)
    assert re.fullmatch(r"revision \d+: applied by \d+ of %d; f0-0 is still at revision \d+, .*\n" % EVERYBODY,
                        service.change(NOT_APPLIED))


@both_clients
def test_paused_instance_is_waited_for_until_it_expires_and_returns_with_the_change(new_service, python):
    service = new_service(python, ttls=[SHORT_TTL_S, LONG_TTL_S, LONG_TTL_S])
    paused, *others = service.followers
    paused.signal(signal.SIGSTOP)
    paused.seen = len(paused.read())
    assert re.fullmatch(APPLIED_BY_ALL, service.change())
    assert not service.world.keys("/services/work/f0-")
    service.assert_current(others)
    paused.signal(signal.SIGCONT)
    assert min(service.registrations(paused)) >= service.number


@both_clients
def test_suspects_count_as_not_having_applied_a_change(new_service, python):
    """Clients can still send work to a suspect at any moment."""
    service = new_service(python, ttls=[LONG_TTL_S, SHORT_TTL_S, SHORT_TTL_S])
    paused = service.followers[1:]
    for follower in paused:
        follower.signal(signal.SIGSTOP)
    wait_until("their leases have expired", lambda: service.ready() == EACH + 1, interval=0.1)
    printed = service.change(NOT_APPLIED)
    found = re.fullmatch(r"revision (\d+): applied by \d+ of %d; .* and \d+ more\n" % EVERYBODY, printed)
    assert found, printed
    expected = "applied by %d of %d; f1-0 expired recently, " % (EACH + 1, EVERYBODY)
    wait_until("only the paused instances are missing", lambda: expected in ctl(
        service.world, NOT_APPLIED, "service", "applied", "work", "--rev=" + found[1], "--timeout=100ms"),
        interval=POLL_S)
    for follower in paused:
        follower.signal(signal.SIGCONT)
    assert re.fullmatch(r"revision \d+: applied by %d of %d\n" % (EVERYBODY, EVERYBODY), service.change())
    service.assert_current()


def test_recent_compaction_prevents_success(new_service):
    """An instance may have expired in the compacted revisions, and still be given work as a suspect."""
    service = new_service()
    revision = json.loads(service.world.ctl("put", "/other", "x", "-w=json"))["header"]["revision"]
    service.world.ctl("compaction", str(revision))
    assert re.fullmatch(r"revision \d+: applied by .*; recently expired instances are unknown, because revision %d "
                        r"has been compacted\n" % revision, service.change(NOT_APPLIED))
