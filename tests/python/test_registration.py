"""Tests how an instance that follows keys becomes ready, drains and reports its revision.

The last part of tests/unit/client/native/services/test_client_registration.c does the same for libquoral.
"""

import unittest

from quoral import _wire
from quoral._registration import Registration, ServiceState
from quoral._stall import Stalls
from quoral.errors import Code, Error

TTL, KEY = 10, b"/services/s/a"
BEGINNING, VALUE = b'{"address":"a","state":"unready"}', b'{"address":"a","state":"ready"}'
DRAINING = b'{"address":"a","state":"draining"}'


class Store:
    """A session whose calls are answered at once by a store with one lease and one key."""

    def __init__(self):
        self.revision, self.lease, self.leases = 1, 0, 0
        self.value, self.key_lease, self.key_revision = b"", 0, 0
        self.calls, self.reports, self.revoked = [], [], []
        self.is_write_only = False
        self.history_changes, self.is_history_untried, self.stalls = 0, False, Stalls()

    def call(self, call, now):
        self.calls.append(call)

    def cancel(self, call, now):
        self.calls.remove(call)

    def end_lease(self):
        self.lease, self.value = 0, b""

    def write(self, value, lease):
        self.revision += 1
        self.value, self.key_lease, self.key_revision = value, lease, self.revision

    def _put(self, put):
        lease = put.number(3)
        if lease != self.lease:
            raise Error(Code.NOT_FOUND, "no lease")
        self.write(put.delimited(2), lease)

    def _answer(self, method, body):
        read = _wire.Message(body)
        if self.is_write_only and method in ("Range", "Txn"):
            raise Error(Code.PERMISSION_DENIED, "etcdserver: permission denied")
        if method == "LeaseGrant":
            self.leases += 1
            self.lease = self.leases
            return _wire.number(2, self.lease) + _wire.number(3, TTL)
        if method == "LeaseKeepAlive":
            return _wire.number(2, read.number(1)) + _wire.number(3, TTL if read.number(1) == self.lease else 0)
        if method == "LeaseRevoke":
            self.revoked.append(read.number(1))
            self.lease = 0 if read.number(1) == self.lease else self.lease
            self.value = b"" if read.number(1) == self.key_lease else self.value
        if method == "Report":
            self.reports.append(read.number(2))
        if method == "Put":
            self._put(read)
        succeeded = False
        if method == "Txn":
            compare = _wire.Message(read.delimited(1))
            if compare.number(2) == 4:  # of the lease, for equality or inequality
                succeeded = (compare.number(8) == (self.key_lease if self.value else 0)) != bool(compare.number(1))
            else:
                succeeded = compare.number(6) == self.key_revision and bool(self.value)
            if succeeded:
                self._put(_wire.Message(_wire.Message(read.delimited(2)).delimited(2)))
        kv = (_wire.delimited(1, KEY) + _wire.number(3, self.key_revision) + _wire.delimited(5, self.value)
              + _wire.number(6, self.key_lease))
        return (_wire.delimited(1, _wire.number(3, self.revision)) + _wire.number(2, succeeded)
                + (_wire.delimited(2, kv) if method == "Range" and read.delimited(1) == KEY and self.value else b""))

    def answer(self, now):
        calls, self.calls = self.calls, []
        for call in calls:
            try:
                call.answer = self._answer(call.method.rpartition("/")[2], call.body)
            except Error as error:
                call.error = error
            call.on_done(call, now)


class AmendingTest(unittest.TestCase):
    def setUp(self):
        self.store, self.registration = Store(), Registration(KEY, TTL, drain=10)
        self.registration.set(VALUE)
        self.states()

    def states(self):
        """Answers all requests, and returns the states that the registration has had meanwhile."""
        states = set()
        for _ in range(5):
            states.add(self.registration.state)
            self.registration.step(self.store, 1.0)
            self.store.answer(1.0)
        return states

    def test_the_instance_stays_registered(self):
        self.registration.amend(b"first")
        self.registration.amend(b"second")
        self.assertEqual((self.states(), self.store.value), ({ServiceState.REGISTERED}, b"second"))

    def test_a_request_to_drain_is_not_erased(self):
        self.store.write(DRAINING, self.store.lease)
        self.registration.amend(b"amended")
        self.assertEqual((max(self.states()), self.store.value), (ServiceState.DRAINING, DRAINING))

    def test_a_lost_key_is_restored(self):
        self.store.value = b""
        self.registration.amend(b"amended")
        self.assertEqual((min(self.states()), self.store.value), (ServiceState.PENDING, b"amended"))


