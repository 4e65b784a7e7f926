"""Tests which revision of its followed keys a service counts as applied.

tests/unit/client/native/api/test_service_follows.c does the same for libquoral.
"""

import math
import types
import unittest

from quoral.services import Service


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


if __name__ == "__main__":
    unittest.main()
