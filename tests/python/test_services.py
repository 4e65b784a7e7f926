"""Tests which revision of its followed keys a service counts as applied, and which one a discovery announces.

tests/unit/client/native/api/test_service_follows.c does the former for libquoral.
"""

import math
import types
import unittest
from unittest import mock

from no_member import NoMemberTest
from quoral.services import Discovery, Service
from test_registration import Store


def delivered(revision, change, changes):
    return types.SimpleNamespace(_delivered_revision=revision, _changed_revision=change, _change_count=changes,
                                 _taken=lambda: math.inf, _cache=types.SimpleNamespace(needs_reset=False))


class Follows(unittest.TestCase):
    def setUp(self):
        self.service = Service.__new__(Service)  # without a client
        vars(self.service).update(_applies_itself=True, _declared_revision=0, _carried=[-1, -1],
                                  _follows=[delivered(30, 23, 2), delivered(30, 20, 1)])

    def check(self, revision):
        self.assertEqual(self.service._applied()[0], revision)

    def test_prefixes_are_restored_one_after_the_other(self):
        self.service._declared_revision = 23
        self.service._reset()
        self.check(30)
        self.service._follows[0] = delivered(5, 5, 3)
        self.check(0)
        self.service._declared_revision = 5
        self.check(5)
        self.service._reset()
        self.service._follows[1] = delivered(6, 6, 1)  # unchanged
        self.check(5)
        self.service._follows[1] = delivered(7, 7, 2)
        self.check(0)

    def test_nothing_is_applied_while_a_prefix_awaits_its_reset(self):
        self.service._declared_revision = 30
        self.service._follows[1]._cache.needs_reset = True
        self.check(0)

    def test_what_was_not_applied_before_a_restore_is_not_afterwards(self):
        self.service._declared_revision = 20
        self.service._reset()
        self.service._follows[0] = delivered(5, 5, 2)
        self.check(0)


class Announcement(NoMemberTest):
    """The discovery is not started, so the test takes its turns. It has announced revision 30."""

    def setUp(self):
        super().setUp()
        self.store, self.discovery = Store(), Discovery(self.client._engine, "s", announce=True)
        self.discovery._engine = types.SimpleNamespace(session=self.store, is_stopping=False)
        self.discovery._feed.step = mock.Mock()
        self.prefix = self.discovery._prefix
        self.prefix._delivered_revision = self.discovery._awaited = 30
        self.assertEqual(self.written(self.discovery._turn), {b"30"})
        self.store.end_lease()
        self.store.history_changes += 1

    def written(self, turn):
        values = set()
        for _ in range(5):
            turn(1.0)
            self.store.answer(1.0)
            values.add(self.store.value)
        return values - {b""}

    def test_nothing_is_confirmed_between_a_restore_and_the_reload(self):
        self.prefix._cache.reload()
        self.assertEqual(self.written(self.discovery._turn), {b"0"})
        self.prefix._cache.needs_reset, self.prefix._delivered_revision = False, 5
        self.assertEqual(self.written(self.discovery._turn), {b"5"})

    def test_nothing_is_confirmed_during_a_slow_callback_of_the_old_history(self):
        self.prefix._cache.reload()
        self.assertEqual(self.written(self.discovery._renew), {b"0"})

    def test_nothing_is_confirmed_during_a_slow_callback_of_the_reload(self):
        self.prefix._delivered_revision = 0
        self.assertEqual(self.written(self.discovery._renew), {b"0"})


if __name__ == "__main__":
    unittest.main()