class PausingTest(unittest.TestCase):
    states = AmendingTest.states

    def setUp(self):
        self.begin()
        self.states()

    def test_a_change_of_health_does_not_erase_the_request(self):
        self.store.write(b'{"address":"a","set_paused":true}', self.store.lease)
        self.registration.set(BEGINNING)
        self.states()
        self.assertEqual((self.registration.is_paused, self.registration.entry.again), (True, 0))

    def test_a_weight_and_a_pause_are_confirmed_independently(self):
        for request, expected in [(b'"set_weight":"3","set_paused":true', (3, True)), (b'"set_weight":0', (0, True)),
                                  (b'"set_weight":-1,"set_paused":false', (0, False))]:
            self.store.write(b'{"address":"a",%s}' % request, self.store.lease)
            self.registration.set(BEGINNING if self.registration.entry.value == VALUE else VALUE)
            self.states()
            self.assertEqual((self.registration.weight, self.registration.is_paused), expected)
            self.assertNotIn(b"set_", self.store.value)

    def begin(self):
        self.store, self.registration = Store(), Registration(KEY, TTL, b"/subscribers/s/", 10)
        self.registration.set(VALUE)

    def lose_first_put(self):
        """Starts over, and returns the first put, whose connection has broken."""
        self.begin()
        self.registration.step(self.store, 0.0)
        self.store.answer(0.0)
        self.registration.step(self.store, 0.0)
        put = self.store.calls.pop()
        put.error = Error(Code.UNAVAILABLE, "connection lost")
        put.on_done(put, 0.0)
        return put

    def test_a_first_put_that_arrives_late_does_not_erase_the_request(self):
        put = self.lose_first_put()
        self.assertEqual(max(self.states()), ServiceState.REGISTERED)
        self.store.write(DRAINING, self.store.lease)
        self.store._answer(put.method.rpartition("/")[2], put.body)
        self.assertEqual(self.store.value, DRAINING)

    def test_a_new_instance_takes_over_the_key_with_one_write_once_it_may_read(self):
        self.begin()
        self.store.is_write_only = True
        self.store.write(b"another's", 4711)
        revision = self.store.revision
        for now in range(10):
            self.registration.step(self.store, now / 10)
            self.store.answer(now / 10)
        self.assertEqual((self.registration.state, self.store.revision), (ServiceState.PENDING, revision))
        self.assertIn("needs permission to both read and write", self.registration.refusal)
        self.store.is_write_only = False
        for now in (2.0, 3.0):
            self.registration.step(self.store, now)
            self.store.answer(now)
        self.assertEqual((self.registration.state, self.registration.refusal), (ServiceState.REGISTERED, ""))
        self.assertEqual((self.store.value, self.store.revision), (VALUE, revision + 1))

    def test_a_refused_instance_does_not_appear_by_draining(self):
        self.begin()
        self.store.is_write_only = True
        self.states()
        self.registration.drain(DRAINING, 10, 1.0)
        self.assertEqual((max(self.states()), self.store.revision), (ServiceState.GONE, 1))

    def test_a_repeated_put_does_not_erase_the_request(self):
        self.lose_first_put()
        self.store.write(DRAINING, self.store.lease)  # the put was applied, and an operator has seen it
        self.assertEqual((max(self.states()), self.store.value), (ServiceState.DRAINING, DRAINING))

    def test_a_drain_replaces_a_first_put_with_an_unknown_outcome(self):
        self.lose_first_put()
        self.store.write(VALUE, self.store.lease)
        self.registration.drain(DRAINING, 10, 1.0)
        self.states()
        self.assertEqual(self.store.value, DRAINING)

    def test_subscribers_are_not_polled_before_the_drain_is_written(self):
        self.store.write(VALUE, 0)
        self.registration.drain(DRAINING, 10, 1.0)
        for _ in range(3):  # a refused put, a read, and another put
            self.registration.step(self.store, 1.0)
            self.assertIsNone(self.registration.subscribers_call)
            self.store.answer(1.0)
        self.assertEqual(self.store.value, DRAINING)

    def test_restoring_the_value_does_not_erase_the_request(self):
        self.store.write(BEGINNING, self.store.lease)
        self.registration.set(VALUE)
        while not self.registration.entry.again:
            self.registration.step(self.store, 1.0)
            self.store.answer(1.0)
        self.store.write(DRAINING, self.store.lease)
        self.assertEqual((max(self.states()), self.store.value), (ServiceState.DRAINING, DRAINING))

    def test_a_request_without_the_lease_is_ignored(self):
        self.store.write(b'{"address":"a","set_paused":true}', 0)
        self.registration.set(BEGINNING)
        self.states()
        self.assertEqual((self.registration.is_paused, self.store.value), (False, BEGINNING))


