"""Overload and distance alone make no member count as behind unless it lags, and make no leader blame its disk."""

import collections
import os
import time

import pytest

from harness import resources, support
from harness.delayed_network import DelayedNetwork
from partial import faults
from partial.clients import attempts
from partial.members import BEHIND

LONG_S = 5  # longer than a sick member takes to turn requests away
TXN_PUTS = 128


def run_all(client, operations, in_flight):
    """Returns how many operations succeeded."""
    pending, errors = collections.deque(), []
    for operation in operations:
        pending.append(client.begin(operation))
        if len(pending) == in_flight:
            errors.append(pending.popleft().exception())
    errors += [future.exception() for future in pending]
    # With default timeouts, a leader that gets no CPU time for a second is replaced, which fails the pending writes.
    assert None in errors and all(error is None or error.code.name == "UNAVAILABLE" for error in errors), errors
    return errors.count(None)


class Overload:
    """A cluster with every kind of client on its last member."""

    def __init__(self, clients, quoral):
        self.clients, self.members, self.operations = clients, clients.members, quoral.operations
        self.last = self.members.start().wait_ready().all[-1]
        self.requests = clients.add_requests(endpoints=self.members.all)
        clients.add_libraries(self.last)
        clients.wait_until_current(self.last)
        self.registrations = self.members.registrations(self.last)
        self.client = quoral.Client(credentials=self.members.credentials, timeout=support.PATIENCE_S, heartbeat=10)
        resources.defer(self.client.close)

    def transaction(self, number, value):
        return self.operations.txn([], [self.operations.put("/bulk/%d/%d" % (number, i), value)
                                        for i in range(TXN_PUTS)])

    def write_for(self, seconds, value_bytes, in_flight):
        """Writes as fast as the cluster allows, but no more than 200 MB."""
        end, operation = time.monotonic() + seconds, self.transaction(0, os.urandom(value_bytes))
        count = 200_000_000 // (TXN_PUTS * (value_bytes + 50))
        run_all(self.client, (operation for _ in range(count) if time.monotonic() < end), in_flight)

    def check(self, slow_members=0):
        self.clients.wait_until_current(self.last)
        behind = [entries for member in self.members.all if (entries := member.log_entries(BEHIND))]
        assert len(behind) <= slow_members
        for member in self.members.all:
            assert not member.log_entries("stepped down: the disk")
        assert behind or not any(attempts(put).refused for put in self.requests.records("put"))
        assert self.members.registrations(self.last) == self.registrations


@pytest.mark.hunt
@pytest.mark.parametrize("value_bytes, in_flight", [(10, 500), (8000, 30)])
def test_a_burst(new_clients, quoral, value_bytes, in_flight):
    overload = Overload(new_clients(), quoral)
    overload.write_for(2 * LONG_S, value_bytes, in_flight)
    overload.check()


@pytest.mark.hunt
def test_a_large_delete(new_clients, quoral):
    overload = Overload(new_clients(), quoral)
    written = run_all(overload.client, (overload.transaction(number, "") for number in range(4000)), 16)
    assert written * TXN_PUTS >= 500_000
    began = time.monotonic()
    overload.members.insist(overload.last, "del", "--prefix", "/bulk/", "--command-timeout=60s")
    support.count("deleting half a million keys took %.1f s" % (time.monotonic() - began))
    # The scheduler can make one member take twice as long as the majority, and that member really is behind.
    overload.check(slow_members=1)


@pytest.mark.hunt
def test_a_distant_replica(new_clients, quoral):
    if not os.path.exists("/dev/net/tun"):
        pytest.skip("/dev/net/tun is missing")
    clients = new_clients()
    replica = clients.members.add("--replica")
    network = DelayedNetwork([member.node for member in clients.members.all])
    resources.defer(network.close)
    overload = Overload(clients, quoral)
    network.configure(0, far={replica.host: 400})
    time.sleep(3 * LONG_S)  # the clients keep writing, so the replica always lacks some entries
    overload.check()


@pytest.mark.parametrize("size", [pytest.param(1, marks=pytest.mark.hunt), 3])
def test_a_disk_that_stalls_all_members(new_clients, quoral, size):
    clients = new_clients(size)
    faults.shared_disk(clients.members)
    overload = Overload(clients, quoral)
    with faults.frozen(overload.last.disk):
        time.sleep(LONG_S)
    overload.check()


@pytest.mark.hunt
@pytest.mark.parametrize("size", [1, 3])
def test_equally_slow_disks(new_clients, quoral, build, size):
    clients = new_clients(size)
    switch = clients.members.directory / "slow"
    for member in clients.members.all:
        member.wrapper = ["env", "LD_PRELOAD=" + build.test_program("libslow_sync.so"), "SLOW_SYNC_FILE=%s" % switch]
    overload = Overload(clients, quoral)
    switch.touch()
    overload.write_for(2 * LONG_S, 100, 16)
    overload.check()
