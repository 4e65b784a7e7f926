"""While a majority can work, one sick member, link or name stops no client.

A fault lasts until the expected state is reached. tests/bench/bench_sick_member.py measures how long that takes.
"""

import functools
import re
import time

import pytest

from harness import support
from partial import faults
from partial.clients import Subscriber, released_libraries
from partial.members import BEHIND, CAUGHT_UP

PUTS_IN_A_ROW = 30  # clientv3 sends a third of them to the victim
SILENT_INTERVALS = 3

wait_until = functools.partial(support.wait_until, interval=0.2)


class Scene:
    """A cluster whose clients start on the victim."""

    def __init__(self, clients, role, environment):
        self.clients, self.members, self.environment = clients, clients.members, environment
        self.victim = self.members.start().wait_ready().in_role(role)
        self.healthy = self.members.others(self.victim)[0]
        self.requests = clients.add_requests()
        self.streams = clients.add_streams(self.victim)
        self.libraries = clients.add_libraries(self.victim, **environment)
        clients.add(Subscriber(self.members, self.members.all, "/app/"))
        self.quiet = {each: Subscriber(self.members, [each], "/quiet/") for each in (self.victim, self.healthy)}
        clients.wait_until_current(self.healthy)
        progress_arrives(self)
        self.registrations = self.members.registrations(self.healthy)
        assert len(self.registrations) == 3


# ---- expectations ----

def all_clients_work(scene):
    scene.clients.wait_until_current(scene.healthy)


def libraries_work(scene):
    """Unless it is configured to send pings, clientv3 does not notice that a stream's member has lost power."""
    scene.clients.wait_until_current(scene.healthy, exempt=[scene.streams])


def new_clients_work(scene):
    scene.clients.add_libraries(scene.healthy, **scene.environment)
    all_clients_work(scene)


def no_clientv3_put_fails(scene):
    since = time.monotonic()

    def has_streak():
        """A put that hangs is recorded late, so only those count that began before the timeout of 5 s."""
        puts = sorted(scene.requests.records("put", since))
        settled = [put for put in puts if put.began < puts[-1].began - 5.5][-PUTS_IN_A_ROW:]
        return sum(put.revision > 0 for put in settled) == PUTS_IN_A_ROW

    wait_until("%d clientv3 puts succeed in a row" % PUTS_IN_A_ROW, has_streak)


def progress_arrives(scene):
    since = time.monotonic()
    wait_until("the victim sends progress", lambda: scene.quiet[scene.victim].records("progress", since))


def progress_stops(scene):
    def is_silent():
        last = scene.quiet[scene.victim].records("progress")[-1].ended
        return len(scene.quiet[scene.healthy].records("progress", last)) > SILENT_INTERVALS

    wait_until("only the healthy member sends progress", is_silent)


def victim_reports_that_it_is_behind(scene):
    victim = scene.victim
    assert victim.wait_for_log(BEHIND)["reason"]
    wait_until("the victim's gauge is set", victim.is_behind)
    wait_until("/readyz has the reason", lambda: (page := victim.page("/readyz"))[0] == 503 and "behind" in page[1])

    for member, causes in ((victim, "is behind"), (scene.healthy, "is behind|cannot be reached")):
        def names_victim():
            text = scene.members.ctl(member, "endpoint", "overview").stdout
            print(text)
            return re.search("^%s: it (%s)" % (victim.label, causes), text, re.M) and "quorum" not in text

        wait_until("the overview of %s names the victim and the cause" % member.label, names_victim, interval=1)


def victim_stays_ready(scene):
    wait_until("the victim is ready", scene.victim.is_ready)
    assert scene.victim.page("/livez")[0] == 200
    scene.members.insist(scene.victim, "put", "key", "value")


def no_leader_steps_down_for_its_disk(scene):
    assert not [entry for member in scene.members.all for entry in member.log_entries("stepped down: the disk")]


def expire_unrenewed_lease(scene):
    """Returns the workers that have lost their registration by the time that a lease without renewals has expired."""
    wait_until("a lease without renewals expires",
               lambda: scene.members.insist(scene.healthy, "lease", "timetolive", scene.unrenewed)["ttl"] < 0)
    return set(dict(scene.registrations.items() - scene.members.registrations(scene.healthy).items()))


def all_workers_stay(scene):
    assert not expire_unrenewed_lease(scene)


def library_workers_stay(scene):
    assert expire_unrenewed_lease(scene) <= {scene.streams.name}


# ---- the table ----

SICK = [victim_reports_that_it_is_behind, all_clients_work, no_clientv3_put_fails, progress_stops, all_workers_stay]
UNAFFECTED = [all_clients_work, all_workers_stay, victim_stays_ready, progress_arrives]
BOTH = ["leader", "follower"]
TABLE = {
    "hung_disk": (faults.HUNG_DISK, BOTH, SICK),
    "hung_store": (faults.HUNG_STORE, BOTH, SICK),
    "full_disk": (faults.FULL_DISK, BOTH, SICK),
    "cannot_dial": (faults.CANNOT_DIAL, BOTH, SICK),
    "slow_link": (faults.SLOW_LINK, ["follower"], SICK),  # a leader's slow link slows all members equally
    "partition": (faults.PARTITION, BOTH,
                  [all_clients_work, no_clientv3_put_fails, progress_stops, library_workers_stay]),
    "power_loss": (faults.POWER_LOSS, BOTH, [libraries_work, library_workers_stay]),
    "flapping_last_link": (faults.FLAPPING_LAST_LINK, BOTH, [all_clients_work]),
    "pausing_shared_disk": (faults.PAUSING_SHARED_DISK, ["leader"], [*UNAFFECTED, no_leader_steps_down_for_its_disk]),
    "unread_log": (faults.UNREAD_LOG, BOTH, [no_clientv3_put_fails, *UNAFFECTED]),
    "slow_dns": (faults.SLOW_DNS, ["leader"], [new_clients_work, *UNAFFECTED]),
    "hanging_name": (faults.HANGING_NAME, BOTH, [new_clients_work, library_workers_stay]),
}
IN_CI = [("hung_disk", "follower", "current"), ("hung_disk", "leader", "current"),
         ("cannot_dial", "follower", "current")]
ROWS = [(name, role, libraries) for name, (_, roles, expectations) in TABLE.items() for role in roles
        for libraries in (["current", "released"] if expectations is SICK else ["current"])]


@pytest.fixture
def environment(libraries):
    return released_libraries() if libraries == "released" else {}


@pytest.mark.parametrize("name, role, libraries",
                         [pytest.param(*row, marks=[] if row in IN_CI else [pytest.mark.hunt]) for row in ROWS])
def test_clients_survive(environment, new_clients, name, role):
    fault, _, expectations = TABLE[name]
    clients = new_clients()
    fault.prepare(clients.members)
    scene = Scene(clients, role, environment)
    with fault.inject(clients, scene.victim):
        scene.unrenewed = "%x" % scene.members.insist(scene.healthy, "lease", "grant", str(clients.ttl_s))["ID"]
        for expectation in expectations:
            expectation(scene)
    scene.members.wait_ready()
    clients.wait_until_current(scene.victim)
    if expectations is SICK:
        scene.victim.wait_for_log(CAUGHT_UP)
        wait_until("the victim's gauge is cleared", lambda: not scene.victim.is_behind())
        progress_arrives(scene)