class FollowingTest(unittest.TestCase):
    def setUp(self):
        self.now, self.store = 1.0, Store()
        self.registration = Registration(KEY, TTL)
        self.registration.follow.initial_value = BEGINNING
        self.registration.set(VALUE)
        self.run_for(0)
        self.assertEqual(self.store.value, BEGINNING)

    def run_for(self, seconds):
        """Advances virtual time, and checks that the registration's deadlines would not make the thread spin."""
        end, turns = self.now + seconds, 0
        while True:
            self.registration.step(self.store, self.now)
            turns += 1
            if self.store.calls:
                self.store.answer(self.now)
                continue
            self.assertLess(turns, 100 + 20 * seconds)
            at = max(self.now, self.registration.deadline(self.now))
            if at > end:
                break
            self.now = at
        self.now = end

    def apply(self, applied, changed):
        self.registration.follow.applied, self.registration.follow.changed = applied, changed
        self.run_for(0)

    def test_it_is_ready_when_it_has_caught_up(self):
        self.apply(1, 1)
        self.assertEqual((self.store.value, self.registration.state), (BEGINNING, ServiceState.PENDING))
        self.apply(self.store.revision, 1)
        self.assertEqual((self.store.value, self.registration.state), (VALUE, ServiceState.REGISTERED))

    def test_it_registers_again_with_a_new_lease_when_the_history_changes(self):
        self.apply(self.store.revision, 1)
        old = self.store.lease
        self.store.history_changes += 1
        self.registration.step(self.store, self.now)
        self.store.answer(self.now)
        self.assertEqual((self.store.value, self.store.revoked), (VALUE, []))
        self.run_for(0)
        self.assertEqual((self.store.value, self.store.key_lease, self.store.revoked), (BEGINNING, old + 1, [old]))

    def test_leaving_revokes_the_old_lease_even_if_the_key_was_not_moved(self):
        self.store.history_changes += 1
        self.registration.step(self.store, self.now)
        self.registration.leave(self.now)
        self.run_for(0)
        self.assertEqual((self.store.value, self.registration.state), (b"", ServiceState.GONE))

    def test_a_drain_does_not_replace_a_successor(self):
        self.store.write(b"another's", 4711)
        self.registration.drain(DRAINING, 5, self.now)
        self.run_for(6)
        self.assertEqual((self.store.value, self.registration.state), (b"another's", ServiceState.GONE))

    def test_a_drain_that_begins_during_a_read_does_not_replace_a_successor(self):
        self.now += TTL / 2
        self.registration.step(self.store, self.now)
        self.test_a_drain_does_not_replace_a_successor()

    def test_becoming_ready_does_not_overwrite_a_drain_request(self):
        self.store.write(DRAINING, self.store.lease)
        self.registration.drain_window = 5
        self.apply(self.store.revision, 1)
        self.assertEqual((self.store.value, self.registration.state), (DRAINING, ServiceState.DRAINING))

    def test_a_drain_request_is_not_written_a_second_time(self):
        self.apply(self.store.revision, 1)
        self.store.write(DRAINING, self.store.lease)
        requested = self.store.revision
        self.registration.drain_window = 60
        self.run_for(TTL)
        self.assertEqual((self.store.revision, self.registration.state), (requested, ServiceState.DRAINING))
        self.assertEqual(self.registration.entry.put_revision, requested)  # what subscribers must have seen
        self.store.end_lease()
        self.run_for(TTL)
        self.assertEqual(self.store.value, DRAINING)

    def test_becoming_ready_does_not_evict_another_process(self):
        self.store.write(b"another's", 4711)
        self.apply(self.store.revision, 1)
        self.assertEqual((self.store.value, self.registration.state), (b"another's", ServiceState.TAKEN))

    def test_a_draining_instance_reports_until_it_has_left(self):
        self.apply(self.store.revision, 1)
        self.registration.drain(DRAINING, 60, self.now)
        self.run_for(0)
        self.store.end_lease()
        self.run_for(TTL)
        self.assertEqual(self.store.value, DRAINING)
        self.apply(30, 30)
        self.run_for(0.25)
        self.assertEqual(self.store.reports[-1], 30)
        self.run_for(60)
        self.assertEqual(self.registration.state, ServiceState.GONE)
        count = len(self.store.reports)
        self.run_for(50)
        self.assertEqual(len(self.store.reports), count)


if __name__ == "__main__":
    unittest.main()
